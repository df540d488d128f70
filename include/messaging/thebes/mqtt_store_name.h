/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt_store_name — the stream with the MQTT sessions and messages of an account (docs/internals/MQTT.md). It belongs to the
 * server: it receives no published messages, no permission covers it, and the API reserves its name. */
#ifndef THEBES_MQTT_STORE_NAME_H
#define THEBES_MQTT_STORE_NAME_H

#include "thebes/base.h"

#define MQTT_STORE_NAME "mqtt~store"

/* In msg.flags, above those of the router: the station of this account and cluster has stored the message already. */
enum { MSG_STORED_BY_MQTT = 1 << 30 };

static inline bool stream_name_is_of_mqtt(struct slice name) { return slice_eq(name, SLICE(MQTT_STORE_NAME)); }

#endif
