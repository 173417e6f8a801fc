// SPDX-License-Identifier: GPL-2.0
/* What the kernel itself counts of a task, read and added to. */
#include <linux/limits.h>
#include <linux/rcupdate.h>
#include <linux/sched/cputime.h>
#include <linux/sched/signal.h>
#include <linux/seqlock.h>
#include <linux/string.h>
#include <linux/taskstats.h>

#include "internal.h"

static void add_io(struct mos_figures *sum, const struct task_io_accounting *io)
{
#ifdef CONFIG_TASK_IO_ACCOUNTING
	sum->read_bytes += io->read_bytes;
	sum->written_bytes += io->write_bytes;
#endif
}

static void add_thread(struct mos_figures *sum, const struct task_struct *task)
{
	sum->utime += task->utime;
	sum->stime += task->stime;
	sum->cpu_time += task->se.sum_exec_runtime;
	sum->voluntary += task->nvcsw;
	sum->involuntary += task->nivcsw;
	sum->major_faults += task->maj_flt;
	add_io(sum, &task->ioac);
}

static void add_schedule(struct mos_figures *sum,
			 const struct task_struct *task)
{
	sum->run_time += task->se.sum_exec_runtime;
#ifdef CONFIG_SCHED_INFO
	sum->wait_time += task->sched_info.run_delay;
#endif
}

/* What is left of the threads that have ended; and what was charged. */
static void add_ended(struct mos_figures *sum, const struct signal_struct *sig)
{
	sum->utime += sig->utime;
	sum->stime += sig->stime;
	sum->cpu_time += sig->sum_sched_runtime;
	sum->voluntary += sig->nvcsw;
	sum->involuntary += sig->nivcsw;
	sum->major_faults += sig->maj_flt;
	add_io(sum, &sig->ioac);
}

/*
 * The signal_struct does not tell run from charged time, nor how long threads
 * that have ended had waited. For processes with several threads, taskstats
 * keeps both. A thread is entered there soon after it has begun to exit.
 */
static const struct taskstats *ended_threads(const struct signal_struct *sig)
{
#ifdef CONFIG_TASKSTATS
	/* Pairs with taskstats_tgid_alloc(). */
	return smp_load_acquire(&sig->stats);
#else
	return NULL;
#endif
}

void mos_figures_of_thread(struct task_struct *task, struct mos_figures *sum)
{
	memset(sum, 0, sizeof(*sum));
	add_thread(sum, task);
	add_schedule(sum, task);
}

/* The caller holds a reference to the task: its signal_struct stays, too. */
void mos_figures_of_process(struct task_struct *task, struct mos_figures *sum)
{
	struct signal_struct *sig = task->signal;
	const struct taskstats *ended;
	struct task_struct *thread;
	unsigned long flags;
	int seq = 0;

	rcu_read_lock();
	/* Without the lock at first, as thread_group_cputime() does it. */
	for (;;) {
		flags = read_seqbegin_or_lock_irqsave(&sig->stats_lock, &seq);
		memset(sum, 0, sizeof(*sum));
		add_ended(sum, sig);
		ended = ended_threads(sig);
		if (ended) {
			sum->run_time = ended->cpu_run_virtual_total;
			sum->wait_time = ended->cpu_delay_total;
		}
		__for_each_thread(sig, thread) {
			add_thread(sum, thread);
			if (!ended || !(READ_ONCE(thread->flags) & PF_EXITING))
				add_schedule(sum, thread);
		}
		if (!need_seqretry(&sig->stats_lock, seq))
			break;
		seq = 1;
	}
	done_seqretry_irqrestore(&sig->stats_lock, seq, flags);
	rcu_read_unlock();
}

/* As lock_task_sighand(), which is not for modules. */
static struct sighand_struct *lock_signals(struct task_struct *task,
					   unsigned long *flags)
{
	struct sighand_struct *hand;

	rcu_read_lock();
	while ((hand = rcu_dereference(task->sighand))) {
		spin_lock_irqsave(&hand->siglock, *flags);
		if (hand == rcu_access_pointer(task->sighand))
			break;
		spin_unlock_irqrestore(&hand->siglock, *flags);
	}
	rcu_read_unlock();
	return hand;
}

/* CPU timers that are set count for themselves, from when they are on. */
static void charge_timers(struct signal_struct *sig, u64 utime, u64 stime)
{
#ifdef CONFIG_POSIX_TIMERS
	struct task_cputime_atomic *timers = &sig->cputimer.cputime_atomic;

	if (!READ_ONCE(sig->posix_cputimers.timers_active))
		return;
	atomic64_add(utime, &timers->utime);
	atomic64_add(stime, &timers->stime);
	atomic64_add(utime + stime, &timers->sum_exec_runtime);
#endif
}

/*
 * As if a thread that has ended had used it. The kernel shows user and system
 * time as shares of the sum, so that must grow with them: a sum without limit
 * would be an overflow in its division.
 */
int mos_charge(struct task_struct *task, u64 utime, u64 stime)
{
	struct signal_struct *sig = task->signal;
	struct sighand_struct *hand;
	unsigned long flags;
	int result = -ERANGE;

	/* Under its signal lock no timer is set. */
	hand = lock_signals(task, &flags);
	if (!hand)
		return -ESRCH;
	write_seqlock(&sig->stats_lock);
	if (sig->sum_sched_runtime + utime + stime <= S64_MAX / 2) {
		sig->utime += utime;
		sig->stime += stime;
		sig->sum_sched_runtime += utime + stime;
		charge_timers(sig, utime, stime);
		result = 0;
	}
	write_sequnlock(&sig->stats_lock);
	spin_unlock_irqrestore(&hand->siglock, flags);
	return result;
}

/*
 * As if a program that it ran before an exec had had so much. getrusage() and
 * wait_task_zombie() read the field, and exec and exit only ever raise it
 * (setmax_mm_hiwater_rss).
 */
int mos_raise_peak(struct task_struct *task, u64 kib)
{
	const unsigned long pages = kib >> (PAGE_SHIFT - 10);
	struct sighand_struct *hand;
	unsigned long flags;

	hand = lock_signals(task, &flags);
	if (!hand)
		return -ESRCH;
	if (pages > task->signal->maxrss)
		WRITE_ONCE(task->signal->maxrss, pages);
	spin_unlock_irqrestore(&hand->siglock, flags);
	return 0;
}
