/* SPDX-License-Identifier: Apache-2.0 */
/* api_update_check — checks the update of a stream against the stream's consumers. */
#ifndef THEBES_API_UPDATE_CHECK_H
#define THEBES_API_UPDATE_CHECK_H

#include "thebes/api_request.h"

/* Calls `then` if the consumers of `s` allow r->config, and else refuses the request. In a cluster `then` may run in a
 * later turn, so it must look the stream up again. */
void api_update_check(struct api_request *r, const struct station *s, api_handler *then);

#endif
