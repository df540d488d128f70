/* SPDX-License-Identifier: Apache-2.0 */
/* Refuses requests that expect more than this server has: a higher API level, and with `jetstream.strict` members that
 * nats-server does not know either. */
#include "jetstream_internal.h"

#include <jansson.h>

#include "source_identity.h"
#include "thebes/nats_version.h"

/* ---- the API level ---- */

static bool level_is_too_high(const struct api_row *row, struct slice header)
{
	struct slice text = header.n ? header_get(header, SLICE("Nats-Required-Api-Level")) : SLICE_NULL;
	int64_t level;
	const int64_t most = api_request_has_identity(row, header) ? SOURCE_IDENTITY_API_LEVEL : JS_API_LEVEL;
	return text.n && (slice_to_i64(text, &level) != OK || level > most);
}

bool api_refuse_level(struct api_account *a, const struct api_row *row, const struct msg *m)
{
	if (m->reply.n == 0 || !level_is_too_high(row, m->header)) return false;
	if (row->receiver) {
		struct msg status = { .subject = m->reply,
			.header = SLICE("NATS/1.0 412 Required Api Level\r\n\r\n"),
			.account = a->account,
			.audience = sink_audience(m->from, m->reply) };
		(void)router_publish(&a->account->router, &status);
		return true;
	}
	struct api_request *r = api_request_new(a, m);
	r->type = row->type;
	api_refuse(r, JS_REQUIRED_API_LEVEL, NULL);
	return true;
}

const char *api_level_5_refusal(struct slice request)
{
	static const struct {
		const char *prefix, *refusal;
	} requests[] = {
		{ "STREAM.PEER.EVACUATE.",
			"this needs API level 5: move the replica with `nats stream cluster peer-remove`" },
		{ "STREAM.CANCEL_MOVE.", "this needs API level 5: let the move end, and then move the replica back" },
		{ "CONSUMER.PEER.",
			"this needs API level 5: a consumer is on the nodes of its stream, so move the stream" },
	};
	for (size_t i = 0; i < COUNT_OF(requests); i++)
		if (slice_has_prefix(request, slice_of_str(requests[i].prefix))) return requests[i].refusal;
	return nullptr;
}

/* ---- unknown members ---- */

/* The members of an object, separated by spaces. `name:shape` is an object, or an array of objects, of another row. A row
 * is named by the subject of its request, or in lower case. */
static const struct shape {
	const char *name, *members;
} shapes[] = {
#define STREAM_MEMBERS                                                                                                 \
	"name description subjects retention max_consumers max_msgs max_bytes max_age max_msgs_per_subject "           \
	"max_msg_size discard storage num_replicas no_ack template_owner duplicate_window placement:placement "        \
	"mirror:source sources:source compression first_seq subject_transform:transform republish:republish "          \
	"allow_direct mirror_direct discard_new_per_subject sealed deny_delete deny_purge allow_rollup_hdrs "          \
	"consumer_limits:limits allow_msg_ttl subject_delete_marker_ttl allow_msg_counter allow_atomic "               \
	"allow_msg_schedules persist_mode allow_batched metadata"
	{ "STREAM.CREATE", STREAM_MEMBERS " pedantic" },
	{ "STREAM.UPDATE", STREAM_MEMBERS " pedantic" },
#undef STREAM_MEMBERS
	{ "STREAM.INFO", "offset deleted_details subjects_filter count_resent count_finished_before" },
	{ "STREAM.NAMES", "offset subject" },
	{ "STREAM.LIST", "offset subject" },
	{ "STREAM.PURGE", "seq filter keep resent_until" },
	{ "STREAM.SNAPSHOT", "deliver_subject no_consumers chunk_size window_size jsck" },
	{ "STREAM.RESTORE", "config state" },
	{ "STREAM.MSG.GET",
		"seq last_by_subj next_by_subj batch max_bytes start_time multi_last up_to_seq up_to_time no_hdr" },
	{ "STREAM.MSG.DELETE", "seq no_erase" },
	{ "STREAM.LEADER.STEPDOWN", "placement:placement" },
	{ "STREAM.PEER.REMOVE", "peer" },
	{ "SERVER.REMOVE", "peer peer_id" },
	{ "SERVER.EVACUATE", "peer peer_id" },
	{ "META.LEADER.STEPDOWN", "placement:placement" },
	{ "CONSUMER.CREATE", "stream_name config:consumer action pedantic" },
	{ "CONSUMER.DURABLE.CREATE", "stream_name config:consumer action pedantic" },
	{ "CONSUMER.NAMES", "offset" },
	{ "CONSUMER.LIST", "offset" },
	{ "CONSUMER.PAUSE", "pause_until" },
	{ "CONSUMER.UNPIN", "group" },
	{ "CONSUMER.LEADER.STEPDOWN", "placement:placement" },
	{ "placement", "cluster tags preferred" },
	{ "source", "name opt_start_seq opt_start_time filter_subject subject_transforms:transform external:external "
		    "consumer:source_consumer" },
	{ "transform", "src dest" },
	{ "republish", "src dest headers_only" },
	{ "limits", "inactive_threshold max_ack_pending" },
	{ "external", "api deliver" },
	{ "source_consumer", "name deliver_subject" },
	{ "consumer",
		"durable_name name description deliver_policy opt_start_seq opt_start_time ack_policy ack_wait "
		"max_deliver backoff filter_subject filter_subjects replay_policy rate_limit_bps sample_freq "
		"max_waiting max_ack_pending flow_control headers_only max_batch max_expires max_bytes deliver_subject "
		"deliver_group idle_heartbeat inactive_threshold num_replicas mem_storage direct sourcing metadata "
		"pause_until priority_groups priority_policy priority_timeout" },
};

static const struct shape *shape_find(struct slice name)
{
	for (size_t i = 0; name.n && i < COUNT_OF(shapes); i++)
		if (slice_eq_str(name, shapes[i].name)) return &shapes[i];
	return NULL;
}

/* Sets *inner to the shape of the member's value; NULL if any value is allowed. */
static bool shape_has_member(const struct shape *s, struct slice key, const struct shape **inner)
{
	for (struct slice rest = slice_of_str(s->members); rest.n;) {
		ptrdiff_t space = slice_find(rest, ' ');
		struct slice member = space < 0 ? rest : slice_first(rest, (size_t)space);
		ptrdiff_t colon = slice_find(member, ':');
		rest = space < 0 ? SLICE_NULL : slice_from(rest, member.n + 1);
		if (!slice_eq_nocase(colon < 0 ? member : slice_first(member, (size_t)colon), key)) continue;
		*inner = colon < 0 ? NULL : shape_find(slice_from(member, (size_t)colon + 1));
		return true;
	}
	*inner = NULL;
	return slice_has_prefix(key, SLICE("thebes_"));
}

/* Returns the first unknown key, borrowed from `object`; NULL: none. The table bounds the depth. */
static const char *shape_unknown_key(const struct shape *s, json_t *object) /* NOLINT(misc-no-recursion) */
{
	const char *key;
	json_t *value;
	json_object_foreach(object, key, value)
	{
		const struct shape *inner;
		if (!shape_has_member(s, slice_of_str(key), &inner)) return key;
		const char *unknown = inner ? shape_unknown_key(inner, value) : NULL;
		for (size_t i = 0; inner && !unknown && i < json_array_size(value); i++)
			unknown = shape_unknown_key(inner, json_array_get(value, i));
		if (unknown) return unknown;
	}
	return NULL;
}

bool api_members_are_known(struct api_request *r)
{
	const struct shape *s = r->api->is_strict && r->body.n ? shape_find(slice_of_str(r->row->subject)) : NULL;
	json_t *root = s ? js_json_load(buf_slice(&r->body), &(struct js_error) { 0 }) : NULL;
	const char *unknown = root ? shape_unknown_key(s, root) : NULL;
	if (unknown) (void)js_error_set(&r->error, JS_INVALID_JSON, "json: unknown field \"%.100s\"", unknown);
	json_decref(root);
	return unknown == NULL;
}
