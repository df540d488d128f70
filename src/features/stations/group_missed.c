/* SPDX-License-Identifier: Apache-2.0 */
/* GROUP.ACK_MISSED, and THEBES.CONSUMER.ACK_MISSED for each partition: an operator acknowledges the loss of the
 * messages that a group has missed so far. Their count stays. */
#include "station_operation.h"

#include "thebes/api_handlers.h"
#include "thebes/api_request.h"
#include "thebes/consumer_status.h"
#include "thebes/json_writer.h"

static void consumer_ack_missed_done(struct consumer_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, consumer_req);
	struct consumer_status status;
	struct buf fields = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else if (q->error.id != JS_OK) {
		r->error = q->error;
		api_fail(r);
	} else {
		consumer_counts(q->consumer, &status);
		json_put_u64(&fields, "missed", status.missed - status.missed_unacknowledged);
		api_answer(r, &fields);
	}
}

void api_consumer_ack_missed(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s || !api_may_change(r, s)) return;
	r->consumer_req = (struct consumer_req) { .done = consumer_ack_missed_done };
	consumers_acknowledge_missed(station_consumers(s), slice_of_str(r->consumer), &r->consumer_req);
	station_mark_dirty(s);
}

static void part_ack_missed_done(struct station_operation *op, unsigned part, json_t *answer)
{
	if (operation_check(op, answer, "write")) group_call(op, part, NULL, group_written, "CONSUMER.INFO");
}

static void part_ack_missed(struct station_operation *op, unsigned part)
{
	if (json_get_number(op->parts[part].group, "num_missed") > 0)
		group_call(op, part, NULL, part_ack_missed_done, "THEBES.CONSUMER.ACK_MISSED");
}

static void parts_ack_missed(struct station_operation *op) { operation_each(op, 0, op->part_count, part_ack_missed); }

operation_step *const group_ack_missed_steps[] = { STATION_FIND_STEPS(to_change), group_find_name, group_load,
	group_demand, parts_ack_missed, group_report_begin, group_report_end, NULL };
