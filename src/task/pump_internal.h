/* SPDX-License-Identifier: Apache-2.0 */
/* pump_internal — a pump, for its two halves: pump.c reads and acknowledges, pump_write.c writes. */
#ifndef THEBES_PUMP_INTERNAL_H
#define THEBES_PUMP_INTERNAL_H

#include "thebes/pump.h"

#define PUMP_CALL_NS SECONDS(3)

enum pump_state { PUMP_CREATING, PUMP_PULLING, PUMP_HANDLING, PUMP_ACKING };

struct pump {
	struct task *task; /* borrowed */
	pump_handler *handle;
	struct buf consumer;
	uint64_t source; /* the group of the task's stream */
	enum pump_state state;
	/* The delivered messages, by ascending sequence. Each text is owned, and has its ack subject and its slices. */
	struct pump_msg msgs[PUMP_MSGS_MAX];
	struct pump_text *texts[PUMP_MSGS_MAX];
	size_t count;
	bool has_news; /* the pull has added a message */
	struct local_sub pull;
	struct local_call call;
	struct io_timer timer;      /* the next pull */
	struct pump_writer *writer; /* owned; NULL before the first pump_write */
};

/* Memory that is charged to the node's budget. */
struct pump_text {
	struct slice ack_subject;
	size_t bytes;
	uint8_t at[];
};
/* Copies the slices, and points them to their copies. */
struct pump_text *pump_text_new(const struct pump *p, struct slice *const *parts, size_t count);
void pump_text_free(const struct pump *p, struct pump_text *text);

void pump_writer_free(struct pump_writer *w); /* NULL allowed */

#endif
