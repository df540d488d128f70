/* SPDX-License-Identifier: Apache-2.0 */
/* bucket_lookup — reads one key of a key-value bucket, for functions and for the expressions of flows. Part of the task
 * module. Loop thread only. */
#ifndef THEBES_BUCKET_LOOKUP_H
#define THEBES_BUCKET_LOOKUP_H

#include "thebes/bucket_format.h"
#include "thebes/js_error.h"
#include "thebes/local.h"

/* Returns false with *e set if the client may not read the bucket, or with the error `invalid` for an impossible name. */
must_check bool bucket_check(
	struct local_client *client, struct slice bucket, enum js_error_id invalid, struct js_error *e);

/* The caller's memory, zeroed except for the first field. It can be used again. */
struct bucket_lookup {
	/* `value` is NULL if the key has none. `problem` is NULL unless the bucket cannot be read. */
	void (*done)(struct bucket_lookup *l, const struct slice *value, const char *problem);
	/* private */
	struct local_client *client; /* borrowed until `done`, like `bucket` */
	struct slice bucket;
	struct local_call call;
	struct buf key;
	bool is_direct;
};
/* `done` may be called before this returns. */
void bucket_lookup_start(struct bucket_lookup *l, struct local_client *client, struct slice bucket, struct slice key);
void bucket_lookup_cancel(struct bucket_lookup *l); /* also frees its memory */

#endif
