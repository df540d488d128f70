/* SPDX-License-Identifier: Apache-2.0 */
/* region — keeps an account as a read-only copy of one in another cluster, and switches between the two
 * (docs/internals/regions.md). The side that follows makes all requests, over a private leaf connection:
 *
 *   controller, on the catalogue's leader ──DESCRIBE, FENCE, …──────> the other catalogue's leader
 *   copier, on each stream's leader       ──READ────────────────────> the other stream's leader
 *
 * The account's role is an object. Loop thread only. */
#ifndef THEBES_REGION_H
#define THEBES_REGION_H

#include "thebes/task.h"

#define REGION_KIND "region"
#define REGION_NAME "self"
/* The origin under which a copy stores its position (thebes/origins.h). */
#define REGION_ORIGIN ((struct origin) { SLICE("~region"), 0 })
enum { REGION_STATIONS_MAX = 64, REGION_LISTED_MAX = 1000, REGION_PEERS_MAX = 16 };
/* Of chunks that wait until they add up to a state of the origin: in memory for one stream, and for all. */
enum { REGION_SPOOL_MEMORY_BYTES = 8 * 1024 * 1024, REGION_SPOOLS_MEMORY_BYTES = 128 * 1024 * 1024 };
/* Above this size a first copy stores them at once. Others begin again at so many times the origin's messages. */
enum { REGION_UPDATE_BYTES_LARGE = 64 * 1024 * 1024, REGION_UPDATE_EXCESS_MAX = 8 };

struct api;
struct leafs;
struct regions;

/* Everything is borrowed; `membership` is NULL on a single node. */
struct regions *regions_new(
	const struct api *api, const char *server_name, struct membership *membership, struct tasks *tasks);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void regions_attach(struct regions *regions, struct api *api);
struct regions *regions_of_api(const struct api *api);
void regions_connect(struct regions *all, struct leafs *leafs); /* these close before regions_free */
void regions_close(struct regions *all);                        /* after tasks_free. NULL allowed, as in the next two */
bool regions_are_closed(const struct regions *all);
void regions_free(struct regions *all);

/* ---- the role of an account (state.c) ---- */

/*   NONE ──follow──> FOLLOWING ──promote──> PROMOTING ──drained, or unreachable──> PRIMARY ──a copy is promoted──> FENCED
 *     │                  ^───────────────────────follow───────────────────────────────┴──────────────────────────────┘
 *     └──a copy asks for it──> PRIMARY */
enum region_role { REGION_NONE, REGION_PRIMARY, REGION_FOLLOWING, REGION_PROMOTING, REGION_FENCED, REGION_ROLE_COUNT };

struct region_state {
	enum region_role role;
	uint64_t id;          /* the same in all regions of the account; 0 until the first contact */
	uint64_t side;        /* differs between them */
	uint64_t epoch;       /* rises with each promotion */
	uint64_t fenced_by;   /* a side */
	uint64_t replicas;    /* of new copies; 0: as at the origin, as far as there are nodes */
	uint64_t patience_ms; /* PROMOTING: after so long without contact the switch is given up; 0: never */
	uint64_t contact_ns;  /* the last one before an unplanned promotion, on the wall clock */
	bool is_joining;      /* it becomes FOLLOWING when the other side has answered */
	bool is_unplanned;    /* the last promotion was */
	bool owes_fence;      /* and the old side has not been reached since */
	struct buf url, user, password, credentials, ca;
	struct buf stations; /* globs; a comma follows each */
	uint64_t revision;   /* of the object; 0: there is none */
};
void region_state_load(struct region_state *out, const struct catalogue *catalogue, struct slice account);
void region_state_deinit(struct region_state *s);
void region_state_print(struct buf *b, const struct region_state *s); /* with the password */
/* Stores the state, unless the object has changed since it was loaded. */
void region_state_put(const struct region_state *s, struct catalogue *catalogue, struct slice account,
	struct slice user, struct object_req *r);

/* Returns the epoch of the object's account, at least 1. Sets *is_shared if the object runs only in the writable region. */
uint64_t region_epoch_of_object(const struct catalogue *catalogue, const struct object *o, bool *is_shared);

/* Returns true for a user who may manage users, or on a server without any. A region reads and writes their hashes. */
bool region_allows(const struct auth_session *user);
/* Returns true if the account may not create or change this stream; without a name, its schemas and users. */
bool region_is_read_only(
	const struct stations *t, const struct catalogue *catalogue, struct slice account, struct slice stream);

/* Returns the name of the role if the account is read-only here, else NULL. *is_partial: some stations stay writable. */
const char *region_read_only_role(const struct catalogue *catalogue, struct slice account, bool *is_partial);

/* ---- requests that change the role (commands.c): they change `s`, or return false with *e set ---- */

struct region_request {
	const struct regions *regions;
	struct slice account, user;
	struct json_t *body; /* may be NULL */
};
typedef bool region_command_fn(const struct region_request *q, struct region_state *s, struct js_error *e);
must_check region_command_fn region_follow, region_promote, region_forget;
/* From the other side. They return true, and leave `s` alone, if there is nothing to change. */
must_check region_command_fn region_greet, region_fence;

/* ---- answers: members of a JSON object ---- */

/* `is_settled`: no change of the account is in flight. */
void region_description_print(struct buf *b, const struct region_request *q, bool is_settled);
must_check bool region_schema_print(
	struct buf *b, const struct region_request *q); /* false: there is no such version */
void region_status_print(
	struct buf *b, const struct regions *all, struct slice account); /* on the catalogue's leader */
/* On the stream's leader, after stream_sync. `was_frozen`: before it. Also removes the consumers that a switch has left
 * without their mirror. `request` is the controller's body, and may be empty. */
void region_stream_status_print(
	struct buf *b, const struct regions *all, struct station *s, bool was_frozen, struct slice request);

/* ---- READ (serve.c) ---- */

struct region_reading;
/* `chunk` is empty, and *e is set, after a failure. Never called from inside region_reading_start. */
typedef void region_reading_fn(void *arg, struct slice chunk, const struct js_error *e);
/* Returns NULL with *e set if the request is refused. The result is valid until `done`, or until it is cancelled. */
struct region_reading *region_reading_start(const struct regions *all, struct station *s, struct slice request,
	region_reading_fn *done, void *arg, struct js_error *e);
void region_reading_cancel(struct region_reading *r);

/* ---- for metrics and alerts ---- */

struct region_lag {
	const char *role; /* static */
	uint64_t epoch, msgs, ns;
	bool is_copy, is_connected;
	bool is_unknown; /* more than `msgs` may be missing, and nothing tells how many */
};
/* Returns false unless the account has a role, and this node leads the catalogue. */
bool region_lag_get(const struct stations *t, struct slice account, struct region_lag *out);

#endif
