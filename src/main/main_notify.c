/* SPDX-License-Identifier: Apache-2.0 */
/* notify — one datagram for each message. The protocol is stable, so that libsystemd is not needed. */
#include "main_notify.h"

#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

void main_notify(const char *assignment)
{
	const char *path = getenv("NOTIFY_SOCKET");
	struct sockaddr_un to = { .sun_family = AF_UNIX };
	if (!path || !*path) return;
	size_t n = strlen(path);
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	bool sent = false;
	errno = n >= sizeof to.sun_path ? ENAMETOOLONG : errno;
	if (fd >= 0 && n < sizeof to.sun_path) {
		memcpy(to.sun_path, path, n);
		if (path[0] == '@') to.sun_path[0] = '\0'; /* a name without a file */
		socklen_t bytes = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n);
		sent = sendto(fd, assignment, strlen(assignment), MSG_NOSIGNAL, (struct sockaddr *)&to, bytes) >= 0;
	}
	if (!sent) (void)fprintf(stderr, "The service manager at %s was not notified: %s\n", path, strerror(errno));
	if (fd >= 0) (void)close(fd);
}
