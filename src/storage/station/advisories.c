/* SPDX-License-Identifier: Apache-2.0 */
/* The advisories about elected leaders and lost quorums. A consumer is replicated in the group of its stream, so an event of
 * a stream is one of each of its consumers too. Their advisories follow in the work budget of later turns. */
#include "station_internal.h"

#include "thebes/advisory.h"
#include "thebes/consumer_copy.h"
#include "thebes/consumer_status.h"

enum { ADVISORY_WORK = 5000 }; /* for a consumer, in about nanoseconds */

static const struct {
	const char *subject, *stream_type, *consumer_type;
} station_events[] = {
	[STATION_EVENT_ELECTED] = { "LEADER_ELECTED", "advisory.v1.stream_leader_elected",
		"advisory.v1.consumer_leader_elected" },
	[STATION_EVENT_QUORUM_LOST] = { "QUORUM_LOST", "advisory.v1.stream_quorum_lost",
		"advisory.v1.consumer_quorum_lost" },
};

/* Appends `,"replicas":[…]` with all members of the group, this node included. */
static void advisory_put_replicas(struct advisory *a, const struct stations *t, const struct group_status *g)
{
	const struct catalogue_members *members = catalogue_members(t->catalogue);
	json_begin_array(&a->body, "replicas");
	for (unsigned i = 0; i < members->count; i++)
		for (unsigned k = 0; k < g->member_count; k++)
			if (g->member[k].id == members->at[i].id)
				station_replica_print(&a->body, t, &members->at[i], g, g->leading ? t->self : 0);
	json_end_array(&a->body);
}

/* ---- streams and consumers ---- */

/* Publishes the current event in one account. `consumer` is empty for the stream itself. */
static void station_advise_account(struct station *s, struct account *account, struct slice consumer)
{
	const struct stations *t = s->stations;
	const struct slice stream = station_stream_name(s);
	const enum station_event event = s->advice.event;
	struct group_status g;
	struct advisory a;
	if (!advisory_begin(&a, t->io, account,
		    consumer.n ? station_events[event].consumer_type : station_events[event].stream_type,
		    "ADVISORY.%s.%s.%.*s%s%.*s", consumer.n ? "CONSUMER" : "STREAM", station_events[event].subject,
		    SLICE_FMT(stream), consumer.n ? "." : "", SLICE_FMT(consumer)))
		return;
	if (account != s->account) advisory_text(&a, "account", s->account->name);
	advisory_text(&a, "stream", stream);
	if (consumer.n) advisory_text(&a, "consumer", consumer);
	if (event == STATION_EVENT_ELECTED)
		advisory_text(&a, "leader", slice_of_str(t->relay->peers->cluster->host.conf->server_name));
	group_status(stream_group(s->stream), &g);
	advisory_put_replicas(&a, t, &g);
	advisory_send(&a);
}

static void station_advise_accounts(struct station *s, struct slice consumer)
{
	struct account *system = s->stations->auth->system;
	station_advise_account(s, s->account, consumer);
	if (system != s->account) station_advise_account(s, system, consumer);
}

/* Replaces an event whose advisories are not all published: it is outdated. */
static void station_note_event(struct station *s, enum station_event event)
{
	if (!advisories_have_interest(s->account) && !advisories_have_interest(s->stations->auth->system)) return;
	s->advice = (struct station_advice) { .event = event };
	station_mark_dirty(s);
	io_timer_start(s->stations->io, &s->stations->next_turn, 0);
}

void station_note_elected(struct station *s, uint64_t term)
{
	if (term <= s->elected_term || stream_doubt(s->stream)) return;
	s->elected_term = term;
	if (station_listed_config(s)->num_replicas > 1) station_note_event(s, STATION_EVENT_ELECTED);
}

bool station_advise(struct station *s, uint64_t *work)
{
	struct station_advice *advice = &s->advice;
	if (s->is_closing || !stream_group(s->stream) ||
		(advice->event == STATION_EVENT_ELECTED && !stream_is_leader(s->stream))) {
		advice->event = STATION_EVENT_NONE;
		return false;
	}
	if (!advice->has_stream) station_advise_accounts(s, SLICE(""));
	advice->has_stream = true;
	do {
		const struct consumer *c = consumers_next(s->consumers, &advice->cursor);
		if (!c) {
			advice->event = STATION_EVENT_NONE;
			break;
		}
		if (!consumer_belongs_to_source(c)) station_advise_accounts(s, consumer_name(c));
		*work -= u64_min(*work, ADVISORY_WORK);
	} while (*work > 0);
	return true;
}

/* ---- the cluster ---- */

static bool group_has_quorum_in(const struct group_status *g, const uint64_t ids[CATALOGUE_MEMBERS_MAX])
{
	unsigned voters = 0, reached = 0;
	for (unsigned k = 0; k < g->member_count; k++) {
		if (g->member[k].role != GROUP_VOTER) continue;
		voters++;
		for (unsigned i = 0; i < CATALOGUE_MEMBERS_MAX; i++) reached += ids[i] == g->member[k].id;
	}
	return reached > voters / 2;
}

/* An idle group has no timer that would notice the loss, so the links decide. Each replica that remains reports it once. */
static void stations_note_lost_quorums(struct stations *t)
{
	const struct catalogue_members *members = catalogue_members(t->catalogue);
	uint64_t reached[CATALOGUE_MEMBERS_MAX] = { 0 };
	bool has_lost_node = false;
	for (unsigned i = 0; i < members->count; i++) {
		const uint64_t id = members->at[i].id;
		if (id == t->self || peers_is_up(t->relay->peers, id)) reached[i] = id;
		has_lost_node |= t->advised.reached[i] && !reached[i];
	}
	for (struct list *at = t->all.next; has_lost_node && at != &t->all; at = at->next) {
		struct station *s = CONTAINER_OF(at, struct station, link_by_age);
		struct group_status g;
		if (s->is_closing || !stream_group(s->stream)) continue;
		group_status(stream_group(s->stream), &g);
		if (!g.is_vacant && group_has_quorum_in(&g, t->advised.reached) && !group_has_quorum_in(&g, reached))
			station_note_event(s, STATION_EVENT_QUORUM_LOST);
	}
	memcpy(t->advised.reached, reached, sizeof reached);
}

/* nats-server names this leader by its peer id. */
static void stations_advise_catalogue(struct stations *t)
{
	struct group_status g;
	struct advisory a;
	const struct group *group = raft_group_find(t->groups, CATALOGUE_GROUP);
	if (!group || relay_leader(t->relay, CATALOGUE_GROUP) != t->self) return;
	group_status(group, &g);
	if (!g.leading || g.term == t->advised.catalogue_term) return;
	t->advised.catalogue_term = g.term;
	if (!advisory_begin(
		    &a, t->io, t->auth->system, "advisory.v1.domain_leader_elected", "ADVISORY.DOMAIN.LEADER_ELECTED"))
		return;
	json_put_format(&a.body, "leader", "%016llx", (unsigned long long)t->self);
	advisory_put_replicas(&a, t, &g);
	advisory_text(&a, "cluster", slice_of_str(t->relay->peers->cluster->host.conf->cluster.name));
	advisory_send(&a);
}

void stations_advise(struct stations *t)
{
	const uint64_t changes = t->relay->peers->changes + t->relay->changes + catalogue_index(t->catalogue);
	if (changes == t->advised.changes || t->closing) return;
	t->advised.changes = changes;
	stations_note_lost_quorums(t);
	stations_advise_catalogue(t);
}
