/* SPDX-License-Identifier: Apache-2.0 */
/* tls_verify — the chains and names of certificates, for routes and the command line. Part of the module net. */
#ifndef THEBES_TLS_VERIFY_H
#define THEBES_TLS_VERIFY_H

struct buf;
struct tls_context;
struct x509_store_ctx_st;

/* Replaces X509_verify_cert, and also accepts what Go accepts. Does not check revocations. */
bool tls_verify_chain(struct x509_store_ctx_st *check, bool is_of_server);
/* A callback for SSL_set_verify. Also accepts a wildcard before a single label, such as *.thebes-headless for the pods
 * of a Kubernetes service: Go does, and OpenSSL requires two labels. Changes no other verdict. */
int tls_verify_wildcards(int is_valid, struct x509_store_ctx_st *check);
/* Appends the names in the context's first certificate, in the form of conn_peer_names. */
void tls_context_own_names(const struct tls_context *t, struct buf *names);

#endif
