/* SPDX-License-Identifier: Apache-2.0 */
#include "station_walk.h"

#include "thebes/log_space.h"
#include "thebes/station_growth.h"

#define WAIT_MAX_NS MILLIS(500)
enum { STEP_GROUPS = 4 }; /* the search for the oldest message of each may take a millisecond */

static bool walk_note_name(void *arg, struct station *s)
{
	struct station_walk *w = arg;
	struct buf *names = &w->names;
	buf_append_slice(names, station_account(s)->name);
	buf_append_byte(names, '\0');
	buf_append_slice(names, station_stream_name(s));
	buf_append_byte(names, '\0');
	return true;
}

/* Returns the station whose name begins at *at, or NULL if it is gone. Moves *at behind the name. */
static struct station *walk_find_station(const struct station_walk *w, size_t *at)
{
	const struct stations *stations = w->monitor->store.stations;
	struct slice account = slice_of_str((const char *)w->names.p + *at);
	struct slice name = slice_of_str((const char *)w->names.p + *at + account.n + 1);
	*at += account.n + name.n + 2;
	return stations ? stations_find(stations, account, name) : NULL;
}

static bool walk_may_wait(const struct station_walk *w) { return io_now_ns(w->monitor->io) < w->waits_until_ns; }

/* Returns false if the group has to wait. */
static bool walk_visit_group(struct station_walk *w, struct walk_item item, struct consumer *c)
{
	struct consumer_status status;
	bool may_wait = walk_may_wait(w);
	if (w->ops->only_counts)
		consumer_counts(c, &status);
	else if (!consumer_status(c, may_wait, &status) && may_wait)
		return false;
	item.consumer = c;
	item.group = &status;
	w->ops->on_group(w, &item);
	return true;
}

static void walk_retry_waiting(struct station_walk *w)
{
	unsigned kept = 0;
	for (struct walk_waiting *q = w->waiting; q < w->waiting + w->waiting_count; q++) {
		size_t at = q->station_at;
		struct station_status status;
		struct station *s = walk_find_station(w, &at);
		struct consumer *c = s ? consumers_find(station_consumers(s), buf_slice(&q->group)) : NULL;
		if (c) station_status(s, &status);
		if (c && !walk_visit_group(w, (struct walk_item) { .station = s, .stream = &status }, c))
			w->waiting[kept++] = *q;
		else
			buf_deinit(&q->group);
	}
	w->waiting_count = kept;
}

/* Returns false if the step ends before the last group. */
static bool walk_visit_groups(struct station_walk *w, struct walk_item item)
{
	for (unsigned i = 0; i < STEP_GROUPS && w->waiting_count < WALK_WAITING_MAX; i++) {
		struct consumer *c = consumers_next(station_consumers(item.station), &w->group_cursor);
		if (!c) return true;
		if ((w->ops->takes_group && !w->ops->takes_group(w)) || walk_visit_group(w, item, c)) continue;
		struct walk_waiting *q = &w->waiting[w->waiting_count++];
		*q = (struct walk_waiting) { .station_at = w->at };
		buf_append_slice(&q->group, consumer_name(c));
	}
	return false;
}

static void walk_visit_station(struct station_walk *w)
{
	size_t next = w->at;
	struct station_status status;
	const struct walk_item item = { .station = walk_find_station(w, &next), .stream = &status };
	if (item.station) {
		station_growth_sample(item.station);
		station_status(item.station, &status);
		if (!w->is_in_groups) w->is_in_groups = w->ops->on_station(w, &item);
		if (w->is_in_groups && !walk_visit_groups(w, item)) return;
	}
	w->at = next;
	w->is_in_groups = false;
	w->group_cursor = 0;
}

enum walk_progress station_walk_step(struct station_walk *w)
{
	struct log *log = w->monitor->store.log;
	if (w->at == w->names.n || w->waiting_count == WALK_WAITING_MAX) walk_retry_waiting(w);
	if (w->at < w->names.n && w->waiting_count < WALK_WAITING_MAX) {
		walk_visit_station(w);
		return WALK_CONTINUES;
	}
	return w->waiting_count || (log && !log_space_refresh(log) && walk_may_wait(w)) ? WALK_WAITS : WALK_DONE;
}

void station_walk_init_among(struct station_walk *w, const struct monitor *m, const struct station_walk_ops *ops,
	const struct sorted_array *stations)
{
	*w = (struct station_walk) { .monitor = m, .ops = ops, .waits_until_ns = io_now_ns(m->io) + WAIT_MAX_NS };
	for (size_t i = 0; i < stations->count; i++) (void)walk_note_name(w, stations->items[i]);
	if (m->store.log) (void)log_space_refresh(m->store.log);
}

void station_walk_init(struct station_walk *w, const struct monitor *m, const struct station_walk_ops *ops)
{
	station_walk_init_among(w, m, ops, &(struct sorted_array) { 0 });
	if (m->store.stations) stations_each_by_age(m->store.stations, walk_note_name, w);
}

void station_walk_deinit(struct station_walk *w)
{
	while (w->waiting_count) buf_deinit(&w->waiting[--w->waiting_count].group);
	buf_deinit(&w->names);
}
