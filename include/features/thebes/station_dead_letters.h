/* SPDX-License-Identifier: Apache-2.0 */
/* station_dead_letters — what the command line and the REST API share in their work on the messages and dead letters of all
 * partitions. `infos` is the member "partitions" of the answer to STATION.INFO. Part of the module stations; pure
 * functions. */
#ifndef THEBES_STATION_DEAD_LETTERS_H
#define THEBES_STATION_DEAD_LETTERS_H

#include "thebes/js_reply.h"

/* A message or a dead letter of a station. */
struct station_ref {
	unsigned part; /* index in `infos` */
	uint64_t id;
};
/* Parses PARTITION:NUMBER, or NUMBER if there is one partition. Returns false also if there is no such partition. */
must_check bool station_ref_parse(json_t *infos, const char *text, struct station_ref *out);

/* Returns true if the body has where, since or until. A change of all then goes page by page, and starts no job. */
bool letters_request_searches(json_t *request);

void stream_print_subject(struct buf *to, json_t *info); /* appends its first one, with `final` for each wildcard */
/* Returns true for a stream with retention ack and without groups: it drops every message. */
bool stream_keeps_nothing(json_t *info);

#endif
