/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the stored number of partitions (thebes/partition_count.h) true while partitions are added and removed. A station
 * by name raises it in station_create.c, once the new partitions have their groups. */
#include "station_operation.h"

#include "thebes/partition_count.h"

static json_t *count_first_config(const struct station_operation *op)
{
	return op->part_count ? json_object_get(op->parts[0].info, "config") : NULL;
}

/* ---- writing ---- */

/* The item of these calls is the number to store. The partitions work without it, so only a conflict is handled. */

static operation_answer_fn count_written;

static void count_write(struct station_operation *op, unsigned count, json_t *expected)
{
	json_t *body = json_deep_copy(expected);
	config_set_ready_partitions(body, count);
	json_field_set(body, JS_EXPECTED_CONFIG, json_incref(expected));
	operation_call(op, count, body, count_written, "STREAM.UPDATE.%s", json_get_text(expected, "name"));
}

static void count_read(struct station_operation *op, unsigned count, json_t *answer)
{
	json_t *config = json_object_get(answer, "config");
	if (config && !config_is_by_name(config) && partition_count_of_json(config) < count)
		count_write(op, count, config);
}

/* Appends the name of partition 1 of the station to which the first part belongs. */
static void count_print_first_name(struct buf *to, const struct station_operation *op)
{
	const char *stream = op->parts[0].stream;
	buf_printf(to, "%.*s$1", (int)(strrchr(stream, '$') - stream), stream);
}

static void count_written(struct station_operation *op, unsigned count, json_t *answer)
{
	struct buf first = { 0 };
	count_print_first_name(&first, op);
	if (reply_is_error(answer, JS_CONFIG_CHANGED) && ++op->parts[0].conflict_count < OPERATION_CONFLICTS_MAX)
		operation_call_again(op, count, count_read, "STREAM.INFO.%s", buf_str(&first));
	buf_deinit(&first);
}

/* ---- STATION.CREATE and STATION.GROW ---- */

/* Fewer partitions would move keys. That harms nobody if the station is unused, as after a creation that has failed. */
void count_check(struct station_operation *op)
{
	const unsigned stored = partition_count_of_json(count_first_config(op));
	const unsigned existing = (unsigned)json_get_number(op->result, "previous_partitions");
	const char *station = json_get_text(op->result, "station");
	if (existing < stored && op->part_count == stored && stored > 1)
		json_field_set(op->result, "is_repair", json_true());
	if (op->part_count >= stored || !op->has_last_partition) return;

	const bool is_requested = u64_max(json_get_count(op->request, "partitions"), 1) == op->part_count;
	if (is_requested && (json_get_flag(op->request, "force") || !json_get_flag(op->result, "was_used"))) return;
	operation_fail(op, JS_STATION_REQUEST,
		"partition %u of %s is missing: restore it from a backup, or create it empty with --partitions %u. "
		"With --partitions %u --force, its keys move to the other partitions",
		existing + 1, station, stored, op->part_count);
}

static void count_lowered(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)part;
	(void)operation_check(op, answer, "count");
}

static void count_lower(struct station_operation *op, json_t *expected)
{
	json_t *body = json_deep_copy(expected);
	struct buf count = { 0 };
	buf_append_u64(&count, op->part_count);
	config_set_ready_partitions(body, op->part_count);
	if (config_metadata(body, SDK_PARTITIONS_KEY)) config_set_metadata(body, SDK_PARTITIONS_KEY, buf_str(&count));
	json_field_set(body, JS_EXPECTED_CONFIG, json_incref(expected));
	operation_call(op, 0, body, count_lowered, "STREAM.UPDATE.%s", op->parts[0].stream);
	buf_deinit(&count);
}

/* A repeated request also gives a station of 0.6.0 its number. */
void count_update(struct station_operation *op)
{
	json_t *config = count_first_config(op);
	const unsigned stored = partition_count_of_json(config);
	if (stored > op->part_count && op->has_last_partition)
		count_lower(op, config);
	else if (config && stored < op->part_count && !config_is_by_name(config))
		count_write(op, op->part_count, config);
}

/* ---- STATION.DELETE of one partition ---- */

/* For a station of 0.6.0, this is the last moment at which the number is known. */
void count_keep(struct station_operation *op)
{
	const unsigned number = op->is_station ? 0 : stream_partition_number(op->parts[0].stream);
	struct buf first = { 0 };
	if (number < 2) return;

	count_print_first_name(&first, op);
	operation_call(op, number, json_pack("{s:b}", JS_NO_WAIT, true), count_read, "STREAM.INFO.%s", buf_str(&first));
	buf_deinit(&first);
}
