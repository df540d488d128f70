/* SPDX-License-Identifier: Apache-2.0 */
/* Segments with few live messages. These tests write nothing after the setup, so compaction must start by itself. */
#include "checkpoint/checkpoint.h"
#include "log_files.h"

/* Creates one group with so many small segments of about ten entries each. */
static void begin(struct fixture *f, struct owner *o, unsigned segments)
{
	fixture_init(f);
	f->options.segment_bytes_max = 16 * 1024;
	f->options.compact_ms = 5;
	fixture_open(f);
	owner_make(o, f, 1);
	for (unsigned i = 0; i < segments; i++) {
		admit(f, 10 * 1400);
		owner_append_now(o, 10, 1000);
		owner_apply(o);
	}
	checkpoints(f);
}

static uint64_t stored_bytes(const struct owner *o)
{
	struct log_group_info info;
	log_group_info(o->g, &info);
	return info.stored_bytes;
}

static bool has_segment_unlinks(const struct fixture *f)
{
	LIST_EACH (node, &f->log->checkpoints.pending_unlinks)
		if (CONTAINER_OF(node, struct pending_unlink, link)->kind == UNLINK_SEGMENT) return true;
	return false;
}

struct wait {
	struct io_timer timer;
	struct owner *o;
	uint64_t bytes;
	uint32_t segments; /* 0: any number */
	unsigned left;
};

static bool is_small_enough(const struct wait *w)
{
	if (w->segments && w->o->g->segments.count > w->segments) return false;
	return stored_bytes(w->o) <= w->bytes && !has_segment_unlinks(w->o->f);
}

static void wait_more(struct io_timer *t)
{
	struct wait *w = CONTAINER_OF(t, struct wait, timer);
	if (is_small_enough(w) || --w->left == 0)
		io_uv_stop(w->o->f->io);
	else
		io_timer_start(w->o->f->io, t, MILLIS(5));
}

/* Waits until the group uses at most this many bytes and the old files are unlinked. */
static void wait_segments(struct owner *o, uint64_t bytes, uint32_t segments)
{
	struct wait w = { .timer.fire = wait_more, .o = o, .bytes = bytes, .segments = segments, .left = 4000 };
	struct log *l = o->f->log;
	/* A real owner removes messages with a record. This one does not, so on a slow disk the pass after the last
	 * record may have begun before the removal. */
	if (l->checkpoints.compact.number == journal_last_number(l)) {
		l->checkpoints.compact.repeats_pass = true;
		checkpoints_step(l);
	}
	io_timer_start(o->f->io, &w.timer, 0);
	io_uv_run(o->f->io);
	assert_true(is_small_enough(&w));
}

static void wait_stored(struct owner *o, uint64_t bytes) { wait_segments(o, bytes, 0); }

/* Checks that every live message can be read, also after a kill. */
static void check_living(struct fixture *f, struct owner *o, uint64_t last)
{
	const struct owner was = *o;
	for (int i = 0; i < 2; i++) {
		for (uint64_t index = 1; index <= last; index++)
			if (!index_is_dead(&was, index)) assert_int_equal(read_and_check(o, index, index), 1);
		if (i) return;
		fixture_kill(f);
		fixture_open(f);
		owner_attach(o, f, 1);
	}
}

/* S13, S25: dead segments in the middle are dropped too, and the older entries stay readable. */
static void segments_without_life_are_dropped(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct log_group_info info;
	begin(&f, &o, 10);
	assert_true(is_there(&f, FIRST_SEGMENT));
	uint64_t entries = o.g->segments.rows[0].entry_count;
	/* One old message is never removed. The dead segments after it are dropped nevertheless. */
	o.keep_every = entries;
	o.dead_below = entries + 1;
	wait_stored(&o, stored_bytes(&o));
	o.keep_every = 1000;
	o.dead_below = 90;
	wait_stored(&o, 32 * 1024);
	assert_false(is_there(&f, FIRST_SEGMENT));
	log_group_info(o.g, &info);
	assert_in_range(info.contiguous_from, 80, 90);
	check_living(&f, &o, 100);
	fixture_end(&f);
}

/* Every tenth entry is alive, so a segment has one or two live entries. */
static void segments_with_little_life_are_rewritten(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	begin(&f, &o, 10);
	o.keep_every = 10;
	o.dead_below = 90;
	wait_stored(&o, 36 * 1024);
	assert_true(f.diag.counter[COUNTER_log_segments_rewritten] > 0);
	assert_true(o.g->contiguous_from > 70);
	check_living(&f, &o, 100);
	fixture_end(&f);
}

/* A few old messages do not keep one file for each checkpoint. */
static void small_neighbours_become_one(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	begin(&f, &o, 60);
	assert_true(o.g->segments.count > 30);
	o.keep_every = 40;
	o.dead_below = 590;
	wait_segments(&o, 60 * 1024, 12);
	check_living(&f, &o, 600);
	fixture_end(&f);
}

/* A store that was written without compaction becomes smaller after the first start. */
static void a_start_begins_with_it(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	begin(&f, &o, 10);
	fixture_close(&f);
	fixture_open(&f);
	owner_attach(&o, &f, 1);
	o.dead_below = 90;
	wait_stored(&o, 32 * 1024);
	assert_int_equal(read_and_check(&o, 90, 100), 11);
	fixture_end(&f);
}

/* Segments whose messages are half alive are not rewritten. */
static void live_segments_are_not_rewritten(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	begin(&f, &o, 10);
	uint64_t before = stored_bytes(&o), rewritten = f.diag.counter[COUNTER_log_segments_rewritten];
	o.keep_every = 2;
	o.dead_below = 90;
	struct wait w = { .timer.fire = wait_more, .o = &o, .bytes = 0, .left = 30 };
	io_timer_start(f.io, &w.timer, 0);
	io_uv_run(f.io);
	assert_int_equal(stored_bytes(&o), before);
	assert_int_equal(f.diag.counter[COUNTER_log_segments_rewritten], rewritten);
	fixture_end(&f);
}

/* ---- wrong estimates ---- */

struct misjudging_owner {
	struct owner owner; /* first: the log gets its address */
	uint64_t estimate_count, question_count;
};

static void nothing_seems_alive(void *arg, const struct log_span *span, struct log_live *out)
{
	(void)span;
	((struct misjudging_owner *)arg)->estimate_count++;
	*out = (struct log_live) { 0 };
}

static bool counted_is_dead(void *arg, const struct entry_head *e, uint64_t before)
{
	((struct misjudging_owner *)arg)->question_count++;
	return owner_is_dead(arg, e, before);
}

/* Runs at least one pass, and until no rewrite is planned. */
static void pass_run(struct misjudging_owner *o)
{
	struct checkpoints *t = &o->owner.f->log->checkpoints;
	struct nap n = { .timer.fire = nap_end, .f = o->owner.f };
	t->compact.repeats_pass = true;
	checkpoints_step(o->owner.f->log);
	while (t->compact.repeats_pass || t->compact.is_passing || t->rewrite) {
		io_timer_start(n.f->io, &n.timer, MILLIS(1));
		io_uv_run(n.f->io);
		io_timer_stop(n.f->io, &n.timer);
	}
}

static void an_estimate_of_zero_drops_nothing_and_causes_no_endless_reading(void **state)
{
	(void)state;
	struct fixture f;
	struct misjudging_owner o = { 0 };
	struct log_group_ops ops = owner_ops;
	begin(&f, &o.owner, 10);
	ops.live = nothing_seems_alive;
	ops.entry_is_dead = counted_is_dead;
	log_group_detach(o.owner.g);
	log_group_attach(o.owner.g, &ops, &o);
	for (unsigned i = 0; i < 10; i++) pass_run(&o);
	assert_true(o.question_count > 0);
	o.estimate_count = o.question_count = 0;
	for (unsigned i = 0; i < 3; i++) pass_run(&o);
	assert_true(o.estimate_count > 0 && o.question_count == 0);
	checkpoints(&f);
	check_living(&f, &o.owner, 100);
	fixture_end(&f);
}

/* ---- removals after the last append ---- */

/* Runs passes until the log plans no further one. */
static void passes_end(struct fixture *f)
{
	const struct compact *c = &f->log->checkpoints.compact;
	struct nap n = { .timer.fire = nap_end, .f = f };
	do {
		io_timer_start(f->io, &n.timer, MILLIS(1));
		io_uv_run(f->io);
		io_timer_stop(f->io, &n.timer);
	} while (c->is_passing || io_timer_is_armed(&c->rest) || checkpoints_is_busy(f->log) ||
		 c->number != journal_last_number(f->log));
}

/* As wait_stored, but leaves it to the log to start a pass. */
static void wait_unprompted(struct owner *o, uint64_t bytes)
{
	struct wait w = { .timer.fire = wait_more, .o = o, .bytes = bytes, .left = 4000 };
	io_timer_start(o->f->io, &w.timer, 0);
	io_uv_run(o->f->io);
	assert_true(is_small_enough(&w));
}

/* A follower applies an entry when the next heartbeat arrives. */
static void a_removal_that_is_applied_after_the_last_pass_frees_its_segments(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	begin(&f, &o, 10);
	admit(&f, 200);
	owner_append_now(&o, 1, 100);
	passes_end(&f);

	o.dead_below = 90;
	owner_apply(&o);
	wait_unprompted(&o, 32 * 1024);
	fixture_end(&f);
}

/* As when a backup ends that has pinned them. */
static void a_full_disk_frees_segments_that_die_without_an_entry(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	begin(&f, &o, 10);
	f.log->options.space_low_bytes = UINT64_MAX / 2;
	do passes_end(&f);
	while (!f.log->checkpoints.compact.is_space_scarce);

	o.dead_below = 90;
	wait_unprompted(&o, 32 * 1024);
	fixture_end(&f);
}

/* ---- batches ---- */

enum { BATCH = 20 };

/* The third message of each batch is alive. */
static uint64_t third_lives(void *arg, uint64_t from, uint64_t to)
{
	(void)arg;
	uint64_t seq = (from - 1) / BATCH * BATCH + 3;
	if (seq < from) seq += BATCH;
	return seq <= to ? seq : 0;
}

static bool nothing_is_dead(void *arg, const struct entry_head *e, uint64_t before)
{
	(void)arg;
	return third_lives(NULL, before + 1, e->seq_last) == 0;
}

static void a_twentieth_lives(void *arg, const struct log_span *span, struct log_live *out)
{
	(void)arg;
	*out = (struct log_live) { .bytes = span->bytes / BATCH };
}

static void batch_append(struct owner *o, uint64_t index)
{
	struct buf b = { 0 };
	struct waiter w;
	uint8_t payload[100] = { 0 };
	batch_begin(&b);
	for (uint64_t i = 1; i <= BATCH; i++) {
		struct record r = {
			.kind = 1, .seq = (index - 1) * BATCH + i, .payload = slice_of(payload, sizeof payload)
		};
		le64_put(payload, r.seq);
		r.subject = SLICE("s");
		batch_add(&b, &r);
	}
	batch_end(&b, index * BATCH);
	struct log_entry e = { ENTRY_COMMAND, 1, buf_slice(&b) };
	admit(o->f, b.n + 400);
	log_append(o->g, wait_on(&w, o->f), &e, 1);
	run(o->f);
	log_applied(o->g, index, 1, SLICE_NULL, 0);
	buf_deinit(&b);
}

/* Returns the entry with this sequence, found by a read by sequence. */
static void check_batch(struct owner *o, uint64_t seq)
{
	struct read_waiter w = { .req = { .done = read_waiter_done, .bytes_max = 10000 }, .f = o->f };
	struct entry_head h;
	struct batch_head head;
	struct record r;
	struct slice body, in;
	log_read_seq(o->g, seq, &w.req);
	run(o->f);
	assert_int_equal(w.req.result, OK);
	in = buf_slice(&w.req.entries);
	assert_int_equal(entry_next(&in, &h, &body), OK);
	assert_int_equal(h.index, (seq - 1) / BATCH + 1);
	assert_int_equal(h.seq_last, h.index * BATCH);
	assert_int_equal(h.record_count, 1);
	assert_int_equal(batch_open(body, &head, &in), OK);
	assert_int_equal(record_next(&in, &r), OK);
	assert_int_equal(r.seq, seq);
	assert_int_equal(le64_get(r.payload.p), seq);
	buf_deinit(&w.req.entries);
}

/* One of twenty messages in every entry is alive. The others are removed. */
static void dead_records_leave_their_batch(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct log_group_ops ops = owner_ops;
	fixture_init(&f);
	f.options.segment_bytes_max = 16 * 1024;
	f.options.compact_ms = 5;
	fixture_open(&f);
	owner_make(&o, &f, 1);
	for (uint64_t i = 1; i <= 40; i++) batch_append(&o, i);
	checkpoints(&f);
	assert_true(stored_bytes(&o) > 40 * BATCH * 100);
	log_group_detach(o.g);
	ops.entry_is_dead = nothing_is_dead;
	ops.live = a_twentieth_lives;
	ops.live_next = third_lives;
	log_group_attach(o.g, &ops, &o);
	wait_stored(&o, 24 * 1024);
	for (uint64_t i = 1; i < 40; i += 7) check_batch(&o, (i - 1) * BATCH + 3);
	fixture_kill(&f);
	fixture_open(&f);
	o.g = log_group_find(f.log, 1);
	for (uint64_t i = 1; i < 40; i += 7) check_batch(&o, (i - 1) * BATCH + 3);
	fixture_end(&f);
}

/* With the smallest journal, and with the last message at any offset in its slot. */
static void a_small_ring_does_not_keep_dead_segments(void **state)
{
	(void)state;
	for (unsigned more = 0; more < LOG_SLOT_BYTES_MIN / BLOCK_ALIGN; more++) {
		struct fixture f;
		struct owner o;
		fixture_init(&f);
		f.options.slot_bytes = LOG_SLOT_BYTES_MIN;
		f.options.slot_count = LOG_SLOTS_MIN;
		f.options.entry_bytes_max = 0;
		f.options.segment_bytes_max = 16 * 1024;
		f.options.compact_ms = 5;
		fixture_open(&f);
		owner_make(&o, &f, 1);
		for (unsigned i = 0; i < 20 + more; i++) {
			admit(&f, 2000);
			owner_append_now(&o, 1, 1000);
			owner_apply(&o);
		}
		const uint64_t in_journal = o.g->uncheckpointed_bytes;
		assert_true(stored_bytes(&o) > in_journal + 8 * 1024);
		o.dead_below = 1000;
		wait_stored(&o, in_journal + 1024);
		fixture_end(&f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(segments_without_life_are_dropped),
		cmocka_unit_test(segments_with_little_life_are_rewritten),
		cmocka_unit_test(small_neighbours_become_one),
		cmocka_unit_test(a_start_begins_with_it),
		cmocka_unit_test(live_segments_are_not_rewritten),
		cmocka_unit_test(an_estimate_of_zero_drops_nothing_and_causes_no_endless_reading),
		cmocka_unit_test(a_removal_that_is_applied_after_the_last_pass_frees_its_segments),
		cmocka_unit_test(a_full_disk_frees_segments_that_die_without_an_entry),
		cmocka_unit_test(dead_records_leave_their_batch),
		cmocka_unit_test(a_small_ring_does_not_keep_dead_segments),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
