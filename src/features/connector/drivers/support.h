/* SPDX-License-Identifier: Apache-2.0 */
/* support — what several drivers need: a table of a library's functions, a clock, a queue of received messages, and TLS. */
#ifndef THEBES_CONNECTOR_SUPPORT_H
#define THEBES_CONNECTOR_SUPPORT_H

#include "driver.h"

/* A member of a driver's struct of functions, with the type that the library's header declares. */
#define LIBRARY_POINTER(name) typeof(name) *name;

uint64_t driver_clock_ms(void); /* monotonic */
static inline uint64_t driver_deadline_ms(unsigned seconds) { return driver_clock_ms() + (uint64_t)seconds * 1000; }

/* Messages that a library has delivered and that are not yet in a batch, each with the position behind it. */
struct backlog {
	struct buf entries;
	size_t emitted_bytes;
};
void backlog_add(struct backlog *b, struct slice header, struct slice payload, struct slice position);
static inline bool backlog_is_empty(const struct backlog *b) { return b->entries.n == 0; }
/* Moves messages into the batch, and sets its position. Returns false if some did not fit. */
bool backlog_emit(struct backlog *b, struct driver *d);

#define LIBSSL_FILE "libssl.so.3"
/* For a library that is given a numeric address, and would check the certificate against that. */
struct tls_peer {
	struct driver *driver;
	const char *host;                     /* borrowed: the name in the URL */
	const struct driver_library *library; /* borrowed: the loaded library that will use the context */
};
struct ssl_ctx_st;
/* Returns a client's context of the OpenSSL that the library uses, or NULL after driver_fail. */
must_check struct ssl_ctx_st *tls_peer_context_new(struct tls_peer *peer);
/* Makes the context's connections send the peer's name, verify the certificate for it, and present the connector's own.
 * `peer` is borrowed as long as the context lives. Returns false after driver_fail. */
must_check bool tls_peer_configure(struct tls_peer *peer, struct ssl_ctx_st *context);

#endif
