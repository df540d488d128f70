/* SPDX-License-Identifier: Apache-2.0 */
/* api_rights — checks of rights that several features use, and the owners of stored work
 * (docs/operate/permissions.md#owners-of-flows-alerts-and-other-stored-work). */
#ifndef THEBES_API_RIGHTS_H
#define THEBES_API_RIGHTS_H

#include "thebes/api_request.h"
#include "thebes/objects.h"

api_rights_fn api_rights_none, api_rights_sender, api_rights_read;
/* Returns true if `from` may get the messages of a stream. `prefix` is `$JS.API.`, or that of the domain. */
bool api_may_read(struct sink *from, struct slice prefix, struct slice stream);
bool api_sender_may_read(const struct api_arrival *q); /* the stream that it names */

/* Leaves the decision to the leader, which knows what the request touches: sets RELAY_LIMITED, and names the sender. */
void api_rights_limit(const struct api_arrival *q, struct api_rights *rights);
/* Sets the error for a user who does not manage the stream's station, and returns false. `kind` and `name` are of the
 * object that it may not change. The session may be NULL. */
bool api_deny_manage(
	struct js_error *e, const struct auth_session *s, struct slice stream, const char *kind, struct slice name);
bool api_deny_manage_to_sender(
	struct api_request *r, const char *kind, struct slice name); /* the same, on the leader */
/* Until level 11: begins that error for the kind "group". 0.7.0 searches it, and sends it without a cause. */
#define API_GROUP_DENIAL "Permissions Violation for group "

/* Returns what the request's node has found out about the user behind a link; AUTH_LOCAL also for a management user. */
enum auth_remote api_sender_remote(const struct api_request *r);
/* Like auth_session_of_user for r->sender, on any node. The session of a link acts for the same user as on the first. */
must_check bool api_sender_session(const struct api_request *r, struct auth_session *s);

/* Returns true if the sender becomes the owner of `old` by saving these fields. */
typedef bool api_owner_rule(const struct api_request *r, const struct object *old, const struct json_t *fields);
/* Returns the `changed_by` of a put, borrowed from the request or from `old`. Without `old` or a rule it is the sender. */
struct slice api_object_owner(const struct api_request *r, const struct object *old, const struct json_t *fields,
	api_owner_rule *changes_owner);
bool api_owner_exists(const struct api_request *r, const struct object *o);
bool api_fields_differ(const struct json_t *a, const struct json_t *b, const char *const *keys /* ends with NULL */);

#endif
