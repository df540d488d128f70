/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the results of a runner. The user's code can write to the runner's socket, so they are untrusted. */
#include "frames.h"

#include "thebes/base/byte_reader.h"
#include "thebes/wire.h"

void frame_append_text(struct buf *to, struct slice text)
{
	ASSERT(text.n < FRAME_MARK);
	buf_append_le32(to, (uint32_t)text.n);
	buf_append_slice(to, text);
}

static struct slice text_take(struct byte_reader *r) { return byte_reader_take(r, byte_reader_le32(r)); }

static struct flow_msg output_take(struct byte_reader *r, struct slice input_header)
{
	const uint32_t count = byte_reader_le32(r);
	const struct slice header = count == FRAME_MARK ? input_header : byte_reader_take(r, count);
	if (count != FRAME_MARK && header.n) r->has_failed |= !header_is_valid(header) || header_has_status(header);
	return (struct flow_msg) { .header = header, .payload = text_take(r) };
}

bool function_result_take(struct slice *left, struct slice input_header, size_t bytes_max, struct function_result *out)
{
	struct byte_reader r = { .rest = *left };
	const uint32_t count = byte_reader_le32(&r);
	out->has_failed = count == FRAME_MARK;
	out->reason = out->has_failed ? text_take(&r) : SLICE_NULL;
	if (!out->has_failed && count > FLOW_OUTPUTS_MAX) return false;

	size_t bytes = 0;
	out->count = out->has_failed ? 0 : count;
	for (size_t i = 0; i < out->count; i++) {
		out->outputs[i] = output_take(&r, input_header);
		bytes += out->outputs[i].header.n + out->outputs[i].payload.n;
	}
	*left = r.rest;
	return !r.has_failed && bytes <= bytes_max;
}
