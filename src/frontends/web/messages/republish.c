/* SPDX-License-Identifier: Apache-2.0 */
/* A browser has only the beginning of a large payload, and headers as text. So the server reads the stored message and
 * publishes it again, both with the rights of the caller. */
#include "messages/produce.h"

#include "messages/reader.h"
#include "thebes/station_messages.h"

static unsigned republish_partition_index(const struct web_call *c)
{
	return (unsigned)u64_max(web_number(c, "partition"), 1) - 1;
}

/* Returns NULL if the partition was removed. */
static json_t *republish_config_new(struct produce *p)
{
	const struct station *s = partitions_station(&p->station, p->call, republish_partition_index(p->call));
	struct buf text = { 0 };
	if (!s) return NULL;
	stream_config_print(&text, station_listed_config(s));
	json_t *config = js_json_load_reply(buf_slice(&text));
	buf_deinit(&text);
	return config;
}

static void republish_on_message(struct web_call *c, json_t *answer)
{
	struct produce *p = c->state;
	struct republication r = { 0 };
	json_t *config = republish_config_new(p);
	const char *problem = config ? republication_prepare(&r, config, json_get_field(answer, "message"),
					       slice_of_str(web_text(c, "id")))
				     : "was removed";
	if (problem) {
		web_fail(c, 409, "nothing was stored: %s %s", web_text(c, "station"), problem);
	} else {
		struct batch_item item = { .partition = web_number(c, "partition") };
		item.payload = web_batch_keep(&p->batch, buf_slice(&r.payload));
		item.header = web_batch_keep(&p->batch, buf_slice(&r.header));
		item.subject = web_batch_keep(&p->batch, buf_slice(&r.subject));
		web_batch_add(&p->batch, &item);
		produce_start(p, produce_single_answer);
	}
	republication_deinit(&r);
	json_decref(config);
}

void rest_message_republish(struct web_call *c)
{
	struct produce *p = produce_new(c);
	(void)message_request(c, &p->station, republish_on_message);
}
