/* SPDX-License-Identifier: Apache-2.0 */
/* origin_writer — stores the outputs of numbered inputs in one stream, exactly once and in order, with many writes in
 * flight. It reads the stored position first, leaves out the inputs up to it, and repeats unanswered writes. Part of
 * the task module. Loop thread only.
 *
 *   IDLE ──run, seal──> BUSY <──> WAITING
 *                        ├──> IDLE
 *                        ├──> REFUSED ──run: goes on behind that input──> BUSY
 *                        └──> OUTDATED */
#ifndef THEBES_ORIGIN_WRITER_H
#define THEBES_ORIGIN_WRITER_H

#include "thebes/origins.h"
#include "thebes/task.h"

enum origin_writer_state {
	WRITER_IDLE, /* everything is stored, and the position is known if it has run */
	WRITER_BUSY,
	WRITER_WAITING, /* for the reason in `error`, which is not one of the message; it keeps trying */
	/* The stream has refused an output of the input `refused` for the reason in `error`. Nothing behind that input is
	 * stored before the next run, so that the caller can make its failure durable first. */
	WRITER_REFUSED,
	WRITER_OUTDATED, /* the generation is sealed, or the stream has a later one */
};

/* The caller's memory. Read only, except for the first fields, which are set before origin_writer_init. */
struct origin_writer {
	struct task *task; /* borrowed: the writer uses its client */
	uint64_t generation;
	uint64_t restored_index_max; /* it waits if the stream's restored.index is higher */
	bool has_lineage;            /* origin_output.seq is the sequence of the input in the origin's source */
	/* The state has changed, and is not BUSY. Never called from inside a function of this header. */
	void (*changed)(struct origin_writer *w);
	enum origin_writer_state state;
	uint64_t position;         /* of the last input that is stored; 0 in an earlier or a later generation */
	uint64_t later_generation; /* that the stream has; 0: none */
	uint64_t shared_seq,
		lost_seq;    /* the source has lost the stored inputs above the first, up to the second; 0: none */
	int64_t unproven_ns; /* as in struct origin_reading, until an output is stored */
	uint64_t refused;
	struct js_error error;
	struct buf stream;
	struct origin_queue *queue; /* private */
};
void origin_writer_init(struct origin_writer *w, struct slice stream, struct origin origin); /* copies both */
void origin_writer_deinit(struct origin_writer *w);
/* For inputs that are numbered by the sequences of a stream: sets its epochs, before any of its messages up to there is added. */
void origin_writer_set_epochs(struct origin_writer *w, const struct epochs *of_source);
bool origin_writer_knows_position(const struct origin_writer *w);
/* Queues an output while the writer is idle; its slices are borrowed until it is idle again. Positions do not fall, and an
 * input has at most ORIGIN_OUTPUTS_MAX outputs. */
void origin_writer_add(struct origin_writer *w, uint64_t position, const struct origin_output *output);
void origin_writer_run(struct origin_writer *w); /* without outputs it only reads the position */
/* Makes the position final: no earlier writer can add to this generation afterwards. Ends in WRITER_OUTDATED, at once
 * if the stream does not exist. */
void origin_writer_seal(struct origin_writer *w);

#endif
