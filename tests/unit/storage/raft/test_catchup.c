/* SPDX-License-Identifier: Apache-2.0 */
/* Catching up: a follower behind the leader's memory gets entries from its log, one behind the log gets a snapshot.
 * The leader's memory does not grow for them. */
#include "fixture.h"

static const struct raft_options small = {
	.quiesce_heartbeats = 1000000, .recent_bytes_max = 4000, .chunk_bytes_max = 1000, .chunk_window = 4
};

static const struct raft_options tiny = {
	.quiesce_heartbeats = 1000000, .recent_bytes_max = 4000, .chunk_bytes_max = 150, .chunk_window = 2
};

struct scene {
	struct fixture f;
	struct replica *leader, *late;
};

/* One follower misses `n` entries. `settle`: checkpoints leave holes in the log where entries were dropped. */
static void open(struct scene *x, const struct raft_options *o, bool checkpoints, unsigned n)
{
	fixture_open_with(&x->f, 3, 3, NULL, o);
	for (unsigned i = 0; checkpoints && i < 3; i++) mem_disk_checkpoint_every(x->f.node[i].disk, 2000);
	x->leader = fixture_elect(&x->f);
	x->late = &x->f.node[(x->leader->index + 1) % 3];
	fixture_fill(&x->f, x->leader, 3);
	fixture_stop(&x->f, x->late->index);
	fixture_fill(&x->f, x->leader, n);
}

static void shut(struct scene *x)
{
	assert_true(fixture_until(&x->f, fixture_all_applied, 20000));
	fixture_fill(&x->f, fixture_leader(&x->f), 3);
	assert_true(fixture_until(&x->f, fixture_all_applied, 2000));
	assert_string_equal(x->f.oracle.violation, "");
	fixture_close(&x->f);
}

static void test_backfill(void **state)
{
	struct scene x;
	(void)state;
	open(&x, &small, false, 300);
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	assert_in_range(x.leader->diag.counter[COUNTER_raft_backfill_chunks], 10, 300);
	assert_int_equal(x.leader->diag.counter[COUNTER_raft_refills], 0);
	shut(&x);
}

/* The link breaks again and again while the follower catches up. */
static void test_backfill_breaks(void **state)
{
	struct scene x;
	(void)state;
	open(&x, &small, false, 300);
	fixture_start(&x.f, x.late->index);
	for (unsigned i = 0; i < 5; i++) {
		fixture_run(&x.f, 150);
		fixture_isolate(&x.f, x.late->index, true);
		fixture_run(&x.f, 300);
		fixture_isolate(&x.f, x.late->index, false);
	}
	shut(&x);
}

enum { SMALL_JOURNAL_CAPACITY_BYTES = 8000 };

static bool expects_appends_within_capacity(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	(void)f, (void)from, (void)to;
	if (frame->kind == FRAME_APPEND) assert_in_range(frame->append.bodies.n, 0, SMALL_JOURNAL_CAPACITY_BYTES);
	return false;
}

static void test_backfill_chunks_fit_into_the_journal_of_the_follower(void **state)
{
	struct scene x;
	struct raft_options o = small;
	(void)state;
	o.chunk_bytes_max = 256 * KIB;
	open(&x, &o, false, 600);
	mem_disk_entry_max(x.late->disk, SMALL_JOURNAL_CAPACITY_BYTES);

	x.f.drop = expects_appends_within_capacity;
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	assert_in_range(x.leader->diag.counter[COUNTER_raft_backfill_chunks], 2, 30);
	assert_int_equal(x.leader->diag.counter[COUNTER_raft_refills], 0);
	shut(&x);
}

/* Two megabytes for a follower that is away: libraft on the leader stays within its budget. */
static void test_memory(void **state)
{
	struct scene x;
	(void)state;
	open(&x, &small, false, 100);
	for (unsigned i = 0; i < 10; i++) {
		fixture_fill(&x.f, x.leader, 100);
		assert_in_range(x.leader->chain.group->lib.bytes, 0, 4 * small.recent_bytes_max);
	}
	fixture_start(&x.f, x.late->index);
	shut(&x);
}

/* The node's limit is below the group's, so entries are freed without a snapshot of libraft's own. */
static void test_followers_catch_up_without_entries_in_memory(void **state)
{
	static const size_t limits[] = { 1, 1000 };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(limits); i++) {
		struct scene x;
		struct raft_options o = small;
		o.recent_bytes_max = 1000000;
		o.node_recent_bytes_max = limits[i];
		open(&x, &o, false, 50);
		assert_in_range(x.leader->chain.group->lib.bytes, 0, limits[i]);

		fixture_start(&x.f, x.late->index);
		fixture_fill(&x.f, x.leader, 50);
		assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
		assert_true(x.leader->diag.counter[COUNTER_raft_backfill_chunks] > 0);
		assert_int_equal(x.leader->diag.counter[COUNTER_raft_refills], 0);
		for (unsigned n = 0; n < 3; n++) assert_in_range(x.f.node[n].chain.group->lib.bytes, 0, limits[i]);

		/* A follower that keeps up needs no backfill. */
		fixture_run(&x.f, 1000);
		const uint64_t backfills = x.leader->diag.counter[COUNTER_raft_backfills];
		fixture_fill(&x.f, x.leader, 100);
		assert_true(fixture_until(&x.f, fixture_all_applied, 2000));
		assert_int_equal(x.leader->diag.counter[COUNTER_raft_backfills], backfills);
		shut(&x);
	}
}

static void test_follower_with_a_slow_disk_buffers_little(void **state)
{
	struct scene x;
	struct raft_options o = small;
	(void)state;
	o.received_bytes_max = o.node_bytes_max = 4000;
	open(&x, &o, false, 0);
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	fixture_run(&x.f, 1000);

	mem_disk_hold(x.late->disk, true);
	fixture_fill(&x.f, x.leader, 300);
	assert_in_range(x.late->groups.received_bytes, o.received_bytes_max, 3 * o.received_bytes_max);
	assert_in_range(x.late->chain.group->lib.bytes, 0, 4 * o.received_bytes_max);

	mem_disk_hold(x.late->disk, false);
	shut(&x);
}

static bool leader_may_trim(struct fixture *f) { return fixture_leader(f)->chain.group->keep_from_index == 0; }

static void test_follower_with_a_hanging_disk_does_not_keep_the_log(void **state)
{
	struct scene x;
	(void)state;
	open(&x, &small, false, 300);
	x.f.delay_ns = MILLIS(20);
	fixture_start(&x.f, x.late->index);
	for (unsigned i = 0; i < 20000 && x.leader->diag.counter[COUNTER_raft_backfill_chunks] < 8; i++)
		fixture_run(&x.f, 1);
	mem_disk_hold(x.late->disk, true);
	fixture_run(&x.f, 1000);
	assert_false(leader_may_trim(&x.f));
	assert_true(fixture_until(&x.f, leader_may_trim, 90000));

	mem_disk_hold(x.late->disk, false);
	shut(&x);
}

static void test_install(void **state)
{
	struct scene x;
	(void)state;
	open(&x, &small, true, 300);
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	assert_int_equal(x.late->diag.counter[COUNTER_raft_installs], 1);
	assert_false(fixture_status(x.late).installing);
	/* It is an ordinary voter afterwards: the other follower may leave. */
	fixture_isolate(&x.f, 3 - x.leader->index - x.late->index, true);
	fixture_fill(&x.f, x.leader, 3);
	fixture_isolate(&x.f, 3 - x.leader->index - x.late->index, false);
	shut(&x);
}

/* ---- large states ---- */

static void open_large(struct scene *x, const struct raft_options *o, unsigned mib)
{
	open(x, o, true, 300);
	x->leader->chain.padding_mib = mib;
	fixture_fill(&x->f, x->leader, 1);
	log_checkpoint_now(x->leader->log, NULL);
	fixture_fill(&x->f, x->leader, 1); /* the simulated log begins a checkpoint after a write */
	fixture_run(&x->f, 100);
	x->leader->chain.padding_mib = 0;

	/* It has read the small state. */
	snapshot_send_stop(follower_find(x->leader->chain.group, replica_id(x->late)));
	x->leader->diag.counter[COUNTER_raft_refills] = 0;
}

static void expect_installed(struct scene *x, unsigned mib)
{
	assert_true(fixture_until(&x->f, fixture_all_applied, 60000));
	assert_int_equal(x->late->diag.counter[COUNTER_raft_installs], 1);
	assert_int_equal(x->late->diag.counter[COUNTER_raft_install_state_bytes] / MIB, mib);
	assert_int_equal(x->late->chain.unload_count, 1);
	fixture_run(&x->f, 100);
	assert_int_equal(x->leader->groups.snapshot_send_count, 0);
}

/* Loses the first copy of every other chunk. */
static bool drops_some_chunks(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	static uint64_t dropped_seq;
	(void)f, (void)from, (void)to;
	if (frame->kind != FRAME_INSTALL_CHUNK || frame->install_chunk.what != FRAME_CHUNK_STATE) return false;
	if (frame->install_chunk.seq <= dropped_seq + 1) return false;
	dropped_seq = frame->install_chunk.seq;
	return true;
}

static void test_large_state_is_sent_from_a_spool_and_resumed(void **state)
{
	struct scene x;
	(void)state;
	open_large(&x, &small, 6);
	x.f.drop = drops_some_chunks;
	fixture_start(&x.f, x.late->index);
	expect_installed(&x, 6);
	assert_int_equal(x.leader->diag.counter[COUNTER_log_spooled_bytes],
		x.late->diag.counter[COUNTER_raft_install_state_bytes]);
	shut(&x);
}

static void test_unreadable_spool_restarts_the_snapshot(void **state)
{
	struct scene x;
	(void)state;
	open_large(&x, &small, 3);
	sim_disk_fail(x.leader->n, SIM_CALL_READ, "spool", 2, 1, ERR_IO);
	fixture_start(&x.f, x.late->index);
	expect_installed(&x, 3);
	assert_int_equal(x.leader->diag.counter[COUNTER_raft_refills], 2);
	shut(&x);
}

static void test_state_is_sent_from_memory_on_a_full_disk(void **state)
{
	struct scene x;
	(void)state;
	open_large(&x, &small, 4);
	sim_disk(x.leader->n)->capacity_bytes = 2 * MIB;
	fixture_start(&x.f, x.late->index);
	expect_installed(&x, 4);
	assert_int_equal(x.leader->diag.counter[COUNTER_log_spooled_bytes], 0);
	shut(&x);
}

static void test_state_that_fits_nowhere_waits_for_disk_space(void **state)
{
	struct scene x;
	struct raft_options o = small;
	(void)state;
	o.received_bytes_max = o.node_bytes_max = 3 * MIB;
	open_large(&x, &o, 4);
	sim_disk(x.leader->n)->capacity_bytes = 2 * MIB;
	fixture_start(&x.f, x.late->index);
	fixture_run(&x.f, 15000);
	assert_int_equal(x.leader->diag.counter[COUNTER_raft_refills], 2);
	assert_false(fixture_status(x.late).installing);

	sim_disk(x.leader->n)->capacity_bytes = GIB;
	expect_installed(&x, 4);
	shut(&x);
}

static bool holds_disk_at_commit(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	(void)from;
	if (frame->kind == FRAME_INSTALL_COMMIT) mem_disk_hold(f->node[to].disk, true);
	return false;
}

/* It gives up a silent replica after 18 s. */
static void test_leader_waits_for_a_commit_in_proportion_to_the_state(void **state)
{
	struct scene x;
	(void)state;
	open_large(&x, &small, 16);
	x.f.drop = holds_disk_at_commit;
	fixture_start(&x.f, x.late->index);
	fixture_run(&x.f, 28000);
	assert_int_equal(x.leader->groups.snapshot_send_count, 1);
	assert_int_equal(x.leader->diag.counter[COUNTER_raft_refills], 1);
	assert_int_equal(x.late->chain.unload_count, 0);

	fixture_run(&x.f, 15000);
	assert_int_equal(x.leader->groups.snapshot_send_count, 0);
	x.f.drop = NULL;
	mem_disk_hold(x.late->disk, false);
	shut(&x);
}

static bool drops_install_answers(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	(void)f;
	(void)from;
	(void)to;
	return frame->kind == FRAME_INSTALL_ANSWER;
}

static bool is_leader_quiesced(struct fixture *f)
{
	return fixture_leader(f) && fixture_status(fixture_leader(f)).is_quiesced;
}

/* A node sends only a few snapshots at a time, so one that nobody needs must not stay. */
static void test_quiesced_group_keeps_no_snapshot(void **state)
{
	struct scene x;
	struct raft_options o = small;
	(void)state;
	o.quiesce_heartbeats = 3;
	open(&x, &o, true, 300);
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	fixture_fill(&x.f, x.leader, 1);
	x.f.drop = drops_install_answers;
	snapshot_send_start(x.leader->chain.group, follower_find(x.leader->chain.group, replica_id(x.late)));
	assert_int_equal(x.leader->groups.snapshot_send_count, 1);
	assert_true(fixture_until(&x.f, is_leader_quiesced, 20000));
	assert_int_equal(x.leader->groups.snapshot_send_count, 0);
	shut(&x);
}

static void test_small_snapshot_does_not_wait_for_large_ones(void **state)
{
	enum { PLACES = 4, SMALL_PLACES = 28 };
	struct scene x;
	(void)state;
	open(&x, &small, true, 300);
	struct raft_groups *groups = &x.leader->groups;
	/* The leader has begun one for the absent follower. */
	assert_int_equal(groups->snapshot_send_count, 1);
	snapshot_send_stop(follower_find(x.leader->chain.group, replica_id(x.late)));
	groups->snapshot_send_count += PLACES; /* as if other groups had them */
	groups->small_snapshot_send_count = SMALL_PLACES;
	fixture_start(&x.f, x.late->index);
	assert_false(fixture_until(&x.f, fixture_all_applied, 5000));

	groups->small_snapshot_send_count--;
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	assert_int_equal(groups->snapshot_send_count, PLACES);
	assert_int_equal(groups->small_snapshot_send_count, SMALL_PLACES - 1);
	groups->snapshot_send_count = groups->small_snapshot_send_count = 0;
	shut(&x);
}

/* A worker loads the new state. Meanwhile the owner has the old one and can be read; then it has the new one at
 * once. */
static struct {
	struct chain before, *owner;
	unsigned loads, takes;
	struct sim *closes; /* not NULL: closes the group before the loop gets the result */
} watched;

static void close_now(void *arg) { group_close(arg, false, NULL); }

static enum err watched_load(struct group_load *l)
{
	watched.before = *watched.owner;
	watched.loads++;
	if (watched.closes) sim_after(watched.closes, 0, close_now, watched.owner->group);
	return chain_ops.load(l);
}

static enum err watched_take(void *owner, struct group_load *l)
{
	assert_memory_equal(&watched.before, owner, sizeof watched.before);
	watched.takes++;
	enum err e = chain_ops.take(owner, l);
	assert_true(watched.owner->index > watched.before.index);
	return e;
}

/* The late follower starts and gets a snapshot; `ops` must outlive it. */
static void open_watched(struct scene *x, struct group_ops *ops)
{
	open(x, &small, true, 300);
	fixture_start(&x->f, x->late->index);
	*ops = chain_ops;
	ops->load = watched_load;
	ops->take = watched_take;
	x->late->chain.group->ops = ops;
	watched.owner = &x->late->chain;
	watched.loads = watched.takes = 0;
}

static void test_install_loads_apart(void **state)
{
	struct scene x;
	struct group_ops ops;
	(void)state;
	open_watched(&x, &ops);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	assert_int_equal(watched.loads, 1);
	assert_int_equal(watched.takes, 1);
	shut(&x);
}

/* The group is closed while a worker loads the state: the result is freed. */
static void test_install_closed_while_loading(void **state)
{
	struct scene x;
	struct group_ops ops;
	(void)state;
	open_watched(&x, &ops);
	watched.closes = x.f.s;
	for (unsigned i = 0; i < 20000 && !watched.loads; i++) fixture_run(&x.f, 1);
	fixture_run(&x.f, 100);
	watched.closes = NULL;
	assert_int_equal(watched.loads, 1);
	assert_int_equal(watched.takes, 0);
	assert_null(raft_group_find(&x.late->groups, 1));
	x.late->chain.group = NULL;
	fixture_stop(&x.f, x.late->index); /* the sanitizer reports leaks */
	fixture_fill(&x.f, x.leader, 3);
	assert_string_equal(x.f.oracle.violation, "");
	fixture_close(&x.f);
}

/* A restart during a snapshot: the received part is void, and it starts again. */
static void test_install_interrupted(void **state)
{
	struct scene x;
	(void)state;
	open(&x, &tiny, true, 300);
	x.f.delay_ns = MILLIS(20);
	fixture_start(&x.f, x.late->index);
	unsigned interrupted = 0;
	for (unsigned i = 0; i < 20000 && interrupted < 2; i++) {
		fixture_run(&x.f, 1);
		if (!fixture_status(x.late).installing) continue;
		fixture_run(&x.f, 30);
		fixture_stop(&x.f, x.late->index);
		fixture_start(&x.f, x.late->index);
		assert_in_range(x.late->chain.index, 0, 4); /* the state from before, up to the known commit index */
		interrupted++;
	}
	assert_int_equal(interrupted, 2);
	shut(&x);
}

/* ---- chunks are not sent again while older copies may arrive ---- */

static struct {
	bool lost;
	unsigned chunks;
	uint64_t install, attempt, lost_attempt, seq;
} watch;

static bool watch_refill(struct fixture *f, const struct frame *fr, unsigned from, unsigned to)
{
	(void)f;
	(void)from;
	(void)to;
	if (fr->kind == FRAME_INSTALL_BEGIN) {
		watch.install = fr->install_begin.snapshot_id;
		watch.attempt = fr->install_begin.attempt;
	}
	if (fr->kind == FRAME_INSTALL_CHUNK) {
		watch.chunks++;
		watch.seq = fr->install_chunk.seq;
	}
	return watch.lost && (fr->kind == FRAME_INSTALL_BEGIN || fr->kind == FRAME_INSTALL_CHUNK);
}

static bool has_chunks(struct fixture *f)
{
	(void)f;
	return watch.chunks >= 3;
}
static bool has_begun_again(struct fixture *f)
{
	(void)f;
	return watch.attempt > watch.lost_attempt;
}

static void answer(struct scene *x, uint64_t seq, uint64_t attempt)
{
	struct frame_out o = { 0 };
	const uint64_t fields[] = { fixture_status(x->leader).term, watch.install, seq, 0, attempt, FRAME_ANSWER_NEXT };
	frame_begin(&o, FRAME_INSTALL_ANSWER, 1, replica_id(x->late), replica_id(x->leader));
	for (size_t i = 0; i < COUNT_OF(fields); i++) frame_u64(&o, fields[i]);
	assert_int_equal(fixture_inject(&x->f, x->leader, replica_id(x->late), &o), OK);
	frame_out_deinit(&o);
	fixture_run(&x->f, 20);
}

static void test_stale_answer(void **state)
{
	struct scene x;
	(void)state;
	memset(&watch, 0, sizeof watch);
	open(&x, &tiny, true, 300);
	x.f.drop = watch_refill;
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, has_chunks, 10000));
	watch.lost = true;
	watch.lost_attempt = watch.attempt;
	assert_true(fixture_until(&x.f, has_begun_again, 10000));
	unsigned before = watch.chunks;
	uint64_t seq = watch.seq;
	answer(&x, seq, 0); /* of a chunk, late */
	assert_int_equal(watch.chunks, before);
	answer(&x, seq, watch.attempt - 1); /* of the previous BEGIN */
	assert_int_equal(watch.chunks, before);
	answer(&x, seq, watch.attempt);
	assert_true(watch.chunks > before);
	watch.lost = false;
	shut(&x);
}

static bool drops_begin(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	(void)f, (void)from, (void)to;
	return frame->kind == FRAME_INSTALL_BEGIN;
}

static bool leader_is_quiesced(struct fixture *f) { return fixture_status(fixture_leader(f)).is_quiesced; }

/* A second snapshot may begin before the follower has acknowledged the end of the first. A node sends only four at a time,
 * and a quiesced group has no ticks to end one. */
static void test_quiescing_ends_a_needless_snapshot(void **state)
{
	struct scene x;
	struct raft_options o = small;
	(void)state;
	o.quiesce_heartbeats = 3;
	open(&x, &o, true, 300);
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	fixture_fill(&x.f, x.leader, 1);
	x.f.drop = drops_begin;
	struct group *g = raft_group_find(&x.leader->groups, 1);
	snapshot_send_start(g, follower_find(g, replica_id(x.late)));
	assert_int_equal(x.leader->groups.snapshot_send_count, 1);
	assert_true(fixture_until(&x.f, leader_is_quiesced, 20000));
	assert_int_equal(x.leader->groups.snapshot_send_count, 0);
	shut(&x);
}

/* ---- applying ---- */

/* Entries are applied in one batch and released from inside: the log is trimmed only after it has the new applied
 * index. */
static void test_trim_while_applying(void **state)
{
	struct scene x;
	struct raft_options o = small;
	(void)state;
	o.chunk_bytes_max = 256 * KIB;
	open(&x, &o, false, 900);
	fixture_start(&x.f, x.late->index);
	shut(&x); /* mem_log asserts it */
}

static bool drop_begin(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	(void)f, (void)from, (void)to;
	return frame->kind == FRAME_INSTALL_BEGIN;
}

/* Entries have brought the follower up to date, and the BEGIN of its snapshot is lost. A node sends only a few snapshots
 * at a time, so one that never ends would keep other groups from being refilled. */
static void test_needless_snapshot_ends_before_quiescing(void **state)
{
	struct scene x;
	struct raft_options quiescing = small;
	(void)state;
	quiescing.quiesce_heartbeats = 2;
	open(&x, &quiescing, true, 300);
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	struct group *g = x.leader->chain.group;
	x.f.drop = drop_begin;
	snapshot_send_start(g, follower_find(g, replica_id(x.late)));
	fixture_fill(&x.f, x.leader, 1);
	fixture_run(&x.f, 100);
	assert_int_equal(x.leader->groups.snapshot_send_count, 1);
	x.f.drop = NULL;
	fixture_run(&x.f, 20000);
	assert_true(g->clock.is_quiesced);
	assert_int_equal(x.leader->groups.snapshot_send_count, 0);
	shut(&x);
}

/* The follower refuses the snapshot because it has every entry, and the leader's log has dropped them all. */
static void test_refused_snapshot_is_not_repeated(void **state)
{
	struct scene x;
	(void)state;
	open(&x, &small, true, 300);
	fixture_start(&x.f, x.late->index);
	assert_true(fixture_until(&x.f, fixture_all_applied, 20000));
	struct group *g = x.leader->chain.group;
	fixture_fill(&x.f, x.leader, 1);
	assert_true(fixture_until(&x.f, fixture_all_applied, 2000));
	group_trim(g, g->last + 1);
	log_checkpoint_now(x.leader->log, NULL);
	log_vote(g->log, g->term, g->vote, NULL); /* the simulated log begins a checkpoint after a write */
	fixture_run(&x.f, 2000);
	struct log_group_info info;
	log_group_info(g->log, &info);
	assert_true(info.first_index > g->last);
	uint64_t before = x.leader->diag.counter[COUNTER_raft_refills];
	snapshot_send_start(g, follower_find(g, replica_id(x.late)));
	fixture_run(&x.f, 2000);
	assert_int_equal(x.leader->diag.counter[COUNTER_raft_refills], before + 1);
	shut(&x);
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_backfill),
		cmocka_unit_test(test_backfill_breaks),
		cmocka_unit_test(test_backfill_chunks_fit_into_the_journal_of_the_follower),
		cmocka_unit_test(test_memory),
		cmocka_unit_test(test_follower_with_a_hanging_disk_does_not_keep_the_log),
		cmocka_unit_test(test_followers_catch_up_without_entries_in_memory),
		cmocka_unit_test(test_follower_with_a_slow_disk_buffers_little),
		cmocka_unit_test(test_install),
		cmocka_unit_test(test_large_state_is_sent_from_a_spool_and_resumed),
		cmocka_unit_test(test_unreadable_spool_restarts_the_snapshot),
		cmocka_unit_test(test_state_is_sent_from_memory_on_a_full_disk),
		cmocka_unit_test(test_state_that_fits_nowhere_waits_for_disk_space),
		cmocka_unit_test(test_leader_waits_for_a_commit_in_proportion_to_the_state),
		cmocka_unit_test(test_quiesced_group_keeps_no_snapshot),
		cmocka_unit_test(test_small_snapshot_does_not_wait_for_large_ones),
		cmocka_unit_test(test_install_loads_apart),
		cmocka_unit_test(test_install_closed_while_loading),
		cmocka_unit_test(test_install_interrupted),
		cmocka_unit_test(test_stale_answer),
		cmocka_unit_test(test_quiescing_ends_a_needless_snapshot),
		cmocka_unit_test(test_trim_while_applying),
		cmocka_unit_test(test_refused_snapshot_is_not_repeated),
		cmocka_unit_test(test_needless_snapshot_ends_before_quiescing),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
