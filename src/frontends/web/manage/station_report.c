/* SPDX-License-Identifier: Apache-2.0 */
/* The report of a station: the answer to STATION.INFO, added up over its partitions. */
#include "manage.h"

#include "thebes/auth_creator.h"
#include "thebes/group_state.h"
#include "thebes/job_report.h"
#include "thebes/partition_count.h"

bool call_may(struct web_call *c, const char *prefix, const char *name)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "%s%s", prefix, name);
	bool may = local_may_publish(&c->client, buf_slice(&subject));
	buf_deinit(&subject);
	return may;
}

/* Only a hint for a page: each request is checked when it is made. */
static json_t *report_rights(struct web_call *c, json_t *info)
{
	const char *stream = json_get_text(info, "config.name");
	struct buf subject = { 0 };
	stream_print_subject(&subject, info);
	json_t *rights = json_pack("{s:b,s:b,s:b}", "read", call_may(c, "$JS.API.STREAM.MSG.GET.", stream), "write",
		subject.n && call_may(c, "", buf_str(&subject)), "manage",
		call_may(c, "$JS.API.STREAM.UPDATE.", stream));
	buf_deinit(&subject);
	return rights;
}

static json_t *partition_row(json_t *info)
{
	static const char *const of_state[] = { "messages", "bytes", "first_seq", "last_seq", NULL };
	static const char *const of_cluster[] = { "leader", "replicas", NULL };
	const char *stream = json_get_text(info, "config.name");
	json_t *subjects = json_get_field(info, "config.subjects");
	json_t *row = json_pack("{s:i,s:s,s:o,s:I,s:I,s:O*,s:O}", "partition", (int)stream_partition_number(stream),
		"stream", stream, "subjects", subjects ? json_incref(subjects) : json_array(), "lag",
		json_get_number(info, "lag"), "dead_letters", json_get_number(info, "state.num_dead_letters"), "damage",
		json_get_field(info, "doubt.reason"), "config", json_object_get(info, "config"));
	members_copy(row, info, (const char *const[]) { "mirror", "sources", "jobs", NULL });
	members_copy(row, json_object_get(info, "state"), of_state);
	if (json_get_flag(info, "no_leader")) {
		json_field_set(row, "no_leader", json_true());
		members_add_up(row, NULL, of_state); /* sets the numbers that it lacks to 0 */
	}
	members_copy(row, json_object_get(info, "cluster"), of_cluster);
	return row;
}

/* `by_name` has the rows of the member "groups". */
static void report_add_groups(json_t *report, json_t *by_name, json_t *groups)
{
	static const char *const counts[] = { "lag", "unacknowledged", NULL };
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *group = json_array_get(groups, i),
		       *sum = json_object_get(by_name, json_get_text(group, "group"));
		if (sum) {
			members_add_up(sum, group, counts);
		} else {
			(void)json_object_set(by_name, json_get_text(group, "group"), group);
			(void)json_array_append(json_object_get(report, "groups"), group);
		}
	}
}

static void report_add_group_states(json_t *report, json_t *states)
{
	const char *group;
	json_t *state;
	if (!json_object_get(report, "group_states")) json_field_set(report, "group_states", json_object());
	json_object_foreach(states, group, state)
	{
		if (json_is_string(state))
			group_state_raise(json_object_get(report, "group_states"), group, json_string_value(state));
	}
}

static void report_add_group_jobs(json_t *report, json_t *jobs)
{
	const char *group;
	json_t *counts;
	if (!json_object_get(report, "group_jobs")) json_field_set(report, "group_jobs", json_object());
	json_object_foreach(jobs, group, counts) job_counts_add(json_object_get(report, "group_jobs"), group, counts);
}

static void report_add_schema(json_t *report, json_t *attached)
{
	static const char *const counts[] = { "valid", "invalid", NULL }, *const texts[] = { "last_violation", NULL };
	json_t *sum = json_object_get(report, "schema");
	if (attached && json_is_null(sum)) {
		(void)json_object_set(report, "schema", attached);
	} else if (attached) {
		members_add_up(sum, attached, counts);
		members_copy(sum, attached, texts);
	}
}

static void report_add_partition(json_t *report, json_t *info)
{
	static const char *const counts[] = { "messages", "bytes", "lag", "dead_letters", NULL };
	json_t *row = partition_row(info);
	members_add_up(report, row, counts);
	if (!json_get_flag(info, "no_leader")) job_counts_add(report, "jobs", json_object_get(info, "jobs"));
	const json_int_t stored = json_get_number(row, "last_seq") - json_get_number(info, "state.finished_seqs") -
				  (json_int_t)state_json_skipped_count(json_object_get(info, "state"));
	json_field_set(report, "stored", json_integer(json_get_number(report, "stored") + stored));
	if (json_get_time_ns(info, "state.last_ts") > json_get_time_ns(report, "last_message"))
		(void)json_object_set(report, "last_message", json_get_field(info, "state.last_ts"));
	if (json_get_field(info, "doubt")) json_field_set(report, "status", json_string("damaged"));
	if (json_field_is(info, "thebes_acks", "early")) json_field_set(report, "acks", json_string("early"));
	if (json_get_number(info, GROUPS_OMITTED_KEY) > json_get_number(report, GROUPS_OMITTED_KEY))
		(void)json_object_set(report, GROUPS_OMITTED_KEY, json_object_get(info, GROUPS_OMITTED_KEY));
	report_add_schema(report, json_object_get(info, "attached_schema"));
	(void)json_array_append_new(json_object_get(report, "partitions"), row);
}

json_t *station_report_new(struct web_call *c, json_t *found)
{
	static const char *const names[] = { "station", "is_station", "missing_partition", NULL };
	json_t *infos = json_object_get(found, "partitions"), *first = infos_first_led(infos);
	json_t *settings = station_settings_of(json_object_get(first, "config"), json_get_flag(found, "is_station"));
	json_t *producers = json_get_field(found, "clients.clients"), *report = json_object(), *groups = json_object();
	const unsigned stored =
		json_get_flag(found, "is_station") ? partition_count_of_json(json_object_get(first, "config")) : 1;
	json_field_set(settings, "partitions", json_integer((json_int_t)size_max(json_array_size(infos), stored)));
	members_copy(report, found, names);
	json_field_set(report, "acks", json_string("synced"));
	if (json_get_field(first, CREATOR_KEY))
		json_field_set(report, "creator", json_incref(json_get_field(first, CREATOR_KEY)));
	(void)json_object_update_new(report, json_pack("{s:s,s:s,s:o,s:n,s:o,s:[],s:o,s:[]}", "status", "ok", "created",
						     json_get_text(first, "created"), "settings", settings, "schema",
						     "rights", report_rights(c, first), "groups", "producers",
						     producers ? json_incref(producers) : json_array(), "partitions"));
	for (size_t i = 0; i < json_array_size(infos); i++) {
		report_add_partition(report, json_array_get(infos, i));
		report_add_groups(report, groups, json_object_get(json_array_get(infos, i), "groups"));
		report_add_group_states(report, json_object_get(json_array_get(infos, i), "group_states"));
		report_add_group_jobs(report, json_object_get(json_array_get(infos, i), "group_jobs"));
	}
	json_decref(groups);
	partial_copy(report, found);
	if (json_get_flag(report, "partial") && json_field_is(report, "status", "ok"))
		json_field_set(report, "status", json_string("no_leader"));
	web_mark_read_only(c, report, json_get_text(first, "config.name"));
	return report;
}
