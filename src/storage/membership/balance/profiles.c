/* SPDX-License-Identifier: Apache-2.0 */
/* profiles — each node announces its tags, limits and free space to all members, because any of them may lead the catalogue
 * next. It does so when they change, when a member comes up, and now and then in case a message was lost. */
#include "balance_internal.h"

#include "thebes/log_space.h"

#define MEASURE_INTERVAL_NS SECONDS(1)
#define REPEAT_INTERVAL_NS SECONDS(30)
#define STEP_MAX_NS SECONDS(1) /* a longer time between two steps was a pause of this node */
enum { FREE_SPACE_STEPS = 200 };

bool balance_send(struct membership *m, unsigned number, struct relay_msg message)
{
	uint64_t id = catalogue_members(m->catalogue)->at[number].id;
	message.kind = RELAY_MEMBERSHIP;
	return peers_is_up(m->peers, id) && relay_send_to(m->relay, id, &message);
}

/* ---- this node ---- */

/* Of the disk and max_file_store, the one that has less left counts. */
static struct node_profile profile_measure(const struct membership *m, struct buf *tags)
{
	const struct stations *t = m->stations;
	const struct log_space disk = log_space(m->log);
	struct node_profile p = { .run = m->balance->run,
		.disk_free_bytes = disk.total_bytes ? disk.usable_bytes : UINT64_MAX,
		.refuses_memory_streams = t->refuses_memory_streams };
	for (size_t i = 0; i < m->conf->server_tags.count; i++)
		buf_append(tags, m->conf->server_tags.at[i], strlen(m->conf->server_tags.at[i]) + 1);
	p.tags = buf_slice(tags);
	for (unsigned k = 0; k < PLAN_STORAGES; k++) {
		int64_t limit = k == STREAM_MEMORY ? t->limits.max_memory : t->limits.max_store;
		p.limit_bytes[k] = limit < 0 ? UINT64_MAX : (uint64_t)limit;
		p.free_bytes[k] = limit < 0 ? UINT64_MAX : (uint64_t)limit - u64_min((uint64_t)limit, t->used[k]);
	}
	if (t->limits.max_store >= 0) p.capacity_bytes = p.limit_bytes[STREAM_FILE];
	if (disk.total_bytes && disk.usable_bytes < p.free_bytes[STREAM_FILE]) {
		p.capacity_bytes = disk.total_bytes;
		p.free_bytes[STREAM_FILE] = disk.usable_bytes;
	}
	return p;
}

static bool free_space_differs(uint64_t a_bytes, uint64_t b_bytes, uint64_t whole_bytes)
{
	return u64_max(a_bytes, b_bytes) - u64_min(a_bytes, b_bytes) > whole_bytes / FREE_SPACE_STEPS;
}

static bool profile_differs(const struct node_profile *a, const struct node_profile *b)
{
	bool differs = a->capacity_bytes != b->capacity_bytes || !slice_eq(a->tags, b->tags);
	differs |= a->refuses_memory_streams != b->refuses_memory_streams;
	differs |= free_space_differs(
		a->disk_free_bytes, b->disk_free_bytes, u64_max(a->capacity_bytes, a->disk_free_bytes));
	for (unsigned k = 0; k < PLAN_STORAGES; k++) {
		uint64_t whole = k == STREAM_FILE ? a->capacity_bytes : a->limit_bytes[k];
		differs |= a->limit_bytes[k] != b->limit_bytes[k] ||
			   free_space_differs(a->free_bytes[k], b->free_bytes[k], whole);
	}
	return differs;
}

static void calm_ends(struct membership *m)
{
	m->balance->calm_since_ns = io_now_ns(m->io);
	round_soon(m);
}

static void profile_update(struct membership *m, uint64_t now)
{
	struct balance *b = m->balance;
	struct buf tags = { 0 };
	struct node_profile old = { 0 }, next = profile_measure(m, &tags);
	bool has_old = node_profile_decode(buf_slice(&b->profile), &old), is_repeated = now >= b->repeat_at_ns;
	if (!slice_eq(old.tags, next.tags)) calm_ends(m);
	if (is_repeated) {
		b->repeat_at_ns = now + REPEAT_INTERVAL_NS;
		(void)log_space_refresh(m->log); /* other programs may use the disk of an idle node */
	}
	if (!has_old || is_repeated || profile_differs(&old, &next)) {
		buf_clear(&b->profile);
		node_profile_encode(&b->profile, &next);
		for (unsigned i = 0; i < PLAN_NODES_MAX; i++) b->members[i].is_profile_sent = false;
	}
	b->profile_at_ns = now + MEASURE_INTERVAL_NS;
	buf_deinit(&tags);
}

/* ---- the others ---- */

/* Returns the entry of a member, emptied if it was about another store. */
static struct balance_member *member_entry(struct membership *m, unsigned number)
{
	struct balance_member *entry = &m->balance->members[number];
	uint64_t id = catalogue_members(m->catalogue)->at[number].id;
	if (entry->id != id) {
		buf_clear(&entry->profile);
		*entry = (struct balance_member) {
			.id = id, .profile = entry->profile, .stored_tags = entry->stored_tags
		};
	}
	return entry;
}

bool member_profile(const struct membership *m, unsigned number, struct node_profile *out)
{
	const struct balance_member *entry = &m->balance->members[number];
	uint64_t id = catalogue_members(m->catalogue)->at[number].id;
	if (id == m->self) return node_profile_decode(buf_slice(&m->balance->profile), out);
	return entry->id == id && node_profile_decode(buf_slice(&entry->profile), out);
}

/* A node that does not list the sender yet drops its profile. So a node that lacks the receiver's profile says so (flags),
 * and gets it again. */
void balance_on_profile(struct membership *m, const struct relay_msg *in)
{
	int number = member_by_id(m, in->from);
	struct node_profile old = { 0 }, next;
	if (number < 0 || !node_profile_decode(in->payload, &next)) return;
	struct balance_member *entry = member_entry(m, (unsigned)number);
	bool is_known = member_profile(m, (unsigned)number, &old) && old.run == next.run;
	if (!is_known || !slice_eq(old.tags, next.tags)) calm_ends(m);
	if (!is_known || in->flags) {
		entry->is_profile_sent = entry->are_holds_sent = false;
		membership_step_soon(m);
	}
	buf_clear(&entry->profile);
	buf_append_slice(&entry->profile, in->payload);
}

enum plan_state member_state(const struct membership *m, unsigned number)
{
	const struct balance_member *entry = &m->balance->members[number];
	uint64_t id = catalogue_members(m->catalogue)->at[number].id, after_ns = m->conf->healing.rebuild_after_ns;
	if (member_is_ready(m, id)) return PLAN_READY;
	if (member_is_up(m, id)) return member_disk_hangs(m, id) ? PLAN_DOWN : PLAN_UNREADY;
	bool is_long = (entry->id == id && entry->down_ns >= after_ns) || nodes_have(m->balance->absent, (int)number);
	return after_ns && (is_long || diag_fault(m->diag, FAULT_bug_rebuild_at_once)) ? PLAN_ABSENT : PLAN_DOWN;
}

/* A node that is cut off sees all others as down, so the time counts only while the catalogue has a leader in reach. */
static void member_step(struct membership *m, unsigned number, uint64_t elapsed_ns)
{
	struct balance_member *entry = member_entry(m, number);
	if (!member_is_up(m, entry->id)) {
		enum plan_state before = member_state(m, number);
		if (relay_leader(m->relay, CATALOGUE_GROUP)) entry->down_ns += elapsed_ns;
		if (member_state(m, number) != before) round_soon(m);
		entry->is_profile_sent = entry->are_holds_sent = false;
		return;
	}
	entry->down_ns = 0;
	if (entry->id == m->self) return;
	if (!entry->is_profile_sent)
		entry->is_profile_sent = balance_send(m, number,
			(struct relay_msg) { .what = MESSAGE_PROFILE,
				.flags = entry->profile.n == 0,
				.payload = buf_slice(&m->balance->profile) });
	if (!entry->are_holds_sent) entry->are_holds_sent = holds_send(m, number);
}

void profiles_step(struct membership *m)
{
	struct balance *b = m->balance;
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	uint64_t now = io_now_ns(m->io), elapsed_ns = u64_min(now - b->stepped_ns, STEP_MAX_NS);
	uint16_t ready = 0;
	b->stepped_ns = now;
	if (now >= b->profile_at_ns) profile_update(m, now);
	for (unsigned i = 0; i < members->count; i++) {
		member_step(m, i, elapsed_ns);
		if (member_state(m, i) == PLAN_READY) ready |= node_bit((int)i);
	}
	if (ready != b->ready) calm_ends(m);
	b->ready = ready;
}
