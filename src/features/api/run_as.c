/* SPDX-License-Identifier: Apache-2.0 */
/* Only a sender who manages the account's users may name one. That sender could also set the user's password, so it gains no
 * right. */
#include "thebes/api_run_as.h"

#include <jansson.h>

#include "thebes/auth_accounts.h"
#include "thebes/auth_principal.h"
#include "thebes/catalogue_users.h"
#include "thebes/js_reply.h"

void api_run_as_grant(const struct api_arrival *q, struct api_rights *rights)
{
	struct sink *from = q->msg->from;
	struct sink_user ignored;
	if (from && from->ops->manages_users && from->ops->manages_users(from, &ignored))
		rights->granted |= RELAY_MAY_MANAGE_USERS;
}

static bool account_has_stored_user(struct account *account, struct slice name)
{
	struct auth_session user;
	if (!stored_user_name_is_valid(name) || !auth_session_of_user(&user, account, name)) return false;
	const bool has = auth_session_is_stored(&user) && slice_eq(auth_session_name(&user), name);
	auth_session_release(&user);
	return has;
}

static void run_as_audit(struct api_request *r, struct slice name)
{
	buf_printf(&r->change.details, "%srun_as %.*s", r->change.details.n ? ", " : "", SLICE_FMT(name));
}

bool api_run_as_name(struct api_request *r, const json_t *name, struct slice *owner)
{
	const struct slice user = json_slice(name);
	if (!(r->rights & RELAY_MAY_MANAGE_USERS))
		return js_error_set(&r->error, JS_STATION_DENIED,
			"run_as needs a management user who may manage the stored users of this account");
	if (!account_has_stored_user(r->account, user))
		return js_error_set(&r->error, JS_OBJECT_INVALID,
			"run_as must name a stored user of this account: `thebes user ls` lists them");
	*owner = stored_user_principal(catalogue_user_find(r->api->catalogue, user));
	run_as_audit(r, user);
	return true;
}

static bool object_has_run_as(const struct object *o)
{
	json_t *fields = js_json_load(o->json, &(struct js_error) { 0 });
	const bool has = json_object_get(fields, RUN_AS_KEY) != NULL;
	json_decref(fields);
	return has;
}

bool api_run_as_put(struct api_request *r, const struct object *old, const json_t *fields, struct slice *owner)
{
	const json_t *name = json_object_get(fields, RUN_AS_KEY);
	const struct slice user = json_slice(name);
	const bool was_named = old && object_has_run_as(old);
	if (!name && was_named) {
		*owner = buf_slice(&r->sender);
		run_as_audit(r, SLICE("(removed)"));
	}
	if (!name) return true;
	if (!was_named || !slice_eq(user, principal_name(old->changed_by))) return api_run_as_name(r, name, owner);
	const bool names_successor = r->rights & RELAY_MAY_MANAGE_USERS && !api_owner_exists(r, old) &&
				     account_has_stored_user(r->account, user);
	if (names_successor) return api_run_as_name(r, name, owner);
	/* A change that would pass the work to its sender must not run with the rights of the named user. */
	if (!slice_eq(*owner, old->changed_by) && !(r->rights & RELAY_MAY_MANAGE_USERS))
		return js_error_set(&r->error, JS_STATION_DENIED,
			"it runs as %.*s, so this change needs a management user; with --run-as '' it runs as you",
			SLICE_FMT(user));
	*owner = old->changed_by;
	run_as_audit(r, user);
	return true;
}

void api_run_as_restore(struct api_request *r, json_t *fields, struct slice owner)
{
	if (owner.n && slice_eq(json_get_slice(fields, RUN_AS_KEY), principal_name(owner)))
		run_as_audit(r, principal_name(owner));
	else
		(void)json_object_del(fields, RUN_AS_KEY);
}

/* ---- owners whose login expires ---- */

/* The accounts of an operator have no stored users to name. */
int64_t api_owner_expiry_ns(struct auth *auth, const struct object *o)
{
	struct account *account =
		o && auth->resolver && !auth_has_operator(auth) ? auth_account(auth, o->account) : NULL;
	struct auth_session owner;
	if (!account || !auth_session_of_owner(&owner, account, o->changed_by)) return 0;
	const int64_t ends_s = owner.ends_s, second_ns = (int64_t)SECONDS(1);
	auth_session_release(&owner);
	return ends_s > 0 && ends_s < INT64_MAX / second_ns ? ends_s * second_ns : 0;
}

void api_owner_expiry_set(json_t *status, struct auth *auth, const struct object *o)
{
	const int64_t ns = api_owner_expiry_ns(auth, o);
	if (ns) json_field_set(status, "owner_expires", json_time_new(ns));
}

void api_owner_expiry_put(struct buf *fields, struct auth *auth, const struct object *o)
{
	const int64_t ns = api_owner_expiry_ns(auth, o);
	json_t *time = ns ? json_time_new(ns) : NULL;
	if (time) json_put_str(fields, "owner_expires", json_string_value(time));
	json_decref(time);
}
