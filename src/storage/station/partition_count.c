/* SPDX-License-Identifier: Apache-2.0 */
/* Stations with keys and those of Memphis SDKs have their number of partitions under keys of their own. */
#include "thebes/partition_count.h"

#include <jansson.h>

#include "thebes/station.h"
#include "thebes/station_keys.h"

static unsigned partition_count_raise(unsigned count, struct slice text)
{
	uint64_t number;
	const bool is_valid = slice_to_u64(text, &number) == OK && number <= STATION_PARTITIONS_MAX;
	return is_valid && number > count ? (unsigned)number : count;
}

/* Each REST request needs the number, so the metadata is searched and not parsed. */
unsigned partition_count_stored(const struct stream_config *first)
{
	static const char member[] = "\"" SDK_PARTITIONS_KEY "\":\"";
	const char *found = first->metadata ? strstr(first->metadata, member) : NULL;
	const char *value = found ? found + strlen(member) : "";
	const uint64_t own =
		u64_max((uint64_t)first->stages.by_name.partitions, (uint64_t)first->stages.keys.partitions);
	return partition_count_raise((unsigned)u64_max(own, 1), slice_of(value, strcspn(value, "\"")));
}

unsigned partition_count_of_json(const json_t *first)
{
	static const char *const keys[] = { PARTITION_COUNT_KEY, KEY_PARTITIONS_KEY, SDK_PARTITIONS_KEY };
	const json_t *metadata = json_object_get(first, "metadata");
	unsigned count = 1;
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		count = partition_count_raise(
			count, slice_of_str(json_string_value(json_object_get(metadata, keys[i]))));
	return count;
}
