/* SPDX-License-Identifier: Apache-2.0 */
/* station_keys — the key of a message chooses its partition, and with retention by key it replaces the earlier message
 * with that key (src/storage/station/keys.c). Part of the station module. */
#ifndef THEBES_STATION_KEYS_H
#define THEBES_STATION_KEYS_H

#include "thebes/base.h"
#include "thebes/js_error.h"
#include "thebes/own_headers.h"

/* In the metadata of a stream. */
#define RETENTION_KEY "thebes.retention" /* with the value "key" */
#define KEY_PARTITIONS_KEY "thebes.retention.partitions"

enum { KEY_BYTES_MAX = 1024 };

struct stream_config;
/* Checks retention by key against the other settings, and against those that the stream has `now` (NULL: it is new). */
must_check bool keys_config_check(const struct stream_config *c, const struct stream_config *now, struct js_error *e);
/* Returns false with *e set if a stream with retention by key does not take a message with this header block. */
must_check bool keys_check_header(const struct stream_config *c, struct slice header, struct js_error *e);

#endif
