/* SPDX-License-Identifier: Apache-2.0 */
/* cache — the matches of recent subjects, in sets of four entries with random replacement. A hit costs one hash, one
 * comparison of the subject, and a comparison of three counters that detect changes.
 *
 * A change of members invalidates entries by pattern. A literal pattern concerns only its own entry. A pattern with
 * wildcards concerns all subjects with the same literal prefix. For that, each entry stores the sum of three
 * counters: of all patterns that begin with a wildcard, of those with the subject's first token, and of those with
 * its first two. Counters only grow, so an equal sum means that none has changed. A client that subscribes to
 * _INBOX.<its own>.* therefore invalidates no entries of others.
 *
 * The subjects of acks and replies occur once, and would only evict others. So an entry may also stand for a family: all
 * subjects with one prefix and one number of further tokens, except those with a literal subscription. A family is found
 * by its first two tokens, and has the same counters as its subjects. Literal subscriptions are counted by these tokens
 * too, so most families need no search for one. */
#include "router_internal.h"

#include <stdlib.h>

#include "thebes/subject_shape.h"

struct router_cache_entry {
	uint64_t hash, gen_sum;
	struct match *match; /* shared with running publishes; NULL: the entry is free */
	uint8_t *name;       /* owned; reused and enlarged */
	uint16_t name_bytes, name_cap;
	uint16_t gen_token, gen_head; /* indices into gens */
	uint16_t rest_count;          /* of a family: the tokens behind `name`, which ends with a dot; else 0 */
};

enum {
	GENS = 1024,
	SETS_FIRST = 16,
	NAME_BYTES_MAX = 256,        /* longer subjects are not cached */
	SLOTS_MAX = 4 * 1024 * 1024, /* limit for all cached matches together: 16 MiB */
	/* Limit for one cached match. A message to a queue group of this size costs a thousandth of making its match. */
	SLOTS_ONE_MAX = 1024 * 1024,
	SPARE_MAX = 32, /* unused matches kept for reuse, and the slots that each may keep */
	SPARE_SLOTS_MAX = 1024,
};

/* ---- matches ---- */

static struct match *match_new(struct router *r)
{
	struct match *m = r->matches_free;
	if (!m) return NEW(struct match);
	r->matches_free = m->next_free;
	r->matches_free_count--;
	m->next_free = NULL;
	m->plain_count = m->slot_count = m->group_count = m->job_sites.count = 0;
	return m;
}

static void match_free(struct match *m)
{
	mem_free(m->slots);
	mem_free(m->groups);
	mem_free(m);
}

/* Frees or recycles a match that neither the cache nor a publish uses. */
static void match_drop(struct router *r, struct match *m)
{
	ASSERT(m->pins == 0 && m->entry_count == 0);
	if (r->matches_free_count >= SPARE_MAX || m->slot_cap > SPARE_SLOTS_MAX || m->group_cap > SPARE_SLOTS_MAX) {
		match_free(m);
		return;
	}
	m->next_free = r->matches_free;
	r->matches_free = m;
	r->matches_free_count++;
}

void match_unpin(struct router *r, struct match *m)
{
	ASSERT(m->pins > 0);
	if (--m->pins == 0 && m->entry_count == 0) match_drop(r, m);
}

static void match_add_slot(struct match *m, uint32_t slot)
{
	if (m->slot_count == m->slot_cap) {
		m->slot_cap = m->slot_cap ? m->slot_cap * 2 : 4;
		m->slots = mem_realloc(m->slots, m->slot_cap * sizeof *m->slots);
	}
	m->slots[m->slot_count++] = slot;
}

static struct match_group *match_add_group(struct match *m)
{
	if (m->group_count == m->group_cap) {
		m->group_cap = m->group_cap ? m->group_cap * 2 : 2;
		m->groups = mem_realloc(m->groups, m->group_cap * sizeof *m->groups);
	}
	m->groups[m->group_count] = (struct match_group) { .from = m->slot_count };
	return &m->groups[m->group_count++];
}

static void match_add_members(struct router *r, struct match *m, const struct members *from, bool remote)
{
	const uint32_t *slots = members_slots(from);
	for (uint32_t i = 0; i < from->count; i++)
		if (r->slots[slots[i]]->is_remote == remote) match_add_slot(m, slots[i]);
}

static int group_compare(const void *a, const void *b)
{
	struct queue_group *const *x = a, *const *y = b;
	return slice_cmp((*x)->name, (*y)->name);
}

/* Queue groups with the same name over all patterns are one group. */
static void match_add_groups(struct router *r, struct match *m)
{
	size_t count = 0;
	for (size_t i = 0; i < r->found_count; i++) count += r->found[i]->groups.count;
	if (count == 0) return;
	struct queue_group *few[16],
		**all = count <= COUNT_OF(few) ? few : mem_alloc(count * sizeof(struct queue_group *)), *g;
	size_t n = 0;
	for (size_t i = 0; i < r->found_count; i++)
		for (size_t at = 0; (g = map_next(&r->found[i]->groups, &at)) != NULL;) all[n++] = g;
	/* Sorted by name: equal names become neighbours, and the order does not depend on memory addresses. Names
	 * are unique within a topic. */
	if (n > 1) qsort(all, n, sizeof(struct queue_group *), group_compare);
	for (size_t from = 0, to; from < n; from = to) {
		struct match_group *out = match_add_group(m);
		for (to = from; to < n && slice_eq(all[to]->name, all[from]->name); to++)
			match_add_members(r, m, &all[to]->members, false);
		out->local_count = m->slot_count - out->from;
		for (uint32_t i = out->from; i < m->slot_count; i++)
			out->local_weight += r->slots[m->slots[i]]->role == SUB_RECEIVER;
		for (size_t i = from; i < to; i++) match_add_members(r, m, &all[i]->members, true);
		out->count = m->slot_count - out->from;
		if (slice_eq(all[from]->name, JOB_SITES_QUEUE)) m->job_sites = m->groups[--m->group_count];
	}
	if (all != few) mem_free(all);
}

void found_add(struct router *r, struct topic *t)
{
	if (r->found_count == r->found_cap) {
		r->found_cap = r->found_cap ? r->found_cap * 2 : 16;
		r->found = mem_realloc(r->found, r->found_cap * sizeof(struct topic *));
	}
	r->found[r->found_count++] = t;
}

/* Returns 0 if a token is empty. */
static size_t token_count(struct slice s)
{
	const struct subject_shape shape = subject_shape(s);
	return shape.has_empty_token ? 0 : shape.token_count;
}

static void match_find_queues(const struct router *r, struct match *m)
{
	bool has_link = false;
	m->has_queue = false;
	for (uint32_t i = 0; r->queue_sub_count && i < m->slot_count; i++) {
		m->has_queue |= r->slots[m->slots[i]]->is_of_queue;
		has_link |= sub_is_of_own_link(r->slots[m->slots[i]]);
	}
	m->exports_jobs = m->job_sites.count || (m->has_queue && has_link);
}

/* *prefix_bytes: the prefix of the subject's family; it has none if no token follows that. */
static struct match *match_make(struct router *r, struct slice subject, size_t *prefix_bytes)
{
	struct match *m = match_new(r);
	r->found_count = 0;
	*prefix_bytes = subject.n;
	m->exports_jobs = false;
	if (token_count(subject) == 0) return m;
	/* A published subject with wildcards is literal text: only the trie may match it. */
	struct topic *literal = map_get(&r->topics, subject);
	if (literal && !literal->is_wildcard) found_add(r, literal);
	size_t decided_bytes = trie_find(r, subject);
	if (!literal) *prefix_bytes = decided_bytes;
	for (size_t i = 0; i < r->found_count; i++) {
		const struct members *plain = &r->found[i]->plain;
		const uint32_t *slots = members_slots(plain);
		for (uint32_t k = 0; k < plain->count; k++) match_add_slot(m, slots[k]);
	}
	m->plain_count = m->slot_count;
	match_add_groups(r, m);
	match_find_queues(r, m);
	return m;
}

/* ---- changes ---- */

/* Returns the subject up to its second dot, which distinguishes it from most others. */
static struct slice subject_head(struct slice s)
{
	ptrdiff_t first = slice_find(s, '.');
	if (first < 0) return s;
	ptrdiff_t second = slice_find(slice_from(s, (size_t)first + 1), '.');
	return second < 0 ? s : slice_first(s, (size_t)(first + 1 + second));
}

/* Returns how many of the first two tokens are literal. */
static unsigned pattern_literal_tokens(struct slice pattern)
{
	unsigned n = 0;
	struct slice token;
	for (size_t at = 0; n < 2 && subject_next(pattern, &at, &token); n++)
		if (token.n == 1 && (token.p[0] == '*' || token.p[0] == '>')) break;
	return n;
}

static uint16_t gen_index(const struct router *r, struct slice part)
{
	return (uint16_t)(hash_bytes(part.p, part.n, r->seed) % GENS);
}

static uint16_t gen_index_token(const struct router *r, struct slice subject)
{
	ptrdiff_t dot = slice_find(subject, '.');
	return gen_index(r, dot < 0 ? subject : slice_first(subject, (size_t)dot));
}

static uint64_t gen_sum(const struct router *r, const struct router_cache_entry *e)
{
	return r->gens ? r->gen_all + r->gens[e->gen_token] + r->gens[e->gen_head] : r->gen_all;
}

void cache_count_literal(struct router *r, struct slice pattern, int change)
{
	if (!r->literal_counts) return;
	uint32_t *count = &r->literal_counts[gen_index(r, subject_head(pattern))];
	ASSERT(change > 0 || *count > 0);
	*count += (uint32_t)change;
}

/* Most accounts never have a family, and need no counts. */
static void cache_count_literals(struct router *r)
{
	const struct topic *t;
	r->literal_counts = mem_zalloc(GENS * sizeof *r->literal_counts);
	for (size_t at = 0; (t = map_next(&r->topics, &at)) != NULL;)
		if (!t->is_wildcard) cache_count_literal(r, t->pattern, 1);
}

/* ---- entries ---- */

static bool entry_is(const struct router_cache_entry *e, uint64_t hash, struct slice subject)
{
	return e->hash == hash && e->match && e->rest_count == 0 && e->name_bytes == subject.n &&
	       memcmp(e->name, subject.p, subject.n) == 0;
}

/* `rest` is not empty. Replies have one token after their inbox. */
static inline bool rest_has_tokens(struct slice rest, size_t count)
{
	return count == 1 ? memchr(rest.p, '.', rest.n) == NULL : token_count(rest) == count;
}

static inline bool family_has(const struct router *r, const struct router_cache_entry *e, struct slice subject)
{
	return subject.n > e->name_bytes && memcmp(e->name, subject.p, e->name_bytes) == 0 &&
	       rest_has_tokens(slice_from(subject, e->name_bytes), e->rest_count) &&
	       (r->literal_counts[e->gen_head] == 0 || !map_get(&r->topics, subject));
}

/* Returns the last hit if the subject is the same, or of that family: messages often come in runs, and this saves the
 * hash. */
static struct router_cache_entry *entry_last(const struct router *r, struct slice subject)
{
	struct router_cache_entry *e = r->cache_last;
	if (!e || !e->match || e->gen_sum != gen_sum(r, e)) return NULL;
	if (e->rest_count) return family_has(r, e, subject) ? e : NULL;
	return e->name_bytes == subject.n && memcmp(e->name, subject.p, subject.n) == 0 ? e : NULL;
}

static struct router_cache_entry *entry_find(const struct router *r, uint64_t hash, struct slice subject)
{
	if (r->cache_sets == 0) return NULL;
	struct router_cache_entry *set = &r->cache[(hash & (r->cache_sets - 1)) * ROUTER_CACHE_WAYS];
	for (size_t i = 0; i < ROUTER_CACHE_WAYS; i++)
		if (entry_is(&set[i], hash, subject)) return &set[i];
	return NULL;
}

/* Releases the entry's match; keeps the memory of its name for reuse. */
static void entry_clear(struct router *r, struct router_cache_entry *e)
{
	struct match *m = e->match;
	if (!m) return;
	e->match = NULL;
	r->cache_slots -= m->slot_count;
	if (--m->entry_count == 0 && m->pins == 0) match_drop(r, m);
}

/* Returns the current entry of the subject's family, or NULL. */
static struct router_cache_entry *family_find(struct router *r, uint64_t head_hash, struct slice subject)
{
	struct router_cache_entry *set = &r->cache[(head_hash & (r->cache_sets - 1)) * ROUTER_CACHE_WAYS];
	for (struct router_cache_entry *e = set; e < set + ROUTER_CACHE_WAYS; e++) {
		if (e->hash != head_hash || !e->match || e->rest_count == 0) continue;
		if (e->gen_sum != gen_sum(r, e))
			entry_clear(r, e);
		else if (family_has(r, e, subject))
			return e;
	}
	return NULL;
}

static void cache_resize(struct router *r, size_t sets)
{
	struct router_cache_entry *old = r->cache, *grown = mem_zalloc(sets * ROUTER_CACHE_WAYS * sizeof *grown);
	/* Doubles the number of sets: each old set is divided between two, so all entries fit. */
	for (size_t i = 0; i < r->cache_sets * ROUTER_CACHE_WAYS; i++) {
		if (!old[i].name) continue;
		struct router_cache_entry *to = &grown[(old[i].hash & (sets - 1)) * ROUTER_CACHE_WAYS];
		while (to->name) to++;
		*to = old[i];
	}
	mem_free(old);
	r->cache_last = NULL;
	r->cache = grown;
	r->cache_sets = sets;
	r->cache_evicted = 0;
}

/* Returns an entry for a new subject: a free one, or a random one after eviction. */
static struct router_cache_entry *entry_evict(struct router *r, uint64_t hash)
{
	if (r->cache_sets == 0) cache_resize(r, SETS_FIRST);
	if (r->cache_evicted > r->cache_sets * ROUTER_CACHE_WAYS && r->cache_sets < ROUTER_CACHE_SETS_MAX)
		cache_resize(r, r->cache_sets * 2);
	struct router_cache_entry *set = &r->cache[(hash & (r->cache_sets - 1)) * ROUTER_CACHE_WAYS];
	for (size_t i = 0; i < ROUTER_CACHE_WAYS; i++)
		if (!set[i].match) return &set[i];
	struct router_cache_entry *e = &set[prng_next(&r->prng) % ROUTER_CACHE_WAYS];
	entry_clear(r, e);
	r->cache_evicted++;
	r->stats.cache_evictions++;
	return e;
}

static void entry_set(
	struct router *r, struct router_cache_entry *e, uint64_t hash, struct slice subject, struct match *m)
{
	if (e->name_cap < subject.n) {
		mem_free(e->name);
		e->name_cap = (uint16_t)round_up(subject.n, 32);
		e->name = mem_alloc(e->name_cap);
	}
	memcpy(e->name, subject.p, subject.n);
	e->name_bytes = (uint16_t)subject.n;
	e->hash = hash;
	e->gen_token = gen_index_token(r, subject);
	e->gen_head = gen_index(r, subject_head(subject));
	e->gen_sum = gen_sum(r, e);
	e->match = m;
	e->rest_count = 0;
	m->entry_count++;
	r->cache_slots += m->slot_count;
}

/* Evicts entries until the whole cache is within its limit, because single matches may be large. */
static void cache_fit(struct router *r, size_t slots)
{
	while (r->cache_slots + slots > SLOTS_MAX) {
		size_t at = prng_below(&r->prng, r->cache_sets * ROUTER_CACHE_WAYS);
		while (!r->cache[at].match) at = (at + 1) % (r->cache_sets * ROUTER_CACHE_WAYS);
		entry_clear(r, &r->cache[at]);
		r->stats.cache_evictions++;
	}
}

static struct router_cache_entry *entry_add(struct router *r, uint64_t hash, struct slice name, struct match *m)
{
	cache_fit(r, m->slot_count);
	struct router_cache_entry *e = entry_evict(r, hash);
	entry_set(r, e, hash, name, m);
	return e;
}

static struct match *entry_pin(struct router *r, struct router_cache_entry *e)
{
	r->cache_last = e;
	r->stats.cache_hits++;
	e->match->pins++;
	return e->match;
}

static __attribute__((noinline)) struct match *match_pin_other(struct router *r, struct slice subject)
{
	uint64_t hash = hash_bytes(subject.p, subject.n, r->seed);
	struct router_cache_entry *e = entry_find(r, hash, subject);
	if (e && e->gen_sum == gen_sum(r, e)) return entry_pin(r, e);
	if (e) entry_clear(r, e);
	/* While all subjects fit, their own entries are faster. */
	struct slice head = r->stats.cache_evictions ? subject_head(subject) : subject;
	uint64_t head_hash = head.n < subject.n ? hash_bytes(head.p, head.n, r->seed) : 0;
	if (head.n < subject.n && (e = family_find(r, head_hash, subject)) != NULL) return entry_pin(r, e);

	size_t prefix_bytes;
	struct match *m = match_make(r, subject, &prefix_bytes);
	r->stats.cache_misses++;
	m->pins++;
	if (subject.n == 0 || subject.n > NAME_BYTES_MAX || m->slot_count > SLOTS_ONE_MAX) return m;
	(void)entry_add(r, hash, subject, m);
	if (head.n < prefix_bytes && prefix_bytes < subject.n) {
		if (!r->literal_counts) cache_count_literals(r);
		e = entry_add(r, head_hash, slice_first(subject, prefix_bytes), m);
		e->rest_count = (uint16_t)token_count(slice_from(subject, prefix_bytes));
		ASSERT(e->rest_count > 0);
	}
	return m;
}

struct match *match_pin(struct router *r, struct slice subject)
{
	struct router_cache_entry *e = entry_last(r, subject);
	return e ? entry_pin(r, e) : match_pin_other(r, subject);
}

void cache_invalidate(struct router *r, struct slice pattern, bool is_wildcard)
{
	if (!is_wildcard) {
		struct router_cache_entry *e = entry_find(r, hash_bytes(pattern.p, pattern.n, r->seed), pattern);
		if (e) entry_clear(r, e);
		return;
	}
	if (!r->gens) r->gens = mem_zalloc(GENS * sizeof *r->gens);
	switch (pattern_literal_tokens(pattern)) {
	case 0: r->gen_all++; break;
	case 1: r->gens[gen_index_token(r, pattern)]++; break;
	default: r->gens[gen_index(r, subject_head(pattern))]++; break;
	}
}

void router_fanout_add(const struct router *r, struct router_fanout *sum)
{
	for (size_t i = 0; i < r->cache_sets * ROUTER_CACHE_WAYS; i++) {
		const struct match *m = r->cache[i].match;
		if (!m || r->cache[i].gen_sum != gen_sum(r, &r->cache[i])) continue;
		const uint64_t receivers = (uint64_t)m->plain_count + m->group_count;
		sum->entry_count++;
		sum->receiver_count += receivers;
		sum->receivers_max = u64_max(sum->receivers_max, receivers);
	}
}

void cache_free(struct router *r)
{
	for (size_t i = 0; i < r->cache_sets * ROUTER_CACHE_WAYS; i++) {
		entry_clear(r, &r->cache[i]);
		mem_free(r->cache[i].name);
	}
	ASSERT(r->cache_slots == 0);
	mem_free(r->cache);
	mem_free(r->gens);
	mem_free(r->literal_counts);
	while (r->matches_free) {
		struct match *m = r->matches_free;
		r->matches_free = m->next_free;
		match_free(m);
	}
}
