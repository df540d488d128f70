/* SPDX-License-Identifier: Apache-2.0 */
/* session_fixture — simulated clients of the client module, over virtual time. */
#ifndef THEBES_TESTS_SESSION_FIXTURE_H
#define THEBES_TESTS_SESSION_FIXTURE_H

#include "check.h"
#include "sim/sim.h"
#include "thebes/client.h"

enum { PORT = 4222, PEERS = 4 };

struct bed {
	struct sim *sim;
	struct sim_node *node;
	struct io *io;
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct auth auth;
	struct clients clients;
	struct client_options options;
	struct listener listener;
	struct io_turn_hook hook;
	uint64_t work_sum, work_most; /* of the turns */
	struct sim_client *peer[PEERS];
	struct buf log;
};

static inline void bed_on_accept(struct listener *l, struct io_stream *s)
{
	clients_accept(&CONTAINER_OF(l, struct bed, listener)->clients, s);
}

static inline void bed_turn_end(struct io_turn_hook *h)
{
	struct bed *b = CONTAINER_OF(h, struct bed, hook);
	b->work_sum += b->net.work;
	b->work_most = u64_max(b->work_most, b->net.work);
	net_turn_end(&b->net);
}

static inline void bed_log(void *arg, enum diag_level level, const char *line, size_t n)
{
	struct bed *b = arg;
	(void)level;
	buf_append(&b->log, line, n);
	buf_append_byte(&b->log, '\n');
}

static const struct client_options usual_options = {
	.max_connections = 100,
	.max_control_line_bytes = 4096,
	.max_payload_bytes = 1024 * 1024,
	.max_pending_bytes = 64 * 1024 * 1024,
	.ping_interval_ns = SECONDS(120),
	.ping_max = 2,
	.auth_timeout_ns = SECONDS(2),
	.max_closed = 3,
};

static inline int setup(void **state)
{
	struct bed *b = NEW(struct bed);
	b->sim = sim_new(11);
	b->node = sim_node_new(b->sim);
	sim_node_boot(b->node, NULL, NULL);
	b->io = sim_node_io(b->node);
	b->options = usual_options;
	diag_init(&b->diag, DIAG_DEBUG, bed_log, b);
	mem_quota_init(&b->memory, NULL, 0);
	net_init(&b->net, b->io, &b->diag, SECONDS(10));
	auth_init(&b->auth, b->io, 1);
	auth_set_memory(&b->auth, &b->memory);
	struct wire_info info = {
		.server_id = SLICE("S"), .server_name = SLICE("S"), .version = SLICE("2.9.0"), .proto = 1
	};
	clients_init(&b->clients, &b->net, &b->auth, &b->options, &info, &b->memory);
	b->hook.turn_end = bed_turn_end;
	io_turn_hook_add(b->io, &b->hook);
	b->listener = (struct listener) { .on_accept = bed_on_accept, .what = "client" };
	assert_int_equal(listener_open(&b->listener, &b->net, "0.0.0.0", PORT), OK);
	*state = b;
	return 0;
}

static inline int teardown(void **state)
{
	struct bed *b = *state;
	clients_close_all(&b->clients, CLOSE_SERVER_SHUTDOWN);
	listener_close(&b->listener);
	sim_run_for(b->sim, SECONDS(1));
	net_abort_flushing(&b->net);
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(b->clients.count, 0);
	for (int i = 0; i < PEERS; i++)
		if (b->peer[i]) sim_client_free(b->peer[i]);
	clients_deinit(&b->clients);
	mem_quota_deinit(&b->memory);
	io_turn_hook_remove(b->io, &b->hook);
	net_deinit(&b->net);
	auth_deinit(&b->auth);
	diag_deinit(&b->diag);
	buf_deinit(&b->log);
	sim_free(b->sim);
	mem_free(b);
	return 0;
}

/* ---- helpers ---- */

/* Called outside of a turn, so it ends the turn itself. */
static inline void options_set(struct bed *b)
{
	clients_reload(&b->clients, &b->options, false);
	net_turn_end(&b->net);
}

static inline void users_set(struct bed *b, const char *password)
{
	struct auth_user_conf users[] = { { .user = SLICE("a"), .password = slice_of_str(password) } };
	struct auth_conf conf = { .users = users, .user_count = 1 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &conf, &why), OK);
	buf_deinit(&why);
	clients_reload(&b->clients, &b->options, true);
	net_turn_end(&b->net);
}

static inline void say(struct bed *b, int peer, const char *text)
{
	sim_client_send(b->peer[peer], slice_of_str(text));
}

struct wanted {
	struct bed *b;
	int peer;
	struct slice text;
};

static inline bool has_text(void *arg)
{
	const struct wanted *w = arg;
	struct slice got = sim_client_received(w->b->peer[w->peer]);
	return w->text.n <= got.n && memmem(got.p, got.n, w->text.p, w->text.n) != NULL;
}

/* Runs until the text was received, and drops everything up to its end. */
static inline void hear_within(struct bed *b, int peer, const char *text, uint64_t limit_ns)
{
	struct wanted w = { b, peer, slice_of_str(text) };
	if (!sim_run_until(b->sim, has_text, &w, limit_ns))
		fail_msg("wanted \"%s\", got \"%.*s\"", text, SLICE_FMT(sim_client_received(b->peer[peer])));
	struct slice got = sim_client_received(b->peer[peer]);
	const uint8_t *at = memmem(got.p, got.n, w.text.p, w.text.n);
	sim_client_consume(b->peer[peer], (size_t)(at - got.p) + w.text.n);
}

static inline void hear(struct bed *b, int peer, const char *text) { hear_within(b, peer, text, SECONDS(1)); }

static inline bool has_ended(void *arg)
{
	const struct wanted *w = arg;
	enum err e = sim_client_status(w->b->peer[w->peer]);
	return e != OK && e != ERR_AGAIN;
}

static inline void hear_the_end(struct bed *b, int peer)
{
	struct wanted w = { b, peer, SLICE_NULL };
	assert_true(sim_run_until(b->sim, has_ended, &w, SECONDS(30)));
}

static inline void join(struct bed *b, int peer)
{
	b->peer[peer] = sim_client_new(b->sim, sim_node_host(b->node), PORT);
	hear(b, peer, "INFO {");
	hear(b, peer, "} \r\n");
}

static inline struct client *join_as(struct bed *b, int peer, const char *connect)
{
	join(b, peer);
	say(b, peer, connect);
	say(b, peer, "\r\nPING\r\n");
	hear(b, peer, "PONG\r\n");
	return clients_find(&b->clients, b->clients.id_last);
}

static inline struct client *join_quietly(struct bed *b, int peer)
{
	return join_as(b, peer, "CONNECT {\"verbose\":false,\"pedantic\":false}");
}

static inline enum close_reason last_reason(struct bed *b)
{
	struct list *link = list_first(&b->clients.closed);
	assert_non_null(link);
	return CONTAINER_OF(link, struct client_closed, link)->facts.reason;
}

static inline void publish_bytes(struct bed *b, int peer, unsigned count, size_t bytes)
{
	struct buf text = { 0 };
	for (unsigned i = 0; i < count; i++) {
		buf_printf(&text, "PUB foo %zu\r\n", bytes);
		memset(buf_reserve(&text, bytes), 'x', bytes);
		text.n += bytes;
		buf_append_slice(&text, WIRE_CRLF);
	}
	sim_client_send(b->peer[peer], buf_slice(&text));
	buf_deinit(&text);
}

#endif
