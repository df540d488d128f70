/* SPDX-License-Identifier: Apache-2.0 */
/* The hours in which a user may connect, and their time zone. The C library knows only one zone in a process, so the
 * table of a zone is read here. */
#include "thebes/jwt.h"

enum { DAY_S = 24 * 3600, ZONE_NAME_BYTES_MAX = 64 };
enum { ZONE_HEAD_BYTES = 44, ZONE_COUNTS_AT = 20, ZONE_TYPE_BYTES = 6 };

int64_t jwt_hours_left_s(const struct jwt_rights *rights, int64_t local_s)
{
	int64_t now_s = (local_s % DAY_S + DAY_S) % DAY_S, longest_s = 0;
	for (size_t i = 0; i < rights->hours_count; i++) {
		const struct jwt_hours *h = &rights->hours[i];
		int64_t length_s = (h->end_s - h->start_s + DAY_S) % DAY_S; /* the end may be after midnight */
		int64_t left_s = length_s - (now_s - h->start_s + DAY_S) % DAY_S;
		if (left_s > longest_s) longest_s = left_s;
	}
	return longest_s;
}

bool zone_name_is_valid(struct slice name)
{
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i], lower = c | 0x20;
		bool is_letter = lower >= 'a' && lower <= 'z';
		if (!is_letter && (i == 0 || !((c >= '0' && c <= '9') || c == '/' || c == '_' || c == '-' || c == '+')))
			return false;
	}
	return name.n > 0 && name.n <= ZONE_NAME_BYTES_MAX;
}

static uint64_t zone_number(const uint8_t *p, size_t bytes)
{
	uint64_t number = 0;
	for (size_t i = 0; i < bytes; i++) number = number << 8 | p[i];
	return number;
}

struct zone_block {
	const uint8_t *times, *time_types, *types;
	uint64_t time_count, type_count;
};

/* Removes a header and its data from the start of *file. */
static bool zone_block_take(struct slice *file, size_t time_bytes, struct zone_block *b)
{
	enum { UT_FLAGS, STANDARD_FLAGS, LEAPS, TIMES, TYPES, LETTERS, COUNTS };
	uint64_t count[COUNTS];
	if (file->n < ZONE_HEAD_BYTES || !slice_has_prefix(*file, SLICE("TZif"))) return false;
	for (size_t i = 0; i < COUNTS; i++) count[i] = zone_number(file->p + ZONE_COUNTS_AT + 4 * i, 4);
	uint64_t bytes = ZONE_HEAD_BYTES + count[TIMES] * (time_bytes + 1) + count[TYPES] * ZONE_TYPE_BYTES +
			 count[LETTERS] + count[LEAPS] * (time_bytes + 4) + count[STANDARD_FLAGS] + count[UT_FLAGS];
	if (bytes > file->n) return false;
	*b = (struct zone_block) {
		.times = file->p + ZONE_HEAD_BYTES, .time_count = count[TIMES], .type_count = count[TYPES]
	};
	b->time_types = b->times + b->time_count * time_bytes;
	b->types = b->time_types + b->time_count;
	*file = slice_from(*file, bytes);
	return true;
}

bool zone_offset(struct slice file, int64_t now_s, int32_t *offset_s)
{
	struct zone_block b;
	uint64_t passed = 0;
	if (!zone_block_take(&file, 4, &b) || !zone_block_take(&file, 8, &b)) return false;
	while (passed < b.time_count && (int64_t)zone_number(b.times + 8 * passed, 8) <= now_s) passed++;
	/* The rest of the file has a comma if a rule continues the table. */
	if (passed == b.time_count && slice_find(file, ',') >= 0) return false;
	size_t type = passed ? b.time_types[passed - 1] : 0;
	if (type >= b.type_count) return false;
	*offset_s = (int32_t)(uint32_t)zone_number(b.types + type * ZONE_TYPE_BYTES, 4);
	return true;
}
