/* SPDX-License-Identifier: Apache-2.0 */
/* The subjects of a stream. */
#include "check.h"

#include "subjects.h"

static void counts_and_ends(void **state)
{
	struct subjects t;
	(void)state;
	subjects_init(&t, 1);
	struct subject_entry *a = subjects_get(&t, SLICE("a"));
	for (uint64_t seq = 1; seq <= 5; seq++) subjects_added(&t, a, seq, 100 + seq, true);
	assert_ptr_equal(subjects_get(&t, SLICE("a")), a);
	assert_ptr_equal(subjects_by_id(&t, subjects_id(&t, a)), a);
	assert_int_equal(subject_msg_count(a), 5);
	assert_int_equal(subject_last_seq(a), 5);
	subjects_removed(&t, a, 5, 0, 1); /* the newest: the index has the one before */
	assert_int_equal(subject_last_seq(a), 4);
	subjects_removed(&t, a, 2, 0, 1);
	assert_int_equal(subject_kept_count(a), 3);
	assert_int_equal(subject_kept_at(a, 0).bytes, 101);
	subjects_removed(&t, a, 0, 4, 2); /* a whole block was removed */
	assert_int_equal(subject_kept_count(a), 1);
	assert_int_equal(subject_kept_at(a, 0).seq, 4);
	uint32_t id = subjects_id(&t, a);
	uint64_t incarnation = a->incarnation;
	subjects_removed(&t, a, 4, 0, 1);
	assert_null(subjects_find(&t, SLICE("a")));
	assert_null(subjects_by_id(&t, id));
	struct subject_entry *again = subjects_get(&t, SLICE("b"));
	assert_int_equal(subjects_id(&t, again), id); /* ids are reused … */
	assert_int_not_equal(again->incarnation, incarnation);
	subjects_deinit(&t);
}

/* ---- against a model ---- */

enum { NAMES = 700, MSGS_MAX = 4 }; /* several pages of names */

struct model_subject {
	struct buf name;
	uint32_t id, count;
	bool is_kept;
	struct subject_kept msgs[MSGS_MAX];
};
struct model {
	struct model_subject subjects[NAMES];
	bool is_id_used[NAMES];
	uint64_t seq;
	struct prng random;
};

static void model_add(struct model *m, struct model_subject *s, struct subjects *t)
{
	if (s->count == 0) {
		for (s->id = 0; m->is_id_used[s->id];) s->id++;
		m->is_id_used[s->id] = true;
		s->is_kept = prng_chance(&m->random, 2, 3);
	}
	uint64_t bytes = prng_chance(&m->random, 1, 20) ? UINT32_MAX + prng_below(&m->random, 3) : m->seq % 1000;
	s->msgs[s->count++] = (struct subject_kept) { ++m->seq, bytes };
	subjects_added(t, subjects_get(t, buf_slice(&s->name)), m->seq, bytes, s->is_kept);
}

/* Removes one message, or the oldest ones as the removal of blocks does. */
static void model_remove(struct model *m, struct model_subject *s, struct subjects *t)
{
	struct subject_entry *e = subjects_find(t, buf_slice(&s->name));
	uint32_t at = (uint32_t)prng_below(&m->random, s->count), first = prng_chance(&m->random, 1, 4) ? 0 : at;
	bool was_newest = at == s->count - 1;
	subjects_removed(t, e, first == at ? s->msgs[at].seq : 0, s->msgs[at].seq + 1, at - first + 1);
	memmove(s->msgs + first, s->msgs + at + 1, (s->count - at - 1) * sizeof *s->msgs);
	s->count -= at - first + 1;
	if (s->count == 0) m->is_id_used[s->id] = false;
	if (s->count && was_newest && !s->is_kept)
		subjects_set_bounds(t, e, subject_first_seq_hint(e), s->msgs[s->count - 1].seq);
}

static void model_compare(const struct model *m, const struct subjects *t)
{
	uint32_t count = 0;
	for (const struct model_subject *s = m->subjects; s < m->subjects + NAMES; s++) {
		const struct subject_entry *e = subjects_find(t, buf_slice(&s->name));
		assert_int_equal(e != NULL, s->count > 0);
		if (!e) continue;
		count++;
		assert_ptr_equal(subjects_by_id(t, s->id), e);
		assert_true(slice_eq(subjects_name(t, e), buf_slice(&s->name)));
		assert_int_equal(subject_msg_count(e), s->count);
		assert_in_range(subject_first_seq_hint(e), 1, s->msgs[0].seq);
		assert_int_equal(subject_last_seq(e), s->msgs[s->count - 1].seq);
		assert_int_equal(subject_kept_count(e), s->is_kept ? s->count : 0);
		for (uint32_t i = 0; i < subject_kept_count(e); i++) {
			assert_int_equal(subject_kept_at(e, i).seq, s->msgs[i].seq);
			assert_int_equal(subject_kept_at(e, i).bytes, s->msgs[i].bytes);
		}
		if (s->count == 1 && s->is_kept) assert_int_equal(e->has_history, s->msgs[0].bytes > UINT32_MAX);
	}
	assert_int_equal(t->table.count, count);
	for (uint32_t id = 0; id < NAMES; id++) assert_int_equal(subjects_by_id(t, id) != NULL, m->is_id_used[id]);
}

/* Replaces the subjects by those of their stored values, which it restores in reverse order. */
static void restart(struct subjects *t, uint64_t seed)
{
	struct subjects fresh;
	subjects_init(&fresh, seed);
	for (uint32_t id = t->table.id_next; id-- > 0;) {
		struct state_batch batch = { 0 };
		struct slice key, value;
		bool is_put;
		subjects_write(t, id, &batch);
		struct slice in = buf_slice(&batch.ops);
		assert_int_equal(state_batch_next(&in, &is_put, &key, &value), OK);
		if (is_put) assert_int_equal(subjects_restore(&fresh, id, value), OK);
		if (is_put) assert_int_equal(subjects_restore(&fresh, id, value), ERR_CORRUPT);
		state_batch_deinit(&batch);
	}
	assert_int_equal(subjects_restored(&fresh), OK);
	subjects_deinit(t);
	*t = fresh;
}

/* The model assigns the lowest free id, as every replica must, whether or not it has restarted. */
static void run_model(uint64_t seed)
{
	static const unsigned add_percent[] = { 100, 50, 10, 0, 70, 50 };
	struct model *m = NEW(struct model);
	struct subjects t;
	prng_init(&m->random, seed);
	subjects_init(&t, seed);
	for (unsigned i = 0; i < NAMES; i++) {
		int width = i == seed ? UINT16_MAX : (int)prng_below(&m->random, 40);
		buf_printf(&m->subjects[i].name, "%0*u", width, i);
	}
	for (unsigned step = 0; step < COUNT_OF(add_percent) * 2000; step++) {
		struct model_subject *s = &m->subjects[prng_below(&m->random, NAMES)];
		if (s->count < MSGS_MAX && prng_chance(&m->random, add_percent[step / 2000], 100))
			model_add(m, s, &t);
		else if (s->count)
			model_remove(m, s, &t);
		if (prng_chance(&m->random, 1, 3000)) restart(&t, seed + step);
		if (step % 100 == 0) model_compare(m, &t);
	}
	for (unsigned i = 0; i < NAMES; i++) buf_deinit(&m->subjects[i].name);
	subjects_deinit(&t);
	mem_free(m);
}

static void agrees_with_a_model(void **state)
{
	(void)state;
	for (uint64_t seed = 1; seed <= 8; seed++) run_model(seed);
}

static void restore_refuses_a_name_under_two_ids(void **state)
{
	static const uint32_t second_ids[] = { 1, SUBJECT_PREFETCH_MAX, 1000 };
	struct subjects t, fresh;
	struct state_batch batch = { 0 };
	struct slice key, value;
	bool is_put;
	(void)state;
	subjects_init(&t, 1);
	subjects_added(&t, subjects_get(&t, SLICE("a")), 1, 100, true);
	subjects_write(&t, 0, &batch);
	struct slice in = buf_slice(&batch.ops);
	assert_int_equal(state_batch_next(&in, &is_put, &key, &value), OK);
	for (size_t i = 0; i < COUNT_OF(second_ids); i++) {
		subjects_init(&fresh, 2);
		assert_int_equal(subjects_restore(&fresh, 0, value), OK);
		assert_int_equal(subjects_restore(&fresh, second_ids[i], value), OK);
		assert_int_equal(subjects_restored(&fresh), ERR_CORRUPT);
		subjects_deinit(&fresh);
	}
	state_batch_deinit(&batch);
	subjects_deinit(&t);
}

/* Restores the keys from 0 to before `count`, and then the key `last` under the next id. */
static enum err restore_keys(struct subjects *t, uint64_t seed, uint32_t count, uint32_t last)
{
	uint8_t value[32 + sizeof last] = { [28] = sizeof last }; /* the head of a subject without messages, its name */
	subjects_init(t, seed);
	for (uint32_t id = 0; id <= count; id++) {
		le32_put(value + 32, id < count ? id : last);
		assert_int_equal(subjects_restore(t, id, slice_of(value, sizeof value)), OK);
	}
	return subjects_restored(t);
}

/* Some of so many names pass the Bloom filter although they are new. */
static void restore_tells_a_duplicate_from_many_other_names(void **state)
{
	enum { KEYS = 5000 };
	struct subjects t;
	uint8_t name[sizeof(uint32_t)];
	(void)state;
	assert_int_equal(restore_keys(&t, 1, KEYS, KEYS), OK);
	for (uint32_t id = 0; id <= KEYS; id++) {
		le32_put(name, id);
		assert_ptr_equal(subjects_find(&t, slice_of(name, sizeof name)), subjects_by_id(&t, id));
	}
	subjects_deinit(&t);

	for (uint32_t repeated = 0; repeated < KEYS; repeated += 499) {
		assert_int_equal(restore_keys(&t, repeated, KEYS, repeated), ERR_CORRUPT);
		subjects_deinit(&t);
	}
}

static void prefetch_changes_no_lookup(void **state)
{
	struct subjects t;
	uint64_t numbers[SUBJECT_PREFETCH_MAX];
	struct slice names[SUBJECT_PREFETCH_MAX];
	(void)state;
	subjects_init(&t, 1);
	for (uint64_t i = 0; i < 600; i++) { /* every size, across several powers of two */
		subjects_added(&t, subjects_get(&t, slice_of(&i, sizeof i)), i + 1, 1, true);
		for (size_t k = 0; k < COUNT_OF(names); k++) {
			numbers[k] = 10 * k;
			names[k] = slice_of(&numbers[k], sizeof numbers[k]);
		}
		subject_table_prefetch(&t.table, names, COUNT_OF(names));
		for (size_t k = 0; k < COUNT_OF(names); k++)
			assert_ptr_equal(subjects_find(&t, names[k]), subjects_by_id(&t, (uint32_t)numbers[k]));
	}
	subjects_deinit(&t);
}

static void unkept_newest_stays_a_bound(void **state)
{
	struct subjects t;
	(void)state;
	subjects_init(&t, 1);
	struct subject_entry *a = subjects_get(&t, SLICE("a"));
	for (uint64_t seq = 1; seq <= 3; seq++) subjects_added(&t, a, seq, 100, false);
	subjects_removed(&t, a, 3, 0, 1);
	assert_int_equal(subject_last_seq(a), 3);
	assert_false(subject_is_kept(a));
	subjects_set_bounds(&t, a, 1, 2);
	assert_int_equal(subject_last_seq(a), 2);
	subjects_deinit(&t);
}

static void many_are_freed_in_steps(void **state)
{
	enum { MANY = 20000, STEP = 1000 };
	struct subjects t;
	unsigned steps = 1;
	(void)state;
	subjects_init(&t, 1);
	for (uint64_t checkpoint = 0; checkpoint < 2; checkpoint++) {
		for (uint64_t i = 0; i < MANY; i++) {
			struct subject_entry *e = subjects_get(&t, slice_of(&i, sizeof i));
			assert_int_equal(subjects_id(&t, e), i); /* from the first one on */
			subjects_added(&t, e, i + 1, 1, false);
		}
		subjects_clear(&t);
		assert_int_equal(t.table.count, 0);
		assert_null(subjects_by_id(&t, 0));
	}
	while (subjects_free_some(&t, STEP)) steps++;
	assert_in_range(steps, MANY / STEP, 2 * MANY / STEP);
	subjects_deinit(&t);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(many_are_freed_in_steps),
		cmocka_unit_test(counts_and_ends),
		cmocka_unit_test(agrees_with_a_model),
		cmocka_unit_test(restore_refuses_a_name_under_two_ids),
		cmocka_unit_test(restore_tells_a_duplicate_from_many_other_names),
		cmocka_unit_test(prefetch_changes_no_lookup),
		cmocka_unit_test(unkept_newest_stays_a_bound),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
