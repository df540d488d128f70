/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether any consumer still needs a message, and so whether an ack or a sweep may remove it. */
#include "retention/queue_groups.h"
#include "retention/retention.h"

bool consumer_needs(const struct consumer *c, uint64_t seq)
{
	if (c->config.is_local) return false;
	/* It reached max_deliver and is not acknowledged: the stream keeps it, so that the failure can be examined. */
	if (seq_set_has(&c->applied.given_up, seq) && !diag_fault(c->set->diag, FAULT_bug_max_deliver_loses))
		return true;
	const struct dead_letter *l = consumer_dead_letter(c, seq);
	if (l && l->cause == DEAD_MAX_DELIVER) return true;
	if (c->applied.rewinds_after_gap && gap_keeps(c, seq)) return true;
	if (!consumer_has_applied(c, seq))
		return seq >= consumer_first_new_seq(c) || seq_set_has(&c->applied.last_per_subject, seq);
	const struct pending *p = pending_find(c, seq);
	return p && p->logged && !diag_fault(c->set->diag, FAULT_bug_interest_early);
}

struct given_up_search {
	uint64_t seq;
	bool is_given_up, is_needed;
};

static bool given_up_search_visit(struct consumer *c, void *arg)
{
	struct given_up_search *search = arg;
	if (c->config.is_local || c->config.direct) return true;
	if (seq_set_has(&c->applied.given_up, search->seq) || consumer_dead_letter(c, search->seq))
		search->is_given_up = true;
	else
		search->is_needed = consumer_needs(c, search->seq);
	return !search->is_needed;
}

static bool given_up_search_visit_any(void *arg, struct consumer *c) { return given_up_search_visit(c, arg); }

/* Without the subject, a group counts although its filter may exclude the message. */
bool consumers_on_is_given_up(void *arg, uint64_t seq, struct slice subject)
{
	struct given_up_search search = { .seq = seq };
	if (subject.n)
		(void)interest_each(arg, subject, given_up_search_visit, &search);
	else
		consumers_each(arg, given_up_search_visit_any, &search);
	return search.is_given_up && !search.is_needed;
}

static bool has_no_need(struct consumer *c, void *seq) { return !consumer_needs(c, *(const uint64_t *)seq); }

/* Records are applied with this result, so it must stay the same in every version. Unlike consumer_is_group, it counts
 * a flow; queue_keeps makes up for that. */
static bool is_no_group(struct consumer *c, void *arg)
{
	(void)arg;
	return !c->config.durable || c->config.is_local || c->config.sourcing;
}

bool consumers_on_has_interest(void *arg, uint64_t seq, struct slice subject)
{
	const struct consumers *consumers = arg;
	if (!interest_each(consumers, subject, has_no_need, &seq)) return true;
	return consumers_need_group(consumers) && interest_each(consumers, subject, is_no_group, NULL) &&
	       !diag_fault(consumers->diag, FAULT_bug_queue_drops_without_group);
}

static bool is_never_delivered(struct consumer *c, void *arg)
{
	const struct stream_msg *m = arg;
	return c->config.is_local || !consumer_will_deliver(c, m->seq, m->subject);
}

bool consumers_on_may_remove(void *arg, const struct stream_msg *m)
{
	const struct consumers *consumers = arg;
	/* A sweep may have been due since before the stream was frozen, which hides its retention. */
	if (stream_config(consumers->stream)->frozen_settings) return false;
	if (stream_config(consumers->stream)->retention == STREAM_WORKQUEUE)
		return work_queue_may_release(consumers, m->seq, m->subject);
	if (consumers_on_has_interest(arg, m->seq, m->subject)) return false;
	if (consumers_need_group(consumers) && !diag_fault(consumers->diag, FAULT_bug_queue_drops_without_group))
		return consumers_have_finished(consumers, m);
	return !consumers->only_finished || !interest_each(consumers, m->subject, is_never_delivered,
						    &(struct stream_msg) { .seq = m->seq, .subject = m->subject });
}
