/* SPDX-License-Identifier: Apache-2.0 */
/* The lists of a station's overview: producers, groups with their consumers, and the newest messages. They are collected in the
 * note "lists", under the keys of the answer. */
#include "memphis_internal.h"

enum {
	MESSAGES_MAX = 1000,
	MESSAGE_BYTES_READ_MAX = 32 * 1024 * 1024, /* by the average size: messages are read whole */
	CLIENTS_LEFT_MAX = 100,
	CLIENT_PAGES_MAX = 8,
};

static json_t *overview_list(const struct sdk_request *r, const char *key)
{
	return json_object_get(json_object_get(r->notes, "lists"), key);
}

/* ---- messages ---- */

void web_overview_note_partition(struct sdk_request *r, unsigned partition, json_t *info)
{
	if (!json_object_get(r->notes, "states")) json_field_set(r->notes, "states", json_array());
	(void)json_array_append_new(json_object_get(r->notes, "states"),
		json_pack("{s:i,s:O?}", "partition", (int)partition, "state", json_object_get(info, "state")));
}

static json_t *message_connection_id(json_t *stored)
{
	struct buf header = { 0 };
	(void)base64_decode(&header, slice_of_str(json_get_text(stored, "hdrs")));
	json_t *id = sdk_json_text(header_get(buf_slice(&header), SLICE("$memphis_connectionId")));
	buf_deinit(&header);
	return id;
}

static void message_found(struct sdk_request *r, unsigned item, json_t *answer)
{
	json_t *entry = json_array_get(json_object_get(r->notes, "wanted"), item - 1), *converted = json_object();
	if (!sdk_answer_is(answer, JS_NO_MESSAGE) && sdk_answer_check(r, answer)) {
		web_message_convert(converted, json_object_get(answer, "message"), WEB_PREVIEW_BYTES);
		(void)json_object_update_new(
			entry, json_pack("{s:O,s:o,s:O,s:O,s:O,s:O}", "produced_by",
				       json_get_field(converted, "producer.name"), "connection_id",
				       message_connection_id(json_object_get(answer, "message")), "data",
				       json_get_field(converted, "message.data"), "created_at",
				       json_get_field(converted, "message.time_sent"), "size",
				       json_get_field(converted, "message.size"), "headers",
				       json_get_field(converted, "message.headers")));
	}
	json_decref(converted);
}

static void message_ask(struct sdk_request *r, unsigned item)
{
	json_t *entry = json_array_get(json_object_get(r->notes, "wanted"), item - 1);
	sdk_call(r, item, json_pack("{s:I}", "seq", (json_int_t)json_get_number(entry, "message_seq")), message_found,
		"STREAM.MSG.GET.%s$%lld", buf_str(&r->station), json_get_number(entry, "partition"));
}

/* Takes the newest sequence of each partition in turn. Returns them, and sets the average size. */
static json_t *messages_choose(struct sdk_request *r)
{
	json_t *states = json_object_get(r->notes, "states"), *wanted = json_array();
	long long count = 0, bytes = 0;
	for (size_t i = 0; i < json_array_size(states); i++) {
		count += json_get_number(json_array_get(states, i), "state.messages");
		bytes += json_get_number(json_array_get(states, i), "state.bytes");
	}
	long long average = count ? bytes / count : 0;
	json_field_set(json_object_get(r->notes, "lists"), "average_message_size", json_integer(average));
	size_t most = size_min(MESSAGES_MAX, MESSAGE_BYTES_READ_MAX / ((size_t)average + 1) + 1), before;
	long long back = 0;
	do {
		before = json_array_size(wanted);
		for (size_t i = 0; i < json_array_size(states) && json_array_size(wanted) < most; i++) {
			json_t *s = json_array_get(states, i);
			json_int_t seq =
				(json_int_t)state_json_seq_before_last(json_object_get(s, "state"), (uint64_t)back);
			if (json_get_number(s, "state.messages") && seq >= json_get_number(s, "state.first_seq"))
				(void)json_array_append_new(
					wanted, json_pack("{s:I,s:O}", "message_seq", seq, "partition",
							json_get_field(s, "partition")));
		}
		back++;
	} while (json_array_size(wanted) > before);
	return wanted;
}

static void messages_collect(struct sdk_request *r)
{
	json_t *wanted = json_object_get(r->notes, "wanted");
	for (size_t i = 0; i < json_array_size(wanted); i++)
		if (json_object_get(json_array_get(wanted, i), "data"))
			(void)json_array_append(overview_list(r, "messages"), json_array_get(wanted, i));
	r->next = web_overview_answer;
}

static void messages_ask(struct sdk_request *r)
{
	json_t *wanted = messages_choose(r);
	json_field_set(r->notes, "wanted", wanted);
	if (sdk_may(r, "$JS.API.STREAM.MSG.GET.%s$1", buf_str(&r->station)))
		sdk_each(r, 1, (unsigned)json_array_size(wanted), message_ask);
	r->next = messages_collect;
}

/* ---- producers and consumers ---- */

/* Returns what Memphis shows of a row of THEBES.CLIENTS.LIST, and our fields about its connection. */
static json_t *client_convert(json_t *row)
{
	bool is_active = json_get_flag(row, "connected");
	struct slice client = slice_of_str(json_get_text(row, "client"));
	ptrdiff_t blank = slice_find(client, ' ');
	return json_pack("{s:I,s:s,s:s,s:b,s:s,s:o,s:b,s:s,s:s,s:s}", "id", (json_int_t)json_get_number(row, "id"),
		"name", json_get_text(row, "name"), "station_name", json_get_text(row, "station"), "is_active",
		is_active, "updated_at", json_get_text(row, is_active ? "since" : "left"), "sdk_language",
		sdk_json_text(blank < 0 ? client : slice_first(client, (size_t)blank)), "update_available", false,
		"created_by_username", json_get_text(row, "user"), "client_address", json_get_text(row, "address"),
		"node", json_get_text(row, "node"));
}

/* Returns the name of the list for a row: connected_X, disconnected_X or deleted_X. */
static const char *client_list_name(struct buf *to, json_t *row, const char *kind)
{
	bool is_deleted = json_field_is(row, "reason", "Destroyed");
	buf_clear(to);
	buf_printf(to, "%s_%s",
		json_get_flag(row, "connected") ? "connected"
		: is_deleted                    ? "deleted"
						: "disconnected",
		kind);
	return buf_str(to);
}

/* A name is listed once, with the number of its connections; as connected if one of them is. */
static void producers_convert(struct sdk_request *r, json_t *rows)
{
	json_t *by_name = json_object();
	struct buf list = { 0 };
	for (size_t i = 0; i < 2 * json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i % json_array_size(rows));
		bool is_active = json_get_flag(row, "connected");
		if (!json_field_is(row, "role", "producer") || is_active != (i < json_array_size(rows))) continue;
		json_t *producer = json_object_get(by_name, json_get_text(row, "name"));
		if (!producer) {
			producer = client_convert(row);
			json_field_set(producer, "connected_producers_count", json_integer(0));
			json_field_set(producer, "disconnected_producers_count", json_integer(0));
			json_field_set(by_name, json_get_text(row, "name"), producer);
			(void)json_array_append(overview_list(r, client_list_name(&list, row, "producers")), producer);
		}
		const char *key = is_active ? "connected_producers_count" : "disconnected_producers_count";
		json_field_set(producer, key, json_integer(json_get_number(producer, key) + 1));
	}
	buf_deinit(&list);
	json_decref(by_name);
}

static json_t *group_convert(json_t *report)
{
	json_t *partitions = json_array(), *rows = json_object_get(report, "partitions");
	for (size_t i = 0; i < json_array_size(rows); i++)
		(void)json_array_append(partitions, json_object_get(json_array_get(rows, i), "partition"));
	return json_pack("{s:s,s:I,s:I,s:I,s:I,s:I,s:[],s:[],s:[],s:b,s:b,s:o,s:s,s:b}", "name",
		json_get_text(report, "group"), "unprocessed_messages", (json_int_t)json_get_number(report, "lag"),
		"in_process_messages", (json_int_t)json_get_number(report, "unacknowledged"), "poison_messages",
		(json_int_t)json_get_number(report, "dead_letters"), "max_ack_time_ms",
		(json_int_t)(json_get_number(report, "ack_wait") / (long long)NS_PER_MS), "max_msg_deliveries",
		(json_int_t)json_get_number(report, "max_deliveries"), "connected_consumers", "disconnected_consumers",
		"deleted_consumers", "is_active", false, "is_deleted", false, "partitions_list", partitions,
		"sdk_language", "", "update_available", false);
}

static void group_add_consumer(json_t *group, json_t *row)
{
	struct buf list = { 0 };
	json_t *consumer = client_convert(row);
	(void)json_array_append_new(json_object_get(group, client_list_name(&list, row, "consumers")), consumer);
	if (json_get_flag(row, "connected")) json_field_set(group, "is_active", json_true());
	(void)json_object_set(group, "sdk_language", json_object_get(consumer, "sdk_language"));
	if (json_get_time_ns(consumer, "updated_at") > json_get_time_ns(group, "last_status_change_date"))
		(void)json_object_set(group, "last_status_change_date", json_object_get(consumer, "updated_at"));
	buf_deinit(&list);
}

static void groups_listed(struct sdk_request *r, unsigned item, json_t *result)
{
	json_t *reports = json_object_get(result, "groups"), *rows = json_object_get(r->notes, "clients");
	json_t *by_name = json_object(), *group;
	const char *name;
	(void)item;
	for (size_t i = 0; sdk_answer_check(r, result) && i < json_array_size(reports); i++)
		json_field_set(by_name, json_get_text(json_array_get(reports, i), "group"),
			group_convert(json_array_get(reports, i)));
	for (size_t i = 0; i < json_array_size(rows); i++) {
		group = json_object_get(by_name, json_get_text(json_array_get(rows, i), "group"));
		if (group) group_add_consumer(group, json_array_get(rows, i));
	}
	json_object_foreach(by_name, name, group)(void) json_array_append(
		overview_list(r, json_get_flag(group, "is_active") ? "connected_cgs" : "disconnected_cgs"), group);
	json_decref(by_name);
}

enum { OVERVIEW_GROUPS_MAX = 1000 };

static void groups_ask(struct sdk_request *r)
{
	producers_convert(r, json_object_get(r->notes, "clients"));
	if (sdk_may(r, "$JS.API.CONSUMER.LIST.%s$1", buf_str(&r->station)))
		sdk_operation(r, REQUEST_GROUP_LIST, json_pack("{s:i}", "limit", OVERVIEW_GROUPS_MAX), groups_listed);
	r->next = messages_ask;
}

static sdk_answer_fn clients_listed;

static void clients_ask(struct sdk_request *r, unsigned page, json_t *from /* borrowed; NULL: the first page */)
{
	sdk_call(r, page,
		json_pack("{s:s+,s:i,s:O*}", "stream", buf_str(&r->station), "$1", "left", CLIENTS_LEFT_MAX, "from",
			from),
		clients_listed, "THEBES.CLIENTS.LIST");
}

static void clients_listed(struct sdk_request *r, unsigned page, json_t *answer)
{
	if (!sdk_answer_check(r, answer)) return;
	(void)json_array_extend(json_object_get(r->notes, "clients"), json_object_get(answer, "clients"));
	if (page < CLIENT_PAGES_MAX && json_get_field(answer, "next"))
		clients_ask(r, page + 1, json_get_field(answer, "next"));
}

void web_overview_add_lists(struct sdk_request *r)
{
	json_field_set(r->notes, "lists",
		json_pack("{s:[],s:[],s:[],s:[],s:[],s:[],s:[]}", "connected_producers", "disconnected_producers",
			"deleted_producers", "connected_cgs", "disconnected_cgs", "deleted_cgs", "messages"));
	json_field_set(r->notes, "clients", json_array());
	if (sdk_may(r, "$JS.API.THEBES.CLIENTS.LIST")) clients_ask(r, 1, NULL);
	r->next = groups_ask;
}
