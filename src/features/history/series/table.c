/* SPDX-License-Identifier: Apache-2.0 */
/* The series of a node within a limit of memory. A series without a recording is still sampled, so that it gets one when
 * it becomes busier than others. */
#include <stdlib.h>

#include "series.h"

enum {
	SERIES_OVERHEAD_BYTES = 64, /* in the map and the allocator */
	RECORDING_BYTES_MIN = 1024, /* what a new recording soon needs */
	SWEEP_PASSES = 6,
	ACTIVITY_PASSES = 8640, /* activity fades in about a day, so that the work of the last night counts */
};

static struct slice series_key_of(const void *item)
{
	const struct history_series *s = item;
	return slice_of(s->key, s->key_bytes);
}

bool series_key_is(const struct history_series *s, history_key_fn *test, const void *arg)
{
	struct slice bytes = series_key_of(s);
	struct history_key key;
	bool is_valid = history_key_take(&bytes, &key);
	ASSERT(is_valid);
	return test(arg, &key);
}

static size_t series_size(size_t key_bytes)
{
	return sizeof(struct history_series) + key_bytes + SERIES_OVERHEAD_BYTES;
}

/* Leaves room for the growth of the next passes. */
static size_t history_table_budget(const struct history_table *t) { return t->bytes_max - t->bytes_max / 16; }

static void series_set_recorded(struct history_table *t, struct history_series *s, bool is_recorded)
{
	if (is_recorded == (s->recording != NULL)) return;
	t->recording_bytes -= recording_bytes(s->recording);
	recording_free(s->recording);
	s->recording = is_recorded ? NEW(struct recording) : NULL;
	t->recording_bytes += recording_bytes(s->recording);
}

static void series_remove(struct history_table *t, struct history_series *s)
{
	if (t->cursor == &s->link) t->cursor = s->link.next;
	series_set_recorded(t, s, false);
	t->series_bytes -= series_size(s->key_bytes);
	(void)map_del(&t->by_key, series_key_of(s));
	list_remove(&s->link);
	mem_free(s);
}

void history_table_init(struct history_table *t, uint64_t seed, size_t bytes_max)
{
	*t = (struct history_table) { .pass = 1, .bytes_max = bytes_max };
	map_init(&t->by_key, seed, series_key_of);
	list_init(&t->all);
}

void history_table_deinit(struct history_table *t)
{
	for (struct list *at = t->all.next, *next; at != &t->all; at = next) {
		next = at->next;
		series_remove(t, CONTAINER_OF(at, struct history_series, link));
	}
	ASSERT(history_table_bytes(t) == 0);
	map_deinit(&t->by_key);
}

struct history_series *history_table_get(struct history_table *t, struct slice key)
{
	struct history_series *s = map_get(&t->by_key, key);
	bool has_room = key.p[0] == HISTORY_NODE || t->series_bytes + series_size(key.n) <= t->bytes_max / 2;
	if (s || !has_room) return s;
	s = mem_zalloc(sizeof *s + key.n);
	s->key_bytes = key.n;
	memcpy(s->key, key.p, key.n);
	(void)map_put(&t->by_key, s);
	list_push_back(&t->all, &s->link);
	t->series_bytes += series_size(key.n);
	series_set_recorded(t, s, history_table_bytes(t) + RECORDING_BYTES_MIN <= history_table_budget(t));
	return s;
}

static void series_add_sample(struct history_table *t, struct history_series *s, const struct history_sample *sample)
{
	struct track_point p = { .step = sample->tick, .ticks = { { 1, 0 } } };
	double seconds = (double)(sample->at_ns - s->sampled_ns) / 1e9;
	for (unsigned i = 0; i < HISTORY_RATES; i++) {
		double rate = (double)(sample->values[i] - u64_min(sample->values[i], s->counters[i])) / seconds;
		p.codes[i] = metric_encode(1000 * rate);
		s->activity += rate;
	}
	for (unsigned i = HISTORY_RATES; i < HISTORY_METRICS; i++)
		p.codes[i] = metric_encode((double)sample->values[i]);
	s->activity += sample->values[HISTORY_LATENCY] > 0; /* a stalled group goes before an idle one */
	if (!s->recording) return;
	t->recording_bytes -= recording_bytes(s->recording);
	recording_add(s->recording, &p);
	t->recording_bytes += recording_bytes(s->recording);
}

void history_table_record(struct history_table *t, struct slice key, const struct history_sample *sample)
{
	struct history_series *s = history_table_get(t, key);
	t->omitted_in_pass += !s || !s->recording;
	if (!s) return;
	if (s->pass == 0 || s->pass + 1 != t->pass) {
		s->sampled_ns = sample->zero_ns;
		memset(s->counters, 0, sizeof s->counters);
	}
	if (s->sampled_ns && sample->at_ns > s->sampled_ns) series_add_sample(t, s, sample);
	s->pass = t->pass;
	s->sampled_ns = sample->at_ns;
	memcpy(s->counters, sample->values, sizeof s->counters);
}

/* A recording gives way only to a series that is twice as busy, or similar series would keep displacing each other. */
static double series_rank(const struct history_series *s)
{
	return s->key[0] == HISTORY_NODE ? 1e300 : s->recording ? 2 * s->activity + 0.001 : s->activity;
}

/* Has all that the sort compares: following 60,000 pointers in each of its rounds would hold the loop. */
struct ranked_series {
	double rank;
	size_t position; /* in the table: of equal series, the older one goes first */
	struct history_series *series;
};

static int series_compare_rank(const void *left, const void *right)
{
	const struct ranked_series *a = left, *b = right;
	if (a->rank > b->rank) return -1;
	if (a->rank < b->rank) return 1;
	return (a->position > b->position) - (a->position < b->position);
}

void history_table_balance(struct history_table *t)
{
	struct ranked_series *ranked = mem_alloc((t->by_key.count + 1) * sizeof *ranked);
	size_t count = 0, bytes = t->series_bytes;
	LIST_EACH (at, &t->all) {
		struct history_series *s = CONTAINER_OF(at, struct history_series, link);
		ranked[count] = (struct ranked_series) { series_rank(s), count, s };
		count++;
	}
	qsort(ranked, count, sizeof *ranked, series_compare_rank);
	for (size_t i = 0; i < count; i++) {
		struct history_series *s = ranked[i].series;
		bytes += size_max(recording_bytes(s->recording), RECORDING_BYTES_MIN);
		series_set_recorded(t, s, bytes <= history_table_budget(t));
	}
	mem_free(ranked);
}

static bool series_has_expired(const struct history_series *s, uint64_t tick)
{
	const struct history_level *longest = &history_levels[HISTORY_LEVELS - 1];
	return !s->recording ||
	       s->recording->tracks[0].last.step + (uint64_t)longest->step_ticks * longest->step_count < tick;
}

void history_table_end_pass(struct history_table *t, uint64_t tick, history_key_fn *is_gone, const void *arg)
{
	bool sweeps = t->pass % SWEEP_PASSES == 0;
	for (struct list *at = t->all.next, *next; sweeps && at != &t->all; at = next) {
		struct history_series *s = CONTAINER_OF(at, struct history_series, link);
		next = at->next;
		s->activity -= s->activity * (double)SWEEP_PASSES / (double)ACTIVITY_PASSES;
		if (s->pass != t->pass && (series_has_expired(s, tick) || series_key_is(s, is_gone, arg)))
			series_remove(t, s);
	}
	if (history_table_bytes(t) > t->bytes_max || (sweeps && t->omitted_in_pass)) history_table_balance(t);
	t->omitted_count = t->omitted_in_pass;
	t->omitted_in_pass = 0;
	t->pass++;
}
