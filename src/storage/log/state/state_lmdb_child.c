/* SPDX-License-Identifier: Apache-2.0 */
/* state_lmdb_child — checks the state store in a child process, because a damaged file may crash LMDB (S10).
 *
 *   fork ─> child: closes inherited descriptors, walks the file, lets LMDB walk it ─> result through a pipe ─> parent
 *
 * The file is damaged if the child reports it, or if the child crashes because of the file's data: SIGSEGV, SIGBUS,
 * SIGFPE, an assertion inside LMDB. Any other end of the child (killed for memory, never started) is no evidence
 * about the file. The result is then ERR_HELPER, and the file must not be treated as damaged. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "state/state_lmdb.h"

/* ---- the child ---- */

enum { PIPE_FD = 3 };

/* Closes all inherited descriptors but the standard ones and the pipe: an inherited lock of the store would outlive
 * the parent. */
static void child_close_inherited(int to)
{
	if (to != PIPE_FD && dup2(to, PIPE_FD) < 0) _exit(1);
	if (close_range(PIPE_FD + 1, ~0U, 0) == 0) return;
	/* Before Linux 5.9. */
	struct rlimit files;
	if (getrlimit(RLIMIT_NOFILE, &files) != 0) _exit(1);
	for (rlim_t fd = PIPE_FD + 1; fd < files.rlim_cur; fd++) (void)close((int)fd);
}

[[noreturn]] static void child_run(state_child_fn *work, const char *path, int to, pid_t parent)
{
	static const int fatal[] = { SIGSEGV, SIGBUS, SIGABRT, SIGFPE, SIGILL };
	struct state_walk walked = { 0 };
	/* If the parent has already ended, the signal will never be sent. */
	if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent) _exit(1);
	child_close_inherited(to);
	for (size_t i = 0; i < COUNT_OF(fatal); i++) (void)signal(fatal[i], SIG_DFL);
	(void)setrlimit(RLIMIT_CORE, &(struct rlimit) { 0, 0 });
	work(path, &walked);
	ssize_t n = write(PIPE_FD, &walked, sizeof walked); /* less than PIPE_BUF: written whole or not at all */
	_exit(n == (ssize_t)sizeof walked ? 0 : 1);
}

static enum err child_wait(pid_t pid, int from, struct state_walk *out)
{
	ssize_t n;
	int status = 0;
	pid_t gone;
	while ((n = read(from, out, sizeof *out)) < 0 && errno == EINTR) {}
	while ((gone = waitpid(pid, &status, 0)) < 0 && errno == EINTR) {}
	if (n == (ssize_t)sizeof *out) return OK;
	if (gone != pid) return ERR_HELPER;
	if (WIFEXITED(status)) return WEXITSTATUS(status) == STATE_CHILD_ASSERTED ? ERR_CORRUPT : ERR_HELPER;
	int signal_number = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
	bool is_crash = signal_number == SIGSEGV || signal_number == SIGBUS || signal_number == SIGFPE;
	return is_crash ? ERR_CORRUPT : ERR_HELPER;
}

enum err state_child_run(state_child_fn *work, const char *path, struct state_walk *out)
{
	int ends[2];
	if (pipe2(ends, O_CLOEXEC) != 0) return state_lmdb_err(errno);
	/* If SIGCHLD is ignored (a setting inherited from the parent process), waitpid cannot return a child's exit
	 * status. */
	struct sigaction before, standard = { .sa_handler = SIG_DFL };
	(void)sigemptyset(&standard.sa_mask);
	(void)sigaction(SIGCHLD, &standard, &before);
	const pid_t parent = getpid(), pid = fork();
	if (pid == 0) child_run(work, path, ends[1], parent);
	(void)close(ends[1]);
	enum err e = pid > 0 ? child_wait(pid, ends[0], out) : ERR_HELPER;
	(void)close(ends[0]);
	(void)sigaction(SIGCHLD, &before, NULL);
	return e;
}

/* ---- the check of a start ---- */

static void check_run(const char *path, struct state_walk *walked)
{
	struct state_head head = { 0 };
	int fd = open(path, O_RDWR | O_CLOEXEC);
	/* S5: the check must read the device, not a cache that a crash left behind. */
	if (fd < 0 || fdatasync(fd) != 0) {
		walked->result = state_lmdb_err(errno);
		return;
	}
	(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
	state_walk_file(fd, walked);
	if (walked->result == OK && walked->is_other_meta_bad) walked->result = state_walk_repair(fd, walked);
	(void)close(fd);
	if (walked->result == OK) walked->result = state_lmdb_walk(path, &head);
	if (walked->result == OK && (head.checkpoint != walked->head.checkpoint || head.sum != walked->head.sum))
		walked->result = ERR_CORRUPT;
}

enum err state_lmdb_check(struct io *io, const char *path, struct state_head *head)
{
	struct io_file *f = NULL;
	struct state_walk walked = { .result = ERR_IO };
	enum err e = io_file_open(io, path, IO_OPEN_READ, &f);
	io_file_close(f);
	if (e == OK) e = state_child_run(check_run, path, &walked);
	if (e == OK) e = walked.result;
	if (e == OK) *head = walked.head;
	return e;
}

/* ---- offline check without repairs (log_check) ---- */

static void lmdb_run(const char *path, struct state_walk *walked)
{
	walked->result = state_lmdb_walk(path, &walked->head);
}

/* Sets *agrees if LMDB can walk the file without a crash and finds the same head. */
static enum err lmdb_agrees(const char *path, const struct state_head *head, bool *agrees)
{
	struct state_walk walked = { .result = ERR_IO };
	enum err e = state_child_run(lmdb_run, path, &walked);
	if (e == OK) e = walked.result;
	*agrees = e == OK && walked.head.checkpoint == head->checkpoint && walked.head.sum == head->sum;
	return e == ERR_CORRUPT ? OK : e;
}

static enum err metas_each(struct slice metas, state_group_fn *each, void *arg)
{
	while (metas.n) {
		uint32_t bytes = le32_get(metas.p + 8);
		if (!each(arg, le64_get(metas.p), slice_first(slice_from(metas, 12), bytes))) return ERR_CORRUPT;
		metas = slice_from(metas, 12 + (size_t)bytes);
	}
	return OK;
}

static void verdict_of(const struct state_walk *walked, struct state_verdict *out)
{
	out->head = walked->head;
	out->values = walked->values;
	out->bytes = walked->pages * walked->page_bytes;
	out->is_unreadable = walked->result != OK;
	out->is_damaged = out->is_unreadable || walked->is_other_meta_bad;
	out->offset = walked->bad_at;
	(void)snprintf(out->why, sizeof out->why, "%s", walked->why);
	if (out->is_unreadable || walked->bad_at) return;
	out->offset = walked->good_meta ? 0 : walked->page_bytes;
	(void)snprintf(out->why, sizeof out->why, "%s", walked->is_other_meta_bad ? "a meta page is damaged" : "");
}

/* Fills the verdict with the state that a repair would leave, if the damage affects only single groups. */
static void repair_preview(int fd, struct buf *metas, state_lose_fn *lose, void *arg, struct state_verdict *out)
{
	struct state_walk walked = { .result = ERR_IO };
	if (state_repair_preview(fd, &walked, metas, lose, arg) != OK) return;
	out->head = walked.head;
	out->values = walked.values;
	out->bytes = walked.pages * walked.page_bytes;
	out->is_unreadable = false;
}

enum err state_lmdb_verify(struct io *io, const char *path, state_group_fn *each, state_lose_fn *lose, void *arg,
	struct state_verdict *out)
{
	struct io_file *f = NULL;
	*out = (struct state_verdict) { 0 };
	/* Like the check at a start (S5), this must read the device and not the cache. */
	enum err e = io_file_open(io, path, IO_OPEN_READ, &f);
	if (e == OK) e = io_file_sync(f);
	if (e == OK) e = io_file_drop_cache(f);
	io_file_close(f);
	if (e != OK) return e;
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0) return state_lmdb_err(errno);
	struct state_walk walked = { .result = ERR_IO };
	struct buf metas = { 0 };
	bool agrees = true;
	state_walk_file_metas(fd, &walked, &metas);
	verdict_of(&walked, out);
	if (io_is_obstacle(walked.result))
		e = walked.result;
	else if (out->is_unreadable)
		repair_preview(fd, &metas, lose, arg, out);
	(void)close(fd);
	if (!out->is_damaged) e = lmdb_agrees(path, &out->head, &agrees);
	if (e == OK && !agrees) {
		out->is_damaged = true;
		(void)snprintf(out->why, sizeof out->why, "LMDB cannot walk the file");
	}
	if (e == OK && !out->is_unreadable && metas_each(buf_slice(&metas), each, arg) != OK) {
		out->is_damaged = true;
		(void)snprintf(out->why, sizeof out->why, "its data of a group is invalid");
	}
	buf_deinit(&metas);
	return e;
}
