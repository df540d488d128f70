/* SPDX-License-Identifier: Apache-2.0 */
/* OpenSSL resumes a session without a look at the client's certificate, which may have expired since. So a ticket also
 * carries the rest of the client's chain, and counts only if that chain can still be verified. Otherwise the handshake is a
 * full one, in which the client may present a renewed certificate.
 *
 * Each context encrypts its tickets with a random key of its own, so no ticket counts at another port or after a reload. */
#include "tls_session.h"

enum { TICKET_CHAIN_BYTES_MAX = 16 * 1024 }; /* a ticket has at most 64 KiB; a longer chain is left out */

static int ticket_on_issue(SSL *ssl, void *arg)
{
	const struct tls *t = SSL_get_app_data(ssl);
	const STACK_OF(X509) *sent = SSL_session_reused(ssl) ? t->peer.sent_chain : SSL_get_peer_cert_chain(ssl);
	struct buf chain = { 0 };
	(void)arg;
	for (int i = 0; i < sk_X509_num(sent); i++) {
		uint8_t *der = NULL;
		const int bytes = i2d_X509(sk_X509_value(sent, i), &der);
		if (bytes > 0) buf_append(&chain, der, (size_t)bytes);
		OPENSSL_free(der);
	}
	const int ok = SSL_SESSION_set1_ticket_appdata(
		SSL_get_session(ssl), chain.p, chain.n <= TICKET_CHAIN_BYTES_MAX ? chain.n : 0);
	buf_deinit(&chain);
	return ok;
}

static STACK_OF(X509) * ticket_read_chain(SSL_SESSION *session)
{
	STACK_OF(X509) *chain = sk_X509_new_null();
	void *data = NULL;
	size_t bytes = 0;
	ASSERT(chain);
	(void)SSL_SESSION_get0_ticket_appdata(session, &data, &bytes);
	for (const uint8_t *at = data; bytes > 0;) {
		const uint8_t *start = at;
		X509 *certificate = d2i_X509(NULL, &at, (long)bytes);
		if (!certificate) break;
		const int count = sk_X509_push(chain, certificate);
		ASSERT(count > 0);
		bytes -= (size_t)(at - start);
	}
	return chain;
}

static SSL_TICKET_RETURN ticket_on_return(SSL *ssl, SSL_SESSION *session, const uint8_t *key_name,
	size_t key_name_bytes, SSL_TICKET_STATUS status, void *arg)
{
	struct tls *t = SSL_get_app_data(ssl);
	(void)key_name;
	(void)key_name_bytes;
	(void)arg;
	const bool is_decrypted = status == SSL_TICKET_SUCCESS || status == SSL_TICKET_SUCCESS_RENEW;
	X509 *certificate = is_decrypted ? SSL_SESSION_get0_peer(session) : NULL;
	if (!certificate) return SSL_TICKET_RETURN_IGNORE_RENEW;
	chain_replace(&t->peer.sent_chain, ticket_read_chain(session));
	chain_replace(&t->peer.verified_chain, trust_verify(t, t->context, certificate, t->peer.sent_chain, NULL));
	if (!t->peer.verified_chain) return SSL_TICKET_RETURN_IGNORE_RENEW;
	return status == SSL_TICKET_SUCCESS ? SSL_TICKET_RETURN_USE : SSL_TICKET_RETURN_USE_RENEW;
}

void tickets_install(SSL_CTX *ctx)
{
	(void)SSL_CTX_set_session_ticket_cb(ctx, ticket_on_issue, ticket_on_return, NULL);
}
