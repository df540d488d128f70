/* SPDX-License-Identifier: Apache-2.0 */
/* samples — leaf connections and the links of regions, as monitoring follows them. */
#include "leaf_internal.h"

static void sample_set_leaf(struct link_sample *s, const struct leaf *l)
{
	s->peer = s->instance = buf_slice(&l->other.name);
	s->start_wall_ns = l->start_wall_ns;
	s->dropped_msgs = l->lost_msgs;
	if (l->state != LEAF_OPEN) return;
	link_sample_set_round_trip(s, &l->round_trip, l->leafs->io);
	link_sample_set_conn(s, &l->conn);
}

/* `l` is the connection of the remote, or NULL. */
static void remote_sample(const struct leaf_remote *r, const struct leaf *l, link_sample_fn *each, void *arg)
{
	const struct conf_leaf_url *url = r->conf->urls;
	struct buf address = { 0 };
	buf_printf(&address, strchr(url->host, ':') ? "[%s]:%u" : "%s:%u", url->host, url->port);
	struct link_sample s = { .kind = r->link_ops ? LINK_TYPE_REGION : LINK_TYPE_LEAF,
		.account = r->conf->account ? slice_of_str(r->conf->account) : AUTH_ACCOUNT_GLOBAL,
		.address = buf_slice(&address),
		.remote_index = r->link_ops ? 0 : (size_t)(r->conf - leafs_conf(r->leafs)->remotes),
		.is_down = !l };
	if (l) {
		sample_set_leaf(&s, l);
	} else {
		s.down_ns = io_now_ns(r->leafs->io) - r->redial.down_since_ns;
		s.error = buf_slice(&r->redial.error);
	}
	each(arg, &s);
	buf_deinit(&address);
}

void leaf_sample(const struct leaf *l, link_sample_fn *each, void *arg)
{
	const struct account *account = l->home ? l->home->account : l->session.account;
	if (l->remote) remote_sample(l->remote, l, each, arg);
	if (l->is_dialed || !account) return;

	struct link_sample s = { .kind = l->is_private ? LINK_TYPE_REGION : LINK_TYPE_LEAF, .account = account->name };
	sample_set_leaf(&s, l);
	each(arg, &s);
}

void leafs_each_link(const struct leafs *s, link_sample_fn *each, void *arg)
{
	if (!s) return;
	LIST_EACH (at, &s->dialing) {
		const struct leaf_remote *r = CONTAINER_OF(at, struct leaf_remote, link);
		if (!r->conf->is_disabled && !(r->leaf && r->leaf->state == LEAF_OPEN))
			remote_sample(r, NULL, each, arg);
	}
	LIST_EACH (at, &s->all) {
		const struct leaf *l = CONTAINER_OF(at, struct leaf, link);
		if (l->state == LEAF_OPEN) leaf_sample(l, each, arg);
	}
}

void leaf_count_slow(struct leaf *l)
{
	l->leafs->stats.slow_count++;
	leaf_count_loss(l);
}

static void leaf_count_lost_bytes(struct leaf *l, uint64_t bytes)
{
	/* A region repeats its requests. */
	if (!l->is_private && !l->lost_msgs)
		l->lost_msgs = conn_estimate_lost_msgs(&l->conn, bytes, l->traffic.out_msgs);
}

void leaf_count_loss(struct leaf *l) { leaf_count_lost_bytes(l, conn_pending_bytes(&l->conn)); }

void leaf_count_backlog(struct leaf *l)
{
	const uint64_t bytes = l->state == LEAF_OPEN && l->traffic.out_msgs ? conn_unsent_bytes(&l->conn) : 0;
	if (bytes >= LINK_LOSS_BYTES_MIN) leaf_count_lost_bytes(l, bytes);
}
