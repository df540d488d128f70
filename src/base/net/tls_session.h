/* SPDX-License-Identifier: Apache-2.0 */
/* tls_session — the TLS of one conn, for the files that take part in its handshake. */
#ifndef THEBES_NET_TLS_SESSION_H
#define THEBES_NET_TLS_SESSION_H

#include "tls_context.h"

/* Results of the handshake: the loop owns them once is_done is set. */
struct tls_peer {
	X509 *certificate;               /* shared (ref); may be NULL */
	STACK_OF(X509) * sent_chain;     /* owned: the further certificates that the peer has presented; may be NULL */
	STACK_OF(X509) * verified_chain; /* owned; NULL without a verified certificate */
	struct buf names;                /* see conn_peer_names */
	const char *version, *cipher;    /* static */
};

/* The application data of its SSL. */
struct tls {
	struct tls_context *context; /* shared (ref): of the handshake, or of the last check after it */
	struct staple_set *staples;  /* owned; may be NULL */
	bool is_client;
	/* the session */
	SSL *ssl; /* owned, with both BIOs */
	BIO *from_peer, *to_peer;
	bool is_established, has_failed;
	struct buf error; /* constant after the first failure */
	struct tls_peer peer;
	/* always the loop's */
	struct tls_context *successor; /* shared (ref): the peer has yet to be checked against it; may be NULL */
	struct buf refusal;            /* why that check has failed */
	size_t charged_bytes;          /* to the conn */
	bool is_lent, is_done, has_shut_down;
	bool has_turn;             /* the next step of the handshake does not wait */
	struct lifo_entry entry;   /* in net.handshakes.waiting */
	struct conn *waiting_conn; /* borrowed while the entry waits */
};

/* Returns the queue in which the next step of the handshake waits; NULL: it does not wait. */
const void *session_queue_key(const void *session);

/* ---- tls_trust.c: whether a context accepts a peer ---- */

#define TLS_NOT_PINNED "the key of the certificate is not in pinned_certs"

/* Makes the handshakes of a context check revocations, and record a refusal in struct tls. */
void trust_install(SSL_CTX *ctx);
/* Verifies a certificate of the peer of `t` as a handshake with `context` would, except for host names and pins. Returns the
 * chain, which the caller owns; or NULL after appending the reason to `why`, which may be NULL. */
STACK_OF(X509) * trust_verify(const struct tls *t, const struct tls_context *context, X509 *certificate,
			 STACK_OF(X509) * sent_chain, struct buf *why);
/* The whole check of a peer after its handshake. Else like trust_verify; *chain, if asked for, may get a new chain. */
bool trust_check(const struct tls *t, const struct tls_context *context, STACK_OF(X509) * *chain, struct buf *why);
/* Appends "; subject …, serial number …", in ASCII; nothing for NULL. */
void certificate_describe(struct buf *to, const X509 *certificate);
void chain_replace(STACK_OF(X509) * *place, STACK_OF(X509) * chain /* taken; may be NULL */);

/* ---- tls_ticket.c ---- */

/* Makes a context verify the certificate in a session ticket before it resumes the session. */
void tickets_install(SSL_CTX *ctx);

/* ---- tls_recheck.c ---- */

/* Checks the peer against t->successor, if there is one. Returns false with the reason in t->refusal. */
must_check bool recheck_passes(struct tls *t);

#endif
