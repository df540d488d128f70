/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes account add`, `ls`, `set` and `rm`. An account is an object of the system account. */
#include "forward.h"
#include "thebes/auth.h"

static const struct {
	const char *key, *title;
	bool is_size;
} account_limits[] = {
	{ "max_connections", "CONNECTIONS", false },
	{ "max_leaf_nodes", "LEAF NODES", false },
	{ "max_subscriptions", "SUBS", false },
	{ "max_payload", "PAYLOAD", true },
	{ "max_store", "STORE", true },
	{ "max_memory", "MEMORY", true },
	{ "max_streams", "STREAMS", false },
	{ "max_consumers", "CONSUMERS", false },
};

const struct noun account_noun = {
	.words = "an account",
	.refusals = { { JS_OBJECT_NOT_FOUND, "there is no stored account {name}: `thebes account ls` lists them" } },
};

/* ---- add and set ---- */

/* Returns the fields that the options give. */
static json_t *account_changes_new(const struct options *o)
{
	json_t *fields = json_object();
	const int code = options_fill_body(o, fields);
	ASSERT(code == EXIT_DONE); /* they are numbers */
	if (option_is_given(o, "jetstream"))
		json_field_set(fields, "jetstream", json_boolean(strcmp(option_text(o, "jetstream"), "on") == 0));
	return fields;
}

/* Returns false after an error message. */
static bool fields_remove_limits(json_t *fields, const struct options *o)
{
	for (struct slice list = slice_of_str(option_text(o, "unlimited")), item; value_next_item(&list, &item);) {
		char name[32];
		(void)snprintf(name, sizeof name, "%.*s", SLICE_FMT(item));
		const struct option_value *limit = option_find(o, name);
		if (!limit || !limit->option->field) {
			(void)cli_usage_error(o, "--unlimited takes names of limits such as max-store, not \"%.*s\"",
				SLICE_FMT(item));
			return false;
		}
		(void)json_object_del(fields, limit->option->field);
	}
	return true;
}

#define CLOSES_GLOBAL                                                                                                  \
	"the first stored account locks clients without credentials out of the account $G, which has connections or "  \
	"streams. To keep it open, set `no_auth_user` in the configuration file first"

/* Returns false after an error message. */
static bool account_confirm_closing(const struct options *o)
{
	if (!cli_can_confirm(o)) return cli_fail(o, "%s. To close it, give -y", CLOSES_GLOBAL) == EXIT_DONE;
	if (!option_is_given(o, "yes")) cli_warn(o, "%s", CLOSES_GLOBAL);
	return cli_confirm(o, "add account %s, and close $G?", o->args[0]);
}

/* `revision` is 0 for a new account. */
static int account_put(struct nats_conn *conn, const struct options *o, json_t *fields, json_int_t revision)
{
	const char *name = o->args[0];
	struct api_failure f;
	json_auto_t *body = json_pack("{s:O,s:I}", "fields", fields, "expected_revision", revision);
	if (option_is_given(o, "revive")) json_field_set(body, "revive", json_true());
	json_t *reply = api_try(conn, o, json_incref(body), &f, "THEBES.OBJECT.PUT.account.%s", name);
	if (!reply && revision == 0 && f.code == js_error_code(JS_STATION_LOSS)) {
		if (!account_confirm_closing(o)) return EXIT_FAILED;
		json_field_set(body, "accept_loss", json_true());
		reply = api_try(conn, o, json_incref(body), &f, "THEBES.OBJECT.PUT.account.%s", name);
	}
	if (!reply && revision == 0 && f.code == js_error_code(JS_OBJECT_REVISION))
		return cli_fail(o, "account %s exists: `thebes account set` changes it", name);
	if (!reply) return noun_fail(&account_noun, o, o->args[0], &f);
	json_t *result = json_pack(
		"{s:s,s:I,s:O}", "name", name, "revision", json_get_number(reply, "revision"), "fields", fields);
	if (o->json)
		(void)output_json(result);
	else if (revision)
		output_line("changed account %s", name);
	else if (option_is_given(o, "revive"))
		output_line("added account %s, with all that a removed account of that name has left", name);
	else
		output_line("added account %s; add its first user with: thebes user add NAME --account %s --management",
			name, name);
	json_decref(result);
	json_decref(reply);
	return EXIT_DONE;
}

int cli_account_add(struct nats_conn *conn, const struct options *o)
{
	if (!noun_check_name(&account_noun, o, o->args[0])) return EXIT_USAGE;
	json_t *fields = account_changes_new(o);
	int code = account_put(conn, o, fields, 0);
	json_decref(fields);
	return code;
}

int cli_account_set(struct nats_conn *conn, const struct options *o)
{
	struct api_failure f;
	json_auto_t *changes = account_changes_new(o);
	if (json_object_size(changes) == 0 && !*option_text(o, "unlimited"))
		return cli_usage_error(o, "nothing to change: `thebes help account set` lists the options");
	if (!noun_check_name(&account_noun, o, o->args[0])) return EXIT_USAGE;
	json_t *old = api_try(conn, o, NULL, &f, "THEBES.OBJECT.GET.account.%s", o->args[0]);
	if (!old) return noun_fail(&account_noun, o, o->args[0], &f);
	json_t *fields = json_object_get(old, "fields");
	int code = EXIT_USAGE;
	if (!json_is_object(fields)) {
		code = cli_fail(o, "the server's answer is invalid");
	} else if (fields_remove_limits(fields, o)) {
		(void)json_object_update(fields, changes);
		code = account_put(conn, o, fields, json_get_number(old, "revision"));
	}
	json_decref(old);
	return code;
}

/* ---- rm ---- */

/* The removal itself reports a failure. */
void account_warn_of_opening(struct nats_conn *conn, const struct options *o)
{
	struct api_failure f;
	json_auto_t *account = api_try(conn, o, NULL, &f, "THEBES.OBJECT.GET.account.%s", o->args[0]);
	if (f.code == API_DENIED) nats_conn_forget_error(conn);
	if (json_get_flag(account, "removal_opens_global"))
		cli_warn(o,
			"%s is the last stored account: without it, clients without credentials can use the account $G "
			"again",
			o->args[0]);
}

/* ---- ls ---- */

void limit_print_size(struct buf *to, uint64_t bytes)
{
	static const char *const units[] = { "", "KiB", "MiB", "GiB", "TiB" };
	size_t unit = 0;
	for (; bytes && bytes % 1024 == 0 && unit + 1 < COUNT_OF(units); unit++) bytes /= 1024;
	buf_printf(to, "%llu%s", (unsigned long long)bytes, units[unit]);
}

void limit_add_cell(struct table *table, const json_t *limit, bool is_size)
{
	const uint64_t value = (uint64_t)json_integer_value(limit);
	struct buf cell = { 0 };
	if (!limit)
		buf_append_byte(&cell, '-');
	else if (!is_size)
		buf_append_u64(&cell, value);
	else if (table->screen_width)
		buf_append_str(&cell, size_exact(value).text);
	else
		limit_print_size(&cell, value);
	table_add_buf(table, &cell);
}

void account_warn_of_removed(const struct options *o, json_t *answer)
{
	const json_t *removed = json_get_field(answer, "removed");
	for (size_t i = 0; i < json_array_size(removed); i++) {
		const char *name = json_string_value(json_array_get(removed, i));
		if (!name) continue;
		if (slice_eq_str(AUTH_ACCOUNT_GLOBAL, name)) {
			cli_warn(o, "the stations from before the first accounts are hidden: see `thebes doctor`");
			continue;
		}
		cli_warn(o,
			"the removed account %s still has streams, users or definitions: `thebes cluster accounts` "
			"shows the space of streams, and `thebes account purge %s` deletes everything",
			name, name);
	}
}

void account_add_row(struct table *table, const struct options *o, json_t *account)
{
	static const struct column columns[] = { { "ACCOUNT", -20, 0 }, { "JETSTREAM", -9, 0 } };
	json_t *fields = json_object_get(account, "fields");
	(void)o;
	if (!account) {
		table_add_columns(table, columns, COUNT_OF(columns));
		for (size_t i = 0; i < COUNT_OF(account_limits); i++)
			table_add_columns(table, &(struct column) { account_limits[i].title, 11, COLUMN_OPTIONAL }, 1);
		return;
	}

	table_add_text(table, json_get_text(account, "name"));
	table_add_text(table, json_is_false(json_object_get(fields, "jetstream")) ? "off" : "on");
	for (size_t i = 0; i < COUNT_OF(account_limits); i++)
		limit_add_cell(table, json_object_get(fields, account_limits[i].key), account_limits[i].is_size);
	table_end_row(table, "");
}
