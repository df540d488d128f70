/* SPDX-License-Identifier: Apache-2.0 */
/* With retention ack, a message that no consumer needs is dropped, although its producer has a PubAck. A station with
 * `needs_group` drops only what a group has finished:
 *
 *   no group would get a new message                 it is refused (consumers_would_take)
 *   the last group of a stored message is removed    it stays for the next group (consumers_on_has_interest)
 *   the filters of all its groups have changed       each group that skips it makes a dead letter (where.c), unless one
 *                                                    has taken it with an earlier filter (coverage.c)
 *
 * Flows and mirrors are internal readers. Their consumers keep the jobs that they have not read, but run none, so they
 * are no groups. Applying an ack does not know that difference, and must stay the same in every version. So the leader
 * decides: unless it is sure of a group, it logs the ack of a reader in the form that removes nothing and starts a
 * sweep. The sweep reads the job, and removes it if a group has finished it. */
#include "delivery/where.h"
#include "retention/queue_groups.h"
#include "retention/retention.h"

#include "thebes/station_inbox.h"
#include "thebes/stream/schedules.h"

/* The name also identifies the consumer of a flow that a restore has left without its flow. */
static bool config_is_of_reader(const struct consumer_config *c, struct slice name)
{
	const bool is_of_flow = c->annotation || slice_has_prefix(name, SLICE(INBOX_NAME_PREFIX));
	return is_of_flow || consumer_serves_source(c) || c->ack_policy == ACK_FLOW_CONTROL;
}

static bool consumer_is_internal_reader(const struct consumer *c)
{
	return c->config.durable && !c->config.is_local && config_is_of_reader(&c->config, c->name);
}

bool consumer_is_group(const struct consumer *c)
{
	return c->config.durable && !c->config.is_local && !config_is_of_reader(&c->config, c->name);
}

bool consumer_config_is_of_group(const struct consumer_config *c)
{
	return c->durable && !c->is_local && !config_is_of_reader(c, slice_of_str(c->name));
}

uint64_t consumers_group_count(const struct consumers *consumers)
{
	uint64_t count = 0;
	LIST_EACH (node, &consumers->by_id) count += consumer_is_group(CONTAINER_OF(node, struct consumer, link_by_id));
	return count;
}

uint64_t consumers_internal_reader_count(const struct consumers *consumers)
{
	uint64_t count = 0;
	if (!consumers_need_group(consumers)) return 0;
	LIST_EACH (node, &consumers->by_id)
		count += consumer_is_internal_reader(CONTAINER_OF(node, struct consumer, link_by_id));
	return count;
}

/* ---- the groups that would get a message ---- */

struct taker_search {
	const struct stream_msg *msg;
	const struct consumer *except; /* may be NULL */
	uint64_t work;
};

static bool search_passes_over(const struct taker_search *s, const struct consumer *c)
{
	if (c == s->except || c->leader.deleting || !consumer_is_group(c)) return true;
	if (s->msg->seq < c->applied.covered_from_sseq && !consumer_needs(c, s->msg->seq)) return true;
	return s->msg->seq <= c->leader.sent_sseq && consumer_starts_behind(c, s->msg);
}

static bool is_no_unfiltered_taker(struct consumer *c, void *arg)
{
	return search_passes_over(arg, c) || c->where.condition;
}

/* Returns true if the group would keep a job for which its filter cannot be evaluated. Once it has passed the job, only
 * its state can show that it has not skipped it. */
static bool consumer_keeps_unevaluated(const struct consumer *c, uint64_t seq)
{
	const struct pending *p = pending_find(c, seq);
	if (p) return !pending_is_ending(p) || p->count > 0 || p->failure || p->ending == ENDING_GIVEN_UP;
	return !consumer_has_taken(c, seq) || seq_set_has(&c->applied.given_up, seq) || consumer_dead_letter(c, seq);
}

static bool is_no_filtered_taker(struct consumer *c, void *arg)
{
	struct taker_search *s = arg;
	return search_passes_over(s, c) || !where_test(c, s->msg, consumer_keeps_unevaluated(c, s->msg->seq), &s->work);
}

/* The present subjects of such a group need not match, so the search visits all groups. If they do not, an unfinished
 * job does not count: the group no longer keeps it in the stream (consumers_on_has_interest). */
static bool search_finds_earlier_taker(const struct consumers *consumers, struct taker_search *s)
{
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		const uint64_t seq = s->msg->seq;
		if (c == s->except || c->leader.deleting || seq >= c->applied.covered_from_sseq) continue;
		if (consumer_needs(c, seq) && !consumer_matches(c, s->msg->subject) && !consumer_dead_letter(c, seq))
			continue;
		if (coverage_has_matched(c, s->msg, consumer_keeps_unevaluated(c, seq), &s->work)) return true;
	}
	return false;
}

bool consumers_find_taker(
	const struct consumers *consumers, const struct stream_msg *m, const struct consumer *except, uint64_t *work)
{
	struct taker_search s = { m, except, 0 };
	const bool is_found = !interest_each(consumers, m->subject, is_no_unfiltered_taker, &s) ||
			      !interest_each(consumers, m->subject, is_no_filtered_taker, &s) ||
			      search_finds_earlier_taker(consumers, &s);
	*work += s.work;
	return is_found;
}

static bool is_no_internal_reader(struct consumer *c, void *arg)
{
	(void)arg;
	return !consumer_is_internal_reader(c);
}

/* A station without groups goes on feeding its flows and mirrors. It keeps these jobs for a later group. */
bool consumers_would_take(const struct consumers *consumers, const struct stream_msg *m, uint64_t *work)
{
	if (!consumers_need_group(consumers) || consumers_find_taker(consumers, m, NULL, work)) return true;
	return !consumers_first_group(consumers) && !interest_each(consumers, m->subject, is_no_internal_reader, NULL);
}

const struct consumer *consumers_first_group(const struct consumers *consumers)
{
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (consumer_is_group(c) && !c->leader.deleting) return c;
	}
	return NULL;
}

/* ---- messages that no consumer needs ---- */

/* Returns true for a group that has had its present filters since before it reached the message. */
static bool consumer_covers(const struct consumer *c, uint64_t seq)
{
	return consumer_is_group(c) && seq >= c->applied.covered_from_sseq;
}

static bool may_have_left_out(struct consumer *c, void *arg)
{
	const struct stream_msg *m = ((const struct taker_search *)arg)->msg;
	ASSERT(!consumer_needs(c, m->seq)); /* otherwise a position would not show that the job is finished */
	return !consumer_covers(c, m->seq) || (!consumer_dead_letter(c, m->seq) && !where_surely_matches(c, m));
}

bool consumers_have_finished(const struct consumers *consumers, const struct stream_msg *m)
{
	ASSERT(consumers_need_group(consumers));
	if (!interest_each(consumers, m->subject, may_have_left_out, &(struct taker_search) { .msg = m })) return true;
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (!consumer_needs(c, m->seq) && coverage_has_matched(c, m, false, &(uint64_t) { 0 })) return true;
	}
	return false;
}

struct job_range consumers_finished_range(const struct consumers *consumers)
{
	struct job_range range = { .first = UINT64_MAX };
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		const uint64_t last = u64_max(c->applied.delivered_sseq, c->applied.ahead.highest_sseq);
		if (!consumer_is_group(c) || last < coverage_first_seq(c)) continue;
		range.first = u64_min(range.first, coverage_first_seq(c));
		range.end = u64_max(range.end, last + 1);
	}
	return range;
}

static bool may_never_finish(struct consumer *c, void *seq)
{
	return !consumer_covers(c, *(const uint64_t *)seq) || c->where.condition || c->leader.deleting;
}

/* When a plain ack is applied, a group that is sure to get the job either still needs it or has finished it. A request
 * in progress may change that group before. */
bool queue_keeps(const struct pending *p)
{
	const struct consumers *consumers = p->consumer->set;
	uint64_t seq = p->sseq;
	if (!consumers_need_group(consumers) || !consumer_is_internal_reader(p->consumer)) return false;
	ASSERT(pending_is_ending(p));
	if (p->ending != ENDING_ACKED || !p->subject_n) return false;

	return !list_is_empty(&consumers->creates) ||
	       interest_each(consumers, slice_of(p->subject, p->subject_n), may_never_finish, &seq);
}

uint64_t consumers_first_unclaimed(const struct consumers *consumers)
{
	struct stream_state stream;
	stream_state(consumers->stream, &stream);
	if (!consumers_need_group(consumers) || stream.msgs == 0 ||
		stream_station_schedules_after(consumers->stream, 0) ||
		consumers->interest_version != consumers->interest_swept)
		return 0;
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (!c->config.durable || consumer_needs(c, stream.first_seq)) return 0;
	}
	return stream.first_seq;
}

struct subject_search {
	const struct consumers *consumers;
	struct buf *subject;
};

static bool is_other_than_group(struct consumer *c, void *arg)
{
	(void)arg;
	return !consumer_is_group(c);
}

static bool subject_has_group(void *arg, struct slice subject, uint64_t count, uint64_t first_hint, uint64_t last_seq)
{
	const struct subject_search *s = arg;
	struct stream_schedule schedule;
	(void)count, (void)first_hint;
	if (!interest_each(s->consumers, subject, is_other_than_group, NULL)) return true;
	if (stream_schedule_find(s->consumers->stream, last_seq, &schedule)) return true; /* it is no job yet */
	buf_append_slice(s->subject, subject);
	return false;
}

bool consumers_find_hidden_subject(const struct consumers *consumers, struct buf *subject)
{
	const struct slice all = SLICE(">");
	if (!consumers_need_group(consumers) || !consumers_first_group(consumers)) return false;
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (consumer_is_group(c) && c->config.filter_count == 0) return false;
	}
	stream_subjects(consumers->stream, &all, 1, subject_has_group, &(struct subject_search) { consumers, subject });
	return subject->n > 0;
}

/* ---- groups with keys ---- */

static bool consumer_has_unfinished_jobs(struct consumer *c)
{
	struct consumer_status status;
	struct stream_state stream;
	stream_state(c->set->stream, &stream);
	const bool is_counted = consumer_is_counted(c);
	consumer_counts(c, &status);
	const bool may_have_more = stream_inflight_last_seq(c->set->stream) > stream.last_seq ||
				   (!is_counted && stream.msgs && c->leader.sent_sseq < stream.last_seq);
	return status.unread || status.unacknowledged || status.jobs[JOB_DELAYED] || may_have_more;
}

struct keyed_groups consumers_keyed_groups(
	const struct consumers *consumers, bool (*is_keyed_flow)(void *arg, struct slice flow), void *arg)
{
	struct keyed_groups groups = { 0 };
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		const struct slice prefix = SLICE(INBOX_NAME_PREFIX);
		const bool is_keyed = slice_has_prefix(c->name, prefix)
					      ? is_keyed_flow(arg, slice_from(c->name, prefix.n))
					      : c->order && consumer_is_group(c);
		if (!is_keyed || c->leader.deleting) continue;
		groups.exist = true;
		groups.have_unfinished_jobs = groups.have_unfinished_jobs || consumer_has_unfinished_jobs(c);
	}
	return groups;
}

/* ---- a further group ---- */

void consumers_warn_of_further_group(const struct consumers *consumers, const struct consumer_config *config)
{
	const char *stream = stream_config(consumers->stream)->name;
	const struct consumer *first = consumers_need_group(consumers) ? consumers_first_group(consumers) : NULL;
	const char *partition = strrchr(stream, '$');
	const bool is_plain = consumer_config_is_of_group(config) && !strchr(config->name, '~');
	if (!first || !is_plain || (partition && strcmp(partition, "$1") != 0)) return;
	diag_line(consumers->diag, DIAG_WARN,
		"JetStream: the queue %s gets the group %s beside %s. Each group runs every job, and a group without "
		"workers keeps them all. If that is a mistake, remove one with `thebes group rm`",
		stream, config->name, first->config.name);
}
