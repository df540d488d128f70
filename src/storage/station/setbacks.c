/* SPDX-License-Identifier: Apache-2.0 */
/* The setbacks that the readers on this node have found. They are kept by name, because a region replaces its copy. */
#include "thebes/setbacks.h"

#include "station_internal.h"

struct setback_entry {
	struct setback found;
	struct buf account, stream, other;
};

static bool setback_is_of(const struct setback_entry *e, const struct station *s)
{
	return slice_eq(buf_slice(&e->stream), station_stream_name(s)) &&
	       slice_eq(buf_slice(&e->account), s->account->name);
}

static void setbacks_remove(struct stations *t, size_t index)
{
	struct setback_entry *e = &t->setbacks.items[index];
	buf_deinit(&e->account);
	buf_deinit(&e->stream);
	buf_deinit(&e->other);
	array_remove(&t->setbacks, index, 1);
}

void stations_setbacks_free(struct stations *t)
{
	while (t->setbacks.count) setbacks_remove(t, t->setbacks.count - 1);
	array_deinit(&t->setbacks);
}

void setback_print(struct buf *b, const struct setback *found)
{
	const unsigned long long lost = setback_lost_count(found);
	if (found->reader == SETBACK_SOURCE) buf_printf(b, "copies from %.*s, which ", SLICE_FMT(found->other));
	buf_append_str(b, "has gone back");
	if (!found->is_estimate) buf_printf(b, " to sequence %llu", (unsigned long long)found->shared_seq);
	if (found->reader == SETBACK_REGION) buf_append_str(b, " in the other region");
	buf_printf(b, ", and has lost %s %llu message%s", found->is_estimate ? "an estimated" : "at least", lost,
		lost == 1 ? "" : "s");
	if (found->reader == SETBACK_FLOW) buf_printf(b, " that flow %.*s had read", SLICE_FMT(found->other));
}

static void setback_log(const struct station *s, const struct setback *found)
{
	struct buf line = { 0 }, clean = { 0 };
	buf_printf(
		&line, "stream %.*s of account %.*s ", SLICE_FMT(station_stream_name(s)), SLICE_FMT(s->account->name));
	setback_print(&line, found);
	buf_append_clean(&clean, buf_slice(&line));
	diag_line(s->stations->diag, DIAG_WARN, "%s", buf_str(&clean));
	buf_deinit(&line);
	buf_deinit(&clean);
}

void setback_report(const struct station *s, struct setback found)
{
	struct stations *t = s->stations;
	ASSERT(found.shared_seq < found.last_seq && found.skipped_count <= found.last_seq - found.shared_seq);
	for (size_t i = 0; i < t->setbacks.count; i++) {
		struct setback *known = &t->setbacks.items[i].found;
		if (!setback_is_of(&t->setbacks.items[i], s) || known->reader != found.reader ||
			!slice_eq(known->other, found.other))
			continue;
		if (known->shared_seq == found.shared_seq && known->last_seq >= found.last_seq) return;
		if (found.is_estimate && known->shared_seq < found.shared_seq && known->last_seq >= found.last_seq)
			return;
		setbacks_remove(t, i);
		break;
	}
	if (t->setbacks.count == SETBACKS_MAX) setbacks_remove(t, 0);
	struct setback_entry *e = array_push(&t->setbacks, (struct setback_entry) { .found = found });
	buf_append_slice(&e->account, s->account->name);
	buf_append_slice(&e->stream, station_stream_name(s));
	buf_append_slice(&e->other, found.other);
	e->found.other = buf_slice(&e->other);
	e->found.found_ns = io_wall_ns(t->io);
	setback_log(s, &e->found);
}

const struct setback *setback_next(const struct station *s, size_t *cursor)
{
	while (*cursor < s->stations->setbacks.count) {
		const struct setback_entry *e = &s->stations->setbacks.items[(*cursor)++];
		if (setback_is_of(e, s)) return &e->found;
	}
	return NULL;
}
