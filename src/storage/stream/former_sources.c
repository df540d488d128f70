/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the positions of removed sources, so that a source which is added again repeats nothing. Applying a configuration
 * drops the positions of the sources that it lacks. So the leader first stores them under another name, with ordinary
 * records of origins. */
#include "stream_internal.h"

#include <stdlib.h>

#include "thebes/stream/sources.h"

struct former_source {
	uint64_t id, last_time_ns;
};

static int former_newest_first(const void *a, const void *b)
{
	const struct former_source *x = a, *y = b;
	return (x->last_time_ns < y->last_time_ns) - (x->last_time_ns > y->last_time_ns);
}

/* Generation 0 forgets the position. */
static enum err former_propose(struct stream *s, uint64_t id, struct origin_position at, const struct origin_note *note)
{
	struct buf row = { 0 };
	origin_row_append(&row, (struct origin) { FORMER_SOURCE_ORIGIN_NAME, id }, at, note);
	struct record r = { .kind = RECORD_ORIGIN, .time_ns = stream_next_time(s), .payload = buf_slice(&row) };
	enum err e = stream_add_config_record(s, &r, NULL);
	buf_deinit(&row);
	return e;
}

/* Keeps the `count` positions whose last messages are the newest. */
static enum err formers_trim(struct stream *s, size_t count)
{
	const struct origin_table *t = &s->machine.origins;
	struct former_source *all = mem_alloc((t->count + 1) * sizeof *all);
	size_t found = 0;
	enum err e = OK;
	for (size_t i = 0; i < t->count; i++) {
		const struct origin origin = origin_table_at(t, i);
		if (slice_eq(origin.name, FORMER_SOURCE_ORIGIN_NAME))
			all[found++] = (struct former_source) { origin.source,
				origin_table_note(t, origin).words[SOURCE_NOTE_LAST_TIME] };
	}
	qsort(all, found, sizeof *all, former_newest_first);
	for (size_t i = count; i < found && e == OK; i++)
		e = former_propose(s, all[i].id, (struct origin_position) { 0 }, &(struct origin_note) { 0 });
	mem_free(all);
	return e;
}

enum err stream_keep_former_sources(struct stream *s, const struct stream_config *next)
{
	const struct stream_config *now = &s->machine.config;
	size_t removed = 0;
	if (now->frozen_settings || next->frozen_settings) return OK; /* it only hides the sources */
	for (size_t i = 0; i < now->source_count && !now->is_mirror; i++)
		removed += !stream_source_find(next, now->sources[i].id);
	if (removed == 0) return OK;
	removed = u64_min(removed, FORMER_SOURCES_MAX);
	stream_flush(s); /* a position of the open batch may still be refused */
	const uint64_t refusals = s->refusals;
	enum err e = formers_trim(s, FORMER_SOURCES_MAX - removed);
	for (size_t i = 0; i < now->source_count && removed && e == OK; i++) {
		const uint64_t id = now->sources[i].id;
		struct origin_note note;
		if (stream_source_find(next, id)) continue;
		const struct origin_position at =
			stream_origin_inflight(s, (struct origin) { SOURCE_ORIGIN_NAME, id }, &note);
		if (at.generation) e = former_propose(s, id, at, &note);
		removed--;
	}
	stream_flush(s); /* the configuration must not follow records that the log refuses */
	return e == OK && s->refusals != refusals ? ERR_AGAIN : e;
}
