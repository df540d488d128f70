/* SPDX-License-Identifier: Apache-2.0 */
/* api_request — a request from its arrival to its answer. */
#ifndef THEBES_API_REQUEST_H
#define THEBES_API_REQUEST_H

#include "thebes/api_table.h"
#include "thebes/api.h"
#include "thebes/client_barrier.h"
#include "thebes/js_json.h"
#include "thebes/operator.h"
#include "thebes/wire.h"

struct api_account {
	struct list link;
	struct api *api;
	struct account *account;
	struct sink api_sink, user_sink, ack_sink, flow_control_sink;
	struct sub api_sub, ack_sub, flow_control_sub, domain_sub;
	struct list station_runs; /* stations.c: its requests about stations and groups */
	struct list named_runs;   /* by_name.c: its JetStream requests about stations by name */
	unsigned named_run_count;
	uint64_t total, errors;       /* answered requests */
	unsigned direct_batches;      /* direct gets of several messages in progress */
	struct api_queue {            /* thebes/api_queue.h */
		struct list requests; /* of api_request.link_by_wait, oldest first */
		unsigned count;
		struct fair_step step;
		bool is_running;
	} queue;
	bool is_system; /* when it was subscribed */
	bool is_enabled;
};

/* A request for one message: by sequence, the last of a subject, or the next of a subject from a sequence or a
 * time on. */
struct api_get {
	struct slice subject;                  /* in api_request.tail; empty: by sequence */
	unsigned searches;                     /* for the last message, after the first one */
	struct stream_time_search time_search; /* if has_start_time */
	bool is_last, has_start_time, no_header;
};

/* The state of a handler that needs more than struct api_request has. It is freed with its request. */
struct api_extension {
	void (*free)(struct api_extension *x);
};

/* A request about dead letters. Its group is in api_request.consumer, the subject of a copy in api_request.tail. */
struct api_dls {
	uint64_t id, from, limit, end_id;
	enum dead_cause cause;
	bool is_all, is_to_station, is_once, follows_key, is_copy, is_cancel, may_overwrite;
	struct station_resend resend;
};

/* What the audit log records about a request (audit/changes.c). */
struct api_change {
	struct buf actor, details;
	struct buf settings; /* of the consumer before the request */
	const char *action;  /* NULL: that of the row */
	bool is_settled;     /* it is recorded, or changes nothing */
};

/* See thebes/api_answer_memory.h. */
struct api_answer_memory {
	size_t bytes, wanted_bytes; /* charged; awaited */
	api_handler *again;
};

/* The end of a request's stream when the request arrived, including the messages in flight. */
struct api_stream_end {
	uint64_t group, term;
	uint64_t next_seq; /* 0: not known */
};

struct api_request {
	struct list link, link_by_wait;
	struct list link_by_change; /* in api.changes */
	uint64_t arrival_ns;        /* io_now_precise_ns */
	uint64_t arrival;           /* number of the request */
	struct api_stream_end end;
	struct client_barrier barrier; /* ends with the request */
	const struct api_row *row;
	struct api *api;
	struct account *account;
	const struct auth_session
		*session;           /* borrowed for the call of the handler; NULL on other nodes, and after a wait */
	struct sink *from;          /* borrowed like the session; may be NULL */
	struct api_account *home;   /* of the account; invalid when the api is closing */
	const char *type;           /* response type */
	char *reply;                /* owned, as all strings here */
	enum msg_audience audience; /* of the answer */
	char *stream, *consumer, *tail;
	char *audited;     /* the request's subject if there are subscribers to API audits, else NULL */
	struct buf client; /* of api_client_print */
	struct buf body, answer_header;
	struct api_answer_memory memory;
	struct js_error error;
	struct api_extension *extension; /* owned; may be NULL */
	/* at most one of these is in progress */
	struct catalogue_req catalogue_req;
	struct stream_req stream_req;
	void (*after_sync)(struct stream_req *q); /* api_read_after_sync */
	struct consumer_req consumer_req;
	uint64_t previous_seq; /* of a consumer that is reset; 0: none */
	struct num_pending_waiter num_pending_waiter;
	struct stream_read read;
	struct stream_subject_scan walk;
	struct api_get get;
	struct api_change change;
	struct stream_survey survey;
	union { /* of different handlers; every request is zeroed, so its size costs time */
		struct api_dls dls;
		struct stream_accept_loss accept;
		struct group_accept_loss catalogue;
	};
	struct operator_req operator_req;
	struct stream_config config;
	struct buf leftovers; /* of mirror_leftovers_list */
	struct slice filter;
	uint64_t seq, wait_until_ns;
	uint64_t list_total, list_offset;           /* of a list that is being gathered */
	uint64_t catalogue_index;                   /* in a cluster: the entry of the change that this request made */
	void (*when_spread)(struct api_request *r); /* waits until the other nodes have applied that entry */
	void (*when_served)(struct api_request *r); /* waits in the queue of its account */
	int64_t pause_until_ns;
	bool is_recovery;        /* waits until its stream is in service again */
	bool is_direct;          /* DIRECT.GET: the answer is the message itself, or a status */
	char *replica_subject;   /* owned: the subject of a DIRECT.GET that a follower answers; else NULL */
	size_t replica_prefix_n; /* the length of its `$JS.API.` */
	bool did_create, no_erase;
	bool is_read_only;            /* a region has frozen the stream: the handler may change only local groups */
	bool reports_later_partition; /* with the error "stream not found" */
	uint8_t rights;               /* enum relay_right, as the row's function has granted them */
	struct buf sender, sender_version; /* struct sink_user, if that function has set it */
	bool in_catalogue, has_changed;    /* the configuration is being written to the catalogue; it was written */
};

enum { LIST_LIMIT = 256, NAMES_LIMIT = 1024, SUBJECTS_LIMIT = 100000 };

/* Appends `,"message":{…}`. */
void api_message_print(struct buf *b, const struct stream_msg *m, bool with_header);

/* Records the request once, if its row has AUDIT. api_answer calls it; `answer` may be empty. */
void api_change_record(struct api_request *r, struct slice answer, bool is_outcome_unknown);
/* Appends `,"later_partition":N` if the requested stream is a missing partition before another one. */
void api_later_partition_print(struct buf *b, const struct api_request *r);
struct slice api_reply(const struct api_request *r);
struct station *api_station(struct api_request *r);                       /* NULL: answered (10059, 10008) */
struct consumer *api_consumer(struct api_request *r, struct station **s); /* NULL: not found, and answered */
/* The next seven functions end and free the request. `fields` is `,"k":v…`, appended after the type, and freed; NULL:
 * none. */
void api_answer(struct api_request *r, struct buf *fields);
/* Answers with a stored message. Only the client gets it: it is not repeated in an advisory, and not counted as a
 * request. */
void api_answer_message(struct api_request *r, struct buf *fields);
/* The same, with a zero byte and `bytes` after the JSON. */
void api_answer_with_bytes(struct api_request *r, struct buf *fields, struct slice bytes);
void api_fail(struct api_request *r); /* with r->error */
/* `text` replaces the {…} in the text of the error, or is appended to it; may be NULL. */
void api_refuse(struct api_request *r, enum js_error_id id, const char *text);
void api_refuse_for(struct api_request *r, enum js_error_id id, enum js_cause cause, const char *text);
/* Returns true for Thebes's own requests, and for a local client on any node. JetStream clients get no new member. */
bool api_answer_has_cause(const struct api_request *r);
void api_refuse_err(struct api_request *r, enum err e); /* no answer if the outcome is unknown */
void api_refuse_closed(struct api_request *r); /* the stream was closed during a read: deleted, or moved away */
void api_drop(struct api_request *r);          /* without an answer */
/* Returns false if the stream is in doubt; the request is refused then (10077). */
must_check bool api_may_change(struct api_request *r, const struct station *s);
/* Returns true if the stream has assigned the sequence after the request arrived, or has yet to. The request must
 * not act on that message, which its own connection may have sent. */
static inline bool api_seq_is_later(const struct api_request *r, uint64_t seq)
{
	return r->end.next_seq && seq >= r->end.next_seq;
}
/* Calls `then` when everything in flight of the stream is applied; later messages may be applied by then too. If the
 * stream is in doubt, `then` runs at once and can read only. */
void api_after_sync(struct api_request *r, struct station *s, void (*then)(struct stream_req *q));
/* The same for a request that only reads. It succeeds even if a full disk refuses what is in flight. */
void api_read_after_sync(struct api_request *r, struct station *s, void (*then)(struct stream_req *q));
/* Parses the body and extracts `params`. *root must be released by the caller; NULL if there is no body. Returns
 * false if the body is invalid; the request is answered then (10025). */
must_check bool api_body(struct api_request *r, const struct js_param *params, size_t count, struct json_t **root);
/* Reads a number of sequences to skip (thebes/stream/skips.h); 0 if `value` is NULL. Returns false with r->error set. */
must_check bool api_skip_count(struct api_request *r, const struct json_t *value, int64_t *count);
void api_wait(struct api_request *r); /* calls api_stream_answer once api_stream_ready(r) */

/* Publishes an advisory. event: CREATED, UPDATED or DELETED. */
void api_advise_stream(const struct api_request *r, const char *event, const char *action);
/* Appends the JSON members that describe the sender of a request. Appends nothing if no advisory can have a subscriber, or if
 * the account may not learn who the sender is. */
void api_client_print(struct buf *b, const struct api_account *a, const struct msg *m);
struct api_request *api_request_new(struct api_account *a, const struct msg *m);
/* Returns a DIRECT.GET; `names` is the subject after these two tokens. */
struct api_request *api_direct_request_new(struct api_account *a, struct slice names, const struct msg *m);
void api_time_print(struct buf *b, int64_t ns); /* in quotes; 0 is Go's zero time */
char *api_text(struct slice s);                 /* a copy, owned by the caller */
char *api_next_name(struct slice *names);       /* removes the first token, and returns a copy of it */

#endif
