/* SPDX-License-Identifier: Apache-2.0 */
/* Adds partitions to an existing station. Partition 1 is their pattern. */
#include "stations/station_growth.h"

#include "groups/consumer_group.h"
#include "thebes/station.h"

struct station_extent station_extent_find(struct nats_conn *conn, const struct options *o)
{
	struct station_extent found = { 0 };
	struct api_failure f = { 0 };
	struct buf stream = { 0 };
	while (!f.code && found.count < STATION_PARTITIONS_MAX && !station_name_problem(slice_of_str(o->args[0]))) {
		buf_clear(&stream);
		station_name_internal(&stream, slice_of_str(o->args[0]), (unsigned)found.count + 1);
		json_t *info = api_try(conn, o, NULL, &f, "STREAM.INFO.%s", buf_str(&stream));
		if (!found.first) found.first = json_incref(info);
		found.count += info != NULL;
		found.is_used |= reply_number(info, "state.last_seq") || reply_number(info, "state.consumer_count");
		json_decref(info);
	}
	buf_deinit(&stream);
	if (f.code != API_STREAM_NOT_FOUND && found.count < o->partitions) found.count = 0;
	return found;
}

/* ---- groups ---- */

/* Moves a filter from the subjects of the stream `from` to those of `to`. Returns false if it names other subjects,
 * which only partition 1 receives. */
static bool filter_move(json_t *filter, const char *from, const char *to)
{
	const char *text = json_string_value(filter);
	size_t n = strlen(from);
	if (!text || !*text || *text == '*' || *text == '>') return true;
	if (strncmp(text, from, n) != 0 || text[n] != '.') return false;
	struct buf moved = { 0 };
	buf_printf(&moved, "%s%s", to, text + n);
	(void)json_string_set(filter, buf_str(&moved));
	buf_deinit(&moved);
	return true;
}

/* Returns the configuration of a consumer for the new partition `stream`; NULL if the consumer is no group. */
static json_t *group_config_for_partition(json_t *consumer, const char *stream)
{
	const char *name = reply_text(consumer, "config.durable_name"), *from = reply_text(consumer, "stream_name");
	if (!*name || strstr(name, GUARD_SUFFIX) || *reply_text(consumer, "config.deliver_subject")) return NULL;
	json_t *config = json_deep_copy(json_object_get(consumer, "config"));
	json_t *filters = json_object_get(config, "filter_subjects");
	bool receives =
		json_array_size(filters) == 0 && filter_move(json_object_get(config, "filter_subject"), from, stream);
	for (size_t i = 0; i < json_array_size(filters); i++)
		receives |= filter_move(json_array_get(filters, i), from, stream);
	position_apply(&(struct position) { .kind = POSITION_FIRST }, config);
	if (receives) return config;
	json_decref(config);
	return NULL;
}

/* Returns an exit code. A user who may only write has added the partition, and gets a warning. */
static int partition_add_group(struct nats_conn *conn, const struct options *o, const char *stream, json_t *consumer)
{
	struct api_failure f;
	const char *name = reply_text(consumer, "config.durable_name");
	json_t *config = group_config_for_partition(consumer, stream);
	if (!config) return EXIT_DONE;
	json_t *body = json_pack("{s:s,s:o,s:s}", "stream_name", stream, "config", config, "action", "create");
	json_decref(api_try(conn, o, body, &f, "CONSUMER.DURABLE.CREATE.%s.%s", stream, name));
	if (!f.code || f.code == API_CONSUMER_EXISTS || f.code == API_CONSUMER_NAME_IN_USE) return EXIT_DONE;
	struct buf text = { 0 };
	buf_printf(&text, "the partition %s lacks a group, which `thebes group add %s ", stream, o->args[0]);
	consumer_group_print_name(&text, slice_of_str(name));
	buf_printf(&text, "` completes: %s", f.text);
	int code = f.code == API_DENIED ? EXIT_DONE : cli_fail(o, "%s", buf_str(&text));
	if (code == EXIT_DONE) cli_warn(o, "%s", buf_str(&text));
	buf_deinit(&text);
	return code;
}

/* ---- partitions ---- */

/* Returns the configuration of partition 1 without what concerns its subjects and sequences alone. */
static json_t *partition_config(json_t *first, const char *stream)
{
	static const char *const own[] = { "subject_transform", "republish", "first_seq" };
	json_t *config = json_deep_copy(json_object_get(first, "config"));
	for (size_t i = 0; i < COUNT_OF(own); i++) (void)json_object_del(config, own[i]);
	reply_set(config, "name", json_string(stream));
	reply_set(config, "subjects", json_pack("[o]", json_sprintf("%s.>", stream)));
	return config;
}

static int partition_add(struct nats_conn *conn, const struct options *o, const char *stream, json_t *first,
	json_t *consumers, json_t **info)
{
	struct api_failure f;
	json_decref(*info);
	*info = api_try(conn, o, partition_config(first, stream), &f, "STREAM.CREATE.%s", stream);
	int code = *info ? EXIT_DONE : cli_fail(o, "the partition %s was not added: %s", stream, f.text);
	for (size_t i = 0; i < json_array_size(consumers) && code == EXIT_DONE; i++)
		code = partition_add_group(conn, o, stream, json_array_get(consumers, i));
	return code;
}

int station_grow(struct nats_conn *conn, const struct options *o, const struct station_extent *found, json_t **info)
{
	struct api_failure f = { 0 };
	struct buf stream = { 0 };
	const char *name = o->args[0];
	bool has_consumers = reply_number(found->first, "state.consumer_count") > 0;
	json_t *list = has_consumers ? api_list(conn, o, reply_text(found->first, "config.name"), &f) : NULL;
	int code = f.code && f.code != API_DENIED ? cli_fail(o, "%s was not changed: %s", name, f.text) : EXIT_DONE;
	for (uint64_t number = found->count + 1; number <= o->partitions && code == EXIT_DONE; number++) {
		buf_clear(&stream);
		station_name_internal(&stream, slice_of_str(name), (unsigned)number);
		code = partition_add(conn, o, buf_str(&stream), found->first, json_object_get(list, "consumers"), info);
	}
	buf_deinit(&stream);
	json_decref(list);
	if (code == EXIT_DONE && f.code)
		cli_warn(o,
			"the new partitions lack the groups of %s, which this user may not list: `thebes group add %s "
			"NAME` completes a group",
			name, name);
	if (code == EXIT_DONE && found->is_used)
		cli_warn(o,
			"%s has %llu partitions instead of %llu, so keys map to other partitions now: restart its "
			"producers and consumers",
			name, (unsigned long long)o->partitions, (unsigned long long)found->count);
	return code;
}
