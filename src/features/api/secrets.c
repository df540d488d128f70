/* SPDX-License-Identifier: Apache-2.0 */
/* Secrets on their way into a backup and back. An answer passes the router, where other users of the account may
 * subscribe, so none has a secret in plain text.
 *
 *   secrets of an object  nonce | XChaCha20-Poly1305 under the setting backup_key. The account, the kind, the name and the
 *                         other fields are authenticated, so a restore cannot lead a secret to another address
 *   hash of a password    a sealed box for the public key in the request */
#include "thebes/api_secrets.h"

#include <jansson.h>
#include <sodium.h>
#include <stdlib.h>

#include "thebes/conf.h"

enum {
	NONCE_BYTES = crypto_aead_xchacha20poly1305_ietf_NPUBBYTES,
	TAG_BYTES = crypto_aead_xchacha20poly1305_ietf_ABYTES,
	KEY_BYTES = crypto_aead_xchacha20poly1305_ietf_KEYBYTES,
	SEALED_BODY_BYTES_MAX = 2 * OBJECT_JSON_BYTES_MAX,
};

static bool backup_key_derive(const struct api *a, uint8_t key[KEY_BYTES])
{
	const struct slice purpose = SLICE("thebes backup secrets 1");
	struct slice text = slice_of_str(a->conf ? a->conf->backup_key : NULL);
	return text.n && sodium_init() >= 0 &&
	       crypto_generichash(key, KEY_BYTES, text.p, text.n, purpose.p, purpose.n) == 0;
}

static void seal_context_print(struct buf *b, const struct object *o, const json_t *fields)
{
	char *text = json_dumps(fields, JSON_COMPACT | JSON_SORT_KEYS);
	buf_append_le32(b, (uint32_t)o->account.n);
	buf_printf(
		b, "%.*s%.*s.%.*s.%s", SLICE_FMT(o->account), SLICE_FMT(o->kind), SLICE_FMT(o->name), text ? text : "");
	free(text);
}

void api_sealed_secrets_print(struct buf *b, const struct api *a, const struct object *o)
{
	uint8_t key[KEY_BYTES];
	if (o->secrets.n == 0 || !backup_key_derive(a, key)) return;
	struct buf context = { 0 };
	json_t *fields = json_loadb((const char *)o->json.p, o->json.n, 0, NULL);
	size_t n = NONCE_BYTES + o->secrets.n + TAG_BYTES;
	uint8_t *sealed = mem_alloc(n);
	seal_context_print(&context, o, fields);
	io_random(a->io, sealed, NONCE_BYTES);
	(void)crypto_aead_xchacha20poly1305_ietf_encrypt(
		sealed + NONCE_BYTES, NULL, o->secrets.p, o->secrets.n, context.p, context.n, NULL, sealed, key);
	json_put_base64(b, "sealed_secrets", slice_of(sealed, n));
	sodium_memzero(key, sizeof key);
	mem_free(sealed);
	json_decref(fields);
	buf_deinit(&context);
}

json_t *api_secrets_unseal(const struct api *a, const struct object *o, const json_t *fields, const char *text)
{
	struct buf sealed = { 0 }, context = { 0 };
	uint8_t key[KEY_BYTES];
	json_t *secrets = NULL;
	if (base64_decode(&sealed, slice_of_str(text)) && sealed.n > NONCE_BYTES + TAG_BYTES &&
		backup_key_derive(a, key)) {
		size_t n = sealed.n - NONCE_BYTES - TAG_BYTES;
		uint8_t *plain = mem_alloc(n);
		seal_context_print(&context, o, fields);
		if (crypto_aead_xchacha20poly1305_ietf_decrypt(plain, NULL, NULL, sealed.p + NONCE_BYTES,
			    sealed.n - NONCE_BYTES, context.p, context.n, sealed.p, key) == 0)
			secrets = json_loadb((const char *)plain, n, 0, NULL);
		sodium_memzero(plain, n);
		sodium_memzero(key, sizeof key);
		mem_free(plain);
	}
	buf_deinit(&sealed);
	buf_deinit(&context);
	return secrets;
}

bool api_sealed_secrets_open(struct api_request *r)
{
	const struct slice member = SLICE("\"sealed_secrets\"");
	if (r->body.n == 0 || r->body.n > SEALED_BODY_BYTES_MAX || !memmem(r->body.p, r->body.n, member.p, member.n))
		return true;
	json_t *root = json_loadb((const char *)r->body.p, r->body.n, JSON_REJECT_DUPLICATES, NULL);
	json_t *fields = json_object_get(root, "fields");
	const char *sealed = json_string_value(json_object_get(root, "sealed_secrets"));
	bool is_sealed = sealed && json_is_object(fields);
	const struct object o = {
		.account = r->account->name, .kind = slice_of_str(r->stream), .name = slice_of_str(r->consumer)
	};
	json_t *secrets = is_sealed ? api_secrets_unseal(r->api, &o, fields, sealed) : NULL;
	bool is_open = secrets && json_object_update_new(fields, secrets) == 0;
	if (is_open) {
		(void)json_object_del(root, "sealed_secrets");
		char *text = json_dumps(root, JSON_COMPACT);
		buf_clear(&r->body);
		buf_append_str(&r->body, text ? text : "");
		free(text);
	}
	json_decref(root);
	return !is_sealed || is_open || js_error_set(&r->error, JS_OBJECT_SEALED, NULL);
}

bool api_sealed_hash_print(struct buf *b, struct slice hash, struct slice public_key)
{
	uint8_t *sealed = mem_alloc(hash.n + crypto_box_SEALBYTES);
	bool is_sealed = public_key.n == crypto_box_PUBLICKEYBYTES && sodium_init() >= 0 &&
			 crypto_box_seal(sealed, hash.p, hash.n, public_key.p) == 0;
	if (is_sealed) json_put_base64(b, "sealed_hash", slice_of(sealed, hash.n + crypto_box_SEALBYTES));
	mem_free(sealed);
	return is_sealed;
}
