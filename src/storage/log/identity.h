/* SPDX-License-Identifier: Apache-2.0 */
/* identity — the files that identify a store and hold its secret (docs/reference/formats.md#identity). */
#ifndef THEBES_LOG_IDENTITY_H
#define THEBES_LOG_IDENTITY_H

#include "thebes/log.h"

enum { LOG_SLOTS_MIN = 4, LOG_SLOTS_MAX = 64, LOG_SLOT_BYTES_MIN = 32 * 1024 };

enum { IDENTITY_BYTES = 96, IDENTITY_WRAPPED_KEY_BYTES = 76, IDENTITY_FILE_BYTES = 4096 };
struct identity {
	uint64_t counter; /* raised by each rewrite */
	uint64_t slot_bytes;
	uint32_t slot_count;
	bool has_left_level_5, is_encrypted, has_journal_apart;
	struct log_identity id;
	uint8_t secret[16];
	uint8_t wrapped_key[IDENTITY_WRAPPED_KEY_BYTES];
	uint32_t key_rounds; /* for the operator's key; 0: not recorded */
};
void identity_encode(const struct identity *i, uint8_t out[IDENTITY_BYTES]);
/* ERR_CORRUPT, ERR_FORMAT. */
must_check enum err identity_decode(const uint8_t in[IDENTITY_BYTES], struct identity *out);
/* The same for the whole file, in which the wrapped key of an encrypted store follows. */
void identity_file_encode(const struct identity *i, uint8_t out[IDENTITY_FILE_BYTES]);
must_check enum err identity_file_decode(struct slice in, struct identity *out);
/* Does what identity_load does, without a repair. *stale: the copy that needs one, or -1. */
must_check enum err identity_find(struct io *io, const char *dir, struct identity *out, int *stale);
/* Reads both copies. Repairs a damaged copy from the good one, and sets *repaired. ERR_NOT_FOUND: neither file
 * exists; ERR_CORRUPT: both are damaged. */
must_check enum err identity_load(struct io *io, const char *dir, struct identity *out, bool *repaired);
/* Writes and syncs copy 0, then copy 1. */
must_check enum err identity_store(struct io *io, const char *dir, const struct identity *i);
/* Reads one copy from the device. ERR_CORRUPT: it is damaged or missing. */
must_check enum err identity_verify_copy(struct io *io, const char *dir, unsigned copy);
must_check enum err identity_store_copy(struct io *io, const char *dir, unsigned copy, const struct identity *i);
uint64_t identity_store_low(const struct identity *i); /* segment_place.store */

#endif
