/* SPDX-License-Identifier: Apache-2.0 */
#include "tls_context.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "thebes/base/text.h"
#include "thebes/tls_client.h"
#include "thebes/tls_system.h"
#include "tls_session.h"

/* ---- PEM ---- */

static void append_openssl_error(struct buf *why)
{
	char text[160] = "unknown error";
	unsigned long e = ERR_get_error();
	if (e) ERR_error_string_n(e, text, sizeof text);
	buf_append_str(why, text);
	ERR_clear_error();
}

/* Prevents OpenSSL from asking the terminal for the password of an encrypted entry. */
static int pem_no_password(char *to, int size, int for_writing, void *arg)
{
	(void)to;
	(void)size;
	(void)for_writing;
	(void)arg;
	return 0;
}

static BIO *bio_of(struct slice pem) { return BIO_new_mem_buf(pem.p, (int)size_min(pem.n, INT32_MAX)); }

/* Returns true if reading stopped at the end of the PEM data, which OpenSSL reports as an error too, and not at an
 * invalid entry. */
static bool pem_is_over(void)
{
	unsigned long e = ERR_peek_last_error();
	if (ERR_GET_LIB(e) != ERR_LIB_PEM || ERR_GET_REASON(e) != PEM_R_NO_START_LINE) return false;
	ERR_clear_error();
	return true;
}

static bool context_use_chain(SSL_CTX *ctx, struct slice pem)
{
	BIO *in = bio_of(pem);
	X509 *cert = PEM_read_bio_X509_AUX(in, NULL, pem_no_password, NULL);
	bool ok = cert && SSL_CTX_use_certificate(ctx, cert) == 1;
	X509_free(cert);
	while (ok && (cert = PEM_read_bio_X509(in, NULL, pem_no_password, NULL)) != NULL) {
		ok = SSL_CTX_add0_chain_cert(ctx, cert) == 1;
		if (!ok) X509_free(cert);
	}
	BIO_free(in);
	return ok && pem_is_over();
}

static bool context_use_key(SSL_CTX *ctx, struct slice pem)
{
	BIO *in = bio_of(pem);
	EVP_PKEY *key = PEM_read_bio_PrivateKey(in, NULL, pem_no_password, NULL);
	bool ok = key && SSL_CTX_use_PrivateKey(ctx, key) == 1 && SSL_CTX_check_private_key(ctx) == 1;
	EVP_PKEY_free(key);
	BIO_free(in);
	return ok;
}

/* Adds the authorities for client certificates. */
static bool context_use_authorities(struct tls_context *t, struct slice pem)
{
	SSL_CTX *ctx = t->ctx;
	BIO *in = bio_of(pem);
	X509_STORE *store = SSL_CTX_get_cert_store(ctx);
	X509 *cert;
	t->authorities = sk_X509_new_null();
	bool ok = t->authorities != NULL;
	while (ok && (cert = PEM_read_bio_X509(in, NULL, pem_no_password, NULL)) != NULL) {
		ok = X509_STORE_add_cert(store, cert) == 1 && SSL_CTX_add_client_CA(ctx, cert) == 1 &&
		     sk_X509_push(t->authorities, cert) > 0;
		if (!ok) X509_free(cert);
	}
	BIO_free(in);
	return ok && sk_X509_num(t->authorities) > 0 && pem_is_over();
}

/* ---- several certificates ---- */

static SSL_CTX *identity_at(const struct tls_context *t, size_t index) { return index ? t->others[index - 1] : t->ctx; }

static bool identity_suits(SSL *ssl, SSL_CTX *holder)
{
	const char *name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
	X509 *cert = SSL_CTX_get0_certificate(holder);
	if (name && X509_check_host(cert, name, 0, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS, NULL) != 1) return false;
	return SSL_check_chain(ssl, cert, SSL_CTX_get0_privatekey(holder), NULL) & CERT_PKEY_SIGN;
}

static int identity_choose(SSL *ssl, void *arg)
{
	const struct tls_context *t = arg;
	for (size_t i = 0; i <= t->other_count; i++) {
		SSL_CTX *holder = identity_at(t, i);
		STACK_OF(X509) *chain = NULL;
		if (!identity_suits(ssl, holder)) continue;
		(void)SSL_CTX_get0_chain_certs(holder, &chain);
		SSL_certs_clear(ssl);
		return SSL_use_cert_and_key(
			ssl, SSL_CTX_get0_certificate(holder), SSL_CTX_get0_privatekey(holder), chain, 1);
	}
	return 1;
}

static bool context_use_others(struct tls_context *t, const struct tls_options *o, struct buf *why)
{
	if (o->other_count == 0) return true;
	t->others = mem_alloc(o->other_count * sizeof(SSL_CTX *));
	SSL_CTX_set_cert_cb(t->ctx, identity_choose, t);
	while (t->other_count < o->other_count) {
		const struct tls_identity *identity = &o->others[t->other_count];
		SSL_CTX *holder = t->others[t->other_count++] = SSL_CTX_new(TLS_method());
		if (holder && context_use_chain(holder, identity->cert) && context_use_key(holder, identity->key))
			continue;
		buf_printf(why, "entry %zu: ", t->other_count + 1);
		return false;
	}
	return true;
}

/* ---- ciphers, curves and pins ---- */

/* A cipher that OpenSSL has dropped as insecure is skipped. */
static bool context_use_ciphers(SSL_CTX *ctx, struct tls_names names, struct buf *why)
{
	struct buf list = { 0 }, name = { 0 };
	bool has_1_3 = false, ok = true;
	for (size_t i = 0; ok && i < names.count; i++) {
		buf_clear(&name);
		buf_append_str(&name, names.at[i]);
		const char *end = strrchr(names.at[i], '_');
		if (end && strcmp(end, "_POLY1305") == 0) buf_append_str(&name, "_SHA256"); /* Go's older spelling */
		const char *own = OPENSSL_cipher_name(buf_str(&name));
		if (strcmp(own, "(NONE)") == 0)
			ok = strstr(names.at[i], "_WITH_RC4_128_SHA") || strstr(names.at[i], "_WITH_3DES_EDE_CBC_SHA");
		else if (slice_has_prefix(slice_of_str(own), SLICE("TLS_")))
			has_1_3 = true;
		else
			buf_printf(&list, "%s:", own);
		if (!ok) buf_printf(why, "unrecognized cipher %s", names.at[i]);
	}
	if (ok && list.n) {
		buf_append_str(&list, "!aNULL:!eNULL");
		ok = SSL_CTX_set_cipher_list(ctx, buf_str(&list)) == 1;
	} else if (ok && names.count) {
		ok = has_1_3 && SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION) == 1;
		if (!has_1_3) buf_append_str(why, "all of them are insecure");
	}
	buf_deinit(&list);
	buf_deinit(&name);
	return ok;
}

/* A curve that this version of OpenSSL lacks is skipped. */
static bool context_use_curves(SSL_CTX *ctx, struct tls_names names, struct buf *why)
{
	static const char *const curves[][2] = { { "X25519", "X25519" }, { "CurveP256", "P-256" },
		{ "CurveP384", "P-384" }, { "CurveP521", "P-521" }, { "X25519MLKEM768", "X25519MLKEM768" },
		{ "SecP256r1MLKEM768", "SecP256r1MLKEM768" }, { "SecP384r1MLKEM1024", "SecP384r1MLKEM1024" } };
	struct buf list = { 0 };
	bool ok = true, is_listed[COUNT_OF(curves)] = { false };
	for (size_t i = 0; ok && i < names.count; i++) {
		size_t k = 0;
		while (k < COUNT_OF(curves) && strcmp(curves[k][0], names.at[i]) != 0) k++;
		ok = k < COUNT_OF(curves);
		if (!ok) buf_printf(why, "unrecognized curve preference %s", names.at[i]);
		if (!ok || is_listed[k]) continue;
		is_listed[k] = true;
		if (SSL_CTX_ctrl(ctx, SSL_CTRL_SET_GROUPS_LIST, 0, (void *)(uintptr_t)curves[k][1]) == 1)
			buf_printf(&list, "%s%s", list.n ? ":" : "", curves[k][1]);
	}
	ERR_clear_error();
	if (ok && names.count) {
		ok = list.n && SSL_CTX_ctrl(ctx, SSL_CTRL_SET_GROUPS_LIST, 0, (void *)(uintptr_t)buf_str(&list)) == 1;
		if (!ok) buf_append_str(why, "the installed OpenSSL has none of them");
	}
	buf_deinit(&list);
	return ok;
}

static bool context_use_pins(struct tls_context *t, struct tls_names names, struct buf *why)
{
	for (size_t i = 0; i < names.count; i++) {
		struct slice text = slice_of_str(names.at[i]);
		if (text.n == (size_t)2 * SHA256_DIGEST_LENGTH && hex_decode(&t->pins, text)) continue;
		buf_append_str(why, names.at[i]);
		return false;
	}
	return true;
}

bool tls_context_has_pin(const struct tls_context *t, const X509 *cert)
{
	if (t->pins.n == 0) return true;
	uint8_t *key = NULL, digest[SHA256_DIGEST_LENGTH];
	int bytes = cert ? i2d_X509_PUBKEY(X509_get_X509_PUBKEY(cert), &key) : 0;
	if (bytes <= 0) return false;
	SHA256(key, (size_t)bytes, digest);
	OPENSSL_free(key);
	for (size_t at = 0; at < t->pins.n; at += sizeof digest)
		if (memcmp(t->pins.p + at, digest, sizeof digest) == 0) return true;
	return false;
}

/* ---- the context ---- */

static enum err context_fill(struct tls_context *t, const struct tls_options *o, enum tls_part *part)
{
	SSL_CTX *ctx = t->ctx;
	static const uint8_t session_id[] = "thebes";
	SSL_CTX_set_min_proto_version(ctx, o->is_1_3_only ? TLS1_3_VERSION : TLS1_2_VERSION);
	SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_IGNORE_UNEXPECTED_EOF |
					 SSL_OP_CIPHER_SERVER_PREFERENCE);
	SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
	SSL_CTX_set_session_id_context(ctx, session_id, sizeof session_id - 1);
	const bool verifies = o->verify || o->is_verify_optional;
	if (verifies) {
		SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER | (o->verify ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0), NULL);
		trust_install(ctx);
		tickets_install(ctx);
	}
	/* Trusts every configured authority, also an intermediate one whose root is not in ca_file. */
	X509_STORE_set_flags(SSL_CTX_get_cert_store(ctx), X509_V_FLAG_PARTIAL_CHAIN);
	*part = TLS_CERT;
	bool has_identity = !o->is_client || o->cert.n;
	if (has_identity && !context_use_chain(ctx, o->cert)) return ERR_INVALID;
	*part = TLS_KEY;
	if (has_identity && !context_use_key(ctx, o->key)) return ERR_INVALID;
	*part = TLS_CA;
	if (o->ca.n && !context_use_authorities(t, o->ca)) return ERR_INVALID;
	if (verifies && !o->ca.n && !tls_system_trust(ctx)) return ERR_INVALID;
	return OK;
}

static bool context_use_stapling(struct tls_context *t, enum tls_stapling which, struct buf *why)
{
	for (size_t i = 0; which != TLS_STAPLE_NONE && i <= t->other_count; i++) {
		if (stapled_certificate_add(t, identity_at(t, i), which)) continue;
		buf_append_str(why, "ocsp needs the issuer of each certificate, in its chain or in ca_file");
		return false;
	}
	if (t->stapled.count) SSL_CTX_set_tlsext_status_cb(t->ctx, staple_on_status_request);
	return true;
}

static enum err context_choose(struct tls_context *t, const struct tls_options *o, enum tls_part *part, struct buf *why)
{
	*part = TLS_CRL;
	if (!revocations_load(t, o->crl, why)) return ERR_INVALID;
	revocations_inspect_authorities(t, o->ca, o->crl.n > 0);
	*part = TLS_OTHERS;
	if (!context_use_others(t, o, why)) return ERR_INVALID;
	*part = TLS_STAPLING;
	if (!context_use_stapling(t, o->stapling, why)) return ERR_INVALID;
	*part = TLS_CIPHERS;
	if (!context_use_ciphers(t->ctx, o->ciphers, why)) return ERR_INVALID;
	*part = TLS_CURVES;
	if (!context_use_curves(t->ctx, o->curves, why)) return ERR_INVALID;
	*part = TLS_PINS;
	return context_use_pins(t, o->pins, why) ? OK : ERR_INVALID;
}

enum err tls_context_new(struct tls_context **out, const struct tls_options *o, enum tls_part *part, struct buf *why)
{
	struct tls_context *t = NEW(struct tls_context);
	t->refs = 1;
	t->ocsp_skew_s = o->ocsp_skew_s;
	t->ctx = SSL_CTX_new(TLS_method());
	*part = TLS_CERT;
	enum err e = t->ctx ? context_fill(t, o, part) : ERR_NO_MEMORY;
	if (e == OK) e = context_choose(t, o, part, why);
	if (e != OK) {
		if (*part <= TLS_CA || *part == TLS_OTHERS || ERR_peek_error()) append_openssl_error(why);
		tls_context_unref(t);
		return e;
	}
	*out = t;
	return OK;
}

struct tls_context *tls_client_context_new(struct slice ca, const struct tls_identity *own, struct buf *why)
{
	const struct tls_options options = { .ca = ca,
		.cert = own ? own->cert : SLICE_NULL,
		.key = own ? own->key : SLICE_NULL,
		.verify = true,
		.is_client = true };
	struct tls_context *context;
	enum tls_part part;
	return tls_context_new(&context, &options, &part, why) == OK ? context : NULL;
}

int64_t x509_time_s(const ASN1_TIME *time)
{
	struct tm parts;
	return time && ASN1_TIME_to_tm(time, &parts) == 1 ? (int64_t)timegm(&parts) : INT64_MAX;
}

static int64_t certificate_expiry_s(const X509 *cert) { return x509_time_s(cert ? X509_get0_notAfter(cert) : NULL); }

static int64_t chain_expiry_s(SSL_CTX *holder)
{
	STACK_OF(X509) *chain = NULL;
	int64_t first = certificate_expiry_s(SSL_CTX_get0_certificate(holder));
	(void)SSL_CTX_get0_chain_certs(holder, &chain);
	for (int i = 0; i < sk_X509_num(chain); i++) {
		int64_t expiry = certificate_expiry_s(sk_X509_value(chain, i));
		if (expiry < first) first = expiry;
	}
	return first;
}

int64_t tls_context_expiry_s(const struct tls_context *t)
{
	int64_t first = INT64_MAX;
	for (size_t i = 0; i <= t->other_count; i++) {
		int64_t expiry = chain_expiry_s(identity_at(t, i));
		if (expiry < first) first = expiry;
	}
	return first;
}

void tls_context_set_name(struct tls_context *t, const char *name) { t->name = name; }

struct tls_context *tls_context_ref(struct tls_context *t)
{
	t->refs++;
	return t;
}

void tls_context_unref(struct tls_context *t)
{
	if (!t || --t->refs > 0) return;
	SSL_CTX_free(t->ctx);
	for (size_t i = 0; i < t->other_count; i++) SSL_CTX_free(t->others[i]);
	mem_free((void *)t->others);
	for (size_t i = 0; i < t->stapled.count; i++) X509_free(t->stapled.items[i].issuer);
	array_deinit(&t->stapled);
	buf_deinit(&t->pins);
	sk_X509_pop_free(t->authorities, X509_free);
	revocations_free(t);
	mem_free(t);
}
