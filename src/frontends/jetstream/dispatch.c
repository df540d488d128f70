/* SPDX-License-Identifier: Apache-2.0 */
/* Receives requests and acks, checks their rights and their order, and calls their handlers. */
#include "jetstream_internal.h"
#include "scan_views.h"
#include "source_identity.h"

#include "thebes/api_answer_memory.h"
#include "thebes/api_cluster.h"
#include "thebes/auth_by_name.h"
#include "thebes/auth_delegation.h"
#include "thebes/auth_manage.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_sender.h"
#include "thebes/object_routes.h"
#include "thebes/sharing_guest.h"
#include "thebes/api_queue.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_jwt.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/requests/flow.h"
#include "thebes/requests/mirror.h"
#include "thebes/requests/region.h"
#include "thebes/requests/stations.h"
#include "thebes/station_by_name.h"
#include "thebes/station_schema.h"
#include "thebes/stored_user.h"

/* ---- order of requests ---- */

/* Returns true if an earlier request that changes the catalogue must finish first. This takes as long as a disk
 * write. So a stream can be used as soon as the request to create it was sent, and a stream that is created again
 * while the old one is being deleted remains. */
static bool must_wait(const struct api_request *r)
{
	LIST_EACH (node, &r->api->changes) {
		const struct api_request *before = CONTAINER_OF(node, struct api_request, link_by_change);
		if (before->arrival >= r->arrival) return false;
		bool is_same_stream = r->stream && before->stream && strcmp(before->stream, r->stream) == 0;
		if (before->account == r->account && api_row_waits_for(r->row, before->row, is_same_stream))
			return true;
	}
	return false;
}

/* Returns true if the request has or returns a schema, and this turn has parsed and printed enough of those. */
static bool must_wait_for_turn(const struct api_request *r)
{
	struct api *a = r->api;
	if (r->row->body != API_BODY_SCHEMA) return false;
	if (schema_texts_have_room(a->stations, SCHEMA_TEXT_API)) return false;
	io_timer_start(a->io, &a->timer, MILLIS(1));
	return true;
}

/* Returns the stream whose leader runs the request, if that must wait for early acknowledgements; else NULL. */
static struct stream *request_find_early_stream(const struct api_request *r)
{
	if ((r->row->runs_on != API_ON_STREAM && r->row->runs_on != API_ON_SOLE_REPLICA) || !r->stream) return NULL;
	const struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	return s && stream_has_early_acks(station_stream(s), r->arrival_ns) ? station_stream(s) : NULL;
}

/* A client that has a PubAck expects every request to see its message. So a request waits for the early acknowledgements of
 * its stream, and a list of a single node for all of them. While the disk does not answer, only stream_sync waits. */
static bool must_wait_for_early_acks(const struct api_request *r)
{
	const struct raft_groups *groups = r->api->stations->groups;
	if (!raft_has_early_acks(groups, r->arrival_ns) || log_disk_hang(groups->log) || log_is_stalled(groups->log))
		return false;
	return r->row->order == API_ORDER_LISTS ? !r->api->membership : request_find_early_stream(r) != NULL;
}

static bool must_be_postponed(const struct api_request *r)
{
	return must_wait(r) || must_wait_for_turn(r) || must_wait_for_early_acks(r);
}

/* Keeps the end from the request's arrival, unless the stream or its leader has changed since. */
static void request_note_stream_end(struct api_request *r)
{
	if (r->row->runs_on != API_ON_STREAM || !r->stream) return;
	const struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	const struct stream *stream = s ? station_stream(s) : nullptr;
	if (!stream || !stream_is_leader(stream))
		r->end = (struct api_stream_end) { 0 };
	else if (r->end.group != station_group(s) || r->end.term != stream_leader_term(stream))
		r->end = (struct api_stream_end) { station_group(s), stream_leader_term(stream),
			stream_inflight_last_seq(stream) + 1 };
}

/* A later message must not meet the old limits, or a stream that is being deleted. In a cluster other nodes run
 * and answer the request, so the client's node cannot tell when it ends. */
static bool request_precedes_messages(const struct api_request *r)
{
	const enum api_order order = r->row->order;
	return !r->api->membership && (order == API_ORDER_TAKES_SUBJECTS || order == API_ORDER_FREES_SUBJECTS);
}

static void request_run(struct api_request *r)
{
	request_note_stream_end(r);
	if (!api_region_refuses(r) && !api_group_rights_refuse(r) && !api_protection_refuses(r)) r->row->handler(r);
}

static void dispatch(struct api_request *r)
{
	struct api *a = r->api;
	r->arrival = a->arrivals++;
	r->arrival_ns = io_now_precise_ns(a->io);
	bool is_postponed = must_be_postponed(r);
	struct stream *early = is_postponed ? request_find_early_stream(r) : NULL;
	if (early) stream_hurry_early_acks(early);
	if (request_precedes_messages(r)) client_barrier_begin(&r->barrier, r->from, SLICE_NULL);
	if (is_postponed) request_note_stream_end(r);
	if (is_postponed) r->session = NULL;
	if (is_postponed) list_push_back(&a->postponed, &r->link_by_wait);
	if (api_row_changes_catalogue(r->row)) list_push_back(&a->changes, &r->link_by_change);
	if (!is_postponed) request_run(r);
}

static void dispatch_postponed(struct api *a)
{
	LIST_EACH_SAFE (node, &a->postponed) {
		struct api_request *r = CONTAINER_OF(node, struct api_request, link_by_wait);
		if (must_be_postponed(r)) continue;
		list_remove(&r->link_by_wait);
		request_run(r);
	}
}

/* ---- arrival of requests ---- */

/* A client whose consumer does not exist gets "no responders". */
bool api_consumer_next(const struct api_arrival *q)
{
	const struct api_account *a = q->home;
	const struct msg *m = q->msg;
	struct slice rest = q->names;
	ptrdiff_t dot = slice_find(rest, '.');
	struct station *s =
		dot < 0 ? NULL : stations_find(a->api->stations, a->account->name, slice_first(rest, (size_t)dot));
	return s && api_pull_from(s, slice_from(rest, (size_t)dot + 1), m, NULL);
}

bool api_pull_from(struct station *s, struct slice consumer, const struct msg *m, const struct pull_request *by_name)
{
	struct consumer *c = consumers_find(station_consumers(s), consumer);
	if (!c) return false;
	const char *doubt = stream_doubt(station_stream(s));
	if (doubt)
		consumer_refuse(c, doubt, m->reply, m->from);
	else if (by_name)
		consumer_pull_by_name(c, by_name, m->reply, m->from);
	else
		consumer_pull(c, m->payload, m->reply, m->from);
	return true;
}

static struct slice first_token(struct slice names)
{
	ptrdiff_t dot = slice_find(names, '.');
	return dot < 0 ? names : slice_first(names, (size_t)dot);
}

/* A connection that pulls from a consumer is a member of its group, which only its own node can record. */
bool api_rights_pull(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	struct sink *from = q->msg->from;
	struct slice stream = first_token(q->names), consumer = slice_from(q->names, stream.n + 1);
	const struct stations *stations = q->home->api->stations;
	const struct station *s = stations_find(stations, q->home->account->name, stream);
	if (!s) s = stations_find_by_name(stations, q->home->account->name, stream);
	if (s) stream = station_stream_name(s);
	if (s && from && from->ops->note_role && consumer.n && slice_find(consumer, '.') < 0)
		from->ops->note_role(from,
			&(struct sink_role) { .stream = stream, .group = consumer, .stream_id = station_group(s) });
	return api_rights_sender(q, rights, e);
}

/* A client whose stream does not allow direct gets receives "no responders". */
bool api_direct_get(const struct api_arrival *q)
{
	const struct station *s = stations_find(q->home->api->stations, q->home->account->name, first_token(q->names));
	const struct station *mirror = q->sender.n ? NULL : api_direct_stand_in(q->home, first_token(q->names));
	if (mirror ? !api_stand_in_is_ready(q->home, mirror) : !s || !stream_config(station_stream(s))->allow_direct)
		return false;
	if (q->msg->reply.n == 0) return true;
	struct api_request *r = api_direct_request_new(q->home, q->names, q->msg);
	if (mirror) {
		mem_free(r->stream);
		r->stream = api_text(station_stream_name(mirror));
	}
	buf_append_slice(&r->sender, q->sender);
	api_msg_get(r);
	return true;
}

/* Answers a request of an account without JetStream. Pulls and direct gets get "no responders" instead, and an
 * account that imports the API, or uses it over a leaf connection, leaves the answer to the other side. */
static bool refuse_disabled(struct api_account *a, const struct api_row *row, const struct msg *m)
{
	if (row->receiver || a->account->api_import_count) return false;
	if (a->api->conf && conf_has_empty_default_domain(a->api->conf, a->account->name)) return false;
	if (m->reply.n == 0) return true;
	struct api_request *r = api_request_new(a, m);
	r->type = row->type;
	api_refuse(r, JS_NOT_ENABLED_FOR_ACCOUNT, NULL);
	return true;
}

static bool row_is_pull(const struct api_row *row) { return row->receiver && row->runs_on == API_ON_STREAM; }

static bool row_is_station_request(const struct api_row *row)
{
	const struct slice subject = slice_of(row->subject, row->subject_bytes);
	return slice_has_prefix(subject, SLICE("THEBES.STATION.")) || slice_has_prefix(subject, SLICE("THEBES.GROUP."));
}

/* In an account that imports the API, the station request of a user with restrictions does not cross. Its job runs here,
 * so that each call is checked for the user before it crosses. */
static bool request_stays_with_importer(const struct api_account *a, const struct api_row *row, const struct msg *m)
{
	return a->account->api_import_count && row_is_station_request(row) &&
	       !auth_may_delegate(sink_origin(m->from), m->subject, m->subject, m->payload);
}

/* Returns true if a client published the message to this subject, so that its permissions were checked. Messages
 * that the server publishes or redirects (deliveries, statuses, answers) are not requests: they would run with the
 * server's rights. A message from another node was offered to the API of that node. */
static bool is_published(const struct msg *m)
{
	return m->from && m->from->ops->origin && m->to.n == 0 && !(m->flags & MSG_FROM_PEER);
}

/* Acks do without this check: their subject is all they need, and the sender behind a gateway costs a session. */
static bool is_request(const struct msg *m) { return is_published(m) && sink_origin(m->from).kind != SENDER_UNKNOWN; }

/* Estimated cost, in units of router_stats.work. */
enum { REQUEST_WORK = 100, NS_PER_REQUEST_WORK = 100 };

/* The answers about a schema show only the stations that a user with permissions may see. */
static void request_name_viewer(const struct api_row *row, const struct msg *m, struct api_rights *rights)
{
	if (row->links != LINKS_FILTERED) return;
	const struct sink_origin origin = sink_origin(m->from);
	if (origin.session && origin.session->permissions) rights->sender.name = origin.user;
}

/* Only the server reads and changes the content of the store of MQTT. Management users look after the stream as a whole. */
static bool request_spares_mqtt(const struct api_row *row, const struct api_arrival *q, struct js_error *e)
{
	static const char *const upkeep[] = { "THEBES.MQTT.", "STREAM.DELETE", "STREAM.SNAPSHOT", "STREAM.RESTORE",
		"STREAM.LEADER.", "STREAM.PEER.", "CONSUMER.LIST", "CONSUMER.NAMES", "DLS.INFO", "DLS.LIST",
		"THEBES.STREAM.", "THEBES.REGION." };
	const struct slice request = slice_of(row->subject, row->subject_bytes);
	if (row->names == 0 || !stream_name_is_of_mqtt(first_token(q->names))) return true;
	const struct sink_origin sender = sink_origin(q->msg->from);
	if (sender.kind == SENDER_SERVER || slice_eq(request, SLICE("STREAM.INFO"))) return true;
	for (size_t i = 0; i < COUNT_OF(upkeep); i++) {
		if (!slice_has_prefix(request, slice_of_str(upkeep[i]))) continue;
		return sender_is_management(sender) ||
		       js_error_set(e, JS_STATION_DENIED,
			       "only a management user may administer the sessions and messages of MQTT in %s",
			       MQTT_STORE_NAME);
	}
	return js_error_set(e, JS_STATION_DENIED, "%s is reserved for the sessions of MQTT", MQTT_STORE_NAME);
}

/* Repeats the checks for the user behind an import, and leaves in `rights` what both the import and the user have. */
static bool request_check_importing_user(
	const struct api_row *row, struct api_arrival q, struct api_rights *rights, struct js_error *e)
{
	struct sink *user = guest_restricted_sender(q.msg->from);
	if (!user || row_is_pull(row)) return true; /* the function of a pull checks nothing, but records a member */
	struct api_rights own = { 0 };
	struct msg as_user = *q.msg;
	as_user.from = user;
	q.msg = &as_user;
	if (!request_spares_mqtt(row, &q, e) || !api_inbox_allows(row, &q, e) || !row->rights(&q, &own, e))
		return false;
	rights->granted = (rights->granted & own.granted) |
			  ((rights->granted | own.granted) & (RELAY_READ_DENIED | RELAY_LIMITED));
	return true;
}

/* The sender's server has applied the row's rule, unless it is of another kind or version. */
static bool request_check_link(const struct api_row *row, const struct msg *m, struct js_error *e)
{
	if (row->links > LINKS_MANAGEMENT || !(m->flags & (MSG_FROM_LEAF | MSG_BY_SERVICE))) return true;
	if (row->links == LINKS_NEVER)
		return js_error_set(e, JS_STATION_DENIED, "only clients of this cluster can send this request");
	return sender_is_management(sink_origin(m->from)) ||
	       js_error_set(e, JS_STATION_DENIED, "over a link, this request needs a management user of Thebes");
}

/* Returns the bits by which the leader knows for whom a link acts. */
static uint8_t request_remote_rights(struct sink_origin sender)
{
	if (sender.kind == SENDER_LINK) return RELAY_FOR_REMOTE_USER | RELAY_FOR_UNKNOWN_USER;
	if (sender.kind != SENDER_CONFIRMED) return 0;
	return sender_is_management(sender) ? RELAY_BY_MANAGEMENT : RELAY_FOR_REMOTE_USER;
}

/* Runs the row's own check, and then limits the rights of a user who may read only certain groups. */
static bool request_check_row(
	const struct api_row *row, const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	if (!row->rights(q, rights, e)) return false;
	if (!row->receiver && auth_is_limited(sink_origin(q->msg->from).session, q->msg->subject))
		api_rights_limit(q, rights);
	return true;
}

/* Returns false if the request is refused. */
static bool request_check_rights(const struct api_row *row, const struct api_arrival *q, struct api_rights *rights)
{
	struct js_error e;
	if (api_relayed_rights(q->home->api, q->msg, rights) ||
		(request_spares_mqtt(row, q, &e) && api_inbox_allows(row, q, &e) &&
			request_check_row(row, q, rights, &e) && request_check_importing_user(row, *q, rights, &e) &&
			request_check_link(row, q->msg, &e)))
		return true;
	struct api_request *r = api_request_new(q->home, q->msg);
	r->type = row->type;
	r->is_direct = row->runs_on == API_ON_REPLICA; /* a direct get is refused with a status */
	r->error = e;
	if (!subject_is_private_request(q->msg->subject))
		buf_append_slice(&r->body, q->msg->payload); /* for the audit */
	api_fail(r);
	return false;
}

/* Returns true if another node handles the request. */
static bool request_relay(const struct api_row *row, const struct api_arrival *q, const struct api_rights *rights)
{
	if (!q->home->api->membership || row->runs_on == API_ON_ANY_NODE || rights->is_refused_here) return false;
	if (row->runs_on == API_ON_SOLE_REPLICA && api_replicated_group(q->home, first_token(q->names))) return false;
	struct api_route route = { .what = row->receiver ? API_RELAYED_READ : API_RELAYED_REQUEST,
		.prefix_n = q->prefix_n,
		.stream = row->runs_on == API_ON_CATALOGUE ? SLICE_NULL : first_token(q->names),
		.rights = *rights,
		.may_use_replica =
			row->runs_on == API_ON_REPLICA && !rights->sender.name.n /* an offer has no sender */ };
	const struct station *mirror = route.may_use_replica ? api_direct_stand_in(q->home, route.stream) : NULL;
	if (mirror) {
		route.stream = station_stream_name(mirror);
		route.may_use_replica = false;
	}
	return api_relay(q->home, &route, q->msg);
}

bool api_optional_body(struct api_request *r, const struct js_param *params, size_t count, struct json_t **root)
{
	const char *text = buf_str(&r->body);
	const char first = text[strspn(text, " \t\r\n")];
	if (first != '{' && first != '[') buf_clear(&r->body);
	return api_body(r, params, count, root);
}

static void request_start(
	const struct api_row *row, const struct api_arrival *q, const struct api_rights *rights, api_handler *run)
{
	struct api_request *r = api_request_new(q->home, q->msg);
	struct slice rest = q->names;
	r->row = row;
	r->type = row->type;
	r->rights = rights->granted;
	r->from = q->msg->from;
	r->session = sink_origin(q->msg->from).session;
	buf_append_slice(&r->change.actor, sink_origin(q->msg->from).actor);
	buf_append_slice(&r->sender, rights->sender.name);
	buf_append_slice(&r->sender_version, rights->sender.version);
	r->stream = row->names > 0 ? api_next_name(&rest) : NULL;
	r->consumer = row->names > 1 || rest.n ? api_next_name(&rest) : NULL;
	if (rest.n) r->tail = api_text(rest);
	/* An audit must not repeat the body of a misspelt request, which may have a password. */
	if (row != &api_row_unknown) buf_append_slice(&r->body, q->msg->payload);
	if (row->body == API_BODY_EMPTY && js_json_is_empty_request(buf_slice(&r->body))) buf_clear(&r->body);
	const char *too_new =
		row == &api_row_unknown ? api_level_5_refusal(slice_from(q->msg->subject, q->prefix_n)) : nullptr;
	if (too_new)
		api_refuse(r, JS_BAD_REQUEST, too_new);
	else if (row->body == API_BODY_EMPTY && r->body.n && !api_body_only_confirms(r))
		api_refuse(r, JS_NOT_EMPTY_REQUEST, NULL);
	else if (!api_members_are_known(r))
		api_fail(r);
	else
		run(r);
}

static bool request_accept(const struct api_row *row, struct api_arrival q)
{
	struct api_account *a = q.home;
	const struct msg *m = q.msg;
	struct api_rights rights = { 0 };
	if (m->reply.n && !request_check_rights(row, &q, &rights)) return true;
	request_name_viewer(row, m, &rights);
	if (!row->receiver) rights.granted |= request_remote_rights(sink_origin(m->from));
	const struct auth_session *session = a->account->auth->resolver ? sink_origin(m->from).session : NULL;
	/* A pod that only binds to a consumer keeps its owner's grant alive. */
	bool is_by_provider = session && !row->receiver && auth_session_is_oidc(session);
	if (session && (rights.sender.name.n || row->runs_on == API_ON_ANY_NODE || is_by_provider))
		auth_session_store_grant(session);
	if (session && !row->receiver && principal_tag(sink_origin(m->from).user).n &&
		auth_session_is_management(session))
		rights.granted |= RELAY_BY_MANAGEMENT;
	bool has_responder;
	if (row_is_pull(row) && api_dispatch_pull(&q, &rights, &has_responder)) return has_responder;
	if (m->reply.n && api_is_by_name(row, &q)) {
		request_start(row, &q, &rights, api_by_name);
		return true;
	}
	if (m->reply.n && request_relay(row, &q, &rights)) return true;
	q.sender = rights.sender.name;
	if (row->receiver) return row->receiver(&q);
	if (m->reply.n) request_start(row, &q, &rights, dispatch);
	return true;
}

/* Charges the measured time of a request, which may grow with the account. Reads of messages charge their own work. */
static bool request_accept_timed(const struct api_row *row, struct api_arrival q)
{
	if (row->receiver) return request_accept(row, q);
	struct io *io = q.home->api->io;
	struct router_stats *stats = &q.home->account->router.stats;
	const uint64_t began_ns = io_now_precise_ns(io), work = stats->work;
	const bool is_handled = request_accept(row, q);
	stats->work = u64_max(stats->work, work + (io_now_precise_ns(io) - began_ns) / NS_PER_REQUEST_WORK);
	return is_handled;
}

bool api_handle_request(struct api_account *a, size_t prefix_n, const struct msg *m)
{
	a->account->router.stats.work += REQUEST_WORK + m->payload.n / 8;
	if (m->subject.n <= prefix_n) return false;
	struct api_arrival q = { .home = a, .msg = m, .prefix_n = prefix_n };
	const struct api_row *row = api_row_find(a->api->table, slice_from(m->subject, prefix_n), &q.names);
	if (!a->is_enabled && !a->account->is_system && !request_stays_with_importer(a, row, m))
		return refuse_disabled(a, row, m);
	if (m->header.n && api_refuse_level(a, row, m)) return true;
	if (!api_request_has_identity(row, m->header)) return request_accept_timed(row, q);
	struct msg with_identity = *m;
	struct buf body = { 0 };
	api_identity_move_to_body(&with_identity, &body);
	q.msg = &with_identity;
	bool is_handled = request_accept_timed(row, q);
	buf_deinit(&body);
	return is_handled;
}

/* Shows a request about streams or consumers to the system account's subscribers, as `nats server watch api` expects: its
 * subject and its account, without its body. With no publisher and no reply subject, the copy is no request. */
static void request_show_to_system(const struct api_account *a, struct slice request)
{
	struct account *system = a->account->auth->system;
	const bool is_shown = slice_has_prefix(request, SLICE("STREAM.")) || slice_eq(request, SLICE("INFO")) ||
			      (slice_has_prefix(request, SLICE("CONSUMER.")) &&
				      !slice_has_prefix(request, SLICE("CONSUMER.MSG.NEXT.")));
	if (!is_shown || !system || system == a->account) return;
	struct buf subject = { 0 }, info = { 0 }, header = { 0 };
	buf_printf(&subject, "$JS.API.%.*s", SLICE_FMT(request));
	if (router_has_interest(&system->router, buf_slice(&subject), SLICE_NULL)) {
		json_begin(&info);
		json_put_text(&info, "acc", a->account->name);
		json_end_object(&info);
		header_start(&header, 0, NULL);
		(void)header_append(&header, SLICE("Nats-Request-Info"), buf_slice(&info));
		(void)router_publish(&system->router, &(struct msg) { .subject = buf_slice(&subject),
							      .header = buf_slice(&header),
							      .account = system,
							      .audience = MSG_FOR_CLIENTS });
	}
	buf_deinit(&subject);
	buf_deinit(&info);
	buf_deinit(&header);
}

/* Returns the length of `$JS.API.` or `$JS.DOMAIN.API.` in a subscription of the system account. */
static size_t system_prefix_bytes(const struct api_account *a, const struct sub *sub);

static bool api_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	size_t prefix_n = sub->subject.n - 1; /* length of `$JS.API.` or `$JS.DOMAIN.API.` */
	struct api_account *a = CONTAINER_OF(sink, struct api_account, api_sink);
	if (request_is_private(slice_from(m->subject, prefix_n))) return false;      /* see account_publish */
	if (object_subject_is_plain(slice_from(m->subject, prefix_n))) return false; /* see api_deliver_object */
	if (!is_request(m) || !api_may_cross(a, CLUSTER_EXPORT, m->subject, m->reply)) return false;
	if (m->reply.n) request_show_to_system(a, slice_from(m->subject, prefix_n));
	if (a->account->is_system) prefix_n = system_prefix_bytes(a, sub);
	return api_handle_request(a, prefix_n, m);
}

/* Publishes `$JS.DOMAIN.API.$O.…` without its prefix, if this cluster has that object store. */
static bool api_deliver_object(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct msg plain = *m;
	(void)sink;
	plain.subject = object_subject_plain(m->subject);
	plain.preview = NULL;
	return is_published(m) && object_subject_is_local(sub->router, plain.subject) &&
	       router_publish(sub->router, &plain) > 0;
}

static bool api_deliver_user_request(struct sink *sink, struct sub *sub, const struct msg *m)
{
	(void)sub;
	if (!slice_has_prefix(m->subject, SLICE("$JS.API."))) return false; /* not served under a domain */
	if (!is_request(m)) return false;
	struct api_account *a = CONTAINER_OF(sink, struct api_account, user_sink);
	return api_may_cross(a, CLUSTER_EXPORT, m->subject, m->reply) && api_handle_request(a, strlen("$JS.API."), m);
}

static bool api_deliver_ack(struct sink *sink, struct sub *sub, const struct msg *m)
{
	(void)sub;
	struct api_account *a = CONTAINER_OF(sink, struct api_account, ack_sink);
	if (!is_published(m)) return false;
	if (named_ack_suffix_bytes(m->subject)) return api_deliver_named_ack(sink, m);
	if (!api_ack_is_denied_pull(m)) return api_handle_ack(a, m);
	const struct msg ack = { .subject = m->subject,
		.payload = SLICE("+ACK"),
		.from = m->from,
		.account = m->account,
		.flags = m->flags };
	return api_handle_ack(a, &ack);
}

static bool api_deliver_flow_control(struct sink *sink, struct sub *sub, const struct msg *m)
{
	(void)sub;
	if (named_ack_suffix_bytes(m->subject)) return api_deliver_named_ack(sink, m);
	return is_published(m) && api_handle_flow_control(CONTAINER_OF(sink, struct api_account, flow_control_sink), m);
}

static const struct sink_ops api_sink_ops = { .deliver = api_deliver, .is_service = true };
static const struct sink_ops object_sink_ops = { .deliver = api_deliver_object };
static const struct sink_ops user_sink_ops = { .deliver = api_deliver_user_request };
static const struct sink_ops ack_sink_ops = { .deliver = api_deliver_ack, .is_service = true };
static const struct sink_ops flow_control_sink_ops = { .deliver = api_deliver_flow_control, .is_service = true };

/* ---- accounts ---- */

static void api_timer_fire(struct io_timer *t) { (void)t; /* only starts a turn: api_turn_end does the work */ }

static struct slice api_account_key(const void *item) { return ((const struct api_account *)item)->account->name; }

static const struct api_key jetstream_api_key = { "jetstream" };
struct jetstream_work *jetstream_work_of_api(const struct api *a) { return api_attached(a, &jetstream_api_key); }

#ifdef __SANITIZE_ADDRESS__
enum { SPARE_REQUESTS_MAX = 0 }; /* so that a use after the end of one is found */
#else
enum { SPARE_REQUESTS_MAX = 128 };
#endif

void api_init(struct api *a, struct io *io, struct diag *diag, struct stations *stations, struct catalogue *catalogue)
{
	*a = (struct api) { .io = io,
		.diag = diag,
		.stations = stations,
		.catalogue = catalogue,
		.print_stream = api_stream_info_print,
		.timer = { .fire = api_timer_fire } };
	list_init(&a->accounts);
	map_init(&a->by_account, 0, api_account_key);
	list_init(&a->waiting);
	list_init(&a->requests);
	pool_init(&a->spare_requests, sizeof(struct api_request), SPARE_REQUESTS_MAX);
	list_init(&a->changes);
	list_init(&a->postponed);
	list_init(&a->awaiting_memory);
	list_init(&a->gatherings);

	struct jetstream_work *work = NEW(struct jetstream_work);
	list_init(&work->snapshots);
	list_init(&work->holds);
	list_init(&work->scan_views);
	list_init(&work->restores);
	api_attach(a, &jetstream_api_key, work);
	api_dispatchers_init(a);
}

/* The system account has no streams, only the requests about the cluster. */
static const char *const system_subjects[] = { "$JS.API.THEBES.CLUSTER.*", "$JS.API.THEBES.AUDIT.LIST",
	"$JS.API.THEBES.DOCTOR", "$JS.API.THEBES.HISTORY.*", "$JS.API.THEBES.QUOTA.*", "$JS.API.SERVER.REMOVE",
	"$JS.API.SERVER.EVACUATE", "$JS.API.META.LEADER.STEPDOWN", "$JS.API.META.RESCUE", "$JS.API.ACCOUNT.PURGE.*",
	"$JS.API.THEBES.CATALOGUE.*" };

/* The `nats` command sends these with a domain. */
static const char *const domain_requests[] = { "SERVER.EVACUATE", "META.RESCUE" };
constexpr size_t SYSTEM_SUB_COUNT = COUNT_OF(system_subjects) + COUNT_OF(domain_requests);

struct served_api_account {
	struct api_account account;
	struct sub *system_subs; /* owned: for system_subjects, then for domain_requests; NULL in other accounts */
	struct sink object_sink;
	struct sub object_sub;
};

static size_t system_prefix_bytes(const struct api_account *a, const struct sub *sub)
{
	const size_t i = (size_t)(sub - CONTAINER_OF((uintptr_t)a, struct served_api_account, account)->system_subs);
	ASSERT(i < SYSTEM_SUB_COUNT);
	if (i < COUNT_OF(system_subjects)) return strlen("$JS.API.");
	return sub->subject.n - strlen(domain_requests[i - COUNT_OF(system_subjects)]);
}

static enum err system_account_subscribe(struct served_api_account *served)
{
	struct api_account *x = &served->account;
	struct router *router = &x->account->router;
	struct buf subject = { 0 };
	enum err e = OK;
	const char *domain = x->api->stations->domain ? x->api->stations->domain : "";
	served->system_subs = mem_zalloc(SYSTEM_SUB_COUNT * sizeof *served->system_subs);
	for (size_t i = 0; i < SYSTEM_SUB_COUNT && e == OK; i++) {
		const bool has_domain = i >= COUNT_OF(system_subjects);
		buf_clear(&subject);
		if (has_domain)
			buf_printf(&subject, "$JS.%s.API.%s", domain, domain_requests[i - COUNT_OF(system_subjects)]);
		else
			buf_append_str(&subject, system_subjects[i]);
		if (has_domain && !subject_is_literal(buf_slice(&subject))) break; /* there is no valid domain */

		served->system_subs[i] = (struct sub) { .sink = &x->api_sink, .is_private = true };
		e = router_subscribe(router, &served->system_subs[i], buf_slice(&subject), SLICE_NULL);
	}
	buf_deinit(&subject);
	return e;
}

static struct api_account *account_open(struct api *a, struct account *account)
{
	struct served_api_account *served = NEW(struct served_api_account);
	struct api_account *x = &served->account;
	*x = (struct api_account) { .api = a,
		.account = account,
		.api_sink = { &api_sink_ops },
		.user_sink = { &user_sink_ops },
		.ack_sink = { &ack_sink_ops },
		.flow_control_sink = { &flow_control_sink_ops } };
	list_init(&x->station_runs);
	list_init(&x->named_runs);
	api_queue_init(x);
	x->api_sub.sink = x->domain_sub.sink = &x->api_sink;
	account->user_api = &x->user_sink;
	x->ack_sub.sink = &x->ack_sink;
	x->flow_control_sub.sink = &x->flow_control_sink;
	x->api_sub.is_private = x->domain_sub.is_private = x->ack_sub.is_private = x->flow_control_sub.is_private =
		true;
	enum err e = account->is_system
			     ? system_account_subscribe(served)
			     : router_subscribe(&account->router, &x->api_sub, SLICE("$JS.API.>"), SLICE_NULL);
	ASSERT(e == OK);
	if (!account->is_system && a->stations->domain) {
		struct buf subject = { 0 };
		buf_printf(&subject, "$JS.%s.API.>", a->stations->domain);
		e = router_subscribe(&account->router, &x->domain_sub, buf_slice(&subject), SLICE_NULL);
		subject.n--;
		buf_append_str(&subject, OBJECT_PREFIX ">");
		served->object_sink.ops = &object_sink_ops;
		served->object_sub = (struct sub) { .sink = &served->object_sink, .is_private = true };
		if (e == OK)
			e = router_subscribe(&account->router, &served->object_sub, buf_slice(&subject), SLICE_NULL);
		if (e != OK)
			diag_line(a->diag, DIAG_ERROR,
				"api: %s is not a valid subject, so the JetStream domain is not served",
				buf_str(&subject));
		buf_deinit(&subject);
	}
	list_push_back(&a->accounts, &x->link);
	map_put(&a->by_account, x);
	return x;
}

static void account_free(struct api_account *x)
{
	list_remove_if_linked(&x->link);
	map_del(&x->api->by_account, x->account->name);
	x->account->user_api = NULL;
	api_station_runs_end(x);
	api_named_runs_end(x);
	api_queue_end(x);
	api_snapshots_end(x->api, x->account);
	api_restores_end(x->api, x->account);
	api_scan_views_end(x->api, x->account);
	api_dispatchers_end(x->api, x->account);
	router_unsubscribe(&x->api_sub);
	struct sub *system_subs = CONTAINER_OF(x, struct served_api_account, account)->system_subs;
	for (size_t i = 0; system_subs && i < SYSTEM_SUB_COUNT; i++)
		if (sub_is_active(&system_subs[i])) router_unsubscribe(&system_subs[i]);
	mem_free(system_subs);
	router_unsubscribe(&CONTAINER_OF(x, struct served_api_account, account)->object_sub);
	router_unsubscribe(&x->ack_sub);
	router_unsubscribe(&x->flow_control_sub);
	if (sub_is_active(&x->domain_sub)) router_unsubscribe(&x->domain_sub);
	mem_free(x);
}

void api_open_account(struct api *a, struct account *account, bool is_enabled)
{
	struct api_account *x = map_get(&a->by_account, account->name);
	if (x && x->is_system != account->is_system) { /* changed by a reload: it needs other subscriptions */
		account_free(x);
		x = NULL;
	}
	if (!x) x = account_open(a, account);
	x->is_system = account->is_system;
	if (is_enabled && !x->is_enabled) {
		enum err e = router_subscribe(&account->router, &x->ack_sub, SLICE("$JS.ACK.>"), SLICE_NULL);
		ASSERT(e == OK);
		e = router_subscribe(&account->router, &x->flow_control_sub, SLICE("$JS.FC.>"), SLICE_NULL);
		ASSERT(e == OK);
	} else if (!is_enabled && x->is_enabled) {
		router_unsubscribe(&x->ack_sub);
		router_unsubscribe(&x->flow_control_sub);
	}
	x->is_enabled = is_enabled;
}

bool api_counts(const struct api *a, const struct account *account, struct api_counts *out)
{
	const struct api_account *x = map_get(&a->by_account, account->name);
	*out = (struct api_counts) { x ? x->total : 0, x ? x->errors : 0 };
	return x && x->is_enabled;
}

uint64_t api_account_count(const struct api *a)
{
	uint64_t n = 0;
	LIST_EACH (node, &a->accounts) n += CONTAINER_OF(node, struct api_account, link)->is_enabled;
	return n;
}

void api_close(struct api *a)
{
	a->closing = true;
	api_end_pulls(a, NULL);
	api_gatherings_end(a);
	io_timer_stop(a->io, &a->timer);
	for (struct list *node; (node = list_pop_front(&a->accounts)) != NULL;)
		account_free(CONTAINER_OF(node, struct api_account, link));
	while (!list_is_empty(&a->waiting)) api_drop(CONTAINER_OF(a->waiting.next, struct api_request, link_by_wait));
	while (!list_is_empty(&a->postponed))
		api_drop(CONTAINER_OF(a->postponed.next, struct api_request, link_by_wait));
	while (!list_is_empty(&a->awaiting_memory))
		api_drop(CONTAINER_OF(a->awaiting_memory.next, struct api_request, link_by_wait));
}

void api_deinit(struct api *a)
{
	api_gatherings_end(a);
	api_restores_free(a);
	while (!list_is_empty(&a->requests)) api_drop(CONTAINER_OF(a->requests.next, struct api_request, link));
	pool_deinit(&a->spare_requests);
	map_deinit(&a->by_account);
	map_deinit(&jetstream_work_of_api(a)->dispatchers_by_key);
	mem_free(jetstream_work_of_api(a));
	api_attach(a, &jetstream_api_key, NULL);
}

/* ---- waiting for a created or changed stream ---- */

enum { WAIT_STEP_MS = 2 };

void api_turn_end(struct api *a)
{
	LIST_EACH_SAFE (node, &a->waiting) {
		struct api_request *r = CONTAINER_OF(node, struct api_request, link_by_wait);
		if (r->when_spread) {
			if (!api_has_spread(r)) continue;
			api_handler *then = r->when_spread;
			r->when_spread = NULL;
			list_remove(&r->link_by_wait);
			then(r);
		} else if (api_stream_ready(r)) {
			list_remove(&r->link_by_wait);
			api_stream_answer(r);
		} else if (io_now_ns(a->io) > r->wait_until_ns) {
			list_remove(&r->link_by_wait);
			api_refuse(r, JS_UNAVAILABLE, NULL);
		}
	}
	dispatch_postponed(a);
	if (!list_is_empty(&a->awaiting_memory)) api_answers_resume(a);
	if (!list_is_empty(&a->waiting) && !io_timer_is_armed(&a->timer))
		io_timer_start(a->io, &a->timer, MILLIS(WAIT_STEP_MS));
}
