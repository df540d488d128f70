/* SPDX-License-Identifier: Apache-2.0 */
#ifndef THEBES_FIRST_ACCOUNT_H
#define THEBES_FIRST_ACCOUNT_H

#include "thebes/api_reports.h"

/* Returns true if the put would close $G to clients without credentials, and lacks accept_loss. */
bool first_account_lacks_confirmation(const struct api_request *r);
/* Asks all nodes whether $G is in use. Uses r->extension. */
void first_account_gather(struct api_request *r, api_gathered_fn *done);
/* Takes the answers. Refuses the request and returns false if $G has connections or streams. Else frees r->extension. */
must_check bool first_account_may_close(struct api_request *r, const json_t *nodes);
/* Adds "removal_opens_global" to the answer of a get, if the object is the last account that keeps $G closed. */
void first_account_print_reopening(struct buf *fields, const struct api_request *r);

#endif
