/* SPDX-License-Identifier: Apache-2.0 */
/* Adds up the connections of an account over the cluster. A report is a subscription, so routes announce it to a node that
 * joins, and withdraw it when its node is lost, whose clients are then about to connect here:
 *
 *   connections.REPORT   REPORT in base64url: u32 clients, u32 leaf nodes, the account's name */
#include "usage_internal.h"

#define CONNECTIONS_PREFIX SLICE("connections.")
enum { CONNECTIONS_HEAD_BYTES = 8 };

struct connection_report {
	struct account *account; /* borrowed */
	struct sub sub;
	struct list link;
};

static struct slice connection_report_key(const void *item)
{
	return ((const struct connection_report *)item)->account->name;
}

/* ---- the reports of this node ---- */

static void connection_report_post(struct connection_counts *c, struct connection_report *report)
{
	const struct account *a = report->account;
	const uint32_t clients = a->max_connections < 0 ? 0 : (uint32_t)a->connection_count;
	const uint32_t leaf_nodes = a->max_leaf_nodes < 0 ? 0 : (uint32_t)a->leaf_node_count;
	struct buf bytes = {}, subject = {};
	buf_append_le32(&bytes, clients);
	buf_append_le32(&bytes, leaf_nodes);
	buf_append_slice(&bytes, a->name);
	buf_append_slice(&subject, CONNECTIONS_PREFIX);
	base64url_encode(&subject, buf_slice(&bytes));

	/* The old report ends first, so that no node counts a connection twice. */
	router_unsubscribe(&report->sub);
	const bool is_posted = (clients || leaf_nodes) &&
			       router_subscribe(&c->nodes->router, &report->sub, buf_slice(&subject), SLICE_NULL) == OK;
	if (!is_posted) mem_free(map_del(&c->reports, a->name));
	buf_deinit(&bytes);
	buf_deinit(&subject);
}

static void connection_counts_on_timer(struct io_timer *t)
{
	struct connection_counts *c = CONTAINER_OF(t, struct connection_counts, timer);
	for (struct list *at; (at = list_pop_front(&c->changed)) != nullptr;)
		connection_report_post(c, CONTAINER_OF(at, struct connection_report, link));
}

/* A connection may close inside a delivery, so the report follows in the next turn. */
static void connection_counts_on_change(struct auth_watch *w, struct account *account)
{
	struct connection_counts *c = CONTAINER_OF(w, struct connection_counts, auth_watch);
	struct connection_report *report = map_get(&c->reports, account->name);
	if (!report && account->connection_count + account->leaf_node_count == 0) return;
	if (!report) {
		report = NEW(struct connection_report);
		*report = (struct connection_report) { .account = account, .sub.sink = &c->sink };
		map_put(&c->reports, report);
	}
	if (!list_is_linked(&report->link)) list_push_back(&c->changed, &report->link);
	if (!io_timer_is_armed(&c->timer)) io_timer_start(c->nodes->auth->io, &c->timer, 0);
}

void connection_counts_report_all(struct connection_counts *c)
{
	LIST_EACH (at, &c->nodes->auth->account_list)
		connection_counts_on_change(&c->auth_watch, CONTAINER_OF(at, struct account, link));
}

/* ---- the reports of other nodes ---- */

static void connection_counts_on_sub(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	const struct connection_counts *c = CONTAINER_OF(w, struct connection_counts, interest_watch);
	if (!s->is_remote || (before == 0) == (now == 0) || !slice_has_prefix(s->subject, CONNECTIONS_PREFIX)) return;

	struct buf bytes = {};
	if (base64url_decode(&bytes, slice_from(s->subject, CONNECTIONS_PREFIX.n)) &&
		bytes.n > CONNECTIONS_HEAD_BYTES) {
		const struct slice name = slice_from(buf_slice(&bytes), CONNECTIONS_HEAD_BYTES);
		struct account *account = auth_account_get(c->nodes->auth, name);
		const uint64_t sign = now ? 1 : UINT64_MAX; /* -1 in unsigned arithmetic */
		account->remote_connection_count += sign * le32_get(bytes.p);
		account->remote_leaf_node_count += sign * le32_get(bytes.p + 4);
	}
	buf_deinit(&bytes);
}

/* ---- lifecycle ---- */

static bool connection_counts_deliver(struct sink *, struct sub *, const struct msg *) { return false; }

void connection_counts_init(struct connection_counts *c, struct account *nodes)
{
	static const struct sink_ops ops = { .deliver = connection_counts_deliver };
	*c = (struct connection_counts) { .nodes = nodes,
		.auth_watch = { .on_account = connection_counts_on_change, .on_count = connection_counts_on_change },
		.interest_watch.on_sub = connection_counts_on_sub,
		.sink.ops = &ops,
		.timer.fire = connection_counts_on_timer };
	map_init(&c->reports, nodes->auth->seed, connection_report_key);
	list_init(&c->changed);
	auth_watch_add(nodes->auth, &c->auth_watch);
	router_interest_watch_add(&nodes->router, &c->interest_watch);
}

void connection_counts_deinit(struct connection_counts *c)
{
	struct connection_report *report;
	auth_watch_remove(&c->auth_watch);
	router_interest_watch_remove(&c->interest_watch);
	io_timer_stop(c->nodes->auth->io, &c->timer);
	for (size_t at = 0; (report = map_next(&c->reports, &at)) != nullptr;) {
		router_unsubscribe(&report->sub);
		mem_free(report);
	}
	map_deinit(&c->reports);
}
