/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the permissions of two policies, and applies suspensions (thebes/auth_revocation.h). A suspended user gets a
 * copy of its permissions with further deny entries, so every check and every protocol applies them. */
#include "station_rights.h"

/* ---- what a user may do ---- */

static bool session_lists_request(const struct auth_session *s, const char *request, struct slice stream)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.%s.%.*s", request, SLICE_FMT(stream));
	const bool is_listed =
		!auth_is_confined(s, buf_slice(&subject)) && auth_may_publish_all(s, buf_slice(&subject));
	buf_deinit(&subject);
	return is_listed;
}

bool auth_reads_station(const struct auth_session *s, struct slice stream)
{
	const struct right_target target = { .station = partition_station(stream) };
	if (!token_is_station_name(target.station) || s->permissions->view == AUTH_VIEW_METRICS) return false;
	return station_rights_include(s->permissions, GROUP, target) ||
	       session_lists_request(s, "STREAM.MSG.GET", stream) || session_lists_request(s, "DIRECT.GET", stream) ||
	       session_lists_request(s, "CONSUMER.CREATE", stream);
}

bool auth_changes_station(const struct auth_session *s, enum station_list list, struct slice stream)
{
	const struct right_target target = { .station = partition_station(stream) };
	ASSERT(list == STATIONS_WRITE || list == STATIONS_MANAGE);
	return token_is_station_name(target.station) &&
	       station_rights_include(s->permissions, list == STATIONS_WRITE ? WRITE : MANAGE, target);
}

bool auth_configures_freely(const struct auth_session *s, struct slice stream)
{
	return session_lists_request(s, "STREAM.CREATE", stream) || session_lists_request(s, "STREAM.UPDATE", stream);
}

bool auth_may_publish_all(const struct auth_session *s, struct slice pattern)
{
	return subject_is_valid(pattern) && permissions_allow_publish_all(s->permissions, pattern);
}

static bool pattern_denies_every_queue(void *, const struct pattern *p) { return p->queue.n == 0; }

bool auth_may_subscribe_some(const struct auth_session *s, struct slice pattern)
{
	const struct permissions *p = s->permissions;
	if (!subject_is_valid(pattern) || station_rights_hide(p, pattern)) return false;
	if (patterns_cover(&p->subscribe_deny, pattern, pattern_denies_every_queue, nullptr)) return false;
	return patterns_overlap(&p->subscribe_allow, pattern) || station_rights_allow_subscribe(p, pattern);
}

/* ---- sessions ---- */

static struct permissions *permissions_unsuspended(struct permissions *p)
{
	return p && p->unsuspended ? p->unsuspended : p;
}

bool auth_session_of_stored(struct auth_session *s, struct account *account, const struct stored_user *user)
{
	const struct auth_user *made;
	struct auth_policy *p = policy_new_stored(account->auth, user, &made);
	if (!p) return false;
	*s = (struct auth_session) { .auth = account->auth,
		.account = account,
		.policy = p,
		.user = made,
		.permissions = permissions_unsuspended(made->permissions),
		.how = AUTH_BY_NAME };
	return true;
}

bool auth_session_of_configured(struct auth_session *s, struct account *account, struct slice name)
{
	if (name.n == 0 || user_has_grants(account, name) || !auth_session_of_user(s, account, name)) return false;
	s->permissions = permissions_unsuspended(s->permissions);
	if (auth_has_station_rights(s) && !s->policy->stored.is_restricted) return true;
	auth_session_release(s);
	return false;
}

/* ---- suspensions ---- */

static void station_globs_add(struct auth_policy *p, struct station_globs *globs, struct slice name)
{
	struct slice *all = policy_alloc(p, (globs->count + 1) * sizeof *all);
	if (globs->count) memcpy(all, globs->at, globs->count * sizeof *all);
	all[globs->count] = name;
	*globs = (struct station_globs) { all, globs->count + 1 };
}

static void patterns_add_subject(struct auth_policy *p, struct patterns *list, struct slice subject)
{
	struct pattern *all = policy_alloc(p, (list->count + 1) * sizeof *all);
	if (list->count) memcpy(all, list->at, list->count * sizeof *all);
	all[list->count] = (struct pattern) { .subject = subject };
	*list = (struct patterns) { all, list->count + 1, true };
	patterns_sort(list);
}

static struct permissions *permissions_copy_for_suspension(struct auth_policy *p, struct permissions *from)
{
	struct permissions *copy = policy_alloc(p, sizeof *copy);
	*copy = *from;
	copy->verdicts = nullptr;
	copy->unsuspended = from;
	copy->next = p->permissions;
	return p->permissions = copy;
}

void policy_suspend_user(struct auth_policy *p, const struct auth_policy *file, struct auth_user *user)
{
	if (!user->permissions || !user->permissions->has_station_rights) return;
	for (size_t i = 0; i < file->suspension_count; i++) {
		const struct auth_suspension *s = &file->suspensions[i];
		if (!slice_eq(s->user, user->name) || !slice_eq(s->account, user->account_name)) continue;
		if (!user->permissions->unsuspended)
			user->permissions = permissions_copy_for_suspension(p, user->permissions);

		struct permissions *own = user->permissions;
		own->digest += hash_bytes(s->target.p, s->target.n, s->access);
		if (s->access == SUSPENDS_STATION) station_globs_add(p, &own->stations[STATIONS_DENY_READ], s->target);
		if (s->access == SUSPENDS_SUBSCRIPTION)
			patterns_add_subject(p, &own->subscribe_deny, s->target);
		else
			station_globs_add(p, &own->stations[STATIONS_DENY_WRITE], s->target);
	}
}

void policy_suspend(struct auth_policy *p, const struct auth_suspension *suspensions, size_t count)
{
	if (count == 0) return;
	p->suspensions = policy_alloc(p, count * sizeof *p->suspensions);
	p->suspension_count = count;
	for (size_t i = 0; i < count; i++) {
		const struct auth_suspension *s = &suspensions[i];
		p->suspensions[i] = (struct auth_suspension) { s->access, policy_copy(p, s->account),
			policy_copy(p, s->user), policy_copy(p, s->target), policy_copy(p, s->stream),
			policy_copy(p, s->subject), policy_copy(p, s->reason), policy_copy(p, s->remedy) };
	}

	struct auth_user *user;
	for (size_t at = 0; (user = map_next(&p->users, &at)) != nullptr;) policy_suspend_user(p, p, user);
}

const struct auth_suspension *auth_suspensions(const struct auth *a, size_t *count)
{
	*count = a->policy->suspension_count;
	return a->policy->suspensions;
}

/* ---- comparing two policies ---- */

struct policy_comparison {
	struct auth *auth;
	const struct auth_review *review;
	struct buf *why;
	const struct permissions *last_old, *last_next; /* many users share the default permissions */
};

/* The first permissions on stations are a grant like that of a new user. Subject permissions work as in nats-server. */
static bool comparison_allows(struct policy_comparison *c, const char *kind, struct slice name, struct slice account,
	struct permissions *old, struct permissions *next)
{
	old = permissions_unsuspended(old);
	if (!old || !next || !old->has_station_rights || !next->has_station_rights) return true;
	if (old->digest == next->digest || (old == c->last_old && next == c->last_next)) return true;
	c->last_old = old;
	c->last_next = next;

	const struct auth_session before = {
		.auth = c->auth, .account = auth_account(c->auth, account), .permissions = old
	};
	const struct auth_session after = { .auth = c->auth, .account = before.account, .permissions = next };
	struct buf who = { 0 };
	buf_printf(&who, "%s \"%.*s\"", kind, SLICE_FMT(name));
	const bool is_allowed =
		!before.account || c->review->allows(c->review->arg, buf_str(&who), &before, &after, c->why);
	buf_deinit(&who);
	return is_allowed;
}

static bool comparison_allows_users(struct policy_comparison *c, const struct auth_policy *next)
{
	const struct auth_user *user;
	for (size_t at = 0; (user = map_next(&next->users, &at)) != nullptr;) {
		const struct auth_user *old = policy_user(c->auth->policy, user->name);
		if (!old || !slice_eq(old->account_name, user->account_name)) continue;
		if (!comparison_allows(c, "user", user->name, user->account_name, old->permissions, user->permissions))
			return false;
	}
	return true;
}

static bool roles_are_same(const struct auth_role *a, const struct auth_role *b)
{
	return slice_eq(a->provider, b->provider) && slice_eq(a->name, b->name) && slice_eq(a->account, b->account);
}

static bool comparison_allows_roles(struct policy_comparison *c, const struct auth_policy *next)
{
	const struct auth_policy *current = c->auth->policy;
	for (size_t i = 0; i < next->role_count; i++)
		for (size_t k = 0; k < current->role_count; k++) {
			const struct auth_role *role = &next->roles[i], *old = &current->roles[k];
			if (!roles_are_same(old, role)) continue;
			if (!comparison_allows(
				    c, "role", role->name, role->account, old->permissions, role->permissions))
				return false;
		}
	return true;
}

/* Stored users without lists have the default permissions of their account, and so may the users of a callout. */
static bool comparison_allows_defaults(struct policy_comparison *c, const struct auth_policy *next)
{
	const struct policy_home *home;
	if (!c->auth->stored.has_any && next->callout.issuer.n == 0) return true;
	for (size_t at = 0; (home = map_next(&next->homes, &at)) != nullptr;) {
		const struct policy_home *old = map_get(&c->auth->policy->homes, home->account);
		if (old && !comparison_allows(c, "the default_permissions of account", home->account, home->account,
				   old->fallback, home->fallback))
			return false;
	}
	return true;
}

bool policy_passes_review(
	struct auth *a, const struct auth_policy *next, const struct auth_review *review, struct buf *why)
{
	struct policy_comparison c = { .auth = a, .review = review, .why = why };
	return !review->allows || (comparison_allows_users(&c, next) && comparison_allows_roles(&c, next) &&
					  comparison_allows_defaults(&c, next));
}
