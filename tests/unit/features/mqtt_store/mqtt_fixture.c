/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes of a site, and its NATS clients. */
#include "mqtt_fixture.h"

#include <stdlib.h>

#include "sim/sim_state.h"

#define STEP_NS MILLIS(1)
#define WAIT_NS SECONDS(60)
enum { NATS_PORT = 4222 };

/* ---- nodes ---- */

static void host_print(void *arg, const char *p, size_t n) { buf_append(&((struct site_node *)arg)->site->log, p, n); }

static void host_stopped(void *arg, int exit_code)
{
	assert_int_equal(exit_code, 0);
	sim_node_crash(((struct site_node *)arg)->machine, SIM_KILL);
}

static void host_die(void *arg, const char *why)
{
	(void)arg;
	fail_msg("a node has ended by itself: %s", why);
}

static enum err node_read_conf(void *arg, const char *path, struct buf *out)
{
	const struct site_node *n = arg;
	const struct site *s = n->site;
	(void)path;
	buf_printf(out,
		"server_name: n%u\njetstream { store_dir: \"data\" }\nmax_payload: 64KB\n"
		"journal { slot_size: 1MB, slot_count: 4 }\nmqtt { port: %d, stream_replicas: %u\n%s }\n%s\n",
		sim_node_index(n->machine), SITE_MQTT_PORT, s->node_count, s->mqtt_settings, s->settings);
	if (s->node_count > 1)
		buf_append_str(out, "healing { balance_leaders: false }\n"
				    "cluster { listen: 6222, authorization { user: c, password: p }, "
				    "routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n");
	return OK;
}

static enum err process_start(void *arg, struct sim_node *machine, struct io *io, void **software)
{
	struct site_node *n = arg;
	struct conf conf = { 0 };
	struct conf_source source = { .read_file = node_read_conf, .arg = n };
	*n = (struct site_node) { .site = n->site, .machine = machine };
	n->host = (struct node_host) { .pid = 1,
		.program = "sim",
		.memory_bytes = GIB,
		.print = host_print,
		.stopped = host_stopped,
		.die = host_die,
		.state = &state_sim,
		.arg = n };
	const enum err e = conf_load(&conf, "sim.conf", NULL, &source, &n->report);
	if (e != OK) fail_msg("%s", buf_str(&n->report.errors));
	*software = n;
	return node_start(&n->node, io, &n->host, NULL, &conf, &n->report);
}

static void process_teardown(void *software)
{
	struct site_node *n = software;
	node_deinit(&n->node);
	conf_report_deinit(&n->report);
}

void site_run(struct site *s, uint64_t ns)
{
	for (const uint64_t end_ns = sim_now_ns(s->sim) + ns; sim_now_ns(s->sim) < end_ns;) {
		sim_run_for(s->sim, STEP_NS);
		LIST_EACH (at, &s->devices) device_poll(CONTAINER_OF(at, struct device, link));
	}
}

static void site_await_mqtt(struct site *s, unsigned node)
{
	const uint64_t end_ns = sim_now_ns(s->sim) + WAIT_NS;
	for (bool is_served = false; !is_served;) {
		struct device *d = device_dial(s, (struct login) { .node = node });
		while (d->client && !d->is_open) site_run(s, STEP_NS);
		is_served = d->is_open;
		device_free(d);
		site_run(s, MILLIS(100));
		if (sim_now_ns(s->sim) > end_ns) fail_msg("MQTT is not served:\n%s", buf_str(&s->log));
	}
}

void site_start(struct site *s)
{
	static const struct sim_program program = { process_start, process_teardown };
	for (unsigned i = 0; i < s->node_count; i++) sim_node_boot(s->nodes[i].machine, &program, &s->nodes[i]);
	for (unsigned i = 0; i < s->node_count; i++) site_await_mqtt(s, i);
}

static void nothing(struct io_timer *t) { (void)t; }

void site_begin_stop(struct site *s, unsigned node)
{
	struct site_node *n = &s->nodes[node];
	if (sim_node_state(n->machine) != SIM_UP || n->node.state >= NODE_STOPPING) return;
	node_stop(&n->node, true);
	n->nudge.fire = nothing;
	io_timer_start(sim_node_io(n->machine), &n->nudge, 0); /* one turn of the loop */
}

void site_stop(struct site *s)
{
	const uint64_t end_ns = sim_now_ns(s->sim) + WAIT_NS;
	for (unsigned i = 0; i < s->node_count; i++) site_begin_stop(s, i);
	for (unsigned i = 0; i < s->node_count; i++)
		while (sim_node_state(s->nodes[i].machine) != SIM_DOWN) {
			site_run(s, STEP_NS);
			assert_true(sim_now_ns(s->sim) < end_ns);
		}
}

struct site *site_new(unsigned node_count, const char *mqtt_settings, const char *settings)
{
	struct site *s = NEW(struct site);
	s->sim = sim_new(sim_seeds(1).first);
	s->node_count = node_count;
	s->mqtt_settings = mqtt_settings;
	s->settings = settings;
	list_init(&s->devices);
	sim_net(s->sim)->spike_ppm = 0;
	for (unsigned i = 0; i < node_count; i++) {
		s->nodes[i].site = s;
		s->nodes[i].machine = sim_node_new(s->sim);
		sim_disk(s->nodes[i].machine)->stall_ppm = 0;
	}
	site_start(s);
	return s;
}

void site_free(struct site *s)
{
	sim_net_heal(s->sim);
	site_stop(s);
	while (!list_is_empty(&s->devices)) device_free(CONTAINER_OF(s->devices.next, struct device, link));
	sim_free(s->sim);
	buf_deinit(&s->log);
	buf_deinit(&s->answer);
	mem_free(s);
}

uint64_t site_counter(const struct site *s, enum counter counter)
{
	uint64_t sum = 0;
	for (unsigned i = 0; i < s->node_count; i++) sum += s->nodes[i].node.diag.counter[counter];
	return sum;
}

/* ---- NATS clients ---- */

/* Returns what the client has received, after waiting for the word for up to five seconds. */
static const char *nats_await(struct site *s, struct sim_client *nats, const char *word)
{
	const uint64_t end_ns = sim_now_ns(s->sim) + SECONDS(5);
	do {
		site_run(s, 10 * STEP_NS);
		buf_clear(&s->answer);
		buf_append_slice(&s->answer, sim_client_received(nats));
	} while (!strstr(buf_str(&s->answer), word) && sim_now_ns(s->sim) < end_ns);
	sim_client_consume(nats, s->answer.n);
	return buf_str(&s->answer);
}

struct sim_client *site_subscribe(struct site *s, unsigned node, const char *subject)
{
	struct sim_client *nats = sim_client_new(s->sim, sim_node_host(s->nodes[node].machine), NATS_PORT);
	struct buf text = { 0 };
	buf_printf(&text, "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\nSUB %s 1\r\nPING\r\n",
		subject);
	sim_client_send(nats, buf_slice(&text));
	buf_deinit(&text);
	assert_non_null(strstr(nats_await(s, nats, "PONG"), "PONG"));
	return nats;
}

const char *site_request(struct site *s, unsigned node, const char *subject, const char *body)
{
	struct sim_client *nats = site_subscribe(s, node, "_INBOX.test");
	struct buf text = { 0 };
	buf_printf(&text, "PUB %s _INBOX.test %zu\r\n%s\r\n", subject, strlen(body), body);
	sim_client_send(nats, buf_slice(&text));
	buf_deinit(&text);
	const char *reply = strstr(nats_await(s, nats, "MSG _INBOX.test"), "MSG _INBOX.test");
	sim_client_free(nats);
	return reply ? reply : "";
}

/* Appends the payloads of the messages in a text of the NATS protocol. */
static void payloads_print(struct buf *to, const char *text)
{
	for (const char *line; (line = strstr(text, "MSG ")) != NULL;) {
		const char *body = strstr(line, "\r\n") + 2;
		if (strncmp(body, "NATS/1.0", strlen("NATS/1.0")) == 0) body = strstr(body, "\r\n\r\n") + 4;
		const size_t bytes = strcspn(body, " \r");
		buf_printf(to, "%.*s ", bytes ? (int)bytes : 1, bytes ? body : "-");
		text = body + bytes;
	}
}

static const char *site_keep_answer(struct site *s, struct buf text /* taken */)
{
	buf_deinit(&s->answer);
	s->answer = text;
	return buf_str(&s->answer);
}

const char *site_received(struct site *s, struct sim_client *nats)
{
	struct buf payloads = { 0 };
	sim_client_send(nats, SLICE("PING\r\n"));
	payloads_print(&payloads, nats_await(s, nats, "PONG"));
	return site_keep_answer(s, payloads);
}

void site_add_stream(struct site *s, const char *more)
{
	struct buf config = { 0 };
	buf_printf(&config, "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"allow_direct\":true%s}", more);
	const char *reply = site_request(s, 0, "$JS.API.STREAM.CREATE.S", buf_str(&config));
	if (!strstr(reply, "\"config\"")) fail_msg("%s", reply);
	buf_deinit(&config);
	site_run(s, SECONDS(1));
}

const char *site_stored(struct site *s)
{
	struct buf payloads = { 0 };
	for (unsigned seq = 1;; seq++) {
		char body[32];
		(void)snprintf(body, sizeof body, "{\"seq\":%u}", seq);
		const char *reply = site_request(s, 0, "$JS.API.DIRECT.GET.S", body);
		if (!strstr(reply, "Nats-Sequence")) return site_keep_answer(s, payloads);
		payloads_print(&payloads, reply);
	}
}

unsigned site_leader(struct site *s, const char *stream)
{
	char subject[64];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.INFO.%s", stream);
	const char *leader = strstr(site_request(s, 0, subject, ""), "\"leader\":\"n");
	assert_non_null(leader);
	return (unsigned)strtoul(leader + strlen("\"leader\":\"n"), NULL, 10);
}

const char *site_retained(struct site *s, const char *filter)
{
	struct device *d = device_join(s, (struct login) { 0 });
	struct buf payloads = { 0 };
	device_subscribe(d, filter, 1);
	site_run(s, MILLIS(100));
	buf_append_slice(&payloads, buf_slice(&d->payloads));
	device_free(d);
	return site_keep_answer(s, payloads);
}
