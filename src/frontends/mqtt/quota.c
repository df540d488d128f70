/* SPDX-License-Identifier: Apache-2.0 */
/* The server's receive maximum (section 4.9). A client of version 5 may have that many publishes with QoS 1 and 2 without
 * their last answer. The count begins anew with each connection, and a repeated packet with QoS 2 counts once. */
#include "edge.h"

static uint16_t *quota_find_id(const struct mqtt_connection *c, uint16_t id)
{
	ARRAY_EACH (held, &c->quota.qos2_ids)
		if (*held == id) return held;
	return NULL;
}

enum mqtt_reason mqtt_quota_take(struct mqtt_connection *c, const struct mqtt_delivery *publish)
{
	if (!c->terms.is_v5 || publish->qos == 0) return MQTT_SUCCESS;
	if (publish->qos == 2 && quota_find_id(c, publish->id)) return MQTT_SUCCESS;
	if (c->quota.qos1_count + c->quota.qos2_ids.count >= MQTT_RECEIVE_MAXIMUM) return MQTT_RECEIVE_MAXIMUM_EXCEEDED;

	if (publish->qos == 1)
		c->quota.qos1_count++;
	else
		array_push(&c->quota.qos2_ids, publish->id);
	return MQTT_SUCCESS;
}

static void quota_release_id(struct mqtt_connection *c, uint16_t id)
{
	uint16_t *held = quota_find_id(c, id);
	if (!held) return; /* its PUBLISH came over an earlier connection */
	*held = c->quota.qos2_ids.items[--c->quota.qos2_ids.count];
}

void mqtt_quota_on_answer(struct mqtt_connection *c, enum mqtt_type type, uint16_t id, bool is_refusal)
{
	if (!c->terms.is_v5) return;
	if (type == MQTT_PUBACK) {
		ASSERT(c->quota.qos1_count > 0);
		c->quota.qos1_count--;
	} else if (type == MQTT_PUBCOMP || (type == MQTT_PUBREC && is_refusal)) {
		quota_release_id(c, id);
	}
}
