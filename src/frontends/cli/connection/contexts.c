/* SPDX-License-Identifier: Apache-2.0 */
/* Saved connections: JSON files in the format of the contexts of `nats`, whose own files are read too and never changed.
 *
 *   $XDG_CONFIG_HOME/thebes/context/NAME.json, thebes/context.txt (the selected one), nats/context/NAME.json */
#include "sign_in.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "thebes/cli.h"
#include "thebes/json.h"

enum field_kind { FIELD_PLAIN, FIELD_PATH, FIELD_LOGIN, FIELD_LOGIN_PATH };

static const struct context_field {
	const char *key;
	unsigned option;
	size_t offset;
	enum field_kind kind;
} context_fields[] = {
	{ "url", OPTION_server, offsetof(struct options, server), FIELD_PLAIN },
	{ "user", OPTION_user, offsetof(struct options, user), FIELD_LOGIN },
	{ "password", OPTION_password, offsetof(struct options, password), FIELD_LOGIN },
	{ "token", OPTION_token, offsetof(struct options, token), FIELD_LOGIN },
	{ "token_file", OPTION_login_token_file, offsetof(struct options, login_token_file), FIELD_LOGIN_PATH },
	{ "creds", OPTION_creds, offsetof(struct options, creds), FIELD_LOGIN_PATH },
	{ "nkey", OPTION_nkey, offsetof(struct options, nkey), FIELD_LOGIN_PATH },
	{ "user_jwt", OPTION_jwt, offsetof(struct options, jwt), FIELD_LOGIN_PATH },
	{ "ca", OPTION_tls_ca, offsetof(struct options, tls_ca), FIELD_PATH },
	{ "cert", OPTION_tls_cert, offsetof(struct options, tls_cert), FIELD_PATH },
	{ "key", OPTION_tls_key, offsetof(struct options, tls_key), FIELD_PATH },
	{ "inbox_prefix", OPTION_inbox_prefix, offsetof(struct options, inbox_prefix), FIELD_PLAIN },
};
static const char *const context_owners[] = { "thebes", "nats" };

static bool field_is_login(const struct context_field *f) { return f->kind >= FIELD_LOGIN; }
static bool field_is_path(const struct context_field *f)
{
	return f->kind == FIELD_PATH || f->kind == FIELD_LOGIN_PATH;
}

static const char *field_value(const struct options *o, const struct context_field *f)
{
	return *(const char *const *)((const char *)o + f->offset);
}

/* ---- files ---- */

static const char *config_path(struct buf *path, const char *owner, const char *rest, const char *name)
{
	const char *config = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");
	buf_clear(path);
	if (config && *config)
		buf_append_str(path, config);
	else
		buf_printf(path, "%s/.config", home ? home : "");
	buf_printf(path, "/%s/%s", owner, rest);
	if (name) buf_printf(path, "/%s.json", name);
	return buf_str(path);
}

bool context_name_is_valid(const char *name)
{
	return *name && *name != '.' && strlen(name) <= CONTEXT_NAME_BYTES_MAX && !strpbrk(name, "/\\\r\n");
}

json_t *context_load(const char *name, const char **owner)
{
	struct buf path = { 0 };
	json_t *context = NULL;
	for (size_t i = 0; i < COUNT_OF(context_owners) && context_name_is_valid(name); i++) {
		if (access(config_path(&path, context_owners[i], "context", name), F_OK) != 0) continue;
		context = json_load_file(buf_str(&path), 0, NULL);
		*owner = context_owners[i];
		break;
	}
	buf_deinit(&path);
	if (json_is_object(context)) return context;
	json_decref(context);
	return NULL;
}

static int context_fail_unknown(const struct options *o, const char *name)
{
	return cli_fail(o, "there is no readable saved connection \"%s\" (thebes context ls lists them)", name);
}

void context_read_selected(char name[CONTEXT_NAME_BYTES_MAX + 2])
{
	struct buf path = { 0 };
	FILE *f = fopen(config_path(&path, "thebes", "context.txt", NULL), "re");
	if (!f || !fgets(name, CONTEXT_NAME_BYTES_MAX + 2, f)) name[0] = '\0';
	name[strcspn(name, "\r\n")] = '\0';
	if (f) (void)fclose(f);
	buf_deinit(&path);
}

/* Makes the folders too. Only the owner may read the file, because it can have a password. */
static int config_write(const struct options *o, const char *rest, const char *name, const char *text)
{
	struct buf path = { 0 }, temporary = { 0 };
	(void)config_path(&path, "thebes", rest, name);
	for (size_t i = 1; i < path.n; i++) {
		if (path.p[i] != '/') continue;
		path.p[i] = '\0';
		(void)mkdir((const char *)path.p, 0700);
		path.p[i] = '/';
	}
	buf_printf(&temporary, "%s.%ld", buf_str(&path), (long)getpid());
	int fd = open(buf_str(&temporary), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	bool is_written = fd >= 0 && dprintf(fd, "%s\n", text) > 0 && rename(buf_str(&temporary), buf_str(&path)) == 0;
	int code = is_written ? EXIT_DONE : cli_fail(o, "can not write %s (%s)", buf_str(&path), strerror(errno));
	if (fd >= 0) (void)close(fd);
	if (fd >= 0 && !is_written) (void)unlink(buf_str(&temporary));
	buf_deinit(&path);
	buf_deinit(&temporary);
	return code;
}

int context_save(const struct options *o, const char *name, const json_t *context)
{
	char *text = json_dumps(context, JSON_INDENT(2));
	int code = config_write(o, "context", name, text);
	free(text);
	return code;
}

int context_select(const struct options *o, const char *name) { return config_write(o, "context.txt", NULL, name); }

void cli_save_connection(const char *url, const char *user, const char *password)
{
	const struct options o = { 0 };
	char selected[CONTEXT_NAME_BYTES_MAX + 2];
	json_t *context = json_pack("{s:s,s:s,s:s}", "url", url, "user", user, "password", password);
	context_read_selected(selected);
	if (context_save(&o, user, context) == EXIT_DONE && !*selected) (void)context_select(&o, user);
	json_decref(context);
}

/* Locks the folder, because its files are replaced. */
int contexts_lock(void)
{
	struct buf path = { 0 };
	int fd = open(config_path(&path, "thebes", "context", NULL), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd >= 0) (void)flock(fd, LOCK_EX);
	buf_deinit(&path);
	return fd;
}

/* ---- using a saved connection ---- */

/* Ignoring one of these would reach another server, or other streams, than `nats` does. */
static const char *context_unsupported_key(const json_t *context)
{
	static const char *const keys[] = { "nsc", "socks_proxy", "jetstream_domain", "jetstream_api_prefix" };
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		if (*json_get_text(context, keys[i])) return keys[i];
	return NULL;
}

/* A login is taken as a whole, so that a password of the environment does not go to the saved server. */
void context_fill_options(struct options *o)
{
	const char *home = getenv("HOME");
	bool has_login = false;
	for (size_t i = 0; i < COUNT_OF(context_fields); i++)
		has_login |= field_is_login(&context_fields[i]) && o->given[context_fields[i].option] &&
			     context_fields[i].option != OPTION_password;
	if (*json_get_text(o->saved, "user_seed"))
		json_object_set(o->saved, "nkey", json_object_get(o->saved, "user_seed"));
	for (size_t i = 0; i < COUNT_OF(context_fields); i++) {
		const struct context_field *f = &context_fields[i];
		const char *text = json_get_text(o->saved, f->key);
		if (field_is_path(f) && home && strncmp(text, "~/", 2) == 0)
			json_object_set_new(o->saved, f->key, json_sprintf("%s%s", home, text + 1));
		text = json_get_text(o->saved, f->key);
		bool completes_user = f->option == OPTION_password && *json_get_text(o->saved, "user");
		bool is_taken = field_is_login(f) ? !has_login && (*text || !completes_user) : *text != '\0';
		if (is_taken && !o->given[f->option]) *(const char **)((char *)o + f->offset) = text;
	}
	o->tls_first |= json_is_true(json_object_get(o->saved, "tls_first"));
	o->tls |= json_is_true(json_object_get(o->saved, "tls"));
}

bool context_apply(struct options *o)
{
	char selected[CONTEXT_NAME_BYTES_MAX + 2] = "";
	const char *owner, *key;
	if (!*o->context && !o->is_server_named) context_read_selected(selected);
	const char *name = *o->context ? o->context : selected;
	if (!*name) return true;
	o->saved = context_load(name, &owner);
	if (!o->saved) return context_fail_unknown(o, name) == EXIT_DONE;
	if ((key = context_unsupported_key(o->saved)) != NULL)
		return cli_fail(o, "the saved connection \"%s\" sets %s, which thebes does not support", name, key) ==
		       EXIT_DONE;
	json_object_set_new(o->saved, "name", json_string(name));
	context_fill_options(o);
	return true;
}

/* ---- commands ---- */

static int context_report(const struct options *o, const char *name, const char *what)
{
	if (!o->json) {
		output_line("connection %s %s", name, what);
		return EXIT_DONE;
	}
	json_t *result = json_pack("{s:s,s:b}", "context", name, what, 1);
	int code = output_json(result);
	json_decref(result);
	return code;
}

/* The caller frees it; NULL: the value stays. Kubernetes rotates a token by changing links, so those are not resolved. */
static char *field_absolute_path(const struct options *o, const struct context_field *f)
{
	const char *path = field_value(o, f);
	if (f->option != OPTION_login_token_file) return realpath(path, NULL);
	char *folder = *path && *path != '/' ? getcwd(NULL, 0) : NULL, *absolute = NULL;
	if (folder && asprintf(&absolute, "%s/%s", folder, path) < 0) absolute = NULL;
	free(folder);
	return absolute;
}

json_t *context_of_options(const struct options *o)
{
	json_t *context = json_pack("{s:b,s:b}", "tls", o->tls, "tls_first", o->tls_first);
	for (size_t i = 0; i < COUNT_OF(context_fields); i++) {
		const struct context_field *f = &context_fields[i];
		if (!o->given[f->option] && f->option != OPTION_server) continue;
		char *absolute = field_is_path(f) ? field_absolute_path(o, f) : NULL;
		json_object_set_new(context, f->key, json_string(absolute ? absolute : field_value(o, f)));
		free(absolute);
	}
	return context;
}

int cli_context_add(struct nats_conn *conn, const struct options *o)
{
	const char *name = o->args[0];
	(void)conn;
	if (!context_name_is_valid(name))
		return cli_usage_error(
			o, "a name has 1 to %d bytes, no slash, and no dot at its start", CONTEXT_NAME_BYTES_MAX);
	json_t *context = context_of_options(o);
	int code = context_save(o, name, context);
	json_decref(context);
	return code == EXIT_DONE ? context_report(o, name, "saved") : code;
}

int cli_context_use(struct nats_conn *conn, const struct options *o)
{
	const char *name = o->arg_count ? o->args[0] : "", *owner;
	json_t *context = context_load(name, &owner);
	(void)conn;
	if (*name && !context) return context_fail_unknown(o, name);
	json_decref(context);
	int code = context_select(o, name);
	return code == EXIT_DONE ? context_report(o, *name ? name : "(none)", "selected") : code;
}

int cli_context_rm(struct nats_conn *conn, const struct options *o)
{
	char selected[CONTEXT_NAME_BYTES_MAX + 2];
	const char *name = o->args[0];
	struct buf path = { 0 };
	(void)conn;
	bool is_removed = context_name_is_valid(name) && unlink(config_path(&path, "thebes", "context", name)) == 0;
	buf_deinit(&path);
	if (!is_removed)
		return cli_fail(o, "thebes has not saved a connection \"%s\"; it does not remove those of nats", name);
	context_read_selected(selected);
	int code = strcmp(selected, name) == 0 ? config_write(o, "context.txt", NULL, "") : EXIT_DONE;
	return code == EXIT_DONE ? context_report(o, name, "removed") : code;
}

/* Appends the servers without their users and passwords. */
static void urls_print_public(struct buf *to, const char *urls)
{
	struct slice url;
	for (struct slice list = slice_of_str(urls); value_next_item(&list, &url);) {
		const uint8_t *slashes = memmem(url.p, url.n, "://", 3), *at = memrchr(url.p, '@', url.n);
		if (to->n) buf_append_byte(to, ',');
		if (at && slashes && slashes < at) buf_append(to, url.p, (size_t)(slashes + 3 - url.p));
		buf_append_slice(to, at ? slice_from(url, (size_t)(at + 1 - url.p)) : url);
	}
}

static void context_show(
	struct table *table, const struct options *o, const char *name, const char *owner, bool is_selected)
{
	const char *found = "", *login = "none";
	struct buf urls = { 0 };
	json_t *context = context_load(name, &found);
	for (size_t i = 0; i < COUNT_OF(context_fields); i++)
		if (field_is_login(&context_fields[i]) && *json_get_text(context, context_fields[i].key))
			login = context_fields[i].key;
	if (json_get_field(context, "oidc")) login = "oidc";
	urls_print_public(&urls, json_get_text(context, "url"));
	json_t *row = json_pack("{s:s,s:s,s:s,s:s,s:b}", "context", name, "server", buf_str(&urls), "login", login,
		"source", owner, "selected", is_selected);
	bool is_shown = row && context && strcmp(found, owner) == 0; /* ours hides that of nats */
	if (is_shown && o->json) (void)output_json(row);
	if (is_shown && !o->json) {
		table_add_text(table, is_selected ? "*" : "");
		table_add_text(table, name);
		table_add_text(table, owner);
		table_add_text(table, login);
		table_add_buf(table, &urls);
		table_end_row(table, "");
	}
	json_decref(row);
	json_decref(context);
	buf_deinit(&urls);
}

int cli_context_ls(struct nats_conn *conn, const struct options *o)
{
	char selected[CONTEXT_NAME_BYTES_MAX + 2];
	struct buf path = { 0 };
	(void)conn;
	context_read_selected(selected);

	static const struct column columns[] = { { "", -1, 0 }, { "NAME", -20, 0 }, { "SOURCE", -7, 0 },
		{ "LOGIN", -9, 0 }, { "SERVER", 0, 0 } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	table.has_empty_heading = !o->json;
	for (size_t i = 0; i < COUNT_OF(context_owners); i++) {
		struct dirent **files = NULL;
		int count = scandir(config_path(&path, context_owners[i], "context", NULL), &files, NULL, alphasort);
		for (int k = 0; k < count; k++) {
			char *name = files[k]->d_name, *dot = strrchr(name, '.');
			if (dot && strcmp(dot, ".json") == 0) {
				*dot = '\0';
				context_show(&table, o, name, context_owners[i], strcmp(name, selected) == 0);
			}
			free(files[k]);
		}
		free(files);
	}
	table_finish(&table);

	buf_deinit(&path);
	return EXIT_DONE;
}
