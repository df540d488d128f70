/* SPDX-License-Identifier: Apache-2.0 */
/* Stored users. A restricted one always has `read` or `write`, so that no list of the file can be mistaken for none. */
#include "apply_internal.h"

#include "thebes/stored_user.h"

static const struct apply_field user_fields[] = {
	{ .key = "read", .type = APPLY_TEXTS, .keeps_empty = true },
	{ .key = "write", .type = APPLY_TEXTS, .keeps_empty = true },
	{ .key = "deny_read", .type = APPLY_TEXTS, .keeps_empty = true },
	{ .key = "deny_write", .type = APPLY_TEXTS, .keeps_empty = true },
	{ .key = "manage", .type = APPLY_TEXTS, .keeps_empty = true },
	{ .key = "subscribe", .type = APPLY_TEXTS, .keeps_empty = true },
	{ .key = "view", .type = APPLY_TEXTS, .keeps_empty = true },
	{ .key = "view_payloads", .type = APPLY_FLAG, .fallback = "false" },
	{ .key = "management", .type = APPLY_FLAG, .fallback = "false" },
	{ .key = "password", .type = APPLY_SECRET },
	{ 0 },
};
enum { USER_LISTS = STATION_LISTS + 1 }; /* with the subjects */
/* In the requests; in the order of the first fields. */
static const char *const list_keys[USER_LISTS] = { "read_stations", "write_stations", "deny_read_stations",
	"deny_write_stations", "manage_stations", "subscribe" };

static const char *user_name_problem(const char *name)
{
	struct slice text = slice_of_str(name);
	if (!stored_user_name_is_valid(text)) return "use 1 to 60 lower-case letters, digits, '_', '-' and '.'";
	return stored_user_name(text).n < text.n ? "write it without $1" : NULL;
}

static bool fields_are_restricted(json_t *fields)
{
	bool has_list = false;
	for (size_t i = 0; i < USER_LISTS; i++) has_list |= json_object_get(fields, user_fields[i].key) != NULL;
	return has_list;
}

static void fields_settle_lists(json_t *fields)
{
	if (!fields_are_restricted(fields)) return;
	const bool has_denials = json_get_field(fields, "deny_read") || json_get_field(fields, "deny_write");
	if (has_denials && !json_array_size(json_get_field(fields, "manage")) && !json_get_field(fields, "read") &&
		!json_get_field(fields, "write"))
		(void)json_object_update_new(fields, json_pack("{s:[s],s:[s]}", "read", "*", "write", "*"));
	for (size_t i = 0; i < USER_LISTS; i++)
		if (json_array_size(json_object_get(fields, user_fields[i].key)) == 0)
			(void)json_object_del(fields, user_fields[i].key);
	if (!json_get_field(fields, "read") && !json_get_field(fields, "write"))
		json_field_set(fields, "read", json_array());
}

static void user_take(struct apply_operation *op, json_t *item)
{
	if (op->is_export && json_get_flag(item, "is_overridden")) return;
	json_t *fields = json_pack("{s:b,s:O*,s:b}", "management", json_field_is(item, "user_type", "management"),
		"view", json_object_get(item, "view_stations"), "view_payloads", json_get_flag(item, "view_payloads"));
	json_t *server =
		json_pack("{s:[s],s:b}", "secrets", "password", "is_overridden", json_get_flag(item, "is_overridden"));
	for (size_t i = 0; i < USER_LISTS && !json_get_field(fields, "view"); i++)
		(void)json_object_set(fields, user_fields[i].key, json_object_get(item, list_keys[i]));
	fields_settle_lists(fields);
	apply_entry_found(apply_entry_of(op, APPLY_USER, NULL, json_get_text(item, "name")), fields, server);
	json_decref(server);
}

static bool list_entry_is_valid(size_t field, struct slice entry)
{
	return field < STATION_LISTS ? station_entry_is_valid((enum station_list)field, entry)
				     : station_glob_is_valid(entry);
}

static void user_check_lists(struct apply_operation *op, struct apply_entry *e)
{
	size_t count = 0;
	for (size_t i = 0; user_fields[i].type == APPLY_TEXTS; i++) {
		const char *key = user_fields[i].key;
		json_t *list = json_object_get(e->wanted, key);
		if (i == STATION_LISTS) continue;
		count += json_array_size(list);
		for (size_t k = 0; k < json_array_size(list) && !e->has_problems; k++)
			if (!list_entry_is_valid(i, json_slice(json_array_get(list, k))))
				(void)apply_refuse(op, e, key,
					"%s is a list such as [orders, 'pay*'], and a name has letters, digits, '_', "
					"'-', '.' and '*'",
					key);
	}
	if (count > STORED_USER_GLOBS_MAX)
		(void)apply_refuse(op, e, NULL, "a user has at most %d names of stations", STORED_USER_GLOBS_MAX);
}

static void user_check_subjects(struct apply_operation *op, struct apply_entry *e)
{
	json_t *list = json_object_get(e->wanted, "subscribe");
	struct buf all = { 0 };
	bool are_valid = true;
	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct slice subject = json_slice(json_array_get(list, i));
		are_valid &= stored_user_subject_is_valid(subject);
		buf_printf(&all, "%.*s,", SLICE_FMT(subject));
	}
	if (!are_valid || !stored_user_subjects_are_valid(buf_slice(&all)))
		(void)apply_refuse(op, e, "subscribe",
			"subscribe is a list of at most %d subjects such as [jobs, 'events.>'], with %d bytes in all",
			STORED_USER_SUBJECTS_MAX, STORED_USER_SUBJECTS_BYTES_MAX);
	buf_deinit(&all);
}

static void user_settle(struct apply_operation *op, struct apply_entry *e)
{
	json_t *password = json_object_get(e->references, "password");
	if (json_get_flag(e->server, "is_overridden") || (!e->current && slice_eq_str(op->options.caller, e->name)))
		(void)apply_refuse(op, e, NULL, "the configuration file of the server has this user");
	else if (json_is_null(password) || (!password && !e->current))
		(void)apply_refuse(op, e, "password", "it needs a password: {file: PATH} or {env: NAME}");
	if (json_get_flag(e->wanted, "management") && fields_are_restricted(e->wanted))
		(void)apply_refuse(op, e, "management", "a management user cannot be restricted to stations");
	if (json_get_field(e->wanted, "view") &&
		(json_get_flag(e->wanted, "management") || fields_are_restricted(e->wanted)))
		(void)apply_refuse(op, e, "view", "a viewer has no permissions other than view and view_payloads");
	if (json_get_flag(e->wanted, "view_payloads") && !json_get_field(e->wanted, "view"))
		(void)apply_refuse(op, e, "view_payloads", "view_payloads needs view, such as ['*']");
	if (slice_eq_str(op->options.caller, e->name) && json_object_del(e->references, "password") == 0 &&
		op->options.updates_secrets)
		apply_warn(op, e, "its password is kept, because it applies the file: use `thebes user passwd`");
	user_check_lists(op, e);
	user_check_subjects(op, e);
	fields_settle_lists(e->wanted);
}

static bool user_has_station_list(json_t *fields)
{
	return json_object_get(fields, "read") || json_object_get(fields, "write") || json_object_get(fields, "view");
}

static void user_verify(struct apply_operation *op, struct apply_entry *e)
{
	const char *password = json_string_value(json_object_get(e->secrets, "password"));
	if (e->action == APPLY_REMOVE) apply_user_warn_of_work(op, e);
	if (slice_eq_str(op->options.caller, e->name))
		(void)apply_refuse(op, e, NULL, "it applies the file, so it must stay a management user");
	else if (password && !stored_user_password_is_valid(slice_of_str(password)))
		(void)apply_refuse(op, e, "password", "a password has %d to %d bytes", STORED_USER_PASSWORD_BYTES_MIN,
			STORED_USER_PASSWORD_BYTES_MAX);
	else if (e->current && e->action == APPLY_UPDATE && user_has_station_list(e->current) &&
		 !user_has_station_list(e->wanted))
		apply_note(e, "without read and write it gets ALL stations; write `read: []` for none");
	else if (password && e->current)
		apply_note(e, "the password closes its connections");
	if (e->action == APPLY_UPDATE && json_get_field(e->current, "view") && !json_get_field(e->wanted, "view"))
		apply_note(e, "without view it is no longer a viewer");
}

static void user_write(struct apply_operation *op, struct apply_entry *e)
{
	json_t *password = json_object_get(e->secrets, "password");
	bool is_new = e->action == APPLY_CREATE;
	if (is_new || json_object_size(e->changed) > (password != NULL)) {
		json_t *body = json_pack("{s:s,s:s}", "name", e->name, "user_type",
			json_get_flag(e->wanted, "management") ? "management" : "application");
		for (size_t i = 0; i < USER_LISTS; i++)
			(void)json_object_set(body, list_keys[i], json_object_get(e->wanted, user_fields[i].key));
		if (json_get_field(e->wanted, "view"))
			(void)json_object_update_new(
				body, json_pack("{s:s,s:O,s:b}", "user_type", "viewer", "view_stations",
					      json_get_field(e->wanted, "view"), "view_payloads",
					      json_get_flag(e->wanted, "view_payloads")));
		json_field_set(
			body, is_new ? "password" : "all_stations", is_new ? json_incref(password) : json_true());
		apply_send(op, e, body, NULL, is_new ? "USER.ADD" : "USER.UPDATE");
	}
	if (!is_new && password)
		apply_send(op, e, json_pack("{s:s,s:O}", "name", e->name, "password", password), NULL, "USER.PASSWORD");
}

static void user_remove(struct apply_operation *op, struct apply_entry *e)
{
	apply_send(op, e, json_pack("{s:s}", "name", e->name), NULL, "USER.DELETE");
}

void apply_owner_need(struct apply_operation *op, struct apply_entry *e)
{
	if (!op->sections[APPLY_USER].is_given) return; /* they were not listed; the server checks the name */
	struct apply_entry *user =
		apply_need(op, e, "run_as", APPLY_USER, json_get_slice(apply_entry_outcome(e), "run_as"));
	if (user) user->is_owner = true;
}

void apply_owner_warn(struct apply_operation *op, const struct apply_entry *e, json_t *answer)
{
	if (json_get_field(answer, "owner_expires"))
		apply_warn(op, e,
			"it stops at %.19sZ, when the login of its user expires: name a stored user in run_as",
			json_get_text(answer, "owner_expires"));
}

const struct apply_kind apply_users = { .word = "user",
	.section = "users",
	.fields = user_fields,
	.name_problem = user_name_problem,
	.list_subject = "USER.LIST",
	.list_key = "users",
	.take = user_take,
	.settle = user_settle,
	.verify = user_verify,
	.write = user_write,
	.remove = user_remove };
