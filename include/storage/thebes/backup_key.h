/* SPDX-License-Identifier: Apache-2.0 */
/* backup_key — encrypts the files of a backup (docs/internals/BACKUPS.md#encryption). Pure functions.
 *
 *   sealed = salt | check of the key | nonce | ciphertext | tag */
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

/* Both append. `number` is that of a manifest, and 0 for another file. Sealing uses the salt of the file that was opened
 * last, so that a location needs one slow derivation. */
void backup_key_seal(struct backup_key *k, uint64_t number, struct slice plain, struct buf *to);
/* ERR_INVALID: it was sealed with another key. ERR_CORRUPT: it was changed, or has another number. */
must_check enum err backup_key_open(struct backup_key *k, uint64_t number, struct slice sealed, struct buf *to);

#endif
