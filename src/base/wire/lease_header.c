/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/lease_header.h"

#include "thebes/own_headers.h"
#include "thebes/wire.h"

#define VERSION_LINE "NATS/1.0\r\n"

static uint64_t ms_rounded_up(uint64_t ns) { return ns / NS_PER_MS + (ns % NS_PER_MS != 0); }

void lease_header_print(struct buf *to, struct lease_terms terms)
{
	ASSERT(to->n == 0 && terms.ack_wait_ns > 0 && terms.timeout_ns > 0);
	buf_printf(to, LEASE_HEADER_START "%llu %llu\r\n\r\n", (unsigned long long)ms_rounded_up(terms.ack_wait_ns),
		(unsigned long long)ms_rounded_up(terms.timeout_ns));
}

/* Takes a positive number of milliseconds, and the byte that ends it. */
static bool take_millis(struct slice *text, uint8_t end, uint64_t *ns)
{
	const ptrdiff_t n = slice_find(*text, end);
	uint64_t ms;
	if (n < 0 || slice_to_u64(slice_first(*text, (size_t)n), &ms) != OK || ms == 0) return false;

	*ns = MILLIS(u64_min(ms, INT64_MAX / NS_PER_MS));
	*text = slice_from(*text, (size_t)n + 1);
	return true;
}

size_t lease_header_parse(struct slice block, struct lease_terms *out)
{
	if (!header_has_lease(block)) return 0;
	struct slice rest = slice_from(block, strlen(LEASE_HEADER_START));
	const bool is_valid = take_millis(&rest, ' ', &out->ack_wait_ns) && take_millis(&rest, '\r', &out->timeout_ns);
	return is_valid ? block.n - rest.n : 0;
}

/* Returns what follows the first line, without the lines at its start that a publisher has forged. */
static struct slice lines_after_lease(struct slice stored)
{
	struct slice rest = stored;
	do {
		const ptrdiff_t end = slice_find(rest, '\n');
		rest = end < 0 ? SLICE_NULL : slice_from(rest, (size_t)end + 1);
	} while (slice_has_prefix(rest, SLICE(LEASE_HEADER ": ")));
	return rest;
}

struct slice header_with_lease(struct slice stored, struct slice lease, struct buf *out)
{
	ASSERT(out->n == 0);
	if (lease.n == 0 && !header_has_lease(stored)) return stored;
	const struct slice rest = lines_after_lease(stored);
	if (rest.n <= WIRE_CRLF.n) return lease;

	const struct slice start = lease.n ? slice_first(lease, lease.n - WIRE_CRLF.n) : SLICE(VERSION_LINE);
	uint8_t *to = buf_reserve(out, start.n + rest.n);
	memcpy(to, start.p, start.n);
	memcpy(to + start.n, rest.p, rest.n);
	out->n = start.n + rest.n;
	return buf_slice(out);
}

bool header_asks_for_lease_check(struct slice block)
{
	return block.n && slice_eq(header_get_in_any_case(block, SLICE(LEASE_HEADER)), SLICE(LEASE_CHECK));
}

/* Of a value that is too long, the leader gets just enough to see that. */
void progress_header_relay(struct buf *to, struct slice block)
{
	const struct slice value = header_get_in_any_case(block, SLICE(PROGRESS_HEADER));
	if (value.n)
		(void)header_append(to, SLICE(PROGRESS_HEADER), slice_first(value, 2 * (size_t)PROGRESS_BYTES_MAX));
}
