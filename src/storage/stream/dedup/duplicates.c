/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's search for an earlier message with the same id or payload, in flight or applied.
 *
 * The first leader that needs the key for payloads chooses it. Its records carry the key until one of them is applied.
 * A later leader has applied all committed records before it admits a message, so it finds that key, or none. */
#include "stream_internal.h"

#include <assert.h>

#include "thebes/stream/cancel.h"

static_assert((int)STREAM_PREVIEWS_MAX <= (int)DEDUP_PREFETCH_MAX, "the previews of a group are loaded together");

/* Also finds a freed sequence. */
static uint64_t duplicate_find(
	const struct stream *s, const struct dedup *d, struct fingerprint f, int64_t window_ns, enum fault fault)
{
	uint32_t number;
	if (!dedup_index_find(d, f, &number)) return 0; /* usual, and reading the clock costs as much as the search */
	uint64_t seq = dedup_seq_by_number(d, number, io_wall_ns(s->options.io) - window_ns);
	if (seq > s->machine.seqs.last_seq && diag_fault(s->options.diag, fault)) return 0;
	return seq > s->forgotten_seq && clock_least_age_ns(s, NULL, seq) <= window_ns ? seq : 0;
}

static uint64_t duplicate_unless_freed(const struct stream *s, uint64_t seq)
{
	return seq && s->machine.freed.count && expiries_find(&s->machine.freed, seq) ? 0 : seq;
}

uint64_t stream_duplicate_by_id(const struct stream *s, struct stream_publish *m)
{
	if (s->machine.config.duplicate_window_ns == 0) return 0;
	bool is_known = m->preview && m->preview->msg_id.n && slice_eq(m->preview->msg_id, m->msg_id);
	m->id_fingerprint = is_known ? m->preview->id_fingerprint : fingerprint_of_id(m->msg_id);
	const uint64_t seq = duplicate_find(s, &s->machine.ids, m->id_fingerprint,
		s->machine.config.duplicate_window_ns, FAULT_bug_ids_in_flight_unseen);
	return m->is_duplicate_of_cancelled ? seq : duplicate_unless_freed(s, seq);
}

uint64_t stream_find_job(const struct stream *s, struct slice id)
{
	struct stream_publish m = { .msg_id = id };
	const uint64_t sent_seq = stream_duplicate_by_id(s, &m);
	if (s->machine.config.duplicate_window_ns == 0) return 0;
	const uint64_t fired_seq = duplicate_find(s, &s->machine.ids, fingerprint_of_fired(m.id_fingerprint),
		s->machine.config.duplicate_window_ns, FAULT_bug_ids_in_flight_unseen);
	return u64_max(sent_seq, duplicate_unless_freed(s, fired_seq));
}

/* Gives the hasher the stream's key, or a new one if the stream has none. */
static void duplicates_choose_key(struct stream *s)
{
	struct fingerprint key = s->machine.payload_key;
	if (s->hasher.ghash && (fingerprint_eq(key, s->hasher.key) || !fingerprint_is_set(key))) return;
	if (!fingerprint_is_set(key)) io_random(s->options.io, &key, sizeof key);
	payload_hasher_set_key(&s->hasher, key);
}

/* Messages without a payload differ only in their headers, as the delete markers of buckets do. */
void duplicates_fingerprint_payload(struct stream *s, struct stream_publish *m)
{
	if (s->machine.config.stages.dedup_content_ns == 0 || m->payload.n == 0) return;
	const struct stream_preview *p = m->preview;
	if (p && p->payload.p == m->payload.p && p->payload.n == m->payload.n &&
		fingerprint_eq(p->key, s->machine.payload_key)) {
		m->payload_fingerprint = p->payload_fingerprint;
		return;
	}
	duplicates_choose_key(s);
	m->payload_fingerprint = fingerprint_of_payload(&s->hasher, m->payload);
}

bool stream_preview(struct stream *s, struct stream_preview *const *previews, size_t count)
{
	struct fingerprint ids[STREAM_PREVIEWS_MAX], payloads[STREAM_PREVIEWS_MAX];
	size_t id_count = 0, payload_count = 0;
	ASSERT(count <= STREAM_PREVIEWS_MAX);
	if (s->machine.config.stages.dedup_content_ns) duplicates_choose_key(s);
	for (size_t i = 0; i < count; i++) {
		struct stream_preview *p = previews[i];
		if (p->msg_id.n) ids[id_count++] = p->id_fingerprint = fingerprint_of_id(p->msg_id);
		if (s->machine.config.stages.dedup_content_ns == 0) p->payload = SLICE_NULL;
		if (p->payload.n == 0) continue;
		p->key = s->hasher.key;
		payloads[payload_count++] = p->payload_fingerprint = fingerprint_of_payload(&s->hasher, p->payload);
	}
	if (id_count) dedup_index_prefetch(&s->machine.ids, ids, id_count);
	if (payload_count) dedup_index_prefetch(&s->machine.payloads, payloads, payload_count);
	return id_count || payload_count;
}

uint64_t stream_duplicate_by_payload(struct stream *s, struct stream_publish *m)
{
	duplicates_fingerprint_payload(s, m);
	if (!fingerprint_is_set(m->payload_fingerprint)) return 0;
	const uint64_t seq = duplicate_find(s, &s->machine.payloads, m->payload_fingerprint,
		s->machine.config.stages.dedup_content_ns, FAULT_bug_payloads_in_flight_unseen);
	return duplicate_unless_freed(s, seq);
}

struct slice duplicates_trailer(const struct stream *s, const struct stream_publish *m, uint8_t out[RECORD_TRAILER_MAX])
{
	if (!fingerprint_is_set(m->payload_fingerprint)) return SLICE_NULL;
	fingerprint_put(out, m->payload_fingerprint);
	if (fingerprint_is_set(s->machine.payload_key)) return slice_of(out, FINGERPRINT_BYTES);
	fingerprint_put(out + FINGERPRINT_BYTES, s->hasher.key);
	return slice_of(out, RECORD_TRAILER_MAX);
}

/* Takes the id from the record, as applying it will. */
void duplicates_add_proposed(struct stream *s, const struct stream_publish *m, const struct record *r)
{
	if (r->trailer.n) dedup_inflight_add(&s->machine.payloads, m->payload_fingerprint, r->seq, r->time_ns);
	buf_clear(&s->inflight.last_id);
	struct slice id = stream_msg_id(r->headers);
	if (id.n == 0) return;
	bool is_known = fingerprint_is_set(m->id_fingerprint) && slice_eq(id, m->msg_id);
	const struct fingerprint of_id = is_known ? m->id_fingerprint : fingerprint_of_id(id);
	dedup_inflight_add(&s->machine.ids, record_id_fingerprint(r, of_id), r->seq, r->time_ns);
	buf_append_slice(&s->inflight.last_id, id);
}

void duplicates_take_back(struct stream *s)
{
	dedup_inflight_take_back(&s->machine.ids, s->inflight.last_seq);
	dedup_inflight_take_back(&s->machine.payloads, s->inflight.last_seq);
	buf_clear(&s->inflight.last_id);
	LIST_EACH (node, &s->inflight.batches) {
		const struct stream_batch *b = CONTAINER_OF(node, struct stream_batch, link_by_inflight);
		if (b->seq_last == s->inflight.last_seq) buf_append_slice(&s->inflight.last_id, buf_slice(&b->last_id));
	}
}

void stream_forget_duplicates(struct stream *s) { s->forgotten_seq = s->machine.seqs.last_seq; }

void duplicates_release_idle(struct stream *s)
{
	dedup_inflight_release(&s->machine.ids);
	dedup_inflight_release(&s->machine.payloads);
}
