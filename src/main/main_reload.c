/* SPDX-License-Identifier: Apache-2.0 */
/* The socket has an abstract name, so it needs no directory and leaves no file. Such a name has no permissions: each side
 * checks the other's credentials. A result is one packet: '+', or '-' and the error. */
#include "main_reload.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { RESULT_BYTES_MAX = 8192 };

/* Containers that share a network can have the same pid, so the name also has the namespace of the pid. */
static socklen_t reload_address(pid_t server, struct sockaddr_un *out)
{
	struct stat pids;
	if (stat("/proc/self/ns/pid", &pids) != 0) pids.st_ino = 0;
	*out = (struct sockaddr_un) { .sun_family = AF_UNIX };
	int bytes = snprintf(out->sun_path + 1, sizeof out->sun_path - 1, "thebes-reload-%llu-%d",
		(unsigned long long)pids.st_ino, (int)server);
	return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)bytes);
}

static int reload_socket(void) { return socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0); }

static bool reload_peer(int fd, struct ucred *out)
{
	socklen_t bytes = sizeof *out;
	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, out, &bytes) == 0;
}

/* ---- the server ---- */

void main_reload_open(struct main_reload *r)
{
	struct sockaddr_un address;
	socklen_t bytes = reload_address(getpid(), &address);
	*r = (struct main_reload) { .listener = reload_socket() };
	if (r->listener < 0) return;
	if (bind(r->listener, (struct sockaddr *)&address, bytes) != 0 || listen(r->listener, RELOAD_SENDERS_MAX) != 0)
		main_reload_close(r);
}

void main_reload_close(struct main_reload *r)
{
	while (r->sender_count) (void)close(r->senders[--r->sender_count]);
	if (r->listener >= 0) (void)close(r->listener);
	r->listener = -1;
}

void main_reload_begin(struct main_reload *r)
{
	for (unsigned i = r->sender_count; r->listener >= 0 && i < RELOAD_SENDERS_MAX; i++) {
		struct ucred peer;
		int fd = accept4(r->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
		if (fd < 0) return;
		if (reload_peer(fd, &peer) &&
			(peer.uid == 0 || peer.uid == geteuid())) /* an error may quote the file */
			r->senders[r->sender_count++] = fd;
		else
			(void)close(fd);
	}
}

void main_reload_end(struct main_reload *r, struct slice error)
{
	struct buf result = { 0 };
	buf_append_byte(&result, error.n ? '-' : '+');
	buf_append_slice(&result, error);
	while (r->sender_count) {
		int fd = r->senders[--r->sender_count];
		(void)send(fd, result.p, u64_min(result.n, RESULT_BYTES_MAX), MSG_NOSIGNAL);
		(void)close(fd);
	}
	buf_deinit(&result);
}

/* ---- the sender ---- */

int main_reload_connect(pid_t server)
{
	struct sockaddr_un address;
	struct ucred peer;
	socklen_t bytes = reload_address(server, &address);
	int fd = reload_socket();
	if (fd < 0) return -1;
	if (connect(fd, (struct sockaddr *)&address, bytes) == 0 && reload_peer(fd, &peer) && peer.pid == server)
		return fd;
	(void)close(fd);
	return -1;
}

bool main_reload_await(int socket, struct buf *why)
{
	char result[RESULT_BYTES_MAX];
	struct pollfd readable = { .fd = socket, .events = POLLIN };
	int ready;
	do ready = poll(&readable, 1, RELOAD_WAIT_S * 1000);
	while (ready < 0 && errno == EINTR);
	ssize_t bytes = ready > 0 ? recv(socket, result, sizeof result, 0) : 0;
	(void)close(socket);
	if (bytes > 0 && result[0] == '+') return true;
	if (bytes > 0)
		buf_append_slice(why, slice_of(result + 1, (size_t)bytes - 1));
	else if (ready == 0)
		buf_printf(why, "there is no result after %d s; see the server's log", RELOAD_WAIT_S);
	else
		buf_append_str(why, "the server has sent no result; see its log");
	return false;
}
