/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the streams between which messages are carried, and their order. The order counts where a hold does not: for
 * copies of dead letters, and for a flow that is stuck in a batch. The stream that has a position goes first, so
 * what it counts as done is in the other one's backup.
 *
 *   the source of a flow, and its inbox  before the flow's targets
 *   the sources of an aggregate          before its inbox
 *   a stream that copies dead letters    before the stream that stores the copies
 *   a mirror, or a stream with sources   before its origins; but after an origin that removes what was copied */
#include "backup.h"

#include <fnmatch.h>

#include "thebes/station.h"

enum { CHAIN_STREAMS_MAX = 32 }; /* ends the search in a cycle */

struct ordering {
	json_t *infos; /* borrowed */
	size_t count;
	struct buf *stations; /* owned: for each stream, the name of its station */
	unsigned *ranks;      /* owned: a lower one goes first */
	size_t *links;        /* owned: for each stream another one of its group, or itself for the group's root */
	bool has_changed;
};

static json_t *ordering_config(const struct ordering *o, size_t i)
{
	return json_object_get(json_array_get(o->infos, i), "config");
}

static void ordering_raise(struct ordering *o, size_t i, unsigned rank)
{
	o->has_changed |= o->ranks[i] < rank;
	if (o->ranks[i] < rank) o->ranks[i] = rank;
}

static size_t ordering_root(struct ordering *o, size_t i)
{
	while (o->links[i] != i) i = o->links[i] = o->links[o->links[i]];
	return i;
}

static void ordering_join(struct ordering *o, size_t a, size_t b)
{
	size_t root = ordering_root(o, b);
	o->links[ordering_root(o, a)] = root;
}

static void ordering_mark_tasks(const struct ordering *o, size_t i)
{
	json_field_set(json_array_get(o->infos, i), "has_tasks", json_true());
}

/* An expression in braces may give any text. */
static void place_print_pattern(struct buf *pattern, const char *place)
{
	const char *open = strchr(place, '{'), *close = open ? strrchr(open, '}') : NULL;
	buf_clear(pattern);
	for (const char *c = place; *c; c++) {
		if (close && c == open) {
			buf_append_byte(pattern, '*');
			c = close;
			continue;
		}
		if (strchr("*?[\\", *c)) buf_append_byte(pattern, '\\');
		buf_append_byte(pattern, (uint8_t)*c);
	}
}

static bool ordering_matches(const struct ordering *o, size_t i, const char *pattern)
{
	return fnmatch(pattern, buf_str(&o->stations[i]), FNM_CASEFOLD) == 0 ||
	       fnmatch(pattern, json_get_text(ordering_config(o, i), "name"), 0) == 0;
}

static void ordering_follow_flow(struct ordering *o, json_t *flow)
{
	json_t *from = json_get_field(flow, "fields.from");
	const char *const targets[] = { json_get_text(flow, "fields.to"), json_get_text(flow, "fields.else") };
	bool *is_source = mem_zalloc(o->count + 1);
	struct buf pattern = { 0 };
	unsigned rank = 0;
	size_t first_source = o->count;
	for (size_t k = 0; k <= json_array_size(from); k++) {
		const char *source = json_string_value(json_array_get(from, k));
		place_print_pattern(&pattern, source ? source : "flow~");
		if (!source) buf_append_str(&pattern, json_get_text(flow, "name"));
		for (size_t i = 0; i < o->count; i++) {
			if (!ordering_matches(o, i, buf_str(&pattern))) continue;
			is_source[i] = true;
			if (!source && json_get_field(flow, "fields.select")) ordering_raise(o, i, rank);
			if (o->ranks[i] >= rank) rank = o->ranks[i] + 1;
		}
	}
	for (size_t i = 0; i < o->count; i++) {
		if (!is_source[i]) continue;
		if (first_source == o->count) first_source = i;
		ordering_mark_tasks(o, i);
		ordering_join(o, i, first_source);
	}
	for (size_t k = 0; first_source < o->count && k < COUNT_OF(targets); k++) {
		place_print_pattern(&pattern, targets[k]);
		for (size_t i = 0; pattern.n && i < o->count; i++) {
			if (is_source[i] || !ordering_matches(o, i, buf_str(&pattern))) continue;
			ordering_raise(o, i, rank);
			ordering_join(o, i, first_source);
		}
	}
	buf_deinit(&pattern);
	mem_free(is_source);
}

static void ordering_follow_origin(struct ordering *o, size_t copy, json_t *origin)
{
	for (size_t i = 0; origin && !json_get_field(origin, "external") && i < o->count; i++) {
		if (!json_field_is(ordering_config(o, i), "name", json_get_text(origin, "name"))) continue;
		ordering_mark_tasks(o, copy);
		ordering_join(o, i, copy);
		if (json_field_is(ordering_config(o, i), "retention", "limits"))
			ordering_raise(o, i, o->ranks[copy] + 1);
		else
			ordering_raise(o, copy, o->ranks[i] + 1);
	}
}

/* A copy follows its key to any partition of the station. */
static void ordering_follow_copies(struct ordering *o, size_t from, size_t named)
{
	const struct slice station = buf_slice(&o->stations[named]);
	const bool is_own = slice_eq(station, buf_slice(&o->stations[from]));
	for (size_t i = 0; i < o->count; i++) {
		if (i != named && (is_own || !slice_eq(station, buf_slice(&o->stations[i])))) continue;
		ordering_raise(o, i, o->ranks[from] + 1);
		ordering_join(o, i, from);
	}
}

static void ordering_follow_dead_letters(struct ordering *o, size_t from)
{
	struct slice subject = slice_of_str(config_metadata(ordering_config(o, from), "thebes.dead_letters.copy_to"));
	for (size_t i = 0; subject.n && i < o->count; i++) {
		json_t *subjects = json_object_get(ordering_config(o, i), "subjects");
		for (size_t k = 0; i != from && k < json_array_size(subjects); k++)
			if (subject_match(slice_of_str(json_string_value(json_array_get(subjects, k))), subject))
				ordering_follow_copies(o, from, i);
	}
}

static void ordering_pass(struct ordering *o, json_t *objects)
{
	o->has_changed = false;
	for (size_t i = 0; i < json_array_size(objects); i++)
		if (json_field_is(json_array_get(objects, i), "kind", "flow"))
			ordering_follow_flow(o, json_array_get(objects, i));
	for (size_t i = 0; i < o->count; i++) {
		json_t *sources = json_object_get(ordering_config(o, i), "sources");
		ordering_follow_dead_letters(o, i);
		ordering_follow_origin(o, i, json_object_get(ordering_config(o, i), "mirror"));
		for (size_t k = 0; k < json_array_size(sources); k++)
			ordering_follow_origin(o, i, json_array_get(sources, k));
	}
}

static json_t *ordering_collect(struct ordering *o)
{
	json_t *groups = json_array(), **by_root = mem_zalloc((o->count + 1) * sizeof(json_t *));
	for (size_t rank = 0, placed = 0; placed < o->count; rank++) {
		for (size_t i = 0; i < o->count; i++) {
			if (o->ranks[i] != rank) continue;
			json_t **group = &by_root[ordering_root(o, i)];
			if (!*group) (void)json_array_append_new(groups, *group = json_array());
			(void)json_array_append(*group, json_array_get(o->infos, i));
			placed++;
		}
	}
	mem_free(by_root);
	return groups;
}

json_t *streams_group(json_t *infos, json_t *definitions)
{
	struct ordering o = { .infos = infos, .count = json_array_size(infos), .has_changed = true };
	o.stations = mem_zalloc((o.count + 1) * sizeof *o.stations);
	o.ranks = mem_zalloc((o.count + 1) * sizeof *o.ranks);
	o.links = mem_alloc((o.count + 1) * sizeof *o.links);
	for (size_t i = 0; i < o.count; i++) o.links[i] = i;
	for (size_t i = 0; i < o.count; i++)
		station_name_external(
			&o.stations[i], slice_of_str(json_get_text(ordering_config(&o, i), "name")), NULL);
	for (unsigned pass = 0; o.has_changed && pass < CHAIN_STREAMS_MAX; pass++)
		ordering_pass(&o, json_object_get(definitions, "objects"));
	json_t *groups = ordering_collect(&o);
	for (size_t i = 0; i < o.count; i++) buf_deinit(&o.stations[i]);
	mem_free(o.stations);
	mem_free(o.ranks);
	mem_free(o.links);
	return groups;
}
