/* SPDX-License-Identifier: Apache-2.0 */
/* Operators make certificates that Go accepts and OpenSSL refuses. OpenSSL takes a certificate with its issuer's subject for
 * self-signed, tries only one of several issuers, demands matching key identifiers, and judges the key usage of the peer.
 * So a chain that it has refused is looked for again, by the rules of Go's crypto/x509:
 *
 *   each certificate   is valid now, has no unknown critical extension, and has the extended usage, `any`, or none
 *   each issuer        has the name and the key of the signature, the CA flag, and keyCertSign if it has a key usage; its
 *                      path length and name constraints hold
 *   the peer's         has the expected host among its alternative names
 *
 * Unlike Go, this search refuses keys below 112 bits of security, and constraints or mappings of policies. */
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "thebes/tls_verify.h"
#include "tls_session.h"

enum { SIGNATURE_CHECKS_MAX = 32, CHAIN_LENGTH_MAX = 10, KEY_SECURITY_BITS_MIN = 112, DIGEST_SECURITY_BITS_MIN = 128 };

struct chain_search {
	X509_STORE_CTX *check;  /* borrowed */
	STACK_OF(X509) * chain; /* owned; its certificates are shared (ref). The peer's is first */
	uint32_t usage;         /* XKU_SSL_SERVER or XKU_SSL_CLIENT */
	unsigned checks_left;
	int error; /* of a certificate whose issuer has signed it; else X509_V_OK */
};

/* ---- one certificate ---- */

/* Go reads only these kinds of names, and refuses a critical list without any. */
static bool certificate_has_plain_name(const X509 *cert)
{
	GENERAL_NAMES *all = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
	bool is_found = false;
	for (int i = 0; i < sk_GENERAL_NAME_num(all) && !is_found; i++) {
		const int type = sk_GENERAL_NAME_value(all, i)->type;
		is_found = type == GEN_DNS || type == GEN_IPADD || type == GEN_EMAIL || type == GEN_URI;
	}
	GENERAL_NAMES_free(all);
	return is_found;
}

static bool extension_is_understood(const X509 *cert, X509_EXTENSION *extension)
{
	switch (OBJ_obj2nid(X509_EXTENSION_get_object(extension))) {
	case NID_key_usage:
	case NID_ext_key_usage:
	case NID_basic_constraints:
	case NID_name_constraints:
	case NID_certificate_policies:
	case NID_crl_distribution_points: return true;
	case NID_policy_constraints:
	case NID_policy_mappings:
	case NID_proxyCertInfo: return false;
	case NID_subject_alt_name: return !X509_EXTENSION_get_critical(extension) || certificate_has_plain_name(cert);
	default: return !X509_EXTENSION_get_critical(extension);
	}
}

/* Returns X509_V_OK, or the reason why the certificate may stand nowhere in the chain. */
static int certificate_judge(const struct chain_search *s, X509 *cert)
{
	const EVP_PKEY *key = X509_get0_pubkey(cert);
	if (X509_get_extension_flags(cert) & EXFLAG_INVALID ||
		ASN1_STRING_type(X509_get0_serialNumber(cert)) == V_ASN1_NEG_INTEGER)
		return X509_V_ERR_INVALID_EXTENSION;
	for (int i = 0; i < X509_get_ext_count(cert); i++)
		if (!extension_is_understood(cert, X509_get_ext(cert, i)))
			return X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION;
	if (X509_cmp_current_time(X509_get0_notBefore(cert)) >= 0) return X509_V_ERR_CERT_NOT_YET_VALID;
	if (X509_cmp_current_time(X509_get0_notAfter(cert)) <= 0) return X509_V_ERR_CERT_HAS_EXPIRED;
	if (!key || EVP_PKEY_get_security_bits(key) < KEY_SECURITY_BITS_MIN) return X509_V_ERR_EE_KEY_TOO_SMALL;
	return X509_get_extended_key_usage(cert) & (s->usage | XKU_ANYEKU) ? X509_V_OK : X509_V_ERR_INVALID_PURPOSE;
}

static int certificate_judge_host(X509 *cert, X509_VERIFY_PARAM *expected)
{
	const unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_WILDCARDS;
	const char *host;
	char *address = X509_VERIFY_PARAM_get1_ip_asc(expected);
	const bool lacks_address = address && X509_check_ip_asc(cert, address, 0) != 1;
	OPENSSL_free(address);
	if (lacks_address) return X509_V_ERR_IP_ADDRESS_MISMATCH;
	for (int i = 0; (host = X509_VERIFY_PARAM_get0_host(expected, i)) != NULL; i++)
		if (X509_check_host(cert, host, 0, flags, NULL) == 1 || certificate_has_wildcard_for(cert, host))
			return X509_V_OK;
	return X509_VERIFY_PARAM_get0_host(expected, 0) ? X509_V_ERR_HOSTNAME_MISMATCH : X509_V_OK;
}

/* ---- issuers ---- */

static bool issuer_has_signed(struct chain_search *s, X509 *issuer, X509 *child)
{
	EVP_PKEY *key = X509_get0_pubkey(issuer);
	int bits = 0;
	if (X509_NAME_cmp(X509_get_subject_name(issuer), X509_get_issuer_name(child)) != 0) return false;
	for (int i = 0; i < sk_X509_num(s->chain); i++)
		if (X509_cmp(issuer, sk_X509_value(s->chain, i)) == 0) return false;
	if (!key || s->checks_left == 0) return false;
	s->checks_left--;
	return X509_get_signature_info(child, NULL, NULL, &bits, NULL) == 1 && bits >= DIGEST_SECURITY_BITS_MIN &&
	       X509_verify(child, key) == 1;
}

/* Returns X509_V_OK if the issuer may stand above the chain. A configured one of version 1 cannot have the CA flag. */
static int issuer_judge(const struct chain_search *s, X509 *issuer, bool is_configured)
{
	const long path_length_max = X509_get_pathlen(issuer);
	if (!(X509_get_extension_flags(issuer) & (EXFLAG_CA | (is_configured ? EXFLAG_V1 : 0))))
		return X509_V_ERR_INVALID_CA;
	if (!(X509_get_key_usage(issuer) & KU_KEY_CERT_SIGN)) return X509_V_ERR_KEYUSAGE_NO_CERTSIGN;
	if (path_length_max >= 0 && sk_X509_num(s->chain) - 1 > path_length_max) return X509_V_ERR_PATH_LENGTH_EXCEEDED;
	int error = certificate_judge(s, issuer);
	NAME_CONSTRAINTS *constraints = X509_get_ext_d2i(issuer, NID_name_constraints, NULL, NULL);
	for (int i = 0; constraints && error == X509_V_OK && i < sk_X509_num(s->chain); i++)
		error = NAME_CONSTRAINTS_check(sk_X509_value(s->chain, i), constraints);
	NAME_CONSTRAINTS_free(constraints);
	return error;
}

/* Returns true if it has appended the issuer. */
static bool search_add_issuer(struct chain_search *s, X509 *issuer, bool is_configured)
{
	if (!issuer_has_signed(s, issuer, sk_X509_value(s->chain, sk_X509_num(s->chain) - 1))) return false;
	const int error = issuer_judge(s, issuer, is_configured);
	if (error != X509_V_OK) s->error = error;
	return error == X509_V_OK && X509_add_cert(s->chain, issuer, X509_ADD_FLAG_UP_REF) == 1;
}

/* Returns true if it has extended the chain up to a configured authority. Else the chain is unchanged. */
static bool search_complete(struct chain_search *s)
{
	const X509 *last = sk_X509_value(s->chain, sk_X509_num(s->chain) - 1);
	STACK_OF(X509) *configured = X509_STORE_CTX_get1_certs(s->check, X509_get_issuer_name(last));
	const STACK_OF(X509) *sent = X509_STORE_CTX_get0_untrusted(s->check);
	bool is_complete = false;
	for (int i = 0; !is_complete && i < sk_X509_num(configured); i++)
		is_complete = search_add_issuer(s, sk_X509_value(configured, i), true);
	sk_X509_pop_free(configured, X509_free);
	for (int i = 0; !is_complete && i < sk_X509_num(sent) && sk_X509_num(s->chain) < CHAIN_LENGTH_MAX; i++) {
		if (!search_add_issuer(s, sk_X509_value(sent, i), false)) continue;
		is_complete = search_complete(s);
		if (!is_complete) X509_free(sk_X509_pop(s->chain));
	}
	return is_complete;
}

static bool search_is_configured(const struct chain_search *s, const X509 *cert)
{
	STACK_OF(X509) *configured = X509_STORE_CTX_get1_certs(s->check, X509_get_subject_name(cert));
	bool is_found = false;
	for (int i = 0; !is_found && i < sk_X509_num(configured); i++)
		is_found = X509_cmp(cert, sk_X509_value(configured, i)) == 0;
	sk_X509_pop_free(configured, X509_free);
	return is_found;
}

/* ---- the verdict ---- */

static bool search_run(struct chain_search *s)
{
	X509 *peer = X509_STORE_CTX_get0_cert(s->check);
	if (!s->chain || X509_add_cert(s->chain, peer, X509_ADD_FLAG_UP_REF) != 1) return false;
	if (!search_is_configured(s, peer) && !search_complete(s)) return false;
	s->error = certificate_judge(s, peer);
	if (s->error == X509_V_OK) s->error = certificate_judge_host(peer, X509_STORE_CTX_get0_param(s->check));
	return s->error == X509_V_OK;
}

bool tls_verify_chain(X509_STORE_CTX *check, bool is_of_server)
{
	(void)ERR_set_mark();
	bool is_valid = X509_verify_cert(check) == 1;
	if (!is_valid) {
		struct chain_search s = { .check = check,
			.chain = sk_X509_new_null(),
			.usage = is_of_server ? XKU_SSL_SERVER : XKU_SSL_CLIENT,
			.checks_left = SIGNATURE_CHECKS_MAX };
		is_valid = search_run(&s);
		/* "Self-signed" would hide the reason. */
		if (is_valid || (s.error && X509_STORE_CTX_get_error(check) == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT))
			X509_STORE_CTX_set_error(check, s.error);
		if (is_valid)
			X509_STORE_CTX_set0_verified_chain(check, s.chain);
		else
			sk_X509_pop_free(s.chain, X509_free);
	}
	(void)ERR_pop_to_mark();
	return is_valid;
}
