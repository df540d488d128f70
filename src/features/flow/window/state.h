/* SPDX-License-Identifier: Apache-2.0 */
/* state — the open keys of an aggregating flow, its position in each source, and its closed windows
 * (docs/internals/windows.md). Each function that changes the state appends a change, and window_state_apply makes the same
 * state from these changes. Pure functions. */
#ifndef THEBES_FLOW_WINDOW_STATE_H
#define THEBES_FLOW_WINDOW_STATE_H

#include "thebes/aggregate.h"
#include "thebes/base.h"
#include "thebes/stream/epochs.h"

/* ---- inputs.c: what a source and the aggregator exchange ---- */

/* The numbers are stored. From VERDICT_FAILED on, the message becomes a dead letter. */
enum window_verdict {
	VERDICT_FOLDED,
	VERDICT_SKIPPED, /* it only moves the position */
	VERDICT_FAILED,  /* at its source */
	VERDICT_CLOSED,
	VERDICT_KEYS,
	VERDICT_MEMORY,
	VERDICT_LARGE,
	VERDICT_MIXED, /* from format level 11 on */
	VERDICT_KINDS
};

/* A message of a source. In a request its verdict is provisional. */
struct window_input {
	uint64_t position; /* its sequence, or the number of a resent dead letter */
	int64_t stored_ns;
	enum window_verdict verdict;
	struct slice encoded; /* borrowed: the row, with VERDICT_FOLDED */
	struct aggregate_row row;
};
void window_input_encode(struct buf *to, const struct window_input *in);
must_check bool window_input_take(struct aggregate *a, struct slice *bytes, struct window_input *out);

/* Precedes the inputs of one source. */
struct window_batch {
	uint64_t generation; /* of the source's plan */
	uint64_t floor;      /* lower positions are never sent again */
	uint64_t ended_seq;  /* the last that the source has acknowledged; 0: none */
	bool is_resent;
};
void window_batch_encode(struct buf *to, const struct window_batch *b);
must_check bool window_batch_take(struct slice *bytes, struct window_batch *out);

struct window_request {
	uint64_t group;           /* of the source */
	uint64_t partition_count; /* of all sources, in the catalogue of the sender */
	int64_t clock_ns;
	int64_t progress_ns; /* without inputs: every message that was stored before this time has a verdict */
	uint64_t hops;
	struct window_batch batch;
	struct epochs epochs; /* of the source, with inputs */
};
void window_request_encode(struct buf *to, const struct window_request *q);
must_check bool window_request_take(struct slice *bytes, struct window_request *out);

/* An answer is the progress that the aggregator waits for, and refusals. An empty one asks for the request again. */
enum { REFUSAL_BYTES = 9 }; /* the position and the verdict */

must_check bool window_words_take(struct slice *bytes, uint64_t *words, size_t count);

/* ---- state.c ---- */

enum { CLOSED_RANGES_MAX = 32 };

struct window_source {
	struct buf stream;
	uint64_t generation;
	int64_t last_ns, highest_ns; /* stored times of the messages in order */
	struct window_cursor {
		uint64_t position;
		struct buf refusals; /* from the floor on, by rising position */
	} cursors[2];                /* for messages in order, and for resent dead letters */
	/* Not part of the changes, which move to other streams: the epochs of the messages in order, in this group. */
	uint64_t group;
	struct epochs epochs;
	uint64_t epochs_generation; /* in which they were stored */
};

struct window_state {
	struct aggregate *aggregate;   /* borrowed */
	struct aggregate_table *table; /* owned */
	int64_t every_ns, grace_ns;    /* every_ns 0: running totals */
	struct map sources;            /* of struct window_source (owned) */
	struct closed_range {
		int64_t first_ns, last_ns; /* ends of windows */
	} closed[CLOSED_RANGES_MAX + 1];
	size_t closed_count;
	uint64_t missed_count; /* messages that a source has acknowledged, and that the state lacks */
	int64_t missed_ns;
	uint64_t work; /* rises by one for each entry that is touched, and for large ones by more */
};
void window_state_init(struct window_state *s, struct aggregate *a, int64_t grace_ns, uint64_t seed);
void window_state_deinit(struct window_state *s);
struct window_source *window_source_of(struct window_state *s, struct slice stream); /* creates it */
bool window_is_closed(const struct window_state *s, int64_t end_ns);

/* One change with inputs of a batch. */
struct window_folding {
	struct window_state *state; /* borrowed, like the next two */
	struct window_source *source;
	struct buf *changes; /* NULL: the change is being applied */
	struct window_batch batch;
	size_t start;
	bool is_changed;
	struct epochs_match match; /* of the source's position with the epochs of the request */
	uint64_t rewound_count;    /* positions that the source has given to other messages */
};
void window_folding_begin(struct window_folding *f, int64_t now_ns);
bool window_folding_has(const struct window_folding *f, const struct window_input *in);
bool window_input_would_mix(struct window_state *s, const struct window_input *in); /* aggregate_table_would_mix */
/* Gives a new input its final verdict: `if_full` if it needs more than `entries_max` entries. */
void window_folding_add(
	struct window_folding *f, struct window_input *in, uint64_t entries_max, enum window_verdict if_full);
void window_folding_end(struct window_folding *f); /* leaves no change if nothing has changed */

/* One change that takes results: entries of the earliest window, or changed totals. Zeroed at first. */
struct window_taking {
	uint64_t count, digest;
};
/* Appends the entry's result, unless `having` rejects it, and its key as JSON; both may be NULL. Returns false without an entry. */
must_check bool window_take(struct window_state *s, struct window_taking *t, struct buf *result, struct buf *key);
void window_taking_end(const struct window_taking *t, struct buf *changes);

/* The flow_outputs_hash of the definition with which all totals have been written to a table; 0: there is none. */
uint64_t window_written_hash(const struct window_state *s);
void window_set_written_hash(struct window_state *s, uint64_t hash, struct buf *changes);

/* A copy is the changes that lead to this state from an empty one. No total may be changed, and the state must stay as it
 * is until window_copy_more returns false. */
void window_copy_begin(struct window_state *s, struct buf *changes);
must_check bool window_copy_more(struct window_state *s, struct buf *changes);

/* Takes one change off the front of untrusted bytes. ERR_AGAIN: it is incomplete. ERR_CORRUPT. */
must_check enum err window_state_apply(struct window_state *s, struct slice *changes);

#endif
