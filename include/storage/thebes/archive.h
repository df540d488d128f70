/* SPDX-License-Identifier: Apache-2.0 */
/* archive — reads backups of streams, item by item, while they arrive. There are two formats: that of nats-server 2.15
 * and Thebes ("NATSARC1", snapshot_archive.c describes it), and the tar archive of older servers (archive_tar.c). */
#ifndef THEBES_API_ARCHIVE_H
#define THEBES_API_ARCHIVE_H

#include "thebes/base.h"
#include "thebes/base/varint.h"
#include "thebes/dead_letters.h"

/* Bounds of the memory that one item needs. */
enum { ARCHIVE_TEXT_MAX = 16 * 1024 * 1024, ARCHIVE_MSG_MAX = 64 * 1024 * 1024 };

enum archive_kind {
	ARCHIVE_NOTHING,         /* bytes were read that have no item */
	ARCHIVE_STATE,           /* text: StreamState as JSON */
	ARCHIVE_CONSUMER,        /* name, text: what consumer_backup_parse reads */
	ARCHIVE_CONSUMER_CONFIG, /* name, text: only the configuration, as JSON */
	ARCHIVE_CONSUMER_STATE,  /* name, text: the state, as the older servers encode it */
	ARCHIVE_CONSUMER_PARTS,  /* name, text: parts of a large consumer, after the messages; empty after its last */
	ARCHIVE_MSG,
	ARCHIVE_DEAD_COUNTERS, /* text: what archive_dead_counters_decode reads */
	ARCHIVE_DEAD_LETTER,   /* text: what archive_dead_letter_take reads */
	ARCHIVE_FINISHED,      /* the next message is the record of a finished job */
	ARCHIVE_DELAYED,       /* the next message is a delayed one that is not due yet */
	ARCHIVE_KEPT,          /* stands for the messages from `first` to `last`, which the reader has elsewhere */
	/* Sequences that hold no message, although the archive may contain it: */
	ARCHIVE_REMOVED,        /* from `first` to `last`; they were assigned */
	ARCHIVE_REMOVED_BEFORE, /* from `first` to `last`, as far as they were assigned */
	ARCHIVE_REMOVED_BITS,   /* those with a bit in `text`; bit 0 is `first` */
	ARCHIVE_REMOVED_AHEAD,  /* as ARCHIVE_REMOVED, but their messages may follow */
	ARCHIVE_ERROR,          /* text: the reason why the server that made the backup could not finish it */
	ARCHIVE_END,
};
struct archive_item { /* slices are borrowed from the input */
	enum archive_kind kind;
	struct slice name, text;
	struct stream_msg msg;
	uint64_t first, last;
};

struct archive_index { /* the file index.db of a tar archive, or one N.idx */
	enum { INDEX_HEAD, INDEX_SUBJECTS, INDEX_BLOCKS, INDEX_REST } at;
	uint64_t version, left;  /* left: subjects or blocks; in N.idx removed sequences */
	uint64_t next;           /* sequence behind the last block */
	uint64_t first, last;    /* in N.idx: the sequences of the block */
	uint64_t nodes, buckets; /* of the removed sequences in a block */
};
struct archive_tar { /* archive_tar.c */
	char name[600];
	uint64_t left, padding; /* bytes of the file and behind it */
	char next_name[600];    /* of the next file, from an extended header; or empty */
	uint8_t hash_key[32];   /* of the message block */
	unsigned empty_blocks;  /* at the end of the archive */
	uint64_t last_seq;      /* the highest one in the blocks so far */
	struct archive_index index;
};

struct archive {
	const char *stream;       /* borrowed: name of the stream */
	uint64_t entry_bytes_max; /* of the log; raises ARCHIVE_MSG_MAX if it is higher */
	enum { ARCHIVE_IS_NEW, ARCHIVE_HAS_ENTRIES, ARCHIVE_IS_TAR } format;
	struct archive_tar tar;
};
/* Reads the next item and advances *in past it. ERR_AGAIN: more bytes are needed. ERR_CORRUPT. ERR_TOO_LARGE. */
must_check enum err archive_next(struct archive *a, struct slice *in, struct archive_item *out);

/* Appends an entry of the format NATSARC1. Its name is the subject. An entry that is no message has the sequence 0. */
void archive_entry_append(struct buf *b, const struct stream_msg *m);
#define ARCHIVE_STATE_NAME "state.json"
#define ARCHIVE_CONSUMER_PREFIX "consumers/" /* the consumer's name follows */

/* Decodes the text of ARCHIVE_CONSUMER_STATE. */
struct consumer_backup;
must_check bool archive_consumer_state(struct slice text, struct consumer_backup *out);

/* archive_dead_letters.c: the texts of the two entries about dead letters */
#define ARCHIVE_DEAD_COUNTERS_NAME "thebes/dead-letters"
#define ARCHIVE_DEAD_LETTER_NAME "thebes/dead-letter"
#define ARCHIVE_FINISHED_NAME "thebes/finished"
#define ARCHIVE_DELAYED_NAME "thebes/delayed"
struct archive_dead_letter {
	struct dead_letter letter; /* without subject, bytes and copy */
	uint64_t order;
	bool is_message_live;
};
void archive_dead_counters_encode(struct buf *b, const struct dead_letters_state *state);
must_check bool archive_dead_counters_decode(struct slice text, struct dead_letters_state *out);
void archive_dead_letter_encode(struct buf *b, const struct archive_dead_letter *a);
/* Reads one and advances *in past it; its slices are borrowed from *in. Returns false if it is invalid. */
must_check bool archive_dead_letter_take(struct slice *in, struct archive_dead_letter *out);

#define ARCHIVE_PARTS_PREFIX "thebes/consumer-parts/" /* the consumer's name follows */

/* The entry of ARCHIVE_KEPT, whose text is the two sequences. */
#define ARCHIVE_KEPT_NAME "thebes/kept"
void archive_kept_append(struct buf *b, uint64_t first, uint64_t last);

/* For the files of archive.c. */
must_check enum err archive_tar_next(struct archive *a, struct slice *in, struct archive_item *out);

#endif
