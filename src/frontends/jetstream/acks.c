/* SPDX-License-Identifier: Apache-2.0 */
/* Passes acks and answers to flow control on to their consumer. */
#include "jetstream_internal.h"

#include "thebes/ack_path.h"
#include "thebes/api_cluster.h"
#include "thebes/auth_by_name.h"
#include "thebes/congestion.h"

enum { ACK_WORK = 10 }; /* estimated cost, in units of router_stats.work */

/* All nodes of a cluster have its domain, also those without a link of their own. */
static bool conf_has_links(const struct conf *conf)
{
	if (!conf) return false;
	const bool has_leaf_connections = conf->leaf.listen.is_on || conf->leaf.remote_count;
	return has_leaf_connections || conf->gateway.listen.is_on || conf->jetstream.domain;
}

/* An ack from a gateway has named this cluster, so it has reached no other. */
static enum ack_path ack_path_of(const struct api *api, const struct msg *m)
{
	const bool is_from_leaf = (m->flags & (MSG_FROM_LEAF | MSG_FROM_GATEWAY)) == MSG_FROM_LEAF;
	if (is_from_leaf || m->flags & (MSG_BY_SERVICE | MSG_BY_STREAM)) return ACK_PATH_CROSSED;
	return conf_has_links(api->conf) ? ACK_PATH_BESIDE_LINKS : ACK_PATH_LOCAL;
}

static bool ack_pass_to_consumer(struct api_account *a, const struct msg *m, enum ack_path path)
{
	a->account->router.stats.work += ACK_WORK;
	struct slice rest = slice_from(m->subject, sizeof "$JS.ACK." - 1);
	ptrdiff_t dot = slice_find(rest, '.');
	if (dot < 0) return false;
	struct slice stream = slice_first(rest, (size_t)dot);
	rest = slice_from(rest, (size_t)dot + 1);
	dot = slice_find(rest, '.');
	if (dot < 0) return false;
	struct slice consumer = slice_first(rest, (size_t)dot);
	if (a->api->membership &&
		api_relay(a, &(struct api_route) { .what = API_RELAYED_ACK, .ack_path = path, .stream = stream }, m))
		return true;
	struct station *s = stations_find(a->api->stations, a->account->name, stream);
	/* a stream in doubt cannot store acks: a double ack gets "no responders" at once */
	if (!s || stream_doubt(station_stream(s))) return false;

	const struct consumer_ack ack = { .tokens = slice_from(rest, (size_t)dot + 1),
		.payload = m->payload,
		.reply = m->reply,
		.header = m->header,
		.from = m->from,
		.path = path };
	const bool is_taken = consumers_receive_ack(station_consumers(s), consumer, &ack);
	if (is_taken && m->header.n >= CONGESTION_ACK_HEADER_BYTES) station_slow_worker(s, consumer, m);
	return is_taken;
}

bool api_handle_ack(struct api_account *a, const struct msg *m)
{
	return ack_pass_to_consumer(a, m, ack_path_of(a->api, m));
}

/* "No responders" must not overtake the confirmation of a namesake that has got the ack too. */
bool api_handle_relayed_ack(struct api_account *a, const struct msg *m, uint64_t sent_path)
{
	const enum ack_path path =
		sent_path ? (enum ack_path)u64_min(sent_path, ACK_PATH_CROSSED) : ack_path_of(a->api, m);
	return ack_pass_to_consumer(a, m, path) || path == ACK_PATH_CROSSED ||
	       router_passes_request_on(&a->account->router, m->subject);
}

bool api_deliver_named_ack(struct sink *sink, const struct msg *m)
{
	struct buf subject = { 0 };
	struct msg ack = *m;
	const bool is_named = ack_print_with_partition(&subject, m->subject);
	ack.subject = buf_slice(&subject);
	const bool is_taken = is_named && account_has_named_partition(m->account, ack_short_stream(ack.subject)) &&
			      sink->ops->deliver(sink, NULL, &ack);
	buf_deinit(&subject);
	return is_taken;
}

/* `$JS.FC.<stream>.<consumer>.<id>`: a subscriber answers a request for flow control. */
bool api_handle_flow_control(struct api_account *a, const struct msg *m)
{
	struct slice names[2], rest = m->subject;
	if (subject_token_count(rest) != 5) return false;
	rest = slice_from(rest, sizeof "$JS.FC." - 1);
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		size_t n = (size_t)slice_find(rest, '.');
		names[i] = slice_first(rest, n);
		rest = slice_from(rest, n + 1);
	}
	const struct api_route route = { .what = API_RELAYED_FLOW_CONTROL, .stream = names[0] };
	struct msg answer = *m;
	if (m->header.n) answer.payload = m->header; /* the relay carries no header */
	if (a->api->membership && api_relay(a, &route, &answer)) return true;
	struct station *s = stations_find(a->api->stations, a->account->name, names[0]);
	if (!s) return false;
	consumers_flow_control(station_consumers(s), names[1], m->subject, answer.payload);
	return true;
}
