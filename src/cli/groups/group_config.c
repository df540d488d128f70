/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the options of a group (position, ack wait, deliveries, backoff) into the configuration of its consumers. */
#include "groups/consumer_group.h"

/* ---- the position ---- */

bool position_is_given(const struct options *o)
{
	return option_is_given(o, OPTION_from) || option_is_given(o, OPTION_since);
}

static bool position_parse_from(struct position *p, const struct options *o)
{
	if (strcmp(o->from, "first") == 0) return true;
	p->kind = strcmp(o->from, "new") == 0 ? POSITION_NEW : POSITION_SEQUENCE;
	if (p->kind == POSITION_NEW) return true;
	if (slice_to_u64(slice_of_str(o->from), &p->seq) == OK && p->seq >= 1 && p->seq <= INT64_MAX) return true;
	(void)cli_usage_error(
		o, "option --from: \"%s\" is not a sequence (from 1), first or new; --since takes a time", o->from);
	return false;
}

bool position_parse(struct position *p, const struct options *o, int64_t now_ns)
{
	*p = (struct position) { .kind = POSITION_FIRST };
	if (option_is_given(o, OPTION_from) && option_is_given(o, OPTION_since)) {
		(void)cli_usage_error(o, "--from and --since both give the first message: use one of them");
		return false;
	}
	if (option_is_given(o, OPTION_from)) return position_parse_from(p, o);
	if (!option_is_given(o, OPTION_since)) return true;
	p->kind = POSITION_TIME;
	if (value_parse_time(o->since, now_ns, &p->time_ns)) {
		if (p->time_ns <= 0) p->kind = POSITION_FIRST;
		return true;
	}
	(void)cli_usage_error(o,
		"option --since: \"%s\" is not a duration such as 24h or 7d, or a time such as '2026-03-01 14:30' or "
		"2026-03-01T14:30:00Z",
		o->since);
	return false;
}

void position_apply(const struct position *p, json_t *config)
{
	static const char *const policies[] = { [POSITION_FIRST] = "all",
		[POSITION_NEW] = "new",
		[POSITION_SEQUENCE] = "by_start_sequence",
		[POSITION_TIME] = "by_start_time" };
	(void)json_object_del(config, "opt_start_seq");
	(void)json_object_del(config, "opt_start_time");
	reply_set(config, "deliver_policy", json_string(policies[p->kind]));
	if (p->kind == POSITION_SEQUENCE) reply_set(config, "opt_start_seq", json_integer((json_int_t)p->seq));
	if (p->kind == POSITION_TIME) reply_set(config, "opt_start_time", output_time(p->time_ns));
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

static bool backoff_configure(json_t *config, const struct options *o)
{
	struct slice list = slice_of_str(o->backoff), item;
	json_t *delays = json_array();
	reply_set(config, "backoff", delays);
	while (value_next_item(&list, &item)) {
		uint64_t ns;
		if (!value_parse_duration(item, &ns) || ns < NS_PER_MS) {
			(void)cli_usage_error(o,
				"option --backoff: \"%.*s\" is not a duration of 1ms or more; an example: 10s,1m,10m",
				SLICE_FMT(item));
			return false;
		}
		(void)json_array_append_new(delays, json_integer((json_int_t)ns));
	}
	if (json_array_size(delays))
		(void)json_object_set(config, "ack_wait", json_array_get(delays, 0));
	else
		reply_set(config, "backoff", json_null());
	return true;
}

/* The server checks the name of a header. */
static bool order_option_configure(json_t *config, const struct options *o)
{
	const char *by = strcmp(o->ordered_by, "key") == 0 ? "header:" KEY_HEADER : o->ordered_by;
	bool is_none = strcmp(by, "none") == 0;
	if (!is_none && strcmp(by, "subject") != 0 && !slice_has_prefix(slice_of_str(by), SLICE("header:")))
		return cli_usage_error(o, "option --ordered-by: \"%s\" is not key, subject, header:NAME or none", by) ==
		       EXIT_DONE;
	config_set_metadata(config, GROUP_ORDERED_BY_KEY, is_none ? NULL : by);
	changes_remove_unset(config, GROUP_ORDERED_BY_KEY);
	return true;
}

static const char *group_settings_problem(const struct options *o)
{
	if (option_is_given(o, OPTION_ack_wait_ns) && *o->backoff)
		return "--ack-wait and --backoff both set the wait for an acknowledgement: use one of them";
	if (o->ack_wait_ns < NS_PER_MS) return "--ack-wait must be 1ms or more";
	if (o->max_deliveries > INT32_MAX) return "--max-deliveries is too large; 0 means no limit";
	return NULL;
}

static bool changes_configure(json_t *config, const struct options *o)
{
	const char *problem = group_settings_problem(o);
	if (problem) return cli_usage_error(o, "%s", problem) == EXIT_DONE;
	if (option_is_given(o, OPTION_ack_wait_ns)) {
		reply_set(config, "ack_wait", json_integer((json_int_t)o->ack_wait_ns));
		reply_set(config, "backoff", json_null()); /* it would override the ack wait */
	}
	if (option_is_given(o, OPTION_max_deliveries))
		reply_set(config, "max_deliver", json_integer(o->max_deliveries ? (json_int_t)o->max_deliveries : -1));
	if (option_is_given(o, OPTION_backoff) && !backoff_configure(config, o)) return false;
	return !option_is_given(o, OPTION_ordered_by) || order_option_configure(config, o);
}

json_t *consumer_group_changes(const struct options *o)
{
	json_t *changes = json_object();
	if (changes_configure(changes, o)) return changes;
	json_decref(changes);
	return NULL;
}

uint64_t consumer_group_wait_ns(json_t *config, uint64_t count)
{
	json_t *delays = json_object_get(config, "backoff");
	size_t at = (size_t)u64_min(u64_max(count, 1), json_array_size(delays));
	return (uint64_t)(at ? json_integer_value(json_array_get(delays, at - 1)) : reply_number(config, "ack_wait"));
}
