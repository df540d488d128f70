/* SPDX-License-Identifier: Apache-2.0 */
/* The pacer on the simulated disk, beside a publisher that appends whenever its last entry is durable. */
#include "check.h"
#include "log_internal.h"
#include "sim/sim.h"
#include "sim/sim_state.h"

enum { GROUPS_MAX = 32, SLOT_BYTES = 2 << 20, PIECE_BYTES = 128 << 10 };

struct bed {
	struct sim *sim;
	struct sim_node *node;
	struct diag diag;
	struct log *log;
	struct io_turn_hook hook;
	struct log_req appended;
	struct log_group *groups[GROUPS_MAX];
	unsigned group_count, next_group;
	struct buf body, lines;
	size_t message_bytes;
	bool is_publishing, is_waiting;
	uint64_t refused_count, dirty_bytes_max;
	enum log_work stalled_work; /* the disk stalls beside it; LOG_WORK_END: never */
	uint64_t sync_ns;
};

static void bed_on_fatal(void *arg, const char *why)
{
	(void)arg;
	fail_msg("%s", why);
}

static void bed_on_line(void *arg, enum diag_level level, const char *line, size_t n)
{
	(void)level;
	buf_printf(&((struct bed *)arg)->lines, "%.*s\n", (int)n, line);
}

static bool owner_is_dead(void *owner, const struct entry_head *e, uint64_t seq_before)
{
	(void)owner, (void)e, (void)seq_before;
	return false;
}
static void owner_capture(void *owner, struct state_batch *batch) { (void)owner, (void)batch; }
static void owner_live(void *owner, const struct log_span *span, struct log_live *out)
{
	(void)owner;
	*out = (struct log_live) { .bytes = span->bytes };
}

static void bed_appended(struct log_req *req)
{
	struct bed *b = CONTAINER_OF(req, struct bed, appended);
	struct log_group *g = b->groups[b->next_group];
	log_applied(g, g->last_index, 1, SLICE_NULL, 0);
	b->next_group = (b->next_group + 1) % b->group_count;
	b->is_waiting = false;
}

static void bed_publish(struct bed *b)
{
	static const uint8_t payload[SLOT_BYTES / 8];
	struct log_group *g = b->groups[b->next_group];
	if (log_admit(b->log, LOG_ADMIT_FREES, b->message_bytes + KIB) != OK) {
		b->refused_count++;
		return;
	}
	struct record r = { .kind = 1, .seq = g->last_index + 1, .payload = slice_of(payload, b->message_bytes) };
	buf_clear(&b->body);
	batch_begin(&b->body);
	batch_add(&b->body, &r);
	batch_end(&b->body, r.seq);
	b->appended = (struct log_req) { .done = bed_appended };
	b->is_waiting = true;
	log_append(g, &b->appended, &(struct log_entry) { ENTRY_COMMAND, 1, buf_slice(&b->body) }, 1);
}

static enum log_work bed_running_work(const struct bed *b)
{
	struct list *node = list_first(&b->log->pacer.running);
	return node ? CONTAINER_OF(node, struct pace, link)->work : LOG_WORK_NONE;
}

static void bed_turn_end(struct io_turn_hook *h)
{
	struct bed *b = CONTAINER_OF(h, struct bed, hook);
	if (b->is_publishing && !b->is_waiting) bed_publish(b);
	log_turn_end(b->log);
	b->dirty_bytes_max = u64_max(b->dirty_bytes_max, sim_disk_dirty_bytes(b->node));
	struct sim_disk *disk = sim_disk(b->node);
	disk->sync_delay_min_ns = disk->sync_delay_max_ns =
		bed_running_work(b) == b->stalled_work ? MILLIS(100) : b->sync_ns;
}

static enum err bed_start(void *arg, struct sim_node *n, struct io *io, void **software)
{
	static const struct log_group_ops ops = {
		.entry_is_dead = owner_is_dead, .capture = owner_capture, .live = owner_live
	};
	struct bed *b = arg;
	const struct log_options options = { .dir = "/store",
		.slot_bytes = SLOT_BYTES,
		.segment_bytes_max = 4 * MIB,
		.entry_bytes_max = SLOT_BYTES / 4,
		.space_low_bytes = 1,
		.space_none_bytes = 1,
		.state = &state_sim,
		.fatal = bed_on_fatal };
	char why[300];
	(void)n;
	assert_int_equal(log_open(io, &b->diag, &options, &b->log, why, sizeof why), OK);
	for (unsigned i = 0; i < b->group_count; i++) {
		assert_int_equal(log_group_create(b->log, i + 1, SLICE("conf"), NULL, &b->groups[i]), OK);
		log_group_attach(b->groups[i], &ops, b);
	}
	b->hook.turn_end = bed_turn_end;
	io_turn_hook_add(io, &b->hook);
	*software = b;
	return OK;
}

static void bed_teardown(void *software) { log_free(((struct bed *)software)->log); }

static void bed_init(struct bed *b, unsigned group_count, size_t message_bytes)
{
	static const struct sim_program program = { bed_start, bed_teardown };
	*b = (struct bed) { .sim = sim_new(1),
		.group_count = group_count,
		.message_bytes = message_bytes,
		.is_publishing = true,
		.stalled_work = LOG_WORK_END,
		.sync_ns = 300 * NS_PER_US };
	diag_init(&b->diag, DIAG_INFO, bed_on_line, b);
	b->node = sim_node_new(b->sim);
	sim_disk(b->node)->stall_ppm = 0;
	sim_node_boot(b->node, &program, b);
}

static void bed_deinit(struct bed *b)
{
	sim_node_crash(b->node, SIM_KILL);
	sim_free(b->sim);
	diag_deinit(&b->diag);
	buf_deinit(&b->body);
	buf_deinit(&b->lines);
}

static void bed_run_checkpoints(struct bed *b, uint64_t count)
{
	uint64_t until = b->diag.counter[COUNTER_log_rounds] + count;
	for (unsigned ms = 0; b->diag.counter[COUNTER_log_rounds] < until; ms++) {
		assert_true(ms < 600000);
		sim_run_for(b->sim, MILLIS(1));
	}
}

static void a_block_meets_one_small_piece_also_with_many_groups(void **state)
{
	(void)state;
	for (unsigned group_count = 1; group_count <= GROUPS_MAX; group_count *= GROUPS_MAX) {
		struct bed b;
		bed_init(&b, group_count, 3 * KIB);
		bed_run_checkpoints(&b, 8);
		const uint64_t *counter = b.diag.counter;
		assert_int_equal(b.refused_count, 0);
		assert_int_equal(counter[COUNTER_log_pieces_hurried], 0);
		assert_in_range(counter[COUNTER_log_pieces_paced], 8 * SLOT_BYTES / PIECE_BYTES / 2,
			counter[COUNTER_log_blocks]);
		/* A piece of the checkpoint, one of zeroes, and the .idx files. */
		assert_true(b.dirty_bytes_max <= PIECE_BYTES * (uint64_t)3 + 4 * KIB * group_count);
		assert_int_equal(counter[COUNTER_log_blocks_slow], 0);
		bed_deinit(&b);
	}
}

static void the_journal_does_not_fill_whatever_the_size_of_its_blocks(void **state)
{
	(void)state;
	for (size_t bytes = 8 * KIB; bytes <= SLOT_BYTES / 32; bytes *= 2) {
		struct bed b;
		bed_init(&b, 1, bytes);
		bed_run_checkpoints(&b, 8);
		assert_int_equal(b.refused_count, 0);
		bed_deinit(&b);
	}
}

static void a_checkpoint_that_falls_behind_is_hurried(void **state)
{
	struct bed b;
	(void)state;
	bed_init(&b, GROUPS_MAX, 64 * KIB); /* a slot has fewer blocks than a paced checkpoint needs */
	bed_run_checkpoints(&b, 12);
	assert_true(b.diag.counter[COUNTER_log_pieces_hurried] > 0);
	assert_int_equal(b.refused_count, 0);
	bed_deinit(&b);
}

/* Returns the size of a piece while a large block is in flight that follows so many slow ones. */
static uint64_t piece_beside_large_block(unsigned slow_count)
{
	struct bed b;
	bed_init(&b, 1, 3 * KIB);
	bed_run_checkpoints(&b, 1);

	if (slow_count) {
		b.sync_ns = MILLIS(100);
		sim_run_for(b.sim, MILLIS(100) * slow_count - MILLIS(50));
	}
	b.message_bytes = SLOT_BYTES / 8;
	while (!b.log->journal.in_flight || b.log->journal.in_flight->bytes < b.message_bytes)
		sim_run_for(b.sim, 50 * NS_PER_US);

	assert_int_equal(b.diag.counter[COUNTER_log_blocks_slow], slow_count);
	uint64_t bytes = pacer_piece_bytes(b.log);
	bed_deinit(&b);
	return bytes;
}

static void the_backlog_of_a_single_stall_does_not_count_as_load(void **state)
{
	(void)state;
	assert_true(piece_beside_large_block(0) > PIECE_BYTES);
	assert_int_equal(piece_beside_large_block(1), PIECE_BYTES);
	assert_true(piece_beside_large_block(2) > PIECE_BYTES);
}

static void a_paused_job_continues_when_the_publisher_stops(void **state)
{
	struct bed b;
	(void)state;
	bed_init(&b, 1, 8 * KIB);
	while (!b.log || b.log->checkpoints.phase != CHECKPOINT_WORK || list_is_empty(&b.log->pacer.paused))
		sim_run_for(b.sim, 50 * NS_PER_US);
	b.is_publishing = false;
	sim_run_for(b.sim, MILLIS(40)); /* before the closing block */
	assert_int_equal(b.diag.counter[COUNTER_log_rounds], 1);
	bed_deinit(&b);
}

static void a_slow_block_is_logged_with_the_job_beside_it(void **state)
{
	static const enum log_work works[] = { LOG_WORK_CHECKPOINT, LOG_WORK_STATE, LOG_WORK_ZEROING };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(works); i++) {
		struct bed b;
		char line[100];
		bed_init(&b, 1, 8 * KIB);
		b.stalled_work = works[i];
		bed_run_checkpoints(&b, 2);
		(void)snprintf(line, sizeof line, "sync 100 ms) while %s ran", log_work_text(works[i]));
		assert_non_null(strstr(buf_str(&b.lines), line));
		assert_int_equal(log_delays(b.log).main_work, works[i]);
		assert_true(b.diag.counter[COUNTER_log_blocks_delayed] > 0);
		bed_deinit(&b);
	}
}

static void turn_run(struct io_task *t) { (void)t; }

static void stalls_of_the_device_are_counted_by_the_minute_and_forgotten(void **state)
{
	struct bed b;
	(void)state;
	struct io_task turn = { .run = turn_run };
	bed_init(&b, 1, 128);
	bed_run_checkpoints(&b, 7); /* the zeroing ends */
	sim_run_for(b.sim, MILLIS(200));
	for (unsigned minute = 1; minute <= 3; minute++) {
		b.is_publishing = true;
		b.sync_ns = SECONDS(1);
		io_defer(sim_node_io(b.node), &turn);
		sim_run_for(b.sim, MILLIS(500));
		b.is_publishing = false;
		b.sync_ns = 300 * NS_PER_US;
		sim_run_for(b.sim, SECONDS(60));
		assert_int_equal(log_delays(b.log).slow_minutes, minute);
	}
	assert_int_equal(log_delays(b.log).main_work, LOG_WORK_NONE);
	assert_non_null(strstr(buf_str(&b.lines), "while no background job ran: the cause is the device"));
	sim_run_for(b.sim, SECONDS(60) * LOG_DELAY_MINUTES);
	assert_int_equal(log_delays(b.log).count, 0);
	bed_deinit(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_block_meets_one_small_piece_also_with_many_groups),
		cmocka_unit_test(the_journal_does_not_fill_whatever_the_size_of_its_blocks),
		cmocka_unit_test(a_checkpoint_that_falls_behind_is_hurried),
		cmocka_unit_test(the_backlog_of_a_single_stall_does_not_count_as_load),
		cmocka_unit_test(a_paused_job_continues_when_the_publisher_stops),
		cmocka_unit_test(a_slow_block_is_logged_with_the_job_beside_it),
		cmocka_unit_test(stalls_of_the_device_are_counted_by_the_minute_and_forgotten),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
