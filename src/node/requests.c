/* SPDX-License-Identifier: Apache-2.0 */
/* The table of all requests to $JS.API. */
#include "thebes/api_handlers.h"
#include "thebes/frontend_handlers.h"
#include "thebes/jetstream.h"

#define AUDIT(kind, action, target, of_request, of_answer)                                                             \
	.audit = &(const struct change_row) { CHANGE_IS_##kind, action, CHANGE_OF_##target, of_request, of_answer }
#define REQUEST(name, subject, type, names, tail, body, runs_on, order, rights, links, ...)                            \
	{ subject, type, sizeof(subject) - 1, names, API_TAIL_##tail, API_BODY_##body, API_ON_##runs_on,               \
		API_ORDER_##order, api_rights_##rights, LINKS_##links, .handler = api_##name, __VA_ARGS__ },
#define READ_REQUEST(name, subject, names, runs_on, rights, links)                                                     \
	{ subject, "", sizeof(subject) - 1, names, API_TAIL_MORE, API_BODY_ANY, API_ON_##runs_on, API_ORDER_FOLLOWS,   \
		api_rights_##rights, LINKS_##links, .receiver = api_##name },
static const struct api_row rows[] = {
#include "thebes/operations.def"
};

/* Only the leader of the catalogue knows the order of its changes. */
#define REQUEST(name, subject, type, names, tail, body, runs_on, order, rights, ...)                                   \
	static_assert(API_ORDER_##order == API_ORDER_FOLLOWS || API_ON_##runs_on == API_ON_CATALOGUE, subject);
#include "thebes/operations.def"

const struct api_table node_requests = { rows, COUNT_OF(rows) };
