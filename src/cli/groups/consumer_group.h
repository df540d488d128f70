/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_group — a consumer group is one durable pull consumer on each partition of a station, all with the same
 * name: `Billing.EU` is `billing#eu` (spec memphis §2.2, §3.4). */
#ifndef THEBES_CLI_CONSUMER_GROUP_H
#define THEBES_CLI_CONSUMER_GROUP_H

#include "cli_internal.h"

/* A guard is the consumer that exists beside a group while it is reset (group_reset.c). No group has such a name. */
#define ORDERED_BY_KEY "thebes.ordered_by" /* in the metadata of a consumer */
#define GUARD_SUFFIX "~reset"
#define GUARD_SETTINGS "thebes_settings" /* keys of its metadata */
#define GUARD_POSITION "thebes_position"

/* ---- group_config.c: options as the configuration of a consumer ---- */

struct position {
	enum { POSITION_FIRST, POSITION_NEW, POSITION_SEQUENCE, POSITION_TIME } kind;
	uint64_t seq;
	int64_t time_ns;
};
bool position_is_given(const struct options *o);
/* Parses --from and --since; durations count back from now_ns. Returns false after cli_usage_error. */
must_check bool position_parse(struct position *p, const struct options *o, int64_t now_ns);
void position_apply(const struct position *p, json_t *config);
/* Appends the option that selects the position again, such as "--from 17". */
void position_print(struct buf *to, const struct position *p);

json_t *consumer_group_defaults(void); /* returns a configuration without name and position */
/* Sets what --ack-wait, --max-deliveries and --backoff give. Returns false after cli_usage_error. */
must_check bool consumer_group_configure(json_t *config, const struct options *o);
/* Returns the group's wait for the acknowledgement of delivery number `count`. */
uint64_t consumer_group_wait_ns(json_t *config, uint64_t count);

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
	bool is_only_shown; /* the command changes nothing, so the user need not be allowed to see the guard */
};
/* Returns false after cli_usage_error. `where` begins the message. */
must_check bool consumer_group_check_name(const struct options *o, const char *where, const char *name);
/* Appends the name that users see for a consumer. */
void consumer_group_print_name(struct buf *to, struct slice consumer);
/* Finds the station of the first argument. Returns false after an error message. Call consumer_group_deinit in both
 * cases. */
must_check bool consumer_group_init(
	struct consumer_group *g, struct nats_conn *conn, const struct options *o, enum station_find_to to);
void consumer_group_deinit(struct consumer_group *g);
void consumer_group_set_name(struct consumer_group *g, const char *name);
/* Loads `info` and `guard` of every partition. Returns false after an error message. */
must_check bool consumer_group_load(struct consumer_group *g);
/* Initialises and loads the existing group that the arguments STATION GROUP name. Returns an exit code. */
must_check int consumer_group_find(
	struct consumer_group *g, struct nats_conn *conn, const struct options *o, enum station_find_to to);
json_t *consumer_group_first_guard(const struct consumer_group *g); /* borrowed; NULL: none */
/* Appends that the guard's reset is running, or the command that completes it. */
void consumer_group_print_reset(struct buf *to, const char *words, json_t *guard);
/* Reports that to the user. Returns EXIT_FAILED. */
int consumer_group_fail_reset(const struct consumer_group *g, json_t *guard);
/* Reports that a consumer without a durable name cannot be changed. Returns EXIT_FAILED. */
int consumer_group_fail_temporary(const struct consumer_group *g);
/* Refuses a sequence beyond the end of a partition, which would skip future messages. */
must_check bool consumer_group_check_position(const struct consumer_group *g, const struct position *p);

/* Requests about one consumer of a partition. They return like api_try. */
json_t *consumer_group_get(const struct consumer_group *g, unsigned part, const char *consumer, struct api_failure *f);
/* Reports that `station add` was denied a request for the group. Returns an exit code. */
int consumer_group_fail_denied(const struct consumer_group *g, const struct api_failure *f);
/* Fails with API_CONFIG_CHANGED if the group's configuration is no longer that of the partition's `info`. */
json_t *consumer_group_update(const struct consumer_group *g, unsigned part, json_t *config, struct api_failure *f);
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

/* Creates the groups of `station add --group`, and appends their names to the array. Returns an exit code. */
must_check int consumer_groups_add(struct nats_conn *conn, const struct options *o, json_t *names);

/* ---- group_report.c ---- */

/* Returns the state of a loaded group, as `group info --json` prints it. */
json_t *consumer_group_report(const struct consumer_group *g);
void consumer_group_show(const struct consumer_group *g); /* prints it like `group info` */
/* Returns [{"group","lag","unacknowledged"}, …] for one stream; NULL if the user may not list its consumers. */
json_t *consumer_groups_brief(struct nats_conn *conn, const struct options *o, json_t *stream_info);
/* Returns {"seq","time"} of the first stored message from `seq` on that passes the filters of the configuration. Returns
 * NULL if there is none (f->code is 0), or after a failure. */
json_t *consumer_group_next_message(struct nats_conn *conn, const struct options *o, const char *stream, json_t *config,
	uint64_t seq, struct api_failure *f);

#endif
