/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's search for an earlier message with the same id or payload, in flight or applied.
 *
 * The first leader that needs the key for payloads chooses it. Its records carry the key until one of them is applied.
 * A later leader has applied all committed records before it admits a message, so it finds that key, or none. */
#include "stream_internal.h"

enum { IDLE_ENTRIES_MAX = 8 * 1024 };

static uint64_t duplicate_find(const struct stream *s, const struct dedup_inflight *inflight,
	const struct dedup *applied, struct fingerprint f, int64_t window_ns)
{
	uint64_t position, seq = 0;
	if (dedup_index_find(applied, f, &position)) /* rare, and reading the clock costs as much as the search */
		seq = dedup_find(applied, f, io_wall_ns(s->options.io) - window_ns);
	if (seq <= s->forgotten_seq) seq = 0;
	return seq || !inflight ? seq : dedup_inflight_find(inflight, f, s->machine.seqs.last_seq);
}

uint64_t stream_duplicate_by_id(const struct stream *s, struct stream_publish *m)
{
	bool is_blind = diag_fault(s->options.diag, FAULT_bug_ids_in_flight_unseen);
	bool is_known = m->preview && m->preview->msg_id.n && slice_eq(m->preview->msg_id, m->msg_id);
	m->id_fingerprint = is_known ? m->preview->id_fingerprint : fingerprint_of_id(m->msg_id);
	return duplicate_find(s, is_blind ? NULL : &s->inflight.ids, &s->machine.ids, m->id_fingerprint,
		s->machine.config.duplicate_window_ns);
}

static struct fingerprint duplicates_payload_key(struct stream *s)
{
	if (fingerprint_is_set(s->machine.payload_key)) return s->machine.payload_key;
	if (!fingerprint_is_set(s->hasher.key)) io_random(s->options.io, &s->hasher.key, sizeof s->hasher.key);
	return s->hasher.key;
}

/* Messages without a payload differ only in their headers, as the delete markers of buckets do. */
void duplicates_fingerprint_payload(struct stream *s, struct stream_publish *m)
{
	if (s->machine.config.stages.dedup_content_ns == 0 || m->payload.n == 0) return;
	struct fingerprint key = duplicates_payload_key(s);
	const struct stream_preview *p = m->preview;
	bool is_known =
		p && p->payload.p == m->payload.p && p->payload.n == m->payload.n && fingerprint_eq(p->key, key);
	m->payload_fingerprint =
		is_known ? p->payload_fingerprint : fingerprint_of_payload(&s->hasher, key, m->payload);
}

static void duplicates_prefetch(
	const struct dedup_inflight *inflight, const struct dedup *applied, const struct fingerprint *f, size_t count)
{
	for (size_t i = 0; i < count; i++) dedup_inflight_prefetch(inflight, f[i]);
	dedup_index_prefetch_find(applied, f, count);
}

bool stream_preview(struct stream *s, struct stream_preview *const *previews, size_t count)
{
	struct fingerprint ids[STREAM_PREVIEWS_MAX], payloads[STREAM_PREVIEWS_MAX];
	size_t id_count = 0, payload_count = 0;
	ASSERT(count <= STREAM_PREVIEWS_MAX);
	for (size_t i = 0; i < count; i++) {
		struct stream_preview *p = previews[i];
		if (p->msg_id.n) ids[id_count++] = p->id_fingerprint = fingerprint_of_id(p->msg_id);
		if (s->machine.config.stages.dedup_content_ns == 0) p->payload = SLICE_NULL;
		if (p->payload.n == 0) continue;
		p->key = duplicates_payload_key(s);
		payloads[payload_count++] = p->payload_fingerprint =
			fingerprint_of_payload(&s->hasher, p->key, p->payload);
	}
	if (id_count) duplicates_prefetch(&s->inflight.ids, &s->machine.ids, ids, id_count);
	if (payload_count) duplicates_prefetch(&s->inflight.payloads, &s->machine.payloads, payloads, payload_count);
	return id_count || payload_count;
}

uint64_t stream_duplicate_by_payload(struct stream *s, struct stream_publish *m)
{
	duplicates_fingerprint_payload(s, m);
	if (!fingerprint_is_set(m->payload_fingerprint)) return 0;
	bool is_blind = diag_fault(s->options.diag, FAULT_bug_payloads_in_flight_unseen);
	return duplicate_find(s, is_blind ? NULL : &s->inflight.payloads, &s->machine.payloads, m->payload_fingerprint,
		s->machine.config.stages.dedup_content_ns);
}

struct slice duplicates_trailer(const struct stream *s, const struct stream_publish *m, uint8_t out[RECORD_TRAILER_MAX])
{
	if (!fingerprint_is_set(m->payload_fingerprint)) return SLICE_NULL;
	fingerprint_put(out, m->payload_fingerprint);
	if (fingerprint_is_set(s->machine.payload_key)) return slice_of(out, FINGERPRINT_BYTES);
	fingerprint_put(out + FINGERPRINT_BYTES, s->hasher.key);
	return slice_of(out, RECORD_TRAILER_MAX);
}

void duplicates_add_proposed(struct stream *s, const struct stream_publish *m, const struct record *r)
{
	uint64_t applied_seq = s->machine.seqs.last_seq;
	if (r->trailer.n) dedup_inflight_add(&s->inflight.payloads, m->payload_fingerprint, r->seq, applied_seq);
	buf_clear(&s->inflight.last_id);
	if (m->msg_id.n == 0) return;
	struct fingerprint f = fingerprint_is_set(m->id_fingerprint) ? m->id_fingerprint : fingerprint_of_id(m->msg_id);
	dedup_inflight_add(&s->inflight.ids, f, r->seq, applied_seq);
	buf_append_slice(&s->inflight.last_id, m->msg_id);
}

void duplicates_take_back(struct stream *s)
{
	dedup_inflight_take_back(&s->inflight.ids, s->inflight.last_seq);
	dedup_inflight_take_back(&s->inflight.payloads, s->inflight.last_seq);
	buf_clear(&s->inflight.last_id);
	LIST_EACH (node, &s->inflight.batches) {
		const struct stream_batch *b = CONTAINER_OF(node, struct stream_batch, link_by_inflight);
		if (b->seq_last == s->inflight.last_seq) buf_append_slice(&s->inflight.last_id, buf_slice(&b->last_id));
	}
}

void stream_forget_duplicates(struct stream *s) { s->forgotten_seq = s->machine.seqs.last_seq; }

void duplicates_release_idle(struct stream *s)
{
	if (s->inflight.last_seq > s->machine.seqs.last_seq) return;
	if (s->inflight.ids.cap > IDLE_ENTRIES_MAX) dedup_inflight_clear(&s->inflight.ids);
	if (s->inflight.payloads.cap > IDLE_ENTRIES_MAX) dedup_inflight_clear(&s->inflight.payloads);
}
