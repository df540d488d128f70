/* SPDX-License-Identifier: Apache-2.0 */
/* The password is in the file admin-password beside the store, so it lasts as long as the data. Each start derives
 * admin.conf and saved connections for the command line from it. Only the path is ever printed. */
#include "main_login.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "thebes/cli.h"
#include "thebes/node.h"

#define ADMIN_USER "admin"
#define SYSTEM_USER "system" /* only the system account may finish an upgrade, or see the findings about nodes */
#define PASSWORD_FILE "admin-password"
#define CONF_FILE "admin.conf"
enum { PASSWORD_RANDOM_BYTES = 16, PASSWORD_BYTES_MAX = 256 };

struct login {
	struct io *io;           /* borrowed */
	const struct conf *conf; /* borrowed */
	const char *dir;         /* borrowed */
	int dir_fd;
	bool is_chosen; /* the operator asked for the administrator */
	struct buf password;
	struct buf *notice; /* borrowed */
};

/* ---- files ---- */

static bool login_fail(struct login *l, const char *verb, const char *name, const char *reason)
{
	buf_printf(l->notice, "cannot %s %s/%s: %s\n", verb, l->dir, name, reason);
	return false;
}

/* Creates the directory and its parents, as the store does. */
static bool login_open_dir(struct login *l)
{
	char *path = mem_strdup(l->dir);
	for (char *slash = path; *slash && (slash = strchr(slash + 1, '/')) != NULL;) {
		*slash = '\0';
		(void)mkdir(path, 0700);
		*slash = '/';
	}
	mem_free(path);

	if (mkdir(l->dir, 0700) == 0 || errno == EEXIST) l->dir_fd = open(l->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return l->dir_fd >= 0 || login_fail(l, "create", "", strerror(errno));
}

/* Replaces the file atomically and durably: a store that outlives its password looks like one that never had any. */
static bool login_write(struct login *l, const char *name, const char *line)
{
	static const char temporary[] = ".admin.new";
	const int fd = openat(l->dir_fd, temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	const bool is_written = fd >= 0 && dprintf(fd, "%s\n", line) > 0 && fsync(fd) == 0 &&
				renameat(l->dir_fd, temporary, l->dir_fd, name) == 0 && fsync(l->dir_fd) == 0;
	if (!is_written) (void)login_fail(l, "write", name, strerror(errno));
	if (fd >= 0) (void)close(fd);
	return is_written;
}

/* Appends the file without the line ends at its end. */
static enum err login_read(const struct login *l, const char *name, struct buf *text)
{
	struct buf path = { 0 };
	buf_printf(&path, "%s/%s", l->dir, name);
	const enum err e = node_read_file(l->io, buf_str(&path), text);
	buf_deinit(&path);
	while (text->n && (text->p[text->n - 1] == '\n' || text->p[text->n - 1] == '\r')) text->n--;
	return e;
}

/* Writes only a change, so that a server whose disk is full still starts. */
static bool login_store(struct login *l, const char *name, struct buf *text)
{
	struct buf stored = { 0 };
	const bool is_same = login_read(l, name, &stored) == OK && slice_eq(buf_slice(&stored), buf_slice(text));
	buf_deinit(&stored);
	return is_same || login_write(l, name, buf_str(text));
}

/* ---- the password ---- */

static bool login_check_password(struct login *l, const char *source)
{
	bool is_valid = l->password.n > 0 && l->password.n <= PASSWORD_BYTES_MAX;
	for (size_t i = 0; i < l->password.n; i++) is_valid &= l->password.p[i] >= ' ' && l->password.p[i] <= '~';
	if (!is_valid)
		buf_printf(l->notice, "%s: expected a password of 1 to %d printable ASCII characters\n", source,
			PASSWORD_BYTES_MAX);
	return is_valid;
}

static bool login_generate_password(struct login *l)
{
	if (l->conf->cluster.listen.is_on) {
		buf_append_str(l->notice,
			"the nodes of a cluster need the same login: set THEBES_ADMIN_PASSWORD on all of them, or "
			"THEBES_LOGIN=anonymous to let every client do everything\n");
		return false;
	}
	if (!l->is_chosen && l->conf->jetstream.enabled && faccessat(l->dir_fd, "jetstream", F_OK, 0) == 0) {
		buf_printf(l->notice,
			"the store in %s has no administrator, and a login would lock out clients without a password. "
			"Choose with an environment variable:\n"
			"  THEBES_LOGIN=admin      generates a password for the user " ADMIN_USER "\n"
			"  THEBES_LOGIN=anonymous  lets every client do everything\n",
			l->dir);
		return false;
	}

	uint8_t bytes[PASSWORD_RANDOM_BYTES];
	io_random(l->io, bytes, sizeof bytes);
	for (size_t i = 0; i < sizeof bytes; i++) buf_printf(&l->password, "%02x", bytes[i]);
	return true;
}

static bool login_find_password(struct login *l)
{
	const char *given = getenv("THEBES_ADMIN_PASSWORD");
	if (given && *given) {
		buf_append_str(&l->password, given);
		return login_check_password(l, "THEBES_ADMIN_PASSWORD");
	}

	const enum err e = login_read(l, PASSWORD_FILE, &l->password);
	if (e == ERR_NOT_FOUND) return login_generate_password(l);
	return e == OK ? login_check_password(l, PASSWORD_FILE) : login_fail(l, "read", PASSWORD_FILE, err_text(e));
}

/* ---- what is derived from it ---- */

static void login_print_user(const struct login *l, const char *user, struct buf *text)
{
	buf_printf(text, "{ users: [ { user: %s, password: \"", user);
	for (size_t i = 0; i < l->password.n; i++) {
		if (l->password.p[i] == '"' || l->password.p[i] == '\\') buf_append_byte(text, '\\');
		buf_append_byte(text, l->password.p[i]);
	}
	buf_append_str(text, "\" } ] }");
}

static bool login_store_conf(struct login *l)
{
	struct buf text = { 0 };
	buf_append_str(&text, "# Generated from " PASSWORD_FILE " at each start.\nauthorization ");
	login_print_user(l, ADMIN_USER, &text);
	buf_append_str(&text, "\naccounts { \"$SYS\": ");
	login_print_user(l, SYSTEM_USER, &text);
	buf_append_str(&text, " }");

	const bool is_stored = login_store(l, CONF_FILE, &text);
	buf_deinit(&text);
	return is_stored;
}

static void login_save_connections(struct login *l)
{
	if (l->conf->client.port <= 0) return; /* any free port */

	struct buf url = { 0 };
	buf_printf(&url, "nats://127.0.0.1:%lld", (long long)l->conf->client.port);
	cli_save_connection(buf_str(&url), ADMIN_USER, buf_str(&l->password));
	cli_save_connection(buf_str(&url), SYSTEM_USER, buf_str(&l->password));
	buf_deinit(&url);
}

static bool flags_require_login(const struct conf *c) { return c->auth_user || c->auth_token || c->tls.verify; }

bool main_login_prepare(struct io *io, const struct conf *conf, struct buf *file, struct buf *notice)
{
	const char *mode = getenv("THEBES_LOGIN");
	if (!mode || strcmp(mode, "anonymous") == 0 || flags_require_login(conf)) return true;
	if (strcmp(mode, "auto") != 0 && strcmp(mode, "admin") != 0) {
		buf_append_str(notice, "THEBES_LOGIN: expected auto, admin or anonymous\n");
		return false;
	}

	struct login l = { .io = io,
		.conf = conf,
		.dir = conf->jetstream.enabled ? conf->jetstream.store_dir : ".",
		.dir_fd = -1,
		.is_chosen = strcmp(mode, "admin") == 0,
		.notice = notice };
	const bool is_ready = login_open_dir(&l) && login_find_password(&l) &&
			      login_store(&l, PASSWORD_FILE, &l.password) && login_store_conf(&l);
	if (is_ready) {
		login_save_connections(&l);
		buf_printf(file, "%s/" CONF_FILE, l.dir);
		buf_printf(notice, "log in as " ADMIN_USER ", with the password in %s/" PASSWORD_FILE "\n", l.dir);
	}

	if (l.dir_fd >= 0) (void)close(l.dir_fd);
	buf_deinit(&l.password);
	return is_ready;
}
