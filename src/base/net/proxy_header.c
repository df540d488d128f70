/* SPDX-License-Identifier: Apache-2.0 */
/* Parses both versions of the PROXY header (HAProxy's proxy-protocol.txt, §2.1 and §2.2). Only the source is used; the
 * destination is checked, and the extensions of version 2 are skipped.
 *
 *   version 1   "PROXY TCP4 source destination source-port destination-port\r\n", also with TCP6; or "PROXY UNKNOWN…"
 *   version 2   signature | u8 version and command | u8 family and transport | be16 bytes that follow |
 *               source | destination | be16 source port | be16 destination port | extensions */
#include "thebes/proxy_header.h"

#include <arpa/inet.h>

#include "thebes/base/ip_range.h"

#define PROXY_V1_SIGNATURE SLICE("PROXY ")
#define PROXY_V2_SIGNATURE SLICE("\r\n\r\n\0\r\nQUIT\n")

constexpr size_t PROXY_V1_BYTES_MAX = 107;
constexpr size_t PROXY_V2_FIXED_BYTES = 16;
enum : uint8_t { PROXY_V2_LOCAL = 0x20, PROXY_V2_PROXY = 0x21 };
enum : uint8_t { PROXY_V2_UNSPECIFIED = 0x00, PROXY_V2_ANY_STREAM = 0x01, PROXY_V2_TCP4 = 0x11, PROXY_V2_TCP6 = 0x21 };

static enum proxy_verdict proxy_header_refuse(struct proxy_header *out, const char *problem)
{
	*out = (struct proxy_header) { .problem = problem };
	return PROXY_HEADER_INVALID;
}

static void proxy_set_host(struct io_addr *to, struct slice address)
{
	struct ip_range ip = {};
	memcpy(ip.bytes, address.p, address.n);
	if (address.n == IP_BYTES && ip_range_is_v4(&ip)) address = slice_from(address, IP_V4_AT);
	const char *text = inet_ntop(address.n == IP_BYTES ? AF_INET6 : AF_INET, address.p, to->host, sizeof to->host);
	ASSERT(text);
}

/* ---- version 1 ---- */

/* Removes and returns the next word; it is empty at the end of the line. */
static struct slice proxy_v1_next_word(struct slice *line)
{
	while (line->n && line->p[0] == ' ') *line = slice_from(*line, 1);
	const ptrdiff_t space = slice_find(*line, ' ');
	const struct slice word = space < 0 ? *line : slice_first(*line, (size_t)space);
	*line = slice_from(*line, word.n);
	return word;
}

static bool proxy_v1_next_host(struct slice *line, bool is_v6, struct ip_range *out)
{
	const struct slice word = proxy_v1_next_word(line);
	return slice_find(word, '/') < 0 && (slice_find(word, ':') >= 0) == is_v6 && ip_range_parse(word, out);
}

static bool proxy_v1_next_port(struct slice *line, uint16_t *out)
{
	uint64_t port;
	if (slice_to_u64(proxy_v1_next_word(line), &port) != OK || port > UINT16_MAX) return false;
	*out = (uint16_t)port;
	return true;
}

static enum proxy_verdict proxy_v1_parse(struct slice in, struct proxy_header *out)
{
	const ptrdiff_t end = slice_find(slice_first(in, size_min(in.n, PROXY_V1_BYTES_MAX)), '\n');
	if (end < 0 && in.n < PROXY_V1_BYTES_MAX) return PROXY_HEADER_INCOMPLETE;
	if (end < 0) return proxy_header_refuse(out, "the line is too long");
	if (in.p[end - 1] != '\r') return proxy_header_refuse(out, "the line does not end with CRLF");
	out->bytes = (size_t)end + 1;

	struct slice line = slice_from(slice_first(in, (size_t)end - 1), PROXY_V1_SIGNATURE.n);
	const struct slice protocol = proxy_v1_next_word(&line);
	const bool is_v6 = slice_eq_str(protocol, "TCP6");
	if (slice_eq_str(protocol, "UNKNOWN")) return PROXY_HEADER_FOUND;
	if (!is_v6 && !slice_eq_str(protocol, "TCP4")) return proxy_header_refuse(out, "the protocol is not TCP");

	struct ip_range source, destination;
	uint16_t destination_port;
	if (!proxy_v1_next_host(&line, is_v6, &source) || !proxy_v1_next_host(&line, is_v6, &destination))
		return proxy_header_refuse(out, "an address is invalid");
	if (!proxy_v1_next_port(&line, &out->source.port) || !proxy_v1_next_port(&line, &destination_port))
		return proxy_header_refuse(out, "a port is invalid");
	if (proxy_v1_next_word(&line).n) return proxy_header_refuse(out, "the line has too many fields");
	proxy_set_host(&out->source, slice_of(source.bytes, IP_BYTES));
	return PROXY_HEADER_FOUND;
}

/* ---- version 2 ---- */

static uint16_t proxy_v2_number(const uint8_t *p) { return (uint16_t)(p[0] << 8 | p[1]); }

static enum proxy_verdict proxy_v2_parse(struct slice in, struct proxy_header *out)
{
	if (in.n < PROXY_V2_FIXED_BYTES) return PROXY_HEADER_INCOMPLETE;
	const uint8_t *fields = in.p + PROXY_V2_SIGNATURE.n, command = fields[0], transport = fields[1];
	const size_t bytes = PROXY_V2_FIXED_BYTES + proxy_v2_number(fields + 2);
	if (command != PROXY_V2_LOCAL && command != PROXY_V2_PROXY)
		return proxy_header_refuse(out, "the version or the command is unknown");
	if (bytes > PROXY_HEADER_BYTES_MAX) return proxy_header_refuse(out, "it is larger than 4 KiB");
	if (in.n < bytes) return PROXY_HEADER_INCOMPLETE;
	out->bytes = bytes;

	if (command == PROXY_V2_LOCAL || transport == PROXY_V2_UNSPECIFIED || transport == PROXY_V2_ANY_STREAM)
		return PROXY_HEADER_FOUND;
	if (transport != PROXY_V2_TCP4 && transport != PROXY_V2_TCP6)
		return proxy_header_refuse(out, "the protocol is not TCP");

	const uint8_t *addresses = in.p + PROXY_V2_FIXED_BYTES;
	const size_t address_bytes = transport == PROXY_V2_TCP4 ? IP_BYTES - IP_V4_AT : IP_BYTES;
	if (bytes < PROXY_V2_FIXED_BYTES + 2 * (address_bytes + sizeof(uint16_t)))
		return proxy_header_refuse(out, "it is too short for its addresses");
	proxy_set_host(&out->source, slice_of(addresses, address_bytes));
	out->source.port = proxy_v2_number(addresses + 2 * address_bytes);
	return PROXY_HEADER_FOUND;
}

enum proxy_verdict proxy_header_parse(struct slice in, struct proxy_header *out)
{
	*out = (struct proxy_header) {};
	if (slice_has_prefix(in, PROXY_V1_SIGNATURE)) return proxy_v1_parse(in, out);
	if (slice_has_prefix(in, PROXY_V2_SIGNATURE)) return proxy_v2_parse(in, out);
	const bool may_follow = slice_has_prefix(PROXY_V1_SIGNATURE, in) || slice_has_prefix(PROXY_V2_SIGNATURE, in);
	return may_follow ? PROXY_HEADER_INCOMPLETE : PROXY_HEADER_ABSENT;
}
