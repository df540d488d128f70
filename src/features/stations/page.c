/* SPDX-License-Identifier: Apache-2.0 */
/* A page of a list over all partitions. A cursor is PARTITION:FROM. */
#include "thebes/station_page.h"

#include "thebes/station_requests.h"

void partition_entry_append(json_t *entries, const char *stream, json_t *entry)
{
	json_field_set(entry, "partition", json_integer(stream_partition_number(stream)));
	json_field_set(entry, "stream", json_string(stream));
	(void)json_array_append(entries, entry);
}

bool page_parse_cursor(struct station_page *page, const char *text)
{
	struct slice cursor = slice_of_str(text);
	if (cursor.n == 0) return true;
	ptrdiff_t colon = slice_find(cursor, ':');
	return colon > 0 && slice_to_u64(slice_first(cursor, (size_t)colon), &page->partition) == OK &&
	       slice_to_u64(slice_from(cursor, (size_t)colon + 1), &page->from) == OK && page->from <= INT64_MAX;
}

bool page_covers(const struct station_page *page, const char *stream)
{
	return page->next.n == 0 && stream_partition_number(stream) >= page->partition;
}

json_t *page_body_new(const struct station_page *page, const char *stream, json_t *filter)
{
	json_t *body = filter ? json_copy(filter) : json_object();
	uint64_t room = page_covers(page, stream) ? page->limit - page->count : 0;
	if (stream_partition_number(stream) == page->partition)
		json_field_set(body, "from", json_integer((json_int_t)page->from));
	json_field_set(body, "limit", json_integer((json_int_t)u64_max(room, 1)));
	return body;
}

void page_add_answer(struct station_page *page, const char *stream, json_t *answer, json_t *entries)
{
	json_t *list = json_object_get(answer, page->key);
	page->total += (uint64_t)json_get_number(answer, "total");
	if (!page_covers(page, stream) || json_get_number(answer, "total") == 0) return;
	long long next = page->count < page->limit ? json_get_number(answer, "next") : 1;
	for (size_t i = 0; i < json_array_size(list) && page->count < page->limit; i++, page->count++)
		partition_entry_append(entries, stream, json_array_get(list, i));
	if (next) buf_printf(&page->next, "%u:%lld", stream_partition_number(stream), next);
}

json_t *page_next_new(struct station_page *page)
{
	return page->next.n ? json_string(buf_str(&page->next)) : json_null();
}

void members_copy(json_t *to, json_t *from, const char *const *keys)
{
	for (; *keys; keys++)
		if (json_object_get(from, *keys)) (void)json_object_set(to, *keys, json_object_get(from, *keys));
}

void members_add_up(json_t *sum, json_t *part, const char *const *keys)
{
	for (; *keys; keys++)
		json_field_set(sum, *keys, json_integer(json_get_number(sum, *keys) + json_get_number(part, *keys)));
}
