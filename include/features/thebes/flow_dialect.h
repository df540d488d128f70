/* SPDX-License-Identifier: Apache-2.0 */
/* flow_dialect — the field of a stored flow that names the dialect of its expressions. Part of the module flow. */
#ifndef THEBES_FLOW_DIALECT_H
#define THEBES_FLOW_DIALECT_H

#include "thebes/js_error.h"

#define FLOW_CHECKED_KEY "checked" /* true: EXPR_DIALECT_CHECKED. The server sets it, and only backups get it */

struct json_t;
struct log;
struct object;

/* Gives the fields of a flow that a user adds, changes or tests their dialect. `old` may be nullptr. */
void flow_dialect_choose(struct json_t *fields, const struct object *old, const struct log *log);
/* Returns false with *e set if the format level does not allow the dialect or the functions of these fields. */
must_check bool flow_dialect_is_allowed(const struct json_t *fields, const struct log *log, struct js_error *e);

#endif
