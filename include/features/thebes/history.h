/* SPDX-License-Identifier: Apache-2.0 */
/* history — operators need last night's metrics without a monitoring system. Each node keeps its samples at three
 * resolutions, in memory and in a file (docs/internals/history.md).
 * A tick is the wall time divided by the interval of the samples. Loop thread only.
 *
 *   sampler ──history_record──> a series for each key ──history_sum_add──> report ──> THEBES.HISTORY.SERIES */
#ifndef THEBES_HISTORY_H
#define THEBES_HISTORY_H

#include "thebes/diag.h"
#include "thebes/io.h"

/* ---- what is recorded; the numbers are part of the file ---- */

enum history_kind { HISTORY_NODE, HISTORY_STREAM, HISTORY_GROUP, HISTORY_FLOW, HISTORY_KINDS };
enum history_metric {
	/* Sampled as counters, and kept as rates in thousandths. */
	HISTORY_IN,
	HISTORY_OUT,
	HISTORY_CPU,
	HISTORY_RATES,
	/* In microseconds, or HISTORY_UNKNOWN. Steps and sums have its maximum. */
	HISTORY_LATENCY = HISTORY_RATES,
	HISTORY_LAG,
	HISTORY_MESSAGES,
	HISTORY_BYTES,
	HISTORY_DEAD_LETTERS,
	HISTORY_METRICS,
	/* Groups and nodes use the places of metrics that they lack. */
	HISTORY_UNACKNOWLEDGED = HISTORY_MESSAGES,
	HISTORY_REDELIVERED = HISTORY_BYTES,
	HISTORY_CLIENTS = HISTORY_LAG,
	HISTORY_MEMORY = HISTORY_MESSAGES,
	HISTORY_DISK_USED = HISTORY_BYTES,
	HISTORY_DISK_FREE = HISTORY_DEAD_LETTERS,
};
#define HISTORY_UNKNOWN UINT64_C(1000000000000000000) /* also the largest value */

enum { HISTORY_LEVELS = 3 };
extern const struct history_level {
	unsigned step_ticks, step_count;
} history_levels[HISTORY_LEVELS];

/* Zeroed for the node. Slices are borrowed. */
struct history_key {
	enum history_kind kind;
	uint64_t group, incarnation; /* of the stream; together they tell it, or a flow, from an earlier namesake */
	struct slice account, stream, name;
};
void history_key_append(struct buf *to, const struct history_key *key);
must_check bool history_key_take(struct slice *in, struct history_key *key);

/* ---- recording ---- */

struct history_options {
	const char *store_dir; /* borrowed for the call */
	uint64_t interval_ns, memory_bytes_max, disk_bytes_max;
};
struct history;
/* Begins to load the file. Nothing can be recorded or read before history_status reports is_loaded. */
struct history *history_open(struct io *io, struct diag *diag, const struct history_options *options);
void history_free(struct history *h); /* it must not be busy */

struct history_status {
	bool is_loaded, is_busy, is_unsaved; /* is_unsaved: the last attempt to save has failed */
	uint64_t memory_bytes, disk_bytes, omitted_count;
};
struct history_status history_status(const struct history *h);

struct history_sample {
	uint64_t tick;
	uint64_t at_ns;   /* monotonic */
	uint64_t zero_ns; /* when the counters of a new object were 0; else 0 */
	uint64_t values[HISTORY_METRICS];
};
/* A rate needs a sample of the previous pass, or zero_ns. Without them, the sample only prepares the next one. */
void history_record(struct history *h, struct slice key, const struct history_sample *sample);
typedef bool history_key_fn(const void *arg, const struct history_key *key);
/* Follows the samples of a tick. Removes the series of objects that are gone, and enforces the limit of memory. */
void history_end_pass(struct history *h, uint64_t tick, history_key_fn *is_gone, const void *arg);
/* Begins to write what the file lacks, if that fits into `room_bytes` of the disk. */
void history_save(struct history *h, uint64_t room_bytes);

/* ---- reading ---- */

/* Appends the keys that `matches` accepts, for history_key_take. */
void history_select(const struct history *h, history_key_fn *matches, const void *arg, struct buf *keys);

/* The ticks of a step that have a sample, as bits. A half fits into a number of JSON. */
enum { HISTORY_HALF_TICKS = 45 };
struct history_ticks {
	uint64_t halves[2];
};
/* The sum of several series over a range of steps, also from several nodes. */
struct history_sum {
	uint64_t level, first_step, last_tick;
	unsigned metrics; /* a bit for each that was added */
	size_t count;
	struct history_cell {
		struct history_ticks ticks;
		double sample_count, totals[HISTORY_METRICS];
	} * cells; /* owned */
};
struct json_t;
/* `range` has level, first_step and last_tick. Returns false if it is invalid; then there is nothing to free. */
must_check bool history_sum_init(struct history_sum *sum, const struct json_t *range);
void history_sum_deinit(struct history_sum *sum);
/* Adds the metrics that have a bit in `metrics`. Returns false if the limit of memory leaves the series out. */
bool history_sum_add(struct history_sum *sum, const struct history *h, struct slice key, unsigned metrics);
void history_sum_put(struct buf *report, const struct history_sum *sum); /* appends members for another node */

/* ---- the series of a node, in the memory of another one ---- */

/* Appends the node's own samples after *tick, or all steps if the reader cannot continue from there, as with 0. Sets *tick
 * to the last sample. Appends nothing without a sample. */
void history_node_encode(const struct history *h, uint64_t *tick, struct buf *to);
struct recording;
/* Adds such bytes to *copy, which may be NULL, or replaces it. Returns false if they are invalid. */
must_check bool recording_decode(struct recording **copy, struct slice bytes);
void recording_encode(const struct recording *r, struct buf *to); /* all steps */
void recording_free(struct recording *r);                         /* NULL allowed */

/* `reports` is the result of report_gather. Returns the newest of their members "copies.NODE", or NULL. Adds the node and the
 * time of that copy to the array `copied` of an answer. */
const struct json_t *history_copy_choose(const struct json_t *reports, const char *node, struct json_t *copied);

#endif
