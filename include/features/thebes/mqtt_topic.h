/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt_topic — MQTT has topics and properties where NATS has subjects and headers, and one message may reach clients of both.
 * These pure functions translate between them. Part of the module mqtt_store. Sections are those of MQTT 5. */
#ifndef THEBES_MQTT_TOPIC_H
#define THEBES_MQTT_TOPIC_H

#include "thebes/mqtt_wire.h"
#include "thebes/wire.h"

enum {
	MQTT_SUBJECT_BYTES_MAX = 2048, /* a protocol line of NATS must hold it */
	MQTT_LEVELS_MAX = 128,
};

/* The options of a subscription (section 3.8.3.1). */
enum {
	MQTT_OPTION_QOS = 0x03,
	MQTT_OPTION_NO_LOCAL = 0x04,
	MQTT_OPTION_KEEP_RETAIN = 0x08,
	MQTT_OPTION_RETAINED_IF_NEW = 0x10,
	MQTT_OPTION_NO_RETAINED = 0x20,
};

/* ---- topic.c ---- */

bool mqtt_text_is_valid(struct slice text);
bool mqtt_topic_is_valid(struct slice topic);
/* Appends the subject of a valid topic or filter. Returns false if it exceeds a limit. */
must_check bool mqtt_subject_print(struct buf *to, struct slice topic);
/* The inverse, for any literal subject. The result is a valid topic, but may be too long. */
void mqtt_topic_print(struct buf *to, struct slice subject);

struct mqtt_pattern {
	struct slice share;   /* the name of a shared subscription; else empty */
	struct slice subject; /* with the wildcards of NATS */
	struct slice parent;  /* `a` for `a/#`, which matches that level too; else empty */
};
/* Returns false if the filter is invalid or too long. *out borrows from `filter` and from `room`, which is cleared. */
must_check bool mqtt_pattern_parse(struct slice filter, struct buf *room, struct mqtt_pattern *out);
static inline bool mqtt_filter_is_shared(struct slice filter) { return slice_has_prefix(filter, SLICE("$share/")); }

/* ---- headers.c ---- */

#define MQTT_QOS_HEADER SLICE("Nmqtt-Pub")

/* Writes the header block for NATS into the empty `to`; nothing if there are no headers. expiry_s: -1 for none. */
void mqtt_header_print(struct buf *to, struct slice forwarded, unsigned qos, int64_t expiry_s);
/* Appends the properties for a message of a NATS client. Returns its expiry in seconds, or -1. */
int64_t mqtt_properties_of_header(struct buf *to, struct slice header, struct slice reply);

#endif
