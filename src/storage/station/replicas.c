/* SPDX-License-Identifier: Apache-2.0 */
/* A station in a cluster: relays messages to the leader, announces its own leadership, and reports the replicas.
 *
 * A message is relayed once, to the leader of one term. If it were passed on to a later leader, it could arrive behind
 * a later message of the same publisher. */
#include "station_internal.h"

#include "thebes/auth_sender.h"
#include "thebes/js_json.h"
#include "thebes/station_transfer.h"

#define TRANSFER_DEFERRAL_NS SECONDS(2)

/* ---- messages ---- */

/* relay_msg.what. A request about an origin has only a payload. */
enum { RELAYED_MESSAGE, RELAYED_ORIGIN };
enum { RELAYED_MAY_ACK_EARLY = 1 }; /* relay_msg.flags */

static void station_relay_as(struct station *s, uint8_t what, const struct msg *m, struct reply_to to)
{
	const struct relay_msg out = { .kind = RELAY_PUBLISH,
		.what = what,
		.flags = m->flags & MSG_MAY_ACK_EARLY ? RELAYED_MAY_ACK_EARLY : 0,
		.audience = to.audience,
		.group = s->group,
		.account = s->account->name,
		.stream = station_stream_name(s),
		.subject = m->subject,
		.reply = to.subject,
		.header = m->header,
		.payload = m->payload,
		.lineage = m->lineage ? *m->lineage : SLICE_NULL,
		.lane = msg_lane(m, true) };
	struct congestion *queue = relay_send(s->stations->relay, &out, RELAY_HOLD_NS);
	if (queue) msg_slow_publisher(m, queue);
}

void station_relay(struct station *s, const struct msg *m, struct reply_to to)
{
	station_relay_as(s, RELAYED_MESSAGE, m, to);
}

void station_relay_origin(struct station *s, struct slice encoded, struct reply_to to)
{
	station_relay_as(s, RELAYED_ORIGIN, &(struct msg) { .payload = encoded }, to);
}

/* Clients upload an object by pipelining its chunks, and send a chunk again after "no responders". If a later chunk has
 * reached the next leader meanwhile, the upload succeeds with its chunks out of order. An error makes it fail
 * instead. */
void station_turn_away(struct station *s, struct reply_to to)
{
	const struct relay_msg m = { .account = s->account->name, .reply = to.subject, .audience = to.audience };
	struct js_error e;
	if (station_holds_objects(s)) {
		(void)js_error_set(
			&e, JS_UNAVAILABLE, "the object store has no leader at the moment: repeat the upload");
		station_send_error(s, to, &e);
	} else {
		relay_answer_no_responders(s->stations->relay, &m);
	}
}

static void stations_on_refused(void *arg, const struct relay_msg *m, enum relay_refusal why)
{
	struct stations *t = arg;
	struct station *s = stations_find(t, m->account, m->stream);
	const struct reply_to to = { m->reply, m->audience };
	struct js_error e;
	diag_count(t->diag, COUNTER_publishes_refused);
	if (!s) {
		relay_answer_no_responders(t->relay, m);
	} else if (why == RELAY_NO_LEADER) {
		station_turn_away(s, to);
	} else {
		(void)js_error_set(&e, JS_INSUFFICIENT_RESOURCES,
			"too many messages wait for the leader of the stream. Try again in a moment");
		station_send_error(s, to, &e);
	}
}

/* A stream may be on its way back to this node; then another one still leads it. */
bool station_is_only_here(const struct station *s)
{
	const struct stations *t = s->stations;
	uint64_t leader = relay_leader(t->relay, s->group);
	if (leader && leader != t->self) return false;
	const struct catalogue_stream *row = catalogue_find(t->catalogue, s->account->name, station_stream_name(s));
	const struct catalogue_members *members = catalogue_members(t->catalogue);
	for (unsigned i = 0; row && i < members->count; i++)
		if (members->at[i].id == t->self) return catalogue_placed_on(&row->placement) == 1u << i;
	return false;
}

bool station_is_trusted(const struct station *s)
{
	const struct stations *t = s->stations;
	if (t->trust == TRUST_ALL || !stream_group(s->stream)) return true;
	struct group_status g;
	group_status(stream_group(s->stream), &g);
	return !g.is_sole_voter || g.is_recovered || (t->trust == TRUST_UNREPLICATED && station_is_only_here(s));
}

/* Returns the term in which this node answers for the stream, or 0. A stream that is read-only has no leader and no
 * other voter; it answers with its error. */
static uint64_t station_serving_term(const struct station *s)
{
	if (s->is_closing || !station_is_trusted(s)) return 0;
	return stream_doubt(s->stream) ? 1 : stream_leader_term(s->stream);
}

static void stations_on_relayed(void *arg, const struct relay_msg *m)
{
	struct stations *t = arg;
	struct station *s = stations_find(t, m->account, m->stream);
	if (!s || s->group != m->group || m->term == 0 || m->term != station_serving_term(s) ||
		m->reply.n > UINT16_MAX || (m->subject.n == 0) != (m->what == RELAYED_ORIGIN) ||
		m->subject.n > UINT16_MAX) {
		stations_on_refused(t, m, RELAY_NO_LEADER);
		return;
	}
	if (m->what == RELAYED_ORIGIN) {
		station_accept_origin(s, m->payload, (struct reply_to) { m->reply, m->audience });
		return;
	}
	if (m->from &&
		!cluster_permits_request(t->relay->peers->cluster, CLUSTER_IMPORT, s->account, m->subject, m->reply)) {
		diag_count(t->diag, COUNTER_publishes_refused);
		relay_answer_no_responders(t->relay, m);
		return;
	}
	const struct msg in = { .subject = m->subject,
		.reply = m->reply,
		.header = m->header,
		.payload = m->payload,
		.account = s->account,
		.flags = m->flags & RELAYED_MAY_ACK_EARLY ? MSG_MAY_ACK_EARLY : 0,
		.lineage = &m->lineage };
	station_accept(s, &in, (struct reply_to) { m->reply, m->audience });
}

void stations_join(struct stations *t, struct relay *relay, const struct catalogue *catalogue)
{
	t->relay = relay;
	t->catalogue = catalogue;
	relay->handlers[RELAY_PUBLISH] = (struct relay_handler) { stations_on_relayed, stations_on_refused, t };
}

/* ---- leadership ---- */

void stations_set_trust(struct stations *t, enum store_trust trust)
{
	if (t->trust == trust) return;
	t->trust = trust;
	LIST_EACH (at, &t->all) station_announce(CONTAINER_OF(at, struct station, link_by_age));
}

void station_announce(struct station *s)
{
	if (!s->stations->relay) return;
	uint64_t term = s->is_yielding ? 0 : station_serving_term(s);
	if (term == s->announced_term) return;
	s->announced_term = term;
	station_usage_invalidate(s);
	relay_lead(s->stations->relay, s->group, term);
	station_note_elected(s, term);
}

void station_yield(struct station *s, bool on)
{
	s->is_yielding = on;
	consumers_yield(s->consumers, on);
	station_announce(s);
}

bool station_is_yielding(const struct station *s) { return s->is_yielding; }

void station_defer_transfer(struct station *s, bool on)
{
	s->transfer_deferred_until_ns = on ? io_now_ns(s->stations->io) + TRANSFER_DEFERRAL_NS : 0;
}

bool station_defers_transfer(const struct station *s)
{
	return io_now_ns(s->stations->io) < s->transfer_deferred_until_ns;
}

/* ---- the field `cluster` of answers ---- */

/* `active` is the time since the node was heard; clients read 0 as never. Only the leader has the progress of followers. */
void station_replica_print(struct buf *b, const struct stations *t, const struct catalogue_member *member,
	const struct group_status *g, uint64_t leader)
{
	const struct peer_node *p = peers_find(t->relay->peers, member->id);
	const struct group_member_status *state = NULL;
	for (unsigned i = 0; i < g->member_count; i++)
		if (g->member[i].id == member->id) state = &g->member[i];
	bool has_progress = g->leading && member->id != leader;
	uint64_t lag = has_progress ? g->commit - u64_min(g->commit, state ? state->match : 0) : 0;
	bool is_up = member->id == t->self || (p && p->is_up);
	bool is_current =
		member->id == leader || (has_progress && is_up && state && state->role == GROUP_VOTER && lag == 0);
	json_begin_object(b, NULL);
	json_put_str(b, "name", member->name);
	json_put_bool(b, "current", is_current);
	if (!is_up) json_put_bool(b, "offline", true);
	json_put_u64(b, "active", p ? u64_max(io_now_ns(t->io) - p->heard_ns, 1) : 0);
	if (lag) json_put_u64(b, "lag", lag);
	json_put_format(b, "peer", "%016llx", (unsigned long long)member->id);
	json_end_object(b);
}

/* `other_leader` is the raft id of the leader to name while this node does not serve the stream; 0: none. */
static void cluster_print_with(struct buf *b, const struct station *s, uint64_t other_leader)
{
	const struct stations *t = s->stations;
	const struct catalogue_stream *row = catalogue_find(t->catalogue, s->account->name, station_stream_name(s));
	const struct catalogue_members *members = catalogue_members(t->catalogue);
	const struct conf *conf = t->relay->peers->cluster->host.conf;
	struct group_status g = { 0 };
	bool is_serving = station_serving_term(s) != 0;
	const uint64_t leader = is_serving ? t->self : other_leader;
	if (is_serving) group_status(stream_group(s->stream), &g);
	json_begin_object(b, "cluster");
	json_put_str(b, "name", conf->cluster.name);
	json_put_format(b, "raft_group", "S-%llu", (unsigned long long)s->group);
	if (is_serving) json_put_str(b, "leader", conf->server_name);
	for (unsigned i = 0; !is_serving && leader && i < members->count; i++)
		if (members->at[i].id == leader) json_put_str(b, "leader", members->at[i].name);
	if (is_serving && stream_leader_since_ns(s->stream)) {
		json_key(b, "leader_since");
		js_json_time_print(b, stream_leader_since_ns(s->stream));
	}
	/* Replication uses no account of clients, which nats-server reports in this way. */
	json_put_bool(b, "system_account", true);
	json_put_str(b, "traffic_account", "$SYS");
	unsigned shown = 0;
	for (unsigned i = 0; row && i < members->count; i++) {
		if (!(catalogue_placed_on(&row->placement) >> i & 1) || (leader && members->at[i].id == t->self))
			continue;
		if (!shown++) json_begin_array(b, "replicas");
		station_replica_print(b, t, &members->at[i], &g, leader);
	}
	if (shown) json_end_array(b);
	json_end_object(b);
}

void station_cluster_print(struct buf *b, const struct station *s)
{
	if (s->stations->relay) cluster_print_with(b, s, 0);
}

void station_replica_cluster_print(struct buf *b, const struct station *s)
{
	cluster_print_with(b, s, relay_leader(s->stations->relay, s->group));
}
