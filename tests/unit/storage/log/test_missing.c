/* SPDX-License-Identifier: Apache-2.0 */
/* S29: an owner lets the log drop entries, and then has their messages in its index again. */
#include "log_fixture.h"
#include "thebes/log_missing.h"
#include "thebes/log_scrub.h"

enum { ENTRIES = 60, ENTRY_BYTES = 1000 };

struct indexed_owner {
	struct owner owner; /* first: the log gets its address */
	struct log_group_ops ops;
	struct group_seqs dropped;
	uint64_t indexed_from;
};

static bool dropped_is_dead(void *arg, const struct entry_head *e, uint64_t before)
{
	const struct indexed_owner *o = arg;
	(void)before;
	return e->index >= o->dropped.first && e->index <= o->dropped.last;
}

static void all_lives(void *arg, const struct log_span *span, struct log_live *out)
{
	(void)arg;
	*out = (struct log_live) { .bytes = span->bytes };
}

static bool applied_is_indexed(void *arg, uint64_t from, uint64_t to, struct group_seqs *run)
{
	const struct indexed_owner *o = arg;
	*run = (struct group_seqs) { u64_max(from, o->indexed_from), u64_min(to, o->owner.applied) };
	return run->first <= run->last;
}

/* Creates a group whose segments have 16 entries each, and lack those in `dropped`. */
static void begin(struct fixture *f, struct indexed_owner *o, struct group_seqs dropped)
{
	struct waiter w;
	fixture_init(f);
	f->options.segment_bytes_max = 16 * KIB;
	f->is_quiet = true;
	fixture_open(f);
	*o = (struct indexed_owner) { .ops = owner_ops, .dropped = dropped, .indexed_from = 1 };
	o->ops.entry_is_dead = dropped_is_dead;
	o->ops.live = all_lives;
	o->ops.indexed_run = applied_is_indexed;
	owner_make(&o->owner, f, 1);
	log_group_detach(o->owner.g);
	log_group_attach(o->owner.g, &o->ops, o);
	for (unsigned i = 0; i < ENTRIES / 10; i++) {
		wait_admitted(f, LOG_ADMIT_GROWS, 14000);
		owner_append_now(&o->owner, 10, ENTRY_BYTES);
		owner_apply(&o->owner);
	}
	while (o->owner.g->checkpointed_index < ENTRIES) {
		log_checkpoint_now(f->log, wait_on(&w, f));
		run(f);
	}
	log_missing_watch(o->owner.g);
}

static void read_seq(struct indexed_owner *o, uint64_t seq)
{
	struct read_waiter w = { .req = { .done = read_waiter_done, .bytes_max = 10000 }, .f = o->owner.f };
	log_read_seq(o->owner.g, seq, &w.req);
	run(o->owner.f);
	buf_deinit(&w.req.entries);
}

static void probe(struct indexed_owner *o)
{
	for (uint64_t from = 1, seq; (seq = log_missing_next_probe(o->owner.g, &from)) != 0;) read_seq(o, seq);
}

static void nap(struct fixture *f)
{
	struct nap n = { .timer.fire = nap_end, .f = f };
	io_timer_start(f->io, &n.timer, MILLIS(1));
	io_uv_run(f->io);
	io_timer_stop(f->io, &n.timer);
}

static void scrub(struct indexed_owner *o)
{
	struct log *l = o->owner.f->log;
	log_scrub_configure(l, &(struct log_scrub_options) { .repairs = true, .rate_bytes = 1024 * MIB });
	assert_true(log_scrub_start(l));
	while (!log_scrub_status(l).last.ended_wall_ns) nap(o->owner.f);
}

static void send_all(struct indexed_owner *o)
{
	uint64_t seq = 0;
	struct read_waiter w = { .req = { .done = read_waiter_done, .from = 1 }, .f = o->owner.f };
	for (; w.req.from <= ENTRIES; w.req.from = w.req.next) {
		w.req.to = ENTRIES;
		w.req.bytes_max = 5000;
		w.req.holes = true;
		log_read(o->owner.g, &w.req);
		run(o->owner.f);
		(void)log_missing_compare(o->owner.g, &seq, buf_slice(&w.req.entries));
		buf_deinit(&w.req.entries);
	}
}

static void read_twentieth(struct indexed_owner *o) { read_seq(o, 20); }

static void expect_missing(const struct indexed_owner *o, struct group_seqs seqs)
{
	struct log_group_info info;
	const struct group_loss loss = log_missing_loss(o->owner.g);
	log_group_info(o->owner.g, &info);
	assert_true(o->owner.was_doubted && info.has_missing && info.is_only_applied_damaged);
	assert_int_equal(loss.count, seqs.last - seqs.first + 1);
	assert_int_equal(loss.range_count, 1);
	assert_int_equal(loss.ranges[0].first, seqs.first);
	assert_non_null(strstr(log_group_doubt(o->owner.g), "in the index, but in no segment"));
}

static void each_reader_finds_missing_messages(void **state)
{
	static const struct {
		struct group_seqs dropped;
		void (*find)(struct indexed_owner *o);
	} cases[] = {
		{ { 1, 30 }, probe }, { { 1, 30 }, scrub }, { { 1, 30 }, send_all }, /* before the segments */
		{ { 20, 23 }, read_twentieth }, { { 20, 23 }, scrub }, { { 20, 23 }, send_all }, /* inside one */
		{ { 41, ENTRIES }, probe }, { { 41, ENTRIES }, scrub },                          /* behind them */
		{ { 1, ENTRIES }, probe }, { { 1, ENTRIES }, scrub },                            /* without any */
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct fixture f;
		struct indexed_owner o;
		begin(&f, &o, cases[i].dropped);
		cases[i].find(&o);
		expect_missing(&o, cases[i].dropped);
		fixture_end(&f);
	}
}

static void removed_messages_are_not_missing(void **state)
{
	struct fixture f;
	struct indexed_owner o;
	(void)state;
	begin(&f, &o, (struct group_seqs) { 1, 30 });
	o.indexed_from = 31;
	probe(&o);
	read_seq(&o, 20);
	read_seq(&o, ENTRIES + 1);
	send_all(&o);
	scrub(&o);
	assert_false(o.owner.was_doubted);
	assert_int_equal(log_scrub_status(f.log).last.findings, 0);
	fixture_end(&f);
}

static void later_messages_do_not_join_a_gap_at_the_end(void **state)
{
	struct fixture f;
	struct indexed_owner o;
	(void)state;
	begin(&f, &o, (struct group_seqs) { 41, ENTRIES });
	probe(&o);
	owner_append_now(&o.owner, 3, ENTRY_BYTES);
	owner_apply(&o.owner);
	expect_missing(&o, o.dropped);
	fixture_end(&f);
}

static void made_entry_append(struct buf *to, uint64_t index)
{
	struct buf body = { 0 };
	struct entry_head h = {
		.kind = ENTRY_COMMAND, .group = 1, .index = index, .term = 1, .seq_last = index, .record_count = 1
	};
	body_of(&body, 1, index, ENTRY_BYTES);
	entry_head_encode(&h, buf_slice(&body), buf_reserve(to, ENTRY_HEAD_BYTES));
	to->n += ENTRY_HEAD_BYTES;
	buf_append_slice(to, buf_slice(&body));
	buf_deinit(&body);
}

/* Does what a replica does with the entries of another one. Returns the number of segments that it has written. */
static unsigned repair(struct indexed_owner *o, uint64_t from)
{
	struct log_group *g = o->owner.g;
	unsigned count = 0;
	for (; from <= ENTRIES; count++) {
		struct log_span span = log_repair_span(g, from);
		struct buf entries = { 0 };
		for (uint64_t index = span.first; index <= span.last; index++) {
			made_entry_append(&entries, index);
			if (log_repair_can_end_at(g, index, entries.n)) span.last = index;
		}
		assert_true(entries.n < 2 * g->log->options.segment_bytes_max);
		while (!log_repair_can_begin(g)) nap(o->owner.f);
		log_repair_begin(g, &span, &entries);
		while (log_repair_result(g) == ERR_BUSY) nap(o->owner.f);
		assert_int_equal(log_repair_result(g), OK);
		from = span.last + 1;
	}
	log_repaired(g);
	return count;
}

static void a_long_hole_is_repaired_one_segment_at_a_time(void **state)
{
	static const struct group_seqs holes[] = { { 1, 50 }, { 5, ENTRIES }, { 1, ENTRIES } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(holes); i++) {
		struct fixture f;
		struct indexed_owner o;
		begin(&f, &o, holes[i]);
		probe(&o);
		assert_true(repair(&o, o.owner.g->damaged.from) >= 3);
		assert_int_equal(log_missing_loss(o.owner.g).count, 0);
		fixture_kill(&f);
		fixture_open(&f);
		owner_attach(&o.owner, &f, 1);
		assert_int_equal(read_and_check(&o.owner, 1, ENTRIES), ENTRIES);
		fixture_end(&f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_reader_finds_missing_messages),
		cmocka_unit_test(removed_messages_are_not_missing),
		cmocka_unit_test(later_messages_do_not_join_a_gap_at_the_end),
		cmocka_unit_test(a_long_hole_is_repaired_one_segment_at_a_time),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
