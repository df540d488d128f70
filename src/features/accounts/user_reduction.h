/* SPDX-License-Identifier: Apache-2.0 */
#ifndef THEBES_USER_REDUCTION_H
#define THEBES_USER_REDUCTION_H

#include "thebes/api_request.h"
#include "thebes/stored_user.h"

/* Returns false with *e set if the settings of a station would preserve an access that the change takes from the user. */
must_check bool user_reduction_is_effective(
	const struct api *api, const struct stored_user *old, const struct stored_user *next, struct js_error *e);

#endif
