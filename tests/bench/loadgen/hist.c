/* SPDX-License-Identifier: Apache-2.0 */
/* Latencies in buckets. The first HIST_SUB buckets are one nanosecond wide; then each power of two has HIST_SUB buckets of equal width. */
#include "load.h"

#include <stdio.h>
#include <stdlib.h>

enum { SUB_BITS = 6 };
static_assert(HIST_SUB == 1 << SUB_BITS, "the columns of a row are the low bits");

static unsigned bucket_of(uint64_t ns)
{
	if (ns < HIST_SUB) return (unsigned)ns;
	unsigned row = 63 - (unsigned)__builtin_clzll(ns) - SUB_BITS;
	unsigned index = HIST_SUB + row * HIST_SUB + (unsigned)((ns >> row) - HIST_SUB);
	return index < 40 * HIST_SUB ? index : 40 * HIST_SUB - 1;
}

/* Returns the middle of a bucket. */
static double value_of(unsigned index)
{
	if (index < HIST_SUB) return index;
	unsigned row = (index - HIST_SUB) / HIST_SUB, column = index % HIST_SUB;
	return ((double)(HIST_SUB + column) + 0.5) * (double)(1ull << row);
}

void hist_add(struct hist *h, uint64_t ns)
{
	h->bucket[bucket_of(ns)]++;
	h->count++;
	if (ns > h->max) h->max = ns;
}

double hist_us(const struct hist *h, double share)
{
	uint64_t rank = (uint64_t)((double)h->count * share), seen = 0;
	for (unsigned i = 0; i < 40 * HIST_SUB; i++) {
		seen += h->bucket[i];
		if (seen > rank) return value_of(i) / 1000;
	}
	return (double)h->max / 1000;
}

static void periods_close(struct periods *p)
{
	if (p->count == PERIODS_MAX) return;
	p->p99_us[p->count] = hist_us(&p->current, 0.99);
	p->p999_us[p->count++] = hist_us(&p->current, 0.999);
	p->current = (struct hist) { 0 };
}

void periods_add(struct periods *p, uint64_t at_ns, uint64_t ns)
{
	if (at_ns >= p->ends_ns) {
		if (p->current.count) periods_close(p);
		p->ends_ns = at_ns + 5000000000u;
	}
	hist_add(&p->current, ns);
}

static int double_compare(const void *a, const void *b)
{
	double x = *(const double *)a, y = *(const double *)b;
	return (x > y) - (x < y);
}

static double median(double *values, unsigned count)
{
	qsort(values, count, sizeof *values, double_compare);
	return (values[(count - 1) / 2] + values[count / 2]) / 2;
}

void periods_print(struct periods *p, const char *prefix)
{
	if (!p->count) periods_close(p);
	printf("\"%speriod_p99_us\":%.0f,\"%speriod_p999_us\":%.0f,", prefix, median(p->p99_us, p->count), prefix,
		median(p->p999_us, p->count));
}
