/* SPDX-License-Identifier: Apache-2.0 */
/* removed_routes — the pairs of a source and a target between which a flow has run, after it has given them up. On the
 * leader of the catalogue. */
#ifndef THEBES_FLOW_REMOVED_ROUTES_H
#define THEBES_FLOW_REMOVED_ROUTES_H

#include "definition.h"

/* Records the routes from those sources of the flow that `next` lacks. `next` is nullptr if the flow is removed. */
void removed_routes_add(const struct flows *flows, const struct object *old, const json_t *next);
/* Appends the effect of a change that makes the flow read a source again from its start, for a target that has got that
 * source's messages. Appends nothing for any other change. `old` is nullptr for a new flow. */
void removed_routes_print_effect(struct buf *effect, const struct flows *flows, struct slice account,
	const struct object *old, const json_t *next);

#endif
