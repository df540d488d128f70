/* SPDX-License-Identifier: Apache-2.0 */
/* memory_limit — the memory that this process may use: that of the machine, or the limit of its container or systemd
 * unit. Also their limit of processor time. */
#ifndef THEBES_NODE_MEMORY_LIMIT_H
#define THEBES_NODE_MEMORY_LIMIT_H

#include "thebes/io.h"

/* Returns the smallest of `machine_bytes` (0: unknown) and the limits of the process's control group and its
 * ancestors: memory.max and memory.high in version 2, memory.limit_in_bytes and hierarchical_memory_limit in version 1.
 * `root` is the prefix of /proc and /sys; NULL: neither exists. Blocking. 0: unknown, or not readable at the moment. */
uint64_t memory_limit_read(struct io *io, const char *root, uint64_t machine_bytes);
/* Returns the smallest quota of processor time of the same groups, in cores: cpu.max in version 2, cpu.cfs_quota_us in
 * version 1. Blocking. 0: none. */
double cpu_limit_read(struct io *io, const char *root);

#endif
