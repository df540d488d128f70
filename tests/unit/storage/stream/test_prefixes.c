/* SPDX-License-Identifier: Apache-2.0 */
/* Searches, counts and readers with a filter find what a plain scan of the messages finds, whatever happens to the
 * stream before and between their steps. Their work does not depend on the subjects with other prefixes. */
#include "check.h"

#include <stdlib.h>

#include "prefix_index.h"
#include "stream_internal.h"
#include "thebes/log.h"
#include "thebes/wire.h"

enum { NAMES = 7000, SEQS_MAX = 48 * 1024, FILTERS_MAX = 6, FILTER_SETS = 6, NAME_BYTES = 400 };

struct filters {
	size_t count;
	struct slice all[FILTERS_MAX];
	char text[FILTERS_MAX][NAME_BYTES];
	bool matches[NAMES];
};

struct bed {
	struct stream s;
	struct prng random;
	char names[NAMES][NAME_BYTES];
	uint32_t name_of[SEQS_MAX]; /* by sequence */
	uint64_t absent_at[NAMES];  /* the last step at which the name had no message */
	uint64_t step;
	struct filters sets[FILTER_SETS]; /* used again and again, so that selections become old */
	uint8_t seen[NAMES];
	struct stream_counter *counter; /* in progress */
	const struct filters *counted;
	uint64_t count_from, count_changes;
};

static uint32_t below(struct bed *b, uint64_t n) { return (uint32_t)prng_below(&b->random, n); }
static struct machine *machine_of(struct bed *b) { return &b->s.machine; }
static uint64_t last_seq(struct bed *b) { return machine_of(b)->seqs.last_seq; }
static bool is_live(struct bed *b, uint64_t seq) { return seq_index_is_live(&machine_of(b)->seqs, seq); }

/* ---- names and filters ---- */

/* Each name ends with its number. */
static void name_make(char *to, uint32_t n)
{
	switch (n % 7) {
	case 0: (void)snprintf(to, NAME_BYTES, "a.%u.x.%u", n, n); break;
	case 1: (void)snprintf(to, NAME_BYTES, "a.%u.%u", n / 50, n); break;
	case 2: (void)snprintf(to, NAME_BYTES, "b.%u.%u.%u.%u", n % 3, n % 5, n % 11, n); break;
	case 3: (void)snprintf(to, NAME_BYTES, "%u", n); break;
	case 4: (void)snprintf(to, NAME_BYTES, "%0*u.%u.%u.%u", 250 + n % 8, 0, n % 9, n % 40, n); break;
	case 5: (void)snprintf(to, NAME_BYTES, "a*.%u>.%u", n % 300, n); break;
	default: (void)snprintf(to, NAME_BYTES, "$KV.bucket.session.%u", n);
	}
}

static uint32_t name_number(struct slice name)
{
	uint64_t n = 0;
	size_t at = name.n;
	while (at && name.p[at - 1] != '.') at--;
	assert_int_equal(slice_to_u64(slice_from(name, at), &n), OK);
	return (uint32_t)n;
}

/* Replaces some tokens of a name with wildcards. */
static void filter_make(struct bed *b, char *to)
{
	const struct slice name = slice_of_str(b->names[below(b, NAMES)]);
	struct slice token;
	size_t n = 0;
	for (size_t at = 0; subject_next(name, &at, &token);) {
		const bool is_rest = below(b, n ? 3 : 30) == 0;
		if (is_rest || below(b, 8) == 0) token = is_rest ? SLICE(">") : SLICE("*");
		n += (size_t)snprintf(to + n, NAME_BYTES - n, "%s%.*s", n ? "." : "", SLICE_FMT(token));
		if (is_rest) return;
	}
}

static void filters_make(struct bed *b, struct filters *f)
{
	f->count = below(b, 3) ? 1 : below(b, FILTERS_MAX + 1);
	for (size_t i = 0; i < f->count; i++) {
		filter_make(b, f->text[i]);
		f->all[i] = slice_of_str(f->text[i]);
	}
	for (uint32_t n = 0; n < NAMES; n++) f->matches[n] = filters_match(f->all, f->count, slice_of_str(b->names[n]));
}

static bool is_match(struct bed *b, const struct filters *f, uint64_t seq)
{
	return f->matches[b->name_of[seq]] && is_live(b, seq);
}

/* ---- changes ---- */

static void count_adjust(struct bed *b, uint64_t seq, struct slice subject, uint64_t by)
{
	if (b->counter && seq >= b->count_from && b->counted->matches[b->name_of[seq]] &&
		stream_count_is_past(&b->s, b->counter, seq, subject))
		b->count_changes += by;
}

static void on_stored(void *arg, uint64_t seq, struct slice subject, struct slice header)
{
	(void)header;
	count_adjust(arg, seq, subject, 1);
}

static void on_removed(void *arg, uint64_t seq, struct slice subject) { count_adjust(arg, seq, subject, UINT64_MAX); }
static void on_purged(void *arg, uint64_t first_seq) { (void)arg, (void)first_seq; }
static const struct stream_consumer_ops ops = { .stored = on_stored, .removed = on_removed, .purged = on_purged };

static void apply(struct machine *m, struct record r)
{
	struct machine_event ev;
	assert_int_equal(machine_apply(m, 1, &r, &ev), OK);
}

static void store_subject(struct machine *m, const char *subject)
{
	apply(m, (struct record) { .kind = RECORD_MSG, .seq = m->seqs.last_seq + 1, .subject = slice_of_str(subject) });
}

static void store(struct bed *b, uint32_t name)
{
	if (last_seq(b) + 1 == SEQS_MAX) return;
	if (!subjects_find(&machine_of(b)->subjects, slice_of_str(b->names[name]))) b->absent_at[name] = b->step;
	b->name_of[last_seq(b) + 1] = name;
	store_subject(machine_of(b), b->names[name]);
}

static void drop(struct bed *b, uint64_t seq)
{
	const struct slice name = slice_of_str(b->names[b->name_of[seq]]);
	machine_remove(machine_of(b), seq, name, stream_msg_bytes(&machine_of(b)->config, name.n, 0, 0));
}

static void change_some(struct bed *b, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		if (below(b, 2)) store(b, below(b, below(b, 4) ? NAMES : 5));
		if (last_seq(b)) drop(b, 1 + below(b, last_seq(b)));
	}
}

static void fill(struct bed *b)
{
	const uint32_t first = below(b, NAMES), stride = below(b, 2) ? 1 : 7;
	for (uint32_t i = 0; i < 3000; i++) store(b, (first + i * stride) % NAMES);
}

struct stored_value {
	struct slice key, value;
};

static int by_key(const void *a, const void *b)
{
	return slice_cmp(((const struct stored_value *)a)->key, ((const struct stored_value *)b)->key);
}

/* Replaces the machine with one that is loaded from its whole capture, as a restart or an install does. */
static void reload(struct bed *b)
{
	struct machine *m = machine_of(b), loaded;
	struct state_batch batch = { 0 };
	struct stored_value *values = mem_alloc((size_t)2 * NAMES * sizeof *values);
	size_t count = 0;
	uint64_t work = UINT64_MAX;
	bool is_put;
	m->consumers = NULL;
	machine_capture(m, &batch, true);
	assert_true(machine_capture_more(m, &batch, &work));
	for (struct slice in = buf_slice(&batch.ops);
		state_batch_next(&in, &is_put, &values[count].key, &values[count].value) == OK;)
		count += is_put;
	qsort(values, count, sizeof *values, by_key);
	machine_init(&loaded, &(struct stream_config) { 0 }, prng_next(&b->random));
	for (size_t i = 0; i < count; i++)
		assert_int_equal(machine_restore(&loaded, values[i].key, values[i].value), OK);
	assert_int_equal(machine_restored(&loaded), OK);
	machine_deinit(m);
	machine_move(m, &loaded);
	machine_deinit(&loaded);
	stream_consumers_set(&b->s, &ops, b);
	state_batch_deinit(&batch);
	mem_free(values);
}

static void purge_blocks(struct bed *b)
{
	struct buf payload = { 0 };
	drop_begin(&payload, below(b, (last_seq(b) >> SEQ_BLOCK_SHIFT) + 1));
	apply(machine_of(b), (struct record) { .kind = RECORD_DROP, .payload = buf_slice(&payload) });
	buf_deinit(&payload);
}

static void purge_filter(struct bed *b, const struct filters *f)
{
	for (uint64_t seq = 1; seq <= last_seq(b); seq++)
		if (is_match(b, f, seq)) drop(b, seq);
}

/* One change in `rarity` is a large one. */
static void change(struct bed *b, uint32_t rarity)
{
	b->step++;
	switch (below(b, (uint64_t)8 * rarity)) {
	case 0: purge_blocks(b); break;
	case 1: purge_filter(b, &b->sets[below(b, FILTER_SETS)]); break;
	case 2: reload(b); break;
	case 3:
		if (below(b, 3) == 0) apply(machine_of(b), (struct record) { .kind = RECORD_CLEAR });
		break;
	case 4:
	case 5: fill(b); break;
	default: change_some(b, rarity == 1 ? 1500 : 3);
	}
}

/* ---- comparisons ---- */

static void index_has_every_prefix(const struct subject_table *t)
{
	for (uint32_t id = 0; id < t->id_next; id++) {
		const struct subject_entry *e = subject_table_at(t, id);
		const struct slice name = e ? subject_table_name(t, e) : SLICE_NULL;
		for (size_t n = 1; n <= size_min(name.n, PREFIX_BYTES_MAX); n++) {
			if (name.p[n - 1] != '.') continue;
			const struct prefix_key key = prefix_key_make(t, slice_first(name, n));
			assert_true(
				prefix_index_section_may_have(t, id, &key) && prefix_index_group_may_have(t, id, &key));
		}

		struct slice token;
		for (size_t at = 0, number = 0; subject_next(name, &at, &token); number++) {
			if (number == 0) continue;
			const struct prefix_key key = prefix_key_of_token(t, number, token);
			assert_true(
				prefix_index_section_may_have(t, id, &key) && prefix_index_group_may_have(t, id, &key));
		}
	}
}

static bool note_seen(void *arg, const struct subject_entry *e)
{
	struct bed *b = arg;
	b->seen[name_number(subjects_name(&machine_of(b)->subjects, e))]++;
	return true;
}

static void search_compare(struct bed *b, const struct filters *f, uint64_t budget)
{
	struct subject_search q = { f->all, f->count, note_seen, b, 0 };
	const uint64_t began = ++b->step;
	bool has_changed = false;
	memset(b->seen, 0, sizeof b->seen);
	for (uint64_t work = budget; !subject_search_continue(&machine_of(b)->subjects.table, &q, &work);
		work = budget) {
		assert_int_equal(work, 0);
		change(b, 200);
		has_changed = true;
	}
	for (uint32_t n = 0; n < NAMES; n++) {
		const bool exists = subjects_find(&machine_of(b)->subjects, slice_of_str(b->names[n])) != NULL;
		if (!f->matches[n] || !has_changed || (exists && b->absent_at[n] < began))
			assert_int_equal(b->seen[n], f->matches[n] && exists);
	}
}

/* A reader, and so a purge, skips the sequences below each candidate. */
static void candidates_compare(struct bed *b, const struct filters *f, uint64_t budget)
{
	for (uint64_t from = 1 + below(b, 2) * below(b, last_seq(b) + 1); from <= last_seq(b);) {
		uint64_t work = budget;
		const uint64_t found = stream_next_candidate(&b->s, f->all, f->count, from, &work);
		assert_true(found == 0 || (found >= from && is_live(b, found)));
		for (; from < (found ? found : last_seq(b) + 1); from++) assert_false(is_match(b, f, from));
		from += 1 + below(b, 2) * below(b, 200); /* the messages that one read examines */
		if (below(b, 4) == 0) change(b, 200);
	}
}

static void count_compare(struct bed *b, const struct filters *f, uint64_t budget)
{
	struct stream_counter counter;
	uint64_t expected = 0;
	b->count_from = below(b, 2) ? 1 : u64_max(1, below(b, last_seq(b) + 1) & ~(uint64_t)(SEQ_BLOCK_SEQS - 1));
	b->count_changes = 0;
	b->counted = f;
	assert_int_equal(stream_count_begin(&b->s, &counter, f->all, f->count, b->count_from), OK);
	b->counter = &counter;
	for (uint64_t work = budget; !stream_count_more(&b->s, &counter, &work); work = budget) change_some(b, 3);
	b->counter = NULL;
	for (uint64_t seq = b->count_from; seq <= last_seq(b); seq++) expected += is_match(b, f, seq);
	assert_int_equal(counter.n + b->count_changes, expected);
	stream_count_end(&counter);
}

static void bed_run(uint64_t seed)
{
	static const uint64_t budgets[] = { 3000, 30000, 1000000, UINT64_MAX };
	static const char *const configs[] = { "{\"name\":\"S\"}", "{\"name\":\"S\",\"max_msgs_per_subject\":1}",
		"{\"name\":\"S\",\"max_msgs_per_subject\":100}" };
	struct bed *b = NEW(struct bed);
	print_message("seed %llu\n", (unsigned long long)seed);
	prng_init(&b->random, seed);
	machine_init(machine_of(b), &(struct stream_config) { 0 }, seed);
	stream_consumers_set(&b->s, &ops, b);
	for (uint32_t n = 0; n < NAMES; n++) name_make(b->names[n], n);
	for (size_t i = 0; i < FILTER_SETS; i++) filters_make(b, &b->sets[i]);
	for (unsigned round = 0; round < 20; round++) {
		const struct slice config = slice_of_str(configs[(seed + round / 14) % COUNT_OF(configs)]);
		if (round % 14 == 0) apply(machine_of(b), (struct record) { .kind = RECORD_CONFIG, .payload = config });
		if (machine_of(b)->seqs.live < 2000) fill(b);
		change(b, 1);
		index_has_every_prefix(&machine_of(b)->subjects.table);
		filters_make(b, &b->sets[below(b, FILTER_SETS)]);
		for (unsigned i = 0; i < 3; i++) {
			const struct filters *f = &b->sets[below(b, FILTER_SETS)];
			search_compare(b, f, budgets[below(b, COUNT_OF(budgets))]);
			candidates_compare(b, f, budgets[below(b, COUNT_OF(budgets))]);
			count_compare(b, f, budgets[below(b, COUNT_OF(budgets))]);
		}
	}
	machine_deinit(machine_of(b));
	mem_free(b);
}

static void index_agrees_with_plain_scan(void **state)
{
	const char *more = getenv("SEEDS");
	(void)state;
	for (uint64_t seed = 1; seed <= (more ? strtoull(more, NULL, 10) : 3); seed++) bed_run(seed);
}

/* ---- cost ---- */

enum { OTHERS = 100 * 1000, WANTED = 10 };

static bool count_one(void *arg, const struct subject_entry *e)
{
	(void)e;
	++*(uint64_t *)arg;
	return true;
}

/* Returns the work of finding the subjects, and of counting and finding their messages. */
static uint64_t prefix_work(struct stream *s, const char *text, uint64_t expected)
{
	const struct slice filter = slice_of_str(text);
	struct stream_counter counter;
	uint64_t work = UINT64_MAX, subject_count = 0, candidate_count = 0;
	struct subject_search q = { &filter, 1, count_one, &subject_count, 0 };
	assert_true(subject_search_continue(&s->machine.subjects.table, &q, &work));
	assert_int_equal(subject_count, expected);
	assert_int_equal(stream_count_begin(s, &counter, &filter, 1, SEQ_BLOCK_SEQS), OK);
	assert_true(stream_count_more(s, &counter, &work));
	assert_int_equal(counter.n, expected);
	stream_count_end(&counter);
	for (uint64_t seq = 0; (seq = stream_next_candidate(s, &filter, 1, seq + 1, &work)) != 0;) candidate_count++;
	assert_int_equal(candidate_count, expected);
	return UINT64_MAX - work;
}

static void work_does_not_depend_on_other_prefixes(void **state)
{
	enum { PLAIN_WORK = 3 * OTHERS * PATTERN_WORK };
	struct stream *s = NEW(struct stream);
	char name[64];
	(void)state;
	machine_init(&s->machine, &(struct stream_config) { 0 }, 1);
	for (unsigned i = 1; i <= OTHERS; i++) {
		(void)snprintf(name, sizeof name, i % (OTHERS / WANTED) ? "a.%u.x.y" : "a.config.%u", i);
		store_subject(&s->machine, name);
	}
	assert_in_range(prefix_work(s, "a.config.>", WANTED), 1, PLAIN_WORK / 100);
	assert_in_range(prefix_work(s, "a.54321.*.y", 1), 1, PLAIN_WORK / 100);
	assert_in_range(prefix_work(s, "a.none.>", 0), 1, PLAIN_WORK / 100);
	assert_in_range(prefix_work(s, "*.54321.*.*", 1), 1, PLAIN_WORK / 100);
	assert_in_range(prefix_work(s, "a.*.50000", 1), 1, PLAIN_WORK / 100);
	assert_in_range(prefix_work(s, "*.config.*", WANTED), 1, PLAIN_WORK / 50);
	machine_deinit(&s->machine);
	mem_free(s);
}

/* Each id is used by 30 subjects in turn, whose prefixes would fill the filters. */
static void removed_prefixes_leave_the_index(void **state)
{
	enum { KEYS = 4096 };
	struct stream *s = NEW(struct stream);
	char name[64];
	(void)state;
	machine_init(&s->machine, &(struct stream_config) { 0 }, 1);
	for (unsigned seq = 1; seq <= 30 * KEYS; seq++) {
		const struct slice old = slice_of(name, (size_t)snprintf(name, sizeof name, "a.%u.x.y", seq - KEYS));
		if (seq > KEYS)
			machine_remove(&s->machine, seq - KEYS, old, stream_msg_bytes(&s->machine.config, old.n, 0, 0));
		(void)snprintf(name, sizeof name, "a.%u.x.y", seq);
		store_subject(&s->machine, name);
	}
	assert_in_range(prefix_work(s, "a.none.>", 0), 1, 10 * 1000);
	machine_deinit(&s->machine);
	mem_free(s);
}

static void message_behind_a_selection_is_found_in_its_last_block(void **state)
{
	const struct slice filter = SLICE("rare.>"), old = SLICE("rare.old");
	struct stream *s = NEW(struct stream);
	struct machine *m = &s->machine;
	uint64_t work = UINT64_MAX;
	char name[64];
	(void)state;
	machine_init(m, &(struct stream_config) { 0 }, 1);
	for (unsigned seq = 1; seq <= 2500; seq++) {
		(void)snprintf(name, sizeof name, "a.%u", seq);
		store_subject(m, seq % 1200 == 1 ? "rare.old" : name);
	}
	machine_remove(
		m, 2401, old, stream_msg_bytes(&m->config, old.n, 0, 0)); /* its bounds still reach the last block */
	assert_int_equal(stream_next_candidate(s, &filter, 1, 2048, &work), 0);
	store_subject(m, "rare.new");
	assert_int_equal(stream_next_candidate(s, &filter, 1, 2048, &work), 2501);
	machine_deinit(m);
	mem_free(s);
}

/* Version 0.1 could store such a subject. */
static void message_behind_a_wrong_last_sequence_is_found(void **state)
{
	const struct slice filter = SLICE("rare.>");
	struct bed *b = NEW(struct bed);
	uint64_t work = UINT64_MAX;
	(void)state;
	machine_init(machine_of(b), &(struct stream_config) { .name = (char[]) { "S" } }, 1);
	store_subject(machine_of(b), "rare.x");
	for (uint32_t n = 0; n < NAMES; n++) {
		name_make(b->names[n], n);
		store_subject(machine_of(b), b->names[n]);
	}
	store_subject(machine_of(b), "rare.x");
	subjects_set_bounds(&machine_of(b)->subjects, subjects_find(&machine_of(b)->subjects, SLICE("rare.x")), 1, 1);
	reload(b);
	assert_int_equal(stream_next_candidate(&b->s, &filter, 1, SEQ_BLOCK_SEQS, &work) >> SEQ_BLOCK_SHIFT,
		last_seq(b) >> SEQ_BLOCK_SHIFT);
	machine_deinit(machine_of(b));
	mem_free(b);
}

/* The same within a block, where a start cannot notice it. */
static void message_behind_a_wrong_last_slot_is_found(void **state)
{
	const struct slice filter = SLICE("rare.x");
	struct bed *b = NEW(struct bed);
	uint64_t work = UINT64_MAX;
	(void)state;
	machine_init(machine_of(b), &(struct stream_config) { .name = (char[]) { "S" } }, 1);
	for (unsigned seq = 1; seq <= 500; seq++) store_subject(machine_of(b), seq % 200 == 100 ? "rare.x" : "other");
	subjects_set_bounds(&machine_of(b)->subjects, subjects_find(&machine_of(b)->subjects, filter), 100, 100);
	reload(b);
	assert_int_equal(stream_next_candidate(&b->s, &filter, 1, 500, &work), 500);
	machine_deinit(machine_of(b));
	mem_free(b);
}

/* Each subject has a message at the start of the stream and one at its end. */
static void work_for_a_rare_subject_does_not_depend_on_the_others(void **state)
{
	const struct slice rare = SLICE("a.77");
	struct stream *s = NEW(struct stream);
	struct machine *m = &s->machine;
	uint64_t work = UINT64_MAX;
	char name[64];
	(void)state;
	machine_init(m, &(struct stream_config) { 0 }, 1);
	for (unsigned seq = 1; seq <= 2 * OTHERS; seq++) {
		(void)snprintf(name, sizeof name, "a.%u", seq % OTHERS);
		store_subject(m, name);
	}
	assert_int_equal(stream_next_candidate(s, &rare, 1, 78, &work), OTHERS + 77);
	assert_in_range(UINT64_MAX - work, 1, OTHERS / 3); /* comparing all ids on the way takes 2 * OTHERS */

	assert_true(stream_last_is_known(s, SLICE_NULL));
	machine_remove(m, OTHERS + 77, rare, stream_msg_bytes(&m->config, rare.n, 0, 0));
	assert_false(stream_last_is_known(s, SLICE_NULL));
	assert_false(stream_last_is_known(s, SLICE("*.77")));
	assert_true(stream_last_is_known(s, SLICE("*.78")));
	machine_deinit(m);
	mem_free(s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(index_agrees_with_plain_scan),
		cmocka_unit_test(work_does_not_depend_on_other_prefixes),
		cmocka_unit_test(removed_prefixes_leave_the_index),
		cmocka_unit_test(message_behind_a_selection_is_found_in_its_last_block),
		cmocka_unit_test(message_behind_a_wrong_last_sequence_is_found),
		cmocka_unit_test(message_behind_a_wrong_last_slot_is_found),
		cmocka_unit_test(work_for_a_rare_subject_does_not_depend_on_the_others),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
