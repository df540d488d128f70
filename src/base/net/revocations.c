/* SPDX-License-Identifier: Apache-2.0 */
/* The certificate revocation lists of a context (RFC 5280 §5). OpenSSL's own check refuses every certificate whose authority
 * has no current list, so one missed update would lock out a fleet. Here a list refuses only the certificates that it names,
 * and does so whatever its dates are.
 *
 * The signature of a list is verified once, when it is loaded, if its authority is configured. The list of another authority
 * counts too, because peers may send an intermediate one: the file comes from the operator, and can admit nobody. */
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "crl_file.h"
#include "tls_context.h"

enum { AUTHORITY_DEPTH_MAX = 8 }; /* ends the walk through authorities that have signed each other */

struct revocation_list {
	X509_CRL *crl;             /* owned */
	ASN1_OCTET_STRING *key_id; /* owned: distinguishes authorities of one name; NULL: not known */
	bool is_verified;
};

/* ---- loading ---- */

static bool list_verify(struct revocation_list *list, const STACK_OF(X509) * authorities, struct buf *why)
{
	const X509_NAME *issuer = X509_CRL_get_issuer(list->crl);
	bool is_named = false;
	for (int i = 0; !list->is_verified && i < sk_X509_num(authorities); i++) {
		X509 *authority = sk_X509_value(authorities, i);
		if (X509_NAME_cmp(issuer, X509_get_subject_name(authority)) != 0) continue;
		is_named = true;
		list->is_verified = X509_CRL_verify(list->crl, X509_get0_pubkey(authority)) == 1;
		if (list->is_verified && !list->key_id && X509_get0_subject_key_id(authority))
			list->key_id = ASN1_OCTET_STRING_dup(X509_get0_subject_key_id(authority));
	}
	if (list->is_verified || !is_named) return true;
	buf_append_str(why, "the list of ");
	x509_name_print(why, issuer);
	buf_append_str(why, " is not signed by the authority of that name in ca_file");
	return false;
}

static bool revocations_add(struct tls_context *t, X509_CRL *crl /* taken */, struct buf *why)
{
	AUTHORITY_KEYID *id = X509_CRL_get_ext_d2i(crl, NID_authority_key_identifier, NULL, NULL);
	struct revocation_list *list = array_add(&t->lists);
	*list = (struct revocation_list) { .crl = crl,
		.key_id = id && id->keyid ? ASN1_OCTET_STRING_dup(id->keyid) : NULL };
	AUTHORITY_KEYID_free(id);
	if (!list_verify(list, t->authorities, why)) return false;
	sk_X509_REVOKED_sort(X509_CRL_get_REVOKED(crl)); /* else the first handshake would */
	return true;
}

bool revocations_load(struct tls_context *t, struct slice bytes, struct buf *why)
{
	if (bytes.n == 0) return true;
	struct crl_file file = crl_file_read(bytes);
	const int count = sk_X509_CRL_num(file.lists);
	bool ok = count > 0 && !file.damaged_line;
	if (file.damaged_line)
		buf_printf(why, "list %d is damaged or incomplete, in line %zu", count + 1, file.damaged_line);
	else if (!ok)
		buf_append_str(why, "list 1 is damaged or missing: the file has neither \"BEGIN X509 CRL\" nor DER");

	for (X509_CRL *crl; ok && (crl = sk_X509_CRL_shift(file.lists)) != NULL;) ok = revocations_add(t, crl, why);
	if (file.ignored_count)
		buf_printf(&t->file_warnings,
			"ignores %zu part%s that %s no revocation list, from line %zu on. If a download has failed, "
			"the "
			"certificates in that list are accepted\n",
			file.ignored_count, file.ignored_count == 1 ? "" : "s", file.ignored_count == 1 ? "is" : "are",
			file.ignored_line);
	crl_file_deinit(&file);
	ERR_clear_error();
	return ok;
}

static bool revocations_include(const struct tls_context *t, const X509_CRL *crl)
{
	for (size_t i = 0; i < t->lists.count; i++)
		if (X509_CRL_match(t->lists.items[i].crl, crl) == 0) return true;
	return false;
}

/* A skipped authority is not trusted, but the walk in revocations_find ends below it. */
void revocations_inspect_authorities(struct tls_context *t, struct slice ca_file, bool has_crl_file)
{
	struct crl_file file = crl_file_read(ca_file);
	const size_t used = t->authorities ? (size_t)sk_X509_num(t->authorities) : 0;
	size_t ignored = 0;
	for (int i = 0; i < sk_X509_CRL_num(file.lists); i++)
		ignored += !revocations_include(t, sk_X509_CRL_value(file.lists, i));

	if (ignored && !has_crl_file)
		buf_append_str(&t->file_warnings, "is not set, and the revocation lists in ca_file have no effect\n");
	else if (ignored)
		buf_printf(&t->file_warnings,
			"lacks %zu of the revocation lists in ca_file, where they have no effect. Move them here\n",
			ignored);
	if (file.certificate_count > used && has_crl_file)
		buf_printf(&t->file_warnings,
			"may miss a revoked authority, because %zu of the certificates in ca_file cannot be read. "
			"Convert them to plain PEM with `openssl x509`\n",
			file.certificate_count - used);
	crl_file_deinit(&file);
}

void revocations_free(struct tls_context *t)
{
	for (size_t i = 0; i < t->lists.count; i++) {
		X509_CRL_free(t->lists.items[i].crl);
		ASN1_OCTET_STRING_free(t->lists.items[i].key_id);
	}
	array_deinit(&t->lists);
	buf_deinit(&t->file_warnings);
}

/* ---- checks ---- */

/* The issuer, which may be NULL, can have another key identifier than its certificate names. */
static bool certificate_is_revoked(const struct tls_context *t, X509 *certificate, X509 *issuer)
{
	const ASN1_OCTET_STRING *issuer_id = issuer ? X509_get0_subject_key_id(issuer) : NULL;
	const ASN1_OCTET_STRING *key_id = X509_get0_authority_key_id(certificate);
	ARRAY_EACH (list, &t->lists) {
		X509_REVOKED *entry;
		if (key_id && list->key_id && ASN1_OCTET_STRING_cmp(key_id, list->key_id) != 0 &&
			!(issuer_id && ASN1_OCTET_STRING_cmp(issuer_id, list->key_id) == 0))
			continue;
		if (X509_CRL_get0_by_cert(list->crl, &entry, certificate) == 1) return true; /* by issuer and serial */
	}
	return false;
}

/* Returns NULL for a root. */
static X509 *authority_parent(const struct tls_context *t, X509 *child)
{
	if (X509_get_extension_flags(child) & EXFLAG_SS) return NULL;
	for (int i = 0; i < sk_X509_num(t->authorities); i++)
		if (X509_check_issued(sk_X509_value(t->authorities, i), child) == X509_V_OK)
			return sk_X509_value(t->authorities, i);
	return NULL;
}

/* A chain ends with the first configured authority, so the configured ones above it are checked too. */
X509 *revocations_find(const struct tls_context *t, const STACK_OF(X509) * chain)
{
	X509 *at = NULL;
	if (t->lists.count == 0) return NULL;
	for (int i = 0; i < sk_X509_num(chain); i++) {
		at = sk_X509_value(chain, i);
		if (certificate_is_revoked(t, at, sk_X509_value(chain, i + 1))) return at;
	}
	for (unsigned depth = 0; at && depth < AUTHORITY_DEPTH_MAX; depth++) {
		at = authority_parent(t, at);
		if (at && certificate_is_revoked(t, at, NULL)) return at;
	}
	return NULL;
}

/* ---- for operators ---- */

int64_t tls_context_next_update_s(const struct tls_context *t)
{
	int64_t first = INT64_MAX;
	for (size_t i = 0; i < t->lists.count; i++) {
		const int64_t due = x509_time_s(X509_CRL_get0_nextUpdate(t->lists.items[i].crl));
		if (due < first) first = due;
	}
	return first;
}

static void list_warn(struct buf *lines, const struct revocation_list *list, const char *text)
{
	buf_append_str(lines, "the list of ");
	x509_name_print(lines, X509_CRL_get_issuer(list->crl));
	buf_printf(lines, " %s\n", text);
}

void tls_context_warn_of_lists(const struct tls_context *t, struct buf *lines)
{
	buf_append_slice(lines, buf_slice(&t->file_warnings));
	ARRAY_EACH (list, &t->lists) {
		const ASN1_TIME *due = X509_CRL_get0_nextUpdate(list->crl);
		if (!list->is_verified)
			list_warn(lines, list,
				"is from an authority that is not in ca_file: its signature is not checked, and it "
				"applies only to certificates of that authority");
		if (due && X509_cmp_current_time(due) < 0)
			list_warn(lines, list,
				"is past its next update: it still applies, but may lack later revocations");
	}
}
