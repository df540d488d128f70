/* SPDX-License-Identifier: Apache-2.0 */
/* The encoding of points, all in variable-length integers:
 *
 *   a bit for each metric that has changed, and POINT_IRREGULAR
 *   with POINT_IRREGULAR: the number of skipped steps, and both halves of the ticks
 *   for each changed metric: the difference of its code, with the sign in the lowest bit */
#include "series.h"
#include "thebes/base/varint.h"

enum {
	CODES_PER_DECADE = 900,
	CODE_MAX = 16 * CODES_PER_DECADE + 100, /* HISTORY_UNKNOWN */
	POINT_IRREGULAR = 1 << HISTORY_METRICS,
	POINT_BYTES_MAX = 2 + 3 * 7 + 3 * HISTORY_METRICS,
};
#define STEP_MAX (UINT64_C(1) << 40)

uint16_t metric_encode(double value)
{
	unsigned decade = 0;
	if (value >= (double)HISTORY_UNKNOWN) return CODE_MAX;
	for (; value >= 1000; decade++) value /= 10;
	unsigned digits = ((unsigned)(2 * value) + 1) / 2;
	if (digits == 0 && value > 0) digits = 1; /* a short lag stays visible in a long step */
	return (uint16_t)(decade * CODES_PER_DECADE + digits);
}

double metric_decode(uint16_t code)
{
	double unit = 1;
	for (; code >= 1000; code -= CODES_PER_DECADE) unit *= 10;
	return code * unit;
}

void track_point_append(struct buf *to, const struct track_point *previous, const struct track_point *p)
{
	ASSERT(previous->step < p->step && p->step <= STEP_MAX);
	bool is_regular = p->step == previous->step + 1 && memcmp(&p->ticks, &previous->ticks, sizeof p->ticks) == 0;
	unsigned changes = is_regular ? 0 : POINT_IRREGULAR;
	for (unsigned i = 0; i < HISTORY_METRICS; i++) changes |= (unsigned)(p->codes[i] != previous->codes[i]) << i;
	uvarint_append(to, changes);
	if (!is_regular) {
		uvarint_append(to, p->step - previous->step - 1);
		uvarint_append(to, p->ticks.halves[0]);
		uvarint_append(to, p->ticks.halves[1]);
	}
	for (unsigned i = 0; i < HISTORY_METRICS; i++) {
		uint64_t from = previous->codes[i], code = p->codes[i];
		if (code != from) uvarint_append(to, code > from ? 2 * (code - from) : 2 * (from - code) + 1);
	}
}

static bool track_take_below(struct slice *in, uint64_t bound, uint64_t *out)
{
	return uvarint_take(in, out) == OK && *out < bound;
}

bool track_point_take(struct slice *in, struct track_point *p)
{
	uint64_t changes, skipped = 0, difference;
	if (!track_take_below(in, (uint64_t)POINT_IRREGULAR << 1, &changes)) return false;
	if (changes & POINT_IRREGULAR) {
		if (!track_take_below(in, STEP_MAX, &skipped)) return false;
		for (size_t i = 0; i < COUNT_OF(p->ticks.halves); i++)
			if (!track_take_below(in, UINT64_C(1) << HISTORY_HALF_TICKS, &p->ticks.halves[i])) return false;
	}
	p->step += skipped + 1;
	for (changes &= POINT_IRREGULAR - 1; changes; changes &= changes - 1) {
		uint16_t *code = &p->codes[__builtin_ctzll(changes)];
		if (uvarint_take(in, &difference) != OK) return false;
		bool falls = difference & 1;
		if (difference / 2 > (uint64_t)(falls ? *code : CODE_MAX - *code)) return false;
		*code = (uint16_t)(falls ? *code - difference / 2 : *code + difference / 2);
	}
	return p->step <= STEP_MAX;
}

/* Returns the bytes that follow the first `count` points, and sets *p to the last of these. */
static struct slice track_skip(const struct track *t, unsigned count, struct track_point *p)
{
	struct slice rest = buf_slice(&t->bytes);
	*p = t->base;
	while (count--) {
		bool is_valid = track_point_take(&rest, p);
		ASSERT(is_valid);
	}
	return rest;
}

/* A buffer would double its size, and leave a quarter of the history's memory unused. */
static void track_fit(struct buf *b)
{
	size_t spare = b->n / 16 + (size_t)2 * POINT_BYTES_MAX;
	if (b->cap - b->n >= POINT_BYTES_MAX && b->cap - b->n <= 2 * spare) return;
	b->cap = b->n + spare;
	b->p = mem_realloc(b->p, b->cap);
}

void track_add(struct track *t, const struct track_point *p, unsigned count_max)
{
	if (t->count == count_max) {
		struct track_point first;
		buf_consume(&t->bytes, t->bytes.n - track_skip(t, 1, &first).n);
		t->base = first;
		t->count--;
	}
	track_fit(&t->bytes);
	track_point_append(&t->bytes, &t->last, p);
	t->last = *p;
	t->count++;
}

void track_cut(struct track *t, uint64_t step)
{
	if (t->last.step < step) return;
	struct slice all = buf_slice(&t->bytes), rest = all;
	struct track_point p = t->base;
	t->bytes.n = t->count = 0;
	while (track_point_take(&rest, &p) && p.step < step) {
		t->last = p;
		t->bytes.n = all.n - rest.n;
		t->count++;
	}
	if (t->count == 0) t->base = t->last = (struct track_point) { 0 };
}

void track_print(struct buf *to, const struct track *t, unsigned count)
{
	struct track_point first;
	ASSERT(count <= t->count);
	uvarint_append(to, count);
	if (count == 0) return;
	struct slice rest = track_skip(t, t->count - count + 1, &first);
	track_point_append(to, &(struct track_point) { 0 }, &first);
	buf_append_slice(to, rest);
}
