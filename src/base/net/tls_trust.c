/* SPDX-License-Identifier: Apache-2.0 */
/* Whether a context accepts the certificate of a peer: authorities, dates, revocations and pins. A handshake, a resumed
 * session, a reload, and a protocol inside another port's TLS must all reach the same verdict, so all of them come here. */
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "thebes/tls_verify.h"
#include "tls_session.h"

enum { NAME_BYTES_MAX = 256, SERIAL_BYTES_MAX = 20 /* RFC 5280 §4.1.2.2 */ };

/* ---- texts ---- */

void x509_name_print(struct buf *to, const X509_NAME *name)
{
	BIO *text = BIO_new(BIO_s_mem());
	BUF_MEM *printed = NULL;
	ASSERT(text);
	(void)X509_NAME_print_ex(text, name, 0, XN_FLAG_RFC2253); /* escapes all but printable ASCII */
	BIO_get_mem_ptr(text, &printed);
	buf_append_byte(to, '"');
	buf_append_slice(to, slice_of(printed->data, size_min(printed->length, NAME_BYTES_MAX)));
	buf_append_str(to, printed->length > NAME_BYTES_MAX ? "...\"" : "\"");
	BIO_free(text);
}

void certificate_describe(struct buf *to, const X509 *certificate)
{
	if (!certificate) return;
	const ASN1_INTEGER *serial = X509_get0_serialNumber(certificate);
	buf_append_str(to, "; subject ");
	x509_name_print(to, X509_get_subject_name(certificate));
	buf_append_str(to, ", serial number ");
	for (int i = 0; i < ASN1_STRING_length(serial) && i < SERIAL_BYTES_MAX; i++)
		buf_printf(to, "%02X", ASN1_STRING_get0_data(serial)[i]);
}

void conn_describe_peer(const struct conn *c, struct buf *to)
{
	if (conn_is_secure(c)) certificate_describe(to, c->tls->peer.certificate);
}

/* ---- chains ---- */

void chain_replace(STACK_OF(X509) * *place, STACK_OF(X509) * chain)
{
	sk_X509_pop_free(*place, X509_free);
	*place = chain;
}

static bool chain_verify(const struct tls *t, const struct tls_context *context, X509_STORE_CTX *check, struct buf *why)
{
	const bool is_valid = tls_verify_chain(check, t->is_client);
	X509 *culprit = is_valid ? revocations_find(context, X509_STORE_CTX_get0_chain(check))
				 : X509_STORE_CTX_get_current_cert(check);
	if (is_valid && !culprit) return true;
	if (is_valid) X509_STORE_CTX_set_error(check, X509_V_ERR_CERT_REVOKED);
	if (!why) return false;
	buf_printf(
		why, "certificate verify failed: %s", X509_verify_cert_error_string(X509_STORE_CTX_get_error(check)));
	if (culprit && X509_cmp(culprit, X509_STORE_CTX_get0_cert(check)) != 0) {
		buf_append_str(why, ", at the authority ");
		x509_name_print(why, X509_get_subject_name(culprit));
	}
	return false;
}

static int trust_on_handshake(X509_STORE_CTX *check, void *arg)
{
	struct tls *t = SSL_get_app_data(X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx()));
	X509 *certificate = X509_STORE_CTX_get0_cert(check);
	(void)arg;
	X509_free(t->peer.certificate); /* OpenSSL keeps none of a failed handshake */
	t->peer.certificate = X509_up_ref(certificate) == 1 ? certificate : NULL;
	return chain_verify(t, t->context, check, &t->error);
}

void trust_install(SSL_CTX *ctx) { SSL_CTX_set_cert_verify_callback(ctx, trust_on_handshake, NULL); }

STACK_OF(X509) * trust_verify(const struct tls *t, const struct tls_context *context, X509 *certificate,
			 STACK_OF(X509) * sent_chain, struct buf *why)
{
	X509_STORE_CTX *check = X509_STORE_CTX_new();
	const bool is_ready =
		check && X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context->ctx), certificate, sent_chain) &&
		X509_STORE_CTX_set_default(check, t->is_client ? "ssl_server" : "ssl_client");
	ASSERT(is_ready);
	X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(check), SSL_CTX_get_security_level(context->ctx));
	STACK_OF(X509) *chain = chain_verify(t, context, check, why) ? X509_STORE_CTX_get1_chain(check) : NULL;
	X509_STORE_CTX_free(check);
	ERR_clear_error();
	return chain;
}

/* Returns true if the context accepts a chain that was verified before. That takes no signatures, which would cost a
 * reload seconds for a fleet. */
static bool chain_still_holds(const struct tls_context *context, const STACK_OF(X509) * chain)
{
	if (!chain) return false;
	const X509 *anchor = sk_X509_value(chain, sk_X509_num(chain) - 1);
	bool holds = false;
	for (int i = 0; !holds && i < sk_X509_num(context->authorities); i++)
		holds = X509_cmp(anchor, sk_X509_value(context->authorities, i)) == 0;
	for (int i = 0; holds && i < sk_X509_num(chain); i++)
		holds = X509_cmp_current_time(X509_get0_notAfter(sk_X509_value(chain, i))) > 0;
	return holds && !revocations_find(context, chain);
}

/* ---- peers ---- */

static bool context_verifies(const struct tls_context *t) { return SSL_CTX_get_verify_mode(t->ctx) != SSL_VERIFY_NONE; }

bool trust_check(const struct tls *t, const struct tls_context *context, STACK_OF(X509) * *chain, struct buf *why)
{
	const struct tls_peer *peer = &t->peer;
	if (!tls_context_has_pin(context, peer->certificate)) {
		if (why) buf_append_str(why, TLS_NOT_PINNED);
		return false;
	}
	if (!peer->certificate || !context_verifies(context) || chain_still_holds(context, peer->verified_chain))
		return true;
	STACK_OF(X509) *fresh = trust_verify(t, context, peer->certificate, peer->sent_chain, why);
	if (!fresh) return false;
	if (chain)
		chain_replace(chain, fresh);
	else
		sk_X509_pop_free(fresh, X509_free);
	return true;
}

bool conn_peer_is_trusted_by(const struct conn *c, const struct tls_context *t, struct buf *why)
{
	if (!t || (!context_verifies(t) && t->pins.n == 0)) return true;
	if (!conn_is_secure(c) || !c->tls->peer.certificate) {
		if (!(SSL_CTX_get_verify_mode(t->ctx) & SSL_VERIFY_FAIL_IF_NO_PEER_CERT) && t->pins.n == 0) return true;
		if (why) buf_append_str(why, "the peer has presented no certificate");
		return false;
	}
	if (trust_check(c->tls, t, NULL, why)) return true;
	if (why) conn_describe_peer(c, why);
	return false;
}
