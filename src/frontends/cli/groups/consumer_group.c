/* SPDX-License-Identifier: Apache-2.0 */
/* The names of one group, requests about it and its consumers, and the messages for their failures. */
#include "groups/consumer_group.h"
#include "stations/loss.h"

#include "thebes/base/command_words.h"
#include "thebes/station.h"
#include "thebes/station_queue.h"

/* ---- names ---- */

bool consumer_group_check_name(const struct options *o, const char *where, const char *name)
{
	struct settings s = { .are_options = true };
	bool is_valid = group_settings_check_name(&s, where, name);
	if (!is_valid) (void)cli_usage_error(o, "%s", buf_str(&s.problem));
	settings_deinit(&s);
	return is_valid;
}

/* Moves the text of the buffer to *owned. */
static void name_replace(char **owned, struct buf *text)
{
	mem_free(*owned);
	*owned = mem_strdup(buf_str(text));
	buf_clear(text);
}

static void consumer_group_set_consumer(struct consumer_group *g, const char *consumer)
{
	struct buf text = { 0 };
	buf_append_str(&text, consumer);
	name_replace(&g->consumer, &text);
	buf_printf(&text, "%s" GUARD_SUFFIX, consumer);
	name_replace(&g->guard, &text);
	consumer_group_print_name(&text, slice_of_str(consumer));
	name_replace(&g->name, &text);
	if (g->o->family == FAMILY_STATION) buf_printf(&text, "group %s of ", g->name);
	buf_append_str(&text, g->station.label);
	name_replace(&g->label, &text);
	buf_printf(&text, "%s ", g->station.word);
	words_append_name(&text, g->name);
	name_replace(&g->words, &text);
	buf_deinit(&text);
}

void consumer_group_set_name(struct consumer_group *g, const char *name)
{
	struct buf internal = { 0 };
	station_name_internal(&internal, slice_of_str(name), 0);
	consumer_group_set_consumer(g, buf_str(&internal));
	buf_deinit(&internal);
}

/* ---- requests ---- */

json_t *consumer_group_get(const struct consumer_group *g, unsigned part, const char *consumer, struct api_failure *f)
{
	return api_try(g->conn, g->o, NULL, f, "CONSUMER.INFO.%s.%s", g->parts[part].stream, consumer);
}

/* Returns true if a partition has the group, or had it before. A worker may then complete it, and a reset replace it. */
static bool consumer_group_exists(const struct consumer_group *g)
{
	for (unsigned i = 0; i < g->station.count; i++)
		if (g->parts[i].info || g->parts[i].guard) return true;
	return false;
}

json_t *consumer_group_put(const struct consumer_group *g, unsigned part, const char *consumer, json_t *config,
	const char *action, struct api_failure *f)
{
	const char *stream = g->parts[part].stream;
	json_t *named = json_copy(config), *body = json_pack("{s:s,s:o}", "stream_name", stream, "config", named);
	json_field_set(named, "durable_name", json_string(consumer));
	if (*action) json_field_set(body, "action", json_string(action));
	if (g->conn->info.thebes.n && stream_is_queue(g->parts[part].stream_info) && consumer_group_exists(g))
		json_field_set(body, JS_ADD_GROUP, json_true());
	return api_try(g->conn, g->o, body, f, "CONSUMER.DURABLE.CREATE.%s.%s", stream, consumer);
}

bool consumer_group_delete(const struct consumer_group *g, unsigned part, const char *consumer, struct api_failure *f)
{
	const bool is_protected = config_is_protected(json_object_get(g->parts[part].stream_info, "config"));
	json_t *body = is_protected && g->conn->info.thebes.n ? json_pack("{s:b}", JS_ACCEPT_LOSS, true) : NULL;
	json_decref(api_try(g->conn, g->o, body, f, "CONSUMER.DELETE.%s.%s", g->parts[part].stream, consumer));
	return f->code == 0 || f->code == API_CONSUMER_NOT_FOUND;
}

json_t *consumer_group_create(const struct consumer_group *g, unsigned part, json_t *config, struct api_failure *f)
{
	json_t *info = consumer_group_put(g, part, g->consumer, config, "create", f);
	bool is_taken = f->code == API_CONSUMER_EXISTS || f->code == API_CONSUMER_NAME_IN_USE;
	return is_taken ? consumer_group_get(g, part, g->consumer, f) : info;
}

/* ---- the group ---- */

bool consumer_group_init(
	struct consumer_group *g, struct nats_conn *conn, const struct options *o, enum station_find_to to)
{
	*g = (struct consumer_group) { .conn = conn, .o = o };
	if (!station_find(&g->station, conn, o, to)) return false;
	g->parts = mem_zalloc(g->station.count * sizeof *g->parts);
	for (unsigned i = 0; i < g->station.count; i++)
		g->parts[i] = (struct group_partition) { .stream = g->station.streams[i],
			.stream_info = json_array_get(g->station.infos, i) };
	return true;
}

void consumer_group_deinit(struct consumer_group *g)
{
	for (unsigned i = 0; i < g->station.count; i++) {
		json_decref(g->parts[i].info);
		json_decref(g->parts[i].guard);
	}
	mem_free(g->parts);
	mem_free(g->name);
	mem_free(g->consumer);
	mem_free(g->guard);
	mem_free(g->label);
	mem_free(g->words);
	station_found_deinit(&g->station);
}

json_t *consumer_group_body(const struct consumer_group *g, const char *name, const struct position *position)
{
	json_t *body = station_body(g->o);
	json_field_set(body, "group", json_string(name));
	if (position) json_field_set(body, "start", json_object());
	if (position) position_apply(position, json_object_get(body, "start"));
	return body;
}

json_t *consumer_group_request(
	struct consumer_group *g, enum station_request request, json_t *body, struct api_failure *f)
{
	json_t *result = station_request(g->conn, g->o, request, body, f);
	if (json_get_field(result, "consumer")) consumer_group_set_consumer(g, json_get_text(result, "consumer"));
	return result;
}

/* ---- failures ---- */

static int consumer_group_fail_start(const struct consumer_group *g, const char *stream, long long last_seq)
{
	if (g->station.count == 1)
		return cli_fail(g->o,
			"%s ends at sequence %lld, so group %s would skip future messages: use --from new, or a lower "
			"sequence",
			g->station.label, last_seq, g->name);
	return cli_fail(g->o,
		"partition %u of %s ends at sequence %lld, so group %s would skip future messages: each partition has "
		"its "
		"own sequences, so use --since, or name one partition as '%s'",
		stream_partition_number(stream), g->station.label, last_seq, g->name, stream);
}

bool consumer_group_check_position(const struct consumer_group *g, const struct position *p)
{
	for (unsigned i = 0; i < g->station.count && p->kind == POSITION_SEQUENCE; i++) {
		long long last = json_get_number(g->parts[i].stream_info, "state.last_seq");
		if (p->seq > (uint64_t)last + 1 && !json_get_flag(g->parts[i].stream_info, "no_leader"))
			return consumer_group_fail_start(g, g->parts[i].stream, last) == EXIT_DONE;
	}
	return true;
}

void consumer_group_print_reset(struct buf *to, const char *words, bool is_running, const char *position)
{
	struct buf options = { 0 };
	buf_printf(&options, "%s -y", position);
	if (is_running)
		buf_append_str(to, "a reset is running");
	else
		buf_printf(to, "a reset was interrupted; complete it with `thebes group reset %s %s`",
			WORDS_AND(words, buf_str(&options)));
	buf_deinit(&options);
}

static int consumer_group_fail_guarded(const struct consumer_group *g, bool is_running, const char *position)
{
	struct buf text = { 0 };
	consumer_group_print_reset(&text, g->words, is_running, position);
	if (is_running) buf_append_str(&text, ": try again when it has ended");
	(void)cli_fail(g->o, "%s: %s", g->label, buf_str(&text));
	buf_deinit(&text);
	return EXIT_FAILED;
}

int consumer_group_fail_reset(const struct consumer_group *g, json_t *guard)
{
	return consumer_group_fail_guarded(
		g, json_get_flag(guard, "push_bound"), json_get_text(guard, "config.metadata." GUARD_POSITION));
}

static int consumer_group_fail_call(
	const struct consumer_group *g, const char *verb, json_t *result, const struct api_failure *f)
{
	if (f->code == API_DENIED && g->is_of_added_station)
		return cli_fail(g->o,
			"%s exists, but adding a group needs permission to read it (read_stations). Give the user "
			"--read, or run `thebes group add %s` as a user who has it: %s",
			g->station.label, g->words, f->text);
	if (!verb || json_field_is(result, "failed_step", "load")) return cli_fail(g->o, "%s: %s", g->label, f->text);
	const char *where = strcmp(verb, "removed") == 0 ? " from" : " on";
	if (json_get_number(result, "changed_partitions"))
		return cli_fail(g->o, "%s was not %s%s every partition (repeat the command): %s", g->label, verb, where,
			f->text);
	return cli_fail(g->o, "%s was not %s: %s", g->label, verb, f->text);
}

int consumer_group_fail(const struct consumer_group *g, const char *verb, json_t *result, const struct api_failure *f)
{
	const struct options *o = g->o;
	if (reply_is_error(result, JS_GROUP_NAME) && !consumer_group_check_name(o, "", o->args[1])) return EXIT_USAGE;
	if (!g->label) return cli_fail(o, "%s", f->text);
	if (reply_is_error(result, JS_GROUP_NOT_FOUND))
		return cli_fail(o,
			"%s has no group %s: `thebes group ls %s` lists its groups, `thebes group add %s` creates it",
			g->station.label, g->name, g->station.word, g->words);
	if (reply_is_error(result, JS_GROUP_EXISTS))
		return cli_fail(o,
			"%s already exists with other settings: `thebes group info %s` shows them, `thebes group set "
			"%s` "
			"changes them",
			g->label, g->words, g->words);
	if (reply_is_error(result, JS_GROUP_OTHER_START))
		return cli_fail(o, "%s already exists with another start: `thebes group reset %s` moves it", g->label,
			g->words);
	if (reply_is_error(result, JS_GROUP_START))
		return consumer_group_fail_start(
			g, json_get_text(result, "stream"), json_get_number(result, "last_seq"));
	if (reply_is_error(result, JS_GROUP_BACKOFF))
		return cli_usage_error(o,
			"--backoff has %lld delays, more than the %lld deliveries of --max-deliveries",
			json_get_number(result, "delays"), json_get_number(result, "max_deliveries"));
	if (reply_is_error(result, JS_GROUP_TEMPORARY))
		return cli_fail(o,
			"%s is a temporary consumer, which belongs to its client: `thebes group add %s NAME` creates a "
			"group",
			g->label, g->station.word);
	if (reply_is_error(result, JS_GROUP_WORK_QUEUE))
		return cli_fail(o,
			"%s cannot be reset: work-queue retention always delivers all stored messages; "
			"`thebes station purge %s` removes them",
			g->label, g->station.word);
	if (reply_is_error(result, JS_GROUP_GUARDED))
		return consumer_group_fail_guarded(
			g, json_get_flag(result, "reset.running"), json_get_text(result, "reset.position"));
	return consumer_group_fail_call(g, verb, result, f);
}
