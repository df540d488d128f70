/* SPDX-License-Identifier: Apache-2.0 */
/* release — removes the claims of a flow's sources, such as replication slots, together with the flow. */
#ifndef THEBES_FLOW_RELEASE_H
#define THEBES_FLOW_RELEASE_H

#include "flow_internal.h"

#define CLAIM_IS_OWN_KEY "own" /* in an item of flow_claims_new */

/* claims.c: returns true if the claim is the flow's own, and no other flow of the account names it. */
bool source_claim_is_releasable(const struct flows *flows, const struct object *o, const struct flow_place *p);

/* Before the removal: finds the claims that may be released, and then starts `done`. Returns NULL if there can be none. It
 * is freed before `flows`. */
struct flow_release *flow_release_new(
	const struct flows *flows, struct account *account, const struct object *flow, struct io_timer *done);
/* After the removal: releases them, takes those that are gone out of `claims`, and then starts `done`. Both are borrowed. */
void flow_release_start(struct flow_release *r, json_t *claims, struct io_timer *done);
void flow_release_free(struct flow_release *r); /* NULL allowed */

#endif
