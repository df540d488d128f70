/* SPDX-License-Identifier: Apache-2.0 */
/* IPv6 has several spellings of one address, and an IPv4 peer may appear in it. So addresses are compared as numbers. */
#include "thebes/peer_hosts.h"

#include "thebes/base/ip_range.h"

/* A link-local address with a zone does not parse, and is compared as text. */
static bool peer_host_is_in(const char *host, const char *network)
{
	const struct slice text = slice_of_str(host);
	struct ip_range address, range;
	if (!ip_range_parse(text, &address) || !ip_range_parse(slice_of_str(network), &range))
		return text.n > 0 && slice_eq(text, slice_of_str(network));
	return ip_range_contains(&range, &address);
}

bool peer_host_is_local(const char *host)
{
	return peer_host_is_in(host, "127.0.0.0/8") || peer_host_is_in(host, "::1");
}

bool peer_host_is_among(const struct io_addr *peer, const struct io_addr *addrs, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		if (!strchr(addrs[i].host, '/') && peer_host_is_in(peer->host, addrs[i].host)) return true;
	return false;
}
