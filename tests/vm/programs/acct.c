// Talks to the kernel module mos_acct, and prints what it says.
//
//   acct ask COMMAND [ATTRIBUTE=VALUE...]  prints a line "NAME VALUE" for each attribute of the
//                                          answer
//   acct watch PID [children]              prints "watching", and a line for each end that is told
//   acct charge PID USER_NS SYSTEM_NS      traces the process, which is charged so much
//   acct spin MS                           prints its own figures, "spun" and for how many
//                                          nanoseconds it then kept its CPU busy, and them again
//   acct garble COUNT SEED                 sends random messages
//   acct without CAPABILITY PROGRAM...     runs it without the capability of that number
//
// What is refused goes to standard error, and the exit status is 1.
#include <netlink/attr.h>
#include <netlink/genl/ctrl.h>
#include <netlink/genl/genl.h>
#include <netlink/netlink.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "kmod/mos_acct/mos_acct.h"

enum kind { NUMBER, LONG_NUMBER, FLAG, STRING, NEST };

static const struct {
  const char* name;
  enum kind kind;
} attributes[] = {
    [MOS_ACCT_A_PROCESS] = {"process", NUMBER},
    [MOS_ACCT_A_THREAD] = {"thread", NUMBER},
    [MOS_ACCT_A_COUNT] = {"count", NUMBER},
    [MOS_ACCT_A_CHILDREN] = {"children", FLAG},
    [MOS_ACCT_A_USER_TIME] = {"user_time", LONG_NUMBER},
    [MOS_ACCT_A_SYSTEM_TIME] = {"system_time", LONG_NUMBER},
    [MOS_ACCT_A_CPU_TIME] = {"cpu_time", LONG_NUMBER},
    [MOS_ACCT_A_RUN_TIME] = {"run_time", LONG_NUMBER},
    [MOS_ACCT_A_WAIT_TIME] = {"wait_time", LONG_NUMBER},
    [MOS_ACCT_A_VOLUNTARY] = {"voluntary", LONG_NUMBER},
    [MOS_ACCT_A_INVOLUNTARY] = {"involuntary", LONG_NUMBER},
    [MOS_ACCT_A_MAJOR_FAULTS] = {"major_faults", LONG_NUMBER},
    [MOS_ACCT_A_READ_BYTES] = {"read_bytes", LONG_NUMBER},
    [MOS_ACCT_A_WRITTEN_BYTES] = {"written_bytes", LONG_NUMBER},
    [MOS_ACCT_A_START_TIME] = {"start_time", LONG_NUMBER},
    [MOS_ACCT_A_UID] = {"uid", NUMBER},
    [MOS_ACCT_A_NAME] = {"name", STRING},
    [MOS_ACCT_A_RECENT_TIME] = {"recent_time", LONG_NUMBER},
    [MOS_ACCT_A_EXIT_CODE] = {"exit_code", NUMBER},
    [MOS_ACCT_A_TASK] = {"task", NEST},
    [MOS_ACCT_A_INTERVAL] = {"interval", LONG_NUMBER},
    [MOS_ACCT_A_SEQUENCE] = {"sequence", LONG_NUMBER},
    [MOS_ACCT_A_OTHER_TIME] = {"other_time", LONG_NUMBER},
    [MOS_ACCT_A_PLATFORM] = {"platform", NUMBER},
    [MOS_ACCT_A_SWITCHES] = {"switches", LONG_NUMBER},
    [MOS_ACCT_A_FORKS] = {"forks", LONG_NUMBER},
    [MOS_ACCT_A_EXECS] = {"execs", LONG_NUMBER},
    [MOS_ACCT_A_EXITS] = {"exits", LONG_NUMBER},
    [MOS_ACCT_A_WATCHES] = {"watches", NUMBER},
    [MOS_ACCT_A_UNWATCHED] = {"unwatched", LONG_NUMBER},
    [MOS_ACCT_A_CPU] = {"cpu", NUMBER},
    [MOS_ACCT_A_VCPU_RUNNING] = {"vcpu_running", LONG_NUMBER},
    [MOS_ACCT_A_VCPU_RUNNABLE] = {"vcpu_runnable", LONG_NUMBER},
    [MOS_ACCT_A_VCPU_BLOCKED] = {"vcpu_blocked", LONG_NUMBER},
    [MOS_ACCT_A_VCPU_OFFLINE] = {"vcpu_offline", LONG_NUMBER},
    [MOS_ACCT_A_OF_ALL] = {"of_all", FLAG},
    [MOS_ACCT_A_DIRECT] = {"direct", FLAG},
    [MOS_ACCT_A_PEAK_KIB] = {"peak_kib", LONG_NUMBER},
};
enum { ATTRIBUTES = sizeof attributes / sizeof attributes[0] };

static const char* const commands[] = {
    [MOS_ACCT_CMD_GET_TASK] = "task", [MOS_ACCT_CMD_GET_TOP] = "top",
    [MOS_ACCT_CMD_GET_NODE] = "node", [MOS_ACCT_CMD_GET_VCPUS] = "vcpus",
    [MOS_ACCT_CMD_WATCH] = "watch",   [MOS_ACCT_CMD_UNWATCH] = "unwatch",
    [MOS_ACCT_CMD_CHARGE] = "charge", [MOS_ACCT_CMD_RAISE_PEAK] = "peak",
};
enum { COMMANDS = sizeof commands / sizeof commands[0] };

static struct nl_sock* connection;
static int family;

static void fail(const char* what, const char* why) {
  fprintf(stderr, "acct: %s: %s\n", what, why);
  exit(1);
}

static void print(struct nlattr* first, int size, const char* between) {
  struct nlattr* at;
  int left;
  nla_for_each_attr(at, first, size, left) {
    const int type = nla_type(at);
    if (type >= ATTRIBUTES || attributes[type].name == NULL) continue;  // MOS_ACCT_A_PAD
    printf("%s", attributes[type].name);
    switch (attributes[type].kind) {
      case NUMBER:
        printf(" %u", nla_get_u32(at));
        break;
      case LONG_NUMBER:
        printf(" %llu", (unsigned long long)nla_get_u64(at));
        break;
      case STRING:
        printf(" %s", nla_get_string(at));
        break;
      default:
        break;
    }
    printf("%s", between);
    if (attributes[type].kind == NEST) print(nla_data(at), nla_len(at), between);
  }
}

static int on_answer(struct nl_msg* message, void* between) {
  struct nlmsghdr* const header = nlmsg_hdr(message);
  struct genlmsghdr* const genl = genlmsg_hdr(header);
  print(genlmsg_attrdata(genl, 0), genlmsg_attrlen(genl, 0), between);
  if (strcmp(between, "\n") != 0) printf("\n");
  fflush(stdout);
  return NL_OK;
}

static int on_end(struct nl_msg* message, void* over) {
  (void)message;
  *(int*)over = 1;
  return NL_STOP;
}

// A dump says at its end whether it has failed.
static int on_end_of_dump(struct nl_msg* message, void* over) {
  const int result = *(const int*)nlmsg_data(nlmsg_hdr(message));
  if (result < 0) fail("dump", strerror(-result));
  return on_end(message, over);
}

static int on_refusal(struct sockaddr_nl* from, struct nlmsgerr* error, void* command) {
  (void)from;
  fail(command, strerror(-error->error));
  return NL_STOP;
}

static void put_argument(struct nl_msg* message, const char* argument) {
  const size_t length = strcspn(argument, "=");
  const char* const value = argument + length + (argument[length] == '=');
  for (int type = 0; type < ATTRIBUTES; ++type) {
    const char* const name = attributes[type].name;
    if (name == NULL || strlen(name) != length || strncmp(name, argument, length) != 0) continue;
    if (attributes[type].kind == FLAG) nla_put_flag(message, type);
    if (attributes[type].kind == NUMBER) nla_put_u32(message, type, (uint32_t)atoll(value));
    if (attributes[type].kind == LONG_NUMBER) nla_put_u64(message, type, strtoull(value, NULL, 10));
    return;
  }
  fail(argument, "no such attribute");
}

static void ask(const char* name, char** arguments) {
  int command = 1;
  while (command < COMMANDS &&
         (commands[command] == NULL || strcmp(commands[command], name) != 0)) {
    ++command;
  }
  if (command == COMMANDS) fail(name, "no such command");
  struct nl_msg* const message = nlmsg_alloc();
  genlmsg_put(message, NL_AUTO_PORT, NL_AUTO_SEQ, family, 0,
              command == MOS_ACCT_CMD_GET_VCPUS ? NLM_F_DUMP : 0, command, MOS_ACCT_GENL_VERSION);
  for (; *arguments != NULL; ++arguments) put_argument(message, *arguments);
  int over = 0;
  nl_socket_modify_cb(connection, NL_CB_ACK, NL_CB_CUSTOM, on_end, &over);
  nl_socket_modify_cb(connection, NL_CB_FINISH, NL_CB_CUSTOM, on_end_of_dump, &over);
  nl_socket_modify_err_cb(connection, NL_CB_CUSTOM, on_refusal, (void*)(uintptr_t)name);
  if (nl_send_auto(connection, message) < 0) fail(name, "cannot be sent");
  nlmsg_free(message);
  while (!over) {
    const int result = nl_recvmsgs_default(connection);
    if (result < 0) fail(name, nl_geterror(result));
  }
}

static void watch(char** arguments) {
  const int group = genl_ctrl_resolve_grp(connection, MOS_ACCT_GENL_NAME, MOS_ACCT_GENL_GROUP);
  const int joined = group < 0 ? group : nl_socket_add_membership(connection, group);
  if (joined < 0) fail("watch", nl_geterror(joined));
  ask("watch", arguments);
  printf("watching\n");
  fflush(stdout);
  nl_socket_disable_seq_check(connection);
  nl_socket_modify_cb(connection, NL_CB_VALID, NL_CB_CUSTOM, on_answer, " ");
  for (;;) {
    const int result = nl_recvmsgs_default(connection);
    if (result < 0) fail("watch", nl_geterror(result));
  }
}

static void charge(const char* process, const char* user, const char* system) {
  char words[3][64];
  snprintf(words[0], sizeof words[0], "process=%s", process);
  snprintf(words[1], sizeof words[1], "user_time=%s", user);
  snprintf(words[2], sizeof words[2], "system_time=%s", system);
  if (ptrace(PTRACE_SEIZE, atoi(process), 0, 0) != 0) fail("charge", "cannot trace it");
  ask("charge", (char*[]){words[0], words[1], words[2], NULL});
}

static long long now(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec * 1000000000LL + t.tv_nsec;
}

static void spin(long ms) {
  char self[64];
  snprintf(self, sizeof self, "process=%d", getpid());
  // What one uses is counted exactly when it leaves its CPU.
  usleep(1000);
  ask("task", (char*[]){self, NULL});
  const long long began = now();
  long long spun;
  do {
    spun = now() - began;
  } while (spun < ms * 1000000LL);
  usleep(1000);
  printf("spun %lld\n", spun);
  ask("task", (char*[]){self, NULL});
}

// The kernel's family as often as not, commands and attributes there are and there are not, and
// lengths that are wrong in every way.
static size_t random_message(unsigned char* bytes, size_t room) {
  const struct nlmsghdr header = {
      .nlmsg_type = family, .nlmsg_flags = NLM_F_REQUEST | (rand() & 0x305), .nlmsg_seq = rand()};
  const struct genlmsghdr genl = {.cmd = rand() % (COMMANDS + 2), .version = rand() % 3};
  size_t size = NLMSG_HDRLEN + GENL_HDRLEN;
  for (int count = rand() % 5; count > 0; --count) {
    const int length = rand() % 3 == 0 ? rand() % 24 : rand() % 2 == 0 ? 4 : 8;
    const struct nlattr attribute = {
        .nla_len = NLA_HDRLEN + (rand() % 8 == 0 ? rand() % 64 : length),
        .nla_type = rand() % (ATTRIBUTES + 4) | (rand() % 8 == 0 ? NLA_F_NESTED : 0)};
    if (size + NLA_HDRLEN + NLA_ALIGN(length) > room) break;
    memcpy(bytes + size, &attribute, sizeof attribute);
    const int number = rand() % 2 == 0 ? rand() % 300 : rand() - RAND_MAX / 2;
    for (int i = 0; i < length; ++i) {
      bytes[size + NLA_HDRLEN + i] = i < 4 ? (unsigned char)(number >> 8 * i) : rand() % 2 * 255;
    }
    size += NLA_HDRLEN + NLA_ALIGN(length);
  }
  if (rand() % 8 == 0) size -= rand() % 8;
  memcpy(bytes, &header, sizeof header);
  memcpy(bytes + NLMSG_HDRLEN, &genl, sizeof genl);
  ((struct nlmsghdr*)bytes)->nlmsg_len = size;
  return size;
}

static void garble(long count, unsigned seed) {
  srand(seed);
  const int fd = nl_socket_get_fd(connection);
  _Alignas(8) static unsigned char message[256];
  static unsigned char answer[64 * 1024];
  long refused = 0;
  for (; count > 0; --count) {
    send(fd, message, random_message(message, sizeof message), 0);
    ssize_t size;
    while ((size = recv(fd, answer, sizeof answer, MSG_DONTWAIT)) > 0) {
      const struct nlmsghdr* const header = (const struct nlmsghdr*)answer;
      if (header->nlmsg_type != NLMSG_ERROR) continue;
      refused += ((const struct nlmsgerr*)NLMSG_DATA(header))->error != 0;
    }
  }
  printf("refused %ld\n", refused);
}

static void run_without(const char* capability, char** program) {
  if (prctl(PR_CAPBSET_DROP, atol(capability), 0L, 0L, 0L) != 0) fail(capability, "cannot drop it");
  execvp(program[0], program);
  fail(program[0], "cannot be run");
}

int main(int argc, char** argv) {
  if (argc > 3 && strcmp(argv[1], "without") == 0) run_without(argv[2], argv + 3);
  connection = nl_socket_alloc();
  nl_socket_set_msg_buf_size(connection, 64 * 1024);
  if (argc < 3 || connection == NULL || genl_connect(connection) < 0) fail("start", "cannot");
  family = genl_ctrl_resolve(connection, MOS_ACCT_GENL_NAME);
  if (family < 0) fail("mos_acct", nl_geterror(family));
  nl_socket_modify_cb(connection, NL_CB_VALID, NL_CB_CUSTOM, on_answer, "\n");
  if (strcmp(argv[1], "ask") == 0) {
    ask(argv[2], argv + 3);
  } else if (strcmp(argv[1], "watch") == 0) {
    char process[64];
    snprintf(process, sizeof process, "process=%s", argv[2]);
    watch((char*[]){process, argv[3], NULL});
  } else if (strcmp(argv[1], "charge") == 0 && argc == 5) {
    charge(argv[2], argv[3], argv[4]);
  } else if (strcmp(argv[1], "spin") == 0) {
    spin(atol(argv[2]));
  } else if (strcmp(argv[1], "garble") == 0 && argc == 4) {
    garble(atol(argv[2]), (unsigned)atol(argv[3]));
  } else {
    fail(argv[1], "no such use");
  }
  return 0;
}
