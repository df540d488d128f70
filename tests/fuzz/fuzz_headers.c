/* SPDX-License-Identifier: Apache-2.0 */
/* Arbitrary header blocks. For any input, the iteration ends, values are inside the block, stripping removes exactly the server's own headers,
 * and a valid block stays valid. */
#include "thebes/base.h"
#include "thebes/lease_header.h"
#include "thebes/own_headers.h"
#include "thebes/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_strip(struct slice block, enum header_edge edge)
{
	uint8_t *to = mem_alloc(block.n + 1);
	struct slice left = slice_of(to, header_strip(to, block, edge));
	ASSERT(left.n <= block.n);
	ASSERT(!header_has_owned(left, edge));
	if (!header_has_owned(block, edge) && left.n > 0) ASSERT(slice_eq(left, block));
	if (header_is_valid(block) && left.n > 0) ASSERT(header_is_valid(left));
	mem_free(to);
}

static void check_walk(struct slice block)
{
	struct slice key, value;
	struct buf again = { 0 };
	bool is_valid = header_is_valid(block);
	for (size_t at = 0; header_next(block, &at, &key, &value);) {
		ASSERT(at <= block.n && key.n > 0);
		ASSERT(key.p >= block.p && key.p + key.n <= block.p + block.n);
		ASSERT(value.p >= block.p && value.p + value.n <= block.p + block.n);
		ASSERT(header_get(block, key).p != NULL);
		bool appended = header_append(&again, key, value);
		if (is_valid) ASSERT(appended);
	}
	if (again.n) ASSERT(header_is_valid(buf_slice(&again)));
	buf_deinit(&again);
}

static void check_lease(struct slice block)
{
	const struct lease_terms given = { SECONDS(30), SECONDS(1800) };
	struct buf lease = { 0 }, with = { 0 }, without = { 0 }, forged = { 0 };
	struct lease_terms terms;
	lease_header_print(&lease, given);
	ASSERT(lease_header_parse(header_with_lease(block, buf_slice(&lease), &with), &terms) > 0);
	ASSERT(terms.ack_wait_ns == given.ack_wait_ns && terms.timeout_ns == given.timeout_ns);

	buf_append_str(&forged, LEASE_HEADER_START);
	buf_append_slice(&forged, block);
	const size_t bytes = lease_header_parse(buf_slice(&forged), &terms);
	ASSERT(bytes == 0 || (bytes <= forged.n && terms.ack_wait_ns > 0 && terms.timeout_ns > 0));
	ASSERT(!header_has_lease(header_with_lease(buf_slice(&forged), SLICE_NULL, &without)));

	buf_deinit(&lease);
	buf_deinit(&with);
	buf_deinit(&without);
	buf_deinit(&forged);
}

static void check_normalize(struct slice block)
{
	struct buf out = { 0 };
	struct slice key, value;
	const struct slice normal = header_normalize(block, &out);
	ASSERT(normal.n <= block.n && (header_is_valid(normal) || !header_is_valid(block)));
	for (size_t at = 0; header_next(normal, &at, &key, &value);)
		ASSERT(slice_eq(key, header_name_normal(key)) && !slice_eq_nocase(key, SLICE(DELAYED_HEADER)));
	buf_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t *copy = mem_dup(data, size);
	struct slice block = slice_of(copy, size), text;
	ASSERT(header_status(block, &text) <= 999);
	check_walk(block);
	check_normalize(block);
	check_lease(block);
	check_strip(block, HEADER_EDGE_PUBLISH);
	check_strip(block, HEADER_EDGE_STORE);
	mem_free(copy);
	return 0;
}
