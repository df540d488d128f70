/* SPDX-License-Identifier: Apache-2.0 */
/* The input as a row, a change and the key of a tombstone, for tables with several keys. Also as a stamp, as a value
 * that may be rounded, and as the parts of a record of progress. */
#include "drivers/postgres_copies.h"
#include "drivers/postgres_definition.h"
#include "drivers/postgres_stamp.h"
#include "drivers/postgres_row.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void parameter_check(struct slice json)
{
	struct json_tape tape = { 0 };
	struct schema_budget budget = { INT64_MAX };
	struct schema_error error;
	const bool is_json = json_tape_parse(&tape, json, &budget, &error);
	ASSERT(is_json && json_value_is(tape.values, KINDS_OBJECT));
	json_tape_deinit(&tape);
}

static void message_plan(const struct flow_msg *msg, const char *key, bool takes_changes)
{
	struct postgres_sequence sequence = { "s.q", .last = 1, .reach = INT32_MAX / 100 * 99, .end = INT32_MAX,
		.step = 1 };
	struct postgres_column columns[] = {
		{ SLICE("b"), "b", "bytea", .base = BASE_BYTEA, .is_required = true },
		{ SLICE("d"), "d", "document", .base = BASE_JSONB, .is_domain = true },
		{ SLICE("g"), "g", "numeric", .is_generated = true, .generation = "(id + 1)" },
		{ SLICE("id"), "id", "integer", .is_identity = true, .feeds_key = strcmp(key, "g") == 0,
			.sequence = &sequence },
		{ SLICE("j"), "j", "json", .base = BASE_JSON },
		{ SLICE("thebes_id"), "thebes_id", "text", .is_unique = true },
	};
	struct postgres_table table = { "s.t", columns, COUNT_OF(columns), .is_ordinary = true,
		.has_rules = msg->payload.n % 2 };
	struct postgres_planner planner;
	struct postgres_row row;
	struct buf why = { 0 };
	postgres_planner_init(&planner);
	planner.takes_changes = takes_changes;
	planner.deletes_tombstones = true;
	const bool has_key = postgres_table_set_key(&table, slice_of_str(key), &why);
	ASSERT(has_key);
	const bool is_planned = postgres_row_plan(&planner, &table, msg, &row, &why);
	ASSERT(is_planned == (why.n == 0));
	if (row.statement) {
		ASSERT(is_planned && row.statement->step_count > 0);
		for (size_t i = 0; i < row.statement->step_count; i++) ASSERT(!strpbrk(row.statement->steps[i], "';{"));
		parameter_check(row.new_values);
		parameter_check(row.old_values);
	}
	ASSERT((postgres_row_origin(&planner, msg) == ORIGIN_PROGRESS) == (is_planned && !row.statement));
	postgres_row_print_fields(&planner, &table, msg, &why);
	postgres_planner_deinit(&planner);
	buf_deinit(&why);
}

static void record_try(struct slice input)
{
	struct stamps stamps = { 0 };
	struct stamp stamp = { 0 };
	struct table_copies copies;
	struct buf again = { 0 };
	struct slice rest = input;
	table_copies_init(&copies);
	if (stamps_decode(&stamps, &rest) && table_copies_decode(&copies, &rest)) {
		stamps_encode(&stamps, &again);
		ASSERT(slice_has_prefix(input, buf_slice(&again)));
		table_copies_encode(&copies, &again);
		ASSERT(again.n + rest.n == input.n);
	}
	if (stamp_parse(rest, &stamp) && stamps_add(&stamps, stamp) == STAMP_NEW) {
		const enum stamp_order order = stamps_add(&stamps, stamp);
		ASSERT(order == STAMP_REPEAT);
	}
	table_copies_deinit(&copies);
	buf_deinit(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const char *const keys[] = { "", "id", "b", "g", "id,j", "thebes_id" };
	struct buf header = { 0 };
	buf_append_str(&header, "NATS/1.0\r\nThebes-Key: ");
	buf_append(&header, data, size);
	buf_append_str(&header, "\r\n\r\n");
	const struct flow_msg msg = { .payload = slice_of(data, size), .key = SLICE("f:1:2:0") };
	const struct flow_msg tombstone = { .header = buf_slice(&header), .key = msg.key, .is_tombstone = true };
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		message_plan(&msg, keys[i], false);
		message_plan(&msg, keys[i], true);
		message_plan(&tombstone, keys[i], false);
	}
	record_try(slice_of(data, size));
	for (unsigned kind = ROUNDING_FRACTION; kind <= ROUNDING_DATE; kind++)
		(void)rounding_changes((struct rounding) { kind, 2 }, msg.payload);
	buf_deinit(&header);
	return 0;
}
