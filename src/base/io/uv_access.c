/* SPDX-License-Identifier: Apache-2.0 */
/* Permissions and owners of files in production. */
#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "uv_io.h"

/* access(2) ignores capabilities, and old seccomp profiles refuse the call that respects them. So either may grant it.
 * The suffix "/." makes a file in the place of the directory fail with ENOTDIR. */
static enum err access_check_dir(const char *path, int mode)
{
	struct buf inside = { 0 };
	buf_printf(&inside, "%s/.", path);
	enum err e = access(buf_str(&inside), mode) == 0 ? OK : uv_err(errno);
	if (e == ERR_ACCESS && faccessat(AT_FDCWD, buf_str(&inside), mode, AT_EACCESS) == 0) e = OK;
	buf_deinit(&inside);
	return e;
}

static enum err access_check_file(const char *path, int flags)
{
	const int fd = open(path, flags | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0) return uv_err(errno);
	(void)close(fd);
	return OK;
}

enum err uv_access_check(struct io *io, const char *path, enum io_access_need need)
{
	(void)io;
	if (need == IO_ACCESS_LIST) return access_check_dir(path, R_OK | X_OK);
	if (need == IO_ACCESS_LIST_WRITE) return access_check_dir(path, R_OK | W_OK | X_OK);
	return access_check_file(path, need == IO_ACCESS_READ ? O_RDONLY : O_RDWR);
}

static struct io_user access_user(uid_t id)
{
	struct io_user user = { .id = id };
	struct passwd entry, *found = NULL;
	char strings[4096];
	if (getpwuid_r(id, &entry, strings, sizeof strings, &found) == 0 && found)
		(void)snprintf(user.name, sizeof user.name, "%s", found->pw_name);
	return user;
}

enum err uv_access_ownership(struct io *io, const char *path, struct io_ownership *out)
{
	struct stat st;
	struct statvfs vfs;
	(void)io;
	if (stat(path, &st) != 0) return uv_err(errno);

	*out = (struct io_ownership) {
		.owner = access_user(st.st_uid),
		.self = access_user(geteuid()),
		.self_group = getegid(),
		.mode = st.st_mode & 0777,
		.is_mounted_read_only = statvfs(path, &vfs) == 0 && (vfs.f_flag & ST_RDONLY),
	};
	return OK;
}
