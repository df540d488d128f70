/* SPDX-License-Identifier: Apache-2.0 */
/* Events from the timeline's file and from other nodes: each line of the input becomes a block with a valid checksum. */
#include "thebes/history_file.h"
#include "thebes/timeline.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct timeline *t = timeline_new(1);
	struct buf file = { 0 };
	struct slice rest = slice_of(data, size);
	for (ptrdiff_t end; (end = slice_find(rest, '\n')) >= 0; rest = slice_from(rest, (size_t)end + 1))
		history_block_append(&file, slice_first(rest, (size_t)end));
	buf_append_slice(&file, rest);
	timeline_decode(t, buf_slice(&file));
	json_t *query = json_pack("{s:I,s:i}", "until", (json_int_t)INT64_MAX, "topics", 0xffff);
	json_t *page = timeline_page(t, query), *merged = timeline_merge(json_get_field(page, "events"));
	for (size_t i = 1; i < json_array_size(merged); i++)
		ASSERT(json_get_number(json_array_get(merged, i), "ns") <=
			json_get_number(json_array_get(merged, i - 1), "ns"));
	json_decref(timeline_fold(merged));
	json_decref(merged);
	json_decref(page);
	json_decref(query);
	buf_deinit(&file);
	timeline_free(t);
	return 0;
}
