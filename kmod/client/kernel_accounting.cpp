#include "kmod/client/kernel_accounting.h"

#include <netlink/attr.h>

#include "kmod/mos_acct/mos_acct.h"

namespace drover {
namespace {

const nlattr* nested(const nlattr* nest, int type) {
  return nla_find(static_cast<const nlattr*>(nla_data(nest)), nla_len(nest), type);
}

Error no_statistics() { return unexpected_state("mos_acct: reply contains no statistics"); }

}  // namespace

Result<KernelAccounting> KernelAccounting::open() {
  DROVER_TRY(GenericNetlink kernel,
             GenericNetlink::open(MOS_ACCT_GENL_NAME, MOS_ACCT_GENL_VERSION));
  return KernelAccounting(std::move(kernel));
}

Result<KernelAccounting::Times> KernelAccounting::times_of(pid_t pid) {
  DROVER_TRY(const NetlinkAnswer answer, kernel_.ask(MOS_ACCT_CMD_GET_TASK, [&](nl_msg& question) {
    nla_put_u32(&question, MOS_ACCT_A_PROCESS, static_cast<std::uint32_t>(pid));
  }));
  const auto ran = answer.number(MOS_ACCT_A_RUN_TIME);
  const auto waited = answer.number(MOS_ACCT_A_WAIT_TIME);
  if (!ran || !waited) return no_statistics();
  return Times{*ran, *waited};
}

Status KernelAccounting::charge(pid_t pid, std::uint64_t user_ns, std::uint64_t system_ns) {
  return kernel_.tell(MOS_ACCT_CMD_CHARGE, [&](nl_msg& order) {
    nla_put_u32(&order, MOS_ACCT_A_PROCESS, static_cast<std::uint32_t>(pid));
    nla_put_u64(&order, MOS_ACCT_A_USER_TIME, user_ns);
    nla_put_u64(&order, MOS_ACCT_A_SYSTEM_TIME, system_ns);
  });
}

Status KernelAccounting::raise_peak(pid_t pid, std::uint64_t kib) {
  return kernel_.tell(MOS_ACCT_CMD_RAISE_PEAK, [&](nl_msg& order) {
    nla_put_u32(&order, MOS_ACCT_A_PROCESS, static_cast<std::uint32_t>(pid));
    nla_put_u64(&order, MOS_ACCT_A_PEAK_KIB, kib);
  });
}

Result<KernelAccounting::Top> KernelAccounting::top() {
  DROVER_TRY(const NetlinkAnswer answer, kernel_.ask(MOS_ACCT_CMD_GET_TOP, [](nl_msg& question) {
    nla_put_u32(&question, MOS_ACCT_A_COUNT, MOS_ACCT_MOST_TOP);
  }));
  const std::uint64_t interval = answer.number(MOS_ACCT_A_INTERVAL).value_or(0);
  if (interval == 0) return try_again("mos_acct: has just been loaded");
  Top top;
  for (const nlattr* task : answer.all(MOS_ACCT_A_TASK)) {
    const nlattr* const pid = nested(task, MOS_ACCT_A_PROCESS);
    const nlattr* const used = nested(task, MOS_ACCT_A_CPU_TIME);
    if (pid == nullptr || used == nullptr) return no_statistics();
    top.processes.push_back({static_cast<pid_t>(nla_get_u32(pid)), nla_get_u64(used)});
  }
  top.other_cpus = static_cast<double>(answer.number(MOS_ACCT_A_OTHER_TIME).value_or(0)) /
                   static_cast<double>(interval);
  top.is_full = top.processes.size() == MOS_ACCT_MOST_TOP;
  top.of_all = answer.find(MOS_ACCT_A_OF_ALL) != nullptr;
  return top;
}

Result<std::vector<KernelAccounting::RunStates>> KernelAccounting::run_states() {
  DROVER_TRY(const std::vector<NetlinkAnswer> answers, kernel_.dump(MOS_ACCT_CMD_GET_VCPUS));
  std::vector<RunStates> cpus;
  for (const NetlinkAnswer& answer : answers) {
    const auto running = answer.number(MOS_ACCT_A_VCPU_RUNNING);
    const auto runnable = answer.number(MOS_ACCT_A_VCPU_RUNNABLE);
    const auto blocked = answer.number(MOS_ACCT_A_VCPU_BLOCKED);
    const auto offline = answer.number(MOS_ACCT_A_VCPU_OFFLINE);
    if (!running || !runnable || !blocked || !offline) return no_statistics();
    cpus.push_back({*running, *runnable, *blocked, *offline});
  }
  return cpus;
}

// Not to the group: only who has CAP_NET_ADMIN now can join that.
Status KernelAccounting::watch(pid_t pid) {
  return kernel_.post(MOS_ACCT_CMD_WATCH, [&](nl_msg& order) {
    nla_put_u32(&order, MOS_ACCT_A_PROCESS, static_cast<std::uint32_t>(pid));
    nla_put_flag(&order, MOS_ACCT_A_DIRECT);
  });
}

Result<KernelAccounting::Exit> KernelAccounting::next_exit() {
  DROVER_TRY(const NetlinkAnswer told, kernel_.take());
  const nlattr* const pid = told.find(MOS_ACCT_A_PROCESS);
  const nlattr* const name = told.find(MOS_ACCT_A_NAME);
  const auto used = told.number(MOS_ACCT_A_CPU_TIME);
  if (pid == nullptr || name == nullptr || !used) return no_statistics();
  // These two are sampled by the tick: only their proportion holds.
  const auto user = static_cast<double>(told.number(MOS_ACCT_A_USER_TIME).value_or(0));
  const auto system = static_cast<double>(told.number(MOS_ACCT_A_SYSTEM_TIME).value_or(0));
  const double share = system > 0 ? system / (user + system) : 0;
  return Exit{static_cast<pid_t>(nla_get_u32(pid)), nla_get_string(name), *used,
              static_cast<std::uint64_t>(share * static_cast<double>(*used))};
}

OptionalAccounting::OptionalAccounting() {
  if (auto kernel = KernelAccounting::open()) kernel_ = *std::move(kernel);
}

KernelAccounting* OptionalAccounting::get() {
  if (!kernel_) return nullptr;
  if (const auto now = std::chrono::steady_clock::now(); !found_ && now >= next_search_) {
    next_search_ = now + kSearchPeriod;
    found_ = kernel_->find().ok();
  }
  return found_ ? &*kernel_ : nullptr;
}

}  // namespace drover
