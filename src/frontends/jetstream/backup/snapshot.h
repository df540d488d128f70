/* SPDX-License-Identifier: Apache-2.0 */
/* snapshot — a backup of a stream that is being sent. */
#ifndef THEBES_API_SNAPSHOT_H
#define THEBES_API_SNAPSHOT_H

#include "jetstream_internal.h"
#include "thebes/consumer_parts.h"
#include "thebes/stream/view.h"

enum { SNAPSHOT_READ_BYTES = 256 * 1024 };

/* A consumer that is too large for one entry. */
struct large_consumer {
	struct list link;
	struct buf entry_name;
	struct consumer_view *view; /* owned */
};

struct snapshot {
	struct list link;
	struct api *api;
	struct account *account; /* borrowed */
	char *stream, *deliver;  /* owned */
	char *owner;             /* owned: the user who requested it; may be empty */
	struct buf client;       /* api_request.client */
	int64_t start_wall_ns;
	struct sink sink;
	struct sub acks;
	struct buf ack_prefix;       /* `$JS.SNAPSHOT.ACK.STREAM.ID` */
	int64_t created_ns;          /* of the stream: identifies it if its name is used again */
	struct stream_view *view;    /* owned */
	struct list large_consumers; /* of struct large_consumer (owned): their parts are left to send */
	uint64_t next;               /* the lowest sequence that is left to read */
	uint64_t erased_count;       /* messages that are left out */
	uint64_t removed_bytes;      /* that only the view keeps on the disk, as of the last check */
	uint64_t saved_through;      /* 0: the client has none of them */
	struct stream_read read;
	struct stream *reading; /* borrowed during a read */
	struct buf raw, frames; /* the archive; its frames, of which those from `at` on are not sent yet */
	size_t at, chunk_bytes;
	uint64_t chunks, in_flight, in_flight_max;
	uint64_t waits_until_ns; /* for a subscriber */
	struct io_timer resume_timer, ack_timer, space_timer;
	bool is_deferred, is_released; /* by the client */
	bool has_subscriber;           /* there is a subscriber, or the wait for it ended */
	bool has_all_messages;
	bool is_complete; /* the archive has its last entry */
	bool is_private;  /* `raw` is for frames that nats-server skips */
};

/* snapshot_archive.c: these append to `frames` */
/* Returns false if a large consumer is in too many backups. */
must_check bool snapshot_append_begin(
	struct snapshot *w, const struct station *s, struct slice state, bool with_consumers);
/* Appends entries for the next messages that the client has. Clears saved_through when there are no more. */
void snapshot_append_kept(struct snapshot *w);
/* Appends the messages of a read from w->next on. Returns false if the read has passed
 * over a message of the view. */
must_check bool snapshot_append_read(struct snapshot *w, const struct stream_read *r);
/* After the messages: appends the next parts of large consumers, and then the end. Returns false if they are lost. */
must_check bool snapshot_append_rest(struct snapshot *w);
void snapshot_free_large_consumers(struct snapshot *w);

#endif
