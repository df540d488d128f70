/* SPDX-License-Identifier: Apache-2.0 */
/* store — keeps the state of an aggregating flow in its inbox, as a copy and a log of the changes since. It proposes to the
 * stream that its task leads, so the term fences a former leader. After a failed write the state in memory is void.
 *
 *   SYNCING ─> FINDING ─> LOADING ─> LOGGING <─> COPYING          each of them ─> FAILED */
#ifndef THEBES_FLOW_WINDOW_STORE_H
#define THEBES_FLOW_WINDOW_STORE_H

#include "state.h"
#include "thebes/task.h"

enum { WINDOW_TURN_WORK = 2048 }; /* of window_state.work: about a millisecond */

enum store_phase { STORE_SYNCING, STORE_FINDING, STORE_LOADING, STORE_LOGGING, STORE_COPYING, STORE_FAILED };
enum store_subject { STORE_LOG, STORE_COPY, STORE_BASE, STORE_ANY, STORE_RESULT, STORE_SUBJECTS };

/* The caller's memory, zeroed except for the first fields. */
struct window_store {
	struct task *task;                 /* borrowed, like the next two */
	struct window_state *state;        /* empty at first */
	struct io_timer *timer;            /* the store starts it when window_store_run is due */
	struct buf changes;                /* the caller appends those of the next entry */
	const struct window_source *moved; /* borrowed: the next entry stores its new epochs; may be NULL */
	/* read only */
	enum store_phase phase;
	enum err failure;
	bool lacks_space;                       /* the next entry waits for disk space; the caller polls */
	uint64_t proposed_count, applied_count; /* of entries */
	size_t piece_bytes;                     /* an entry has room for two such pieces */
	uint64_t cost;                          /* of loading what is stored, in about bytes */
	/* private */
	struct buf subjects[STORE_SUBJECTS];
	struct buf origin_name;
	struct buf results; /* of the next entry: the sizes of header and payload (u32), and both */
	size_t result_count;
	uint64_t log_number; /* of the next message of the log */
	uint64_t counted_work;
	struct store_copy {
		uint64_t first_seq, base_seq, count, loaded_count;
		uint64_t summary_bytes;
		bool is_walking;
	} copy;
	struct stream_read read;
	struct slice filter;
	bool is_reading, has_read_all;
	struct list waits; /* of struct store_wait */
};
void window_store_open(struct window_store *w);
void window_store_close(struct window_store *w);
/* Does a turn's work of loading, copying or proposing. Returns true if the caller may change the state. */
must_check bool window_store_run(struct window_store *w, struct station *inbox);
void window_store_add_result(struct window_store *w, struct slice header, struct slice payload);
void window_store_read_epochs(struct window_store *w, struct window_source *source, uint64_t group);
bool window_store_is_full(const struct window_store *w); /* the next entry; until then it takes one more piece */
/* Begins a copy if the log has outgrown the state. */
must_check bool window_store_compact(struct window_store *w);

#endif
