/* SPDX-License-Identifier: Apache-2.0 */
/* record — the encoding of entries and records. The bytes are the same in the journal, in segments and on the links
 * between nodes: little-endian, 8-byte aligned. All functions are pure. docs/reference/formats.md#entry shows the
 * layout byte by byte.
 *
 *   entry = head (64) | body | zeros to 8      raft replicates kind, term and body; each replica writes its own head
 *   body of a command = batch head (16) | record | record | …          one batch of one group in one turn
 *
 * A batch may be packed instead (pack.h). Functions that take an entry accept both forms, unless they say otherwise. */
#ifndef THEBES_RECORD_H
#define THEBES_RECORD_H

#include "thebes/base.h"
#include "thebes/loss.h"

/* ---- entries ---- */

enum entry_kind {
	ENTRY_COMMAND = 1, /* 1..3 are the numbers of libraft's entry types */
	ENTRY_BARRIER = 2,
	ENTRY_CHANGE = 3,
	/* node-local, never replicated */
	ENTRY_VOTE = 16,
	ENTRY_TRUNC,
	ENTRY_MAKE,
	ENTRY_GONE,
	ENTRY_INSTALL,
	ENTRY_CHECKPOINT,
	ENTRY_TABLE,
	ENTRY_DOUBT_END,
	ENTRY_DOUBT,
	ENTRY_KIND_END,
};

enum { ENTRY_HEAD_BYTES = 64, BATCH_HEAD_BYTES = 16, RECORD_HEAD_BYTES = 48 };
enum { BATCH_RECORDS_MAX = 256, BATCH_BYTES_MAX = 64 * 1024 };
enum { BATCH_RECORDS_ATOMIC_MAX = 4096 }; /* of an entry with an atomic batch */

struct entry_head {
	uint32_t head_crc, body_crc;
	uint32_t body_bytes; /* without padding */
	uint8_t kind;        /* enum entry_kind */
	uint8_t flags;       /* 0 */
	uint64_t group, index, term;
	uint64_t commit;       /* commit index at the writer */
	uint64_t seq_last;     /* highest stream sequence up to and including this entry */
	uint32_t record_count; /* 0 if the entry is not a command */
	/* low half of the previous entry's term: proves that no entry is missing between them (S7) */
	uint32_t prev_term;
};
/* Returns the size of an entry with this body, including its head and padding. */
static inline uint64_t entry_bytes(uint64_t body_bytes) { return ENTRY_HEAD_BYTES + round_up(body_bytes, 8); }
/* Encodes the head with both crcs to ENTRY_HEAD_BYTES bytes at `out`. Sets the crcs and body_bytes of *h. */
void entry_head_encode(struct entry_head *h, struct slice body, uint8_t *out);
void entry_head_write(struct entry_head *h, uint8_t *out); /* the same with the body_bytes and body_crc of *h */
/* Decodes and checks the head only. ERR_AGAIN: fewer than ENTRY_HEAD_BYTES bytes. ERR_CORRUPT. */
must_check enum err entry_head_decode(struct slice in, struct entry_head *out);
/* Reads the next of several concatenated entries: checks head and body, returns the body (borrowed) and advances
 * *in past the padding. ERR_EOF: *in is empty. ERR_AGAIN: the entry is cut off. After an error *in is unchanged. */
must_check enum err entry_next(struct slice *in, struct entry_head *head, struct slice *body);
/* Appends a whole entry with this body. Sets the crcs and body_bytes of *h. */
void entry_append(struct entry_head *h, struct slice body, struct buf *out);

/* ---- batches and records ---- */

/* The stream defines the kinds of records (stream.h); the log never reads them. */
enum { RECORD_COMPRESSED = 1 }; /* flag: the payload is compressed (src/storage/stream/compress.h) */
enum { RECORD_ERASED = 0x80 }; /* flag: subject, headers and payload are replaced with zeros of the same length (S15) */
enum { RECORD_TRAILER_UNIT = 16, RECORD_TRAILER_MAX = 32 };
struct record {
	uint8_t kind, flags;           /* flags: bit 0 compressed, bit 1 encrypted (reserved), bit 7 RECORD_ERASED */
	uint64_t seq;                  /* stream sequence, 0 if the record has none */
	int64_t time_ns;               /* since 1970, set by the leader */
	struct slice subject;          /* at most 65535 bytes */
	struct slice headers, payload; /* each at most 2^32 - 1 */
	struct slice trailer; /* of the stream, not part of the message: 0, 1 or 2 times RECORD_TRAILER_UNIT bytes */
	struct slice lineage; /* the same (thebes/lineage.h): at most 255 bytes */
};
static inline uint64_t record_bytes(const struct record *r)
{
	return round_up(
		RECORD_HEAD_BYTES + r->subject.n + r->headers.n + r->payload.n + r->trailer.n + r->lineage.n, 8);
}
/* A batch is built in an empty buf: batch_begin, one batch_add for each record, batch_end. Then b contains the body
 * of a command. */
void batch_begin(struct buf *b);
void batch_add(struct buf *b, const struct record *r); /* copies; computes the record's crc */
void batch_end(struct buf *b, uint64_t seq_last);
/* For unpacking: appends a record without its crc, and computes the crcs of all records of a whole batch. */
void record_append(struct buf *b, const struct record *r);
void batch_compute_crcs(struct buf *b);
struct batch_head {
	uint32_t record_count;
	uint64_t seq_last;
};
/* Checks the batch head, and that exactly record_count whole records follow. Checks the lengths of the records, not
 * their crcs. ERR_CORRUPT, also for a packed batch. */
must_check enum err batch_open(struct slice body, struct batch_head *head, struct slice *records);
/* Reads the next record, checks its crc and advances *in past it. The slices are borrowed from *in. ERR_EOF at the
 * end, ERR_CORRUPT. */
must_check enum err record_next(struct slice *in, struct record *out);

/* Advances *in, as batch_open returned it, past the records before the first one with a sequence of at least `seq`.
 * Looks at their heads only. */
void records_skip(struct slice *in, uint64_t seq);

/* The position of a record in its entry, with which the log can read that record alone. A payload may look like a record,
 * so the position counts only in an entry with the same body: a rewrite moves records. */
struct record_place {
	uint32_t body_crc, body_bytes;
	uint32_t offset, bytes; /* in the body; bytes 0: not known */
};

/* The offsets of some records of a large batch, so that a message is found without a walk from its start. Zeroed when
 * new; it belongs to one body. */
struct record_table {
	uint32_t *offsets; /* owned; NULL: not built */
	uint32_t count;
};
/* Does batch_open and records_skip. The first call for a large batch builds the table, and later ones use it. */
must_check enum err batch_seek(struct slice body, struct record_table *t, uint64_t seq, struct slice *records);
void record_table_deinit(struct record_table *t);

/* Sequences for which the log has no record. They would be in the entry `index`, or in missing entries before it. */
struct entry_gap {
	uint64_t index;
	struct group_seqs seqs;
};
typedef void entry_gap_fn(void *arg, const struct entry_gap *gap);
/* Calls `each` for the gaps above the sequence *seq, up to the end of a verified entry, and raises *seq to that end. */
void entry_each_gap(const struct entry_head *h, struct slice entry, uint64_t *seq, entry_gap_fn *each, void *arg);

/* ---- undamaged records of a damaged entry ---- */

/* Appends an entry with the undamaged records of a damaged entry whose head is known. This works because each
 * record has its own checksum. The sequences of the records rise and are at most h->seq_last. Returns false if
 * there are no such records, or the entry is not a command, or packed. */
must_check bool entry_copy_intact(const struct entry_head *h, struct slice body, struct buf *out);

/* ---- erasing (S15) ---- */

/* Erases the records of a whole, verified, plain entry whose sequences are in `seqs` (rising). Their content becomes zeros
 * of the same length. All checksums are computed again, also those in *h. Erasing the same records of the same
 * entry gives the same bytes on every replica, except for the replica's own fields in the head. Returns true if
 * anything changed. */
must_check bool entry_erase(struct entry_head *h, uint8_t *entry, size_t n, const uint64_t *seqs, size_t count);
/* Copies the entry to `out` without the records whose sequences are not in `seqs` (rising). The copy has the same
 * form and seq_last, and its own checksums, also in *h. Returns `entry` itself if it is not a command. */
struct slice entry_thin(struct entry_head *h, struct slice entry, const uint64_t *seqs, size_t count, struct buf *out);
/* Returns true if this body of a command has a record among `seqs` that is not erased yet. */
bool entry_erasable(struct slice body, const uint64_t *seqs, size_t count);

#endif
