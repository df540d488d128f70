/* SPDX-License-Identifier: Apache-2.0 */
/* finding_rights — which findings of the doctor, and events of the timeline, the sender of a request may see. */
#ifndef THEBES_ADMIN_FINDING_RIGHTS_H
#define THEBES_ADMIN_FINDING_RIGHTS_H

#include "thebes/api_request.h"
#include "thebes/local.h"

struct requester {
	struct api_request *request; /* borrowed */
	struct local_client client;  /* has the current rights of the user */
};
bool requester_is_operator(const struct requester *requester);
bool requester_is_gone(const struct requester *requester); /* the user or the account was removed */
/* `group` may be NULL in these three. Without a stream, the last two are about a node. */
bool requester_may_request(struct requester *requester, const char *request, const char *stream, const char *group);
bool requester_may_read(struct requester *requester, const char *stream, const char *group);
/* `account` is that of the finding. It and `flow` may be NULL. */
bool requester_may_see(
	struct requester *requester, const char *account, const char *stream, const char *group, const char *flow);
bool requester_may_see_members(struct requester *requester, const char *stream);

#endif
