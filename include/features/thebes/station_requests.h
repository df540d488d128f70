/* SPDX-License-Identifier: Apache-2.0 */
/* station_requests — requests about stations and groups, over all partitions (docs/internals/station-requests.md).
 *
 * An operation (thebes/operation.h) turns one request into calls of the JetStream API, and their answers into one result.
 * With one call in flight at a time, partitions change in order, and a failure leaves no gap between them. */
#ifndef THEBES_STATION_REQUESTS_H
#define THEBES_STATION_REQUESTS_H

#include "thebes/js_error.h"
#include "thebes/operation.h"

enum station_request {
#define STATION_REQUEST(name, subject, type, steps, links) REQUEST_##name,
#include "thebes/operations.def"
	STATION_REQUEST_COUNT
};
const char *station_request_subject(enum station_request request); /* such as "STATION.INFO" */

enum { CANCEL_SEQS_MAX = 500 };     /* delayed messages in one THEBES.SCHEDULE.CANCEL */
enum { JOB_PAGE_MAX = 256 };        /* jobs in one THEBES.JOB.LIST */
#define JOB_WAIT_NS_MAX SECONDS(30) /* of one request for a job */

/* Takes over `body`; an invalid one fails the operation. The result is the answer to the request. After a failure it has
 * the member "error", and what was done until then. */
struct operation *station_operation_new(enum station_request request, json_t *body);
/* Notes that the calls go to nats-server, where a new group gets no retry policy. */
void station_operation_set_nats_server(struct operation *op);
json_t *station_error_new(enum js_error_id id, const char *text /* may be NULL */); /* returns {"error":{…}} */
json_t *station_error_of(const struct js_error *e); /* the same, with its cause and details */

/* ---- partial results: they have "partial": true, and the streams that they lack in "unavailable" ---- */

void partial_mark(json_t *result, const char *stream);
void partial_copy(json_t *to, json_t *from /* may be NULL */); /* marks `to` with each stream that `from` lacks */
/* Appends "partition 2 of station orders (stream orders$2)", or "stream ORDERS". */
void partial_print_stream(struct buf *to, const char *stream);
void partial_print(struct buf *to, json_t *result); /* appends a sentence that names the streams */
/* Returns the first of the "partitions" of STATION.INFO that has a leader, and with it the settings; borrowed. */
json_t *infos_first_led(json_t *infos);
bool answer_is_outage(json_t *answer); /* an error that may end when the stream has a leader again */

/* ---- lists in pages: a request with "offset" gets one page, and in "next" the "cursor" of the following one ---- */

#define GROUPS_OMITTED_KEY "groups_omitted" /* in the information of a stream: the number that its "groups" lacks */
const char *station_list_key(enum station_request request); /* the member with the entries; NULL: it is no such list */
void station_list_carry(json_t *page, json_t *earlier /* may be NULL */); /* adds what the earlier pages have lacked */

/* ---- groups: one durable pull consumer on each partition, all with the same name ---- */

#define GROUP_ORDERED_BY_KEY "thebes.ordered_by" /* in the metadata of a consumer */
#define GROUP_WHERE_KEY "thebes.where"
/* A guard is a consumer that the command line creates beside a group to reset it where the server cannot. No group has
 * such a name. */
#define GUARD_SUFFIX "~reset"
bool consumer_name_is_guard(struct slice name);
#define GUARD_SETTINGS "thebes_settings" /* keys of its metadata */
#define GUARD_POSITION "thebes_position"

json_t *consumer_group_defaults(void); /* returns a configuration without a name */
/* Gives a new group the default retry delays and limit of deliveries, unless `changes` (a merge patch; may be NULL) or
 * the station has others. */
void group_config_add_retries(json_t *config, json_t *changes, json_t *stream_info);
/* Appends the name that users see for a consumer: `billing.eu` for `billing#eu`. */
void consumer_group_print_name(struct buf *to, struct slice consumer);
/* Appends the subject on which the members of a group send messages to each other: `$GROUP.orders.billing`. `stream` is any
 * partition of the station. */
void group_channel_print(struct buf *to, const char *stream, const char *consumer);
/* Returns why the group does not make progress, from the result of a GROUP.INFO with "clients", also from one that has
 * failed for lack of a leader. NULL if that is not known. */
json_t *group_findings_of(json_t *result);
bool name_is_token(const char *name);                 /* a possible name of a stream or consumer */
unsigned stream_partition_number(const char *stream); /* 0 for a stream that is no partition */

#endif
