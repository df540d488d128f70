/* SPDX-License-Identifier: Apache-2.0 */
/* The supervisor, with a simulated child that does what the first byte of a frame says. */
#include "check.h"
#include "sim/sim.h"
#include "thebes/worker.h"

enum { FRAME_BYTES_MAX = 300 * 1024 };

struct bed {
	struct sim *sim;
	struct sim_node *node;
	struct diag diag;
	struct workers all;
	int64_t count_max;
	struct worker worker, second;
	struct buf events, why, received;
	uint64_t ready_ns;
};

static void child_send(struct sim_child *c, uint8_t type, size_t claimed_bytes, struct slice body)
{
	uint8_t head[WORKER_HEAD_BYTES] = { [4] = type };
	le32_put(head, (uint32_t)claimed_bytes);
	sim_child_write(c, slice_of(head, sizeof head));
	sim_child_write(c, body);
}

static void child_on_start(void *arg, struct sim_child *c, const char *const *argv)
{
	(void)arg;
	assert_string_equal(argv[1], "worker");
	if (strcmp(argv[2], "unfit") == 0) child_send(c, WORKER_FRAME_UNFIT, 7, SLICE("no libx"));
	if (strcmp(argv[2], "good") == 0) child_send(c, WORKER_FRAME_READY, 0, SLICE_NULL);
}

static void child_on_input(void *arg, struct sim_child *c, struct buf *input)
{
	(void)arg;
	while (input->n >= WORKER_HEAD_BYTES && input->n - WORKER_HEAD_BYTES >= le32_get(input->p)) {
		struct slice body = slice_of(input->p + WORKER_HEAD_BYTES, le32_get(input->p));
		switch (body.p[0]) {
		case 'e': child_send(c, WORKER_FRAME_FIRST, body.n, body); break;
		case 'l': child_send(c, WORKER_FRAME_FIRST, FRAME_BYTES_MAX + 1, SLICE_NULL); break;
		case 'r': child_send(c, WORKER_FRAME_READY, 0, SLICE_NULL); break;
		case 'c': sim_child_exit(c, (struct io_exit) { .signal = SIGSEGV }); break;
		case 'k': sim_child_exit(c, (struct io_exit) { .signal = SIGKILL }); break;
		default: break;
		}
		buf_consume(input, WORKER_HEAD_BYTES + body.n);
	}
}

static struct bed *bed_of(const struct worker *w) { return CONTAINER_OF(w->all, struct bed, all); }

static void on_ready(struct worker *w)
{
	buf_append_byte(&bed_of(w)->events, 'R');
	bed_of(w)->ready_ns = sim_now_ns(bed_of(w)->sim);
}

static void on_frame(struct worker *w, uint8_t type, struct slice body)
{
	assert_int_equal(type, WORKER_FRAME_FIRST);
	buf_append_byte(&bed_of(w)->events, 'f');
	buf_append_slice(&bed_of(w)->received, body);
}

static void on_end(struct worker *w, enum worker_end how, const char *why)
{
	assert_int_equal(w->phase, WORKER_STOPPED);
	buf_append_byte(&bed_of(w)->events, (uint8_t) "UCKTDL"[how]);
	buf_clear(&bed_of(w)->why);
	buf_append_str(&bed_of(w)->why, why);
}

static const struct worker_ops ops = { .on_ready = on_ready, .on_frame = on_frame, .on_end = on_end };

static int bed_open(void **state)
{
	struct bed *b = *state = NEW(struct bed);
	b->sim = sim_new(7);
	b->node = sim_node_new(b->sim);
	sim_node_boot(b->node, NULL, NULL);
	sim_children_play(b->sim, (struct sim_child_program) { child_on_start, child_on_input, NULL });
	diag_init(&b->diag, DIAG_FATAL, NULL, NULL);
	b->count_max = 1;
	workers_init(&b->all, sim_node_io(b->node), &b->diag, &b->count_max);
	b->worker = b->second = (struct worker) { .ops = &ops, .all = &b->all, .frame_bytes_max = FRAME_BYTES_MAX };
	return 0;
}

static int bed_close(void **state)
{
	struct bed *b = *state;
	worker_stop(&b->worker);
	worker_stop(&b->second);
	sim_run_for(b->sim, SECONDS(1));
	assert_true(workers_are_closed(&b->all));
	workers_deinit(&b->all);
	sim_free(b->sim);
	diag_deinit(&b->diag);
	buf_deinit(&b->events);
	buf_deinit(&b->why);
	buf_deinit(&b->received);
	mem_free(b);
	return 0;
}

static void expect(struct bed *b, const char *events)
{
	sim_run_for(b->sim, SECONDS(10));
	CHECK_BUF(&b->events, events);
}

static void start(struct bed *b)
{
	worker_start(&b->worker, "good", NULL, 0);
	expect(b, "R");
}

static void tell(struct bed *b, const char *text) { worker_send(&b->worker, WORKER_FRAME_FIRST, slice_of_str(text)); }

static void frames_of_any_size_arrive_in_order(void **state)
{
	struct bed *b = *state;
	struct buf sent = { 0 };
	start(b);
	for (size_t bytes = 3; bytes <= FRAME_BYTES_MAX; bytes *= 10) {
		memset(buf_reserve(&sent, bytes), 'e', bytes);
		sent.p[sent.n + bytes - 1] = (uint8_t)bytes;
		worker_send(&b->worker, WORKER_FRAME_FIRST, slice_of(sent.p + sent.n, bytes));
		sent.n += bytes;
	}
	assert_true(worker_unsent_bytes(&b->worker) > 0);
	expect(b, "ffffff");
	assert_true(slice_eq(buf_slice(&sent), buf_slice(&b->received)));
	assert_int_equal(worker_unsent_bytes(&b->worker), 0);
	buf_deinit(&sent);
}

static void each_end_has_its_kind_and_reason(void **state)
{
	static const char *const cases[][3] = { { "crash", "C", "the process crashed with signal 11" },
		{ "kill", "K", "the process was killed" },
		{ "large", "C", "the process sent a frame of 307201 bytes; the limit is 307200" },
		{ "ready", "C", "the process sent a frame of the unexpected type 1" },
		{ "hang", "T", "the process did not answer in time" } };
	struct bed *b = *state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		start(b);
		tell(b, cases[i][0]);
		(void)worker_set_deadline(&b->worker, SECONDS(1));
		expect(b, cases[i][1]);
		CHECK_BUF(&b->why, cases[i][2]);
		assert_int_equal(b->all.count, 0);
	}
}

static void a_child_that_does_not_start_is_unfit(void **state)
{
	struct bed *b = *state;
	worker_start(&b->worker, "unfit", NULL, 0);
	expect(b, "U");
	CHECK_BUF(&b->why, "no libx");
	worker_start(&b->worker, "silent", NULL, 0);
	sim_run_for(b->sim, SECONDS(30));
	expect(b, "U");
	CHECK_BUF(&b->why, "the process did not start in time");
}

static void restarts_back_off_until_there_is_progress(void **state)
{
	static const uint64_t delays_ms[] = { 0, 0, 50, 100, 200, 400, 800, 1600, 3200, 5000, 5000, 0 };
	struct bed *b = *state;
	sim_net(b->sim)->spike_ppm = 0;
	for (size_t i = 0; i < COUNT_OF(delays_ms); i++) {
		uint64_t before_ns = sim_now_ns(b->sim);
		if (i == COUNT_OF(delays_ms) - 1) worker_note_progress(&b->worker);
		start(b);
		assert_in_range((b->ready_ns - before_ns) / NS_PER_MS, delays_ms[i], delays_ms[i] + 5);
		tell(b, "crash");
		expect(b, "C");
	}
}

static void the_number_of_processes_is_bounded(void **state)
{
	struct bed *b = *state;
	start(b);
	worker_start(&b->second, "good", NULL, 0);
	expect(b, "U");
	CHECK_BUF(&b->why, "all 1 workers of the node are in use: raise max_workers");
	worker_stop(&b->worker);
	worker_start(&b->second, "good", NULL, 0);
	expect(b, "R");
}

static void an_account_takes_its_share_from_one_that_has_more(void **state)
{
	struct bed *b = *state;
	struct worker other = {
		.ops = &ops, .all = &b->all, .account = SLICE("B"), .frame_bytes_max = FRAME_BYTES_MAX
	};
	b->count_max = 2;
	start(b);
	worker_start(&b->second, "good", NULL, 0);
	expect(b, "R");
	worker_start(&other, "good", NULL, 0);
	expect(b, "DR");
	assert_int_equal(b->second.phase, WORKER_STOPPED);
	other.is_idle = true;
	worker_start(&b->second, "good", NULL, 0);
	expect(b, "U");
	worker_stop(&b->worker);
	b->count_max = 1;
	worker_start(&b->second, "good", NULL, 0);
	expect(b, "DR");
	assert_int_equal(other.phase, WORKER_STOPPED);
}

static uint64_t measured_mib[3]; /* of the server and the two workers */
static int second_pid;

static uint64_t measure(void *arg, int pid)
{
	(void)arg;
	return measured_mib[pid == 0 ? 0 : pid == second_pid ? 2 : 1] * MIB;
}

static void memory_beyond_the_workers_part_ends_one(void **state)
{
	static const struct {
		uint64_t mib[3];
		bool is_first_idle;
		const char *second_account, *events;
		bool has_first, has_second;
	} cases[] = {
		{ { 50, 100, 92 }, false, "", "", true, true },
		{ { 50, 190, 5 }, false, "", "L", false, true },
		{ { 50, 120, 80 }, false, "", "D", true, false },  /* the older one goes on */
		{ { 50, 100, 99 }, false, "B", "D", false, true }, /* the account that uses most */
		{ { 50, 10, 190 }, true, "", "D", false, true },
		{ { 400, 45, 40 }, false, "", "D", true, false }, /* the server has more than its part */
		{ { 500, 45, 40 }, false, "", "DD", false, false },
	};
	struct bed *b = *state;
	b->count_max = 2;
	b->all.memory =
		(struct workers_memory) { .measure = measure, .node_bytes = 512 * MIB, .allowed_bytes = 192 * MIB };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		memset(measured_mib, 0, sizeof measured_mib);
		b->second.account = slice_of_str(cases[i].second_account);
		start(b);
		worker_start(&b->second, "good", NULL, 0);
		expect(b, "R");
		second_pid = b->second.pid;
		b->worker.is_idle = cases[i].is_first_idle;
		memcpy(measured_mib, cases[i].mib, sizeof measured_mib);
		expect(b, cases[i].events);
		assert_int_equal(b->worker.phase == WORKER_RUNNING, cases[i].has_first);
		assert_int_equal(b->second.phase == WORKER_RUNNING, cases[i].has_second);
		worker_stop(&b->worker);
		worker_stop(&b->second);
	}
}

static void held_frames_come_before_the_end(void **state)
{
	struct bed *b = *state;
	start(b);
	worker_hold(&b->worker, true);
	tell(b, "e1");
	tell(b, "e2");
	expect(b, "");
	tell(b, "crash");
	expect(b, "");
	worker_hold(&b->worker, false);
	expect(b, "ffC");
}

static void a_log_keeps_the_latest_lines(void **state)
{
	struct worker_log log = { 0 };
	(void)state;
	assert_null(worker_log_at(&log, 0));
	for (int i = 0; i < WORKER_LOG_LINES_MAX; i++) worker_log_add(&log, i, SLICE("old"));
	worker_log_add(&log, 1000, SLICE("a\033b\n\nlast\n"));
	assert_int_equal(worker_log_at(&log, 0)->wall_ns, 2);
	assert_string_equal(worker_log_at(&log, WORKER_LOG_LINES_MAX - 2)->text, "a\\x1bb");
	assert_string_equal(worker_log_at(&log, WORKER_LOG_LINES_MAX - 1)->text, "last");
	assert_null(worker_log_at(&log, WORKER_LOG_LINES_MAX));
	worker_log_deinit(&log);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(frames_of_any_size_arrive_in_order, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(each_end_has_its_kind_and_reason, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(a_child_that_does_not_start_is_unfit, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(restarts_back_off_until_there_is_progress, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(the_number_of_processes_is_bounded, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(an_account_takes_its_share_from_one_that_has_more, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(memory_beyond_the_workers_part_ends_one, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(held_frames_come_before_the_end, bed_open, bed_close),
		cmocka_unit_test(a_log_keeps_the_latest_lines),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
