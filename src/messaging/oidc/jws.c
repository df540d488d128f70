/* SPDX-License-Identifier: Apache-2.0 */
/* Reads tokens and keys, and verifies signatures with OpenSSL. */
#include "jws.h"

#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>
#include <openssl/rsa.h>

#include "thebes/jwt.h"

enum { RSA_BITS_MIN = 2048, RSA_BITS_MAX = 8192, RSA_EXPONENT_BITS_MAX = 33 };
enum { KEYS_TRIED_MAX = 8 }; /* for a token without a key id */

static const struct jws_algorithm {
	const char *name, *key_type, *curve, *digest;
	int coordinate_bytes; /* of ECDSA */
	bool is_pss;
} jws_algorithms[] = {
	{ "RS256", "RSA", NULL, "SHA256", 0, false },
	{ "RS384", "RSA", NULL, "SHA384", 0, false },
	{ "RS512", "RSA", NULL, "SHA512", 0, false },
	{ "PS256", "RSA", NULL, "SHA256", 0, true },
	{ "PS384", "RSA", NULL, "SHA384", 0, true },
	{ "PS512", "RSA", NULL, "SHA512", 0, true },
	{ "ES256", "EC", "P-256", "SHA256", 32, false },
	{ "ES384", "EC", "P-384", "SHA384", 48, false },
	{ "ES512", "EC", "P-521", "SHA512", 66, false },
	{ "EdDSA", "OKP", "Ed25519", NULL, 0, false },
	{ "Ed25519", "OKP", "Ed25519", NULL, 0, false },
};

struct jws_key {
	json_t *jwk;   /* shared (ref) */
	EVP_PKEY *key; /* owned */
	uint32_t checksum;
};

/* ---- tokens ---- */

static json_t *jws_part_load(struct slice part, struct buf *text)
{
	if (!base64url_decode(text, part) || text->n == 0) return NULL;
	/* A claim may be an integer beyond 64 bits. Conditions read the text, so they lose no digits. */
	json_t *root = json_loadb((const char *)text->p, text->n, JSON_REJECT_DUPLICATES, NULL);
	if (!root)
		root = json_loadb(
			(const char *)text->p, text->n, JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL, NULL);
	if (json_is_object(root)) return root;
	json_decref(root);
	return NULL;
}

const char *jws_parse(struct jws *t, struct slice text)
{
	struct slice payload = jwt_payload(text);
	struct buf header = { 0 };
	*t = (struct jws) { 0 };
	if (payload.n == 0) return "the token is no signed JWT; opaque and encrypted tokens cannot be checked";
	size_t payload_at = (size_t)(payload.p - text.p);
	t->covered = slice_first(text, payload_at + payload.n);
	t->header = jws_part_load(slice_first(text, payload_at - 1), &header);
	t->claims = jws_part_load(payload, &t->claims_text);
	buf_deinit(&header);
	if (!t->header || !t->claims) return "the token's header or claims are no JSON object with unique members";
	if (!base64url_decode(&t->signature, slice_from(text, t->covered.n + 1)))
		return "the token's signature is not in base64url";
	for (size_t i = 0; i < COUNT_OF(jws_algorithms); i++)
		if (json_field_is(t->header, "alg", jws_algorithms[i].name)) t->algorithm = &jws_algorithms[i];
	return NULL;
}

void jws_deinit(struct jws *t)
{
	json_decref(t->header);
	json_decref(t->claims);
	buf_deinit(&t->claims_text);
	buf_deinit(&t->signature);
	*t = (struct jws) { 0 };
}

/* ---- keys ---- */

static bool jwk_fits(const json_t *jwk, const struct jws_algorithm *a)
{
	return json_field_is(jwk, "kty", a->key_type) && (!a->curve || json_field_is(jwk, "crv", a->curve)) &&
	       (!json_get_field(jwk, "alg") || json_field_is(jwk, "alg", a->name)) &&
	       (!json_get_field(jwk, "use") || json_field_is(jwk, "use", "sig"));
}

/* Some providers pad these members. */
static bool jwk_decode(const json_t *jwk, const char *member, struct buf *to)
{
	struct slice text = json_get_slice(jwk, member);
	while (text.n && text.p[text.n - 1] == '=') text.n--;
	return text.n && base64url_decode(to, text);
}

static BIGNUM *jwk_number(const json_t *jwk, const char *member)
{
	struct buf bytes = { 0 };
	BIGNUM *number = jwk_decode(jwk, member, &bytes) ? BN_bin2bn(bytes.p, (int)bytes.n, NULL) : NULL;
	buf_deinit(&bytes);
	return number;
}

static EVP_PKEY *jwk_build(const char *type, OSSL_PARAM_BLD *builder)
{
	EVP_PKEY *key = NULL;
	EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
	OSSL_PARAM *params = OSSL_PARAM_BLD_to_param(builder);
	if (context && params && EVP_PKEY_fromdata_init(context) == 1)
		(void)EVP_PKEY_fromdata(context, &key, EVP_PKEY_PUBLIC_KEY, params);
	OSSL_PARAM_free(params);
	EVP_PKEY_CTX_free(context);
	return key;
}

static EVP_PKEY *jwk_load_rsa(const json_t *jwk, OSSL_PARAM_BLD *builder)
{
	BIGNUM *n = jwk_number(jwk, "n"), *e = jwk_number(jwk, "e");
	bool is_good = n && e && BN_num_bits(n) >= RSA_BITS_MIN && BN_num_bits(n) <= RSA_BITS_MAX && BN_is_odd(e) &&
		       !BN_is_one(e) && BN_num_bits(e) <= RSA_EXPONENT_BITS_MAX &&
		       OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_N, n) &&
		       OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_E, e);
	EVP_PKEY *key = is_good ? jwk_build("RSA", builder) : NULL;
	BN_free(n);
	BN_free(e);
	return key;
}

static bool jwk_append_coordinate(const json_t *jwk, const char *member, int bytes, struct buf *to)
{
	BIGNUM *number = jwk_number(jwk, member);
	bool fits = number && BN_bn2binpad(number, buf_reserve(to, (size_t)bytes), bytes) == bytes;
	if (fits) to->n += (size_t)bytes;
	BN_free(number);
	return fits;
}

static EVP_PKEY *jwk_load_point(const json_t *jwk, const struct jws_algorithm *a, OSSL_PARAM_BLD *builder)
{
	struct buf point = { 0 };
	bool is_good;
	if (a->coordinate_bytes) {
		buf_append_byte(&point, POINT_CONVERSION_UNCOMPRESSED);
		is_good = jwk_append_coordinate(jwk, "x", a->coordinate_bytes, &point) &&
			  jwk_append_coordinate(jwk, "y", a->coordinate_bytes, &point) &&
			  OSSL_PARAM_BLD_push_utf8_string(builder, OSSL_PKEY_PARAM_GROUP_NAME, a->curve, 0);
	} else {
		is_good = jwk_decode(jwk, "x", &point);
	}
	is_good = is_good && OSSL_PARAM_BLD_push_octet_string(builder, OSSL_PKEY_PARAM_PUB_KEY, point.p, point.n);
	EVP_PKEY *key = is_good ? jwk_build(a->coordinate_bytes ? "EC" : a->curve, builder) : NULL;
	buf_deinit(&point);
	return key;
}

static EVP_PKEY *jwk_load(const json_t *jwk)
{
	for (const struct jws_algorithm *a = jws_algorithms; a < jws_algorithms + COUNT_OF(jws_algorithms); a++) {
		if (!jwk_fits(jwk, a)) continue;
		OSSL_PARAM_BLD *builder = OSSL_PARAM_BLD_new();
		ASSERT(builder);
		EVP_PKEY *key = a->curve ? jwk_load_point(jwk, a, builder) : jwk_load_rsa(jwk, builder);
		OSSL_PARAM_BLD_free(builder);
		ERR_clear_error();
		return key;
	}
	return NULL;
}

static uint32_t jwk_checksum(const json_t *jwk)
{
	const struct slice number = json_get_slice(jwk, json_field_is(jwk, "kty", "RSA") ? "n" : "x");
	return crc32c(0, number.p, number.n);
}

uint32_t jws_key_checksum(const struct jws_keys *keys, size_t index) { return keys->at[index].checksum; }

bool jws_keys_parse(struct jws_keys *keys, struct slice text)
{
	json_t *root = text.n ? json_loadb((const char *)text.p, text.n, 0, NULL) : NULL;
	const json_t *list = json_object_get(root, "keys");
	size_t count = json_array_size(list);
	bool is_set = json_is_array(list) && count <= JWS_KEYS_MAX;
	*keys = (struct jws_keys) { .at = is_set ? mem_alloc((count + 1) * sizeof *keys->at) : NULL };
	for (size_t i = 0; is_set && i < count; i++) {
		EVP_PKEY *key = jwk_load(json_array_get(list, i));
		if (key)
			keys->at[keys->count++] = (struct jws_key) { json_incref(json_array_get(list, i)), key,
				jwk_checksum(json_array_get(list, i)) };
	}
	json_decref(root);
	return is_set;
}

void jws_keys_deinit(struct jws_keys *keys)
{
	for (size_t i = 0; i < keys->count; i++) {
		json_decref(keys->at[i].jwk);
		EVP_PKEY_free(keys->at[i].key);
	}
	mem_free(keys->at);
	*keys = (struct jws_keys) { 0 };
}

/* ---- signatures ---- */

/* A token has the two numbers of ECDSA side by side (RFC 7518 §3.4), and OpenSSL expects DER. */
static void jws_append_der(struct buf *to, struct slice pair, int bytes)
{
	if (pair.n != 2 * (size_t)bytes) return;
	ECDSA_SIG *signature = ECDSA_SIG_new();
	uint8_t *der = NULL;
	bool is_made = signature && ECDSA_SIG_set0(signature, BN_bin2bn(pair.p, bytes, NULL),
					    BN_bin2bn(pair.p + bytes, bytes, NULL));
	ASSERT(is_made);
	int n = i2d_ECDSA_SIG(signature, &der);
	if (n > 0) buf_append(to, der, (size_t)n);
	OPENSSL_free(der);
	ECDSA_SIG_free(signature);
}

static bool jws_is_signed_by(const struct jws *t, EVP_PKEY *key)
{
	const struct jws_algorithm *a = t->algorithm;
	struct buf der = { 0 };
	if (a->coordinate_bytes) jws_append_der(&der, buf_slice(&t->signature), a->coordinate_bytes);
	struct slice signature = buf_slice(a->coordinate_bytes ? &der : &t->signature);
	EVP_MD_CTX *context = EVP_MD_CTX_new();
	EVP_PKEY_CTX *options = NULL;
	bool is_signed = context && signature.n &&
			 EVP_DigestVerifyInit_ex(context, &options, a->digest, NULL, NULL, key, NULL) == 1;
	if (is_signed && a->is_pss)
		is_signed = EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) > 0 &&
			    EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) > 0;
	is_signed = is_signed && EVP_DigestVerify(context, signature.p, signature.n, t->covered.p, t->covered.n) == 1;
	EVP_MD_CTX_free(context);
	ERR_clear_error(); /* TLS on this thread reads the same queue */
	buf_deinit(&der);
	return is_signed;
}

enum jws_proof jws_verify(const struct jws *t, const struct jws_keys *keys, size_t *index)
{
	struct slice id = json_get_slice(t->header, "kid");
	size_t tried = 0;
	ASSERT(t->algorithm);
	for (size_t i = 0; i < keys->count && tried < KEYS_TRIED_MAX; i++) {
		const struct jws_key *k = &keys->at[i];
		if (id.n ? !slice_eq(id, json_get_slice(k->jwk, "kid")) : !jwk_fits(k->jwk, t->algorithm)) continue;
		if (index) *index = i;
		if (jwk_fits(k->jwk, t->algorithm) && jws_is_signed_by(t, k->key)) return JWS_SIGNED;
		tried++;
	}
	return tried ? JWS_WRONG_SIGNATURE : JWS_UNKNOWN_KEY;
}
