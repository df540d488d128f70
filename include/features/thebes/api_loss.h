/* SPDX-License-Identifier: Apache-2.0 */
/* api_loss — the confirmation of a request that removes something other than a station's data
 * (docs/operate/protection.md). The REST API adds "as_protected" to a request that its user has not confirmed. A handler
 * asks after it has checked the permissions, and before it changes anything. */
#ifndef THEBES_API_LOSS_H
#define THEBES_API_LOSS_H

#include "thebes/base.h"

struct api_request;

bool api_lacks_confirmation(const struct api_request *r);
/* Answers with the error STATION_LOSS and the member "loss". The text continues "this request …". */
void api_refuse_loss(struct api_request *r, const char *format, ...) printf_like(2, 3);
/* The same, and sets the member `flag` of "loss" to true unless it is nullptr. */
void api_refuse_flagged_loss(struct api_request *r, const char *flag, struct slice text);

#endif
