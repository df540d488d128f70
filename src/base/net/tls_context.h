/* SPDX-License-Identifier: Apache-2.0 */
/* tls_context — the certificates and choices that the conns of one kind share. */
#ifndef THEBES_NET_TLS_CONTEXT_H
#define THEBES_NET_TLS_CONTEXT_H

#include <openssl/ssl.h>

#include "thebes/net.h"

/* A certificate that is presented only with an OCSP status. */
struct stapled_certificate {
	X509 *certificate; /* borrowed from the context */
	X509 *issuer;      /* shared (ref) */
};

struct tls_context {
	const char *name; /* static; may be NULL */
	SSL_CTX *ctx;     /* owned */
	SSL_CTX **others; /* owned: each only holds a further certificate */
	size_t other_count;
	struct buf pins; /* SHA-256 digests */
	ARRAY(struct stapled_certificate) stapled;
	int64_t ocsp_skew_s;
	STACK_OF(X509) * authorities; /* owned; NULL: those of the system */
	ARRAY(struct revocation_list) lists;
	struct buf file_warnings; /* owned: lines about ignored parts of crl_file and ca_file */
	unsigned refs;
};
/* Returns true without pins, or if the key of the certificate, which may be NULL, is one of them. */
bool tls_context_has_pin(const struct tls_context *t, const X509 *cert);

int64_t x509_time_s(const ASN1_TIME *time);                  /* since 1970; INT64_MAX for NULL */
void x509_name_print(struct buf *to, const X509_NAME *name); /* quoted, in ASCII, of limited length */
bool certificate_has_wildcard_for(const X509 *cert, const char *host);

/* ---- revocations.c ---- */

/* Reads the lists in `bytes`, which may be empty, after the authorities. Returns false after appending the reason. */
must_check bool revocations_load(struct tls_context *t, struct slice bytes, struct buf *why);
/* Adds warnings about ignored parts of ca_file that weaken revocation. */
void revocations_inspect_authorities(struct tls_context *t, struct slice ca_file, bool has_crl_file);
void revocations_free(struct tls_context *t);
/* Returns a revoked certificate of a verified chain, or above it; NULL if there is none. */
X509 *revocations_find(const struct tls_context *t, const STACK_OF(X509) * chain);

/* ---- ocsp.c ---- */

/* Adds the certificate of `holder` to t->stapled if it needs a status. Returns false if its issuer is not known. */
must_check bool stapled_certificate_add(struct tls_context *t, SSL_CTX *holder, enum tls_stapling which);
/* `chain` is the verified one of a peer. */
bool ocsp_chain_is_good(
	const struct tls_context *t, const STACK_OF(X509) * chain, struct slice response, int64_t now_s);

/* ---- staple.c: the responses that were current when a conn began its handshake ---- */

struct staple_set;
/* Returns NULL if the context staples nothing. The set does not change, so an I/O thread may read it. */
struct staple_set *staple_set_new(struct net *n, const struct tls_context *t);
void staple_set_free(struct staple_set *set); /* NULL allowed */
/* Returns false if the certificate that the session presents needs a status, and has none. `set` may be NULL. */
bool staple_set_covers(const struct staple_set *set, const SSL *ssl);
int staple_on_status_request(SSL *ssl, void *arg);

#endif
