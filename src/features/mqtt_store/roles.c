/* SPDX-License-Identifier: Apache-2.0 */
/* Tokens and JWTs with one name can have different rights, and one login must not get the queue of another. So a
 * session also has a role: the tag of its principal (thebes/auth_principal.h). The first session of a user and
 * client id has the plain name. Those of further roles have the principal in the place of
 * the user. */
#include "leader.h"

#include "thebes/auth_jwt.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_principal.h"

void mqtt_session_set_role(struct mqtt_leader *l, struct mqtt_session *s, struct slice role)
{
	l->totals.memory_bytes -= s->role.n;
	buf_deinit(&s->role);
	if (role.n) buf_append_slice(&s->role, role);
	l->totals.memory_bytes += s->role.n;
}

/* With is_exact, a filter that overlaps a denied subject counts as refused. */
static bool session_filters_are_allowed(const struct mqtt_session *s, const struct auth_session *login, bool is_exact)
{
	struct buf room = { 0 };
	bool are_allowed = true;
	LIST_EACH (at, &s->subscriptions) {
		const struct mqtt_subscription *u = CONTAINER_OF(at, struct mqtt_subscription, link_by_session);
		struct mqtt_pattern pattern;
		bool is_filtered = false;
		are_allowed = are_allowed && mqtt_pattern_parse(u->filter->name, &room, &pattern) &&
			      auth_can_subscribe(login, pattern.subject, pattern.share, &is_filtered) &&
			      !(is_exact && is_filtered);
	}
	buf_deinit(&room);
	return are_allowed;
}

/* A session from before format level 7 has no role, and the tag of a JWT changes with each of its permissions. Such a session
 * passes to a login that may receive all that it has subscribed to. That of a provider's role never does. */
static bool session_may_pass_to(const struct mqtt_leader *l, const struct mqtt_session *s, struct slice grant)
{
	struct auth_session login;
	if (!grant.n || !auth_session_of_grant(l->stores->clients->auth, grant, &login)) return false;
	const bool has_role = s->role.n > 0;
	const bool may =
		!(has_role && auth_session_is_oidc(&login)) && session_filters_are_allowed(s, &login, has_role);
	auth_session_release(&login);
	return may;
}

struct mqtt_session *mqtt_session_of_login(struct mqtt_leader *l, const struct mqtt_item *connect, struct buf *name)
{
	const struct slice role = principal_tag(connect->user);
	const ptrdiff_t user_bytes = slice_find(connect->name, 0);
	ASSERT(user_bytes >= 0 && name->n == 0);
	buf_append_slice(name, slice_first(connect->name, (size_t)user_bytes));
	buf_append_byte(name, PRINCIPAL_SEPARATOR);
	buf_append_slice(name, role);
	buf_append_slice(name, slice_from(connect->name, (size_t)user_bytes));
	struct mqtt_session *own = map_get(&l->by_name, buf_slice(name)), *first = map_get(&l->by_name, connect->name);
	if (own || (first && !slice_eq(buf_slice(&first->role), role) &&
			   !session_may_pass_to(l, first, connect->properties)))
		return own;
	buf_clear(name);
	buf_append_slice(name, connect->name);
	return first;
}
