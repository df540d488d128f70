/* SPDX-License-Identifier: Apache-2.0 */
/* encode — the encodings that describe a group: its meta in the state store, a row of a table, the body of INSTALL. */
#ifndef THEBES_LOG_ENCODE_H
#define THEBES_LOG_ENCODE_H

#include "segments/segment.h"
#include "thebes/log.h"

struct term_range {
	uint64_t first, term; /* entries from index `first` on have this term; 0: not known (holes of an install) */
};
struct term_ranges {
	ARRAY(struct term_range); /* rising in both */
	uint64_t dropped_below;   /* ranges below this index were dropped, and their terms are not known */
};
void term_ranges_add(
	struct term_ranges *r, uint64_t index, uint64_t term); /* index is higher than all that were added */
/* Does the same for an index that may be lower than others. The terms of higher ranges do not change. Has no effect
 * below ranges that were dropped. */
void term_ranges_insert(struct term_ranges *r, uint64_t index, uint64_t term);
void term_ranges_truncate(struct term_ranges *r, uint64_t from);
/* Drops the ranges that do not apply to `index` or higher indexes. */
void term_ranges_trim(struct term_ranges *r, uint64_t index);
uint64_t term_ranges_term(const struct term_ranges *r, uint64_t index); /* 0 below the first */
void term_ranges_copy(struct term_ranges *to /* zeroed */, const struct term_ranges *from);
void term_ranges_deinit(struct term_ranges *r);

/* The log's own value in the state store, one for each group. */
struct group_meta {
	uint64_t generation;
	uint64_t state_index, state_term, conf_index;
	uint64_t contiguous_from, checkpointed_index, checkpointed_seq;
	struct buf conf;              /* owned */
	struct term_ranges terms;     /* owned; up to checkpointed_index */
	struct segment_list segments; /* owned */
};
void group_meta_encode(const struct group_meta *m, struct buf *out); /* appends */
/* Zeroes *out first. ERR_CORRUPT, ERR_FORMAT. Call group_meta_deinit in every case. */
must_check enum err group_meta_decode(struct slice in, struct group_meta *out);
void group_meta_deinit(struct group_meta *m);
/* Clears the state's index, term and configuration. A start that finds entries without their state puts the group
 * in doubt. */
void group_meta_lose_state(struct group_meta *m);
static inline bool group_meta_has_lost_state(const struct group_meta *m)
{
	return m->state_index < m->checkpointed_index;
}

/* The content of a CHECKPOINT record. Each table repeats it (S13). */
enum { CHECKPOINT_RECORD_BYTES = 48 };
struct checkpoint_record {
	/* number and checksum of the state store's content, which may be one checkpoint older or newer */
	uint64_t checkpoint, sum;
	uint64_t checkpoint_before, sum_before; /* the same of the previous checkpoint */
	uint64_t use;                           /* last use of the journal that this checkpoint copied */
	uint64_t use_before;                    /* the same of the previous checkpoint: all later uses are needed */
};
void checkpoint_record_encode(const struct checkpoint_record *s, uint8_t out[CHECKPOINT_RECORD_BYTES]);
must_check enum err checkpoint_record_decode(struct slice in, struct checkpoint_record *out);

enum { TABLE_HEAD_BYTES = CHECKPOINT_RECORD_BYTES + 24, TABLE_ROW_BYTES = 96 };
enum { TABLE_LACKS_GROUPS = 1 };
struct table_head {
	struct checkpoint_record checkpoint_record;
	uint64_t next_block, recover_count_bytes, flags;
};
struct table_row {
	uint64_t id, generation, term, vote, commit, last_index, last_term, checkpointed_index, conf_index, seq_last,
		flags, doubt_from;
};
enum {
	TABLE_IN_DOUBT = 1,
	TABLE_ENDLESS = 2,      /* as DOUBT_ENDLESS */
	TABLE_APPLIED_ONLY = 4, /* as DOUBT_APPLIED_ONLY */
	TABLE_OLDER_COPY = 8,   /* log_group_is_older_copy */
};
void table_head_encode(const struct table_head *h, uint8_t out[TABLE_HEAD_BYTES]);
void table_row_encode(const struct table_row *r, uint8_t out[TABLE_ROW_BYTES]);
must_check enum err table_head_decode(
	struct slice body, struct table_head *out); /* checks the length of the rows too */
void table_row_decode(struct slice body, uint64_t at, struct table_row *out);

struct install_body {
	uint64_t generation, contiguous_from, conf_index, seq_last;
	uint64_t state_bytes; /* of the file `state` beside the segments, and its crc */
	uint32_t state_crc;
	struct slice conf;
	struct segment_list segments; /* owned */
	struct term_ranges terms;     /* owned */
};
void install_body_encode(const struct install_body *b, struct buf *out);
must_check enum err install_body_decode(struct slice in, struct install_body *out); /* conf borrowed from in */
void install_body_deinit(struct install_body *b);

#endif
