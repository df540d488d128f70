/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/slow_links_bed.h"

#include <stdio.h>

#include "check.h"
#include "sim/sim_state.h"

/* ---- nodes ---- */

static void bed_node_print(void *arg, const char *p, size_t n)
{
	struct bed_node *node = arg;
	FILE *trace = sim_seeds(1).trace;
	const double now_s = (double)sim_now_ns(sim_node_sim(node->machine)) / 1e9;
	if (trace) (void)fprintf(trace, "%12.6f n%u %.*s", now_s, sim_node_index(node->machine), (int)n, p);
	buf_append(&node->log, p, n);
}

static void bed_node_stopped(void *arg, int exit_code)
{
	assert_int_equal(exit_code, 0);
	struct bed_node *n = arg;
	n->has_stopped = true;
	sim_node_crash(n->machine, SIM_KILL);
}

static void bed_node_die(void *arg, const char *why)
{
	(void)arg;
	fail_msg("a node has ended: %s", why);
}

static uint64_t bed_node_private_bytes(void *arg, int pid)
{
	(void)pid;
	return ((const struct bed_node *)arg)->resident_bytes;
}

static uint64_t bed_node_heap_bytes(void *arg) { return ((const struct bed_node *)arg)->heap_bytes; }

static enum err bed_node_read_conf(void *arg, const char *path, struct buf *out)
{
	(void)path;
	buf_append_slice(out, buf_slice(&((struct bed_node *)arg)->conf));
	return OK;
}

static enum err bed_node_start(void *arg, struct sim_node *machine, struct io *io, void **software)
{
	struct bed_node *n = arg;
	struct conf conf = { 0 };
	struct conf_source source = { .read_file = bed_node_read_conf, .arg = n };
	(void)machine;
	n->has_stopped = false;
	n->host = (struct node_host) { .pid = 1,
		.program = "sim",
		.memory_bytes = GIB,
		.print = bed_node_print,
		.private_bytes = bed_node_private_bytes,
		.heap_bytes = bed_node_heap_bytes,
		.stopped = bed_node_stopped,
		.die = bed_node_die,
		.state = &state_sim,
		.failpoint = n->bug ? n->bug : "packing_only_on_request", /* or a load would not fill the links */
		.arg = n };
	if (conf_load(&conf, "sim.conf", NULL, &source, &n->report) != OK) fail_msg("%s", buf_str(&n->report.errors));

	*software = n;
	return node_start(&n->node, io, &n->host, NULL, &conf, &n->report);
}

static void bed_node_teardown(void *software)
{
	struct bed_node *n = software;
	if (!n->has_stopped) return; /* a node that has crashed cannot be freed */
	node_deinit(&n->node);
	conf_report_deinit(&n->report);
}

void bed_restart(struct bed *b, unsigned node)
{
	static const struct sim_program program = { bed_node_start, bed_node_teardown };
	sim_node_boot(b->nodes[node].machine, &program, &b->nodes[node]);
}

void bed_boot(struct bed *b, const char *conf_format, ...)
{
	ASSERT(b->node_count < BED_NODES_MAX);
	struct bed_node *n = &b->nodes[b->node_count];
	buf_printf(&n->conf, "server_name: n%u\nlogtime: false\n", b->node_count++);
	va_list ap;
	va_start(ap, conf_format);
	buf_vprintf(&n->conf, conf_format, ap);
	va_end(ap);

	n->bug = b->bug;
	n->machine = sim_node_new(b->sim);
	bed_restart(b, b->node_count - 1);
}

uint64_t bed_counter_sum(const struct bed *b, enum counter counter)
{
	uint64_t sum = 0;
	for (unsigned i = 0; i < b->node_count; i++) sum += b->nodes[i].node.diag.counter[counter];
	return sum;
}

static bool bed_row_has_caught_up(void *arg, const struct catalogue_stream *row)
{
	struct membership **membership = arg;
	if (membership_stream_is_catching_up(*membership, row)) *membership = NULL;
	return *membership != NULL;
}

bool bed_is_ready(struct bed *b, unsigned node)
{
	const struct jetstream *js = &b->nodes[node].node.jetstream;
	struct membership *membership = js->membership;
	if (!membership || membership_problem(membership) || membership_still_lags(membership)) return false;
	catalogue_each(js->catalogue, bed_row_has_caught_up, &membership);
	return membership != NULL;
}

bool bed_has_logged(struct bed *b, const char *text)
{
	for (unsigned i = 0; i < b->node_count; i++)
		if (strstr(buf_str(&b->nodes[i].log), text)) return true;
	return false;
}

void bed_limit_links(struct bed *b, uint64_t bytes_per_s)
{
	for (unsigned i = 0; i < b->node_count; i++) buf_clear(&b->nodes[i].log);
	sim_net(b->sim)->node_bytes_per_s = bytes_per_s;
	sim_net(b->sim)->segment_bytes_max = 8 * KIB;
}

/* ---- clients ---- */

void bed_run_for(struct bed *b, uint64_t ns)
{
	for (const uint64_t end_ns = sim_now_ns(b->sim) + ns; sim_now_ns(b->sim) < end_ns;) {
		sim_run_for(b->sim, MILLIS(20));
		for (unsigned i = 0; i < b->client_count; i++) assert_true(peer_poll(&b->clients[i]));
	}
}

struct peer *bed_connect(struct bed *b, unsigned node)
{
	ASSERT(b->client_count < BED_CLIENTS_MAX);
	struct peer *client = &b->clients[b->client_count];
	peer_init(client, b->sim, b->client_count++, sim_node_host(b->nodes[node].machine));
	peer_connect(client);
	bed_run_for(b, MILLIS(500));
	assert_true(client->is_open);
	return client;
}

static void bed_on_answer(struct peer_call *call, const struct wire_op *op)
{
	struct bed *b = call->a;
	if (op && op->payload.n) buf_append_slice(&b->answer, op->payload);
	b->has_answer = true;
}

struct slice bed_request(struct bed *b, struct peer *client, const char *subject, const char *payload)
{
	buf_clear(&b->answer);
	b->has_answer = false;
	peer_call(client, slice_of_str(subject), SLICE_NULL, slice_of_str(payload), SECONDS(10), bed_on_answer, 0)->a =
		b;
	while (!b->has_answer) bed_run_for(b, 1);
	return buf_slice(&b->answer);
}

void bed_add_stream(struct bed *b, struct peer *client, const char *name)
{
	char create[80], step_down[80], config[80];
	(void)snprintf(create, sizeof create, "$JS.API.STREAM.CREATE.%s", name);
	(void)snprintf(step_down, sizeof step_down, "$JS.API.STREAM.LEADER.STEPDOWN.%s", name);
	(void)snprintf(config, sizeof config, "{\"name\":\"%s\",\"num_replicas\":3}", name);
	for (unsigned tries = 0; tries < 30; tries++) {
		const struct slice leader = json_text(bed_request(b, client, create, config), "leader");
		if (slice_eq(leader, SLICE("n0"))) return;
		if (leader.n) (void)bed_request(b, client, step_down, "{\"placement\":{\"preferred\":\"n0\"}}");
		bed_run_for(b, SECONDS(1));
	}
	fail_msg("n0 does not lead %s: %s", name, buf_str(&b->answer));
}

/* ---- life ---- */

int bed_setup(void **state)
{
	struct bed *b = NEW(struct bed);
	b->sim = sim_new(sim_seeds(1).first);
	sim_net(b->sim)->window_bytes_min = 8 * KIB;
	*state = b;
	return 0;
}

static void bed_nudge(struct io_timer *t) { (void)t; }

void bed_stop(struct bed *b, unsigned node)
{
	struct bed_node *n = &b->nodes[node];
	n->nudge = (struct io_timer) { .fire = bed_nudge };
	node_stop(&n->node, false);
	io_timer_start(sim_node_io(n->machine), &n->nudge, 0); /* one turn of the loop */
}

static bool bed_is_down(void *arg)
{
	const struct bed *b = arg;
	for (unsigned i = 0; i < b->node_count; i++)
		if (sim_node_state(b->nodes[i].machine) != SIM_DOWN) return false;
	return true;
}

int bed_teardown(void **state)
{
	struct bed *b = *state;
	sim_net_heal(b->sim);
	bed_limit_links(b, 0);
	for (unsigned i = 0; i < b->client_count; i++) peer_close(&b->clients[i]);
	for (unsigned i = 0; i < b->node_count; i++)
		if (sim_node_state(b->nodes[i].machine) != SIM_DOWN) bed_stop(b, i);
	assert_true(sim_run_until(b->sim, bed_is_down, b, SECONDS(120)));

	sim_free(b->sim);
	for (struct bed_node *n = b->nodes; n < b->nodes + b->node_count; n++) {
		buf_deinit(&n->conf);
		buf_deinit(&n->log);
	}
	buf_deinit(&b->answer);
	mem_free(b);
	return 0;
}
