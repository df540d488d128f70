/* SPDX-License-Identifier: Apache-2.0 */
/* A report for each partition repeats the settings over several screens. So `thebes station info` gives a terminal one
 * report with the sums, and a table of the partitions. */
#include "stations/partitions.h"
#include "groups/jobs.h"

#include "thebes/auth_creator.h"
#include "thebes/job_report.h"
#include "thebes/station.h"

/* Leaves out the settings that differ between the partitions of every station. */
static json_t *partition_settings_new(json_t *info)
{
	static const char *const own[] = { "subjects", "mirror", "sources", "origin_filter" };
	json_t *settings = station_settings_of(json_object_get(info, "config"), true);
	for (size_t i = 0; i < COUNT_OF(own); i++) (void)json_object_del(settings, own[i]);
	return settings;
}

static bool partitions_are_alike(json_t *one, json_t *other)
{
	json_t *settings = partition_settings_new(one), *other_settings = partition_settings_new(other);
	const bool is_equal = json_equal(settings, other_settings);
	json_decref(settings);
	json_decref(other_settings);
	return is_equal;
}

/* Adds the integers of `part` to those of `sum`, at any depth, and copies the fields that `sum` lacks. */
static void counts_add(json_t *sum, json_t *part)
{
	for (void *at = json_object_iter(part); at; at = json_object_iter_next(part, at)) {
		const char *key = json_object_iter_key(at);
		json_t *value = json_object_iter_value(at), *old = json_object_get(sum, key);
		if (!old)
			json_field_set(sum, key, json_deep_copy(value));
		else if (json_is_object(value))
			counts_add(old, value);
		else if (json_is_integer(value) && strcmp(key, "version") != 0)
			json_field_set(sum, key, json_integer(json_integer_value(old) + json_integer_value(value)));
	}
}

static void groups_add(json_t *sums, json_t *groups)
{
	json_t *by_name = json_object();
	for (size_t i = 0; i < json_array_size(sums); i++)
		(void)json_object_set(
			by_name, json_get_text(json_array_get(sums, i), "group"), json_array_get(sums, i));
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *group = json_array_get(groups, i),
		       *sum = json_object_get(by_name, json_get_text(group, "group"));
		if (sum)
			counts_add(sum, group);
		else
			(void)json_array_append_new(sums, json_deep_copy(group));
	}
	json_decref(by_name);
}

/* A partition's own subject begins with the name of its stream. */
static void subjects_add(json_t *subjects, json_t *config)
{
	json_t *all = json_object_get(config, "subjects"), *own = json_sprintf("%s.>", json_get_text(config, "name"));
	for (size_t i = 0; i < json_array_size(all); i++)
		if (!json_equal(json_array_get(all, i), own)) (void)json_array_append(subjects, json_array_get(all, i));
	json_decref(own);
}

static void sum_add_partition(json_t *sum, json_t *info)
{
	json_t *counts = json_pack("{s:{s:I,s:I,s:I},s:O*,s:O*,s:O*,s:O*}", "state", "messages",
		json_get_number(info, "state.messages"), "bytes", json_get_number(info, "state.bytes"),
		"num_dead_letters", json_get_number(info, "state.num_dead_letters"), "stages",
		json_get_field(info, "stages"), "tier", json_get_field(info, "tier"), "attached_schema",
		json_get_field(info, "attached_schema"), "group_jobs", json_get_field(info, "group_jobs"));
	counts_add(sum, counts);
	json_decref(counts);

	json_t *state = json_object_get(sum, "state");
	if (json_get_number(info, "state.consumer_count") > json_get_number(state, "consumer_count"))
		(void)json_object_set(state, "consumer_count", json_get_field(info, "state.consumer_count"));
	groups_add(json_object_get(sum, "groups"), json_object_get(info, "groups"));
	job_counts_add(sum, "jobs", json_object_get(info, "jobs"));

	subjects_add(json_get_field(sum, "config.subjects"), json_object_get(info, "config"));
	(void)json_array_extend(json_object_get(sum, "sources"), json_object_get(info, "sources"));
}

json_t *partitions_sum(json_t *infos)
{
	json_t *sum = NULL, *first = NULL;
	for (size_t i = 0; i < json_array_size(infos); i++) {
		json_t *info = json_array_get(infos, i);
		if (json_get_flag(info, "no_leader")) continue;

		if (!first) {
			first = info;
			sum = json_pack("{s:o*,s:O*,s:[],s:[]}", "config", json_copy(json_object_get(info, "config")),
				"thebes_acks", json_get_field(info, "thebes_acks"), "groups", "sources");
			(void)json_object_set(sum, CREATOR_KEY, json_object_get(info, CREATOR_KEY));
			json_field_set(json_object_get(sum, "config"), "subjects", json_array());
		}
		if (!partitions_are_alike(first, info)) {
			json_decref(sum);
			return NULL;
		}
		sum_add_partition(sum, info);
	}
	return sum;
}

static void partition_add_row(struct table *table, json_t *info)
{
	json_t *state = json_object_get(info, "state"), *groups = json_object_get(info, "groups");
	struct buf remark = { 0 };
	table_add_text(table, json_get_text(info, "config.name"));
	if (json_get_flag(info, "no_leader")) {
		table_end_row(table, "no leader: its messages and groups are not known");
		return;
	}

	long long lag = 0;
	for (size_t i = 0; i < json_array_size(groups); i++) lag += json_get_number(json_array_get(groups, i), "lag");
	table_add_number(table, json_get_number(state, "messages"));
	table_add_size(table, json_get_number(state, "bytes"));
	table_add_number(table, json_get_number(state, "first_seq"));
	table_add_number(table, json_get_number(state, "last_seq"));
	table_add_format(table, groups ? "%lld" : "?", lag);

	jobs_print_remark(&remark, json_object_get(info, "jobs"));
	if (state_json_skipped_count(state))
		buf_printf(&remark, "  %llu sequences skipped", (unsigned long long)state_json_skipped_count(state));
	if (json_get_field(info, "doubt")) buf_printf(&remark, "  damaged: %s", json_get_text(info, "doubt.reason"));
	table_end_row(table, buf_str(&remark));
	buf_deinit(&remark);
}

void partitions_show(json_t *infos)
{
	static const struct column columns[] = { { "PARTITION", -1, 0 }, { "MESSAGES", 1, 0 }, { "BYTES", 1, 0 },
		{ "FIRST SEQ", 1, COLUMN_OPTIONAL }, { "LAST SEQ", 1, COLUMN_OPTIONAL }, { "LAG", 1, 0 } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	table.indent = 2;

	(void)putchar('\n');
	for (size_t i = 0; i < json_array_size(infos); i++) partition_add_row(&table, json_array_get(infos, i));
	table_finish(&table);
}
