/* SPDX-License-Identifier: Apache-2.0 */
/* The alerts of cluster_sim. A client stores a message in the stream A and later purges it, again and again, so the lag of
 * its group comes and goes. A webhook on a machine of its own sometimes answers 503. Without the repeats of an id, it must
 * receive firing and resolved in turns, no more often than the lag came, and in the end the truth. */
#include "sim/cluster/cluster_world.h"
#include "thebes/alert.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"

#define REQUEST_NS SECONDS(4)
#define PHASE_NS SECONDS(8)
enum { WEBHOOK_PORT = 9000, CLIENT_PEER_INDEX = 150 };

struct alert_world {
	struct world *world;
	/* the client */
	struct peer client;
	bool is_asking, is_unsure;     /* is_unsure: the last request may have been applied */
	uint64_t phase, next_phase_ns; /* phase: completed requests; the group lags while it is odd */
	/* the webhook */
	struct diag diag;
	struct net net;
	struct http http;
	struct io_turn_hook hook;
	json_t *seen; /* id -> message */
	uint64_t firing_count, resolved_count;
	bool may_repeat; /* a leader could not store its state */
};

/* ---- the webhook ---- */

static void webhook_note_change(struct alert_world *aw, json_t *change)
{
	bool is_firing = json_field_is(change, "state", "firing"), was_firing = aw->firing_count > aw->resolved_count;
	if (json_get_field(change, "update")) {
		if (!was_firing && !aw->may_repeat)
			world_violated(aw->world, "ALERT: a condition grows that is not firing");
		return;
	}
	if (is_firing == was_firing) {
		if (!aw->may_repeat)
			world_violated(aw->world, "ALERT: %s is reported twice", json_get_text(change, "state"));
		return;
	}
	*(is_firing ? &aw->firing_count : &aw->resolved_count) += 1;
	if (!aw->may_repeat && aw->firing_count + aw->resolved_count > aw->phase + (aw->is_asking || aw->is_unsure))
		world_violated(aw->world, "ALERT: a change is reported that has not happened");
	sim_count(aw->world->sim, "alert about lag");
}

static void webhook_receive(struct http_exchange *x)
{
	struct alert_world *aw = CONTAINER_OF(x->http, struct alert_world, http);
	if (!aw->world->is_ending && sim_chance(aw->world->sim, PPM / 5)) {
		http_reply(x, 503, HTTP_TYPE_TEXT, SLICE("later"));
		return;
	}
	json_t *message = js_json_load_reply(x->body), *changes = json_get_field(message, "data.changes");
	json_t *earlier = json_object_get(aw->seen, json_get_text(message, "id"));
	world_trace(aw->world, "webhook: %.*s", SLICE_FMT(x->body));
	if (!changes || (earlier && !json_equal(earlier, message)))
		world_violated(aw->world, "ALERT: a message is invalid, or differs from another one with its id");
	for (size_t i = 0; !earlier && i < json_array_size(changes); i++) {
		if (json_field_is(message, "data.alert", "lag"))
			webhook_note_change(aw, json_array_get(changes, i));
		else
			sim_count(aw->world->sim, "alert about nodes");
	}
	(void)json_object_set_new(aw->seen, json_get_text(message, "id"), message);
	http_reply(x, 200, HTTP_TYPE_TEXT, SLICE("ok"));
}

static void webhook_turn_end(struct io_turn_hook *h) { net_turn_end(&CONTAINER_OF(h, struct alert_world, hook)->net); }

/* Returns its host. */
static const char *webhook_open(struct alert_world *aw)
{
	static const struct http_route route = {
		.method = "POST", .pattern = "/hook", .body_bytes_max = 64 * 1024, .handler = webhook_receive
	};
	static const struct http_site site = { .routes = &route, .route_count = 1 };
	struct sim_node *machine = sim_node_new(aw->world->sim);
	sim_node_boot(machine, NULL, NULL);
	diag_init(&aw->diag, DIAG_FATAL, NULL, NULL);
	net_init(&aw->net, sim_node_io(machine), &aw->diag, SECONDS(10));
	http_init(&aw->http, &aw->net, &site, "");
	aw->hook.turn_end = webhook_turn_end;
	io_turn_hook_add(sim_node_io(machine), &aw->hook);
	enum err e = http_open(&aw->http, "0.0.0.0", WEBHOOK_PORT);
	ASSERT(e == OK);
	return sim_node_host(machine);
}

/* ---- the client ---- */

static void client_on_answer(struct peer_call *call, const struct wire_op *op)
{
	struct alert_world *aw = call->a;
	uint64_t code;
	aw->is_asking = false;
	if (!op || op->payload.n == 0 || json_number(op->payload, "err_code", &code)) {
		aw->is_unsure = true;
		return;
	}
	aw->is_unsure = false;
	aw->phase++;
	aw->next_phase_ns = sim_now_ns(aw->world->sim) + PHASE_NS;
}

/* A request that arrives late, after its repeat, changes nothing. */
static void client_ask(struct alert_world *aw)
{
	unsigned long long seq = aw->phase / 2 + 1;
	struct buf header = { 0 }, body = { 0 };
	if (aw->phase % 2)
		buf_printf(&body, "{\"seq\":%llu}", seq + 1);
	else
		buf_printf(&header, "NATS/1.0\r\nNats-Msg-Id: %llu\r\n\r\n", seq);
	peer_call(&aw->client, aw->phase % 2 ? SLICE("$JS.API.STREAM.PURGE.A") : SLICE("A.x"), buf_slice(&header),
		buf_slice(&body), REQUEST_NS, client_on_answer, 0)
		->a = aw;
	aw->is_asking = true;
	buf_deinit(&header);
	buf_deinit(&body);
}

/* ---- the world ---- */

struct alert_world *alert_world_new(struct world *w)
{
	static const char *const triggers[] = { "lag", "node-down" };
	struct alert_world *aw = NEW(struct alert_world);
	*aw = (struct alert_world) { .world = w, .seen = json_object() };
	const char *host = webhook_open(aw);
	world_request(w, "$JS.API.STREAM.CREATE.A",
		"{\"name\":\"A\",\"subjects\":[\"A.*\"],\"num_replicas\":3,\"duplicate_window\":3600000000000}",
		"config");
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.A.G",
		"{\"stream_name\":\"A\",\"config\":{\"durable_name\":\"G\",\"ack_policy\":\"explicit\"}}", "config");
	for (size_t i = 0; i < COUNT_OF(triggers); i++) {
		struct buf subject = { 0 }, body = { 0 };
		buf_printf(&subject, "$JS.API.THEBES.OBJECT.PUT.alert.%s", triggers[i]);
		buf_printf(&body,
			"{\"fields\":{\"triggers\":[\"%s\"],\"station\":\"A\",\"lag\":1,\"interval\":500000000,"
			"\"target\":\"webhook\",\"url\":\"http://%s:%d/hook\",\"signing_key\":\"0123456789abcdef\"}}",
			triggers[i], host, WEBHOOK_PORT);
		world_request(w, buf_str(&subject), buf_str(&body), "success");
		buf_deinit(&subject);
		buf_deinit(&body);
	}
	peer_init(&aw->client, w->sim, CLIENT_PEER_INDEX, NULL);
	return aw;
}

void alert_world_step(struct alert_world *aw)
{
	struct world *w = aw->world;
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct node *n = machine_node(&w->machines[i]);
		aw->may_repeat |= n && alerts_totals(n->alerts).states_unsaved;
	}
	client_step(w, &aw->client);
	bool is_due = aw->is_unsure || (!w->is_ending && sim_now_ns(w->sim) >= aw->next_phase_ns);
	if (is_due && !aw->is_asking && aw->client.has_greeted) client_ask(aw);
}

bool alert_world_lacks(struct world *w, struct buf *what)
{
	const struct alert_world *aw = w->alerts;
	if (aw->is_asking || aw->is_unsure)
		buf_append_str(what, "ALERT: the stream A does not answer");
	else if (!aw->may_repeat && aw->firing_count - aw->resolved_count != aw->phase % 2)
		buf_printf(
			what, "ALERT: the webhook was not told that the lag has %s", aw->phase % 2 ? "begun" : "ended");
	return what->n > 0;
}
