/* SPDX-License-Identifier: GPL-2.0 */
/* What the parts of the module have of each other. */
#ifndef MOS_ACCT_INTERNAL_H
#define MOS_ACCT_INTERNAL_H

#include <linux/sched.h>
#include <linux/types.h>

struct net;
struct sk_buff;

/* recent.c: who used the CPUs in the last interval */

struct mos_use {
	u32 tgid;	/* 0: none */
	u64 ran;
};

struct mos_interval {
	u64 end;		/* on CLOCK_MONOTONIC */
	u64 length;
	u64 number;
	u64 ran;		/* by all */
	unsigned int count;
	const struct mos_use *uses;	/* the heaviest first */
};

struct mos_events {
	u64 switches;
	u64 forks;
	u64 execs;
	u64 exits;
};

int mos_recent_init(void);
void mos_recent_exit(void);
void mos_recent_start(void);
void mos_recent_stop(void);
void mos_recent_switch(struct task_struct *prev, struct task_struct *next);
void mos_recent_fork(void);
void mos_recent_exec(void);
void mos_recent_end(void);
/* It stays as it is until it is put back. */
const struct mos_interval *mos_recent_get(void);
void mos_recent_put(void);
void mos_recent_events(struct mos_events *sum);

/* figures.c: what the kernel knows of a task */

struct mos_figures {
	u64 utime;
	u64 stime;
	u64 cpu_time;
	u64 run_time;
	u64 wait_time;
	u64 voluntary;
	u64 involuntary;
	u64 major_faults;
	u64 read_bytes;
	u64 written_bytes;
};

void mos_figures_of_thread(struct task_struct *task, struct mos_figures *sum);
void mos_figures_of_process(struct task_struct *task, struct mos_figures *sum);
int mos_charge(struct task_struct *task, u64 utime, u64 stime);
int mos_raise_peak(struct task_struct *task, u64 kib);

/* watch.c: whose end is told */

int mos_watch_init(void);
void mos_watch_exit(void);
/* When no hook is called any more: nothing is told from then on. */
void mos_watch_stop(void);
int mos_watch(struct task_struct *task, struct net *net, u32 port,
	      bool children, bool direct);
int mos_unwatch(struct task_struct *task, struct net *net, u32 port);
void mos_watch_forked(struct task_struct *parent, struct task_struct *child);
void mos_watch_ended(struct task_struct *task);
void mos_watch_count(u32 *watches, u64 *unwatched);

/* host.c: what the machine is */

u32 mos_platform(void);
/* 0, or -ENODEV if nobody tells. */
int mos_vcpu_times(unsigned int cpu, u64 times[4]);

/* netlink.c */

int mos_netlink_init(void);
void mos_netlink_exit(void);
/* To the socket with that port; to the group if it is 0. */
void mos_tell_exit(struct net *net, u32 port, struct task_struct *leader);

#endif
