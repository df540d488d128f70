/* SPDX-License-Identifier: Apache-2.0 */
/* The record that ties a consumer to its task, and the removal of consumers whose task is gone. */
#include "pump_internal.h"

#include "thebes/consumer_copy.h"
#include "thebes/consumer_owned.h"
#include "thebes/consumer_status.h"

void pump_record_print(struct buf *b, const struct pump_record *r)
{
	buf_printf(b, "%.*s\n%.*s\n%llu\n%llu\n", SLICE_FMT(r->kind), SLICE_FMT(r->name), (unsigned long long)r->epoch,
		(unsigned long long)r->catalogue_index);
	buf_append_slice(b, r->annotation);
}

void pump_annotation_print_first(struct buf *b, const struct object *o, uint64_t epoch)
{
	pump_record_print(b, &(struct pump_record) { o->kind, o->name, epoch, o->revision, SLICE_NULL });
}

bool pump_record_parse(struct slice text, struct pump_record *out)
{
	struct slice epoch, index;
	struct slice *const lines[] = { &out->kind, &out->name, &epoch, &index };
	for (size_t i = 0; i < COUNT_OF(lines); i++) {
		ptrdiff_t end = slice_find(text, '\n');
		if (end < 0) return false;
		*lines[i] = slice_first(text, (size_t)end);
		text = slice_from(text, (size_t)end + 1);
	}
	out->annotation = text;
	return slice_to_u64(epoch, &out->epoch) == OK && slice_to_u64(index, &out->catalogue_index) == OK;
}

struct slice pump_annotation_of(const struct consumer *c)
{
	struct pump_record r;
	return pump_record_parse(consumer_annotation(c), &r) ? r.annotation : consumer_copy_note(c);
}

/* A kind that this node does not know has no tasks here, so its consumers stay as long as their object does. */
static bool consumer_is_left_over(
	const struct tasks *tasks, const struct catalogue *catalogue, const struct station *s, struct slice annotation)
{
	struct pump_record r;
	struct slice account = station_account(s)->name;
	if (!pump_record_parse(annotation, &r) || tasks_are_behind(tasks, r.catalogue_index)) return false;
	const struct object *o = object_find(catalogue, r.kind, account, r.name);
	if (!o) return true;
	return object_kind_find(catalogue, r.kind) && o->revision > r.catalogue_index && !tasks_may_read(tasks, o, s);
}

bool pumps_have_left_over(const struct tasks *tasks, const struct catalogue *catalogue, const struct station *s)
{
	const struct consumer *c;
	for (uint64_t cursor = 0; (c = consumers_next(station_consumers(s), &cursor)) != NULL;)
		if (consumer_is_left_over(tasks, catalogue, s, consumer_annotation(c))) return true;
	return false;
}

bool pumps_sweep(const struct tasks *tasks, struct stations *stations, const struct catalogue *catalogue)
{
	struct station *s;
	struct consumer *c;
	bool has_any = false;
	for (size_t at = 0; (s = map_next(&stations->by_name, &at)) != NULL;) {
		const struct consumers *consumers = station_consumers(s);
		if (!consumers || consumers_owned_count(consumers) == 0) continue;
		has_any = true;
		if (!stream_is_leader(station_stream(s))) continue;
		for (uint64_t cursor = 0; (c = consumers_next(consumers, &cursor)) != NULL;)
			if (consumer_is_left_over(tasks, catalogue, s, consumer_annotation(c)))
				consumer_propose_removal(c);
	}
	return has_any;
}
