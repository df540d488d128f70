/* SPDX-License-Identifier: Apache-2.0 */
/* The setting by_name in the configurations of a station's partitions. All have the switch, like any other setting.
 * Partition 1 also has the station's name as a subject, and the number of partitions to which messages may go. */
#include "station_operation.h"

#include "thebes/partition_count.h"
#include "thebes/requests/stations.h"
#include "thebes/station_by_name.h"
#include "thebes/wire.h"

bool config_is_by_name(json_t *config) { return slice_eq_str(SLICE("on"), config_metadata(config, BY_NAME_KEY)); }

unsigned config_ready_partitions(json_t *config)
{
	uint64_t count;
	const bool is_set = slice_to_u64(slice_of_str(config_metadata(config, PARTITION_COUNT_KEY)), &count) == OK;
	return is_set ? (unsigned)u64_min(count, STATION_PARTITIONS_MAX) : 1;
}

void config_set_ready_partitions(json_t *config, unsigned count)
{
	char text[U64_TEXT_MAX];
	(void)snprintf(text, sizeof text, "%u", count);
	if (count > 1 || config_metadata(config, PARTITION_COUNT_KEY))
		config_set_metadata(config, PARTITION_COUNT_KEY, count > 1 ? text : NULL);
}

static json_t *name_subject_new(const char *stream)
{
	struct buf name = { 0 };
	station_name_external(&name, slice_of_str(stream), NULL);
	json_t *subject = json_string(buf_str(&name));
	buf_deinit(&name);
	return subject;
}

void subjects_remove_name(json_t *subjects, const char *stream)
{
	json_t *name = name_subject_new(stream);
	for (size_t i = json_array_size(subjects); i-- > 0;)
		if (json_equal(name, json_array_get(subjects, i))) (void)json_array_remove(subjects, i);
	json_decref(name);
}

void config_settle_name(json_t *config, bool was_by_name)
{
	const char *stream = json_get_text(config, "name");
	json_t *subjects = json_object_get(config, "subjects");
	const bool is_first = stream_partition_number(stream) == 1, has_name = is_first && config_is_by_name(config);
	if (!is_first) config_set_ready_partitions(config, 0);
	if (has_name || (is_first && was_by_name)) subjects_remove_name(subjects, stream);
	if (has_name && subjects) (void)json_array_append_new(subjects, name_subject_new(stream));
}

/* ---- consumers that filter by the name ---- */

static bool filters_match(json_t *config, json_t *subject)
{
	json_t *filters = js_json_get(config, "filter_subjects");
	for (size_t i = 0; i <= json_array_size(filters); i++) {
		const struct slice filter =
			json_slice(i ? json_array_get(filters, i - 1) : js_json_get(config, "filter_subject"));
		if (subject_is_valid(filter) && subject_match(filter, json_slice(subject))) return true;
	}
	return false;
}

bool consumer_misses_named_messages(json_t *config, const char *stream)
{
	json_t *name = name_subject_new(stream), *stored = json_sprintf("%s.final", stream);
	const bool misses = filters_match(config, name) && !filters_match(config, stored);
	json_decref(name);
	json_decref(stored);
	return misses;
}

static bool name_consumer_check(struct station_operation *op, unsigned part, json_t *info)
{
	if (!consumer_misses_named_messages(json_object_get(info, "config"), op->parts[part].stream)) return true;
	operation_fail(op, JS_BY_NAME,
		"the consumer %.80s of %.80s filters by the station's name, and would get no further "
		"message: remove its filter first",
		json_get_text(info, "name"), op->parts[part].stream);
	return false;
}

void name_check_consumers(struct station_operation *op)
{
	const struct operation_part *first = &op->parts[0];
	json_t *before = json_object_get(first->info, "config"), *subjects = json_object_get(before, "subjects");
	if (!op->is_station || config_is_by_name(before) || !config_is_by_name(first->config)) return;
	json_t *name = name_subject_new(first->stream);
	for (size_t i = 0; i < json_array_size(subjects); i++)
		if (subject_match(json_slice(json_array_get(subjects, i)), json_slice(name)))
			part_scan_consumers(op, 0, name_consumer_check, update_consumers_checked);
	json_decref(name);
}
