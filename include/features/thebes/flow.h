/* SPDX-License-Identifier: Apache-2.0 */
/* flow — reads stations or a connector, filters and changes the messages, and writes them to stations or a connector
 * (docs/use/flows.md, docs/internals/flows.md). A flow is an object of the catalogue. It has a task with a pump on the leader of
 * each partition that it reads. Loop thread only. */
#ifndef THEBES_FLOW_H
#define THEBES_FLOW_H

#include "thebes/auth_principal.h"
#include "thebes/task.h"

#define FLOW_KIND "flow"
#define FLOW_PREFIX "flow~"      /* and the flow's name: of its groups, its origins and its inbox */
#define FLOW_NAMING_KEY "naming" /* a field that the server sets (src/features/flow/naming.c) */
#define FLOW_HOPS_HEADER "Thebes-Flow-Hops"

enum {
	FLOW_NAME_BYTES_MAX = 64,
	FLOW_SOURCES_MAX = 16,
	FLOW_HOPS_MAX = 16,
	FLOW_TEST_MSGS_MAX = 100,
	FLOW_LOG_LINES_MAX = 200, /* of each partition */
	FLOW_GRACE_SECONDS_DEFAULT = 5,
	FLOW_GRACE_DAYS_MAX = 3660,
	FLOW_AHEAD_MINUTES_MAX = 60, /* of a message's own time, after it was stored */
	FLOW_KEYS_DEFAULT = 1000 * 1000,
	FLOW_KEYS_MAX = 100 * 1000 * 1000,
};

struct consumer;
struct api;
struct flows;

/* Adds the kind of task. Everything is borrowed; `membership` is NULL on a single node. */
struct flows *flows_new(
	struct stations *stations, struct catalogue *catalogue, struct membership *membership, struct tasks *tasks);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void flows_attach(struct flows *flows, struct api *api);
struct flows *flows_of_api(const struct api *api);
/* Lets group_judge detect a stale copy of another region's stream. The module region comes after this one. */
typedef bool flow_stale_fn(const struct stations *stations, const struct station *s);
void flows_set_stale_check(struct flows *flows, flow_stale_fn *copy_is_stale);
/* Ends the queries with an error. Call it after tasks_free, before stations and catalogue close. NULL allowed. */
void flows_free(struct flows *flows);

/* ---- regions ---- */

/* Appends an annotation that has only the missed messages of `annotation`, which may be any text; nothing if there are none. */
void flow_annotation_print_missed(struct buf *b, struct slice annotation);

/* ---- definitions ---- */

object_check_fn flow_check;
/* Returns the fields of `old` (may be NULL) with the members of `change`, of which null removes one. Takes over nothing. */
must_check struct json_t *flow_fields_merge(const struct object *old, const struct json_t *change, int64_t now_ns);

bool flow_aggregates(const struct json_t *fields);
/* Returns the key of a field whose change makes open windows and totals invalid; NULL if there is none. */
const char *flow_state_difference(const struct json_t *before, const struct json_t *after);
/* Returns false with *e set if such a change of `old` (may be NULL) has no start. */
must_check bool flow_aggregation_allows(const struct json_t *fields, const struct object *old, struct js_error *e);

/* Adds what the field `naming` lacks to fields that are to replace `old` (may be NULL). */
void flow_naming_complete(struct json_t *fields, const struct object *old, struct io *io);
/* Adds the field `naming` to the fields of a flow that lacks it, so that its names stay the same in another region. */
void flow_naming_pin(struct json_t *fields, const struct object *o);
/* Appends its sources and targets that are no connectors, as it names them. A newline follows each. */
void flow_stations_print(struct buf *names, const struct object *o);
/* Returns the number that tells a source, given without its options, from the same one in other installations. */
uint64_t flow_naming_seed(const struct object *o, struct slice connector, struct slice resource);
/* Appends the tables of `flow recopy` for a source, given without its options, or for the sink if `connector` is empty: a JSON
 * object with the time of each request. Appends nothing if there are none. */
void flow_recopies_print(struct buf *to, const struct object *o, struct slice connector, struct slice resource);
/* Returns false for a flow that was added before format level 7 and keeps keys that different rows or groups may share. */
bool flow_has_distinct_keys(const struct object *o);

enum flow_access {
	FLOW_SEE,  /* the client may read all sources, and use the connectors among them */
	FLOW_RUN,  /* it is also the flow's user, or may write the targets and use the bucket */
	FLOW_SAVE, /* everything that the fields name exists, and may be used */
	FLOW_TEST, /* the same, but the stations to which it writes need not exist yet */
};
/* Returns false with *e set if the fields are invalid, or if the client lacks that access. */
must_check bool flow_allows(struct flows *flows, struct local_client *client, struct slice name,
	const struct json_t *fields, enum flow_access access, struct js_error *e);
must_check bool flow_object_allows(struct flows *flows, struct local_client *client, const struct object *object,
	enum flow_access access, struct js_error *e);

/* Checks the rights of the flow's owner, without waiting for a message. With OWNER_DENIED, *e names the missing one. */
enum owner_state flow_owner_state(struct flows *flows, const struct object *object, struct js_error *e);
bool flows_have_on_standby(const struct flows *flows, const struct object *object); /* of any kind of task */
void flow_connectors_print(struct buf *b, const struct object *object); /* their names, with " and " between them */

/* Returns true if the stream is the inbox of this flow, and not of an earlier one with its name. */
bool flow_inbox_is_of(const struct station *s, const struct object *o);
/* Returns true for an application user. Users with subject permissions, who may make backups, see every stream.
 * NULL allowed. */
bool flow_inboxes_are_filtered(const struct auth_session *session);
/* Returns true if the stream is an inbox, and the session is of such a user, who may not see its flow. `flows` may be NULL. */
bool flow_inbox_is_hidden(struct flows *flows, const struct auth_session *session, const struct station *s);

/* Returns what the flow's sources keep in other systems, as an array of {source, claim, advice}, or NULL for nothing. It
 * leaves out the claims that the fields `successor` (may be NULL) also have. */
must_check struct json_t *flow_claims_new(
	const struct flows *flows, const struct object *o, const struct json_t *successor);
/* Lets the sources of a paused flow store their first position, if `s` is its inbox. This follows only a user's change, so
 * a flow that is restored from a backup connects to nothing. */
void flow_begin_sources(struct flows *flows, const struct object *object, const struct station *s);

/* ---- reports ---- */

enum flow_detail {
	FLOW_DETAIL_COUNTS, /* for FLOW_SEE; the others need FLOW_RUN */
	FLOW_DETAIL_ERRORS, /* also why it waits, and its last error */
	FLOW_DETAIL_LOG,
};
/* Appends the members that describe the flow on one partition, which this node leads. */
void flow_status_print(
	struct buf *b, struct flows *flows, const struct object *object, struct station *s, enum flow_detail detail);

#define FLOW_COUNTS(COUNT)                                                                                             \
	COUNT(read)        /* inputs that have ended, in whatever way */                                               \
	COUNT(written)     /* outputs that the target has */                                                           \
	COUNT(unmatched)   /* inputs for which `where` was not true */                                                 \
	COUNT(dropped)     /* inputs for which the step gave nothing */                                                \
	COUNT(failed)      /* inputs that became dead letters */                                                       \
	COUNT(unreadable)  /* inputs that are not JSON, or have a wrong type */                                        \
	COUNT(late)        /* inputs of which a window was over */                                                     \
	COUNT(over_limit)  /* those for whose key there was no room */                                                 \
	COUNT(calls)       /* requests to the service that have ended */                                               \
	COUNT(call_errors) /* those without a usable answer */                                                         \
	COUNT(call_us)     /* their durations, added up */
enum flow_count {
#define COUNT(name) FLOW_COUNT_##name,
	FLOW_COUNTS(COUNT)
#undef COUNT
		FLOW_COUNT_KINDS
};
const char *flow_count_name(enum flow_count count);

/* The lag of a flow's sources outside, added up (struct source_lag). -1: none of them has this statistic at present. */
struct flow_backlog {
	int64_t msgs, bytes, held_bytes;
	int64_t large_since_ns; /* since when one has been far behind; 0: none is */
};
#define FLOW_BACKLOG_UNKNOWN ((struct flow_backlog) { -1, -1, -1, 0 })
/* Has no statistics unless `s` is the flow's inbox, and this node leads it. */
struct flow_backlog flow_backlog_of(const struct flows *flows, struct slice name, const struct station *s);

/* The state of an aggregate. The last three are zeroed unless a window is open. */
struct flow_window_stats {
	uint64_t keys, keys_max, bytes;
	int64_t next_close_ns, progress_ns;
	struct slice slowest; /* borrowed for the turn: the stream with that progress */
};
/* Returns false unless `s` is the inbox of a flow that aggregates, and this node has loaded its state. */
must_check bool flow_windows_of(
	const struct flows *flows, struct slice name, const struct station *s, struct flow_window_stats *f);

/* A flow on a partition that this node leads. Borrowed for the call. */
struct flow_stats {
	struct slice account, name, stream;
	const uint64_t *counts; /* by enum flow_count, since the start of this node */
	uint64_t lag, missed;
	uint64_t open_keys, state_bytes, overdue_ns; /* of an aggregate, with has_state */
	bool has_state;
	struct flow_backlog backlog;
	bool is_waiting, is_paused;
};
void flows_each(struct flows *flows, void (*each)(void *arg, const struct flow_stats *f), void *arg);
enum flow_state { FLOW_STATE_RUNNING, FLOW_STATE_PAUSED, FLOW_STATE_STARTING, FLOW_STATE_WAITING };
/* Returns the state on a partition that this node leads. *since_ns is the time of the flow's last error, or 0. */
enum flow_state flow_state_of(struct flows *flows, struct slice name, struct station *s, int64_t *since_ns);

/* A request that asks the leaders of all partitions, or reads their messages, with the rights of a client. */
enum flow_query_kind {
	FLOW_QUERY_LIST,
	FLOW_QUERY_INFO,
	FLOW_QUERY_STARTED, /* the same, when the flow has its groups, or after a few seconds */
	FLOW_QUERY_LOGS,
	FLOW_QUERY_TEST,
};
/* The caller's memory, zeroed except for the first fields. */
struct flow_query {
	void (*done)(struct flow_query *q); /* calls flow_query_deinit; never from inside flow_query_start */
	struct local_client client;         /* opened by the caller */
	struct js_error error;
	struct json_t *result; /* owned; NULL with an error */
	/* private */
	struct list link;
	struct flow_status_poll *status_poll;
	struct flow_trial *trial;
};
/* Returns false with q->error set if it has failed at once. `body` is that of a test, and borrowed for the call. */
must_check bool flow_query_start(struct flow_query *q, struct flows *flows, enum flow_query_kind kind,
	struct slice name, const struct json_t *body);
void flow_query_deinit(struct flow_query *q); /* also cancels it, and closes the client */

/* Calls `each` for the streams to which the flows that read `source` send a message. `m` is NULL if it is no longer
 * stored: then for all that they name. */
void flows_each_target(struct flows *flows, const struct station *source, const struct stream_msg *m,
	void (*each)(void *arg, const struct station *target), void *arg);

#endif
