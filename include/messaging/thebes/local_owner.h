/* SPDX-License-Identifier: Apache-2.0 */
/* local_owner — the local client of stored work. Part of the local module. Loop thread only. */
#ifndef THEBES_LOCAL_OWNER_H
#define THEBES_LOCAL_OWNER_H

#include "thebes/auth_principal.h"
#include "thebes/local.h"

/* Like local_open_as_user, with the rights of auth_session_of_owner. */
must_check bool local_open_as_owner(
	struct local_client *c, struct local_clients *all, struct account *account, struct slice owner);

#endif
