/* SPDX-License-Identifier: GPL-2.0 WITH Linux-syscall-note */
/*
 * What the module mos_acct tells and is told, over generic netlink.
 *
 * All times are nanoseconds. Ids of processes and threads are as the one who
 * asks sees them in its PID namespace.
 */
#ifndef MOS_ACCT_H
#define MOS_ACCT_H

#define MOS_ACCT_GENL_NAME "mos_acct"
#define MOS_ACCT_GENL_VERSION 1
/* Multicast group of MOS_ACCT_CMD_EXIT; joining takes CAP_NET_ADMIN. */
#define MOS_ACCT_GENL_GROUP "exits"

/* The most processes that one answer to MOS_ACCT_CMD_GET_TOP has. */
#define MOS_ACCT_MOST_TOP 128
/* The most watches that there are at a time. */
#define MOS_ACCT_MOST_WATCHES 2048

enum mos_acct_cmd {
	MOS_ACCT_CMD_UNSPEC,

	/*
	 * PROCESS or THREAD: its figures. Everybody may ask for what runs
	 * under their own user id, and for all who had CAP_NET_ADMIN or
	 * CAP_SYS_PTRACE when the socket was opened.
	 */
	MOS_ACCT_CMD_GET_TASK,

	/*
	 * COUNT: the processes that used most CPU time in the last interval,
	 * one TASK each, the heaviest first; INTERVAL, SEQUENCE, OTHER_TIME.
	 * Of those that GET_TASK tells of: OF_ALL if that is every user's.
	 */
	MOS_ACCT_CMD_GET_TOP,

	/* PLATFORM, and what happened since the module was loaded. */
	MOS_ACCT_CMD_GET_NODE,

	/* A dump, under Xen only: one message for each virtual CPU. */
	MOS_ACCT_CMD_GET_VCPUS,

	/*
	 * PROCESS, and CHILDREN if what it starts from now on shall be watched
	 * as well: the end of each is told to the group, or with DIRECT to this
	 * socket. Takes a socket that was opened with CAP_NET_ADMIN, and the
	 * first PID namespace. Ends with the socket, or UNWATCH.
	 */
	MOS_ACCT_CMD_WATCH,
	MOS_ACCT_CMD_UNWATCH,

	/* Told, not asked: PROCESS, EXIT_CODE and the last figures. */
	MOS_ACCT_CMD_EXIT,

	/*
	 * PROCESS, USER_TIME, SYSTEM_TIME: so much more was used by it on
	 * another machine. Only the process that traces it may say so.
	 */
	MOS_ACCT_CMD_CHARGE,

	/*
	 * PROCESS, PEAK_KIB: so much of it was resident on another machine, and
	 * its ru_maxrss is no less from now on. Only its tracer may say so. An
	 * older module answers EOPNOTSUPP.
	 */
	MOS_ACCT_CMD_RAISE_PEAK,

	__MOS_ACCT_CMD_AFTER_LAST,
};

enum mos_acct_attr {
	MOS_ACCT_A_UNSPEC,
	MOS_ACCT_A_PAD,

	MOS_ACCT_A_PROCESS,	/* u32 */
	MOS_ACCT_A_THREAD,	/* u32 */
	MOS_ACCT_A_COUNT,	/* u32 */
	MOS_ACCT_A_CHILDREN,	/* flag */

	/* Figures of a task, each u64 unless said otherwise */
	/* By ticks: CPU_TIME is to be shared out in this proportion. */
	MOS_ACCT_A_USER_TIME,
	MOS_ACCT_A_SYSTEM_TIME,
	MOS_ACCT_A_CPU_TIME,	/* exactly, with what was charged */
	MOS_ACCT_A_RUN_TIME,	/* exactly, on this machine; not of EXIT */
	MOS_ACCT_A_WAIT_TIME,	/* ready to run, without a CPU; not of EXIT */
	MOS_ACCT_A_VOLUNTARY,	/* times that it gave up its CPU */
	MOS_ACCT_A_INVOLUNTARY,	/* times that it lost it */
	MOS_ACCT_A_MAJOR_FAULTS,
	MOS_ACCT_A_READ_BYTES,	/* from storage */
	MOS_ACCT_A_WRITTEN_BYTES,
	MOS_ACCT_A_START_TIME,	/* on CLOCK_BOOTTIME */
	MOS_ACCT_A_UID,		/* u32 */
	MOS_ACCT_A_NAME,	/* string */
	MOS_ACCT_A_RECENT_TIME,	/* on a CPU in the last interval */
	MOS_ACCT_A_EXIT_CODE,	/* u32, as of wait(2) */

	/* Of GET_TOP */
	MOS_ACCT_A_TASK,	/* nested */
	MOS_ACCT_A_INTERVAL,	/* u64: how long the last interval was */
	MOS_ACCT_A_SEQUENCE,	/* u64: its number */
	MOS_ACCT_A_OTHER_TIME,	/* u64: used in it by those not in the answer */

	/* Of GET_NODE */
	MOS_ACCT_A_PLATFORM,	/* u32, enum mos_acct_platform */
	MOS_ACCT_A_SWITCHES,	/* u64 */
	MOS_ACCT_A_FORKS,	/* u64: threads too */
	MOS_ACCT_A_EXECS,	/* u64 */
	MOS_ACCT_A_EXITS,	/* u64: threads too */
	MOS_ACCT_A_WATCHES,	/* u32: that there are */
	MOS_ACCT_A_UNWATCHED,	/* u64: children for which there was no room */

	/*
	 * Of GET_VCPUS, as Xen counts them. They begin anew when the machine is
	 * restored elsewhere; a pause shows as offline, and so does a cap.
	 */
	MOS_ACCT_A_CPU,		/* u32 */
	MOS_ACCT_A_VCPU_RUNNING,	/* u64 */
	MOS_ACCT_A_VCPU_RUNNABLE,	/* u64: the host's CPUs had others */
	MOS_ACCT_A_VCPU_BLOCKED,	/* u64: idle */
	MOS_ACCT_A_VCPU_OFFLINE,	/* u64 */

	/* An older module does not send the first, and refuses the second. */
	MOS_ACCT_A_OF_ALL,	/* flag, of GET_TOP */
	MOS_ACCT_A_DIRECT,	/* flag, of WATCH */

	MOS_ACCT_A_PEAK_KIB,	/* u64, of RAISE_PEAK */

	__MOS_ACCT_A_AFTER_LAST,
};

#define MOS_ACCT_A_MAX (__MOS_ACCT_A_AFTER_LAST - 1)

enum mos_acct_platform {
	MOS_ACCT_PLATFORM_NATIVE,
	MOS_ACCT_PLATFORM_XEN_DOM0,
	MOS_ACCT_PLATFORM_XEN_PV,	/* a DomU, as the next one */
	MOS_ACCT_PLATFORM_XEN_HVM,	/* PVH too */
	MOS_ACCT_PLATFORM_OTHER,	/* another hypervisor's guest */
};

#endif
