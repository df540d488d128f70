/* SPDX-License-Identifier: Apache-2.0 */
/* Bytes of a malicious node: the frames and their bodies. What decodes is encoded and decoded again, with the same result. */
#include "protocol.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Decodes the body in memory of exactly its size. */
static void check_message(struct slice body)
{
	struct route_message m, again;
	struct buf queues = { 0 }, queues_again = { 0 }, b = { 0 };
	if (route_message_decode(body, &m, &queues)) {
		route_message_append(&b, &m);
		if (m.header.n) buf_append_slice(&b, m.header);
		if (m.payload.n) buf_append_slice(&b, m.payload);
		ASSERT(slice_eq(buf_slice(&b), body));
		ASSERT(route_message_decode(buf_slice(&b), &again, &queues_again) &&
			again.queue_count == m.queue_count);
	}
	buf_deinit(&b);
	buf_deinit(&queues);
	buf_deinit(&queues_again);
}

static void check_others(struct slice body)
{
	struct route_hello h;
	struct route_interest i;
	struct route_refuse r;
	struct route_node n;
	struct buf b = { 0 };
	bool is_compatible;
	(void)route_affiliation_decode(body, &(struct affiliation) { 0 });
	(void)(route_hello_decode(body, &h, &is_compatible) && route_refuse_decode(body, &r));
	if (route_interest_decode(body, &i)) {
		route_interest_append(&b, &i);
		ASSERT(slice_eq(buf_slice(&b), body));
	}
	buf_clear(&b);
	if (route_node_decode(body, &n)) {
		route_node_append(&b, &n);
		ASSERT(slice_eq(buf_slice(&b), body));
	}
	buf_deinit(&b);
}

static void check_bridge(struct slice body)
{
	struct route_bridge bridge;
	struct slice node_ids[LINKS_MAX];
	struct buf b = { 0 };
	uint8_t bytes[BRIDGE_HEAD_BYTES_MAX];
	size_t count;
	if (route_bridge_decode(body, &bridge)) {
		struct slice head = route_bridge_encode(bytes, &bridge);
		ASSERT(slice_has_prefix(body, head) && head.n + bridge.body.n == body.n);
	}
	if (route_links_decode(body, node_ids, &count)) {
		for (size_t i = 0; i < count; i++) route_link_append(&b, node_ids[i]);
		ASSERT(slice_eq(buf_slice(&b), body));
	}
	struct route_credit credit;
	if (route_credit_decode(body, &credit)) {
		buf_clear(&b);
		route_credit_append(&b, &credit);
		ASSERT(slice_eq(buf_slice(&b), body));
	}
	buf_deinit(&b);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice body = slice_of(data, size);
	struct route_frame f;
	(void)route_frame_parse(body, FRAME_BODY_BYTES_MAX, &f);
	uint8_t *frame = mem_alloc(FRAME_HEADER_BYTES + size);
	route_frame_header(frame, ROUTE_MESSAGE, &body, 1);
	if (size) memcpy(frame + FRAME_HEADER_BYTES, data, size);
	ASSERT(route_frame_parse(slice_of(frame, FRAME_HEADER_BYTES + size), size, &f) == FRAME_COMPLETE);
	check_message(f.body);
	check_others(f.body);
	check_bridge(f.body);
	mem_free(frame);
	return 0;
}
