/* SPDX-License-Identifier: Apache-2.0 */
/* age — see age.h. */
#include "sim/age/age.h"

#include "log_internal.h"
#include "thebes/node.h"

enum { SEQ_BITS_MAX = 48 };

void age_init(struct age *a, struct sim *s, enum age_level level, enum age_shape shape)
{
	*a = (struct age) { .sim = s, .level = shape && !level ? AGE_USUAL : level, .shape = shape };
	prng_init(&a->prng, hash_bytes("age", 3, sim_seed(s)));
	a->segment_bytes = 8 * KIB << age_between(a, 0, 2);
	a->compact_ms = age_between(a, 50, 1000);
}

/* No setting has these options. The log reads them only once the loop runs. */
void age_apply(const struct age *a, struct node *n)
{
	if (!n->jetstream.log) return;
	if (a->sim && sim_seed(a->sim) % 7 < 3) n->jetstream.log->options.spool_after_bytes = 300;
	if (!a->level) return;
	n->jetstream.log->options.segment_bytes_max = a->segment_bytes;
	n->jetstream.log->options.compact_ms = a->compact_ms;
}

uint64_t age_between(struct age *a, uint64_t low, uint64_t high) { return low + prng_below(&a->prng, high - low + 1); }

bool age_chance(struct age *a, unsigned percent) { return a->level && prng_below(&a->prng, 100) < percent; }

uint64_t age_draw_base(struct age *a)
{
	if (a->shape || !age_chance(a, 85)) return 0;
	const uint64_t bits = age_chance(a, 40) ? age_between(a, 31, 32) : age_between(a, 16, SEQ_BITS_MAX);
	const uint64_t power = UINT64_C(1) << bits;
	const uint64_t base = power - age_between(a, 1, age_chance(a, 50) ? 200 : power / 2);
	if (base >= UINT32_MAX) sim_count(a->sim, "age: stream above 2^32");
	return base;
}

/* 32 bits of milliseconds end after 50 days. */
uint64_t age_draw_pause_ns(struct age *a)
{
	if (!age_chance(a, 50)) return 0;
	sim_count(a->sim, "age: pause of months");
	return SECONDS(age_between(a, 31, 400) * 24 * 3600);
}

void age_config_print(struct buf *b, uint64_t base, bool is_compressed)
{
	if (base) buf_printf(b, ",\"first_seq\":%llu", (unsigned long long)base + 1);
	if (is_compressed) buf_append_str(b, ",\"compression\":\"s2\"");
}
