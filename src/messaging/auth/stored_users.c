/* SPDX-License-Identifier: Apache-2.0 */
/* stored_users — names of stored users, and the rules by which the configuration file takes precedence over them. */
#include "guard.h"

#include "thebes/auth_sender.h"

/* Returns the length of `$` and the number at the end of the name; 0 if it has none. */
static size_t name_tenant_bytes(struct slice name)
{
	size_t digits = 0;
	while (digits < name.n && name.p[name.n - 1 - digits] >= '0' && name.p[name.n - 1 - digits] <= '9') digits++;
	return digits > 0 && digits < name.n && name.p[name.n - 1 - digits] == '$' ? digits + 1 : 0;
}

struct slice stored_user_name(struct slice name)
{
	return name_tenant_bytes(name) == 2 && name.p[name.n - 1] == '1' ? slice_first(name, name.n - 2) : name;
}

struct slice stored_user_tenant(struct slice name)
{
	return stored_user_name(name).n < name.n ? SLICE_NULL : slice_from(name, name.n - name_tenant_bytes(name));
}

bool stored_user_name_is_valid(struct slice name)
{
	size_t tenant_n = name_tenant_bytes(name), n = name.n - tenant_n;
	if (n == 0 || n > STORED_USER_NAME_BYTES_MAX || tenant_n > STORED_USER_TENANT_BYTES_MAX) return false;
	for (size_t i = 0; i < n; i++) {
		uint8_t c = name.p[i];
		if (!(c >= 'a' && c <= 'z') && !(c >= '0' && c <= '9') && c != '_' && c != '-' && c != '.')
			return false;
	}
	return true;
}

bool stored_user_password_is_valid(struct slice password)
{
	return password.n >= STORED_USER_PASSWORD_BYTES_MIN && password.n <= STORED_USER_PASSWORD_BYTES_MAX &&
	       slice_find(password, 0) < 0;
}

bool stored_user_subject_is_valid(struct slice subject)
{
	for (size_t i = 0; i < subject.n; i++)
		if (subject.p[i] <= ' ' || subject.p[i] == ',' || subject.p[i] == 0x7f) return false;
	return subject_is_valid(subject);
}

bool stored_user_subjects_are_valid(struct slice list)
{
	size_t count = 0, bytes = 0;
	for (struct slice subject; stored_user_next_glob(&list, &subject); count++) {
		if (!stored_user_subject_is_valid(subject)) return false;
		bytes += subject.n;
	}
	return list.n == 0 && count <= STORED_USER_SUBJECTS_MAX && bytes <= STORED_USER_SUBJECTS_BYTES_MAX;
}

const struct account *auth_file_user_account(const struct auth *a, struct slice name)
{
	struct buf other = { 0 };
	const struct auth_user *u = policy_user_of_any_port(a->policy, name);
	if (!u) u = policy_user_of_any_port(a->policy, name_other_spelling(&other, name));
	buf_deinit(&other);
	return u ? u->account : NULL;
}

bool auth_account_has_tenant(
	const struct auth *a, const struct account *account, struct slice tenant, struct slice *other)
{
	const struct auth_user *u;
	*other = SLICE_NULL;
	if (account_is_stored(account)) return tenant.n == 0;
	for (size_t i = 0; tenant.n == 0 && i < a->policy->role_count; i++)
		if (slice_eq(a->policy->roles[i].account, account->name)) return true;
	for (size_t i = 0; (u = map_next(&a->policy->users, &i)) != NULL;) {
		if (u->account != account) continue;
		*other = stored_user_tenant(u->name);
		if (slice_eq(*other, tenant)) return true;
	}
	return false;
}

/* Returns true if there is a stored account, or the file has a user outside the system account. Otherwise no stored user
 * logs in. */
static bool file_has_home(const struct auth *a)
{
	const struct policy_home *home;
	for (size_t i = 0; (home = map_next(&a->policy->homes, &i)) != NULL;)
		if (!auth_account(a, home->account)->is_system) return true;
	return !auth_has_operator(a) && auth_stored_account_count(a) > 0;
}

bool stored_user_may_log_in(const struct auth *a, const struct auth_credentials *c)
{
	return a->stored.find && policy_guard(a->policy, c->connection_type)->admits_stored_users &&
	       stored_user_name_is_valid(c->user) && stored_user_password_is_valid(c->pass) && file_has_home(a);
}

const struct stored_user *stored_user_find(const struct auth *a, struct slice name)
{
	const struct auth_policy *file = a->policy;
	if (file->maps_certificates || auth_file_user_account(a, name)) return NULL;
	const struct stored_user *u =
		a->stored.find(a->stored.arg, file->has_memphis_logins ? stored_user_name(name) : name);
	const struct account *account = u ? auth_account(a, u->account) : NULL;
	if (!account || !(map_get(&file->homes, u->account) || account_is_stored(account)) || !auth_is_bcrypt(u->hash))
		return NULL;
	return account->is_system || policy_delegates_account(file, u->account) ? NULL : u;
}

bool auth_session_is_stored(const struct auth_session *s) { return s->policy && s->policy->file; }

/* The version is the start of the hash up to the end of its random salt, which reveals nothing of the password. */
struct slice stored_user_version(struct slice hash)
{
	enum { HEAD_AND_SALT_BYTES = 29 };
	return slice_first(hash, u64_min(hash.n, HEAD_AND_SALT_BYTES));
}

struct sink_user auth_session_stored_user(const struct auth_session *s)
{
	if (!auth_session_is_stored(s)) return (struct sink_user) { 0 };
	return (struct sink_user) { .name = s->user->name, .version = stored_user_version(s->user->password) };
}

bool auth_login_is_management(const struct auth_session *s)
{
	return !s->permissions && !(s->user && s->user->is_application);
}

bool auth_session_is_management(const struct auth_session *s)
{
	return s->remote <= AUTH_REMOTE_MANAGEMENT && auth_login_is_management(s);
}

bool auth_session_manages_users(const struct auth_session *s)
{
	if (auth_session_is_oidc(s))
		return auth_session_is_management(s) && !s->account->is_system && !s->policy->base->maps_certificates;
	if (s->how != AUTH_BY_NAME || (!s->user->is_nkey && (s->user->password.n == 0 || s->is_password_empty)))
		return false;
	return auth_session_is_management(s) && !s->account->is_system &&
	       policy_guard(s->auth->policy, s->connection_type)->certificates != CERTIFICATE_SELECTS;
}
