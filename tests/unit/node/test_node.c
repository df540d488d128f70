/* SPDX-License-Identifier: Apache-2.0 */
/* A node over virtual time, without a store: lame duck mode, shutdown, reload, and log destinations. */
#include <stdio.h>
#include <time.h>

#include "check.h"
#include "node_internal.h"
#include "sim/sim.h"

enum { PORT = 4222, PEERS = 24 };

struct bed {
	struct sim *sim;
	struct sim_node *machine;
	struct node_host host;
	struct node node;
	struct conf_report report;
	const char *text; /* the configuration file */
	struct sim_client *peer[PEERS];
	struct buf printed, system;
	bool is_stopped;
	int exit_code;
	unsigned reads;   /* of the configuration */
	unsigned given;   /* calls of malloc_trim */
	int64_t summer_s; /* when local time changes from one to two hours ahead of UTC */
	bool maps_large;
	unsigned files_left;
};

/* ---- functions of the process ---- */

static void host_print(void *arg, const char *p, size_t n) { buf_append(&((struct bed *)arg)->printed, p, n); }

static void host_syslog(void *arg, enum diag_level level, const char *line, size_t n)
{
	struct bed *b = arg;
	buf_printf(&b->system, "%d %.*s\n", (int)level, (int)n, line);
}

static void host_malloc_trim(void *arg) { ((struct bed *)arg)->given++; }

static int32_t host_utc_offset(void *arg, int64_t unix_s)
{
	return unix_s < ((struct bed *)arg)->summer_s ? 3600 : 7200;
}

static void host_malloc_map_large(void *arg, bool is_on) { ((struct bed *)arg)->maps_large = is_on; }
static unsigned host_files_left(void *arg) { return ((struct bed *)arg)->files_left; }

static enum err host_resolve(
	void *arg, const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count)
{
	(void)arg;
	struct io_addr given = { .port = port };
	if (strcmp(host, "localhost") != 0) {
		(void)snprintf(given.host, sizeof given.host, "%s", host);
		out[(*count)++] = given;
		return OK;
	}
	static const char *const found[] = { "::1", "127.0.0.1" };
	for (unsigned i = 0; i < COUNT_OF(found) && *count < max; i++) {
		(void)snprintf(given.host, sizeof given.host, "%s", found[i]);
		out[(*count)++] = given;
	}
	return OK;
}

static void host_stopped(void *arg, int exit_code)
{
	struct bed *b = arg;
	b->is_stopped = true;
	b->exit_code = exit_code;
	sim_node_crash(b->machine, SIM_KILL);
}

static enum err read_text(void *arg, const char *path, struct buf *out)
{
	struct bed *b = arg;
	(void)path;
	b->reads++;
	buf_append_str(out, b->text);
	return OK;
}

/* ---- the program ---- */

static void program_teardown(void *software)
{
	struct bed *b = software;
	if (!b->is_stopped) return;
	node_deinit(&b->node);
	conf_report_deinit(&b->report);
}

static void write_text(struct io *io, const char *path, const char *text)
{
	struct io_file *f;
	struct slice bytes = slice_of_str(text);
	assert_int_equal(io_file_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_TRUNCATE, &f), OK);
	assert_int_equal(io_file_write(f, 0, &bytes, 1), OK);
	assert_int_equal(io_file_sync(f), OK);
	io_file_close(f);
}

/* A container with a limit of 300 MiB, below the directory "machine". */
static void write_container(struct io *io)
{
	static const char *const directories[] = { "machine", "machine/proc", "machine/proc/self", "machine/group" };
	for (size_t i = 0; i < COUNT_OF(directories); i++) assert_int_equal(io_dir_make(io, directories[i]), OK);
	write_text(io, "machine/proc/self/cgroup", "0::/\n");
	write_text(io, "machine/proc/self/mountinfo", "30 23 0:26 / /group rw - cgroup2 cgroup2 rw\n");
	write_text(io, "machine/group/memory.max", "314572800\n");
}

static enum err program_start(void *arg, struct sim_node *m, struct io *io, void **software)
{
	struct bed *b = arg;
	struct conf conf = { 0 };
	struct conf_source source = { .read_file = read_text, .arg = b };
	(void)m;
	*software = b;
	write_text(io, "node.conf", b->text); /* a reload reads it from the disk */
	if (b->host.system_root) write_container(io);
	assert_int_equal(conf_load(&conf, "node.conf", NULL, &source, &b->report), OK);
	assert_int_equal(node_start(&b->node, io, &b->host, NULL, &conf, &b->report), OK);
	return OK;
}

static const struct sim_program program = { program_start, program_teardown };

static bool is_serving(void *arg)
{
	const struct bed *b = arg;
	return sim_node_state(b->machine) == SIM_UP && b->node.state == NODE_SERVING;
}
static bool is_stopped(void *arg) { return ((struct bed *)arg)->is_stopped; }

static void boot(struct bed *b, const char *text)
{
	b->text = text;
	sim_node_boot(b->machine, &program, b);
	assert_true(sim_run_until(b->sim, is_serving, b, SECONDS(5)));
}

static int setup(void **state)
{
	struct bed *b = NEW(struct bed);
	b->sim = sim_new(23);
	b->machine = sim_node_new(b->sim);
	b->summer_s = INT64_MAX;
	b->files_left = 1000;
	b->host = (struct node_host) { .pid = 7,
		.program = "nats-server",
		.memory_bytes = GIB,
		.print = host_print,
		.syslog = host_syslog,
		.utc_offset = host_utc_offset,
		.files_left = host_files_left,
		.resolve = host_resolve,
		.malloc_trim = host_malloc_trim,
		.malloc_map_large = host_malloc_map_large,
		.stopped = host_stopped,
		.arg = b };
	*state = b;
	return 0;
}

static int teardown(void **state)
{
	struct bed *b = *state;
	if (!b->is_stopped) {
		node_stop(&b->node, true);
		assert_true(sim_run_until(b->sim, is_stopped, b, SECONDS(10)));
	}
	for (int i = 0; i < PEERS; i++)
		if (b->peer[i]) sim_client_free(b->peer[i]);
	sim_free(b->sim);
	buf_deinit(&b->printed);
	buf_deinit(&b->system);
	mem_free(b);
	return 0;
}

/* ---- helpers ---- */

static bool buf_holds(const struct buf *b, const char *text)
{
	return b->n && memmem(b->p, b->n, text, strlen(text)) != NULL;
}

static bool has_ended(const struct bed *b, int peer)
{
	enum err e = sim_client_status(b->peer[peer]);
	return e != OK && e != ERR_AGAIN;
}

static unsigned open_count(const struct bed *b)
{
	unsigned count = 0;
	for (int i = 0; i < PEERS; i++) count += b->peer[i] && !has_ended(b, i);
	return count;
}

static bool heard(const struct bed *b, int peer, const char *text)
{
	struct slice got = sim_client_received(b->peer[peer]);
	return got.n && memmem(got.p, got.n, text, strlen(text)) != NULL;
}

static void join(struct bed *b, int count)
{
	for (int i = 0; i < count; i++) {
		b->peer[i] = sim_client_new(b->sim, sim_node_host(b->machine), PORT);
		sim_client_send(b->peer[i], SLICE("CONNECT {\"verbose\":false,\"protocol\":1}\r\nPING\r\n"));
	}
	sim_run_for(b->sim, MILLIS(500));
	for (int i = 0; i < count; i++) assert_true(heard(b, i, "PONG\r\n"));
}

/* ---- lame duck ---- */

static void lame_duck_closes_clients_one_by_one(void **state)
{
	struct bed *b = *state;
	boot(b, "lame_duck_duration: \"30s\"\nlame_duck_grace_period: \"10s\"\n");
	join(b, PEERS);
	uint64_t from = sim_now_ns(b->sim);
	node_lame_duck(&b->node);
	node_lame_duck(&b->node); /* the second call has no effect */
	sim_run_for(b->sim, SECONDS(1));
	assert_true(buf_holds(&b->printed, "Entering lame duck mode, stop accepting new clients"));
	for (int i = 0; i < PEERS; i++) assert_true(heard(b, i, "\"ldm\":true"));
	struct sim_client *late = sim_client_new(b->sim, sim_node_host(b->machine), PORT);
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(sim_client_status(late), ERR_REFUSED);
	sim_client_free(late);
	node_stop(&b->node, false); /* SIGTERM changes nothing */
	sim_run_for(b->sim, SECONDS(7));
	assert_int_equal(open_count(b), PEERS); /* the grace period */
	unsigned before = PEERS;
	while (!b->is_stopped) {
		sim_run_for(b->sim, SECONDS(1));
		unsigned now = open_count(b);
		assert_true(before - now <= 3); /* never many at once: 24 in 20 seconds, at most one second apart */
		before = now;
		assert_true(sim_now_ns(b->sim) - from < SECONDS(32));
	}
	assert_true(sim_now_ns(b->sim) - from > SECONDS(25));
	assert_int_equal(open_count(b), 0);
	assert_int_equal(b->exit_code, 0);
}

static void lame_duck_with_few_clients_ends_early(void **state)
{
	struct bed *b = *state;
	boot(b, "lame_duck_duration: \"10m\"\nlame_duck_grace_period: \"1s\"\n");
	join(b, 3);
	uint64_t from = sim_now_ns(b->sim);
	node_lame_duck(&b->node);
	assert_true(sim_run_until(b->sim, is_stopped, b, SECONDS(20)));
	assert_true(sim_now_ns(b->sim) - from < SECONDS(6));
	assert_int_equal(b->exit_code, 0);
}

static void lame_duck_ends_when_all_clients_have_left(void **state)
{
	struct bed *b = *state;
	boot(b, "lame_duck_duration: \"10m\"\nlame_duck_grace_period: \"5m\"\n");
	join(b, 3);
	node_lame_duck(&b->node);
	sim_run_for(b->sim, SECONDS(1));
	assert_false(b->is_stopped);
	for (int i = 0; i < 3; i++) {
		sim_client_free(b->peer[i]);
		b->peer[i] = NULL;
	}
	assert_true(sim_run_until(b->sim, is_stopped, b, SECONDS(2)));
	assert_int_equal(b->exit_code, 0);
}

/* ---- closing ---- */

static void a_client_that_does_not_read_delays_the_stop_briefly(void **state)
{
	struct bed *b = *state;
	boot(b, "debug: false\n");
	join(b, 2);
	sim_client_send(b->peer[0], SLICE("SUB x 1\r\n"));
	sim_run_for(b->sim, MILLIS(100));
	sim_client_read(b->peer[0], false);
	struct buf much = { 0 };
	buf_printf(&much, "PUB x 1000000\r\n%01000000d\r\n", 0);
	sim_client_send(b->peer[1], buf_slice(&much));
	sim_run_for(b->sim, SECONDS(5));
	uint64_t from = sim_now_ns(b->sim);
	node_stop(&b->node, true);
	assert_true(sim_run_until(b->sim, is_stopped, b, SECONDS(10)));
	assert_in_range(sim_now_ns(b->sim) - from, MILLIS(1900), MILLIS(2200));
	assert_int_equal(b->exit_code, 0);
	buf_deinit(&much);
}

/* ---- lines ---- */

static void lines_go_to_the_system_log(void **state)
{
	struct bed *b = *state;
	boot(b, "syslog: true\n");
	assert_int_equal(b->printed.n, 0);
	assert_true(buf_holds(&b->system, "Server is ready\n"));
	assert_false(buf_holds(&b->system, "[INF]")); /* syslog adds time, pid and level itself */
}

static void an_unwritable_log_file_is_reported_on_standard_error(void **state)
{
	struct bed *b = *state;
	boot(b, "log_file: \"log\"\ndebug: true\n");
	size_t before = b->printed.n;
	sim_disk_fail(b->machine, SIM_CALL_WRITE, "log", 0, 1, ERR_FULL);
	join(b, 1);
	assert_true(b->printed.n > before);
	assert_true(buf_holds(&b->printed, "log file log could not be written"));
}

/* Returns the time of the last log line in seconds since 1970, read as UTC. */
static int64_t line_time_s(struct bed *b)
{
	size_t at = b->printed.n - 1;
	while (at > 0 && b->printed.p[at - 1] != '\n') at--;
	struct tm t = { 0 };
	const char *rest = strptime((const char *)b->printed.p + at, "[7] %Y/%m/%d %H:%M:%S", &t);
	assert_non_null(rest);
	return timegm(&t);
}

static void summer_time_begins_in_a_running_server(void **state)
{
	struct bed *b = *state;
	boot(b, "max_payload: 1000\n");
	int64_t now_s = io_wall_ns(sim_node_io(b->machine)) / (int64_t)NS_PER_S;
	assert_in_range(line_time_s(b) - now_s, 3599, 3600);
	b->summer_s = now_s + 7201; /* not a full hour */
	sim_run_for(b->sim, SECONDS((uint64_t)(b->summer_s - now_s - 5)));
	node_log_reopen(&b->node);
	assert_int_equal(line_time_s(b) - io_wall_ns(sim_node_io(b->machine)) / (int64_t)NS_PER_S, 3600);
	sim_run_for(b->sim, SECONDS(10));
	node_log_reopen(&b->node);
	assert_int_equal(line_time_s(b) - io_wall_ns(sim_node_io(b->machine)) / (int64_t)NS_PER_S, 7200);
}

/* ---- addresses and descriptors ---- */

static void a_name_with_several_addresses_is_its_first_of_ipv4(void **state)
{
	struct bed *b = *state;
	boot(b, "listen: \"localhost:4222\"\nhttp: \"localhost:8222\"\n");
	assert_string_equal(b->node.monitor.client_addr.host, "127.0.0.1");
	assert_string_equal(b->node.monitor.http.addr.host, "127.0.0.1");
}

static void connections_leave_descriptors_to_the_store(void **state)
{
	struct bed *b = *state;
	boot(b, "http: 8222\n");
	join(b, 2);
	b->files_left = 100; /* fewer than reserved */
	for (int i = 2; i < 4; i++)
		b->peer[i] = sim_client_new(b->sim, sim_node_host(b->machine), i == 2 ? PORT : 8222);
	sim_run_for(b->sim, SECONDS(1));
	assert_true(heard(b, 2, "INFO {") && heard(b, 2, "-ERR 'maximum connections exceeded'\r\n"));
	assert_true(has_ended(b, 2) && !has_ended(b, 3));
	assert_true(buf_holds(&b->printed, "Connections are refused: the last 128 file descriptors are reserved"));
	b->files_left = 50; /* too few to send the reason */
	b->peer[4] = sim_client_new(b->sim, sim_node_host(b->machine), PORT);
	sim_run_for(b->sim, SECONDS(1));
	assert_true(has_ended(b, 4) && sim_client_received(b->peer[4]).n == 0);
	assert_int_equal(open_count(b), 3);
	b->files_left = 1000;
	sim_client_free(b->peer[4]);
	b->peer[4] = sim_client_new(b->sim, sim_node_host(b->machine), PORT);
	sim_run_for(b->sim, SECONDS(1));
	assert_true(heard(b, 4, "INFO {") && !has_ended(b, 4));
}

static void probes_are_answered_without_spare_descriptors(void **state)
{
	enum { RESERVED = 16 };
	struct bed *b = *state;
	struct sim_client *idle[RESERVED + 4];
	boot(b, "http: 8222\n");
	b->files_left = 0;
	for (size_t i = 0; i < COUNT_OF(idle); i++) {
		idle[i] = sim_client_new(b->sim, sim_node_host(b->machine), 8222);
		sim_run_for(b->sim, MILLIS(100));
	}
	assert_int_equal(b->node.monitor.http.count, RESERVED);

	b->peer[0] = sim_client_new(b->sim, sim_node_host(b->machine), 8222);
	sim_client_send(b->peer[0], SLICE("GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"));
	sim_run_for(b->sim, SECONDS(1));
	assert_true(heard(b, 0, "HTTP/1.1 200"));
	for (size_t i = 0; i < COUNT_OF(idle); i++) sim_client_free(idle[i]);
}

/* ---- memory ---- */

static void memory_is_trimmed_after_a_busy_period(void **state)
{
	struct bed *b = *state;
	boot(b, "max_payload: 1000\n");
	join(b, 1);
	assert_int_equal(b->given, 0);
	sim_run_for(b->sim, SECONDS(2));
	assert_int_equal(b->given, 1); /* after the start */
	sim_run_for(b->sim, SECONDS(60));
	assert_int_equal(b->given, 1);   /* idle: no new traffic */
	for (int i = 0; i < 4000; i++) { /* four busy seconds */
		sim_client_send(b->peer[0], SLICE("PING\r\n"));
		sim_run_for(b->sim, MILLIS(1));
	}
	assert_int_equal(b->given, 1);
	sim_run_for(b->sim, SECONDS(3));
	assert_int_equal(b->given, 2);
}

static void memory_is_trimmed_after_a_burst_in_few_turns(void **state)
{
	struct bed *b = *state;
	boot(b, "max_payload: 1000\n");
	join(b, 1);
	sim_run_for(b->sim, SECONDS(2));
	diag_add(&b->node.diag, COUNTER_log_block_bytes, 32 * MIB);
	sim_client_send(b->peer[0], SLICE("PING\r\n"));
	sim_run_for(b->sim, SECONDS(3));
	assert_int_equal(b->given, 2);
}

static void large_buffers_are_mapped_during_a_burst(void **state)
{
	static const struct {
		size_t used_mib;
		bool maps_large;
	} steps[] = { { 10, false }, { 20, true }, { 10, true }, { 0, false } };
	struct bed *b = *state;
	boot(b, "memory_budget: 64MB\n");
	join(b, 1);
	for (size_t i = 0; i < COUNT_OF(steps); i++) {
		mem_quota_charge_unchecked(&b->node.memory, steps[i].used_mib * MIB);
		sim_client_send(b->peer[0], SLICE("PING\r\n"));
		sim_run_for(b->sim, MILLIS(100));
		assert_int_equal(b->maps_large, steps[i].maps_large);
		mem_quota_release(&b->node.memory, steps[i].used_mib * MIB);
	}
}

static void the_budget_follows_the_container(void **state)
{
	struct bed *b = *state;
	b->host.system_root = "machine";
	boot(b, "max_payload: 1000\n");
	assert_int_equal(b->node.memory.limit_bytes, 150 * MIB);
	assert_true(buf_holds(&b->printed, "Memory is limited to 300 MiB, of which up to 150 MiB hold messages"));

	assert_int_equal(sim_disk_overwrite(b->machine, "machine/group/memory.max", 0, SLICE("134217728")), OK);
	sim_run_for(b->sim, SECONDS(2));
	struct sim_client *client = sim_client_new(b->sim, sim_node_host(b->machine), 4222); /* any event wakes it */
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(b->node.memory.limit_bytes, 48 * MIB);
	assert_int_equal(b->node.workers.memory.node_bytes, 128 * MIB);
	assert_true(buf_holds(&b->printed, "Memory is limited to 128 MiB"));
	sim_client_free(client);
}

static void a_setting_gives_a_limit_that_cannot_be_read(void **state)
{
	struct bed *b = *state;
	b->host.system_root = "machine";
	boot(b, "memory_limit: 128MB\n");
	assert_int_equal(b->node.memory.limit_bytes, 48 * MIB);
}

static void a_small_container_has_memory_for_the_rest_of_the_process(void **state)
{
	static const struct {
		uint64_t memory_mib, budget_mib;
	} cases[] = { { 24000, 12000 }, { 1024, 512 }, { 300, 150 }, { 128, 48 }, { 72, 8 }, { 32, 8 }, { 0, 0 } };
	struct conf c = { 0 };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(settings_memory_budget(&c, cases[i].memory_mib * MIB), cases[i].budget_mib * MIB);
	c.memory_budget_bytes = 5;
	assert_int_equal(settings_memory_budget(&c, GIB), 5);
}

/* ---- reload ---- */

static void simultaneous_reloads_are_merged(void **state)
{
	struct bed *b = *state;
	boot(b, "max_payload: 1000\n");
	for (int i = 0; i < 5; i++) node_reload(&b->node);
	sim_run_for(b->sim, SECONDS(1));
	unsigned said = 0;
	for (const char *at = buf_str(&b->printed); (at = strstr(at, "Reloaded server configuration")) != NULL; at++)
		said++;
	assert_int_equal(said, 2); /* the current one, and one for all later requests */
}

static void a_reload_under_way_does_not_outlive_the_node(void **state)
{
	struct bed *b = *state;
	boot(b, "max_payload: 1000\n");
	node_reload(&b->node);
	node_stop(&b->node, true);
	assert_true(sim_run_until(b->sim, is_stopped, b, SECONDS(5)));
	assert_false(buf_holds(&b->printed, "Reloaded"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(lame_duck_closes_clients_one_by_one, setup, teardown),
		cmocka_unit_test_setup_teardown(lame_duck_with_few_clients_ends_early, setup, teardown),
		cmocka_unit_test_setup_teardown(lame_duck_ends_when_all_clients_have_left, setup, teardown),
		cmocka_unit_test_setup_teardown(a_client_that_does_not_read_delays_the_stop_briefly, setup, teardown),
		cmocka_unit_test_setup_teardown(lines_go_to_the_system_log, setup, teardown),
		cmocka_unit_test_setup_teardown(an_unwritable_log_file_is_reported_on_standard_error, setup, teardown),
		cmocka_unit_test_setup_teardown(summer_time_begins_in_a_running_server, setup, teardown),
		cmocka_unit_test_setup_teardown(a_name_with_several_addresses_is_its_first_of_ipv4, setup, teardown),
		cmocka_unit_test_setup_teardown(connections_leave_descriptors_to_the_store, setup, teardown),
		cmocka_unit_test_setup_teardown(probes_are_answered_without_spare_descriptors, setup, teardown),
		cmocka_unit_test_setup_teardown(memory_is_trimmed_after_a_busy_period, setup, teardown),
		cmocka_unit_test_setup_teardown(memory_is_trimmed_after_a_burst_in_few_turns, setup, teardown),
		cmocka_unit_test_setup_teardown(large_buffers_are_mapped_during_a_burst, setup, teardown),
		cmocka_unit_test_setup_teardown(the_budget_follows_the_container, setup, teardown),
		cmocka_unit_test_setup_teardown(a_setting_gives_a_limit_that_cannot_be_read, setup, teardown),
		cmocka_unit_test(a_small_container_has_memory_for_the_rest_of_the_process),
		cmocka_unit_test_setup_teardown(simultaneous_reloads_are_merged, setup, teardown),
		cmocka_unit_test_setup_teardown(a_reload_under_way_does_not_outlive_the_node, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
