/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the options of a group (position, ack wait, deliveries, backoff) into the configuration of its consumers. */
#include "groups/consumer_group.h"

/* ---- the position ---- */

bool position_is_given(const struct options *o)
{
	return option_is_given(o, "from") || option_is_given(o, "since") || option_is_given(o, "start");
}

static bool position_of_option(struct position *p, const struct options *o)
{
	if (position_parse_from(p, option_text(o, "from"))) return true;
	(void)cli_usage_error(o, "option --from: \"%s\" is not a sequence (from 1), first or new; --since takes a time",
		option_text(o, "from"));
	return false;
}

/* Takes the values that the option has for flows. */
static bool position_of_start(struct position *p, const struct options *o, int64_t now_ns)
{
	const char *start = option_text(o, "start");
	int64_t time_ns;
	if (option_is_given(o, "from") || option_is_given(o, "since"))
		return cli_usage_error(o, "--start is another name of --from and --since: use one of them") ==
		       EXIT_DONE;
	if (position_parse_from(p, start)) return true;
	if (strcmp(start, "0") == 0 || !value_parse_time(start, now_ns, &time_ns))
		return cli_usage_error(o, "--start must be first, new, a sequence or a time, not \"%s\"", start) ==
		       EXIT_DONE;
	*p = position_at_time(time_ns);
	return true;
}

bool position_parse(struct position *p, const struct options *o, int64_t now_ns)
{
	*p = (struct position) { .kind = POSITION_FIRST };
	if (option_is_given(o, "start")) return position_of_start(p, o, now_ns);
	if (option_is_given(o, "from") && option_is_given(o, "since")) {
		(void)cli_usage_error(o, "--from and --since both give the first message: use one of them");
		return false;
	}
	if (option_is_given(o, "from")) return position_of_option(p, o);
	if (!option_is_given(o, "since")) return true;
	if (value_parse_time(option_text(o, "since"), now_ns, &p->time_ns)) {
		*p = position_at_time(p->time_ns);
		return true;
	}
	(void)cli_usage_error(o,
		"option --since: \"%s\" is not a duration such as 24h or 7d, or a time such as '2026-03-01 14:30' or "
		"2026-03-01T14:30:00Z",
		option_text(o, "since"));
	return false;
}

void position_print(struct buf *to, const struct position *p)
{
	switch (p->kind) {
	case POSITION_FIRST: buf_append_str(to, "--from first"); break;
	case POSITION_NEW: buf_append_str(to, "--from new"); break;
	case POSITION_SEQUENCE: buf_printf(to, "--from %llu", (unsigned long long)p->seq); break;
	case POSITION_TIME:
		buf_append_str(to, "--since ");
		time_print(to, p->time_ns);
		break;
	}
}

/* ---- settings ---- */

json_t *consumer_group_changes(const struct options *o)
{
	struct settings s = settings_of_options(o);
	json_t *changes = group_settings_changes(&s);
	if (!changes) (void)cli_usage_error(o, "%s", buf_str(&s.problem));
	settings_deinit(&s);
	return changes;
}

uint64_t consumer_group_wait_ns(json_t *config, uint64_t count)
{
	json_t *delays = json_object_get(config, "backoff");
	size_t at = (size_t)u64_min(u64_max(count, 1), json_array_size(delays));
	return (uint64_t)(at ? json_integer_value(json_array_get(delays, at - 1))
			     : json_get_number(config, "ack_wait"));
}
