/* SPDX-License-Identifier: Apache-2.0 */
/* The status of a station. */
#include "schema_internal.h"
#include "station_internal.h"
#include "thebes/station_schema.h"
#include "thebes/station_status.h"
#include "thebes/stream/memory.h"

void stations_each_by_age(const struct stations *t, station_each_fn *each, void *arg)
{
	LIST_EACH (at, &t->all) {
		struct station *s = CONTAINER_OF(at, struct station, link_by_age);
		if (!s->is_closing && !each(arg, s)) return;
	}
}

uint64_t stations_used_bytes(const struct stations *t, const struct account *account, enum stream_storage storage)
{
	const struct station_account *a = map_get(&t->accounts, account->name);
	return a ? station_account_used(a, storage) : 0;
}

static struct station_follower follower_status(
	const struct stations *t, const struct catalogue_member *member, const struct group_status *g)
{
	struct station_follower f = { .name = member->name,
		.lag = g->commit,
		.is_up = peers_is_up(t->relay->peers, member->id),
		.is_refilling = true };
	for (const struct group_member_status *m = g->member; m < g->member + g->member_count; m++) {
		if (m->id != member->id) continue;
		f.lag = g->commit - u64_min(g->commit, m->match);
		f.is_refilling = m->installed || m->backfilled || m->role != GROUP_VOTER;
	}
	return f;
}

static void status_add_cluster(const struct station *s, struct station_status *out)
{
	const struct stations *t = s->stations;
	const struct catalogue_members *members = catalogue_members(t->catalogue);
	const struct catalogue_stream *row = catalogue_find(t->catalogue, s->account->name, station_stream_name(s));
	uint64_t leader = relay_leader(t->relay, s->group);
	unsigned placed = row ? catalogue_placed_on(&row->placement) : 0;
	struct group_status g = { 0 };
	out->has_leader = leader != 0;
	out->is_leader = leader == t->self && stream_group(s->stream);
	out->has_replica = out->is_leader;
	if (stream_group(s->stream)) group_status(stream_group(s->stream), &g);
	out->is_being_repaired = !out->doubt && (g.is_damaged || g.in_doubt);
	for (unsigned i = 0; i < members->count; i++) {
		const struct catalogue_member *member = &members->at[i];
		if (leader && member->id == leader) out->leader = member->name;
		if (!(placed >> i & 1)) continue;
		if (member->id == t->self)
			out->has_replica = stream_group(s->stream) != NULL;
		else if (out->is_leader)
			out->followers[out->follower_count++] = follower_status(t, member, &g);
	}
}

void station_status(const struct station *s, struct station_status *out)
{
	*out = (struct station_status) { .config = station_listed_config(s),
		.dead_letters = dead_letters_state(stream_dead_letters(s->stream)),
		.memory_bytes = stream_memory_bytes(s->stream),
		.schema_violations = station_schema_violations(s),
		.violated_ns = s->checks ? s->checks->violated_ns : 0,
		.ignored_priority_ns = s->ignored_priority_ns,
		.doubt = stream_doubt(s->stream),
		.has_replica = true,
		.has_leader = true,
		.is_leader = true,
		.leader = "" };
	stream_state(s->stream, &out->state);
	stream_tier_state(s->stream, &out->tier);
	for (unsigned i = 0; i < STAGE_COUNT; i++)
		out->rejected +=
			s->stage_counts.stopped[i][ADMIT_REJECT] + s->stage_counts.stopped[i][ADMIT_DEAD_LETTER];
	if (s->stations->relay) status_add_cluster(s, out);
}

uint64_t station_sample_rate(struct station *s, uint64_t last_seq)
{
	struct rate_sample *old = &s->sample;
	uint64_t now_ns = io_now_ns(s->stations->io), elapsed_ms = (now_ns - old->at_ns) / NS_PER_MS;
	if (old->at_ns && elapsed_ms < 1000) return old->rate;
	uint64_t count = old->at_ns ? u64_min(last_seq - u64_min(last_seq, old->last_seq), UINT32_MAX) : 0;
	*old = (struct rate_sample) { now_ns, last_seq, count ? count * 1000 * 1000 / elapsed_ms : 0 };
	return old->rate;
}
