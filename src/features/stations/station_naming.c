/* SPDX-License-Identifier: Apache-2.0 */
/* The setting by_name in the configurations of a station's partitions. All have the switch, like any other setting.
 * Partition 1 also has the station's name as a subject, and the number of partitions to which messages may go. */
#include "job.h"

#include "thebes/station_by_name.h"

bool config_is_by_name(json_t *config) { return slice_eq_str(SLICE("on"), config_metadata(config, BY_NAME_KEY)); }

unsigned config_ready_partitions(json_t *config)
{
	uint64_t count;
	const bool is_set = slice_to_u64(slice_of_str(config_metadata(config, BY_NAME_PARTITIONS_KEY)), &count) == OK;
	return is_set ? (unsigned)u64_min(count, STATION_PARTITIONS_MAX) : 1;
}

void config_set_ready_partitions(json_t *config, unsigned count)
{
	char text[U64_TEXT_MAX];
	(void)snprintf(text, sizeof text, "%u", count);
	if (count > 1 || config_metadata(config, BY_NAME_PARTITIONS_KEY))
		config_set_metadata(config, BY_NAME_PARTITIONS_KEY, count > 1 ? text : NULL);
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
	const char *stream = reply_text(config, "name");
	json_t *subjects = json_object_get(config, "subjects");
	const bool is_first = stream_partition_number(stream) == 1, has_name = is_first && config_is_by_name(config);
	if (!has_name) config_set_ready_partitions(config, 0);
	if (has_name || (is_first && was_by_name)) subjects_remove_name(subjects, stream);
	if (has_name && subjects) (void)json_array_append_new(subjects, name_subject_new(stream));
}
