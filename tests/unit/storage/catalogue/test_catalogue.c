/* SPDX-License-Identifier: Apache-2.0 */
/* The catalogue: encoding of rows, damaged ones too; races for a name; group ids that are never reused; the same
 * catalogue after a restart, from the log or from the state store. */
#include "check.h"

#include "catalogue.c"
#include "catalogue_bed.h"
#include "thebes/js_json.h"

/* ---- rows as bytes ---- */

static void encode_row(
	struct buf *b, uint64_t group, int64_t created_ns, struct slice account, struct slice name, struct slice config)
{
	catalogue_row_encode(b, &(struct catalogue_stream) { group, created_ns, account, name, config, { 0 } });
}

static void encode_one(struct buf *b)
{
	encode_row(b, 7, -5, SLICE("$G"), SLICE("ORDERS"), SLICE("{\"name\":\"ORDERS\"}"));
}

static void row_is_decoded_as_encoded(void **state)
{
	struct buf b = { 0 };
	struct catalogue_stream r;
	(void)state;
	encode_one(&b);
	assert_int_equal(catalogue_row_decode(buf_slice(&b), &r), OK);
	assert_int_equal(r.group, 7);
	assert_int_equal(r.created_ns, -5);
	assert_true(slice_eq(r.account, SLICE("$G")));
	assert_true(slice_eq(r.name, SLICE("ORDERS")));
	assert_true(slice_eq(r.config, SLICE("{\"name\":\"ORDERS\"}")));
	buf_deinit(&b);
}

static void placement_follows_the_row(void **state)
{
	const struct catalogue_stream row = { .name = SLICE("S"), .placement = { 5, 2, { 11, 13 } } };
	struct catalogue_stream r;
	struct buf b = { 0 };
	(void)state;
	catalogue_row_encode(&b, &row);
	assert_int_equal(catalogue_row_decode(buf_slice(&b), &r), OK);
	assert_true(r.placement.members == 5 && r.placement.first_count == 2 && r.placement.first[1] == 13);
	assert_int_equal(catalogue_row_decode(slice_first(buf_slice(&b), b.n - 1), &r), ERR_CORRUPT);
	assert_int_equal(catalogue_row_decode(slice_first(buf_slice(&b), ROW_HEAD_BYTES + 1), &r), OK);
	assert_int_equal(catalogue_placed_on(&r.placement), 1); /* of a single node: on the founder */
	buf_deinit(&b);
}

static void members_have_no_gaps_and_no_common_id(void **state)
{
	static const struct {
		int64_t number;
		uint64_t id;
		enum err result;
	} steps[] = { { 1, 7, ERR_INVALID }, { 0, 7, OK }, { 1, 7, ERR_INVALID }, { 1, 0, ERR_INVALID }, { 1, 8, OK },
		{ 0, 9, OK }, { -1, 10, ERR_INVALID } };
	struct catalogue_members members = { 0 };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(steps); i++) {
		const struct catalogue_stream row = {
			.group = steps[i].id, .created_ns = steps[i].number, .name = SLICE("n")
		};
		assert_int_equal(catalogue_members_put(&members, &row), steps[i].result);
	}
	assert_true(members.count == 2 && members.at[0].id == 9 && members.at[1].id == 8);
}

static void hostile_rows_are_refused(void **state)
{
	struct buf b = { 0 };
	struct catalogue_stream r;
	(void)state;
	encode_one(&b);
	for (size_t n = 0; n < b.n; n++)
		assert_int_equal(catalogue_row_decode(slice_first(buf_slice(&b), n), &r), ERR_CORRUPT);
	buf_append_byte(&b, 0);
	assert_int_equal(catalogue_row_decode(buf_slice(&b), &r), ERR_CORRUPT);
	b.n--;
	for (size_t at = 16; at < ROW_HEAD_BYTES; at++) { /* each byte of the three lengths */
		b.p[at] ^= 0xff;
		assert_int_equal(catalogue_row_decode(buf_slice(&b), &r), ERR_CORRUPT);
		b.p[at] ^= 0xff;
	}
	buf_deinit(&b);
}

/* ---- names of groups ---- */

static void command_with(struct buf *body, enum catalogue_record_kind kind, struct slice payload)
{
	batch_begin(body);
	batch_add(body, &(struct record) { .kind = (uint8_t)kind, .payload = payload });
	batch_end(body, 0);
}

static void names_come_from_rows_and_records(void **state)
{
	struct catalogue_names names;
	struct buf row = { 0 }, body = { 0 };
	const char *account;
	(void)state;
	catalogue_names_init(&names);
	encode_one(&row);
	assert_true(catalogue_names_value(&names, SLICE("h"), buf_slice(&row))); /* a key without a row */
	assert_null(catalogue_names_find(&names, 7, &account));
	assert_true(catalogue_names_value(&names, SLICE("g......."), SLICE("damaged")));
	assert_true(catalogue_names_value(&names, SLICE("g......."), buf_slice(&row)));
	assert_string_equal(catalogue_names_find(&names, 7, &account), "ORDERS");
	assert_string_equal(account, "$G");

	buf_clear(&row);
	encode_row(&row, 8, 1, SLICE("A"), SLICE("JOBS"), SLICE("{}"));
	command_with(&body, CATALOGUE_SET, buf_slice(&row));
	catalogue_names_command(&names, SLICE("no batch"));
	catalogue_names_command(&names, buf_slice(&body));
	assert_string_equal(catalogue_names_find(&names, 8, &account), "JOBS");
	assert_string_equal(account, "A");
	assert_string_equal(catalogue_names_find(&names, 7, &account), "ORDERS");
	catalogue_names_deinit(&names);
	buf_deinit(&row);
	buf_deinit(&body);
}

/* ---- requests ---- */

struct ask {
	struct catalogue_req req;
	bool is_done;
};
static void done(struct catalogue_req *r) { CONTAINER_OF(r, struct ask, req)->is_done = true; }
static bool is_done(void *arg) { return ((struct ask *)arg)->is_done; }

static void begin(struct ask *a) { *a = (struct ask) { .req = { .done = done } }; }

static enum err finish(struct bed *b, struct ask *a)
{
	log_turn_end(b->log);
	assert_true(sim_run_until(b->sim, is_done, a, SECONDS(5)));
	return a->req.result;
}

static struct stream_config config_of(const char *name, const char *rest)
{
	struct stream_config c;
	struct js_error e;
	char json[200];
	int n = snprintf(json, sizeof json, "{\"name\":\"%s\"%s}", name, rest);
	if (!stream_config_parse(&c, slice_of(json, (size_t)n), &e)) fail_msg("%s: %s", json, e.text);
	return c;
}

static void create_begin(struct bed *b, struct ask *a, const char *account, const char *name)
{
	struct stream_config c = config_of(name, "");
	begin(a);
	catalogue_stream_create(b->catalogue, slice_of_str(account), &c, &a->req);
	assert_false(a->is_done); /* never from inside the call */
	stream_config_deinit(&c);
}

static enum err create(struct bed *b, const char *account, const char *name)
{
	struct ask a;
	create_begin(b, &a, account, name);
	return finish(b, &a);
}

static void update_begin(struct bed *b, struct ask *a, const char *name)
{
	struct stream_config c = config_of(name, ",\"max_msgs\":5");
	begin(a);
	catalogue_stream_update(b->catalogue, SLICE("$G"), &c, &a->req);
	stream_config_deinit(&c);
}

static void remove_begin(struct bed *b, struct ask *a, const char *name)
{
	begin(a);
	catalogue_stream_delete(b->catalogue, SLICE("$G"), slice_of_str(name), &a->req);
}

static enum err update(struct bed *b, const char *name)
{
	struct ask a;
	update_begin(b, &a, name);
	return finish(b, &a);
}

static enum err remove_one(struct bed *b, const char *name)
{
	struct ask a;
	remove_begin(b, &a, name);
	return finish(b, &a);
}

static enum err renew(struct bed *b, const char *name)
{
	struct ask a;
	begin(&a);
	catalogue_stream_reset(b->catalogue, SLICE("$G"), slice_of_str(name), &a.req);
	return finish(b, &a);
}

static bool print_row(void *arg, const struct catalogue_stream *row)
{
	buf_printf(
		arg, "%.*s/%.*s:%llu ", SLICE_FMT(row->account), SLICE_FMT(row->name), (unsigned long long)row->group);
	return true;
}

static void check_rows(const struct bed *b, const char *want)
{
	struct buf rows = { 0 };
	catalogue_each(b->catalogue, print_row, &rows);
	CHECK_BUF(&rows, want);
	buf_deinit(&rows);
}

/* ---- scenarios ---- */

/* A row whose group cannot be made would be a stream that does not work. */
static void a_log_that_takes_no_more_groups_gets_no_more_rows(void **state)
{
	struct bed b;
	struct ask first, second;
	(void)state;
	open_bed(&b, 1 << 30);
	mem_disk_takes_groups(b.disk, 2); /* one of them is the catalogue */
	create_begin(&b, &first, "$G", "A");
	create_begin(&b, &second, "$G", "B");
	assert_int_equal(finish(&b, &first), OK);
	assert_int_equal(finish(&b, &second), ERR_FULL);
	check_rows(&b, "$G/A:2 ");
	close_bed(&b);
}

static void names_belong_to_accounts(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, 1 << 30);
	assert_int_equal(create(&b, "$G", "B"), OK);
	assert_int_equal(create(&b, "$G", "A"), OK);
	assert_int_equal(create(&b, "X", "A"), OK);
	assert_int_equal(create(&b, "$G", "A"), ERR_EXISTS);
	check_rows(&b, "$G/A:3 $G/B:2 X/A:4 ");
	CHECK_BUF(&b.heard, "+2 +3 +4 ");
	assert_non_null(catalogue_find(b.catalogue, SLICE("X"), SLICE("A")));
	assert_null(catalogue_find(b.catalogue, SLICE("X"), SLICE("B")));
	assert_null(catalogue_find(b.catalogue, SLICE("$"), SLICE("GA"))); /* names and accounts are not concatenated */
	assert_int_equal(update(&b, "NONE"), ERR_NOT_FOUND);
	assert_int_equal(remove_one(&b, "NONE"), ERR_NOT_FOUND);
	assert_int_equal(renew(&b, "NONE"), ERR_NOT_FOUND);
	CHECK_BUF(&b.heard, "");
	close_bed(&b);
}

/* The order of application decides a race. */
static void races_have_one_winner(void **state)
{
	struct bed b;
	struct ask one, two, three;
	(void)state;
	open_bed(&b, 1 << 30);
	create_begin(&b, &one, "$G", "A");
	create_begin(&b, &two, "$G", "A");
	create_begin(&b, &three, "$G", "B");
	assert_int_equal(finish(&b, &one), OK);
	assert_int_equal(finish(&b, &two), ERR_EXISTS);
	assert_int_equal(finish(&b, &three), OK);
	check_rows(&b, "$G/A:2 $G/B:4 "); /* the id of the loser is not reused */
	remove_begin(&b, &one, "A");
	update_begin(&b, &two, "A");
	remove_begin(&b, &three, "A");
	assert_int_equal(finish(&b, &one), OK);
	assert_int_equal(finish(&b, &two), ERR_NOT_FOUND);
	assert_int_equal(finish(&b, &three), ERR_NOT_FOUND);
	check_rows(&b, "$G/B:4 ");
	CHECK_BUF(&b.heard, "+2 +4 -2 ");
	close_bed(&b);
}

static void refusals_are_told(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, 1 << 30);
	assert_int_equal(create(&b, "$G", "A"), OK);
	mem_disk_admits(b.disk, ERR_NO_SPACE, OK, OK);
	assert_int_equal(create(&b, "$G", "B"), ERR_NO_SPACE);
	assert_int_equal(update(&b, "A"), OK); /* both free space */
	assert_int_equal(remove_one(&b, "A"), OK);
	check_rows(&b, "");
	close_bed(&b);
}

/* The same after a restart, from the log (without a checkpoint) or from the state store (with one). */
static void a_start_finds_it_again(void **state)
{
	static const uint64_t checkpoints_every[] = { 1 << 30, 512, 1 };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(checkpoints_every); i++) {
		struct bed b;
		char name[16];
		open_bed(&b, checkpoints_every[i]);
		for (int k = 0; k < 20; k++) {
			(void)snprintf(name, sizeof name, "S%02d", k);
			assert_int_equal(create(&b, "$G", name), OK);
			if (k % 3 == 0) assert_int_equal(remove_one(&b, name), OK);
			if (k % 3 == 1) assert_int_equal(update(&b, name), OK);
			if (k % 5 == 2) assert_int_equal(renew(&b, name), k % 3 == 0 ? ERR_NOT_FOUND : OK);
		}
		uint64_t hash = catalogue_hash(b.catalogue), next = catalogue_next_group(b.catalogue);
		struct buf rows = { 0 };
		catalogue_each(b.catalogue, print_row, &rows);
		for (int starts = 0; starts < 3; starts++) {
			buf_clear(&b.heard);
			stop(&b);
			start(&b);
			assert_int_equal(catalogue_hash(b.catalogue), hash);
			assert_int_equal(catalogue_next_group(b.catalogue), next);
			check_rows(&b, buf_str(&rows));
			CHECK_BUF(&b.heard, ""); /* catalogue_each lists existing rows; `ops` are not called for them */
		}
		const struct catalogue_stream *row = catalogue_find(b.catalogue, SLICE("$G"), SLICE("S01"));
		assert_non_null(row);
		assert_non_null(memmem(row->config.p, row->config.n, "\"max_msgs\":5", 12));
		assert_int_equal(create(&b, "$G", "S00"), OK);
		assert_int_equal(
			catalogue_find(b.catalogue, SLICE("$G"), SLICE("S00"))->group, next); /* S18: never reused */
		buf_deinit(&rows);
		close_bed(&b);
	}
}

static void renewing_changes_the_group(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, 1 << 30);
	assert_int_equal(create(&b, "$G", "A"), OK);
	assert_int_equal(renew(&b, "A"), OK);
	check_rows(&b, "$G/A:3 ");
	CHECK_BUF(&b.heard, "+2 =3 was2 ");
	assert_int_equal(create(&b, "$G", "B"), OK);
	check_rows(&b, "$G/A:3 $G/B:4 ");
	close_bed(&b);
}

/* ---- entries that no leader of this version writes ---- */

static bool apply(struct bed *b, uint8_t kind, struct slice payload)
{
	struct buf body = { 0 };
	batch_begin(&body);
	batch_add(&body, &(struct record) { .kind = kind, .payload = payload });
	batch_end(&body, 0);
	bool good = catalogue_on_apply(b->catalogue, 99, 1, buf_slice(&body));
	buf_deinit(&body);
	return good;
}

static void hostile_entries_are_not_applied(void **state)
{
	struct bed b;
	struct buf row = { 0 };
	(void)state;
	open_bed(&b, 1 << 30);
	assert_int_equal(create(&b, "$G", "A"), OK);
	uint64_t hash = catalogue_hash(b.catalogue);
	encode_one(&row);
	assert_false(catalogue_on_apply(b.catalogue, 99, 1, SLICE_NULL));
	assert_false(catalogue_on_apply(b.catalogue, 99, 1, SLICE("no batch at all, but long enough for one")));
	assert_false(apply(&b, CATALOGUE_SET, SLICE("short")));
	assert_false(apply(&b, CATALOGUE_SET, slice_first(buf_slice(&row), row.n - 1)));
	assert_false(apply(&b, 0, buf_slice(&row)));
	assert_false(apply(&b, CATALOGUE_LEAVE + 1, buf_slice(&row)));
	assert_int_equal(catalogue_hash(b.catalogue), hash);
	/* readable rows without a meaning change nothing: another group's id, an id that was assigned */
	row.n = 0;
	encode_row(&row, 77, 0, SLICE("$G"), SLICE("A"), SLICE("{}"));
	assert_true(apply(&b, CATALOGUE_UPDATE, buf_slice(&row)));
	assert_true(apply(&b, CATALOGUE_DELETE, buf_slice(&row)));
	assert_true(apply(&b, CATALOGUE_RESET, buf_slice(&row)));
	row.n = 0;
	encode_row(&row, 1, 0, SLICE("$G"), SLICE("B"), SLICE("{}"));
	assert_true(apply(&b, CATALOGUE_SET, buf_slice(&row)));
	check_rows(&b, "$G/A:2 ");
	CHECK_BUF(&b.heard, "+2 ");
	buf_deinit(&row);
	close_bed(&b);
}

static void hostile_state_is_refused(void **state)
{
	static const struct {
		struct slice key, value;
	} cases[] = {
		{ { (const uint8_t *)"h", 1 }, { (const uint8_t *)"", 0 } },
		{ { (const uint8_t *)"h", 1 },
			{ (const uint8_t *)"\2\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0", 24 } }, /* version 2 */
		{ { (const uint8_t *)"g12345678", 9 }, { (const uint8_t *)"row", 3 } },
		{ { (const uint8_t *)"g1", 2 }, { (const uint8_t *)"", 0 } },
		{ { (const uint8_t *)"x", 1 }, { (const uint8_t *)"", 0 } },
	};
	struct bed b;
	struct buf row = { 0 };
	(void)state;
	open_bed(&b, 1 << 30);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct group_load l = { .seed = 1 };
		assert_int_equal(catalogue_on_load(&l), OK);
		struct rows_load *r = l.loaded;
		assert_false(catalogue_load_value(r, cases[i].key, cases[i].value));
		assert_int_equal(r->result, ERR_CORRUPT);
		catalogue_on_drop(&l);
	}
	struct group_load l = { .seed = 1 };
	assert_int_equal(catalogue_on_load(&l), OK);
	encode_one(&row);
	assert_true(catalogue_load_value(l.loaded, SLICE("g\0\0\0\0\0\0\0\7"), buf_slice(&row)));
	assert_false(catalogue_load_value(l.loaded, SLICE("g\0\0\0\0\0\0\0\x8"), buf_slice(&row))); /* a name twice */
	assert_int_equal(catalogue_on_take(b.catalogue, &l), OK);
	catalogue_on_drop(&l);
	assert_int_equal(catalogue_next_group(b.catalogue), 8);
	buf_deinit(&row);
	close_bed(&b);
}

/* ---- schemas ---- */

static enum err add_version(struct bed *b, const char *name, enum schema_type type, uint32_t number, struct slice text)
{
	const struct catalogue_schema_version v = { .number = number, .text = text };
	struct ask a;
	begin(&a);
	catalogue_schema_add(b->catalogue, SLICE("$G"), slice_of_str(name), type, &v, &a.req);
	return finish(b, &a);
}

static enum err activate(struct bed *b, const char *name, uint32_t number)
{
	const struct catalogue_schema_change change = {
		.account = SLICE("$G"), .name = slice_of_str(name), .activate = number
	};
	struct ask a;
	begin(&a);
	catalogue_schema_change(b->catalogue, &change, &a.req);
	return finish(b, &a);
}

static enum err delete_schema(struct bed *b, const char *name)
{
	struct ask a;
	begin(&a);
	catalogue_schema_delete(b->catalogue, SLICE("$G"), slice_of_str(name), &a.req);
	return finish(b, &a);
}

/* Restarts, and compares the texts of all versions; the active ones have a star. */
static void check_schemas_after_start(struct bed *b, const char *want)
{
	struct buf got = { 0 };
	size_t count;
	uint64_t hash = catalogue_hash(b->catalogue);
	stop(b);
	start(b);
	const struct catalogue_schema **all = catalogue_schemas(b->catalogue, SLICE("$G"), &count);
	for (size_t i = 0; i < count; i++)
		for (uint32_t k = 0; k < all[i]->version_count; k++)
			buf_printf(&got, "%.*s:%.*s%s ", SLICE_FMT(all[i]->name), SLICE_FMT(all[i]->versions[k]->text),
				all[i]->versions[k]->number == all[i]->active ? "*" : "");
	CHECK_BUF(&got, want);
	assert_int_equal(catalogue_hash(b->catalogue), hash);
	mem_free(all);
	buf_deinit(&got);
}

static void schemas_are_found_again_whenever_checkpoints_run(void **state)
{
	(void)state;
	for (uint64_t checkpoints_every = 0; checkpoints_every < 4; checkpoints_every++) {
		struct bed b;
		open_bed(&b, checkpoints_every);
		assert_int_equal(add_version(&b, "b", SCHEMA_JSON, 1, SLICE("one")), OK);
		assert_int_equal(add_version(&b, "b", SCHEMA_JSON, 2, SLICE("two")), OK);
		assert_int_equal(add_version(&b, "a", SCHEMA_AVRO, 1, SLICE("old")), OK);
		assert_int_equal(add_version(&b, "a", SCHEMA_AVRO, 2, SLICE("older")), OK);
		check_schemas_after_start(&b, "a:old* a:older b:one* b:two ");
		assert_int_equal(activate(&b, "b", 2), OK);
		assert_int_equal(delete_schema(&b, "a"), OK);
		assert_int_equal(add_version(&b, "a", SCHEMA_JSON, 1, SLICE("new")), OK);
		check_schemas_after_start(&b, "a:new* b:one b:two* ");
		assert_int_equal(activate(&b, "b", 1), OK);
		check_schemas_after_start(&b, "a:new* b:one* b:two ");
		close_bed(&b);
	}
}

static void schema_records_that_do_not_fit_change_nothing(void **state)
{
	struct bed b;
	uint8_t *large = mem_zalloc(STATE_VALUE_MAX);
	(void)state;
	open_bed(&b, 1);
	assert_int_equal(add_version(&b, "a", SCHEMA_JSON, 2, SLICE("gap")), ERR_EXISTS);
	assert_int_equal(add_version(&b, "a", SCHEMA_JSON, 1, SLICE("one")), OK);
	assert_int_equal(add_version(&b, "a", SCHEMA_JSON, 1, SLICE("again")), ERR_EXISTS);
	assert_int_equal(add_version(&b, "a", SCHEMA_AVRO, 2, SLICE("type")), ERR_EXISTS);
	assert_int_equal(add_version(&b, "a", SCHEMA_JSON, 2, slice_of(large, STATE_VALUE_MAX)), ERR_TOO_LARGE);
	assert_int_equal(activate(&b, "a", 2), ERR_NOT_FOUND);
	assert_int_equal(activate(&b, "b", 1), ERR_NOT_FOUND);
	assert_int_equal(delete_schema(&b, "b"), ERR_NOT_FOUND);
	assert_null(catalogue_schema_find(b.catalogue, SLICE("other"), SLICE("a")));
	check_schemas_after_start(&b, "a:one* ");
	mem_free(large);
	close_bed(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(row_is_decoded_as_encoded),
		cmocka_unit_test(placement_follows_the_row),
		cmocka_unit_test(members_have_no_gaps_and_no_common_id),
		cmocka_unit_test(hostile_rows_are_refused),
		cmocka_unit_test(names_come_from_rows_and_records),
		cmocka_unit_test(a_log_that_takes_no_more_groups_gets_no_more_rows),
		cmocka_unit_test(names_belong_to_accounts),
		cmocka_unit_test(races_have_one_winner),
		cmocka_unit_test(refusals_are_told),
		cmocka_unit_test(a_start_finds_it_again),
		cmocka_unit_test(renewing_changes_the_group),
		cmocka_unit_test(hostile_entries_are_not_applied),
		cmocka_unit_test(hostile_state_is_refused),
		cmocka_unit_test(schemas_are_found_again_whenever_checkpoints_run),
		cmocka_unit_test(schema_records_that_do_not_fit_change_nothing),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
