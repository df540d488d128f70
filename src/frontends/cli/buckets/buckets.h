/* SPDX-License-Identifier: Apache-2.0 */
/* buckets — shared by the commands `thebes kv`: buckets.c has whole buckets, and keys.c their keys. */
#ifndef THEBES_CLI_BUCKETS_H
#define THEBES_CLI_BUCKETS_H

#include "command.h"
#include "thebes/bucket_format.h"

struct kv {
	struct nats_conn *conn;  /* borrowed */
	const struct options *o; /* borrowed */
	const char *name;        /* of the bucket; borrowed from `o` */
	char stream[STORE_NAME_BYTES_MAX + 8];
	bool reads_directly;        /* the leader has refused a get */
	struct api_failure failure; /* of the last request */
};

/* Takes the bucket from the first argument. Returns false after a usage error. */
must_check bool kv_init(struct kv *kv, struct nats_conn *conn, const struct options *o);
int kv_fail(const struct kv *kv); /* reports kv->failure, and returns EXIT_FAILED */
/* Creates the bucket with the default settings if it is missing. Returns false after an error message. A user who may not
 * ask about the bucket may still write keys, so that is no error. */
must_check bool kv_ensure_bucket(struct kv *kv);

/* These return the exit code. */
int kv_list_buckets(struct nats_conn *conn, const struct options *o);
int kv_remove_bucket(struct kv *kv);

#endif
