/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes station add` and `set`: options as the configuration of a station's streams. */
#include "dead_letters/dead_letters.h"

#include "thebes/js_settings.h"
#include "thebes/station.h"

enum { DEDUP_MS_MIN = 100, DEDUP_HOURS_MAX = 24 }; /* as in station_config */
enum { DEDUP_CONTENT_DAYS_MAX = 366 };             /* as in src/stream/config/config_stages.c */

/* ---- retention ---- */

/* The retentions that have a limit, in the order of station_options.retention. */
static const struct limit {
	unsigned option;
	const char *retention, *key;
} limits[] = { [STATION_AGE] = { OPTION_max_age_ns, "age", "max_age" },
	[STATION_MESSAGES] = { OPTION_max_msgs, "messages", "max_msgs" },
	[STATION_BYTES] = { OPTION_max_bytes, "bytes", "max_bytes" } };

static unsigned retention_of_word(const char *word)
{
	for (unsigned i = 0; i < COUNT_OF(limits); i++)
		if (strcmp(word, limits[i].retention) == 0) return i;
	return STATION_ACK_BASED; /* options.def allows no other word */
}

static uint64_t limit_value(const struct options *o, unsigned retention)
{
	if (retention == STATION_AGE) return o->max_age_ns / NS_PER_S * NS_PER_S;
	return retention == STATION_MESSAGES ? o->max_msgs : o->max_bytes;
}

/* Refuses a limit that is zero or too large. */
static bool limit_check(const struct options *o, unsigned retention)
{
	const char *name = cli_options[limits[retention].option].name;
	uint64_t value = limit_value(o, retention);
	if (value > INT64_MAX) return cli_usage_error(o, "--%s is too large", name) == EXIT_DONE;
	if (value > 0) return true;
	(void)cli_usage_error(o, "--retention %s wants --%s%s", limits[retention].retention, name,
		retention == STATION_AGE ? " of a second or more" : "");
	return false;
}

/* Refuses a limit that --retention does not use, and the lack of the one that it uses. */
static bool retention_check(const struct options *o)
{
	unsigned retention = retention_of_word(o->retention);
	for (unsigned i = 0; i < COUNT_OF(limits); i++) {
		if (i == retention || !option_is_given(o, limits[i].option)) continue;
		(void)cli_usage_error(o, "--%s goes with --retention %s, and not with %s",
			cli_options[limits[i].option].name, limits[i].retention, o->retention);
		return false;
	}
	return retention == STATION_ACK_BASED || limit_check(o, retention);
}

/* Appends how long a stream keeps messages, such as "messages for 1h". */
static void retention_print(struct buf *to, json_t *config, uint64_t partition_count)
{
	long long msgs = reply_number(config, "max_msgs"), bytes = reply_number(config, "max_bytes");
	long long age_ns = reply_number(config, "max_age");
	const char *each = partition_count > 1 ? " of each partition" : "";
	if (msgs > 0 && bytes > 0)
		buf_printf(to, "the newest %lld messages%s, up to %lld bytes,", msgs, each, bytes);
	else if (msgs > 0)
		buf_printf(to, "the newest %lld messages%s", msgs, each);
	else if (bytes > 0)
		buf_printf(to, "the newest %lld bytes of messages%s", bytes, each);
	else
		buf_append_str(to, "messages");
	if (reply_is(config, "retention", "interest"))
		buf_append_str(to, " until every group has acknowledged them");
	else if (reply_is(config, "retention", "workqueue"))
		buf_append_str(to, " until they are acknowledged");
	else if (age_ns <= 0)
		buf_append_str(to, " without an age limit");
	if (age_ns <= 0) return;
	buf_append_str(to, reply_is(config, "retention", "limits") ? " for " : ", at most for ");
	value_print_duration(to, (uint64_t)age_ns);
}

/* Returns the result for --json. */
static json_t *station_result(const char *name, uint64_t partition_count, json_t *config)
{
	json_t *result = json_pack("{s:s,s:I}", "station", name, "partitions", (json_int_t)partition_count);
	const char *retention = reply_is(config, "retention", "limits") ? NULL : "ack";
	for (unsigned i = 0; i < COUNT_OF(limits); i++) {
		long long value = reply_number(config, limits[i].key);
		if (value > 0) reply_set(result, limits[i].key, json_integer(value));
		if (value > 0 && !retention) retention = limits[i].retention;
	}
	reply_set(result, "retention", retention ? json_string(retention) : json_null());
	return result;
}

/* ---- lists in options ---- */

static bool subjects_check(const struct options *o)
{
	struct slice list = slice_of_str(o->subjects), item;
	while (value_next_item(&list, &item)) {
		json_t *text = json_stringn((const char *)item.p, item.n); /* NULL unless it is UTF-8 */
		bool good = text && subject_is_valid(item);
		json_decref(text);
		if (good) continue;
		(void)cli_usage_error(o,
			"--subjects: \"%.*s\" is not a subject: words separated by dots, without blanks",
			SLICE_FMT(item));
		return false;
	}
	return true;
}

static json_t *subjects_as_json(const struct options *o)
{
	json_t *subjects = json_array();
	struct slice list = slice_of_str(o->subjects), item;
	while (value_next_item(&list, &item))
		(void)json_array_append_new(subjects, json_stringn((const char *)item.p, item.n));
	return subjects;
}

static bool group_names_check(const struct options *o)
{
	struct slice list = slice_of_str(o->group), item;
	struct buf name = { 0 };
	bool good = list.n || consumer_group_check_name(o, "--group: ", "");
	while (good && value_next_item(&list, &item)) {
		buf_clear(&name);
		buf_append_slice(&name, item);
		good = consumer_group_check_name(o, "--group: ", buf_str(&name));
	}
	buf_deinit(&name);
	return good;
}

/* ---- duplicate content ---- */

static bool dedup_content_check(const struct options *o)
{
	uint64_t ns = o->dedup_content_ns;
	if (ns == 0 || (ns >= MILLIS(DEDUP_MS_MIN) && ns <= SECONDS(DEDUP_CONTENT_DAYS_MAX * 86400))) return true;
	return cli_usage_error(o, "--dedup-content is %dms to %dd, or 0s for off", DEDUP_MS_MIN,
		       DEDUP_CONTENT_DAYS_MAX) == EXIT_DONE;
}

static void station_set_dedup_content(json_t *config, const struct options *o)
{
	struct buf window = { 0 };
	if (!option_is_given(o, OPTION_dedup_content_ns)) return;
	duration_print(&window, (int64_t)o->dedup_content_ns);
	config_set_metadata(config, "thebes.dedup_content", o->dedup_content_ns ? buf_str(&window) : NULL);
	buf_deinit(&window);
}

static void station_set_lineage(json_t *config, const struct options *o)
{
	if (o->lineage) config_set_metadata(config, "thebes.lineage", "on");
}

/* ---- add ---- */

/* The server keeps the settings that a request leaves out, unless the marker lists them. */
static void station_mark_given(json_t *config, const struct options *o)
{
	struct buf keys = { 0 };
	if (option_is_given(o, OPTION_dead_letters))
		buf_append_str(&keys, "thebes.dead_letters thebes.dead_letters.expired ");
	if (option_is_given(o, OPTION_dedup_content_ns)) buf_append_str(&keys, "thebes.dedup_content");
	if (keys.n) config_set_metadata(config, JS_SETTINGS_MARKER, buf_str(&keys));
	buf_deinit(&keys);
}

/* Returns the configuration of partition 1, or NULL after cli_usage_error. */
static json_t *station_new_config(const struct options *o)
{
	unsigned retention = retention_of_word(o->retention);
	uint64_t value = retention == STATION_ACK_BASED ? 0 : limit_value(o, retention);
	struct slice *subjects = mem_alloc((strlen(o->subjects) + 1) * sizeof *subjects);
	struct station_options s = { .name = slice_of_str(o->args[0]),
		.partition = 1,
		.retention = retention,
		.retention_value = (int64_t)(retention == STATION_AGE ? value / NS_PER_S : value),
		.idempotency_window_ms = (int64_t)(o->dedup_ns / NS_PER_MS),
		.storage = strcmp(o->storage, "memory") == 0 ? STREAM_MEMORY : STREAM_FILE,
		.replicas = (int)u64_min(o->replicas, 100),
		.subjects = subjects };
	for (struct slice list = slice_of_str(o->subjects); value_next_item(&list, &subjects[s.subject_count]);)
		s.subject_count++;
	struct stream_config c;
	struct js_error e;
	struct buf text = { 0 };
	bool good = station_config(&c, &s, &e);
	mem_free(subjects);
	if (!good) {
		(void)cli_usage_error(o, "%s", e.text);
		return NULL;
	}
	stream_config_print(&text, &c);
	json_t *config = json_loadb((const char *)text.p, text.n, 0, NULL);
	buf_deinit(&text);
	stream_config_deinit(&c);
	station_set_dedup_content(config, o);
	station_set_lineage(config, o);
	station_mark_given(config, o);
	dls_settings_apply(config, o);
	return config;
}

static void station_print_added(const struct options *o, json_t *info, json_t *groups)
{
	const char *name = o->args[0];
	json_t *config = json_object_get(info, "config");
	struct buf text = { 0 };
	if (o->json) {
		json_t *result = station_result(name, o->partitions, config);
		reply_set(result, "groups", json_incref(groups));
		(void)output_json(result);
		json_decref(result);
		return;
	}
	buf_printf(&text, "station %s is ready", name);
	for (size_t i = 0; i < json_array_size(groups); i++)
		buf_printf(&text, "%s%s",
			i                             ? ", "
			: json_array_size(groups) > 1 ? " with the groups "
						      : " with the group ",
			json_string_value(json_array_get(groups, i)));
	buf_append_str(&text, "; it keeps ");
	retention_print(&text, config, o->partitions);
	if (json_array_size(groups) == 0 && stream_keeps_nothing(info))
		output_line("%s, so create one first: thebes group add %s NAME", buf_str(&text), name);
	else
		output_line("%s: thebes produce %s hello", buf_str(&text), name);
	buf_deinit(&text);
}

/* Returns true if an option that `add` and `set` have in common is given. */
static bool station_settings_are_given(const struct options *o)
{
	static const unsigned settings[] = { OPTION_retention, OPTION_max_age_ns, OPTION_max_msgs, OPTION_max_bytes,
		OPTION_dedup_ns, OPTION_dedup_content_ns, OPTION_subjects, OPTION_replicas, OPTION_lineage,
		OPTION_no_lineage };
	bool any = dls_settings_are_given(o);
	for (size_t i = 0; i < COUNT_OF(settings); i++) any = any || option_is_given(o, settings[i]);
	return any;
}

/* Reports the groups that new partitions lack. A user who may only write has added the partitions, and gets warnings. */
static void station_print_lacking(struct nats_conn *conn, const struct options *o, json_t *lacking)
{
	for (size_t i = 0; i < json_array_size(lacking); i++) {
		json_t *one = json_array_get(lacking, i);
		struct api_failure f;
		struct buf text = { 0 };
		station_failure_of(conn, one, &f);
		buf_printf(&text, "the partition %s lacks a group, which `thebes group add %s ",
			reply_text(one, "stream"), o->args[0]);
		consumer_group_print_name(&text, slice_of_str(reply_text(one, "consumer")));
		buf_printf(&text, "` completes: %s", f.text);
		if (f.code == API_DENIED)
			cli_warn(o, "%s", buf_str(&text));
		else
			(void)cli_fail(o, "%s", buf_str(&text));
		buf_deinit(&text);
	}
}

static int station_add_fail(const struct options *o, json_t *result, const struct api_failure *f)
{
	const char *name = o->args[0];
	if (reply_is(result, "failed_step", "groups")) return EXIT_FAILED; /* station_print_lacking */
	if (reply_is(result, "failed_step", "list")) return cli_fail(o, "%s was not changed: %s", name, f->text);
	if (reply_is(result, "failed_step", "grow"))
		return cli_fail(o, "the partition %s was not added: %s", reply_text(result, "stream"), f->text);
	if (!reply_is_error(result, JS_STREAM_NAME_EXISTS)) return cli_fail(o, "%s", f->text);
	return cli_fail(o,
		"%s already exists with other settings: `thebes station info %s` shows them, `thebes station set %s` "
		"changes them",
		name, name, name);
}

static void station_add_warn(const struct options *o, json_t *result)
{
	const char *name = o->args[0];
	unsigned long long before = (unsigned long long)reply_number(result, "previous_partitions");
	if (reply_flag(result, "groups_denied"))
		cli_warn(o,
			"the new partitions lack the groups of %s, which this user may not list: `thebes group add %s "
			"NAME` completes a group",
			name, name);
	if (before > 0 && before < o->partitions && reply_flag(result, "was_used"))
		cli_warn(o,
			"%s has %llu partitions instead of %llu, so keys map to other partitions now: restart its "
			"producers and consumers",
			name, (unsigned long long)o->partitions, before);
	if (before > o->partitions && option_is_given(o, OPTION_partitions))
		cli_warn(o, "%s keeps its %llu partitions: their number cannot be lowered", name, before);
}

/* Gives the station at least o->partitions partitions, and sets that to their number. */
static int station_provide(struct nats_conn *conn, struct options *o, json_t **info)
{
	struct api_failure f;
	json_t *config = station_new_config(o);
	if (!config) return EXIT_USAGE;
	json_t *body = json_pack("{s:s,s:I,s:o,s:o,s:b}", "station", o->args[0], "partitions",
		(json_int_t)o->partitions, "config", config, "subjects", subjects_as_json(o), "compare",
		station_settings_are_given(o) || option_is_given(o, OPTION_storage));
	json_t *result = station_request(conn, o, REQUEST_STATION_CREATE, body, &f);
	station_print_lacking(conn, o, json_object_get(result, "lacking_groups"));
	int code = f.code ? station_add_fail(o, result, &f) : EXIT_DONE;
	if (code == EXIT_DONE) station_add_warn(o, result);
	o->partitions = (uint64_t)reply_number(result, "partitions");
	*info = json_incref(json_object_get(result, "last_partition"));
	json_decref(result);
	return code;
}

int cli_station_add(struct nats_conn *conn, const struct options *given)
{
	struct options settled = *given, *o = &settled;
	if (o->partitions < 1 || o->partitions > STATION_PARTITIONS_MAX)
		return cli_usage_error(o, "--partitions is 1 to %d", STATION_PARTITIONS_MAX);
	if (!dedup_content_check(o)) return EXIT_USAGE;
	if (!dls_settings_check(o)) return EXIT_USAGE;
	bool has_groups = option_is_given(o, OPTION_group);
	if (!retention_check(o) || !subjects_check(o) || (has_groups && !group_names_check(o))) return EXIT_USAGE;
	json_t *info = NULL, *groups = json_array();
	int code = station_provide(conn, o, &info);
	if (code == EXIT_DONE && has_groups) code = consumer_groups_add(conn, o, groups);
	if (code == EXIT_DONE) station_print_added(o, info, groups);
	json_decref(info);
	json_decref(groups);
	return code;
}

/* ---- set ---- */

/* Changes limits without --retention. A station has one limit, so only that one can be changed; a stream that a NATS
 * client created may have several. */
static bool station_set_limits(json_t *config, const struct options *o, const struct station_found *f)
{
	for (unsigned i = 0; i < COUNT_OF(limits); i++) {
		if (!option_is_given(o, limits[i].option)) continue;
		if (!limit_check(o, i)) return false;
		for (unsigned part = 0; part < f->count && f->is_station; part++) {
			if (reply_number(reply_field(json_array_get(f->infos, part), "config"), limits[i].key) > 0)
				continue;
			(void)cli_usage_error(o,
				"--%s goes with --retention %s, which %s does not have: give both to change it",
				cli_options[limits[i].option].name, limits[i].retention, f->label);
			return false;
		}
		reply_set(config, limits[i].key, json_integer((json_int_t)limit_value(o, i)));
	}
	return true;
}

static void station_set_retention(json_t *config, const struct options *o)
{
	unsigned retention = retention_of_word(o->retention);
	reply_set(config, "retention", json_string(retention == STATION_ACK_BASED ? "interest" : "limits"));
	for (unsigned i = 0; i < COUNT_OF(limits); i++) {
		json_int_t none = i == STATION_AGE ? 0 : -1;
		reply_set(config, limits[i].key, json_integer(i == retention ? (json_int_t)limit_value(o, i) : none));
	}
}

/* Returns the changes of each partition's configuration as a merge patch, or NULL after cli_usage_error. */
static json_t *station_set_changes(const struct options *o, const struct station_found *f)
{
	json_t *changes = json_pack("{s:{}}", "metadata");
	if (option_is_given(o, OPTION_retention)) {
		station_set_retention(changes, o);
	} else if (!station_set_limits(changes, o, f)) {
		json_decref(changes);
		return NULL;
	}
	if (option_is_given(o, OPTION_dedup_ns))
		reply_set(changes, "duplicate_window",
			json_integer((json_int_t)u64_max(o->dedup_ns, MILLIS(DEDUP_MS_MIN))));
	station_set_dedup_content(changes, o);
	station_set_lineage(changes, o);
	if (o->no_lineage) changes_remove_unset(changes, "thebes.lineage");
	dls_settings_apply(changes, o);
	if (option_is_given(o, OPTION_dedup_content_ns)) changes_remove_unset(changes, "thebes.dedup_content");
	if (option_is_given(o, OPTION_dead_letters)) {
		changes_remove_unset(changes, "thebes.dead_letters");
		changes_remove_unset(changes, "thebes.dead_letters.expired");
	}
	if (option_is_given(o, OPTION_replicas))
		reply_set(changes, "num_replicas", json_integer((json_int_t)u64_min(o->replicas, 100)));
	return changes;
}

static int station_set_confirm(const struct options *o, const struct station_found *f)
{
	if (!cli_can_confirm(o))
		return cli_usage_error(o,
			"these settings remove stored messages of %s for good, so give -y: standard input is "
			"not a terminal",
			f->label);
	return cli_confirm(o, "these settings remove stored messages of %s for good; change them?", f->label)
		       ? EXIT_DONE
		       : EXIT_FAILED;
}

static int station_set_print(
	const struct options *o, const struct station_found *f, json_t *answer, const struct api_failure *failure)
{
	if (reply_is_error(answer, JS_STATION_NO_GROUP))
		return cli_fail(o,
			"%s has no group, so it would keep nothing with --retention ack: run `thebes group add %s "
			"NAME` first",
			f->label, f->word);
	if (failure->code)
		return cli_fail(o, "%s was not changed%s: %s", f->label,
			reply_number(answer, "changed_partitions") ? " on every partition (repeat the command)" : "",
			failure->text);
	json_t *first = json_object_get(answer, "config"), *result = station_result(f->name, f->count, first);
	struct buf kept = { 0 };
	retention_print(&kept, first, f->count);
	if (o->json)
		(void)output_json(result);
	else
		output_line("%s is changed; it keeps %s: thebes station info %s", f->label, buf_str(&kept), f->word);
	buf_deinit(&kept);
	json_decref(result);
	return EXIT_DONE;
}

/* Asks before messages are removed. */
static int station_set_run(
	struct nats_conn *conn, const struct options *o, const struct station_found *f, json_t *changes)
{
	struct api_failure failure;
	json_t *body = station_body(o);
	int code = EXIT_DONE;
	reply_set(body, "changes", json_incref(changes));
	if (option_is_given(o, OPTION_subjects)) reply_set(body, "subjects", subjects_as_json(o));
	json_t *answer = station_request(conn, o, REQUEST_STATION_UPDATE, json_incref(body), &failure);
	bool removes = reply_is_error(answer, JS_STATION_LOSS);
	if (removes) code = station_set_confirm(o, f);
	if (removes && code == EXIT_DONE) {
		json_decref(answer);
		reply_set(body, "accept_loss", json_true());
		answer = station_request(conn, o, REQUEST_STATION_UPDATE, json_incref(body), &failure);
	}
	if (code == EXIT_DONE) code = station_set_print(o, f, answer, &failure);
	json_decref(answer);
	json_decref(body);
	return code;
}

static bool station_set_check(const struct options *o)
{
	if (!station_settings_are_given(o))
		return cli_usage_error(
			       o, "thebes station set needs a setting to change: see thebes help station set") ==
		       EXIT_DONE;
	if (o->lineage && o->no_lineage)
		return cli_usage_error(o, "give either --lineage or --no-lineage") == EXIT_DONE;
	if (o->dedup_ns > SECONDS(DEDUP_HOURS_MAX * 3600))
		return cli_usage_error(o, "--dedup is at most %dh", DEDUP_HOURS_MAX) == EXIT_DONE;
	return dedup_content_check(o) && subjects_check(o) &&
	       (!option_is_given(o, OPTION_retention) || retention_check(o));
}

int cli_station_set(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	if (!station_set_check(o) || !dls_settings_check(o)) return EXIT_USAGE;
	int code = station_find(&f, conn, o, STATION_FIND_TO_CHANGE) ? EXIT_USAGE : EXIT_FAILED;
	json_t *changes = f.count ? station_set_changes(o, &f) : NULL;
	if (changes) code = station_set_run(conn, o, &f, changes);
	json_decref(changes);
	station_found_deinit(&f);
	return code;
}
