/* SPDX-License-Identifier: Apache-2.0 */
/* origins — exactly-once writes into a stream, for work inside the server. For each origin a stream stores how far its
 * input has been written. A write names its predecessor, and the stream refuses any other.
 *
 *   station_origin_send ─relay─> leader: predecessor? ─> stages ─> [ outputs, position ] in one entry ─> answer
 *                                          └─ no: the answer has the stored position
 *
 * A writer reads the position, continues behind it, and may have many writes in flight. Without an answer it reads or
 * writes again. No operation of the client protocol leads here. Positions survive a purge; a backup has only those of sources.
 * Loop thread only. */
#ifndef THEBES_ORIGINS_H
#define THEBES_ORIGINS_H

#include "thebes/stream.h"
#include "thebes/stream/epochs.h"

enum { ORIGIN_NAME_BYTES_MAX = 200, ORIGIN_OUTPUTS_MAX = 100, STREAM_ORIGINS_MAX = 1024 };

/* A flow's tombstone with this header is for a key that the stream may never have had. The stream then leaves it out. */
#define FILTERED_HEADER "Thebes-Flow-Filtered"

struct origin {
	struct slice name; /* of the flow or mirror. Input that is numbered separately needs a name of its own */
	uint64_t source;   /* id of the source stream: a recreated one is another origin */
};
struct origin_position {
	uint64_t generation; /* from 1; 0: the stream has no such origin */
	uint64_t position;   /* of the last input that was written, from 1 */
};
/* Positions of inputs are lower. A stored position with this bit is sealed: its generation takes no more inputs. */
#define ORIGIN_SEALED ((uint64_t)1 << 62)
/* What a writer stores with its position. Zeroed: nothing. */
enum { ORIGIN_NOTE_WORDS = 10 };
struct origin_note {
	uint64_t words[ORIGIN_NOTE_WORDS];
	struct epochs epochs; /* of the source, if the position is one of its sequences. Stored up to the position */
};
struct origin_output {
	struct slice subject, header, payload;
	/* With ORIGIN_MIRRORS: above the stream's last sequence, and at most the new position. With has_lineage: of its input. */
	uint64_t seq;
	/* With ORIGIN_MIRRORS: its time. With has_lineage: 0, or the time of a resent input, which must not replace a newer
	 * value of its key. */
	int64_t time_ns;
};
/* The highest sequence and time (the end of the year 2199) that a mirror takes over, so that later ones cannot overflow. */
#define ORIGIN_SEQ_MAX (UINT64_MAX - UINT32_MAX)
#define ORIGIN_TIME_MAX_NS 7258118400000000000

enum origin_mode {
	ORIGIN_PUBLISHES, /* an output is admitted like a publish */
	/* An output is a message of another stream: it may have any subject, and headers that this stream does not allow
	 * have no effect. */
	ORIGIN_COPIES,
	/* The same, and it keeps its sequence and time, is no duplicate, and is not checked against a schema. The stream's
	 * last sequence becomes the position. */
	ORIGIN_MIRRORS,
};

enum origin_op {
	ORIGIN_WRITE,
	ORIGIN_READ,   /* linearizable: it includes every write that was answered or that this leader has accepted */
	ORIGIN_FORGET, /* removes the origin unless it has a higher generation. Its writers must have ended */
};
/* Everything is borrowed for the call. */
struct origin_request {
	enum origin_op op;
	struct origin origin;
	struct origin_position to; /* ORIGIN_FORGET takes only the generation */
	/* The stored position, which is lower than to.position, except in a copy without outputs. 0 for the first write of a generation, which ends all
	 * lower generations. */
	uint64_t predecessor;
	/* All are stored, or none; duplicates by id or content are left out. Together they must fit into one entry,
	 * which is a little more than max_payload. Without outputs only the position moves. */
	const struct origin_output *outputs;
	size_t output_count;
	enum origin_mode mode;
	bool has_lineage; /* with ORIGIN_PUBLISHES: each output is stored as made by a flow from its input */
	/* With ORIGIN_PUBLISHES only its epochs count, in a read too: the stored position is taken to be at most the last
	 * sequence that it shares with them. With ORIGIN_MIRRORS the stream takes them over. */
	struct origin_note note;
};

/* ---- for writers (src/storage/station/origins.c) ---- */

struct sink;
struct station;

/* Sends the request to the leader of the station, from any node. `from` is the writer's local client: it needs the
 * permission to publish each output, whose subject must be one of the stream. The answer is a message to `reply`, or the status "no responders" if the request
 * had no effect; it may be published before the call returns. Returns false with *e set if nothing is sent. */
must_check bool station_origin_send(struct station *s, struct sink *from, const struct origin_request *request,
	struct slice reply, struct js_error *e);

struct origin_answer {
	/* JS_OK. JS_ORIGIN_POSITION: `stored` is not the predecessor. Else an error as in a PubAck. */
	struct js_error error;
	struct origin_position stored; /* with these two */
	uint64_t lost_seq;             /* this and the next as in struct origin_reading */
	int64_t unproven_ns;
	int refused_output; /* the index of the output that a stage has refused; -1: none */
};
/* Parses the payload of an answer. Returns false if it is none. */
must_check bool origin_answer_parse(struct slice payload, struct origin_answer *out);

/* ---- for the station (src/storage/stream/origins.c) ---- */

struct origin_position stream_origin(const struct stream *s, struct origin origin);  /* as applied on this replica */
struct origin_note stream_origin_note(const struct stream *s, struct origin origin); /* likewise */
/* The applied position as a writer with these epochs gets it. */
struct origin_reading {
	struct origin_position stored;
	uint64_t
		lost_seq; /* if the source has lost the position: that, less the skipped sequences of the lost part; else 0 */
	/* They share no epoch, so only inputs up to this time may be stored. 1: the time is not known. 0: they share one. */
	int64_t unproven_ns;
};
struct origin_reading stream_origin_for(const struct stream *s, struct origin origin, const struct epochs *of_source);
/* Returns false if the stream has no more origins. The name is borrowed until a record is applied. */
must_check bool stream_origin_at(const struct stream *s, size_t index, struct origin *out);
/* Checks a write or a removal against the state including everything in flight. ERR_EXISTS: the stream has another
 * position. ERR_LIMIT: it has too many origins. */
must_check enum err stream_origin_check(const struct stream *s, const struct origin_request *request);
/* Begins an entry with space for messages of `bytes` in all (subjects, headers and payloads): stream_propose_msg cannot
 * fail for them. ERR_AGAIN: the log refused earlier proposals, so repeat all checks. ERR_TOO_LARGE, ERR_FULL,
 * ERR_NOT_LEADER. */
must_check enum err stream_origin_begin(struct stream *s, size_t count, uint64_t bytes);
/* Adds a record to that entry if it has to skip sequences to reach `seq`, which is not below the last one. */
void stream_origin_skip_to(struct stream *s, uint64_t seq);
/* Adds the new position to that entry. */
void stream_origin_end(struct stream *s, const struct origin_request *request, struct stream_req *r);

#endif
