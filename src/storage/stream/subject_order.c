/* SPDX-License-Identifier: Apache-2.0 */
/* Sorts ranges of a subject table on demand; subject_order.h states why. */
#include "subject_order.h"

#include <stdlib.h>

#include "prefix_index.h"
#include "subject_search.h"
#include "thebes/wire.h"

enum { SORT_WORK = 300, SEEK_WORK = 1000, VISIT_WORK = 160 }; /* as LOOK_WORK: for an id, a run, and a subject */
enum { RUN_CHANGES_MAX = SUBJECT_RUN_IDS / 2 };               /* between two listings */
enum { RUN_GROUPS = SUBJECT_RUN_IDS / PREFIX_GROUP_IDS };

struct subject_run {
	enum subject_collation collation;
	uint32_t first_id;
	uint32_t count, cap;
	uint32_t change_count; /* since the last listing */
	uint16_t offsets[];    /* from first_id, by rising name */
};

/* ---- collations ---- */

/* Returns the value of a digit. Padding is below the digits, and all other bytes are above them. */
static int base64url_rank(uint8_t c)
{
	if (c >= 'A' && c <= 'Z') return c - 'A';
	if (c >= 'a' && c <= 'z') return c - 'a' + 26;
	if (c >= '0' && c <= '9') return c - '0' + 52;
	if (c == '-' || c == '_') return c == '-' ? 62 : 63;
	return c == '=' ? -1 : 64 + c;
}

int subject_collate(enum subject_collation collation, struct slice a, struct slice b)
{
	if (collation == COLLATE_BYTES) return slice_cmp(a, b);
	const size_t shared = size_min(a.n, b.n);
	for (size_t i = 0; i < shared; i++)
		if (a.p[i] != b.p[i]) return base64url_rank(a.p[i]) - base64url_rank(b.p[i]);
	return (a.n > b.n) - (a.n < b.n);
}

/* ---- runs ---- */

static struct slice run_name(const struct subject_table *t, const struct subject_run *run, uint16_t offset)
{
	return subject_table_name(t, &t->entries[run->first_id + offset]);
}

/* Returns the position of the first name that is not below `name`. */
static uint32_t run_seek(const struct subject_table *t, const struct subject_run *run, struct slice name)
{
	uint32_t low = 0, high = run->count;
	while (low < high) {
		const uint32_t middle = low + (high - low) / 2;
		if (subject_collate(run->collation, run_name(t, run, run->offsets[middle]), name) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct run_sorting {
	const struct subject_table *table;
	const struct subject_run *run;
};

static int run_offset_compare(const void *a, const void *b, void *arg)
{
	const struct run_sorting *s = arg;
	return subject_collate(s->run->collation, run_name(s->table, s->run, *(const uint16_t *)a),
		run_name(s->table, s->run, *(const uint16_t *)b));
}

static struct subject_run *run_new(const struct subject_table *t, uint32_t number, enum subject_collation collation)
{
	const uint32_t first_id = number * SUBJECT_RUN_IDS;
	const uint32_t cap = (uint32_t)u64_min(t->id_cap - first_id, SUBJECT_RUN_IDS);
	struct subject_run *run = mem_alloc(sizeof *run + cap * sizeof *run->offsets);
	*run = (struct subject_run) { .collation = collation, .first_id = first_id, .cap = cap };

	for (uint32_t offset = 0; offset < cap; offset++)
		if (subject_table_at(t, first_id + offset)) run->offsets[run->count++] = (uint16_t)offset;
	qsort_r(run->offsets, run->count, sizeof *run->offsets, run_offset_compare, &(struct run_sorting) { t, run });
	return run;
}

static void run_drop(struct subject_table *t, uint32_t number)
{
	mem_free(t->runs[number]);
	t->runs[number] = NULL;
}

uint32_t subject_order_run_count(const struct subject_table *t)
{
	return (uint32_t)(((uint64_t)t->id_next + SUBJECT_RUN_IDS - 1) / SUBJECT_RUN_IDS);
}

static const struct subject_run *run_get(
	struct subject_table *t, uint32_t number, enum subject_collation collation, uint64_t *work)
{
	if (number >= t->run_count) {
		const uint32_t count = subject_order_run_count(t);
		t->runs = mem_realloc(t->runs, count * sizeof(struct subject_run *));
		while (t->run_count < count) t->runs[t->run_count++] = NULL;
	}
	if (t->runs[number] && t->runs[number]->collation != collation) run_drop(t, number);
	if (!t->runs[number]) {
		t->runs[number] = run_new(t, number, collation);
		spend(work, (uint64_t)t->runs[number]->count * SORT_WORK);
	}
	t->runs[number]->change_count = 0;
	return t->runs[number];
}

/* Returns the run that must follow a change of this id, or NULL. */
static struct subject_run *run_to_change(struct subject_table *t, uint32_t id)
{
	const uint32_t number = id / SUBJECT_RUN_IDS;
	struct subject_run *run = number < t->run_count ? t->runs[number] : NULL;
	if (!run || (++run->change_count <= RUN_CHANGES_MAX && id - run->first_id < run->cap)) return run;
	run_drop(t, number);
	return NULL;
}

void subject_order_on_added(struct subject_table *t, uint32_t id)
{
	struct subject_run *run = run_to_change(t, id);
	if (!run) return;
	const uint16_t offset = id % SUBJECT_RUN_IDS;
	const uint32_t at = run_seek(t, run, run_name(t, run, offset));
	ASSERT(run->count < run->cap);
	memmove(&run->offsets[at + 1], &run->offsets[at], (run->count++ - at) * sizeof *run->offsets);
	run->offsets[at] = offset;
}

void subject_order_on_removing(struct subject_table *t, uint32_t id)
{
	struct subject_run *run = run_to_change(t, id);
	if (!run) return;
	const uint16_t offset = id % SUBJECT_RUN_IDS;
	const uint32_t at = run_seek(t, run, run_name(t, run, offset));
	ASSERT(at < run->count && run->offsets[at] == offset);
	memmove(&run->offsets[at], &run->offsets[at + 1], (--run->count - at) * sizeof *run->offsets);
}

void subject_order_deinit(struct subject_table *t)
{
	for (uint32_t i = 0; i < t->run_count; i++) mem_free(t->runs[i]);
	mem_free(t->runs);
}

/* ---- walks ---- */

/* Returns the bytes with which every matching name begins. */
static struct slice walk_prefix(struct slice filter)
{
	size_t n = 0;
	while (n < filter.n && filter.p[n] != '*' && filter.p[n] != '>') n++;
	return slice_first(filter, n);
}

/* Marks the groups of a run that lack a token which follows a wildcard. Returns false if it has marked all. */
static bool walk_exclude_groups(
	const struct subject_table *t, struct slice filter, uint32_t first_id, bool is_excluded[static RUN_GROUPS])
{
	size_t excluded_count = 0;
	bool follows_wildcard = false;
	struct slice token;
	for (size_t at = 0, number = 0; number < PREFIX_TOKENS_MAX && subject_next(filter, &at, &token); number++) {
		const bool is_wildcard = slice_eq(token, SLICE("*")) || slice_eq(token, SLICE(">"));
		follows_wildcard |= is_wildcard;
		if (is_wildcard || !follows_wildcard) continue;

		const struct prefix_key key = prefix_key_of_token(t, number, token);
		bool section_has = true;
		for (uint32_t group = 0, id = first_id; group < RUN_GROUPS; group++, id += PREFIX_GROUP_IDS) {
			if (id % PREFIX_SECTION_IDS == 0) section_has = prefix_index_section_may_have(t, id, &key);
			if (is_excluded[group] || (section_has && prefix_index_group_may_have(t, id, &key))) continue;
			is_excluded[group] = true;
			excluded_count++;
		}
	}
	return excluded_count < RUN_GROUPS;
}

static void walk_run(struct subject_table *t, const struct subject_walk *w, uint32_t number, uint64_t *work)
{
	bool is_excluded[RUN_GROUPS] = { 0 };
	spend(work, SEEK_WORK);
	if (!walk_exclude_groups(t, w->filter, number * SUBJECT_RUN_IDS, is_excluded)) return;

	const struct subject_run *run = run_get(t, number, w->collation, work);
	const struct slice prefix = walk_prefix(w->filter);
	const struct slice from = subject_collate(w->collation, w->after, prefix) > 0 ? w->after : prefix;

	for (uint32_t at = run_seek(t, run, from); at < run->count; at++) {
		spend(work, ID_WORK);
		if (is_excluded[run->offsets[at] / PREFIX_GROUP_IDS]) continue;
		const struct subject_entry *e = &t->entries[run->first_id + run->offsets[at]];
		const struct slice name = subject_table_name(t, e);
		spend(work, VISIT_WORK);
		if (!slice_has_prefix(name, prefix)) return;
		if (subject_match(w->filter, name) && !slice_eq(name, w->after) && !w->each(w->arg, e)) return;
	}
}

/* Keys often rise or fall with their ids. In the order of the ids, each run could then displace the whole page that the
 * caller has collected. So the walk strides through the runs by the golden ratio. */
bool subject_walk_continue(struct subject_table *t, struct subject_walk *w, uint64_t *work)
{
	const uint32_t cycle = w->run_count > 1 ? 2u << (31 - __builtin_clz(w->run_count - 1)) : 1;
	const uint64_t stride = (uint64_t)cycle * 618 / 1000 | 1;
	do {
		const uint32_t number = (uint32_t)(w->next++ * stride % cycle);
		if (number < w->run_count && number < subject_order_run_count(t)) walk_run(t, w, number, work);
	} while (w->next < cycle && *work);
	return w->next >= cycle;
}
