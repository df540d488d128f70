/* SPDX-License-Identifier: Apache-2.0 */
/* Answers questions about a session's permissions for monitoring. */
#include "auth_internal.h"

#include "thebes/auth_requests.h"

void auth_permissions_each(const struct auth_session *s, auth_permission_fn *each, void *arg)
{
	const struct permissions *p = s->permissions;
	if (!p) return;
	const struct patterns *lists[] = { &p->publish_allow, &p->publish_deny, &p->subscribe_allow,
		&p->subscribe_deny };
	struct buf text = { 0 };
	for (size_t i = 0; i < COUNT_OF(lists); i++) {
		for (size_t k = 0; k < lists[i]->count; k++) {
			const struct pattern *entry = &lists[i]->at[k];
			buf_clear(&text);
			buf_printf(&text, "%.*s%s%.*s", SLICE_FMT(entry->subject), entry->queue.n ? " " : "",
				SLICE_FMT(entry->queue));
			each(arg, i < 2 ? "publish" : "subscribe", i % 2 ? "deny" : "allow", buf_slice(&text));
		}
	}
	buf_deinit(&text);
}

struct slice auth_session_title(const struct auth_session *s)
{
	return s->policy && s->policy->grant ? s->policy->grant->title : SLICE_NULL;
}

bool auth_session_responses(const struct auth_session *s, int64_t *count_max, int64_t *expires_ns)
{
	const struct permissions *p = s->permissions;
	if (!p || !p->allow_responses) return false;
	*count_max = p->responses_max;
	*expires_ns = p->responses_expires_ns;
	return true;
}

bool auth_has_complete_allow_list(const struct auth_session *s, bool is_publish)
{
	const struct permissions *p = s->permissions;
	if (!p || p->has_station_rights) return false;
	return is_publish ? p->publish_allow.is_set && !p->allow_responses : p->subscribe_allow.is_set;
}

void auth_session_of_account(struct auth_session *s, struct account *account)
{
	struct auth *a = account->auth;
	*s = (struct auth_session) {
		.auth = a, .account = account, .policy = policy_ref(a->policy), .how = AUTH_BY_DEFAULT
	};
}

static bool account_has_only_service(const struct account *account)
{
	const struct auth_user *u;
	for (size_t at = 0; (u = map_next(&account->auth->policy->users, &at)) != NULL;)
		if (u->account == account && !u->is_callout_service) return false;
	return account != account->auth->global;
}

void auth_session_bind_callout(struct auth_session *s, struct slice user)
{
	s->carries_callout = s->account->hosts_callout && (jwt_texts_contain(&s->auth->policy->callout.users, user) ||
								  account_has_only_service(s->account));
}

uint64_t auth_session_digest(const struct auth_session *s)
{
	const uint8_t flags[] = { s->permissions != NULL, s->how == AUTH_BY_JWT, auth_session_is_stored(s),
		auth_session_is_management(s), auth_is_operator(s->auth, s->account) };
	const uint64_t digest = hash_bytes(flags, sizeof flags, s->permissions ? s->permissions->digest : 0);
	return s->remote <= AUTH_REMOTE_MANAGEMENT ? digest : digest + s->remote;
}

/* Rights on stations also let requests about inboxes pass, which the API checks later. */
static bool session_may_request_about(const struct auth_session *s, const char *prefix, struct slice stream)
{
	if (!s->permissions) return true;
	struct buf subject = { 0 };
	buf_append_str(&subject, prefix);
	buf_append_slice(&subject, stream);
	bool may = permissions_allow_publish(s->permissions, buf_slice(&subject)) &&
		   (!auth_is_confined(s, buf_slice(&subject)) || auth_has_station(s, stream));
	buf_deinit(&subject);
	return may;
}

bool auth_may_list_groups(const struct auth_session *s, struct slice stream)
{
	return session_may_request_about(s, "$JS.API.CONSUMER.LIST.", stream);
}

bool auth_may_see_stream(const struct auth_session *s, struct slice stream)
{
	return session_may_request_about(s, "$JS.API.STREAM.INFO.", stream);
}
