/* SPDX-License-Identifier: Apache-2.0 */
/* restore — a backup that is being restored, from the request to the last answer. */
#ifndef THEBES_API_RESTORE_H
#define THEBES_API_RESTORE_H

#include "jetstream_internal.h"
#include "thebes/archive_check.h"
#include "thebes/stream/schedules.h"

enum { RESTORE_STEP_BYTES = 1024 * 1024, RESTORE_INPUT_BYTES_MAX = 64 * 1024 * 1024 };

/* Removed messages that the archive contains. removals_add and removals_add_bits return ERR_TOO_LARGE if there are too
 * many ranges. */
struct removals {
	ARRAY(struct stream_removed) ranges;
};
void removals_deinit(struct removals *r);
must_check enum err removals_add(struct removals *r, uint64_t first, uint64_t last); /* none if last < first */
/* Adds the sequences up to `last` whose bit is set; bit 0 is `first`. */
must_check enum err removals_add_bits(struct removals *r, uint64_t first, struct slice bits, uint64_t last);
/* Sorts and joins the ranges. The result is borrowed. */
const struct stream_removed *removals_finish(struct removals *r, size_t *count);

/* The dead letters of a message precede it in the archive. They wait for it, because it has their subject and size. */
struct restore_dead_letters {
	struct buf waiting;    /* texts of ARCHIVE_DEAD_LETTER */
	size_t proposed_bytes; /* of `waiting` */
	uint64_t seq;          /* of their message; 0: none wait */
	bool is_message_live;
	uint64_t by_cause[DEAD_CAUSE_COUNT]; /* of the whole archive */
};

struct restore_owners {
	struct buf sender;  /* empty: a management user, or nobody has logged in */
	struct buf creator; /* of all groups, unless they keep the saved ones; may be empty */
	bool keeps_creators;
	bool sender_owns_sources;
	bool keeps_saved; /* the server has users */
};

/* The flows that continue from their groups and inboxes in the backup. */
enum restore_flows : uint8_t {
	RESTORE_FLOWS_OF_STREAM, /* those that read a stream of this name, which may not be the saved name */
	RESTORE_FLOWS_ALL,
	RESTORE_FLOWS_NONE, /* of a copy */
};

struct restore {
	struct list link;
	struct api *api;
	struct account *account;     /* borrowed */
	struct api_request *request; /* until it is answered */
	char *stream;                /* owned: its name */
	struct stream_config config; /* as requested */
	enum restore_flows flows;
	bool has_sink;     /* one of these flows writes to a connector */
	bool changes_keys; /* that connector gets the saved messages with other keys than before */
	bool is_marked;    /* the stream has logged that it is being restored */
	struct restore_owners owners;
	struct buf client;     /* api_request.client */
	int64_t start_wall_ns; /* 0: the client could not send chunks yet */
	uint64_t received_bytes;
	struct json_t *state; /* owned: the archive's StreamState; NULL: none yet */
	int64_t created_ns;   /* of the saved stream, according to the request; 0: not known */
	int64_t skip_count;   /* sequences to skip behind those of the backup (thebes/stream/skips.h) */
	enum {
		RESTORE_CREATES,
		RESTORE_RECEIVES,
		RESTORE_ADDS_SOURCES,
		RESTORE_SYNCS,
		RESTORE_REMOVES,
		RESTORE_ADDS_CONSUMERS,
		RESTORE_SKIPS,
		RESTORE_SHOWS,
		RESTORE_ANSWERS,
		RESTORE_DELETES, /* after an error */
	} stage;
	struct sink sink;
	struct sub chunks;
	struct list acks;     /* of struct chunk_ack */
	struct buf in, raw;   /* chunks; decoded bytes */
	size_t in_at, raw_at; /* bytes that are used */
	bool has_whole_input; /* the empty chunk has arrived */
	bool has_end;         /* of the archive */
	struct archive archive;
	struct archive_check check;
	bool is_item_checked;       /* the next item has passed, and had to wait */
	struct buf header;          /* of the current message, if its status was removed */
	uint64_t last_seq, end_seq; /* proposed; last sequence that was ever assigned */
	struct removals removals;
	struct restore_dead_letters dead;
	bool is_next_delayed, is_next_finished; /* the next message */
	struct list consumers;                  /* of struct consumer_backup */
	char consumer_name[256];                /* of the last one */
	size_t parts_at;                        /* the bytes of the current entry of parts that are proposed */
	size_t step_bytes;
	uint64_t tier_progress, tier_moved_ns; /* of the uploads that it waits for, and when that last changed */
	bool in_progress;                      /* catalogue_req or stream_req */
	bool has_lost_account;                 /* its account is being removed */
	struct catalogue_req catalogue_req;
	struct stream_req stream_req;
	struct io_timer step_timer, idle_timer;
	uint64_t leader_until_ns;
	struct buf last_reply; /* of the last chunk: while it has a subscriber, the client is connected */
	uint64_t last_chunk_ns;
	struct js_error error;
};
/* Deletes the stream and answers with the error. */
void restore_fail(struct restore *w, enum js_error_id id, const char *text);

/* restore_items.c; ERR_FULL: call it again later. ERR_CLOSED also if it has called restore_fail. */
must_check enum err restore_take_item(struct restore *w, struct station *s, const struct archive_item *item);
/* Returns ERR_FULL if the uploads to the stream's tier must catch up first. */
must_check enum err restore_check_tier_backlog(struct restore *w, const struct stream *stream);

/* restore_owners.c */
void restore_owners_init(struct restore_owners *o, const struct api_request *r);
void restore_set_consumer_owner(const struct restore *w, struct consumer_backup *b); /* after its `config` is set */
void restore_set_stream_creator(struct restore *w);
void restore_set_source_owners(struct restore *w); /* in w->config */

/* restore_parts.c; errors as with restore_take_item */
must_check enum err restore_take_parts(struct restore *w, struct station *s, const struct archive_item *item);

/* restore_dead_letters.c; errors as with stream_restore_msg. ERR_CLOSED also if they have called restore_fail. */
must_check enum err restore_take_dead_counters(struct stream *s, struct slice text);
must_check enum err restore_take_dead_letter(struct restore *w, struct slice text);
/* Proposes the dead letters that wait for this message. After ERR_FULL, call it again for the rest. */
must_check enum err restore_propose_dead_letters(struct restore *w, struct stream *s, const struct stream_msg *m);
/* Returns true if the stream has applied exactly the dead letters of the archive. */
bool restore_has_dead_letters_applied(const struct restore *w, struct stream *s);

#endif
