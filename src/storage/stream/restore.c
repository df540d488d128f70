/* SPDX-License-Identifier: Apache-2.0 */
/* Fills an empty stream from a backup. The messages keep their sequences and times, so they do not pass admission, and
 * the records follow each other without a gap that a refused batch could leave. */
#include "sweep.h"
#include "thebes/stream/schedules.h"

/* Checks that nothing was refused since the caller's last message. `refusals`: value of stream.refusals before the call
 * reserved space. */
static enum err check_in_order(const struct stream *s, uint64_t last_seq, uint64_t refusals)
{
	if (!s->leading) return ERR_NOT_LEADER;
	if (s->inflight.last_seq == last_seq && s->refusals == refusals) return OK;
	return s->is_out_of_space ? ERR_NO_SPACE : ERR_CLOSED;
}

static enum err add_in_order(struct stream *s, uint64_t last_seq, struct record *r, struct stream_req *req)
{
	uint64_t refusals = s->refusals;
	enum err e = check_in_order(s, last_seq, refusals);
	if (e != OK) return e;
	struct stream_publish m = { .subject = r->subject, .header = r->headers, .payload = r->payload };
	if (r->trailer.n) m.payload_fingerprint = fingerprint_get(r->trailer.p);
	if (!stream_reserve_for_publish(s, &m)) return check_in_order(s, last_seq, refusals);
	e = stream_add_record(s, r, req, true);
	if (e == OK) s->inherited_seq = s->inflight.last_seq = s->open->seq_last = r->seq;
	return e;
}

enum err stream_restore_skip(struct stream *s, uint64_t *last_seq, uint64_t to, struct stream_req *req)
{
	if (to <= *last_seq || to == UINT64_MAX) return ERR_INVALID;
	struct record r = { .kind = RECORD_SKIP_TO, .seq = to };
	enum err e = add_in_order(s, *last_seq, &r, req);
	if (e == OK) *last_seq = to;
	return e;
}

/* The end of the year 2199, in nanoseconds. Later messages must get higher times, without an overflow. */
#define TIME_MAX_NS 7258118400000000000

bool stream_time_is_restorable(int64_t ns) { return ns >= 0 && ns <= TIME_MAX_NS; }

/* Checks the message, and skips the sequences before it. */
static enum err restore_prepare(struct stream *s, uint64_t *last_seq, const struct stream_msg *m)
{
	if (m->seq <= *last_seq || m->seq == UINT64_MAX || m->subject.n == 0) return ERR_INVALID;
	if (!stream_time_is_restorable(m->time_ns)) return ERR_INVALID;
	return m->seq > *last_seq + 1 ? stream_restore_skip(s, last_seq, m->seq - 1, NULL) : OK;
}

/* A region also gets the id with its first sequence and time. A backup does not, so there the id counts from the firing. */
static bool restored_msg_is_fired(const struct stream *s, const struct stream_msg *m)
{
	return s->machine.config.frozen_settings && header_waiting_seq(m->header) != 0;
}

/* A recurring job is stored like a delayed message, but its definition is no payload of a publisher. */
static bool record_is_recurring(const struct record *r)
{
	int64_t at_ns;
	return r->kind == RECORD_DELAYED && delay_parse(r->headers, r->time_ns, &at_ns) && at_ns == RECURRING_AT_NS;
}

/* Adds a live or delayed message with the fingerprint that its publish had. */
static enum err add_published(struct stream *s, uint64_t last_seq, struct record r, struct stream_req *req)
{
	struct stream_publish publish = { .subject = r.subject, .header = r.headers, .payload = r.payload };
	uint8_t trailer[RECORD_TRAILER_MAX];
	if (!record_is_recurring(&r)) duplicates_fingerprint_payload(s, &publish);
	r.trailer = duplicates_trailer(s, &publish, trailer);

	const enum err e = add_in_order(s, last_seq, &r, req);
	if (e == OK) duplicates_add_proposed(s, &publish, &r);
	return e;
}

enum err stream_restore_msg(struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *req)
{
	enum err e = restore_prepare(s, last_seq, m);
	if (e != OK) return e;
	struct record r = { .kind = RECORD_MSG,
		.seq = m->seq,
		.time_ns = m->time_ns,
		.subject = m->subject,
		.headers = m->header,
		.payload = m->payload };
	const struct stream_publish publish = { .subject = m->subject, .header = m->header, .payload = m->payload };
	if (restored_msg_is_fired(s, m)) r.flags |= MACHINE_FIRED;
	job_ids_flag_restored(s, &r, m->header);
	e = add_published(s, *last_seq, r, req);
	if (e != OK) return e;
	*last_seq = m->seq;
	s->inflight.time_ns = s->inflight.time_ns > m->time_ns ? s->inflight.time_ns : m->time_ns;
	uint64_t bytes = stream_msg_bytes(&s->machine.config, m->subject.n, m->header.n, m->payload.n);
	s->open->msgs++;
	s->open->msg_bytes += bytes;
	s->inflight.msgs++;
	s->inflight.msg_bytes += bytes;
	inflight_add_subject(s, &publish, m->seq, bytes);
	limits_add_proposed(s, m->seq, bytes, m->time_ns, &publish);
	return OK;
}

/* ---- dead letters ---- */

static enum err dead_restore_propose(
	struct stream *s, enum dead_op op, const uint64_t *numbers, size_t count, struct slice text)
{
	struct buf payload = { 0 };
	dead_record_encode(&payload, op, numbers, count, text);
	struct record r = { .kind = RECORD_DEAD_LETTERS, .payload = buf_slice(&payload) };
	enum err e = stream_add_record(s, &r, NULL, true);
	buf_deinit(&payload);
	return e;
}

enum err dead_letters_restore_counters(struct stream *s, const struct dead_letters_state *state)
{
	const uint64_t numbers[] = { state->last_id, state->discarded, state->copied_id };
	if (state->last_id > DEAD_RESTORED_ID_MAX) return ERR_CORRUPT;
	return dead_restore_propose(s, DEAD_OP_RESTORE_COUNTERS, numbers, COUNT_OF(numbers), SLICE_NULL);
}

enum err dead_letters_restore_letter(struct stream *s, const struct dead_letter *l, uint64_t order)
{
	struct buf value = { 0 };
	if (!stream_time_is_restorable(l->time_ns) || !stream_time_is_restorable(l->resent_ns)) return ERR_INVALID;
	dead_letter_encode(&value, l, order);
	enum err e =
		dead_restore_propose(s, DEAD_OP_RESTORE, (const uint64_t[]) { l->id, order }, 2, buf_slice(&value));
	buf_deinit(&value);
	return e;
}

enum err dead_letters_restore_message(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *req)
{
	struct buf headers = { 0 };
	enum err e = restore_prepare(s, last_seq, m);
	if (e != OK) return e;
	buf_append(&headers, (const uint8_t[2]) { 0 }, 2); /* no reason: the dead letters have it */
	buf_append_slice(&headers, m->header);
	struct record r = { .kind = RECORD_REJECTED,
		.seq = m->seq,
		.time_ns = m->time_ns,
		.subject = m->subject,
		.headers = buf_slice(&headers),
		.payload = m->payload };
	job_ids_flag_restored(s, &r, m->header);
	e = add_in_order(s, *last_seq, &r, req);
	buf_deinit(&headers);
	if (e != OK) return e;
	*last_seq = m->seq;
	if (m->time_ns > s->inflight.time_ns) s->inflight.time_ns = m->time_ns;
	return OK;
}

static enum err restore_held(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, uint8_t flags, struct stream_req *req)
{
	enum err e = restore_prepare(s, last_seq, m);
	struct record r = { .kind = RECORD_DELAYED,
		.flags = flags,
		.seq = m->seq,
		.time_ns = m->time_ns,
		.subject = m->subject,
		.headers = m->header,
		.payload = m->payload };
	job_ids_flag_restored(s, &r, m->header);
	if (e != OK) return e;
	e = flags & MACHINE_FINISHED ? add_in_order(s, *last_seq, &r, req) : add_published(s, *last_seq, r, req);
	if (e != OK) return e;
	*last_seq = m->seq;
	if (m->time_ns > s->inflight.time_ns) s->inflight.time_ns = m->time_ns;
	return OK;
}

enum err stream_restore_delayed(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *req)
{
	return restore_held(s, last_seq, m, 0, req);
}

enum err stream_restore_finished(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *req)
{
	if (!finished_job_is_restorable(m)) return ERR_INVALID;
	return restore_held(s, last_seq, m, MACHINE_FINISHED | MACHINE_FINISHED_COPY, req);
}

/* ---- removed messages that the backup contains ---- */

struct removed_list {
	const struct stream_removed *ranges; /* borrowed */
	size_t count, at;
};

static bool is_listed(struct sweep *w, const struct stream_msg *m)
{
	struct removed_list *l = w->selection;
	while (l->at < l->count && l->ranges[l->at].last < m->seq) l->at++;
	return l->at < l->count && l->ranges[l->at].first <= m->seq;
}

void stream_restore_remove(struct stream *s, const struct stream_removed *ranges, size_t count, struct stream_req *req)
{
	uint64_t first = count ? ranges[0].first : 1, last = count ? ranges[count - 1].last : 0;
	struct sweep *w = sweep_new(s, req, SLICE_NULL, first, u64_min(last, s->machine.seqs.last_seq) + 1);
	struct removed_list *l = NEW(struct removed_list);
	*l = (struct removed_list) { .ranges = ranges, .count = count };
	w->selection = l;
	w->selects = is_listed;
	sweep_step(w);
}
