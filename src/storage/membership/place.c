/* SPDX-License-Identifier: Apache-2.0 */
/* place — describes the cluster for the planner (plan/plan.h), and chooses the members for the replicas of a stream. */
#include "balance/balance_internal.h"

#include <jansson.h>

#include "thebes/memory_streams.h"
#include "thebes/station_status.h"
#include "thebes/stream/memory.h"

bool member_disk_hangs(const struct membership *m, uint64_t id)
{
	const struct peer_node *p = peers_find(m->peers, id);
	return id == m->self ? m->is_hanging : p && p->is_up && p->claims.is_hanging;
}

/* A node that is not ready would make its replica late, or in doubt. */
bool member_is_ready(const struct membership *m, uint64_t id)
{
	if (member_disk_hangs(m, id)) return false;
	if (id == m->self) return membership_is_ready(m) && !membership_is_leaving(m);
	const struct peer_node *p = peers_find(m->peers, id);
	return p && p->is_up && p->claims.is_ready && !p->claims.is_leaving;
}

/* ---- the model ---- */

const struct stream_config *row_config(const struct membership *m, const struct catalogue_stream *row)
{
	const struct station *s = stations_find_any(m->stations, row->account, row->name);
	return s && station_group(s) == row->group ? station_listed_config(s) : NULL;
}

static void reserved_add(uint64_t *sum, uint64_t bytes) { *sum += u64_min(bytes, UINT64_MAX - *sum); }

/* A member that has announced nothing is taken to have the limits of this node. */
static struct plan_node model_node(const struct membership *m, unsigned number)
{
	const struct catalogue_member *member = &catalogue_members(m->catalogue)->at[number];
	const struct peer_node *peer = peers_find(m->peers, member->id);
	const struct station_placed *placed = &m->stations->placed[number];
	const struct station_limits *own = &m->stations->limits;
	const bool is_disk_full = member->id == m->self ? m->is_full : peer && peer->claims.is_full;
	struct node_profile p;
	bool is_known = member_profile(m, number, &p);
	if (!is_known)
		p = (struct node_profile) { .free_bytes = { UINT64_MAX, UINT64_MAX },
			.limit_bytes = { [STREAM_FILE] = (uint64_t)own->max_store,
				[STREAM_MEMORY] = (uint64_t)own->max_memory },
			.disk_free_bytes = UINT64_MAX,
			.refuses_memory_streams = m->stations->refuses_memory_streams,
			.tags = buf_slice(&m->balance->members[number].stored_tags) };
	return (struct plan_node) { .state = member_state(m, number),
		.is_removed = member->is_removed,
		.is_unlisted = !node_is_listed(m, member->name),
		.is_drained = nodes_have(m->balance->drained, (int)number),
		.is_full = is_disk_full || raft_memory_shortage(m->groups, member->id).pressure != MEMORY_NORMAL,
		.has_known_tags = is_known || p.tags.n,
		.refuses_memory_streams = p.refuses_memory_streams,
		.tags = p.tags,
		.capacity_bytes = p.capacity_bytes,
		.disk_free_bytes = p.disk_free_bytes,
		.free_bytes = { p.free_bytes[0], p.free_bytes[1] },
		.limit_bytes = { p.limit_bytes[0], p.limit_bytes[1] },
		.reserved_bytes = { placed->reserved[0], placed->reserved[1] },
		.replica_count = (unsigned)placed->replica_count };
}

void place_model(const struct membership *m, struct plan_cluster *out)
{
	*out = (struct plan_cluster) { .node_count = catalogue_members(m->catalogue)->count,
		.unique_tag = slice_of_str(m->conf->jetstream.unique_tag) };
	for (unsigned i = 0; i < out->node_count; i++) out->nodes[i] = model_node(m, i);
	plan_read_tags(out);
}

struct leader_counting {
	const struct membership *membership;
	struct plan_cluster *cluster;
};

static bool row_count_leader(void *arg, const struct catalogue_stream *row)
{
	const struct leader_counting *to = arg;
	const int leader = member_by_id(to->membership, relay_leader(to->membership->relay, row->group));
	if (leader >= 0) to->cluster->nodes[leader].leader_count++;
	return true;
}

void place_count_leaders(const struct membership *m, struct plan_cluster *c)
{
	catalogue_each(m->catalogue, row_count_leader, &(struct leader_counting) { m, c });
}

struct plan_need place_need(const struct plan_cluster *c, struct slice account, const struct stream_config *config)
{
	struct plan_need need = { .storage = config->storage, .reserved_bytes = station_config_reserved_bytes(config) };
	json_t *root = config->placement ? json_loads(config->placement, 0, NULL) : NULL;
	const json_t *list = json_object_get(root, "tags");
	struct buf tags = { 0 };
	for (size_t i = 0; i < json_array_size(list); i++) {
		const char *tag = json_string_value(json_array_get(list, i));
		if (tag && *tag) buf_append(&tags, tag, strlen(tag) + 1);
	}
	plan_match_tags(c, account, buf_slice(&tags), &need);
	buf_deinit(&tags);
	json_decref(root);
	return need;
}

/* ---- choosing ---- */

/* Returns 0 also if no majority of the replicas would be up. */
static uint16_t place_choose(struct membership *m, struct plan_cluster *c, const struct plan_need *need,
	struct plan_choice choice, unsigned replicas, enum plan_obstacle *why)
{
	unsigned up_count = 0;
	for (unsigned i = 0; i < c->node_count; i++) c->nodes[i].replica_count += m->promised[i];
	uint16_t chosen = plan_choose(c, need, choice, replicas, why);
	if (!chosen) return 0;
	ASSERT(nodes_count(chosen) == replicas && (chosen & choice.kept) == choice.kept);
	for (unsigned i = 0; i < c->node_count; i++) up_count += chosen >> i & 1 && c->nodes[i].state < PLAN_DOWN;
	if (up_count <= replicas / 2) {
		*why = OBSTACLE_OFFLINE;
		return 0;
	}
	for (unsigned i = 0; i < c->node_count; i++) m->promised[i] += chosen >> i & 1;
	return chosen;
}

uint16_t place_without(struct membership *m, const struct catalogue_stream *row, uint16_t leaving)
{
	const struct stream_config *config = row_config(m, row);
	uint16_t placed = catalogue_placed_on(&row->placement);
	struct plan_cluster c;
	enum plan_obstacle why;
	if (config && config->is_restoring) return 0;
	records_read(m);
	place_model(m, &c);
	const struct plan_need need = place_need(&c, row->account, config ? config : &(struct stream_config) { 0 });
	struct plan_choice choice = { .kept = placed & (uint16_t)~leaving, .excluded = leaving };
	if (!choice.kept) choice.preferred = (uint16_t)~plan_strays(&c, &need);
	return place_choose(m, &c, &need, choice, nodes_count(placed), &why);
}

const char *place_obstacle(const struct membership *m, const struct catalogue_stream *row, uint16_t leaving)
{
	const struct stream_config *config = row_config(m, row);
	uint16_t placed = catalogue_placed_on(&row->placement);
	struct plan_cluster c;
	enum plan_obstacle why;
	if (!config) return NULL;
	place_model(m, &c);
	const struct plan_need need = place_need(&c, row->account, config);
	const struct plan_choice choice = { .kept = placed & (uint16_t)~leaving, .excluded = leaving };
	return plan_candidates(&c, &need, choice, &why) ? NULL : plan_obstacle_text(why);
}

static bool place_check_memory(const struct membership *m, uint16_t chosen, struct js_error *e)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	for (int i = 0; i < (int)members->count; i++) {
		const struct memory_shortage shortage = raft_memory_shortage(m->groups, members->at[i].id);
		if (nodes_have(chosen, i) && shortage.pressure != MEMORY_NORMAL)
			return memory_shortage_refuse(shortage, e);
	}
	return true;
}

/* A full node creates no replica, so a new stream would keep its name and never get a leader. */
static bool place_lacks_disk_majority(const struct plan_cluster *c, uint16_t chosen)
{
	unsigned with_space = 0;
	for (int i = 0; i < (int)c->node_count; i++)
		with_space += nodes_have(chosen, i) && c->nodes[i].state < PLAN_DOWN && !c->nodes[i].is_full;
	return with_space <= nodes_count(chosen) / 2;
}

/* An update keeps its replicas where they are, and the rounds move those that its new tags exclude. So it only has to be
 * known that the new tags can be met. */
uint16_t membership_place(struct membership *m, const struct place_request *q, struct js_error *e)
{
	const struct catalogue_stream *row = catalogue_find(m->catalogue, q->account, slice_of_str(q->config->name));
	const struct stream_config *old = row ? row_config(m, row) : NULL;
	uint64_t old_bytes = old ? station_config_reserved_bytes(old) : 0;
	unsigned replicas = (unsigned)q->config->num_replicas;
	bool grows = station_config_reserved_bytes(q->config) > old_bytes;
	bool has_new_tags = old && !slice_eq(slice_of_str(old->placement), slice_of_str(q->config->placement));
	enum plan_obstacle why = OBSTACLE_NONE;
	uint16_t chosen = q->placed;
	struct plan_cluster c;
	if (!grows && !has_new_tags && nodes_count(chosen) >= replicas) return chosen;
	records_read(m);
	place_model(m, &c);
	const struct plan_need need = place_need(&c, q->account, q->config);
	for (int i = 0; i < (int)c.node_count; i++) {
		uint64_t *reserved = &c.nodes[i].reserved_bytes[need.storage];
		if (row && nodes_have(catalogue_placed_on(&row->placement), i))
			*reserved -= u64_min(*reserved, old_bytes);
		reserved_add(reserved, q->coming_bytes[i]);
		if (grows && nodes_have(q->placed, i) && !plan_has_space(&c.nodes[i], &need)) why = OBSTACLE_SPACE;
	}
	if (why == OBSTACLE_NONE && has_new_tags)
		(void)plan_choose(&c, &need, (struct plan_choice) { 0 }, replicas, &why);
	const struct plan_choice choice = { .kept = q->placed,
		.preferred = replicas == 1 ? (uint16_t)~plan_strays(&c, &need) : 0,
		.is_optional = !row || (old && old->is_restoring) };
	if (why == OBSTACLE_NONE && nodes_count(q->placed) < replicas)
		chosen = place_choose(m, &c, &need, choice, replicas, &why);
	if (why == OBSTACLE_NONE && !q->placed && !place_check_memory(m, chosen, e)) return 0;
	if (why == OBSTACLE_NONE && !q->placed && place_lacks_disk_majority(&c, chosen)) {
		(void)js_error_set(e, JS_STORAGE_RESOURCES, NULL);
		return 0;
	}
	if (why == OBSTACLE_NONE) return chosen;
	if (why == OBSTACLE_SPACE)
		(void)js_error_set(e, need.storage == STREAM_MEMORY ? JS_MEMORY_RESOURCES : JS_STORAGE_RESOURCES, NULL);
	else if (why == OBSTACLE_MEMORY_REFUSED)
		(void)memory_stream_refuse(e);
	else if (why == OBSTACLE_NODES || why == OBSTACLE_OFFLINE)
		(void)js_error_set(e, JS_NO_PEERS, NULL);
	else
		(void)js_error_set(e, JS_NO_PEERS, "%s", plan_obstacle_text(why));
	return 0;
}

uint16_t membership_keep(const struct membership *m, const struct catalogue_stream *row, unsigned replicas)
{
	enum { LEADS, IS_READY, IS_UP, IS_DOWN, RANKS };
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	uint64_t leader = relay_leader(m->relay, row->group);
	uint16_t kept = 0;
	for (unsigned rank = 0; leader && rank < RANKS; rank++) {
		for (unsigned i = 0; i < members->count && (unsigned)__builtin_popcount(kept) < replicas; i++) {
			uint64_t id = members->at[i].id;
			const bool has_rank[RANKS] = { id == leader, member_is_ready(m, id), member_is_up(m, id),
				true };
			if (has_rank[rank]) kept |= (uint16_t)(catalogue_placed_on(&row->placement) & 1u << i);
		}
	}
	ASSERT((unsigned)__builtin_popcount(kept) <= replicas && (kept & ~catalogue_placed_on(&row->placement)) == 0);
	return kept;
}
