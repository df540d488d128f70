/* SPDX-License-Identifier: Apache-2.0 */
/* backup_key — encrypts the files of a backup (docs/internals/backups.md#encryption). Pure functions.
 *
 *   sealed = [u32 rounds] | salt | check of the key | nonce | ciphertext | tag */
#ifndef THEBES_BACKUP_KEY_H
#define THEBES_BACKUP_KEY_H

#include "thebes/cipher.h"

struct backup_key;
struct backup_key_random {
	uint8_t salt[CIPHER_SALT_BYTES], nonce[CIPHER_NONCE_BYTES];
};
/* Returns NULL if the text has only blanks. */
struct backup_key *backup_key_new(struct slice text, const struct backup_key_random *random);
void backup_key_free(struct backup_key *k); /* NULL allowed */
/* Makes sealing use and record the rounds of a new key, unless a file has been opened or sealed. */
void backup_key_stretch(struct backup_key *k);
bool backup_key_has_rounds(const struct backup_key *k); /* the next sealed bytes begin with them */

/* Both append. `number` is that of a manifest, and 0 for another file. Sealing uses the salt and the rounds of the file
 * that was opened last, so that a location needs one slow derivation. */
void backup_key_seal(struct backup_key *k, uint64_t number, struct slice plain, struct buf *to);
/* ERR_INVALID: it was sealed with another key. ERR_CORRUPT: it was changed, or has another number. */
must_check enum err backup_key_open(
	struct backup_key *k, uint64_t number, bool has_rounds, struct slice sealed, struct buf *to);

#endif
