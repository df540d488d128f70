/* SPDX-License-Identifier: Apache-2.0 */
/* thebes move mirror, thebes move switch: the order of the streams, and their configurations. */
#include "move/move.h"

#include <stdlib.h>

#include "thebes/internal_streams.h"
#include "thebes/stream/sources.h"

#define SAVED_KEY "moving.config"

static void config_remove(json_t *config, const char *const *keys, size_t count)
{
	for (size_t i = 0; i < count; i++) (void)json_object_del(config, keys[i]);
}

static bool info_is_fenced(json_t *info) { return config_metadata(json_get_field(info, "config"), SAVED_KEY) != NULL; }

static bool info_is_moving(json_t *info)
{
	return json_get_field(info, "config.mirror") && config_metadata(json_get_field(info, "config"), MOVING_KEY);
}

static bool move_is_done(const struct move *m) { return m->here && !info_is_moving(m->here); }

static bool move_update(struct move *m, const char *api, json_t *config /* taken */)
{
	return move_succeeded(move_request(m, api, config, 0, "STREAM.UPDATE.%s", m->name));
}

static bool move_load(struct move *m)
{
	if (!move_read(m)) return false;
	const char *saved = config_metadata(json_get_field(m->old, "config"), SAVED_KEY);
	m->config = saved ? json_loads(saved, 0, NULL) : json_deep_copy(json_get_field(m->old, "config"));
	if (!json_is_object(m->config)) return move_fail(m, "its metadata " SAVED_KEY " is no configuration");
	(void)json_object_del(m->config, "placement"); /* it names the old servers */
	if (option_is_given(m->o, "replicas"))
		json_field_set(m->config, "num_replicas",
			json_integer((json_int_t)u64_min(option_number(m->o, "replicas"), INT32_MAX)));
	bool is_copy = saved &&
		       json_get_number(m->here, "state.last_seq") >= json_get_number(m->old, "state.first_seq") - 1 &&
		       (json_get_number(m->here, "state.last_seq") || !json_get_number(m->old, "state.last_seq"));
	return !move_is_done(m) || is_copy ||
	       move_fail(m, "Thebes has another stream with this name: remove that, or name only the other streams");
}

static void move_report(const struct move *m, const char *state, const char *text)
{
	if (!m->o->json) {
		output_line("%s: %s", m->name, text);
		return;
	}
	json_t *line = json_pack("{s:s,s:s}", "stream", m->name, "state", state);
	(void)output_json(line);
	json_decref(line);
}

/* ---- the mirror ---- */

/* A mirror with retention by interest would drop the messages for which it has no consumer yet. */
static bool move_add_mirror(struct move *m)
{
	static const char *const of_final_stream[] = { "subjects", "sources", "first_seq", "republish",
		"subject_transform", "subject_delete_marker_ttl", "allow_atomic", "allow_batched",
		"allow_msg_schedules", "allow_msg_counter", "sealed", "deny_delete", "deny_purge", "mirror_direct" };
	if (m->here) return true;
	json_t *config = json_deep_copy(m->config);
	config_remove(config, of_final_stream, COUNT_OF(of_final_stream));
	if (move_retains(m, "interest")) json_field_set(config, "retention", json_string("limits"));
	json_field_set(config, "mirror", json_pack("{s:s,s:{s:s}}", "name", m->name, "external", "api", m->old_api));
	config_set_metadata(config, MOVING_KEY, option_text(m->o, "origin-domain"));
	return move_succeeded(move_request(m, MOVE_API_HERE, config, 0, "STREAM.CREATE.%s", m->name));
}

/* An early mirror of a queue would keep what the old consumers finish, or take messages from them. */
static bool move_mirror(struct move *m)
{
	if (move_is_done(m)) {
		move_report(m, "moved", "has moved already");
	} else if (!move_retains(m, "limits")) {
		if (!move_check_queue(m)) return false;
		move_report(m, "deferred", "is a queue, and is copied when you switch it");
	} else {
		if (!move_add_mirror(m) || !move_await_copying(m)) return false;
		move_report(m, "mirrored", "is mirrored");
	}
	return true;
}

/* ---- origins: the streams of the same account and domain that the stream mirrors or sources ---- */

/* Returns a new array of the members `mirror` and `sources` of a configuration or an information, without external ones. */
static json_t *local_origins_new(json_t *object)
{
	json_t *all = json_array(), *local = json_array();
	(void)json_array_append(all, json_get_field(object, "mirror"));
	(void)json_array_extend(all, json_get_field(object, "sources"));
	for (size_t i = 0; i < json_array_size(all); i++) {
		json_t *origin = json_array_get(all, i);
		if (json_is_object(origin) && !*json_get_text(origin, "external.api"))
			(void)json_array_append(local, origin);
	}
	json_decref(all);
	return local;
}

/* Adds the last sequence of an origin to `ends`, if that no longer changes on the old side. */
static bool move_check_origin(struct move *m, const char *name, json_t *ends)
{
	json_t *old = move_request(m, m->old_api, NULL, API_STREAM_NOT_FOUND, "STREAM.INFO.%s", name);
	if (!old) return m->failure.code == API_STREAM_NOT_FOUND;
	json_t *here = move_request(m, MOVE_API_HERE, NULL, API_STREAM_NOT_FOUND, "STREAM.INFO.%s", name);
	bool good = here || m->failure.code == API_STREAM_NOT_FOUND;
	if (good && (!here || info_is_moving(here) || !info_is_fenced(old)))
		good = move_fail(m, "it copies %s: switch that first", name);
	if (!*json_get_text(old, "config.mirror.external.api"))
		(void)json_object_set(ends, name, json_get_field(old, "state.last_seq"));
	json_decref(old);
	json_decref(here);
	return good;
}

static bool move_check_origins(struct move *m, json_t *ends)
{
	json_t *origins = local_origins_new(m->config);
	bool good = true;
	for (size_t i = 0; good && i < json_array_size(origins); i++)
		good = move_check_origin(m, json_get_text(json_array_get(origins, i), "name"), ends);
	json_decref(origins);
	return good;
}

/* Waits until the stream on one side has heard from each origin in `ends`, and on the old side has no lag then. */
static bool move_await_origins(struct move *m, bool is_old, json_t *ends)
{
	for (const uint64_t began_ns = clock_ns();; cluster_pause(m->conn)) {
		uint64_t waited_ns = clock_ns() - began_ns;
		const char *behind = NULL;
		if (!move_read(m)) return false;
		json_t *origins = local_origins_new(is_old ? m->old : m->here);
		for (size_t i = 0; i < json_array_size(origins); i++) {
			json_t *origin = json_array_get(origins, i);
			long long active = json_get_number(origin, "active");
			bool is_current =
				active >= 0 &&
				(!is_old || ((uint64_t)active < waited_ns && !json_get_number(origin, "lag") &&
						    !json_get_field(origin, "error") &&
						    !json_is_false(json_get_field(origin, "up_to_date"))));
			if (!is_current && json_object_get(ends, json_get_text(origin, "name")))
				behind = json_get_text(origin, "name");
		}
		json_decref(origins); /* the information still has the names */
		if (!behind) return true;
		if (waited_ns > move_stall_timeout_ns(m))
			return move_fail(
				m, "%s it is behind its origin %s", is_old ? "on the old side" : "in Thebes", behind);
	}
}

/* ---- the switch ---- */

/* Only sealing stops the schedules of a stream. */
static bool move_fence(struct move *m, json_t *ends)
{
	static const char *const of_inputs[] = { "sources", "republish", "subject_transform" };
	if (info_is_fenced(m->old)) return true;
	if (!move_await_origins(m, true, ends)) return false;
	json_t *config = json_deep_copy(json_get_field(m->old, "config"));
	char *saved = json_dumps(config, JSON_COMPACT);
	config_set_metadata(config, SAVED_KEY, saved);
	free(saved);
	if (!json_get_field(config, "mirror")) {
		config_remove(config, of_inputs, COUNT_OF(of_inputs));
		json_field_set(config, "subjects", json_pack("[o]", json_sprintf("moved.%s", m->name)));
	}
	if (json_get_flag(config, "allow_msg_schedules")) json_field_set(config, "sealed", json_true());
	return move_update(m, m->old_api, config);
}

/* The stream may no longer hold the last message that it has copied from a source. So each source begins behind the old
 * end of its origin, and gets its own settings back when it has stored that position. */
static bool move_promote(struct move *m, json_t *ends)
{
	json_t *first = json_deep_copy(m->config), *sources = json_get_field(first, "sources");
	for (size_t i = 0; i < json_array_size(sources) && !json_get_flag(first, "sealed"); i++) {
		json_t *source = json_array_get(sources, i);
		json_int_t end = json_integer_value(json_object_get(ends, json_get_text(source, "name")));
		if (json_get_field(source, "external") || json_get_field(source, "consumer") || end == 0 ||
			end < json_get_number(source, "opt_start_seq"))
			continue;
		(void)json_object_del(source, "opt_start_time");
		json_field_set(source, "opt_start_seq", json_integer(end + 1));
	}
	bool is_final = json_equal(first, m->config);
	if (!move_update(m, MOVE_API_HERE, first)) return false;
	if (is_final) return true;
	if (!move_await_origins(m, false, ends)) return false;
	cluster_pause(m->conn);
	return move_update(m, MOVE_API_HERE, json_incref(m->config));
}

static bool move_switch(struct move *m)
{
	if (move_is_done(m)) {
		if (!move_remove_old_push_consumers(m)) return false;
		move_report(m, "moved", "has moved already");
		return true;
	}
	json_t *ends = json_object();
	bool good = move_check_origins(m, ends) && move_check_consumers(m) && move_add_mirror(m) && move_catch_up(m) &&
		    move_fence(m, ends) && move_catch_up(m) && move_reconcile(m) && move_copy_consumers(m) &&
		    move_promote(m, ends) && move_remove_old_push_consumers(m) && move_read(m);
	json_decref(ends);
	if (!good) return false;
	struct buf text = { 0 };
	long long count = json_get_number(m->here, "state.messages");
	buf_printf(&text, "has moved with %lld message%s and %llu consumer%s", count, count == 1 ? "" : "s",
		(unsigned long long)m->consumer_count, m->consumer_count == 1 ? "" : "s");
	move_report(m, "moved", buf_str(&text));
	buf_deinit(&text);
	return true;
}

/* ---- the streams ---- */

/* Sets a member of `waiting` for each stream that the arguments name; without any, for each old stream. */
static bool streams_find(struct move *all, json_t *waiting)
{
	for (unsigned i = 0; i < all->o->arg_count; i++) {
		const char *name = all->o->args[i];
		if (!*name || strpbrk(name, " .*>\t\r\n") || json_object_set_new(waiting, name, json_true()) != 0)
			return move_fail(all, "\"%s\" is no name of a stream", name);
	}
	for (json_int_t offset = 0, total = 1; all->o->arg_count == 0 && offset < total;) {
		json_t *page = move_request(all, all->old_api, json_pack("{s:I}", "offset", offset), 0, "STREAM.NAMES");
		json_t *names = json_get_field(page, "streams");
		if (!page) return false;
		for (size_t i = 0; i < json_array_size(names); i++)
			if (!stream_name_is_reserved(json_slice(json_array_get(names, i))))
				(void)json_object_set_new(
					waiting, json_string_value(json_array_get(names, i)), json_true());
		offset += (json_int_t)json_array_size(names);
		total = json_array_size(names) ? json_get_number(page, "total") : 0;
		json_decref(page);
	}
	return true;
}

/* Runs the step for one of the waiting streams, after those that it copies. */
static bool stream_move(const struct move *all, json_t *waiting, const char *key,
	bool (*step)(struct move *m)) /* NOLINT(misc-no-recursion) */
{
	char *name = mem_strdup(key);
	struct move *m = NEW(struct move);
	*m = (struct move) { .conn = all->conn, .o = all->o, .old_api = all->old_api, .name = name };
	(void)json_object_del(waiting, name);
	bool good = move_load(m);
	json_t *origins = local_origins_new(m->config);
	for (size_t i = 0; good && i < json_array_size(origins); i++) {
		const char *origin = json_get_text(json_array_get(origins, i), "name");
		if (json_object_get(waiting, origin)) good = stream_move(all, waiting, origin, step);
	}
	good = good && step(m);
	(void)fflush(stdout);
	json_decref(origins);
	json_decref(m->old);
	json_decref(m->here);
	json_decref(m->config);
	mem_free(m);
	mem_free(name);
	return good;
}

static int streams_move(struct nats_conn *conn, const struct options *o, bool (*step)(struct move *m))
{
	const char *domain = option_text(o, "origin-domain");
	if (!*domain || strpbrk(domain, " .*>\t\r\n"))
		return cli_usage_error(o, "--origin-domain must name the JetStream domain of the old servers");
	struct buf api = { 0 };
	buf_printf(&api, "$JS.%s.API", domain);
	struct move all = { .conn = conn, .o = o, .old_api = buf_str(&api) };
	json_t *waiting = json_object();
	bool good = streams_find(&all, waiting);
	while (good && json_object_size(waiting))
		good = stream_move(&all, waiting, json_object_iter_key(json_object_iter(waiting)), step);
	json_decref(waiting);
	buf_deinit(&api);
	return good ? EXIT_DONE : EXIT_FAILED;
}

int cli_move_mirror(struct nats_conn *conn, const struct options *o) { return streams_move(conn, o, move_mirror); }
int cli_move_switch(struct nats_conn *conn, const struct options *o) { return streams_move(conn, o, move_switch); }
