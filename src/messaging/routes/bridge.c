/* SPDX-License-Identifier: Apache-2.0 */
/* bridge — a route between two nodes that a third one carries, inside its own direct routes of the same channel.
 *
 *   A ──BRIDGE(to B, frame)──> carrier ──BRIDGE(from A, frame)──> B
 *
 * The carrier keeps no state, and forwards only over a direct route. Like a connection, a bridged route begins with
 * HELLO and delivers its frames in order and without gaps, or closes. The receiver confirms what it has received, so the
 * limits of the sender for pending bytes also bound what waits at the carrier. */
#include "cluster_internal.h"

enum {
	REPORT_BYTES = 16 * 1024, /* the receiver confirms after this many */
	FRAME_WORK = 5,           /* estimated cost of forwarding, in units of net.work */
};

/* ---- sending ---- */

static void bridge_send(struct route *direct, const struct route_bridge *b, const struct slice *parts, unsigned count)
{
	uint8_t head[BRIDGE_HEAD_BYTES_MAX];
	struct slice few[16], *all = count < COUNT_OF(few) ? few : mem_alloc((count + 1) * sizeof *all);
	all[0] = route_bridge_encode(head, b);
	for (unsigned i = 0; i < count; i++) all[i + 1] = parts[i];
	backlog_send(direct, &(struct lane_label) { 0 }, ROUTE_BRIDGE, all, count + 1);
	if (all != few) mem_free(all);
}

static struct route_bridge bridge_head(const struct route *r, enum bridge_op op, uint64_t offset)
{
	return (struct route_bridge) {
		.op = op, .node_id = slice_of_str(r->node_id), .session = r->bridge.session, .offset = offset
	};
}

bool bridge_is_backed_up(const struct bridge *b) { return b->sent_bytes - b->confirmed_bytes >= REPORT_BYTES; }

void bridge_write(struct route *r, enum route_frame_kind kind, const struct slice *parts, unsigned count)
{
	bool is_first = !r->is_accepted && r->bridge.sent_bytes == 0;
	struct route_bridge b = bridge_head(r, is_first ? BRIDGE_OPEN : BRIDGE_FRAME, r->bridge.sent_bytes);
	b.kind = kind;
	if (!bridge_is_backed_up(&r->bridge)) r->bridge.progress_ns = io_now_ns(r->cluster->io);
	r->bridge.sent_bytes += FRAME_HEADER_BYTES;
	for (unsigned i = 0; i < count; i++) r->bridge.sent_bytes += parts[i].n;
	bridge_send(r->bridge.carrier, &b, parts, count);
}

/* ---- opening and closing ---- */

static struct route *bridge_route_new(struct route *carrier, struct slice node_id, uint64_t session)
{
	struct route *r = route_new(carrier->cluster, ROUTE_HELLO_WAIT);
	r->channel = carrier->channel;
	r->addr = carrier->addr;
	r->node_id = text_copy(node_id);
	r->bridge = (struct bridge) { .carrier = carrier, .session = session };
	backlog_route_init(r);
	return r;
}

void bridge_open(struct route *carrier, struct slice node_id)
{
	hello_write(bridge_route_new(carrier, node_id, io_random_u64(carrier->cluster->io) | 1));
}

void bridge_route_closed(struct route *r)
{
	if (route_is_bridged(r)) {
		const struct route_bridge b = bridge_head(r, BRIDGE_CLOSE, 0);
		bridge_send(r->bridge.carrier, &b, NULL, 0);
		r->bridge.carrier = NULL;
		return;
	}
	LIST_EACH (at, &r->cluster->routes) {
		struct route *carried = CONTAINER_OF(at, struct route, link);
		if (carried->bridge.carrier == r) route_close(carried, "the route that carried it is closed");
	}
}

/* ---- receiving ---- */

/* Answers a frame that reaches no route, so that its sender closes the session. */
static void bridge_reject(struct route *from, const struct route_bridge *b)
{
	const struct route_bridge answer = {
		.op = BRIDGE_CLOSE, .is_forwarded = !b->is_forwarded, .node_id = b->node_id, .session = b->session
	};
	if (b->kind) bridge_send(from, &answer, NULL, 0);
}

static void bridge_forward(struct route *from, const struct route_bridge *b)
{
	struct cluster *c = from->cluster;
	struct route *to = route_find_direct(c, b->node_id, from->channel);
	if (!to || to == from) {
		bridge_reject(from, b);
		return;
	}
	struct route_bridge out = *b;
	out.is_forwarded = true;
	out.node_id = slice_of_str(from->node_id);
	bridge_send(to, &out, &b->body, 1);
	diag_count(c->diag, COUNTER_frames_carried);
	c->host.net->work += FRAME_WORK + b->body.n / KIB;
	if (net_is_flooded(c->host.memory)) net_end_slowest(c->host.net, c->host.memory);
}

static struct route *bridge_find(const struct route *carrier, const struct route_bridge *b)
{
	LIST_EACH (at, &carrier->cluster->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->bridge.carrier == carrier && r->bridge.session == b->session &&
			slice_eq_str(b->node_id, r->node_id))
			return r;
	}
	return NULL;
}

static void bridge_receive(struct route *r, const struct route_bridge *b)
{
	struct bridge *own = &r->bridge;
	if (b->offset != own->received_bytes) {
		route_close(r, "the node that carries it has lost frames");
		return;
	}
	const struct route_frame f = { .kind = b->kind, .body = b->body, .bytes = FRAME_HEADER_BYTES + b->body.n };
	r->has_input = true;
	r->last_in_ns = io_now_ns(r->cluster->io);
	own->received_bytes += f.bytes;
	if (own->received_bytes - own->reported_bytes >= REPORT_BYTES) {
		const struct route_bridge report = bridge_head(r, BRIDGE_RECEIVED, own->received_bytes);
		own->reported_bytes = own->received_bytes;
		bridge_send(own->carrier, &report, NULL, 0);
	}
	route_on_frame(r, &f);
}

static void bridge_confirm(struct route *r, uint64_t offset)
{
	r->bridge.confirmed_bytes = u64_min(offset, r->bridge.sent_bytes);
	r->bridge.progress_ns = io_now_ns(r->cluster->io);
	backlog_on_confirmed(r);
}

void bridge_on_frame(struct route *carrier, struct slice body)
{
	struct route_bridge b;
	if (!route_bridge_decode(body, &b) || b.session == 0) {
		route_close(carrier, "it sent a malformed frame");
		return;
	}
	if (!b.is_forwarded) {
		bridge_forward(carrier, &b);
		return;
	}
	struct route *r = bridge_find(carrier, &b);
	if (!r && b.op == BRIDGE_OPEN) {
		r = bridge_route_new(carrier, b.node_id, b.session);
		r->is_accepted = true;
	}
	if (!r)
		bridge_reject(carrier, &b);
	else if (b.kind)
		bridge_receive(r, &b);
	else if (b.op == BRIDGE_RECEIVED)
		bridge_confirm(r, b.offset);
	else
		route_close(r, "the other side or the node that carries it has closed it");
}
