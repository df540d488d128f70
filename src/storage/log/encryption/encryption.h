/* SPDX-License-Identifier: Apache-2.0 */
/* encryption — an encrypted store (docs/internals/encryption.md). A store without a key has none of this.
 *
 *   operator's key ──wraps──> store key ──derives──> a key for each file (files.c), one for the state's values (values.c) */
#ifndef THEBES_LOG_ENCRYPTION_H
#define THEBES_LOG_ENCRYPTION_H

#include "identity.h"
#include "thebes/cipher_file.h"
#include "thebes/io_layer.h"

struct encryption {
	struct cipher_key key; /* the store key */
	struct io_layer layer;
	char *dir, *side_dir;              /* owned; side_dir may be NULL */
	char *const *journal_dir;          /* borrowed from the log; NULL: the journal is in `dir` */
	struct state view;                 /* decrypts `*stored`; it has only `each` and `get` */
	struct state *const *stored;       /* borrowed */
	uint8_t nonce[CIPHER_NONCE_BYTES]; /* the last one used; belongs to the checkpoint pool */
};

/* ---- keys.c ---- */

void identity_wrap_key(struct identity *i, struct io *io, const char *text, const struct cipher_key *key);
/* Returns false if `text` is NULL, or not the operator's key. */
must_check bool identity_unwrap_key(const struct identity *i, const char *text, struct cipher_key *out);
/* Makes a new store key, and wraps it into the identity. */
struct encryption *encryption_create(struct io *io, const struct log_options *o, struct identity *i);
void encryption_free(struct encryption *c); /* NULL allowed */
/* Gives `c` to the log. The files that are opened from now on are encrypted. */
void log_take_encryption(struct log *l, struct encryption *c);
/* Does so with the store key in the log's identity. Returns false if `text` does not open it. */
must_check bool log_unlock(struct log *l, const char *text);

/* ---- files.c ---- */

/* Returns the rest of the path from the slash after the directory; NULL if the path is not in it. */
const char *path_after(const char *path, const char *dir);
/* Returns false if the file of this name, relative to the store's directory, is not encrypted as a whole. */
bool encryption_of_file(
	const struct cipher_key *store_key, const char *name, struct cipher_xts_key *key, enum cipher_layout *layout);
must_check enum err encryption_open_file(
	struct io_layer *layer, struct io *io, const char *path, unsigned flags, struct io_file **out);

/* ---- values.c ---- */

extern const struct state_ops encryption_view_ops;
/* Replaces the batches of the changes by encrypted ones, which lie in the empty `sealed`. Does nothing if c is NULL. */
void encryption_seal_changes(
	struct encryption *c, struct state_change *changes, unsigned count, struct state_batch *sealed);
/* Reserves the nonces for changes that are sealed piece by piece: they follow `nonce`. Adds the growth to *tally. */
void encryption_reserve(struct encryption *c, struct state_tally *tally, uint8_t nonce[CIPHER_NONCE_BYTES]);
/* Replaces the content of `sealed` by the encrypted changes, and advances the nonce. */
void encryption_seal_piece(const struct encryption *c, uint64_t group, uint8_t nonce[CIPHER_NONCE_BYTES],
	struct slice changes, struct state_batch *sealed);

#endif
