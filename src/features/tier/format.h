/* SPDX-License-Identifier: Apache-2.0 */
/* format — the bytes and the name of an object in a tier (docs/reference/formats.md#objects-of-a-tier).
 * Pure functions.
 *
 *   object = head | part | part | …
 *   head   = "THEBEST1" | first, last u64 | parts, messages u32 | row for each part | crc u32 of these bytes
 *   row    = last sequence u64 | stored bytes, plain bytes, crc of the stored bytes, codec u32
 *   part   = a batch of records (record.h), as it is or as one LZ4 block
 *   encrypted part = id of the key | nonce | the part under AES-256-GCM | tag */
#ifndef THEBES_TIER_FORMAT_H
#define THEBES_TIER_FORMAT_H

#include "keys.h"
#include "thebes/stream/tier.h"

enum { TIER_PART_BYTES = 256 * 1024, TIER_OBJECT_BYTES = 8 * 1024 * 1024 }; /* before compression */
enum { TIER_PARTS_MAX = 1024 };

/* Encrypts or decrypts one object, on any thread. Zeroed: it has no keys. */
struct tier_cipher {
	struct tier_keys keys;
	struct buf path; /* the object's folder and name, to which its parts are bound */
	uint64_t nonce;  /* random, for writing */
};
void tier_cipher_deinit(struct tier_cipher *c);

/* Zeroed: empty. */
struct tier_builder {
	ARRAY(struct buf) parts; /* batches */
	uint32_t msgs, part_msgs;
	uint64_t plain_bytes, last_seq;
	int64_t first_time_ns, last_time_ns; /* the latter is the highest */
	struct tier_cipher cipher;
};
void tier_builder_add(struct tier_builder *b, const struct stream_msg *m); /* in order of sequence */
/* Appends the object to the empty `out`. Needs o->first and o->last, and sets its sizes, checksum and times. Slow. */
void tier_builder_finish(struct tier_builder *b, struct tier_object *o, struct buf *out);
void tier_builder_deinit(struct tier_builder *b);

struct tier_row {
	uint64_t first, last; /* the rows cover the object's range */
	uint64_t offset;
	uint32_t stored_bytes, plain_bytes, crc, codec;
	bool is_encrypted;
};
size_t tier_head_bytes(uint32_t part_count);
/* Returns o->part_count rows for the caller to free; NULL unless `bytes` begin with the intact head of exactly this object. */
struct tier_row *tier_head_parse(struct slice bytes, const struct tier_object *o);
/* Returns the part with one reference; NULL if it is damaged, or `c` lacks its key. */
struct tier_part *tier_part_decode(const struct tier_row *row, struct slice stored, const struct tier_cipher *c);
bool tier_part_lacks_key(
	const struct tier_row *row, struct slice stored, const struct tier_cipher *c); /* and is intact */

/* FIRST-LAST-TERM-ATTEMPT. Names sort like sequences. */
void tier_name_print(struct buf *to, const struct tier_object *o);
must_check bool tier_name_parse(struct slice name, struct tier_object *o); /* sets these four fields */

#endif
