/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes user add`, `ls`, `set`, `passwd` and `rm`. A new password is never an argument, which other users could see. */
#include "forward.h"
#include "stations/stations.h"

#include <errno.h>
#include <fcntl.h>
#include <termios.h>
#include <unistd.h>

#include "thebes/base/byte_order_mark.h"

enum { PASSWORD_READ_BYTES_MAX = 1024, CTRL_C = 3 };

/* ---- the new password ---- */

/* Reads the first line, without its end. Returns false with errno set. */
static bool password_read_line(int fd, struct buf *to)
{
	for (uint8_t c; to->n < PASSWORD_READ_BYTES_MAX;) {
		ssize_t n = read(fd, &c, 1);
		if (n < 0 && errno == EINTR) continue;
		if (n < 0) return false;
		if (n == 0 || c == '\n') break;
		if (c == CTRL_C) {
			errno = ECANCELED;
			return false;
		}
		buf_append_byte(to, c);
	}
	buf_drop_mark(to);
	if (to->n && to->p[to->n - 1] == '\r') to->n--;
	return true;
}

/* Ctrl-C ends the line instead of the process, so that the terminal gets its echo back. */
static bool password_ask(const char *prompt, struct buf *to)
{
	struct termios before, hidden;
	if (tcgetattr(STDIN_FILENO, &before) != 0) return false;
	hidden = before;
	hidden.c_lflag &= ~(tcflag_t)(ECHO | ISIG);
	hidden.c_cc[VEOL] = CTRL_C;
	if (tcsetattr(STDIN_FILENO, TCSANOW, &hidden) != 0) return false;
	(void)fputs(prompt, stderr);
	bool is_read = password_read_line(STDIN_FILENO, to);
	int error = errno;
	(void)tcsetattr(STDIN_FILENO, TCSANOW, &before);
	(void)fputc('\n', stderr);
	errno = error;
	return is_read;
}

/* Returns EXIT_DONE, or the exit code after an error message. */
static int password_get(const struct options *o, struct buf *to)
{
	const char *file = option_text(o, "new-password-file");
	if (*file && strcmp(file, "-") != 0) {
		int fd = open(file, O_RDONLY | O_CLOEXEC);
		bool is_read = fd >= 0 && password_read_line(fd, to);
		int code = is_read ? EXIT_DONE : cli_fail(o, "%s cannot be read: %s", file, strerror(errno));
		if (fd >= 0) (void)close(fd);
		return code;
	}
	struct buf again = { 0 };
	bool asks = isatty(STDIN_FILENO);
	bool is_read = asks ? password_ask("New password: ", to) && password_ask("Repeat it: ", &again)
			    : password_read_line(STDIN_FILENO, to);
	int code = is_read ? EXIT_DONE : cli_fail(o, "the password cannot be read: %s", strerror(errno));
	if (is_read && asks && !slice_eq(buf_slice(to), buf_slice(&again)))
		code = cli_fail(o, "the passwords differ: nothing was changed");
	buf_deinit(&again);
	return code;
}

/* Adds --account to the body, and returns it. */
static json_t *user_body(const struct options *o, json_t *body)
{
	const char *account = option_text(o, "account");
	if (body && *account) json_field_set(body, "account", json_string(name_is_token(account) ? account : ""));
	return body;
}

/* A server without this API would pass a request with a password to its subscribers and streams. Returns false after an
 * error message. */
static bool server_manages_users(struct nats_conn *conn, const struct options *o)
{
	enum { USER_ERROR_FIRST = 15300, USER_ERROR_LAST = 15399 };
	struct api_failure f;
	json_t *reply = api_try(conn, o, user_body(o, json_object()), &f, "USER.LIST");
	bool does = json_field_is(reply, "type", "io.nats.jetstream.api.v1.user_list_response");
	json_decref(reply);
	if (does) return true;
	if (f.code == API_DENIED || (f.code >= USER_ERROR_FIRST && f.code <= USER_ERROR_LAST))
		(void)cli_fail(o, "%s", f.text);
	else
		(void)cli_fail(o, "the password was not sent, because the server does not list stored users: %s",
			f.code ? f.text : "invalid reply");
	return false;
}

/* Adds the new password to the body. Returns false after an error message. */
static bool user_add_password(struct nats_conn *conn, const struct options *o, json_t *body)
{
	struct buf password = { 0 };
	bool is_added = server_manages_users(conn, o) && password_get(o, &password) == EXIT_DONE;
	if (is_added && (slice_find(buf_slice(&password), 0) >= 0 ||
				json_object_set_new(body, "password", json_string(buf_str(&password))) != 0))
		is_added = cli_fail(o, "the password must be UTF-8 text") == EXIT_DONE;
	buf_deinit(&password);
	return is_added;
}

/* ---- changes ---- */

static const struct noun user_noun = { .words = "a user", .hides_success = true };

static int user_prepare_viewer(const struct options *o, json_t *body)
{
	if (!option_is_given(o, "view")) return EXIT_DONE;
	if (option_flag(o, "management") || option_is_given(o, "application") || option_is_given(o, "all-stations"))
		return cli_usage_error(o, "--view makes a viewer, who has no other permissions");
	json_field_set(body, "user_type", json_string("viewer"));
	return EXIT_DONE;
}

int user_prepare_add(const struct options *o, json_t *body)
{
	if (option_flag(o, "payloads") && !option_is_given(o, "view"))
		return cli_usage_error(o, "--payloads needs --view");
	return user_prepare_viewer(o, body);
}

static bool login_was_ended(const struct nats_conn *conn)
{
	return strstr(conn->why, "Authorization Violation") != NULL;
}

/* Changing one's own password ends the connection, in a cluster before the reply. A login shows that it is changed. */
static bool password_logs_in(const struct options *o, const char *password)
{
	struct options with_new = *o;
	struct nats_conn second = { 0 };
	with_new.password = password;
	with_new.given[OPTION_password] = true;
	bool is_open = nats_conn_open(&second, &with_new);
	nats_conn_close(&second);
	return is_open;
}

json_t *user_request_with_password(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	struct api_failure failure;
	json_auto_t *request = body;
	if (!user_add_password(conn, o, request)) return NULL;

	json_t *reply = api_try(conn, o, json_incref(request), &failure, "%s", subject);
	const bool may_be_changed = !reply && strcmp(subject, "USER.PASSWORD") == 0 && login_was_ended(conn);
	if (may_be_changed && password_logs_in(o, json_get_text(request, "password")))
		reply = json_pack("{s:s}", "name", o->args[0]);
	if (!reply) (void)cli_fail(o, "%s", failure.text);
	(void)json_object_del(reply, "success");
	return reply;
}

/* Warns of the stored work that runs as the user, and returns it. NULL: the request has failed. */
static json_t *user_warn_of_work(struct nats_conn *conn, const struct options *o, bool is_removal)
{
	struct api_failure failure;
	json_t *reply = api_try(conn, o, user_body(o, json_pack("{s:s}", "name", o->args[0])), &failure, "USER.WORK");
	json_t *work = json_incref(json_get_field(reply, "work"));
	bool has_warned = false;
	for (size_t i = 0; i < json_array_size(work); i++) {
		json_t *row = json_array_get(work, i);
		if (!is_removal && !json_get_flag(row, "lacks_rights")) continue;
		cli_warn(o, "the %s runs as %s, and %s", json_get_text(row, "text"), o->args[0],
			is_removal ? "will stop" : "stops for lack of a permission");
		has_warned = true;
	}
	if (json_get_flag(reply, "partial") && is_removal)
		cli_warn(o, "more work may run as %s: a node or a leader is missing, or the list is too long",
			o->args[0]);
	if (has_warned) cli_warn(o, "`thebes doctor` shows how another user takes stopped work over");
	json_decref(reply);
	return work;
}

static void user_show_removed(const struct options *o, json_t *reply)
{
	(void)o;
	output_line("removed user %s", json_get_text(reply, "name"));
}

static int user_remove(struct nats_conn *conn, const struct options *o, json_t *work)
{
	struct api_failure failure;
	json_t *reply = api_try(conn, o, user_body(o, json_pack("{s:s}", "name", o->args[0])), &failure, "USER.DELETE");
	if (!reply && login_was_ended(conn))
		return cli_fail(o, "your login has ended, as when you remove your own user: check `thebes user ls` as "
				   "another user");
	if (!reply) (void)cli_fail(o, "%s", failure.text);
	if (reply && json_array_size(work)) (void)json_object_set(reply, "work", work);
	(void)json_object_del(reply, "success");
	return answer_print(o, reply, user_show_removed);
}

int cli_user_rm(struct nats_conn *conn, const struct options *o)
{
	if (!cli_can_confirm(o))
		return cli_usage_error(o, "to remove user %s, give -y: standard input is not a terminal", o->args[0]);
	json_t *work = user_warn_of_work(conn, o, true);
	const bool is_confirmed = cli_confirm(o, "remove user %s%s and close its connections?", o->args[0],
		json_array_size(work) ? ", stop its work," : "");
	const int code = is_confirmed ? user_remove(conn, o, work) : EXIT_FAILED;
	json_decref(work);
	return code;
}

/* ---- ls and set ---- */

static void user_print_rights(struct buf *to, json_t *user)
{
	static const struct {
		const char *key, *word;
	} lists[] = { { "read_stations", "read" }, { "write_stations", "write" }, { "manage_stations", "manage" },
		{ "deny_read_stations", "deny-read" }, { "deny_write_stations", "deny-write" },
		{ "view_stations", "view" }, { "subscribe", "subscribe" } };
	struct buf rights = { 0 };
	for (size_t i = 0; i < COUNT_OF(lists); i++) {
		json_t *globs = json_object_get(user, lists[i].key);
		if (json_array_size(globs)) buf_printf(&rights, "%s%s ", rights.n ? "; " : "", lists[i].word);
		for (size_t k = 0; k < json_array_size(globs); k++)
			buf_printf(&rights, "%s%.*s", k ? "," : "",
				SLICE_FMT(slice_of_str(json_string_value(json_array_get(globs, k)))));
	}
	if (!rights.n) buf_append_str(&rights, json_object_get(user, "read_stations") ? "none" : "all");
	if (json_field_is(user, "user_type", "viewer"))
		buf_append_str(
			&rights, json_get_flag(user, "view_payloads") ? "; with payloads" : "; without payloads");
	if (json_object_get(user, "is_overridden")) buf_append_str(&rights, " (overridden by the configuration file)");
	buf_append_slice(to, buf_slice(&rights));
	buf_deinit(&rights);
}

/* Prints all rights of the changed user, because those that were not given are kept. */
void user_show_changed(const struct options *o, json_t *user)
{
	(void)o;
	struct buf rights = { 0 };
	user_print_rights(&rights, user);
	output_line("changed %s user %s; stations: %s", json_get_text(user, "user_type"), json_get_text(user, "name"),
		buf_str(&rights));
	buf_deinit(&rights);
}

int user_prepare_change(const struct options *o, json_t *body)
{
	if (json_object_size(body) == (json_object_get(body, "account") ? 2U : 1U)) /* they only name the user */
		return cli_usage_error(o, "nothing to change: `thebes help user set` lists the options");
	return user_prepare_viewer(o, body);
}

json_t *user_request_change(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	json_t *user = noun_request(&user_noun, conn, o, subject, NULL, body);
	if (user) json_decref(user_warn_of_work(conn, o, false));
	return user;
}

void user_add_row(struct table *table, const struct options *o, json_t *user)
{
	struct buf rights = { 0 };
	(void)o;
	static const struct column columns[] = { { "USER", -24, 0 }, { "TYPE", -12, 0 }, { "CREATED", -11, 0 },
		{ "STATIONS", 0, COLUMN_PROSE } };
	if (!user) {
		table_add_columns(table, columns, COUNT_OF(columns));
		return;
	}

	user_print_rights(&rights, user);
	table_add_text(table, json_get_text(user, "name"));
	table_add_text(table, json_get_text(user, "user_type"));
	table_add_format(table, "%.10s", json_get_text(user, "created"));
	table_add_buf(table, &rights);
	table_end_row(table, "");
}
