/* SPDX-License-Identifier: Apache-2.0 */
/* Makes OCSP requests, and checks responses. */
#include "thebes/ocsp.h"

#include <openssl/err.h>
#include <openssl/ocsp.h>
#include <openssl/x509v3.h>

#include "tls_context.h"

enum { UNDATED_LIFETIME_S = 24 * 3600 }; /* of a response without nextUpdate */

/* ---- certificates ---- */

static bool certificate_must_staple(const X509 *cert)
{
	TLS_FEATURE *features = X509_get_ext_d2i(cert, NID_tlsfeature, NULL, NULL);
	bool is_marked = false;
	for (int i = 0; i < sk_ASN1_INTEGER_num(features); i++)
		is_marked |= ASN1_INTEGER_get(sk_ASN1_INTEGER_value(features, i)) == TLSEXT_TYPE_status_request;
	TLS_FEATURE_free(features);
	return is_marked;
}

/* Returns one reference, or NULL. */
static X509 *certificate_find_issuer(X509 *cert, SSL_CTX *holder, X509_STORE *authorities)
{
	STACK_OF(X509) *chain = NULL;
	X509 *issuer = NULL;
	(void)SSL_CTX_get0_chain_certs(holder, &chain);
	for (int i = 0; i < sk_X509_num(chain); i++) {
		X509 *each = sk_X509_value(chain, i);
		if (X509_check_issued(each, cert) == X509_V_OK && X509_up_ref(each) == 1) return each;
	}
	X509_STORE_CTX *search = X509_STORE_CTX_new();
	if (search && X509_STORE_CTX_init(search, authorities, cert, NULL) == 1)
		(void)X509_STORE_CTX_get1_issuer(&issuer, search, cert);
	X509_STORE_CTX_free(search);
	return issuer;
}

bool stapled_certificate_add(struct tls_context *t, SSL_CTX *holder, enum tls_stapling which)
{
	X509 *cert = SSL_CTX_get0_certificate(holder);
	if (!cert || (which == TLS_STAPLE_MARKED && !certificate_must_staple(cert))) return true;
	X509 *issuer = certificate_find_issuer(cert, holder, SSL_CTX_get_cert_store(t->ctx));
	bool is_issuer = issuer && X509_verify(cert, X509_get0_pubkey(issuer)) == 1;
	ERR_clear_error();
	if (!is_issuer) {
		X509_free(issuer);
		return false;
	}
	array_push(&t->stapled, (struct stapled_certificate) { cert, issuer });
	return true;
}

size_t ocsp_certificate_count(const struct tls_context *t) { return t ? t->stapled.count : 0; }

/* ---- requests ---- */

void ocsp_responders_append(struct buf *to, const struct tls_context *t, size_t index)
{
	STACK_OF(OPENSSL_STRING) *urls = X509_get1_ocsp(t->stapled.items[index].certificate);
	for (int i = 0; i < sk_OPENSSL_STRING_num(urls); i++) {
		buf_append_str(to, sk_OPENSSL_STRING_value(urls, i));
		buf_append_byte(to, '\0');
	}
	X509_email_free(urls);
}

void ocsp_request_append(struct buf *to, const struct tls_context *t, size_t index)
{
	OCSP_REQUEST *request = OCSP_REQUEST_new();
	OCSP_CERTID *id = OCSP_cert_to_id(NULL, t->stapled.items[index].certificate, t->stapled.items[index].issuer);
	uint8_t *der = NULL;
	int bytes = request && id && OCSP_request_add0_id(request, id) ? i2d_OCSP_REQUEST(request, &der) : 0;
	ASSERT(bytes > 0);
	buf_append(to, der, (size_t)bytes);
	OPENSSL_free(der);
	OCSP_REQUEST_free(request);
}

/* ---- responses ---- */

static bool response_is_signed_for(OCSP_BASICRESP *response, X509 *issuer, int64_t now_s)
{
	X509_STORE *trusted = X509_STORE_new();
	STACK_OF(X509) *signers = sk_X509_new_null();
	bool is_ready =
		trusted && signers && X509_STORE_add_cert(trusted, issuer) == 1 && sk_X509_push(signers, issuer);
	ASSERT(is_ready);
	X509_STORE_set_flags(trusted, X509_V_FLAG_PARTIAL_CHAIN);
	X509_VERIFY_PARAM_set_time(X509_STORE_get0_param(trusted), (time_t)now_s);
	bool is_signed = OCSP_basic_verify(response, signers, trusted, OCSP_NOEXPLICIT) == 1;
	sk_X509_free(signers);
	X509_STORE_free(trusted);
	return is_signed;
}

static bool time_read(const ASN1_GENERALIZEDTIME *time, int64_t *seconds)
{
	struct tm parts;
	if (!time || ASN1_TIME_to_tm(time, &parts) != 1) return false;
	*seconds = (int64_t)timegm(&parts);
	return true;
}

static const char *response_read_status(
	OCSP_BASICRESP *response, const struct stapled_certificate *c, int64_t now_s, struct ocsp_status *out)
{
	OCSP_CERTID *id = OCSP_cert_to_id(NULL, c->certificate, c->issuer);
	ASN1_GENERALIZEDTIME *from = NULL, *until = NULL;
	int status = V_OCSP_CERTSTATUS_UNKNOWN;
	bool is_found = id && OCSP_resp_find_status(response, id, &status, NULL, NULL, &from, &until) == 1;
	OCSP_CERTID_free(id);
	if (!is_found) return "the response is about another certificate";
	if (!response_is_signed_for(response, c->issuer, now_s))
		return "the response is signed neither by the issuer nor by a responder that it has delegated";
	if (!time_read(from, &out->from_s) || (until && !time_read(until, &out->until_s)))
		return "the response has an invalid time";
	if (!until) out->until_s = out->from_s + UNDATED_LIFETIME_S;
	if (out->until_s <= now_s) return "the response has expired";
	out->verdict = status == V_OCSP_CERTSTATUS_GOOD      ? OCSP_GOOD
		       : status == V_OCSP_CERTSTATUS_REVOKED ? OCSP_REVOKED
							     : OCSP_UNKNOWN;
	return NULL;
}

static const char *response_check(const struct tls_context *t, const struct stapled_certificate *c, struct slice der,
	int64_t now_s, struct ocsp_status *out)
{
	const uint8_t *at = der.p;
	OCSP_RESPONSE *outer =
		der.n && der.n <= OCSP_RESPONSE_BYTES_MAX ? d2i_OCSP_RESPONSE(NULL, &at, (long)der.n) : NULL;
	bool is_complete = outer && at == der.p + der.n;
	OCSP_BASICRESP *response = is_complete && OCSP_response_status(outer) == OCSP_RESPONSE_STATUS_SUCCESSFUL
					   ? OCSP_response_get1_basic(outer)
					   : NULL;
	const char *why = response      ? response_read_status(response, c, now_s, out)
			  : is_complete ? "the responder reports an error"
					: "the answer is no OCSP response";
	OCSP_BASICRESP_free(response);
	OCSP_RESPONSE_free(outer);
	ERR_clear_error();
	return !why && out->from_s > now_s + t->ocsp_skew_s ? "the response is not valid yet" : why;
}

const char *ocsp_response_check(
	const struct tls_context *t, size_t index, struct slice response, int64_t now_s, struct ocsp_status *out)
{
	return response_check(t, &t->stapled.items[index], response, now_s, out);
}

bool ocsp_chain_is_good(const struct tls_context *t, const STACK_OF(X509) * chain, struct slice response, int64_t now_s)
{
	struct ocsp_status status = { .verdict = OCSP_UNKNOWN };
	if (sk_X509_num(chain) < 2) return false;
	const struct stapled_certificate peer = { sk_X509_value(chain, 0), sk_X509_value(chain, 1) };
	return !response_check(t, &peer, response, now_s, &status) && status.verdict == OCSP_GOOD;
}
