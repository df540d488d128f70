/* SPDX-License-Identifier: Apache-2.0 */
/* Answers the creation and destruction of producers. A producer only publishes to the
 * partitions, so the server only notes its name for the lists of clients, and it continues after any reconnect. */
#include "memphis_internal.h"

/* SDKs read all of these keys without a default. */
static json_t *producer_reply_new(json_t *schema, json_t *partitions, bool keeps_violations)
{
	return json_pack("{s:o,s:o,s:b,s:b,s:i,s:{},s:s}", "schema_update", schema, "partitions_update", partitions,
		"schemaverse_to_dls", keeps_violations, "send_notification", false, "station_version", 2,
		"station_partitions_first_functions", "error", "");
}

void sdk_error_as_producer(struct buf *out, struct slice error)
{
	json_t *reply = producer_reply_new(sdk_schema_none(), json_pack("{s:[]}", "partitions_list"), false);
	json_field_set(reply, "error", sdk_json_text(error));
	sdk_json_append(out, reply);
}

static void producer_answer(struct sdk_request *r)
{
	if (sdk_schema_yield(r, producer_answer)) return;
	sdk_role_begin(r);
	sdk_json_append(&r->answer, producer_reply_new(sdk_schema_update(r->tenant, buf_slice(&r->station)),
					    sdk_partitions_update(r), sdk_keeps_violations(r)));
}

void sdk_producer_create(struct sdk_request *r)
{
	if (!sdk_name(r, "Producer", sdk_text(r, r->body, "name"), NULL) || !sdk_station_name(r, "station_name"))
		return;
	bool exists = sdk_station_find(r), knows_partitions = sdk_number(r, r->body, "req_version", 0) >= 2;
	if (!sdk_may_produce(r))
		sdk_deny(r, "access");
	else if (!knows_partitions && exists)
		sdk_fail(r, "to produce to this station please upgrade your SDK version");
	else if (!knows_partitions)
		sdk_fail(r, "this station does not exist, a default station can not be created automatically, please "
			    "upgrade your SDK version");
	else
		sdk_station_ensure(r, producer_answer);
}

void sdk_producer_destroy(struct sdk_request *r)
{
	if (sdk_station_name(r, "station_name")) sdk_role_end(r, false);
}
