/* SPDX-License-Identifier: Apache-2.0 */
/* Prints, parses and verifies tokens. */
#include "token.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>

#include "thebes/auth_oidc.h"

enum { AT_KIND, AT_HOW, AT_FLAGS, AT_EXPIRY, AT_RANDOM = AT_EXPIRY + 8, AT_USER = AT_RANDOM + 8, MAC_BYTES = 32 };

/* A token has no field for it, so the tag of a key takes a part of the random number, behind this pattern. */
enum { HAS_KEY_TAG = 0x6b6579, PATTERN_SHIFT = 40, KEY_TAG_SHIFT = PATTERN_SHIFT - OIDC_KEY_TAG_BITS };

static uint64_t token_random_field(const struct token *t)
{
	if (!t->key_tag) return t->random;
	return (uint64_t)HAS_KEY_TAG << PATTERN_SHIFT | (uint64_t)t->key_tag << KEY_TAG_SHIFT |
	       t->random % (1U << KEY_TAG_SHIFT);
}

static void token_sign(struct slice fields, const struct token_signer *signer, uint8_t mac[MAC_BYTES])
{
	const struct slice parts[] = { fields, signer->account, signer->secret };
	struct buf input = { 0 };
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		buf_append_le64(&input, parts[i].n);
		buf_append_slice(&input, parts[i]);
	}
	bool is_signed = HMAC(EVP_sha256(), signer->key, TOKEN_KEY_BYTES, input.p, input.n, mac, NULL) != NULL;
	ASSERT(is_signed);
	OPENSSL_cleanse(input.p, input.n);
	buf_deinit(&input);
}

void token_print(struct buf *text, const struct token *t, const struct token_signer *signer)
{
	struct buf bytes = { 0 };
	uint8_t mac[MAC_BYTES];
	buf_append_byte(&bytes, (uint8_t)t->kind);
	buf_append_byte(&bytes, (uint8_t)t->how);
	buf_append_byte(&bytes, t->is_password_empty);
	buf_append_le64(&bytes, t->expiry_ms);
	buf_append_le64(&bytes, token_random_field(t));
	buf_append_slice(&bytes, t->user);
	token_sign(buf_slice(&bytes), signer, mac);
	buf_append(&bytes, mac, sizeof mac);
	buf_append_slice(text, TOKEN_PREFIX);
	hex_encode(text, buf_slice(&bytes));
	buf_deinit(&bytes);
}

bool token_parse(struct slice text, struct buf *bytes, struct token *t)
{
	if (text.n > TOKEN_TEXT_BYTES_MAX || !slice_has_prefix(text, TOKEN_PREFIX)) return false;
	if (!hex_decode(bytes, slice_from(text, TOKEN_PREFIX.n)) || bytes->n < AT_USER + MAC_BYTES) return false;
	const uint8_t *p = bytes->p;
	if (p[AT_KIND] > WEB_TOKEN_REFRESH || p[AT_HOW] < AUTH_BY_NAME || p[AT_HOW] > AUTH_BY_JWT || p[AT_FLAGS] > 1)
		return false;
	*t = (struct token) { .kind = (enum web_token_kind)p[AT_KIND],
		.how = (enum auth_how)p[AT_HOW],
		.is_password_empty = p[AT_FLAGS],
		.expiry_ms = le64_get(p + AT_EXPIRY),
		.random = le64_get(p + AT_RANDOM),
		.user = slice_of(p + AT_USER, bytes->n - AT_USER - MAC_BYTES) };
	if (t->how == AUTH_BY_JWT && t->random >> PATTERN_SHIFT == HAS_KEY_TAG)
		t->key_tag = (uint32_t)(t->random >> KEY_TAG_SHIFT) % (1U << OIDC_KEY_TAG_BITS);
	return true;
}

bool token_is_signed(struct slice bytes, const struct token_signer *signer)
{
	uint8_t mac[MAC_BYTES];
	ASSERT(bytes.n >= AT_USER + MAC_BYTES);
	token_sign(slice_first(bytes, bytes.n - MAC_BYTES), signer, mac);
	return CRYPTO_memcmp(mac, bytes.p + bytes.n - MAC_BYTES, MAC_BYTES) == 0;
}
