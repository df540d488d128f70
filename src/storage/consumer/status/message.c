/* SPDX-License-Identifier: Apache-2.0 */
/* Derives the state of one message for a consumer. Nothing is recorded for this. */
#include "consumer_internal.h"
#include "retention/queue_groups.h"
#include "state/missed.h"
#include "thebes/consumer_message.h"
#include "thebes/stream/schedules.h"

const char *message_state_name(enum message_state state)
{
	static const char *const names[MESSAGE_STATE_COUNT] = { "filtered", "skipped", "waiting", "pending",
		"delivered", "acknowledged", "given_up", "dead_letter", "resent", "finished", "delayed", "missed",
		"possibly_missed" };
	ASSERT(state < MESSAGE_STATE_COUNT);
	return names[state];
}

bool consumer_is_durable(const struct consumer *c) { return c->config.durable != NULL; }

void consumer_settings_print(struct buf *b, const struct consumer *c) { consumer_config_print(b, &c->config); }

bool consumer_starts_behind(const struct consumer *c, const struct stream_msg *m)
{
	switch (c->config.deliver_policy) {
	case DELIVER_NEW: return m->time_ns < c->created_ns;
	case DELIVER_BY_START_SEQ: return m->seq < c->config.opt_start_seq;
	case DELIVER_BY_START_TIME: return m->time_ns < c->config.opt_start_time_ns;
	default: return false;
	}
}

/* The consumer has not kept which message was the last one at its start, and a removed dead letter leaves no mark. */
static bool consumer_may_have_passed_over(const struct consumer *c, const struct stream_msg *m)
{
	const struct dead_letters_state *dead = c->set->dead_letters ? dead_letters_state(c->set->dead_letters) : NULL;
	bool starts_at_last =
		c->config.deliver_policy == DELIVER_LAST || c->config.deliver_policy == DELIVER_LAST_PER_SUBJECT;
	return (starts_at_last && m->time_ns < c->created_ns) || (dead && dead->last_id > dead->count);
}

/* For a message that is neither pending nor a dead letter of this consumer. */
static enum message_state consumer_position_state(const struct consumer *c, uint64_t seq, const struct stream_msg *m)
{
	struct stream_schedule schedule;
	if (m && !consumer_matches(c, m->subject)) return MESSAGE_FILTERED;
	if (stream_is_station_schedule(c->set->stream, seq)) return MESSAGE_SKIPPED;
	if (stream_schedule_find(c->set->stream, seq, &schedule) && schedule.is_delayed)
		return schedule.at_ns == RECURRING_AT_NS ? MESSAGE_SKIPPED : MESSAGE_DELAYED;
	const struct missed_range *missed = missed_find_range(&c->applied.missed, seq);
	if (missed && !stream_is_live(c->set->stream, seq))
		return missed->is_exact ? MESSAGE_MISSED : MESSAGE_POSSIBLY_MISSED;
	if (stream_is_live(c->set->stream, seq) ? !consumer_has_taken(c, seq) : seq > consumer_highest_taken(c)) {
		bool is_due = m && stream_is_live(c->set->stream, seq) && consumer_will_deliver(c, seq, m->subject);
		return is_due ? MESSAGE_WAITING : MESSAGE_SKIPPED;
	}
	if (m && consumer_starts_behind(c, m)) return MESSAGE_SKIPPED;
	if (!m || !stream_is_live(c->set->stream, seq) || consumer_may_have_passed_over(c, m)) return MESSAGE_FINISHED;
	return c->config.ack_policy == ACK_NONE ? MESSAGE_DELIVERED : MESSAGE_ACKNOWLEDGED;
}

struct message_progress consumer_message_progress(const struct consumer *c, uint64_t seq, const struct stream_msg *m)
{
	const struct dead_letter *l = consumer_dead_letter(c, seq);
	const struct pending *p = pending_find(c, seq);
	struct message_progress progress = { 0 };
	if (p) {
		progress.state = l ? MESSAGE_RESENT : MESSAGE_PENDING;
		progress.deliveries = p->count;
		progress.delivered_ns = p->time_ns;
		if (p->receiver) progress.member = slice_of(p->receiver->actor, p->receiver->actor_n);
	} else if (l) {
		progress.state = l->resent_ns ? MESSAGE_RESENT : MESSAGE_DEAD_LETTER;
		progress.deliveries = l->deliveries;
	} else if (seq_set_has(&c->applied.given_up, seq)) {
		progress.state = MESSAGE_GIVEN_UP;
		progress.deliveries = c->config.max_deliver > 0 ? (uint64_t)c->config.max_deliver : 0;
	} else {
		progress.state = consumer_position_state(c, seq, m);
	}
	return progress;
}
