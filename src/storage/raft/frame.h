/* SPDX-License-Identifier: Apache-2.0 */
/* frame — the messages between replicas of a group, as bytes: versioned, checksummed, little-endian. Pure functions.
 *
 *    0 u32 magic "TRAF"      8 u8 version, 9 u8 kind, 10 u16 zero     16 u64 group     32 u64 to (raft id)
 *    4 u32 crc over 8..      12 u32 bytes behind the head             24 u64 from      40 body
 *
 * Decoding checks everything that depends on the bytes alone; inbound.c checks the rest against the replica's state. */
#ifndef THEBES_RAFT_FRAME_H
#define THEBES_RAFT_FRAME_H

#include "history.h"
#include "thebes/base.h"
#include "thebes/raft.h"

enum frame_kind {
	FRAME_APPEND = 1, /* AppendEntries */
	FRAME_APPEND_RESULT,
	FRAME_VOTE, /* RequestVote; the sender is the candidate */
	FRAME_VOTE_RESULT,
	FRAME_TIMEOUT_NOW,
	FRAME_QUIESCE,       /* the leader has nothing outstanding: stop the ticks */
	FRAME_INSTALL_BEGIN, /* InstallSnapshot (S19), in four kinds of frame */
	FRAME_INSTALL_CHUNK,
	FRAME_INSTALL_COMMIT,
	FRAME_INSTALL_ANSWER,
	/* The next four have no term of the sender. */
	FRAME_CONFIRM, /* about many groups: its own group is 0 */
	FRAME_CONFIRM_RESULT,
	FRAME_FETCH, /* entries for a damaged replica (S26) */
	FRAME_FETCH_RESULT,
	FRAME_RECEIVED,      /* answers a marked append before its entries are durable */
	FRAME_INSTALL_OFFER, /* BEGIN with a summary of the state, by which the receiver may keep its entries (S30) */
	FRAME_HISTORY,       /* of a leader, before its appends (S31) */
	FRAME_HISTORY_QUESTION, /* answers an append that no history has preceded */
	FRAME_KIND_END,
};

enum { FRAME_HEAD_BYTES = 40, FRAME_VERSION = 1, FRAME_ENTRY_BYTES = 16 };
#define FRAME_BYTES_MAX (64 * MIB)
/* No index or term comes near this; above it, arithmetic on them could wrap. */
#define FRAME_NUMBER_MAX ((uint64_t)1 << 62)

struct frame_append {
	uint64_t term, prev_index, prev_term, commit;
	uint32_t count;
	bool needs_received; /* the flag: early acknowledgements wait for FRAME_RECEIVED */
	bool is_patient;     /* only with the flag: no reply waits for the sync of these entries */
	struct slice heads;  /* count × { u64 term, u32 body bytes, u32 kind } */
	struct slice bodies; /* concatenated */
};
struct frame_append_result {
	uint64_t term, rejected, last_index;
	bool needs_snapshot; /* the replica has damage that entries cannot repair: send a snapshot */
	bool is_in_doubt;
	uint64_t capacity_bytes; /* unapplied entries that its journal can take, alone or together; > 0 */
};
struct frame_received {
	uint64_t term, last_index;
};
struct frame_history {
	uint64_t commit;
	struct history log;
};
enum { FRAME_VOTE_HAS_HISTORY = 4 }; /* a flag: term starts follow */
struct frame_vote {
	uint64_t term, last_index, last_term;
	bool disrupt, pre_vote;
	struct slice term_starts; /* history.h; may be empty */
};
struct frame_vote_result {
	uint64_t term;
	bool granted, pre_vote;
};
struct frame_timeout_now {
	uint64_t term, last_index, last_term;
};
struct frame_quiesce {
	uint64_t term, last_index;
};
struct frame_install_begin {
	uint64_t term, snapshot_id, index, index_term, conf_index;
	uint64_t attempt;     /* counts the repetitions of BEGIN, to match the answer */
	struct slice summary; /* only in an offer: changes of the state store; not checked yet */
	struct slice conf;
};
enum frame_chunk { FRAME_CHUNK_ENTRIES = 1, FRAME_CHUNK_STATE };
struct frame_install_chunk {
	uint64_t term, snapshot_id, seq;
	enum frame_chunk what;
	struct slice bytes;
};
struct frame_install_commit {
	uint64_t term, snapshot_id, seq;
};
enum frame_answer {
	FRAME_ANSWER_NEXT = 1, /* `seq` is expected next */
	FRAME_ANSWER_DONE,     /* committed; the replica continues from `index` */
	FRAME_ANSWER_NO,       /* refused or failed; the last entry here is `index` */
	/* Only to an offer: the first chunk is expected. Entries up to `index`, with messages up to `seq`, are kept. */
	FRAME_ANSWER_KEPT,
};
struct frame_install_answer {
	uint64_t term, snapshot_id, seq, index;
	uint64_t attempt; /* of the answered BEGIN; 0: the answer is about a chunk. With NO: it is postponed */
	enum frame_answer answer;
};

enum { FRAME_CONFIRM_ROW_BYTES = 16 };
struct frame_confirm {
	uint64_t round;
	/* { u64 group, u64 term }: the leader's term; in a result that of the replica, or 0 if it cannot tell */
	struct slice rows;
};
struct frame_fetch {
	uint64_t id;
	uint64_t seq;      /* begin at the entry with this message; 0: at `from` */
	uint64_t from, to; /* indexes */
};
enum frame_fetched {
	FRAME_FETCHED_WHOLE = 1,
	FRAME_FETCHED_PARTIAL, /* one entry, without its damaged records */
	FRAME_FETCHED_DAMAGE,  /* the first entry cannot be read */
	FRAME_FETCHED_NOTHING, /* nor is there a later one */
	FRAME_FETCHED_LATER,   /* ask again */
};
struct frame_fetch_result {
	uint64_t id, applied;
	enum frame_fetched what;
	struct slice entries; /* concatenated as in the log; not checked yet */
};

struct frame {
	enum frame_kind kind;
	uint64_t group, from, to, term;
	union {
		struct frame_append append;
		struct frame_append_result append_result;
		struct frame_received received;
		struct frame_history history;
		struct frame_vote vote;
		struct frame_vote_result vote_result;
		struct frame_timeout_now timeout_now;
		struct frame_quiesce quiesce;
		struct frame_install_begin install_begin;
		struct frame_install_chunk install_chunk;
		struct frame_install_commit install_commit;
		struct frame_install_answer install_answer;
		struct frame_confirm confirm;
		struct frame_fetch fetch;
		struct frame_fetch_result fetch_result;
	};
};

/* Decodes and checks one whole frame; slices are borrowed from `in`. ERR_CORRUPT (no frame, cut off, damaged),
 * ERR_FORMAT (later version or kind), ERR_DENIED (well-formed, but no correct replica sends it). *why is a static
 * text with the broken rule. */
must_check enum err frame_decode(struct slice in, struct frame *out, const char **why);

static inline bool frame_begins_install(const struct frame *f)
{
	return f->kind == FRAME_INSTALL_BEGIN || f->kind == FRAME_INSTALL_OFFER;
}

/* Iterates over the entries of an append; begin with a zeroed *at. False behind the last one. */
struct frame_entry {
	uint64_t term;
	enum entry_kind kind;
	struct slice body;
};
struct frame_entry_at {
	uint32_t index;
	size_t body_at;
};
bool frame_entry_next(const struct frame_append *a, struct frame_entry_at *at, struct frame_entry *out);
/* Drops the first `count` entries; prev becomes (index, term). */
void frame_append_skip(struct frame_append *a, uint32_t count, uint64_t prev_index, uint64_t prev_term);

/* A frame being built: a growing head, and borrowed parts behind it. Reused from frame to frame. */
struct frame_out {
	struct buf head;     /* owned */
	struct slice *parts; /* owned; [0] is the head, set by frame_end */
	unsigned count, cap;
};
void frame_begin(struct frame_out *o, enum frame_kind kind, uint64_t group, uint64_t from, uint64_t to);
static inline void frame_u64(struct frame_out *o, uint64_t v) { buf_append_le64(&o->head, v); }
static inline void frame_u32(struct frame_out *o, uint32_t v) { buf_append_le32(&o->head, v); }
/* Appends the fields of an append, then each entry; bodies are borrowed until the frame is sent. */
void frame_append_begin(struct frame_out *o, uint64_t term, uint64_t prev_index, uint64_t prev_term, uint64_t commit);
void frame_append_mark(struct frame_out *o, bool is_patient); /* sets needs_received */
void frame_append_entry(struct frame_out *o, uint64_t term, enum entry_kind kind, struct slice body);
/* Appends bytes at the end, borrowed until the frame is sent. */
void frame_part(struct frame_out *o, struct slice part);
/* Fills in lengths and the checksum. The frame is parts[0 .. count). */
void frame_end(struct frame_out *o);
void frame_out_deinit(struct frame_out *o);

#endif
