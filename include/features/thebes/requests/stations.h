/* SPDX-License-Identifier: Apache-2.0 */
/* The part of src/features/stations in the requests of other modules. */
#ifndef THEBES_REQUESTS_STATIONS_H
#define THEBES_REQUESTS_STATIONS_H

#include "thebes/api_rights.h"
#include "thebes/api_handlers.h"

void api_dead_letters_print(struct buf *b, struct stream *s); /* fields of the stream's state, if it has any */
/* Stores a copy of the message under the subject r->tail, and answers. */
void api_dls_copy_message(
	struct api_request *r, const struct station *s, const struct dead_letter *l, const struct stream_msg *m);
void api_station_runs_end(struct api_account *a); /* without answers */
api_rights_fn api_rights_reset;

/* Returns true if the request names a station by name in the place of a stream. api_by_name then answers it, on this node
 * and in the same call. Pulls are not among these requests. */
bool api_is_by_name(const struct api_row *row, const struct api_arrival *q);
void api_by_name(struct api_request *r);
/* Returns true if the filters of a consumer of this partition select the station's name, but not the subject under which
 * a station by name stores those messages. */
bool consumer_misses_named_messages(struct json_t *config, const char *stream);
void api_named_runs_end(struct api_account *a); /* without answers */

#endif
