/* SPDX-License-Identifier: Apache-2.0 */
/* io_file_system — the kind of file system that contains a path, as far as it matters for durability. */
#ifndef THEBES_IO_FILE_SYSTEM_H
#define THEBES_IO_FILE_SYSTEM_H

#include "thebes/io.h"

enum io_file_system {
	IO_FILE_SYSTEM_OTHER, /* a local disk, or not known */
	IO_FILE_SYSTEM_TMPFS, /* also ramfs */
	IO_FILE_SYSTEM_FUSE,  /* also virtiofs */
	IO_FILE_SYSTEM_NFS,
	IO_FILE_SYSTEM_OVERLAY, /* also aufs */
	IO_FILE_SYSTEM_SMB,
	IO_FILE_SYSTEM_9P,
	IO_FILE_SYSTEM_SHARED_FOLDER, /* of a hypervisor with a driver of its own */
};
/* Blocking. */
enum io_file_system io_file_system(struct io *io, const char *path);

#endif
