/* SPDX-License-Identifier: Apache-2.0 */
/* The schema of cluster_sim. Each version accepts the messages of one class. An owner adds and activates versions,
 * attaches, detaches and deletes, and repeats each request until it succeeds. Producers send each message once. Its
 * PubAck must agree with a state that was possible between sending it and receiving the answer. */
#include "sim/cluster/cluster_world.h"
#include "thebes/station_schema.h"

#define PRODUCE_NS SECONDS(6)
#define OWNER_NS SECONDS(4)
#define LATE_NS SECONDS(20) /* so long a request without an answer may still take effect */
enum { CLASSES = 3, PRODUCERS = 2, IN_FLIGHT_MAX = 16, FIRST_PEER_INDEX = 100 };
enum { LARGE_ITEMS = 1500, LARGE_RULES = 100 }; /* exceed the budget of the loop */

/* The possible states are a mask: a bit for each class that may be the active one, and two for the attachment. */
enum { ATTACHED = CLASSES, DETACHED, FACTS, NO_FACT = FACTS };
enum { CLASS_MASK = (1 << CLASSES) - 1, ATTACHMENT_MASK = 1 << ATTACHED | 1 << DETACHED };

struct schema_producer {
	struct peer peer;
	unsigned in_flight;
	uint64_t last_token, last_seq; /* of the last stored message on this connection */
};

struct schema_world {
	struct world *world;
	struct peer owner;
	struct schema_producer producers[PRODUCERS];
	unsigned possible;
	uint64_t late_until_ns[FACTS];
	struct buf subject, body; /* of the owner's request; empty: none */
	unsigned fact;            /* that it establishes */
	bool is_asking;
	uint64_t stored_count, unknown_count;
};

/* ---- the owner ---- */

static void possible_add(struct schema_world *sw, unsigned fact)
{
	sw->possible |= 1u << fact;
	for (unsigned i = 0; i < PRODUCERS; i++)
		LIST_EACH (at, &sw->producers[i].peer.calls) CONTAINER_OF(at, struct peer_call, link)->m |= 1u << fact;
}

static void possible_settle(struct schema_world *sw, uint64_t sent_ns)
{
	unsigned others = (sw->fact < CLASSES ? CLASS_MASK : ATTACHMENT_MASK) & ~(1u << sw->fact);
	for (unsigned fact = 0; fact < FACTS; fact++)
		if (others >> fact & 1 && sw->late_until_ns[fact] <= sent_ns) sw->possible &= ~(1u << fact);
}

static void owner_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct schema_world *sw = c->a;
	struct sim *sim = sw->world->sim;
	uint64_t code = 0;
	sw->is_asking = false;
	if (!op && sw->fact != NO_FACT) sw->late_until_ns[sw->fact] = sim_now_ns(sim) + LATE_NS;
	if (!op || op->payload.n == 0) return;
	world_trace(sw->world, "%s: %.*s", buf_str(&sw->subject), SLICE_FMT(op->payload));
	if (json_number(op->payload, "err_code", &code) && code != js_error_code(JS_SCHEMA_NOT_FOUND) &&
		code != js_error_code(JS_SCHEMA_ATTACHED))
		return;
	if (code == 0 && sw->fact != NO_FACT) possible_settle(sw, c->sent_ns);
	if (code == 0) sim_count(sim, sw->fact == NO_FACT ? "schema deleted" : "schema changed");
	buf_clear(&sw->subject);
}

static void version_print(struct buf *b, unsigned class)
{
	buf_printf(b,
		"{\"schema_type\":\"json\",\"activate\":true,\"skip_compatibility\":true,\"content\":\"{"
		"\\\"properties\\\":"
		"{\\\"c\\\":{\\\"const\\\":%u},\\\"a\\\":{\\\"items\\\":{\\\"allOf\\\":[",
		class);
	for (unsigned i = 0; i < LARGE_RULES; i++) buf_printf(b, "%s{\\\"maximum\\\":%u}", i ? "," : "", i);
	buf_append_str(b, "]}}}}\"}");
}

static void owner_choose(struct schema_world *sw)
{
	static const unsigned facts[] = { 0, 1, 2, ATTACHED, ATTACHED, ATTACHED, DETACHED, NO_FACT, NO_FACT };
	sw->fact = facts[sim_below(sw->world->sim, COUNT_OF(facts))];
	buf_clear(&sw->body);
	buf_printf(&sw->subject, "$JS.API.SCHEMA.%s",
		sw->fact < CLASSES     ? "ADD.v"
		: sw->fact == ATTACHED ? "ATTACH.V"
		: sw->fact == DETACHED ? "DETACH.V"
				       : "DELETE.v");
	if (sw->fact < CLASSES) version_print(&sw->body, sw->fact);
	if (sw->fact == ATTACHED) buf_append_str(&sw->body, "{\"schema\":\"v\"}");
	if (sw->fact != NO_FACT) possible_add(sw, sw->fact);
}

static void owner_step(struct schema_world *sw)
{
	struct world *w = sw->world;
	if (sw->is_asking || !sw->owner.has_greeted || !sim_chance(w->sim, PPM / 30)) return;
	if (sw->subject.n == 0 && !w->is_ending) owner_choose(sw);
	if (sw->subject.n == 0) return;
	sw->is_asking = true;
	peer_call(&sw->owner, buf_slice(&sw->subject), SLICE_NULL, buf_slice(&sw->body), OWNER_NS, owner_on_answer, 0)
		->a = sw;
}

/* ---- producers: call.n is the class of the message, call.m the states that were possible since it was sent ---- */

static void producer_on_stored(struct schema_world *sw, const struct peer_call *c, uint64_t seq)
{
	struct schema_producer *p = c->b;
	sw->stored_count++;
	if (!(c->m >> DETACHED & 1)) sim_count(sw->world->sim, "checked message stored");
	if (!(c->m >> DETACHED & 1) && !(c->m >> c->n & 1))
		world_violated(
			sw->world, "UNCHECKED: sequence %llu of V does not match its schema", (unsigned long long)seq);
	if (p->last_token >= p->peer.first_token && (c->token > p->last_token) != (seq > p->last_seq))
		world_violated(sw->world, "REORDERED: sequences %llu and %llu of V", (unsigned long long)p->last_seq,
			(unsigned long long)seq);
	p->last_token = c->token;
	p->last_seq = seq;
}

static void producer_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct schema_world *sw = c->a;
	uint64_t seq = 0, code = 0;
	((struct schema_producer *)c->b)->in_flight--;
	if (!op) {
		sw->unknown_count++;
	} else if (json_number(op->payload, "seq", &seq) && seq) {
		producer_on_stored(sw, c, seq);
	} else if (json_number(op->payload, "err_code", &code) && code == js_error_code(JS_SCHEMA_VIOLATION)) {
		sim_count(sw->world->sim, "message rejected by its schema");
		if (!(c->m >> ATTACHED & 1) || !(c->m & CLASS_MASK & ~(1u << c->n)))
			world_violated(sw->world, "OUTDATED: %.*s", SLICE_FMT(op->payload));
	} else if (op->payload.n && memmem(op->payload.p, op->payload.n, "missing", 7)) {
		world_violated(sw->world, "MISSING: %.*s", SLICE_FMT(op->payload));
	}
}

static void producer_send(struct schema_world *sw, struct schema_producer *p)
{
	struct sim *sim = sw->world->sim;
	struct buf payload = { 0 };
	unsigned class = (unsigned)sim_below(sim, CLASSES), items = sim_chance(sim, PPM / 50) ? LARGE_ITEMS : 0;
	buf_append_str(&payload, "{\"a\":[0");
	for (unsigned i = 0; i < items; i++) buf_append_str(&payload, ",0");
	buf_printf(&payload, "],\"c\":%u}", class);
	struct peer_call *c =
		peer_call(&p->peer, SLICE("V.a"), SLICE_NULL, buf_slice(&payload), PRODUCE_NS, producer_on_answer, 0);
	c->a = sw;
	c->b = p;
	c->n = class;
	c->m = sw->possible;
	p->in_flight++;
	buf_deinit(&payload);
}

/* ---- all ---- */

struct schema_world *schema_world_new(struct world *w)
{
	struct schema_world *sw = NEW(struct schema_world);
	*sw = (struct schema_world) { .world = w, .possible = 1 << DETACHED };
	peer_init(&sw->owner, w->sim, FIRST_PEER_INDEX, NULL);
	for (unsigned i = 0; i < PRODUCERS; i++)
		peer_init(&sw->producers[i].peer, w->sim, FIRST_PEER_INDEX + 1 + i, NULL);
	return sw;
}

void schema_world_step(struct schema_world *sw)
{
	struct world *w = sw->world;
	client_step(w, &sw->owner);
	owner_step(sw);
	for (struct schema_producer *p = sw->producers; p < sw->producers + PRODUCERS; p++) {
		client_step(w, &p->peer);
		bool is_activating = sw->is_asking && sw->fact < CLASSES; /* so that messages meet the compilation */
		if (w->is_ending || !p->peer.has_greeted || !sim_chance(w->sim, is_activating ? PPM : PPM / 20))
			continue;
		for (uint64_t burst = 1 + sim_below(w->sim, 3); burst > 0 && p->in_flight < IN_FLIGHT_MAX; burst--)
			producer_send(sw, p);
	}
}

/* catalogue_hash covers the records; this covers what a node has made of them, or has loaded. */
static uint64_t schema_table_hash(const struct catalogue *catalogue)
{
	const struct catalogue_schema *schema = catalogue_schema_find(catalogue, SLICE("$G"), SLICE("v"));
	uint64_t hash = schema ? schema->active : 0;
	for (uint32_t i = 0; schema && i < schema->version_count; i++)
		hash = hash_bytes(
			schema->versions[i]->text.p, schema->versions[i]->text.n, hash + schema->versions[i]->id);
	return hash;
}

static void schema_replica_check(const struct schema_world *sw, const struct station *s, struct buf *what)
{
	struct station_schema attached;
	struct stream_state st;
	stream_state(station_stream(s), &st);
	if (st.msgs < sw->stored_count || st.msgs > sw->stored_count + sw->unknown_count)
		buf_printf(what, "LOST: V has %llu messages, and %llu were acknowledged", (unsigned long long)st.msgs,
			(unsigned long long)sw->stored_count);
	else if (station_schema(s, &attached) && attached.version->number != attached.schema->active)
		buf_append_str(what, "OUTDATED: V does not use the active version");
}

bool schema_world_lacks(struct world *w, struct buf *what)
{
	const struct schema_world *sw = w->schemas;
	uint64_t first_hash = 0;
	if (sw->subject.n) buf_printf(what, "STUCK: %.*s", SLICE_FMT(buf_slice(&sw->subject)));
	for (unsigned i = 0; i < PRODUCERS && !what->n; i++)
		if (sw->producers[i].in_flight) buf_append_str(what, "STUCK: a message for V gets no answer");
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct node *n = machine_node(&w->machines[i]);
		if (!n || !n->jetstream.catalogue) continue;
		const struct station *s = stations_find(&n->jetstream.stations, SLICE("$G"), SLICE("V"));
		uint64_t hash = schema_table_hash(n->jetstream.catalogue) + 1;
		if (first_hash && hash != first_hash)
			buf_printf(what, "DIVERGED: the schemas on n%u", i);
		else if (s && stream_group(station_stream(s)))
			schema_replica_check(sw, s, what);
		first_hash = hash;
	}
	return what->n > 0;
}
