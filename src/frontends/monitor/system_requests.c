/* SPDX-License-Identifier: Apache-2.0 */
/* Requests below $SYS.REQ, and those of report_gather. The subscriptions are announced to the other nodes, so every node
 * answers a PING. A request runs in a later turn, because it may close connections. The permission to publish to a subject is
 * the right to its report; outside the system account, reports are confined to the sender's account. */
#include "system.h"
#include "links/watch.h"

#include "report_run.h"
#include "thebes/auth_accounts.h"
#include "thebes/auth_requests.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/report_gather.h"
#include "thebes/audit.h"

enum {
	REQUESTS_MAX = 64,                   /* in progress, of one account; beyond that: error 429 */
	OPERATOR_REQUESTS_MAX = 1024,        /* of the system account, and of the nodes */
	ANSWER_BYTES_MAX = 32 * 1024 * 1024, /* of all answers in progress */
};

enum envelope {
	ENVELOPE_DATA,   /* {"server":…,"data":…} */
	ENVELOPE_STATSZ, /* {"server":…,"statsz":…} */
	ENVELOPE_NONE,
	ENVELOPE_NODE, /* {"node":…,"data":…} */
};

struct system_request {
	struct list link; /* in system.requests */
	struct served_account *home;
	struct report_run run;
	enum envelope envelope;
	struct buf reply;
	enum msg_audience audience;
};

/* What a subject asks for. */
struct question {
	const struct report_row *row; /* NULL: there is no such request */
	enum envelope envelope;
	struct slice account; /* to which the report is confined; empty: none */
};

struct endpoint {
	const char *subject; /* `%` stands for the id of this node */
	void (*resolve)(struct question *q, const struct served_account *a, const struct msg *m);
	bool is_private; /* only for the clients of this node */
};

struct served_account *served_account_find(const struct system *s, const struct account *a)
{
	return a ? map_get(&s->accounts, a->name) : NULL;
}

json_t *system_server_info(struct system *s)
{
	const struct monitor *m = s->monitor;
	json_t *o = json_object();
	put_str(o, "name", m->server_name);
	put_str(o, "host", m->conf->client.host);
	put_str(o, "id", m->server_id);
	if (conf_cluster_name(m->conf)) put_str(o, "cluster", m->conf->cluster.name);
	put_text_if_any(o, "domain", slice_of_str(m->conf->jetstream.domain));
	put_str(o, "ver", m->nats_version);
	put_server_labels(o, m->conf);
	put_feature_flags(o);
	json_object_set_new(o, "jetstream", json_boolean(m->conf->jetstream.enabled));
	put_u64(o, "flags", m->conf->jetstream.enabled); /* bit 0: JetStream */
	put_u64(o, "seq", ++s->sequence);
	put_time(o, "time", io_wall_ns(m->io));
	return o;
}

/* ---- requests that are not reports ---- */

static json_t *request_idz(const struct monitor *m, const json_t *params, struct report *out)
{
	(void)params;
	(void)out;
	json_t *o = json_object();
	put_str(o, "name", m->server_name);
	put_str(o, "host", m->conf->client.host);
	put_str(o, "id", m->server_id);
	return o;
}

static json_t *request_unsupported(const struct monitor *m, const json_t *params, struct report *out)
{
	(void)m;
	(void)params;
	(void)report_refuse(out, 501,
		"this request is not supported: it is about the internals of nats-server; see /metrics and `thebes "
		"doctor`");
	return NULL;
}

/* Returns false if the request is refused. */
static bool request_find_client(
	const struct monitor *m, const json_t *params, struct client_facts *f, struct report *out)
{
	uint64_t id;
	if (!report_number(params, "cid", &id, out)) return false;
	if (clients_facts(m->clients, id, f) && f->reason == CLOSE_NONE) return true;
	(void)report_refuse(out, 404, "no such client or leafnode id");
	return false;
}

/* Returns NULL if the request is refused, also for a connection of another protocol. */
static struct client *request_client(const struct monitor *m, const json_t *params, struct report *out)
{
	struct client_facts f;
	if (!request_find_client(m, params, &f, out)) return NULL;
	if (f.mqtt_protocol) (void)report_refuse(out, 400, "this request is only for NATS clients");
	return clients_find(m->clients, f.id);
}

static json_t *request_kick(const struct monitor *m, const json_t *params, struct report *out)
{
	struct client_facts f;
	if (!request_find_client(m, params, &f, out)) return NULL;
	if (m->store.api && f.account) {
		struct buf details = { 0 };
		buf_printf(&details, "id %llu, by the system account", (unsigned long long)f.id);
		audit_record(audit_of_api(m->store.api), &(struct audit_event) { .account = f.account->name,
								 .section = AUDIT_USE,
								 .action = "kick",
								 .kind = "client",
								 .details = buf_slice(&details) });
		buf_deinit(&details);
	}
	clients_kick(m->clients, f.id, SLICE("the system account"));
	return json_null();
}

static json_t *request_ldm(const struct monitor *m, const json_t *params, struct report *out)
{
	struct client *c = request_client(m, params, out);
	if (c && client_ask_to_leave(c)) return json_null();
	if (c) (void)report_refuse(out, 400, "client does not support Lame Duck Mode or is not ready to receive it");
	return NULL;
}

static bool reload_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	rest->is_waiting = m->reload.is_running(m->reload.arg);
	if (!rest->is_waiting && m->reload.error.n)
		(void)report_refuse(out, 500, "%.*s", SLICE_FMT(buf_slice(&m->reload.error)));
	return rest->is_waiting;
}

static void reload_free(struct report_rest *rest) { mem_free(rest); }

static json_t *request_reload(const struct monitor *m, const json_t *params, struct report *out)
{
	(void)params;
	m->reload.start(m->reload.arg);
	out->rest = mem_dup(&(struct report_rest) { .step = reload_step, .free = reload_free }, sizeof *out->rest);
	return NULL;
}

static json_t *request_connections(const struct monitor *m, const json_t *params, struct report *out)
{
	struct served_account *a = map_get(&m->system->accounts, json_get_slice(params, "acc"));
	out->is_for_other_node = !a;
	if (a) accounts_sum_traffic(m);
	if (!a) (void)report_refuse(out, 404, "there is no such account");
	return a ? system_connections_event(a) : NULL;
}

static void permission_add(void *lists, const char *action, const char *verdict, struct slice subject)
{
	json_t *list = json_object_get(lists, action);
	if (!json_object_get(list, verdict)) json_object_set_new(list, verdict, json_array());
	json_array_append_new(json_object_get(list, verdict), text_to_json(subject));
}

static json_t *permissions_to_json(const struct auth_session *session)
{
	json_t *o = json_pack("{s:{},s:{}}", "publish", "subscribe");
	int64_t count_max, expires_ns;
	auth_permissions_each(session, permission_add, o);
	if (auth_session_responses(session, &count_max, &expires_ns))
		json_object_set_new(o, "responses",
			json_pack("{s:I,s:I}", "max", (json_int_t)count_max, "ttl", (json_int_t)expires_ns));
	return o;
}

/* The parameter `cid` is the sender's. */
static json_t *request_user(const struct monitor *m, const json_t *params, struct report *out)
{
	const struct client *c = request_client(m, params, out);
	if (!c || !c->session.account) {
		(void)report_refuse(out, 404, "the sender is not connected");
		return NULL;
	}
	json_t *o = json_object();
	put_text(o, "user", c->session.how == AUTH_BY_TOKEN ? SLICE("[REDACTED]") : auth_session_name(&c->session));
	put_text(o, "account", c->session.account->name);
	put_text(o, "account_name", account_title(c->session.account));
	put_text_if_any(o, "user_name", auth_session_title(&c->session));
	if (c->session.permissions) json_object_set_new(o, "permissions", permissions_to_json(&c->session));
	int64_t left_s = c->session.ends_s - io_wall_ns(m->io) / (int64_t)SECONDS(1);
	if (c->session.ends_s > 0 && left_s > 0) put_u64(o, "expires", SECONDS(u64_min((uint64_t)left_s, INT32_MAX)));
	return o;
}

static const struct report_row idz_row = { .make = request_idz }, unsupported_row = { .make = request_unsupported },
			       profile_row = { .make = request_unsupported }, kick_row = { .make = request_kick },
			       ldm_row = { .make = request_ldm }, reload_row = { .make = request_reload },
			       user_row = { .make = request_user, .shows_inboxes = true },
			       connections_row = { .make = request_connections };

/* ---- subjects ---- */

static struct slice subject_token_at(struct slice subject, unsigned number)
{
	struct slice token = SLICE_NULL;
	size_t at = 0;
	for (unsigned i = 0; i <= number; i++)
		if (!subject_next(subject, &at, &token)) return SLICE_NULL;
	return token;
}

/* $SYS.REQ.SERVER.<PING or id>[.<verb>] */
static void resolve_server(struct question *q, const struct served_account *a, const struct msg *m)
{
	static const struct {
		const char *verb;
		const struct report_row *row;
		bool needs_id;
	} others[] = { { "IDZ", &idz_row, false }, { "KICK", &kick_row, true }, { "LDM", &ldm_row, true },
		{ "RELOAD", &reload_row, true }, { "PROFILEZ", &profile_row, false },
		{ "EXPVARZ", &unsupported_row, false }, { "IPQUEUESZ", &unsupported_row, false },
		{ "RAFTZ", &unsupported_row, false } };
	struct slice verb = subject_token_at(m->subject, 4);
	bool is_ping = slice_eq(subject_token_at(m->subject, 3), SLICE("PING"));
	(void)a;
	q->row = report_row_find(verb.n ? verb : SLICE("statsz"));
	if (q->row && q->row->requesters != REPORT_PUBLIC) q->row = NULL;
	for (size_t i = 0; i < COUNT_OF(others); i++)
		if (slice_eq_str(verb, others[i].verb) && !(is_ping && others[i].needs_id)) q->row = others[i].row;
	if (q->row && q->row->make == report_statsz) q->envelope = ENVELOPE_STATSZ;
	if (q->row == &idz_row) q->envelope = ENVELOPE_NONE;
}

/* $SYS.REQ.ACCOUNT.<account or PING>.<verb>; outside the system account also $SYS.REQ.SERVER.PING.CONNZ. */
static void resolve_account(struct question *q, const struct served_account *a, const struct msg *m)
{
	static const char *const verbs[][2] = { { "CONNZ", "connz" }, { "STATZ", "accstatz" }, { "SUBSZ", "subsz" },
		{ "LEAFZ", "leafz" }, { "JSZ", "account_jsz" }, { "INFO", "account_info" } };
	struct slice name = subject_token_at(m->subject, 3), verb = subject_token_at(m->subject, 4);
	for (size_t i = 0; i < COUNT_OF(verbs); i++)
		if (slice_eq_str(verb, verbs[i][0])) q->row = report_row_find(slice_of_str(verbs[i][1]));
	if (slice_eq(verb, SLICE("CONNS")))
		*q = (struct question) { .row = &connections_row, .envelope = ENVELOPE_NONE };
	q->account = slice_eq(name, SLICE("PING")) ? a->account->name : name;
	if (a->account->is_system && slice_eq(name, SLICE("PING")) && slice_eq(verb, SLICE("STATZ")))
		q->account = SLICE_NULL;
}

static void resolve_user(struct question *q, const struct served_account *a, const struct msg *m)
{
	(void)a;
	if (client_of_sink(m->from)) q->row = &user_row;
}

static void resolve_gather(struct question *q, const struct served_account *a, const struct msg *m)
{
	(void)a;
	*q = (struct question) { .row = report_row_find(subject_token_at(m->subject, 3)), .envelope = ENVELOPE_NODE };
}

static const struct endpoint system_endpoints[SERVED_SUBS_MAX] = { { "$SYS.REQ.USER.INFO", resolve_user, true },
	{ "$SYS.REQ.SERVER.PING", resolve_server, false }, { "$SYS.REQ.SERVER.PING.*", resolve_server, false },
	{ "$SYS.REQ.SERVER.%.*", resolve_server, false }, { "$SYS.REQ.ACCOUNT.*.*", resolve_account, false } };
static const struct endpoint account_endpoints[SERVED_SUBS_MAX] = { { "$SYS.REQ.USER.INFO", resolve_user, true },
	{ "$SYS.REQ.SERVER.PING.CONNZ", resolve_account, false },
	{ "$SYS.REQ.ACCOUNT.PING.CONNZ", resolve_account, false },
	{ "$SYS.REQ.ACCOUNT.PING.STATZ", resolve_account, false } };
static const struct endpoint gather_endpoints[SERVED_SUBS_MAX] = {
	{ GATHER_PREFIX GATHER_SELF ".*", resolve_gather, true }, { GATHER_PREFIX "%.*", resolve_gather, false }
};

/* ---- options ---- */

static bool filter_accepts(const json_t *params, const char *key, const char *own, bool is_exact)
{
	const char *wanted = json_string_value(json_object_get(params, key));
	if (!wanted || !*wanted) return true;
	return own && (is_exact ? strcmp(own, wanted) == 0 : strstr(own, wanted) != NULL);
}

static bool server_has_tag(const struct conf *c, const char *tag)
{
	for (size_t i = 0; i < c->server_tags.count; i++)
		if (slice_eq_nocase(slice_of_str(c->server_tags.at[i]), slice_of_str(tag))) return true;
	return false;
}

/* Returns false if the request is meant for other servers. */
static bool filters_accept(const struct monitor *m, const json_t *params)
{
	const json_t *tags = json_object_get(params, "tags");
	bool is_exact = json_is_true(json_object_get(params, "exact_match"));
	for (size_t i = 0; i < json_array_size(tags); i++)
		if (!server_has_tag(m->conf, json_string_value(json_array_get(tags, i)))) return false;
	return filter_accepts(params, "server_name", m->server_name, is_exact) &&
	       filter_accepts(params, "host", m->conf->client.host, is_exact) &&
	       filter_accepts(params, "cluster", conf_cluster_name(m->conf), is_exact) &&
	       filter_accepts(params, "domain", m->conf->jetstream.domain, true);
}

static bool cluster_has_node(const struct cluster *c, struct slice name)
{
	struct cluster_node n;
	for (const struct list *at = NULL; c && cluster_next(c, &at, &n);)
		if (slice_eq(n.node_name, name)) return true;
	return false;
}

/* Returns the cluster behind a gateway for which the request is meant, or an empty text. Each of its nodes is connected to
 * one of this cluster. */
static struct slice filters_find_other_cluster(const struct monitor *m, const json_t *params)
{
	const struct slice cluster = json_get_slice(params, "cluster"), name = json_get_slice(params, "server_name");
	const bool is_elsewhere = !filter_accepts(params, "cluster", conf_cluster_name(m->conf), false);
	const bool is_unknown = name.n && json_get_flag(params, "exact_match") && !slice_eq_str(name, m->server_name) &&
				!cluster_has_node(m->cluster, name);
	struct gateway_facts f;
	for (const struct list *at = NULL; gateways_next(m->gateways, &at, &f);)
		if ((is_elsewhere && slice_eq(f.cluster, cluster)) || (is_unknown && slice_eq(f.server_name, name)))
			return f.cluster;
	return SLICE_NULL;
}

/* Adds the names that the options have in a query, and what the subject decides. */
static void options_complete(json_t *params, const struct question *q, const struct msg *m)
{
	static const char *const names[][2] = { { "subscriptions", "subs" }, { "account", "acc" },
		{ "consumer", "consumers" }, { "leader_only", "leader-only" },
		{ "stream_leader_only", "stream-leader-only" }, { "include_unused", "unused" } };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (json_object_get(params, names[i][0]))
			json_object_set(params, names[i][1], json_object_get(params, names[i][0]));
	if (json_get_flag(params, "subscriptions_detail")) put_str(params, "subs", "detail");
	if (q->row == &user_row) put_u64(params, "cid", client_of_sink(m->from)->id);
	if (q->account.n == 0) return;
	json_object_set_new(params, "acc", json_stringn_nocheck((const char *)q->account.p, q->account.n));
	put_true(params, "auth", true);
	put_true(params, "subs", q->row->make == report_subsz);
}

/* ---- answers ---- */

static void answer_send(const struct system_request *r, struct report *report)
{
	struct system *s = r->home->system;
	struct report out = { 0 };
	json_t *o = json_object();
	if (r->envelope == ENVELOPE_NODE)
		put_str(o, "node", s->monitor->server_name);
	else
		json_object_set_new(o, "server", system_server_info(s));
	if (!report->is_json)
		json_object_set_new(o, "error",
			json_pack("{s:i,s:o}", "code", (int)report->status, "description",
				text_to_json(buf_slice(&report->body))));
	if (!report->is_json && r->run.row == &profile_row) /* the `nats` command shows only this one */
		json_object_set_new(o, "data", json_pack("{s:o}", "error", text_to_json(buf_slice(&report->body))));
	report_begin_object(&out, o);
	if (report->is_json && report->body.n && !slice_eq(buf_slice(&report->body), SLICE("null")))
		json_put_raw(&out.body, r->envelope == ENVELOPE_STATSZ ? "statsz" : "data", buf_slice(&report->body));
	json_end_object(&out.body);
	const struct msg m = { .subject = buf_slice(&r->reply),
		.payload = buf_slice(r->envelope == ENVELOPE_NONE && report->is_json ? &report->body : &out.body),
		.account = r->home->account,
		.audience = r->audience };
	(void)router_publish(&r->home->account->router, &m);
	buf_deinit(&out.body);
}

static void request_free(struct system_request *r)
{
	if (r->run.monitor) report_run_end(&r->run);
	r->home->request_count--;
	list_remove(&r->link);
	buf_deinit(&r->reply);
	mem_free(r);
}

static bool request_flush(struct report_run *run)
{
	size_t bytes = 0;
	if (!run->report.rest) return true;
	LIST_EACH (at, &run->monitor->system->requests)
		bytes += CONTAINER_OF(at, struct system_request, link)->run.report.body.n;
	if (bytes > ANSWER_BYTES_MAX)
		report_abandon(&run->report, 413, "the answer is too large: use offset and limit, or the HTTP page");
	return true;
}

static void request_done(struct report_run *run)
{
	struct system_request *r = CONTAINER_OF(run, struct system_request, run);
	struct report *report = &run->report;
	if (run->row->make == report_healthz && report->is_json) { /* a message has no status line */
		report->body.n--;
		json_put_u64(&report->body, "status_code", report->status);
		json_end_object(&report->body);
	}
	if (!report->is_for_other_node) answer_send(r, report);
	request_free(r);
}

static void request_refuse(struct system_request *r, unsigned status, const char *why)
{
	struct report report = { 0 };
	(void)report_refuse(&report, status, "%s", why);
	answer_send(r, &report);
	buf_deinit(&report.body);
	request_free(r);
}

static struct system_request *request_new(struct served_account *a, const struct question *q, const struct msg *m)
{
	struct system_request *r = NEW(struct system_request);
	*r = (struct system_request) { .home = a,
		.run = { .flush = request_flush, .done = request_done },
		.envelope = q->envelope,
		.audience = sink_audience(m->from, m->reply) };
	buf_append_slice(&r->reply, m->reply);
	list_push_back(&a->system->requests, &r->link);
	a->request_count++;
	return r;
}

/* Without an answer, the sender would take the other cluster for down. For jsz and statsz, the `nats` command ignores
 * errors: it would crash, or show zeros. */
static void request_refuse_if_remote(
	struct served_account *a, const struct question *q, const struct msg *m, const json_t *params)
{
	const struct slice cluster =
		a->account->is_system ? filters_find_other_cluster(a->system->monitor, params) : SLICE_NULL;
	struct buf why = { 0 };
	if (cluster.n == 0 || q->envelope == ENVELOPE_STATSZ || q->row == report_row_find(SLICE("jsz"))) return;
	buf_printf(
		&why, "system requests do not cross gateways: connect to a node of cluster %.*s", SLICE_FMT(cluster));
	request_refuse(request_new(a, q, m), 421, buf_str(&why));
	buf_deinit(&why);
}

/* Returns the options, or NULL if they are invalid. Go clients send `null` for none. */
static json_t *options_parse(struct slice body)
{
	if (body.n == 0 || slice_eq(body, SLICE("null"))) return json_object();
	return body.n <= JS_JSON_SMALL_BYTES ? js_json_load(body, &(struct js_error) { 0 }) : NULL;
}

enum { SYSTEM_REQUEST_WORK = 200 }; /* in units of router_stats.work */

/* Deliveries of consumers and replies of the server are no requests: their subject was not checked. */
static bool served_account_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct served_account *a = CONTAINER_OF(sink, struct served_account, sink);
	struct monitor *monitor = a->system->monitor;
	struct question q = { 0 };
	if (!m->from || m->to.n || m->reply.n == 0) return false;
	a->endpoints[sub - a->subs].resolve(&q, a, m);
	if (!q.row) return false;
	a->account->router.stats.work += SYSTEM_REQUEST_WORK + m->payload.n / 4;
	json_t *params = options_parse(m->payload);
	bool is_gathered = q.envelope == ENVELOPE_NODE;
	if (!params) {
		request_refuse(request_new(a, &q, m), 400, "the options must be a JSON object of at most 16 KiB");
	} else if (!is_gathered && !filters_accept(monitor, params)) {
		request_refuse_if_remote(a, &q, m, params);
		json_decref(params);
	} else if (a->request_count >= (a->endpoints == account_endpoints ? REQUESTS_MAX : OPERATOR_REQUESTS_MAX)) {
		json_decref(params);
		request_refuse(request_new(a, &q, m), 429, "too many requests are in progress");
	} else {
		if (!is_gathered) options_complete(params, &q, m);
		report_run_start(&request_new(a, &q, m)->run, monitor, q.row, params);
	}
	return true;
}

/* ---- accounts ---- */

static void served_account_subscribe(struct served_account *a, const struct endpoint *endpoints)
{
	struct buf subject = { 0 };
	if (a->endpoints == endpoints) return;
	for (size_t i = 0; i < SERVED_SUBS_MAX; i++) router_unsubscribe(&a->subs[i]);
	a->endpoints = endpoints;
	for (size_t i = 0; endpoints && i < SERVED_SUBS_MAX && endpoints[i].subject; i++) {
		buf_clear(&subject);
		for (const char *c = endpoints[i].subject; *c; c++)
			buf_append_slice(
				&subject, *c == '%' ? slice_of_str(a->system->monitor->server_id) : slice_of(c, 1));
		a->subs[i] = (struct sub) { .sink = &a->sink, .is_private = endpoints[i].is_private };
		enum err e = router_subscribe(&a->account->router, &a->subs[i], buf_slice(&subject), SLICE_NULL);
		ASSERT(e == OK);
	}
	buf_deinit(&subject);
}

static struct slice served_account_key(const void *item)
{
	return ((const struct served_account *)item)->account->name;
}

static struct served_account *served_account_get(struct system *s, struct account *account)
{
	static const struct sink_ops ops = { .deliver = served_account_deliver };
	struct served_account *a = served_account_find(s, account);
	if (a) return a;
	a = NEW(struct served_account);
	*a = (struct served_account) { .system = s, .account = account, .sink = { &ops } };
	map_put(&s->accounts, a);
	return a;
}

void monitor_serve_account(struct monitor *m, struct account *account)
{
	const struct endpoint *endpoints = slice_eq(account->name, GATHER_ACCOUNT) ? gather_endpoints
					   : account->is_system                    ? system_endpoints
					   : account->is_configured                ? account_endpoints
										   : NULL;
	if (endpoints || served_account_find(m->system, account))
		served_account_subscribe(served_account_get(m->system, account), endpoints);
}

void monitor_serve_accounts(struct monitor *m)
{
	(void)auth_account_get(m->auth, GATHER_ACCOUNT);
	LIST_EACH (at, &m->auth->account_list) monitor_serve_account(m, CONTAINER_OF(at, struct account, link));
}

void monitor_open(struct monitor *m)
{
	m->system = NEW(struct system);
	m->system->monitor = m;
	map_init(&m->system->accounts, m->auth->seed, served_account_key);
	list_init(&m->system->requests);
	monitor_serve_accounts(m);
	system_events_open(m->system);
	monitor_links_open(m);
}

void monitor_close(struct monitor *m)
{
	struct system *s = m->system;
	struct served_account *a;
	http_close(&m->http);
	monitor_links_close(m);
	if (!s || s->is_closed) return;
	for (size_t at = 0; (a = map_next(&s->accounts, &at)) != NULL;) served_account_subscribe(a, NULL);
	LIST_EACH_SAFE (at, &s->requests) request_free(CONTAINER_OF(at, struct system_request, link));
	system_events_close(s);
	s->is_closed = true;
}

void monitor_deinit(struct monitor *m)
{
	struct served_account *a;
	if (m->system) {
		monitor_close(m);
		for (size_t at = 0; (a = map_next(&m->system->accounts, &at)) != NULL;) mem_free(a);
		map_deinit(&m->system->accounts);
	}
	mem_free(m->system);
	monitor_links_free(m);
	buf_deinit(&m->reload.error);
	buf_deinit(&m->reload.rejection);
	http_deinit(&m->http);
}
