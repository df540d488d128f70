/* SPDX-License-Identifier: Apache-2.0 */
/* The API in a cluster: relays requests to leaders, and waits until all nodes have a change.
 *
 *   create, update, delete, restore, lists, a stream that this node does not know ──> the leader of the catalogue
 *   everything else about a stream ──> the leader of the stream
 *   a committed create or update ──all nodes have applied it──> the leader of the stream, which answers */
#include "thebes/api_cluster.h"

#include "thebes/auth_sender.h"
#include "thebes/congestion.h"
#include "thebes/lease_header.h"
#include "thebes/local.h"
#include "thebes/nak_reason.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/sources.h"

#define SPREAD_WAIT_NS SECONDS(1)
#define ELECTION_WAIT_NS SECONDS(5) /* for the first leader of a new stream */
enum { HOPS_MAX = 4 };
enum { CHANGE_CREATES = 1, CHANGE_WAS_WRITTEN = 2 }; /* flags of API_RELAYED_CHANGE */

static struct relay *api_relay_of(const struct api *a) { return a->stations->relay; }

bool api_is_clustered(struct api_request *r)
{
	if (r->api->membership) return true;
	api_refuse(r, JS_CLUSTER_REQUIRED, NULL);
	return false;
}

/* ---- relaying ---- */

bool api_may_cross(const struct api_account *a, enum cluster_way way, struct slice subject, struct slice reply)
{
	bool is_own = slice_has_prefix(reply, SLICE(LOCAL_INBOX_PREFIX)) ||
		      slice_has_prefix(reply, SLICE(SOURCE_LOCAL_INBOX "."));
	return !a->api->membership || is_own ||
	       cluster_permits_request(api_relay_of(a->api)->peers->cluster, way, a->account, subject, reply);
}

struct msg api_relayed_as_msg(struct api_account *a, const struct relay_msg *m)
{
	return (struct msg) { .subject = m->subject,
		.reply = m->reply,
		.header = m->header,
		.payload = m->payload,
		.from = &api_relay_of(a->api)->sink,
		.account = a->account };
}

static struct api_request *relayed_request_new(struct api_account *a, const struct relay_msg *m)
{
	const struct msg in = api_relayed_as_msg(a, m);
	struct api_request *r = api_request_new(a, &in);
	r->audience = m->audience;
	buf_clear(&r->client); /* the relay may be delivering another message */
	buf_append_slice(&r->client, m->client);
	return r;
}

static const char *change_response_type(const struct relay_msg *m)
{
	return m->flags & CHANGE_CREATES ? "stream_create_response" : "stream_update_response";
}

void api_on_refused(void *arg, const struct relay_msg *m, enum relay_refusal why)
{
	struct api *api = arg;
	struct api_account *a = map_get(&api->by_account, m->account);
	if (!a || (m->what != API_RELAYED_REQUEST && m->what != API_RELAYED_CHANGE)) {
		/* Pulls, acks and direct gets have no error for congestion, so they time out. */
		if (why == RELAY_NO_LEADER) relay_answer_no_responders(api_relay_of(api), m);
		return;
	}
	struct api_request *r = relayed_request_new(a, m);
	struct slice names;
	r->type = m->what == API_RELAYED_CHANGE
			  ? change_response_type(m)
			  : api_row_find(api->table, slice_from(m->subject, m->number), &names)->type;
	api_refuse(r, JS_UNAVAILABLE, NULL);
}

/* Nodes may disagree about a leader for a moment, and pass a request back and forth. */
/* Returns the queue for which the sender of a large ack should wait, or NULL. */
static struct congestion *api_relay_send(struct api *a, const struct relay_msg *m, uint64_t hold_ns)
{
	if (m->hops < HOPS_MAX) return relay_send(api_relay_of(a), m, hold_ns);
	api_on_refused(a, m, RELAY_NO_LEADER);
	return NULL;
}

bool api_relayed_rights(const struct api *a, const struct msg *m, struct api_rights *rights)
{
	const struct relay *relay = api_relay_of(a);
	if (!a->membership || m->from != &relay->sink) return false;
	*rights = (struct api_rights) { .granted = relay->delivering->rights, .sender = relay->delivering->sender };
	return true;
}

bool api_relay(struct api_account *a, const struct api_route *route, const struct msg *m)
{
	struct relay *relay = api_relay_of(a->api);
	const struct station *s =
		route->stream.n ? stations_find(a->api->stations, a->account->name, route->stream) : NULL;
	/* Only the leader of the catalogue answers "not found". "No responders" is not final: a current catalogue is
	 * enough. */
	if (!s && route->what != API_RELAYED_REQUEST && membership_is_current(a->api->membership)) return false;
	uint64_t group = s ? station_group(s) : CATALOGUE_GROUP;
	if (relay_is_local(relay, group)) return false;
	bool is_pull = route->what == API_RELAYED_ACK && slice_has_prefix(m->payload, SLICE("+NXT"));
	bool is_progress = route->what == API_RELAYED_ACK && slice_has_prefix(m->payload, SLICE("+WPI"));
	bool names_actor = route->what <= API_RELAYED_READ || is_pull || is_progress;
	struct buf client = { 0 };
	if (route->what == API_RELAYED_REQUEST) api_client_print(&client, a, m);
	if (route->what == API_RELAYED_ACK) nak_reason_print_relayed(&client, nak_reason_of(m->header));
	if (route->what == API_RELAYED_ACK && header_asks_for_lease_check(m->header))
		(void)header_append(&client, SLICE(LEASE_HEADER), SLICE(LEASE_CHECK));
	if (route->what == API_RELAYED_ACK && m->header.n) result_header_relay(&client, m->header);
	if (is_progress && m->header.n) progress_header_relay(&client, m->header);
	const struct relay_msg out = { .kind = RELAY_API,
		.what = (uint8_t)route->what,
		.hops = m->from == &relay->sink ? a->api->hops : 0,
		.audience = m->reply.n ? sink_audience(m->from, m->reply) : MSG_FOR_NOBODY,
		.rights = route->rights.granted,
		.sender = is_pull ? (struct sink_user) { .name = sink_origin(m->from).user } : route->rights.sender,
		.group = group,
		.number = route->prefix_n,
		.account = a->account->name,
		.subject = m->subject,
		.reply = m->reply,
		.payload = m->payload,
		.lineage = names_actor ? sink_origin(m->from).actor : SLICE_NULL,
		.client = buf_slice(&client),
		.lane = msg_lane(m, true) };
	const bool is_offered = s && route->may_use_replica && api_replica_get_offer(a->api, s, &out);
	struct congestion *queue = is_offered ? NULL : api_relay_send(a->api, &out, RELAY_HOLD_NS);
	if (queue && route->what == API_RELAYED_ACK && m->header.n >= CONGESTION_ACK_HEADER_BYTES)
		msg_slow_publisher(m, queue);
	if (client.p) buf_deinit(&client);
	return true;
}

uint64_t api_replicated_group(const struct api_account *a, struct slice stream)
{
	const struct catalogue_stream *row =
		a->api->membership ? catalogue_find(a->api->catalogue, a->account->name, stream) : NULL;
	return row && __builtin_popcount(catalogue_placed_on(&row->placement)) > 1 ? row->group : 0;
}

void api_pass_to_node(struct api_request *r, uint64_t node)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.%s.%s", r->row->subject, r->stream);
	const struct relay_msg out = { .kind = RELAY_API,
		.what = API_RELAYED_REQUEST,
		.audience = r->audience,
		.rights = r->rights,
		.sender = { .name = buf_slice(&r->sender), .version = buf_slice(&r->sender_version) },
		.number = strlen("$JS.API."),
		.account = r->account->name,
		.subject = buf_slice(&subject),
		.reply = api_reply(r),
		.payload = buf_slice(&r->body),
		.lineage = buf_slice(&r->change.actor),
		.client = buf_slice(&r->client) };
	if (relay_send_to(api_relay_of(r->api), node, &out))
		api_drop(r);
	else
		api_refuse(r, JS_UNAVAILABLE, NULL);
	buf_deinit(&subject);
}

void api_change_on_relayed(struct api_account *a, const struct relay_msg *m)
{
	if (!relay_is_local(api_relay_of(a->api), m->group)) {
		(void)api_relay_send(a->api, m, RELAY_HOLD_NS);
		return;
	}
	struct api_request *r = relayed_request_new(a, m);
	r->type = change_response_type(m);
	r->stream = api_text(m->stream);
	r->did_create = m->flags & CHANGE_CREATES;
	r->has_changed = m->flags & CHANGE_WAS_WRITTEN;
	r->catalogue_index = m->number;
	buf_append_slice(&r->body, m->payload);
	api_wait(r);
}

/* ---- changes of the catalogue ---- */

void api_after_spread(struct api_request *r, api_handler *then)
{
	if (!r->api->membership || r->api->closing) {
		then(r);
		return;
	}
	r->catalogue_index = catalogue_index(r->api->catalogue);
	r->when_spread = then;
	api_wait(r);
	r->wait_until_ns = io_now_ns(r->api->io) + SPREAD_WAIT_NS;
}

bool api_has_spread(const struct api_request *r)
{
	LIST_EACH (at, &api_relay_of(r->api)->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && p->claims.catalogue_index < r->catalogue_index)
			return io_now_ns(r->api->io) > r->wait_until_ns;
	}
	return true;
}

void api_answer_change(struct api_request *r)
{
	struct api *a = r->api;
	r->change.is_settled = true;
	const struct station *s =
		a->membership ? stations_find_any(a->stations, r->account->name, slice_of_str(r->stream)) : NULL;
	/* A kept restore stays hidden until it has applied the update. */
	if (a->membership && !(s && r->has_changed && station_is_restoring(s))) s = api_station(r);
	if (a->membership && !s) return;
	if (!s || relay_is_local(api_relay_of(a), station_group(s))) {
		api_wait(r);
		return;
	}
	const struct relay_msg out = { .kind = RELAY_API,
		.what = API_RELAYED_CHANGE,
		.flags = (uint8_t)((r->did_create ? CHANGE_CREATES : 0) | (r->has_changed ? CHANGE_WAS_WRITTEN : 0)),
		.hops = 1, /* the request may have come from another node */
		.audience = r->audience,
		.group = station_group(s),
		.number = r->catalogue_index,
		.account = r->account->name,
		.stream = slice_of_str(r->stream),
		.subject = slice_of_str(r->audited),
		.reply = api_reply(r),
		.payload = r->audited ? buf_slice(&r->body) : SLICE_NULL,
		.client = buf_slice(&r->client) };
	(void)api_relay_send(a, &out, ELECTION_WAIT_NS);
	api_drop(r);
}
