/* SPDX-License-Identifier: Apache-2.0 */
/* pump_internal — what the pump stores with its consumer, and what the tasks do with consumers that are left over. */
#ifndef THEBES_PUMP_INTERNAL_H
#define THEBES_PUMP_INTERNAL_H

#include "thebes/pump.h"

/* The annotation of the consumer: these members, each followed by a newline. The last one has none. */
struct pump_record {
	struct slice kind, name; /* of the task's object */
	uint64_t epoch;
	uint64_t catalogue_index; /* when it was written: a node that is behind must not act on the consumer */
	struct slice annotation;  /* of the task */
};
void pump_record_print(struct buf *b, const struct pump_record *r);
must_check bool pump_record_parse(struct slice text, struct pump_record *out); /* borrows from the text */

size_t *tasks_pump_count(struct tasks *tasks); /* of the node; the pumps keep it */
uint64_t tasks_catalogue_index(const struct tasks *tasks);
bool tasks_are_behind(const struct tasks *tasks, uint64_t catalogue_index);
/* Returns true if the object has a task for the stream, or may get one without being changed. */
bool tasks_may_read(const struct tasks *tasks, const struct object *o, const struct station *s);

/* Removes the consumers of pumps that no task has any more, on the streams that this node leads. Returns true if this node
 * has a replica of any pump's consumer. The tasks must be those of the current catalogue. */
bool pumps_sweep(const struct tasks *tasks, struct stations *stations, const struct catalogue *catalogue);
/* Returns true if the next sweep removes a consumer of the stream. */
bool pumps_have_left_over(const struct tasks *tasks, const struct catalogue *catalogue, const struct station *s);

#endif
