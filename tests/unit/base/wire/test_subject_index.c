/* SPDX-License-Identifier: Apache-2.0 */
/* The index of subjects against a comparison with every pattern. */
#include "check.h"

#include "thebes/subject_index.h"
#include "thebes/wire.h"

enum { OWNERS = 12, PATTERNS = 3, SEEDS = 40, STEPS = 500 };

struct owner {
	struct indexed_subject *indexed;
	struct buf patterns[PATTERNS]; /* empty: not in use */
	bool is_found;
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

static bool owner_mark(void *arg, void *owner)
{
	(void)arg;
	((struct owner *)owner)->is_found = true;
	return true;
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
			struct overlap_search q = { .pattern = buf_slice(&pattern), .each = owner_mark };
			assert_true(subject_index_search(&index, &q));
			bool is_any_found = false;
			for (struct owner *o = owners; o < owners + OWNERS; o++) {
				if (o->is_found != owner_overlaps(o, q.pattern))
					fail_msg("seed %llu, step %u: %s", (unsigned long long)seed, step,
						buf_str(&pattern));
				is_any_found |= o->is_found;
				o->is_found = false;
			}
			found_count += is_any_found;
		}
		for (size_t i = 0; i < OWNERS; i++) owner_replace(&index, &owners[i], 0, &random);
		assert_null(index.root);
		buf_deinit(&pattern);
	}
	assert_in_range(found_count, SEEDS * STEPS / 10, SEEDS * STEPS * 9 / 10);
}

static void only_a_broad_search_reaches_its_limit(void **state)
{
	struct subject_index index = { .seed = 1 };
	struct owner owner = { 0 };
	struct buf pattern = { 0 };
	(void)state;
	for (unsigned i = 0; i < 1000; i++) {
		buf_clear(&pattern);
		buf_printf(&pattern, "tenant.%u.>", i);
		subject_index_add(&index, buf_slice(&pattern), &owner, &owner.indexed);
	}

	struct overlap_search narrow = { .pattern = SLICE("tenant.7.*"), .each = owner_mark, .visits_max = 10 };
	struct overlap_search broad = { .pattern = SLICE("tenant.*"), .each = owner_mark, .visits_max = 10 };
	assert_true(subject_index_search(&index, &narrow) && owner.is_found);
	assert_false(subject_index_search(&index, &broad));
	assert_int_equal(broad.visit_count, 11);

	subject_index_remove(&index, &owner.indexed);
	buf_deinit(&pattern);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(finds_what_a_comparison_with_all_finds),
		cmocka_unit_test(only_a_broad_search_reaches_its_limit),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
