// SPDX-License-Identifier: GPL-2.0
/*
 * Processes whose end is told.
 *
 * All watches there can be are allocated at the beginning: a process that forks
 * without end cannot make the kernel use more, and no hook has to allocate. A
 * watch belongs to a netlink socket, and ends with it.
 */
#include <linux/hashtable.h>
#include <linux/list.h>
#include <linux/mm.h>
#include <linux/netlink.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <linux/slab.h>
#include <linux/spinlock.h>
#include <linux/workqueue.h>
#include <net/net_namespace.h>

#include "internal.h"
#include "mos_acct.h"

struct watch {
	struct hlist_node node;		/* while the process lives */
	struct list_head link;		/* else: in one of the lists below */
	struct task_struct *leader;	/* of one that has ended */
	struct net *net;
	u32 port;
	pid_t tgid;
	bool children;
	bool direct;			/* told to its socket, not the group */
};

/* Hooks take it with preemption off, so it does not sleep on any kernel. */
static DEFINE_RAW_SPINLOCK(lock);	/* of all that follows */
static DEFINE_HASHTABLE(watches, 8);
static LIST_HEAD(unused);
static LIST_HEAD(ended);
static unsigned int watch_count;
static u64 unwatched_count;

/* Those that tell_ended() has taken from there. It alone changes this list. */
static LIST_HEAD(leaving);

static struct watch *all;

static void tell_ended(struct work_struct *work);
static DECLARE_DELAYED_WORK(tell_work, tell_ended);

/* The lock is held. */
static struct watch *find(pid_t tgid, struct net *net, u32 port)
{
	struct watch *watch;

	hash_for_each_possible(watches, watch, node, tgid)
		if (watch->tgid == tgid && watch->port == port &&
		    net_eq(watch->net, net))
			return watch;
	return NULL;
}

/* The lock is held. */
static int add(pid_t tgid, struct net *net, u32 port, bool children,
	       bool direct)
{
	struct watch *watch;

	watch = list_first_entry_or_null(&unused, struct watch, link);
	if (!watch)
		return -ENOSPC;
	list_del(&watch->link);
	watch->net = get_net(net);
	watch->port = port;
	watch->tgid = tgid;
	watch->children = children;
	watch->direct = direct;
	hash_add(watches, &watch->node, tgid);
	WRITE_ONCE(watch_count, watch_count + 1);
	return 0;
}

/* The lock is held; the watch is in no list any more. */
static void give_back(struct watch *watch)
{
	put_net(watch->net);
	list_add(&watch->link, &unused);
	WRITE_ONCE(watch_count, watch_count - 1);
}

int mos_watch(struct task_struct *task, struct net *net, u32 port,
	      bool children, bool direct)
{
	unsigned long flags;
	int result;

	raw_spin_lock_irqsave(&lock, flags);
	if (find(task->tgid, net, port))
		result = -EEXIST;
	else
		result = add(task->tgid, net, port, children, direct);
	raw_spin_unlock_irqrestore(&lock, flags);
	/* If it has ended meanwhile, the hook may not have seen the watch. */
	if (!result && !atomic_read(&task->signal->live) &&
	    !mos_unwatch(task, net, port))
		return -ESRCH;
	return result;
}

int mos_unwatch(struct task_struct *task, struct net *net, u32 port)
{
	struct watch *watch;
	unsigned long flags;

	raw_spin_lock_irqsave(&lock, flags);
	watch = find(task->tgid, net, port);
	if (watch) {
		hash_del(&watch->node);
		give_back(watch);
	}
	raw_spin_unlock_irqrestore(&lock, flags);
	return watch ? 0 : -ENOENT;
}

void mos_watch_forked(struct task_struct *parent, struct task_struct *child)
{
	struct watch *watch;
	unsigned long flags;

	if (!READ_ONCE(watch_count) || child->tgid == parent->tgid)
		return;
	raw_spin_lock_irqsave(&lock, flags);
	hash_for_each_possible(watches, watch, node, parent->tgid)
		if (watch->tgid == parent->tgid && watch->children &&
		    add(child->tgid, watch->net, watch->port, true,
			watch->direct))
			unwatched_count++;
	raw_spin_unlock_irqrestore(&lock, flags);
}

void mos_watch_ended(struct task_struct *task)
{
	struct hlist_node *next;
	struct watch *watch;
	unsigned long flags;
	bool any = false;

	if (!READ_ONCE(watch_count) || atomic_read(&task->signal->live))
		return;
	raw_spin_lock_irqsave(&lock, flags);
	hash_for_each_possible_safe(watches, watch, next, node, task->tgid) {
		if (watch->tgid != task->tgid)
			continue;
		hash_del(&watch->node);
		watch->leader = get_task_struct(task->group_leader);
		list_add_tail(&watch->link, &ended);
		any = true;
	}
	raw_spin_unlock_irqrestore(&lock, flags);
	if (any)
		mod_delayed_work(system_power_efficient_wq, &tell_work, 1);
}

/*
 * Whether all threads have left their CPUs for good: only then are the figures
 * complete. Closing its files may take one long.
 */
static bool has_left(const struct task_struct *leader)
{
	struct task_struct *thread;
	bool result = true;

	rcu_read_lock();
	__for_each_thread(leader->signal, thread) {
		if (READ_ONCE(thread->__state) != TASK_DEAD) {
			result = false;
			break;
		}
	}
	rcu_read_unlock();
	return result;
}

static void tell_socket(const struct watch *watch)
{
	u32 port = READ_ONCE(watch->port);

	if (port)
		mos_tell_exit(watch->net, port, watch->leader);
}

static void tell_ended(struct work_struct *work)
{
	const struct net *told_in = NULL;
	struct watch *watch, *next;
	unsigned long flags;
	pid_t tgid = 0;
	bool left = false;

	raw_spin_lock_irqsave(&lock, flags);
	list_splice_tail_init(&ended, &leaving);
	raw_spin_unlock_irqrestore(&lock, flags);

	/* Several may have watched a process: they hear the same message. */
	list_for_each_entry_safe(watch, next, &leaving, link) {
		if (watch->tgid != tgid) {
			tgid = watch->tgid;
			left = has_left(watch->leader);
			told_in = NULL;
		}
		if (!left)
			continue;
		if (watch->direct) {
			tell_socket(watch);
		} else if (watch->net != told_in) {
			mos_tell_exit(watch->net, 0, watch->leader);
			told_in = watch->net;
		}
		put_task_struct(watch->leader);
		raw_spin_lock_irqsave(&lock, flags);
		list_del(&watch->link);
		give_back(watch);
		raw_spin_unlock_irqrestore(&lock, flags);
		cond_resched();
	}
	if (!list_empty(&leaving))
		queue_delayed_work(system_power_efficient_wq, &tell_work,
				   HZ / 100 + 1);
}

static bool is_of(const struct watch *watch,
		  const struct netlink_notify *socket)
{
	return watch->port == socket->portid && net_eq(watch->net, socket->net);
}

/* The lock is held. Anybody may bind the port next, and is to hear nothing. */
static void forget_port(struct list_head *list,
			const struct netlink_notify *closed)
{
	struct watch *watch;

	list_for_each_entry(watch, list, link)
		if (is_of(watch, closed))
			WRITE_ONCE(watch->port, 0);
}

static int on_netlink(struct notifier_block *block, unsigned long event,
		      void *data)
{
	const struct netlink_notify *closed = data;
	struct hlist_node *next;
	struct watch *watch;
	unsigned long flags;
	int bucket;

	if (event != NETLINK_URELEASE || closed->protocol != NETLINK_GENERIC ||
	    !READ_ONCE(watch_count))
		return NOTIFY_DONE;
	raw_spin_lock_irqsave(&lock, flags);
	hash_for_each_safe(watches, bucket, next, watch, node) {
		if (!is_of(watch, closed))
			continue;
		hash_del(&watch->node);
		give_back(watch);
	}
	forget_port(&ended, closed);
	forget_port(&leaving, closed);
	raw_spin_unlock_irqrestore(&lock, flags);
	return NOTIFY_DONE;
}

static struct notifier_block netlink_notifier = {
	.notifier_call = on_netlink,
};

void mos_watch_count(u32 *count, u64 *unwatched)
{
	unsigned long flags;

	raw_spin_lock_irqsave(&lock, flags);
	*count = watch_count;
	*unwatched = unwatched_count;
	raw_spin_unlock_irqrestore(&lock, flags);
}

int mos_watch_init(void)
{
	int result, i;

	all = kvcalloc(MOS_ACCT_MOST_WATCHES, sizeof(*all), GFP_KERNEL);
	if (!all)
		return -ENOMEM;
	for (i = 0; i < MOS_ACCT_MOST_WATCHES; i++)
		list_add_tail(&all[i].link, &unused);
	result = netlink_register_notifier(&netlink_notifier);
	if (result)
		kvfree(all);
	return result;
}

void mos_watch_stop(void)
{
	cancel_delayed_work_sync(&tell_work);
}

void mos_watch_exit(void)
{
	struct hlist_node *next;
	struct watch *watch;
	int bucket;

	netlink_unregister_notifier(&netlink_notifier);
	list_splice(&ended, &leaving);
	list_for_each_entry(watch, &leaving, link) {
		put_task_struct(watch->leader);
		put_net(watch->net);
	}
	hash_for_each_safe(watches, bucket, next, watch, node)
		put_net(watch->net);
	kvfree(all);
}
