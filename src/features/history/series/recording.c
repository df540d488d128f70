/* SPDX-License-Identifier: Apache-2.0 */
/* The tracks of one series. The longer steps follow from the samples alone, so a file needs to add only those. */
#include "series.h"

const struct history_level history_levels[HISTORY_LEVELS] = { { 1, 360 }, { 6, 1440 },
	{ 2 * HISTORY_HALF_TICKS, 672 } };

unsigned history_ticks_count(struct history_ticks ticks)
{
	return (unsigned)(__builtin_popcountll(ticks.halves[0]) + __builtin_popcountll(ticks.halves[1]));
}

static uint64_t recording_open_step(const struct recording *r, unsigned level)
{
	return r->tracks[0].last.step / history_levels[level].step_ticks;
}

static void recording_accumulate(struct recording *r, unsigned level, const struct track_point *sample)
{
	const double unknown = (double)HISTORY_UNKNOWN;
	struct history_cell *cell = &r->open[level - 1];
	uint64_t tick = sample->step % history_levels[level].step_ticks;
	for (unsigned i = 0; i < HISTORY_METRICS; i++) {
		double value = metric_decode(sample->codes[i]), *total = &cell->totals[i];
		if (i != HISTORY_LATENCY)
			*total += value;
		else if (cell->sample_count < 1 || *total >= unknown || (value > *total && value < unknown))
			*total = value;
	}
	cell->ticks.halves[tick / HISTORY_HALF_TICKS] |= UINT64_C(1) << tick % HISTORY_HALF_TICKS;
	cell->sample_count++;
}

bool recording_open_point(const struct recording *r, unsigned level, struct track_point *out)
{
	if (level == 0 || r->open[level - 1].sample_count < 1) return false;
	const struct history_cell *cell = &r->open[level - 1];
	*out = (struct track_point) { .step = recording_open_step(r, level), .ticks = cell->ticks };
	for (unsigned i = 0; i < HISTORY_METRICS; i++)
		out->codes[i] = metric_encode(cell->totals[i] / (i == HISTORY_LATENCY ? 1 : cell->sample_count));
	return out->step > r->tracks[level].last.step;
}

void recording_reopen(struct recording *r)
{
	struct slice rest = buf_slice(&r->tracks[0].bytes);
	struct track_point sample = r->tracks[0].base;
	memset(r->open, 0, sizeof r->open);
	while (track_point_take(&rest, &sample))
		for (unsigned level = 1; level < HISTORY_LEVELS; level++)
			if (sample.step / history_levels[level].step_ticks == recording_open_step(r, level))
				recording_accumulate(r, level, &sample);
}

/* The clock was set back: removes the points that are now in the future. */
static void recording_rewind(struct recording *r, uint64_t tick)
{
	unsigned saved_count = r->tracks[0].count - r->unsaved_count;
	for (unsigned level = 0; level < HISTORY_LEVELS; level++)
		track_cut(&r->tracks[level], tick / history_levels[level].step_ticks);
	r->unsaved_count = r->tracks[0].count > saved_count ? r->tracks[0].count - saved_count : 0;
	recording_reopen(r);
}

void recording_add(struct recording *r, const struct track_point *sample)
{
	struct track_point closed;
	if (sample->step <= r->tracks[0].last.step) recording_rewind(r, sample->step);
	for (unsigned level = 1; level < HISTORY_LEVELS; level++) {
		if (sample->step / history_levels[level].step_ticks != recording_open_step(r, level)) {
			if (recording_open_point(r, level, &closed))
				track_add(&r->tracks[level], &closed, history_levels[level].step_count);
			r->open[level - 1] = (struct history_cell) { 0 };
		}
		recording_accumulate(r, level, sample);
	}
	track_add(&r->tracks[0], sample, history_levels[0].step_count);
	if (r->unsaved_count < r->tracks[0].count) r->unsaved_count++;
}

size_t recording_bytes(const struct recording *r)
{
	size_t bytes = r ? sizeof *r : 0;
	for (unsigned level = 0; r && level < HISTORY_LEVELS; level++) bytes += r->tracks[level].bytes.cap;
	return bytes;
}

void recording_free(struct recording *r)
{
	for (unsigned level = 0; r && level < HISTORY_LEVELS; level++) buf_deinit(&r->tracks[level].bytes);
	mem_free(r);
}
