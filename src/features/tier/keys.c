/* SPDX-License-Identifier: Apache-2.0 */
/* Four fields of a tier:
 *
 *   encryption_key  a secret: the user's key for new objects
 *   known_keys      a secret that the server keeps: every key that the tier has had, derived, in base64
 *   key_rounds      set by the server if it has stretched the encryption_key. The result is the first of known_keys
 *   encrypted       true if it has an encryption_key. So a tier that lacks its secrets never writes plain objects */
#include "keys.h"

#include "thebes/cipher_text.h"
#include "thebes/json.h"
#include "thebes/object_secrets.h"
#include "tier_internal.h"

#define TIER_SALT SLICE("thebes tier objects") /* fixed, so that a key can be given again to a store that has lost it */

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
	array_push(k, key);
}

/* Without recorded rounds, a short text would need a derivation that is too slow for the loop. */
static bool tier_text_is_key(struct slice text)
{
	return text.n <= CIPHER_TEXT_BYTES_MAX && cipher_text_bare_bytes(text) >= CIPHER_TEXT_BYTES_STRONG;
}

void tier_secret_derive(struct slice text, uint32_t rounds, struct cipher_key *out)
{
	struct buf bare = { 0 };
	cipher_text_append_bare(&bare, text);
	cipher_key_from_text(buf_slice(&bare), TIER_SALT, rounds, out);
	if (bare.n) explicit_bzero(bare.p, bare.n);
	buf_deinit(&bare);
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

/* Adds the keys in the fields after those that `k` has. */
static const char *tier_keys_add_fields(struct tier_keys *k, const json_t *fields)
{
	const json_t *text = json_object_get(fields, "encryption_key"), *known = json_object_get(fields, "known_keys");
	const json_t *flag = json_object_get(fields, "encrypted");
	k->encrypts = text && !json_is_null(text);
	if (k->encrypts && !tier_text_is_key(json_slice(text)))
		return "the encryption_key is a text of 32 to 4096 bytes; `openssl rand -hex 32` makes one";
	if (k->encrypts && !(json_object_get(fields, "key_rounds") && json_slice(known).n)) {
		struct cipher_key secret;
		tier_secret_derive(json_slice(text), 0, &secret);
		tier_keys_add(k, secret.bytes);
		cipher_key_wipe(&secret);
	}
	if (known && !tier_keys_add_known(k, known)) return "known_keys is set by the server";
	if (k->count > TIER_KEYS_MAX) return "a tier can have 256 encryption keys in its life";
	if (!flag || (k->encrypts ? json_is_true(flag) : json_is_false(flag))) return NULL;
	return k->encrypts ? "to stop encrypting, set the encryption_key to null"
			   : "an encrypted tier needs its encryption_key";
}

const char *tier_keys_parse(struct tier_keys *k, const json_t *fields)
{
	*k = (struct tier_keys) { 0 };
	return tier_keys_add_fields(k, fields);
}

void tier_keys_copy(struct tier_keys *to, const struct tier_keys *from)
{
	*to = *from;
	if (from->count) to->items = mem_dup(from->items, from->count * sizeof *from->items);
}

void tier_keys_deinit(struct tier_keys *k)
{
	for (size_t i = 0; i < k->count; i++) cipher_key_wipe(&k->items[i].secret);
	array_deinit(k);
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
	(void)json_object_del(fields, "key_rounds");
	if (old && text && !given) {
		json_t *stored = json_loadb((const char *)old->json.p, old->json.n, 0, NULL);
		json_field_set(fields, "encryption_key", json_incref(text));
		(void)json_object_set(fields, "key_rounds", json_object_get(stored, "key_rounds"));
		json_decref(stored);
	}
	if (known) json_field_set(fields, "known_keys", json_incref(known));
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
	json_field_set(fields, "known_keys", json_string(buf_str(&text)));
	if (k->encrypts) json_field_set(fields, "encrypted", json_true());
	buf_deinit(&all);
	buf_deinit(&text);
}

struct slice tier_text_to_stretch(const json_t *fields)
{
	const struct slice text = json_slice(json_object_get(fields, "encryption_key"));
	return tier_text_is_key(text) ? text : SLICE_NULL;
}

/* A stretched key is also kept with one round, for the objects that were encrypted with it before it was stretched. */
bool tier_keys_complete(
	json_t *fields, const struct object *old, const struct tier_stretched *stretched, struct js_error *e)
{
	struct tier_keys keys = { 0 };
	/* A restored station has new objects, so it needs no earlier keys. */
	if (secret_is_missing(json_object_get(fields, "known_keys"))) (void)json_object_del(fields, "known_keys");
	tier_fields_keep_keys(fields, old);
	if (secret_is_missing(json_object_get(fields, "encryption_key"))) return true;
	if (stretched) tier_keys_add(&keys, stretched->secret.bytes);
	const char *problem = tier_keys_add_fields(&keys, fields);
	tier_fields_set_keys(fields, &keys);
	if (stretched) json_field_set(fields, "key_rounds", json_integer(stretched->rounds));
	tier_keys_deinit(&keys);
	return !problem || js_error_set(e, JS_OBJECT_INVALID, "%s", problem);
}
