/* SPDX-License-Identifier: Apache-2.0 */
/* manage — what the routes about stations, groups, dead letters, schemas, users and the cluster share. Routes that are one
 * request of the API need no handler: see forward.c. */
#ifndef THEBES_WEB_MANAGE_H
#define THEBES_WEB_MANAGE_H

#include "messages/decode.h"
#include "thebes/station_dead_letters.h"
#include "thebes/station_page.h"
#include "thebes/station_requests.h"
#include "thebes/station_settings.h"
#include "web_call.h"

/* The server limits each call of a request about a station, but a station may have thousands of partitions. */
#define MANAGE_TIMEOUT_NS SECONDS(300)

/* ---- forward.c ---- */

/* Returns the parameters that are given, or have a default, and the members of the body. */
json_t *call_members(const struct web_call *c);
/* Appends the name as a token of a subject. Returns false, and ends the call, if no schema can have it. */
must_check bool schema_token_print(struct web_call *c, struct buf *token, const char *name);
/* Reads a duration before now, or an RFC 3339 time. Returns false, and ends the call, if it is neither. */
must_check bool call_parse_time(struct web_call *c, const char *key, const char *text, int64_t *unix_ns);
/* Replies with the part of `items` that the parameters offset and limit select, as the member `key`. */
void call_reply_page(struct web_call *c, const char *key, json_t *items /* borrowed */);
void call_reply_answered_page(struct web_call *c, const char *key, json_t *answer); /* the request has chosen it */
json_t *consumer_name_new(const char *group); /* the inverse of consumer_group_print_name */

/* ---- work.c: work on the partitions of the station in the path ---- */

/* The state of such a call. All members are owned. */
struct station_work {
	json_t *found;   /* the answer to STATION.INFO or GROUP.INFO */
	json_t *body;    /* of each request */
	json_t *results; /* an array */
	json_t *items;   /* that remain to be done, for the route */
	json_t *target;  /* the answer to STATION.INFO about a second station */
	size_t at;       /* in `items`, or among the partitions */
	struct settings settings;
	struct web_decoder decoder;
	struct buf request, consumer; /* the subject is REQUEST.STREAM, or REQUEST.STREAM.CONSUMER */
	web_handler_fn *then;
	struct station_page page;
	struct operation *op;
	web_answer_fn *op_done;
};
struct station_work *work_of(struct web_call *c); /* creates it at the first call */
static inline json_t *work_infos(const struct station_work *w) { return json_object_get(w->found, "partitions"); }
static inline const char *work_stream(const struct station_work *w, size_t part)
{
	return json_get_text(json_array_get(work_infos(w), part), "config.name");
}
json_t *work_station_body(const struct web_call *c); /* returns a body that names the station */
/* Sets `found`, and calls `then`. A change refuses a name that is both a station and a stream; for a read,
 * `found` may be partial. */
void work_find(struct web_call *c, bool is_change, web_handler_fn *then);
void work_reply(struct web_call *c, json_t *answer /* taken */); /* marks it as partial if `found` is */
/* Sends the request with `body` to one stream of `items` after the other. Appends the answers to `results`, with the members
 * "partition" and "stream". The first failure ends the call. */
void work_on_each(struct web_call *c, const char *request, web_handler_fn *then);
/* Sets `items` to the names of the streams whose information has the member; NULL: to all. */
void work_choose(struct station_work *w, const char *member);
/* Collects one page of the lists of the streams in `items` in `results`. Set page.key and page.limit before. */
void work_read_page(struct web_call *c, const char *request, const char *cursor, web_handler_fn *then);
/* Runs the operation of a request here, so the user's allow list needs only the subjects of its calls. The "code" of each error
 * in the result is a status of HTTP. A failure ends the call. */
void work_run(struct web_call *c, enum station_request request, json_t *body /* taken */, web_answer_fn *then);

/* ---- stations.c ---- */

/* Creates the station of the call's body with its groups, sets `found` to the answer about it, and calls `then`. */
void work_add_station(struct web_call *c, web_handler_fn *then);

/* ---- station_report.c ---- */

bool call_may(struct web_call *c, const char *prefix, const char *name); /* may publish to the two together */
json_t *station_report_new(struct web_call *c, json_t *found /* with groups and clients; it is changed */);

/* ---- answers of forwarded routes ---- */

web_answer_fn station_show_purged, station_show_success, group_show, group_show_page, group_show_removed, queue_show,
	queue_show_purged, queues_show_page, schemas_show_page, schema_show, accounts_show_page, alerts_show_page,
	alert_show_one, backup_show_last;

#endif
