/* SPDX-License-Identifier: Apache-2.0 */
/* memory_use — the measured memory of a node, against the limit of its container or machine. The node keeps it current
 * (src/node/memory_watch.c); docs/internals/memory.md has the rules. */
#ifndef THEBES_MEMORY_USE_H
#define THEBES_MEMORY_USE_H

#include <stdint.h>

/* The values are sent in a STATUS. */
enum memory_pressure {
	MEMORY_NORMAL,
	MEMORY_FULL,      /* large indexes must not grow, and no stream is created */
	MEMORY_EXHAUSTED, /* no message is stored */
};

/* How much of its memory for job ids and finished jobs a node uses. The values are sent in a STATUS. */
enum job_share {
	JOB_SHARE_FREE,
	JOB_SHARE_TIGHT, /* finished jobs are evicted */
	JOB_SHARE_FULL,  /* new ids are refused */
};

/* The queue whose finished jobs a node evicts first. The values are sent in a STATUS. */
struct largest_queue {
	uint64_t id;            /* job_holding.queue */
	uint64_t account_bytes; /* that its account holds; 0: not known */
};

struct memory_use {
	const char *node_name;     /* borrowed */
	uint64_t limit_bytes;      /* 0: unknown, so nothing is measured */
	uint64_t anonymous_bytes;  /* resident, of the server and its workers */
	uint64_t socket_bytes;     /* in the kernel, for connections */
	uint64_t data_bytes;       /* the server's live heap, less transient messages */
	uint64_t full_bytes;       /* of data, from which on the node is MEMORY_FULL */
	uint64_t exhausted_bytes;  /* the same for MEMORY_EXHAUSTED */
	uint64_t ceiling_bytes;    /* that the message budget and catch-up may fill */
	uint64_t budget_bytes_max; /* the message budget while it is not reduced */
	enum memory_pressure pressure;
};

#endif
