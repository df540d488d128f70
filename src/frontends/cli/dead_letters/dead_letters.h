/* SPDX-License-Identifier: Apache-2.0 */
/* dead_letters — shared by the commands `thebes dlq`. Each partition numbers its own dead letters, so with several
 * partitions users name one as PARTITION:ID. A terminal shows that after a prefix, because it looks like a
 * job's sequence. */
#ifndef THEBES_CLI_DEAD_LETTERS_H
#define THEBES_CLI_DEAD_LETTERS_H

#include "groups/consumer_group.h"

#define DLS_ID_PREFIX "dl-"

struct dls_run {
	struct nats_conn *conn;  /* borrowed */
	const struct options *o; /* borrowed */
	struct station_found station;
	struct api_failure failure; /* of the last request */
	const char *outcome;        /* static: what has happened to a dead letter that a command has changed */
	uint64_t printed_count, duplicate_count, failed_count;
	struct table table; /* of `ls` and `info` */
	int64_t now_ns;     /* durations in --since and --until count back from it */
};

/* dead_letters.c */
bool dls_has_search(const struct options *o); /* --where, --since or --until */
bool dls_has_filter(const struct options *o); /* one of these, --group or --cause */
must_check bool dls_search_check(
	const struct nats_conn *conn, const struct options *o); /* false after cli_usage_error */
/* Both return false after an error message. Call station_found_deinit in any case. */
must_check bool dls_open(struct dls_run *t, struct nats_conn *conn, const struct options *o, enum station_find_to to);
must_check bool dls_id_check(const struct dls_run *t, const char *text);
const char *dls_id_bare(const char *text); /* returns the rest after the prefix "dl-", which is optional */
struct value_text dls_id_of(const struct dls_run *t, json_t *letter); /* as users write it */
json_t *dls_body(const struct dls_run *t);                            /* returns one with the station and the filters */
/* Returns the result, owned by the caller, also after a failure. Prints nothing. */
json_t *dls_request(struct dls_run *t, enum station_request request, json_t *body /* taken */);
int dls_exit_code(const struct dls_run *t); /* of the last request; prints its failure */
/* Calls `print` for the entries of the list `key` in all pages of a request, at most --count. Returns false after a
 * failure, which it does not print. */
typedef void dls_print_fn(struct dls_run *t, json_t *entry);
bool dls_print_all(struct dls_run *t, enum station_request request, json_t *body /* taken */, const char *key,
	dls_print_fn *print);
/* Prints a line of --json: the station, the partition of `entry`, and `members`. */
void dls_print_json(const struct dls_run *t, json_t *entry, json_t *members);
void dls_job_print(struct buf *to, json_t *job);
void dls_settings_show(json_t *stream_info); /* for `station info` */

/* groups/jobs.c: appends the id and the cause of the dead letter of a job. */
void job_print_dead_letter(struct buf *to, json_t *job, bool has_partitions);

#endif
