/* SPDX-License-Identifier: Apache-2.0 */
/* log_pack — packs batches on workers of their own, before their owners propose them. Part of the module log. */
#ifndef THEBES_LOG_PACK_H
#define THEBES_LOG_PACK_H

#include "thebes/log.h"
#include "thebes/pack.h"

struct log_packing {
	struct packer *packer; /* borrowed while the log exists; may be NULL */
	bool is_encrypted;     /* the store: packed sizes would tell about the content */
	bool is_disk_limit;    /* the disk would limit the load if nothing were packed */
	bool is_behind;        /* many bytes wait for the workers, so publishers should wait too */
};
struct log_packing log_packing(const struct log *l);

struct log_pack_req {
	void (*done)(struct log_pack_req *r);
	struct slice body; /* in: a whole plain batch, borrowed and unchanged until `done` */
	enum pack_effort effort;
	struct buf packed;         /* out: owned by the caller */
	bool has_shrunk_payloads;  /* out */
	struct log_pack_job *work; /* owned by the log; NULL: not in progress */
};
/* Requests may complete in any order. */
void log_pack(struct log *l, struct log_pack_req *r);
/* `done` is not called. The worker may still read the batch, so the log takes the memory of `body`, which holds it. */
void log_pack_cancel(struct log_pack_req *r, struct buf *body);

#endif
