/* SPDX-License-Identifier: Apache-2.0 */
/* The limit of connections in an account's JWT is for the whole cluster. This file adds up what the other nodes report in
 * their events. A report comes shortly after a change, so logins at the same moment can exceed the limit. */
#include "resolver_internal.h"

#include <jansson.h>

#include "thebes/cluster.h"

#define CHECK_NS MILLIS(500)
#define REPORT_LIFE_NS SECONDS(35) /* nodes repeat their reports every ten seconds */

struct connection_report {
	struct account *account; /* borrowed */
	uint64_t count, time_ns;
	char key[2 * NKEY_TEXT_BYTES]; /* the node's id, and the account */
};

static struct slice connection_report_key(const void *item)
{
	const struct connection_report *report = item;
	return slice_of(report->key, sizeof report->key);
}

static void connection_report_free(struct resolver *r, struct connection_report *report)
{
	if (!report) return;
	(void)map_del(&r->connections.reports, connection_report_key(report));
	report->account->remote_connection_count -= report->count;
	mem_free(report);
}

static bool cluster_has_node(const struct cluster *c, struct slice id)
{
	struct cluster_node node;
	for (const struct list *at = NULL; c->is_open && cluster_next(c, &at, &node);)
		if (slice_eq(node.node_id, id)) return true;
	return false;
}

/* The clients of a lost node are about to connect here. */
static void connections_drop_stale(struct resolver *r)
{
	struct map *reports = &r->connections.reports;
	struct connection_report **stale = mem_alloc((reports->count + 1) * sizeof(struct connection_report *)), *each;
	size_t count = 0;
	for (size_t at = 0; (each = map_next(reports, &at)) != NULL;)
		if (r->is_closed || io_now_ns(r->io) > each->time_ns + REPORT_LIFE_NS ||
			!cluster_has_node(r->parts.cluster, slice_of(each->key, NKEY_TEXT_BYTES)))
			stale[count++] = each;
	for (size_t i = 0; i < count; i++) connection_report_free(r, stale[i]);
	mem_free(stale);
}

static void connections_check(struct io_timer *t)
{
	struct resolver *r = CONTAINER_OF(t, struct resolver, connections.timer);
	connections_drop_stale(r);
	if (r->connections.reports.count) io_timer_start(r->io, t, CHECK_NS);
}

static void connections_note(struct resolver *r, struct slice node, struct account *account, json_int_t count)
{
	struct connection_report report = { .account = account, .count = (uint64_t)count, .time_ns = io_now_ns(r->io) };
	memcpy(report.key, node.p, NKEY_TEXT_BYTES);
	memcpy(report.key + NKEY_TEXT_BYTES, account->name.p, NKEY_TEXT_BYTES);
	connection_report_free(r, map_get(&r->connections.reports, connection_report_key(&report)));
	if (count <= 0 || count > INT32_MAX || account->max_connections < 0) return;
	account->remote_connection_count += report.count;
	map_put(&r->connections.reports, mem_dup(&report, sizeof report));
	if (!io_timer_is_armed(&r->connections.timer)) io_timer_start(r->io, &r->connections.timer, CHECK_NS);
}

static void connections_on_event(struct local_sub *s, const struct local_msg *m)
{
	struct resolver *r = CONTAINER_OF(s, struct resolver, connections.sub);
	json_t *event = m->payload.n ? json_loadb((const char *)m->payload.p, m->payload.n, 0, NULL) : NULL;
	struct slice node = slice_of_str(json_string_value(json_object_get(json_object_get(event, "server"), "id")));
	struct slice name = slice_of_str(json_string_value(json_object_get(event, "acc")));
	bool is_of_other =
		node.n == NKEY_TEXT_BYTES && name.n == NKEY_TEXT_BYTES && cluster_has_node(r->parts.cluster, node);
	struct account *account = is_of_other ? auth_account_load(r->auth, name) : NULL;
	if (account) connections_note(r, node, account, json_integer_value(json_object_get(event, "conns")));
	json_decref(event);
}

static void connections_subscribe(struct local_sub *s, enum err why)
{
	struct resolver *r = CONTAINER_OF(s, struct resolver, connections.sub);
	(void)why;
	enum err e = local_subscribe(&r->system, s, SLICE("$SYS.ACCOUNT.*.SERVER.CONNS"), SLICE_NULL);
	ASSERT(e == OK);
}

void connections_open(struct resolver *r)
{
	map_init(&r->connections.reports, r->auth->seed, connection_report_key);
	r->connections.timer.fire = connections_check;
	r->connections.sub = (struct local_sub) { .on_msg = connections_on_event, .on_end = connections_subscribe };
	connections_subscribe(&r->connections.sub, OK);
}

void connections_close(struct resolver *r)
{
	if (!r->connections.timer.fire) return;
	io_timer_stop(r->io, &r->connections.timer);
	connections_drop_stale(r);
	map_deinit(&r->connections.reports);
}
