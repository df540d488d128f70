/* SPDX-License-Identifier: Apache-2.0 */
/* station_input — prepares an input of expressions for the messages of a station. Part of the module station. */
#ifndef THEBES_STATION_INPUT_H
#define THEBES_STATION_INPUT_H

#include "thebes/expr.h"
#include "thebes/station.h"

/* Gives the input the name of the station, and its protobuf or Avro schema until the current callback returns. The node
 * needs no replica. Returns NULL, or why the fields of payloads cannot be read yet (static memory). */
must_check const char *station_bind_input(struct station *s, struct expr_input *in);
/* The same, but fills a source, whose name is in `name`. */
must_check const char *station_input_source(struct station *s, struct buf *name, struct expr_source *out);

#endif
