/* SPDX-License-Identifier: Apache-2.0 */
/* auto_replicas — chooses the number of replicas for a new stream, and raises that of an existing one. A raise is one
 * update of the row; the stream's leader then adds the members (steer.c). It depends on nothing but the catalogue and the
 * current round, so a new leader of the catalogue continues the work. */
#include "thebes/auto_replicas.h"

#include "balance_internal.h"
#include "thebes/internal_streams.h"
#include "thebes/station_status.h"
#include "thebes/stream/replicas.h"

static int replicas_target(const struct membership *m)
{
	return m->conf->stations.default_replicas ? (int)m->conf->stations.default_replicas : AUTO_REPLICAS;
}

/* Returns the number to try if `count` is not possible. */
static int replicas_fallback(int count) { return count > AUTO_REPLICAS ? AUTO_REPLICAS : 1; }

/* Returns false for persist_mode async, which needs a single replica. */
static bool config_allows_replicas(const struct stream_config *c) { return !c->is_persist_async; }

/* ---- a new stream ---- */

static bool place_is_possible(struct membership *m, const struct place_request *q)
{
	uint32_t promised[COUNT_OF(m->promised)];
	memcpy(promised, m->promised, sizeof promised);
	const bool is_possible = membership_place(m, q, &(struct js_error) { 0 }) != 0;
	memcpy(m->promised, promised, sizeof promised); /* nothing is created yet */
	return is_possible;
}

int auto_replicas_choose(struct membership *m, const struct account *account, struct place_request q)
{
	const int minimum = q.config->num_replicas;
	struct stream_config wanted = *q.config; /* borrowed */
	if (!m || !config_allows_replicas(&wanted)) return minimum;

	q.config = &wanted;
	for (int count = replicas_target(m); count > minimum; count = replicas_fallback(count)) {
		wanted.num_replicas = count;
		if (stations_may_have(m->stations, account, &wanted, true, 0, 0, &(struct js_error) { 0 }) &&
			place_is_possible(m, &q))
			return count;
	}
	return minimum;
}

/* ---- an existing stream ---- */

static bool station_has_auto_replicas(const struct membership *m, const struct station *s)
{
	const struct stream_config *c = station_listed_config(s);
	if (stream_name_is_of_mqtt(station_stream_name(s)) && m->conf->mqtt.replicas > 0) return false;
	if (stream_config_has_auto_replicas(c)) return true;
	/* The region decides about its read-only copies. */
	return station_is_internal(s) && !c->frozen_settings;
}

/* Returns true if the stream has a leader to copy from, and none of its replicas is being moved. */
static bool stream_can_be_raised(const struct plan_stream *s)
{
	return s->leader != PLAN_NO_NODE && nodes_have(s->sound, s->leader) && !s->has_action &&
	       s->members == s->placed && s->voters == s->placed;
}

/* The raises of one account in this round, which its limits do not count yet. Where a limit is that of another tier or
 * storage, they only delay a raise until the next round. */
struct coming_raises {
	const struct account *account;
	uint64_t stream_count, reserved_bytes, stored_bytes;
};

static bool account_allows_raise(struct membership *m, const struct station *s, int count, uint64_t stored_bytes,
	const struct coming_raises *coming)
{
	const struct account *account = station_account(s);
	struct stream_config wanted = *station_listed_config(s); /* borrowed */
	const int added = count - wanted.num_replicas;
	wanted.num_replicas = count;
	if (!stations_may_have(m->stations, account, &wanted, false, coming->stream_count, coming->reserved_bytes,
		    &(struct js_error) { 0 }))
		return false;

	if (stations_tier_limits(m->stations, account, (unsigned)count))
		return stations_account_can_store(m->stations, account, &wanted, stored_bytes + coming->stored_bytes);
	return !stations_limits(m->stations, account)->counts_replicas ||
	       stations_account_can_store(
		       m->stations, account, &wanted, stored_bytes * (uint64_t)added + coming->stored_bytes);
}

/* Returns the members with the new ones, or 0 if the stream keeps its number. */
static uint16_t raise_choose(struct membership *m, const struct plan_cluster *c, const struct plan_stream *s,
	const struct station *station, const struct coming_raises *coming)
{
	const struct stream_config *config = station_listed_config(station);
	const struct plan_choice choice = { .kept = s->placed, .needs_ready = true };
	const int present = (int)u64_max(nodes_count(s->placed), (uint64_t)config->num_replicas);
	if (!config_allows_replicas(config)) return 0;

	for (int count = replicas_target(m); count > present; count = replicas_fallback(count)) {
		enum plan_obstacle why;
		const uint16_t members = plan_choose(c, &s->need, choice, (unsigned)count, &why);
		if (members && account_allows_raise(m, station, count, s->need.stored_bytes, coming))
			return station_has_auto_replicas(m, station) ? members
								     : 0; /* last, because it parses the metadata */
	}
	return 0;
}

struct raise {
	struct member_op op;
	struct catalogue_req req;
};

static void raise_done(struct catalogue_req *r)
{
	struct raise *raise = CONTAINER_OF(r, struct raise, req);
	ASSERT(raise->op.membership->moving_row_count > 0);
	raise->op.membership->moving_row_count--;
	member_op_free(&raise->op);
}

static void raise_propose(struct membership *m, const struct catalogue_stream *row, uint16_t members)
{
	struct stream_config config;
	if (!stream_config_parse(&config, row->config, &(struct js_error) { 0 })) return;
	diag_line(m->diag, DIAG_INFO, "JetStream: stream %.*s of account %.*s gets %u replicas instead of %d",
		SLICE_FMT(row->name), SLICE_FMT(row->account), nodes_count(members), config.num_replicas);
	stream_config_set_auto_replicas(&config, (int)nodes_count(members));

	struct raise *raise = member_op_new(m, sizeof *raise);
	raise->req = (struct catalogue_req) { .done = raise_done, .members = members };
	m->moving_row_count++;
	catalogue_stream_update(m->catalogue, row->account, &config, &raise->req);
	stream_config_deinit(&config);
}

/* The replicas of a stream cannot be added one by one. So a raise may exceed the number of moves, but only if it is alone. */
static bool raise_fits(
	const struct plan *plan, const struct plan_options *o, const struct plan_stream *s, uint16_t added)
{
	const unsigned parts = nodes_count(added) * plan_move_parts(o, s);
	return plan->copying_count == 0 || plan->copying_parts + parts <= o->replica_moves_max * MOVE_PARTS;
}

/* The streams are in order of account. */
unsigned auto_replicas_raise(struct membership *m, struct plan_cluster *c, const struct plan_stream *streams,
	size_t count, const struct plan_options *o, struct plan *plan)
{
	struct coming_raises coming = { 0 };
	unsigned raised_count = 0;
	if (catalogue_row_is_changing(m->catalogue, 0)) return 0;

	for (const struct plan_stream *s = streams; s < streams + count && plan_can_copy(plan, o); s++) {
		if ((int)nodes_count(s->placed) >= replicas_target(m) || !stream_can_be_raised(s)) continue;
		const struct station *station = stations_find_any(m->stations, s->row->account, s->row->name);
		if (station_account(station) != coming.account)
			coming = (struct coming_raises) { .account = station_account(station) };

		const uint16_t members = raise_choose(m, c, s, station, &coming),
			       added = members & (uint16_t)~s->placed;
		if (!members || catalogue_row_is_changing(m->catalogue, s->row->group)) continue;
		ASSERT((members & s->placed) == s->placed && added);
		if (!raise_fits(plan, o, s, added)) break;

		raise_propose(m, s->row, members);
		plan_add_replicas(c, s, added, o, plan);
		coming.stream_count++;
		coming.reserved_bytes += u64_min(s->need.reserved_bytes, UINT64_MAX >> 16);
		coming.stored_bytes += s->need.stored_bytes * nodes_count(added);
		raised_count++;
	}
	return raised_count;
}
