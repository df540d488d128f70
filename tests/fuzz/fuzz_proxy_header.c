/* SPDX-License-Identifier: Apache-2.0 */
/* The PROXY header. The verdict must not depend on how the network has split the input, nor on what follows the header. */
#include "thebes/base/ip_range.h"
#include "thebes/proxy_header.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_found(const struct proxy_header *h, size_t size)
{
	struct ip_range address;
	ASSERT(h->bytes > 0 && h->bytes <= size && h->bytes <= PROXY_HEADER_BYTES_MAX);
	if (!h->source.host[0]) return;
	ASSERT(ip_range_parse(slice_of_str(h->source.host), &address) && address.prefix_bits == IP_BITS);
	ASSERT(ip_range_is_v4(&address) == !strchr(h->source.host, ':'));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct proxy_header whole, part;
	const enum proxy_verdict verdict = proxy_header_parse(slice_of(data, size), &whole);
	ASSERT((verdict == PROXY_HEADER_INVALID) == (whole.problem != nullptr));
	ASSERT(verdict != PROXY_HEADER_INCOMPLETE || size < PROXY_HEADER_BYTES_MAX);
	if (verdict == PROXY_HEADER_FOUND)
		check_found(&whole, size);
	else
		ASSERT(whole.bytes == 0);

	for (size_t n = 1; n < size && n <= PROXY_HEADER_BYTES_MAX; n++) {
		uint8_t *copy = mem_dup(data, n); /* so that a read beyond the end is noticed */
		const enum proxy_verdict early = proxy_header_parse(slice_of(copy, n), &part);
		mem_free(copy);
		if (early == PROXY_HEADER_INCOMPLETE) {
			ASSERT(verdict != PROXY_HEADER_FOUND || n < whole.bytes);
			continue;
		}
		ASSERT(early == verdict && part.bytes == whole.bytes && part.source.port == whole.source.port);
		ASSERT(strcmp(part.source.host, whole.source.host) == 0);
		break;
	}
	return 0;
}
