/* SPDX-License-Identifier: Apache-2.0 */
/* The replies of Redis. A value without its last byte must be incomplete. */
#include "redis/redis_position.h"
#include "redis/resp.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct resp_value value;
	for (struct slice left = slice_of(data, size), before = left; resp_take(&left, &value) == OK; before = left) {
		size_t bytes = before.n - left.n;
		struct slice cut = slice_first(before, bytes - 1);
		ASSERT(value.text.n < bytes && value.count <= RESP_ELEMENTS_MAX);
		ASSERT(resp_take(&cut, &value) == ERR_AGAIN && (value.count == 0 || value.count == bytes));
	}
	struct redis_stream_info info;
	struct redis_position position = { .id = { 5, 0 }, .count = 5, .has_count = true };
	struct redis_gap gap = { 0 };
	if (redis_stream_info_parse(slice_of(data, size), &info)) {
		redis_position_check(&position, &info, &gap);
		ASSERT(redis_position_lag(&position, &info) >= -1);
	}
	if (redis_position_parse(slice_of(data, size), &position)) redis_position_print(&gap.text, &position);
	buf_deinit(&gap.text);
	return 0;
}
