/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP calls about the messages and dead letters of a station. Each partition numbers its
 * own dead letters, so an id of this API is the dead letter's id followed by five digits for the partition. */
#include "memphis_internal.h"

#include "thebes/json.h"
#include "thebes/station_schema.h"

enum { ID_FACTOR = 100000, LISTED_MAX = 1000 };

static void note_add(struct sdk_request *r, const char *key, json_int_t n)
{
	json_field_set(r->notes, key, json_integer(json_get_number(r->notes, key) + n));
}

/* A user without rights learns nothing about the station, not even that it is missing. */
bool web_station_open(struct sdk_request *r, const char *request)
{
	if (!sdk_station_name(r, "station_name")) return false;
	if (!sdk_may(r, "$JS.API.%s.%s$1", request, buf_str(&r->station)))
		sdk_deny(r, "access");
	else if (!sdk_station_find(r))
		sdk_station_missing(r);
	return !sdk_has_failed(r);
}

static bool id_is_valid(struct sdk_request *r, json_int_t id)
{
	if (id < ID_FACTOR || id % ID_FACTOR == 0 || id % ID_FACTOR > r->partitions)
		sdk_fail(r, "%lld is not the id of a dead letter of this station", (long long)id);
	return !sdk_has_failed(r);
}

static void letter_call(struct sdk_request *r, json_int_t id, unsigned item, sdk_answer_fn *done)
{
	sdk_call(r, item, json_pack("{s:I}", "id", id / ID_FACTOR), done, "DLS.GET.%s$%u", buf_str(&r->station),
		(unsigned)(id % ID_FACTOR));
}

/* ---- messages ---- */

static json_t *hex_of(struct slice bytes)
{
	struct buf hex = { 0 };
	hex_encode(&hex, bytes);
	json_t *text = json_stringn_nocheck(buf_str(&hex), hex.n);
	buf_deinit(&hex);
	return text;
}

void web_message_convert(json_t *to, const json_t *stored, size_t data_bytes_max)
{
	struct buf header = { 0 }, data = { 0 }, name = { 0 };
	struct slice key, value;
	json_t *headers = json_object();
	(void)base64_decode(&header, slice_of_str(json_get_text(stored, "hdrs")));
	(void)base64_decode(&data, slice_of_str(json_get_text(stored, "data")));
	for (size_t at = 0; header_next(buf_slice(&header), &at, &key, &value);) {
		buf_clear(&name);
		buf_append_slice(&name, key);
		if (!slice_has_prefix(key, SLICE("$memphis")))
			json_field_set(headers, buf_str(&name), sdk_json_text(value));
	}
	struct slice producer = header_get(buf_slice(&header), SLICE("$memphis_producedBy"));
	json_field_set(
		to, "producer", json_pack("{s:o}", "name", sdk_json_text(producer.n ? producer : SLICE("unknown"))));
	json_field_set(to, "message",
		json_pack("{s:s,s:I,s:o,s:o}", "time_sent", json_get_text(stored, "time"), "size",
			(json_int_t)header.n + (json_int_t)data.n, "data",
			hex_of(slice_first(buf_slice(&data), data_bytes_max)), "headers", headers));
	buf_deinit(&header);
	buf_deinit(&data);
	buf_deinit(&name);
}

static json_t *letter_convert(const json_t *letter, unsigned partition)
{
	struct buf group = { 0 };
	json_t *groups = json_array();
	station_name_external(&group, slice_of_str(json_get_text(letter, "group")), NULL);
	if (group.n)
		(void)json_array_append_new(groups, json_pack("{s:o}", "cg_name", sdk_json_text(buf_slice(&group))));
	buf_deinit(&group);
	return json_pack("{s:I,s:I,s:I,s:o,s:s,s:s,s:s}", "id", json_get_number(letter, "id") * ID_FACTOR + partition,
		"message_seq", json_get_number(letter, "seq"), "partition_number", (json_int_t)partition,
		"poisoned_cgs", groups, "cause", json_get_text(letter, "cause"), "validation_error",
		json_get_text(letter, "reason"), "updated_at", json_get_text(letter, "time"));
}

static void details_found(struct sdk_request *r, unsigned partition, json_t *answer)
{
	if (!sdk_answer_check(r, answer)) return;
	const json_t *letter = json_object_get(answer, "dead_letter"), *message = json_object_get(answer, "message");
	json_t *details = letter ? letter_convert(letter, partition)
				 : json_pack("{s:I}", "message_seq", json_get_number(message, "seq"));
	web_message_convert(details, message, SIZE_MAX);
	json_field_set(details, "station_name", json_string(sdk_text(r, r->body, "station_name")));
	sdk_json_append(&r->answer, details);
}

void web_message_details(struct sdk_request *r)
{
	bool is_dead = strcmp(sdk_text(r, r->body, "is_dls"), "true") == 0;
	if (!web_station_open(r, is_dead ? "DLS.GET" : "STREAM.MSG.GET")) return;
	if (is_dead) {
		json_int_t id = sdk_number(r, r->body, "message_id", 0);
		if (id_is_valid(r, id)) letter_call(r, id, (unsigned)(id % ID_FACTOR), details_found);
		return;
	}
	int64_t partition = sdk_number(r, r->body, "partition_number", 1);
	sdk_call(r, 0, json_pack("{s:I}", "seq", (json_int_t)sdk_number(r, r->body, "message_seq", 0)), details_found,
		"STREAM.MSG.GET.%s$%lld", buf_str(&r->station), (long long)(partition == -1 ? 1 : partition));
}

/* ---- the overview ---- */

static json_t *listed_letters(const struct sdk_request *r) { return json_object_get(r->notes, "letters"); }

static void overview_counted(struct sdk_request *r, unsigned partition, json_t *info)
{
	if (!sdk_answer_check(r, info)) return;
	note_add(r, "messages", json_get_number(json_object_get(info, "state"), "messages"));
	web_overview_note_partition(r, partition, info);
}

static void overview_job_found(struct sdk_request *r, unsigned partition, json_t *info)
{
	(void)partition;
	if (sdk_answer_check(r, info))
		note_add(r, "jobs", strcmp(json_get_text(json_object_get(info, "job"), "state"), "running") == 0);
}

static void overview_listed(struct sdk_request *r, unsigned partition, json_t *page)
{
	if (!sdk_answer_check(r, page)) return;
	const json_t *letters = json_object_get(page, "dead_letters");
	note_add(r, "dead_letters", json_get_number(page, "total"));
	for (size_t i = 0; i < json_array_size(letters) && json_array_size(listed_letters(r)) < LISTED_MAX; i++)
		(void)json_array_append_new(listed_letters(r), letter_convert(json_array_get(letters, i), partition));
}

static void overview_ask(struct sdk_request *r, unsigned partition)
{
	const char *station = buf_str(&r->station);
	json_int_t limit = (json_int_t)u64_max(LISTED_MAX - json_array_size(listed_letters(r)), 1);
	sdk_call(r, partition, NULL, overview_counted, "STREAM.INFO.%s$%u", station, partition);
	sdk_call(r, partition, NULL, overview_job_found, "DLS.INFO.%s$%u", station, partition);
	sdk_call(r, partition, json_pack("{s:I}", "limit", limit), overview_listed, "DLS.LIST.%s$%u", station,
		partition);
}

static void preview_found(struct sdk_request *r, unsigned item, json_t *answer)
{
	if (!sdk_answer_is(answer, JS_DEAD_LETTER_NOT_FOUND) && sdk_answer_check(r, answer))
		web_message_convert(json_array_get(listed_letters(r), item - 1), json_object_get(answer, "message"),
			WEB_PREVIEW_BYTES);
}

static void preview_ask(struct sdk_request *r, unsigned item)
{
	letter_call(r, json_get_number(json_array_get(listed_letters(r), item - 1), "id"), item, preview_found);
}

static json_t *overview_schema(struct sdk_request *r)
{
	struct station_schema a;
	if (!sdk_schema_attached(r->tenant, buf_slice(&r->station), &a)) return json_object();
	return json_pack("{s:o,s:s,s:I}", "name", sdk_json_text(a.schema->name), "schema_type",
		schema_type_name(a.schema->type), "version_number", (json_int_t)a.version->number);
}

void web_overview_answer(struct sdk_request *r)
{
	const struct stream_config *first = sdk_partition(r->tenant, buf_slice(&r->station), 1);
	json_t *poison = json_array(), *invalid = json_array();
	for (size_t i = 0; i < json_array_size(listed_letters(r)); i++) {
		json_t *letter = json_array_get(listed_letters(r), i);
		if (!json_object_get(letter, "message")) continue; /* it has left meanwhile */
		(void)json_array_append(
			strcmp(json_get_text(letter, "cause"), "schema") == 0 ? invalid : poison, letter);
	}
	json_t *overview =
		json_pack("{s:I,s:I,s:o,s:o,s:b,s:b,s:b,s:o}", "total_messages", json_get_number(r->notes, "messages"),
			"total_dls_messages", json_get_number(r->notes, "dead_letters"), "poison_messages", poison,
			"schema_failed_messages", invalid, "resend_disabled", json_get_number(r->notes, "jobs") > 0,
			"dls_configuration_poison", first && first->stages.dead_letters.is_on,
			"dls_configuration_schemaverse", sdk_keeps_violations(r), "schema", overview_schema(r));
	(void)json_object_update(overview, json_object_get(r->notes, "lists"));
	sdk_json_append(&r->answer, overview);
}

static void overview_add_previews(struct sdk_request *r)
{
	sdk_each(r, 1, (unsigned)json_array_size(listed_letters(r)), preview_ask);
	r->next = web_overview_add_lists;
}

void web_station_overview(struct sdk_request *r)
{
	int64_t partition = sdk_number(r, r->body, "partition_number", -1);
	if (!web_station_open(r, "DLS.LIST")) return;
	json_field_set(r->notes, "letters", json_array());
	if (partition == -1)
		sdk_each(r, 1, r->partitions, overview_ask);
	else if (partition >= 1 && partition <= r->partitions)
		sdk_each(r, (unsigned)partition, (unsigned)partition, overview_ask);
	else
		sdk_fail(r, "partition_number must be -1, or from 1 to %u", r->partitions);
	r->next = overview_add_previews;
}

/* ---- resend, drop, purge ---- */

/* Checks all ids before anything changes. An ack or the retention may have removed a dead letter since it was listed. */
static void letters_change_listed(struct sdk_request *r, enum station_request request, const char *key)
{
	json_t *ids = js_json_get(r->body, key), *refs = json_array();
	if (!json_is_array(ids)) sdk_fail(r, "%s must be a list of ids", key);
	for (size_t i = 0; i < json_array_size(ids); i++) {
		json_int_t id = json_integer_value(json_array_get(ids, i));
		if (id_is_valid(r, id))
			(void)json_array_append_new(refs, json_sprintf("%lld:%lld", id % ID_FACTOR, id / ID_FACTOR));
	}
	sdk_operation(r, request, json_pack("{s:o,s:b}", "ids", refs, "ignore_missing", true), NULL);
}

void web_dead_letters_resend(struct sdk_request *r)
{
	json_t *ids = js_json_get(r->body, "poison_message_ids");
	if (!web_station_open(r, "DLS.RESEND")) return;
	if (json_is_array(ids) && json_array_size(ids) == 0)
		sdk_operation(r, REQUEST_DLS_RESEND, json_pack("{s:b}", "all", true), NULL);
	else
		letters_change_listed(r, REQUEST_DLS_RESEND, "poison_message_ids");
}

void web_dead_letters_drop(struct sdk_request *r)
{
	if (web_station_open(r, "DLS.DROP")) letters_change_listed(r, REQUEST_DLS_DROP, "dls_message_ids");
}

static bool purge_includes(const struct sdk_request *r, unsigned partition)
{
	const json_t *list = js_json_get(r->body, "partitions_list");
	for (size_t i = 0; i < json_array_size(list); i++) {
		json_int_t listed = json_integer_value(json_array_get(list, i));
		if (listed == -1 || listed == partition) return true;
	}
	return list == NULL;
}

static void purge_partition(struct sdk_request *r, unsigned partition)
{
	if (!purge_includes(r, partition)) return;
	if (sdk_flag(r, r->body, "purge_station", false))
		sdk_call(r, 0, NULL, NULL, "STREAM.PURGE.%s$%u", buf_str(&r->station), partition);
	if (sdk_flag(r, r->body, "purge_dls", false) && !sdk_has_failed(r))
		sdk_call(
			r, 0, json_pack("{s:b}", "all", true), NULL, "DLS.DROP.%s$%u", buf_str(&r->station), partition);
}

void web_station_purge(struct sdk_request *r)
{
	(void)sdk_flag(r, r->body, "purge_dls", false);
	if (web_station_open(r, sdk_flag(r, r->body, "purge_station", false) ? "STREAM.PURGE" : "DLS.DROP"))
		sdk_each(r, 1, r->partitions, purge_partition);
}
