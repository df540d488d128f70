/* SPDX-License-Identifier: Apache-2.0 */
/* keys — the random key of a store, which its identity keeps under the operator's key. */
#include "encryption/encryption.h"
#include "log_internal.h"
#include "thebes/cipher_text.h"

static_assert(IDENTITY_WRAPPED_KEY_BYTES == CIPHER_SALT_BYTES + CIPHER_KEY_BYTES + CIPHER_OVERHEAD_BYTES,
	"salt | sealed key");

static struct cipher_gcm *identity_gcm_new(const struct identity *i, const char *text)
{
	struct cipher_key key;
	struct buf bare = { 0 };
	cipher_text_append_bare(&bare, slice_of_str(text));
	cipher_key_from_text(buf_slice(&bare), slice_of(i->wrapped_key, CIPHER_SALT_BYTES), i->key_rounds, &key);
	if (bare.n) explicit_bzero(bare.p, bare.n);
	buf_deinit(&bare);
	struct cipher_gcm *gcm = cipher_gcm_new(&key);
	cipher_key_wipe(&key);
	return gcm;
}

static struct slice identity_context(const struct identity *i)
{
	return slice_of(i->id.store_uuid, sizeof i->id.store_uuid);
}

void identity_wrap_key(struct identity *i, struct io *io, const char *text, const struct cipher_key *key)
{
	uint8_t nonce[CIPHER_NONCE_BYTES];
	struct buf sealed = { 0 };
	ASSERT(text && *text);
	i->key_rounds = cipher_rounds_for_new_keys();
	io_random(io, i->wrapped_key, CIPHER_SALT_BYTES);
	io_random(io, nonce, sizeof nonce);
	struct cipher_gcm *gcm = identity_gcm_new(i, text);
	cipher_gcm_seal(gcm, nonce, identity_context(i), slice_of(key, sizeof *key), &sealed);
	memcpy(i->wrapped_key + CIPHER_SALT_BYTES, sealed.p, sealed.n);
	i->is_encrypted = true;
	cipher_gcm_free(gcm);
	buf_deinit(&sealed);
}

bool identity_unwrap_key(const struct identity *i, const char *text, struct cipher_key *out)
{
	ASSERT(i->is_encrypted);
	if (!text) return false;
	const struct slice sealed = slice_from(slice_of(i->wrapped_key, sizeof i->wrapped_key), CIPHER_SALT_BYTES);
	struct buf plain = { 0 };
	struct cipher_gcm *gcm = identity_gcm_new(i, text);
	bool is_right = cipher_gcm_open(gcm, identity_context(i), sealed, &plain);
	if (is_right) memcpy(out, plain.p, sizeof *out);
	explicit_bzero(plain.p, plain.cap);
	buf_deinit(&plain);
	cipher_gcm_free(gcm);
	return is_right;
}

static struct encryption *encryption_new(struct io *io, const struct log_options *o)
{
	struct encryption *c = NEW(struct encryption);
	*c = (struct encryption) { .layer.open = encryption_open_file,
		.dir = mem_strdup(o->dir),
		.side_dir = o->side_dir ? mem_strdup(o->side_dir) : NULL,
		.view.ops = &encryption_view_ops };
	io_random(io, c->nonce, sizeof c->nonce);
	return c;
}

struct encryption *encryption_create(struct io *io, const struct log_options *o, struct identity *i)
{
	struct encryption *c = encryption_new(io, o);
	io_random(io, &c->key, sizeof c->key);
	identity_wrap_key(i, io, o->key, &c->key);
	return c;
}

void encryption_free(struct encryption *c)
{
	if (!c) return;
	cipher_key_wipe(&c->key);
	mem_free(c->dir);
	mem_free(c->side_dir);
	mem_free(c);
}

void log_take_encryption(struct log *l, struct encryption *c)
{
	ASSERT(!l->encryption);
	l->encryption = c;
	c->stored = &l->state;
	c->journal_dir = &l->place.dir;
	io_layer_set(l->io, &c->layer);
}

bool log_unlock(struct log *l, const char *text)
{
	struct encryption *c = encryption_new(l->io, &l->options);
	bool is_right = identity_unwrap_key(&l->identity, text, &c->key);
	if (is_right)
		log_take_encryption(l, c);
	else
		encryption_free(c);
	return is_right;
}
