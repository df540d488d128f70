/* SPDX-License-Identifier: Apache-2.0 */
/* tls_verify — the names in certificates, for routes and the command line. Part of the module net. */
#ifndef THEBES_TLS_VERIFY_H
#define THEBES_TLS_VERIFY_H

struct buf;
struct tls_context;
struct x509_store_ctx_st;

/* A callback for SSL_set_verify. Also accepts a wildcard before a single label, such as *.thebes-headless for the pods
 * of a Kubernetes service: Go does, and OpenSSL requires two labels. Changes no other verdict. */
int tls_verify_wildcards(int is_valid, struct x509_store_ctx_st *check);
/* Appends the names in the context's first certificate, in the form of conn_peer_names. */
void tls_context_own_names(const struct tls_context *t, struct buf *names);

#endif
