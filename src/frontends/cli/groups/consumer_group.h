/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_group — a consumer group is one durable pull consumer on each partition of a station, all with the same
 * name: `Billing.EU` is `billing#eu`. */
#ifndef THEBES_CLI_CONSUMER_GROUP_H
#define THEBES_CLI_CONSUMER_GROUP_H

#include "stations/stations.h"

/* ---- group_config.c: options as the configuration of a consumer ---- */

bool position_is_given(const struct options *o);
/* Parses --from and --since; durations count back from now_ns. Returns false after cli_usage_error. */
must_check bool position_parse(struct position *p, const struct options *o, int64_t now_ns);
/* Appends the option that selects the position again, such as "--from 17". */
void position_print(struct buf *to, const struct position *p);

/* Returns what the options of group_settings.def give, as a merge patch; NULL after
 * cli_usage_error. */
json_t *consumer_group_changes(const struct options *o);
/* Returns the group's wait for the acknowledgement of delivery number `count`. */
uint64_t consumer_group_wait_ns(json_t *config, uint64_t count);

/* ---- where.c ---- */

/* Returns false after cli_usage_error if --where is invalid, or if the server would ignore it. */
must_check bool where_option_check(const struct nats_conn *conn, const struct options *o);

/* ---- consumer_group.c: the consumers of one group ---- */

struct group_partition {
	const char *stream;   /* borrowed from `station` */
	json_t *stream_info;  /* borrowed from `station` */
	json_t *info, *guard; /* owned: consumer information; NULL: missing or not loaded */
};
struct consumer_group {
	struct nats_conn *conn;  /* borrowed */
	const struct options *o; /* borrowed */
	struct station_found station;
	struct group_partition *parts; /* owned, station.count of them */
	char *name, *consumer, *guard; /* owned: the name that users see, and those on the server */
	char *label, *words;           /* owned: "group billing of station orders"; "orders billing" for commands */
	bool is_of_added_station;      /* `station add` has created the station, or found it */
};
/* Returns false after cli_usage_error. `where` begins the message. */
must_check bool consumer_group_check_name(const struct options *o, const char *where, const char *name);
/* Finds the station of the first argument. Returns false after an error message. Call consumer_group_deinit in both
 * cases. */
must_check bool consumer_group_init(
	struct consumer_group *g, struct nats_conn *conn, const struct options *o, enum station_find_to to);
void consumer_group_deinit(struct consumer_group *g);
void consumer_group_set_name(struct consumer_group *g, const char *name);
/* Returns the body of a request about the group `name`; `position` may be NULL. */
json_t *consumer_group_body(const struct consumer_group *g, const char *name, const struct position *position);
/* Like station_request. Takes the group's names from the result. */
json_t *consumer_group_request(
	struct consumer_group *g, enum station_request request, json_t *body, struct api_failure *f);
/* Reports the failure of such a request, and returns the exit code. `verb`: "created", "changed", "removed", "reset". */
int consumer_group_fail(const struct consumer_group *g, const char *verb, json_t *result, const struct api_failure *f);
/* Appends that a reset with guards is running, or the command that completes it. */
void consumer_group_print_reset(struct buf *to, const char *words, bool is_running, const char *position);
/* Reports that to the user. Returns EXIT_FAILED. */
int consumer_group_fail_reset(const struct consumer_group *g, json_t *guard);
/* Refuses a sequence beyond the end of a partition, which would skip future messages. */
must_check bool consumer_group_check_position(const struct consumer_group *g, const struct position *p);

/* Requests about one consumer of a partition. They return like api_try. */
json_t *consumer_group_get(const struct consumer_group *g, unsigned part, const char *consumer, struct api_failure *f);
/* action: "create", or "" to create or update. */
json_t *consumer_group_put(const struct consumer_group *g, unsigned part, const char *consumer,
	json_t *config /* borrowed */, const char *action, struct api_failure *f);
/* Returns true also if the consumer is missing. */
must_check bool consumer_group_delete(
	const struct consumer_group *g, unsigned part, const char *consumer, struct api_failure *f);
/* Creates the group's consumer. If another client was first, returns the information of that consumer. */
json_t *consumer_group_create(
	const struct consumer_group *g, unsigned part, json_t *config /* borrowed */, struct api_failure *f);

/* ---- groups.c ---- */

/* Creates the groups of `station add --group` with these settings, and appends their names to the array. Returns an exit code. */
must_check int consumer_groups_add(
	struct nats_conn *conn, const struct options *o, const char *groups, json_t *changes, json_t *names);
void consumer_group_warn_of_further(const struct consumer_group *g); /* it is new, in a queue that had a group */

/* ---- group_report.c ---- */

/* Returns the report in a result, borrowed from it, as `group info --json` prints it. */
json_t *consumer_group_report(json_t *result);
void consumer_group_show(const struct consumer_group *g, json_t *result); /* prints it like `group info` */

/* ---- group_guard.c ---- */

/* Resets the group with guards. `plan` is the result of a dry run of GROUP.RESET; `options` repeat the reset. Returns an
 * exit code. */
must_check int consumer_group_reset_with_guards(struct consumer_group *g, json_t *plan, const char *options);

#endif
