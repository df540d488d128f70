/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of station_settings.def and group_settings.def as arrays. */
#include "thebes/setting_table.h"

#include "thebes/base/values.h"
#include "thebes/stream/config.h"
#include "thebes/stream/replicas.h"

#define DAYS(count) SECONDS((count)*86400)
#define SETTING(name, option, type, value, fallback, change, help, ...)                                                \
	{ .key = #name, "--" option, SETTING_##type, SETTING_##change, value, fallback, help, __VA_ARGS__ },

const struct setting station_settings[] = {
#include "thebes/station_settings.def"
	{ 0 },
};

const struct setting group_settings[] = {
#include "thebes/group_settings.def"
	{ 0 },
};

const struct setting *setting_lookup(const char *key)
{
	for (const struct setting *row = group_settings; row->key; row++)
		if (strcmp(row->key, key) == 0) return row;
	for (const struct setting *row = station_settings; row->key; row++)
		if (strcmp(row->key, key) == 0) return row;
	return nullptr;
}

const struct setting *setting_find(const char *key)
{
	const struct setting *row = setting_lookup(key);
	ASSERT(row);
	return row;
}

bool setting_is_numeric(const struct setting *row)
{
	return row->type == SETTING_NUMBER || row->type == SETTING_SIZE || row->type == SETTING_DURATION;
}

bool setting_parse_number(const struct setting *row, struct slice text, uint64_t *number)
{
	ASSERT(setting_is_numeric(row));
	if (slice_eq_str(text, AUTO_REPLICAS_WORD) && slice_eq_str(text, row->fallback)) {
		*number = 0;
		return true;
	}
	if (row->type == SETTING_DURATION) return value_parse_duration(text, number);
	return row->type == SETTING_SIZE ? value_parse_size(text, number) : slice_to_u64(text, number) == OK;
}

static uint64_t setting_own_number(const struct setting *row, const char *text)
{
	uint64_t number = 0;
	bool is_valid = setting_parse_number(row, slice_of_str(text), &number);
	ASSERT(is_valid);
	return number;
}

uint64_t setting_default(const struct setting *row) { return setting_own_number(row, row->fallback); }
uint64_t setting_absent_number(const struct setting *row) { return setting_own_number(row, setting_absent(row)); }

bool setting_next_word(struct slice *words, struct slice *word)
{
	if (words->n == 0) return false;
	ptrdiff_t end = slice_find(*words, '|');
	*word = end < 0 ? *words : slice_first(*words, (size_t)end);
	*words = slice_from(*words, word->n + 1);
	return true;
}

bool setting_is_for_queues(const struct setting *row)
{
	static const char *const others[] = { "retention", "by_name", "counters", "mirror", "sources", "origin_",
		"default_" };
	for (size_t i = 0; i < COUNT_OF(others); i++)
		if (slice_has_prefix(slice_of_str(row->key), slice_of_str(others[i]))) return false;
	return !slice_eq_str(SLICE("retention"), row->needs) || strcmp(row->key, "keep_finished") == 0;
}
