/* SPDX-License-Identifier: Apache-2.0 */
/* api_queue — every connection gets one request into each turn, however busy the turn is. So a thousand clients that
 * send a long request at once would stop the loop. Such requests wait in a queue of their account instead, which is served
 * in fair steps (thebes/fair_steps.h). Part of the module api. */
#ifndef THEBES_API_QUEUE_H
#define THEBES_API_QUEUE_H

#include "thebes/api_request.h"

/* `work` is the estimated time of the request in nanoseconds. Returns true, and charges it, if the request may go on.
 * Otherwise the caller frees what it has built, and `again` is called in a later step, in which this returns true. */
must_check bool api_queue_admit(struct api_request *r, uint64_t work, api_handler *again);

void api_queue_init(struct api_account *a);
void api_queue_end(struct api_account *a); /* drops the requests that wait */

#endif
