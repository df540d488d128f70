/* SPDX-License-Identifier: Apache-2.0 */
/* Finds, creates and deletes the consumers of one group. */
#include "groups/consumer_group.h"

#include "thebes/station.h"

/* ---- names ---- */

bool consumer_group_check_name(const struct options *o, const char *where, const char *name)
{
	if (!station_name_problem(slice_of_str(name))) return true;
	(void)cli_usage_error(o,
		"%s\"%s\" is not a group name. Only alphanumeric characters are allowed, and between them '_', '-' and "
		"'.'; at most %d",
		where, name, STATION_NAME_MAX);
	return false;
}

void consumer_group_print_name(struct buf *to, struct slice consumer)
{
	struct buf external = { 0 }, internal = { 0 };
	station_name_external(&external, consumer, NULL);
	station_name_internal(&internal, buf_slice(&external), 0);
	bool is_ours = !station_name_problem(buf_slice(&external)) && slice_eq(buf_slice(&internal), consumer);
	buf_append_slice(to, is_ours ? buf_slice(&external) : consumer);
	buf_deinit(&external);
	buf_deinit(&internal);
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
	buf_printf(&text, "group %s of %s", g->name, g->station.label);
	name_replace(&g->label, &text);
	buf_printf(&text, "%s ", g->station.word);
	buf_append_shell_word(&text, g->name);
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

static json_t *consumer_group_body(const char *stream, const char *consumer, json_t *config, const char *action)
{
	json_t *named = json_copy(config), *body = json_pack("{s:s,s:o}", "stream_name", stream, "config", named);
	reply_set(named, "durable_name", json_string(consumer));
	if (*action) reply_set(body, "action", json_string(action));
	return body;
}

json_t *consumer_group_put(const struct consumer_group *g, unsigned part, const char *consumer, json_t *config,
	const char *action, struct api_failure *f)
{
	const char *stream = g->parts[part].stream;
	json_t *body = consumer_group_body(stream, consumer, config, action);
	return api_try(g->conn, g->o, body, f, "CONSUMER.DURABLE.CREATE.%s.%s", stream, consumer);
}

json_t *consumer_group_update(const struct consumer_group *g, unsigned part, json_t *config, struct api_failure *f)
{
	const char *stream = g->parts[part].stream;
	json_t *body = consumer_group_body(stream, g->consumer, config, "update");
	api_expect_config(g->conn, body, json_object_get(g->parts[part].info, "config"));
	return api_try(g->conn, g->o, body, f, "CONSUMER.DURABLE.CREATE.%s.%s", stream, g->consumer);
}

bool consumer_group_delete(const struct consumer_group *g, unsigned part, const char *consumer, struct api_failure *f)
{
	json_decref(api_try(g->conn, g->o, NULL, f, "CONSUMER.DELETE.%s.%s", g->parts[part].stream, consumer));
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

int consumer_group_fail_denied(const struct consumer_group *g, const struct api_failure *f)
{
	return cli_fail(g->o,
		"%s exists, but adding a group needs the right to read it (read_stations), so run `thebes group add "
		"%s` "
		"as a user who has it: %s",
		g->station.label, g->words, f->text);
}

bool consumer_group_load(struct consumer_group *g)
{
	struct api_failure f;
	for (unsigned i = 0; i < g->station.count; i++) {
		struct group_partition *p = &g->parts[i];
		json_decref(p->info);
		json_decref(p->guard);
		p->guard = NULL;
		p->info = consumer_group_get(g, i, g->consumer, &f);
		if (p->info || f.code == API_CONSUMER_NOT_FOUND) p->guard = consumer_group_get(g, i, g->guard, &f);
		if (p->info && f.code == API_DENIED && g->is_only_shown) continue; /* only a remark is missing */
		if (f.code == API_DENIED && g->is_of_added_station)
			return consumer_group_fail_denied(g, &f) == EXIT_DONE;
		if (f.code && f.code != API_CONSUMER_NOT_FOUND)
			return cli_fail(g->o, "%s: %s", g->label, f.text) == EXIT_DONE;
	}
	return true;
}

/* Returns true if a consumer has exactly this name, or had it before an interrupted reset. NATS clients may use names
 * that a group cannot have, such as `Billing`. */
static bool consumer_has_exact_name(const struct consumer_group *g, const char *name)
{
	struct api_failure f;
	if (!name_is_token(name) || strstr(name, GUARD_SUFFIX)) return false;
	json_decref(consumer_group_get(g, 0, name, &f));
	if (f.code == API_CONSUMER_NOT_FOUND)
		json_decref(
			api_try(g->conn, g->o, NULL, &f, "CONSUMER.INFO.%s.%s" GUARD_SUFFIX, g->parts[0].stream, name));
	return f.code == 0;
}

int consumer_group_find(
	struct consumer_group *g, struct nats_conn *conn, const struct options *o, enum station_find_to to)
{
	const char *name = o->args[1];
	if (!consumer_group_init(g, conn, o, to)) return EXIT_FAILED;
	g->is_only_shown = to == STATION_FIND_TO_READ;
	if (consumer_has_exact_name(g, name))
		consumer_group_set_consumer(g, name);
	else if (consumer_group_check_name(o, "", name))
		consumer_group_set_name(g, name);
	else
		return EXIT_USAGE;
	if (!consumer_group_load(g)) return EXIT_FAILED;
	for (unsigned i = 0; i < g->station.count; i++)
		if (g->parts[i].info || g->parts[i].guard) return EXIT_DONE;
	return cli_fail(o,
		"%s has no group %s: `thebes group ls %s` lists its groups, `thebes group add %s` creates it",
		g->station.label, g->name, g->station.word, g->words);
}

bool consumer_group_check_position(const struct consumer_group *g, const struct position *p)
{
	for (unsigned i = 0; i < g->station.count && p->kind == POSITION_SEQUENCE; i++) {
		long long last = reply_number(g->parts[i].stream_info, "state.last_seq");
		if (p->seq <= (uint64_t)last + 1) continue;
		if (g->station.count == 1)
			(void)cli_fail(g->o,
				"%s ends at sequence %lld, so group %s would skip future messages: use "
				"--from new, or a lower sequence",
				g->station.label, last, g->name);
		else
			(void)cli_fail(g->o,
				"partition %u of %s ends at sequence %lld, so group %s would skip future "
				"messages: each partition has its own sequences, so use --since, or name one partition "
				"as "
				"'%s'",
				stream_partition_number(g->parts[i].stream), g->station.label, last, g->name,
				g->parts[i].stream);
		return false;
	}
	return true;
}

int consumer_group_fail_temporary(const struct consumer_group *g)
{
	return cli_fail(g->o,
		"%s is a temporary consumer, which belongs to its client: `thebes group add %s NAME` creates a group",
		g->label, g->station.word);
}

/* ---- resets ---- */

json_t *consumer_group_first_guard(const struct consumer_group *g)
{
	for (unsigned i = 0; i < g->station.count; i++)
		if (g->parts[i].guard) return g->parts[i].guard;
	return NULL;
}

void consumer_group_print_reset(struct buf *to, const char *words, json_t *guard)
{
	if (json_is_true(json_object_get(guard, "push_bound")))
		buf_append_str(to, "a reset is running");
	else
		buf_printf(to, "a reset was interrupted; complete it with `thebes group reset %s %s`", words,
			reply_text(guard, "config.metadata." GUARD_POSITION));
}

int consumer_group_fail_reset(const struct consumer_group *g, json_t *guard)
{
	struct buf text = { 0 };
	consumer_group_print_reset(&text, g->words, guard);
	if (json_is_true(json_object_get(guard, "push_bound"))) buf_append_str(&text, ": try again when it has ended");
	(void)cli_fail(g->o, "%s: %s", g->label, buf_str(&text));
	buf_deinit(&text);
	return EXIT_FAILED;
}
