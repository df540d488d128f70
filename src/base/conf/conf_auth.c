/* SPDX-License-Identifier: Apache-2.0 */
/* conf_auth — reads users, permissions and accounts into plain structs; auth interprets
 * them. authorization.users are users of $G, which is always accounts[0]. */
#include "conf_table.h"

/* ---- the single user, or the token ---- */

static void read_credential(struct conf_read *r, const struct conf_member *m, const char **field)
{
	const char *text = conf_read_string(r, m);
	if (!text) return;
	if (*text == '\0') {
		conf_error(r->report, m->place, "%s: expected a text, found an empty one", m->name);
		return;
	}
	*field = text;
}

void conf_read_auth_user(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	read_credential(r, m, &((struct conf *)base)->auth_user);
}

void conf_read_auth_password(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	r->password_is_variable = m->is_source;
	read_credential(r, m, &((struct conf *)base)->auth_password);
}

void conf_read_auth_token(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	read_credential(r, m, &((struct conf *)base)->auth_token);
}

/* ---- permissions ---- */

/* Returns true for non-empty tokens between dots, with '>' only as the last one. */
static bool is_subject(struct slice s)
{
	size_t token = 0;
	for (size_t i = 0; i <= s.n; i++) {
		bool is_end = i == s.n || s.p[i] == '.';
		if (!is_end && (s.p[i] <= ' ' || s.p[i] == 0x7f)) return false;
		if (!is_end) continue;
		if (i == token) return false;
		if (i < s.n && i - token == 1 && s.p[token] == '>') return false;
		token = i + 1;
	}
	return true;
}

static bool is_subject_and_queue(struct slice s)
{
	ptrdiff_t space = slice_find(s, ' ');
	return space > 0 && is_subject(slice_first(s, (size_t)space)) && is_subject(slice_from(s, (size_t)space + 1));
}

/* Reads a list of subjects. An empty allow list is refused: nats-server treats "allow: []" as "everything", which is
 * never intended. */
static void read_subjects(struct conf_read *r, const struct conf_member *m, bool with_queues, struct conf_strings *out)
{
	if (m->value->kind != CONF_KIND_ARRAY && m->value->kind != CONF_KIND_STRING) {
		conf_expected(r, m, "a subject or an array of subjects");
		return;
	}
	size_t errors = r->report->error_count;
	conf_read_strings(r, m, out);
	if (r->report->error_count != errors) return;
	for (size_t i = 0; i < out->count; i++) {
		struct slice text = slice_of_str(out->at[i]);
		if (is_subject(text) || (with_queues && is_subject_and_queue(text))) continue;
		struct conf_place at = m->value->kind == CONF_KIND_ARRAY ? m->value->items[i]->place : m->place;
		conf_error(r->report, at, "%s: expected a valid subject%s, found \"%.80s\"", m->name,
			with_queues ? " or \"subject queue\"" : "", out->at[i]);
	}
}

static void read_allowed(struct conf_read *r, const struct conf_member *m, bool with_queues, struct conf_subjects *out)
{
	size_t errors = r->report->error_count;
	read_subjects(r, m, with_queues, &out->allow);
	out->allow_is_set = true;
	if (out->allow.count == 0 && r->report->error_count == errors)
		conf_error(r->report, m->place,
			"%s: the list is empty, which nats-server takes for everything; expected allow: \">\" or deny: "
			"\">\"",
			m->name);
}

void conf_read_allow(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	read_allowed(r, m, r->with_queues, base);
}

void conf_read_deny(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_subjects *subjects = base;
	(void)row;
	read_subjects(r, m, r->with_queues, &subjects->deny);
}

static void read_direction(struct conf_read *r, const struct conf_row *row, const struct conf_member *m,
	bool with_queues, struct conf_subjects *out)
{
	r->with_queues = with_queues;
	if (m->value->kind == CONF_KIND_MAP)
		conf_read_map(r, row->block, m->value, out);
	else
		read_allowed(r, m, with_queues, out);
}

void conf_read_publish(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	read_direction(r, row, m, false, &((struct conf_permissions *)base)->publish);
}

void conf_read_subscribe(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	read_direction(r, row, m, true, &((struct conf_permissions *)base)->subscribe);
}

void conf_read_responses_expires(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_permissions *p = base;
	int64_t ns;
	(void)row;
	if (conf_read_duration(r, m, false, &ns) && ns != 0) p->responses_expires_ns = ns;
}

void conf_read_responses(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_permissions *p = base;
	if (m->value->kind == CONF_KIND_BOOL) {
		p->allow_responses = m->value->boolean;
	} else if (m->value->kind == CONF_KIND_MAP) {
		p->allow_responses = true;
		conf_read_map(r, row->block, m->value, p);
		if (p->responses_max == 0) p->responses_max = 1;
	} else {
		conf_expected(r, m, "true, false or a map { … }");
	}
}

static void permissions_check_viewer(struct conf_read *r, const struct conf_member *m, const struct conf_permissions *p)
{
	bool allows_more = p->read_stations.at || p->write_stations.at || p->manage_stations.at ||
			   p->publish.allow.count || p->subscribe.allow.count || p->allow_responses;
	bool names_payloads = false; /* `view_payloads: false` alone must not give a user without restrictions */
	for (const struct conf_member *key = m->value->first; key; key = key->next)
		names_payloads |= slice_eq_nocase(slice_of_str(key->name), SLICE("view_payloads"));
	if (p->view_stations.at && allows_more)
		conf_error(r->report, m->place, "view_stations can only be combined with view_payloads and deny lists");
	if (!p->view_stations.at && names_payloads)
		conf_error(r->report, m->place, "view_payloads needs view_stations");
}

static const struct conf_permissions *read_permissions(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m)
{
	if (!conf_is_map(r, m)) return NULL;
	struct conf_permissions *p = conf_alloc_array(r, 1, sizeof *p);
	conf_read_defaults(r, SECTION_RESPONSES, p);
	p->responses_expires_ns = (int64_t)SECONDS(120);
	conf_read_map(r, row->block, m->value, p);
	permissions_check_viewer(r, m, p);
	/* allow_responses without an allow list allows nothing else. */
	if (p->allow_responses) p->publish.allow_is_set = true;
	return p;
}

void conf_read_default_permissions(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	((struct conf *)base)->default_permissions = read_permissions(r, row, m);
}

void conf_read_user_permissions(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	((struct conf_user *)base)->permissions = read_permissions(r, row, m);
}

void conf_read_account_permissions(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	((struct conf_account *)base)->default_permissions = read_permissions(r, row, m);
}

void conf_read_oidc_permissions(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	((struct conf_oidc_role *)base)->permissions = read_permissions(r, row, m);
}

static bool subjects_have_queue(const struct conf_strings *list)
{
	for (size_t i = 0; i < list->count; i++)
		if (strchr(list->at[i], ' ')) return true;
	return false;
}

void conf_read_cluster_permissions(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	const struct conf_permissions *p = read_permissions(r, row, m);
	if (!p) return;
	if (p->allow_responses || p->read_stations.at || p->write_stations.at || p->manage_stations.at ||
		p->view_stations.at || subjects_have_queue(&p->subscribe.allow) ||
		subjects_have_queue(&p->subscribe.deny))
		conf_error(r->report, m->place, "%s: expected only import and export, with subjects", m->name);
	if (row->section == SECTION_CLUSTER || !c->cluster.permissions) c->cluster.permissions = p;
	if (row->section == SECTION_CLUSTER) return;
	conf_warn(r->report, m->place, "%s: deprecated in cluster.authorization; move it to cluster", m->name);
	r->report->fails_test = true;
}

/* ---- users ---- */

void conf_read_user_name(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_user *u = base;
	(void)row;
	const char *name = conf_read_string(r, m);
	if (name && u->is_nkey)
		conf_error(r->report, m->place, "%s: expected either a key or a name, found both", m->name);
	if (name) u->name = name;
	if (name && *name == '\0') conf_expected(r, m, "a name");
}

void conf_read_connection_types(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	static const char *const names[] = { "STANDARD", "WEBSOCKET", "LEAFNODE", "LEAFNODE_WS", "MQTT", "MQTT_WS",
		"IN_PROCESS" };
	struct conf_user *u = base;
	struct conf_strings types = { 0 };
	(void)row;
	conf_read_strings(r, m, &types);
	for (size_t i = 0; i < types.count; i++) {
		size_t at = 0;
		while (at < COUNT_OF(names) && !slice_eq_nocase(slice_of_str(types.at[i]), slice_of_str(names[at])))
			at++;
		if (at < COUNT_OF(names))
			u->connection_types |= 1U << at;
		else
			conf_error(r->report, m->place,
				"%s: expected STANDARD, WEBSOCKET, LEAFNODE, LEAFNODE_WS, MQTT, MQTT_WS or IN_PROCESS, "
				"found \"%.40s\"",
				m->name, types.at[i]);
	}
}

static void read_user(
	struct conf_read *r, const struct conf_row *row, const struct conf_value *v, struct conf_account *account)
{
	struct conf_user *u = &account->users[account->user_count];
	size_t errors = r->report->error_count;
	*u = (struct conf_user) { .place = v->place };
	conf_read_map(r, row->block, v, u);
	if (u->is_nkey && u->password)
		conf_error(r->report, v->place, "users: expected no password for a user with an nkey");
	if (u->name)
		account->user_count++;
	else if (r->report->error_count == errors)
		conf_error(
			r->report, v->place, "users: expected every user to have a name, found one without \"user\"");
}

static void read_users(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, struct conf_account *account)
{
	const struct conf_value *list = m->value;
	if (list->kind != CONF_KIND_ARRAY) {
		conf_expected(r, m, "an array of users [ {user: …}, … ]");
		return;
	}
	account->users = conf_alloc_array(r, list->count, sizeof *account->users);
	account->user_count = 0;
	for (size_t i = 0; i < list->count; i++) {
		struct conf_member item = { .name = m->name, .value = list->items[i], .place = list->items[i]->place };
		if (conf_is_map(r, &item)) read_user(r, row, list->items[i], account);
	}
}

void conf_read_auth_users(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	read_users(r, row, m, &c->accounts[0]);
}

/* ---- accounts ---- */

void conf_read_account_users(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	read_users(r, row, m, base);
}

void conf_read_account_jetstream(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_account *account = base;
	if (m->value->kind != CONF_KIND_MAP) {
		(void)conf_read_switch(r, m, &account->jetstream.enabled);
		return;
	}
	account->jetstream.enabled = true;
	conf_read_map(r, row->block, m->value, account);
}

void conf_account_init(struct conf_read *r, struct conf_account *account, const char *name, struct conf_place place)
{
	*account = (struct conf_account) { .name = name, .place = place };
	conf_read_defaults(r, SECTION_ACCOUNT_LIMITS, account);
	conf_read_defaults(r, SECTION_ACCOUNT_JETSTREAM, account);
}

static bool account_name_is_valid(struct conf_read *r, const struct conf_member *m)
{
	if (strcmp(m->name, CONF_ACCOUNT_GLOBAL) == 0) {
		conf_error(r->report, m->place, "accounts: \"%s\" is reserved, its users stand in authorization.users",
			CONF_ACCOUNT_GLOBAL);
		return false;
	}
	if (*m->name && !strpbrk(m->name, " \t\r\n")) return true;
	conf_error(r->report, m->place, "accounts: expected a name without spaces, found \"%.40s\"", m->name);
	return false;
}

/* Returns whether a value used by variables is an account as well: only a map whose keys are all valid in an
 * account. */
static bool is_account(const struct conf_row *row, const struct conf_member *m)
{
	if (m->value->kind != CONF_KIND_MAP) return false;
	for (const struct conf_member *key = m->value->first; key; key = key->next)
		if (!key->is_source && !conf_row_find(row->block, key->name)) return false;
	return true;
}

/* Keeps accounts[0] and leaves one place for $SYS. */
static void read_account_map(
	struct conf_read *r, const struct conf_row *row, const struct conf_value *map, struct conf *c)
{
	struct conf_account *accounts = conf_alloc_array(r, map->count + 2, sizeof *accounts);
	accounts[0] = c->accounts[0];
	c->accounts = accounts;
	c->account_count = 1;
	c->accounts_are_set = true;
	for (const struct conf_member *m = map->first; m; m = m->next) {
		bool is_only_source = m->is_source && !is_account(row, m);
		if (is_only_source || !account_name_is_valid(r, m) || !conf_is_map(r, m)) continue;
		struct conf_account *account = &accounts[c->account_count++];
		conf_account_init(r, account, arena_strndup(r->arena, m->name, strlen(m->name)), m->place);
		conf_read_map(r, row->block, m->value, account);
	}
}

/* Reads a list of names, `accounts: [A, B]`: accounts without users. */
static void read_account_list(struct conf_read *r, const struct conf_member *m, struct conf *c)
{
	struct conf_strings names = { 0 };
	conf_read_strings(r, m, &names);
	struct conf_account *accounts = conf_alloc_array(r, names.count + 2, sizeof *accounts);
	accounts[0] = c->accounts[0];
	c->accounts = accounts;
	c->account_count = 1;
	c->accounts_are_set = true;
	for (size_t i = 0; i < names.count; i++) {
		struct conf_member item = { .name = names.at[i], .place = m->place };
		if (!account_name_is_valid(r, &item)) continue;
		conf_account_init(r, &accounts[c->account_count++], names.at[i], m->place);
	}
}

void conf_read_accounts(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	if (m->value->kind == CONF_KIND_MAP)
		read_account_map(r, row, m->value, base);
	else if (m->value->kind == CONF_KIND_ARRAY)
		read_account_list(r, m, base);
	else
		conf_expected(r, m, "a map of accounts { NAME { … } }");
}
