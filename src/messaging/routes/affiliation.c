/* SPDX-License-Identifier: Apache-2.0 */
/* Two clusters may have the same name and password, and one wrong address in `routes` would join them. So each node
 * sends the id of its cluster before HELLO, and again when it changes. Nodes with different ids keep no route, and
 * forget each other's addresses unless these are configured.
 *
 * A node whose store has no id, or that has no store, borrows the id of the stores to which it is connected. Anybody
 * may have dialed it first, so it gives a borrowed id up when its own `routes` lead only to another cluster. */
#include <stdio.h>

#include "cluster_internal.h"

static bool affiliation_has_same_id(const struct affiliation *a, const struct affiliation *b)
{
	return memcmp(a->id, b->id, sizeof a->id) == 0;
}

/* Stores that serve only the resolver form a cluster of their own, which may share its routes with one for streams. */
static bool affiliations_conflict(const struct affiliation *a, const struct affiliation *b)
{
	if (a->kind == AFFILIATION_NONE || b->kind == AFFILIATION_NONE) return false;
	return (a->kind == AFFILIATION_RESOLVER) == (b->kind == AFFILIATION_RESOLVER) && !affiliation_has_same_id(a, b);
}

static bool affiliation_is_stored(const struct affiliation *a)
{
	return a->kind == AFFILIATION_STREAMS || a->kind == AFFILIATION_RESOLVER;
}

/* The node that carries a bridged route has compared both ids with its own. */
void affiliation_write(struct route *r)
{
	uint8_t bytes[AFFILIATION_BYTES];
	const struct slice body = route_affiliation_encode(bytes, &r->cluster->affiliation);
	if (!route_is_bridged(r)) route_write(r, ROUTE_AFFILIATION, &body, 1);
}

/* ---- nodes of other clusters ---- */

static struct foreign_node *foreign_node_find(const struct cluster *c, struct slice node_id)
{
	for (size_t i = 0; i < size_min(c->foreign_count, FOREIGN_NODES_MAX); i++)
		if (slice_eq_str(node_id, c->foreign[i].node_id)) return &c->foreign[i];
	return NULL;
}

/* Remembers the node in the place of the oldest one, and logs it once. */
static void foreign_node_add(struct cluster *c, struct slice node_id, struct slice name, const struct affiliation *a)
{
	struct foreign_node *n = foreign_node_find(c, node_id);
	if (!n) {
		if (!c->foreign) c->foreign = mem_zalloc(FOREIGN_NODES_MAX * sizeof *c->foreign);
		n = &c->foreign[c->foreign_count++ % FOREIGN_NODES_MAX];
		(void)snprintf(n->node_id, sizeof n->node_id, "%.*s", SLICE_FMT(node_id));
		diag_line(c->diag, DIAG_ERROR,
			"JetStream: node %.*s is refused: %s to another cluster than this node. " FOREIGN_REMEDY,
			SLICE_FMT(name), affiliation_is_stored(a) ? "its store belongs" : "it is connected");
	}
	n->affiliation = *a;
}

/* A node gets a new id when it starts, and the id in its store does not change while it runs. */
bool affiliation_is_foreign(const struct route *r, struct slice node_id)
{
	const struct foreign_node *n = foreign_node_find(r->cluster, node_id);
	const bool is_known = n && affiliation_is_stored(&n->affiliation);
	return affiliations_conflict(&r->cluster->affiliation, is_known ? &n->affiliation : &r->affiliation);
}

/* Closes the open routes to a node, and forgets its addresses. `node_id` must outlive its dialers. */
static void foreign_node_disconnect(struct cluster *c, struct slice node_id)
{
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state == ROUTE_OPEN && slice_eq_str(node_id, r->node_id))
			route_refuse(r, REFUSED_FOREIGN, FOREIGN_REFUSAL);
	}
	dialers_forget_node(c, node_id);
}

static void foreign_route_refuse(struct route *r)
{
	foreign_node_add(r->cluster, slice_of_str(r->node_id), slice_of_str(r->node_name), &r->affiliation);
	foreign_node_disconnect(r->cluster, slice_of_str(r->node_id));
}

void affiliation_refuse_hello(struct route *r, const struct route_hello *h)
{
	if (r->affiliation.kind != AFFILIATION_NONE)
		foreign_node_add(r->cluster, h->node_id, h->node_name, &r->affiliation);

	char *node_id = text_copy(h->node_id); /* closing frees the input */
	route_refuse(r, REFUSED_FOREIGN, FOREIGN_REFUSAL);
	foreign_node_disconnect(r->cluster, slice_of_str(node_id));
	mem_free(node_id);
}

/* ---- the id of this node ---- */

static void affiliation_set(struct cluster *c, const struct affiliation *a)
{
	if (a->kind == c->affiliation.kind && affiliation_has_same_id(a, &c->affiliation)) return;
	c->affiliation = *a;

	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state == ROUTE_OPEN && affiliations_conflict(&c->affiliation, &r->affiliation))
			foreign_route_refuse(r);
		else if (r->state == ROUTE_OPEN || r->state == ROUTE_HELLO_WAIT)
			affiliation_write(r);
	}
}

/* Borrowed ids are not passed on: nodes without a store would keep the id of a cluster that is gone. */
void affiliation_update(struct cluster *c)
{
	struct affiliation borrowed = { .kind = AFFILIATION_NONE };
	if (!c->is_open || affiliation_is_stored(&c->affiliation)) return;

	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state != ROUTE_OPEN || r->affiliation.kind != AFFILIATION_STREAMS) continue;
		borrowed = r->affiliation;
		borrowed.kind = AFFILIATION_BORROWED;
		break;
	}
	affiliation_set(c, &borrowed);
}

static struct affiliation affiliation_of_store(const uint8_t id[CLUSTER_ID_BYTES], bool is_for_resolver)
{
	struct affiliation a = { .kind = is_for_resolver ? AFFILIATION_RESOLVER : AFFILIATION_STREAMS };
	memcpy(a.id, id, sizeof a.id);
	if (slice_is_zero(slice_of(a.id, sizeof a.id))) a.kind = AFFILIATION_NONE;
	return a;
}

void cluster_set_store(struct cluster *c, const uint8_t id[CLUSTER_ID_BYTES], bool is_for_resolver)
{
	const struct affiliation a = affiliation_of_store(id, is_for_resolver);
	if (a.kind != AFFILIATION_NONE) affiliation_set(c, &a);
}

/* Returns true if an address in `routes` leads to a connected node with the id of this one. */
static bool affiliation_is_configured(const struct cluster *c)
{
	LIST_EACH (at, &c->dialers) {
		const struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		if (!d->is_configured || !d->node_id) continue;
		const struct route *r = route_find(c, slice_of_str(d->node_id), d->channel);
		if (r && r->affiliation.kind && affiliation_has_same_id(&r->affiliation, &c->affiliation)) return true;
	}
	return false;
}

bool cluster_may_be_foreign(const struct cluster *c)
{
	bool has_untried = false;
	LIST_EACH (at, &c->dialers) {
		const struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		has_untried |= d->is_configured && d->channel == CLUSTER_MESSAGES && !d->has_tried;
	}
	return has_untried && !affiliation_is_configured(c);
}

static void affiliation_give_up(struct cluster *c)
{
	const struct affiliation borrowed = c->affiliation;
	ASSERT(borrowed.kind == AFFILIATION_BORROWED);
	diag_line(c->diag, DIAG_WARN,
		"cluster.routes leads to another cluster than the one that has connected to this node: this node "
		"closes its routes, and follows cluster.routes");

	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state == ROUTE_OPEN && affiliation_has_same_id(&r->affiliation, &borrowed))
			foreign_node_disconnect(c, slice_of_str(r->node_id));
	}
}

static bool affiliation_yields_to(const struct cluster *c, bool is_configured_address)
{
	return is_configured_address && c->affiliation.kind == AFFILIATION_BORROWED && !affiliation_is_configured(c);
}

bool affiliation_may_dial(struct route *r, struct slice node_id)
{
	if (!affiliation_is_foreign(r, node_id)) return true;
	if (affiliation_yields_to(r->cluster, r->dialer->is_configured)) affiliation_give_up(r->cluster);
	return !affiliation_is_foreign(r, node_id);
}

/* ---- the ids of other nodes ---- */

void affiliation_on_refusal(struct route *r, const char *why)
{
	struct cluster *c = r->cluster;
	const bool is_known = r->state == ROUTE_OPEN || (r->dialer && r->node_id);
	const bool is_configured = r->dialer && r->dialer->is_configured;
	route_close(r, why);
	if (!is_known) return;

	foreign_node_disconnect(c, slice_of_str(r->node_id));
	if (!affiliation_yields_to(c, is_configured)) return;
	affiliation_give_up(c);
	dialers_retry_node(c, slice_of_str(r->node_id));
}

static void affiliation_note(struct route *r, const struct affiliation *a)
{
	r->affiliation = *a;
	if (r->state != ROUTE_OPEN) return; /* HELLO follows, with the login */

	if (affiliations_conflict(&r->cluster->affiliation, a))
		foreign_route_refuse(r);
	else
		affiliation_update(r->cluster);
}

void affiliation_on_frame(struct route *r, struct slice body)
{
	struct affiliation a;
	if (route_affiliation_decode(body, &a))
		affiliation_note(r, &a);
	else
		route_close(r, "it sent a malformed frame");
}

void cluster_note_store(
	struct cluster *c, struct slice node_id, const uint8_t id[CLUSTER_ID_BYTES], bool is_for_resolver)
{
	const struct affiliation a = affiliation_of_store(id, is_for_resolver);
	struct route *r = route_find(c, node_id, CLUSTER_RAFT);
	if (r && a.kind != AFFILIATION_NONE) affiliation_note(r, &a);
}
