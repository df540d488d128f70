/* SPDX-License-Identifier: Apache-2.0 */
/* channel — a socket, plain or TLS. */
#ifndef THEBES_CLI_CHANNEL_H
#define THEBES_CLI_CHANNEL_H

#include "options.h"

/* ---- channel.c: reads and writes a socket, plain or TLS, with deadlines (clock_ns) ---- */

enum { WHY_BYTES = 600 };
struct target {
	bool tls;
	char host[256], port[8], user[128], password[128];
};
struct channel {
	int fd;             /* -1: not connected */
	struct ssl_st *ssl; /* owned; NULL: plain */
	uint64_t read_ns;   /* of the last input */
	/* When a transfer last moved: the server accepted a part of a backlog, or a part of a message arrived. */
	uint64_t progress_ns;
	uint64_t sampled_ns;
	size_t unacked_bytes; /* at the last sample, and all that were written since */
	bool has_vanished;    /* the server's machine acknowledges nothing */
};
uint64_t clock_ns(void);
/* Returns false with a message in why[WHY_BYTES]. The channel must be closed in any case. */
must_check bool channel_dial(struct channel *c, const struct target *t, uint64_t until_ns, char *why);
must_check bool channel_secure(
	struct channel *c, const struct options *o, const struct target *t, uint64_t until_ns, char *why);
/* Fails after `timeout_ns` without progress. */
must_check bool channel_write(struct channel *c, const uint8_t *p, size_t n, uint64_t timeout_ns, char *why);
/* Returns the bytes read, 0 after a timeout, -1 for an error. */
int channel_read(struct channel *c, uint8_t *to, size_t capacity, uint64_t until_ns, char *why);
void channel_close(struct channel *c);

/* ---- secure.c: TLS options and error messages ---- */

/* Returns a client session for that host, or NULL with a message in `why`. */
struct ssl_st *secure_new(const struct options *o, const char *host, char *why);
void secure_free(struct ssl_st *ssl);
/* Explains a handshake or a read that failed with SSL_ERROR_SSL or because the peer closed the connection. */
void secure_explain(struct ssl_st *ssl, const char *host, char *why);

#endif
