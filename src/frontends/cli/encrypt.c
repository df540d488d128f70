/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes encrypt DIR NEW-DIR`: copies the store of a stopped server, encrypted. */
#include "key_file.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "thebes/io_uv.h"
#include "thebes/log_encrypt.h"
#include "thebes/log_place.h"

/* A store_dir of the server. */
struct store_place {
	const char *root;
	struct buf store, history, key, path;
	struct buf journal; /* its folder, if that lies apart */
};

static void place_init(struct store_place *p, const char *root)
{
	*p = (struct store_place) { .root = root };
	buf_printf(&p->store, "%s/jetstream", root);
	buf_printf(&p->history, "%s/history", root);
}

static void place_deinit(struct store_place *p)
{
	buf_deinit(&p->store);
	buf_deinit(&p->history);
	buf_deinit(&p->journal);
	buf_deinit(&p->key);
	buf_deinit(&p->path);
}

static const char *place_path(struct store_place *p, const char *name)
{
	buf_clear(&p->path);
	buf_printf(&p->path, "%s/%s", p->root, name);
	return buf_str(&p->path);
}

/* Returns true also if that is not known, so that opening the file reports the cause. */
static bool place_has(struct store_place *p, const char *name)
{
	return access(place_path(p, name), F_OK) == 0 || (errno != ENOENT && errno != ENOTDIR);
}

static bool path_is_within(const char *path, const char *dir)
{
	char *inner = realpath(path, NULL), *outer = realpath(dir, NULL);
	size_t n = outer ? strlen(outer) : 0;
	bool is_within = inner && outer && strncmp(inner, outer, n) == 0 && (inner[n] == '/' || inner[n] == '\0');
	free(inner);
	free(outer);
	return is_within;
}

static void encrypt_on_fatal(void *arg, const char *why) { _exit(cli_fail(*(const struct options **)arg, "%s", why)); }

static int encrypt_copy(
	const struct options *o, struct io *io, struct log *log, struct store_place *from, struct store_place *to)
{
	const struct log_options options = { .dir = buf_str(&to->store),
		.side_dir = place_has(from, "history") ? buf_str(&to->history) : NULL,
		.key = buf_str(&to->key) };
	if (log_journal_is_apart(log)) buf_append_str(&from->journal, log_journal_dir(log));
	enum err e = io_dir_make(io, to->root);
	const bool is_new = e == OK;
	if (!is_new && e != ERR_EXISTS) return cli_fail(o, "%s cannot be made: %s", to->root, err_text(e));
	if (path_is_within(to->root, buf_str(&from->store)) || path_is_within(to->root, buf_str(&from->history)) ||
		path_is_within(to->root, log_journal_dir(log))) {
		if (is_new) (void)io_dir_remove(io, to->root);
		return cli_fail(o, "%s lies within the store", to->root);
	}
	struct buf what = { 0 };
	e = log_encrypt(log, &options, &what);
	if (e == OK) e = io_dir_sync(io, to->root);
	if (e == OK && is_new) e = io_dir_sync(io, place_path(to, ".."));
	int code = e == OK ? EXIT_DONE
			   : cli_fail(o, "%s. %s can be used as before; delete the incomplete copy",
				     what.n ? buf_str(&what) : err_text(e), from->root);
	buf_deinit(&what);
	return code;
}

static int encrypt_run(const struct options *o, struct store_place *from, struct store_place *to)
{
	if (!cli_key_read(o, option_text(o, "key-file"), &to->key) ||
		!cli_key_read(o, option_text(o, "prev-key-file"), &from->key))
		return EXIT_FAILED;
	if (to->key.n == 0) return cli_usage_error(o, "--key-file is needed");
	if (!place_has(from, "jetstream/identity.0") && !place_has(from, "jetstream/identity.1"))
		return cli_fail(
			o, "%s is not the store_dir of a server: it has no store in the folder jetstream", from->root);
	if (access(place_path(to, "jetstream"), F_OK) == 0 || access(place_path(to, "history"), F_OK) == 0)
		return cli_fail(o, "%s exists already", buf_str(&to->path));
	const struct log_options options = { .dir = buf_str(&from->store),
		.side_dir = buf_str(&from->history),
		.key = cli_key_text(&from->key),
		.key_setting = "--prev-key-file",
		.journal_dir = option_text(o, "journal-dir")[0] ? option_text(o, "journal-dir") : NULL,
		.journal_flag = "--journal-dir",
		.state = &state_lmdb,
		.fatal = encrypt_on_fatal,
		.fatal_arg = &o };
	struct io *io;
	struct log *log;
	struct diag diag;
	char why[1024];
	if (io_uv_new(&io) != OK) return cli_fail(o, "no event loop: %s", err_text(ERR_FILES));
	diag_init(&diag, DIAG_FATAL, NULL, NULL);
	int code = log_open(io, &diag, &options, &log, why, sizeof why) == OK ? encrypt_copy(o, io, log, from, to)
									      : cli_fail(o, "%s", why);
	log_free(log);
	diag_deinit(&diag);
	io_uv_free(io);
	return code;
}

int cli_encrypt(struct nats_conn *conn, const struct options *o)
{
	struct store_place from, to;
	(void)conn;
	place_init(&from, o->args[0]);
	place_init(&to, o->args[1]);
	int code = encrypt_run(o, &from, &to);
	if (code == EXIT_DONE && o->json) {
		json_t *result = json_pack("{sb}", "encrypted", true);
		if (from.journal.n)
			(void)json_object_set_new(result, "old_journal", json_string(buf_str(&from.journal)));
		code = output_json(result);
		json_decref(result);
	} else if (code == EXIT_DONE) {
		output_line("%s is the encrypted copy. Start the server on it with the key, then delete %s and %s.",
			to.root, buf_str(&from.store), buf_str(&from.history));
		if (from.journal.n)
			output_line("The copy contains its journal. Before that start, replace %s by %s/journal.",
				buf_str(&from.journal), buf_str(&to.store));
	}
	place_deinit(&from);
	place_deinit(&to);
	return code;
}
