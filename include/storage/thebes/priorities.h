/* SPDX-License-Identifier: Apache-2.0 */
/* priorities — a station with priorities stores each level under a subject of its own, its lane, so that the index finds an
 * urgent message behind any backlog (docs/internals/delivery.md). Part of the consumer module. */
#ifndef THEBES_PRIORITIES_H
#define THEBES_PRIORITIES_H

#include "thebes/own_headers.h"
#include "thebes/stream/config.h"

#define PRIORITIES_KEY "thebes.priorities" /* in the metadata of a stream */
#define PRIORITY_FORM "a number from 1 (first) to 5"
enum { PRIORITY_FIRST = 1, PRIORITY_DEFAULT = 3, PRIORITY_LAST = 5 };

unsigned priority_of_header(struct slice header); /* the default without that header; 0: its value is invalid */
/* Appends `<stream>.lane.N`, or `<stream>.final` for the default. */
void priority_subject_print(struct buf *b, const char *stream, unsigned priority);
unsigned priority_of_subject(const char *stream, struct slice subject); /* the last one for any other subject */

struct json_t;
bool config_has_priorities(const struct json_t *config); /* of a stream */
/* Returns false with *e set if the stream has priorities, and a setting that excludes them. */
must_check bool priorities_config_check(const struct stream_config *c, struct js_error *e);
/* Returns false with *e set if the settings of a consumer, as JSON, exclude priorities in its stream. */
must_check bool priorities_consumer_check(const char *stream, struct slice config, struct js_error *e);
struct consumers;
must_check bool consumers_allow_priorities(const struct consumers *consumers, struct js_error *e); /* for all */
/* Returns false with *e set if the filter of a consumer would miss the lane with this subject. */
must_check bool consumers_cover_lane(const struct consumers *consumers, struct slice subject, struct js_error *e);

#endif
