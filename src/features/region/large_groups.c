/* SPDX-License-Identifier: Apache-2.0 */
/* A copy stores a group in one entry, so a group with many unfinished jobs arrives without its last errors, or rewound
 * to its ack floor. After a switch a rewound group would repeat finished jobs. The origin names such groups in each
 * chunk. The copy also measures the groups, because an older origin does not, and its own limit may be lower. */
#include "large_groups.h"

#include "thebes/api.h"
#include "thebes/conf.h"
#include "thebes/flow.h"

struct large_groups {
	struct list link; /* in regions.large_groups */
	struct buf account, stream;
	uint64_t group, term;      /* the list is void under another leader */
	struct buf named;          /* ITEM_LARGE_GROUP: by the origin, in its last chunk */
	struct buf found;          /* the same, by this side */
	uint64_t rewound_since_ns; /* 0: no group is rewound */
	bool omits_failures;
};

/* A quarter of max_pending may wait already, and the rest of the chunk needs the last quarter. */
static uint64_t group_bytes_max(const struct regions *all)
{
	return all->api->conf ? all->api->conf->max_pending_bytes / 2 : UINT64_MAX;
}

/* ---- the origin ---- */

enum consumer_extent group_extent(const struct regions *all, const struct consumer *c)
{
	return consumer_copy_measure(c, group_bytes_max(all));
}

struct rewound_search {
	const struct regions *regions;
	const struct consumer *found;
};

static bool rewound_search_visit(void *arg, struct consumer *c)
{
	struct rewound_search *search = arg;
	if (consumer_is_copied(c) && group_extent(search->regions, c) == EXTENT_REWOUND) search->found = c;
	return !search->found;
}

bool large_groups_forbid_fence(const struct region_request *q)
{
	struct rewound_search search = { q->regions, NULL };
	struct region_state view;
	size_t count;
	struct station **all = region_stations(q->regions->stations, q->account, &count);
	region_view_load(&view, q);

	for (size_t i = 0; i < count && !search.found; i++) {
		if (station_is_in_region(q->regions, all[i], &view))
			consumers_each(station_consumers(all[i]), rewound_search_visit, &search);
		if (!search.found) continue;
		diag_warn_seldom(q->regions->stations->diag,
			"region of account %.*s: a planned switch waits, and this region stays writable: group %.*s of "
			"stream %.*s has more unfinished jobs than can be copied. Let its workers finish them, or give "
			"the switch up with `thebes region follow` in the other region",
			SLICE_FMT(q->account), SLICE_FMT(consumer_name(search.found)),
			SLICE_FMT(station_stream_name(all[i])));
	}

	region_state_deinit(&view);
	mem_free(all);
	return search.found != NULL;
}

/* ---- the lists of a copy ---- */

static bool list_is_of(const struct large_groups *l, const struct station *s)
{
	return s && l->group == station_group(s) && l->term == stream_leader_term(station_stream(s));
}

static struct large_groups *large_groups_find(const struct regions *all, const struct station *s)
{
	LIST_EACH (at, &all->large_groups) {
		struct large_groups *l = CONTAINER_OF(at, struct large_groups, link);
		if (list_is_of(l, s)) return l;
	}
	return NULL;
}

static void large_groups_drop(struct large_groups *l)
{
	list_remove(&l->link);
	buf_deinit(&l->account);
	buf_deinit(&l->stream);
	buf_deinit(&l->named);
	buf_deinit(&l->found);
	mem_free(l);
}

void large_groups_free(struct regions *all)
{
	LIST_EACH_SAFE (at, &all->large_groups) large_groups_drop(CONTAINER_OF(at, struct large_groups, link));
}

/* Also drops the lists that are void. */
static struct large_groups *large_groups_add(struct regions *all, const struct station *s)
{
	LIST_EACH_SAFE (at, &all->large_groups) {
		struct large_groups *old = CONTAINER_OF(at, struct large_groups, link);
		if (!list_is_of(old, stations_find(all->stations, buf_slice(&old->account), buf_slice(&old->stream))))
			large_groups_drop(old);
	}

	struct large_groups *l = NEW(struct large_groups);
	*l = (struct large_groups) { .group = station_group(s), .term = stream_leader_term(station_stream(s)) };
	buf_append_slice(&l->account, station_account(s)->name);
	buf_append_slice(&l->stream, station_stream_name(s));
	list_push_back(&all->large_groups, &l->link);
	return l;
}

/* Returns the least extent that the items give a group; without a name, any group. */
static enum consumer_extent items_extent(struct slice items, struct slice name)
{
	enum consumer_extent extent = EXTENT_WHOLE;
	for (struct item item; item_next(&items, &item);)
		if (item.extent > extent && (name.n == 0 || slice_eq(item.name, name))) extent = item.extent;
	return extent;
}

static void large_groups_put(
	struct regions *all, const struct station *s, struct slice named, struct slice found, bool omits_failures)
{
	struct large_groups *l = large_groups_find(all, s);
	if (named.n == 0 && found.n == 0) {
		if (l) large_groups_drop(l);
		return;
	}

	if (!l) l = large_groups_add(all, s);
	buf_clear(&l->named);
	buf_clear(&l->found);
	buf_append_slice(&l->named, named);
	buf_append_slice(&l->found, found);
	l->omits_failures = omits_failures;

	if (items_extent(named, SLICE_NULL) != EXTENT_REWOUND && items_extent(found, SLICE_NULL) != EXTENT_REWOUND)
		l->rewound_since_ns = 0;
	else if (!l->rewound_since_ns)
		l->rewound_since_ns = u64_max(io_now_ns(all->stations->io), 1);
}

/* ---- a chunk ---- */

/* Returns the extent to which the copy can store a group of a chunk. */
static enum consumer_extent item_measure(const struct stream *s, const struct item *item)
{
	struct consumer_backup b = { 0 };
	enum consumer_extent extent = EXTENT_WHOLE;
	if (consumer_copy_may_not_fit(item->bytes, s) &&
		consumer_copy_decode(&b, item->name, item->bytes, stream_config(s), flow_annotation_print_missed))
		extent = consumer_copy_fit(&b, s, &(size_t) { 0 }, &(uint64_t) { 0 });
	consumer_backup_deinit(&b);
	return extent;
}

/* Appends an ITEM_LARGE_GROUP for each group of the chunk that is too large. `before` has the last result, which holds
 * for a group that was not sent again. */
static void items_measure(struct buf *found, const struct regions *all, const struct stream *s, struct slice items,
	struct slice before, bool omits_failures)
{
	for (struct item item; item_next(&items, &item);) {
		if (item.kind != ITEM_CONSUMER) continue;

		struct item large = { .kind = ITEM_LARGE_GROUP, .name = item.name };
		if (item.bytes.n == 0)
			large.extent = items_extent(before, item.name);
		else if (!omits_failures)
			large.extent = item_measure(s, &item);
		else if (consumer_copy_bytes_with_failures_max(item.bytes) > group_bytes_max(all))
			large.extent = EXTENT_REWOUND;
		if (large.extent != EXTENT_WHOLE) item_append(found, &large);
	}
}

enum group_probe probe_after_failure(enum group_probe p)
{
	return p == PROBE_PLAIN || p == PROBE_PROBING ? PROBE_PROBING : PROBE_OMITTING;
}

enum group_probe probe_resume(const struct regions *all, const struct station *s)
{
	const struct large_groups *l = s ? large_groups_find(all, s) : NULL;
	return l && l->omits_failures ? PROBE_OMITTING : PROBE_PLAIN;
}

bool large_groups_note(struct regions *all, const struct station *s, const struct chunk_head *h, struct slice items,
	enum group_probe *probe)
{
	const struct large_groups *l = large_groups_find(all, s);
	const struct slice before = l ? buf_slice(&l->found) : SLICE_NULL;
	struct buf named = { 0 }, found = { 0 };
	if (h->flags & CHUNK_NAMES_LARGE_GROUPS) *probe = PROBE_PLAIN;

	struct slice rest = items;
	for (struct item item; item_next(&rest, &item);)
		if (item.kind == ITEM_LARGE_GROUP) item_append(&named, &item);

	bool is_usable = true;
	if (!chunk_lists_consumers(h)) {
		buf_append_slice(&found, before);
	} else {
		items_measure(&found, all, station_stream(s), items, before, probe_omits_failures(*probe));
		is_usable = !probe_omits_failures(*probe) || (*probe == PROBE_OMITTING && found.n);
		if (!probe_omits_failures(*probe) || found.n == 0) *probe = PROBE_PLAIN;
		if (*probe == PROBE_PROBING) *probe = PROBE_SUSPECTING;
	}
	if (is_usable) large_groups_put(all, s, buf_slice(&named), buf_slice(&found), *probe == PROBE_OMITTING);

	buf_deinit(&named);
	buf_deinit(&found);
	return is_usable;
}

/* ---- the report ---- */

bool large_groups_have_rewound(const struct regions *all, const struct station *s)
{
	const struct large_groups *l = large_groups_find(all, s);
	return l && l->rewound_since_ns;
}

/* Lists the groups with this extent. A group that both sides name is listed once, with the lesser extent. */
static void large_groups_list(struct buf *b, const struct large_groups *l, enum consumer_extent extent, size_t *count)
{
	const struct slice lists[] = { buf_slice(&l->named), buf_slice(&l->found) };
	for (size_t i = 0; i < COUNT_OF(lists); i++) {
		struct slice rest = lists[i];
		for (struct item item; *count < LARGE_GROUPS_LISTED_MAX && item_next(&rest, &item);) {
			if (item.extent != extent || items_extent(lists[!i], item.name) + i > extent) continue;
			json_begin_object(b, NULL);
			json_put_text(b, "name", item.name);
			json_put_bool(b, "rewound", extent == EXTENT_REWOUND);
			json_end_object(b);
			++*count;
		}
	}
}

void large_groups_report(struct buf *b, const struct regions *all, const struct station *s)
{
	const struct large_groups *l = large_groups_find(all, s);
	size_t count = 0;
	if (!l) return;

	if (l->rewound_since_ns) json_put_u64(b, "rewound_ns", io_now_ns(all->stations->io) + 1 - l->rewound_since_ns);
	json_begin_array(b, "large_groups");
	large_groups_list(b, l, EXTENT_REWOUND, &count);
	large_groups_list(b, l, EXTENT_WITHOUT_REASONS, &count);
	json_end_array(b);
}
