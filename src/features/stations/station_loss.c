/* SPDX-License-Identifier: Apache-2.0 */
/* New settings may delete what a station stores: messages by its retention, and dead letters by their limits. So
 * STATION.UPDATE, which all interfaces use, refuses such settings without `accept_loss`. The member `would_remove` of
 * its answer names the kinds of loss, of all partitions, so that one confirmation covers them. */
#include "station_operation.h"

#include <stdlib.h>

#include "thebes/dead_letters.h"
#include "thebes/station_settings.h"
#include "thebes/stream/clock.h"

/* ---- messages ---- */

bool partition_turns_to_ack(json_t *info, json_t *config)
{
	return json_field_is(config, "retention", "interest") && !json_field_is(info, "config.retention", "interest");
}

/* A server that does not report its time may have messages of any age, and so may a stream whose first message is
 * ahead of the clock. */
bool partition_would_remove_messages(json_t *info, json_t *config)
{
	static const char *const limits[] = { "max_age", "max_msgs", "max_bytes" };
	int64_t now_ns = json_get_time_ns(info, "ts"), first_ns = json_get_time_ns(info, "state.first_ts");
	const long long used[] = { now_ns && !time_is_ahead(first_ns, now_ns) ? now_ns - first_ns : INT64_MAX,
		json_get_number(info, "state.messages"), json_get_number(info, "state.bytes") };
	if (json_get_number(info, "state.messages") == 0) return false;
	for (size_t i = 0; i < COUNT_OF(limits); i++) {
		long long limit = json_get_number(config, limits[i]);
		bool is_changed = limit != json_get_number(json_object_get(info, "config"), limits[i]);
		if (is_changed && limit > 0 && used[i] > limit) return true;
	}
	return partition_turns_to_ack(info, config);
}

/* ---- dead letters ---- */

struct letter_settings {
	struct dead_letters_policy policy;
	bool is_on;
};

/* Returns false if the settings are invalid, so that the stream will refuse them. */
static bool letter_settings_parse(struct letter_settings *out, json_t *config)
{
	json_t *part = json_pack("{s:s,s:O*}", "name", "s", "metadata", json_object_get(config, "metadata"));
	char *text = json_dumps(part, JSON_COMPACT);
	struct stream_config parsed;
	const bool is_valid = stream_config_parse(&parsed, slice_of_str(text), &(struct js_error) { 0 });
	free(text);
	json_decref(part);
	if (!is_valid) return false;

	*out = (struct letter_settings) { dead_letters_policy(&parsed), parsed.stages.dead_letters.is_on };
	stream_config_deinit(&parsed);
	return true;
}

struct letter_change {
	struct dead_letters_policy before, after;
	int64_t now_ns; /* by the leader's clock; 0: not known */
	bool lowers_age;
	bool lowers_room; /* a lower number or size, or the end of `hold` */
	bool switches_off;
};

/* Returns false if the partition's new configuration cannot discard more than its present one. */
static bool letter_change_init(struct letter_change *c, const struct operation_part *p)
{
	struct letter_settings before, after;
	if (!letter_settings_parse(&before, json_object_get(p->info, "config"))) return false;
	if (!letter_settings_parse(&after, p->config)) return false;

	const struct dead_letters_policy *from = &before.policy, *to = &after.policy;
	const bool is_smaller = to->max_count < from->max_count || to->max_bytes < from->max_bytes;
	*c = (struct letter_change) { .before = *from,
		.after = *to,
		.now_ns = json_get_time_ns(p->info, "ts"),
		.lowers_age = to->max_age_ns && (!from->max_age_ns || to->max_age_ns < from->max_age_ns),
		.lowers_room = is_smaller || (from->holds && !to->holds),
		.switches_off = before.is_on && !after.is_on };
	return c->lowers_age || c->lowers_room || c->switches_off;
}

static bool policy_has_room_for(const struct dead_letters_policy *policy, uint64_t count, uint64_t bytes)
{
	return count <= policy->max_count && bytes <= policy->max_bytes;
}

/* `letters` is the answer to DLS.INFO. */
static bool letter_change_discards(const struct letter_change *c, json_t *letters)
{
	ASSERT(c->lowers_age || c->lowers_room || c->switches_off);
	const uint64_t local_count = json_get_count(letters, "usage.local_count");
	const uint64_t local_bytes = json_get_count(letters, "usage.local_bytes");
	const uint64_t count = json_get_count(letters, "count") - local_count;
	const uint64_t bytes = json_get_count(letters, "bytes") - local_bytes;
	const int64_t oldest_ns = json_get_time_ns(letters, "usage.oldest_time");
	const bool is_too_old = !oldest_ns || !c->now_ns || c->now_ns - oldest_ns > c->after.max_age_ns;
	if (c->lowers_age && count + local_count > 0 && is_too_old) return true;

	/* Held messages become dead letters when `hold` ends, and push the oldest ones out. They are taken to have the
	 * average size. */
	const uint64_t held = c->switches_off ? 0 : json_get_count(letters, "usage.held");
	if (!c->lowers_room) return false;

	if (!policy_has_room_for(&c->after, local_count, local_bytes)) return true; /* `hold` does not cover these */
	return !c->after.holds &&
	       !policy_has_room_for(&c->after, count + held, bytes + held * (bytes / u64_max(count, 1)));
}

/* The number is known if only the maximum number discards, and only dead letters that exist. */
static json_int_t letter_change_count(const struct letter_change *c, json_t *letters)
{
	const uint64_t count = json_get_count(letters, "count");
	const bool has_others = (!c->switches_off && json_get_count(letters, "usage.held")) ||
				json_get_count(letters, "usage.local_count");
	const bool is_by_number = !c->lowers_age && json_get_count(letters, "bytes") <= c->after.max_bytes;
	return is_by_number && !has_others && count > c->after.max_count ? (json_int_t)(count - c->after.max_count)
									 : LOSS_UNKNOWN;
}

/* A user who may not ask for the numbers has to confirm the change. */
static void partition_letters_counted(struct station_operation *op, unsigned part, json_t *letters)
{
	struct letter_change change;
	const bool is_denied = reply_is_error(letters, JS_STATION_DENIED);
	if (!is_denied && !operation_check(op, letters, "update")) return;
	if (!letter_change_init(&change, &op->parts[part])) return;
	const bool discards = is_denied || letter_change_discards(&change, letters);
	op->parts[part].given_up_count = change.switches_off ? json_get_number(letters, "usage.held") : 0;
	if (!discards && op->parts[part].given_up_count == 0) return;
	if (discards)
		loss_add(operation_loss(op), "dead_letters",
			is_denied ? LOSS_UNKNOWN : letter_change_count(&change, letters));
	if (!json_get_flag(op->request, "accept_loss")) loss_note(op, "dead_letters");
}

static void partition_check_letters(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	if (json_get_number(p->info, "state.num_dead_letters") && letter_change_init(&(struct letter_change) { 0 }, p))
		operation_call(op, part, NULL, partition_letters_counted, "DLS.INFO.%s", p->stream);
}

void loss_check_dead_letters(struct station_operation *op)
{
	if (operation_needs_counts(op)) operation_each(op, 0, op->part_count, partition_check_letters);
}

/* ---- failed messages, once dead letters are off ---- */

static bool limited_group_take(struct station_operation *op, unsigned part, json_t *info)
{
	json_t *name = json_get_field(info, "config.durable_name");
	if (name && json_get_number(info, "config.max_deliver") > 0) part_add_group_name(&op->parts[part], name);
	return true;
}

static void part_list_limited_groups(struct station_operation *op, unsigned part)
{
	part_list_groups(op, part, limited_group_take, part_permitted_groups_listed);
}

void loss_list_groups(struct station_operation *op)
{
	struct letter_change change;
	if (operation_needs_counts(op) && letter_change_init(&change, &op->parts[0]) && change.switches_off)
		operation_each(op, 0, op->part_count, part_list_limited_groups);
}

void loss_add_given_up(struct station_operation *op)
{
	enum { GROUPS_NAMED_MAX = 10 };
	json_int_t held = 0;
	json_t *seen = json_object();
	struct buf name = { 0 }, names = { 0 };
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		held += p->given_up_count;
		for (size_t i = 0; i < json_array_size(p->groups.names); i++) {
			buf_clear(&name);
			consumer_group_print_name(&name, json_slice(json_array_get(p->groups.names, i)));
			if (json_object_get(seen, buf_str(&name))) continue;
			json_field_set(seen, buf_str(&name), json_true());
			if (json_object_size(seen) <= GROUPS_NAMED_MAX)
				buf_printf(&names, "%s%s", names.n ? ", " : "", buf_str(&name));
		}
	}
	if (held) loss_add_effect(operation_loss(op), "gives up %lld held message%s", held, held == 1 ? "" : "s");
	if (json_object_size(seen) > GROUPS_NAMED_MAX)
		buf_printf(&names, " and %zu more", json_object_size(seen) - GROUPS_NAMED_MAX);
	if (names.n)
		loss_add_effect(operation_loss(op),
			"gives up each message that reaches the delivery limit of the group%s %s",
			json_object_size(seen) == 1 ? "" : "s", buf_str(&names));
	json_decref(seen);
	buf_deinit(&name);
	buf_deinit(&names);
}

/* ---- the refusal ---- */

void loss_note(struct station_operation *op, const char *kind)
{
	if (!json_object_get(op->result, "would_remove")) json_field_set(op->result, "would_remove", json_object());
	json_field_set(json_object_get(op->result, "would_remove"), kind, json_true());
}

static const char *removal_words(json_t *answer, bool is_queue)
{
	if (!json_get_flag(answer, "would_remove.dead_letters")) return is_queue ? "stored jobs" : "stored messages";
	if (!json_get_flag(answer, "would_remove.messages")) return "dead letters";
	return is_queue ? "stored jobs and dead letters" : "stored messages and dead letters";
}

const char *station_loss_words(json_t *answer) { return removal_words(answer, false); }
const char *queue_loss_words(json_t *answer) { return removal_words(answer, true); }

void loss_refuse(struct station_operation *op)
{
	if (!json_object_get(op->result, "would_remove") || json_object_get(op->result, "error")) return;

	const char *station = json_get_text(op->result, "station");
	operation_fail(op, JS_STATION_LOSS, "%s", station);
	if (json_get_flag(op->result, "would_remove.dead_letters"))
		json_field_set(json_get_field(op->result, "error"), "description",
			json_sprintf("the request would remove %s of %s, and lacks accept_loss",
				station_loss_words(op->result), station));
}
