/* SPDX-License-Identifier: Apache-2.0 */
/* Puts the loss of a request (thebes/station_loss.h) into the member "loss" of its result, for all partitions and
 * before the first one changes. A dry run ends there, and so does an unconfirmed request about a protected station.
 * With "as_protected", which the REST API sets, that holds for every station. */
#include "station_operation.h"

#include <stdlib.h>

#include "thebes/station_queue.h"
#include "thebes/stream/clock.h"

/* ---- the loss of an operation ---- */

json_t *operation_loss(struct station_operation *op)
{
	if (!json_object_get(op->result, "loss")) json_field_set(op->result, "loss", json_object());
	return json_object_get(op->result, "loss");
}

static json_t *part_config(const struct operation_part *p) { return json_object_get(p->info, "config"); }

/* An interrupted change may have protected only some partitions. */
bool operation_is_protected(const struct station_operation *op)
{
	for (unsigned i = 0; i < op->part_count; i++)
		if (config_is_protected(part_config(&op->parts[i]))) return true;
	return false;
}

bool operation_needs_counts(const struct station_operation *op)
{
	return json_get_flag(op->request, "dry_run") || !json_get_flag(op->request, "accept_loss") ||
	       plan_limits_loss(op);
}

bool operation_shows_loss(const struct station_operation *op)
{
	const bool may_refuse = operation_is_protected(op) || json_get_flag(op->request, "as_protected");
	return json_get_flag(op->request, "dry_run") || plan_limits_loss(op) ||
	       (operation_needs_counts(op) && may_refuse);
}

static bool operation_lacks_confirmation(struct station_operation *op)
{
	if (json_get_flag(op->request, "dry_run") || json_get_flag(op->request, "accept_loss")) return false;
	return loss_needs_confirmation(operation_loss(op));
}

/* loss_refuse has its own words for stored data that settings would remove. */
void operation_refuse_unprotected(struct station_operation *op)
{
	if (!json_get_flag(op->request, "as_protected") || operation_is_protected(op)) return;
	if (json_object_get(op->result, "would_remove") || json_object_get(op->result, "error")) return;
	if (!operation_lacks_confirmation(op)) return;

	json_t *refusal = loss_refusal_new(json_get_text(op->result, "station"), json_incref(operation_loss(op)));
	(void)operation_check(op, refusal, NULL);
	json_decref(refusal);
}

void operation_refuse_unconfirmed(struct station_operation *op)
{
	struct buf label = { 0 };
	struct js_error e;
	loss_describe(operation_loss(op), operation_is_protected(op));
	operation_refuse_unprotected(op);
	if (!operation_is_protected(op) || !operation_lacks_confirmation(op)) return;

	buf_printf(&label, "%s %s", op->is_station ? "station" : "stream", json_get_text(op->result, "station"));
	loss_set_refusal(&e, buf_str(&label), operation_loss(op));
	operation_fail(op, e.id, "%s", e.text);
	buf_deinit(&label);
}

void operation_end_preview(struct station_operation *op)
{
	const bool is_unasked = op->kind == REQUEST_STATION_UPDATE && !json_get_flag(op->request, "accept_loss") &&
				!loss_is_empty(operation_loss(op));
	if (json_get_flag(op->request, "dry_run")) {
		operation_finish(op);
		return;
	}
	(void)json_object_del(op->result, "plan");
	if (!is_unasked) (void)json_object_del(op->result, "loss");
}

/* Other streams get no confirmation, because nats-server refuses a body in a deletion. */
json_t *part_confirm(const struct station_operation *op, unsigned part, json_t *body)
{
	const struct operation_part *p = &op->parts[part];
	if (!json_get_flag(op->request, "accept_loss") || (p->info && !config_is_protected(part_config(p))))
		return body;
	if (!body) body = json_object();
	json_field_set(body, JS_ACCEPT_LOSS, json_true());
	return body;
}

/* ---- purge and delete ---- */

/* All counts of a partition are from one moment, so the answer replaces the earlier one. */
static void part_resent_counted(struct station_operation *op, unsigned part, json_t *info)
{
	struct operation_part *p = &op->parts[part];
	if (!operation_check(op, info, "find")) return;
	json_decref(p->info);
	p->info = json_incref(info);
	loss_add_purge(operation_loss(op), p->info);
}

static void part_preview_purge(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	if (operation_needs_counts(op) && json_get_number(p->info, "state.num_dead_letters"))
		operation_call(op, part, json_pack("{s:b}", "count_resent", true), part_resent_counted,
			"STREAM.INFO.%s", p->stream);
	else
		loss_add_purge(operation_loss(op), p->info);
}

void preview_purge(struct station_operation *op)
{
	operation_each(op, 0, op->part_count, purge_keeps(op) ? part_preview_older : part_preview_purge);
}

/* A dead letter has its own copy of a purged message. A resent one goes with its message, so the number is left out. */
void preview_kept_letters(struct station_operation *op)
{
	json_int_t kept = 0;
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++)
		kept += json_get_number(p->info, "state.num_dead_letters") -
			json_get_number(p->info, "state.resent_messages");
	if (kept > 0 && json_get_number(operation_loss(op), "messages") > 0)
		loss_add_effect(operation_loss(op), "leaves the dead letters, which keep a copy of their messages");
}

static json_int_t operation_delayed_count(const struct station_operation *op)
{
	json_int_t count = 0;
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++)
		count += json_get_number(p->info, "state.delayed");
	return count;
}

/* These messages are stored when they are due, in a station that the user believes to be empty. */
void purge_note_kept_delayed(struct station_operation *op)
{
	const json_int_t count = operation_delayed_count(op);
	if (count == 0) return;
	json_field_set(operation_loss(op), "kept_delayed", json_integer(count));
	json_field_set(op->result, "kept", json_pack("{s:I}", "delayed", count));
}

/* A user who may not list the flows can still delete the station. */
static void deletion_flows_listed(struct station_operation *op, unsigned item, json_t *answer)
{
	(void)item;
	loss_add_flows(operation_loss(op), json_object_get(answer, "flows"), json_get_text(op->result, "station"),
		op->is_station);
}

static bool deletion_group_take(struct station_operation *op, unsigned, json_t *info)
{
	if (json_get_field(info, "config.durable_name") && !consumer_is_guard(info))
		loss_add(operation_loss(op), "groups", 1);
	return true;
}

/* A group has a consumer on each partition, so the first one counts them. */
void preview_deletion(struct station_operation *op)
{
	if (operation_shows_loss(op)) part_list_groups(op, 0, deletion_group_take, part_permitted_groups_listed);
	for (unsigned i = 0; i < op->part_count; i++) loss_add_deletion(operation_loss(op), op->parts[i].info);
	if (operation_shows_loss(op)) operation_call(op, 0, NULL, deletion_flows_listed, "THEBES.FLOW.LIST");
}

/* ---- update ---- */

static bool config_parse_json(struct stream_config *out, json_t *config)
{
	char *text = json_dumps(config, JSON_COMPACT);
	const bool is_valid = stream_config_parse(out, slice_of_str(text), &(struct js_error) { 0 });
	free(text);
	return is_valid;
}

/* An invalid configuration loses nothing, because the stream refuses it. */
void preview_settings(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	struct stream_config now, next;
	if (!config_parse_json(&now, part_config(p))) return;
	if (config_parse_json(&next, p->config)) {
		loss_add_settings(operation_loss(op), &now, &next);
		stream_config_deinit(&next);
	}
	stream_config_deinit(&now);
}

/* Returns the new value of a limit; 0 if it stays as it is, or ends. */
static json_int_t part_new_limit(const struct operation_part *p, const char *key)
{
	const json_int_t limit = json_get_number(p->config, key);
	return limit > 0 && limit != json_get_number(part_config(p), key) ? limit : 0;
}

/* All limits remove the oldest messages, so the one that removes the most decides. */
static void part_add_removed(struct station_operation *op, unsigned part, json_int_t expired /* or LOSS_UNKNOWN */)
{
	const struct operation_part *p = &op->parts[part];
	const json_int_t stored = json_get_number(p->info, "state.messages");
	const json_int_t most = part_new_limit(p, "max_msgs"), bytes_max = part_new_limit(p, "max_bytes");
	const json_int_t excess = most && stored > most ? stored - most : 0;
	const bool exceeds_size = bytes_max && json_get_number(p->info, "state.bytes") > bytes_max;
	const bool depends_on_content =
		exceeds_size || part_new_limit(p, "max_msgs_per_subject") || partition_turns_to_ack(p->info, p->config);
	const bool is_known = expired == stored || (expired != LOSS_UNKNOWN && !depends_on_content);
	loss_add(operation_loss(op), "messages", !is_known ? LOSS_UNKNOWN : expired > excess ? expired : excess);
}

/* Returns the number of messages below `seq`; LOSS_UNKNOWN unless the state lists all of its gaps. */
static json_int_t state_count_below(json_t *state, json_int_t seq)
{
	json_t *deleted = json_object_get(state, "deleted");
	const json_int_t first = json_get_number(state, "first_seq");
	const json_int_t gaps = json_get_number(state, "last_seq") - first + 1 - json_get_number(state, "messages");
	json_int_t count = seq > first ? seq - first : 0;
	if (!state || gaps != (json_int_t)json_array_size(deleted)) return LOSS_UNKNOWN;
	for (size_t i = 0; i < json_array_size(deleted); i++)
		count -= json_integer_value(json_array_get(deleted, i)) < seq;
	return count;
}

static void part_gaps_listed(struct station_operation *op, unsigned part, json_t *info)
{
	part_add_removed(op, part, state_count_below(json_object_get(info, "state"), op->parts[part].first_kept_seq));
}

/* A user who may not read messages gets no count, and can still change the station. */
static void part_first_kept_found(struct station_operation *op, unsigned part, json_t *answer)
{
	struct operation_part *p = &op->parts[part];
	p->first_kept_seq = json_get_number(answer, "message.seq");
	const json_int_t count = state_count_below(json_object_get(p->info, "state"), p->first_kept_seq);
	if (reply_is_error(answer, JS_NO_MESSAGE))
		part_add_removed(op, part, json_get_number(p->info, "state.messages"));
	else if (!p->first_kept_seq)
		part_add_removed(op, part, LOSS_UNKNOWN);
	else if (count != LOSS_UNKNOWN)
		part_add_removed(op, part, count);
	else
		operation_call(op, part, json_pack("{s:b}", "deleted_details", true), part_gaps_listed,
			"STREAM.INFO.%s", p->stream);
}

/* Returns 0 unless a stream with this configuration has retention by key. */
static int64_t config_json_tombstone_age_ns(json_t *config)
{
	struct stream_config parsed;
	if (!config_parse_json(&parsed, config)) return 0;
	const int64_t age_ns = parsed.stages.keys.is_on ? parsed.stages.keys.tombstone_age_ns : 0;
	stream_config_deinit(&parsed);
	return age_ns;
}

/* Only a read of the old messages would show which of them are tombstones. */
static bool part_may_lose_tombstones(const struct operation_part *p)
{
	const int64_t age_ns = config_json_tombstone_age_ns(p->config);
	const int64_t oldest_age_ns = json_get_time_ns(p->info, "ts") - json_get_time_ns(p->info, "state.first_ts");
	return age_ns && age_ns < config_json_tombstone_age_ns(part_config(p)) &&
	       json_get_number(p->info, "state.messages") > 0 && oldest_age_ns > age_ns;
}

static void part_count_removed(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	const int64_t age_ns = part_new_limit(p, "max_age"), now_ns = json_get_time_ns(p->info, "ts");
	const int64_t first_ns = json_get_time_ns(p->info, "state.first_ts");
	const bool has_ages = now_ns && !time_is_ahead(first_ns, now_ns);
	if (part_may_lose_tombstones(p)) {
		part_add_removed(op, part, LOSS_UNKNOWN);
		return;
	}

	if (!age_ns || json_get_number(p->info, "state.messages") == 0 || (has_ages && now_ns - first_ns <= age_ns))
		part_add_removed(op, part, 0);
	else if (!has_ages || json_get_flag(p->config, "allow_msg_ttl")) /* a message may have its own time */
		part_add_removed(op, part, LOSS_UNKNOWN);
	else
		operation_call(op, part, json_pack("{s:o}", "start_time", json_time_new(now_ns - age_ns)),
			part_first_kept_found, "STREAM.MSG.GET.%s", p->stream);
}

void preview_removed_messages(struct station_operation *op)
{
	const bool has_loss = json_object_size(operation_loss(op)) > 0 || json_object_get(op->result, "would_remove");
	if (has_loss && operation_needs_counts(op)) operation_each(op, 0, op->part_count, part_count_removed);
}

/* Returns how long a stream with this configuration keeps finished jobs; -1 if it is invalid. */
static int64_t config_json_finished_age_ns(json_t *config)
{
	struct stream_config parsed;
	if (!config_parse_json(&parsed, config)) return -1;
	const int64_t age_ns = config_finished_age_ns(&parsed);
	stream_config_deinit(&parsed);
	return age_ns;
}

static void part_finished_counted(struct station_operation *op, unsigned part, json_t *info)
{
	json_t *count = json_get_field(info, "state.older_finished_jobs");
	(void)part;
	loss_add(operation_loss(op), "finished_jobs", count ? json_integer_value(count) : LOSS_UNKNOWN);
}

static void part_count_finished(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	if (info_finished_count(p->info) == 0) return;
	const int64_t age_ns = config_json_finished_age_ns(p->config);
	if (age_ns < 0 || age_ns >= config_json_finished_age_ns(part_config(p))) return;

	if (age_ns == 0)
		loss_add(operation_loss(op), "finished_jobs", info_finished_count(p->info));
	else
		operation_call(op, part,
			json_pack("{s:o}", "count_finished_before",
				json_time_new(json_get_time_ns(p->info, "ts") - age_ns)),
			part_finished_counted, "STREAM.INFO.%s", p->stream);
}

void preview_finished_jobs(struct station_operation *op)
{
	if (operation_needs_counts(op)) operation_each(op, 0, op->part_count, part_count_finished);
}

/* ---- groups ---- */

static bool part_keeps_for_group(const struct operation_part *p)
{
	return p->info && !json_field_is(p->info, "config.retention", "limits") &&
	       json_get_field(p->group, "config.durable_name") && !json_get_flag(p->group, "thebes_local");
}

bool part_has_unread(const struct operation_part *p)
{
	return json_get_field(p->group, "config.durable_name") &&
	       json_get_number(p->group, "num_pending") + json_get_number(p->group, "num_ack_pending") > 0;
}

static json_int_t part_unfinished_count(const struct operation_part *p)
{
	if (config_metadata(json_object_get(p->group, "config"), GROUP_WHERE_KEY)) return LOSS_UNKNOWN;
	return json_get_number(p->group, "num_pending") + json_get_number(p->group, "num_ack_pending");
}

/* Which messages another group still needs is not known here. A queue keeps the jobs of its last group. */
static json_int_t part_orphan_count(const struct operation_part *p, bool is_last_group)
{
	const json_int_t unfinished = part_unfinished_count(p), stored = json_get_number(p->info, "state.messages");
	if (stored == 0 || json_field_is(p->info, "config.retention", "workqueue")) return 0;
	if (!is_last_group) return LOSS_UNKNOWN;
	if (stream_is_queue(p->info)) return 0;
	return unfinished == stored ? stored : LOSS_UNKNOWN;
}

/* Protection does not cover a group that the station keeps no messages for, so only Thebes's own interfaces ask. */
void preview_group_deletion(struct station_operation *op)
{
	const bool is_last = json_get_flag(op->result, "is_last_group");
	const bool asks = json_get_flag(op->request, "dry_run") || json_get_flag(op->request, "as_protected") ||
			  plan_limits_loss(op);
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		if (asks && !part_keeps_for_group(p) && part_has_unread(p))
			loss_add(operation_loss(op), "unfinished_jobs", part_unfinished_count(p));
		if (!part_keeps_for_group(p)) continue;
		loss_add(operation_loss(op), "messages", part_orphan_count(p, is_last));
		loss_add(operation_loss(op), "unfinished_jobs", part_unfinished_count(p));
		if (is_last && stream_is_queue(p->info))
			loss_add_effect(operation_loss(op), "refuses new jobs until there is a group again");
	}
}

/* Only a new filter is previewed. Each partition refuses for itself what protection forbids. */
void preview_group_update(struct station_operation *op)
{
	const char *where = config_metadata(json_object_get(op->request, "changes"), GROUP_WHERE_KEY);
	for (const struct operation_part *p = op->parts; where && *where && p < op->parts + op->part_count; p++) {
		const char *before = config_metadata(json_object_get(p->group, "config"), GROUP_WHERE_KEY);
		const json_int_t consumers = json_get_number(p->info, "state.consumer_count") -
					     json_get_number(p->info, "thebes_local_consumers");
		struct stream_config config;
		if (!part_keeps_for_group(p) || (before && strcmp(before, where) == 0)) continue;
		if (!config_parse_json(&config, part_config(p))) continue;
		if (config.retention == STREAM_INTEREST)
			loss_add_filter(operation_loss(op), filter_setting_of(&config, consumers > 1));
		stream_config_deinit(&config);
	}
	loss_describe(operation_loss(op), operation_is_protected(op));
}

/* For a reset that skips messages. It skips all of them only with the policy new. */
void preview_group_reset(struct station_operation *op)
{
	const bool skips_all = json_field_is(op->request, "start.deliver_policy", "new");
	(void)json_object_del(op->result, "loss");
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		const json_int_t unfinished = p->group ? part_unfinished_count(p) : LOSS_UNKNOWN;
		const bool is_sole = json_get_number(p->info, "state.consumer_count") == 1;
		const bool loses_all = skips_all && is_sole && unfinished == json_get_number(p->info, "state.messages");
		if (is_sole && stream_is_queue(p->info))
			loss_add_effect(
				operation_loss(op), "leaves the skipped jobs in the queue, where no group runs them");
		else if (!json_field_is(p->info, "config.retention", "limits"))
			loss_add(operation_loss(op), "messages", loses_all ? unfinished : LOSS_UNKNOWN);
		loss_add(operation_loss(op), "unfinished_jobs", unfinished);
	}
	loss_describe(operation_loss(op), operation_is_protected(op));
}
