/* SPDX-License-Identifier: Apache-2.0 */
/* api_answer_memory — the memory of answers that are built over several turns, so that many can be in progress. */
#ifndef THEBES_API_ANSWER_MEMORY_H
#define THEBES_API_ANSWER_MEMORY_H

#include "thebes/api_request.h"

/* Raises the request's charge to `bytes`. Returns false if the budget has no room for that now. */
must_check bool api_answer_charge(struct api_request *r, size_t bytes);
/* The same for a request that may wait for long. It leaves more of the budget free, so that others are still answered. */
must_check bool api_wait_charge(struct api_request *r, size_t bytes);
void api_answer_release(struct api_request *r); /* the end of the request does that too */
/* Releases the charge, and calls `again` once `bytes` are charged. Refuses the request (10023) if the wait is too long.
 * The caller has freed what it had built. */
void api_answer_await(struct api_request *r, size_t bytes, api_handler *again);
void api_answers_resume(struct api *a); /* at the end of a turn */

#endif
