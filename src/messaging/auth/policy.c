/* SPDX-License-Identifier: Apache-2.0 */
/* policy — users and permissions of one configuration, in one arena. It is checked completely before it is applied,
 * and lives until its last session is closed or moved. */
#include "guard.h"

enum { RESPONSES_DEFAULT = 1, RESPONSES_EXPIRE_DEFAULT_S = 120 };

static struct slice policy_user_key(const void *item) { return ((const struct auth_user *)item)->name; }
static struct slice policy_home_key(const void *item) { return ((const struct policy_home *)item)->account; }
static struct slice policy_subject_key(const void *item) { return ((const struct auth_user *)item)->subject_key; }
static struct slice policy_account_key(const void *item) { return ((const struct auth_account_conf *)item)->name; }

void *policy_alloc(struct auth_policy *p, size_t n)
{
	void *at = arena_alloc(&p->arena, n);
	ASSERT(at); /* the arena has no limit */
	return memset(at, 0, n);
}

struct slice policy_copy(struct auth_policy *p, struct slice s)
{
	return s.n ? slice_of(arena_strndup(&p->arena, s.p, s.n), s.n) : SLICE_NULL;
}

/* ---- permissions ---- */

/* Parses "subject" or, if queues are allowed, "subject queue". */
static bool pattern_parse(
	struct auth_policy *p, struct slice text, bool with_queue, struct pattern *out, struct buf *why)
{
	struct slice word[2] = { SLICE_NULL, SLICE_NULL };
	size_t count = 0;
	for (size_t i = 0; i < text.n;) {
		size_t from = i;
		while (i < text.n && text.p[i] != ' ' && text.p[i] != '\t') i++;
		if (i > from && count < 2) word[count] = slice_of(text.p + from, i - from);
		count += i > from;
		i++;
	}
	if (count == 0 || count > (with_queue ? 2U : 1U) || !subject_is_valid(word[0])) {
		buf_printf(why, "permission subject \"%.*s\" is not a valid subject", SLICE_FMT(text));
		return false;
	}
	*out = (struct pattern) { policy_copy(p, domain_strip_bucket(p->domain_prefix, word[0])),
		policy_copy(p, word[1]) };
	return true;
}

/* Adds the other spelling of an entry, if it has one. */
static void patterns_translate(
	struct auth_policy *p, struct patterns *list, struct pattern entry, struct slice from, struct slice to)
{
	struct buf other = { 0 };
	if (domain_translate(from, to, entry.subject, &other))
		list->at[list->count++] = (struct pattern) { policy_copy(p, buf_slice(&other)), entry.queue };
	buf_deinit(&other);
}

static bool patterns_parse(struct auth_policy *p, const struct slice *texts, size_t count, bool with_queue,
	struct patterns *out, struct buf *why)
{
	if (count == 0) return true;
	size_t spellings = p->domain_prefix.n ? 3 : 1; /* wildcards can match both prefixes */
	*out = (struct patterns) { policy_alloc(p, spellings * count * sizeof *out->at), count, true };
	for (size_t i = 0; i < count; i++)
		if (!pattern_parse(p, texts[i], with_queue, &out->at[i], why)) return false;
	for (size_t i = 0; i < count && p->domain_prefix.n; i++) {
		patterns_translate(p, out, out->at[i], API_PREFIX, p->domain_prefix);
		patterns_translate(p, out, out->at[i], p->domain_prefix, API_PREFIX);
	}
	patterns_sort(out);
	return true;
}

static bool globs_parse(struct auth_policy *p, const struct slice *texts, size_t count, struct permissions *of,
	enum station_list list, struct buf *why)
{
	struct station_globs *out = &of->stations[list];
	const bool has_groups = list == STATIONS_READ && !of->view;
	if (count) *out = (struct station_globs) { policy_alloc(p, count * sizeof *out->at), count };
	for (size_t i = 0; i < count; i++) {
		out->at[i] = policy_copy(p, texts[i]);
		if (has_groups ? station_entry_is_valid(list, texts[i]) : station_glob_is_valid(texts[i])) continue;
		buf_printf(why, "permission for stations \"%.*s\": expected letters, digits, '_', '-', '.' and '*'",
			SLICE_FMT(texts[i]));
		return false;
	}
	return true;
}

/* The order of the entries in a list does not matter. */
static uint64_t permissions_digest(const struct auth_permissions_conf *c)
{
	const struct {
		const struct slice *at;
		size_t count;
	} lists[] = { { c->publish.allow, c->publish.allow_count }, { c->publish.deny, c->publish.deny_count },
		{ c->subscribe.allow, c->subscribe.allow_count }, { c->subscribe.deny, c->subscribe.deny_count },
		{ c->read_stations, c->read_station_count }, { c->write_stations, c->write_station_count },
		{ c->manage_stations, c->manage_station_count } };
	const uint8_t flags[] = { c->publish.allow_is_set, c->subscribe.allow_is_set, c->allow_responses,
		c->has_station_rights, (uint8_t)c->view };
	uint64_t digest = hash_bytes(flags, sizeof flags, 0);
	for (size_t i = 0; i < COUNT_OF(lists); i++)
		for (size_t k = 0; k < lists[i].count; k++)
			digest += hash_bytes(lists[i].at[k].p, lists[i].at[k].n, i + 1);
	return digest;
}

bool permissions_make(struct auth_policy *p, const struct auth_permissions_conf *c, uint64_t seed,
	struct permissions **out, struct buf *why)
{
	*out = NULL;
	if (!c) return true;
	struct permissions *made = policy_alloc(p, sizeof *made);
	made->next = p->permissions;
	made->seed = seed;
	made->digest = permissions_digest(c);
	made->domain_prefix = p->domain_prefix;
	made->stays_in_domain = c->stays_in_domain;
	p->permissions = *out = made;
	made->publish_allow.is_set = c->publish.allow_is_set || c->has_station_rights;
	made->subscribe_allow.is_set = c->subscribe.allow_is_set || c->has_station_rights;
	made->has_station_rights = c->has_station_rights;
	made->view = c->view;
	ASSERT(!c->view ||
		(c->has_station_rights && !c->publish.allow_count && !c->subscribe.allow_count && !c->allow_responses));
	made->allow_responses = c->allow_responses;
	made->responses_max = c->responses_max ? c->responses_max : RESPONSES_DEFAULT;
	made->responses_expires_ns =
		c->responses_expires_ns ? c->responses_expires_ns : RESPONSES_EXPIRE_DEFAULT_S * (int64_t)NS_PER_S;
	/* A user with only allow_responses may publish nothing else. */
	if (c->allow_responses && c->publish.allow_count == 0) made->publish_allow.is_set = true;
	return patterns_parse(p, c->publish.allow, c->publish.allow_count, false, &made->publish_allow, why) &&
	       patterns_parse(p, c->publish.deny, c->publish.deny_count, false, &made->publish_deny, why) &&
	       patterns_parse(p, c->subscribe.allow, c->subscribe.allow_count, true, &made->subscribe_allow, why) &&
	       patterns_parse(p, c->subscribe.deny, c->subscribe.deny_count, true, &made->subscribe_deny, why) &&
	       globs_parse(p, c->read_stations, c->read_station_count, made, STATIONS_READ, why) &&
	       globs_parse(p, c->write_stations, c->write_station_count, made, STATIONS_WRITE, why) &&
	       globs_parse(p, c->manage_stations, c->manage_station_count, made, STATIONS_MANAGE, why);
}

/* ---- users ---- */

static struct slice conf_system_account(const struct auth_conf *c)
{
	return c->system_account.n ? c->system_account : AUTH_ACCOUNT_SYSTEM;
}

static bool account_is_known(const struct auth_policy *p, const struct auth_conf *c, struct slice name)
{
	return slice_eq(name, AUTH_ACCOUNT_GLOBAL) || slice_eq(name, conf_system_account(c)) ||
	       map_get(&p->accounts, name);
}

/* Indexes a user whose name is the subject of a certificate. */
static void user_add_subject(struct auth_policy *p, struct auth_user *u)
{
	struct buf key = { 0 };
	if (certificate_subject_key(&key, u->name)) {
		u->subject_key = policy_copy(p, buf_slice(&key));
		u->is_subject_ambiguous = map_put(&p->subjects, u) != NULL;
	}
	buf_deinit(&key);
}

static void home_add(struct auth_policy *p, struct map *homes, struct slice account, struct permissions *fallback)
{
	if (map_get(homes, account)) return;
	struct policy_home *home = policy_alloc(p, sizeof *home);
	*home = (struct policy_home) { account, fallback };
	map_put(homes, home);
}

/* Returns NULL with the reason in `why`. */
static struct auth_user *user_new(
	struct auth_policy *p, const struct auth_conf *c, const struct auth_user_conf *from, struct buf *why)
{
	struct auth_user *u = policy_alloc(p, sizeof *u);
	u->name = policy_copy(p, from->user);
	u->password = policy_copy(p, from->password);
	u->account_name = policy_copy(p, from->account.n ? from->account : AUTH_ACCOUNT_GLOBAL);
	u->connection_types = from->connection_types;
	u->is_nkey = from->is_nkey;
	u->is_single = from->is_single;
	u->has_no_secret = !from->is_single && !from->is_nkey && from->password.n == 0;
	for (size_t i = 0; i < c->callout.user_count; i++)
		u->is_callout_service |= slice_eq(c->callout.users[i], u->name);
	if (!account_is_known(p, c, u->account_name)) {
		buf_printf(why, "user \"%.*s\" belongs to account \"%.*s\", which is not defined", SLICE_FMT(u->name),
			SLICE_FMT(u->account_name));
		return NULL;
	}
	const struct auth_user *namesake = policy_user(p, u->name);
	/* A port's user replaces the single user of the top level. */
	if (u->name.n && (!namesake || (namesake->is_single && u->is_single))) return u;
	buf_printf(why, u->name.n ? "user \"%.*s\" is defined twice" : "a user%.*s has no name", SLICE_FMT(u->name));
	return NULL;
}

struct auth_user *policy_add_port_user(
	struct auth_policy *p, const struct auth_conf *c, const struct auth_port_conf *port, struct buf *why)
{
	const struct auth_user_conf own = { .user = port->user, .password = port->password, .is_single = true };
	return user_new(p, c, &own, why);
}

static bool user_add(struct auth_policy *p, const struct auth_conf *c, const struct auth_user_conf *from,
	struct permissions *fallback, uint64_t seed, struct buf *why)
{
	struct auth_user *u = user_new(p, c, from, why);
	if (!u) return false;
	p->has_nkeys |= from->is_nkey;
	if (!permissions_make(p, from->permissions, seed, &u->permissions, why)) return false;
	if (!from->permissions) u->permissions = fallback;
	if (auth_is_bcrypt(u->password)) p->decoy = u->password;
	map_put(&p->users, u);
	home_add(p, &p->homes, u->account_name, fallback);
	if (p->has_certificate_users && !u->is_nkey) user_add_subject(p, u);
	return true;
}

/* Returns the default permissions of each account. Those of `authorization` apply only to users of $G, and are at
 * [account_count], also if $G has no account row. */
static struct permissions **fallbacks_make(
	struct auth_policy *p, const struct auth_conf *c, uint64_t seed, struct buf *why)
{
	struct permissions **made = policy_alloc(p, (c->account_count + 1) * sizeof(struct permissions *));
	if (!permissions_make(p, c->default_permissions, seed, &made[c->account_count], why)) return NULL;
	for (size_t i = 0; i < c->account_count; i++) {
		if (!permissions_make(p, c->accounts[i].default_permissions, seed, &made[i], why)) return NULL;
		if (!made[i] && slice_eq(c->accounts[i].name, AUTH_ACCOUNT_GLOBAL)) made[i] = made[c->account_count];
	}
	return made;
}

static bool users_add(struct auth_policy *p, const struct auth_conf *c, uint64_t seed, struct buf *why)
{
	struct permissions **fallbacks = fallbacks_make(p, c, seed, why);
	if (!fallbacks) return false;
	for (size_t i = 0; i < c->user_count; i++) {
		struct slice name = c->users[i].account.n ? c->users[i].account : AUTH_ACCOUNT_GLOBAL;
		const struct auth_account_conf *account = map_get(&p->accounts, name);
		struct permissions *fallback = NULL;
		if (account)
			fallback = fallbacks[account - c->accounts];
		else if (slice_eq(name, AUTH_ACCOUNT_GLOBAL))
			fallback = fallbacks[c->account_count];
		if (!user_add(p, c, &c->users[i], fallback, seed, why)) return false;
	}
	for (size_t i = 0; i < c->account_count && (c->callout.issuer.n || c->role_count); i++)
		home_add(p, &p->defaults, policy_copy(p, c->accounts[i].name), fallbacks[i]);
	return true;
}

static bool roles_add(struct auth_policy *p, const struct auth_conf *c, uint64_t seed, struct buf *why)
{
	p->role_count = c->role_count;
	p->roles = policy_alloc(p, c->role_count * sizeof *p->roles + 1);
	for (size_t i = 0; i < c->role_count; i++) {
		const struct auth_role_conf *from = &c->roles[i];
		struct auth_role *role = &p->roles[i];
		*role = (struct auth_role) { .provider = policy_copy(p, from->provider),
			.name = policy_copy(p, from->name),
			.account = policy_copy(p, from->account),
			.selection_hash = from->selection_hash };
		if (!permissions_make(p, from->permissions, seed, &role->permissions, why)) return false;
		if (account_is_known(p, c, role->account))
			home_add(p, &p->homes, role->account, policy_default_permissions(p, role->account));
	}
	return true;
}

static bool has_one_mode(const struct auth_conf *c, struct buf *why)
{
	const char *conflict = NULL;
	if (c->user.n && c->user_count) conflict = "a single user and a list of users";
	if (c->token.n && c->user_count) conflict = "a token and a list of users";
	if (c->token.n && c->user.n) conflict = "a token and a single user";
	if (conflict) buf_printf(why, "authorization has both %s", conflict);
	return !conflict;
}

/* Returns false for an account without a name or with a duplicate name. */
static bool accounts_add(struct auth_policy *p, const struct auth_conf *c, struct buf *why)
{
	for (size_t i = 0; i < c->account_count; i++) {
		struct slice name = c->accounts[i].name;
		if (name.n > 0 && !map_put(&p->accounts, (void *)(uintptr_t)&c->accounts[i])) continue;
		buf_printf(why, name.n ? "account \"%.*s\" is defined twice" : "an account%.*s has no name",
			SLICE_FMT(name));
		return false;
	}
	return true;
}

static void policy_set_domain(struct auth_policy *p, struct slice domain)
{
	struct buf prefix = { 0 };
	if (domain.n) buf_printf(&prefix, "$JS.%.*s.API.", SLICE_FMT(domain));
	p->domain_prefix = policy_copy(p, buf_slice(&prefix));
	buf_deinit(&prefix);
}

static struct jwt_texts policy_copy_texts(struct auth_policy *p, const struct slice *texts, size_t count)
{
	struct jwt_texts copy = { policy_alloc(p, count * sizeof *texts + 1), count };
	for (size_t i = 0; i < count; i++) copy.at[i] = policy_copy(p, texts[i]);
	return copy;
}

static void policy_set_trust(struct auth_policy *p, const struct auth_conf *c)
{
	p->trusted_key_count = c->trusted_key_count;
	p->trusted_keys = policy_alloc(p, c->trusted_key_count * sizeof *p->trusted_keys + 1);
	for (size_t i = 0; i < c->trusted_key_count; i++)
		p->trusted_keys[i] = (struct auth_trusted_key) { policy_copy(p, c->trusted_keys[i].key),
			c->trusted_keys[i].expires_s };
	p->pinned_accounts = policy_copy_texts(p, c->pinned_accounts, c->pinned_account_count);
	p->default_sentinel = policy_copy(p, c->default_sentinel);
	p->callout.issuer = policy_copy(p, c->callout.issuer);
	p->callout.account = policy_copy(p, c->callout.account);
	p->callout.accounts = policy_copy_texts(p, c->callout.accounts, c->callout.account_count);
	p->callout.users = policy_copy_texts(p, c->callout.users, c->callout.user_count);
	p->callout.timeout_ns = c->callout.timeout_ns;
}

static bool policy_fill(struct auth_policy *p, const struct auth_conf *c, uint64_t seed, struct buf *why)
{
	p->maps_certificates = c->maps_certificates && c->user_count > 0;
	p->has_certificate_users = c->has_certificate_users || p->maps_certificates;
	p->has_memphis_logins = c->has_memphis_logins;
	policy_set_domain(p, c->domain);
	policy_set_trust(p, c);
	if (!accounts_add(p, c, why) || !users_add(p, c, seed, why)) return false;
	const struct auth_user_conf single = { .user = c->user, .password = c->password, .is_single = true };
	if (c->user.n && !user_add(p, c, &single, NULL, seed, why)) return false;
	if (!roles_add(p, c, seed, why)) return false;
	p->token = policy_copy(p, c->token);
	return guards_make(p, c, why);
}

static struct auth_policy *policy_new_empty(uint64_t seed)
{
	struct auth_policy *p = NEW(struct auth_policy);
	p->refs = 1;
	arena_init(&p->arena, 0);
	map_init(&p->users, seed, policy_user_key);
	map_init(&p->subjects, seed, policy_subject_key);
	map_init(&p->homes, seed, policy_home_key);
	map_init(&p->defaults, seed, policy_home_key);
	return p;
}

struct auth_policy *policy_new(const struct auth_conf *c, uint64_t seed, struct buf *why)
{
	struct auth_policy *p = policy_new_empty(seed);
	map_init(&p->accounts, seed, policy_account_key);
	bool is_good = has_one_mode(c, why) && policy_fill(p, c, seed, why);
	map_deinit(&p->accounts);
	if (is_good) return p;
	policy_unref(p);
	return NULL;
}

struct auth_policy *policy_new_granted(const struct auth *a)
{
	struct auth_policy *p = policy_new_empty(a->seed);
	p->base = policy_ref(a->policy);
	p->domain_prefix = p->base->domain_prefix;
	p->grant = policy_alloc(p, sizeof *p->grant);
	return p;
}

void auth_session_of_importer(struct auth_session *s, struct account *account, struct slice importer,
	const struct auth_permissions_conf *permissions)
{
	struct auth *a = account->auth;
	struct auth_policy *p = policy_new_empty(a->seed);
	struct buf text = { 0 };
	p->base = policy_ref(a->policy);
	p->domain_prefix = p->base->domain_prefix;
	*s = (struct auth_session) {
		.auth = a, .account = account, .policy = p, .how = AUTH_BY_NOTHING, .remote = AUTH_REMOTE_UNKNOWN
	};
	bool is_valid = permissions_make(p, permissions, a->seed, &s->permissions, &text);
	ASSERT(is_valid);
	buf_printf(&text, "account %.*s", SLICE_FMT(importer));
	(void)lineage_encode_client(&s->actor, SLICE_NULL, buf_slice(&text), SLICE_NULL);
	buf_deinit(&text);
}

struct permissions *policy_default_permissions(const struct auth_policy *p, struct slice account)
{
	const struct policy_home *home = map_get(&p->defaults, account);
	return home ? home->fallback : NULL;
}

bool policy_delegates_account(const struct auth_policy *p, struct slice account)
{
	return p->callout.issuer.n && (p->callout.accounts.count == 0 || slice_eq(account, AUTH_ACCOUNT_GLOBAL) ||
					      jwt_texts_contain(&p->callout.accounts, account));
}

bool policy_delegates(const struct auth_policy *p, const struct auth_user *user)
{
	return !(user && user->is_callout_service) &&
	       policy_delegates_account(p, user ? user->account_name : AUTH_ACCOUNT_GLOBAL);
}

static bool stored_permissions_make(
	struct auth_policy *p, const struct stored_user *from, uint64_t seed, struct permissions **out)
{
	struct slice subjects[STORED_USER_SUBJECTS_MAX], left = from->subscribe;
	struct auth_permissions_conf conf = {
		.subscribe.allow = subjects, .has_station_rights = true, .view = from->view
	};
	if (!stored_user_subjects_are_valid(left) || (from->view && left.n)) return false;
	for (struct slice subject; stored_user_next_glob(&left, &subject);)
		subjects[conf.subscribe.allow_count++] = subject;

	struct buf why = { 0 };
	bool is_good = permissions_make(p, &conf, seed, out, &why);
	for (size_t i = 0; is_good && i < STATION_LISTS; i++) {
		struct slice globs[STORED_USER_GLOBS_MAX];
		struct slice list = from->view && i == STATIONS_READ ? from->view_stations : from->stations[i];
		size_t count = 0;
		while (count < COUNT_OF(globs) && stored_user_next_glob(&list, &globs[count])) count++;
		is_good = list.n == 0 && globs_parse(p, globs, count, *out, (enum station_list)i, &why);
	}
	buf_deinit(&why);
	return is_good;
}

struct auth_policy *policy_new_stored(
	const struct auth *a, const struct stored_user *from, const struct auth_user **user)
{
	const struct policy_home *home = map_get(&a->policy->homes, from->account);
	struct account *account = auth_account(a, from->account);
	struct auth_policy *p = policy_new_empty(a->seed);
	struct auth_user *u = policy_alloc(p, sizeof *u);
	p->file = policy_ref(a->policy);
	p->domain_prefix = p->file->domain_prefix;
	p->stored.is_restricted = from->is_restricted;
	p->stored.id = from->id;
	p->stored.principal = policy_copy(p, from->principal);
	p->stored.view = from->view;
	p->stored.view_stations = policy_copy(p, from->view_stations);
	p->stored.subscribe = policy_copy(p, from->subscribe);
	p->stored.is_application = from->is_application;
	for (size_t i = 0; i < STATION_LISTS; i++) p->stored.stations[i] = policy_copy(p, from->stations[i]);
	*u = (struct auth_user) { .name = policy_copy(p, from->name),
		.password = policy_copy(p, from->hash),
		.account_name = account->name,
		.account = account,
		.permissions = home ? home->fallback : NULL,
		.is_application = from->is_application };
	if (from->is_restricted && !stored_permissions_make(p, from, a->seed, &u->permissions)) {
		policy_unref(p);
		return NULL;
	}
	if (!from->is_restricted) policy_suspend_user(p, p->file, u);
	*user = u;
	return p;
}

bool policy_has_rights_of(const struct auth_policy *p, const struct stored_user *user)
{
	for (size_t i = 0; i < STATION_LISTS; i++)
		if (!slice_eq(p->stored.stations[i], user->stations[i])) return false;
	if (p->stored.id != user->id || !slice_eq(p->stored.subscribe, user->subscribe)) return false;
	if (p->stored.view != user->view || !slice_eq(p->stored.view_stations, user->view_stations)) return false;
	return p->stored.is_restricted == user->is_restricted && p->stored.is_application == user->is_application;
}

struct auth_policy *policy_ref(struct auth_policy *p)
{
	p->refs++;
	return p;
}

static void policy_free(struct auth_policy *p)
{
	for (struct permissions *each = p->permissions; each; each = each->next) mem_free(each->verdicts);
	map_deinit(&p->users);
	map_deinit(&p->subjects);
	map_deinit(&p->homes);
	map_deinit(&p->defaults);
	arena_deinit(&p->arena);
	mem_free(p);
}

void policy_unref(struct auth_policy *p)
{
	if (!p || --p->refs > 0) return;
	policy_unref(p->file);
	policy_unref(p->base);
	policy_free(p);
}

const struct auth_user *policy_user(const struct auth_policy *p, struct slice name) { return map_get(&p->users, name); }

const struct auth_user *policy_user_of_any_port(const struct auth_policy *p, struct slice name)
{
	const struct auth_user *user = policy_user(p, name);
	for (size_t i = 0; !user && i < GUARD_COUNT; i++) user = guard_user(p, &p->guards[i], name);
	return user;
}

struct slice name_other_spelling(struct buf *to, struct slice name)
{
	if (name.n > 2 && slice_eq(slice_from(name, name.n - 2), SLICE("$1"))) return slice_first(name, name.n - 2);
	buf_append_slice(to, name);
	buf_append_str(to, "$1");
	return buf_slice(to);
}

bool policy_is_empty(const struct auth_policy *p)
{
	return p->users.count == 0 && p->token.n == 0 && p->trusted_key_count == 0 && p->callout.issuer.n == 0 &&
	       p->role_count == 0 && !p->grant;
}
