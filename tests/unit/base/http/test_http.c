/* SPDX-License-Identifier: Apache-2.0 */
/* HTTP over virtual time: incomplete requests, silent connections, clients that do not read, and shutdown. */
#include "bed.h"

#include "sim/slow_cpu.h"

enum { CROWD = 1400 };
#define REQUEST "GET /echo/a HTTP/1.1\r\nHost: x\r\n\r\n"

/* Sends `text` once a second and returns the seconds until the connection closes. */
static unsigned seconds_to_the_end(struct bed *b, const char *text)
{
	unsigned seconds = 0;
	for (; !has_ended(b) && seconds < 200; seconds++) {
		if (text) say(b, text);
		sim_run_for(b->sim, SECONDS(1));
	}
	return seconds;
}

/* ---- time ---- */

static void a_silent_connection_is_closed(void **state)
{
	struct bed *b = *state;
	assert_in_range(seconds_to_the_end(b, NULL), 9, 12);
	assert_int_equal(sim_client_received(b->peer).n, 0);
	assert_int_equal(b->site.http.count, 0);
}

static void a_slow_header_times_out(void **state)
{
	struct bed *b = *state;
	say(b, "GET / HTTP/1.1\r\nX: ");
	assert_in_range(seconds_to_the_end(b, "y"), 9, 12);
	assert_int_equal(times_heard(b, "HTTP/1.1 408 Request Timeout\r\n"), 1);
	assert_int_equal(times_heard(b, "Connection: close\r\n"), 1);
}

static void a_slow_body_times_out(void **state)
{
	struct bed *b = *state;
	say(b, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n");
	assert_in_range(seconds_to_the_end(b, "y"), 9, 12);
	assert_int_equal(times_heard(b, "HTTP/1.1 408 "), 1);
}

static void between_requests_there_is_more_time(void **state)
{
	struct bed *b = *state;
	for (int i = 0; i < 3; i++) {
		say(b, REQUEST);
		sim_run_for(b->sim, SECONDS(50));
		assert_false(has_ended(b));
	}
	assert_int_equal(times_heard(b, "HTTP/1.1 200 OK\r\n"), 3);
	assert_in_range(seconds_to_the_end(b, NULL), 9, 12);
	assert_int_equal(times_heard(b, "408"), 0);
}

/* ---- bounds ---- */

static void responses_wait_for_a_slow_reader(void **state)
{
	struct bed *b = *state;
	enum { REQUESTS = 20000 };
	struct buf all = { 0 };
	for (int i = 0; i < REQUESTS; i++) buf_append_str(&all, REQUEST);
	sim_client_read(b->peer, false);
	sim_client_send(b->peer, buf_slice(&all));
	sim_run_for(b->sim, SECONDS(5));
	struct conn *c = CONTAINER_OF(list_first(&b->net.conns), struct conn, link_by_net);
	assert_true(conn_pending_bytes(c) < 128 * 1024);
	assert_true(c->mem_quota.used_bytes < 1024 * 1024);
	assert_true(b->site.http.requests[0] < REQUESTS);
	sim_client_read(b->peer, true);
	sim_run_for(b->sim, SECONDS(30));
	assert_int_equal(times_heard(b, "<GET||>"), REQUESTS);
	buf_deinit(&all);
}

/* A page may visit every client, and one read may contain thousands of requests. */
static void many_requests_share_the_loop(void **state)
{
	struct bed *b = *state;
	for (int i = 0; i < 100; i++) say(b, REQUEST);
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(times_heard(b, "200 OK"), 100);
	assert_in_range(b->pages_of_a_turn_max, 1, 2);
}

static void slow_requests_of_many_connections_take_several_turns(void **state)
{
	struct bed *b = *state;
	struct sim_client *callers[100];
	struct slow_cpu cpu;
	for (size_t i = 0; i < COUNT_OF(callers); i++) callers[i] = caller(b);
	sim_run_for(b->sim, SECONDS(1));

	slow_cpu_begin(&cpu, b->net.io);
	sim_node_pause(b->node, MILLIS(100));
	for (size_t i = 0; i < COUNT_OF(callers); i++) sim_client_send(callers[i], SLICE(REQUEST));
	sim_run_for(b->sim, SECONDS(2));
	slow_cpu_end(&cpu, b->net.io);

	assert_in_range(b->pages_of_a_turn_max, 1, NET_TURN_INPUT_NS / MILLIS(1));
	for (size_t i = 0; i < COUNT_OF(callers); i++) {
		assert_true(slice_has_prefix(sim_client_received(callers[i]), SLICE("HTTP/1.1 200 OK")));
		sim_client_free(callers[i]);
	}
}

static void a_client_that_never_reads_is_closed(void **state)
{
	struct bed *b = *state;
	struct buf all = { 0 };
	for (int i = 0; i < 20000; i++) buf_append_str(&all, REQUEST);
	sim_client_read(b->peer, false);
	sim_client_send(b->peer, buf_slice(&all));
	sim_run_for(b->sim, SECONDS(15));
	assert_int_equal(b->site.http.count, 0);
	buf_deinit(&all);
}

static void a_new_connection_replaces_the_oldest_on_a_full_port(void **state)
{
	struct bed *b = *state;
	struct sim_client *crowd[CROWD];
	for (int i = 0; i < CROWD; i++) crowd[i] = caller(b);
	sim_run_for(b->sim, SECONDS(2));
	assert_int_equal(b->site.http.count, 1280);
	assert_true(has_ended(b));
	reconnect(b);
	say(b, REQUEST);
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(times_heard(b, "200 OK"), 1);
	for (int i = 0; i < CROWD; i++) sim_client_free(crowd[i]);
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(b->site.http.count, 1);
}

/* ---- closing ---- */

static void closing_ends_open_requests(void **state)
{
	struct bed *b = *state;
	say(b, "GET / HTTP/1.1\r\n");
	sim_run_for(b->sim, MILLIS(100));
	http_close(&b->site.http);
	assert_false(http_is_closed(&b->site.http));
	sim_run_for(b->sim, SECONDS(1));
	assert_true(http_is_closed(&b->site.http));
	assert_true(has_ended(b));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_silent_connection_is_closed, setup, teardown),
		cmocka_unit_test_setup_teardown(a_slow_header_times_out, setup, teardown),
		cmocka_unit_test_setup_teardown(a_slow_body_times_out, setup, teardown),
		cmocka_unit_test_setup_teardown(between_requests_there_is_more_time, setup, teardown),
		cmocka_unit_test_setup_teardown(responses_wait_for_a_slow_reader, setup, teardown),
		cmocka_unit_test_setup_teardown(many_requests_share_the_loop, setup, teardown),
		cmocka_unit_test_setup_teardown(slow_requests_of_many_connections_take_several_turns, setup, teardown),
		cmocka_unit_test_setup_teardown(a_client_that_never_reads_is_closed, setup, teardown),
		cmocka_unit_test_setup_teardown(a_new_connection_replaces_the_oldest_on_a_full_port, setup, teardown),
		cmocka_unit_test_setup_teardown(closing_ends_open_requests, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
