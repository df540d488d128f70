/* SPDX-License-Identifier: Apache-2.0 */
/* rows — gives each row of the catalogue a station, and a replica if this node has or should have one.
 *
 * After a start the catalogue may be behind the groups of the same store, because it is not known which of its entries
 * are committed; after damage it may be empty. Until it is current, a missing row proves nothing, and a row may be that
 * of a stream whose group was deleted here. So groups are opened at any time, but they are made, and deleted for the
 * lack of a row, only while the catalogue is current.
 *
 * A group stays in the log as long as its stream exists. It is open unless it is vacant and placed elsewhere. */
#include <stdlib.h>

#include "membership_internal.h"
#include "thebes/log_history.h"
#include "thebes/raft_history.h"

#define MAKE_AGAIN_NS SECONDS(2)
#define CHECK_AGAIN_NS MILLIS(250)

/* A first voter begins with the first configuration, however late. Any other replica begins empty and waits for the
 * leader (S21). */
static unsigned row_first_members(
	const struct membership *m, const struct catalogue_stream *row, struct group_member *out)
{
	/* The only first voter may have lost its group. As a sole voter again it would never be refilled. */
	uint16_t members = row->placement.members;
	bool has_others = members & (members - 1) || !membership_is_placed_here(m, row);
	if (row->placement.first_count == 1 && has_others && log_may_miss_groups(m->log)) return 0;
	bool is_first = false;
	for (unsigned i = 0; i < row->placement.first_count; i++) {
		out[i] = (struct group_member) { row->placement.first[i], GROUP_VOTER };
		is_first |= out[i].id == m->self;
	}
	return is_first ? row->placement.first_count : 0;
}

static void row_add_station(struct membership *m, const struct catalogue_stream *row, bool has_group, bool makes_group)
{
	ASSERT(!makes_group || (m->is_current && !has_group));
	struct group_member first[CATALOGUE_REPLICAS_MAX];
	struct station_replica how = { .kind = STREAM_REPLICA_HERE };
	if (has_group && !m->is_opening) how.kind = STREAM_REPLICA_LATE;
	if (makes_group) {
		how.make_members = first;
		how.make_member_count = row_first_members(m, row, first);
	}
	if ((has_group || makes_group) && stations_add_replica(m->stations, row, &how) == OK) return;
	if (makes_group) { /* the journal or the disk is full */
		m->needs_resync = true;
		m->resync_at_ns = io_now_ns(m->io) + MAKE_AGAIN_NS;
	}
	(void)stations_add_replica(m->stations, row, &(struct station_replica) { .kind = STREAM_REPLICA_NONE });
}

/* A group may need a first voter to elect its first leader, wherever the row places it by now. A store that may have lost
 * groups makes them all, in doubt: later it could not tell which of them it has had (S21a). */
static bool row_needs_group(const struct membership *m, const struct catalogue_stream *row)
{
	struct group_member first[CATALOGUE_REPLICAS_MAX];
	return membership_is_placed_here(m, row) || log_may_miss_groups(m->log) || row_first_members(m, row, first);
}

static bool replica_is_unused(
	const struct membership *m, const struct catalogue_stream *row, const struct log_group *lg)
{
	const struct group *g = raft_group_find(m->groups, row->group);
	struct group_status s = { 0 };
	if (membership_is_placed_here(m, row) || !raft_is_vacant(lg)) return false;
	if (g) group_status(g, &s);
	return !s.installing;
}

/* S31: a copy of the store that has a group must show that its row is committed. Otherwise the row would be replaced as an
 * uncommitted entry, and nothing would tell that the group is of another history. */
static bool catalogue_commit_is_recorded(struct membership *m)
{
	struct log_group *lg = log_group_find(m->log, CATALOGUE_GROUP);
	struct log_group_info info;
	log_group_info(lg, &info);
	if (info.commit_index == m->recorded_commit) return true;
	if (info.in_doubt || log_record_commit(lg) != OK) return false;
	m->recorded_commit = info.commit_index;
	return true;
}

/* If it returns false, the rows are synchronised again soon. */
static bool row_can_make_group(struct membership *m, const struct catalogue_stream *row)
{
	if (log_prepare_group_id(m->log, row->group) && catalogue_commit_is_recorded(m)) return true;
	m->needs_resync = true;
	m->resync_at_ns = io_now_ns(m->io) + CHECK_AGAIN_NS;
	return false;
}

/* Deletes the data too, unless that has yet to be set aside. */
static void row_remove_station(struct membership *m, const struct catalogue_stream *row, const struct station *s)
{
	if (group_is_unverified(m, station_group(s)))
		stations_drop(m->stations, row);
	else
		stations_remove(m->stations, row);
}

void row_sync(struct membership *m, const struct catalogue_stream *row)
{
	struct station *s = stations_find_any(m->stations, row->account, row->name);
	if (s && station_group(s) > row->group) return; /* the row is of an earlier stream with this name */
	const struct log_group *lg = log_group_find(m->log, row->group);
	bool is_foreign = group_is_foreign(m, row->group);
	bool opens_group = lg && !is_foreign && !replica_is_unused(m, row, lg);
	bool makes_group = !lg && !is_foreign && m->is_current && row_needs_group(m, row) && row_can_make_group(m, row);
	bool is_same_stream = s && station_group(s) == row->group;
	if (is_same_stream && !makes_group && opens_group == (stream_group(station_stream(s)) != NULL)) {
		stations_change(m->stations, row);
		return;
	}
	if (is_same_stream)
		stations_drop(m->stations, row);
	else if (s)
		row_remove_station(m, row, s);
	row_add_station(m, row, opens_group, makes_group);
}

void membership_on_row(struct membership *m, const struct catalogue_stream *row)
{
	if (m->is_closing) return;
	for (unsigned i = 0; i < CATALOGUE_MEMBERS_MAX; i++)
		if (row->placement.members >> i & 1 && m->promised[i]) m->promised[i]--;
	row_sync(m, row);
	membership_step_soon(m);
}

void membership_on_row_removed(struct membership *m, const struct catalogue_stream *row)
{
	const struct station *s = stations_find_any(m->stations, row->account, row->name);
	if (m->is_closing || !s || station_group(s) != row->group) return;
	if (!stream_group(station_stream(s)) && log_group_find(m->log, row->group)) m->needs_resync = true;
	row_remove_station(m, row, s);
}

/* ---- all rows ---- */

struct resync {
	struct membership *membership;
	ARRAY(uint64_t) groups; /* those of the rows */
	bool has_superseded;    /* a replica may be, or is not open yet */
};

static bool resync_row(void *arg, const struct catalogue_stream *row)
{
	struct resync *r = arg;
	array_push(&r->groups, row->group);
	row_sync(r->membership, row);
	const struct group *g = raft_group_find(r->membership->groups, row->group);
	if (!g || !log_may_miss_groups(r->membership->log)) return true;
	struct group_status s;
	group_status(g, &s);
	r->has_superseded |= s.state == GROUP_OPENING || replica_may_be_superseded(r->membership, row, &s);
	return true;
}

static int group_id_compare(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return x < y ? -1 : x > y;
}

/* Returns true if the catalogue has assigned this id, and deleted its row. */
static bool resync_is_deleted(const struct resync *r, uint64_t id)
{
	const struct catalogue *catalogue = r->membership->catalogue;
	if (id == CATALOGUE_GROUP || id >= catalogue_next_group(catalogue) || group_is_unverified(r->membership, id))
		return false;
	return r->groups.count == 0 || !bsearch(&id, r->groups.items, r->groups.count, sizeof id, group_id_compare);
}

static bool resync_station(void *arg, struct station *s)
{
	const struct resync *r = arg;
	const struct catalogue_stream row = { .account = station_account(s)->name, .name = station_stream_name(s) };
	if (!resync_is_deleted(r, station_group(s))) return true;
	if (catalogue_lost_rows(r->membership->catalogue))
		stations_drop(r->membership->stations, &row);
	else
		stations_remove(r->membership->stations, &row);
	return true;
}

static void resync_delete(struct resync *r)
{
	struct membership *m = r->membership;
	ASSERT(m->is_current); /* else a missing row proves nothing */
	if (r->groups.count) qsort(r->groups.items, r->groups.count, sizeof(uint64_t), group_id_compare);
	stations_each(m->stations, SLICE_NULL, resync_station, r);
	if (catalogue_lost_rows(m->catalogue)) return; /* a group without a row may be a stream of the founder */
	for (struct log_group *g = log_group_after(m->log, 0); g;) {
		uint64_t id = log_group_id(g);
		if (resync_is_deleted(r, id) && !raft_group_find(m->groups, id)) log_group_delete(g, NULL);
		g = log_group_after(m->log, id);
	}
}

void rows_resync(struct membership *m)
{
	struct resync r = { .membership = m };
	m->needs_resync = false;
	catalogue_each(m->catalogue, resync_row, &r);
	if (m->is_current) resync_delete(&r);
	/* After a crash, this node must still refuse its vote to a catalogue that the cluster has left behind. */
	if (m->is_current) (void)catalogue_commit_is_recorded(m);
	array_deinit(&r.groups);
	bool has_all_groups = m->is_current && !m->needs_resync && member_by_id(m, m->self) >= 0 &&
			      !membership_has_unverified_groups(m);
	if (!has_all_groups || !log_may_miss_groups(m->log)) return;
	/* This condition of the log is also the durable record that the store is an older copy (S22). So it lasts until no
	 * sole voter of the copy is left that the cluster has superseded. Groups from then on are new. */
	m->needs_resync = r.has_superseded;
	m->resync_at_ns = io_now_ns(m->io) + CHECK_AGAIN_NS;
	if (!r.has_superseded) log_groups_restored(m->log, NULL);
}
