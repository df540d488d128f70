/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the streams behind the name of a source or a target. A station comes before a stream with the same name. */
#include "definition.h"

#include "thebes/partition_count.h"

static const struct station *partition_find(
	const struct stations *stations, struct slice account, struct slice name, unsigned number)
{
	struct buf stream = { 0 };
	station_name_internal(&stream, name, number);
	const struct station *s = stations_find(stations, account, buf_slice(&stream));
	buf_deinit(&stream);
	return s;
}

struct flow_layout flow_layout_of(const struct stations *stations, struct slice account, struct slice name)
{
	const struct station *first = partition_find(stations, account, name, 1);
	struct flow_layout layout = { .partitions = 1 };
	if (!first) {
		layout.is_plain = stations_find(stations, account, name) && !slice_has_prefix(name, SLICE(FLOW_PREFIX));
		layout.partitions = layout.is_plain;
		return layout;
	}
	layout.partitions = partition_count_stored(station_listed_config(first)); /* a flow waits for a missing one */
	while (partition_find(stations, account, name, layout.partitions + 1)) layout.partitions++;
	layout.dedups_content = layout.partitions > 1 && station_listed_config(first)->stages.dedup_content_ns > 0;
	return layout;
}

void flow_stream_print(struct buf *b, struct slice name, struct flow_layout layout, unsigned index)
{
	if (layout.is_plain)
		buf_append_slice(b, name);
	else
		station_name_internal(b, name, index + 1);
}

void flow_source_print(struct buf *names, const struct stations *stations, struct slice account, struct slice name)
{
	unsigned last = 0;
	if (flow_place_of(name).connector.n) return;
	for (unsigned number = 1; number <= last + FLOW_PARTITION_GAP_MAX; number++) {
		const struct station *s = partition_find(stations, account, name, number);
		if (!s) continue;
		last = number;
		buf_printf(names, "%.*s\n", SLICE_FMT(station_stream_name(s)));
	}
	if (last == 0 && stations_find(stations, account, name)) buf_printf(names, "%.*s\n", SLICE_FMT(name));
}

/* The inbox stays a source when the flow loses its connector, because it may still have messages. */
void flow_sources_print(struct buf *names, const struct stations *stations, struct slice account, const json_t *fields,
	const struct object *o)
{
	const json_t *from = json_object_get(fields, "from");
	struct buf inbox = { 0 };
	for (size_t i = 0; i < json_array_size(from); i++)
		flow_source_print(names, stations, account, json_slice(json_array_get(from, i)));
	if (!o) return;
	buf_printf(&inbox, FLOW_PREFIX "%.*s", SLICE_FMT(o->name));
	const struct station *s = stations_find(stations, account, buf_slice(&inbox));
	if (s && flow_inbox_is_of(s, o)) buf_printf(names, "%s\n", buf_str(&inbox));
	buf_deinit(&inbox);
}

bool flow_has_outside_source(const json_t *fields)
{
	const json_t *from = json_object_get(fields, "from");
	for (size_t i = 0; i < json_array_size(from); i++)
		if (flow_place_of(json_slice(json_array_get(from, i))).connector.n) return true;
	return false;
}

static void place_print_station(struct buf *names, struct slice place)
{
	if (place.n && !flow_place_of(place).connector.n) buf_printf(names, "%.*s\n", SLICE_FMT(place));
}

void flow_stations_print(struct buf *names, const struct object *o)
{
	json_t *fields = flow_object_fields(o);
	const json_t *from = json_object_get(fields, "from");
	for (size_t i = 0; i < json_array_size(from); i++)
		place_print_station(names, json_slice(json_array_get(from, i)));
	place_print_station(names, json_get_slice(fields, "to"));
	place_print_station(names, json_get_slice(fields, "else"));
	json_decref(fields);
}

bool flow_names_next(struct slice *names, struct slice *name)
{
	ptrdiff_t end = slice_find(*names, '\n');
	if (end < 0) return false;
	*name = slice_first(*names, (size_t)end);
	*names = slice_from(*names, (size_t)end + 1);
	return true;
}

size_t flow_names_count(struct slice names)
{
	size_t count = 0;
	for (struct slice name; flow_names_next(&names, &name);) count++;
	return count;
}

/* With a new start an aggregate has another description, so the reconciler replaces its inbox. */
void flow_inbox_describe(struct buf *b, const struct object *o)
{
	json_t *fields = flow_object_fields(o);
	buf_printf(b, INBOX_DESCRIPTION "%llu", (unsigned long long)o->first_revision);
	if (flow_aggregates(fields)) {
		const struct slice since = json_get_slice(fields, "since");
		const struct slice source = json_slice(json_array_get(json_object_get(fields, "from"), 0));
		if (since.n) buf_printf(b, ", since %.*s", SLICE_FMT(since));
		buf_printf(b, INBOX_AGGREGATE_FORMAT, (unsigned long long)flow_state_hash(fields), SLICE_FMT(source));
	}
	json_decref(fields);
}

bool flow_inbox_is_of(const struct station *s, const struct object *o)
{
	struct buf wanted = { 0 };
	flow_inbox_describe(&wanted, o);
	const struct slice found = slice_of_str(station_listed_config(s)->description);
	bool is_same = inbox_is_unclaimed(s) ? slice_eq(inbox_aggregate(buf_slice(&wanted)), inbox_aggregate(found))
					     : slice_eq(buf_slice(&wanted), found);
	buf_deinit(&wanted);
	return is_same;
}
