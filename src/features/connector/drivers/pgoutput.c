/* SPDX-License-Identifier: Apache-2.0 */
/* The formats are in PostgreSQL's manual: "Streaming Replication Protocol" and "Logical Replication Message Formats". */
#include "pgoutput.h"

#include "thebes/base/byte_reader.h"
#include "thebes/json_writer.h"

#define POSTGRES_EPOCH_US INT64_C(946684800000000) /* 2000-01-01 */

enum {
	OID_BOOL = 16,
	OID_INT8 = 20,
	OID_INT2 = 21,
	OID_INT4 = 23,
	OID_OID = 26,
	OID_JSON = 114,
	OID_FLOAT4 = 700,
	OID_FLOAT8 = 701,
	OID_NUMERIC = 1700,
	OID_JSONB = 3802,
};

/* ---- fields ---- */

static const char *pgoutput_take_string(struct byte_reader *f)
{
	ptrdiff_t end = slice_find(f->rest, 0);
	struct slice bytes = byte_reader_take(f, end < 0 ? SIZE_MAX : (size_t)end + 1);
	return bytes.n ? (const char *)bytes.p : "";
}

bool lsn_parse(struct slice text, uint64_t *lsn)
{
	uint64_t halves[2] = { 0, 0 };
	size_t half = 0, digits = 0;
	for (size_t i = 0; i < text.n; i++) {
		int digit = hex_digit_value(text.p[i]);
		if (text.p[i] == '/' && half == 0 && digits > 0)
			half = 1, digits = 0;
		else if (digit < 0 || ++digits > 8)
			return false;
		else
			halves[half] = halves[half] << 4 | (uint64_t)digit;
	}
	*lsn = halves[0] << 32 | halves[1];
	return half == 1 && digits > 0;
}

/* Removes the text before the next `end` from *left, with that byte. */
static struct slice history_take(struct slice *left, uint8_t end)
{
	ptrdiff_t at = slice_find(*left, end);
	struct slice part = at < 0 ? *left : slice_first(*left, (size_t)at);
	*left = at < 0 ? SLICE_NULL : slice_from(*left, (size_t)at + 1);
	return part;
}

/* A line has a timeline, its end and a reason, with tabs between them. */
bool timeline_find_end(struct slice history, uint64_t timeline, uint64_t *lsn)
{
	while (history.n) {
		struct slice line = history_take(&history, '\n');
		uint64_t number;
		if (slice_to_u64(history_take(&line, '\t'), &number) == OK && number == timeline)
			return lsn_parse(history_take(&line, '\t'), lsn);
	}
	return false;
}

/* ---- tables ---- */

/* Returns the index of the first table whose OID is not lower. */
static size_t pgoutput_table_place(const struct pgoutput *d, uint32_t oid)
{
	size_t low = 0, high = d->tables.count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (d->tables.items[middle]->oid < oid)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct pgoutput_table *pgoutput_table_find(const struct pgoutput *d, uint32_t oid)
{
	size_t at = pgoutput_table_place(d, oid);
	return at < d->tables.count && d->tables.items[at]->oid == oid ? d->tables.items[at] : NULL;
}

static void pgoutput_table_free(struct pgoutput_table *table)
{
	mem_free(table->description);
	mem_free(table->partition_of);
	buf_deinit(&table->definition);
	buf_deinit(&table->seen_labels);
	mem_free(table);
}

static struct pgoutput_table *pgoutput_table_new(struct slice message)
{
	if (message.n == 0) return NULL;
	struct pgoutput_table head = { .description = mem_dup(message.p, message.n) };
	struct byte_reader f = { slice_of(head.description, message.n), false };
	head.oid = (uint32_t)byte_reader_be(&f, 4);
	head.schema = pgoutput_take_string(&f);
	head.name = pgoutput_take_string(&f);
	head.is_identified_by_row = byte_reader_be(&f, 1) == 'f'; /* all columns then have the flag of keys */
	head.column_count = byte_reader_be(&f, 2);
	if (head.column_count > PGOUTPUT_COLUMNS_MAX) f.has_failed = true, head.column_count = 0;
	struct pgoutput_table *table = mem_alloc(sizeof head + head.column_count * sizeof head.columns[0]);
	*table = head;
	for (size_t i = 0; i < head.column_count; i++) {
		table->columns[i] = (struct pgoutput_column) { .is_key = byte_reader_be(&f, 1) & 1 };
		table->has_key |= table->columns[i].is_key && !head.is_identified_by_row;
		table->columns[i].name = pgoutput_take_string(&f);
		table->columns[i].type = (uint32_t)byte_reader_be(&f, 4);
		table->columns[i].modifier = (int32_t)(uint32_t)byte_reader_be(&f, 4);
	}
	if (byte_reader_is_complete(&f)) return table;
	pgoutput_table_free(table);
	return NULL;
}

/* A table is described before its first change on a connection, and again when its definition has changed. */
static bool pgoutput_on_relation(struct pgoutput *d, struct slice message)
{
	struct pgoutput_table *table = pgoutput_table_new(message);
	if (!table) return false;
	size_t at = pgoutput_table_place(d, table->oid);
	if (pgoutput_table_find(d, table->oid)) {
		identity_keep_partitions(table, d->tables.items[at]);
		pgoutput_table_free(d->tables.items[at]);
	} else if (d->tables.count == PGOUTPUT_TABLES_MAX) {
		pgoutput_table_free(table);
		return false;
	} else {
		array_insert(&d->tables, at, nullptr);
	}
	d->tables.items[at] = table;
	d->described_oids[0] = d->described_oids[1];
	d->described_oids[1] = table->oid;
	if (d->complete_table) d->complete_table(d->context, table);
	return true;
}

/* With publish_via_partition_root, the first change of a partition follows the descriptions of its root and of itself. */
static void pgoutput_find_partition(struct pgoutput *d, struct pgoutput_table *changed)
{
	const struct pgoutput_table *last = pgoutput_table_find(d, d->described_oids[1]);
	if (d->described_oids[0] == changed->oid && last && last != changed) identity_add_partition(changed, last);
	d->described_oids[0] = d->described_oids[1] = 0;
}

/* ---- rows ---- */

/* Returns a value for each column, in `memory`. */
static struct column_value *tuple_read(struct byte_reader *f, const struct pgoutput_table *table, struct buf *memory)
{
	struct column_value *values = (void *)buf_reserve(memory, (table->column_count + 1) * sizeof *values);
	if (byte_reader_be(f, 2) != table->column_count) f->has_failed = true;
	for (size_t i = 0; i < table->column_count; i++) {
		values[i] = (struct column_value) { .state = (enum column_state)byte_reader_be(f, 1) };
		if (values[i].state == COLUMN_TEXT)
			values[i].text = byte_reader_take(f, byte_reader_be(f, 4));
		else if (values[i].state != COLUMN_NULL && values[i].state != COLUMN_UNCHANGED)
			f->has_failed = true;
	}
	return values;
}

static bool type_prints_json(uint32_t type)
{
	static const uint32_t types[] = { OID_INT2, OID_INT4, OID_INT8, OID_OID, OID_FLOAT4, OID_FLOAT8, OID_NUMERIC,
		OID_JSON, OID_JSONB };
	for (size_t i = 0; i < COUNT_OF(types); i++)
		if (types[i] == type) return true;
	return false;
}

/* Returns true if a message with this value can still be parsed. The message adds two levels. */
static bool tape_fits_message(const struct json_tape *tape)
{
	const struct json_value *ends[JSON_DEPTH_MAX - 2];
	size_t depth = 0;
	for (const struct json_value *v = tape->values; v < tape->values + tape->count; v++) {
		while (depth > 0 && ends[depth - 1] == v) depth--;
		if (v->kind < KIND_ARRAY) continue;
		if (depth == COUNT_OF(ends)) return false;
		ends[depth++] = json_value_end(v);
	}
	return true;
}

static bool pgoutput_is_json(struct pgoutput *d, struct slice text)
{
	struct schema_budget budget = { INT64_MAX };
	struct schema_error error;
	return json_tape_parse(&d->tape, text, &budget, &error) && tape_fits_message(&d->tape);
}

/* Numbers keep the digits that PostgreSQL printed. NaN and Infinity are not JSON, and become strings. */
static void pgoutput_put_value(
	struct pgoutput *d, struct buf *to, const struct pgoutput_column *column, const struct column_value *v)
{
	if (v->state == COLUMN_NULL)
		json_put_raw(to, column->name, SLICE("null"));
	else if (column->type == OID_BOOL)
		json_put_bool(to, column->name, slice_eq(v->text, SLICE("t")));
	else if (type_prints_json(column->type) && pgoutput_is_json(d, v->text))
		json_put_raw(to, column->name, v->text);
	else
		json_put_text(to, column->name, v->text);
}

static void pgoutput_put_row(struct pgoutput *d, struct buf *to, const struct pgoutput_table *table,
	const struct column_value *values, bool is_key_only)
{
	json_begin(to);
	for (size_t i = 0; i < table->column_count; i++)
		if (values[i].state != COLUMN_UNCHANGED && (!is_key_only || table->columns[i].is_key))
			pgoutput_put_value(d, to, &table->columns[i], &values[i]);
	json_end_object(to);
}

typedef bool column_test_fn(struct pgoutput *d, const struct pgoutput_column *column, const struct column_value *v);

static bool column_is_unchanged(struct pgoutput *d, const struct pgoutput_column *column, const struct column_value *v)
{
	(void)d, (void)column;
	return v->state == COLUMN_UNCHANGED;
}

static bool column_is_reselected(struct pgoutput *d, const struct pgoutput_column *column, const struct column_value *v)
{
	(void)d, (void)column;
	return v->is_reselected;
}

static bool column_has_json(const struct pgoutput_column *column, const struct column_value *v)
{
	return v->state == COLUMN_TEXT && (column->type == OID_JSON || column->type == OID_JSONB);
}

/* Only `null` begins with that letter. The type json keeps blanks before it. */
static bool column_is_json_null(struct pgoutput *d, const struct pgoutput_column *column, const struct column_value *v)
{
	size_t at = 0;
	if (!column_has_json(column, v)) return false;
	while (at < v->text.n && v->text.p[at] <= ' ') at++;
	return at < v->text.n && v->text.p[at] == 'n' && pgoutput_is_json(d, v->text);
}

static bool column_is_json_text(struct pgoutput *d, const struct pgoutput_column *column, const struct column_value *v)
{
	return column_has_json(column, v) && !pgoutput_is_json(d, v->text);
}

/* Adds an array with the names of the columns that pass the test, unless there is none. */
static void pgoutput_put_names(struct pgoutput *d, const char *key, const struct pgoutput_table *table,
	const struct column_value *values, column_test_fn *test)
{
	bool has_any = false;
	for (size_t i = 0; i < table->column_count; i++) {
		if (!test(d, &table->columns[i], &values[i])) continue;
		if (!has_any) json_begin_array(&d->json, key);
		has_any = true;
		json_put_str(&d->json, NULL, table->columns[i].name);
	}
	if (has_any) json_end_array(&d->json);
}

/* ---- changes ---- */

static void pgoutput_advance(struct pgoutput *d, uint64_t lsn)
{
	if (d->stop_lsn) lsn = u64_min(lsn, d->stop_lsn);
	if (lsn > d->position.lsn) d->position = (struct pgoutput_position) { lsn, 0 };
}

static bool pgoutput_is_beyond_stop(const struct pgoutput *d) { return d->stop_lsn && d->current.lsn >= d->stop_lsn; }

static bool row_has_key(const struct pgoutput_table *table, const struct column_value *row)
{
	for (size_t i = 0; row && i < table->column_count; i++)
		if (table->columns[i].is_key && row[i].state == COLUMN_UNCHANGED) return false;
	return row && table->has_key;
}

void pgoutput_print(struct pgoutput *d, const struct pgoutput_event *event)
{
	const struct pgoutput_table *table = event->table;
	const struct column_value *old_row = event->old_row, *new_row = event->new_row;
	buf_clear(&d->json);
	json_begin(&d->json);
	json_put_str(&d->json, "op", event->operation);
	json_put_str(&d->json, "schema", table->schema);
	json_put_str(&d->json, "table", table->name);
	if (table->partition_of) json_put_str(&d->json, "partition_of", table->partition_of);
	json_put_format(&d->json, "lsn", LSN_FORMAT, LSN_FMT(d->current.lsn));
	json_put_u64(&d->json, "row", d->current.rows);
	json_put_u64(&d->json, "xid", d->xid);
	json_put_time(&d->json, "time", d->commit_wall_ns);
	if (event->may_be_partition) json_put_raw(&d->json, "may_be_partition", SLICE("true"));
	if (event->may_match_others) json_put_raw(&d->json, "may_match_others", SLICE("true"));
	if (event->is_superseded) json_put_raw(&d->json, "superseded", SLICE("true"));
	if (old_row) {
		json_key(&d->json, "old");
		pgoutput_put_row(d, &d->json, table, old_row, false);
		pgoutput_put_names(d, "old_json_nulls", table, old_row, column_is_json_null);
		pgoutput_put_names(d, "old_json_texts", table, old_row, column_is_json_text);
	}
	if (new_row) {
		json_key(&d->json, "new");
		pgoutput_put_row(d, &d->json, table, new_row, false);
		pgoutput_put_names(d, "unchanged", table, new_row, column_is_unchanged);
		pgoutput_put_names(d, "reselected", table, new_row, column_is_reselected);
		pgoutput_put_names(d, "json_nulls", table, new_row, column_is_json_null);
		pgoutput_put_names(d, "json_texts", table, new_row, column_is_json_text);
	}
	json_end_object(&d->json);
	buf_clear(&d->key);
	if (row_has_key(table, new_row ? new_row : old_row))
		pgoutput_put_row(d, &d->key, table, new_row ? new_row : old_row, true);
	const struct pgoutput_change change = { event->operation, slice_of_str(table->schema),
		slice_of_str(table->name), buf_slice(&d->json), buf_slice(&d->key), d->current,
		table->description ? d->commit_wall_ns : 0, table->is_root_unknown, table->has_partial_key,
		buf_slice(&table->definition) };
	d->on_change(d->context, &change);
}

/* Counts a change, and reports it unless it is before the position. */
static void pgoutput_report(struct pgoutput *d, struct pgoutput_event event)
{
	d->current.rows++;
	if (d->current.lsn < d->position.lsn || pgoutput_is_beyond_stop(d)) return;
	if (d->current.lsn == d->position.lsn && d->current.rows <= d->position.rows) return;
	d->position = d->current;
	if (!d->admit || d->admit(d->context, &event)) pgoutput_print(d, &event);
}

static bool pgoutput_on_row(
	struct pgoutput *d, struct byte_reader *f, const char *operation, bool may_have_old, bool has_new)
{
	struct pgoutput_table *table = pgoutput_table_find(d, (uint32_t)byte_reader_be(f, 4));
	struct column_value *old_row = NULL, *new_row = NULL;
	if (!table || !d->is_in_transaction) return false;
	uint64_t part = byte_reader_be(f, 1);
	if (may_have_old && (part == 'K' || part == 'O')) {
		old_row = tuple_read(f, table, &d->old_values);
		if (has_new) part = byte_reader_be(f, 1);
	}
	if (has_new && part == 'N') new_row = tuple_read(f, table, &d->new_values);
	if (!byte_reader_is_complete(f) || !(has_new ? new_row : old_row)) return false;
	/* A large value that an update left alone is not sent again, but the old row may have it. */
	for (size_t i = 0; old_row && new_row && i < table->column_count; i++)
		if (new_row[i].state == COLUMN_UNCHANGED && old_row[i].state == COLUMN_TEXT) new_row[i] = old_row[i];

	struct pgoutput_event event = {
		.operation = operation, .table = table, .old_row = old_row, .new_row = new_row
	};
	pgoutput_find_partition(d, table);
	if (may_have_old) identity_settle(&event, &d->old_values);
	pgoutput_report(d, event);
	return true;
}

static bool pgoutput_on_truncate(struct pgoutput *d, struct byte_reader *f)
{
	uint64_t count = byte_reader_be(f, 4);
	(void)byte_reader_be(f, 1); /* CASCADE, RESTART IDENTITY */
	if (!d->is_in_transaction || f->has_failed || count > d->tables.count || f->rest.n != 4 * count) return false;
	struct buf whole = { 0 };
	bool is_valid = true;
	d->described_oids[0] = d->described_oids[1] = 0;
	if (d->find_whole_tables) d->find_whole_tables(d->context, f->rest, &whole);
	for (size_t i = 0; i < count && is_valid; i++) {
		const struct pgoutput_table *table = pgoutput_table_find(d, (uint32_t)byte_reader_be(f, 4));
		is_valid = table != NULL;
		if (table)
			pgoutput_report(d, (struct pgoutput_event) { .operation = "truncate",
						   .table = table,
						   .may_be_partition = i < whole.n && !whole.p[i] });
	}
	buf_deinit(&whole);
	return is_valid;
}

static bool pgoutput_on_begin(struct pgoutput *d, struct byte_reader *f)
{
	const uint64_t limit_us = INT64_MAX / 1000 - POSTGRES_EPOCH_US;
	if (d->is_in_transaction) return false;
	d->is_in_transaction = true;
	d->current = (struct pgoutput_position) { byte_reader_be(f, 8), 0 };
	uint64_t time_us = byte_reader_be(f, 8);
	d->commit_wall_ns = time_us > limit_us ? 0 : ((int64_t)time_us + POSTGRES_EPOCH_US) * 1000;
	d->xid = (uint32_t)byte_reader_be(f, 4);
	if (!byte_reader_is_complete(f)) return false;
	if (pgoutput_is_beyond_stop(d)) pgoutput_advance(d, d->stop_lsn);
	return true;
}

static bool pgoutput_on_commit(struct pgoutput *d, struct byte_reader *f)
{
	(void)byte_reader_be(f, 1); /* flags */
	uint64_t lsn = byte_reader_be(f, 8), end_lsn = byte_reader_be(f, 8);
	(void)byte_reader_be(f, 8); /* the time again */
	if (!byte_reader_is_complete(f) || !d->is_in_transaction || lsn != d->current.lsn || end_lsn <= lsn)
		return false;
	d->is_in_transaction = false;
	pgoutput_advance(d, end_lsn);
	return true;
}

/* Between transactions, a keepalive shows how far the server has read its log without finding a change for us. */
static bool pgoutput_on_keepalive(struct pgoutput *d, struct byte_reader *f)
{
	uint64_t lsn = byte_reader_be(f, 8);
	(void)byte_reader_be(f, 8); /* the server's clock */
	d->is_reply_requested |= byte_reader_be(f, 1) != 0;
	if (!byte_reader_is_complete(f)) return false;
	if (!d->is_in_transaction) pgoutput_advance(d, lsn);
	return true;
}

bool pgoutput_decode(struct pgoutput *d, struct slice message)
{
	struct byte_reader f = { message, false };
	uint64_t kind = byte_reader_be(&f, 1);
	if (kind == 'k') return pgoutput_on_keepalive(d, &f);
	if (kind != 'w') return false;
	(void)byte_reader_take(&f, 24); /* two LSNs and the server's clock */
	switch (byte_reader_be(&f, 1)) {
	case 'B': return pgoutput_on_begin(d, &f);
	case 'C': return pgoutput_on_commit(d, &f);
	case 'R': return pgoutput_on_relation(d, f.rest);
	case 'I': return pgoutput_on_row(d, &f, "insert", false, true);
	case 'U': return pgoutput_on_row(d, &f, "update", true, true);
	case 'D': return pgoutput_on_row(d, &f, "delete", true, false);
	case 'T': return pgoutput_on_truncate(d, &f);
	case 'O': /* the origin of a replicated transaction */
	case 'Y': /* the name of a type */ return true;
	default: return false;
	}
}

void pgoutput_deinit(struct pgoutput *d)
{
	for (size_t i = 0; i < d->tables.count; i++) pgoutput_table_free(d->tables.items[i]);
	array_deinit(&d->tables);
	buf_deinit(&d->json);
	buf_deinit(&d->key);
	buf_deinit(&d->old_values);
	buf_deinit(&d->new_values);
	json_tape_deinit(&d->tape);
}

void pgoutput_status_encode(
	uint8_t to[PGOUTPUT_STATUS_BYTES], uint64_t written_lsn, uint64_t flushed_lsn, int64_t wall_ns)
{
	/* written, flushed, applied, clock */
	const uint64_t numbers[] = { written_lsn, flushed_lsn, flushed_lsn,
		(uint64_t)(wall_ns / 1000 - POSTGRES_EPOCH_US) };
	*to++ = 'r';
	for (size_t i = 0; i < COUNT_OF(numbers); i++)
		for (int shift = 56; shift >= 0; shift -= 8) *to++ = (uint8_t)(numbers[i] >> shift);
	*to = 0; /* no reply is requested */
}
