/* SPDX-License-Identifier: Apache-2.0 */
/* A resent dead letter is a waiting job again, although its message may have left the stream. So a user's purge removes
 * it like a message with its sequence and subject. Other dead letters stay.
 *
 *   list the resent ones ─> purge the messages ─> drop the listed ones below its bound, one record at a time */
#include "sweep.h"

#include "thebes/wire.h"

struct purged_letter {
	uint64_t id, seq;
	bool is_counted; /* by the purge of the messages, or with another dead letter of its message */
};

struct job_purge {
	struct stream *stream;
	struct stream_req *req; /* borrowed */
	struct stream_req step;
	struct purged_letter *letters; /* owned */
	size_t count, next;
	uint64_t bound, removed;
};

static bool dead_entry_is_first_resent(const struct dead_entry *e)
{
	for (const struct dead_entry *other = e->prev_of_seq; other; other = other->prev_of_seq)
		if (other->letter.resent_ns) return false;
	return true;
}

/* Returns true for one dead letter of each message that is a job only because it was resent. */
static bool dead_entry_stands_for_message(const struct stream *s, const struct dead_entry *e)
{
	return !stream_is_live(s, e->letter.seq) && dead_entry_is_first_resent(e);
}

uint64_t stream_resent_message_count(const struct stream *s)
{
	const struct dead_group *g;
	uint64_t count = 0;
	for (size_t i = 0; (g = map_next(&s->machine.dead_letters.groups, &i)) != NULL;)
		for (const struct dead_entry *e = sorted_map_next(&g->resent, 0); e;
			e = sorted_map_next(&g->resent, e->letter.seq + 1))
			count += dead_entry_stands_for_message(s, e);
	return count;
}

static void job_purge_list(struct job_purge *p, struct slice filter, int64_t resent_until_ns)
{
	const struct dead_letters *d = &p->stream->machine.dead_letters;
	const struct dead_group *g;
	size_t count = 0;
	for (size_t i = 0; (g = map_next(&d->groups, &i)) != NULL;) count += g->resent.count;
	p->letters = mem_alloc((count + 1) * sizeof *p->letters);

	for (size_t i = 0; (g = map_next(&d->groups, &i)) != NULL;) {
		for (const struct dead_entry *e = sorted_map_next(&g->resent, 0); e;
			e = sorted_map_next(&g->resent, e->letter.seq + 1)) {
			const struct dead_letter *l = &e->letter;
			ASSERT(l->resent_ns && p->count < count); /* other dead letters must stay */
			if (filter.n && !subject_match(filter, l->subject)) continue;
			if (l->resent_ns > resent_until_ns) continue;
			p->letters[p->count++] =
				(struct purged_letter) { l->id, l->seq, !dead_entry_stands_for_message(p->stream, e) };
		}
	}
}

static void job_purge_end(struct job_purge *p, enum err result)
{
	struct stream_req *req = p->req;
	req->result = result;
	req->seq = p->removed;
	mem_free(p->letters);
	mem_free(p);
	req->done(req);
}

static void job_purge_dropped(struct stream_req *r)
{
	struct job_purge *p = CONTAINER_OF(r, struct job_purge, step);
	uint64_t ids[DEAD_LETTER_IDS_MAX];
	size_t count = 0;
	enum err e = r->result;
	for (; e == OK && p->next < p->count && count < COUNT_OF(ids); p->next++) {
		const struct purged_letter *l = &p->letters[p->next];
		if (l->seq >= p->bound) continue;
		ids[count++] = l->id;
		p->removed += !l->is_counted;
	}

	p->step = (struct stream_req) { .done = job_purge_dropped };
	if (count) e = p->stream->closing ? ERR_CLOSED : dead_letters_drop(p->stream, ids, count, &p->step);
	if (count == 0 || e != OK) job_purge_end(p, e);
}

static void job_purge_messages_done(struct stream_req *r)
{
	CONTAINER_OF(r, struct job_purge, step)->removed = r->seq;
	job_purge_dropped(r);
}

void stream_purge_with_resent(struct stream *s, struct slice filter, uint64_t seq, uint64_t keep,
	int64_t resent_until_ns, struct stream_req *req)
{
	struct job_purge *p = NEW(struct job_purge);
	*p = (struct job_purge) { .stream = s, .req = req, .step.done = job_purge_messages_done };
	job_purge_list(p, filter, resent_until_ns);
	purge_start(s, filter, seq, keep, &p->bound, &p->step);
}
