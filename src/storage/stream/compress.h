/* SPDX-License-Identifier: Apache-2.0 */
/* compress — payloads of messages on streams with `compression: s2`. The leader compresses each payload with LZ4 before it
 * proposes the record, so journal, segments and replicas have the short form, and reads expand it. Subjects and headers
 * stay readable. Sizes that clients and limits see are those of the original.
 *
 * Each message is compressed alone, because the log removes, erases and copies single records. So short messages (below
 * about 200 bytes) hardly shrink, and are stored as they are.
 *
 *   payload of a record with RECORD_COMPRESSED: u32 original size | LZ4 block */
#ifndef THEBES_STREAM_COMPRESS_H
#define THEBES_STREAM_COMPRESS_H

#include "thebes/record.h"

/* Compresses the payload into the empty `out`. Returns false if that does not save an eighth: store it as it is. */
must_check bool payload_compress(struct slice payload, struct buf *out);
/* Returns the original size of a record's payload; of a compressed one that is cut off, 0. */
size_t payload_bytes(const struct record *r);
/* Returns false if the payload is compressed and cannot be expanded. */
must_check bool payload_is_valid(const struct record *r);
/* Expands the payload of a compressed record to payload_bytes(r) bytes at `to`. Returns false if it is damaged. */
must_check bool payload_expand(const struct record *r, uint8_t *to);

#endif
