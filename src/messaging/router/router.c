/* SPDX-License-Identifier: Apache-2.0 */
/* router — subscribe, unsubscribe and publish. A publish pins the match of its subject, then delivers a copy to each
 * plain member and to one member of each group. Receivers may change subscriptions meanwhile. Such changes show in
 * the slots at once and in matches later: an emptied slot is skipped, and not reused before the outermost publish
 * has returned. */
#include "router_internal.h"

#include "thebes/diag.h"
#include "thebes/object_routes.h"

void router_init(struct router *r, uint64_t seed)
{
	*r = (struct router) { .seed = seed };
	prng_init(&r->prng, seed);
	map_init(&r->topics, seed, topic_key);
	list_init(&r->interest_watches);
	list_init(&r->watches_due);
}

void router_deinit(struct router *r)
{
	ASSERT(r->sub_count == 0 && r->depth == 0 && !r->tap);
	ASSERT(r->watch_count == 0 && list_is_empty(&r->interest_watches));
	cache_free(r);
	trie_free(r);
	map_deinit(&r->topics);
	mem_free(r->found);
	mem_free(r->slots);
	mem_free(r->slots_free);
	mem_free(r->watch_buckets);
	buf_deinit(&r->imported);
	*r = (struct router) { 0 };
}

/* ---- subscribing and unsubscribing ---- */

static struct members *sub_members(struct sub *s) { return s->group ? &s->group->members : &s->topic->plain; }

/* Reports local interest to links: whether there are plain subs, and the number of members of a group. */
static void local_changed(struct router *r, struct sub *s, bool came)
{
	uint32_t *count = s->group ? &s->group->local_count : &s->topic->plain_local_count;
	if (s->is_remote || s->is_private) return;
	*count = came ? *count + 1 : *count - 1;
	if (s->group || *count == (came ? 1 : 0) || sub_may_have_guard(s)) interest_changed(r, s->topic, s->group);
}

/* Returns the memory that s adds as a member. The first one pays for a group. */
static size_t sub_memory_bytes(const struct sub *s)
{
	enum { SUB_COST_BYTES = 130, GROUP_COST_BYTES = 200 };
	return SUB_COST_BYTES + (s->group && s->group->members.count == 1 ? GROUP_COST_BYTES + s->queue.n : 0);
}

enum err router_subscribe(struct router *r, struct sub *s, struct slice subject, struct slice queue)
{
	ASSERT(!s->router && s->sink && (s->role != SUB_PASSIVE || queue.n == 0));
	if (!subject_is_valid(subject)) return ERR_INVALID;
	s->router = r;
	s->topic = topic_get(r, subject);
	s->group = queue.n ? topic_group(s->topic, queue) : NULL;
	s->subject = s->topic->pattern;
	s->queue = s->group ? s->group->name : SLICE_NULL;
	s->slot = slot_alloc(r, s);
	members_add(sub_members(s), s);
	r->sub_count++;
	r->queue_sub_count += s->is_of_queue;
	r->sub_bytes += sub_memory_bytes(s);
	r->stats.subs_added++;
	cache_invalidate(r, s->subject, s->topic->is_wildcard);
	local_changed(r, s, true);
	interest_sub_changed(r, s, 0, sub_members_count(s));
	watch_mark_due(r, s->subject);
	watch_notify(r);
	return OK;
}

static void group_free(struct topic *t, struct queue_group *g)
{
	map_del(&t->groups, g->name);
	mem_free(g->members.slots);
	mem_free(g);
}

void router_unsubscribe(struct sub *s)
{
	struct router *r = s->router;
	if (!r) return;
	struct topic *t = s->topic;
	r->sub_bytes -= sub_memory_bytes(s);
	members_remove(r, sub_members(s), s);
	slot_release(r, s->slot);
	r->sub_count--;
	r->queue_sub_count -= s->is_of_queue;
	cache_invalidate(r, s->subject, t->is_wildcard);
	local_changed(r, s, false);
	interest_sub_changed(r, s, sub_members_count(s), 0);
	watch_mark_due(r, t->pattern);
	if (s->group && s->group->members.count == 0) group_free(t, s->group);
	if (topic_is_empty(t)) topic_free(r, t);
	s->router = NULL;
	s->topic = NULL;
	s->group = NULL;
	s->subject = s->queue = SLICE_NULL;
	watch_notify(r);
}

void router_weight_set(struct sub *s, uint32_t weight)
{
	ASSERT(s->is_remote);
	uint32_t before = sub_members_count(s);
	s->weight = weight;
	if (s->router) interest_sub_changed(s->router, s, before, sub_members_count(s));
}

/* ---- publishing ---- */

static inline void chosen_note(struct router *r, struct sink *sink, enum sub_leaf leaf)
{
	if (leaf == SUB_NO_LEAF || leaf == SUB_PEER_SPOKE || leaf == SUB_PEER_HUB) {
		r->chosen.route = sink;
		return;
	}
	*(leaf == SUB_GATEWAY ? &r->chosen_gateway : &r->chosen.leaf) = sink;
	r->chosen.outside |= (uint8_t)(1u << leaf);
}

__attribute__((cold)) static bool sub_deliver_traced(struct sub *s, const struct msg *m)
{
	if (s->sink->ops->trace) return s->sink->ops->trace(s->sink, s, m);
	if (m->flags & MSG_TRACE_ONLY) return false;
	ASSERT(!s->sink->ops->chosen); /* it would not recognise the copy */
	struct msg untraced = *m;
	untraced.trace = NULL;
	return s->sink->ops->deliver(s->sink, s, &untraced);
}

/* A subscriber of `>` or of MQTT's `#` does not ask for acks and pulls. A stream, an import or another server may need them. */
static bool sub_only_observes(const struct sub *s)
{
	const struct slice first = slice_first(s->subject, 2);
	return (slice_eq(first, SLICE(">")) || slice_eq(first, SLICE("*.")) || slice_eq(first, SLICE("*"))) &&
	       s->role == SUB_RECEIVER && s->leaf == SUB_NO_LEAF && !s->sink->ops->sends_pubacks;
}

static inline __attribute__((always_inline)) bool sub_deliver(struct router *r, struct sub *s, const struct msg *m)
{
	if (!s || (m->flags & MSG_UNOBSERVED && sub_only_observes(s))) return false;
	struct sink *remote = s->is_remote ? s->sink : NULL;
	enum sub_leaf leaf = s->leaf;
	if (!(m->trace ? sub_deliver_traced(s, m) : s->sink->ops->deliver(s->sink, s, m)))
		return false; /* may free s */
	if (remote) chosen_note(r, remote, leaf);
	r->stats.out_msgs++;
	r->stats.out_bytes += m->header.n + m->payload.n;
	return true;
}

/* Tries the members from a random one on until one accepts. */
static bool local_deliver(struct router *r, const uint32_t *slots, uint32_t count, const struct msg *m)
{
	if (count == 0) return false;
	uint32_t at = count == 1 ? 0 : (uint32_t)prng_below(&r->prng, count);
	for (uint32_t i = 0; i < count; i++, at = at + 1 == count ? 0 : at + 1) {
		if (sub_deliver(r, r->slots[slots[at]], m)) return true;
		r->stats.work++;
	}
	return false;
}

/* A message takes one hop inside a cluster, unless it is redirected for a queue group. Each node has its own connection
 * to each other cluster. */
static inline bool remote_is_reachable(const struct sub *s, const struct msg *m)
{
	if (s->leaf == SUB_NO_LEAF || s->leaf == SUB_PEER_SPOKE) return !msg_is_for_this_node(m) || s->queue.n;
	if (s->leaf == SUB_SPOKE) return true;
	if (s->leaf == SUB_HUB && (m->flags & MSG_FROM_PEER)) /* a redirect may have come from a hub */
		return m->redirect_count == 0 && (s->queue.n || (m->flags & MSG_TO_HUB));
	if (msg_is_for_this_node(m) || m->flags & MSG_FROM_GATEWAY) return false;
	return s->leaf != SUB_PEER_HUB || !m->from || !m->from->ops->origin;
}

/* A stream with the subject `>` sends no answers. */
static bool sub_may_be_outside_stream(const struct sub *s)
{
	return s->leaf != SUB_NO_LEAF && s->leaf != SUB_PEER_HUB && !slice_eq(s->subject, SLICE(">")) &&
	       (!s->sink->ops->may_be_stream || s->sink->ops->may_be_stream(s->sink, s));
}

/* A job that two queues store runs twice. A server that knows no mark for jobs offers a message to all its
 * subscribers, so the job does not cross its link for any of them. The node with the link decides. */
__attribute__((cold)) static bool link_may_store_job(struct router *r, const struct match *match, const struct sub *s)
{
	if (!sub_is_of_own_link(s) || (s->sink->ops->marks_jobs && s->sink->ops->marks_jobs(s->sink))) return false;
	if (sub_may_be_outside_stream(s)) return true;

	r->stats.work += match->slot_count / 16;
	for (uint32_t i = 0; i < match->slot_count; i++) {
		const struct sub *other = r->slots[match->slots[i]];
		if (other && other->sink == s->sink && sub_may_be_outside_stream(other)) return true;
	}
	return false;
}

static inline bool remote_may_receive(
	struct router *r, const struct match *match, const struct sub *s, const struct msg *m)
{
	return remote_is_reachable(s, m) && !(msg_is_job_of_other(m, s->sink) && link_may_store_job(r, match, s));
}

/* A server that knows no mark for redirects offers a message to all its subscribers. Returns true if plain ones behind
 * the link of this member would so get a second copy. */
static bool member_would_duplicate(
	struct router *r, const struct match *match, const struct sub *s, const struct msg *m)
{
	if (!sub_is_of_own_link(s) || !msg_is_redirect_for_link(m, s->leaf == SUB_HUB)) return false;
	if (s->sink->ops->marks_redirects && s->sink->ops->marks_redirects(s->sink)) return false;

	r->stats.work += match->plain_count / 16;
	for (uint32_t i = 0; i < match->plain_count; i++) {
		const struct sub *plain = r->slots[match->slots[i]];
		if (plain && plain->sink == s->sink) return true;
	}
	return false;
}

/* Where the remote members of a queue group are: sets of enum sub_leaf. */
enum member_places {
	ON_OTHER_NODES = 1 << SUB_NO_LEAF,
	BEHIND_OWN_LEAFS = 1 << SUB_SPOKE | 1 << SUB_HUB,
	BEHIND_PEER_SPOKES = 1 << SUB_PEER_SPOKE,
	BEHIND_PEER_HUBS = 1 << SUB_PEER_HUB,
};

/* The members of a queue group, for one message. */
struct queue_choice {
	const struct match *match;
	const struct msg *msg;
	const uint32_t *local, *remote; /* slots */
	uint32_t local_count, local_weight, remote_count;
};

/* Returns 0 for a member that is gone, cannot be reached, or is in another place. */
static uint32_t member_weight(const struct sub *s, const struct msg *m, unsigned places)
{
	return s && places & 1u << s->leaf && remote_is_reachable(s, m) ? sub_members_count(s) : 0;
}

static uint64_t remote_weight(const struct router *r, const struct queue_choice *q, unsigned places)
{
	uint64_t total = 0;
	for (uint32_t i = 0; i < q->remote_count; i++) total += member_weight(r->slots[q->remote[i]], q->msg, places);
	return total;
}

/* Tries the remote members in these places; the chance to be first is proportional to their weight. */
static bool remote_deliver(struct router *r, const struct queue_choice *q, unsigned places)
{
	const struct msg *m = q->msg;
	const uint64_t total = remote_weight(r, q, places);
	if (total == 0) return false;

	uint64_t ticket = prng_below(&r->prng, total);
	uint32_t at = 0;
	for (uint32_t weight; ticket >= (weight = member_weight(r->slots[q->remote[at]], m, places)); at++)
		ticket -= weight;

	for (uint32_t i = 0; i < q->remote_count; i++, at = at + 1 == q->remote_count ? 0 : at + 1) {
		struct sub *s = r->slots[q->remote[at]];
		if (!member_weight(s, m, places) || !remote_may_receive(r, q->match, s, m)) continue;
		if (!member_would_duplicate(r, q->match, s, m) && sub_deliver(r, s, m)) return true;
	}
	return false;
}

/* Tries the members in other clusters, the nearest first. Of equally near ones, the earlier slot is first. */
static __attribute__((noinline)) bool nearest_deliver(
	struct router *r, const struct match *match, const uint32_t *slots, uint32_t count, const struct msg *m)
{
	uint64_t tried_ns = 0;
	for (uint32_t tried_end = 0;;) {
		uint64_t best_ns = 0;
		uint32_t best = count;
		for (uint32_t i = 0; i < count; i++) {
			const struct sub *s = r->slots[slots[i]];
			if (!s || s->leaf != SUB_GATEWAY || !remote_may_receive(r, match, s, m)) continue;
			if (member_would_duplicate(r, match, s, m)) continue;
			uint64_t ns = s->sink->ops->round_trip_ns(s->sink);
			bool is_tried = ns < tried_ns || (ns == tried_ns && i < tried_end);
			if (is_tried || (best < count && ns >= best_ns)) continue;
			best = i;
			best_ns = ns;
		}
		if (best == count) return false;
		if (sub_deliver(r, r->slots[slots[best]], m)) return true;
		tried_ns = best_ns;
		tried_end = best + 1;
	}
}

/* Reads the name from a remaining member. Without one it is empty, and there is no receiver. */
static struct slice match_group_name(const struct router *r, const uint32_t *slots, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		if (r->slots[slots[i]]) return r->slots[slots[i]]->queue;
	return SLICE_NULL;
}

/* Returns true if m->queues names the group. */
static bool group_is_named(const struct router *r, const uint32_t *slots, uint32_t count, const struct msg *m)
{
	const struct slice name = match_group_name(r, slots, count);
	for (size_t i = 0; name.n && i < m->queue_count; i++)
		if (slice_eq(name, m->queues[i])) return true;
	return false;
}

/* A delivery may free the name, so `served_groups` and `imported` have hashes. */
static uint64_t queue_hash(struct slice name) { return name.n ? hash_bytes(name.p, name.n, 0) : 0; }

void router_note_imported(struct router *r, struct slice groups)
{
	ASSERT(r->depth > 0 && groups.n % sizeof(uint64_t) == 0);
	buf_append_slice(&r->imported, groups);
	r->chosen.imported_bytes += (uint32_t)groups.n;
}

bool router_was_imported(const struct router *r, struct slice queue)
{
	for (size_t at = r->imported.n - r->chosen.imported_bytes; at < r->imported.n; at += sizeof(uint64_t))
		if (le64_get(r->imported.p + at) == queue_hash(queue)) return true;
	return false;
}

static bool router_has_bug(struct router *r, enum fault bug) { return r->diag && diag_fault(r->diag, bug); }

/* Gives each member of the cluster the same chance, wherever the publisher is. A group of the server takes the nearest. */
static bool cluster_deliver(struct router *r, const struct queue_choice *q, bool is_internal)
{
	const bool prefers_local = is_internal || router_has_bug(r, FAULT_bug_queue_prefers_local);
	const uint64_t remote = prefers_local ? 0 : remote_weight(r, q, ON_OTHER_NODES);
	if (remote && prng_below(&r->prng, q->local_weight + remote) < remote)
		return remote_deliver(r, q, ON_OTHER_NODES) || local_deliver(r, q->local, q->local_count, q->msg);
	return local_deliver(r, q->local, q->local_count, q->msg) || remote_deliver(r, q, ON_OTHER_NODES);
}

/* Members may leave while a message is on its way to their node, which then redirects it. The next node may have lost
 * its members too. Members that are there and refuse the message may do so on every node, so only the first one asks. */
static bool queue_may_redirect(const struct queue_choice *q)
{
	return q->msg->redirect_count < (q->local_weight ? 1 : ROUTER_REDIRECTS_MAX);
}

static bool members_deliver(struct router *r, const struct queue_choice *q, struct slice name)
{
	const bool is_internal = slice_has_prefix(name, QUEUE_WITHOUT_DELIVERIES);
	if (!msg_is_for_this_node(q->msg))
		return cluster_deliver(r, q, is_internal) ||
		       remote_deliver(r, q, BEHIND_OWN_LEAFS | BEHIND_PEER_SPOKES) ||
		       remote_deliver(r, q, BEHIND_PEER_HUBS) ||
		       nearest_deliver(r, q->match, q->remote, q->remote_count, q->msg);

	if (local_deliver(r, q->local, q->local_count, q->msg) || remote_deliver(r, q, BEHIND_OWN_LEAFS)) return true;
	return !is_internal && queue_may_redirect(q) && !router_has_bug(r, FAULT_bug_queue_not_redirected) &&
	       (remote_deliver(r, q, ON_OTHER_NODES) || remote_deliver(r, q, BEHIND_PEER_SPOKES));
}

static __attribute__((noinline)) bool queue_deliver(
	struct router *r, const struct match *match, const struct match_group *g, const struct msg *m)
{
	const uint32_t *slots = match->slots + g->from;
	if (m->flags & (MSG_FROM_PEER | MSG_FROM_LEAF | MSG_FROM_GATEWAY) && !group_is_named(r, slots, g->count, m))
		return false;

	const struct slice name = match_group_name(r, slots, g->count);
	struct buf *served = m->flags & MSG_BY_STREAM ? r->served_groups : NULL;
	const uint64_t hash = served ? queue_hash(name) : 0;
	const bool is_observed = m->reply.n && slice_has_prefix(name, QUEUE_OF_OBSERVERS);

	const struct queue_choice choice = { .match = match,
		.msg = m,
		.local = slots,
		.remote = slots + g->local_count,
		.local_count = g->local_count,
		.local_weight = g->local_weight,
		.remote_count = g->count - g->local_count };
	const bool is_taken =
		choice.remote_count ? members_deliver(r, &choice, name) : local_deliver(r, slots, g->local_count, m);
	if (is_taken && served) buf_append_le64(served, hash);
	r->chosen.observer_count += is_taken && is_observed;
	return is_taken;
}

/* Sends an answer of the server to a hub through another node. The request came through that node, and the interest
 * in its reply subject may not have reached this node's own connection yet. */
static __attribute__((noinline)) bool detour_deliver(struct router *r, const struct match *match, const struct msg *m)
{
	for (uint32_t i = 0; i < match->plain_count; i++) {
		struct sub *s = r->slots[match->slots[i]];
		if (s && s->leaf == SUB_PEER_HUB && sub_deliver(r, s, m)) return true;
	}
	return false;
}

static size_t match_deliver(struct router *r, const struct match *match, const struct msg *m)
{
	size_t taken = 0;
	bool has_detour = false;
	const uint32_t plain_count = m->redirect_count ? 0 : match->plain_count;
	for (uint32_t i = 0; i < plain_count; i++) {
		struct sub *s = r->slots[match->slots[i]];
		if (!s || (s->is_remote ? !remote_may_receive(r, match, s, m)
					: s->is_private && (m->flags & MSG_NOT_PRIVATE)))
			continue;
		if (s->leaf == SUB_PEER_HUB)
			has_detour = true;
		else
			taken += sub_deliver(r, s, m);
	}
	if (has_detour && !(r->chosen.outside & 1u << SUB_HUB)) taken += detour_deliver(r, match, m);
	for (uint32_t i = 0; i < match->group_count; i++) taken += queue_deliver(r, match, &match->groups[i], m);
	return taken;
}

static inline void chosen_notify_outside(struct router *r, const struct msg *m, size_t taken)
{
	if (r->chosen.leaf) r->chosen.leaf->ops->chosen(r->chosen.leaf, m);
	if (!(r->chosen.outside & 1u << SUB_GATEWAY)) return;
	r->is_only_receiver = taken == 1;
	r->chosen_gateway->ops->chosen(r->chosen_gateway, m);
}

/* A job takes the way of a plain subscription, so it is never redirected. */
static bool job_site_is_reachable(const struct sub *s, const struct msg *m)
{
	if (!s || s->leaf == SUB_NO_LEAF || s->leaf == SUB_PEER_HUB) return false;
	return remote_is_reachable(&(struct sub) { .leaf = s->leaf }, m);
}

static bool job_site_is_before(const struct sub *a, const struct sub *b)
{
	const struct sink_leaf x = sink_leaf(a->sink, a), y = sink_leaf(b->sink, b);
	const int order = slice_cmp(x.cluster, y.cluster);
	return order ? order < 0 : x.id < y.id;
}

/* Offers the job to the clusters with its queue until one accepts it. All nodes try them in the order of their names,
 * because only the queue that has a job recognises a retry of it, or its id. */
static bool job_choose_site(struct router *r, const struct match *match, struct msg *job)
{
	uint32_t few[32], count = match->job_sites.count;
	uint32_t *left = count <= COUNT_OF(few) ? few : mem_alloc(count * sizeof *left);
	memcpy(left, match->slots + match->job_sites.from, count * sizeof *left);

	while (!job->job_link) {
		struct sub *first = nullptr;
		uint32_t first_at = 0;
		r->stats.work += count / 4;
		for (uint32_t i = 0; i < count; i++) {
			struct sub *s = r->slots[left[i]];
			if (!job_site_is_reachable(s, job) || (first && !job_site_is_before(s, first))) continue;
			first = s;
			first_at = i;
		}
		if (!first) break;

		const struct sink *link = first->sink;
		if (sub_deliver(r, first, job)) job->job_link = link;
		left[first_at] = left[--count];
	}
	if (left != few) mem_free(left);
	return job->job_link != nullptr;
}

/* Returns a marked copy if a queue is offered the message: that of this cluster, or else that of one other cluster. */
__attribute__((cold)) static const struct msg *msg_mark_job(
	struct router *r, const struct match *match, const struct msg *m, struct msg *copy)
{
	if (m->to.n || m->audience != MSG_FOR_ALL) return m;
	*copy = *m;
	copy->flags |= MSG_IS_JOB;
	copy->job_link = nullptr;
	if (match->has_queue && !(m->flags & MSG_NOT_PRIVATE)) return copy;
	return !(m->flags & MSG_IS_JOB) && m->redirect_count == 0 && job_choose_site(r, match, copy) ? copy : m;
}

enum { BYTES_EACH_WORK = 1024 }; /* copied to a receiver and to the kernel in one unit of work */

size_t router_publish(struct router *r, const struct msg *m)
{
	if (r->depth >= ROUTER_DEPTH_MAX) {
		r->stats.loops_cut++;
		return 0;
	}
	r->stats.in_msgs++;
	size_t bytes = m->header.n + m->payload.n;
	r->stats.in_bytes += bytes;
	if (r->tap && (m->to.n || (m->header.n && m->payload.n + m->reply.n == 0))) r->tap->on_answer(r->tap, m);
	struct match *match = match_pin(r, m->to.n ? m->to : m->subject);
	/* A queue group receives one copy, however many members it has. */
	r->stats.work += (1 + match->plain_count + match->group_count) * (1 + bytes / BYTES_EACH_WORK);
	const struct router_chosen outer = r->chosen;
	r->chosen = (struct router_chosen) { 0 };
	r->depth++;
	struct msg job;
	if (match->exports_jobs) m = msg_mark_job(r, match, m, &job);
	size_t taken = match_deliver(r, match, m);
	if (m == &job && job.job_link && taken == 0) taken = 1; /* only its site's mark has been announced so far */
	if (r->chosen.route && r->chosen.route->ops->chosen) r->chosen.route->ops->chosen(r->chosen.route, m);
	if (r->chosen.outside) chosen_notify_outside(r, m, taken);
	taken -= r->chosen.observer_count;
	if (taken == 0) taken = r->chosen.is_dropped_request;
	r->imported.n -= r->chosen.imported_bytes;
	r->chosen = outer;
	if (--r->depth == 0) {
		r->slot_free_count += r->slot_held_count;
		r->slot_held_count = 0;
	}
	match_unpin(r, match);
	return taken;
}

/* ---- queries ---- */

bool router_has_receiver(struct router *r, const struct msg *m)
{
	struct match *match = match_pin(r, m->to.n ? m->to : m->subject);
	bool found = false;
	for (uint32_t i = 0; i < match->slot_count && !found; i++)
		found = sub_has_interest(r->slots[match->slots[i]], m);
	match_unpin(r, match);
	return found;
}

bool router_has_interest(struct router *r, struct slice subject, struct slice queue)
{
	if (queue.n == 0) return router_has_receiver(r, &(struct msg) { .subject = subject });
	struct match *match = match_pin(r, subject);
	bool found = false;
	for (uint32_t i = 0; i < match->group_count && !found; i++)
		found = slice_eq(r->slots[match->slots[match->groups[i].from]]->queue, queue);
	match_unpin(r, match);
	return found;
}

static bool sub_is_congested(const struct sub *s)
{
	const struct sink_ops *ops = s->sink->ops;
	if (ops->is_congested_for) return ops->is_congested_for(s->sink, s);
	return ops->is_congested && ops->is_congested(s->sink);
}

static bool receivers_are_congested(struct router *r, struct slice subject, bool counts_backed_up)
{
	struct match *match = match_pin(r, subject);
	bool is_congested = false;
	for (uint32_t i = 0; i < match->slot_count; i++) {
		const struct sub *s = r->slots[match->slots[i]];
		if (s->subject.p[0] == '*' || s->subject.p[0] == '>') continue;
		const struct sink_ops *ops = s->sink->ops;
		is_congested = counts_backed_up && ops->is_backed_up ? ops->is_backed_up(s->sink) : sub_is_congested(s);
		if (!is_congested) break;
	}
	match_unpin(r, match);
	return is_congested;
}

bool router_is_congested(struct router *r, struct slice subject) { return receivers_are_congested(r, subject, false); }

bool router_is_backed_up(struct router *r, struct slice subject) { return receivers_are_congested(r, subject, true); }

/* Buckets and object stores belong to one cluster. */
bool router_may_store_outside(struct router *r, struct slice subject)
{
	if (slice_has_prefix(subject, SLICE("$KV.")) || object_subject_is_plain(subject)) return false;
	struct match *match = match_pin(r, subject);
	bool may_store = false;
	for (uint32_t i = 0; i < match->slot_count && !may_store; i++)
		may_store = sub_may_be_outside_stream(r->slots[match->slots[i]]);
	match_unpin(r, match);
	return may_store;
}

static bool sub_is_of_outside_api(const struct sub *s)
{
	return s->leaf != SUB_NO_LEAF && s->leaf != SUB_PEER_HUB && s->subject.p[0] == '$';
}

bool router_has_outside_api(struct router *r, struct slice subject)
{
	struct match *match = match_pin(r, subject);
	bool found = false;
	for (uint32_t i = 0; i < match->slot_count && !found; i++) {
		const struct sub *s = r->slots[match->slots[i]];
		found = sub_is_of_outside_api(s) && !sub_is_congested(s);
	}
	match_unpin(r, match);
	return found;
}

bool router_passes_request_on(struct router *r, struct slice subject)
{
	struct match *match = match_pin(r, subject);
	bool found = false;
	for (uint32_t i = 0; i < match->slot_count && !found; i++) {
		const struct sub *s = r->slots[match->slots[i]];
		const bool is_service_import = s->sink->ops->leads_to_station != nullptr;
		found = sub_is_of_outside_api(s) || is_service_import;
	}
	match_unpin(r, match);
	return found;
}

bool router_leads_to_station(struct router *r, struct slice ack)
{
	struct match *match = match_pin(r, ack);
	bool found = false;
	for (uint32_t i = 0; i < match->slot_count && !found; i++) {
		const struct sub *s = r->slots[match->slots[i]];
		found = sub_is_of_outside_api(s) ||
			(s->sink->ops->leads_to_station && s->sink->ops->leads_to_station(s->sink, s, ack));
	}
	match_unpin(r, match);
	return found;
}

bool router_has_listener(struct router *r, struct slice subject, const struct sink *except)
{
	struct match *match = match_pin(r, subject);
	bool found = false;
	for (uint32_t i = 0; i < match->slot_count && !found; i++) {
		const struct sub *s = r->slots[match->slots[i]];
		found = s->leaf == SUB_NO_LEAF && s->sink != except && !s->sink->ops->is_service &&
			!sub_only_observes(s);
	}
	match_unpin(r, match);
	return found;
}

bool router_has_acking_stream(struct router *r, struct slice subject)
{
	struct match *match = match_pin(r, subject);
	bool found = false;
	for (uint32_t i = 0; i < match->plain_count && !found; i++) {
		struct sink *sink = r->slots[match->slots[i]]->sink;
		found = sink->ops->sends_pubacks && sink->ops->sends_pubacks(sink);
	}
	match_unpin(r, match);
	return found;
}

bool router_has_topic(const struct router *r, struct slice subject) { return map_get(&r->topics, subject) != NULL; }

struct sub *router_find_private(const struct router *r, struct slice subject)
{
	const struct topic *t = map_get(&r->topics, subject);
	for (uint32_t i = 0; t && i < t->plain.count; i++) {
		struct sub *s = r->slots[members_slots(&t->plain)[i]];
		if (s->is_private) return s;
	}
	return NULL;
}

struct sub *router_find(struct router *r, const struct sink *sink, struct slice subject)
{
	struct match *match = match_pin(r, subject);
	struct sub *found = NULL;
	uint32_t i = 0;
	for (; i < match->plain_count && !found; i++)
		if (r->slots[match->slots[i]]->sink == sink) found = r->slots[match->slots[i]];
	r->stats.work += i;
	match_unpin(r, match);
	return found;
}
