/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of a check, and the conditions in their answers. The answers have only the rows that the owner may see. */
#include "alert_internal.h"

#include <stdlib.h>

#include "thebes/backup_record.h"
#include "thebes/base/command_words.h"
#include "thebes/base/values.h"
#include "thebes/flow.h"
#include "thebes/station_requests.h"

enum { LEFT_CLIENTS_MAX = 256 }; /* of each node */

/* Returns how long the condition of an event goes on; 0: it is over. An event since the last check counts, however long ago that
 * was. */
static uint64_t event_remaining_ns(const struct alert_definition *d, const struct answers *a, int64_t age_ns)
{
	uint64_t age = age_ns > 0 ? (uint64_t)age_ns : 0;
	return age < d->quiet_ns ? d->quiet_ns - age : age < a->unchecked_ns;
}

/* ---- requests ---- */

static json_t *doctor_body(const struct alert_definition *d, const struct answers *a)
{
	json_int_t lag_min = d->triggers & TRIGGER_BIT(no_members) ? 0
			     : !(d->triggers & TRIGGER_BIT(lag))   ? INT64_MAX
			     : a->is_crowded                       ? (json_int_t)d->lag
								   : 1;
	return json_pack("{s:b,s:I}", "values", true, "lag_min", lag_min);
}

/* An SDK that destroys its producer, and the end of `thebes produce`, are no disconnects. */
static bool client_has_disconnected(json_t *row)
{
	return !json_get_flag(row, "connected") && !json_field_is(row, "reason", "Destroyed") &&
	       !(json_field_is(row, "name", "thebes") && json_field_is(row, "role", "producer"));
}

/* The later pages have only open connections, which matter only to find a client that has come back. */
static bool clients_have_recent_disconnect(const struct alert_definition *d, const struct answers *a)
{
	json_t *rows = json_get_field(a->of[SOURCE_CLIENTS], "clients");
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		if (client_has_disconnected(row) &&
			event_remaining_ns(d, a, a->wall_ns - json_get_time_ns(row, "left")))
			return true;
	}
	return false;
}

const char *source_request(
	enum source source, const struct alert_definition *d, const struct answers *a, json_t *previous, json_t **body)
{
	json_t *next = source == SOURCE_CLIENTS ? json_object_get(previous, "next") : NULL;
	if (previous && !(next && clients_have_recent_disconnect(d, a))) return NULL;
	if (source == SOURCE_BALANCE) {
		*body = json_object();
		return "$JS.API.THEBES.CLUSTER.BALANCE";
	}
	if (source == SOURCE_REGION) {
		*body = json_object();
		return "$JS.API.THEBES.REGION.STATUS";
	}
	if (source == SOURCE_BACKUP) {
		*body = json_object();
		return "$JS.API.THEBES.OBJECT.LIST." BACKUP_RECORD_KIND;
	}
	if (source == SOURCE_CLUSTER || source == SOURCE_FLOWS) {
		*body = json_object();
		return source == SOURCE_FLOWS ? "$JS.API.THEBES.FLOW.LIST" : "$JS.API.THEBES.CLUSTER.INFO";
	}
	*body = source == SOURCE_DOCTOR    ? doctor_body(d, a)
		: source == SOURCE_MEMBERS ? json_pack("{s:b}", "count", true)
					   : json_pack("{s:i,s:O*}", "left", LEFT_CLIENTS_MAX, "from", next);
	if (*d->station) json_field_set(*body, "station", json_string(d->station));
	return source == SOURCE_DOCTOR ? "$JS.API.THEBES.DOCTOR" : "$JS.API.THEBES.CLIENTS.LIST";
}

bool source_error_is_empty(json_t *answer)
{
	return reply_is_error(answer, JS_STREAM_NOT_FOUND) || reply_is_error(answer, JS_CLUSTER_REQUIRED);
}

/* ---- rows of answers ---- */

struct search {
	struct observation *observation;
	const struct alert_definition *definition;
	struct answers *answers;
	enum trigger trigger;
	struct buf group, text, remedy;
};

static json_t *search_rows(const struct search *s, enum source source, const char *path)
{
	return json_get_field(s->answers->of[source], path);
}

/* Sets s->group to the name that users see. Returns false if the alert is about another group. */
static bool search_take_group(struct search *s, json_t *row)
{
	buf_clear(&s->group);
	consumer_group_print_name(&s->group, slice_of_str(json_get_text(row, "group")));
	return !*s->definition->group || slice_eq_nocase(buf_slice(&s->group), slice_of_str(s->definition->group));
}

/* Returns true if the row is of the alert's own account; an alert of the system account sees all. */
static bool search_is_at_home(const struct search *s, json_t *row)
{
	return slice_eq_str(s->answers->account, json_get_text(row, "account"));
}

/* Begins the text with "group billing of station orders". */
static void search_print_place(struct search *s, json_t *row)
{
	if (s->group.n) buf_printf(&s->text, "group %s of ", buf_str(&s->group));
	buf_printf(&s->text, "%s %s", json_get_field(row, "partition") ? "station" : "stream",
		json_get_text(row, "station"));
	if (!search_is_at_home(s, row)) buf_printf(&s->text, " in account %s", json_get_text(row, "account"));
}

static void search_print_command(struct search *s, const char *command, json_t *row, const char *purpose)
{
	buf_printf(&s->remedy, "`thebes %s ", command);
	words_append_name(&s->remedy, json_get_text(row, "station"));
	if (s->group.n) words_append_name(&s->remedy, buf_str(&s->group));
	buf_printf(&s->remedy, "` %s", purpose);
}

/* Returns the condition about the station in `row`, or else about its node. Its texts are valid until they are appended to. */
static struct condition search_take_condition(struct search *s, json_t *row, const char *node_key)
{
	const char *station = json_get_text(row, "station");
	bool is_about_named_node = !*station && !s->answers->is_node_unnamed;
	const struct condition c = { .trigger = s->trigger,
		.account = json_get_text(row, "account"),
		.station = station,
		.group = buf_str(&s->group),
		.node = is_about_named_node ? json_get_text(row, node_key) : NULL,
		.text = buf_str(&s->text),
		.remedy = buf_str(&s->remedy) };
	buf_clear(&s->text);
	buf_clear(&s->remedy);
	return c;
}

static void search_add_metric(struct search *s, json_t *row, json_int_t metric)
{
	struct condition c = search_take_condition(s, row, "name");
	c.metric = metric;
	observation_add(s->observation, &c);
}

static void search_add(struct search *s, json_t *row) { search_add_metric(s, row, 0); }

/* Returns the key of a group, or of a station. */
static json_t *row_key_new(json_t *row, const char *group)
{
	return json_sprintf("%s %s %s", json_get_text(row, "account"), json_get_text(row, "station"), group);
}

/* Returns one row for each station, or group, with the sum of a member over its partitions. */
static json_t *rows_add_up(json_t *rows, const char *member)
{
	json_t *by_key = json_object(), *sums = json_array();
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i), *key = row_key_new(row, json_get_text(row, "group"));
		json_t *sum = json_object_get(by_key, json_string_value(key));
		if (sum) {
			json_field_set(
				sum, member, json_integer(json_get_number(sum, member) + json_get_number(row, member)));
		} else {
			(void)json_array_append_new(sums, sum = json_copy(row));
			json_field_set(by_key, json_string_value(key), json_incref(sum));
		}
		json_decref(key);
	}
	json_decref(by_key);
	return sums;
}

static const char *plural(long long count) { return count == 1 ? "" : "s"; }

/* ---- stations and groups ---- */

/* The row is that of a flow's group on its inbox, with the metrics of its sources outside. */
static void search_add_source_lag(struct search *s, json_t *row)
{
	const char *flow =
		json_get_text(row, "group") + size_min(strlen(FLOW_PREFIX), strlen(json_get_text(row, "group")));
	const long long lag = json_get_number(row, "lag") + json_get_number(row, "source_lag"),
			bytes = json_get_number(row, "source_lag_bytes"), held = json_get_number(row, "held_bytes");
	if ((uint64_t)lag < s->definition->lag && u64_max((uint64_t)bytes, (uint64_t)held) < s->definition->lag_bytes)
		return;
	buf_printf(&s->text, "flow %s", flow);
	if (!search_is_at_home(s, row)) buf_printf(&s->text, " in account %s", json_get_text(row, "account"));
	buf_append_str(&s->text, " is ");
	if (lag || !bytes) buf_printf(&s->text, "%lld message%s %s", lag, plural(lag), bytes ? "and " : "");
	if (bytes) buf_printf(&s->text, "%lld bytes ", bytes);
	buf_append_str(&s->text, "behind its source");
	if (held) buf_printf(&s->text, ", and its replication slot holds %lld bytes of WAL", held);
	buf_printf(&s->remedy, "`thebes flow info %s%s` shows whether it is paused, waits or catches up",
		options_end_str(flow), flow);
	search_add_metric(s, row, json_get_field(row, "source_lag") ? lag : bytes > held ? bytes : held);
}

static void triggers_find_lag(struct search *s)
{
	json_t *groups = rows_add_up(search_rows(s, SOURCE_DOCTOR, "groups"), "lag");
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *row = json_array_get(groups, i);
		long long lag = json_get_number(row, "lag");
		const bool has_source = json_get_field(row, "source_lag") || json_get_field(row, "source_lag_bytes") ||
					json_get_field(row, "held_bytes");
		if (!search_take_group(s, row)) continue;
		if (has_source) search_add_source_lag(s, row);
		if (has_source || (uint64_t)lag < s->definition->lag) continue;
		search_print_place(s, row);
		buf_printf(&s->text, " is %lld message%s behind (the alert begins at %llu)", lag, plural(lag),
			(unsigned long long)s->definition->lag);
		search_print_command(s, "group info", row, "shows its members and its oldest message");
		search_add_metric(s, row, lag);
	}
	json_decref(groups);
}

static void search_add_findings(struct search *s, bool is_critical_only);

/* The growth of a station is that of all its dead letters ever, which goes on when its policy discards the oldest. */
static void triggers_find_dead_letters(struct search *s)
{
	const char *growing = *s->definition->group ? "dead_letters" : "dead_letters_total";
	json_t *partitions = search_rows(s, SOURCE_DOCTOR, *s->definition->group ? "groups" : "streams");
	json_t *rows = rows_add_up(partitions, "dead_letters"), *metrics = rows_add_up(partitions, growing);
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		long long count = json_get_number(row, "dead_letters");
		if (!search_take_group(s, row) || count == 0) continue;
		search_print_place(s, row);
		buf_printf(&s->text, " has %lld dead letter%s", count, plural(count));
		buf_append_str(&s->remedy, "`thebes dlq ls ");
		words_append_name(&s->remedy, json_get_text(row, "station"));
		buf_append_str(&s->remedy, "` lists them; resend or remove them");
		search_add_metric(s, row, json_get_number(json_array_get(metrics, i), growing));
	}
	json_decref(metrics);
	json_decref(rows);
	search_add_findings(s, false);
}

/* The reason of a violation may quote the message, so it stays in the broker. */
static void triggers_find_schema(struct search *s)
{
	json_t *streams = search_rows(s, SOURCE_DOCTOR, "streams");
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *row = json_array_get(streams, i);
		uint64_t remaining_ns =
			event_remaining_ns(s->definition, s->answers, json_get_number(row, "schema_violation_age"));
		if (!json_get_field(row, "schema_violation_age") || remaining_ns == 0) continue;
		search_print_place(s, row);
		buf_append_str(&s->text, " receives messages that violate its schema");
		search_print_command(s, "station info", row, "shows the last violation");
		const struct condition c = search_take_condition(s, row, "node");
		observation_add_event(s->observation, &c, remaining_ns);
	}
}

/* A group that has never had a member has lost none. */
static void triggers_find_no_members(struct search *s)
{
	json_t *groups = rows_add_up(search_rows(s, SOURCE_DOCTOR, "groups"), "deliveries");
	json_t *counts = search_rows(s, SOURCE_MEMBERS, "groups"), *have = json_object(), *had = json_object();
	for (size_t i = 0; i < json_array_size(counts); i++) {
		json_t *row = json_array_get(counts, i);
		json_t *key = json_sprintf("%s %s", json_get_text(row, "station"), json_get_text(row, "group"));
		json_field_set(have, json_string_value(key), key);
	}
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *row = json_array_get(groups, i);
		if (!search_take_group(s, row) || !search_is_at_home(s, row) ||
			slice_has_prefix(buf_slice(&s->group), SLICE(FLOW_PREFIX)))
			continue;
		json_t *key = json_sprintf("%s %s", json_get_text(row, "station"), buf_str(&s->group));
		const char *name = json_string_value(key);
		bool has_member = json_object_get(have, name) || json_get_number(row, "waiting") > 0;
		if (has_member || json_object_get(s->answers->had_members, name) ||
			json_get_number(row, "deliveries") > 0)
			json_field_set(had, name, json_true());
		if (!has_member && json_object_get(had, name)) {
			search_print_place(s, row);
			buf_append_str(&s->text, " has lost its last member");
			search_print_command(s, "group info", row, "shows who has left");
			search_add(s, row);
		}
		json_decref(key);
	}
	json_decref(s->answers->had_members);
	s->answers->had_members = had;
	json_decref(have);
	json_decref(groups);
}

/* ---- flows ---- */

/* Begins the texts. Returns false if the alert is about a station that the flow does not read. The reason of a wait may quote
 * a message, so it stays in the broker. */
static bool search_take_flow(struct search *s, json_t *flow, const char *purpose)
{
	json_t *from = json_get_field(flow, "definition.from");
	bool is_watched = !*s->definition->station;
	for (size_t i = 0; i < json_array_size(from); i++)
		is_watched |= slice_eq_nocase(
			slice_of_str(json_string_value(json_array_get(from, i))), slice_of_str(s->definition->station));
	if (!is_watched) return false;
	buf_printf(&s->text, "flow %s ", json_get_text(flow, "name"));
	buf_printf(&s->remedy, "`thebes flow info %s%s` shows %s", options_end(json_get_slice(flow, "name")),
		json_get_text(flow, "name"), purpose);
	return true;
}

static struct condition search_take_flow_condition(struct search *s, json_t *flow)
{
	struct condition c = search_take_condition(s, flow, "node");
	c.identity = json_get_text(flow, "name");
	return c;
}

static void triggers_find_flow_waits(struct search *s)
{
	json_t *flows = search_rows(s, SOURCE_FLOWS, "flows");
	for (size_t i = 0; i < json_array_size(flows); i++) {
		json_t *flow = json_array_get(flows, i);
		if (!(json_field_is(flow, "state", "waiting") || json_field_is(flow, "state", "unknown")) ||
			!search_take_flow(s, flow, "why"))
			continue;
		const json_int_t lag = json_get_number(flow, "lag");
		buf_append_str(&s->text, "waits");
		if (lag) buf_printf(&s->text, ", and is %lld message%s behind", lag, plural(lag));
		const struct condition c = search_take_flow_condition(s, flow);
		observation_add(s->observation, &c);
	}
}

static void triggers_find_flow_missed(struct search *s)
{
	json_t *flows = search_rows(s, SOURCE_FLOWS, "flows");
	for (size_t i = 0; i < json_array_size(flows); i++) {
		json_t *flow = json_array_get(flows, i);
		uint64_t remaining_ns = event_remaining_ns(
			s->definition, s->answers, s->answers->wall_ns - json_get_time_ns(flow, "last_missed"));
		if (!json_get_field(flow, "last_missed") || remaining_ns == 0 || !search_take_flow(s, flow, "which"))
			continue;
		buf_append_str(&s->text, "has missed messages, which its source removed before they were handled");
		const struct condition c = search_take_flow_condition(s, flow);
		observation_add_event(s->observation, &c, remaining_ns);
	}
}

/* ---- backups ---- */

static void triggers_find_backup(struct search *s)
{
	json_t *record = json_array_get(search_rows(s, SOURCE_BACKUP, "objects"), 0);
	/* A record that is further ahead of the clock than this age shows nothing. */
	if (record && llabs(s->answers->wall_ns - json_get_time_ns(record, "changed")) <
			      (int64_t)s->definition->backup_age_ns)
		return;
	buf_printf(&s->text, "account %.*s has no verified backup of the last ", SLICE_FMT(s->answers->account));
	value_print_duration(&s->text, s->definition->backup_age_ns);
	const struct condition c = { .trigger = s->trigger,
		.text = buf_str(&s->text),
		.remedy = "`thebes backups status` shows the last one; look at the job that runs `thebes backup`" };
	observation_add(s->observation, &c);
	buf_clear(&s->text);
}

/* ---- regions ---- */

static void triggers_find_region(struct search *s)
{
	json_t *status = s->answers->of[SOURCE_REGION];
	double seconds = json_number_value(json_object_get(status, "lag_seconds"));
	const char *problem = json_get_text(status, "trouble");
	bool is_paused =
		*problem && json_field_is(status, "role", "following") && !json_object_get(status, "lag_seconds");
	if (!is_paused && seconds * NS_PER_S < (double)s->definition->region_lag_ns) return;
	buf_printf(&s->text, "the copy of account %.*s is ", SLICE_FMT(s->answers->account));
	if (!is_paused)
		buf_printf(&s->text, "%.0f seconds and at least %lld messages ", seconds,
			json_get_number(status, "lag_messages"));
	buf_printf(&s->text, "behind its origin%s%s", *problem ? ": " : "", problem);
	const struct condition c = { .trigger = s->trigger,
		.text = buf_str(&s->text),
		.remedy = "`thebes region status` shows each station; a promotion now would lose what is missing" };
	observation_add(s->observation, &c);
	buf_clear(&s->text);
}

/* ---- clients ---- */

/* A client is known by name, user and host, because it comes back with another port. Returns an array of the key and the host. */
static json_t *client_identity_new(json_t *row)
{
	const char *address = json_get_text(row, "address"), *colon = strrchr(address, ':');
	int host_bytes = (int)(colon ? (size_t)(colon - address) : strlen(address));
	return json_pack("[o,s#]",
		json_sprintf(
			"%.*s\n%s\n%s", host_bytes, address, json_get_text(row, "user"), json_get_text(row, "name")),
		address, host_bytes);
}

static void search_print_client(struct search *s, json_t *row, const char *host)
{
	const char *name = json_get_text(row, "name"), *user = json_get_text(row, "user");
	buf_printf(&s->text, "%s%.100s at %s", *name ? "client " : "a client without a name", name, host);
	if (*user) buf_printf(&s->text, ", user %s,", user);
	buf_printf(&s->text, " has disconnected (%s)", json_get_text(row, "reason"));
	if (json_field_is(row, "role", "member"))
		buf_printf(&s->text, "; it was a member of group %s of %s", json_get_text(row, "group"),
			json_get_text(row, "station"));
	if (json_field_is(row, "role", "producer"))
		buf_printf(&s->text, "; it was a producer of %s", json_get_text(row, "station"));
}

/* A client has come back if one of its kind has connected since it left. */
static void triggers_find_disconnect(struct search *s)
{
	json_t *rows = search_rows(s, SOURCE_CLIENTS, "clients"), *newest = json_object();
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i), *identity = client_identity_new(row);
		const char *key = json_string_value(json_array_get(identity, 0));
		if (key && json_get_flag(row, "connected") &&
			json_get_time_ns(row, "since") > json_integer_value(json_object_get(newest, key)))
			json_field_set(newest, key, json_integer(json_get_time_ns(row, "since")));
		json_decref(identity);
	}
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		if (!client_has_disconnected(row) || !search_take_group(s, row)) continue;
		json_t *identity = client_identity_new(row);
		const char *key = json_string_value(json_array_get(identity, 0));
		int64_t left_ns = json_get_time_ns(row, "left");
		if (key) {
			bool is_back = json_integer_value(json_object_get(newest, key)) >= left_ns;
			search_print_client(s, row, json_string_value(json_array_get(identity, 1)));
			const struct condition c = {
				.trigger = s->trigger, .identity = key, .text = buf_str(&s->text)
			};
			observation_add_event(s->observation, &c,
				is_back ? 0
					: event_remaining_ns(s->definition, s->answers, s->answers->wall_ns - left_ns));
			buf_clear(&s->text);
		}
		json_decref(identity);
	}
	json_decref(newest);
}

/* ---- nodes ---- */

/* Returns 0 if there is no limit. */
static unsigned percent_of(long long used, long long limit)
{
	return limit > 0 && used > 0 ? (unsigned)(100 * (double)(used < limit ? used : limit) / (double)limit) : 0;
}

static void triggers_find_disk(struct search *s)
{
	json_t *nodes = search_rows(s, SOURCE_DOCTOR, "nodes");
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *row = json_array_get(nodes, i);
		long long total = json_get_number(row, "disk_total");
		unsigned disk = percent_of(total - json_get_number(row, "disk_free"), total);
		unsigned store =
			percent_of(json_get_number(row, "storage_used"), json_get_number(row, "storage_limit"));
		const bool is_short = json_get_flag(row, "is_disk_short"), is_disk = is_short || disk >= store;
		if (!is_short && u64_max(disk, store) < s->definition->disk_percent) continue;
		buf_printf(&s->text, "node %s uses %u %% of %s%s", json_get_text(row, "name"), is_disk ? disk : store,
			is_disk ? "its disk" : "its max_file_store",
			is_short ? ", and has little or no space left for messages" : "");
		buf_append_str(&s->remedy,
			"add space; or, as a user of their account, shorten the retention of stations or purge them");
		search_add(s, row);
	}
}

static void triggers_find_memory(struct search *s)
{
	json_t *nodes = search_rows(s, SOURCE_DOCTOR, "nodes");
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *row = json_array_get(nodes, i);
		unsigned percent =
			percent_of(json_get_number(row, "memory_used"), json_get_number(row, "memory_budget"));
		unsigned of_data =
			percent_of(json_get_number(row, "memory_data"), json_get_number(row, "memory_data_max"));
		if (u64_max(percent, of_data) < s->definition->memory_percent) continue;
		if (of_data >= s->definition->memory_percent) {
			buf_printf(&s->text,
				"node %s uses %u %% of its memory for keys and other data; its limit is %llu MiB",
				json_get_text(row, "name"), of_data,
				(unsigned long long)(json_get_count(row, "memory_limit") / MIB));
			buf_append_str(&s->remedy, "purge one of the largest streams, which `thebes doctor` lists, or "
						   "raise the memory limit");
		} else {
			buf_printf(&s->text, "node %s uses %u %% of its memory_budget", json_get_text(row, "name"),
				percent);
			buf_append_str(&s->remedy, "look for a slow subscriber or a slow disk, or raise memory_budget");
		}
		search_add(s, row);
	}
}

static void triggers_find_node_down(struct search *s)
{
	json_t *members = search_rows(s, SOURCE_CLUSTER, "cluster.members");
	for (size_t i = 0; i < json_array_size(members); i++) {
		json_t *row = json_array_get(members, i);
		if (json_get_flag(row, "online")) continue;
		buf_printf(&s->text, "node %s is down", json_get_text(row, "name"));
		buf_append_str(
			&s->remedy, "start it, or remove it with `thebes cluster remove` if it is lost for good");
		search_add(s, row);
	}
}

/* One condition for each node whose replicas have no place, because an absent node may have thousands. */
static void triggers_find_unplaced(struct search *s)
{
	json_t *rows = search_rows(s, SOURCE_BALANCE, "unplaced"), *seen = json_object();
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		if (json_object_get(seen, json_get_text(row, "from"))) continue;
		json_field_set(seen, json_get_text(row, "from"), json_true());
		buf_printf(&s->text, "%s, among them %s: node %s, and %s",
			json_get_flag(row, "lacks_replica") ? "streams lack a replica"
							    : "streams have a replica that cannot move",
			json_get_text(row, "stream"), json_get_text(row, "reason"), json_get_text(row, "obstacle"));
		const struct condition c = { .trigger = s->trigger,
			.node = json_get_text(row, "from"),
			.text = buf_str(&s->text),
			.remedy = "`thebes cluster balance` lists them; add a node that suits them, or lower their "
				  "replicas" };
		observation_add(s->observation, &c);
		buf_clear(&s->text);
	}
	json_decref(seen);
}

/* ---- the doctor's findings ---- */

/* Returns the trigger that reports a finding, which is the doctor unless the alert has a more special one. */
static enum trigger finding_trigger(const struct alert_definition *d, json_t *finding)
{
	enum trigger t = TRIGGER_doctor;
	if (json_field_is(finding, "check", "node_down")) t = TRIGGER_node_down;
	if (json_field_is(finding, "check", "stream_damaged") || json_field_is(finding, "check", "store_damaged"))
		t = TRIGGER_damage;
	if (json_field_is(finding, "check", "tier_failing")) t = TRIGGER_tier;
	if (json_field_is(finding, "check", "group_missed")) t = TRIGGER_missed;
	if (slice_has_prefix(json_get_slice(finding, "check"), SLICE("dead_letters_")) ||
		json_field_is(finding, "check", "group_stopped"))
		t = TRIGGER_dead_letters;
	return d->triggers >> t & 1 ? t : TRIGGER_doctor;
}

/* The id of a finding about a node is CHECK/NODE, or CHECK/NODE/PART. A condition has the first two by themselves. */
static const char *finding_identity(json_t *finding)
{
	const char *id = json_get_text(finding, "id");
	size_t head_bytes = strlen(json_get_text(finding, "check")) + 1 + strlen(json_get_text(finding, "node"));
	return json_get_field(finding, "station") ? id : id + size_min(head_bytes, strlen(id));
}

static void search_add_findings(struct search *s, bool is_critical_only)
{
	json_t *findings = search_rows(s, SOURCE_DOCTOR, "findings");
	for (size_t i = 0; i < json_array_size(findings); i++) {
		json_t *row = json_array_get(findings, i);
		if (json_field_is(row, "check", "replica_down")) continue; /* one node would page for every station */
		if (finding_trigger(s->definition, row) != s->trigger || (!search_take_group(s, row) && s->group.n) ||
			(is_critical_only && !json_field_is(row, "severity", "critical")))
			continue;
		struct condition c = search_take_condition(s, row, "node");
		c.identity = finding_identity(row);
		c.check = json_get_text(row, "check");
		c.severity = json_get_text(row, "severity");
		c.text = json_get_text(row, "summary");
		c.remedy = json_get_text(row, "remedy");
		observation_add(s->observation, &c);
	}
}

static void triggers_find_damage(struct search *s) { search_add_findings(s, false); }
static void triggers_find_tier(struct search *s) { search_add_findings(s, false); }
static void triggers_find_missed(struct search *s) { search_add_findings(s, false); }
static void triggers_find_doctor(struct search *s) { search_add_findings(s, s->definition->is_critical_only); }

/* ---- the gaps of a check ---- */

static bool names_have(json_t *names, const char *name)
{
	for (size_t i = 0; i < json_array_size(names); i++)
		if (slice_eq_str(slice_of_str(json_string_value(json_array_get(names, i))), name)) return true;
	return false;
}

/* The streams of a node that is down have another leader, or none, which is a finding. A node that is up and silent may lead
 * any stream, and have any member. */
static bool answer_lacks_running_node(const struct answers *a, enum source source)
{
	json_t *nodes = json_get_field(a->of[SOURCE_DOCTOR], "nodes");
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i);
		if (json_get_flag(node, "is_up") &&
			names_have(json_get_field(a->of[source], "missing"), json_get_text(node, "name")))
			return true;
	}
	return false;
}

static void observation_hide_unreported(struct observation *o, json_t *doctor)
{
	json_t *findings = json_get_field(doctor, "findings"), *missing = json_get_field(doctor, "missing");
	json_t *cut = json_get_field(doctor, "cut");
	for (size_t i = 0; i < json_array_size(findings); i++) {
		json_t *row = json_array_get(findings, i);
		if (json_field_is(row, "check", "stream_unavailable") || json_field_is(row, "check", "stream_damaged"))
			observation_hide_station(o, json_get_text(row, "account"), json_get_text(row, "station"));
	}
	for (size_t i = 0; i < json_array_size(missing); i++)
		observation_hide_node(o, json_string_value(json_array_get(missing, i)));
	for (size_t i = 0; i < json_array_size(cut); i++)
		observation_hide_check(o, json_string_value(json_array_get(cut, i)));
}

const char *triggers_find(struct observation *o, const struct alert_definition *d, struct answers *answers)
{
	static void (*const finders[])(struct search *) = {
#define TRIGGER(name, word, sources, kind, seconds) triggers_find_##name,
#include "triggers.def"
#undef TRIGGER
	};
	const unsigned need_values = TRIGGER_BIT(lag) | TRIGGER_BIT(dead_letters) | TRIGGER_BIT(no_members);
	json_t *doctor = answers->of[SOURCE_DOCTOR];
	bool is_cut = json_get_flag(doctor, "values_cut");
	bool is_partial = answer_lacks_running_node(answers, SOURCE_DOCTOR) ||
			  names_have(json_get_field(doctor, "cut"), "stream_unavailable");
	struct search s = { .observation = o, .definition = d, .answers = answers };
	unsigned answered = 0;
	for (enum source source = 0; source < SOURCE_COUNT; source++)
		if (answers->of[source]) answered |= 1U << source;
	if (answer_lacks_running_node(answers, SOURCE_MEMBERS)) answered &= ~(1U << SOURCE_MEMBERS);
	if (json_get_flag(answers->of[SOURCE_BALANCE], "pending")) answered &= ~(1U << SOURCE_BALANCE);
	observation_hide_unreported(o, doctor);
	for (s.trigger = 0; s.trigger < TRIGGER_COUNT; s.trigger++) {
		unsigned bit = 1U << s.trigger, sources = trigger_rows[s.trigger].sources;
		if (!(d->triggers & bit) || sources & ~answered) continue;
		buf_clear(&s.group);
		finders[s.trigger](&s);
		if (!(is_partial && sources >> SOURCE_DOCTOR & 1) && !(is_cut && need_values & bit)) o->covered |= bit;
	}
	buf_deinit(&s.group);
	buf_deinit(&s.text);
	buf_deinit(&s.remedy);
	answers->is_crowded |= is_cut;
	return is_cut && d->triggers & need_values ? "there are too many groups to check all: give the alert a station"
						   : NULL;
}
