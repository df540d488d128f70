/* SPDX-License-Identifier: Apache-2.0 */
/* A sorted walk finds the lowest names after any other, while subjects come and go, and visits few of the others. */
#include "check.h"

#include <stdio.h>

#include "subject_order.h"
#include "thebes/base/text.h"
#include "thebes/wire.h"

enum { IDS = 3 * SUBJECT_RUN_IDS + 100, NAME_BYTES = 32 };

struct lowest {
	const struct subject_table *table;
	struct slice name; /* empty: none */
	size_t visit_count;
};

static void lowest_offer(struct lowest *l, struct slice name)
{
	if (l->name.n == 0 || slice_cmp(name, l->name) < 0) l->name = name;
}

static bool lowest_visit(void *arg, const struct subject_entry *e)
{
	struct lowest *l = arg;
	l->visit_count++;
	lowest_offer(l, subject_table_name(l->table, e));
	return false;
}

static struct lowest lowest_by_walk(struct subject_table *t, struct slice filter, struct slice after, uint64_t *work)
{
	struct lowest l = { .table = t };
	struct subject_walk w = { .filter = filter,
		.after = after,
		.each = lowest_visit,
		.arg = &l,
		.run_count = subject_order_run_count(t) };
	for (bool is_done = false; !is_done;) is_done = subject_walk_continue(t, &w, work);
	assert_true(l.visit_count <= w.run_count);
	return l;
}

static struct lowest lowest_by_scan(const struct subject_table *t, struct slice filter, struct slice after)
{
	struct lowest l = { 0 };
	for (uint32_t id = 0; id < t->id_next; id++) {
		const struct subject_entry *e = subject_table_at(t, id);
		const struct slice name = e ? subject_table_name(t, e) : SLICE_NULL;
		if (e && slice_cmp(name, after) > 0 && subject_match(filter, name)) lowest_offer(&l, name);
	}
	return l;
}

static struct slice name_make(char text[NAME_BYTES], uint64_t number)
{
	const int n = snprintf(text, NAME_BYTES, "k.%u.%u", (unsigned)(number % 7), (unsigned)(number / 7));
	return slice_of(text, (size_t)n);
}

static void subject_toggle(struct subject_table *t, uint32_t id, struct prng *random)
{
	char text[NAME_BYTES];
	const struct slice name = name_make(text, prng_below(random, (uint64_t)4 * IDS));
	if (subject_table_at(t, id))
		subject_table_remove(t, subject_table_at(t, id));
	else if (!subject_table_find(t, name))
		(void)subject_table_add(t, name, id);
}

static void walk_agrees_with_plain_scan_while_the_table_changes(void **state)
{
	(void)state;
	static const char *const filters[] = { ">", "k.3.>", "k.*.12", "k.9.>", "k.1.100" };
	struct subject_table t = { .seed = 1 };
	struct prng random;
	prng_init(&random, 1);

	for (unsigned round = 0; round < 300; round++) {
		const uint64_t change_count = round % 50 == 49 ? IDS : prng_below(&random, 100);
		const uint64_t id_count = u64_min(IDS, 3 + (uint64_t)round * round);
		for (uint64_t i = 0; i < change_count; i++)
			subject_toggle(&t, (uint32_t)prng_below(&random, id_count), &random);

		char text[NAME_BYTES];
		const struct slice filter = slice_of_str(filters[prng_below(&random, COUNT_OF(filters))]);
		const struct slice after = round % 3 ? name_make(text, prng_below(&random, IDS)) : SLICE_NULL;
		const struct lowest found =
			lowest_by_walk(&t, filter, after, &(uint64_t) { round % 2 ? UINT64_MAX : 0 });
		assert_true(slice_eq(found.name, lowest_by_scan(&t, filter, after).name));
	}
	subject_table_deinit(&t);
}

static void a_few_changes_do_not_sort_a_run_again(void **state)
{
	(void)state;
	struct subject_table t = { .seed = 1 };
	struct prng random;
	uint64_t first = UINT64_MAX, second = UINT64_MAX;
	prng_init(&random, 2);
	for (uint32_t id = 0; id < IDS; id++) subject_toggle(&t, id, &random);

	(void)lowest_by_walk(&t, SLICE(">"), SLICE_NULL, &first);
	for (uint32_t id = 0; id < IDS; id += 10) subject_toggle(&t, id, &random);
	(void)lowest_by_walk(&t, SLICE("k.3.>"), SLICE("k.3.5"), &second);
	assert_true(UINT64_MAX - second < (UINT64_MAX - first) / 100);
	subject_table_deinit(&t);
}

static void encoded_names_have_the_order_of_their_texts(void **state)
{
	(void)state;
	struct prng random;
	prng_init(&random, 3);
	for (unsigned round = 0; round < 5000; round++) {
		struct buf texts[2] = { 0 }, encoded[2] = { 0 };
		for (size_t i = 0; i < 2; i++) {
			for (uint64_t n = 1 + prng_below(&random, 4); n; n--)
				buf_append_byte(&texts[i], (uint8_t)(prng_below(&random, round % 2 ? 2 : 256)));
			base64url_encode(&encoded[i], buf_slice(&texts[i]));
			while (encoded[i].n % 4) buf_append_byte(&encoded[i], '=');
		}

		const int wanted = slice_cmp(buf_slice(&texts[0]), buf_slice(&texts[1]));
		const int found = subject_collate(COLLATE_BASE64URL, buf_slice(&encoded[0]), buf_slice(&encoded[1]));
		assert_true((found < 0) == (wanted < 0) && (found > 0) == (wanted > 0));
		for (size_t i = 0; i < 2; i++) {
			buf_deinit(&texts[i]);
			buf_deinit(&encoded[i]);
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(walk_agrees_with_plain_scan_while_the_table_changes),
		cmocka_unit_test(a_few_changes_do_not_sort_a_run_again),
		cmocka_unit_test(encoded_names_have_the_order_of_their_texts),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
