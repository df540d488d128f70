/* SPDX-License-Identifier: Apache-2.0 */
/* An account may have too many streams to hold their information at once. So lists read them in batches, and a cursor
 * names the station at which the next page begins.
 *
 * A cursor is "POSITION KEY CONSUMER". KEY is that of part_key, and CONSUMER the last one that was listed of that
 * station, if any. POSITION only tells where to look for the key, so streams may come and go between two pages. */
#include "station_operation.h"

#include <stdlib.h>

#include "thebes/internal_streams.h"

enum { BATCH_STREAMS_MAX = 256 };

/* ---- the cursor ---- */

static bool list_parse_cursor(struct operation_list *list, const char *text)
{
	const char *key = strchr(text, ' '), *consumer = key ? strchr(key + 1, ' ') : NULL;
	if (!consumer || slice_to_u64(slice_of(text, (size_t)(key - text)), &list->position) != OK) return false;
	buf_append(&list->key, key + 1, (size_t)(consumer - key - 1));
	buf_append_str(&list->after, consumer + 1);
	return list->position <= INT32_MAX;
}

void list_check_request(struct station_operation *op)
{
	const char *cursor = json_get_text(op->request, "cursor");
	if (*cursor && !list_parse_cursor(&op->list, cursor))
		operation_fail(op, JS_STATION_REQUEST, PAGE_CURSOR_PROBLEM);
	op->page.limit = json_get_count(op->request, "limit");
}

/* The partitions of a station share the key "orders$". That of a plain stream is its name. */
static struct slice part_key(const struct operation_part *p)
{
	if (!stream_partition_number(p->stream)) return slice_of_str(p->stream);
	return slice_of(p->stream, (size_t)(strrchr(p->stream, '$') + 1 - p->stream));
}

static void list_print_cursor(struct buf *to, const struct operation_part *first, const char *consumer)
{
	buf_clear(to);
	buf_printf(to, "%llu %.*s %s", (unsigned long long)first->position, SLICE_FMT(part_key(first)), consumer);
}

void list_end_page(struct station_operation *op, unsigned part, const char *consumer)
{
	list_print_cursor(&op->page.next, &op->parts[part], consumer);
}

bool list_begins_inside(const struct station_operation *op, unsigned part)
{
	return op->list.after.n && slice_eq(part_key(&op->parts[part]), buf_slice(&op->list.key));
}

unsigned parts_station_end(const struct station_operation *op, unsigned first)
{
	const struct slice key = part_key(&op->parts[first]);
	unsigned end = first + 1;
	while (end < op->part_count && slice_eq(part_key(&op->parts[end]), key)) end++;
	return end;
}

/* ---- a batch of streams ---- */

static bool info_is_of_internal(const json_t *info)
{
	return stream_is_internal(json_get_slice(info, "config.name"), json_get_slice(info, "config.description"));
}

/* Returns false if the batch is full. */
static bool batch_count(struct station_operation *op, const char *stream)
{
	buf_clear(&op->list.last);
	buf_append_str(&op->list.last, stream);
	op->list.position = op->scan_position + 1;
	return ++op->list.batch_count < BATCH_STREAMS_MAX;
}

/* Without a leader, the information lacks the messages and consumers. */
static bool batch_take_stream(struct station_operation *op, unsigned item, json_t *info)
{
	const char *stream = json_get_text(info, "config.name");
	(void)item;
	if (!info_is_of_internal(info)) {
		struct operation_part *p = operation_add_part(op, stream, info);
		p->position = op->scan_position;
		p->is_unavailable = json_get_field(info, "cluster") && !json_get_field(info, "cluster.leader");
	}
	return batch_count(op, stream);
}

static bool batch_take_name(struct station_operation *op, unsigned item, json_t *name)
{
	(void)item;
	(void)json_array_append(op->items, name);
	return batch_count(op, json_is_string(name) ? json_string_value(name) : "");
}

static void batch_note_end(struct station_operation *op, json_t *answer)
{
	op->list.has_more = op->list.batch_count > 0 && op->list.position < json_get_count(answer, "total");
	(void)json_object_set(op->result, "doubt", json_object_get(answer, "doubt"));
}

static void batch_scan(
	struct station_operation *op, operation_take_fn *take, operation_answer_fn *done, const char *verb)
{
	const bool has_only_queues = op->kind == REQUEST_QUEUE_LIST && !op->is_on_nats_server;
	const struct list_scan scan = { .key = "streams",
		.flag = has_only_queues ? "thebes_queues" : NULL, /* STREAM.NAMES ignores it */
		.take = take,
		.done = done,
		.offset = op->list.position,
		.from = op->list.last.n ? SLICE_NULL : buf_slice(&op->list.key),
		.takes_one_page = true,
		.is_large = true };
	operation_scan(op, 0, &scan, "STREAM.%s", verb);
}

/* op->model has the refusal of STREAM.LIST, which stays the error if the names are denied too. */
static void batch_names_listed(struct station_operation *op, unsigned item, json_t *answer)
{
	(void)item;
	if (!operation_check(op, reply_is_error(answer, JS_STATION_DENIED) ? op->model : answer, "list")) return;
	batch_note_end(op, answer);
	json_field_set(op->result, "restricted", json_true());
}

static void batch_streams_listed(struct station_operation *op, unsigned item, json_t *answer)
{
	(void)item;
	if (reply_is_error(answer, JS_STATION_DENIED)) {
		op->model = json_incref(answer);
		batch_scan(op, batch_take_name, batch_names_listed, "NAMES");
	} else if (operation_check(op, answer, "list")) {
		batch_note_end(op, answer);
	}
}

void batch_list_streams(struct station_operation *op)
{
	op->list.batch_count = 0;
	(void)json_array_clear(op->items);
	if (op->model)
		batch_scan(op, batch_take_name, batch_names_listed, "NAMES");
	else
		batch_scan(op, batch_take_stream, batch_streams_listed, "LIST");
}

static void permitted_stream_read(struct station_operation *op, unsigned item, json_t *answer)
{
	if (reply_is_error(answer, JS_STATION_DENIED) || reply_is_error(answer, JS_STREAM_NOT_FOUND)) return;
	const char *stream = json_string_value(json_array_get(op->items, item));
	const bool is_left_out = json_get_flag(op->request, "partial") && reply_is_error(answer, JS_UNAVAILABLE);
	if (!is_left_out && (!operation_check(op, answer, "list") || info_is_of_internal(answer))) return;

	struct operation_part *p = operation_add_part(op, stream, NULL);
	p->info = is_left_out ? leaderless_info_new(stream) : json_incref(answer);
	p->position = op->list.position - json_array_size(op->items) + item;
	if (is_left_out) operation_leave_out(op, op->part_count - 1);
}

static void permitted_stream_find(struct station_operation *op, unsigned item)
{
	const char *name = json_string_value(json_array_get(op->items, item));
	if (name) operation_call(op, item, NULL, permitted_stream_read, "STREAM.INFO.%s", name);
}

void batch_find_permitted(struct station_operation *op)
{
	operation_each(op, 0, json_array_size(op->items), permitted_stream_find);
}

void parts_name_leaderless(struct station_operation *op)
{
	if (json_get_flag(op->result, "restricted")) return; /* operation_leave_out has named them */
	for (const struct operation_part *p = op->parts; p && p < op->parts + op->part_count; p++) {
		if (!p->is_unavailable) continue;
		if (!json_get_field(op->result, "unavailable")) json_field_set(op->result, "unavailable", json_array());
		(void)json_array_append_new(json_object_get(op->result, "unavailable"), json_string(p->stream));
	}
}

/* ---- a batch of whole stations ---- */

static int part_compare(const void *left, const void *right)
{
	const struct operation_part *a = left, *b = right;
	const int order = slice_cmp(part_key(a), part_key(b));
	return order ? order : strcmp(a->stream, b->stream);
}

static bool station_is_complete(const struct station_operation *op, unsigned first)
{
	const struct slice key = part_key(&op->parts[first]);
	const bool is_partitioned = stream_partition_number(op->parts[first].stream) > 0;
	return !op->list.has_more || !is_partitioned || !slice_has_prefix(buf_slice(&op->list.last), key);
}

void batch_complete_stations(struct station_operation *op)
{
	struct operation_list *list = &op->list;
	unsigned end = list->first;
	if (op->part_count > end) qsort(op->parts + end, op->part_count - end, sizeof *op->parts, part_compare);
	while (end < op->part_count && slice_cmp(part_key(&op->parts[end]), buf_slice(&list->key)) < 0) end++;
	operation_remove_parts(op, list->first, end);

	/* The last station waits for the next batch, even if it is complete: a cursor needs a key. */
	for (end = list->first; end < op->part_count && station_is_complete(op, end);) {
		const unsigned next = parts_station_end(op, end);
		if (next == op->part_count && list->has_more) break;
		end = next;
	}
	list->end = end;
	if (end == list->first && list->has_more) operation_repeat_from(op, batch_list_streams);
}

void batch_end_page(struct station_operation *op)
{
	if (op->list.end < op->part_count) list_end_page(op, op->list.end, "");
	operation_remove_parts(op, op->list.end, op->part_count);
}

/* ---- several pages ---- */

const char *station_list_key(enum station_request request)
{
	return request == REQUEST_GROUP_LIST ? "groups" : request == REQUEST_QUEUE_LIST ? "queues" : NULL;
}

void station_list_carry(json_t *page, json_t *earlier)
{
	json_t *own = json_object_get(page, "unavailable"), *all = json_object_get(earlier, "unavailable");
	json_t *known = json_object();
	for (size_t i = 0; own && i < json_array_size(all); i++)
		(void)json_object_set_new(known, json_string_value(json_array_get(all, i)), json_true());
	for (size_t i = 0; all && i < json_array_size(own); i++)
		if (!json_object_get(known, json_string_value(json_array_get(own, i))))
			(void)json_array_append(all, json_array_get(own, i));
	json_decref(known);

	members_copy(page, earlier, (const char *const[]) { "partial", "unavailable", "doubt", NULL });
}
