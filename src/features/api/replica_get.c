/* SPDX-License-Identifier: Apache-2.0 */
/* Direct gets that a follower answers. Only the leader can tell whether a replica is current, so it decides:
 *
 *   follower ──GET_OFFER(applied index, term)──> leader ─┬─ has applied no more, nothing in flight ──GET_RETURN──> follower answers
 *                                                        └─ else the leader answers
 *
 * No answer is older than an earlier PubAck, and the leader neither reads nor sends the message. The offer also confirms
 * the leader's term. That is enough if the two are a majority; in a larger group the leader answers, after a round. */
#include "thebes/api_cluster.h"

enum { AT_TERM = 8, OFFER_BYTES = 16 };
#define DIRECT_GET SLICE("DIRECT.GET.")

/* Returns 0 unless the station has an intact replica. */
static uint64_t replica_applied(const struct station *s)
{
	const struct group *g = s ? stream_group(station_stream(s)) : NULL;
	struct group_status status;
	if (!g || !station_is_trusted(s)) return 0;
	group_status(g, &status);
	if (status.is_vacant || !status.has_caught_up) return 0; /* until then it may be of another history (S31) */
	return status.state == GROUP_RUNNING && !status.in_doubt && !status.installing ? status.applied : 0;
}

/* Returns the term of the station's replica, or 0 if it may have forgotten a later one. */
static uint64_t replica_term(const struct station *s)
{
	struct group_status status;
	group_status(stream_group(station_stream(s)), &status);
	return status.can_grant_votes ? status.term : 0;
}

/* Returns true if this leader and the sender of the offer are a majority of the voters, in the leader's term. */
static bool offer_confirms_leader(const struct station *s, const struct relay_msg *m, uint64_t self)
{
	struct group_status status;
	unsigned voters = 0, confirming = 0;
	group_status(stream_group(station_stream(s)), &status);
	for (const struct group_member_status *is = status.member; is < status.member + status.member_count; is++) {
		voters += is->role == GROUP_VOTER;
		confirming += is->role == GROUP_VOTER && (is->id == self || is->id == m->from);
	}
	return status.leader == self && le64_get(m->header.p + AT_TERM) == status.term && confirming > voters / 2;
}

bool api_replica_get_offer(struct api *a, const struct station *s, const struct relay_msg *get)
{
	uint64_t applied = get->hops == 0 ? replica_applied(s) : 0;
	if (applied == 0) return false;
	uint8_t position[OFFER_BYTES];
	struct relay_msg offer = *get;
	le64_put(position, applied);
	le64_put(position + AT_TERM, replica_term(s));
	offer.what = API_RELAYED_GET_OFFER;
	offer.stream = slice_of_str(stream_config(station_stream(s))->name);
	offer.header = slice_of(position, sizeof position);
	(void)relay_send(a->stations->relay, &offer, RELAY_HOLD_NS);
	return true;
}

/* Returns NULL if the message is malformed, or its stream is gone or allows no direct gets. */
static const struct station *offer_station(const struct api_account *a, const struct relay_msg *m)
{
	const struct station *s = stations_find(a->api->stations, a->account->name, m->stream);
	bool is_valid = m->header.n == OFFER_BYTES && m->number < m->subject.n &&
			slice_has_prefix(slice_from(m->subject, m->number), DIRECT_GET);
	if (!is_valid || !a->is_enabled || !s || station_group(s) != m->group) return NULL;
	return stream_config(station_stream(s))->allow_direct ? s : NULL;
}

bool api_replica_get_on_offer(struct api_account *a, const struct relay_msg *m)
{
	struct relay *relay = a->api->stations->relay;
	const struct station *s = offer_station(a, m);
	uint64_t applied = replica_applied(s);
	if (!applied || !m->from || !relay_is_local(relay, m->group)) return false;
	if (le64_get(m->header.p) < applied || !stream_is_synced(station_stream(s))) return false;
	if (!offer_confirms_leader(s, m, log_identity(relay->peers->log)->raft_id)) return false;
	struct relay_msg back = *m;
	back.what = API_RELAYED_GET_RETURN;
	return relay_send_to(relay, m->from, &back);
}

bool api_replica_get_on_return(
	struct api_account *a, const struct relay_msg *m, const struct msg *get, api_handler *answer)
{
	uint64_t applied = replica_applied(offer_station(a, m));
	if (!applied || applied < le64_get(m->header.p)) return false;
	struct api_request *r = api_direct_request_new(a, slice_from(m->subject, m->number + DIRECT_GET.n), get);
	r->replica_subject = api_text(m->subject);
	r->replica_prefix_n = m->number;
	diag_count(a->api->diag, COUNTER_replica_gets);
	answer(r);
	return true;
}

bool api_replica_get_pass_on(struct api_request *r)
{
	const struct station *s = r->replica_subject && !r->api->closing
					  ? stations_find(r->api->stations, r->account->name, slice_of_str(r->stream))
					  : NULL;
	bool is_answer =
		r->error.id == JS_NO_MESSAGE || r->error.id == JS_BAD_REQUEST || r->error.id == JS_INVALID_JSON;
	if (!s || (is_answer && replica_applied(s))) return false;
	const struct relay_msg get = { .kind = RELAY_API,
		.what = API_RELAYED_READ,
		.hops = 1,
		.audience = r->audience,
		.group = station_group(s),
		.number = r->replica_prefix_n,
		.account = r->account->name,
		.subject = slice_of_str(r->replica_subject),
		.reply = api_reply(r),
		.payload = buf_slice(&r->body) };
	(void)relay_send(r->api->stations->relay, &get, RELAY_HOLD_NS);
	api_drop(r);
	return true;
}
