/* SPDX-License-Identifier: Apache-2.0 */
/* pack — a batch of small messages is mostly record heads, and its payloads resemble each other. The packed form of a
 * batch has lean heads and is compressed with zstd, in frames that can be unpacked alone. It stands for exactly one
 * plain batch (record.h), and begins with the same record count and last sequence. Part of the module log;
 * docs/reference/formats.md#packed-batches shows the layout.
 *
 * Code that reads records calls batch_plain, or lets the log unpack (log_read_req.unpacks). All functions may run on
 * any thread. */
#ifndef THEBES_PACK_H
#define THEBES_PACK_H

#include "thebes/record.h"

/* A packed batch is padded to this part of its plain size. So a limit of stored bytes also limits the memory and the
 * time that unpacking takes, and the number of records. */
enum { PACK_RATIO_MAX = 32 };
enum { PACK_FRAME_RECORDS_MAX = 96 };
enum { PACK_FRAME_BYTES = 32 * 1024 };    /* a frame ends with the record that reaches this plain size */
enum { BATCH_PACKED_MAGIC = 0x4b434150 }; /* "PACK", in the word of the batch head that is zero in a plain batch */

/* Keeps zstd's contexts between calls, for all threads. Wherever one is asked for, NULL works too, more slowly. */
struct packer;
struct packer *packer_new(void);
void packer_free(struct packer *p);

/* ---- batches ---- */

static inline bool batch_is_packed(struct slice body)
{
	return body.n >= BATCH_HEAD_BYTES && le32_get(body.p + 4) == BATCH_PACKED_MAGIC;
}

enum pack_effort { PACK_HEADS, PACK_ALL }; /* what is compressed */
/* Writes the packed form of a whole plain batch to the empty `out`. It may be the larger one. Returns true if
 * compression has made payloads smaller. */
bool batch_pack(struct packer *p, struct slice body, enum pack_effort effort, struct buf *out);

/* What a packed batch tells without being unpacked. */
struct pack_summary {
	struct batch_head head;
	uint64_t plain_bytes;
	uint64_t seq_before; /* the sequences of its records lie above */
	bool is_dense;       /* each sequence from there to head.seq_last has a record, in order */
};
/* ERR_CORRUPT, also for a plain batch. */
must_check enum err pack_summary_read(struct slice body, struct pack_summary *out);
/* Returns the size of the plain form, or body.n if that is more. */
uint64_t batch_plain_bytes(struct slice body);
/* Checks the lengths in a batch of either form, as far as that needs no decompression. */
bool batch_is_whole(struct slice body);

/* Appends the plain form of a packed batch, without the checksums of its records: read them with record_next_verified.
 * With a `seq` other than 0 it has only the first frame that reaches this sequence, or else the last one, and ends with
 * that frame's last sequence. After ERR_CORRUPT out->n is unchanged. */
must_check enum err batch_unpack(struct packer *p, struct slice body, uint64_t seq, struct buf *out);
/* Returns the plain form of a batch: `body` itself, or its content in `room`, which is cleared first. Returns
 * SLICE_NULL, which batch_open refuses, if it cannot be unpacked. */
struct slice batch_plain(struct packer *p, struct slice body, struct buf *room);

/* ---- entries ---- */

/* `entry` begins with a head that was verified. */
bool entry_is_packed(struct slice entry);
/* Appends a command with this plain batch, packed if that is smaller. Sets the checksums and body_bytes of *h. */
void entry_append_packed(struct entry_head *h, struct slice body, struct buf *out);

struct unpacked_entries {
	uint64_t stored_bytes; /* of the entries that remain; 0: none was packed, and nothing has changed */
	uint64_t next_index;   /* of the first entry that was cut off; 0: none */
};
/* Replaces the packed ones among verified, concatenated entries by the results of batch_unpack, of which only the head
 * has a valid checksum. Cuts off the entries beyond bytes_max, or from one that cannot be unpacked. ERR_CORRUPT: that is
 * the first one. */
must_check enum err entries_unpack(
	struct packer *p, struct buf *entries, uint64_t seq, uint64_t bytes_max, struct unpacked_entries *out);

#endif
