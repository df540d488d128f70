/* SPDX-License-Identifier: Apache-2.0 */
#include <fnmatch.h>
#include <stdio.h>

#include "log_internal.h"

#define OBSTACLE_SEARCH_PAUSE_NS SECONDS(2)

/* ---- the files that the server uses; others, such as lost+found or an operator's copies, may belong to anybody ---- */

struct used_name {
	const char *pattern; /* NULL ends a list */
	enum io_access_need need;
	const struct used_name *content; /* of a directory */
};

#define GROUP_PATTERN "????????????????"
#define GENERATION_PATTERN "????????"

/* A segment that cannot be written is sealed, and such an index file is replaced. */
static const struct used_name generation_names[] = {
	{ "*.seg", IO_ACCESS_READ, NULL },
	{ "*.idx", IO_ACCESS_READ, NULL },
	{ "*.idx.new", IO_ACCESS_READ_WRITE, NULL },
	{ "state", IO_ACCESS_READ, NULL },
	{ 0 },
};
static const struct used_name group_names[] = {
	{ GENERATION_PATTERN, IO_ACCESS_LIST_WRITE, generation_names },
	{ GENERATION_PATTERN ".damaged-*", IO_ACCESS_LIST_WRITE, generation_names },
	{ 0 },
};
static const struct used_name groups_names[] = {
	{ GROUP_PATTERN, IO_ACCESS_LIST_WRITE, group_names },
	{ GROUP_PATTERN ".damaged-*", IO_ACCESS_LIST_WRITE, group_names },
	{ 0 },
};
static const struct used_name journal_names[] = {
	{ "[0-9][0-9]", IO_ACCESS_READ_WRITE, NULL },
	{ "current", IO_ACCESS_READ_WRITE, NULL },
	{ "lock", IO_ACCESS_READ, NULL },
	{ "new-*", IO_ACCESS_READ_WRITE, NULL },
	{ "use-*", IO_ACCESS_READ_WRITE, NULL },
	{ 0 },
};
static const struct used_name damaged_names[] = { { GROUP_PATTERN "-" GROUP_PATTERN, IO_ACCESS_READ, NULL }, { 0 } };
static const struct used_name history_names[] = {
	{ "series", IO_ACCESS_READ, NULL },
	{ "events", IO_ACCESS_READ, NULL },
	{ 0 },
};
static const struct used_name store_names[] = {
	{ "lock", IO_ACCESS_READ_WRITE, NULL },
	{ "identity.[01]", IO_ACCESS_READ_WRITE, NULL },
	{ "state.lmdb", IO_ACCESS_READ_WRITE, NULL },
	{ "state-copy.lmdb", IO_ACCESS_READ_WRITE, NULL },
	{ "peers", IO_ACCESS_READ_WRITE, NULL },
	{ "poison", IO_ACCESS_READ_WRITE, NULL },
	{ "*.new", IO_ACCESS_READ_WRITE, NULL },
	{ JOURNAL_PLACE_FILE, IO_ACCESS_READ, NULL },
	{ "findings", IO_ACCESS_READ, NULL },
	{ "former-rows", IO_ACCESS_READ, NULL },
	{ "tier-removed-*", IO_ACCESS_READ, NULL },
	{ JOURNAL_FOLDER, IO_ACCESS_LIST_WRITE, journal_names },
	{ "groups", IO_ACCESS_LIST_WRITE, groups_names },
	{ "groups.damaged-*", IO_ACCESS_LIST_WRITE, groups_names },
	{ "damaged", IO_ACCESS_LIST_WRITE, damaged_names },
	{ "set-aside", IO_ACCESS_LIST_WRITE, NULL },
	{ 0 },
};

/* ---- the search ---- */

enum { ROOT_STORE, ROOT_JOURNAL, ROOT_HISTORY, ROOT_COUNT };

struct obstacle_search {
	struct io *io;
	const char *roots[ROOT_COUNT]; /* borrowed; NULL: none */
	bool only_reads;
	struct buf path; /* owned: the file being examined, and in the end the one that cannot be opened */
	const struct used_name *names; /* of the directory being listed */
	enum err error;
};

static void obstacle_search_path(struct obstacle_search *s, const struct used_name *used);

static void obstacle_search_name(void *arg, const char *name, bool is_dir)
{
	struct obstacle_search *s = arg;
	const struct used_name *const names = s->names, *used = names;
	const size_t dir_bytes = s->path.n;
	(void)is_dir; /* it is false for a link to a directory */
	if (s->error != OK) return;
	while (used->pattern && fnmatch(used->pattern, name, 0) != 0) used++;
	if (!used->pattern) return;

	buf_printf(&s->path, "/%s", name);
	obstacle_search_path(s, used);
	s->names = names;
	if (s->error == OK) s->path.n = dir_bytes;
}

/* Other errors than obstacles are left to the code that uses the file. */
static void obstacle_search_path(struct obstacle_search *s, const struct used_name *used)
{
	enum io_access_need need = used->need;
	if (s->only_reads && need == IO_ACCESS_READ_WRITE) need = IO_ACCESS_READ;
	if (s->only_reads && need == IO_ACCESS_LIST_WRITE) need = IO_ACCESS_LIST;

	enum err e = io_access_check(s->io, buf_str(&s->path), need);
	if (e == OK && used->content) {
		char *dir = mem_strdup(buf_str(&s->path));
		s->names = used->content;
		e = io_dir_list(s->io, dir, obstacle_search_name, s);
		mem_free(dir);
	}
	if (s->error == OK && io_is_obstacle(e)) s->error = e;
}

/* ---- cause and remedy ---- */

static const char *obstacle_general_remedy(enum err e)
{
	switch (e) {
	case ERR_ACCESS: return "check the permissions, and whether the file system is mounted read-only";
	case ERR_FILES: return "raise the limit of open files (ulimit -n, or LimitNOFILE in a systemd unit)";
	case ERR_NO_MEMORY: return "free some memory, or raise the memory limit";
	default: return "stop the other program that holds the file";
	}
}

static void obstacle_print_user(struct buf *b, const struct io_user *user)
{
	if (user->name[0])
		buf_printf(b, "%s (uid %u)", user->name, (unsigned)user->id);
	else
		buf_printf(b, "uid %u", (unsigned)user->id);
}

/* Appends the directories of the store that exist. Their parents may contain files of other programs. */
static void obstacle_print_roots(struct buf *b, const struct obstacle_search *s)
{
	struct io_ownership unused;
	for (unsigned i = 0; i < ROOT_COUNT; i++) {
		if (!s->roots[i] || io_ownership(s->io, s->roots[i], &unused) != OK) continue;
		buf_append_byte(b, ' ');
		buf_append_shell_word(b, s->roots[i]);
	}
}

/* Shortens the path to the directory that cannot be entered, if there is one. Returns the number of names removed. */
static unsigned obstacle_find_owner(struct io *io, struct buf *path, struct io_ownership *out, enum err *e)
{
	unsigned removed = 0;
	while ((*e = io_ownership(io, buf_str(path), out)) == ERR_ACCESS) {
		const char *start = buf_str(path), *slash = strrchr(start, '/');
		if (!slash || slash == start) break;
		path->n = (size_t)(slash - start);
		removed++;
	}
	return removed;
}

/* The numbers are valid outside a container too. */
static void obstacle_print_chown(struct buf *b, const struct io_ownership *o)
{
	buf_printf(b, "as root: chown -R %u:%u", (unsigned)o->self.id, (unsigned)o->self_group);
}

static void obstacle_advise_own(const struct obstacle_search *s, const struct io_ownership *o, struct buf *remedy)
{
	const bool is_dir = io_access_check(s->io, (const char *)s->path.p, IO_ACCESS_LIST) != ERR_INVALID;
	const unsigned needed = is_dir ? 0700 : 0600;
	if ((o->mode & needed) == needed) {
		buf_append_str(remedy, "check its attributes (lsattr), and the rules of SELinux or AppArmor");
		return;
	}
	buf_append_str(remedy, "correct the mode, which needs no chown: chmod -R u+rwX");
	obstacle_print_roots(remedy, s);
}

static void obstacle_advise_foreign(const struct obstacle_search *s, const struct io_ownership *o, struct buf *remedy)
{
	struct io_ownership store;
	if (io_ownership(s->io, s->roots[ROOT_STORE], &store) == OK && store.owner.id != o->self.id)
		buf_append_str(remedy, "use the store as its owner, or give it to this user, ");
	else
		buf_append_str(remedy, "run ");
	obstacle_print_chown(remedy, o);
	obstacle_print_roots(remedy, s);
}

static void obstacle_advise_parent(struct buf *dir, const struct io_ownership *o, unsigned levels, struct buf *remedy)
{
	buf_append_str(remedy, "let this user enter that directory");
	if (levels > 1 || o->owner.id == o->self.id) return;
	buf_append_str(remedy, ". If it contains nothing but the store, run ");
	obstacle_print_chown(remedy, o);
	buf_append_byte(remedy, ' ');
	buf_append_shell_word(remedy, buf_str(dir));
}

static void obstacle_describe(struct obstacle_search *s, struct log_obstacle *out)
{
	struct io_ownership o;
	enum err e = s->error;
	const unsigned levels = e == ERR_ACCESS ? obstacle_find_owner(s->io, &s->path, &o, &e) : 0;
	buf_printf(&out->cause, "%s cannot be opened: %s", buf_str(&s->path), err_text(s->error));
	if (e != OK) {
		buf_append_str(&out->remedy, obstacle_general_remedy(s->error));
		return;
	}

	buf_append_str(&out->cause, ". It belongs to ");
	obstacle_print_user(&out->cause, &o.owner);
	buf_printf(&out->cause, " with mode %03o, and this process runs as ", o.mode);
	obstacle_print_user(&out->cause, &o.self);

	if (levels)
		obstacle_advise_parent(&s->path, &o, levels, &out->remedy);
	else if (o.is_mounted_read_only && !s->only_reads)
		buf_append_str(&out->remedy, "remount its file system, which is read-only");
	else if (o.owner.id == o.self.id)
		obstacle_advise_own(s, &o, &out->remedy);
	else
		obstacle_advise_foreign(s, &o, &out->remedy);
}

/* Fills `out` if the result is not OK. */
static enum err obstacle_search_run(struct obstacle_search *s, struct log_obstacle *out)
{
	static const struct used_name roots[ROOT_COUNT] = {
		[ROOT_STORE] = { "", IO_ACCESS_LIST_WRITE, store_names },
		[ROOT_JOURNAL] = { "", IO_ACCESS_LIST_WRITE, journal_names },
		[ROOT_HISTORY] = { "", IO_ACCESS_LIST, history_names },
	};
	if (!io_has_owners(s->io)) return OK;

	for (unsigned i = 0; s->error == OK && i < ROOT_COUNT; i++) {
		if (!s->roots[i]) continue;
		buf_clear(&s->path);
		buf_append_str(&s->path, s->roots[i]);
		obstacle_search_path(s, &roots[i]);
	}
	if (s->error != OK) obstacle_describe(s, out);
	buf_deinit(&s->path);
	return s->error;
}

static struct obstacle_search obstacle_search_of(const struct log *l, bool only_reads)
{
	return (struct obstacle_search) { .io = l->io,
		.roots = { l->options.dir, l->place.is_apart ? l->place.dir : NULL, l->options.side_dir },
		.only_reads = only_reads };
}

static void obstacle_deinit(struct log_obstacle *o)
{
	buf_deinit(&o->cause);
	buf_deinit(&o->remedy);
}

/* ---- at a start ---- */

#define OBSTACLE_FORMAT "%s. To fix this, %s"

static enum err obstacle_search_explain(struct obstacle_search s, char *why, size_t why_bytes)
{
	struct log_obstacle found = { 0 };
	const enum err e = obstacle_search_run(&s, &found);
	if (e != OK) (void)snprintf(why, why_bytes, OBSTACLE_FORMAT, buf_str(&found.cause), buf_str(&found.remedy));
	obstacle_deinit(&found);
	return e;
}

enum err log_access_check(struct io *io, const struct log_options *options, char *why, size_t why_bytes)
{
	const struct obstacle_search s = { .io = io, .roots = { options->dir, NULL, options->side_dir } };
	return obstacle_search_explain(s, why, why_bytes);
}

enum err obstacle_check(const struct log *l, bool only_reads, char *why, size_t why_bytes)
{
	return obstacle_search_explain(obstacle_search_of(l, only_reads), why, why_bytes);
}

/* The search runs again, because the folder of the journal may have been found only after the first one. */
void obstacle_explain(const struct log *l, bool only_reads, enum err e, char *why, size_t why_bytes)
{
	if (!io_is_obstacle(e) || (e == ERR_ACCESS && obstacle_check(l, only_reads, why, why_bytes) != OK)) return;

	char *cause = mem_strdup(why[0] ? why : err_text(e));
	(void)snprintf(why, why_bytes, OBSTACLE_FORMAT, cause, obstacle_general_remedy(e));
	mem_free(cause);
}

/* ---- while the log runs ---- */

static void obstacle_job_run(struct io_job *job)
{
	struct log *l = CONTAINER_OF(job, struct log, obstacle.job);
	struct obstacle_search s = obstacle_search_of(l, false); /* these paths never change after the start */
	(void)obstacle_search_run(&s, &l->obstacle.found);
}

static void obstacle_job_done(struct io_job *job)
{
	struct log *l = CONTAINER_OF(job, struct log, obstacle.job);
	struct obstacle_watch *w = &l->obstacle;
	w->is_searching = false;
	w->search_at_ns = io_now_ns(l->io) + OBSTACLE_SEARCH_PAUSE_NS;

	if (w->found.cause.n && !w->known.cause.n)
		diag_line(l->diag, DIAG_ERROR, OBSTACLE_FORMAT, buf_str(&w->found.cause), buf_str(&w->found.remedy));
	else if (!w->found.cause.n && w->known.cause.n)
		diag_line(l->diag, DIAG_INFO, "log store %s: all files can be opened again", l->options.dir);

	obstacle_deinit(&w->known);
	w->known = w->found;
	w->found = (struct log_obstacle) { 0 };
	log_job_done(l);
}

void obstacle_note(struct log *l, enum err e) { l->obstacle.is_suspected |= io_is_obstacle(e) && io_has_owners(l->io); }

void obstacle_step(struct log *l)
{
	struct obstacle_watch *w = &l->obstacle;
	if (!w->is_suspected && !w->known.cause.n) return;
	if (w->is_searching || l->is_closing || io_now_ns(l->io) < w->search_at_ns) return;

	w->is_suspected = false;
	w->is_searching = true;
	w->job = (struct io_job) { .run = obstacle_job_run, .done = obstacle_job_done };
	log_job(l, IO_POOL_DISK, &w->job);
}

const struct log_obstacle *log_obstacle(const struct log *l)
{
	return l->obstacle.known.cause.n ? &l->obstacle.known : NULL;
}

void obstacle_watch_deinit(struct obstacle_watch *w)
{
	obstacle_deinit(&w->known);
	obstacle_deinit(&w->found);
}
