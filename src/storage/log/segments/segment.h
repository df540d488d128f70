/* SPDX-License-Identifier: Apache-2.0 */
/* segment — files with the checkpointed entries of a group: DIR/groups/<id>/<generation>/<first index>.seg, with an
 * .idx beside each (docs/reference/formats.md#segment). All functions block. They run in jobs, or before the event
 * loop starts: the checkpoint pool writes, the disk pool reads.
 *
 *   write:  segment_writer_init(list of the meta) -> _add … -> _sync -> commit w.list with the state -> _deinit
 *   read:   segment_open(row of the meta) -> segment_read | segment_read_seq | segment_each -> segment_close
 *
 * No state is kept between jobs. A job gets copies of the loop's data (struct segment_info, the group's meta). The
 * meta is authoritative, not the files: only the first `bytes` of a segment count. Bytes behind them are left over
 * from failed checkpoints.
 *
 * The bytes of a checkpoint are padded with zeros to a multiple of 4096, and the next checkpoint starts there. So a
 * sector with checkpointed bytes is never written again (S2). The .idx has a row per entry and is not trusted: the
 * entry that a row refers to is checked against the segment. If that check fails, the segment is scanned and
 * `index_is_bad` is set, so that the checkpoint pool rebuilds the .idx.
 *
 * Errors: ERR_CORRUPT = damage, `bad` has the affected indexes; ERR_NO_SPACE, ERR_IO, ERR_FILES, ERR_CRASHED as from
 * io. */
#ifndef THEBES_LOG_SEGMENT_H
#define THEBES_LOG_SEGMENT_H

#include "thebes/io.h"
#include "thebes/record.h"

enum { SEGMENT_HEAD_BYTES = 64, SEGMENT_INFO_BYTES = 64, SEGMENT_ROW_BYTES = 32, SEGMENT_ALIGN = 4096 };

/* Identifies the directory with the segments of one generation of a group. */
struct segment_place {
	const char *dir; /* of the store; borrowed while the place is used */
	uint64_t group, generation;
	uint64_t store;    /* low half of the store uuid: first 8 bytes, little-endian */
	struct pace *pace; /* borrowed: of the job that writes or removes the files; NULL: no pacing */
};

enum { SEGMENT_SEALED = 1, SEGMENT_PACKED = 2 };
/* One segment, as recorded in the group's meta. */
struct segment_info {
	uint64_t first_index, last_index; /* of existing entries; some between them may be missing (S14) */
	uint64_t bytes;                   /* end of the last entry */
	uint64_t seq_last;
	uint32_t flags; /* SEGMENT_SEALED: no more appends. SEGMENT_PACKED: it has a packed batch */
	uint32_t entry_count;
	uint64_t live_bytes; /* estimate; initially the bytes of all entries */
	uint64_t term_last;
	uint32_t rewrite;            /* number of rewrites: part of the file name */
	uint32_t generation;         /* whose directory has its files, if an install has kept it (S30); else 0 */
	uint64_t sparse_below_bytes; /* not stored: only a lower estimate starts a rewrite (compact.c); 0: any */
	/* not stored, and only for estimates: about the sequence before its first record, once its beginning was read */
	uint64_t seq_before;
	bool is_sampled;
};
/* Returns the generation that wrote the segment; `current` is that of its list. */
static inline uint64_t segment_generation(uint64_t current, const struct segment_info *s)
{
	return s->generation ? s->generation : current;
}
/* Returns the directory that has the files of a segment from the list of `p`. */
struct segment_place segment_place_of(const struct segment_place *p, const struct segment_info *s);
void segment_info_encode(const struct segment_info *s, uint8_t out[SEGMENT_INFO_BYTES]);
/* Returns ERR_CORRUPT if the numbers are impossible for a segment. */
must_check enum err segment_info_decode(const uint8_t in[SEGMENT_INFO_BYTES], struct segment_info *out);

/* Segments in order of index. A zeroed list is empty. */
struct segment_list {
	struct segment_info *rows; /* owned */
	uint32_t count, cap;
};
void segment_list_push(struct segment_list *l, const struct segment_info *s);
void segment_list_copy(struct segment_list *to /* zeroed */, const struct segment_list *from);
/* Copies the segments that were kept from this earlier generation. */
void segment_list_select(struct segment_list *to /* zeroed */, const struct segment_list *from, uint64_t generation);
void segment_list_deinit(struct segment_list *l);
/* Returns the position of the first segment whose last index is at least `index`, or `count` if there is none.
 * segment_list_find_seq does the same with seq_last. */
uint32_t segment_list_find(const struct segment_list *l, uint64_t index);
uint32_t segment_list_find_seq(const struct segment_list *l, uint64_t seq);

/* A range of indexes. It is empty if `from` is 0. */
struct segment_range {
	uint64_t from, to;
};

/* ---- directories and names ---- */

/* Writes "DIR/groups/<id>/<generation>" to `out`, without the generation if it is 0 (generations count from 1).
 * Clears `out` first. The result is NUL-terminated. */
const char *segment_dir_path(const struct segment_place *p, struct buf *out);
enum segment_file { SEGMENT_FILE_SEG, SEGMENT_FILE_IDX };
const char *segment_path(
	const struct segment_place *p, const struct segment_info *s, enum segment_file f, struct buf *out);
/* Returns true if opening a file or directory failed because of damage on the disk: it is missing, its name belongs
 * to something else, or the device cannot read it. A lack of permission, memory, descriptors or space is not damage. */
static inline bool segment_is_lost(enum err e) { return e == ERR_NOT_FOUND || e == ERR_INVALID || e == ERR_IO; }
/* Opens a file with io_file_open, and tries once more after ERR_IO: one failed read is not proof of damage. */
must_check enum err segment_file_open(struct io *io, const char *path, unsigned flags, struct io_file **out);
/* Creates groups/<id>/<generation> durably. Existing directories stay. A directory that the device cannot read, or
 * another file with its name, is renamed to NAME.damaged-N. */
must_check enum err segment_dir_make(struct io *io, const struct segment_place *p);
/* Does the same as segment_dir_make, but not durably. */
must_check enum err segment_dir_make_unsynced(struct io *io, const struct segment_place *p);
/* Removes the generation's files and directory, and the group's directory if that was the last generation. Missing
 * files are no error. */
must_check enum err segment_dir_remove(struct io *io, const struct segment_place *p);
/* Unlinks .seg and .idx of one segment. Missing files are no error. The change is not durable before io_dir_sync. */
must_check enum err segment_unlink(struct io *io, const struct segment_place *p, const struct segment_info *s);

/* Compares the directory with the meta. Calls `each` for every segment that is missing, shorter than `bytes` or
 * cannot be opened. Does not read the entries. If the directory is missing, all segments are. After an error, `path`
 * has the file. */
typedef void segment_lost_fn(void *arg, const struct segment_info *s,
	const char *what /* static: "is missing", "is too short", "cannot be opened" */);
must_check enum err segment_dir_compare(struct io *io, const struct segment_place *p, const struct segment_list *l,
	segment_lost_fn *each, void *arg, struct buf *path);
/* Returns true if the file with this name, in the directory of `p`, belongs to a segment of the list. */
bool segment_list_has_file(const struct segment_list *l, const struct segment_place *p, const char *name);
/* Unlinks every file of the directory that is in none of the lists: orphaned files of failed checkpoints, rewrites
 * and drops. */
must_check enum err segment_dir_clean(
	struct io *io, const struct segment_place *p, const struct segment_list *const *lists, unsigned count);

/* ---- writing (checkpoint pool) ---- */

/* Appends entries after those of a list. Seals a segment that has reached bytes_max and starts the next one. */
struct segment_writer {
	struct io *io;
	struct segment_place place;
	uint64_t bytes_max;
	bool defers_sync;         /* set after _init: the caller syncs everything at once, with io_tree_sync */
	struct segment_list list; /* for the meta, once _sync has returned OK */
	struct segment_range bad; /* damage found while writing: the segment is sealed anyway */
	uint64_t written_bytes;   /* statistics */
	/* private: */
	struct io_file *seg, *idx;  /* of the last row, or NULL */
	uint64_t seg_at;            /* file offset for `out` */
	uint32_t rows_at;           /* rows written to the .idx */
	uint64_t unsynced_bytes;    /* written to the segment's file since the last sync */
	struct buf out, rows, path; /* owned */
	bool is_dirty, dir_is_dirty;
};
/* Copies the list. Opens no file before the first _add. */
void segment_writer_init(struct segment_writer *w, struct io *io, const struct segment_place *place, uint64_t bytes_max,
	const struct segment_list *from);
/* Appends one whole entry (head, body, padding) of this group. The caller has verified it, and its index is above
 * the last one. After an error of any writer function only _deinit may follow: the checkpoint is abandoned. */
must_check enum err segment_writer_add(struct segment_writer *w, const struct entry_head *h, struct slice entry);
/* Makes all added entries durable: files, names, sealed indexes. With defers_sync it only writes them, and the
 * caller syncs. */
must_check enum err segment_writer_sync(struct segment_writer *w);
/* Seals the last segment now (after _sync): for S15, or because the last segment is due for a rewrite. */
must_check enum err segment_writer_seal(struct segment_writer *w);
/* Frees the writer, also after an error. Bytes written before the error stay in the files, and the next writer
 * overwrites them. Copy `list` before this call. */
void segment_writer_deinit(struct segment_writer *w);

/* Merges `count` neighbouring segments into a new one, without the entries that `keep` refuses. `keep` may replace
 * an entry: it points *entry at a copy that is valid until its next call, and fills *h to match. The new segment is
 * sealed, has a new name and is durable on return. The old segments stay. If out->entry_count is 0, no entry was
 * kept and no file was made. ERR_CORRUPT: *bad has the damaged range, and no new file is left. */
typedef bool segment_keep_fn(void *arg, struct entry_head *h, struct slice *entry);
must_check enum err segment_rewrite(struct io *io, const struct segment_place *p, const struct segment_info *s,
	uint32_t count, segment_keep_fn *keep, void *arg, struct segment_info *out, struct segment_range *bad);

/* Does the same for one segment, without reading its known damage (segment_each_around). */
struct segment_survey;
must_check enum err segment_rewrite_around(struct io *io, const struct segment_place *p, const struct segment_info *s,
	const struct segment_survey *known, segment_keep_fn *keep, void *arg, struct segment_info *out,
	struct segment_range *bad);

/* Does the same with other content, and reads nothing: `entries` are concatenated and in order. `count` may be 0. */
must_check enum err segment_replace(struct io *io, const struct segment_place *p, const struct segment_info *s,
	uint32_t count, struct slice entries, struct segment_info *out);

/* Scans the segment, writes a new .idx, syncs it and replaces the old one atomically. ERR_CORRUPT: *bad has the
 * damaged range, and the old .idx stays. */
must_check enum err segment_index_rebuild(
	struct io *io, const struct segment_place *p, const struct segment_info *s, struct segment_range *bad);

/* ---- reading (disk pool) ---- */

struct segment_reader {
	struct io *io;
	struct segment_place place;
	struct segment_info info;
	bool is_whole;            /* all entries were counted, and their number matches the meta */
	bool index_is_bad;        /* found during a lookup: call segment_index_rebuild */
	bool head_is_bad;         /* the file's first 64 bytes are damaged: harmless, the meta has the same facts */
	struct segment_range bad; /* of the last ERR_CORRUPT */
	/* private: */
	struct io_file *seg, *idx; /* idx is NULL if the file is missing */
	struct buf page;           /* owned: of the .idx */
	uint32_t page_first;       /* the number of its first row */
	struct buf entry;          /* owned: the entry that a row was last compared with, so that it is read once */
	uint64_t entry_offset;
	uint64_t found_seq; /* of the last search by sequence, and its result; 0: none */
	uint32_t found_row;
};
/* Opens a segment for reading. A segment that is too short can be opened, and its remaining entries can be read.
 * ERR_CORRUPT: the file belongs to another segment or cannot be opened. ERR_NOT_FOUND: the file is missing, which is
 * damage too unless the segment was dropped or rewritten since `s` was copied. In both cases `bad` is the whole
 * segment. ERR_FORMAT: the format is newer (S20). An unreadable sector counts as damage, here and in the functions
 * below. Call segment_close in every case. */
must_check enum err segment_open(
	struct segment_reader *r, struct io *io, const struct segment_place *p, const struct segment_info *s);
void segment_close(struct segment_reader *r);
must_check enum err segment_drop_cache(struct segment_reader *r); /* later reads come from the device */

/* Appends whole, verified entries of [from, to] to `out`: at most bytes_max, but at least one entry. Without `holes`
 * it stops at the first hole. *next is the index at which to continue. Without `holes`, `from` is in a hole if no
 * entry was appended and *next == from. With `holes`, *next is behind every hole that was passed, and
 * info.last_index + 1 at the end. Reading stops before damage: *next is then the first damaged index. Returns
 * ERR_CORRUPT only if no entry could be appended. */
must_check enum err segment_read(struct segment_reader *r, uint64_t from, uint64_t to, uint64_t bytes_max, bool holes,
	struct buf *out, uint64_t *next);
/* Appends the first entry whose seq_last is at least `seq`. Returns ERR_NOT_FOUND if info.seq_last is lower. */
must_check enum err segment_read_seq(struct segment_reader *r, uint64_t seq, struct buf *out);
/* Reads only the whole records at this place into the empty `out`. Returns false if no verified one has the sequence, for
 * whatever reason: read its entry then, which also judges any damage. */
must_check bool segment_read_record(
	struct segment_reader *r, uint64_t seq, const struct record_place *place, struct buf *out);
/* The same, for an entry of the group at the offset `at` of any file. */
must_check bool entry_read_record(struct io_file *f, uint64_t at, uint64_t group, uint64_t seq,
	const struct record_place *place, struct buf *out);
/* An entry in any file, and what its head must confirm. */
struct stored_entry {
	struct io_file *file;
	uint64_t offset, bytes;
	uint64_t group, index;
};
/* Both read the record of `seq` and some of its neighbours in `part` into the empty `out`, verified, as an entry of their
 * own whose head alone has a valid checksum. They return false if that saves little or is impossible, for whatever
 * reason: read the whole entry then. */
must_check bool segment_read_part(struct segment_reader *r, uint64_t seq, struct group_seqs part, struct buf *out);
must_check bool entry_read_part(
	const struct stored_entry *entry, uint64_t seq, struct group_seqs part, struct buf *out);
/* Rescues the undamaged records of a damaged entry: the first one whose index (or seq_last) is at least `value`.
 * Appends an entry with these records alone. Returns ERR_CORRUPT if there are none. */
must_check enum err segment_copy_intact(
	struct segment_reader *r, bool by_seq, uint64_t value, struct buf *out, uint64_t *index);
/* Calls `each` for every entry with an index of at least `from`, verified and in order, until `each` returns false.
 * Stops at damage with ERR_CORRUPT. */
typedef bool segment_each_fn(void *arg, const struct entry_head *h, struct slice entry);
must_check enum err segment_each(struct segment_reader *r, uint64_t from, segment_each_fn *each, void *arg);
/* One finding of segment_verify. */
struct segment_damage {
	struct segment_range range; /* from 0: no entry is lost */
	enum segment_file file;
	uint64_t offset;               /* start of the damage in that file */
	const char *what;              /* static */
	uint64_t index_before;         /* the last entry of the segment before the damage; 0: none */
	uint64_t seq_before, seq_last; /* the lost messages have sequences in (seq_before, seq_last] */
};
/* Reads the whole segment, the .idx row by row, and both heads. Calls `each` for every damaged range and continues
 * behind it. For log_check. */
typedef void segment_damage_fn(void *arg, const struct segment_damage *d);
must_check enum err segment_verify(struct segment_reader *r, segment_damage_fn *each, void *arg);
/* How far the verification of a segment has come. Zeroed, it is at the beginning. */
struct segment_verification {
	/* Gets the gaps between sequences before the first damage, with the `arg` of `each`. The first gap begins at 1. May be
	 * NULL. */
	entry_gap_fn *each_gap;
	uint64_t at; /* offset in the segment */
	bool is_done;
	/* private: */
	uint64_t index_last, seq;
	uint32_t count;      /* entries found, including damaged ones that the .idx counts */
	uint32_t rows_lying; /* rows that differ from the segment */
	uint32_t row_lying;  /* the first of them */
	uint32_t row_crc;
	struct entry_head last;
	bool is_damaged;
};
/* Continues a verification by about bytes_max. The reader may be another one each time, with the same `info`. */
must_check enum err segment_verify_part(struct segment_reader *r, struct segment_verification *state,
	uint64_t bytes_max, segment_damage_fn *each, void *arg);

/* ---- the extent of damage (segment_survey.c) ---- */

/* All damage of one segment, and the records that it has spared. A zeroed survey has no damage. */
struct segment_survey {
	struct segment_info info;
	ARRAY(struct segment_damage); /* in the order of the file */
	struct buf intact; /* owned: the damaged entries with only their intact records, concatenated and in order */
};
void segment_survey_deinit(struct segment_survey *s);
/* Surveys the whole segment into the zeroed `out`. After an error that is no damage, `out` has no damage. */
must_check enum err segment_survey(
	struct io *io, const struct segment_place *p, const struct segment_info *s, struct segment_survey *out);
/* Continues the survey of s->info by about bytes_max, as segment_verify_part does. `each_gap` gets `s` as its argument. A file
 * that cannot be opened is damage to all its entries. With `reads_device`, the page cache is dropped before the first part and
 * after the last one. */
must_check enum err segment_survey_part(struct io *io, const struct segment_place *p, struct segment_survey *s,
	struct segment_verification *state, uint64_t bytes_max, bool reads_device);
/* Returns the index after the last damaged entry of the survey, or 0. */
uint64_t segment_survey_hole_to(const struct segment_survey *s);
/* Returns the one of the concatenated entries that has this index, or nothing. */
struct slice segment_entry_among(struct slice entries, uint64_t index);
/* Does what segment_each does from the first entry on, without reading the known damage. In its place, `each` gets the
 * entries with the intact records. */
must_check enum err segment_each_around(
	struct segment_reader *r, const struct segment_survey *known, segment_each_fn *each, void *arg);

#endif
