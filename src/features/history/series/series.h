/* SPDX-License-Identifier: Apache-2.0 */
/* series — what the files of this folder share. A table has a series for each key, a series a track for each level, and a
 * track a point for each step. Only store.c has effects. */
#ifndef THEBES_HISTORY_SERIES_H
#define THEBES_HISTORY_SERIES_H

#include "thebes/history.h"

/* ---- track.c ---- */

uint16_t metric_encode(double value); /* rounds to three significant digits */
double metric_decode(uint16_t code);

struct track_point {
	uint64_t step;
	struct history_ticks ticks;
	uint16_t codes[HISTORY_METRICS];
};
void track_point_append(struct buf *to, const struct track_point *previous, const struct track_point *p);
/* Changes *p into its successor. Returns false at the end, and for invalid bytes. */
must_check bool track_point_take(struct slice *in, struct track_point *p);

/* Points in rising order, each as its difference from the previous one. Zeroed, it is empty. */
struct track {
	struct buf bytes;
	struct track_point base, last; /* base: the predecessor of the first point */
	unsigned count;
};
void track_add(struct track *t, const struct track_point *p, unsigned count_max);
void track_cut(struct track *t, uint64_t step);                          /* removes the points from this step on */
void track_print(struct buf *to, const struct track *t, unsigned count); /* the last points, with a zeroed base */

/* ---- recording.c ---- */

struct recording {
	struct track tracks[HISTORY_LEVELS];
	struct history_cell open[HISTORY_LEVELS - 1]; /* the step of the last sample, from level 1 on */
	unsigned unsaved_count;                       /* the last points of level 0 */
};
void recording_add(struct recording *r, const struct track_point *sample);
void recording_reopen(struct recording *r); /* computes `open` from level 0 */
bool recording_open_point(const struct recording *r, unsigned level, struct track_point *out);
size_t recording_bytes(const struct recording *r); /* NULL allowed */
unsigned history_ticks_count(struct history_ticks ticks);

/* ---- table.c ---- */

struct history_series {
	struct list link;
	struct recording *recording; /* owned; NULL: left out for lack of memory */
	double activity;
	uint64_t pass, sampled_ns, counters[HISTORY_RATES]; /* of the last sample; pass 0: there was none */
	size_t key_bytes;
	uint8_t key[];
};
struct history_table {
	struct map by_key;
	struct list all;     /* of history_series.link; owned */
	struct list *cursor; /* the next series to save; it moves on when that one is removed */
	uint64_t pass;       /* from 1 */
	size_t series_bytes, recording_bytes, bytes_max;
	uint64_t omitted_count, omitted_in_pass;
};
void history_table_init(struct history_table *t, uint64_t seed, size_t bytes_max);
void history_table_deinit(struct history_table *t);
static inline size_t history_table_bytes(const struct history_table *t) { return t->series_bytes + t->recording_bytes; }
struct history_series *history_table_get(struct history_table *t, struct slice key); /* or adds it; NULL: no room */
void history_table_record(struct history_table *t, struct slice key, const struct history_sample *sample);
void history_table_balance(struct history_table *t); /* gives the memory to the busiest series */
void history_table_end_pass(struct history_table *t, uint64_t tick, history_key_fn *is_gone, const void *arg);
bool series_key_is(const struct history_series *s, history_key_fn *test, const void *arg);

/* ---- records.c ---- */

/* Appends a block with the whole recording, or with its unsaved samples, which then count as saved. */
void series_record_append(struct buf *to, struct history_series *s, bool is_whole);
must_check bool series_record_load(struct history_table *t, struct slice body);        /* false: it is invalid */
void recording_encode_after(const struct recording *r, uint64_t tick, struct buf *to); /* see history_node_encode */

/* ---- sum.c ---- */

void history_sum_add_recording(struct history_sum *sum, const struct recording *r, unsigned metrics);
void history_sum_merge(struct history_sum *sum, const struct json_t *report);
/* Appends the member "figures" of an answer. */
void history_sum_put_metrics(struct buf *to, const struct history_sum *sum, enum history_kind kind);

#endif
