/* SPDX-License-Identifier: Apache-2.0 */
/* A journey in progress. journey.c follows the copies that the server has made, applications.c the messages of clients. */
#ifndef THEBES_JOURNEY_INTERNAL_H
#define THEBES_JOURNEY_INTERNAL_H

#include <jansson.h>

#include "thebes/local.h"
#include "trace.h"

#define CLOCKS_DIFFER_NS SECONDS(5) /* between two nodes, at most */

/* Searches that visit every stream of the account, one after the other. */
struct journey_scans {
	json_t *queue;   /* owned, like the next: steps without a stream; the first is in progress */
	json_t *streams; /* their ids; NULL before the first scan */
	size_t next;     /* in `streams` */
	uint64_t cost, began_ns;
};

struct journey {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct local_client client;
	struct local_call call;
	json_t *messages, *steps; /* owned; the first step is in flight */
	uint64_t search_limit;
	size_t bytes; /* of the answers about messages */
	struct journey_scans scans;
};

/* journey.c */
bool journey_may_read(struct journey *j, const struct station *s);
json_t *journey_link_new(struct slice stream, const char *via);
void journey_append(json_t *message, const char *key, json_t *item /* taken */);
/* Adds the message at a link, unless the journey has it. Returns false if the journey is full. */
bool journey_visit(struct journey *j, json_t *link, bool goes_back, bool goes_forward);
void journey_add_result(struct journey *j, json_t *message, struct slice stream, const char *via, json_int_t seq);

/* applications.c */
/* Returns false, and takes the message of a MESSAGE step out of the journey, if it cannot be the cause that it is named as. */
bool applications_confirm_cause(struct journey *j, json_t *step, json_t *answer);
void applications_follow(struct journey *j, json_t *step); /* a MESSAGE step that is answered */
bool applications_add_step(struct journey *j);             /* false: all scans have ended */
void applications_take_search(struct journey *j, json_t *step, json_t *answer);
void applications_link_traces(struct journey *j); /* at the end */

#endif
