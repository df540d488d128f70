/* SPDX-License-Identifier: Apache-2.0 */
/* api_table — the rows of requests. A row alone decides where its request runs, what it waits for, and which rights are
 * checked. The rows are in the files of operations.def.
 *
 * REQUEST(name, subject after $JS.API., response type, names, tail, body, runs_on, order, rights, links[, AUDIT(…)])
 *   name: api_NAME gets the request where it runs, and answers it
 *   names: number of tokens after the subject: a stream, then a consumer
 *   tail: MORE passes further tokens to the handler; END refuses them. Permissions name subjects, so a request must not
 *     have several
 *   body, runs_on, order: a value of enum api_body, api_runs_on and api_order, without its prefix
 *   rights: api_rights_NAME checks what the permission for the subject does not cover, on the node of the client
 *   links: a value of enum links_rule, without its prefix: who may send it over a leaf connection, a gateway or an import
 *   AUDIT(kind, action, target, members of the request, members of the answer): see struct change_row; without prefixes
 *
 * READ_REQUEST(name, subject after $JS.API., names, runs_on, rights, links) is a request that is answered with messages
 * and statuses, not with JSON. api_NAME gets the message itself, with all further tokens. */
#ifndef THEBES_API_TABLE_H
#define THEBES_API_TABLE_H

#include "thebes/js_error.h"
#include "thebes/operation_links.h"
#include "thebes/router.h"

struct api_account;
struct api_request;

enum api_tail { API_TAIL_END, API_TAIL_MORE };

enum api_body {
	API_BODY_ANY,
	API_BODY_SOURCE, /* any; a mirror or source sends the request for its consumer (source_identity.h) */
	API_BODY_EMPTY,  /* any body but an object without members is refused (10038) */
	API_BODY_TEXT,   /* may have long strings, whose parsing counts against the turn */
	API_BODY_SCHEMA, /* the same, also for its answer; it waits for a turn with room */
};

/* In a cluster. */
enum api_runs_on {
	API_ON_STREAM,       /* the leader of the stream in the subject; of the catalogue if the stream is unknown */
	API_ON_REPLICA,      /* a current replica of that stream, if the client's node has one; else its leader */
	API_ON_SOLE_REPLICA, /* as API_ON_STREAM, but on the node of the client if the stream has several replicas */
	API_ON_CATALOGUE,    /* the leader of the catalogue */
	API_ON_ANY_NODE,     /* the node of the client: it works without a leader */
};

/* The earlier requests of its account that a request waits for. All but the first three change the catalogue. */
enum api_order {
	API_ORDER_FOLLOWS,         /* changes of the stream that it names, if it names one */
	API_ORDER_LISTS,           /* on a single node, all publishes that were acknowledged early */
	API_ORDER_READS_USERS,     /* changes of users and objects */
	API_ORDER_CHANGES_USERS,   /* the same */
	API_ORDER_CHANGES_SCHEMAS, /* all changes of streams and schemas (schemas.h) */
	API_ORDER_CHANGES_STREAM,  /* changes of its stream, and of schemas */
	API_ORDER_FREES_SUBJECTS,  /* the same */
	API_ORDER_TAKES_SUBJECTS,  /* the same, and those that free subjects */
};

/* A request as it arrives. Everything is borrowed for the call. */
struct api_arrival {
	struct api_account *home;
	const struct msg *msg;
	size_t prefix_n;     /* the length of `$JS.API.` or `$JS.DOMAIN.API.` */
	struct slice names;  /* the subject after that of the row */
	struct slice sender; /* for a receiver: the user that the function of the rights has named */
};

/* What the node of the client has found out: only that node has the session. The relay carries it to the leader. */
struct api_rights {
	uint8_t granted; /* enum relay_right */
	struct sink_user sender;
	bool is_refused_here; /* the handler will refuse the request, so it is not relayed */
};

/* Fills the zeroed `rights`. Returns false with *e set to refuse the request at once. */
typedef bool api_rights_fn(const struct api_arrival *q, struct api_rights *rights, struct js_error *e);
typedef void api_handler(struct api_request *r);
typedef bool api_receiver(const struct api_arrival *q); /* returns false for "no responders" */

enum change_kind { CHANGE_IS_SETUP, CHANGE_IS_USE }; /* chooses the section of the audit log */
enum change_target {
	CHANGE_OF_STREAM,  /* a partition of a station, or another stream */
	CHANGE_OF_STATION, /* all its partitions, or another stream */
	CHANGE_OF_GROUP,
	CHANGE_OF_MESSAGE,
	CHANGE_OF_DEAD_LETTER,
	CHANGE_OF_SCHEMA,
	CHANGE_OF_FUNCTION,
	CHANGE_OF_FLOW,
	CHANGE_OF_TAG,
	CHANGE_OF_TIER,
	CHANGE_OF_USER,
	CHANGE_OF_OBJECT,
	CHANGE_OF_NODE,
	CHANGE_OF_CLUSTER,
	CHANGE_OF_REGION,
	CHANGE_OF_CLIENT,
	CHANGE_OF_QUOTA,
	CHANGE_OF_ACCOUNT,
};
/* The entry of the audit log for a request that has succeeded. */
struct change_row {
	enum change_kind kind;
	const char *action;
	enum change_target target; /* gives the kind and name of the entry */
	/* Members, separated by blanks, that become its details. Never list one that may hold a secret or a message. */
	const char *of_request, *of_answer;
};

struct api_row {
	const char *subject, *type;
	unsigned subject_bytes, names;
	enum api_tail tail;
	enum api_body body;
	enum api_runs_on runs_on;
	enum api_order order;
	api_rights_fn *rights;
	enum links_rule links;
	api_handler *handler;           /* of REQUEST */
	api_receiver *receiver;         /* of READ_REQUEST */
	const struct change_row *audit; /* NULL: the audit log does not record it */
};

struct api_table {
	const struct api_row *rows;
	size_t count;
};

/* The row of a request that has none: its handler refuses it. */
extern const struct api_row api_row_unknown;
/* Returns the row with the longest subject that matches the subject after `$JS.API.`, else api_row_unknown. *names is
 * the part after it. */
const struct api_row *api_row_find(const struct api_table *table, struct slice subject, struct slice *names);

static inline bool api_row_changes_catalogue(const struct api_row *row) { return row->order > API_ORDER_READS_USERS; }
/* Returns true if a request has to wait for an earlier one of its account, which changes the catalogue. */
bool api_row_waits_for(const struct api_row *row, const struct api_row *earlier, bool is_same_stream);

#endif
