/* SPDX-License-Identifier: Apache-2.0 */
/* mem_log_impl — private to mem_log: its structs, and the functions that its files share.
 *
 *   mem_log.c      log.h: groups, writes, checkpoints, reads
 *   mem_install.c  installs
 *   mem_disk.c     the durable part
 *   mem_image.c    entries and state of one group */
#ifndef THEBES_TESTS_SIM_MEM_LOG_IMPL_H
#define THEBES_TESTS_SIM_MEM_LOG_IMPL_H

#include "sim/mem/mem_image.h"
#include "sim/mem/mem_log.h"
#include "thebes/state.h"

struct mem_disk {
	struct list images;  /* the durable images */
	struct list pending; /* of ops, in order */
	size_t syncing;      /* number of ops in the write in flight */
	uint64_t raft_id, min_ns, max_ns, checkpoints_bytes, entry_bytes_max, takes_groups;
	struct prng chance;
	bool held;
	enum err admit[LOG_ADMIT_RESERVED + 1];
};

struct log_group {
	struct list link;
	struct log *l;
	struct image *now;
	const struct log_group_ops *ops;
	void *owner;
	uint64_t durable, applied, applied_term, conf_index, trim;
	struct buf conf;
	uint64_t capturing; /* index of the capture in progress */
	char label[32];
	bool dead;
};

struct log {
	struct io *io;
	struct mem_disk *disk;
	struct log_identity identity;
	struct list groups, reads, installs;
	struct io_timer write_timer, read_timer;
	struct state state;
	uint64_t grown;
};

struct log_install {
	struct list link;
	struct log_group *g;
	struct op *o;
	struct buf changes;
	struct io_timer timer;
	struct log_install_req *req;
};

/* ---- mem_disk.c ---- */

/* The process has died: applies the first operations of the write in flight, and drops the others. */
void mem_disk_crash(struct mem_disk *d);
void mem_disk_keep(struct mem_disk *d, const struct op *o); /* the write is durable now */
/* Returns the durable image of a group; NULL: there is none. */
struct image *mem_disk_image(const struct mem_disk *d, uint64_t id);

/* ---- mem_log.c ---- */

uint64_t mem_log_delay(struct log *l); /* of the next write or read */

/* ---- mem_install.c ---- */

void mem_install_free(struct log_install *i);

#endif
