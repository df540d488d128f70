/* SPDX-License-Identifier: Apache-2.0 */
/* compress — expands the payloads that stores below format level 10 have for streams with `compression: s2`. Each is
 * compressed alone, with LZ4. Sizes that clients and limits see are those of the original.
 *
 *   payload of a record with RECORD_COMPRESSED: u32 original size | LZ4 block */
#ifndef THEBES_STREAM_COMPRESS_H
#define THEBES_STREAM_COMPRESS_H

#include "thebes/record.h"

/* Returns the original size of a record's payload; of a compressed one that is cut off, 0. */
size_t payload_bytes(const struct record *r);
/* Returns false if the payload is compressed and cannot be expanded. */
must_check bool payload_is_valid(const struct record *r);
/* Expands the payload of a compressed record to payload_bytes(r) bytes at `to`. Returns false if it is damaged. */
must_check bool payload_expand(const struct record *r, uint8_t *to);

#endif
