/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps two generations of removals. A generation ends when it is full, or when a reader finds it old. Without a
 * reader the recording ends. */
#include "stream_internal.h"

#include "thebes/stream/cancel.h"

#define GENERATION_NS SECONDS(10)
#define UNREAD_MAX_NS ((int64_t)SECONDS(60))
#define FREED_SEQS SET_COUNT /* in place of a set */
enum { REMOVAL_BYTES = 9, GENERATION_BYTES_MAX = 128 * 1024 * REMOVAL_BYTES };

void removal_log_deinit(struct removal_log *r)
{
	buf_deinit(&r->older);
	buf_deinit(&r->newer);
	r->is_recording = false;
}

static void removal_log_begin_generation(struct removal_log *r)
{
	buf_deinit(&r->older);
	r->older = r->newer;
	r->newer = (struct buf) { 0 };
	r->is_read = false;
}

void removal_log_record(struct removal_log *r, enum copy_set set, uint64_t member, int64_t time_ns)
{
	buf_append_byte(&r->newer, (uint8_t)set);
	buf_append_le64(&r->newer, member);
	r->next++;
	bool is_abandoned = time_ns - UNREAD_MAX_NS > r->read_wall_ns;
	if (r->newer.n < GENERATION_BYTES_MAX && !is_abandoned) return;
	if (r->is_read && !is_abandoned)
		removal_log_begin_generation(r);
	else
		removal_log_deinit(r);
}

/* No comparison of sets finds a freed sequence, so it takes a number even if it is not recorded. */
void removal_log_note_freed(struct removal_log *r, uint64_t seq, int64_t time_ns)
{
	if (r->is_recording)
		removal_log_record(r, FREED_SEQS, seq, time_ns);
	else
		r->next++;
}

static uint64_t removal_log_first(const struct removal_log *r)
{
	return r->next - (r->older.n + r->newer.n) / REMOVAL_BYTES;
}

uint64_t stream_removals_watch(struct stream *s)
{
	struct removal_log *r = &s->machine.removals;
	uint64_t now_ns = io_now_ns(s->options.io);
	if (now_ns - r->newer_since_ns >= GENERATION_NS) {
		removal_log_begin_generation(r);
		r->newer_since_ns = now_ns;
	}
	r->is_recording = r->is_read = true;
	r->read_wall_ns = io_wall_ns(s->options.io);
	return r->next;
}

void stream_removals_append(struct buf *members, const struct stream *s, enum copy_set set, uint64_t from)
{
	const struct removal_log *r = &s->machine.removals;
	const struct slice generations[] = { buf_slice(&r->older), buf_slice(&r->newer) };
	uint64_t number = removal_log_first(r);
	for (const struct slice *g = generations; g < generations + COUNT_OF(generations); g++) {
		uint64_t count = g->n / REMOVAL_BYTES;
		for (uint64_t i = from - u64_min(from, number); i < count; i++)
			if (g->p[i * REMOVAL_BYTES] == set) buf_append(members, g->p + i * REMOVAL_BYTES + 1, 8);
		number += count;
	}
}

bool stream_freed_append_recent(struct buf *seqs, const struct stream *s, uint64_t number)
{
	if (number < removal_log_first(&s->machine.removals)) return false;
	stream_removals_append(seqs, s, FREED_SEQS, number);
	return true;
}
