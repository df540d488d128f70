/* SPDX-License-Identifier: Apache-2.0 */
/* stream/sources — the settings `mirror` and `sources` of a stream. A mirror is a stream's only source. */
#ifndef THEBES_STREAM_SOURCES_H
#define THEBES_STREAM_SOURCES_H

#include "thebes/declared_time.h"
#include "thebes/stream/config.h"

enum { STREAM_SOURCES_MAX = 512, SOURCE_TRANSFORMS_MAX = 256 };

/* The name of every source's origin (thebes/origins.h). No consumer, and so no flow, can have it. */
#define SOURCE_ORIGIN_NAME SLICE(".source")
/* The last position of a source that was removed. Of too many, those stay whose note has the latest time in this word. */
#define FORMER_SOURCE_ORIGIN_NAME SLICE(".former")
enum { FORMER_SOURCES_MAX = 256, SOURCE_NOTE_LAST_TIME = 5 };

/* Begins the deliver subject of a mirror or source whose origin is in its own account. */
#define SOURCE_LOCAL_INBOX "_GR_.source"

/* In the metadata of a mirror that `thebes move` has created (docs/operate/moving.md). */
#define MOVING_KEY "moving.from"

/* A member of STREAM.UPDATE: the sender becomes the owner of the stream's mirror or sources. */
#define SOURCE_DENIED_OWNER_KEY                                                                                        \
	"thebes_denied_owner" /* in the information about a source that its owner may not read */
#define SOURCES_TAKE_OVER_KEY "thebes_take_over"

/* A header of requests for a consumer, and of their answers. It differs for a stream that was created again. */
#define SOURCE_IDENTITY_KEY "Nats-Stream-Identity"

/* Headers of the status messages that an origin sends to a mirror or source. */
#define SOURCE_UNUSED_FIRST_KEY "Thebes-Unused-First" /* these sequences have had no message, so none is lost */
#define SOURCE_UNUSED_LAST_KEY "Thebes-Unused-Last"
#define SOURCE_PENDING_KEY "Thebes-Pending-Count"  /* messages that the origin has not sent yet */
#define SOURCE_EPOCHS_KEY "Thebes-Epochs"          /* epochs_print; also in the answer about the consumer */
#define SOURCE_COMPLETE_KEY "Thebes-Complete-Time" /* stream_complete_ns if nothing is pending, else 0 */
#define SOURCE_DELAYED_KEY "Thebes-Delayed-Count"  /* delayed messages that wait in the origin */

/* All texts are owned, and NULL if they are empty. */
struct stream_source {
	char *name; /* of the origin stream */
	uint64_t start_seq;
	int64_t start_time_ns;           /* 0: none */
	struct declared_time start_time; /* stored and shown, but not compared */
	char *filter;
	struct stream_mapping *transforms; /* owned; one without `dest` only filters */
	size_t transform_count;
	bool is_external, has_consumer;
	char *api_prefix, *deliver_prefix;
	char *consumer, *consumer_subject; /* a durable consumer that the user has created in the origin */
	/* The user whose right to read the origin it needs. Stored, but neither shown nor compared. */
	char *owner;
	uint64_t id; /* a hash of what distinguishes it from the stream's other sources */
};

struct stream;
struct stream_req;
/* Appends the line of SOURCE_EPOCHS_KEY, unless the stream has no epochs. */
void stream_print_epochs_header(struct buf *b, const struct stream *s);
/* On the leader: returns a time such that the stream will get no more messages that were stored before it; 0: none is
 * known. That is `now_ns`, except in a mirror or a region's copy, whose messages keep the times of their origin. */
int64_t stream_complete_ns(const struct stream *s, int64_t now_ns);
void stream_note_complete(struct stream *s, int64_t time_ns); /* by the task that copies; until the leader changes */
/* Removes the jobs of a work queue from `first` up to `end` - 1 that stream_consumer_ops.may_remove selects. */
void stream_sweep_jobs(struct stream *s, uint64_t first, uint64_t end, struct stream_req *r);
/* Returns NULL if the stream has no source with this id. */
const struct stream_source *stream_source_find(const struct stream_config *c, uint64_t id);
/* Returns true if `old` (may be NULL) has this source with the same settings. */
bool stream_source_is_kept(const struct stream_config *old, const struct stream_source *s);
/* Returns true for a mirror with MOVING_KEY. It becomes a stream of any kind, and its consumers start at any sequence. */
bool stream_config_is_moving(const struct stream_config *c);
bool stream_source_is_filtered(const struct stream_source *s);
/* Appends the members that a configuration and the state of a source share: name, external, filter and transforms. */
void stream_source_print_members(struct buf *b, const struct stream_source *s);
/* Append the fields of the header Nats-Stream-Source before and after the sequence: `ORDERS` and `eu.> >`. */
void stream_source_print_label(struct buf *b, const struct stream_source *s);
void stream_source_print_filters(struct buf *b, const struct stream_source *s);
/* Appends the 8 letters and digits by which nats-server abbreviates a text. */
void short_hash_print(struct buf *b, struct slice text);

#endif
