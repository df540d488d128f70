/* SPDX-License-Identifier: Apache-2.0 */
/* Prints queued and retained messages. Their topics and payloads are on disk, so a job may wait for a read at each one. */
#include "admin.h"

#include "thebes/message_json.h"

/* `record` is NULL for a delivery with QoS 2 that the client has received: only its packet id is left. */
static void job_print_message(struct mqtt_job *j, const struct mqtt_job_item *item, const struct mqtt_item *record)
{
	struct buf text = { 0 };
	if (item->state) json_put_str(&j->fields, "state", item->state);
	json_put_u64(&j->fields, "qos", item->qos);
	if (!record) return;

	mqtt_topic_print(&text, record->subject);
	json_put_text(&j->fields, "topic", buf_slice(&text));
	if (record->time_ms) json_put_time(&j->fields, "expires", (int64_t)(record->time_ms * NS_PER_MS));
	json_put_payload(&j->fields, record->payload, record->payload.n, j->reading.payload_bytes_max);

	buf_clear(&text);
	if (!j->reading.is_list) {
		mqtt_header_print(&text, record->properties, 0, -1);
		json_put_headers(&j->fields, buf_slice(&text));
	}
	buf_deinit(&text);
}

bool mqtt_job_print_messages(struct mqtt_job *j)
{
	ASSERT(j->reading.is_list || j->selected.count == 1);
	for (; j->done_count < j->selected.count && j->fields.n < MQTT_PAGE_BYTES; j->done_count++) {
		const struct mqtt_job_item *item = &j->selected.items[j->done_count];
		struct mqtt_item record;
		const bool is_at_hand = !item->message || mqtt_message_view(j->leader, item->message, &record);
		if (!is_at_hand) return false;

		if (j->reading.is_list) json_begin_object(&j->fields, NULL);
		job_print_message(j, item, item->message ? &record : NULL);
		if (j->reading.is_list) json_end_object(&j->fields);
	}
	if (j->reading.is_list) json_end_array(&j->fields);
	return true;
}
