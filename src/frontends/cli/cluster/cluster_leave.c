/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes cluster leave DIR`: turns the store of a stopped member into that of a single node. Without --accept-loss it
 * reports which streams the store has. `thebes cluster set-aside DIR` reads a member's store too. */
#include "key_file.h"

#include <stdio.h>
#include <unistd.h>

#include "thebes/io_uv.h"
#include "thebes/log_history.h"
#include "thebes/operator.h"

struct leaving {
	const struct options *o;
	struct io *io;
	int code;
};

static void leaving_on_stream(void *arg, const struct catalogue_stream *row, bool is_kept, uint64_t last_seq)
{
	const struct leaving *l = arg;
	if (l->o->json) {
		json_t *line = json_pack("{s:s%,s:s%,s:b,s:I}", "account", row->account.p, row->account.n, "stream",
			row->name.p, row->name.n, "kept", is_kept, "last_seq", (json_int_t)(is_kept ? last_seq : 0));
		(void)output_json(line);
		json_decref(line);
		return;
	}
	(void)printf("stream %.*s", SLICE_FMT(row->name));
	if (!slice_eq(row->account, AUTH_ACCOUNT_GLOBAL)) (void)printf(" of account %.*s", SLICE_FMT(row->account));
	if (is_kept)
		(void)printf(" is kept up to sequence %llu; later messages are only in the cluster\n",
			(unsigned long long)last_seq);
	else
		(void)printf(" is dropped: this store has no replica of it\n");
}

static void leaving_done(void *arg, const char *why)
{
	struct leaving *l = arg;
	(void)fflush(stdout);
	if (*why)
		l->code = cli_fail(l->o, "%s", why);
	else if (!option_flag(l->o, "accept-loss"))
		l->code = cli_fail(l->o,
			"the store is still a member. To accept this: thebes cluster leave %s --accept-loss",
			l->o->args[0]);
	else if (!l->o->json)
		(void)printf("the store is that of a single node now: start the server without its cluster block\n");
	io_uv_stop(l->io);
}

static void leaving_on_log_line(void *arg, enum diag_level level, const char *line, size_t n)
{
	const struct leaving *l = arg;
	(void)level;
	cli_warn(l->o, "%.*s", (int)n, line);
}

/* Accepts the configured directory and the store in it. Returns false if neither is a store: the log would create one. */
static bool store_find(struct buf *dir, const char *named)
{
	static const char *const places[] = { "/jetstream", "" };
	struct buf path = { 0 };
	for (size_t i = 0; i < 2 * COUNT_OF(places) && !dir->n; i++) {
		buf_clear(&path);
		buf_printf(&path, "%s%s/identity.%zu", named, places[i / 2], i % 2);
		if (access(buf_str(&path), F_OK) == 0) buf_printf(dir, "%s%s", named, places[i / 2]);
	}
	buf_deinit(&path);
	return dir->n > 0;
}

static int leaving_run(const struct options *o, const char *key)
{
	struct leaving l = { .o = o, .code = EXIT_DONE };
	struct buf dir = { 0 };
	struct diag diag;
	if (!store_find(&dir, o->args[0])) return cli_fail(o, "%s is not a store of Thebes", o->args[0]);
	if (io_uv_new(&l.io) != OK) {
		buf_deinit(&dir);
		return cli_fail(o, "no event loop: %s", err_text(ERR_FILES));
	}
	const struct leave_options options = { buf_str(&dir), &state_lmdb, option_flag(o, "accept-loss"),
		leaving_on_stream, leaving_done, &l, key,
		option_text(o, "journal-dir")[0] ? option_text(o, "journal-dir") : NULL };
	diag_init(&diag, DIAG_ERROR, leaving_on_log_line, &l);
	operator_leave(l.io, &diag, &options);
	io_uv_run(l.io);
	io_uv_free(l.io);
	diag_deinit(&diag);
	buf_deinit(&dir);
	return l.code;
}

int cli_cluster_leave(struct nats_conn *conn, const struct options *o)
{
	struct buf key = { 0 };
	(void)conn;
	int code = cli_key_read(o, option_text(o, "key-file"), &key) ? leaving_run(o, cli_key_text(&key)) : EXIT_FAILED;
	buf_deinit(&key);
	return code;
}

static void set_aside_print(void *arg, struct slice bytes)
{
	(void)arg;
	(void)!fwrite(bytes.p, 1, bytes.n, stdout);
}

static int set_aside_run(const struct options *o, const char *key)
{
	struct buf dir = { 0 };
	struct io *io = NULL;
	if (!store_find(&dir, o->args[0])) return cli_fail(o, "%s is not a store of Thebes", o->args[0]);
	enum err e = io_uv_new(&io);
	if (e == OK) {
		e = log_set_aside_read(io, buf_str(&dir), key, set_aside_print, NULL);
		io_uv_free(io);
	}
	buf_deinit(&dir);
	if (e == ERR_DENIED) return cli_fail(o, "the store is encrypted: give its key with --key-file");
	if (e != OK) return cli_fail(o, "%s cannot be read: %s", o->args[0], err_text(e));
	return fflush(stdout) == 0 && !ferror(stdout) ? EXIT_DONE : cli_fail(o, "the output cannot be written");
}

int cli_cluster_set_aside(struct nats_conn *conn, const struct options *o)
{
	struct buf key = { 0 };
	(void)conn;
	int code =
		cli_key_read(o, option_text(o, "key-file"), &key) ? set_aside_run(o, cli_key_text(&key)) : EXIT_FAILED;
	buf_deinit(&key);
	return code;
}
