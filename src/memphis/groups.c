/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and destroys the consumers of SDKs (spec memphis §1.7, §1.8, §3.4). Their group is a durable pull consumer of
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

/* ---- one partition ---- */

static bool group_may(struct sdk_request *r, const char *request, unsigned partition)
{
	return sdk_may(r, "$JS.API.CONSUMER.%s.%s$%u.%s", request, buf_str(&r->station), partition, buf_str(&r->group));
}

/* If another request has created or changed the group meanwhile, the member joins it as it is. */
static void group_written(struct sdk_request *r, unsigned partition, json_t *answer)
{
	(void)partition;
	if (sdk_answer_is(answer, JS_CONSUMER_EXISTS) || sdk_answer_is(answer, JS_CONFIG_CHANGED)) return;
	(void)sdk_answer_check(r, answer);
}

/* Takes over `config`. */
static void group_write(struct sdk_request *r, unsigned partition, const char *action, json_t *config)
{
	const char *station = buf_str(&r->station);
	json_t *expected = strcmp(action, "update") == 0 ? json_copy(config) : NULL;
	sdk_json_set(config, "ack_wait", json_integer(group_ack_wait_ns(r)));
	sdk_json_set(config, "max_deliver", json_integer(group_deliveries(r)));
	json_t *body = json_pack("{s:o,s:s,s:o}", "stream_name", json_sprintf("%s$%u", station, partition), "action",
		action, "config", config);
	if (expected) sdk_json_set(body, JS_EXPECTED_CONFIG, expected);
	sdk_call(r, partition, body, group_written, "CONSUMER.DURABLE.CREATE.%s$%u.%s", station, partition,
		buf_str(&r->group));
}

/* `start` is a sequence, or 0 for new messages only. Without a limit of the account, any number of messages may be
 * unacknowledged, as in Memphis. */
static void group_create(struct sdk_request *r, unsigned partition, int64_t start)
{
	const struct station_limits *limits = stations_limits(r->tenant->memphis->parts.stations, r->tenant->account);
	const char *policy = start == 0 ? "new" : start == 1 ? "all" : "by_start_sequence";
	json_t *config = json_pack("{s:s,s:s,s:s,s:I}", "durable_name", buf_str(&r->group), "ack_policy", "explicit",
		"deliver_policy", policy, "max_ack_pending",
		(json_int_t)(limits->max_ack_pending > 0 ? limits->max_ack_pending : -1));
	if (start > 1) sdk_json_set(config, "opt_start_seq", json_integer(start));
	group_write(r, partition, "create", config);
}

static void group_create_near_end(struct sdk_request *r, unsigned partition, json_t *answer)
{
	int64_t last_seq = json_integer_value(json_object_get(json_object_get(answer, "state"), "last_seq"));
	if (sdk_answer_check(r, answer))
		group_create(r, partition, last_seq > group_last(r) ? last_seq - group_last(r) + 1 : 1);
}

/* A member that may not change the group joins it as it is. Retry delays of an operator are kept too. */
static void group_update(struct sdk_request *r, unsigned partition, json_t *config)
{
	bool is_same = json_integer_value(json_object_get(config, "ack_wait")) == group_ack_wait_ns(r) &&
		       json_integer_value(json_object_get(config, "max_deliver")) == group_deliveries(r);
	if (!is_same && !json_object_get(config, "backoff") && group_may(r, "DURABLE.CREATE", partition))
		group_write(r, partition, "update", json_incref(config));
}

static void group_found(struct sdk_request *r, unsigned partition, json_t *answer)
{
	if (!sdk_answer_is(answer, JS_CONSUMER_NOT_FOUND)) {
		if (sdk_answer_check(r, answer)) group_update(r, partition, json_object_get(answer, "config"));
	} else if (group_last(r) > 0) {
		sdk_call(r, partition, NULL, group_create_near_end, "STREAM.INFO.%s$%u", buf_str(&r->station),
			partition);
	} else {
		group_create(r, partition, group_last(r) == 0 ? 0 : group_start(r));
	}
}

static void group_find(struct sdk_request *r, unsigned partition)
{
	sdk_call(r, partition, NULL, group_found, "CONSUMER.INFO.%s$%u.%s", buf_str(&r->station), partition,
		buf_str(&r->group));
}

/* ---- creation ---- */

static void consumer_answer(struct sdk_request *r)
{
	struct buf name = { 0 };
	if (sdk_schema_yield(r, consumer_answer)) return;
	(void)sdk_name(r, "Consumer", sdk_text(r, r->body, "name"), &name);
	sdk_member_join(r, buf_str(&name));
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
	sdk_each(r, 1, r->partitions, group_find);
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
		if (departure == SDK_MEMBER_UNKNOWN)
			sdk_fail(r, "Consumer %s at station %s does not exist", given,
				sdk_text(r, r->body, "station_name"));
		if (departure == SDK_MEMBER_MAY_BE_LAST && sdk_station_find(r) && group_may_delete(r))
			r->next = sdk_group_remove;
	}
	buf_deinit(&name);
}
