// SPDX-License-Identifier: GPL-2.0
/* The generic netlink family: who may ask and say what, and the answers. */
#include <linux/capability.h>
#include <linux/cred.h>
#include <linux/fs.h>
#include <linux/module.h>
#include <linux/pid_namespace.h>
#include <linux/ptrace.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <net/genetlink.h>
#include <net/sock.h>

#include "compat.h"
#include "internal.h"
#include "mos_acct.h"

#define U64_SIZE nla_total_size_64bit(sizeof(u64))
#define U32_SIZE nla_total_size(sizeof(u32))
#define TOP_SIZE (3 * U64_SIZE + nla_total_size(0))
#define MOST_TASK_SIZE \
	(nla_total_size(0) + 3 * U32_SIZE + 12 * U64_SIZE + \
	 nla_total_size(TASK_COMM_LEN))

static struct genl_family family;

/* Which tasks the asking one may see */

static bool runs_under(const struct task_struct *task, kuid_t uid)
{
	const struct cred *cred;
	bool result;

	rcu_read_lock();
	cred = __task_cred(task);
	result = uid_eq(cred->uid, uid) && uid_eq(cred->euid, uid) &&
		 uid_eq(cred->suid, uid);
	rcu_read_unlock();
	return result;
}

/*
 * Who opened the socket decides, as with a file: a daemon may give its rights
 * up after that, and one with more rights may have been made to write to it.
 */
static bool is_own(struct sk_buff *skb, const struct task_struct *task)
{
	return runs_under(task, NETLINK_CB(skb).sk->sk_uid);
}

static bool was_opened_with(struct sk_buff *skb, int capability)
{
	return file_ns_capable(NETLINK_CB(skb).sk->sk_socket->file,
			       &init_user_ns, capability);
}

/* Who may trace every process can read the same in /proc. */
static bool sees_all(struct sk_buff *skb)
{
	return was_opened_with(skb, CAP_NET_ADMIN) ||
	       was_opened_with(skb, CAP_SYS_PTRACE);
}

/* Returns it with a reference. */
static struct task_struct *find_task(struct genl_info *info, int attribute)
{
	const enum pid_type type =
		attribute == MOS_ACCT_A_PROCESS ? PIDTYPE_TGID : PIDTYPE_PID;
	struct task_struct *task;
	struct pid *pid;

	if (GENL_REQ_ATTR_CHECK(info, attribute))
		return ERR_PTR(-EINVAL);
	pid = find_get_pid(nla_get_u32(info->attrs[attribute]));
	task = get_pid_task(pid, type);
	put_pid(pid);
	return task ? task : ERR_PTR(-ESRCH);
}

/* Messages */

static int put_u64(struct sk_buff *skb, int attribute, u64 value)
{
	return nla_put_u64_64bit(skb, attribute, value, MOS_ACCT_A_PAD);
}

static int put_identity(struct sk_buff *skb, const struct task_struct *task)
{
	char name[TASK_COMM_LEN];
	uid_t uid;

	strscpy(name, task->comm, sizeof(name));
	rcu_read_lock();
	uid = from_kuid_munged(current_user_ns(), __task_cred(task)->uid);
	rcu_read_unlock();
	return nla_put_u32(skb, MOS_ACCT_A_UID, uid) ||
	       nla_put_string(skb, MOS_ACCT_A_NAME, name) ||
	       put_u64(skb, MOS_ACCT_A_START_TIME, task->start_boottime);
}

static int put_use(struct sk_buff *skb, const struct mos_figures *figures)
{
	return put_u64(skb, MOS_ACCT_A_USER_TIME, figures->utime) ||
	       put_u64(skb, MOS_ACCT_A_SYSTEM_TIME, figures->stime) ||
	       put_u64(skb, MOS_ACCT_A_CPU_TIME, figures->cpu_time) ||
	       put_u64(skb, MOS_ACCT_A_VOLUNTARY, figures->voluntary) ||
	       put_u64(skb, MOS_ACCT_A_INVOLUNTARY, figures->involuntary) ||
	       put_u64(skb, MOS_ACCT_A_MAJOR_FAULTS, figures->major_faults) ||
	       put_u64(skb, MOS_ACCT_A_READ_BYTES, figures->read_bytes) ||
	       put_u64(skb, MOS_ACCT_A_WRITTEN_BYTES, figures->written_bytes);
}

static int put_schedule(struct sk_buff *skb, const struct mos_figures *figures)
{
	return put_u64(skb, MOS_ACCT_A_RUN_TIME, figures->run_time) ||
	       put_u64(skb, MOS_ACCT_A_WAIT_TIME, figures->wait_time);
}

static struct sk_buff *begin_reply(struct genl_info *info, size_t size,
				   void **header)
{
	struct sk_buff *skb = genlmsg_new(size, GFP_KERNEL);

	if (!skb)
		return NULL;
	*header = genlmsg_put_reply(skb, info, &family, 0,
				    info->genlhdr->cmd);
	if (*header)
		return skb;
	nlmsg_free(skb);
	return NULL;
}

static int end_reply(struct genl_info *info, struct sk_buff *skb, void *header,
		     int failed)
{
	if (failed) {
		nlmsg_free(skb);
		return -EMSGSIZE;
	}
	genlmsg_end(skb, header);
	return genlmsg_reply(skb, info);
}

/* GET_TASK */

static int reply_task(struct genl_info *info, struct task_struct *task,
		      bool process)
{
	struct mos_figures figures;
	struct sk_buff *skb;
	void *header;
	int failed;

	skb = begin_reply(info, MOST_TASK_SIZE, &header);
	if (!skb)
		return -ENOMEM;
	if (process)
		mos_figures_of_process(task, &figures);
	else
		mos_figures_of_thread(task, &figures);
	failed = nla_put_u32(skb, MOS_ACCT_A_PROCESS, task_tgid_vnr(task)) ||
		 (!process &&
		  nla_put_u32(skb, MOS_ACCT_A_THREAD, task_pid_vnr(task))) ||
		 put_identity(skb, task) || put_use(skb, &figures) ||
		 put_schedule(skb, &figures);
	return end_reply(info, skb, header, failed);
}

static int get_task(struct sk_buff *skb, struct genl_info *info)
{
	const bool process = info->attrs[MOS_ACCT_A_PROCESS];
	struct task_struct *task;
	int result;

	if (process && info->attrs[MOS_ACCT_A_THREAD])
		return -EINVAL;
	task = find_task(info, process ? MOS_ACCT_A_PROCESS :
					 MOS_ACCT_A_THREAD);
	if (IS_ERR(task))
		return PTR_ERR(task);
	result = is_own(skb, task) || sees_all(skb) ?
			 reply_task(info, task, process) :
			 -EPERM;
	put_task_struct(task);
	return result;
}

/* GET_TOP */

/* Not another process that has got the same number since. */
static struct task_struct *task_of(const struct mos_use *use, u64 interval_end)
{
	struct task_struct *task;

	rcu_read_lock();
	task = pid_task(find_pid_ns(use->tgid, &init_pid_ns), PIDTYPE_TGID);
	if (task && task->start_time < interval_end)
		get_task_struct(task);
	else
		task = NULL;
	rcu_read_unlock();
	return task;
}

static int put_top_task(struct sk_buff *skb, struct task_struct *task, u64 ran)
{
	struct nlattr *nest = nla_nest_start(skb, MOS_ACCT_A_TASK);
	struct mos_figures figures;

	if (!nest)
		return -EMSGSIZE;
	mos_figures_of_process(task, &figures);
	if (nla_put_u32(skb, MOS_ACCT_A_PROCESS, task_tgid_vnr(task)) ||
	    put_u64(skb, MOS_ACCT_A_RECENT_TIME, ran) ||
	    put_identity(skb, task) || put_use(skb, &figures) ||
	    put_schedule(skb, &figures))
		return -EMSGSIZE;
	nla_nest_end(skb, nest);
	return 0;
}

static int put_top(struct sk_buff *skb, struct sk_buff *request, u32 count,
		   const struct mos_interval *interval)
{
	const bool all = sees_all(request);
	u64 others = interval->ran;
	struct task_struct *task;
	unsigned int i;
	int failed = 0;

	for (i = 0; i < interval->count && count && !failed; i++) {
		const struct mos_use *use = &interval->uses[i];

		task = task_of(use, interval->end);
		if (!task)
			continue;
		if (task_tgid_vnr(task) && (all || is_own(request, task))) {
			failed = put_top_task(skb, task, use->ran);
			others -= use->ran;
			count--;
		}
		put_task_struct(task);
	}
	return failed || put_u64(skb, MOS_ACCT_A_INTERVAL, interval->length) ||
	       put_u64(skb, MOS_ACCT_A_SEQUENCE, interval->number) ||
	       put_u64(skb, MOS_ACCT_A_OTHER_TIME, others) ||
	       (all && nla_put_flag(skb, MOS_ACCT_A_OF_ALL));
}

static int get_top(struct sk_buff *request, struct genl_info *info)
{
	struct sk_buff *skb;
	void *header;
	int failed;
	u32 count;

	if (GENL_REQ_ATTR_CHECK(info, MOS_ACCT_A_COUNT))
		return -EINVAL;
	count = nla_get_u32(info->attrs[MOS_ACCT_A_COUNT]);
	skb = begin_reply(info, count * MOST_TASK_SIZE + TOP_SIZE, &header);
	if (!skb)
		return -ENOMEM;
	failed = put_top(skb, request, count, mos_recent_get());
	mos_recent_put();
	return end_reply(info, skb, header, failed);
}

/* GET_NODE, GET_VCPUS */

static int get_node(struct sk_buff *request, struct genl_info *info)
{
	struct mos_events events;
	struct sk_buff *skb;
	u64 unwatched;
	void *header;
	u32 watches;
	int failed;

	skb = begin_reply(info, 2 * U32_SIZE + 5 * U64_SIZE, &header);
	if (!skb)
		return -ENOMEM;
	mos_recent_events(&events);
	mos_watch_count(&watches, &unwatched);
	failed = nla_put_u32(skb, MOS_ACCT_A_PLATFORM, mos_platform()) ||
		 put_u64(skb, MOS_ACCT_A_SWITCHES, events.switches) ||
		 put_u64(skb, MOS_ACCT_A_FORKS, events.forks) ||
		 put_u64(skb, MOS_ACCT_A_EXECS, events.execs) ||
		 put_u64(skb, MOS_ACCT_A_EXITS, events.exits) ||
		 nla_put_u32(skb, MOS_ACCT_A_WATCHES, watches) ||
		 put_u64(skb, MOS_ACCT_A_UNWATCHED, unwatched);
	return end_reply(info, skb, header, failed);
}

static int put_vcpu(struct sk_buff *skb, unsigned int cpu, const u64 times[4])
{
	return nla_put_u32(skb, MOS_ACCT_A_CPU, cpu) ||
	       put_u64(skb, MOS_ACCT_A_VCPU_RUNNING, times[0]) ||
	       put_u64(skb, MOS_ACCT_A_VCPU_RUNNABLE, times[1]) ||
	       put_u64(skb, MOS_ACCT_A_VCPU_BLOCKED, times[2]) ||
	       put_u64(skb, MOS_ACCT_A_VCPU_OFFLINE, times[3]);
}

static int dump_vcpus(struct sk_buff *skb, struct netlink_callback *cb)
{
	unsigned int cpu;
	u64 times[4];
	void *header;
	int result;

	for (cpu = cpumask_next((int)cb->args[0] - 1, cpu_online_mask);
	     cpu < nr_cpu_ids; cpu = cpumask_next(cpu, cpu_online_mask)) {
		result = mos_vcpu_times(cpu, times);
		if (result)
			return result;
		header = genlmsg_put(skb, NETLINK_CB(cb->skb).portid,
				     cb->nlh->nlmsg_seq, &family, NLM_F_MULTI,
				     MOS_ACCT_CMD_GET_VCPUS);
		if (!header)
			break;
		if (put_vcpu(skb, cpu, times)) {
			genlmsg_cancel(skb, header);
			break;
		}
		genlmsg_end(skb, header);
	}
	cb->args[0] = cpu;
	return skb->len;
}

/* WATCH, UNWATCH, EXIT */

static int watch(struct sk_buff *skb, struct genl_info *info)
{
	struct task_struct *task;
	int result;

	if (!was_opened_with(skb, CAP_NET_ADMIN))
		return -EPERM;
	/* What is told has the numbers of the first namespace. */
	if (task_active_pid_ns(current) != &init_pid_ns)
		return -EOPNOTSUPP;
	task = find_task(info, MOS_ACCT_A_PROCESS);
	if (IS_ERR(task))
		return PTR_ERR(task);
	if (info->genlhdr->cmd == MOS_ACCT_CMD_WATCH)
		result = mos_watch(task, genl_info_net(info), info->snd_portid,
				   info->attrs[MOS_ACCT_A_CHILDREN],
				   info->attrs[MOS_ACCT_A_DIRECT]);
	else
		result = mos_unwatch(task, genl_info_net(info),
				     info->snd_portid);
	put_task_struct(task);
	return result;
}

static u32 exit_code_of(const struct task_struct *leader)
{
	const struct signal_struct *sig = leader->signal;

	return sig->flags & SIGNAL_GROUP_EXIT ? sig->group_exit_code :
						leader->exit_code;
}

void mos_tell_exit(struct net *net, u32 port, struct task_struct *leader)
{
	struct mos_figures figures;
	struct sk_buff *skb;
	void *header;

	if (!port && !genl_has_listeners(&family, net, 0))
		return;
	skb = genlmsg_new(MOST_TASK_SIZE, GFP_KERNEL);
	if (!skb)
		return;
	header = genlmsg_put(skb, 0, 0, &family, 0, MOS_ACCT_CMD_EXIT);
	mos_figures_of_process(leader, &figures);
	if (!header || nla_put_u32(skb, MOS_ACCT_A_PROCESS, leader->tgid) ||
	    nla_put_u32(skb, MOS_ACCT_A_EXIT_CODE, exit_code_of(leader)) ||
	    put_identity(skb, leader) || put_use(skb, &figures)) {
		nlmsg_free(skb);
		return;
	}
	genlmsg_end(skb, header);
	if (port)
		genlmsg_unicast(net, skb, port);
	else
		genlmsg_multicast_netns(&family, net, skb, 0, 0, GFP_KERNEL);
}

/* CHARGE, RAISE_PEAK */

static bool is_traced_by_caller(struct task_struct *task)
{
	struct task_struct *tracer;
	bool result;

	rcu_read_lock();
	tracer = ptrace_parent(task);
	result = tracer && same_thread_group(tracer, current);
	rcu_read_unlock();
	return result;
}

static int charge(struct sk_buff *skb, struct genl_info *info)
{
	struct task_struct *task;
	u64 utime, stime;
	int result;

	if (GENL_REQ_ATTR_CHECK(info, MOS_ACCT_A_USER_TIME) ||
	    GENL_REQ_ATTR_CHECK(info, MOS_ACCT_A_SYSTEM_TIME))
		return -EINVAL;
	utime = nla_get_u64(info->attrs[MOS_ACCT_A_USER_TIME]);
	stime = nla_get_u64(info->attrs[MOS_ACCT_A_SYSTEM_TIME]);
	task = find_task(info, MOS_ACCT_A_PROCESS);
	if (IS_ERR(task))
		return PTR_ERR(task);
	result = is_traced_by_caller(task) ? mos_charge(task, utime, stime) :
					     -EPERM;
	put_task_struct(task);
	return result;
}

static int raise_peak(struct sk_buff *skb, struct genl_info *info)
{
	struct task_struct *task;
	int result;
	u64 kib;

	if (GENL_REQ_ATTR_CHECK(info, MOS_ACCT_A_PEAK_KIB))
		return -EINVAL;
	kib = nla_get_u64(info->attrs[MOS_ACCT_A_PEAK_KIB]);
	task = find_task(info, MOS_ACCT_A_PROCESS);
	if (IS_ERR(task))
		return PTR_ERR(task);
	result = is_traced_by_caller(task) ? mos_raise_peak(task, kib) : -EPERM;
	put_task_struct(task);
	return result;
}

/* The family */

/* 6.1 has no const in a policy. */
static struct netlink_range_validation id_range = {
	.min = 1,
	.max = PID_MAX_LIMIT,
};

static struct netlink_range_validation time_range = {
	.max = S64_MAX / 8,
};

static struct netlink_range_validation kib_range = {
	.max = S64_MAX / 1024,
};

static const struct nla_policy task_policy[] = {
	[MOS_ACCT_A_PROCESS] = NLA_POLICY_FULL_RANGE(NLA_U32, &id_range),
	[MOS_ACCT_A_THREAD] = NLA_POLICY_FULL_RANGE(NLA_U32, &id_range),
};

static const struct nla_policy top_policy[] = {
	[MOS_ACCT_A_COUNT] = NLA_POLICY_RANGE(NLA_U32, 1, MOS_ACCT_MOST_TOP),
};

static const struct nla_policy watch_policy[] = {
	[MOS_ACCT_A_PROCESS] = NLA_POLICY_FULL_RANGE(NLA_U32, &id_range),
	[MOS_ACCT_A_CHILDREN] = { .type = NLA_FLAG },
	[MOS_ACCT_A_DIRECT] = { .type = NLA_FLAG },
};

static const struct nla_policy charge_policy[] = {
	[MOS_ACCT_A_PROCESS] = NLA_POLICY_FULL_RANGE(NLA_U32, &id_range),
	[MOS_ACCT_A_USER_TIME] = NLA_POLICY_FULL_RANGE(NLA_U64, &time_range),
	[MOS_ACCT_A_SYSTEM_TIME] = NLA_POLICY_FULL_RANGE(NLA_U64, &time_range),
};

static const struct nla_policy peak_policy[] = {
	[MOS_ACCT_A_PROCESS] = NLA_POLICY_FULL_RANGE(NLA_U32, &id_range),
	[MOS_ACCT_A_PEAK_KIB] = NLA_POLICY_FULL_RANGE(NLA_U64, &kib_range),
};

/* Of commands that take none: without any policy they would be ignored. */
static const struct nla_policy empty_policy[] = {
	[MOS_ACCT_A_PAD] = { .type = NLA_REJECT },
};

#define WITH_POLICY(name) .policy = name, .maxattr = ARRAY_SIZE(name) - 1

static const struct genl_ops commands[] = {
	{
		.cmd = MOS_ACCT_CMD_GET_TASK,
		.doit = get_task,
		WITH_POLICY(task_policy),
	},
	{
		.cmd = MOS_ACCT_CMD_GET_TOP,
		.doit = get_top,
		WITH_POLICY(top_policy),
	},
	{
		.cmd = MOS_ACCT_CMD_GET_NODE,
		.doit = get_node,
		WITH_POLICY(empty_policy),
	},
	{
		.cmd = MOS_ACCT_CMD_GET_VCPUS,
		.dumpit = dump_vcpus,
		WITH_POLICY(empty_policy),
	},
	{
		.cmd = MOS_ACCT_CMD_WATCH,
		.doit = watch,
		WITH_POLICY(watch_policy),
	},
	{
		.cmd = MOS_ACCT_CMD_UNWATCH,
		.doit = watch,
		WITH_POLICY(watch_policy),
	},
	{
		.cmd = MOS_ACCT_CMD_CHARGE,
		.doit = charge,
		WITH_POLICY(charge_policy),
	},
	{
		.cmd = MOS_ACCT_CMD_RAISE_PEAK,
		.doit = raise_peak,
		WITH_POLICY(peak_policy),
	},
};

static const struct genl_multicast_group groups[] = {
	{ .name = MOS_ACCT_GENL_GROUP, .flags = GENL_MCAST_CAP_NET_ADMIN },
};

static struct genl_family family __ro_after_init = {
	.name = MOS_ACCT_GENL_NAME,
	.version = MOS_ACCT_GENL_VERSION,
	.module = THIS_MODULE,
	.netnsok = true,
	.parallel_ops = true,
	.ops = commands,
	.n_ops = ARRAY_SIZE(commands),
	.mcgrps = groups,
	.n_mcgrps = ARRAY_SIZE(groups),
};

int __init mos_netlink_init(void)
{
	return genl_register_family(&family);
}

void mos_netlink_exit(void)
{
	genl_unregister_family(&family);
}
