/* SPDX-License-Identifier: Apache-2.0 */
/* The table of a stream's dead letters, indexed by id, by sequence, by age and by group. */
#include "dead_letters/dead_letters_internal.h"

#include "thebes/stream/dead_letter_overflow.h"

enum { LIST_EXAMINED_MAX = 8192 };

const char *dead_cause_name(enum dead_cause cause)
{
	static const char *const names[DEAD_CAUSE_COUNT] = { [DEAD_NONE] = "",
		[DEAD_MAX_DELIVER] = "max_deliver",
		[DEAD_REFUSED] = "refused",
		[DEAD_SCHEMA] = "schema",
		[DEAD_EXPIRED] = "expired" };
	return names[cause];
}

struct slice dead_reason_cut(struct slice reason)
{
	size_t n = DEAD_REASON_BYTES_MAX;
	if (reason.n <= n) return reason;
	while (n > DEAD_REASON_BYTES_MAX - 3 && (reason.p[n] & 0xc0) == 0x80) n--; /* not inside a character of UTF-8 */
	return slice_first(reason, n);
}

/* ---- groups ---- */

static struct slice dead_group_key(const void *item)
{
	const struct dead_group *g = item;
	return slice_of(g->name, g->n);
}

static struct dead_group *dead_group_get(struct dead_letters *d, struct slice name)
{
	struct dead_group *g = map_get(&d->groups, name);
	if (g) return g;
	g = mem_zalloc(sizeof *g + name.n);
	g->n = name.n;
	if (name.n) memcpy(g->name, name.p, name.n);
	(void)map_put(&d->groups, g);
	return g;
}

static void dead_group_free(struct dead_group *g)
{
	sorted_map_deinit(&g->resent);
	sorted_map_deinit(&g->by_seq);
	mem_free(g);
}

/* ---- the table ---- */

void dead_letters_init(struct dead_letters *d, uint64_t seed)
{
	*d = (struct dead_letters) { 0 };
	map_init(&d->groups, seed, dead_group_key);
}

void dead_letters_deinit(struct dead_letters *d)
{
	struct dead_entry *e;
	struct dead_group *g;
	for (uint64_t id = 0; (e = sorted_map_next(&d->by_id, id + 1)) != NULL; mem_free(e)) id = e->letter.id;
	for (size_t i = 0; (g = map_next(&d->groups, &i)) != NULL;) dead_group_free(g);
	map_deinit(&d->groups);
	sorted_map_deinit(&d->by_id);
	sorted_map_deinit(&d->by_seq);
	for (size_t i = 0; i < RANK_COUNT; i++) sorted_map_deinit(&d->by_order[i]);
	sorted_map_deinit(&d->local_by_order);
	buf_deinit(&d->job_group);
	dirty_set_deinit(&d->dirty);
}

static uint64_t dead_entry_hash(const struct dead_entry *e)
{
	const struct dead_letter *l = &e->letter;
	const uint64_t words[] = { l->id, l->seq, e->order, l->cause, (uint64_t)l->time_ns, (uint64_t)l->resent_ns,
		l->deliveries, l->resends };
	return hash_bytes(words, sizeof words, hash_bytes(l->group.p, l->group.n, l->reason.n)) + l->copy.group +
	       l->copy.seq;
}

static struct sorted_map *dead_entry_rank(struct dead_letters *d, const struct dead_entry *e)
{
	if (dead_id_is_local(e->letter.id)) return &d->local_by_order;
	return &d->by_order[e->letter.cause == DEAD_EXPIRED && !e->letter.resent_ns ? RANK_EXPIRED : RANK_FAILED];
}

static void dead_letters_mark(struct dead_letters *d, uint64_t id)
{
	if (dirty_set_mark(&d->dirty, id)) dead_letters_write(d, id, &d->dirty.early);
}

static void dead_entry_link(struct dead_letters *d, struct dead_entry *e)
{
	const struct dead_letter *l = &e->letter;
	e->next_of_seq = sorted_map_get(&d->by_seq, l->seq);
	if (e->next_of_seq) e->next_of_seq->prev_of_seq = e;
	sorted_map_put(&e->group->by_seq, l->seq, e);
	sorted_map_put(&d->by_seq, l->seq, e);
	sorted_map_put(&d->by_id, l->id, e);
	sorted_map_put(dead_entry_rank(d, e), e->order, e);
	if (l->resent_ns) sorted_map_put(&e->group->resent, l->seq, e);
	e->group->by_cause[l->cause]++;
	d->by_cause[l->cause]++;
	d->state.count++;
	d->state.bytes += l->bytes;
	d->hash += dead_entry_hash(e);
	if (!dead_id_is_local(l->id)) return;
	e->group->local_count++;
	d->local_by_cause[l->cause]++;
	d->state.local.count++;
	d->state.local.bytes += l->bytes;
}

static void dead_entry_unlink_seq(struct dead_letters *d, const struct dead_entry *e)
{
	sorted_map_del(&e->group->by_seq, e->letter.seq);
	if (e->next_of_seq) e->next_of_seq->prev_of_seq = e->prev_of_seq;
	if (e->prev_of_seq)
		e->prev_of_seq->next_of_seq = e->next_of_seq;
	else if (e->next_of_seq)
		sorted_map_put(&d->by_seq, e->letter.seq, e->next_of_seq);
	else
		sorted_map_del(&d->by_seq, e->letter.seq);
}

void dead_letters_remove(struct dead_letters *d, struct dead_entry *e)
{
	const struct dead_letter *l = &e->letter;
	if (d->before_removal) d->before_removal(d->before_removal_arg, l, e->order);
	dead_letters_mark(d, l->id);
	dead_entry_unlink_seq(d, e);
	sorted_map_del(&d->by_id, l->id);
	sorted_map_del(dead_entry_rank(d, e), e->order);
	if (l->resent_ns) sorted_map_del(&e->group->resent, l->seq);
	e->group->by_cause[l->cause]--;
	d->by_cause[l->cause]--;
	d->state.count--;
	d->state.bytes -= l->bytes;
	d->text_bytes -= l->subject.n + l->reason.n;
	d->hash -= dead_entry_hash(e);
	if (dead_id_is_local(l->id)) {
		e->group->local_count--;
		d->local_by_cause[l->cause]--;
		d->state.local.count--;
		d->state.local.bytes -= l->bytes;
	}
	if (--e->group->count == 0) dead_group_free(map_del(&d->groups, l->group));
	mem_free(e);
}

void dead_letters_put(struct dead_letters *d, const struct dead_letter *l, uint64_t order)
{
	struct slice reason = dead_reason_cut(l->reason);
	struct dead_entry *e = mem_alloc(sizeof *e + l->subject.n + reason.n), *old = sorted_map_get(&d->by_id, l->id);
	*e = (struct dead_entry) { .letter = *l, .order = order, .group = dead_group_get(d, l->group) };
	if (l->subject.n) memcpy(e->text, l->subject.p, l->subject.n);
	if (reason.n) memcpy(e->text + l->subject.n, reason.p, reason.n);
	e->letter.subject = slice_of(e->text, l->subject.n);
	e->letter.reason = slice_of(e->text + l->subject.n, reason.n);
	e->letter.group = dead_group_key(e->group);
	e->group->highest_id = u64_max(e->group->highest_id, l->id);
	e->group->count++; /* before the old entry goes, which may be the last one of the group */
	dead_letters_mark(d, l->id);
	d->text_bytes += e->letter.subject.n + reason.n;
	if (old) dead_letters_remove(d, old);
	dead_entry_link(d, e);
}

void dead_letters_rename_local(struct dead_letters *d, struct slice from, struct slice to)
{
	const struct dead_group *g;
	const struct dead_entry *e;
	ASSERT(!map_get(&d->groups, to));
	for (uint64_t seq = 0; (g = map_get(&d->groups, from)) && (e = sorted_map_next(&g->by_seq, seq + 1));) {
		struct dead_letter l = e->letter;
		seq = l.seq;
		l.group = to;
		if (dead_id_is_local(l.id)) dead_letters_put(d, &l, e->order);
	}
}

/* ---- queries ---- */

static const struct dead_letter *dead_letter_of(const struct dead_entry *e) { return e ? &e->letter : NULL; }

const struct dead_letters_state *dead_letters_state(const struct dead_letters *d) { return &d->state; }

uint64_t dead_letters_count(const struct dead_letters *d, const struct dead_letter_filter *f)
{
	if (f->group.n == 0) return f->cause ? d->by_cause[f->cause] : d->state.count;
	const struct dead_group *g = map_get(&d->groups, f->group);
	if (!g) return 0;
	return f->cause ? g->by_cause[f->cause] : g->count;
}

uint64_t dead_letters_resent_count(const struct dead_letters *d, struct slice group)
{
	const struct dead_group *g = d->state.count ? map_get(&d->groups, group) : NULL;
	return g ? g->resent.count : 0;
}

uint64_t dead_letters_local_count(const struct dead_letters *d, struct slice group)
{
	const struct dead_group *g = d->state.local.count ? map_get(&d->groups, group) : NULL;
	return g ? g->local_count : 0;
}

const struct dead_letter *dead_letters_get(const struct dead_letters *d, uint64_t id)
{
	return dead_letter_of(sorted_map_get(&d->by_id, id));
}

struct dead_entry *dead_entry_find(const struct dead_letters *d, struct slice group, uint64_t seq)
{
	const struct dead_group *g = d->state.count ? map_get(&d->groups, group) : NULL;
	return g ? sorted_map_get(&g->by_seq, seq) : NULL;
}

const struct dead_letter *dead_letters_find(const struct dead_letters *d, struct slice group, uint64_t seq)
{
	return dead_letter_of(dead_entry_find(d, group, seq));
}

bool dead_letters_hold(const struct dead_letters *d, uint64_t seq) { return sorted_map_get(&d->by_seq, seq) != NULL; }

void dead_letters_each_of_message(const struct dead_letters *d, uint64_t seq, dead_backup_fn *each, void *arg)
{
	for (const struct dead_entry *e = sorted_map_get(&d->by_seq, seq); e; e = e->next_of_seq)
		each(arg, &e->letter, e->order);
}

uint64_t dead_letters_next_seq(const struct dead_letters *d, uint64_t from)
{
	const struct dead_entry *e = sorted_map_next(&d->by_seq, from);
	return e ? e->letter.seq : 0;
}

const struct dead_letter *dead_letters_next_resent(const struct dead_letters *d, struct slice group, uint64_t from)
{
	const struct dead_group *g = d->state.count ? map_get(&d->groups, group) : NULL;
	return g ? dead_letter_of(sorted_map_next(&g->resent, from)) : NULL;
}

bool dead_letter_matches(const struct dead_letter *l, const struct dead_letter_filter *f)
{
	return (!f->cause || f->cause == l->cause) && (f->group.n == 0 || slice_eq(f->group, l->group));
}

int64_t dead_letter_age_from_ns(const struct dead_letter *l) { return l->resent_ns ? l->resent_ns : l->time_ns; }

struct dead_entry *dead_letters_oldest(const struct dead_letters *d)
{
	struct dead_entry *expired = sorted_map_next(&d->by_order[RANK_EXPIRED], 0);
	struct dead_entry *failed = sorted_map_next(&d->by_order[RANK_FAILED], 0);
	return !failed || (expired && expired->order < failed->order) ? expired : failed;
}

int64_t dead_letters_oldest_ns(const struct dead_letters *d)
{
	const struct dead_entry *oldest = dead_letters_oldest(d), *local = sorted_map_next(&d->local_by_order, 0);
	const int64_t oldest_ns = oldest ? dead_letter_age_from_ns(&oldest->letter) : 0;
	const int64_t local_ns = local ? dead_letter_age_from_ns(&local->letter) : 0;
	return !oldest || (local && local_ns < oldest_ns) ? local_ns : oldest_ns;
}

struct dead_entry *dead_letters_local_excess(
	const struct dead_letters *d, int64_t kept_from_ns, uint64_t max_count, uint64_t max_bytes)
{
	struct dead_entry *oldest = sorted_map_next(&d->local_by_order, 0);
	const bool fits = d->state.local.count <= max_count && d->state.local.bytes <= max_bytes;
	return oldest && (!fits || dead_letter_age_from_ns(&oldest->letter) < kept_from_ns) ? oldest : NULL;
}

bool dead_letters_overflow_with(const struct dead_letters *d, struct slice group, struct dead_letters_policy policy)
{
	const struct dead_group *g = map_get(&d->groups, group);
	if (!g || !policy.holds) return false;

	const uint64_t count = d->state.count - d->state.local.count, bytes = d->state.bytes - d->state.local.bytes;
	const uint64_t before = sorted_map_count_in(&d->by_id, 0, g->highest_id - 1);
	return before >= policy.max_count || before * (bytes / u64_max(count, 1)) >= policy.max_bytes;
}

uint64_t dead_letters_list(const struct dead_letters *d, const struct dead_letter_filter *f, uint64_t from, size_t max,
	dead_letter_fn *each, void *arg)
{
	if (dead_letters_count(d, f) == 0) return 0;
	const struct dead_entry *e = sorted_map_next(&d->by_id, from);
	for (size_t examined = 0; e && max && examined < LIST_EXAMINED_MAX; examined++) {
		if (dead_letter_matches(&e->letter, f)) {
			each(arg, &e->letter);
			max--;
		}
		e = sorted_map_next(&d->by_id, e->letter.id + 1);
	}
	return e ? e->letter.id : 0;
}
