/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the streams and consumers that names mean. `orders` is a station (streams orders$1, orders$2, …) or a stream that
 * a NATS client made. Station names ignore case, stream names do not, so a station `pay` and a stream `PAY` may exist
 * side by side: the exact name wins. The same holds for groups and consumers. */
#include "station_operation.h"

#include "thebes/partition_count.h"
#include "thebes/wire.h"

/* ---- names ---- */

bool name_is_token(const char *name) { return subject_is_literal(slice_of_str(name)) && !strpbrk(name, ".*>"); }

unsigned stream_partition_number(const char *stream)
{
	struct buf name = { 0 };
	unsigned partition;
	station_name_external(&name, slice_of_str(stream), &partition);
	buf_deinit(&name);
	return partition;
}

void consumer_group_print_name(struct buf *to, struct slice consumer)
{
	struct buf external = { 0 }, internal = { 0 };
	station_name_external(&external, consumer, NULL);
	station_name_internal(&internal, buf_slice(&external), 0);
	bool is_ours = !station_name_problem(buf_slice(&external)) && slice_eq(buf_slice(&internal), consumer);
	buf_append_slice(to, is_ours ? buf_slice(&external) : consumer);
	buf_deinit(&external);
	buf_deinit(&internal);
}

/* ---- the station ---- */

static const char *station_requested(const struct station_operation *op)
{
	return json_get_text(op->request, "station");
}

static void stream_find(struct station_operation *op, unsigned item, operation_answer_fn *done, const char *stream)
{
	json_t *body = json_get_flag(op->request, "leaderless") ? json_pack("{s:b}", JS_NO_WAIT, true) : NULL;
	operation_call(op, item, body, done, "STREAM.INFO.%s", stream);
}

/* Returns false after failing the operation. The error about a stream without a leader becomes information with only the name. */
static bool stream_found_check(struct station_operation *op, json_t *answer, const char *stream)
{
	if (!reply_is_error(answer, JS_STREAM_NO_LEADER)) return operation_check(op, answer, "find");
	(void)json_object_clear(answer);
	(void)json_object_update_new(answer, leaderless_info_new(stream));
	return true;
}

/* A deletion needs no leader. Returns true if the lookup must be repeated in the form that finds such streams too. It does
 * not begin with that form, because an import or a link may lead to a nats-server, which refuses it. */
static bool lookup_turns_leaderless(struct station_operation *op, json_t *answer)
{
	if (op->kind != REQUEST_STATION_DELETE || json_get_flag(op->request, "leaderless")) return false;
	if (!reply_is_error(answer, JS_UNAVAILABLE) && !reply_is_error(answer, JS_STATION_NO_ANSWER)) return false;
	json_field_set(op->request, "leaderless", json_true());
	return true;
}

static operation_answer_fn partition_found;

static operation_answer_fn partition_answered;

static void partition_find(struct station_operation *op, unsigned number)
{
	struct buf stream = { 0 };
	operation_partition_name(&stream, op, number);
	if (number <= STATION_PARTITIONS_MAX) stream_find(op, number, partition_answered, buf_str(&stream));
	buf_deinit(&stream);
}

/* Permissions for the name of a station by name end with its last partition, and partition 1 has their number. A change of
 * the station must still know whether a further partition exists. */
static bool lookup_ends_with_name(const struct station_operation *op, unsigned number, json_t *answer)
{
	const bool is_for_use = op->kind == REQUEST_STATION_INFO || op->kind == REQUEST_GROUP_INFO ||
				op->kind == REQUEST_GROUP_JOIN || op->kind == REQUEST_QUEUE_INFO;
	const bool is_about_jobs = op->kind == REQUEST_STATION_JOB_GET || op->kind == REQUEST_STATION_CANCEL ||
				   op->kind == REQUEST_STATION_JOB_RETRY || op->kind == REQUEST_STATION_JOB_REMOVE;
	if (!(is_for_use || is_about_jobs) || op->part_count == 0 || !reply_is_error(answer, JS_STATION_DENIED))
		return false;
	json_t *config = json_object_get(op->parts[0].info, "config");
	return config_is_by_name(config) && number > config_ready_partitions(config);
}

static unsigned lookup_stored_count(const struct station_operation *op)
{
	return op->part_count ? partition_count_of_json(json_object_get(op->parts[0].info, "config")) : 0;
}

/* The answer about a missing partition names the next one that exists. */
static void partition_found(struct station_operation *op, unsigned number, json_t *answer)
{
	long long later = json_get_number(answer, "later_partition");
	if (lookup_ends_with_name(op, number, answer)) return;
	if (lookup_turns_leaderless(op, answer)) {
		partition_find(op, number);
	} else if (!reply_is_error(answer, JS_STREAM_NOT_FOUND)) {
		struct buf stream = { 0 };
		operation_partition_name(&stream, op, number);
		bool is_found = stream_found_check(op, answer, buf_str(&stream));
		buf_deinit(&stream);
		if (!is_found) return;
		operation_add_partition(op, number, answer);
		partition_find(op, number + 1);
	} else {
		const bool has_later = later > number && later <= STATION_PARTITIONS_MAX;
		if ((has_later || number <= lookup_stored_count(op)) &&
			!json_get_field(op->result, "missing_partition"))
			json_field_set(op->result, "missing_partition", json_integer(number));
		if (has_later) partition_find(op, (unsigned)later);
	}
}

static bool lookup_has_found_leaderless(const struct station_operation *op)
{
	for (unsigned i = 0; i < op->part_count; i++)
		if (json_get_flag(op->parts[i].info, "no_leader")) return true;
	return false;
}

/* An outage does not show whether the partition exists. So a lookup that accepts a partial result repeats the call in the
 * form that does. It has waited for an election by then, and does not wait again for the other partitions.
 *
 * While the catalogue has no leader either, nobody confirms the end of the station. A result that is partial anyway ends at
 * the first partition that this node does not have. */
static void partition_answered(struct station_operation *op, unsigned number, json_t *answer)
{
	const bool is_outage = json_get_flag(op->request, "partial") && answer_is_outage(answer);
	if (is_outage && op->repeated_partition != number) {
		op->repeated_partition = number;
		json_field_set(op->request, "leaderless", json_true());
		partition_find(op, number);
	} else if (!is_outage || !reply_is_error(answer, JS_UNAVAILABLE) || !lookup_has_found_leaderless(op)) {
		partition_found(op, number, answer);
	}
}

void station_find_partitions(struct station_operation *op)
{
	unsigned known = (unsigned)json_get_number(op->request, "known_partitions");
	if (!*station_requested(op)) operation_fail(op, JS_STATION_NOT_FOUND, "%s", "");
	if (json_get_flag(op->request, "exact") || station_name_problem(slice_of_str(station_requested(op)))) return;
	for (unsigned number = 1; number <= known; number++) operation_add_partition(op, number, NULL);
	if (!known) partition_find(op, 1);
}

/* Returns true for a station that is named in lower case, the form in which stations are shown. */
static bool station_is_named_exactly(const struct station_operation *op)
{
	return op->part_count > 0 && !strpbrk(station_requested(op), "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
}

static void plain_stream_found(struct station_operation *op, unsigned item, json_t *answer)
{
	if (lookup_turns_leaderless(op, answer)) {
		stream_find(op, item, plain_stream_found, station_requested(op));
		return;
	}
	if (reply_is_error(answer, JS_STREAM_NOT_FOUND) || json_get_field(answer, BY_NAME_MARK)) return;
	if (!stream_found_check(op, answer, station_requested(op))) return;
	if (station_is_named_exactly(op)) {
		json_field_set(op->result, "stream", json_string(op->parts[0].stream));
		operation_fail(op, JS_STATION_AMBIGUOUS, "%s", station_requested(op));
		return;
	}
	(void)json_object_del(op->result, "missing_partition");
	operation_remove_parts(op, 0, op->part_count);
	(void)operation_add_part(op, station_requested(op), answer);
	op->is_station = false;
}

void station_find_to_change(struct station_operation *op)
{
	op->is_station = op->part_count > 0;
	if (name_is_token(station_requested(op)) && !json_get_number(op->request, "known_partitions"))
		stream_find(op, 0, plain_stream_found, station_requested(op));
}

void station_find_to_read(struct station_operation *op)
{
	op->is_station = true;
	if (!station_is_named_exactly(op) || json_get_flag(op->request, "unambiguous")) station_find_to_change(op);
}

void station_find_end(struct station_operation *op)
{
	struct buf name = { 0 };
	if (op->part_count == 0) {
		operation_fail(op, JS_STATION_NOT_FOUND, "%s", station_requested(op));
		return;
	}
	if (op->is_station)
		station_name_external(&name, slice_of_str(op->parts[0].stream), NULL);
	else
		buf_append_str(&name, op->parts[0].stream);
	json_field_set(op->result, "station", json_string(buf_str(&name)));
	json_field_set(op->result, "is_station", json_boolean(op->is_station));
	buf_deinit(&name);

	for (unsigned i = 0; i < op->part_count && json_get_flag(op->request, "partial"); i++)
		if (json_get_flag(op->parts[i].info, "no_leader")) operation_leave_out(op, i);
}

/* ---- the group ---- */

static const char *group_requested(const struct station_operation *op) { return json_get_text(op->request, "group"); }

static bool group_has_known_partitions(const struct station_operation *op) { return !op->parts[0].info; }

void group_call(
	struct station_operation *op, unsigned part, json_t *body, operation_answer_fn *done, const char *request)
{
	operation_call(op, part, body, done, "%s.%s.%s", request, op->parts[part].stream, buf_str(&op->consumer));
}

static void guard_call(struct station_operation *op, unsigned part, const char *name, operation_answer_fn *done)
{
	operation_call(op, part, NULL, done, "CONSUMER.INFO.%s.%s" GUARD_SUFFIX, op->parts[part].stream, name);
}

bool consumer_name_is_guard(struct slice name)
{
	const struct slice suffix = SLICE(GUARD_SUFFIX);
	return name.n > suffix.n && slice_eq(slice_from(name, name.n - suffix.n), suffix);
}

bool consumer_is_guard(json_t *info) { return consumer_name_is_guard(slice_of_str(json_get_text(info, "name"))); }

void group_set_name(struct station_operation *op)
{
	struct slice name = slice_of_str(group_requested(op));
	if (op->consumer.n == 0 && station_name_problem(name)) {
		operation_fail(op, JS_GROUP_NAME, "%.150s", group_requested(op));
		return;
	}
	if (op->consumer.n == 0) station_name_internal(&op->consumer, name, 0);
	json_field_set(op->result, "consumer", json_string(buf_str(&op->consumer)));
}

static void exact_guard_found(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)part;
	if (!json_get_field(answer, "error")) buf_append_str(&op->consumer, group_requested(op));
	group_set_name(op);
}

static void exact_consumer_found(struct station_operation *op, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_CONSUMER_NOT_FOUND))
		guard_call(op, part, group_requested(op), exact_guard_found);
	else
		exact_guard_found(op, part, answer);
}

/* NATS clients may use names that a group cannot have, such as `Billing`. */
void group_find_name(struct station_operation *op)
{
	const char *name = group_requested(op);
	const unsigned part = operation_first_available(op);
	if (name_is_token(name) && !strstr(name, GUARD_SUFFIX) && !group_has_known_partitions(op))
		operation_call(
			op, part, NULL, exact_consumer_found, "CONSUMER.INFO.%s.%s", op->parts[part].stream, name);
	else
		group_set_name(op);
}

static void guard_loaded(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_CONSUMER_NOT_FOUND) && operation_check(op, answer, "load"))
		op->parts[part].guard = json_incref(answer);
}

/* Without the right to see the guard, a report only lacks a remark. */
static void guard_loaded_to_show(struct station_operation *op, unsigned part, json_t *answer)
{
	if (operation_tolerate_outage(op, part, answer)) return;
	if (!op->parts[part].group || !reply_is_error(answer, JS_STATION_DENIED)) guard_loaded(op, part, answer);
}

static void group_take(struct station_operation *op, unsigned part, json_t *answer, operation_answer_fn *on_guard)
{
	bool is_missing = reply_is_error(answer, JS_CONSUMER_NOT_FOUND);
	if (!is_missing && !operation_check(op, answer, "load")) return;
	if (!is_missing) op->parts[part].group = json_incref(answer);
	guard_call(op, part, buf_str(&op->consumer), on_guard);
}

static void group_loaded(struct station_operation *op, unsigned part, json_t *answer)
{
	group_take(op, part, answer, guard_loaded);
}

static void group_loaded_to_show(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_tolerate_outage(op, part, answer)) group_take(op, part, answer, guard_loaded_to_show);
}

static void part_load(struct station_operation *op, unsigned part)
{
	group_call(op, part, NULL, group_loaded, "CONSUMER.INFO");
}

static void part_load_to_show(struct station_operation *op, unsigned part)
{
	if (!op->parts[part].is_unavailable) group_call(op, part, NULL, group_loaded_to_show, "CONSUMER.INFO");
}

void group_load(struct station_operation *op) { operation_each(op, 0, op->part_count, part_load); }
void group_load_to_show(struct station_operation *op) { operation_each(op, 0, op->part_count, part_load_to_show); }

void group_demand(struct station_operation *op)
{
	for (unsigned i = 0; i < op->part_count; i++)
		if (op->parts[i].group || op->parts[i].guard) return;
	if (json_get_flag(op->result, "partial"))
		operation_fail_unavailable(op); /* the group may be there */
	else
		operation_fail(op, JS_GROUP_NOT_FOUND, "%s", group_requested(op));
}

void guard_note_reset(json_t *to, json_t *guard)
{
	json_field_set(to, "reset",
		json_pack("{s:b,s:s}", "running", json_get_flag(guard, "push_bound"), "position",
			json_get_text(guard, "config.metadata." GUARD_POSITION)));
}

void group_refuse_guard(struct station_operation *op)
{
	for (unsigned i = 0; i < op->part_count; i++) {
		if (!op->parts[i].guard) continue;
		guard_note_reset(op->result, op->parts[i].guard);
		operation_fail(op, JS_GROUP_GUARDED, "%s", group_requested(op));
		return;
	}
}
