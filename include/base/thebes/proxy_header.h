/* SPDX-License-Identifier: Apache-2.0 */
/* proxy_header — the header of the PROXY protocol, versions 1 and 2, with which a load balancer names the address of
 * its client. It precedes all other input, also a TLS handshake. Part of the module net. */
#ifndef THEBES_PROXY_HEADER_H
#define THEBES_PROXY_HEADER_H

#include "thebes/base.h"
#include "thebes/io.h"

/* Version 2 allows 64 KiB. Load balancers send a few hundred bytes, and the sender has not logged in. */
constexpr size_t PROXY_HEADER_BYTES_MAX = 4096;

enum proxy_verdict {
	PROXY_HEADER_FOUND,
	PROXY_HEADER_ABSENT,     /* the input begins with something else */
	PROXY_HEADER_INCOMPLETE, /* never with PROXY_HEADER_BYTES_MAX or more */
	PROXY_HEADER_INVALID,
};

struct proxy_header {
	size_t bytes;          /* of a header that was found, else 0 */
	struct io_addr source; /* without a host if the header names no client, as that of a health check */
	const char *problem;   /* static: why it is invalid */
};

/* Parses the first input of a connection. An IPv4 address in the form of IPv6 becomes IPv4, as that of a socket does. */
must_check enum proxy_verdict proxy_header_parse(struct slice in, struct proxy_header *out);

#endif
