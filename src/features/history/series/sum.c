/* SPDX-License-Identifier: Apache-2.0 */
/* Sums of series. A cell adds up all samples of its step, and is divided by the number of ticks that have any sample.
 * So partitions add up, while two leaders that follow each other within a step give one mean. */
#include <math.h>

#include "series.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

enum { COLUMN_INDEX, COLUMN_TICKS, COLUMN_SAMPLES = COLUMN_TICKS + 2, COLUMN_TOTALS }; /* of a cell in a report */
enum {
	OF_NODE = 1 << HISTORY_NODE,
	OF_STREAM = 1 << HISTORY_STREAM,
	OF_GROUP = 1 << HISTORY_GROUP,
	OF_FLOW = 1 << HISTORY_FLOW
};

static const struct metric_row {
	const char *name;
	unsigned kinds;
	enum history_metric metric;
	double divisor;
} metric_rows[] = {
	{ "in_rate", OF_NODE | OF_STREAM | OF_FLOW, HISTORY_IN, 1e3 },
	{ "out_rate", OF_NODE | OF_STREAM | OF_GROUP | OF_FLOW, HISTORY_OUT, 1e3 },
	{ "lag", OF_STREAM | OF_GROUP | OF_FLOW, HISTORY_LAG, 1 },
	{ "unacknowledged", OF_GROUP, HISTORY_UNACKNOWLEDGED, 1 },
	{ "redelivered", OF_GROUP, HISTORY_REDELIVERED, 1 },
	{ "dead_letters", OF_STREAM | OF_GROUP | OF_FLOW, HISTORY_DEAD_LETTERS, 1 },
	{ "messages", OF_STREAM, HISTORY_MESSAGES, 1 },
	{ "bytes", OF_STREAM, HISTORY_BYTES, 1 },
	{ "clients", OF_NODE, HISTORY_CLIENTS, 1 },
	{ "memory_bytes", OF_NODE, HISTORY_MEMORY, 1 },
	{ "disk_used_bytes", OF_NODE, HISTORY_DISK_USED, 1 },
	{ "disk_free_bytes", OF_NODE, HISTORY_DISK_FREE, 1 },
	{ "latency_ms", OF_NODE | OF_STREAM | OF_GROUP | OF_FLOW, HISTORY_LATENCY, 1e3 },
	{ "cpu_percent", OF_NODE, HISTORY_CPU, 1e10 },
};

bool history_sum_init(struct history_sum *sum, const json_t *range)
{
	*sum = (struct history_sum) { .level = json_get_count(range, "level"),
		.first_step = json_get_count(range, "first_step"),
		.last_tick = json_get_count(range, "last_tick") };
	if (sum->level >= HISTORY_LEVELS) return false;
	uint64_t end = sum->last_tick / history_levels[sum->level].step_ticks + 1;
	sum->count = end - u64_min(end, sum->first_step);
	if (sum->count > history_levels[sum->level].step_count) return false;
	sum->cells = mem_zalloc((sum->count + 1) * sizeof *sum->cells);
	return true;
}

void history_sum_deinit(struct history_sum *sum) { mem_free(sum->cells); }

static void history_cell_add(struct history_cell *to, const struct history_cell *cell)
{
	for (size_t i = 0; i < COUNT_OF(to->ticks.halves); i++) to->ticks.halves[i] |= cell->ticks.halves[i];
	to->sample_count += cell->sample_count;
	for (unsigned i = 0; i < HISTORY_METRICS; i++) {
		if (i != HISTORY_LATENCY)
			to->totals[i] += cell->totals[i];
		else if (cell->totals[i] > to->totals[i])
			to->totals[i] = cell->totals[i];
	}
}

static void history_sum_add_point(struct history_sum *sum, const struct track_point *p, unsigned metrics)
{
	if (p->step < sum->first_step || p->step - sum->first_step >= sum->count) return;
	struct history_cell cell = { .ticks = p->ticks };
	/* Other series may not have their samples after last_tick yet. */
	uint64_t wanted = sum->last_tick + 1 - p->step * history_levels[sum->level].step_ticks;
	for (size_t i = 0; i < COUNT_OF(cell.ticks.halves); i++) {
		uint64_t bits = u64_min(wanted, HISTORY_HALF_TICKS);
		cell.ticks.halves[i] &= (UINT64_C(1) << bits) - 1;
		wanted -= bits;
	}
	cell.sample_count = history_ticks_count(cell.ticks);
	for (unsigned i = 0; i < HISTORY_METRICS; i++)
		if (metrics >> i & 1)
			cell.totals[i] = metric_decode(p->codes[i]) * (i == HISTORY_LATENCY ? 1 : cell.sample_count);
	history_cell_add(&sum->cells[p->step - sum->first_step], &cell);
}

void history_sum_add_recording(struct history_sum *sum, const struct recording *r, unsigned metrics)
{
	struct slice rest = buf_slice(&r->tracks[sum->level].bytes);
	struct track_point p = r->tracks[sum->level].base;
	sum->metrics |= metrics;
	while (track_point_take(&rest, &p)) history_sum_add_point(sum, &p, metrics);
	if (recording_open_point(r, (unsigned)sum->level, &p)) history_sum_add_point(sum, &p, metrics);
}

void history_sum_put(struct buf *report, const struct history_sum *sum)
{
	json_put_u64(report, "figures", sum->metrics);
	json_begin_array(report, "cells");
	for (size_t at = 0; at < sum->count; at++) {
		const struct history_cell *cell = &sum->cells[at];
		if (cell->sample_count < 1) continue;
		json_begin_array(report, NULL);
		json_put_u64(report, NULL, at);
		json_put_u64(report, NULL, cell->ticks.halves[0]);
		json_put_u64(report, NULL, cell->ticks.halves[1]);
		json_put_double(report, NULL, cell->sample_count);
		for (unsigned i = 0; i < HISTORY_METRICS; i++) json_put_double(report, NULL, cell->totals[i]);
		json_end_array(report);
	}
	json_end_array(report);
}

void history_sum_merge(struct history_sum *sum, const json_t *report)
{
	const json_t *rows = json_object_get(report, "cells");
	sum->metrics |= (unsigned)json_get_count(report, "figures");
	for (size_t n = 0; n < json_array_size(rows); n++) {
		const json_t *row = json_array_get(rows, n);
		uint64_t at = (uint64_t)json_integer_value(json_array_get(row, COLUMN_INDEX));
		struct history_cell cell = { .sample_count = json_number_value(json_array_get(row, COLUMN_SAMPLES)) };
		for (size_t i = 0; i < COUNT_OF(cell.ticks.halves); i++)
			cell.ticks.halves[i] = (uint64_t)json_integer_value(json_array_get(row, COLUMN_TICKS + i));
		for (size_t i = 0; i < HISTORY_METRICS; i++)
			cell.totals[i] = json_number_value(json_array_get(row, COLUMN_TOTALS + i));
		if (at < sum->count) history_cell_add(&sum->cells[at], &cell);
	}
}

/* Returns NAN, which is written as null, for a gap. */
static double history_cell_value(const struct history_cell *cell, const struct metric_row *row)
{
	unsigned ticks = history_ticks_count(cell->ticks);
	double total = cell->totals[row->metric];
	if (ticks == 0 || !(total >= 0)) return (double)NAN;
	double value = metric_decode(metric_encode(row->metric == HISTORY_LATENCY ? total : total / ticks));
	return value < (double)HISTORY_UNKNOWN ? value / row->divisor : (double)NAN;
}

static void history_sum_put_backlog(struct buf *to, const struct history_sum *sum)
{
	static const struct metric_row row = { "backlog", OF_GROUP, HISTORY_LAG, 1 };
	const unsigned needed = 1U << HISTORY_LAG | 1U << HISTORY_UNACKNOWLEDGED;
	json_begin_array(to, row.name);
	for (size_t i = 0; i < sum->count; i++) {
		struct history_cell cell = sum->cells[i];
		cell.totals[HISTORY_LAG] += cell.totals[HISTORY_UNACKNOWLEDGED];
		json_put_double(
			to, NULL, (sum->metrics & needed) == needed ? history_cell_value(&cell, &row) : (double)NAN);
	}
	json_end_array(to);
}

void history_sum_put_metrics(struct buf *to, const struct history_sum *sum, enum history_kind kind)
{
	json_begin_object(to, "figures");
	for (const struct metric_row *row = metric_rows; row < metric_rows + COUNT_OF(metric_rows); row++) {
		if (!(row->kinds >> kind & 1)) continue;
		bool is_known = sum->metrics >> row->metric & 1;
		json_begin_array(to, row->name);
		for (size_t i = 0; i < sum->count; i++)
			json_put_double(to, NULL, is_known ? history_cell_value(&sum->cells[i], row) : (double)NAN);
		json_end_array(to);
	}
	if (kind == HISTORY_GROUP) history_sum_put_backlog(to, sum);
	if (kind != HISTORY_NODE) {
		json_begin_array(to, "partitions");
		for (size_t i = 0; i < sum->count; i++) {
			unsigned ticks = history_ticks_count(sum->cells[i].ticks);
			json_put_double(to, NULL, ticks ? sum->cells[i].sample_count / ticks : (double)NAN);
		}
		json_end_array(to);
	}
	json_end_object(to);
}
