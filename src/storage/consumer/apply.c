/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the records of consumers (state/records.c), on every replica. The result must depend only on the record and on
 * the state of the stream, because old records are replayed. */
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/outbox.h"
#include "delivery/where.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/parts.h"
#include "state/records.h"

/* Another request may have created the name first. */
static bool consumers_can_add(const struct consumers *consumers, const struct consumer_config *config)
{
	const struct slice name = slice_of_str(config->name);
	return config->name && !consumers_find(consumers, name) &&
	       (!config->is_local || local_name_is_free(consumers, name));
}

static void consumer_apply_create(struct consumers *consumers, uint32_t id, struct slice in)
{
	struct create_record r;
	if (!create_record_parse(&r, in)) return;
	if (!consumers_can_add(consumers, &r.config)) {
		consumer_config_deinit(&r.config);
		return;
	}

	struct consumer *c = consumer_make(consumers, id);
	c->created_ns = r.created_ns;
	c->applied.delivered_sseq = c->applied.floor_sseq = r.start_sseq ? r.start_sseq - 1 : 0;
	c->leader.sent_sseq = c->applied.delivered_sseq;
	c->applied.covered_from_sseq = u64_max(r.start_sseq, r.bound);
	if (r.config.annotation) c->applied.ended_sseq = c->applied.delivered_sseq;
	c->applied.last_per_subject_bound = r.bound;
	/* Messages may have been removed since the record was made. */
	if (r.last_per_subject.n && seq_set_decode(&c->applied.last_per_subject, r.last_per_subject) == OK)
		seq_set_keep(&c->applied.last_per_subject, live_mask_of, consumers->stream);

	consumer_set_config(c, &r.config);
	coverage_begin(c);
	work_queue_on_created(c);
	consumer_mark_changed(c);
	if (consumers->leading) consumer_lead(c, true);
	rate_allow_first(c);
	consumer_take_over_requests(c);
}

static void consumer_apply_update(struct consumer *c, uint64_t index, struct slice in)
{
	struct consumer_config config;
	if (!consumer_config_parse_stored(&config, in)) return;
	if (c->config.is_local && !slice_eq_str(c->name, config.name ? config.name : "")) { /* it was renamed since */
		consumer_config_deinit(&config);
		return;
	}
	if (c->config.annotation &&
		config.annotation) { /* only the annotation changes, and deliveries go on undisturbed */
		mem_free(c->config.annotation);
		c->config.annotation = mem_strdup(config.annotation);
		consumer_config_deinit(&config);
		consumer_mark_changed(c);
		return;
	}
	config.pause_until_ns = c->config.pause_until_ns;
	bool is_narrowed = false, is_redirected = c->config.deliver_subject && config.deliver_subject &&
						  strcmp(c->config.deliver_subject, config.deliver_subject) != 0;
	/* last_per_subject is valid for the old filters only: from now on all messages that match are delivered */
	if (!consumer_has_filters_of(c, &config)) {
		seq_set_deinit(&c->applied.last_per_subject);
		c->applied.last_per_subject_bound = 0;
		pending_mark_off_filter(c, u64_max(consumer_highest_taken(c), c->applied.delivered_sseq));
		struct stream_state stream;
		stream_state(c->set->stream, &stream);
		c->applied.ahead.unmatched_sseq = stream.last_seq;
		is_narrowed = true;
	}
	if (is_narrowed || !where_is_kept(c, &config)) consumer_on_filter_change(c, index);
	mem_free(config.coverage);
	config.coverage = c->config.coverage;
	c->config.coverage = NULL;
	if (config.priority_policy != PRIORITY_PINNED) pin_end(c, NULL);
	consumer_push_end(c);
	consumer_set_config(c, &config);
	consumer_mark_changed(c);
	if (c->set->leading) {
		consumer_push_begin(c);
		consumer_reschedule(c);
		if (is_redirected) consumer_redeliver_all(c);
		if (c->order) consumer_mark_dirty(c); /* it needs its lanes to note keys */
	}
	consumer_mark_if_waiting(c);
	consumer_restart_idle_timer(c);
	if (is_narrowed && !c->config.is_local) consumers_interest_shrank(c->set);
}

static void deleted_consumer_add(struct consumers *consumers, const struct consumer *c)
{
	array_push(&consumers->deleted, (struct deleted_consumer) { .id = c->id,
						.chunks = c->capture.chunks.stored,
						.last_per_subject_parts = c->capture.last_per_subject_parts.stored,
						.ahead_parts = c->capture.ahead_parts.stored,
						.given_up_parts = c->capture.given_up_parts.stored });
}

static void consumer_apply_delete(struct consumer *c, uint64_t index)
{
	struct consumers *consumers = c->set;
	const bool was_local = c->config.is_local;
	outbox_discard(c);
	misses_on_deleted(c, index);
	consumer_note_all_changed(c);
	deleted_consumer_add(consumers, c);
	work_queue_on_deleted(c);
	if (c->leader.is_rewinding && !c->push) consumer_hand_over_requests(c);
	consumer_end_requests(c, "409 Consumer Deleted");
	consumer_free(c);
	if (!was_local) consumers_interest_shrank(consumers);
}

static void consumer_apply_delivery(struct consumer *c, const struct delivery_row *row, int64_t time_ns)
{
	const struct pending_note *note = &row->note;
	const uint64_t sseq = row->sseq;
	const uint32_t count = row->count;
	struct pending *old = pending_find(c, sseq);
	consumer_note_change(c, sseq);
	if (!old) {
		if (!stream_is_live(c->set->stream, sseq) && !consumer_is_resent(c, sseq)) return;
		old = pending_add(c, sseq, row->cseq, count, time_ns);
		pending_mark_off_filter(c, sseq); /* it may have been delivered before an update, and logged after it */
		pending_set_note(old, note);
		if (c->set->leading && old->phase) pending_reschedule(old);
		if (c->set->leading && !old->phase) consumer_schedule(old, 0);
	} else if (!c->set->leading) {
		if (old->count == count && note->due_ns) /* progress or a nak: the delivery began earlier */
			pending_check_clock(old, time_ns);
		else
			old->time_ns = time_ns;
		pending_set_count(old, count);
		pending_set_note(old, note);
	} else if (old->count == count && old->phase == note->phase && !list_is_linked(&old->link_by_log)) {
		old->changed = false; /* else a later record has the change, and may still be refused */
	}
	if (c->lease_header.n) old->cseq = row->cseq;
	old->logged = true;
}

static void consumer_apply_end(
	struct consumer *c, uint64_t sseq, uint32_t bytes, struct slice subject, enum pending_ending ending)
{
	struct consumers *consumers = c->set;
	struct pending *p = pending_find(c, sseq);
	bool is_acked_since = p && ending != ENDING_ACKED && pending_is_ending(p) &&
			      p->ending == ENDING_ACKED; /* its own record ends it: ack_after_max_deliver */
	consumer_note_change(c, sseq);
	if (is_acked_since)
		p->logged = false;
	else if (p)
		pending_free(p);
	if (ending == ENDING_GIVEN_UP && stream_is_live(consumers->stream, sseq)) {
		seq_set_add(&c->applied.given_up, sseq);
		consumer_watch(c);
	} else {
		seq_set_remove(&c->applied.given_up, sseq);
	}
	if (c->config.is_local) return;
	enum stream_retention retention = stream_config(consumers->stream)->retention;
	/* The leader has left the removal to a sweep, or the retention has changed since the ack was proposed. */
	bool lacks_msg_meta = ending == ENDING_ACKED && subject.n == 0 && stream_is_live(consumers->stream, sseq);
	if (lacks_msg_meta && !diag_fault(consumers->diag, FAULT_bug_ack_leaves_message))
		consumers_sweep_finished(consumers);
	if (ending != ENDING_ACKED || subject.n == 0 || retention == STREAM_LIMITS) return;
	if (retention == STREAM_WORKQUEUE && diag_fault(consumers->diag, FAULT_bug_workqueue_keeps)) return;
	if (!c->config.durable && consumers_need_group(consumers)) return; /* the sweep after its end decides */
	if (retention == STREAM_WORKQUEUE || !consumers_on_has_interest(consumers, sseq, subject))
		stream_apply_remove(consumers->stream, sseq, subject, bytes);
}

static void consumer_apply_ack(struct consumer *c, struct ack_row *row, int64_t time_ns)
{
	struct dead_letter *end = &row->end;
	end->group = c->name;
	end->time_ns = time_ns;
	if (row->ending == ENDING_ACKED) consumer_apply_outcome(c, end);
	if (c->config.annotation)
		c->applied.ended_sseq = u64_max(c->applied.ended_sseq, u64_min(end->seq, c->applied.delivered_sseq));
	consumer_apply_end(c, end->seq, end->bytes, row->removable, row->ending);
}

static void consumer_apply_ahead(struct consumer *c, const struct ahead_record *r)
{
	struct ahead *a = &c->applied.ahead;
	if (diag_fault(c->set->diag, FAULT_bug_ahead_forgotten)) return;
	if (ahead_decode(a, r->head) != OK) return;
	coverage_fit_position(c);
	for (struct slice in = r->seqs; in.n; in = slice_from(in, 8)) {
		const uint64_t seq = le64_get(in.p);
		consumer_note_change(c, seq);
		if (seq <= a->highest_sseq && stream_is_live(c->set->stream, seq)) seq_set_add(&a->taken, seq);
		if (c->lanes) seq_set_remove(&c->lanes->unapplied, seq);
	}
	consumer_watch(c);
}

static void consumer_apply_state(struct consumer *c, struct slice in, int64_t time_ns)
{
	struct state_record r;
	if (!state_record_parse(&r, in)) return;
	if (r.sseq > c->applied.delivered_sseq) coverage_fit_position(c);
	c->applied.delivered_cseq = u64_max(c->applied.delivered_cseq, r.cseq);
	c->applied.delivered_sseq = u64_max(c->applied.delivered_sseq, r.sseq);
	ahead_advance(&c->applied.ahead, c->applied.delivered_sseq);
	if (!c->set->leading) {
		c->leader.sent_cseq = c->applied.delivered_cseq;
		c->leader.sent_sseq = c->applied.delivered_sseq;
	}

	for (struct delivery_row row; state_record_next_delivery(&r, time_ns, &row);)
		consumer_apply_delivery(c, &row, time_ns);
	for (struct ack_row row; r.acks;) {
		if (!state_record_next_ack(&r, &row)) return;
		consumer_apply_ack(c, &row, time_ns);
	}

	if (r.rest.n >= 8) c->where.logged_unevaluated_count = le64_get(r.rest.p);
	if (!c->set->leading) c->where.unevaluated_count = c->where.logged_unevaluated_count;
	if (!c->applied.rewinds_after_gap) seq_set_trim(&c->applied.last_per_subject, c->applied.delivered_sseq);
	consumer_update_floor(c);
	consumer_mark_changed(c);
}

static void consumer_apply(struct consumer *c, struct consumer_record r, uint64_t index, int64_t time_ns)
{
	struct ahead_record ahead;
	switch (r.kind) {
	case CONSUMER_RECORD_STATE_AHEAD:
		if (!ahead_record_take(&ahead, &r.rest)) return;
		consumer_apply_ahead(c, &ahead);
		[[fallthrough]];
	case CONSUMER_RECORD_STATE:
		consumer_apply_state(c, r.rest, time_ns);
		if (c->set->leading) consumer_mark_dirty(c);
		return;
	case CONSUMER_RECORD_UPDATE: consumer_apply_update(c, index, r.rest); return;
	case CONSUMER_RECORD_DELETE: consumer_apply_delete(c, index); return;
	case CONSUMER_RECORD_PAUSE:
		if (r.rest.n >= 8) consumer_apply_pause(c, (int64_t)le64_get(r.rest.p));
		return;
	case CONSUMER_RECORD_LATE_ACKS: consumer_apply_late_acks(c, r.rest); return;
	case CONSUMER_RECORD_PARTS: consumer_apply_parts(c, r.rest); return;
	case CONSUMER_RECORD_NEW_HEAD: consumer_apply_head(c, r.rest); return;
	case CONSUMER_RECORD_COVERED:
		if (r.rest.n >= 16) coverage_apply(c, le64_get(r.rest.p), le64_get(r.rest.p + 8));
		if (r.rest.n >= 24) coverage_apply_folded(c, le64_get(r.rest.p + 16));
		return;
	case CONSUMER_RECORD_MISSED_ACKNOWLEDGED:
		if (r.rest.n >= 8) misses_apply_acknowledged(c, le64_get(r.rest.p));
		return;
	default: return;
	}
}

void consumers_apply(void *arg, uint64_t index, int64_t time_ns, struct slice body)
{
	struct consumers *consumers = arg;
	struct consumer_record r;
	if (!consumer_record_parse(&r, body)) return;
	if (consumers->gaps.count) consumers_gap_record(consumers, body);

	struct consumer *c = consumer_by_id(consumers, r.id);
	if (r.kind == CONSUMER_RECORD_SWEPT) {
		consumers_apply_swept(consumers, r.rest);
	} else if (r.kind == CONSUMER_RECORD_RESTORE) {
		consumer_apply_restore(consumers, r.id, r.rest);
	} else if (c) {
		consumer_apply(c, r, index, time_ns);
	} else if (r.kind == CONSUMER_RECORD_CREATE) {
		consumer_apply_create(consumers, r.id, r.rest);
		misses_on_created(consumer_by_id(consumers, r.id), index);
	}
}
