/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the next chunk of a scan from disk while the scan delivers the current one. A stream has one such read at a time.
 * If the scan arrives before the read has ended, it takes the read over. Otherwise the entries go to the cache, and
 * after an error they are dropped: the scan's own read reports it.
 *
 * A scan whose messages are far apart reads several parts at once instead, so that it waits for a worker only once. */
#include "stream_internal.h"

struct read_ahead {
	struct list link; /* in chunks.scattered, for a part */
	struct log_read_req log;
	struct stream *stream;      /* borrowed; NULL: cancelled */
	struct log_read_req *taker; /* borrowed: completed with the result; NULL: none */
};

static void read_ahead_done(struct log_read_req *q)
{
	struct read_ahead *a = CONTAINER_OF(q, struct read_ahead, log);
	const bool is_sequel = a->stream && a->stream->chunks.ahead == a;
	if (is_sequel) a->stream->chunks.ahead = NULL;
	list_remove_if_linked(&a->link);
	if (a->taker) {
		a->taker->result = q->result;
		a->taker->entries = q->entries;
		a->taker->is_partial = q->is_partial;
		a->taker->next = q->next;
		a->taker->done(a->taker);
	} else {
		if (a->stream && q->result == OK && !q->is_partial) (void)chunks_add(a->stream, q, is_sequel);
		buf_deinit(&q->entries);
	}
	mem_free(a);
}

void read_ahead_start(struct stream *s, uint64_t index, uint64_t bytes)
{
	struct slice entry;
	if (s->chunks.ahead || s->closing || index > s->machine.index) return;
	if (log_view(group_log(s->group), index, &entry) != ERR_AGAIN) return;
	struct read_ahead *a = s->chunks.ahead = NEW(struct read_ahead);
	a->stream = s;
	a->log = (struct log_read_req) { .done = read_ahead_done,
		.from = index,
		.to = s->machine.index,
		.bytes_max = bytes,
		.holes = true,
		.allows_partial = true,
		.unpacks = LOG_UNPACKS_ALL };
	log_read(group_log(s->group), &a->log);
}

void read_ahead_part(struct stream *s, uint64_t seq, const struct log_read_req *q)
{
	struct read_ahead *a = NEW(struct read_ahead);
	a->stream = s;
	a->log = *q;
	a->log.done = read_ahead_done;
	list_push_back(&s->chunks.scattered, &a->link);
	log_read_seq(group_log(s->group), seq, &a->log);
}

bool read_ahead_take(struct stream *s, struct log_read_req *q)
{
	struct read_ahead *a = s->chunks.ahead;
	if (!a || a->log.from != q->from) return false;
	a->taker = q;
	a->stream = NULL;
	s->chunks.ahead = NULL;
	return true;
}

void read_ahead_cancel(struct stream *s)
{
	if (s->chunks.ahead) s->chunks.ahead->stream = NULL;
	s->chunks.ahead = NULL;
	for (struct list *node; (node = list_pop_front(&s->chunks.scattered)) != NULL;)
		CONTAINER_OF(node, struct read_ahead, link)->stream = NULL;
}
