/* SPDX-License-Identifier: Apache-2.0 */
/* api_run_as — lets stored work run as a stored user (docs/operate/permissions.md#running-as-a-service-account-stored-user). Part of the api
 * module.
 *
 * Tasks read only an object's `changed_by`. An object with the field `run_as` has that user's principal there.
 * A later user of the name gets the work only when a sender who may name it saves the work again. */
#ifndef THEBES_API_RUN_AS_H
#define THEBES_API_RUN_AS_H

#include "thebes/api_rights.h"

#define RUN_AS_KEY "run_as"

/* On the client's node: records whether the sender may name a user. */
void api_run_as_grant(const struct api_arrival *q, struct api_rights *rights);

/* These return false with r->error set. *owner is the owner by the rule of the kind, and may be replaced by a principal that is
 * borrowed from the catalogue or the request. */
must_check bool api_run_as_name(struct api_request *r, const struct json_t *name, struct slice *owner);
must_check bool api_run_as_put(
	struct api_request *r, const struct object *old, const struct json_t *fields, struct slice *owner);
/* For a restore, whose users may be missing. Removes a `run_as` that is not the owner. */
void api_run_as_restore(struct api_request *r, struct json_t *fields, struct slice owner);

/* Returns when the owner's token or JWT expires, in nanoseconds since 1970. 0: never, or it has expired. */
int64_t api_owner_expiry_ns(struct auth *auth, const struct object *o /* may be NULL */);
/* These add the member `owner_expires`, if there is such a time. */
void api_owner_expiry_set(struct json_t *status, struct auth *auth, const struct object *o);
void api_owner_expiry_put(struct buf *fields, struct auth *auth, const struct object *o);

#endif
