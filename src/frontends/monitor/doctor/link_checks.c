/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor's checks of links. A route that is down is node_down, and the link of a region region_cut_off. */
#include "checkup.h"

#include "links/watch.h"

#define LINK_GRACE_NS SECONDS(5) /* a restart of the other server interrupts or bridges a link for a moment */
#define LINK_CRITICAL_NS SECONDS(60)

static void link_print(struct buf *b, const struct checkup *k, const struct link_status *l, bool is_input)
{
	static const char *const words[][2] = {
		[LINK_TYPE_ROUTE] = { "route", "node" },
		[LINK_TYPE_GATEWAY] = { "gateway", "cluster" },
		[LINK_TYPE_REGION] = { "region link", "server" },
		[LINK_TYPE_LEAF] = { "leaf connection", "server" },
	};
	const char *own = k->walk.monitor->server_name, *noun = words[l->kind][1];
	buf_printf(b, "the %s ", words[l->kind][0]);
	if (l->account.n) buf_printf(b, "of account %.*s ", SLICE_FMT(buf_slice(&l->account)));
	if (is_input)
		buf_printf(b, "from %s %.*s to node %s", noun, SLICE_FMT(buf_slice(&l->peer)), own);
	else
		buf_printf(b, "from node %s to %s %.*s", own, noun, SLICE_FMT(buf_slice(&l->peer)));
}

static void link_put_details(struct finding *f, const struct link_status *l, struct slice peer)
{
	json_put_str(&f->details, "kind", link_type_name(l->kind));
	json_put_text(&f->details, "peer", peer);
	if (l->account.n) json_put_text(&f->details, "account", buf_slice(&l->account));
	if (l->rtt_ns) json_put_u64(&f->details, "rtt", l->rtt_ns);
	json_put_u64(&f->details, "backlog_bytes", l->backlog_bytes);
	json_put_u64(&f->details, "dropped_msgs", l->dropped_msgs);
	json_put_u64(&f->details, "reconnects", l->reconnects);
}

/* Ends a finding of this node. */
static void link_finding_add(struct checkup *k, struct finding *f, const struct link_status *l)
{
	struct buf part = { 0 };
	buf_printf(&part, "%s/", link_type_name(l->kind));
	if (l->account.n) buf_printf(&part, "%.*s/", SLICE_FMT(buf_slice(&l->account)));
	buf_append_slice(&part, buf_slice(l->address.n ? &l->address : &l->peer));
	if (l->remote_index) buf_printf(&part, "/%zu", l->remote_index);
	f->part = buf_str(&part);
	link_put_details(f, l, buf_slice(&l->peer));
	checkup_add(k, f);
	buf_deinit(&part);
}

/* Both ends of a route find its breaks. They use the same id, so that the user gets one finding. */
static void route_finding_add(struct checkup *k, struct finding *f, const struct link_status *l)
{
	const char *own = k->walk.monitor->server_name;
	struct buf other = { 0 };
	buf_append_slice(&other, buf_slice(&l->peer));
	const bool is_first = strcmp(own, buf_str(&other)) < 0;
	f->node = is_first ? own : buf_str(&other);
	f->part = is_first ? buf_str(&other) : own;
	link_put_details(f, l, slice_of_str(f->part));
	checkup_add(k, f);
	buf_deinit(&other);
}

static void check_bridged(struct checkup *k, const struct link_status *l)
{
	const struct slice carrier = buf_slice(&l->carrier);
	struct finding f;
	if (l->is_down || l->bridged_ns < LINK_GRACE_NS || !finding_init(&f, k, CHECK_link_broken, NULL)) return;

	f.since_ns = checkup_now_ns(k) - (int64_t)l->bridged_ns;
	buf_printf(&f.summary,
		"nodes %s and %.*s do not reach each other directly: node %.*s carries their traffic, and they are cut "
		"off from each other when it stops",
		k->walk.monitor->server_name, SLICE_FMT(buf_slice(&l->peer)), SLICE_FMT(carrier));
	buf_printf(&f.remedy,
		"check the network, the firewalls and cluster.advertise between the two, in both directions. Do not "
		"stop node %.*s until `thebes cluster links` shows the route as ok",
		SLICE_FMT(carrier));
	json_put_text(&f.details, "carrier", carrier);
	route_finding_add(k, &f, l);
}

static void check_flapping(struct checkup *k, const struct link_status *l)
{
	struct finding f;
	if (!l->is_flapping || !finding_init(&f, k, CHECK_link_flapping, NULL)) return;

	link_print(&f.summary, k, l, false);
	buf_printf(&f.summary, " keeps breaking: it has reconnected %llu times in a row",
		(unsigned long long)l->recent_reconnects);
	buf_append_str(&f.summary, l->kind == LINK_TYPE_REGION ? ", and each break delays the copy"
							       : ", and each break loses the core messages in flight");
	buf_append_str(&f.remedy,
		"the logs of both ends have the reason of each close. Look for packet loss, for a firewall or proxy "
		"that ends connections, and for a server that stalls");
	(l->kind == LINK_TYPE_ROUTE ? route_finding_add : link_finding_add)(k, &f, l);
}

/* The finding of a route's receiver has the id of the sender's, so that the user gets one of them. */
static void route_input_finding_add(struct checkup *k, struct finding *f, const struct link_status *l)
{
	const char *own = k->walk.monitor->server_name;
	struct buf sender = { 0 }, part = { 0 };
	buf_append_slice(&sender, buf_slice(&l->peer));
	buf_printf(&part, "%s/%s", link_type_name(l->kind), own);
	f->node = buf_str(&sender);
	f->part = buf_str(&part);
	json_put_str(&f->details, "kind", link_type_name(l->kind));
	json_put_str(&f->details, "peer", own);
	json_put_u64(&f->details, "rtt", l->rtt_ns);
	checkup_add(k, f);
	buf_deinit(&sender);
	buf_deinit(&part);
}

static void check_saturated(struct checkup *k, const struct link_status *l)
{
	const bool is_input = !l->is_saturated;
	struct finding f;
	if (!link_is_saturated(l) || !finding_init(&f, k, CHECK_link_saturated, NULL)) return;

	link_print(&f.summary, k, l, is_input);
	buf_append_str(&f.summary, " is saturated: ");
	if (is_input) {
		buf_append_str(&f.summary, "a round trip takes ");
		finding_print_duration(&f.summary, l->rtt_ns);
	} else {
		f.since_ns = checkup_now_ns(k) - (int64_t)l->saturated_ns;
		finding_print_bytes(&f.summary, l->saturated_backlog_bytes);
		buf_append_str(&f.summary, " wait");
	}
	buf_append_str(&f.summary, ", and it carries ");
	finding_print_bytes(&f.summary, is_input ? l->received_bytes_per_s : l->saturated_bytes_per_s);
	buf_printf(&f.summary, " a second, so %s",
		l->kind == LINK_TYPE_REGION ? "the copy lags" : "messages are late and publishers may be slowed");

	buf_append_str(&f.remedy,
		"after a catch-up or a bulk transfer this ends by itself. Otherwise send less over the link, or give "
		"it more bandwidth; if it has enough, check for packet loss and an overloaded receiver");
	(is_input && l->kind == LINK_TYPE_ROUTE ? route_input_finding_add : link_finding_add)(k, &f, l);
}

static void check_dropping(struct checkup *k, const struct link_status *l)
{
	struct finding f;
	if (!l->is_dropping || !finding_init(&f, k, CHECK_link_dropping, NULL)) return;

	link_print(&f.summary, k, l, false);
	buf_printf(&f.summary,
		l->kind == LINK_TYPE_ROUTE ? " has recently dropped %llu messages"
					   : " was recently closed with about %llu messages unsent",
		(unsigned long long)l->recent_dropped_msgs);
	buf_append_str(&f.summary, ": core messages among them are lost");
	buf_append_str(&f.remedy,
		"check the network and the receiver, which has read too slowly or lost its connection. Raise "
		"max_pending for longer stalls, and publish messages that must arrive to a station");
	link_finding_add(k, &f, l);
}

/* ---- links that this node dials ---- */

static bool finding_init_of_down(struct finding *f, struct checkup *k, enum check check, const struct link_status *l)
{
	const bool is_reconnecting = l->was_up && l->down_ns < LINK_GRACE_NS;
	if (l->error.n == 0 || is_reconnecting || !finding_init(f, k, check, NULL)) return false;
	f->is_critical = !l->is_discovered && l->down_ns >= LINK_CRITICAL_NS;
	f->since_ns = checkup_now_ns(k) - (int64_t)l->down_ns;
	json_put_text(&f->details, "error", buf_slice(&l->error));
	return true;
}

static void check_leaf_down(struct checkup *k, const struct link_status *l)
{
	char part[U64_TEXT_MAX + 1] = "";
	struct finding f;
	if (!finding_init_of_down(&f, k, CHECK_leaf_down, l)) return;

	(void)u64_text(part, l->remote_index);
	f.part = part;
	buf_printf(&f.summary, "node %s has no leaf connection for account %.*s to %.*s", k->walk.monitor->server_name,
		SLICE_FMT(buf_slice(&l->account)), SLICE_FMT(buf_slice(&l->error)));
	if (l->was_up) buf_printf(&f.summary, "; it has lost server %.*s", SLICE_FMT(buf_slice(&l->peer)));
	buf_append_str(&f.remedy,
		"check the other server, the network, and this entry of leafnodes.remotes. Until then "
		"no message crosses this link");
	json_put_text(&f.details, "account", buf_slice(&l->account));
	checkup_add(k, &f);
}

static void check_gateway_down(struct checkup *k, const struct link_status *l)
{
	struct buf name = { 0 };
	struct finding f;
	if (!finding_init_of_down(&f, k, CHECK_gateway_down, l)) return;

	buf_append_slice(&name, buf_slice(&l->peer));
	f.part = buf_str(&name);
	buf_printf(&f.summary, "node %s has no gateway to cluster %s at %.*s", k->walk.monitor->server_name, f.part,
		SLICE_FMT(buf_slice(&l->error)));
	buf_append_str(&f.remedy, "check the other cluster, the network, and gateway.gateways. Until then that cluster "
				  "gets no messages from this node");
	json_put_text(&f.details, "cluster", buf_slice(&l->peer));
	checkup_add(k, &f);
	buf_deinit(&name);
}

void checkup_check_links(struct checkup *k)
{
	const struct link_status *l;
	k->links = monitor_links(k->walk.monitor);
	for (const struct list *at = NULL; (l = link_watch_next(k->links, &at)) != NULL;) {
		if (k->account.n && l->account.n && !slice_eq(buf_slice(&k->account), buf_slice(&l->account))) continue;
		if (l->is_down && l->kind == LINK_TYPE_LEAF) check_leaf_down(k, l);
		if (l->is_down && l->kind == LINK_TYPE_GATEWAY) check_gateway_down(k, l);
		check_bridged(k, l);
		check_flapping(k, l);
		check_saturated(k, l);
		check_dropping(k, l);
	}
}

void finding_print_region_link(struct finding *f, const struct checkup *k)
{
	const struct link_status *l;
	for (const struct list *at = NULL; (l = link_watch_next(k->links, &at)) != NULL;) {
		if (l->kind != LINK_TYPE_REGION || !l->is_down || !slice_eq(f->account, buf_slice(&l->account)))
			continue;
		buf_printf(&f->summary, ": node %s has no link to ", k->walk.monitor->server_name);
		if (l->was_up && !k->hides_peers)
			buf_printf(&f->summary, "server %.*s", SLICE_FMT(buf_slice(&l->peer)));
		else
			buf_append_str(&f->summary, "it");
		return;
	}
}
