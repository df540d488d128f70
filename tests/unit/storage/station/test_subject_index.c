/* SPDX-License-Identifier: Apache-2.0 */
/* The index of subjects against a comparison with every pattern. */
#include "check.h"

#include "subject_index.h"
#include "thebes/wire.h"

enum { OWNERS = 12, PATTERNS = 3, SEEDS = 40, STEPS = 500 };

struct owner {
	struct indexed_subject *indexed;
	struct buf patterns[PATTERNS]; /* empty: not in use */
};

/* Some patterns begin with so many equal tokens that they differ only around the depth of the tree, or below it. */
static void pattern_make(struct buf *b, struct prng *random)
{
	static const char *const tokens[] = { "a", "b", "c", "dd", "*x", "*" };
	buf_clear(b);
	for (uint64_t i = prng_chance(random, 1, 3) ? 13 + prng_below(random, 5) : 0; i > 0; i--)
		buf_append_str(b, "z.");
	for (uint64_t i = prng_below(random, 4); i > 0; i--)
		buf_printf(b, "%s.", tokens[prng_below(random, COUNT_OF(tokens))]);
	buf_append_str(b, prng_chance(random, 1, 12) ? ">" : tokens[prng_below(random, COUNT_OF(tokens))]);
}

static bool owner_overlaps(const struct owner *o, struct slice pattern)
{
	for (size_t i = 0; i < PATTERNS; i++)
		if (o->patterns[i].n && subject_overlaps(buf_slice(&o->patterns[i]), pattern)) return true;
	return false;
}

static void owner_replace(struct subject_index *index, struct owner *o, uint64_t count, struct prng *random)
{
	subject_index_remove(index, &o->indexed);
	for (size_t i = 0; i < PATTERNS; i++) buf_deinit(&o->patterns[i]);
	for (size_t i = 0; i < count; i++) {
		pattern_make(&o->patterns[i], random);
		subject_index_add(index, buf_slice(&o->patterns[i]), o, &o->indexed);
	}
}

static void finds_what_a_comparison_with_all_finds(void **state)
{
	unsigned found_count = 0;
	(void)state;
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		struct subject_index index = { .seed = seed };
		struct owner owners[OWNERS] = { 0 };
		struct buf pattern = { 0 };
		struct prng random;
		prng_init(&random, seed);
		for (unsigned step = 0; step < STEPS; step++) {
			owner_replace(&index, &owners[prng_below(&random, OWNERS)], prng_below(&random, PATTERNS + 1),
				&random);
			pattern_make(&pattern, &random);
			const struct owner *except = &owners[prng_below(&random, OWNERS)];
			const struct owner *found = subject_index_overlap(&index, buf_slice(&pattern), except);
			bool exists = false;
			for (const struct owner *o = owners; o < owners + OWNERS; o++)
				exists |= o != except && owner_overlaps(o, buf_slice(&pattern));
			if (found ? found == except || !owner_overlaps(found, buf_slice(&pattern)) : exists)
				fail_msg("seed %llu, step %u: %s", (unsigned long long)seed, step, buf_str(&pattern));
			found_count += found != NULL;
		}
		for (size_t i = 0; i < OWNERS; i++) owner_replace(&index, &owners[i], 0, &random);
		assert_null(index.root);
		buf_deinit(&pattern);
	}
	assert_in_range(found_count, SEEDS * STEPS / 10, SEEDS * STEPS * 9 / 10);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(finds_what_a_comparison_with_all_finds) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
