/* SPDX-License-Identifier: Apache-2.0 */
/* trial_schemas — validates the outputs of `thebes flow test` against the schemas of their targets, on a worker. */
#ifndef THEBES_FLOW_TRIAL_SCHEMAS_H
#define THEBES_FLOW_TRIAL_SCHEMAS_H

#include <jansson.h>

#include "thebes/station.h"

struct trial_schemas;
/* `is_complete` is false if the work has exceeded its budget, or a schema cannot be compiled. */
typedef void trial_schemas_fn(void *arg, bool is_complete);

/* Copies an output of the row, if the target has a schema that may refuse it. Creates *s at the first such output. */
void trial_schemas_add(struct trial_schemas **s, const struct station *target, size_t row, struct slice payload);
/* Turns each of the answer's `rows` that has a refused output into a dead letter, and then calls `done`. */
void trial_schemas_run(struct trial_schemas *s, struct stations *stations, json_t *rows /* borrowed until the free */,
	trial_schemas_fn *done, void *arg);
void trial_schemas_free(struct trial_schemas *s /* may be NULL */); /* `done` is not called afterwards */

#endif
