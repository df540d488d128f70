/* SPDX-License-Identifier: Apache-2.0 */
/* redis_position — how far a source has read a stream, and what XINFO STREAM shows about the entries that it cannot get. */
#ifndef THEBES_CONNECTOR_REDIS_POSITION_H
#define THEBES_CONNECTOR_REDIS_POSITION_H

#include "thebes/base.h"

struct redis_id {
	uint64_t ms, seq;
};
must_check bool redis_id_parse(struct slice text, struct redis_id *out);
void redis_id_print(struct buf *to, struct redis_id id);

/* As text: `ID`, `ID COUNT` or `ID COUNT CHECKSUM`; in the last, a count that is not known is `-`. */
struct redis_position {
	struct redis_id id;
	uint64_t count;    /* of the entries ever added to the stream, those that are read or known to be gone */
	uint32_t checksum; /* a checksum of the entry; only for an id that another stream is likely to have too */
	bool has_count, has_checksum;
	/* Not stored: an earlier end of the stream, and the count that the position must have when it passes that id. */
	bool has_checkpoint;
	struct redis_id checkpoint;
	uint64_t checkpoint_count;
};
must_check bool redis_position_parse(struct slice text, struct redis_position *out); /* empty: the beginning */
void redis_position_print(struct buf *to, const struct redis_position *p);

struct redis_stream_info {
	bool exists, has_added; /* `added` needs Redis 7 */
	uint64_t length, added;
	struct redis_id first, last; /* of the entries, if there are any */
	struct redis_id generated;   /* the highest ever */
};
/* Takes a whole reply. Returns false if it shows nothing, such as a refusal by an ACL. */
must_check bool redis_stream_info_parse(struct slice reply, struct redis_stream_info *out);

/* The caller zeroes it, and frees the text. */
struct redis_gap {
	struct buf text; /* empty: there is none */
	uint64_t count;  /* 0: unknown */
};
/* These three correct the position, and describe a gap if entries are missed or will be repeated. */
void redis_position_check(struct redis_position *p, const struct redis_stream_info *info, struct redis_gap *gap);
void redis_position_advance(struct redis_position *p, struct redis_id id, uint32_t checksum, struct redis_gap *gap);
void redis_position_rewind(struct redis_position *p, struct redis_gap *gap); /* the stream is another one */
/* Returns the number of entries behind a position that was checked with `info`; -1: unknown. */
int64_t redis_position_lag(const struct redis_position *p, const struct redis_stream_info *info);

#endif
