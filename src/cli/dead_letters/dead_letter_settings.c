/* SPDX-License-Identifier: Apache-2.0 */
/* The options --dead-letters and --dls-… as keys in the metadata of a station's streams. */
#include "dead_letters/dead_letters.h"

enum { DLS_COUNT_MAX = 1000 * 1000, DLS_DAYS_MAX = 3660 }; /* as in src/stream/config/config_stages.c */

bool dls_settings_are_given(const struct options *o)
{
	return option_is_given(o, OPTION_dead_letters) || option_is_given(o, OPTION_dls_max_age_ns) ||
	       option_is_given(o, OPTION_dls_max_count) || option_is_given(o, OPTION_dls_max_bytes);
}

bool dls_settings_check(const struct options *o)
{
	if (o->dls_max_age_ns < NS_PER_S || o->dls_max_age_ns > SECONDS(DLS_DAYS_MAX * 86400))
		return cli_usage_error(o, "--dls-max-age is 1s to %dd", DLS_DAYS_MAX) == EXIT_DONE;
	if (o->dls_max_count < 1 || o->dls_max_count > DLS_COUNT_MAX)
		return cli_usage_error(o, "--dls-max-count is 1 to %d", DLS_COUNT_MAX) == EXIT_DONE;
	if (o->dls_max_bytes < 1 || o->dls_max_bytes > INT64_MAX)
		return cli_usage_error(o, "--dls-max-bytes is too small or too large") == EXIT_DONE;
	return true;
}

static void dls_set_number(json_t *config, const char *key, uint64_t value)
{
	char text[U64_TEXT_MAX + 1] = "";
	(void)u64_text(text, value);
	config_set_metadata(config, key, text);
}

void dls_settings_apply(json_t *config, const struct options *o)
{
	struct buf age = { 0 };
	if (option_is_given(o, OPTION_dead_letters)) {
		bool is_on = strcmp(o->dead_letters, "off") != 0, is_failed = strcmp(o->dead_letters, "failed") == 0;
		config_set_metadata(config, "thebes.dead_letters", is_on ? "on" : NULL);
		config_set_metadata(config, "thebes.dead_letters.expired", is_failed ? "off" : NULL);
	}
	duration_print(&age, (int64_t)o->dls_max_age_ns);
	if (option_is_given(o, OPTION_dls_max_age_ns))
		config_set_metadata(config, "thebes.dead_letters.max_age", buf_str(&age));
	if (option_is_given(o, OPTION_dls_max_count))
		dls_set_number(config, "thebes.dead_letters.max_count", o->dls_max_count);
	if (option_is_given(o, OPTION_dls_max_bytes))
		dls_set_number(config, "thebes.dead_letters.max_bytes", o->dls_max_bytes);
	buf_deinit(&age);
}

void dls_settings_show(json_t *stream_info)
{
	json_t *config = json_object_get(stream_info, "config");
	const char *on = config_metadata(config, "thebes.dead_letters");
	const char *expired = config_metadata(config, "thebes.dead_letters.expired");
	long long count = reply_number(stream_info, "state.num_dead_letters");
	bool is_on = on && strcmp(on, "on") == 0;
	if (!is_on && count == 0) return;
	const char *which = expired && strcmp(expired, "off") == 0 ? "failed" : "failed and expired";
	if (is_on)
		output_line("  dead letters %lld, of %s messages", count, which);
	else
		output_line("  dead letters %lld", count);
}
