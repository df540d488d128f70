/* SPDX-License-Identifier: Apache-2.0 */
/* Two logs are compared by the entries with which their terms begin (S31). */
#include "check.h"
#include "history.h"

struct sample {
	uint64_t last;
	struct term_start marks[3]; /* up to the first zeroed one */
};

static struct history history_of(const struct sample *s, struct buf *marks)
{
	for (size_t i = 0; i < COUNT_OF(s->marks) && s->marks[i].index; i++) term_start_add(marks, s->marks[i]);
	return (struct history) { buf_slice(marks), s->last };
}

static void test_comparison(void **state)
{
	static const struct {
		const char *name;
		struct sample a, b;
		bool differ;
		uint64_t shared, repeated;
	} cases[] = {
		{ "a prefix", { 9, { { 1, 1, 11 } } }, { 30, { { 1, 1, 11 }, { 20, 2, 12 } } }, false, 9, 0 },
		{ "one term twice", { 30, { { 1, 1, 11 }, { 20, 2, 12 } } }, { 50, { { 1, 1, 11 }, { 20, 2, 99 } } },
			true, 19, 20 },
		{ "a longer term", { 30, { { 1, 1, 11 } } }, { 25, { { 1, 1, 11 }, { 20, 2, 12 } } }, true, 19, 0 },
		{ "a higher term", { 30, { { 1, 1, 11 }, { 22, 7, 17 } } }, { 90, { { 1, 1, 11 }, { 20, 2, 12 } } },
			true, 19, 0 },
		{ "one group id twice", { 5, { { 1, 1, 11 } } }, { 5, { { 1, 1, 99 } } }, true, 0, 1 },
		{ "a leader without ids", { 30, { { 20, 2, 0 } } }, { 50, { { 10, 2, 12 } } }, false, 0, 0 },
		{ "before the oldest mark", { 9, { { 1, 1, 11 } } }, { 90, { { 80, 40, 50 } } }, false, 0, 0 },
		{ "too high a term before it", { 9, { { 1, 40, 11 } } }, { 90, { { 80, 40, 50 } } }, true, 0, 1 },
		{ "a term that may begin earlier", { 9, { { 1, 40, 11 } } }, { 90, { { 80, 40, 0 } } }, false, 0, 0 },
		{ "an empty log", { .last = 0 }, { 90, { { 1, 1, 11 } } }, false, 0, 0 },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf a_marks = { 0 }, b_marks = { 0 };
		const struct history a = history_of(&cases[i].a, &a_marks), b = history_of(&cases[i].b, &b_marks);
		if (!history_is_valid(&a) || !history_is_valid(&b) ||
			histories_differ(&a, &b, a.last) != cases[i].differ ||
			histories_differ(&b, &a, b.last) != cases[i].differ ||
			histories_differ(&a, &b, cases[i].shared) ||
			histories_shared_index(&a, &b) != cases[i].shared ||
			histories_repeated_term(&a, &b) != cases[i].repeated)
			fail_msg("%s", cases[i].name);
		buf_deinit(&a_marks);
		buf_deinit(&b_marks);
	}
}

static void test_marks_must_rise_within_the_log(void **state)
{
	static const struct sample broken[] = { { 9, { { 10, 1, 1 } } }, { 9, { { 2, 1, 1 }, { 2, 2, 1 } } },
		{ 9, { { 1, 2, 1 }, { 2, 2, 1 } } }, { 9, { { 1, 0, 1 } } } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(broken); i++) {
		struct buf marks = { 0 };
		const struct history h = history_of(&broken[i], &marks);
		assert_false(history_is_valid(&h));
		buf_deinit(&marks);
	}
	assert_false(history_is_valid(&(struct history) { SLICE("cut"), 9 }));
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_comparison),
		cmocka_unit_test(test_marks_must_rise_within_the_log),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
