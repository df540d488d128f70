/* SPDX-License-Identifier: Apache-2.0 */
/* An evaluation cannot wait for a file, and a replay on another node should have the same result. So the rules of time
 * zones are compiled into the program, instead of being read from the system. Schedules use them too. */
#include "expr_internal.h"

#include "zone_table.h"

#include <stdlib.h>

enum { ZONE_WORK = 1500 }; /* also for a cached zone, or the work would depend on earlier messages */

const char expr_zone_expected[] = "a time zone such as 'Europe/Berlin', or an offset from UTC such as '+01:00'";

const char *expr_zone_release(void) { return zone_table_release; }

static int zone_file_compare(const void *name, const void *file)
{
	return strcmp(name, ((const struct zone_file *)file)->name);
}

static const struct zone_file *zone_file_find(struct slice text)
{
	char name[ZONE_NAME_MAX + 1] = { 0 };
	if (!time_zone_name_is_valid(text)) return NULL;
	for (size_t i = 0; i < text.n; i++)
		name[i] = (char)(text.p[i] >= 'A' && text.p[i] <= 'Z' ? text.p[i] | 0x20 : text.p[i]);
	return bsearch(name, zone_table, zone_table_count, sizeof *zone_table, zone_file_compare);
}

static bool zone_parse_offset(struct slice text, int *offset_s)
{
	*offset_s = 0;
	return slice_eq_nocase(text, SLICE("UTC")) || (time_take_offset(&text, offset_s) && text.n == 0);
}

enum zone_kind zone_kind_of(struct slice text)
{
	int offset_s;
	if (zone_parse_offset(text, &offset_s)) return ZONE_OFFSET;
	return zone_file_find(text) ? ZONE_NAMED : ZONE_UNKNOWN;
}

bool expr_zone_init(struct time_zone *z, struct slice text)
{
	int offset_s;
	*z = (struct time_zone) { 0 };
	if (zone_parse_offset(text, &offset_s)) {
		z->first_offset_s = offset_s;
		return true;
	}
	const struct zone_file *file = zone_file_find(text);
	return file && time_zone_parse(z, file->bytes);
}

/* Returns NULL if the file is invalid. */
static const struct time_zone *input_load_zone(struct expr_input *in, const struct zone_file *file)
{
	for (size_t i = 0; i < COUNT_OF(in->zones.cached); i++)
		if (in->zones.cached[i].file == file) return &in->zones.cached[i].zone;

	struct cached_time_zone *oldest = &in->zones.cached[in->zones.load_count++ % COUNT_OF(in->zones.cached)];
	time_zone_deinit(&oldest->zone);
	oldest->file = time_zone_parse(&oldest->zone, file->bytes) ? file : NULL;
	return oldest->file ? &oldest->zone : NULL;
}

const struct time_zone *input_zone(struct expr_input *in, struct expr_value text)
{
	in->zones.fixed.first_offset_s = 0;
	if (text.type == TYPE_NULL || zone_parse_offset(text.text, &in->zones.fixed.first_offset_s))
		return &in->zones.fixed;

	if (!expr_dialect_has_doubles(in->dialect) || !input_spend(in, ZONE_WORK)) return NULL;
	const struct zone_file *file = zone_file_find(text.text);
	const struct time_zone *zone = file ? input_load_zone(in, file) : NULL;
	if (!zone) (void)input_fail(in, "a time zone is unknown");
	return zone;
}

void input_forget_zones(struct expr_input *in)
{
	for (size_t i = 0; i < COUNT_OF(in->zones.cached); i++) time_zone_deinit(&in->zones.cached[i].zone);
}
