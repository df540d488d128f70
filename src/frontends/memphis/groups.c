/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and destroys the consumers of SDKs. Their group is a durable pull consumer of
 * the same name on each partition, as with `thebes group`. */
#include "memphis_internal.h"

enum { DELIVERIES_MAX = 10, ACK_WAIT_DEFAULT_MS = 30000 };

/* ---- settings ---- */

static int64_t group_ack_wait_ns(struct sdk_request *r)
{
	int64_t ms = sdk_number(r, r->body, "max_ack_time_ms", 0), most = INT64_MAX / 4 / (int64_t)NS_PER_MS;
	return (ms <= 0 ? ACK_WAIT_DEFAULT_MS : ms < most ? ms : most) * (int64_t)NS_PER_MS;
}

static int64_t group_deliveries(struct sdk_request *r)
{
	int64_t count = sdk_number(r, r->body, "max_msg_deliveries", 0);
	return count <= 0 || count > DELIVERIES_MAX ? DELIVERIES_MAX : count;
}

static int64_t group_start(struct sdk_request *r) { return sdk_number(r, r->body, "start_consume_from_sequence", 1); }
static int64_t group_last(struct sdk_request *r) { return sdk_number(r, r->body, "last_messages", -1); }

static bool group_settings_check(struct sdk_request *r)
{
	(void)group_ack_wait_ns(r);
	(void)group_deliveries(r);
	if (group_start(r) <= 0)
		sdk_fail(r, "startConsumeFromSequence has to be a positive number");
	else if (group_last(r) < -1)
		sdk_fail(r, "min value for LastMessages is -1");
	else if (group_start(r) > 1 && group_last(r) > -1)
		sdk_fail(r, "consumer creation options can't contain both startConsumeFromSequence and lastMessages");
	return !sdk_has_failed(r);
}

/* ---- the group ---- */

static bool group_may(struct sdk_request *r, const char *request, unsigned partition)
{
	return sdk_may(r, "$JS.API.CONSUMER.%s.%s$%u.%s", request, buf_str(&r->station), partition, buf_str(&r->group));
}

/* Without a limit of the account, any number of messages may be unacknowledged, as in Memphis. */
static void group_join(struct sdk_request *r)
{
	const struct station_limits *limits = stations_limits(r->tenant->memphis->parts.stations, r->tenant->account);
	json_t *body = json_pack("{s:{s:I},s:{s:I,s:I}}", "config", "max_ack_pending",
		(json_int_t)(limits->max_ack_pending > 0 ? limits->max_ack_pending : -1), "changes", "ack_wait",
		(json_int_t)group_ack_wait_ns(r), "max_deliver", (json_int_t)group_deliveries(r));
	if (group_last(r) > 0)
		json_field_set(body, "last_messages", json_integer(group_last(r)));
	else if (group_last(r) == 0)
		json_field_set(body, "start", json_pack("{s:s}", "deliver_policy", "new"));
	else if (group_start(r) > 1)
		json_field_set(body, "start",
			json_pack("{s:s,s:I}", "deliver_policy", "by_start_sequence", "opt_start_seq",
				(json_int_t)group_start(r)));
	sdk_operation(r, REQUEST_GROUP_JOIN, body, NULL);
}

/* ---- creation ---- */

static void consumer_answer(struct sdk_request *r)
{
	struct buf name = { 0 };
	if (sdk_schema_yield(r, consumer_answer)) return;
	(void)sdk_name(r, "Consumer", sdk_text(r, r->body, "name"), &name);
	sdk_member_join(r, buf_str(&name));
	sdk_role_begin(r);
	buf_deinit(&name);
	sdk_json_append(&r->answer,
		json_pack("{s:o,s:o,s:s}", "schema_update", sdk_schema_update(r->tenant, buf_slice(&r->station)),
			"partitions_update", sdk_partitions_update(r), "error", ""));
}

static void group_ensure(struct sdk_request *r)
{
	r->is_joining = true;
	if (sdk_group_is_held(r)) {
		sdk_wait(r, group_ensure);
		return;
	}
	group_join(r);
	r->next = consumer_answer;
}

void sdk_consumer_create(struct sdk_request *r)
{
	const char *name = sdk_text(r, r->body, "name"), *group = sdk_text(r, r->body, "consumers_group");
	if (!group_settings_check(r) || !sdk_name(r, "Consumer", name, NULL) ||
		!sdk_name(r, "Consumer", *group ? group : name, &r->group) || !sdk_station_name(r, "station_name"))
		return;
	bool exists = sdk_station_find(r), knows_partitions = sdk_number(r, r->body, "req_version", 0) >= 2;
	if (!group_may(r, "MSG.NEXT", 1))
		sdk_deny(r, "access");
	else if (!knows_partitions && exists)
		sdk_fail(r, "to consume from this station please upgrade your SDK version");
	else if (!knows_partitions)
		sdk_fail(r, "This station does not exist, a default station can not be created automatically, please "
			    "upgrade your SDK version");
	else
		sdk_station_ensure(r, group_ensure);
}

/* ---- destruction ---- */

/* The group outlives a last member that may not delete it. */
static bool group_may_delete(struct sdk_request *r)
{
	for (unsigned p = 1; p <= r->partitions; p++)
		if (!group_may(r, "DELETE", p)) return false;
	return true;
}

void sdk_consumer_destroy(struct sdk_request *r)
{
	struct buf name = { 0 };
	const char *given = sdk_text(r, r->body, "name");
	if (sdk_station_name(r, "station_name") && sdk_name(r, "Consumer", given, &name)) {
		enum sdk_departure departure = sdk_member_leave(r, buf_str(&name));
		sdk_role_end(r, true);
		if (departure == SDK_MEMBER_UNKNOWN)
			sdk_fail(r, "Consumer %s at station %s does not exist", given,
				sdk_text(r, r->body, "station_name"));
		if (departure == SDK_MEMBER_MAY_BE_LAST && sdk_station_find(r) && group_may_delete(r))
			r->next = sdk_group_remove;
	}
	buf_deinit(&name);
}
