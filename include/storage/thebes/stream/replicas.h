/* SPDX-License-Identifier: Apache-2.0 */
/* replicas — streams whose number of replicas is `auto`. The server chooses the number, and the cluster raises it as it
 * grows. Part of the stream module.
 *
 * Such a stream has AUTO_REPLICAS_KEY in its metadata, with the chosen number as its value. A client that sends the
 * configuration back therefore shows whether it has edited num_replicas, or has only read it before a raise. A request
 * that is not made from a reply has AUTO_REPLICAS_ON; its num_replicas is then the minimum. */
#ifndef THEBES_STREAM_REPLICAS_H
#define THEBES_STREAM_REPLICAS_H

#include <jansson.h>

#include "thebes/stream/config.h"

/* Not below `thebes.`, because version 0.6.0, which had to store it, refused unknown keys there. */
#define AUTO_REPLICAS_KEY "thebes_auto_replicas"
#define AUTO_REPLICAS_ON "on"
#define AUTO_REPLICAS_METADATA "{\"" AUTO_REPLICAS_KEY "\":\"" AUTO_REPLICAS_ON "\"}"
#define AUTO_REPLICAS_WORD "auto" /* in the place of a number, in Thebes's own interfaces */

/* Two replicas stop when either node does, so a stream that cannot have three gets one. */
enum { AUTO_REPLICAS = 3 };

bool stream_config_has_auto_replicas(const struct stream_config *c);
void stream_config_set_auto_replicas(struct stream_config *c, int count);
/* Decides the replicas of `c`, which is parsed from the JSON `request`. `current` is NULL for a new stream. Returns true
 * if the caller has to choose the number of a new stream: at least c->num_replicas. */
bool stream_config_settle_replicas(
	struct stream_config *c, const struct stream_config *current, struct slice request, bool is_creation);

/* The same two for a configuration as JSON. */
bool config_has_auto_replicas(json_t *config);
void config_set_auto_replicas(json_t *config, json_int_t count);
/* Makes the JSON of a request `auto`. */
void config_request_auto_replicas(json_t *config);

#endif
