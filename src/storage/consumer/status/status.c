/* SPDX-License-Identifier: Apache-2.0 */
/* The status of a consumer. The index has no times, so the oldest message is read, and remembered for as long as it stays
 * the oldest: a consumer that stands still costs one read, however often it is monitored. */
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "status/status.h"
#include "thebes/consumer_status.h"

/* A consumer may move faster than its oldest message is read from the disk. A result counts as current for so long. */
#define OLDEST_CURRENT_NS SECONDS(1)

struct oldest_msg {
	struct stream_read read;
	struct io *io;
	uint64_t from, seq; /* seq: the first matching message from `from` on; 0: the read failed */
	int64_t time_ns;
	uint64_t current_until_ns;
	bool is_reading;
};

void consumer_forget_oldest(struct consumer *c)
{
	if (c->oldest && c->oldest->is_reading) stream_read_cancel(&c->oldest->read);
	mem_free(c->oldest);
	c->oldest = NULL;
}

static void oldest_take_result(struct oldest_msg *o)
{
	bool is_found = o->read.result == OK;
	o->from = o->read.from;
	o->seq = is_found ? o->read.msgs[0].seq : 0;
	o->time_ns = is_found ? o->read.msgs[0].time_ns : 0;
	stream_read_release(&o->read);
}

static void oldest_read_done(struct stream_read *r)
{
	struct oldest_msg *o = CONTAINER_OF(r, struct oldest_msg, read);
	ASSERT(o->is_reading);
	o->is_reading = false;
	o->current_until_ns = io_now_ns(o->io) + OLDEST_CURRENT_NS;
	oldest_take_result(o);
}

static bool oldest_answers(const struct consumer *c, const struct stream_read *wanted)
{
	const struct oldest_msg *o = c->oldest;
	if (wanted->is_exact) return o->seq == wanted->from;
	return o->from <= wanted->from && wanted->from <= o->seq && stream_is_live(c->set->stream, o->seq);
}

/* Returns true if c->oldest has the result. */
static bool oldest_read(struct consumer *c, const struct stream_read *wanted, bool may_read)
{
	if (!c->oldest) {
		c->oldest = NEW(struct oldest_msg);
		c->oldest->io = c->set->io;
	}
	struct oldest_msg *o = c->oldest;
	if (oldest_answers(c, wanted)) return true;
	if (o->is_reading) return false;
	o->read = *wanted;
	if (stream_read_now(c->set->stream, &o->read) != ERR_AGAIN) {
		oldest_take_result(o);
		return true;
	}
	if (io_now_ns(o->io) < o->current_until_ns) return true;
	if (!may_read) return false;
	o->read = *wanted;
	o->is_reading = true;
	stream_read_start(c->set->stream, &o->read);
	return false;
}

static const struct pending *first_unacknowledged(const struct consumer *c)
{
	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (!pending_is_ending(p)) return p;
	}
	return NULL;
}

/* Returns the sequence of the first unread message if the index alone has it, else 0. */
static uint64_t first_unread_by_index(const struct consumer *c, uint64_t from)
{
	uint64_t work = UINT64_MAX, seq = seq_set_next(&c->applied.last_per_subject, c->leader.sent_sseq + 1);
	return seq || c->config.filter_count ? seq : stream_next_candidate(c->set->stream, NULL, 0, from, &work);
}

static bool status_find_oldest(struct consumer *c, bool may_read, struct consumer_status *s)
{
	const struct pending *p = first_unacknowledged(c);
	struct consumer_oldest *out = &s->oldest;
	struct stream_state state;
	if (!p && s->unread == 0) return true;
	if (p && p->sseq > c->leader.sent_sseq && c->lanes && consumer_num_pending(c))
		p = NULL; /* it has overtaken one */
	uint64_t from = u64_max(c->leader.sent_sseq + 1, consumer_first_new_seq(c));
	out->seq = p ? p->sseq : first_unread_by_index(c, from);
	if (p && p->count) {
		out->deliveries = p->count;
		out->first_delivery_ns = p->first_time_ns ? p->first_time_ns : p->time_ns;
		if (p->receiver) out->member = slice_of(p->receiver->actor, p->receiver->actor_n);
		out->last_delivery_ns = p->time_ns;
	}
	stream_state(c->set->stream, &state);
	if (out->seq && out->seq == state.first_seq) out->time_ns = state.first_time_ns;
	if (out->time_ns) return true;
	const struct stream_read wanted = { .done = oldest_read_done,
		.from = out->seq ? out->seq : from,
		.is_exact = out->seq != 0,
		.filters = c->filters,
		.filter_count = out->seq ? 0 : c->config.filter_count,
		.max_msgs = 1 };
	if (!oldest_read(c, &wanted, may_read)) return false;
	if (!out->seq) out->seq = c->oldest->seq;
	out->time_ns = c->oldest->time_ns;
	return true;
}

void consumer_counts(struct consumer *c, struct consumer_status *out)
{
	const struct consumer_config *config = &c->config;
	const struct dead_letter_filter own = { .group = c->name };
	const uint64_t undelivered = c->pending.by_state[JOB_WAITING];
	*out = (struct consumer_status) { .description = slice_of_str(config->description),
		.deliver_subject = slice_of_str(config->deliver_subject),
		.delivered_cseq = c->leader.sent_cseq,
		.delivered_sseq = consumer_highest_taken(c),
		.ahead = c->applied.ahead.taken.count,
		.waiting_for_key = order_waiting_count(c),
		.awaits_rate = c->set->leading && consumer_awaits_rate(c),
		.unacknowledged = c->pending.map.count - c->pending.ending_count - undelivered,
		.redelivered = c->pending.redelivered_count,
		.dead_letters = c->set->dead_letters ? dead_letters_count(c->set->dead_letters, &own) : 0,
		.unevaluated = c->where.unevaluated_count,
		.missed = c->applied.missed.count,
		.missed_unacknowledged = c->applied.missed.count - c->applied.missed.acknowledged_count,
		.is_missed_upper_bound = c->applied.missed.is_upper_bound,
		.created_ns = c->created_ns,
		.delivered_ns = c->leader.active_ns,
		.acked_ns = c->leader.acked_ns,
		.ack_wait_ns = config->ack_wait_ns,
		.is_durable = config->durable || config->inactive_threshold_ns == 0,
		.is_paused = consumer_is_paused(c) };
	consumer_ack_floor(c, &out->floor_cseq, &out->floor_sseq);
	out->is_full = config->max_ack_pending > 0 &&
		       u64_min(out->unacknowledged, consumer_occupied_count(c)) >= (uint64_t)config->max_ack_pending;
	out->parked = c->leader.parked.count;
	out->is_stopped = consumer_is_stopped_by_failures(c);
	if (!c->set->leading) return;
	consumer_drop_dead_requests(c);
	out->awaits_memory = consumer_awaits_memory(c);
	out->awaits_space = consumer_awaits_space(c);
	out->waiting = c->push ? 0 : c->leader.waiting_count;
	out->has_receiver = out->waiting || consumer_push_is_bound(c);
	out->unread = consumer_num_pending(c) + undelivered + consumer_resent_waiting(c);
	consumer_count_jobs(c, out);
	out->unreadable_seq = consumer_status_lag(out) ? c->reader.unreadable_seq : 0;
	out->unreadable_since_ns = c->reader.unreadable_since_ns;
}

/* A pull with no_wait leaves no request behind, so a recent pull counts too. */
static bool consumer_has_worker(struct consumer *c)
{
	enum { RECENT_PULL_S = 5 };
	if (c->config.ack_policy == ACK_NONE || consumer_serves_source(&c->config)) return false;
	if (c->push) return consumer_push_is_bound(c);

	if (c->leader.pulled_ns && io_now_ns(c->set->io) - c->leader.pulled_ns < SECONDS(RECENT_PULL_S)) return true;
	consumer_drop_dead_requests(c);
	return c->leader.waiting_count > 0;
}

bool consumers_have_idle_worker(const struct consumers *consumers)
{
	if (!consumers->leading) return false;
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (consumer_has_worker(c) && consumer_num_pending(c) + c->pending.by_state[JOB_WAITING] == 0)
			return true;
	}
	return false;
}

bool consumer_status(struct consumer *c, bool may_read, struct consumer_status *out)
{
	consumer_counts(c, out);
	return !c->set->leading ||
	       (status_find_oldest(c, may_read, out) && !c->count.is_reading && !c->count.is_walking);
}

/* The cursor is the id of the last consumer, plus one. Ids rise in the list. */
struct consumer *consumers_next(const struct consumers *consumers, uint64_t *cursor)
{
	const struct consumer *last = *cursor ? consumer_by_id(consumers, (uint32_t)(*cursor - 1)) : NULL;
	const struct list *head = &consumers->by_id;
	for (struct list *at = last ? last->link_by_id.next : head->next; at != head; at = at->next) {
		struct consumer *c = CONTAINER_OF(at, struct consumer, link_by_id);
		if (c->name.n == 0 || (!last && c->id < *cursor)) continue;
		*cursor = (uint64_t)c->id + 1;
		return c;
	}
	return NULL;
}
