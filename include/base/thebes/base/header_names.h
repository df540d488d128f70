/* SPDX-License-Identifier: Apache-2.0 */
/* header_names — what the name of an HTTP header shows about its value. */
#ifndef THEBES_BASE_HEADER_NAMES_H
#define THEBES_BASE_HEADER_NAMES_H

#include "thebes/base/slice.h"

bool header_name_is_token(struct slice name);
/* Returns true if the header may have a credential. `value` may be empty. */
bool header_may_be_secret(struct slice name, struct slice value);
/* Returns true if the broker, a flow or a connector acts on a message's header with this name, in any case. */
bool header_name_steers(struct slice name);

#endif
