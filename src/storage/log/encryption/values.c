/* SPDX-License-Identifier: Apache-2.0 */
/* values — encrypts the owners' values before they reach the state store. Both of its files get the same bytes, so that
 * their sums, checks and repairs need no key.
 *
 *   a key of numbers   stays                               value: AES-GCM of the value
 *   a key with a name  its first byte | 16 bytes of HMAC   value: AES-GCM of u16 key bytes | key | value */
#include "encryption/encryption.h"

enum { HIDDEN_KEY_BYTES = 17, KEY_LENGTH_BYTES = 2 };
static_assert(
	KEY_LENGTH_BYTES + STATE_KEY_MAX + CIPHER_OVERHEAD_BYTES <= STATE_SEAL_BYTES_MAX, "the largest value fits");
static_assert((int)HIDDEN_KEY_BYTES > (int)STATE_ORDERED_KEY_MAX, "the length shows that a key is hidden");

struct value_coder {
	const struct cipher_key *store_key; /* borrowed */
	struct cipher_gcm *gcm;             /* owned */
	uint64_t group;
	uint8_t hidden_key[HIDDEN_KEY_BYTES];
	struct buf context, plain, sealed;
};

static struct value_coder coder_of(const struct encryption *c, uint64_t group)
{
	struct cipher_key key;
	cipher_key_derive(&c->key, SLICE("values"), &key);
	struct value_coder v = { .store_key = &c->key, .gcm = cipher_gcm_new(&key), .group = group };
	cipher_key_wipe(&key);
	return v;
}

static void coder_deinit(struct value_coder *v)
{
	cipher_gcm_free(v->gcm);
	buf_deinit(&v->context);
	buf_deinit(&v->plain);
	buf_deinit(&v->sealed);
}

static struct slice coder_context(struct value_coder *v, struct slice key)
{
	buf_clear(&v->context);
	buf_append_slice(&v->context, SLICE("key "));
	buf_append_le64(&v->context, v->group);
	buf_append_slice(&v->context, key);
	return buf_slice(&v->context);
}

static struct slice coder_stored_key(struct value_coder *v, struct slice key)
{
	struct cipher_key digest;
	if (!state_key_has_name(v->group, key)) return key;
	cipher_key_derive(v->store_key, coder_context(v, key), &digest);
	v->hidden_key[0] = key.p[0];
	memcpy(v->hidden_key + 1, digest.bytes, HIDDEN_KEY_BYTES - 1);
	return slice_of(v->hidden_key, HIDDEN_KEY_BYTES);
}

/* ---- writing ---- */

/* Nonces count up from a random one of each start. */
static const uint8_t *nonce_advance(uint8_t nonce[CIPHER_NONCE_BYTES], uint64_t count)
{
	le64_put(nonce, le64_get(nonce) + count);
	return nonce;
}

static void coder_put(
	struct value_coder *v, const uint8_t *nonce, struct slice key, struct slice value, struct state_batch *to)
{
	const struct slice stored_key = coder_stored_key(v, key);
	if (stored_key.n == HIDDEN_KEY_BYTES) {
		buf_clear(&v->plain);
		le16_put(buf_reserve(&v->plain, KEY_LENGTH_BYTES), (uint16_t)key.n);
		v->plain.n = KEY_LENGTH_BYTES;
		buf_append_slice(&v->plain, key);
		buf_append_slice(&v->plain, value);
		value = buf_slice(&v->plain);
	}
	buf_clear(&v->sealed);
	cipher_gcm_seal(v->gcm, nonce, coder_context(v, stored_key), value, &v->sealed);
	state_batch_put_stored(to, stored_key, buf_slice(&v->sealed));
}

static void coder_seal(
	struct value_coder *v, uint8_t nonce[CIPHER_NONCE_BYTES], struct slice in, struct state_batch *sealed)
{
	struct slice key, value;
	bool is_put;
	while (state_batch_next(&in, &is_put, &key, &value) == OK) {
		if (is_put)
			coder_put(v, nonce_advance(nonce, 1), key, value, sealed);
		else
			state_batch_del(sealed, coder_stored_key(v, key));
	}
	ASSERT(in.n == 0);
}

void encryption_reserve(struct encryption *c, struct state_tally *tally, uint8_t nonce[CIPHER_NONCE_BYTES])
{
	memcpy(nonce, c->nonce, CIPHER_NONCE_BYTES);
	(void)nonce_advance(c->nonce, tally->put_count);
	tally->put_bytes += tally->put_count * (HIDDEN_KEY_BYTES + KEY_LENGTH_BYTES + CIPHER_OVERHEAD_BYTES);
}

void encryption_seal_piece(const struct encryption *c, uint64_t group, uint8_t nonce[CIPHER_NONCE_BYTES],
	struct slice changes, struct state_batch *sealed)
{
	struct value_coder v = coder_of(c, group);
	buf_clear(&sealed->ops);
	sealed->count = 0;
	coder_seal(&v, nonce, changes, sealed);
	coder_deinit(&v);
}

void encryption_seal_changes(
	struct encryption *c, struct state_change *changes, unsigned count, struct state_batch *sealed)
{
	if (!c) return;
	struct value_coder v = coder_of(c, 0);
	for (unsigned i = 0; i < count; i++) {
		size_t before = sealed->ops.n;
		v.group = changes[i].group;
		coder_seal(&v, c->nonce, changes[i].batch, sealed);
		changes[i].batch.n = sealed->ops.n - before;
	}
	for (size_t i = 0, at = 0; at < sealed->ops.n; at += changes[i++].batch.n)
		changes[i].batch.p = sealed->ops.p + at;
	coder_deinit(&v);
}

/* ---- reading ---- */

/* Replaces a stored key and its value by those of the owner. */
static enum err coder_open(struct value_coder *v, struct slice *key, struct slice *value)
{
	buf_clear(&v->plain);
	if (!cipher_gcm_open(v->gcm, coder_context(v, *key), *value, &v->plain)) return ERR_CORRUPT;
	*value = buf_slice(&v->plain);
	if (key->n != HIDDEN_KEY_BYTES) return OK;
	if (value->n < KEY_LENGTH_BYTES || value->n - KEY_LENGTH_BYTES < le16_get(value->p)) return ERR_CORRUPT;
	*key = slice_of(value->p + KEY_LENGTH_BYTES, le16_get(value->p));
	*value = slice_from(*value, KEY_LENGTH_BYTES + key->n);
	return OK;
}

struct view_walk {
	struct value_coder coder;
	struct slice prefix, from;
	state_each_fn *each;
	void *arg;
	enum err result;
};

static bool view_on_value(void *arg, struct slice key, struct slice value)
{
	struct view_walk *w = arg;
	w->result = coder_open(&w->coder, &key, &value);
	if (w->result != OK) return false;
	return !slice_has_prefix(key, w->prefix) || slice_cmp(key, w->from) < 0 || w->each(w->arg, key, value);
}

static enum err view_each(
	struct state *s, uint64_t group, struct slice prefix, struct slice from, state_each_fn *each, void *arg)
{
	const struct encryption *c = CONTAINER_OF(s, struct encryption, view);
	struct view_walk w = { coder_of(c, group), prefix, from, each, arg, OK };
	enum err e =
		state_group_each(*c->stored, group, slice_of(prefix.p, prefix.n > 0), SLICE_NULL, view_on_value, &w);
	coder_deinit(&w.coder);
	return e == OK ? w.result : e;
}

static enum err view_get(struct state *s, uint64_t group, struct slice key, struct buf *out)
{
	const struct encryption *c = CONTAINER_OF(s, struct encryption, view);
	struct value_coder v = coder_of(c, group);
	key = coder_stored_key(&v, key);
	enum err e = state_get(*c->stored, group, key, &v.sealed);
	struct slice value = buf_slice(&v.sealed);
	if (e == OK) e = coder_open(&v, &key, &value);
	if (e == OK) {
		buf_clear(out);
		buf_append_slice(out, value);
	}
	coder_deinit(&v);
	return e;
}

const struct state_ops encryption_view_ops = { .each = view_each, .get = view_get };
