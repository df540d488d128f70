/* SPDX-License-Identifier: Apache-2.0 */
/* finding_rights — which findings of the doctor, and events of the timeline, the sender of a request may see. */
#ifndef THEBES_ADMIN_FINDING_RIGHTS_H
#define THEBES_ADMIN_FINDING_RIGHTS_H

#include "thebes/api_request.h"
#include "thebes/local.h"

struct asker {
	struct api_request *request; /* borrowed */
	struct local_client client;  /* has the current rights of the user */
};
bool asker_is_operator(const struct asker *asker);
bool asker_is_gone(const struct asker *asker); /* the user or the account was removed */
/* `group` may be NULL in these three. Without a stream, the last two are about a node. */
bool asker_may_request(struct asker *asker, const char *request, const char *stream, const char *group);
bool asker_may_read(struct asker *asker, const char *stream, const char *group);
/* `account` is that of the finding. It and `flow` may be NULL. */
bool asker_may_see(struct asker *asker, const char *account, const char *stream, const char *group, const char *flow);
bool asker_may_see_members(struct asker *asker, const char *stream);

#endif
