/* SPDX-License-Identifier: Apache-2.0 */
/* thebes restore. Each step leaves alone what exists, so the command can be repeated after an interruption.
 *
 *   check for expired data ─> schemas ─> objects, with the flows paused ─> stations, whose groups the flows take over
 *   ─> users ─> the flows that have waited for these stations */
#include "backup.h"

#include <stdlib.h>

#include "restore_flows.h"
#include "thebes/connector.h"
#include "thebes/object_secrets.h"
#include "thebes/station.h"
#include "thebes/stream/replicas.h"

#define REPLICAS_WAIT_NS SECONDS(600)

struct restore_run {
	struct transfer transfer;
	json_t *manifest, *definitions; /* owned, like the next three */
	json_t *stations;               /* by "station NAME" or "stream NAME": an array of its streams */
	json_t *replicated;             /* the names of the restored streams that have several replicas */
	json_t *result;                 /* a list for each outcome */
	size_t flow_count;
};

static const char *const outcome_keys[] = { [OUTCOME_RESTORED] = "restored",
	[OUTCOME_PRESENT] = "present",
	[OUTCOME_SKIPPED] = "skipped",
	[OUTCOME_NEEDS_SECRETS] = "needs_secrets",
	[OUTCOME_FAILED] = "failed" };

static size_t run_count(const struct restore_run *r, enum outcome outcome)
{
	return json_array_size(json_object_get(r->result, outcome_keys[outcome]));
}

static void run_note(struct restore_run *r, enum outcome outcome, const char *kind, const char *name)
{
	const struct transfer *t = &r->transfer;
	const char *error = outcome == OUTCOME_FAILED ? t->failure.text : NULL;
	json_t *entry = json_pack("{s:s,s:s}", "kind", kind, "name", name);
	if (error) (void)json_object_set_new(entry, "error", json_string(error));
	(void)json_array_append_new(json_object_get(r->result, outcome_keys[outcome]), entry);
	if (error) cli_warn(t->options, "%s %s is not restored: %s", kind, name, error);
	if (t->options->json || outcome > OUTCOME_PRESENT) return;
	output_line(outcome == OUTCOME_RESTORED ? "restored %s %s" : "%s %s is there already", kind, name);
	(void)fflush(stdout);
}

static bool run_goes_on(const struct restore_run *r) { return !r->transfer.conn->is_broken; }

static bool run_is_of_one_station(const struct restore_run *r)
{
	return *option_text(r->transfer.options, "station") || *option_text(r->transfer.options, "as");
}

/* ---- choosing ---- */

/* Appends "station orders" or "stream ORDERS". Returns true if --station does not exclude it. */
static bool stream_print_label(struct buf *label, const char *stream, const struct options *o)
{
	const char *chosen = option_text(o, "station");
	struct buf station = { 0 };
	unsigned partition;
	station_name_external(&station, slice_of_str(stream), &partition);
	buf_printf(label, "%s %s", partition ? "station" : "stream", partition ? buf_str(&station) : stream);
	bool is_chosen = !*chosen || (partition ? slice_eq_nocase(buf_slice(&station), slice_of_str(chosen))
						: strcmp(stream, chosen) == 0);
	buf_deinit(&station);
	return is_chosen;
}

/* A station of which the backup lacks a partition is left out as a whole. */
static void run_choose_stations(struct restore_run *r)
{
	json_t *streams = json_object_get(r->manifest, "streams"), *missing = json_object_get(r->manifest, "missing");
	const struct options *o = r->transfer.options;
	struct buf label = { 0 };
	for (size_t i = 0; i < json_array_size(streams); i++, buf_clear(&label)) {
		json_t *stream = json_array_get(streams, i);
		if (!stream_print_label(&label, json_get_text(stream, "name"), o)) continue;
		if (!json_object_get(r->stations, buf_str(&label)))
			json_field_set(r->stations, buf_str(&label), json_array());
		(void)json_array_append(json_object_get(r->stations, buf_str(&label)), stream);
		r->transfer.progress.stream_count++;
	}
	for (size_t i = 0; i < json_array_size(missing); i++, buf_clear(&label)) {
		const char *name = json_string_value(json_array_get(missing, i));
		if (!stream_print_label(&label, name, o)) continue;
		(void)json_object_del(r->stations, buf_str(&label));
		(void)transfer_fail(&r->transfer, "this backup lacks it; try an earlier one with --number");
		run_note(r, OUTCOME_FAILED, "stream", name);
	}
	buf_deinit(&label);
}

/* Returns true if everything is restored, or a chosen station has the name under this key of its metadata. */
static bool run_needs(const struct restore_run *r, const char *key, const char *name)
{
	if (!run_is_of_one_station(r)) return true;
	for (void *at = json_object_iter(r->stations); at; at = json_object_iter_next(r->stations, at)) {
		json_t *config = json_object_get(json_array_get(json_object_iter_value(at), 0), "config");
		if (slice_eq_str(slice_of_str(config_metadata(config, key)), name)) return true;
	}
	return false;
}

/* ---- definitions ---- */

static const char *saved_secrets_problem(json_t *object)
{
	if (json_object_get(object, MISSING_SECRETS_KEY)) return "the saved one lacked them too";
	return json_object_get(object, "sealed_secrets") ? "this server's backup_key does not open them"
							 : "the server had no backup_key";
}

static void run_restore_schemas(struct restore_run *r)
{
	json_t *schemas = json_object_get(r->definitions, "schemas");
	for (size_t i = 0; run_goes_on(r) && i < json_array_size(schemas); i++) {
		json_t *schema = json_array_get(schemas, i);
		const char *name = json_get_text(schema, "name");
		if (run_needs(r, "thebes.schema", name))
			run_note(r, schema_restore(&r->transfer, schema), "schema", name);
	}
}

/* The server has the command that completes an object which waits for its secrets. */
static void run_note_missing_secrets(struct restore_run *r, json_t *object)
{
	const char *kind = json_get_text(object, "kind"), *name = json_get_text(object, "name");
	if (!json_array_size(json_object_get(object, "secrets")) && !json_object_get(object, MISSING_SECRETS_KEY))
		return;
	json_auto_t *stored = transfer_request(&r->transfer, nullptr, "THEBES.OBJECT.GET.%s.%s", kind, name);
	if (!json_get_field(stored, "trouble")) return;

	run_note(r, OUTCOME_NEEDS_SECRETS, kind, name);
	cli_warn(r->transfer.options, "%s %s: %s (%s)", kind, name, json_get_text(stored, "trouble"),
		saved_secrets_problem(object));
}

/* Until level 11, an object that is invalid without its secrets is missing afterwards, so it also counts as failed. */
static void run_ask_for_secrets(struct restore_run *r, json_t *object, enum outcome outcome)
{
	const char *kind = json_get_text(object, "kind"), *name = json_get_text(object, "name");
	const char *why = saved_secrets_problem(object);
	if (strcmp(kind, CONNECTOR_KIND) == 0) connector_fields_redact(json_object_get(object, "fields"));
	char *fields = json_dumps(json_object_get(object, "fields"), JSON_COMPACT);
	run_note(r, OUTCOME_NEEDS_SECRETS, kind, name);
	if (outcome == OUTCOME_RESTORED) {
		cli_warn(r->transfer.options, "%s %s lacks its secrets, because %s: give them with `thebes %s set %s`",
			kind, name, why, kind, name);
	} else {
		(void)transfer_fail(&r->transfer, "it needs its secrets, and %s: add it again", why);
		run_note(r, OUTCOME_FAILED, kind, name);
		cli_warn(r->transfer.options, "%s %s had %s", kind, name, fields);
	}
	free(fields);
}

/* The name of a quota's object is a digest. */
static const char *saved_object_label(json_t *object)
{
	if (!json_field_is(object, "kind", "quota")) return json_get_text(object, "name");
	if (json_get_field(object, "fields.user")) return json_get_text(object, "fields.user");
	return json_get_field(object, "fields.account") ? json_get_text(object, "fields.account") : "(whole account)";
}

static void run_restore_objects(struct restore_run *r)
{
	json_t *objects = json_object_get(r->definitions, "objects");
	for (size_t i = 0; run_goes_on(r) && i < json_array_size(objects); i++) {
		json_t *object = json_array_get(objects, i);
		bool lacks_secrets = false;
		bool is_needed = json_field_is(object, "kind", "tier") &&
				 run_needs(r, "thebes.tier", json_get_text(object, "name"));
		if (run_is_of_one_station(r) && !is_needed) continue;
		enum outcome outcome =
			object_restore(&r->transfer, object, json_object_get(r->manifest, "streams"), &lacks_secrets);
		bool is_part = json_field_is(object, "kind", "function_source") && outcome != OUTCOME_FAILED;
		if (outcome != OUTCOME_NEEDS_SECRETS && !is_part)
			run_note(r, outcome, json_get_text(object, "kind"), saved_object_label(object));
		if (lacks_secrets && outcome != OUTCOME_FAILED) run_ask_for_secrets(r, object, outcome);
		if (outcome <= OUTCOME_PRESENT) run_note_missing_secrets(r, object);
		if (outcome != OUTCOME_RESTORED || !json_field_is(object, "kind", "flow")) continue;
		r->flow_count++;
		manifest_note_new_flow(r->manifest, json_get_text(object, "name"));
	}
}

/* They come last, so that their programs do not create stations that are still to be restored. */
static void run_restore_users(struct restore_run *r)
{
	json_t *users = json_object_get(r->definitions, "users");
	for (size_t i = 0; run_goes_on(r) && i < json_array_size(users); i++) {
		json_t *user = json_array_get(users, i);
		const char *name = json_get_text(user, "name");
		const enum outcome outcome = user_restore(&r->transfer, user);
		run_note(r, outcome, "user", name);
		if (outcome == OUTCOME_SKIPPED)
			cli_warn(r->transfer.options,
				"user %s is skipped, because it was removed from this server: `thebes user add` adds a "
				"new one",
				name);
	}
}

/* ---- stations ---- */

/* Returns 0 if the server does not tell. */
static json_int_t run_count_nodes(struct restore_run *r)
{
	json_t *info = transfer_request(&r->transfer, NULL, "THEBES.CLUSTER.INFO");
	if (!info) return transfer_has_failed_with(&r->transfer, JS_CLUSTER_REQUIRED);
	json_int_t count = (json_int_t)json_array_size(json_get_field(info, "cluster.members"));
	json_decref(info);
	return count;
}

/* Returns true if the streams may get several replicas. For `auto` the server chooses the number. */
static bool streams_set_replicas(json_t *streams, const struct options *o, json_int_t node_count)
{
	const bool is_auto = !option_is_given(o, "replicas") &&
			     config_has_auto_replicas(json_get_field(json_array_get(streams, 0), "config"));
	json_int_t replicas = json_get_number(json_array_get(streams, 0), "config.num_replicas");
	if (node_count && replicas > node_count) replicas = node_count;
	if (option_is_given(o, "replicas")) replicas = (json_int_t)u64_min(option_number(o, "replicas"), INT32_MAX);
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *config = json_object_get(json_array_get(streams, i), "config");
		json_field_set(config, "num_replicas", json_integer(replicas));
		config_set_metadata(config, AUTO_REPLICAS_KEY, NULL);
		if (is_auto) config_set_auto_replicas(config, replicas);
	}
	return replicas > 1 || (is_auto && node_count > 1);
}

/* ---- mirrors and sources ---- */

/* Returns the saved stream that a mirror or source of the backup reads, or NULL. */
static json_t *origin_find(json_t *by_name, json_t *source)
{
	return json_get_field(source, "external") ? NULL : json_object_get(by_name, json_get_text(source, "name"));
}

static json_t *run_streams_by_name(const struct restore_run *r)
{
	json_t *streams = json_object_get(r->manifest, "streams"), *by_name = json_object();
	for (size_t i = 0; i < json_array_size(streams); i++)
		(void)json_object_set(
			by_name, json_get_text(json_array_get(streams, i), "name"), json_array_get(streams, i));
	return by_name;
}

/* A server before 0.3 may have saved a mirror with later messages than its origin. The origin then skips their sequences. */
static void run_match_origins_to_mirrors(const struct restore_run *r)
{
	json_t *by_name = run_streams_by_name(r);
	for (void *at = json_object_iter(by_name); at; at = json_object_iter_next(by_name, at)) {
		json_t *copy = json_object_iter_value(at),
		       *origin = origin_find(by_name, json_get_field(copy, "config.mirror"));
		json_int_t last = json_get_number(copy, "state.last_seq");
		bool is_ahead = origin && !json_field_is(origin, "config.retention", "limits") &&
				!json_get_field(origin, "config.mirror") &&
				!json_get_field(copy, "config.mirror.opt_start_seq") &&
				json_get_time_ns(copy, "state.last_ts") > json_get_time_ns(origin, "state.last_ts") &&
				last > json_get_number(origin, "state.last_seq");
		if (is_ahead && last > json_get_number(origin, "mirrored_seq"))
			json_field_set(origin, "mirrored_seq", json_integer(last));
	}
	json_decref(by_name);
}

static void run_warn_of_missing_copy(struct restore_run *r, json_t *copy, json_t *origin)
{
	struct buf label = { 0 };
	const char *name = json_get_text(copy, "name");
	bool waits = origin && !json_field_is(origin, "config.retention", "limits") &&
		     stream_print_label(&label, json_get_text(origin, "name"), r->transfer.options);
	json_t *info = waits ? transfer_request(&r->transfer, NULL, "STREAM.INFO.%s", name) : NULL;
	if (waits && !info && r->transfer.failure.code == API_STREAM_NOT_FOUND)
		cli_warn(r->transfer.options,
			"%s keeps its messages until stream %s has copied them: restore that too, or remove its group "
			"JS_MIRROR_… or JS_SRC_… with `thebes group rm`",
			buf_str(&label), name);
	json_decref(info);
	buf_deinit(&label);
}

/* The durable consumer of a mirror or source comes back with the origin. */
static void run_warn_of_missing_copies(struct restore_run *r)
{
	json_t *by_name = run_streams_by_name(r);
	for (void *at = json_object_iter(by_name); run_goes_on(r) && at; at = json_object_iter_next(by_name, at)) {
		json_t *copy = json_object_iter_value(at), *sources = json_get_field(copy, "config.sources");
		run_warn_of_missing_copy(r, copy, origin_find(by_name, json_get_field(copy, "config.mirror")));
		for (size_t i = 0; i < json_array_size(sources); i++)
			run_warn_of_missing_copy(r, copy, origin_find(by_name, json_array_get(sources, i)));
	}
	json_decref(by_name);
}

/* ---- all stations ---- */

static void run_restore_stations(struct restore_run *r)
{
	const char *copy_name = option_text(r->transfer.options, "as");
	json_int_t node_count = json_object_size(r->stations) ? run_count_nodes(r) : 0;
	for (void *at = json_object_iter(r->stations); run_goes_on(r) && at;
		at = json_object_iter_next(r->stations, at)) {
		json_t *streams = json_object_iter_value(at);
		const char *label = json_object_iter_key(at), *name = strchr(label, ' ') + 1;
		const bool is_replicated = streams_set_replicas(streams, r->transfer.options, node_count);
		enum outcome outcome = station_restore(&r->transfer, streams);
		if (outcome == OUTCOME_RESTORED && is_replicated) (void)json_array_extend(r->replicated, streams);
		run_note(r, outcome, name == label + strlen("station ") ? "station" : "stream",
			*copy_name ? copy_name : name);
	}
}

static bool stream_has_its_replicas(json_t *info)
{
	json_t *replicas = json_get_field(info, "cluster.replicas");
	long long current = 1;
	for (size_t i = 0; i < json_array_size(replicas); i++) {
		json_t *replica = json_array_get(replicas, i);
		current += json_get_flag(replica, "current") ||
			   json_get_flag(replica, "offline"); /* that one may take long */
	}
	return current >= json_get_number(info, "config.num_replicas");
}

/* A stream is filled on one node, and copied to the others afterwards. */
static void run_wait_for_replicas(struct restore_run *r)
{
	uint64_t until_ns = clock_ns() + REPLICAS_WAIT_NS;
	for (size_t i = 0; run_goes_on(r) && i < json_array_size(r->replicated);) {
		const char *name = json_get_text(json_array_get(r->replicated, i), "name");
		json_t *info = transfer_request(&r->transfer, NULL, "STREAM.INFO.%s", name);
		bool is_copied = info && stream_has_its_replicas(info);
		if (!is_copied && (!info || clock_ns() > until_ns)) {
			cli_warn(r->transfer.options,
				"not all replicas of stream %s are current: see `thebes cluster status`", name);
			is_copied = true;
		}
		json_decref(info);
		if (is_copied)
			i++;
		else
			cluster_pause(r->transfer.conn);
	}
}

/* ---- the command ---- */

static int run_prepare_copy(struct restore_run *r)
{
	const struct options *o = r->transfer.options;
	if (json_object_size(r->stations) + run_count(r, OUTCOME_FAILED) != 1)
		return *option_text(o, "station") && json_object_size(r->stations) > 1
			       ? cli_fail(o, "the backup has both a station and a stream %s, and --as names one",
					 option_text(o, "station"))
			       : cli_usage_error(o, "--as restores one station: name it with --station");
	json_t *streams = json_object_iter_value(json_object_iter(r->stations));
	if (!streams) return EXIT_FAILED; /* the backup lacks it, which is reported */
	return copy_prepare(&r->transfer, streams, r->manifest) ? EXIT_DONE
								: cli_fail(o, "%s", r->transfer.failure.text);
}

static int run_report(struct restore_run *r)
{
	const struct options *o = r->transfer.options;
	size_t failed = run_count(r, OUTCOME_FAILED);
	if (o->json)
		(void)output_json(r->result);
	else
		output_line("backup %lld of %s: %zu restored, %zu there already, %zu failed",
			json_get_number(r->manifest, "number"), json_get_text(r->manifest, "started"),
			run_count(r, OUTCOME_RESTORED), run_count(r, OUTCOME_PRESENT), failed);
	if (run_count(r, OUTCOME_NEEDS_SECRETS) && !o->json)
		output_line("waiting for secrets: %zu; the warnings above have the commands",
			run_count(r, OUTCOME_NEEDS_SECRETS));
	if (r->flow_count && !o->json) output_line("the flows are paused: `thebes flow resume NAME` starts one");
	if (*option_text(o, "as") && !failed && run_goes_on(r) && !o->json)
		copy_print_advice(
			option_text(o, "as"), strchr(json_object_iter_key(json_object_iter(r->stations)), ' ') + 1);
	if (!run_goes_on(r)) return cli_fail(o, "%s: run the command again to continue", r->transfer.conn->why);
	return failed ? cli_fail(o, "the restore is incomplete: correct the errors above and run the command again, or "
				    "choose an earlier backup with --number")
		      : EXIT_DONE;
}

static int run_restore(struct restore_run *r)
{
	const struct options *o = r->transfer.options;
	struct location *l = &r->transfer.location;
	if (!transfer_open(&r->transfer, false) || !(r->manifest = manifest_choose(l, o)))
		return cli_fail(o, "%s", buf_str(&l->why));
	r->transfer.manifest = r->manifest;
	json_field_set(r->result, "number", json_integer(json_get_number(r->manifest, "number")));
	json_field_set(r->result, "started", json_string(json_get_text(r->manifest, "started")));
	run_choose_stations(r);
	if (*option_text(o, "station") && json_object_size(r->stations) + run_count(r, OUTCOME_FAILED) == 0)
		return cli_fail(o, "backup %lld has no station or stream %s", json_get_number(r->manifest, "number"),
			option_text(o, "station"));
	int code = *option_text(o, "as") ? run_prepare_copy(r) : EXIT_DONE;
	if (code != EXIT_DONE) return code;
	r->definitions = definitions_load(l, r->manifest);
	if (!r->definitions && !run_is_of_one_station(r))
		return cli_fail(
			o, "%s; --station restores a station without it, --number an earlier backup", buf_str(&l->why));
	if (!r->definitions) cli_warn(o, "%s; no schema is restored", buf_str(&l->why));
	code = stations_confirm_expiry(&r->transfer, r->stations, json_object_get(r->result, "expired"));
	if (code != EXIT_DONE) return code;

	run_restore_schemas(r);
	run_restore_objects(r);
	if (!*option_text(o, "as")) run_match_origins_to_mirrors(r);
	run_restore_stations(r);
	if (!run_is_of_one_station(r))
		run_restore_users(r);
	else if (!*option_text(o, "as"))
		run_warn_of_missing_copies(r);
	run_wait_for_replicas(r);
	if (run_goes_on(r) && !*option_text(o, "as"))
		flows_finish_restore(&r->transfer, r->result, !run_is_of_one_station(r));
	return run_report(r);
}

int cli_restore(struct nats_conn *conn, const struct options *o)
{
	int64_t skip_count;
	if (!option_skip_count(o, &skip_count)) return EXIT_USAGE;
	if (option_is_given(o, "replicas") && option_number(o, "replicas") == 0)
		return cli_usage_error(o, "--replicas must be at least 1");
	if (option_is_given(o, "station") && !*option_text(o, "station"))
		return cli_usage_error(o, "--station needs a name");
	if (option_is_given(o, "as") && !*option_text(o, "as")) return cli_usage_error(o, "--as needs a name");
	struct restore_run r = { .transfer = { .conn = conn,
					 .options = o,
					 .skip_count = skip_count,
					 .progress = { .options = o, .verb = "restoring" } },
		.stations = json_object(),
		.replicated = json_array(),
		.result = json_object() };
	for (size_t i = 0; i < COUNT_OF(outcome_keys); i++) json_field_set(r.result, outcome_keys[i], json_array());
	json_field_set(r.result, "expired", json_array());
	json_field_set(r.result, "flows", json_array());
	int code = run_restore(&r);
	location_close(&r.transfer.location);
	json_t *owned[] = { r.manifest, r.definitions, r.stations, r.replicated, r.result };
	for (size_t i = 0; i < COUNT_OF(owned); i++) json_decref(owned[i]);
	return code;
}
