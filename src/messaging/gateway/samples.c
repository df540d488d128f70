/* SPDX-License-Identifier: Apache-2.0 */
/* samples — gateways as monitoring follows them. Only outbound connections count: they carry this node's messages. */
#include "gateway_internal.h"

static struct link_sample gateway_remote_sample(const struct gateway_remote *r)
{
	const struct gateway *g = r->outbound;
	struct link_sample s = { .kind = LINK_TYPE_GATEWAY,
		.peer = buf_slice(&r->name),
		.is_discovered = !r->conf,
		.is_down = !g || g->state != GATEWAY_OPEN,
		.dropped_msgs = r->lost_msgs };
	if (!g || s.is_down) {
		s.down_ns = io_now_ns(r->gateways->io) - r->redial.down_since_ns;
		s.error = buf_slice(&r->redial.error);
		return s;
	}

	s.instance = buf_slice(&g->other.server_id);
	s.start_wall_ns = g->start_wall_ns;
	link_sample_set_round_trip(&s, &g->round_trip, r->gateways->io);
	link_sample_set_conn(&s, &g->conn);
	return s;
}

void gateways_each_link(const struct gateways *s, link_sample_fn *each, void *arg)
{
	if (!s) return;
	LIST_EACH (at, &s->remotes) {
		const struct link_sample sample = gateway_remote_sample(CONTAINER_OF(at, struct gateway_remote, link));
		each(arg, &sample);
	}
}

void gateway_count_slow(struct gateway *g)
{
	g->gateways->stats.slow_count++;
	gateway_count_loss(g);
}

static void gateway_count_lost_bytes(struct gateway *g, uint64_t bytes)
{
	if (!g->remote || g->has_counted_loss) return;
	g->has_counted_loss = true;
	g->remote->lost_msgs += conn_estimate_lost_msgs(&g->conn, bytes, g->traffic.out_msgs);
}

void gateway_count_loss(struct gateway *g) { gateway_count_lost_bytes(g, conn_pending_bytes(&g->conn)); }

void gateway_count_backlog(struct gateway *g)
{
	const uint64_t bytes = g->state == GATEWAY_OPEN && g->traffic.out_msgs ? conn_unsent_bytes(&g->conn) : 0;
	if (bytes >= LINK_LOSS_BYTES_MIN) gateway_count_lost_bytes(g, bytes);
}
