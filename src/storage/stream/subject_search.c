/* SPDX-License-Identifier: Apache-2.0 */
/* The filters that may match narrow from the table to a section, and from there to a group. A range without any is
 * skipped. */
#include "subject_search.h"

#include "prefix_index.h"
#include "thebes/wire.h"

enum { PROBE_WORK = 8, PREFIX_WORK = 4 }; /* as LOOK_WORK: a look into a Bloom filter; comparing the start of a name */
enum { EACH_WORK = 160 };                 /* a call of `each` */
enum { PROBES_FEW = 4, PROBE_KEYS_MAX = 6 };

struct search_probe { /* a filter, prepared for the table as it is now */
	struct slice filter;
	struct slice prefix;                    /* of every matching name; may be empty */
	struct prefix_key keys[PROBE_KEYS_MAX]; /* that every matching name has */
	uint32_t key_count;
	bool is_literal;
	uint32_t id; /* of the literal's subject */
};

struct search_step {
	const struct subject_table *table;
	struct subject_search *search;
	uint64_t work;
	uint32_t end; /* no id from here on matches */
	bool is_stopped;
};

/* Returns the whole tokens before the first wildcard, as far as they are indexed, with the last dot. */
static struct slice search_prefix_of(struct slice filter)
{
	struct slice token;
	size_t n = 0;
	for (size_t at = 0; subject_next(filter, &at, &token) && at <= size_min(filter.n, PREFIX_BYTES_MAX); n = at)
		if (slice_eq(token, SLICE("*")) || slice_eq(token, SLICE(">"))) break;
	return slice_first(filter, n);
}

/* Adds the keys of the tokens behind the prefix. */
static void search_probe_add_tokens(struct search_probe *p, const struct subject_table *t)
{
	struct slice token;
	for (size_t at = 0, number = 0; number < PREFIX_TOKENS_MAX && subject_next(p->filter, &at, &token); number++) {
		const bool is_wildcard = slice_eq(token, SLICE("*")) || slice_eq(token, SLICE(">"));
		if (number > 0 && at > p->prefix.n && !is_wildcard && p->key_count < PROBE_KEYS_MAX)
			p->keys[p->key_count++] = prefix_key_of_token(t, number, token);
	}
}

/* Returns false if nothing can match the filter. */
static bool search_probe_init(struct search_probe *p, const struct subject_table *t, struct slice filter)
{
	*p = (struct search_probe) { .filter = filter, .is_literal = subject_is_literal(filter) };
	if (p->is_literal) {
		const struct subject_entry *e = subject_table_find(t, filter);
		if (e) p->id = subject_table_id(t, e);
		return e != NULL;
	}
	p->prefix = search_prefix_of(filter);
	if (t->section_count == 0) return true;
	if (p->prefix.n) p->keys[p->key_count++] = prefix_key_make(t, p->prefix);
	search_probe_add_tokens(p, t);
	return true;
}

/* `ids` is the size of a section or of a group. */
static bool search_probe_may_match(
	const struct search_probe *p, const struct subject_table *t, uint32_t id, uint32_t ids)
{
	if (p->is_literal) return (p->id ^ id) < ids;
	for (const struct prefix_key *key = p->keys; key < p->keys + p->key_count; key++) {
		const bool may_have = ids == PREFIX_SECTION_IDS ? prefix_index_section_may_have(t, id, key)
								: prefix_index_group_may_have(t, id, key);
		if (!may_have) return false;
	}
	return true;
}

/* Moves the probes that may match in the range of the next id to the front, and returns their number. */
static size_t search_narrow(struct search_step *s, struct search_probe *probes, size_t count, uint32_t ids)
{
	size_t kept = 0;
	for (size_t i = 0; i < count; i++) {
		if (!search_probe_may_match(&probes[i], s->table, s->search->next, ids)) continue;
		if (kept++ == i) continue;
		const struct search_probe other = probes[kept - 1];
		probes[kept - 1] = probes[i];
		probes[i] = other;
	}
	spend(&s->work, count * PROBE_WORK);
	return kept;
}

static bool search_matches(struct search_step *s, const struct search_probe *probes, size_t count, uint32_t id)
{
	const struct subject_entry *e = subject_table_at(s->table, id);
	spend(&s->work, PREFIX_WORK * (count + 1));
	if (!e) return false;
	const struct slice name = subject_table_name(s->table, e);
	for (const struct search_probe *p = probes; p < probes + count; p++) {
		if (p->is_literal ? p->id != id : !slice_has_prefix(name, p->prefix)) continue;
		spend(&s->work, PATTERN_WORK);
		if (p->is_literal || subject_match(p->filter, name)) return true;
	}
	return count == 0;
}

/* Returns the end of the section or group of the next id. */
static uint32_t search_range_end(const struct search_step *s, uint32_t ids)
{
	return (uint32_t)u64_min(((uint64_t)s->search->next | (ids - 1)) + 1, s->end);
}

static bool search_may_continue(const struct search_step *s, uint32_t end)
{
	return s->search->next < end && s->work && !s->is_stopped;
}

/* Compares the ids up to `end`, and at least one, so that any budget makes progress. Count 0: all match. */
static void search_ids(struct search_step *s, const struct search_probe *probes, size_t count, uint32_t end)
{
	struct subject_search *q = s->search;
	do {
		const uint32_t id = q->next++;
		if (!search_matches(s, probes, count, id)) continue;
		spend(&s->work, EACH_WORK);
		s->is_stopped = !q->each(q->arg, subject_table_at(s->table, id));
	} while (search_may_continue(s, end));
}

static void search_section(struct search_step *s, struct search_probe *probes, size_t count)
{
	const uint32_t end = search_range_end(s, PREFIX_SECTION_IDS);
	count = search_narrow(s, probes, count, PREFIX_SECTION_IDS);
	if (count == 0) {
		s->search->next = end;
		return;
	}
	do {
		const uint32_t group_end = search_range_end(s, PREFIX_GROUP_IDS);
		const size_t group_count = search_narrow(s, probes, count, PREFIX_GROUP_IDS);
		if (group_count)
			search_ids(s, probes, group_count, group_end);
		else
			s->search->next = group_end;
	} while (search_may_continue(s, end));
}

static void search_filters(struct search_step *s)
{
	struct subject_search *q = s->search;
	struct search_probe few[PROBES_FEW];
	struct search_probe *probes = q->filter_count > PROBES_FEW ? mem_alloc(q->filter_count * sizeof *probes) : few;
	size_t count = 0;
	uint32_t first = s->table->id_next;
	s->end = 0;
	for (size_t i = 0; i < q->filter_count; i++) {
		const struct search_probe *p = &probes[count];
		if (!search_probe_init(&probes[count], s->table, q->filters[i])) continue;
		first = (uint32_t)u64_min(first, p->is_literal ? p->id : 0);
		s->end = (uint32_t)u64_max(s->end, p->is_literal ? p->id + 1 : s->table->id_next);
		count++;
	}
	q->next = (uint32_t)u64_max(q->next, first);
	while (search_may_continue(s, s->end)) search_section(s, probes, count);
	if (probes != few) mem_free(probes);
}

bool subject_search_continue(const struct subject_table *t, struct subject_search *q, uint64_t *work)
{
	struct search_step s = { .table = t, .search = q, .work = *work, .end = t->id_next };
	if (q->filter_count)
		search_filters(&s);
	else if (search_may_continue(&s, s.end))
		search_ids(&s, NULL, 0, s.end);
	*work = s.work;
	return s.is_stopped || q->next >= s.end;
}
