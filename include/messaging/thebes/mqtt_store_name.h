/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt_store_name — the stream with the MQTT sessions and messages of an account (docs/internals/mqtt.md). It belongs to the
 * server: it receives no published messages, no permission covers it, and the API reserves its name. */
#ifndef THEBES_MQTT_STORE_NAME_H
#define THEBES_MQTT_STORE_NAME_H

#include "thebes/base.h"

#define MQTT_STORE_NAME "mqtt~store"

static inline bool stream_name_is_of_mqtt(struct slice name) { return slice_eq(name, SLICE(MQTT_STORE_NAME)); }
/* The subject of the store only labels its records, so other streams may overlap it. */
static inline bool stream_name_claims_subjects(struct slice name) { return !stream_name_is_of_mqtt(name); }

#endif
