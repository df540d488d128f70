/* SPDX-License-Identifier: Apache-2.0 */
/* The part of src/features/flow in the requests of other modules. */
#ifndef THEBES_REQUESTS_FLOW_H
#define THEBES_REQUESTS_FLOW_H

#include "thebes/api_rights.h"
#include "thebes/api_handlers.h"

/* Returns false with *e set if the request names the inbox of a flow, and its sender may not make it. */
must_check bool api_inbox_allows(const struct api_row *row, const struct api_arrival *q, struct js_error *e);
api_owner_rule flow_changes_owner;
/* Returns the `changed_by` of a request that only resumes a flow. */
struct slice api_resumed_flow_owner(const struct api_request *r, const struct object *old);
/* Returns false with r->error set if the sender must not store the flow with this owner. `old` may be NULL. */
bool flow_owner_is_possible(
	struct api_request *r, const struct object *old, const struct json_t *fields, struct slice owner);

#endif
