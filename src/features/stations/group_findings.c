/* SPDX-License-Identifier: Apache-2.0 */
/* Explains why a group does not make progress: which message, which member, and what to do. The leaders have decided
 * its state (thebes/group_state.h); these checks add the reasons. */
#include "station_operation.h"

#include "thebes/base/command_words.h"
#include "thebes/base/values.h"
#include "thebes/group_state.h"
#include "thebes/station_queue.h"

#define NO_LEADER_REMEDY                                                                                               \
	"an election takes seconds; after that, start the nodes that `thebes cluster status` shows as offline. If "    \
	"they are lost for good, `thebes doctor` names the next step"

/* A leader of a version without states rules out none. */
static bool part_may_be(const struct operation_part *p, enum group_health state)
{
	return !json_get_field(p->group, GROUP_STATE_KEY) ||
	       json_field_is(p->group, GROUP_STATE_KEY, group_state_name(state));
}

/* ---- the unacknowledged messages ---- */

/* The findings only lack the messages if the request fails. */
static void unacknowledged_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	op->parts[part].unacknowledged = json_incref(answer);
}

static void part_list_unacknowledged(struct station_operation *op, unsigned part)
{
	if (json_get_number(op->parts[part].group, "num_ack_pending") > 0)
		group_call(op, part, json_pack("{s:i}", "limit", 1), unacknowledged_listed,
			"THEBES.CONSUMER.UNACKNOWLEDGED");
}

void group_findings_begin(struct station_operation *op)
{
	if (json_get_flag(op->request, "clients")) operation_each(op, 0, op->part_count, part_list_unacknowledged);
}

/* ---- one finding ---- */

struct suspect { /* an unacknowledged message */
	const struct operation_part *part;
	json_t *message; /* borrowed; NULL: there is none */
	long long weight;
};

struct diagnosis {
	const struct station_operation *op;
	json_t *report, *findings; /* borrowed */
	struct buf words;          /* "orders billing", for commands */
	struct buf summary, remedy;
};

static uint64_t part_age_ns(const struct operation_part *p, json_t *of, const char *path)
{
	int64_t age_ns = json_get_time_ns(p->group, "ts") - json_get_time_ns(of, path);
	return age_ns > 0 ? (uint64_t)age_ns : 0;
}

static void diagnosis_add(struct diagnosis *d, const char *check, bool is_critical, const struct suspect *s)
{
	json_t *finding = json_pack("{s:s,s:s,s:s,s:s}", "check", check, "severity",
		is_critical ? "critical" : "warning", "summary", buf_str(&d->summary), "remedy", buf_str(&d->remedy));
	if (s && s->message) {
		json_field_set(finding, "partition", json_integer(stream_partition_number(s->part->stream)));
		(void)json_object_update(finding, s->message);
	}
	(void)json_array_append_new(d->findings, finding);
	buf_clear(&d->summary);
	buf_clear(&d->remedy);
}

static void suspect_print_place(struct diagnosis *d, const struct suspect *s)
{
	buf_printf(&d->summary, "message %lld", json_get_number(s->message, "seq"));
	if (d->op->part_count > 1)
		buf_printf(&d->summary, " of partition %u", stream_partition_number(s->part->stream));
}

/* Appends "message 7 of partition 2 was delivered 3 times in 1m, last to worker at 10.0.0.1:5000". */
static void suspect_print(struct diagnosis *d, const struct suspect *s)
{
	struct buf *b = &d->summary;
	long long count = json_get_number(s->message, "deliveries");
	const char *client = json_get_text(s->message, "member.client"),
		   *user = json_get_text(s->message, "member.user");
	suspect_print_place(d, s);
	if (count > 1)
		buf_printf(b, " was delivered %lld times in ", count);
	else
		buf_append_str(b, " was delivered ");
	value_print_duration(b, part_age_ns(s->part, s->message, "first_delivery") / NS_PER_S * NS_PER_S);
	if (count <= 1) buf_append_str(b, " ago");
	if (!json_get_field(s->message, "member")) return;
	buf_printf(b, "%s %s", count > 1 ? ", last to" : " to", *client ? client : "the client");
	if (*user) buf_printf(b, " of user %s", user);
	if (*json_get_text(s->message, "member.address"))
		buf_printf(b, " at %s", json_get_text(s->message, "member.address"));
}

/* Returns the message with the highest weight among those that the leaders name as this problem (thebes/job_state.h). */
static struct suspect suspect_find(const struct station_operation *op, const char *problem,
	long long (*weigh)(const struct operation_part *, json_t *))
{
	struct suspect worst = { 0 };
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		json_t *named = json_object_get(json_object_get(p->unacknowledged, "troubles"), problem);
		if (named && (!worst.message || weigh(p, named) > worst.weight))
			worst = (struct suspect) { p, named, weigh(p, named) };
	}
	return worst;
}

static void remedy_give_up(struct diagnosis *d, const struct suspect *s)
{
	buf_printf(&d->remedy, ". Raise --ack-wait for slow work, give up this message (`thebes group give-up %s ",
		buf_str(&d->words));
	if (d->op->part_count > 1) buf_printf(&d->remedy, "%u:", stream_partition_number(s->part->stream));
	buf_printf(&d->remedy, "%lld`), or all such: `thebes group set %s %s`", json_get_number(s->message, "seq"),
		WORDS_AND(buf_str(&d->words), "--max-deliveries 3"));
}

/* ---- the checks ---- */

static void check_pause(struct diagnosis *d)
{
	const char *until = json_get_text(d->report, "paused_until");
	buf_printf(&d->summary, "the group is paused until %s, and gets no messages", *until ? until : "it is resumed");
	buf_printf(&d->remedy, "`thebes group resume %s` ends the pause", buf_str(&d->words));
	diagnosis_add(d, "paused", false, NULL);
}

static void check_copy(struct diagnosis *d)
{
	if (!json_field_is(d->report, "state", "stale")) return;
	buf_append_str(&d->summary,
		"the station is a copy that is behind the writable region, so newer messages may be missing");
	buf_append_str(&d->remedy, "`thebes region status` shows the lag and its reason");
	diagnosis_add(d, "copy_stale", false, NULL);
}

/* A member that is working on a message has no pull request waiting, and one that uses HTTP has no connection. */
static bool group_has_members(const struct diagnosis *d)
{
	json_t *clients = json_get_field(d->op->result, "clients.clients");
	bool has_members = json_get_number(d->report, "members") > 0;
	for (size_t i = 0; i < json_array_size(clients); i++)
		has_members |= json_get_flag(json_array_get(clients, i), "connected");
	for (const struct operation_part *p = d->op->parts; p < d->op->parts + d->op->part_count; p++)
		has_members |= json_get_field(p->group, "delivered.last_active") &&
			       part_age_ns(p, p->group, "delivered.last_active") < GROUP_GRACE_NS;
	return has_members;
}

/* Removing a group of a queue can lose its jobs, so no remedy suggests that. */
static bool operation_may_be_of_queue(const struct station_operation *op)
{
	json_t *info = op->parts[0].info;
	return !info || stream_is_for_jobs(info) || json_field_is(info, "config.retention", "workqueue");
}

static void check_no_members(struct diagnosis *d)
{
	long long count = json_get_number(d->report, "lag") + json_get_number(d->report, "unacknowledged");
	const bool has_members = group_has_members(d);
	const bool may_lack_members =
		json_field_is(d->report, "state", "stuck") || json_field_is(d->report, "state", "unknown");
	if (!json_field_is(d->report, "state", "no_members") && (!may_lack_members || count == 0 || has_members))
		return;
	buf_printf(&d->summary, "%lld message%s, and %s", count, count == 1 ? " waits" : "s wait",
		has_members ? "no member asks for some of them" : "the group has no member");
	buf_append_str(&d->remedy, "start a member");
	if (!operation_may_be_of_queue(d->op))
		buf_printf(&d->remedy, ", or remove a group that is no longer used: `thebes group rm %s`",
			buf_str(&d->words));
	diagnosis_add(d, "no_members", false, NULL);
}

static void check_limit(struct diagnosis *d)
{
	for (const struct operation_part *p = d->op->parts; p < d->op->parts + d->op->part_count; p++) {
		long long limit = json_get_number(p->group, "config.max_ack_pending"),
			  lag = json_get_number(p->group, "num_pending");
		const struct suspect oldest = { p, json_array_get(json_object_get(p->unacknowledged, "messages"), 0),
			0 };
		const char *counted =
			json_get_field(p->group, "thebes_occupied") ? "thebes_occupied" : "num_ack_pending";
		if (limit <= 0 || json_get_number(p->group, counted) < limit || lag == 0) continue;
		buf_printf(&d->summary,
			"the limit of %lld unacknowledged message%s is reached, so %lld more cannot be delivered",
			limit, limit == 1 ? "" : "s", lag);
		if (oldest.message) buf_append_str(&d->summary, "; the oldest, ");
		if (oldest.message) suspect_print(d, &oldest);
		buf_append_str(&d->remedy,
			"make the members acknowledge their messages, or raise max_ack_pending in the "
			"application that has created the consumer");
		diagnosis_add(d, "limit_reached", true, &oldest);
		return;
	}
}

static void check_memory(struct diagnosis *d)
{
	for (const struct operation_part *p = d->op->parts; p < d->op->parts + d->op->part_count; p++) {
		if (!json_get_flag(p->group, "thebes_awaits_memory")) continue;
		buf_append_str(&d->summary,
			"the unacknowledged messages of the account take its whole share of memory, "
			"so the group gets few new messages, and only while it acknowledges them");
		buf_append_str(&d->remedy, "`thebes group ls` shows the groups with the most unacknowledged messages: "
					   "make their members acknowledge them, or remove these groups. An operator "
					   "can raise memory_budget");
		diagnosis_add(d, "memory_share_full", true, NULL);
		return;
	}
}

static void check_space(struct diagnosis *d)
{
	for (const struct operation_part *p = d->op->parts; p < d->op->parts + d->op->part_count; p++) {
		if (!json_get_flag(p->group, "thebes_awaits_space")) continue;
		buf_append_str(&d->summary, "the disk is almost full, so new messages wait while too many fail, "
					    "or while acks cannot be stored");
		buf_append_str(&d->remedy, "free disk space or purge a station, and fix the cause of any failures");
		diagnosis_add(d, "disk_full", true, NULL);
		return;
	}
}

static void check_dead_letters(struct diagnosis *d)
{
	long long count = 0;
	bool is_stopped = false;
	for (const struct operation_part *p = d->op->parts; p < d->op->parts + d->op->part_count; p++) {
		count += json_get_number(p->group, "thebes_parked");
		is_stopped |= json_get_flag(p->group, "thebes_stopped");
	}
	if (count == 0 && !is_stopped) return;
	buf_append_str(&d->summary, "the dead letters are full");
	if (count)
		buf_printf(
			&d->summary, ", and %lld failed message%s for room", count, count == 1 ? " waits" : "s wait");
	if (is_stopped) buf_append_str(&d->summary, "; until there is room, the group gets no new messages");
	buf_append_str(&d->remedy, "resend or remove dead letters, which `thebes dlq ls ");
	words_append_name(&d->remedy, json_get_text(d->report, "station"));
	buf_append_str(&d->remedy, "` lists, or raise --dls-max-count or --dls-max-bytes");
	diagnosis_add(d, "dead_letters_full", is_stopped, NULL);
}

static void check_tier(struct diagnosis *d)
{
	for (const struct operation_part *p = d->op->parts; p < d->op->parts + d->op->part_count; p++) {
		const char *problem = json_get_text(p->info, "tier.trouble");
		if (!json_get_flag(p->info, "tier.unreadable") ||
			json_get_number(p->group, "num_pending") + json_get_number(p->group, "num_ack_pending") == 0 ||
			json_get_number(p->group, "ack_floor.stream_seq") >=
				json_get_number(p->info, "tier.tiered_seq"))
			continue;
		buf_printf(&d->summary, "the group needs messages from the station's tier, which fails at %s", problem);
		buf_append_str(&d->remedy, "`thebes tier test` tries the bucket; the group continues when it works");
		diagnosis_add(d, "tier_unreadable", true, NULL);
		return;
	}
}

static long long weight_of_failure(const struct operation_part *p, json_t *message)
{
	(void)p;
	return json_get_number(message, "deliveries");
}

static long long weight_of_hang(const struct operation_part *p, json_t *message)
{
	return (long long)(part_age_ns(p, message, "first_delivery") / NS_PER_S);
}

static long long weight_of_blockage(const struct operation_part *p, json_t *message)
{
	(void)p;
	return json_get_number(message, "blocks");
}

static void check_messages(struct diagnosis *d)
{
	struct suspect failing = suspect_find(d->op, "failing", weight_of_failure);
	struct suspect s = failing.message ? failing : suspect_find(d->op, "hanging", weight_of_hang);
	if (!s.message || (!failing.message && !part_may_be(s.part, GROUP_STUCK))) return;
	suspect_print(d, &s);
	buf_append_str(&d->summary, ", and is not acknowledged");
	buf_append_str(&d->remedy, failing.message ? "find out why the member fails on it"
						   : "find out why the member hangs, or start another one");
	remedy_give_up(d, &s);
	diagnosis_add(d, failing.message ? "failing_message" : "hanging_member", false, &s);
}

static void check_keys(struct diagnosis *d)
{
	struct suspect s = suspect_find(d->op, "blocking", weight_of_blockage);
	const long long blocks = json_get_number(s.message, "blocks");
	if (!s.message) return;
	suspect_print(d, &s);
	buf_printf(&d->summary, ", and holds back %lld later message%s with its key", blocks, blocks == 1 ? "" : "s");
	buf_append_str(&d->remedy, "the group is ordered, so they follow when a member acknowledges or refuses it");
	remedy_give_up(d, &s);
	diagnosis_add(d, "key_blocked", true, &s);
}

/* The group of a flow has no members, and no setting that a user can change. */
static void check_flow(struct diagnosis *d, struct slice flow)
{
	struct suspect s = suspect_find(d->op, "hanging", weight_of_hang);
	if (s.message ? json_field_is(d->report, "state", "paused") : !json_field_is(d->report, "state", "waiting"))
		return;
	buf_printf(&d->summary, "flow %.*s %s", SLICE_FMT(flow), s.message ? "has not got past " : "waits");
	if (s.message) suspect_print_place(d, &s);
	buf_printf(&d->remedy, "`thebes flow info %s%.*s` shows the reason", options_end(flow), SLICE_FMT(flow));
	diagnosis_add(d, "flow_waits", false, &s);
}

static void check_leaders(struct diagnosis *d)
{
	if (!json_get_flag(d->report, "partial")) return;
	partial_print(&d->summary, d->report);
	buf_append_str(&d->summary, ", so the group gets only the messages of the others");
	buf_append_str(&d->remedy, NO_LEADER_REMEDY);
	diagnosis_add(d, "no_leader", true, NULL);
}

void group_findings_end(struct station_operation *op)
{
	if (!json_get_flag(op->request, "clients")) return;
	struct diagnosis d = { .op = op, .report = json_object_get(op->result, "group"), .findings = json_array() };
	json_field_set(op->result, "findings", d.findings);
	words_append_name(&d.words, json_get_text(d.report, "station"));
	words_append_name(&d.words, json_get_text(d.report, "group"));
	const struct slice group = slice_of_str(json_get_text(d.report, "group")), flow_prefix = SLICE("flow~");
	check_leaders(&d);
	check_dead_letters(&d);
	if (slice_has_prefix(group, flow_prefix)) {
		check_flow(&d, slice_from(group, flow_prefix.n));
	} else if (json_get_flag(d.report, "paused")) {
		check_pause(&d);
	} else {
		check_copy(&d);
		check_tier(&d);
		check_limit(&d);
		check_memory(&d);
		check_space(&d);
		check_keys(&d);
		check_messages(&d);
		check_no_members(&d);
	}
	buf_deinit(&d.words);
	buf_deinit(&d.summary);
	buf_deinit(&d.remedy);
}

json_t *group_findings_of(json_t *result)
{
	if (!reply_is_error(result, JS_UNAVAILABLE) && !reply_is_error(result, JS_STATION_NO_ANSWER))
		return json_incref(json_object_get(result, "findings"));
	return json_pack("[{s:s,s:s,s:s,s:s}]", "check", "no_leader", "severity", "critical", "summary",
		"a partition of the station has no leader, so it delivers no messages", "remedy", NO_LEADER_REMEDY);
}
