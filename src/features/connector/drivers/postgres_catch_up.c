/* SPDX-License-Identifier: Apache-2.0 */
/* Brings the rows that a snapshot has copied up to its new LSN. The changes of other rows are left out, because the copy
 * will include them.
 *
 * Only PostgreSQL can compare a key with the cursor, by its type and collation. So messages are decoded in groups, twice:
 * the scout collects their keys for one query, and the source's decoder then takes the answers in the same order. */
#include "postgres_source.h"
#include "thebes/json_writer.h"

enum { GROUP_MSGS_MAX = 2000, GROUP_BYTES_MAX = 1024 * 1024 };

/* Returns the index of a column of the snapshot's table in the table of a change, or -1. */
static ptrdiff_t column_index(const struct pgoutput_table *table, const struct pgoutput_column *wanted, size_t likely)
{
	for (size_t i = 0; i < table->column_count; i++) {
		const size_t at = (likely + i) % table->column_count;
		if (strcmp(table->columns[at].name, wanted->name) == 0)
			return table->columns[at].type == wanted->type ? (ptrdiff_t)at : -1;
	}
	return -1;
}

/* Appends the key of a row. Returns false if the change lacks a part of it. */
static bool key_print(struct buf *to, const struct snapshot_table *t, const struct pgoutput_event *e, bool is_old)
{
	const struct column_value *row = is_old ? e->old_row : e->new_row;
	/* An update has no old row if it keeps the replica identity. */
	const bool needs_identity = !e->old_row && strcmp(e->operation, "insert") != 0;
	if (needs_identity && e->may_match_others) return false;
	json_begin_array(to, NULL);
	for (size_t i = 0; i < t->order_count; i++) {
		const ptrdiff_t at = column_index(e->table, &t->published->columns[t->order[i]], (size_t)t->order[i]);
		if (at < 0 || (needs_identity && !e->table->columns[at].is_key)) return false;
		if (row[at].state == COLUMN_TEXT)
			json_put_text(to, NULL, row[at].text);
		else if (row[at].state == COLUMN_NULL && t->is_hashed)
			json_put_raw(to, NULL, SLICE("null"));
		else
			return false;
	}
	json_end_array(to);
	return true;
}

static bool event_needs_places(const struct postgres_source *s, const struct pgoutput_event *e)
{
	return e->table->oid == s->position.snapshot.table_oid && s->position.snapshot.copy == COPY_PARTIAL &&
	       s->snapshot.table.published;
}

static bool scout_admit(void *driver, struct pgoutput_event *e)
{
	struct postgres_source *s = source_of(driver);
	struct buf *keys = &s->snapshot.keys;
	if (event_needs_places(s, e) && ((e->old_row && !key_print(keys, &s->snapshot.table, e, true)) ||
						(e->new_row && !key_print(keys, &s->snapshot.table, e, false))))
		s->position.snapshot.copy = COPY_STALE;
	return false;
}

/* Of equal rows in a table without a key, a delete takes a copied one while there is one, and an insert adds another kind. */
static bool row_is_copied(struct driver *d, bool is_old)
{
	struct postgres_source *s = source_of(d);
	const char *place = libpq_of(d)->PQgetvalue(s->snapshot.places, s->snapshot.place_at++, 0);
	if (!place) s->has_failed = !driver_fail(d, "PostgreSQL has not compared all keys");
	if (!place || place[0] != '=') return place && place[0] == '<';
	if (!s->snapshot.table.is_hashed) return true;
	if (!is_old || s->position.snapshot.ties == 0) return false;
	s->position.snapshot.ties--;
	return true;
}

/* A row whose new key moves it among the copied ones needs the large values that the update did not send. The snapshot has
 * them, unless the row is deleted or moved again before it; then this happens again for the next key. */
static bool row_complete(struct driver *d, struct pgoutput_event *e, bool is_new)
{
	const struct libpq *lib = libpq_of(d);
	struct snapshot *s = &source_of(d)->snapshot;
	struct buf sql = { 0 }, key = { 0 };
	bool is_complete = true;
	for (size_t i = 0; i < e->table->column_count; i++) is_complete &= e->new_row[i].state != COLUMN_UNCHANGED;
	if (is_complete || s->table.is_hashed) return true;
	(void)key_print(&key, &s->table, e, false);
	snapshot_table_print_lookup(d, &sql);
	lib->PQclear(s->lookup);
	s->lookup = snapshot_query(d, buf_str(&sql), 1, (const char *[]) { buf_str(&key) + 1 }); /* after its comma */
	buf_deinit(&sql);
	buf_deinit(&key);
	for (size_t i = 0; lib->PQntuples(s->lookup) > 0 && i < e->table->column_count; i++) {
		const int at = (int)column_index(s->table.published, &e->table->columns[i], i);
		if (e->new_row[i].state != COLUMN_UNCHANGED || at < 0) continue;
		e->new_row[i] = (struct column_value) { lib->PQgetisnull(s->lookup, 0, at) ? COLUMN_NULL : COLUMN_TEXT,
			slice_of_str(lib->PQgetvalue(s->lookup, 0, at)), .is_reselected = true };
	}
	e->is_superseded = is_new && lib->PQntuples(s->lookup) == 0;
	return s->lookup != NULL;
}

/* An update that moves a row across the cursor becomes a delete or an insert. */
bool catch_up_admit(void *driver, struct pgoutput_event *e)
{
	struct postgres_source *s = source_of(driver);
	struct snapshot_progress *progress = &s->position.snapshot;
	const enum recopy_part part = recopy_part_of(driver, e->table->oid);
	if (part != RECOPY_INSIDE) return part == RECOPY_OUTSIDE;
	if (progress->state == SNAPSHOT_REPEATED) /* it is not yet empty */
		return !s->position.recopy.copied_count && e->table->oid >= progress->table_oid;
	if (e->table->oid < progress->table_oid) return true;
	if (e->table->oid > progress->table_oid || progress->copy == COPY_STALE) return false;
	if (!event_needs_places(s, e)) return progress->copy == COPY_PARTIAL; /* it has left the publication */
	if (!e->old_row && !e->new_row) {
		progress->ties = 0;
		return true;
	}
	const bool was_copied = e->old_row && row_is_copied(driver, true);
	const bool is_copied = e->new_row && row_is_copied(driver, false);
	if (!e->old_row || !e->new_row) return was_copied || is_copied;
	if (is_copied && !row_complete(driver, e, !was_copied)) s->has_failed = true;
	if (was_copied && !is_copied) e->operation = "delete", e->new_row = NULL;
	if (!was_copied && is_copied) e->operation = "insert", e->old_row = NULL, e->may_match_others = false;
	return was_copied || is_copied;
}

bool catch_up_begin(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	const struct snapshot_progress *progress = &s->position.snapshot;
	s->decoder.stop_lsn = s->snapshot.lsn;
	s->snapshot.scout = (struct pgoutput) {
		.position = s->decoder.position, .context = d, .admit = scout_admit, .stop_lsn = s->snapshot.lsn
	};
	return progress->copy != COPY_PARTIAL || snapshot_listed_oid(d) != progress->table_oid ||
	       snapshot_table_open(d);
}

/* Fills `group` with messages, each with its size before it, and `keys` with their keys. */
static bool group_receive(struct driver *d)
{
	struct snapshot *s = &source_of(d)->snapshot;
	buf_clear(&s->group);
	buf_clear(&s->keys);
	buf_append_byte(&s->keys, '[');
	for (int i = 0; i < GROUP_MSGS_MAX && s->group.n < GROUP_BYTES_MAX && s->scout.position.lsn < s->lsn; i++) {
		char *message = NULL;
		const int bytes = source_receive(d, &message);
		if (bytes <= 0) return bytes == 0;
		buf_append_le32(&s->group, (uint32_t)bytes);
		buf_append(&s->group, message, (size_t)bytes);
		const bool is_valid = source_decode(d, &s->scout, slice_of(message, (size_t)bytes));
		libpq_of(d)->PQfreemem(message);
		if (!is_valid) return false;
	}
	return true;
}

static bool group_compare_keys(struct driver *d)
{
	struct snapshot *s = &source_of(d)->snapshot;
	struct snapshot_progress *progress = &source_of(d)->position.snapshot;
	struct buf sql = { 0 };
	if (s->keys.n == 1 || progress->copy != COPY_PARTIAL) return true;
	json_end_array(&s->keys);
	snapshot_table_print_places(d, &sql);
	libpq_of(d)->PQclear(s->places);
	s->places =
		snapshot_query(d, buf_str(&sql), 2, (const char *[]) { buf_str(&progress->cursor), buf_str(&s->keys) });
	s->place_at = 0;
	buf_deinit(&sql);
	return s->places != NULL;
}

bool catch_up_step(struct driver *d, bool *has_arrived)
{
	struct postgres_source *s = source_of(d);
	if (!group_receive(d) || !group_compare_keys(d)) return false;
	*has_arrived = s->snapshot.group.n > 0;
	for (struct slice left = buf_slice(&s->snapshot.group); left.n;) {
		const struct slice message = slice_of(left.p + 4, le32_get(left.p));
		if (!source_decode(d, &s->decoder, message)) return false;
		left = slice_from(left, 4 + message.n);
	}
	return true;
}
