/* SPDX-License-Identifier: Apache-2.0 */
/* The part of src/features/connector in the requests of other modules. */
#ifndef THEBES_REQUESTS_CONNECTOR_H
#define THEBES_REQUESTS_CONNECTOR_H

#include "thebes/api_rights.h"
#include "thebes/api_handlers.h"

/* Returns false, with r->error set, if a flow uses the connector that the request deletes. */
bool api_connector_may_go(struct api_request *r);

#endif
