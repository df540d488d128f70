/* SPDX-License-Identifier: Apache-2.0 */
/* memphis_internal — a request of an SDK, from its arrival to its reply.
 *
 * A request is a chain of steps. A step may start calls of the JetStream API and may name the next step, which runs
 * when all calls are answered. The chain ends after a step that names no other, or with the first error. */
#ifndef THEBES_MEMPHIS_INTERNAL_H
#define THEBES_MEMPHIS_INTERNAL_H

#include <jansson.h>

#include "thebes/http.h"
#include "thebes/inquiry.h"
#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/local.h"
#include "thebes/memphis.h"
#include "thebes/operation_runner.h"
#include "thebes/station_requests.h"
#include "thebes/stored_user.h"

enum {
	SDK_CONTROLS_MAX = 16,
	SDK_REQUESTS_MAX = 4096, /* in progress, of one account */
	SDK_REQUESTS_SLOW = 256, /* beyond that, senders are slowed down */
};

#define SDK_RECONNECT_NS SECONDS(5) /* SDKs try to reconnect every 1 to 2 s */

struct memphis {
	struct memphis_parts parts;
	struct io *io;           /* borrowed */
	struct list tenants;     /* struct tenant (owned) */
	struct list requests;    /* struct sdk_request (owned) */
	struct list attendances; /* members.c (owned), least recently used first */
	size_t attendance_count;
	struct list holds;      /* roll_call.c (owned) */
	struct list roll_calls; /* of sdk_request.roll_call */
	int64_t start_wall_ns;
	uint64_t call_number; /* of the last roll call */
	uint64_t seed;
	struct http http;
	const struct http *port; /* borrowed: `http`, or the port whose guest it is; NULL: none */
	uint64_t next_warning_ns;
	bool is_closed;
};

/* An account, as Memphis names it. */
struct tenant {
	struct list link;
	struct memphis *memphis;
	struct account *account; /* borrowed */
	struct sink control_sink, roll_sink;
	struct sub controls[SDK_CONTROLS_MAX], roll;
	size_t request_count;
	struct map schema_pushes;          /* schemas.c (owned): stations whose schema has changed */
	struct schema_round *schema_round; /* schemas.c (owned): the pushes that are being sent, or NULL */
	struct io_timer schema_timer;
};
struct tenant *tenant_find(const struct memphis *m, const struct account *account); /* NULL */

/* ---- request.c ---- */

struct sdk_request;
typedef void sdk_step(struct sdk_request *r);
typedef void sdk_item_step(struct sdk_request *r, unsigned item);
/* `answer` is borrowed for the call, and may be an error of the API. */
typedef void sdk_answer_fn(struct sdk_request *r, unsigned item, json_t *answer);

/* Of the members of a group; the highest value of all nodes counts. Roll calls carry these numbers. */
enum sdk_presence { SDK_ABSENT = 0, SDK_RECONNECTING = 1, SDK_PRESENT = 2 };

struct roll_call {
	struct inquiry inquiry; /* in memphis.roll_calls; number 0: none is in progress */
	enum sdk_presence presence;
};

struct sdk_request {
	struct list link;
	struct tenant *tenant;
	struct local_client client; /* has the sender's session */
	uint64_t client_id;
	/* Sends `answer`, or `error` if that is not empty. Not called if the server stops. */
	sdk_step *reply;
	const struct control *control;  /* borrowed: of a NATS message */
	struct http_exchange *exchange; /* borrowed: of an HTTP request; NULL if its client is gone */
	struct buf reply_subject;
	enum msg_audience audience;
	struct buf answer, error;
	struct buf denied; /* the last subject that sdk_may has refused */
	size_t charged_bytes;

	json_t *body;         /* owned */
	json_t *notes;        /* owned: an object in which steps keep their results */
	struct buf station;   /* internal name */
	struct buf group;     /* internal name */
	unsigned partitions;  /* of the station; set by sdk_station_find */
	sdk_step *next;       /* NULL: the chain ends */
	sdk_step *on_station; /* for sdk_station_ensure */
	sdk_step *undo;       /* runs after an error, which stays the reply; NULL: none */

	bool is_joining;       /* it creates a member of `group` */
	struct buf connection; /* of the member that it destroys */
	struct roll_call roll_call;

	/* private to request.c */
	struct buf unparsed; /* a large body, until a turn has room for it */
	sdk_step *first;     /* runs after that body is parsed */
	struct list calls;
	unsigned call_count;
	struct operation *op; /* owned; NULL: none */
	struct operation_runner runner;
	sdk_answer_fn *op_done;
	sdk_item_step *each;
	unsigned each_next, each_last;
	struct io_timer timer;
	uint64_t wait_until_ns;
	bool is_undoing;
};

/* Returns a request that the caller completes, and passes to sdk_request_start. */
struct sdk_request *sdk_request_new(struct tenant *t, const struct auth_session *user, sdk_step *reply);
/* Parses the body and runs the first step. The request may be freed when it returns. */
void sdk_request_start(struct sdk_request *r, struct slice body, size_t bytes_max, sdk_step *first);
void sdk_request_free(struct sdk_request *r);
/* Sets the error, unless there is one. */
void sdk_fail(struct sdk_request *r, const char *format, ...) printf_like(2, 3);
static inline bool sdk_has_failed(const struct sdk_request *r) { return r->error.n > 0; }
/* Runs `each` for the items `first` to `last` before the next step, with a limited number of calls in flight. */
void sdk_each(struct sdk_request *r, unsigned first, unsigned last, sdk_item_step *each);
/* Runs the step again soon, because this node has yet to apply a change. Fails the request if that takes too long. */
void sdk_wait(struct sdk_request *r, sdk_step *step);

/* Runs the step after this time, or earlier after sdk_resume. */
void sdk_pause(struct sdk_request *r, uint64_t time_ns, sdk_step *step);
void sdk_resume(struct sdk_request *r);

/* Returns true if this turn has no room for parsing or printing a large text. Then the step runs again soon. */
bool sdk_yield(struct sdk_request *r, sdk_step *step);
/* Counts bytes of JSON that are parsed or printed in this turn. */
void sdk_text_charge(const struct memphis *m, size_t bytes);

/* Returns true if the sender may publish to the subject. */
bool sdk_may(struct sdk_request *r, const char *format, ...) printf_like(2, 3);
/* Sends a request to `$JS.API.` and the subject, and repeats it while there is no leader. Fails the request if its
 * sender may not publish there. Takes over `body`, which may be NULL. `done` may be NULL: then any error fails the
 * request. */
void sdk_call(struct sdk_request *r, unsigned item, json_t *body, sdk_answer_fn *done, const char *format, ...)
	printf_like(5, 6);
/* Runs a request about the r->partitions partitions of r->station, and r->group if that is set, before the next step.
 * The operation runs here, because the allow lists of SDKs have only the subjects of its calls. Takes over `body`, which has
 * the other members. `done` gets the result; if it is NULL, any error fails the request. */
void sdk_operation(struct sdk_request *r, enum station_request request, json_t *body, sdk_answer_fn *done);
bool sdk_answer_is(const json_t *answer, enum js_error_id id);
/* Returns true if the answer is no error; otherwise fails the request with its description. */
bool sdk_answer_check(struct sdk_request *r, const json_t *answer);
/* Publishes a message of the server to the clients of the account. Streams do not store it. */
size_t sdk_push(struct tenant *t, struct slice subject, struct slice header, struct slice payload);

/* ---- fields.c: keys match in any case; a value of another type fails the request ---- */

const char *sdk_text(struct sdk_request *r, const json_t *object, const char *key); /* "" if it is absent */
int64_t sdk_number(struct sdk_request *r, const json_t *object, const char *key, int64_t absent);
bool sdk_flag(struct sdk_request *r, const json_t *object, const char *key, bool absent);
/* Appends the internal form of a name. Returns false, and fails the request, if it is not a valid name of a `kind`
 * such as "Producer". */
bool sdk_name(struct sdk_request *r, const char *kind, const char *name, struct buf *internal);
/* Sets r->station from a field, which may have the external or the internal name. */
bool sdk_station_name(struct sdk_request *r, const char *key);
/* Returns the name of the login without the id of its tenant. The field `username` of a request is never used. */
struct slice sdk_user_name(const struct sdk_request *r);
/* Fails the request with "user U is not allowed to <action> station S", and the permission that sdk_may has missed. */
void sdk_deny(struct sdk_request *r, const char *action);
/* Fails the request with "Station S does not exist". */
void sdk_station_missing(struct sdk_request *r);
struct slice sdk_name_without_tenant(struct slice user);
json_t *sdk_json_text(struct slice text); /* replaces invalid UTF-8 */
json_t *sdk_json_base64(struct slice bytes);
/* Appends the value as compact JSON, and releases it. */
void sdk_json_append(struct buf *b, json_t *value);

/* ---- stations.c ---- */

/* Returns the configuration of a partition in this node's catalogue, or NULL. */
const struct stream_config *sdk_partition(const struct tenant *t, struct slice station, unsigned partition);
const struct station *sdk_partition_station(const struct tenant *t, struct slice station, unsigned partition);
#define SDK_VIOLATIONS_KEY "memphis.schemaverse_to_dls" /* in the metadata: "on" or "off" */
/* Both return true if messages that violate the schema of the station become dead letters. */
bool sdk_station_keeps_violations(const struct tenant *t, struct slice station);
bool sdk_keeps_violations(const struct sdk_request *r);
/* Sets r->partitions. Returns false if the station does not exist. */
bool sdk_station_find(struct sdk_request *r);
/* Runs `then` when all partitions exist. Creates a missing station with the default settings. */
void sdk_station_ensure(struct sdk_request *r, sdk_step *then);
/* Returns true if the sender may produce to some partition of r->station. */
bool sdk_may_produce(struct sdk_request *r);
/* Returns the object `partitions_update` of a reply. */
json_t *sdk_partitions_update(const struct sdk_request *r);

/* ---- members.c ---- */

/* Records the producer, or the member of r->group, that the request creates or destroys, for the lists of clients. */
void sdk_role_begin(struct sdk_request *r);
void sdk_role_end(struct sdk_request *r, bool is_member);
/* Records that the sender's connection has a consumer of this name in r->group. */
void sdk_member_join(struct sdk_request *r, const char *name);
enum sdk_departure { SDK_MEMBER_UNKNOWN, SDK_MEMBER_LEFT, SDK_MEMBER_MAY_BE_LAST };
/* Sets r->group and r->connection, unless the consumer is unknown. */
enum sdk_departure sdk_member_leave(struct sdk_request *r, const char *name);
/* Returns whether a group has members that joined or are joining at this node. `leaver` is a connection that is known
 * to have left, perhaps at another node. */
enum sdk_presence sdk_presence(const struct tenant *t, struct slice subject, struct slice leaver);
/* Both are about the subject to which the members of r->group subscribe. */
void sdk_group_subject_print(struct buf *b, const struct sdk_request *r);
bool sdk_group_has_subject(const struct sdk_request *r, struct slice subject);
void sdk_members_free(struct memphis *m);

/* ---- roll_call.c ---- */

/* Holds r->group on all nodes until sdk_roll_call_end, and runs `then` after all answers or a time-out. */
void sdk_roll_call_begin(struct sdk_request *r, struct slice subject, struct slice connection, sdk_step *then);
void sdk_roll_call_end(struct sdk_request *r); /* also if none is in progress */
/* Returns true if some node may be removing r->group. */
bool sdk_group_is_held(const struct sdk_request *r);
void sdk_roll_subject_print(struct buf *b, struct slice node_id);
extern const struct sink_ops sdk_roll_sink_ops;
void sdk_holds_free(struct memphis *m);

/* ---- group_removal.c ---- */

sdk_step sdk_group_remove; /* unless it has a member; needs r->partitions */
/* As cluster_next, also on a single node. */
bool sdk_node_next(const struct memphis *m, const struct list **at, struct cluster_node *out);

/* ---- schemas.c ---- */

struct station_schema;
must_check bool sdk_schema_attached(const struct tenant *t, struct slice station, struct station_schema *out);
/* Returns true if r->station has a schema, and sdk_yield has put off the step that prints it. */
bool sdk_schema_yield(struct sdk_request *r, sdk_step *step);
/* Both return the object `schema_update` of a reply. */
json_t *sdk_schema_update(const struct tenant *t, struct slice station);
json_t *sdk_schema_none(void);
/* Sets the notes `schema` and `schema_token`, its form in a subject, from a field. */
bool sdk_schema_name(struct sdk_request *r, const char *key);
const char *sdk_schema_mode(bool keeps_violations);
sdk_step sdk_schema_attach_to_station; /* after sdk_schema_name */
sdk_answer_fn sdk_schema_answered;
void sdk_on_schema_changed(void *memphis, struct station *s);
void sdk_schema_pushes_clear(struct tenant *t); /* also initialises */

/* ---- web.c ---- */

void web_init(struct memphis *m);

/* ---- web_dead_letters.c ---- */

/* Finds the station `station_name`. Fails the request unless the sender may send `request`, such as "DLS.LIST". */
bool web_station_open(struct sdk_request *r, const char *request);
enum { WEB_PREVIEW_BYTES = 40 };
/* Sets `message` and `producer` in `to`, from a message of the JetStream API. */
void web_message_convert(json_t *to, const json_t *stored, size_t data_bytes_max);
sdk_step web_overview_answer;

/* ---- web_overview.c ---- */

sdk_answer_fn web_overview_note_partition; /* takes the information of a partition that is shown */
sdk_step web_overview_add_lists;           /* sets the note "lists", and continues with web_overview_answer */

/* ---- the first steps, and the forms of errors ---- */

#define CONTROL(subject, step, error, kib) sdk_step step;
#include "controls.def"
#undef CONTROL
void sdk_error_as_producer(struct buf *out, struct slice error);
void sdk_error_as_object(struct buf *out, struct slice error);
/* The first steps of the MEMPHIS rows of routes.def. */
sdk_step web_users_all, web_users_of_applications, web_user_add, web_user_remove, web_user_change_password;
sdk_step web_station_overview, web_message_details, web_station_purge;
sdk_step web_dead_letters_resend, web_dead_letters_drop, web_dead_letters_configure;
sdk_step web_schema_attach, web_schema_detach, web_schema_details, web_schema_activate;

#endif
