/* SPDX-License-Identifier: Apache-2.0 */
/* The frames between a node without JetStream and one with it. What decodes is encoded again, with the same result. */
#include "frame.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct proxy_frame f;
	struct buf again = { 0 };
	if (!proxy_frame_decode(slice_of(data, size), &f)) return 0;
	proxy_frame_append(&again, &f);
	if (f.payload.n) buf_append_slice(&again, f.payload);
	ASSERT(slice_eq(buf_slice(&again), slice_of(data, size)));
	buf_deinit(&again);
	return 0;
}
