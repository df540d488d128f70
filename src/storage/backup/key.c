/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/backup_key.h"

#include <openssl/crypto.h>

#include "thebes/cipher_text.h"

enum { CHECK_BYTES = 16, HEAD_BYTES = CIPHER_SALT_BYTES + CHECK_BYTES };

struct backup_key {
	struct buf text;
	struct backup_key_random next;
	uint32_t rounds;
	struct cipher_gcm *gcm; /* owned; for next.salt and `rounds`, like `check`. NULL: not derived yet */
	struct cipher_key check;
};

struct backup_key *backup_key_new(struct slice text, const struct backup_key_random *random)
{
	struct backup_key *k = NEW(struct backup_key);
	k->next = *random;
	cipher_text_append_bare(&k->text, text);
	if (k->text.n) return k;
	backup_key_free(k);
	return NULL;
}

void backup_key_free(struct backup_key *k)
{
	if (!k) return;
	if (k->text.n) OPENSSL_cleanse(k->text.p, k->text.n);
	buf_deinit(&k->text);
	cipher_gcm_free(k->gcm);
	mem_free(k);
}

void backup_key_stretch(struct backup_key *k)
{
	if (!k->gcm) k->rounds = cipher_rounds_for_new_keys();
}

bool backup_key_has_rounds(const struct backup_key *k) { return k->rounds > 0; }

static void backup_key_use_salt(struct backup_key *k, const uint8_t salt[CIPHER_SALT_BYTES], uint32_t rounds)
{
	struct cipher_key root, files;
	if (k->gcm && k->rounds == rounds && memcmp(k->next.salt, salt, CIPHER_SALT_BYTES) == 0) return;
	k->rounds = rounds;
	memmove(k->next.salt, salt, CIPHER_SALT_BYTES);
	cipher_key_from_text(buf_slice(&k->text), slice_of(salt, CIPHER_SALT_BYTES), rounds, &root);
	cipher_key_derive(&root, SLICE("thebes backup check"), &k->check);
	cipher_key_derive(&root, SLICE("thebes backup files"), &files);
	cipher_gcm_free(k->gcm);
	k->gcm = cipher_gcm_new(&files);
	cipher_key_wipe(&root);
	cipher_key_wipe(&files);
}

void backup_key_seal(struct backup_key *k, uint64_t number, struct slice plain, struct buf *to)
{
	uint8_t context[sizeof number];
	le64_put(context, number);
	backup_key_use_salt(k, k->next.salt, k->rounds);
	if (k->rounds) buf_append_le32(to, k->rounds);
	buf_append(to, k->next.salt, CIPHER_SALT_BYTES);
	buf_append(to, k->check.bytes, CHECK_BYTES);
	cipher_gcm_seal(k->gcm, k->next.nonce, slice_of(context, sizeof context), plain, to);
	le64_put(k->next.nonce, le64_get(k->next.nonce) + 1);
}

enum err backup_key_open(struct backup_key *k, uint64_t number, bool has_rounds, struct slice sealed, struct buf *to)
{
	uint8_t context[sizeof number];
	le64_put(context, number);
	const uint32_t rounds = has_rounds && sealed.n >= sizeof rounds ? le32_get(sealed.p) : 0;
	if (has_rounds && (rounds == 0 || rounds > CIPHER_ROUNDS_MAX)) return ERR_CORRUPT;
	if (has_rounds) sealed = slice_from(sealed, sizeof rounds);
	if (sealed.n < HEAD_BYTES + CIPHER_OVERHEAD_BYTES) return ERR_CORRUPT;
	backup_key_use_salt(k, sealed.p, rounds);
	if (CRYPTO_memcmp(sealed.p + CIPHER_SALT_BYTES, k->check.bytes, CHECK_BYTES) != 0) return ERR_INVALID;
	bool is_open = cipher_gcm_open(k->gcm, slice_of(context, sizeof context), slice_from(sealed, HEAD_BYTES), to);
	return is_open ? OK : ERR_CORRUPT;
}
