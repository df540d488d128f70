/* SPDX-License-Identifier: Apache-2.0 */
/* The objects of cluster_sim. Clients at any node count in one object: each reads it, and puts the next number with the
 * revision that it has read. No number may be confirmed twice or be lost, and no answer may have the secret. On every
 * node a watch must have seen the revision that the table has, also after an install. */
#include "sim/cluster/cluster_world.h"
#include "thebes/objects.h"

#define REQUEST_NS SECONDS(4)
enum { COUNTERS = 2, FIRST_PEER_INDEX = 120, COUNT_MAX = 8192 };

struct counter_client {
	struct peer peer;
	struct object_world *objects;
	bool is_asking, has_read;
	uint64_t revision, count; /* that it has read */
};

struct counter_watch {
	struct object_watch watch;
	struct world *world;
	uint64_t revision;
};

struct object_world {
	struct world *world;
	struct counter_client clients[COUNTERS];
	struct counter_watch watches[MACHINES_MAX];
	bool is_confirmed[COUNT_MAX];
	uint64_t confirmed_revision; /* the highest */
};

static bool counter_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name, (void)fields, (void)e;
	return true;
}

static const struct object_kind counter_kind = { .name = "counter", .check = counter_check, .secrets = "key" };

static const struct object *counter_at(const struct catalogue *catalogue)
{
	return object_find(catalogue, SLICE("counter"), SLICE("$G"), SLICE("c"));
}

/* ---- clients ---- */

static void counter_on_answer(struct peer_call *call, const struct wire_op *op)
{
	struct counter_client *c = call->a;
	struct object_world *ow = c->objects;
	uint64_t code = 0, revision = 0;
	bool was_put = c->has_read;
	c->is_asking = c->has_read = false;
	if (!op || op->payload.n == 0) return;
	if (memmem(op->payload.p, op->payload.n, "s3cret", 6))
		world_violated(ow->world, "OBJECTS: a secret is returned");
	(void)json_number(op->payload, "err_code", &code);
	(void)json_number(op->payload, "revision", &revision);
	if (code == js_error_code(JS_OBJECT_REVISION)) sim_count(ow->world->sim, "object changed meanwhile");
	if (!was_put) {
		c->has_read = code == 0 || code == js_error_code(JS_OBJECT_NOT_FOUND);
		c->revision = revision;
		if (!json_number(op->payload, "count", &c->count)) c->count = 0;
	} else if (code == 0) {
		if (ow->is_confirmed[c->count + 1])
			world_violated(ow->world, "OBJECTS: two puts have replaced revision %llu",
				(unsigned long long)c->revision);
		ow->is_confirmed[c->count + 1] = true;
		ow->confirmed_revision = u64_max(ow->confirmed_revision, revision);
		sim_count(ow->world->sim, "object changed");
	}
}

/* Only the first put has the secret. */
static void counter_ask(struct counter_client *c)
{
	struct buf body = { 0 };
	if (c->has_read)
		buf_printf(&body, "{\"expected_revision\":%llu,\"fields\":{\"count\":%llu%s}}",
			(unsigned long long)c->revision, (unsigned long long)c->count + 1,
			c->revision ? "" : ",\"key\":\"s3cret\"");
	const char *subject =
		c->has_read ? "$JS.API.THEBES.OBJECT.PUT.counter.c" : "$JS.API.THEBES.OBJECT.GET.counter.c";
	peer_call(&c->peer, slice_of_str(subject), SLICE_NULL, buf_slice(&body), REQUEST_NS, counter_on_answer, 0)->a =
		c;
	c->is_asking = true;
	buf_deinit(&body);
}

/* ---- nodes ---- */

static void counter_on_change(struct object_watch *watch, const struct object *before, const struct object *after)
{
	struct counter_watch *w = CONTAINER_OF(watch, struct counter_watch, watch);
	if ((before ? before->revision : 0) != w->revision)
		world_violated(w->world, "OBJECTS: a watch has missed a change");
	w->revision = after ? after->revision : 0;
}

static void counter_node_check(struct object_world *ow, unsigned machine, struct catalogue *catalogue)
{
	struct counter_watch *w = &ow->watches[machine];
	const struct object *o = counter_at(catalogue);
	if (!object_kind_find(catalogue, SLICE("counter"))) { /* a new process */
		*w = (struct counter_watch) { { "counter", counter_on_change, { 0 } }, ow->world, o ? o->revision : 0 };
		object_kind_add(catalogue, &counter_kind);
		object_watch(catalogue, &w->watch);
	}
	if (w->revision != (o ? o->revision : 0))
		world_violated(ow->world, "OBJECTS: the watch of n%u is behind", machine);
	if (catalogue_index(catalogue) >= ow->confirmed_revision && w->revision < ow->confirmed_revision)
		world_violated(ow->world, "OBJECTS: n%u has lost a confirmed put", machine);
	if (o && !slice_eq(o->secrets, SLICE("{\"key\":\"s3cret\"}")))
		world_violated(ow->world, "OBJECTS: n%u has lost the secret", machine);
}

struct object_world *object_world_new(struct world *w)
{
	struct object_world *ow = NEW(struct object_world);
	ow->world = w;
	for (unsigned i = 0; i < COUNTERS; i++) {
		ow->clients[i].objects = ow;
		peer_init(&ow->clients[i].peer, w->sim, FIRST_PEER_INDEX + i, NULL);
	}
	return ow;
}

void object_world_step(struct object_world *ow)
{
	struct world *w = ow->world;
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct node *n = machine_node(&w->machines[i]);
		if (n && n->jetstream.catalogue) counter_node_check(ow, i, n->jetstream.catalogue);
	}
	for (struct counter_client *c = ow->clients; c < ow->clients + COUNTERS; c++) {
		client_step(w, &c->peer);
		bool may_ask = !w->is_ending && !c->is_asking && c->peer.has_greeted && c->count + 1 < COUNT_MAX;
		if (may_ask && sim_chance(w->sim, PPM / 20)) counter_ask(c);
	}
}
