/* SPDX-License-Identifier: Apache-2.0 */
/* Receives relayed requests, places streams, and answers the requests about leaders and members. */
#include "jetstream_internal.h"

#include <jansson.h>

#include "thebes/api_cluster.h"
#include "thebes/auto_replicas.h"
#include "thebes/balance.h"
#include "thebes/station_status.h"
#include "thebes/stream/replicas.h"

/* Charges the request to the turn, so that its route yields as a client would. */
static bool api_handle_relayed_request(struct api_account *a, const struct relay_msg *m, const struct msg *in)
{
	struct net *net = a->api->stations->relay->peers->cluster->host.net;
	const struct router_stats *stats = &a->account->router.stats;
	const uint64_t work = stats->work;
	const bool is_handled = api_handle_request(a, m->number, in);
	net->work += stats->work - work;
	return is_handled;
}

/* Returns false for "no responders". */
static bool api_handle_relayed(struct api_account *a, const struct relay_msg *m)
{
	struct msg in = api_relayed_as_msg(a, m);
	if (m->what == API_RELAYED_ACK) in.header = m->client;
	bool is_request = m->what <= API_RELAYED_READ || m->what == API_RELAYED_GET_OFFER;
	if (is_request && m->from && !api_may_cross(a, CLUSTER_IMPORT, m->subject, m->reply)) return false;
	switch (m->what) {
	case API_RELAYED_REQUEST: return api_handle_relayed_request(a, m, &in);
	case API_RELAYED_READ: return api_handle_request(a, m->number, &in);
	case API_RELAYED_GET_OFFER: return api_replica_get_on_offer(a, m) || api_handle_request(a, m->number, &in);
	case API_RELAYED_GET_RETURN:
		return api_replica_get_on_return(a, m, &in, api_msg_get) || api_handle_request(a, m->number, &in);
	case API_RELAYED_ACK: return a->is_enabled && api_handle_relayed_ack(a, &in, m->number);
	case API_RELAYED_FLOW_CONTROL:
		return a->is_enabled && slice_has_prefix(m->subject, SLICE("$JS.FC.")) &&
		       api_handle_flow_control(a, &in);
	case API_RELAYED_CHANGE: api_change_on_relayed(a, m); return true;
	default: return false;
	}
}

static void api_on_relayed(void *arg, const struct relay_msg *m)
{
	struct api *api = arg;
	struct api_account *a = map_get(&api->by_account, m->account);
	api->hops = m->hops;
	if (m->what == API_RELAYED_QUESTION)
		api_gather_on_question(api, m);
	else if (m->what == API_RELAYED_ANSWER)
		api_gather_on_answer(api, m);
	else if (!a || !api_handle_relayed(a, m))
		relay_answer_no_responders(api->stations->relay, m);
}

void api_join(struct api *a, struct membership *membership)
{
	a->membership = membership;
	a->stations->relay->handlers[RELAY_API] = (struct relay_handler) { api_on_relayed, api_on_refused, a };
}

/* ---- placement ---- */

uint16_t api_own_member(const struct api *a)
{
	const struct catalogue_members *members = catalogue_members(a->catalogue);
	for (unsigned i = 0; i < members->count; i++)
		if (members->at[i].id == a->stations->self) return (uint16_t)(1u << i);
	return 0;
}

/* Adds the bytes that other requests in flight reserve on each member. */
static void place_add_coming(const struct api_request *r, struct place_request *q)
{
	LIST_EACH (at, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(at, struct api_request, link);
		if (other == r || !other->in_catalogue || other->config.storage != r->config.storage) continue;
		const struct station *s =
			stations_find(r->api->stations, other->account->name, slice_of_str(other->stream));
		uint64_t more = station_config_reserved_bytes(&other->config);
		if (s) more -= u64_min(more, station_config_reserved_bytes(station_listed_config(s)));
		for (unsigned i = 0; i < CATALOGUE_MEMBERS_MAX; i++)
			if (other->catalogue_req.members >> i & 1)
				q->coming_bytes[i] += u64_min(more, UINT64_MAX - q->coming_bytes[i]);
	}
}

/* With gateways, nats-server would create the stream in the named cluster. Without them the name is ignored. */
static bool place_is_in_this_cluster(struct api_request *r)
{
	const struct conf *conf = r->api->conf;
	if (!conf || !conf->gateway.listen.is_on || !r->config.placement) return true;
	json_t *placement = js_json_load(slice_of_str(r->config.placement), &(struct js_error) { 0 });
	const char *name = json_string_value(js_json_get(placement, "cluster"));
	bool is_here = !name || !*name || strcmp(name, conf->gateway.name) == 0;
	if (!is_here)
		(void)js_error_set(&r->error, JS_STREAM_CONFIG,
			"placement.cluster is %.100s, but this is cluster %.100s: send the request to the JetStream "
			"domain "
			"of the other cluster",
			name, conf->gateway.name);
	json_decref(placement);
	if (!is_here) api_fail(r);
	return is_here;
}

void api_choose_replicas(struct api_request *r)
{
	struct place_request q = { .account = r->account->name, .config = &r->config };
	place_add_coming(r, &q);
	stream_config_set_auto_replicas(&r->config, auto_replicas_choose(r->api->membership, r->account, q));
}

bool api_place(struct api_request *r)
{
	struct membership *m = r->api->membership;
	const struct catalogue_stream *row =
		catalogue_find(r->api->catalogue, r->account->name, slice_of_str(r->stream));
	if (!row && !place_is_in_this_cluster(r)) return false;
	if (!m) return true;
	struct place_request q = { .account = r->account->name,
		.config = &r->config,
		.placed = row ? catalogue_placed_on(&row->placement) : 0 };
	if (r->config.num_replicas < __builtin_popcount(q.placed)) {
		q.placed = membership_keep(m, row, (unsigned)r->config.num_replicas);
		if (!q.placed) {
			api_refuse(r, JS_UNAVAILABLE, NULL);
			return false;
		}
	}
	place_add_coming(r, &q);
	r->catalogue_req.members = membership_place(m, &q, &r->error);
	if (r->catalogue_req.members) return true;
	api_fail(r);
	return false;
}

/* ---- leaders and members ---- */

/* A tool that spreads the consumers of a stream over the nodes would report success, although each request moves them
 * all. */
static bool step_down_would_divide(const struct api_request *r, const struct station *s, const char *preferred)
{
	struct stream_state state;
	stream_state(station_stream(s), &state);
	return r->consumer && preferred && *preferred && state.consumer_count > 1;
}

/* Consumers belong to the group of their stream, so their leader moves with the stream's. As with nats-server, the
 * answer means that the move has begun. */
void api_step_down(struct api_request *r)
{
	struct station *s = NULL;
	if (!api_is_clustered(r) || (r->consumer ? !api_consumer(r, &s) : !(s = api_station(r)))) return;
	json_t *root;
	if (!api_optional_body(r, NULL, 0, &root)) return;
	const char *preferred = json_string_value(js_json_get(js_json_get(root, "placement"), "preferred"));
	if (step_down_would_divide(r, s, preferred)) {
		json_decref(root);
		api_refuse(r, JS_BAD_REQUEST,
			"all consumers of a stream have its leader, so choose the leader of the stream instead");
		return;
	}
	enum err e = membership_step_down(r->api->membership, station_group(s), slice_of_str(preferred));
	json_decref(root);
	struct buf b = { 0 };
	if (e == ERR_NOT_FOUND) {
		api_refuse(r, JS_BAD_REQUEST, "no other replica of the stream is ready to lead");
	} else if (e != OK) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
	} else {
		balance_hold(r->api->membership, station_group(s));
		json_put_bool(&b, "success", true);
		api_answer(r, &b);
	}
}

void api_cluster_info(struct api_request *r)
{
	struct buf b = { 0 };
	if (!api_is_clustered(r)) return;
	membership_print(&b, r->api->membership);
	upgrade_print(&b, r->api->upgrade);
	if (r->account->is_system) json_put_bool(&b, "system_account", true); /* it has no streams to list */
	api_answer(r, &b);
}
