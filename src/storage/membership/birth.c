/* SPDX-License-Identifier: Apache-2.0 */
/* birth — a cluster is founded once (S23). A node without a cluster joins that of any node that has one. If none has,
 * all founders must be connected and claim the same set of founders. Then one of them founds the cluster: the one whose
 * store was used by a single node, else the one with the lowest raft id.
 *
 *   founder   makes the catalogue, itself the only voter ─> leads it ─> stores a new cluster id
 *   others    store the cluster id of a peer ─> make an empty catalogue ─> its leader adds and promotes them
 *
 * A founder that crashes between its two steps looks like a single node, and is chosen again. An operator may
 * make a node found the cluster without the founders that do not answer. */
#include "membership_internal.h"

#define LOG_DELAY_NS SECONDS(3)

struct founders {
	unsigned count, used_count; /* used: stores that have a catalogue */
	uint64_t hash, lowest_id, used_id;
};

static bool birth_has_cluster(const struct membership *m)
{
	return !slice_is_zero(slice_of(log_identity(m->log)->cluster_uuid, 16));
}

static bool birth_has_catalogue(const struct membership *m)
{
	return raft_group_find(m->groups, CATALOGUE_GROUP) != NULL;
}

bool birth_is_over(const struct membership *m) { return birth_has_cluster(m) && birth_has_catalogue(m); }

enum peer_purpose birth_purpose(const struct membership *m)
{
	return m->conf->trust.has_own_store ? PEER_PURPOSE_RESOLVER : PEER_PURPOSE_STREAMS;
}

/* A node whose store is only for the full resolver must neither vote for streams nor get replicas. */
static bool peer_has_other_purpose(const struct membership *m, const struct peer_node *p)
{
	return p->claims.purpose != PEER_PURPOSE_UNKNOWN && p->claims.purpose != birth_purpose(m);
}

void birth_init(struct membership *m)
{
	m->birth = (struct birth) { .state = birth_has_cluster(m) ? BIRTH_ADOPTED : BIRTH_WAITING };
}

static void birth_enter(struct membership *m, enum birth_state to)
{
	static const bool is_allowed[BIRTH_ADOPTED + 1][BIRTH_ADOPTED + 1] = {
		[BIRTH_WAITING] = { [BIRTH_ADOPTING] = true },
		[BIRTH_ADOPTING] = { [BIRTH_WAITING] = true, [BIRTH_ADOPTED] = true },
	};
	ASSERT(is_allowed[m->birth.state][to]);
	m->birth.state = to;
}

/* ---- storing the cluster id ---- */

static void birth_make_catalogue(struct membership *m, uint64_t founder)
{
	ASSERT(!birth_has_catalogue(m));
	ASSERT((founder == 0) == birth_has_cluster(m)); /* S23: a member of a cluster never founds one */
	enum err e = catalogue_make(m->catalogue, founder);
	if (e != OK) buf_printf(&m->birth.waits, "the catalogue of streams cannot be made: %s", err_text(e));
}

static void birth_adopted(struct log_req *req)
{
	struct membership *m = CONTAINER_OF(req, struct membership, birth.adopt);
	birth_enter(m, birth_has_cluster(m) ? BIRTH_ADOPTED : BIRTH_WAITING);
	m->birth.founders = 0;
	if (m->is_closing || m->birth.state != BIRTH_ADOPTED) return;
	diag_line(m->diag, DIAG_INFO, "JetStream: this node has %s cluster %s",
		birth_has_catalogue(m) ? "founded" : "joined", m->conf->cluster.name);
	if (!birth_has_catalogue(m)) birth_make_catalogue(m, 0);
	cluster_set_store(
		m->peers->cluster, log_identity(m->log)->cluster_uuid, birth_purpose(m) == PEER_PURPOSE_RESOLVER);
	peers_on_joined(m->peers);
	membership_step_soon(m);
}

static void birth_adopt(struct membership *m, const uint8_t uuid[16])
{
	m->birth.adopt = (struct log_req) { .done = birth_adopted };
	enum err e = log_adopt_cluster(m->log, uuid, &m->birth.adopt);
	ASSERT(e == OK || e == ERR_BUSY); /* the store has no cluster */
	if (e == OK) birth_enter(m, BIRTH_ADOPTING);
}

/* ---- joining ---- */

/* Returns false if no connected node belongs to a cluster. */
static bool birth_join(struct membership *m)
{
	const struct peer_node *member = NULL;
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (slice_is_zero(slice_of(p->cluster, sizeof p->cluster)) || peer_has_other_purpose(m, p)) continue;
		if (p->is_closed) continue; /* it may have been refused */
		if (member && memcmp(member->cluster, p->cluster, sizeof p->cluster) != 0) {
			buf_printf(
				&m->birth.waits, "nodes %s and %s belong to different clusters", member->name, p->name);
			return true;
		}
		member = p;
	}
	if (member && birth_has_catalogue(m))
		buf_printf(&m->birth.waits,
			"its store was used by a single node, and node %s belongs to a cluster already. To join it, "
			"start this node with an empty store",
			member->name);
	else if (member && cluster_may_be_foreign(m->peers->cluster))
		buf_printf(&m->birth.waits, "node %s belongs to a cluster, but cluster.routes may lead to another one",
			member->name);
	else if (member)
		birth_adopt(m, member->cluster);
	return member != NULL;
}

/* ---- founding ---- */

static void founders_add(struct founders *f, uint64_t id, bool is_used)
{
	f->hash += hash_bytes(&id, sizeof id, is_used); /* in any order */
	f->lowest_id = f->count++ ? u64_min(f->lowest_id, id) : id;
	f->used_count += is_used;
	if (is_used) f->used_id = id;
}

bool node_is_listed(const struct membership *m, const char *name)
{
	const struct conf_strings *names = &m->conf->cluster.members;
	for (size_t i = 0; i < names->count; i++)
		if (strcmp(names->at[i], name) == 0) return true;
	return names->count == 0;
}

static bool birth_has_heard(const struct membership *m, struct slice name)
{
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->id && slice_eq_str(name, p->name)) return true;
	}
	return slice_eq_str(name, m->conf->server_name);
}

/* Returns true, with the reason, if a node has not answered that may belong to a cluster or is a founder. */
static bool birth_misses_node(const struct membership *m, struct buf *why)
{
	const struct conf_strings *names = &m->conf->cluster.members;
	const struct cluster *cluster = m->peers->cluster;
	struct cluster_node node;
	uint16_t port;
	const char *host = names->count ? NULL : cluster_missing_route(cluster, &port);
	if (host) buf_printf(why, "the node at %s:%u (cluster.routes) does not answer", host, port);
	for (size_t i = 0; i < names->count && !why->n; i++)
		if (!birth_has_heard(m, slice_of_str(names->at[i])))
			buf_printf(why, "node %s (cluster.members) does not answer", names->at[i]);
	for (const struct list *at = NULL; !why->n && cluster_next(cluster, &at, &node);)
		if (!node.has_no_jetstream && !birth_has_heard(m, node.node_name))
			buf_printf(
				why, "node %.*s does not answer, or runs without JetStream", SLICE_FMT(node.node_name));
	return why->n > 0;
}

/* Returns false, with the reason, if the connected nodes cannot found a cluster. */
static bool founders_collect(const struct membership *m, struct founders *f, struct buf *why)
{
	if (!m->birth.is_forced && birth_misses_node(m, why)) return false;
	const char *stranger = NULL;
	founders_add(f, m->self, birth_has_catalogue(m));
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (peer_has_other_purpose(m, p))
			stranger = p->name;
		else if (p->id && node_is_listed(m, p->name))
			founders_add(f, p->id, p->claims.has_catalogue);
	}
	if (stranger && birth_purpose(m) == PEER_PURPOSE_RESOLVER)
		buf_printf(why,
			"node %s has JetStream, and this one only the full resolver. Enable JetStream here, or give "
			"the resolver the type cache",
			stranger);
	else if (!node_is_listed(m, m->conf->server_name))
		buf_append_str(
			why, "it is not in cluster.members, and waits until these nodes have founded the cluster");
	else if (f->count < CLUSTER_NODES_MIN)
		buf_printf(why, "a cluster needs %d nodes with JetStream, and %u %s connected", CLUSTER_NODES_MIN,
			f->count, f->count == 1 ? "is" : "are");
	else if (f->used_count > 1)
		buf_printf(why,
			"%u nodes have a store that was used by a single node, and only one may. Start the others with "
			"empty stores",
			f->used_count);
	return why->n == 0;
}

static bool founders_agree(const struct membership *m, struct buf *why)
{
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (!node_is_listed(m, p->name) || peer_has_other_purpose(m, p) ||
			p->claims.founders == m->birth.founders)
			continue;
		buf_printf(why, "node %s sees other founders than this one; its log says which are missing", p->name);
		return false;
	}
	return true;
}

/* Gives a new cluster the highest format level that all connected nodes can read (S20). Returns true when this store
 * has it. */
static bool birth_raise_level(struct membership *m)
{
	uint64_t level = log_format_level_max();
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->id) level = u64_min(level, p->levels.binary);
	}
	log_raise_format_level(m->log, (unsigned)level);
	return log_identity(m->log)->format_level >= level;
}

static void birth_found(struct membership *m)
{
	struct founders f = { 0 };
	struct buf *why = &m->birth.waits;
	if (!founders_collect(m, &f, why)) {
		m->birth.is_forced = false;
		return;
	}
	ASSERT(f.count >= CLUSTER_NODES_MIN && f.used_count <= 1);
	if (m->birth.is_forced) f.lowest_id = m->self;
	m->birth.founders = m->birth.is_forced ? 0 : f.hash | 1;
	if (!m->birth.is_forced && !founders_agree(m, why)) return;
	if ((f.used_count ? f.used_id : f.lowest_id) != m->self) {
		buf_append_str(why, "another node founds the cluster");
	} else if (!birth_has_catalogue(m)) {
		if (birth_raise_level(m)) birth_make_catalogue(m, m->self);
	} else if (!catalogue_is_leader(m->catalogue)) {
		buf_append_str(why, "the catalogue of its streams is not in service. If it is damaged, start this node "
				    "without the cluster block and run: thebes catalogue recover");
	} else {
		uint8_t uuid[16];
		io_random(m->io, uuid, sizeof uuid);
		uuid[0] |= 1; /* not zero */
		birth_adopt(m, uuid);
	}
}

/* Nodes that start together wait for a moment, which is not worth a line. */
static void birth_log(struct membership *m)
{
	struct birth *b = &m->birth;
	uint64_t now = io_now_ns(m->io);
	if (!b->log_at_ns) b->log_at_ns = now + LOG_DELAY_NS;
	if (now < b->log_at_ns || b->waits.n == 0 || slice_eq(buf_slice(&b->waits), buf_slice(&b->logged))) return;
	diag_line(m->diag, DIAG_WARN, "JetStream: this node belongs to no cluster yet: %s", buf_str(&b->waits));
	b->log_at_ns = now + LOG_DELAY_NS;
	buf_clear(&b->logged);
	buf_append_slice(&b->logged, buf_slice(&b->waits));
}

void birth_step(struct membership *m)
{
	if (m->birth.state == BIRTH_ADOPTING || !m->peers->cluster->is_open) return;
	ASSERT((m->birth.state == BIRTH_ADOPTED) == birth_has_cluster(m));
	buf_clear(&m->birth.waits);
	m->birth.founders = 0;
	if (m->birth.state == BIRTH_ADOPTED)
		birth_make_catalogue(m, 0);
	else if (!birth_join(m))
		birth_found(m);
	birth_log(m);
}

/* ---- founding by hand ---- */

static const char *birth_cluster_peer(const struct membership *m)
{
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (!slice_is_zero(slice_of(p->cluster, sizeof p->cluster))) return p->name;
	}
	return NULL;
}

bool operator_init(struct membership *m, struct buf *why)
{
	struct founders f = { 0 };
	const char *member = birth_cluster_peer(m);
	if (m->birth.is_forced && !birth_has_cluster(m)) return true;
	if (m->birth.state != BIRTH_WAITING)
		buf_append_str(why, "this node belongs to a cluster already");
	else if (member)
		buf_printf(why, "node %s belongs to a cluster already", member);
	else if (m->birth.founders) /* it has agreed to a founding, which may be under way */
		buf_append_str(why, "this node misses no founder: connect to a node whose log names a missing one");
	if (why->n) return false;
	m->birth.is_forced = true;
	if (founders_collect(m, &f, why) && f.used_count && f.used_id != m->self)
		buf_append_str(
			why, "another node has streams: connect to that node, so that they become the cluster's");
	m->birth.is_forced = why->n == 0;
	if (!m->birth.is_forced) return false;
	diag_line(
		m->diag, DIAG_WARN, "JetStream: an operator founds the cluster with the %u nodes that answer", f.count);
	membership_step_soon(m);
	return true;
}
