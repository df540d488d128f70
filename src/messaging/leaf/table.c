/* SPDX-License-Identifier: Apache-2.0 */
#include "table.h"

enum { MARK_BITS = 2, MARKS_EACH_BYTE = 8 / MARK_BITS, MARK_MASK = (1 << MARK_BITS) - 1 };

struct leaf_change {
	uint64_t version;
	struct leaf_entry *entry; /* borrowed; NULL: a hole */
};

/* The members of an entry that came from one origin. */
struct leaf_share {
	uint64_t key[2]; /* the entry's id, and the origin */
	uint64_t members[LEAF_KINDS_WITH_ORIGIN];
};

static struct slice table_entry_key(const void *item) { return leaf_entry_key(item); }

static struct slice table_share_key(const void *item)
{
	const struct leaf_share *share = item;
	return slice_of(share->key, sizeof share->key);
}

static uint64_t members_sum(const uint64_t *members, unsigned count, unsigned kinds)
{
	uint64_t sum = 0;
	for (unsigned kind = 0; kind < count; kind++) sum += kinds >> kind & 1 ? members[kind] : 0;
	return sum;
}

/* ---- the log ---- */

/* Returns the index of the first change after this version. */
static size_t table_log_search(const struct leaf_table *t, uint64_t version)
{
	size_t low = 0, high = t->log.count;
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (t->log.items[middle].version <= version)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static void table_log_remove(struct leaf_table *t, const struct leaf_entry *e)
{
	if (e->version == 0) return;
	struct leaf_change *change = &t->log.items[table_log_search(t, e->version - 1)];
	ASSERT(change->entry == e);
	change->entry = NULL;
	t->hole_count++;
	if (t->hole_count <= t->log.count / 2) return;

	size_t kept = 0;
	for (size_t i = 0; i < t->log.count; i++)
		if (t->log.items[i].entry) t->log.items[kept++] = t->log.items[i];
	t->log.count = kept;
	t->hole_count = 0;
}

static void table_log_append(struct leaf_table *t, struct leaf_entry *e, struct leaf_source source)
{
	table_log_remove(t, e);
	if (source.kind != e->last.kind || source.origin != e->last.origin) e->earlier_version = e->version;
	e->last = source;
	e->version = ++t->version;
	array_push(&t->log, (struct leaf_change) { e->version, e });
}

/* ---- entries ---- */

void leaf_table_init(struct leaf_table *t, uint64_t seed)
{
	*t = (struct leaf_table) { 0 };
	map_init(&t->entries, seed, table_entry_key);
	map_init(&t->shares, seed, table_share_key);
}

bool leaf_table_drop(struct leaf_table *t, size_t count)
{
	void *item;
	for (; count && (item = map_next(&t->entries, &t->dropped_entries_at)) != NULL; count--) mem_free(item);
	for (; count && (item = map_next(&t->shares, &t->dropped_shares_at)) != NULL; count--) mem_free(item);
	if (count == 0) return false;

	map_deinit(&t->entries);
	map_deinit(&t->shares);
	array_deinit(&t->log);
	mem_free(t->by_id);
	mem_free(t->free_ids);
	buf_deinit(&t->key);
	return true;
}

static struct slice table_key_make(struct leaf_table *t, struct slice subject, struct slice queue)
{
	if (queue.n == 0) return subject;
	buf_clear(&t->key);
	buf_append_slice(&t->key, subject);
	buf_append_byte(&t->key, ' ');
	buf_append_slice(&t->key, queue);
	return buf_slice(&t->key);
}

struct leaf_entry *leaf_table_find(struct leaf_table *t, struct slice subject, struct slice queue)
{
	return map_get(&t->entries, table_key_make(t, subject, queue));
}

static uint32_t table_take_id(struct leaf_table *t)
{
	if (t->free_count) return t->free_ids[--t->free_count];
	if (t->id_count == t->id_cap) {
		t->id_cap = t->id_cap ? t->id_cap * 2 : 16;
		t->by_id = mem_realloc(t->by_id, t->id_cap * sizeof(struct leaf_entry *));
		t->free_ids = mem_realloc(t->free_ids, t->id_cap * sizeof *t->free_ids);
	}
	return t->id_count++;
}

struct leaf_entry *leaf_table_ref(struct leaf_table *t, struct slice subject, struct slice queue)
{
	const struct slice key = table_key_make(t, subject, queue);
	struct leaf_entry *e = map_get(&t->entries, key);
	if (!e) {
		e = mem_zalloc(sizeof *e + key.n);
		e->id = table_take_id(t);
		e->subject_bytes = (uint32_t)subject.n;
		e->key_bytes = (uint32_t)key.n;
		memcpy(e->key, key.p, key.n);
		t->by_id[e->id] = e;
		map_put(&t->entries, e);
	}
	e->refs++;
	return e;
}

void leaf_table_unref(struct leaf_table *t, struct leaf_entry *e)
{
	ASSERT(e->refs > 0);
	if (--e->refs > 0 || members_sum(e->members, LEAF_KIND_COUNT, ~0u) > 0) return;
	table_log_remove(t, e);
	map_del(&t->entries, leaf_entry_key(e));
	t->by_id[e->id] = NULL;
	t->free_ids[t->free_count++] = e->id;
	mem_free(e);
}

/* ---- members ---- */

static struct leaf_share *table_find_share(const struct leaf_table *t, const struct leaf_entry *e, uint64_t origin)
{
	const uint64_t key[] = { e->id, origin };
	return map_get(&t->shares, slice_of(key, sizeof key));
}

static void members_change(uint64_t *members, uint32_t before, uint32_t now)
{
	ASSERT(*members >= before);
	*members = *members - before + now;
}

static void table_count_share(
	struct leaf_table *t, const struct leaf_entry *e, struct leaf_source source, uint32_t before, uint32_t now)
{
	ASSERT(source.kind < LEAF_KINDS_WITH_ORIGIN);
	struct leaf_share *share = table_find_share(t, e, source.origin);
	if (!share) {
		share = NEW(struct leaf_share);
		*share = (struct leaf_share) { .key = { e->id, source.origin } };
		map_put(&t->shares, share);
	}

	members_change(&share->members[source.kind], before, now);
	if (members_sum(share->members, LEAF_KINDS_WITH_ORIGIN, ~0u) == 0)
		mem_free(map_del(&t->shares, table_share_key(share)));
}

void leaf_table_count(struct leaf_table *t, struct slice subject, struct slice queue, struct leaf_source source,
	uint32_t before, uint32_t now)
{
	struct leaf_entry *e = leaf_table_ref(t, subject, queue);
	members_change(&e->members[source.kind], before, now);
	if (source.origin) table_count_share(t, e, source, before, now);
	table_log_append(t, e, source);
	leaf_table_unref(t, e);
}

uint64_t leaf_table_members(const struct leaf_table *t, const struct leaf_entry *e, struct leaf_view view)
{
	const bool may_have_own = members_sum(e->members, LEAF_KINDS_WITH_ORIGIN, view.kinds) > 0;
	const struct leaf_share *own = may_have_own ? table_find_share(t, e, view.origin) : NULL;
	return members_sum(e->members, LEAF_KIND_COUNT, view.kinds) -
	       (own ? members_sum(own->members, LEAF_KINDS_WITH_ORIGIN, view.kinds) : 0);
}

/* ---- cursors ---- */

struct leaf_entry *leaf_cursor_next(
	struct leaf_cursor *c, const struct leaf_table *t, struct leaf_view view, bool *is_news)
{
	const bool has_index = c->at > 0 && c->at <= t->log.count && t->log.items[c->at - 1].version == c->version;
	if (!has_index) c->at = table_log_search(t, c->version);
	while (c->at < t->log.count && !t->log.items[c->at].entry) c->at++;

	struct leaf_entry *e = c->at < t->log.count ? t->log.items[c->at++].entry : NULL;
	*is_news = e && (e->earlier_version > c->settled_version || leaf_view_includes(view, e->last));
	c->version = e ? e->version : t->version;
	if (c->version == t->version) c->settled_version = c->version;
	return e;
}

enum leaf_mark leaf_cursor_mark(const struct leaf_cursor *c, const struct leaf_entry *e)
{
	const size_t at = e->id / MARKS_EACH_BYTE;
	if (at >= c->marks.n) return LEAF_MARK_NONE;
	return (enum leaf_mark)(c->marks.p[at] >> e->id % MARKS_EACH_BYTE * MARK_BITS & MARK_MASK);
}

void leaf_cursor_set_mark(struct leaf_cursor *c, struct leaf_table *t, struct leaf_entry *e, enum leaf_mark mark)
{
	const enum leaf_mark before = leaf_cursor_mark(c, e);
	const size_t at = e->id / MARKS_EACH_BYTE;
	if (mark == before) return;
	if (at >= c->marks.n) {
		memset(buf_reserve(&c->marks, at + 1 - c->marks.n), 0, at + 1 - c->marks.n);
		c->marks.n = at + 1;
	}

	c->marks.p[at] ^= (uint8_t)((before ^ mark) << e->id % MARKS_EACH_BYTE * MARK_BITS);
	if (before == LEAF_MARK_NONE) e->refs++;
	if (mark == LEAF_MARK_NONE) leaf_table_unref(t, e);
}

bool leaf_cursor_drop(struct leaf_cursor *c, struct leaf_table *t, size_t count)
{
	for (size_t done = 0; c->marks.n && done < count; done += MARKS_EACH_BYTE) {
		unsigned marks = c->marks.p[--c->marks.n];
		for (size_t id = c->marks.n * MARKS_EACH_BYTE; marks; id++, marks >>= MARK_BITS)
			if (marks & MARK_MASK) leaf_table_unref(t, t->by_id[id]);
	}
	if (c->marks.n) return false;
	buf_deinit(&c->marks);
	return true;
}
