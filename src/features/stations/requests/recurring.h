/* SPDX-License-Identifier: Apache-2.0 */
/* recurring — what the cancellation of a schedule needs for a recurring job. */
#ifndef THEBES_STATION_REQUESTS_RECURRING_H
#define THEBES_STATION_REQUESTS_RECURRING_H

#include "thebes/api_request.h"

/* Sets r->seq to the record of the job that the member `name` names, or to 0, and calls `found`; or answers with an error. */
void api_recurring_find(struct api_request *r, struct json_t *body /* taken */, void (*found)(struct api_request *r));

#endif
