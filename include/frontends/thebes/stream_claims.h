/* SPDX-License-Identifier: Apache-2.0 */
/* stream_claims — clusters behind gateways have no common catalogue. An application that declares its stream in two of them
 * would run each job twice, and give a lock two owners. So a cluster claims the name of a new stream from the others first.
 * Part of the module jetstream. Loop thread only. See docs/internals/gateways.md. */
#ifndef THEBES_STREAM_CLAIMS_H
#define THEBES_STREAM_CLAIMS_H

#include "thebes/api_request.h"

struct gateways;
struct json_t;

/* `gateways` is borrowed as long as requests are handled. */
void stream_claims_attach(struct api *a, struct gateways *gateways);

/* Claims the name of the new stream in r->config. Returns false, and does nothing, if it needs no claim. Otherwise it later
 * ends the request, or calls `granted`. */
must_check bool stream_claim_begin(struct api_request *r, api_handler *granted);
/* Returns true if `body`, that of a STREAM.NAMES, is the claim of another cluster; the request is answered then. */
must_check bool stream_claim_answer(struct api_request *r, const struct json_t *body);

#endif
