/* SPDX-License-Identifier: Apache-2.0 */
/* The replicated state of consumers: records of the stream's group, and how they are applied.
 *
 * Record body: u8 kind | 3 zero | u32 id | …
 *   CREATE  i64 created | u64 start | u64 bound | u32 config n | u32 0 | config JSON |
 *           last_per_subject (seq_set.h), or nothing
 *   UPDATE  config JSON
 *   DELETE  -
 *   PAUSE   i64 pause_until
 *   SWEPT   u64 interest_version (id 0: of all consumers)
 *   RESTORE u32 chunk | u32 enum restore_step | a value of the state store for this chunk (capture.c): a consumer of a
 *           backup
 *   PARTS   u64 position of their origin | u64 sequence up to which the state is then complete | part … (parts.c):
 *           replaces the state of some messages
 *   NEW_HEAD u64 has positions | the head of ahead.h | the value of chunk 0: replaces the configuration, and perhaps the
 *           positions
 *   STATE   u64 delivered cseq | u64 delivered sseq | u32 rows of deliveries | u32 acks | delivery … | ack … |
 *           u64 messages that the filter could not evaluate, or nothing
 *     delivery  u64 sseq | u64 cseq | u32 count | u32 delay of the redelivery
 *     ack       u64 sseq | u32 bytes | u16 subject n | u8 ending | u8 cause | subject | failure, if cause is not 0
 *     failure   u32 deliveries | u16 reason n | reason: the message becomes a dead letter (enum dead_cause)
 *   LATE_ACKS u64 sseq …: removes the dead letters of these messages
 *   STATE_AHEAD the head of ahead.h | u64 count | u64 sseq … | the content of STATE: it also takes these messages, which
 *           are ahead of its delivered sseq
 *   COVERED u64 index | u64 sseq: the filters that this entry has set take all jobs from sseq on
 *
 * The delay counts from the record's time; further rows may follow (pending_note_append). ending: enum
 * pending_ending. An ack that leaves its job in the stream (work_queue.c, queue_groups.c) has no subject; with a
 * failure, which needs the subject, it has the ending ACKED_AND_KEPT instead. The format in the state
 * store is in capture.c. */
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/parts.h"
#include "state/state.h"
#include "retention/queue_groups.h"

enum record_kind {
	CREATE = 1,
	UPDATE,
	DELETE,
	STATE,
	SWEPT,
	RESTORE,
	PAUSE,
	LATE_ACKS,
	STATE_AHEAD,
	PARTS,
	NEW_HEAD,
	COVERED
};
enum { HEAD = 8, CREATE_HEAD = 32, STATE_HEAD = 24, DELIVERY_BYTES = 24, ACK_BYTES = 16, STATE_BYTES_MAX = 48 * 1024 };
enum { FAILURE_BYTES = 6, ACKED_AND_KEPT = ENDING_VOID + 1 };

static void record_head(struct buf *b, enum record_kind kind, uint32_t id)
{
	buf_append_le32(b, (uint32_t)kind);
	buf_append_le32(b, id);
}

void record_create(struct buf *b, uint32_t id, int64_t created_ns, uint64_t start_sseq, const struct consumer_config *c,
	const struct seq_set *last_per_subject, uint64_t bound)
{
	uint64_t at = 0;
	struct buf json = { 0 };
	consumer_config_print_stored(&json, c);
	record_head(b, CREATE, id);
	buf_append_le64(b, (uint64_t)created_ns);
	buf_append_le64(b, start_sseq);
	buf_append_le64(b, bound);
	buf_append_le32(b, (uint32_t)json.n);
	buf_append_le32(b, 0);
	buf_append_slice(b, buf_slice(&json));
	(void)!seq_set_encode(last_per_subject, b, &at, SIZE_MAX);
	buf_deinit(&json);
}

void record_update(struct buf *b, uint32_t id, const struct consumer_config *c)
{
	record_head(b, UPDATE, id);
	consumer_config_print_stored(b, c);
}

void record_delete(struct buf *b, uint32_t id) { record_head(b, DELETE, id); }

void record_pause(struct buf *b, uint32_t id, int64_t until_ns)
{
	record_head(b, PAUSE, id);
	buf_append_le64(b, (uint64_t)until_ns);
}

void record_swept(struct buf *b, uint64_t interest_version)
{
	record_head(b, SWEPT, 0);
	buf_append_le64(b, interest_version);
}

void record_late_acks(struct buf *b, uint32_t id, struct slice acks)
{
	record_head(b, LATE_ACKS, id);
	buf_append_slice(b, acks);
}

void record_covered(struct buf *b, uint32_t id, uint64_t index, uint64_t sseq)
{
	record_head(b, COVERED, id);
	buf_append_le64(b, index);
	buf_append_le64(b, sseq);
}

void record_restore(struct buf *b, uint32_t id, uint32_t chunk, enum restore_step step)
{
	record_head(b, RESTORE, id);
	buf_append_le32(b, chunk);
	buf_append_le32(b, step);
}

void record_parts(struct buf *b, uint32_t id) { record_head(b, PARTS, id); }
void record_new_head(struct buf *b, uint32_t id) { record_head(b, NEW_HEAD, id); }

/* Returns the number of rows. */
static uint32_t append_delivery(struct buf *b, const struct pending *p, int64_t now_ns)
{
	buf_append_le64(b, p->sseq);
	buf_append_le64(b, pending_replicated_cseq(p));
	buf_append_le32(b, p->count);
	return pending_note_append(b, pending_note_of(p), now_ns, DELIVERY_BYTES);
}

static void append_ack(struct buf *b, const struct pending *p)
{
	const bool is_kept = work_queue_keeps(p) || queue_keeps(p);
	const uint16_t subject_n = is_kept && !p->failure ? 0 : p->subject_n;
	ASSERT(!heap_is_linked(&p->link_by_due));
	buf_append_le64(b, p->sseq);
	buf_append_le32(b, p->bytes);
	uint8_t *at = buf_reserve(b, 4);
	le16_put(at, subject_n);
	at[2] = is_kept && p->failure ? (uint8_t)ACKED_AND_KEPT : (uint8_t)p->ending;
	at[3] = (uint8_t)p->failure;
	b->n += 4;
	if (subject_n) buf_append(b, p->subject, subject_n);
	if (!p->failure) return;
	buf_append_le32(b, p->count);
	le16_put(buf_reserve(b, 2), p->reason_n);
	b->n += 2;
	if (p->reason_n) buf_append(b, p->reason, p->reason_n);
}

/* Reads the next ack of a STATE record and advances *in. Returns false if it is invalid. *removable is the subject
 * if the ack may remove the message, else empty. */
static bool ack_next(struct slice *in, enum pending_ending *ending, struct dead_letter *out, struct slice *removable)
{
	if (in->n < ACK_BYTES || in->n - ACK_BYTES < le16_get(in->p + 12) || in->p[15] >= DEAD_CAUSE_COUNT)
		return false;
	const bool is_kept = in->p[14] == ACKED_AND_KEPT;
	*ending = is_kept ? ENDING_ACKED : (enum pending_ending)in->p[14];
	*out = (struct dead_letter) { .seq = le64_get(in->p),
		.bytes = le32_get(in->p + 8),
		.cause = (enum dead_cause)in->p[15],
		.subject = slice_of(in->p + ACK_BYTES, le16_get(in->p + 12)) };
	*removable = is_kept ? SLICE_NULL : out->subject;
	*in = slice_from(*in, ACK_BYTES + out->subject.n);
	if (!out->cause) return true;
	if (in->n < FAILURE_BYTES || in->n - FAILURE_BYTES < le16_get(in->p + 4)) return false;
	out->deliveries = le32_get(in->p);
	out->reason = slice_of(in->p + FAILURE_BYTES, le16_get(in->p + 4));
	*in = slice_from(*in, FAILURE_BYTES + out->reason.n);
	return true;
}

/* A message is taken by the record that has its delivery or end. An earlier one would lose it in a crash, and a later
 * one repeat it after its ack. */
static void append_ahead(struct buf *b, const struct consumer *c, struct list *part, uint64_t position, bool is_last)
{
	const struct ahead head =
		is_last ? lanes_positions(c) : (struct ahead) { .highest_sseq = consumer_highest_taken(c) };
	ahead_encode_head(&head, b);
	const size_t count_at = b->n;
	buf_append_le64(b, 0);
	LIST_EACH (node, part) {
		const uint64_t seq = CONTAINER_OF(node, struct pending, link_by_log)->sseq;
		if (seq > position && consumer_has_taken(c, seq) && !consumer_has_applied(c, seq))
			buf_append_le64(b, seq);
	}
	le64_put(b->p + count_at, (b->n - count_at) / 8 - 1);
}

/* Removes the beginning of a STATE_AHEAD record from *in, and returns it. It is empty if the record is invalid. */
static struct slice record_take_ahead(struct slice *in)
{
	const size_t head_bytes = AHEAD_HEAD_BYTES + 8;
	const bool is_valid = in->n >= head_bytes && le64_get(in->p + AHEAD_HEAD_BYTES) <= (in->n - head_bytes) / 8;
	const struct slice taken =
		is_valid ? slice_first(*in, head_bytes + 8 * le64_get(in->p + AHEAD_HEAD_BYTES)) : SLICE_NULL;
	*in = is_valid ? slice_from(*in, taken.n) : SLICE_NULL;
	return taken;
}

/* Appends as many unlogged deliveries and ends as fit into a record. New deliveries ascend in `unlogged`. So a
 * record that is not the last one sets the delivered sequences only as far as it goes, and another leader would
 * deliver the rest. With lanes they do not ascend, so only the last record moves the position. */
void record_state(struct buf *b, struct buf *outcomes, struct consumer *c)
{
	struct list part;
	uint32_t deliveries = 0, acks = 0;
	uint64_t cseq = 0, sseq = 0;
	int64_t now_ns = io_wall_ns(c->set->io);
	size_t bytes = 0;
	list_init(&part);
	size_t bytes_max = c->lanes ? STATE_BYTES_MAX * 2 / 3 : STATE_BYTES_MAX; /* leaves room for append_ahead */
	if (diag_fault(c->set->diag, FAULT_small_batches)) bytes_max = 1;
	while (bytes < bytes_max && !list_is_empty(&c->log.unlogged)) {
		struct list *node = c->log.unlogged.next;
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_log);
		if (p->completes) bytes += pending_outcome_bytes(p);
		if (bytes >= bytes_max && !list_is_empty(&part)) break;
		list_remove(node);
		bytes += p->acking ? ACK_BYTES + p->subject_n : DELIVERY_BYTES;
		if (p->failure) bytes += FAILURE_BYTES + (size_t)p->reason_n;
		if (!p->acking && (p->phase || p->reason_n || p->excused_count))
			bytes += (size_t)2 * DELIVERY_BYTES + p->reason_n;
		cseq = u64_max(cseq, pending_replicated_cseq(p));
		if (!p->is_resent) sseq = u64_max(sseq, p->sseq);
		list_push_back(&part, node);
	}
	bool is_last = list_is_empty(&c->log.unlogged);
	if (c->lanes && !diag_fault(c->set->diag, FAULT_bug_part_moves_position)) sseq = 0;
	if (is_last) sseq = c->leader.sent_sseq;
	const bool is_ahead = c->lanes && consumer_highest_taken(c) > sseq;
	record_head(b, is_ahead ? STATE_AHEAD : STATE, c->id);
	if (is_ahead) append_ahead(b, c, &part, sseq, is_last);
	buf_append_le64(b, is_last ? c->leader.sent_cseq : cseq);
	buf_append_le64(b, sseq);
	c->log.proposed_cseq = is_last ? c->leader.sent_cseq : u64_max(c->log.proposed_cseq, cseq);
	size_t counts = b->n;
	buf_append_le64(b, 0);
	LIST_EACH (node, &part) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_log);
		if (p->acking || diag_fault(c->set->diag, FAULT_bug_delivery_not_logged)) continue;
		deliveries += append_delivery(b, p, now_ns);
	}
	for (struct list *node; (node = list_pop_front(&part)) != NULL;) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_log);
		if (!p->acking) continue;
		append_ack(b, p);
		if (p->completes) pending_append_outcome(outcomes, p);
		acks++;
	}
	le32_put(b->p + counts, deliveries);
	le32_put(b->p + counts + 4, acks);
	if (!is_last) return;
	c->log.has_unlogged_skips = false;
	if (c->where.unevaluated_count) buf_append_le64(b, c->where.unevaluated_count);
}

/* ---- applying ---- */

static void consumer_apply_create(struct consumers *consumers, uint32_t id, struct slice in)
{
	if (in.n < CREATE_HEAD) return;
	uint32_t config_n = le32_get(in.p + 24);
	struct consumer_config config;
	if (in.n < CREATE_HEAD + (uint64_t)config_n ||
		!consumer_config_parse_stored(&config, slice_of(in.p + CREATE_HEAD, config_n)))
		return;
	struct slice last_per_subject = slice_from(in, CREATE_HEAD + (size_t)config_n);
	if (!config.name || (config.is_local && !local_name_is_free(consumers, slice_of_str(config.name))) ||
		map_get(&consumers->by_name, slice_of_str(config.name))) { /* another request created the name first */
		consumer_config_deinit(&config);
		return;
	}
	struct consumer *c = consumer_make(consumers, id);
	c->created_ns = (int64_t)le64_get(in.p);
	uint64_t start = le64_get(in.p + 8);
	c->applied.delivered_sseq = c->applied.floor_sseq = start ? start - 1 : 0;
	c->leader.sent_sseq = c->applied.delivered_sseq;
	c->applied.covered_from_sseq = u64_max(start, le64_get(in.p + 16));
	if (config.annotation) c->applied.ended_sseq = c->applied.delivered_sseq;
	c->applied.last_per_subject_bound = le64_get(in.p + 16);
	if (last_per_subject.n && seq_set_decode(&c->applied.last_per_subject, last_per_subject) == OK)
		seq_set_keep(&c->applied.last_per_subject, live_mask_of,
			consumers->stream); /* messages may have been removed since the record was made */
	consumer_set_config(c, &config);
	coverage_begin(c);
	work_queue_on_created(c);
	consumer_mark_changed(c);
	if (consumers->leading) consumer_lead(c, true);
	rate_allow_first(c);
	consumer_take_over_requests(c);
}

void consumer_fit_ahead(struct consumer *c)
{
	struct stream_state stream;
	if (c->applied.ahead.highest_sseq == 0) return;
	stream_state(c->set->stream, &stream);
	ahead_limit(&c->applied.ahead, stream.last_seq);
	seq_set_keep(&c->applied.ahead.taken, live_mask_of, c->set->stream);
	ahead_advance(&c->applied.ahead, c->applied.delivered_sseq);
}

/* Leaders begin to serve the consumer with its last record. */
static void consumer_apply_restore(struct consumers *consumers, uint32_t id, struct slice in)
{
	if (in.n < 8) return;
	struct consumer *c = consumers_restore_chunk(consumers, id, le32_get(in.p), slice_from(in, 8), true);
	if (!c) return;
	consumer_mark_changed(c);
	if (le32_get(in.p + 4)) consumer_fit_ahead(c);
	if (le32_get(in.p + 4) == RESTORE_LAST_WITH_RESENT) consumer_fit_resent(c);
	if (le32_get(in.p + 4) && consumers->leading) consumer_lead(c, true);
}

bool consumer_has_filters_of(const struct consumer *c, const struct consumer_config *config)
{
	bool same = c->config.filter_count == config->filter_count;
	for (size_t i = 0; same && i < config->filter_count; i++)
		same = strcmp(c->config.filters[i], config->filters[i]) == 0;
	return same;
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
	}
	consumer_mark_if_waiting(c);
	consumer_restart_idle_timer(c);
	if (is_narrowed && !c->config.is_local) consumers_interest_shrank(c->set);
}

static void deleted_consumer_add(struct consumers *consumers, const struct consumer *c)
{
	if (consumers->deleted_count == consumers->deleted_cap) {
		consumers->deleted_cap = consumers->deleted_cap ? consumers->deleted_cap * 2 : 4;
		consumers->deleted =
			mem_realloc(consumers->deleted, consumers->deleted_cap * sizeof *consumers->deleted);
	}
	consumers->deleted[consumers->deleted_count++] = (struct deleted_consumer) { .id = c->id,
		.chunks = c->capture.chunks.stored,
		.last_per_subject_parts = c->capture.last_per_subject_parts.stored,
		.ahead_parts = c->capture.ahead_parts.stored,
		.given_up_parts = c->capture.given_up_parts.stored };
}

static void consumer_apply_delete(struct consumer *c)
{
	struct consumers *consumers = c->set;
	const bool was_local = c->config.is_local;
	consumer_note_all_changed(c);
	deleted_consumer_add(consumers, c);
	work_queue_on_deleted(c);
	if (c->leader.is_rewinding && !c->push) consumer_hand_over_requests(c);
	consumer_end_requests(c, "409 Consumer Deleted");
	consumer_free(c);
	if (!was_local) consumers_interest_shrank(consumers);
}

static void consumer_apply_delivery(
	struct consumer *c, const uint8_t *p, int64_t time_ns, const struct pending_note *note)
{
	uint64_t sseq = le64_get(p);
	uint32_t count = le32_get(p + 16);
	struct pending *old = pending_find(c, sseq);
	consumer_note_change(c, sseq);
	if (!old) {
		if (!stream_is_live(c->set->stream, sseq) && !consumer_is_resent(c, sseq)) return;
		old = pending_add(c, sseq, le64_get(p + 8), count, time_ns);
		pending_mark_off_filter(c, sseq); /* it may have been delivered before an update, and logged after it */
		pending_set_note(old, note);
		if (count > 1) c->pending.redelivered_count++;
		if (c->set->leading && old->phase) pending_reschedule(old);
		if (c->set->leading && !old->phase) consumer_schedule(old, 0);
	} else if (!c->set->leading) {
		if (old->count <= 1 && count > 1) c->pending.redelivered_count++;
		if (old->count > 1 && count <= 1) c->pending.redelivered_count--; /* it counted more while it led */
		if (old->count == count && note->due_ns) /* progress or a nak: the delivery began earlier */
			pending_check_clock(old, time_ns);
		else
			old->time_ns = time_ns;
		old->count = count;
		pending_set_note(old, note);
	} else if (old->count == count && old->phase == note->phase && !list_is_linked(&old->link_by_log)) {
		old->changed = false; /* else a later record has the change, and may still be refused */
	}
	if (c->lease_header.n) old->cseq = le64_get(p + 8);
	old->logged = true;
}

static void consumer_apply_end(
	struct consumer *c, uint64_t sseq, uint32_t bytes, struct slice subject, enum pending_ending ending)
{
	struct consumers *consumers = c->set;
	struct pending *p = pending_find(c, sseq);
	bool is_acked_since = p && ending != ENDING_ACKED && p->acking &&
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
	if (retention == STREAM_WORKQUEUE || !consumer_stream_ops.has_interest(consumers, sseq, subject))
		stream_apply_remove(consumers->stream, sseq, subject, bytes);
}

static void consumer_apply_ahead(struct consumer *c, struct slice in)
{
	struct ahead *a = &c->applied.ahead;
	if (diag_fault(c->set->diag, FAULT_bug_ahead_forgotten)) return;
	if (ahead_decode(a, slice_first(in, AHEAD_HEAD_BYTES)) != OK) return;
	coverage_fit_position(c);
	for (in = slice_from(in, AHEAD_HEAD_BYTES + 8); in.n; in = slice_from(in, 8)) {
		const uint64_t seq = le64_get(in.p);
		consumer_note_change(c, seq);
		if (seq <= a->highest_sseq && stream_is_live(c->set->stream, seq)) seq_set_add(&a->taken, seq);
		if (c->lanes) seq_set_remove(&c->lanes->unapplied, seq);
	}
	consumer_watch(c);
}

static void consumer_apply_state(struct consumer *c, struct slice in, int64_t time_ns)
{
	if (in.n < STATE_HEAD) return;
	if (le64_get(in.p + 8) > c->applied.delivered_sseq) coverage_fit_position(c);
	c->applied.delivered_cseq = u64_max(c->applied.delivered_cseq, le64_get(in.p));
	c->applied.delivered_sseq = u64_max(c->applied.delivered_sseq, le64_get(in.p + 8));
	ahead_advance(&c->applied.ahead, c->applied.delivered_sseq);
	if (!c->set->leading) {
		c->leader.sent_cseq = c->applied.delivered_cseq;
		c->leader.sent_sseq = c->applied.delivered_sseq;
	}
	uint32_t deliveries = le32_get(in.p + 16), acks = le32_get(in.p + 20);
	in = slice_from(in, STATE_HEAD);
	while (deliveries && in.n >= DELIVERY_BYTES) {
		const uint8_t *row = in.p;
		struct pending_note note;
		deliveries -= pending_note_take(&in, deliveries, DELIVERY_BYTES, time_ns, &note);
		consumer_apply_delivery(c, row, time_ns, &note);
	}
	for (; acks; acks--) {
		enum pending_ending ending;
		struct dead_letter end;
		struct slice removable;
		if (!ack_next(&in, &ending, &end, &removable)) return;
		end.group = c->name;
		end.time_ns = time_ns;
		if (ending == ENDING_ACKED) consumer_apply_outcome(c, &end);
		if (c->config.annotation)
			c->applied.ended_sseq =
				u64_max(c->applied.ended_sseq, u64_min(end.seq, c->applied.delivered_sseq));
		consumer_apply_end(c, end.seq, end.bytes, removable, ending);
	}
	if (in.n >= 8) c->where.logged_unevaluated_count = le64_get(in.p);
	if (!c->set->leading) c->where.unevaluated_count = c->where.logged_unevaluated_count;
	if (!c->applied.rewinds_after_gap) seq_set_trim(&c->applied.last_per_subject, c->applied.delivered_sseq);
	consumer_update_floor(c);
	consumer_mark_changed(c);
}

void record_summary(struct record_summary *l, struct slice body)
{
	*l = (struct record_summary) { 0 };
	if (body.n < HEAD) return;
	enum record_kind kind = (enum record_kind)le32_get(body.p);
	struct slice rest = slice_from(body, HEAD);
	l->id = le32_get(body.p + 4);
	if (kind == STATE_AHEAD && record_take_ahead(&rest).n) {
		l->highest_sseq = le64_get(body.p + HEAD);
		kind = STATE;
	}
	if (kind == DELETE) {
		l->kind = SUMMARY_DELETED;
	} else if (kind == PARTS || kind == NEW_HEAD) {
		l->kind = SUMMARY_COPIED;
	} else if (kind == STATE && rest.n >= STATE_HEAD) {
		l->kind = SUMMARY_STATE;
		l->cseq = le64_get(rest.p);
		l->sseq = le64_get(rest.p + 8);
		l->deliveries = le32_get(rest.p + 16);
		l->acks = le32_get(rest.p + 20);
		l->rest = slice_from(rest, STATE_HEAD);
	} else if (kind == CREATE && rest.n >= CREATE_HEAD) {
		uint64_t start = le64_get(rest.p + 8), config_n = le32_get(rest.p + 24);
		struct consumer_config config;
		if (rest.n < CREATE_HEAD + config_n ||
			!consumer_config_parse_stored(&config, slice_of(rest.p + CREATE_HEAD, config_n)))
			return;
		l->kind = SUMMARY_CREATED;
		l->sseq = start ? start - 1 : 0;
		l->is_unlogged = config.ack_policy == ACK_NONE;
		consumer_config_deinit(&config);
	}
}

bool record_summary_next(struct record_summary *l, struct record_message *out)
{
	enum pending_ending ending;
	struct dead_letter end;
	if (l->deliveries) {
		if (l->rest.n < DELIVERY_BYTES) return false;
		*out = (struct record_message) { .sseq = le64_get(l->rest.p) };
		l->deliveries -=
			pending_note_take(&l->rest, l->deliveries, DELIVERY_BYTES, 0, &(struct pending_note) { 0 });
		return true;
	}
	struct slice removable;
	if (!l->acks || !ack_next(&l->rest, &ending, &end, &removable)) return false;
	*out = (struct record_message) { .sseq = end.seq, .is_acked = ending == ENDING_ACKED, .subject = removable };
	l->acks--;
	return true;
}

void consumers_apply(void *arg, uint64_t index, int64_t time_ns, struct slice body)
{
	struct consumers *consumers = arg;
	if (body.n < HEAD) return;
	enum record_kind kind = (enum record_kind)le32_get(body.p);
	uint32_t id = le32_get(body.p + 4);
	struct slice rest = slice_from(body, HEAD);
	if (consumers->gaps.count) consumers_gap_record(consumers, body);
	if (kind == SWEPT) {
		consumers_apply_swept(consumers, rest);
		return;
	}
	struct consumer *c = consumer_by_id(consumers, id);
	if (kind == CREATE) {
		if (c) return;
		consumer_apply_create(consumers, id, rest);
		local_on_created(consumer_by_id(consumers, id), index);
		return;
	}
	if (kind == RESTORE) consumer_apply_restore(consumers, id, rest);
	if (!c) return;
	if (kind == UPDATE) consumer_apply_update(c, index, rest);
	if (kind == DELETE) local_on_deleted(c, index);
	if (kind == DELETE) consumer_apply_delete(c);
	if (kind == PAUSE && rest.n >= 8) consumer_apply_pause(c, (int64_t)le64_get(rest.p));
	if (kind == PARTS) consumer_apply_parts(c, rest);
	if (kind == NEW_HEAD) consumer_apply_head(c, rest);
	if (kind == LATE_ACKS) consumer_apply_late_acks(c, rest);
	if (kind == COVERED && rest.n >= 16) coverage_apply(c, le64_get(rest.p), le64_get(rest.p + 8));
	if (kind == STATE_AHEAD) consumer_apply_ahead(c, record_take_ahead(&rest));
	if (kind == STATE || kind == STATE_AHEAD) {
		consumer_apply_state(c, rest, time_ns);
		if (consumers->leading) consumer_mark_dirty(c);
	}
}
