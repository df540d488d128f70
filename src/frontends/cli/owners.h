/* SPDX-License-Identifier: Apache-2.0 */
/* owners — the warning about stored work that ends with a login. */
#ifndef THEBES_CLI_OWNERS_H
#define THEBES_CLI_OWNERS_H

#include "command.h"

static inline void owner_warn_of_expiry(const struct options *o, const char *work, const json_t *status)
{
	if (json_get_field(status, "owner_expires"))
		cli_warn(o,
			"%s %s stops at %.19sZ, when the login of its user expires, until that user logs in again. A "
			"management user prevents that with --run-as STORED-USER",
			work, json_get_text(status, json_get_field(status, "name") ? "name" : "url"),
			json_get_text(status, "owner_expires"));
}

#endif
