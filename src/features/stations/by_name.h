/* SPDX-License-Identifier: Apache-2.0 */
/* by_name — JetStream requests that name a station instead of a stream, as operations over its partitions
 * (docs/internals/by-name.md). Their request has "station" (the stream name), "verb" (the subject of the row), and if
 * the client has sent them "group", "filter" (the rest of the subject) and "body". With "shows_filter", a group is
 * reported with the station's name as its filter. An operation that succeeds leaves the answer in the member "answer" of
 * its result. */
#ifndef THEBES_STATION_REQUESTS_BY_NAME_H
#define THEBES_STATION_REQUESTS_BY_NAME_H

#include "station_operation.h"

/* ---- by_name_reports.c ---- */

/* Refuses the request, and names the first partition as the stream with which `what` works. */
void by_name_refuse(struct station_operation *op, const char *what);
/* Returns true, and leaves the part out, if the answer shows that it has no leader or does not exist. */
bool by_name_tolerate(struct station_operation *op, unsigned part, json_t *answer);
operation_step by_name_group_report; /* from the `group` of the parts */
extern operation_step *const by_name_stream_info_steps[], *const by_name_stream_declare_steps[];
extern operation_step *const by_name_names_steps[], *const by_name_list_steps[];

/* ---- by_name_declarations.c ---- */

operation_step by_name_stream_declaration_check; /* compares the body with the answer */
/* Returns the request for partition 1 of a group that has the configuration `present`. Both arguments are borrowed. */
json_t *by_name_group_declaration_new(json_t *body, json_t *present);

/* ---- by_name_groups.c ---- */

/* Returns the kind of a consumer that cannot span partitions, such as "a push consumer"; NULL if it can. */
const char *consumer_kind_of_one_partition(json_t *config);
bool consumer_spans_partitions(json_t *info);
void member_remove(json_t *object, const char *name); /* in any case of letters, as the server reads it */
extern operation_step *const by_name_info_steps[], *const by_name_create_steps[], *const by_name_delete_steps[],
											  *const by_name_pause_steps[];

#endif
