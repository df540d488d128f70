/* SPDX-License-Identifier: Apache-2.0 */
/* Child processes. libuv would fork, which stops the loop for as long as copying the server's page tables takes;
 * posix_spawn does not copy them. A child is reaped after SIGCHLD. Until then its pid cannot be given to another
 * process, so it is safe to kill. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "uv_io.h"

static void child_handle_closed(uv_handle_t *handle) { mem_free(handle->data); }

static void child_release(struct uv_child *c)
{
	struct uv_children *all = &uv_io_of(c->base.io)->children;
	uv_children_lock(all);
	list_remove(&c->link);
	uv_children_unlock(all);
	uv_close((uv_handle_t *)&c->signal, child_handle_closed);
}

/* Returns false while the child runs. Under the lock, so that the thread never signals a pid that is free again. */
static bool child_reap(struct uv_child *c, int *status)
{
	struct uv_children *all = &uv_io_of(c->base.io)->children;
	uv_children_lock(all);
	if (waitpid(c->pid, status, WNOHANG) != 0) c->pid = 0;
	uv_children_unlock(all);
	return c->pid == 0;
}

static void child_on_signal(uv_signal_t *handle, int signum)
{
	struct uv_child *c = handle->data;
	int status = 0;
	(void)signum;
	if (c->pid == 0 || !child_reap(c, &status)) return;
	uv_io_enter(uv_io_of(c->base.io));
	const struct io_exit how = { .code = WIFEXITED(status) ? WEXITSTATUS(status) : 0,
		.signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0 };
	if (c->is_closed)
		child_release(c);
	else
		c->base.on_exit(c->base.owner, how);
}

void uv_child_close(struct io_child *child)
{
	struct uv_child *c = CONTAINER_OF(child, struct uv_child, base);
	ASSERT(!c->is_closed);
	c->is_closed = true;
	if (c->pid)
		(void)kill(c->pid, SIGKILL);
	else
		child_release(c);
}

void uv_children_deinit(struct uv_io *u)
{
	struct list *node;
	uv_children_stop_thread(&u->children);
	while ((node = list_first(&u->children.list)) != NULL) {
		struct uv_child *c = CONTAINER_OF(node, struct uv_child, link);
		ASSERT(c->is_closed && c->pid != 0);
		while (waitpid(c->pid, NULL, 0) < 0 && errno == EINTR) {}
		child_release(c);
	}
	ASSERT(pthread_cond_destroy(&u->children.changed) == 0 && pthread_mutex_destroy(&u->children.mutex) == 0);
}

/* Returns 0 or an errno. /proc/self/exe is the running program, also after its file was replaced or removed. The
 * child's own process group keeps the signals of a terminal from it. */
static int child_exec(const char *const *argv, int socket_fd, int output_fd, pid_t *pid)
{
	char *const environment[] = { NULL };
	posix_spawn_file_actions_t files;
	posix_spawnattr_t attributes;
	sigset_t all, none;
	(void)sigfillset(&all);
	(void)sigemptyset(&none);
	ASSERT(posix_spawn_file_actions_init(&files) == 0 && posix_spawnattr_init(&attributes) == 0);
	int r = posix_spawn_file_actions_adddup2(&files, output_fd, STDOUT_FILENO);
	if (r == 0) r = posix_spawn_file_actions_adddup2(&files, output_fd, STDERR_FILENO);
	if (r == 0) r = posix_spawn_file_actions_adddup2(&files, socket_fd, IO_CHILD_SOCKET_FD);
	if (r == 0) r = posix_spawn_file_actions_addclosefrom_np(&files, IO_CHILD_SOCKET_FD + 1);
	if (r == 0) r = posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
	if (r == 0) r = posix_spawnattr_setsigdefault(&attributes, &all);
	if (r == 0) r = posix_spawnattr_setsigmask(&attributes, &none);
	if (r == 0)
		r = posix_spawnattr_setflags(
			&attributes, POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETPGROUP);
	if (r == 0) r = posix_spawn(pid, "/proc/self/exe", &files, &attributes, (char **)(uintptr_t)argv, environment);
	(void)posix_spawnattr_destroy(&attributes);
	(void)posix_spawn_file_actions_destroy(&files);
	return r;
}

/* Makes a stream of one end of a socket pair, and returns the other end in *far_fd. */
static enum err child_pair_open(struct uv_io *u, struct io_stream **near, int *far_fd)
{
	int ends[2];
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) return uv_err(errno);
	*far_fd = ends[1];
	*near = uv_net_adopt(u, ends[0]);
	return *near ? OK : ERR_IO;
}

enum err uv_child_spawn(struct io *io, const char *const *argv, struct io_spawned *out)
{
	struct uv_io *u = uv_io_of(io);
	struct uv_child *c = NEW(struct uv_child);
	int socket_fd = -1, output_fd = -1;
	enum err e = uv_err(uv_signal_init(&u->loop, &c->signal));
	if (e != OK) {
		mem_free(c);
		return e;
	}
	c->base.io = io;
	c->signal.data = c;
	e = uv_err(uv_signal_start(&c->signal, child_on_signal, SIGCHLD));
	if (e == OK) e = child_pair_open(u, &out->socket, &socket_fd);
	if (e == OK) e = child_pair_open(u, &out->output, &output_fd);
	if (e == OK) e = uv_err(child_exec(argv, socket_fd, output_fd, &c->pid));
	if (socket_fd >= 0) (void)close(socket_fd);
	if (output_fd >= 0) (void)close(output_fd);
	if (e != OK) c->pid = 0;
	uv_children_lock(&u->children);
	list_push_back(&u->children.list, &c->link);
	uv_children_unlock(&u->children);
	if (e != OK) {
		if (out->socket) uv_net_close(out->socket);
		if (out->output) uv_net_close(out->output);
		child_release(c);
		return e;
	}
	out->child = &c->base;
	out->pid = c->pid;
	return OK;
}
