/* SPDX-License-Identifier: Apache-2.0 */
/* Arbitrary bytes as the lineage of a message, and as the value of a traceparent and of a cause. */
#include "thebes/base/text.h"
#include "thebes/lineage.h"
#include "thebes/lineage_cause.h"
#include "thebes/tracing.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_lineage(struct slice in)
{
	struct lineage_bytes again;
	const struct lineage l = lineage_decode(in);
	if (l.kind > LINEAGE_CLIENT) ASSERT(slice_eq(in, lineage_encode_message(&again, l.kind, l.stream_id, l.seq)));
	if (l.kind != LINEAGE_CLIENT) return;
	ASSERT(l.address.p + l.address.n == in.p + in.n);
	const struct lineage cut = lineage_decode(lineage_encode_client(&again, l.user, l.client, l.address));
	ASSERT(slice_eq(cut.user, slice_first(l.user, LINEAGE_USER_BYTES_MAX)));
	ASSERT(slice_eq(cut.client, slice_first(l.client, LINEAGE_CLIENT_BYTES_MAX)));
	ASSERT(slice_eq(cut.address, slice_first(l.address, LINEAGE_ADDRESS_BYTES_MAX)));
}

static void check_traceparent(struct slice value)
{
	struct buf header = { 0 }, id = { 0 };
	struct trace_context context;
	buf_append_str(&header, "NATS/1.0\r\ntraceparent: ");
	buf_append_slice(&header, value);
	if (trace_context_parse(buf_slice(&header), &context)) {
		hex_encode(&id, slice_of(context.trace_id, sizeof context.trace_id));
		ASSERT(memmem(value.p, value.n, id.p, id.n) != NULL);
		ASSERT(context.span_id != 0 && trace_context_child(&context, value, 0).span_id != 0);
	}
	buf_deinit(&header);
	buf_deinit(&id);
}

static void check_cause(struct slice value)
{
	struct buf header = { 0 };
	struct cause cause;
	buf_append_str(&header, "NATS/1.0\r\n" CAUSE_HEADER ": ");
	buf_append_slice(&header, value);
	buf_append_str(&header, "\r\n\r\n");
	if (cause_parse(buf_slice(&header), &cause))
		ASSERT(cause.seq > 0 && cause.name.n > 0 && cause.name.p[cause.name.n] == ':' &&
			utf8_is_valid(cause.name));
	buf_deinit(&header);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	check_lineage(slice_of(data, size));
	check_traceparent(slice_of(data, size));
	check_cause(slice_of(data, size));
	return 0;
}
