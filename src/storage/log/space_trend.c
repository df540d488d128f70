/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the space on the disk, and predicts when it is used up. */
#include "log_internal.h"

#define SAMPLE_INTERVAL_NS SECONDS(60)
#define TREND_MIN_NS SECONDS(300)
#define RECENT_NS SECONDS(1) /* space_step measures no more often */
#define PREDICTION_MAX_S (365.0 * 86400)

void space_trend_add(struct space_trend *t, struct space_sample now)
{
	if (t->count && now.at_ns - t->samples[t->count - 1].at_ns < SAMPLE_INTERVAL_NS) return;
	if (t->count == SPACE_TREND_SAMPLES) memmove(t->samples, t->samples + 1, --t->count * sizeof *t->samples);
	t->samples[t->count++] = now;
}

static double loss_per_second(struct space_sample from, struct space_sample to)
{
	if (to.free_bytes >= from.free_bytes || to.at_ns <= from.at_ns) return 0;
	return (double)(from.free_bytes - to.free_bytes) * (double)NS_PER_S / (double)(to.at_ns - from.at_ns);
}

double space_trend_rate(const struct space_trend *t, struct space_sample now)
{
	if (t->count < 3 || now.at_ns - t->samples[0].at_ns < TREND_MIN_NS) return 0;
	struct space_sample middle = t->samples[t->count / 2];
	double earlier = loss_per_second(t->samples[0], middle), later = loss_per_second(middle, now);
	return earlier < later ? earlier : later;
}

const char *log_space_dir(const struct log *l) { return l->options.dir; }

struct log_space log_space(const struct log *l)
{
	const struct space *s = &l->space;
	if (!s->is_known) return (struct log_space) { 0 };
	uint64_t left = space_left(l);
	struct log_space out = { .total_bytes = s->total_bytes,
		.free_bytes = s->free_bytes,
		.usable_bytes = left - u64_min(left, space_low_mark(l)) };
	double rate = space_trend_rate(&s->trend, (struct space_sample) { io_now_ns(l->io), s->free_bytes });
	if (rate > 0 && (double)out.usable_bytes / rate < PREDICTION_MAX_S)
		out.full_in_ns = SECONDS((double)out.usable_bytes / rate + 1);
	return out;
}

bool log_space_refresh(struct log *l)
{
	struct space *s = &l->space;
	if (io_now_ns(l->io) - s->asked_ns < RECENT_NS) return !s->is_asking;
	s->asked_number = UINT64_MAX; /* as if the journal had been written since */
	return false;
}
