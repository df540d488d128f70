/* SPDX-License-Identifier: Apache-2.0 */
/* Three fields of a tier:
 *
 *   encryption_key  a secret: the user's key for new objects
 *   known_keys      a secret that the server keeps: every key that the tier has had, derived, in base64
 *   encrypted       true if it has an encryption_key. A restore that lacks the secrets is refused by it */
#include "keys.h"

#include "thebes/cipher_text.h"
#include "thebes/json.h"
#include "tier_internal.h"

const struct tier_key *tier_keys_find(const struct tier_keys *k, struct slice id)
{
	for (size_t i = 0; i < k->count; i++)
		if (slice_eq(id, slice_of(k->items[i].id, TIER_KEY_ID_BYTES))) return &k->items[i];
	return NULL;
}

static void tier_keys_add(struct tier_keys *k, const uint8_t secret[CIPHER_KEY_BYTES])
{
	struct tier_key key;
	struct cipher_key id;
	memcpy(key.secret.bytes, secret, CIPHER_KEY_BYTES);
	cipher_key_derive(&key.secret, SLICE("id"), &id);
	memcpy(key.id, id.bytes, sizeof key.id);
	if (tier_keys_find(k, slice_of(key.id, sizeof key.id))) return;
	k->items = mem_realloc(k->items, (k->count + 1) * sizeof key);
	k->items[k->count++] = key;
}

/* A short text would need a derivation that is too slow for the loop. */
static bool tier_keys_add_text(struct tier_keys *k, struct slice text)
{
	struct buf bare = { 0 };
	struct cipher_key secret;
	cipher_text_append_bare(&bare, text);
	k->encrypts = bare.n >= CIPHER_TEXT_BYTES_STRONG && text.n <= CIPHER_TEXT_BYTES_MAX;
	if (k->encrypts) {
		cipher_key_from_text(buf_slice(&bare), SLICE("thebes tier objects"), &secret);
		tier_keys_add(k, secret.bytes);
	}
	buf_deinit(&bare);
	return k->encrypts;
}

static bool tier_keys_add_known(struct tier_keys *k, const json_t *known)
{
	struct buf all = { 0 };
	bool is_valid = json_is_string(known) && base64_decode(&all, json_slice(known)) &&
			all.n % CIPHER_KEY_BYTES == 0 && all.n / CIPHER_KEY_BYTES <= TIER_KEYS_MAX;
	for (size_t at = 0; is_valid && at < all.n; at += CIPHER_KEY_BYTES) tier_keys_add(k, all.p + at);
	buf_deinit(&all);
	return is_valid;
}

const char *tier_keys_parse(struct tier_keys *k, const json_t *fields)
{
	const json_t *text = json_object_get(fields, "encryption_key"), *known = json_object_get(fields, "known_keys");
	const json_t *flag = json_object_get(fields, "encrypted");
	*k = (struct tier_keys) { 0 };
	if (text && !json_is_null(text) && !tier_keys_add_text(k, json_slice(text)))
		return "the encryption_key is a text of 32 to 4096 bytes; `openssl rand -hex 32` makes one";
	if (known && !tier_keys_add_known(k, known)) return "known_keys is set by the server";
	if (k->count > TIER_KEYS_MAX) return "a tier can have 256 encryption keys in its life";
	if (!flag || (k->encrypts ? json_is_true(flag) : json_is_false(flag))) return NULL;
	return k->encrypts ? "to stop encrypting, set the encryption_key to null"
			   : "an encrypted tier needs its encryption_key";
}

void tier_keys_copy(struct tier_keys *to, const struct tier_keys *from)
{
	*to = *from;
	if (from->count) to->items = mem_dup(from->items, from->count * sizeof *from->items);
}

void tier_keys_deinit(struct tier_keys *k)
{
	for (size_t i = 0; i < k->count; i++) cipher_key_wipe(&k->items[i].secret);
	mem_free(k->items);
	*k = (struct tier_keys) { 0 };
}

/* ---- a put ---- */

static void tier_fields_keep_keys(json_t *fields, const struct object *old)
{
	json_t *secrets =
		old && old->secrets.n ? json_loadb((const char *)old->secrets.p, old->secrets.n, 0, NULL) : NULL;
	json_t *text = json_object_get(secrets, "encryption_key"), *known = json_object_get(secrets, "known_keys");
	const json_t *given = json_object_get(fields, "encryption_key");
	if (json_is_null(given)) (void)json_object_del(fields, "encrypted");
	if (text && !given) reply_set(fields, "encryption_key", json_incref(text));
	if (known) reply_set(fields, "known_keys", json_incref(known));
	json_decref(secrets);
}

static void tier_fields_set_keys(json_t *fields, const struct tier_keys *k)
{
	struct buf all = { 0 }, text = { 0 };
	for (size_t i = 0; i < k->count; i++) buf_append(&all, k->items[i].secret.bytes, CIPHER_KEY_BYTES);
	(void)json_object_del(fields, "encrypted");
	(void)json_object_del(fields, "known_keys");
	if (k->count == 0) return;
	base64_encode(&text, buf_slice(&all));
	reply_set(fields, "known_keys", json_string(buf_str(&text)));
	if (k->encrypts) reply_set(fields, "encrypted", json_true());
	buf_deinit(&all);
	buf_deinit(&text);
}

bool tier_keys_complete(const struct log *log, json_t *fields, const struct object *old, struct js_error *e)
{
	struct tier_keys keys;
	tier_fields_keep_keys(fields, old);
	const char *problem = tier_keys_parse(&keys, fields);
	const char *refusal = keys.count ? log_format_level_refusal(log, TIER_KEYS_FORMAT_LEVEL) : NULL;
	tier_fields_set_keys(fields, &keys);
	tier_keys_deinit(&keys);
	if (problem) return js_error_set(e, JS_OBJECT_INVALID, "%s", problem);
	return !refusal || js_error_set(e, JS_FORMAT_LEVEL, "%s", refusal);
}
