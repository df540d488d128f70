/* SPDX-License-Identifier: Apache-2.0 */
/* segment_file — the format of .seg and .idx, shared by the segment_*.c files: heads, rows, and the sequential scan
 * of entries.
 *
 *   .seg   head (64) | entry | entry | zeros to 4096 | entry … (next checkpoint) …
 *   .idx   head (64) | row (32) per entry                     layouts: docs/reference/formats.md#segment */
#ifndef THEBES_LOG_SEGMENT_FILE_H
#define THEBES_LOG_SEGMENT_FILE_H

#include "pacer/pacer.h"
#include "segments/segment.h"

enum { SEGMENT_LEVEL = 1 };
#define SEGMENT_MAGIC ((uint32_t)0x47455354)       /* "TSEG" */
#define SEGMENT_INDEX_MAGIC ((uint32_t)0x58444954) /* "TIDX" */

/* The head of a .seg or .idx file. Only an .idx uses the last two fields. */
struct segment_head {
	uint32_t magic;
	uint64_t group, generation, first_index, store;
	uint32_t row_count, row_crc;
};
void segment_head_encode(const struct segment_head *h, uint8_t out[SEGMENT_HEAD_BYTES]);
/* ERR_CORRUPT: the head is damaged. ERR_FORMAT: its format level is higher than ours (S20). */
must_check enum err segment_head_decode(const uint8_t in[SEGMENT_HEAD_BYTES], struct segment_head *out);

struct segment_row {
	uint64_t index, seq_last, offset;
	uint32_t entry_bytes, term; /* low 32 bits of the term */
};
void segment_row_encode(const struct segment_row *r, uint8_t out[SEGMENT_ROW_BYTES]);
void segment_row_decode(const uint8_t in[SEGMENT_ROW_BYTES], struct segment_row *out);
static inline uint64_t segment_row_at(uint64_t k) { return SEGMENT_HEAD_BYTES + k * SEGMENT_ROW_BYTES; }

/* Reads exactly n bytes. Returns ERR_CORRUPT if the file is too short or the device cannot read a sector. */
must_check enum err segment_file_read(struct io_file *f, uint64_t at, void *p, size_t n);

/* Reads n bytes of a damaged file. Bytes that cannot be read are zeros. */
must_check enum err segment_file_read_rest(struct io_file *f, uint64_t at, uint8_t *p, size_t n);

/* Reads the entries of a segment in order, through a window of the file. */
struct segment_scan {
	struct io_file *file;            /* borrowed */
	const struct segment_info *info; /* borrowed */
	uint64_t group;
	uint64_t at;         /* offset of the next entry, or of the zeros before it */
	uint64_t index_last; /* of the previous entry; the next index must be higher */
	/* True if zeros precede the entry found last and its index is not the next one. Either a checkpoint ended
	 * there and the entries between are dead, or damage has replaced entries by zeros. The rows of the .idx or
	 * the number of entries show which of the two it is. */
	bool may_hide_entries;
	size_t chunk;      /* bytes to read at once */
	struct buf window; /* owned: bytes from window_at on */
	uint64_t window_at;
	size_t kept; /* so many bytes at the front of the window are entries that a read has collected there */
};
enum { SEGMENT_CHUNK = 256 * 1024 };
void segment_scan_init(
	struct segment_scan *s, struct io_file *f, const struct segment_info *info, uint64_t group, size_t chunk);
void segment_scan_deinit(struct segment_scan *s);
/* Returns the range that damage may have destroyed if a scan cannot continue at index `from`: the entries from there
 * to the segment's end. Returns the whole segment if `from` is behind its last index. The file then contains other
 * bytes than those that were written, for example creation_files of an abandoned checkpoint. */
struct segment_range segment_rest(const struct segment_info *s, uint64_t from);
/* Returns the entry at s->at, verified, borrowed until the next call. Sets *offset to its start and moves s->at
 * behind it. Returns ERR_EOF behind the last entry. ERR_CORRUPT: s->at is the position of the damage. *head_is_good
 * is true if only the entry's body is damaged. */
must_check enum err segment_scan_next(
	struct segment_scan *s, struct entry_head *h, struct slice *entry, uint64_t *offset, bool *head_is_good);

/* Moves behind a damaged entry whose head is good. */
void segment_scan_pass(struct segment_scan *s, const struct entry_head *h);

/* Reads row k of the .idx. Returns ERR_NOT_FOUND if the .idx does not have it. */
must_check enum err segment_reader_row(struct segment_reader *r, uint32_t k, struct segment_row *out);
/* Sets *agrees if the row refers to an intact entry with its index. r->entry has that entry then. */
must_check enum err segment_reader_row_agrees(struct segment_reader *r, const struct segment_row *row, bool *agrees);
/* Finds the position of the first row whose index (or sequence) is at least `value`. */
must_check enum err segment_reader_search(struct segment_reader *r, bool by_seq, uint64_t value, uint32_t *k);
/* Returns true if the .idx has a first row that reaches the sequence, and its entry lies within the segment. */
must_check bool segment_reader_row_of_seq(struct segment_reader *r, uint64_t seq, struct segment_row *out);

/* Unlinks the file, if it exists. Frees the blocks of a large one in steps (segment_shrink.c). */
must_check enum err segment_file_remove(struct io *io, struct pace *pace, const char *path);

/* Renames a file or directory to NAME.damaged-N, so that its name is free and its content can be examined. */
must_check enum err segment_set_aside(struct io *io, const char *path);
#define SEGMENT_ASIDE_FORMAT ".damaged-%u"

#endif
