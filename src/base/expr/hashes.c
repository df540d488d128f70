/* SPDX-License-Identifier: Apache-2.0 */
/* The functions that hash a text. Users store their results, so these never change. */
#include "expr_internal.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

enum { DIGEST_WORK = 1000, HMAC_WORK = 3000, DIGEST_BYTE_WORK = 2 };

/* `key` may be NULL. */
static struct expr_value text_digest(
	const EVP_MD *type, struct slice text, const struct slice *key, struct expr_input *in)
{
	uint8_t digest[EVP_MAX_MD_SIZE];
	unsigned n = 0;
	if (!input_spend(in, (key ? HMAC_WORK : DIGEST_WORK) + DIGEST_BYTE_WORK * (uint64_t)text.n)) return VALUE_NULL;
	if (key ? !HMAC(type, key->n ? (const void *)key->p : "", (int)key->n, text.p, text.n, digest, &n)
		: !EVP_Digest(text.p, text.n, digest, &n, type, NULL)) {
		ERR_clear_error();
		return input_fail(in, "the OpenSSL of this server refuses the hash function");
	}
	struct buf hex = { 0 };
	hex_encode(&hex, slice_of(digest, n));
	const struct expr_value v = input_copy(in, TYPE_STRING, buf_slice(&hex));
	buf_deinit(&hex);
	return v;
}

static struct expr_value call_md5(const struct expr_value *a, struct expr_input *in)
{
	return text_digest(EVP_md5(), a[0].text, NULL, in);
}

static struct expr_value call_sha1(const struct expr_value *a, struct expr_input *in)
{
	return text_digest(EVP_sha1(), a[0].text, NULL, in);
}

static struct expr_value call_sha256(const struct expr_value *a, struct expr_input *in)
{
	return text_digest(EVP_sha256(), a[0].text, NULL, in);
}

static struct expr_value call_hmac_sha256(const struct expr_value *a, struct expr_input *in)
{
	return text_digest(EVP_sha256(), a[0].text, &a[1].text, in);
}

static struct expr_value call_hash(const struct expr_value *a, struct expr_input *in)
{
	return number_from_integer(hash_bytes(a[0].text.p, a[0].text.n, 0), in);
}

const struct expr_function expr_hash_functions[] = {
	{ "hash", "s", TYPES_NUMBER, call_hash, 0 },
	{ "hmac_sha256", "ss", TYPES_STRING, call_hmac_sha256, 0 },
	{ "md5", "s", TYPES_STRING, call_md5, 0 },
	{ "sha1", "s", TYPES_STRING, call_sha1, 0 },
	{ "sha256", "s", TYPES_STRING, call_sha256, 0 },
	{ 0 },
};
