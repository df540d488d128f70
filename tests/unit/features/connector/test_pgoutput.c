/* SPDX-License-Identifier: Apache-2.0 */
/* Messages of logical replication, as PostgreSQL's manual describes them, and the changes and positions that result. */
#include "check.h"
#include "drivers/postgres_position.h"
#include "thebes/flow_ports.h"

enum { ORDERS = 16400, NOTES = 16390 };

struct bed {
	struct pgoutput decoder;
	struct buf message, changes, keys;
};

static void bed_on_change(void *context, const struct pgoutput_change *change)
{
	struct bed *b = context;
	buf_printf(&b->changes, "%.*s\n", SLICE_FMT(change->json));
	buf_printf(&b->keys, "%.*s;", SLICE_FMT(change->key));
}

static int bed_open(void **state)
{
	struct bed *b = *state = NEW(struct bed);
	b->decoder = (struct pgoutput) { .on_change = bed_on_change, .context = b };
	return 0;
}

static int bed_close(void **state)
{
	struct bed *b = *state;
	pgoutput_deinit(&b->decoder);
	buf_deinit(&b->message);
	buf_deinit(&b->changes);
	buf_deinit(&b->keys);
	mem_free(b);
	return 0;
}

static void number_put(struct buf *to, uint64_t value, int bytes)
{
	while (bytes--) buf_append_byte(to, (uint8_t)(value >> 8 * bytes));
}

/* Decodes a message. In the layout a digit is an unsigned argument of so many bytes, `s` a string with its NUL, and `t` a
 * column's text; `w` is the head of XLogData, and other letters stand for themselves. */
static bool decode(struct bed *b, const char *layout, ...)
{
	va_list args;
	va_start(args, layout);
	buf_clear(&b->message);
	for (const char *c = layout; *c; c++) {
		const char *text = *c == 's' || *c == 't' ? va_arg(args, const char *) : NULL;
		if (*c >= '1' && *c <= '8')
			number_put(&b->message, va_arg(args, unsigned), *c - '0');
		else if (*c != 's')
			buf_append_byte(&b->message, (uint8_t)*c);
		for (int i = 0; *c == 'w' && i < 3; i++) number_put(&b->message, 0, 8);
		if (*c == 't') number_put(&b->message, strlen(text), 4);
		if (text) buf_append(&b->message, text, strlen(text) + (*c == 's'));
	}
	va_end(args);
	return pgoutput_decode(&b->decoder, buf_slice(&b->message));
}

/* The first change must be of the table that is described last, which else counts as a partition of the other. */
static void begin(struct bed *b, unsigned lsn)
{
	assert_true(decode(b, "wB884", lsn, 1500000, 7));
	assert_true(decode(b, "wR4ss121s441s44", NOTES, "shop", "notes", 'f', 2, 1, "id", 23, 0, 1, "note", 25, 0));
	assert_true(decode(b, "wR4ss121s441s44", ORDERS, "shop", "orders", 'd', 2, 1, "id", 23, 0, 0, "note", 25, 0));
}

static void commit(struct bed *b, unsigned lsn) { assert_true(decode(b, "wC1888", 0, lsn, lsn + 48, 1500000)); }
static void insert(struct bed *b, const char *id) { assert_true(decode(b, "wI4N2tn", ORDERS, 2, id)); }

#define CHANGE(op, table, row, rest)                                                                                   \
	"{\"op\":\"" op "\",\"schema\":\"shop\",\"table\":\"" table "\",\"lsn\":\"0/100\",\"row\":" #row               \
	",\"xid\":7,\"time\":\"2000-01-01T00:00:01.5Z\"" rest "}\n"

static void each_operation_becomes_json(void **state)
{
	struct bed *b = *state;
	begin(b, 0x100);
	assert_true(decode(b, "wI4N2tt", ORDERS, 2, "1", "a \"b\""));
	CHECK_BUF(&b->changes, CHANGE("insert", "orders", 1, ",\"new\":{\"id\":1,\"note\":\"a \\\"b\\\"\"}"));
	assert_true(decode(b, "wU4K2tnN2tu", ORDERS, 2, "1", 2, "2"));
	CHECK_BUF(&b->changes,
		CHANGE("update", "orders", 2, ",\"old\":{\"id\":1},\"new\":{\"id\":2},\"unchanged\":[\"note\"]"));
	assert_true(decode(b, "wU4O2ttN2tu", NOTES, 2, "1", "long", 2, "2"));
	CHECK_BUF(&b->changes, CHANGE("update", "notes", 3,
				       ",\"old\":{\"id\":1,\"note\":\"long\"},\"new\":{\"id\":2,\"note\":\"long\"}"));
	assert_true(decode(b, "wD4K2tn", ORDERS, 2, "2"));
	CHECK_BUF(&b->changes, CHANGE("delete", "orders", 4, ",\"old\":{\"id\":2}"));
	assert_true(decode(b, "wT4144", 2, 0, ORDERS, NOTES));
	CHECK_BUF(&b->changes, CHANGE("truncate", "orders", 5, "") CHANGE("truncate", "notes", 6, ""));
	CHECK_BUF(&b->keys, "{\"id\":1};{\"id\":2};;{\"id\":2};;;");
}

/* The root has the columns id, day and note, and `keys` has a digit for each: 1 marks it as a key. */
static void describe_partition(struct bed *b, unsigned oid, char identity, const char *keys)
{
	assert_true(decode(b, "wR4ss121s441s441s44", oid, "shop", "events", identity, 3, keys[0] - '0', "id", 23, 0,
		keys[1] - '0', "day", 23, 0, keys[2] - '0', "note", 25, 0));
}

static void a_partition_decides_which_old_values_are_real(void **state)
{
	enum { ROOT = 100, KEYED, FULL };
	static const struct {
		char root_identity;
		const char *root_keys, *keys; /* the latter of the partition KEYED */
		const char *deleted, *updated, *change_keys;
	} cases[] = {
		{ 'd', "000", "100", "\"may_match_others\":true,\"old\":{\"id\":7}}",
			"\"may_match_others\":true,\"old\":{\"id\":7},\"new\"", ";;;" },
		{ 'f', "111", "100", "\"may_match_others\":true,\"old\":{\"id\":7}}",
			"\"may_match_others\":true,\"old\":{\"id\":7},\"new\"", ";;;" },
		{ 'd', "110", "100", "\"may_match_others\":true,\"old\":{\"id\":7}}",
			"\"may_match_others\":true,\"old\":{\"id\":7},\"new\"",
			";{\"id\":7,\"day\":1};{\"id\":8,\"day\":2};" },
		{ 'd', "100", "100", "Z\",\"old\":{\"id\":7}}", "Z\",\"new\"", "{\"id\":7};{\"id\":7};{\"id\":8};" },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed *b = *state;
		begin(b, 0x100);
		describe_partition(b, ROOT, cases[i].root_identity, cases[i].root_keys);
		describe_partition(b, KEYED, 'd', cases[i].keys);
		assert_true(decode(b, "wD4K2tnn", ROOT, 3, "7"));
		assert_non_null(strstr(buf_str(&b->changes), cases[i].deleted));

		buf_clear(&b->changes);
		assert_true(decode(b, "wU4N2ttn", ROOT, 3, "7", "1"));
		assert_non_null(strstr(buf_str(&b->changes), cases[i].updated));

		buf_clear(&b->changes);
		describe_partition(b, ROOT, cases[i].root_identity, cases[i].root_keys);
		describe_partition(b, FULL, 'f', "111");
		assert_true(decode(b, "wD4K2ttn", ROOT, 3, "8", "2"));
		assert_non_null(strstr(buf_str(&b->changes), "Z\",\"old\":{\"id\":8,\"day\":2,\"note\":null}}"));
		CHECK_BUF(&b->keys, cases[i].change_keys);

		(void)bed_close(state);
		(void)bed_open(state);
	}
}

static void values_keep_their_digits(void **state)
{
	static const struct {
		unsigned type;
		const char *text, *json;
	} cases[] = {
		{ 20, "9223372036854775807", "9223372036854775807" },
		{ 1700, "-123456789012345678901234567890.10", "-123456789012345678901234567890.10" },
		{ 701, "1e+308", "1e+308" },
		{ 701, "NaN", "\"NaN\"" },
		{ 1700, "-Infinity", "\"-Infinity\"" },
		{ 16, "t", "true" },
		{ 16, "f", "false" },
		{ 3802, "{\"a\": [1]}", "{\"a\": [1]}" },
		{ 114, "1,\"op\":2", "\"1,\\\"op\\\":2\"" },
		{ 25, "12", "\"12\"" },
	};
	struct bed *b = *state;
	struct buf wanted = { 0 };
	begin(b, 0x100);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		assert_true(decode(b, "wR4ss121s44", ORDERS, "shop", "orders", 'd', 1, 1, "v", cases[i].type, 0));
		assert_true(decode(b, "wI4N2t", ORDERS, 1, cases[i].text));
		buf_printf(&wanted, "{\"v\":%s};", cases[i].json);
	}
	CHECK_BUF(&b->keys, buf_str(&wanted));
	buf_deinit(&wanted);
}

static void reading_continues_inside_a_transaction(void **state)
{
	struct bed *b = *state;
	b->decoder.position = (struct pgoutput_position) { 0x200, 2 };
	begin(b, 0x100);
	insert(b, "1");
	commit(b, 0x100);
	assert_true(decode(b, "k881", 0x200, 0, 0));
	begin(b, 0x200);
	insert(b, "2");
	assert_true(b->decoder.position.lsn == 0x200 && b->decoder.position.rows == 2);
	insert(b, "3");
	insert(b, "4");
	assert_true(decode(b, "k881", 0x900, 0, 1));
	assert_true(b->decoder.position.lsn == 0x200 && b->decoder.position.rows == 3 && b->decoder.is_reply_requested);
	commit(b, 0x200);
	begin(b, 0x230); /* its commit follows the last one directly */
	insert(b, "5");
	commit(b, 0x230);
	CHECK_BUF(&b->keys, "{\"id\":4};{\"id\":5};");
	assert_true(decode(b, "k881", 0x900, 0, 0));
	assert_true(b->decoder.position.lsn == 0x900 && b->decoder.position.rows == 0);
}

static void json_null_is_not_sql_null(void **state)
{
	struct bed *b = *state;
	begin(b, 0x100);
	assert_true(decode(b, "wR4ss121s441s44", NOTES, "shop", "notes", 'f', 2, 1, "a", 114, 0, 1, "b", 3802, 0));
	assert_true(decode(b, "wU4O2tnN2nt", NOTES, 2, "null", 2, "null"));
	CHECK_BUF(&b->changes, CHANGE("update", "notes", 1,
				       ",\"old\":{\"a\":null,\"b\":null},\"old_json_nulls\":[\"a\"],"
				       "\"new\":{\"a\":null,\"b\":null},\"json_nulls\":[\"b\"]"));
}

static void the_position_ends_at_the_stop(void **state)
{
	struct bed *b = *state;
	b->decoder.stop_lsn = 0x200;
	begin(b, 0x100);
	insert(b, "1");
	commit(b, 0x100);
	begin(b, 0x200);
	insert(b, "2");
	commit(b, 0x200);
	assert_true(decode(b, "k881", 0x900, 0, 0));
	CHECK_BUF(&b->keys, "{\"id\":1};");
	assert_true(b->decoder.position.lsn == 0x200 && b->decoder.position.rows == 0);
}

static void a_history_has_the_end_of_each_timeline(void **state)
{
	const struct slice history = SLICE("1\t0/3000060\tno recovery target specified\n\n3\t1/A\tbefore 2\n");
	uint64_t lsn = 0;
	(void)state;
	assert_true(timeline_find_end(history, 1, &lsn) && lsn == 0x3000060);
	assert_true(timeline_find_end(history, 3, &lsn) && lsn == 0x10000000a);
	assert_false(timeline_find_end(history, 2, &lsn));
}

static void a_key_that_is_too_long_to_store_restarts_its_table(void **state)
{
	struct postgres_position at = { .log = { 0x100, 0 } }, back = { 0 };
	struct buf bytes = { 0 };
	(void)state;
	postgres_position_encode(&at, &bytes);
	assert_int_equal(bytes.n, 32); /* without a snapshot */
	at.snapshot = (struct snapshot_progress) { .state = SNAPSHOT_FIRST, .table_oid = ORDERS, .copy = COPY_PARTIAL };
	while (at.snapshot.cursor.n < FLOW_POSITION_BYTES_MAX) buf_append_byte(&at.snapshot.cursor, 'x');
	at.snapshot.cursor.n /= 2; /* it would fit without the entries */
	at.entry_count = PUBLICATION_ENTRIES_MAX;
	at.entries[PUBLICATION_ENTRIES_MAX - 1] = (struct publication_entry) { 20000, ORDERS, 7 };
	postgres_position_encode(&at, &bytes);
	assert_false(postgres_position_decode(slice_of(bytes.p, bytes.n - 1), &back));
	assert_true(postgres_position_decode(buf_slice(&bytes), &back));
	assert_true(back.snapshot.table_oid == ORDERS && back.snapshot.copy == COPY_STALE);
	assert_memory_equal(back.entries, at.entries, sizeof at.entries);
	buf_deinit(&at.snapshot.cursor);
	buf_deinit(&back.snapshot.cursor);
	buf_deinit(&bytes);
}

static void a_position_keeps_the_tables_of_a_recopy(void **state)
{
	struct postgres_position at = { .recopy = { 7, true, 2, 1, { ORDERS, 20000 } } }, back = { 0 };
	struct buf bytes = { 0 };
	(void)state;
	postgres_position_encode(&at, &bytes);
	assert_false(postgres_position_decode(slice_of(bytes.p, bytes.n - 1), &back));
	assert_true(postgres_position_decode(buf_slice(&bytes), &back));
	assert_true(back.snapshot.state == SNAPSHOT_NONE && back.snapshot.cursor.n == 0);
	assert_true(back.recopy.request_us == 7 && back.recopy.lacks_snapshot && back.recopy.copied_count == 1);
	assert_memory_equal(back.recopy.oids, at.recopy.oids, sizeof at.recopy.oids);
	buf_deinit(&back.snapshot.cursor);
	buf_deinit(&bytes);
}

static void malformed_messages_are_refused(void **state)
{
	struct bed *b = *state;
	assert_false(decode(b, "wC1888", 0, 0x100, 0x130, 0));
	begin(b, 0x100);
	assert_false(decode(b, "wB884", 0x200, 0, 7));
	assert_false(decode(b, "wI4N2tn", ORDERS + 1, 2, "1"));
	assert_false(decode(b, "wI4N2t", ORDERS, 1, "1"));
	assert_false(decode(b, "wI4N2tb", ORDERS, 2, "1"));
	assert_false(decode(b, "wI4N2tnn", ORDERS, 2, "1"));
	assert_false(decode(b, "wD4N2tn", ORDERS, 2, "1"));
	assert_false(decode(b, "wT414", 2, 0, ORDERS));
	assert_false(decode(b, "wR4ss12", ORDERS, "a", "b", 'd', PGOUTPUT_COLUMNS_MAX + 1));
	assert_false(decode(b, "wC1888", 0, 0x101, 0x130, 0));
	CHECK_BUF(&b->changes, "");
	assert_true(decode(b, "wU4K2tnN2tt", ORDERS, 2, "1", 2, "2", "text"));
	for (size_t n = 0; n < b->message.n; n++) assert_false(pgoutput_decode(&b->decoder, slice_of(b->message.p, n)));
}

static void an_lsn_has_two_halves(void **state)
{
	static const char *const bad[] = { "", "1", "1/", "/1", "1/2/3", "123456789/0", "g/0" };
	uint64_t lsn = 0;
	(void)state;
	assert_true(lsn_parse(SLICE("1A/FFFFFFFF"), &lsn));
	assert_int_equal(lsn, 0x1affffffff);
	for (size_t i = 0; i < COUNT_OF(bad); i++) assert_false(lsn_parse(slice_of_str(bad[i]), &lsn));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(each_operation_becomes_json, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(a_partition_decides_which_old_values_are_real, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(values_keep_their_digits, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(reading_continues_inside_a_transaction, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(malformed_messages_are_refused, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(json_null_is_not_sql_null, bed_open, bed_close),
		cmocka_unit_test_setup_teardown(the_position_ends_at_the_stop, bed_open, bed_close),
		cmocka_unit_test(a_history_has_the_end_of_each_timeline),
		cmocka_unit_test(a_key_that_is_too_long_to_store_restarts_its_table),
		cmocka_unit_test(a_position_keeps_the_tables_of_a_recopy),
		cmocka_unit_test(an_lsn_has_two_halves),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
