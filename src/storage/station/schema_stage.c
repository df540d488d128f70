/* SPDX-License-Identifier: Apache-2.0 */
/* The schema stage: finds the version that a station's configuration names, validates messages, and counts them. */
#include <stdio.h>

#include "schema_internal.h"
#include "thebes/station_inbox.h"
#include "thebes/station_input.h"

/* Validation counts twice as work of the publisher's connection, in units of 100 ns. So the clients' share of a turn
 * ends before SCHEMA_TURN_WORK is used up, and their small messages are not copied into the backlog. */
enum { WORK_PER_ROUTER_UNIT = 50 };

/* ---- the attachment ---- */

const struct stream_config *station_next_config(const struct station *s)
{
	const struct stream_config *applied = stream_config(s->stream), *listed = stream_catalogue_config(s->stream);
	if (applied->revision || listed->revision) return listed->revision > applied->revision ? listed : applied;
	return s->stations->config_may_be_old ? applied : listed;
}

struct station_checks *station_checks_get(struct station *s)
{
	if (s->checks) return s->checks;
	s->checks = NEW(struct station_checks);
	s->checks->station = s;
	backlog_init(s->checks);
	return s->checks;
}

bool attachment_find(const struct stations *t, struct slice account, const struct stream_schema *attached,
	struct station_schema *out)
{
	const struct catalogue *catalogue = t->schemas->catalogue;
	*out = (struct station_schema) { .mode = attached->mode };
	if (!catalogue || !attached->name[0]) return false;
	out->schema = catalogue_schema_find(catalogue, account, slice_of_str(attached->name));
	if (out->schema) out->version = catalogue_schema_version(out->schema, (uint32_t)attached->version);
	return out->version != NULL;
}

bool station_schema(const struct station *s, struct station_schema *out)
{
	return attachment_find(s->stations, s->account->name, &stream_catalogue_config(s->stream)->stages.schema, out);
}

/* Sets checks->compiled for the configuration. Returns false if this node's catalogue is behind the one that made the
 * configuration: it may lack the version, or have that of a deleted schema with the same name. */
static bool checks_resolve(struct station_checks *checks, const struct stream_config *config)
{
	struct station *s = checks->station;
	struct stations *t = s->stations;
	const struct stream_schema *attached = &config->stages.schema;
	if (!t->schemas->catalogue) return false;
	uint64_t index = catalogue_index(t->schemas->catalogue);
	if (index + 1 < config->revision) return false;
	bool is_same = stream_schema_equal(&checks->resolved, attached);
	if (is_same && checks->resolved_index == index) return true;
	struct station_schema found;
	struct compiled_schema *old = checks->compiled;
	bool exists = attachment_find(t, s->account->name, attached, &found);
	checks->compiled =
		exists ? compiled_schema_get(t, found.schema->name, schema_versions_new(found.schema, found.version))
		       : NULL;
	checks->is_reader_resolved = false;
	checks->resolved = *attached;
	checks->resolved_index = index;
	if (!is_same) {
		compiled_schema_unref(t, checks->reader);
		checks->reader = NULL;
		checks->valid_count = checks->invalid_count = 0;
		checks->last_violation.id = JS_OK;
	}
	compiled_schema_unref(t, old);
	return true;
}

struct compiled_schema *station_ready_schema(struct station *s)
{
	struct station_checks *checks = station_checks_get(s);
	bool is_resolved = checks_resolve(checks, station_next_config(s));
	return is_resolved && checks->compiled && checks->compiled->state == COMPILED_READY ? checks->compiled : NULL;
}

uint64_t station_schema_generation(struct station *s)
{
	const struct stream_config *config = station_next_config(s);
	if (!config->stages.schema.name[0] || config->allow_msg_counter) return 0;
	const struct compiled_schema *compiled = station_ready_schema(s);
	return compiled ? (compiled->id << 2) + config->stages.schema.mode + 1 : UINT64_MAX;
}

void station_schema_open(struct station *s)
{
	const struct stream_schema *attached = &stream_catalogue_config(s->stream)->stages.schema;
	if (attached->name[0]) station_checks_get(s)->notified = *attached;
}

/* Every replica compiles the schema, so that publishers need not wait for that after a change of leader. */
void station_schema_turn_end(struct station *s)
{
	const struct schema_cache *cache = s->stations->schemas;
	const struct stream_schema *listed = &stream_catalogue_config(s->stream)->stages.schema;
	if (s->is_closing || (!s->checks && !listed->name[0])) return;
	struct station_checks *checks = station_checks_get(s);
	if (stream_group(s->stream)) (void)station_ready_schema(s);
	if (stream_schema_equal(&checks->notified, listed)) return;
	checks->notified = *listed;
	if (cache->changed) cache->changed(cache->changed_arg, s);
}

void station_schema_close(struct station *s, bool answers)
{
	if (!s->checks) return;
	backlog_clear(s->checks, answers);
	compiled_schema_unref(s->stations, s->checks->compiled);
	compiled_schema_unref(s->stations, s->checks->reader);
	mem_free(s->checks);
	s->checks = NULL;
}

/* ---- expressions ---- */

/* Follows a checks_resolve that has found the attached version. */
static const struct compiled_schema *checks_resolve_reader(
	struct station_checks *checks, const struct stream_config *config)
{
	struct station *s = checks->station;
	if (checks->is_reader_resolved) return checks->reader;
	struct schema_versions *versions = station_versions_with_config_new(s, config);
	struct compiled_schema *old = checks->reader;
	ASSERT(versions);
	checks->reader = compiled_schema_get(s->stations, slice_of_str(config->stages.schema.name), versions);
	checks->is_reader_resolved = true;
	compiled_schema_unref(s->stations, old);
	return checks->reader;
}

const char *station_input_source(struct station *s, struct buf *name, struct expr_source *out)
{
	const struct stream_config *config = station_next_config(s);
	struct station_schema found;
	buf_clear(name);
	if (!station_is_inbox(s)) station_name_external(name, station_stream_name(s), NULL);
	*out = (struct expr_source) { .name = buf_slice(name),
		.has_tombstones = config->stages.keys.is_on || slice_has_prefix(station_stream_name(s), SLICE("KV_")) };
	if (!config->stages.schema.name[0]) return NULL;
	if (s->is_closing || !checks_resolve(station_checks_get(s), config))
		return "this node does not have the station's schema yet";
	if (!attachment_find(s->stations, s->account->name, &config->stages.schema, &found) ||
		!schema_type_decodes(found.schema->type))
		return NULL;

	const struct compiled_schema *compiled = checks_resolve_reader(s->checks, config);
	if (compiled->state == COMPILED_PENDING) return "the station's schema is being compiled";
	if (compiled->state == COMPILED_FAILED)
		return "the station's schema cannot be compiled: activate another version";
	out->schema = compiled->schema;
	return NULL;
}

const char *station_bind_input(struct station *s, struct expr_input *in)
{
	struct buf name = { 0 };
	struct expr_source source;
	const char *problem = station_input_source(s, &name, &source);
	expr_input_set_source(in, &source);
	buf_deinit(&name);
	return problem;
}

/* ---- the stage ---- */

/* Returns the longest beginning of at most n bytes that does not end inside a character. */
static struct slice text_cut(const char *text, size_t n)
{
	struct slice s = slice_of_str(text);
	if (s.n <= n) return s;
	while (n > 0 && (s.p[n] & 0xc0) == 0x80) n--;
	return slice_first(s, n);
}

/* A long path and a long reason share the space that the name leaves. */
static void violation_set(struct js_error *e, const struct stream_schema *attached, const struct schema_error *error)
{
	*e = (struct js_error) { .id = JS_SCHEMA_VIOLATION };
	size_t n = (size_t)snprintf(e->text, sizeof e->text,
		"message does not match schema %s version %u: ", attached->name, (unsigned)attached->version);
	size_t space = sizeof e->text - n - sizeof "...: ";
	struct slice path = text_cut(error->path, space - u64_min(strlen(error->reason), space / 2));
	struct slice reason = text_cut(error->reason, space - path.n);
	const char *between = error->path[path.n] ? "...: " : path.n ? ": " : "";
	(void)snprintf(e->text + n, sizeof e->text - n, "%.*s%s%.*s", SLICE_FMT(path), between, SLICE_FMT(reason));
}

/* Clients of a bucket delete a key with a message that has no value. */
static bool is_delete_marker(const struct station *s, const struct msg *m)
{
	if (m->payload.n == 0 && stream_config(s->stream)->stages.keys.is_on) return true; /* a tombstone */
	if (m->payload.n || !m->header.n || !slice_has_prefix(station_stream_name(s), SLICE("KV_"))) return false;
	struct slice operation = header_get(m->header, SLICE("KV-Operation"));
	return slice_eq(operation, SLICE("DEL")) || slice_eq(operation, SLICE("PURGE"));
}

static enum schema_result validate_on_loop(
	struct station *s, const struct schema *schema, struct slice payload, struct schema_error *error)
{
	struct schema_cache *cache = s->stations->schemas;
	if (cache->turn_work >= SCHEMA_TURN_WORK) return SCHEMA_OUT_OF_BUDGET;
	if (!cache->scratch) cache->scratch = schema_scratch_new();
	enum schema_result result = schema_validate(schema, cache->scratch, payload, SCHEMA_BUDGET_LOOP, error);
	uint64_t work = schema_work_used(cache->scratch);
	cache->turn_work += work;
	s->account->router.stats.work += work / WORK_PER_ROUTER_UNIT;
	return result;
}

static enum admit_verdict refuse_unusable(const struct station_checks *checks, struct js_error *e)
{
	(void)js_error_set(e, JS_SCHEMA_UNAVAILABLE, "schema %s version %u %s", checks->resolved.name,
		(unsigned)checks->resolved.version,
		checks->compiled ? "cannot be compiled by this server: activate another version"
				 : "is missing from the catalogue: attach a schema again, or detach it");
	return ADMIT_REJECT;
}

/* Not inline, so that a station without a schema does not pay for its stack frame. */
static __attribute__((noinline)) enum admit_verdict stage_schema_attached(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	const struct stream_config *config = station_next_config(s);
	const struct stream_schema *attached = &config->stages.schema;
	if (config->allow_msg_counter || is_delete_marker(s, m)) return ADMIT_PASS;
	struct station_checks *checks = station_checks_get(s);
	if (!checks_resolve(checks, config)) return ADMIT_WAIT;
	const struct compiled_schema *compiled = checks->compiled;
	if (!compiled || compiled->state == COMPILED_FAILED) return refuse_unusable(checks, e);
	if (compiled->state == COMPILED_PENDING)
		return diag_fault(s->stations->diag, FAULT_bug_schema_skipped_while_compiling) ? ADMIT_PASS
											       : ADMIT_WAIT;
	struct schema_error found;
	const struct schema_error *error;
	if (checks->released && checks->released->checked_id == compiled->id) {
		error = checks->released->error;
	} else {
		enum schema_result result = validate_on_loop(s, compiled->schema, m->payload, &found);
		if (result == SCHEMA_OUT_OF_BUDGET) return ADMIT_WAIT;
		error = result == SCHEMA_VALID ? NULL : &found;
	}
	a->schema_check = error ? SCHEMA_CHECK_FAILED : SCHEMA_CHECK_PASSED;
	if (!error) return ADMIT_PASS;
	violation_set(&checks->last_violation, attached, error);
	if (attached->mode == STREAM_SCHEMA_OBSERVE) return ADMIT_PASS;
	*e = checks->last_violation;
	return attached->mode == STREAM_SCHEMA_DEAD_LETTER ? ADMIT_DEAD_LETTER : ADMIT_REJECT;
}

enum admit_verdict stage_schema(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	return station_next_config(s)->stages.schema.name[0] ? stage_schema_attached(s, m, a, e) : ADMIT_PASS;
}

/* ---- counts ---- */

void station_schema_count(struct station *s, const struct admission *a)
{
	if (a->schema_check == SCHEMA_CHECK_PASSED) s->checks->valid_count++;
	if (a->schema_check != SCHEMA_CHECK_FAILED) return;
	s->checks->invalid_count++;
	s->checks->violated_ns = io_now_ns(s->stations->io);
	diag_count(s->stations->diag, COUNTER_schema_violations);
}

uint64_t station_schema_violations(const struct station *s) { return s->checks ? s->checks->invalid_count : 0; }

/* The member is not called `schema`: the `nats` command fails on answers in which that is not a string. */
void station_schema_print(struct buf *b, const struct station *s)
{
	const struct stream_schema *attached = &stream_config(s->stream)->stages.schema;
	const struct station_checks *checks = s->checks;
	struct station_schema found;
	if (!attached->name[0]) return;
	bool has_counts = checks && stream_schema_equal(&checks->resolved, attached);
	json_begin_object(b, "attached_schema");
	json_put_str(b, "name", attached->name);
	if (attachment_find(s->stations, s->account->name, attached, &found))
		json_put_str(b, "type", schema_type_name(found.schema->type));
	json_put_u64(b, "version", attached->version);
	json_put_str(b, "mode", stream_schema_mode_names[attached->mode]);
	json_put_u64(b, "valid", has_counts ? checks->valid_count : 0);
	json_put_u64(b, "invalid", has_counts ? checks->invalid_count : 0);
	if (has_counts && checks->last_violation.id != JS_OK) {
		json_put_str(b, "last_violation", checks->last_violation.text);
	}
	json_end_object(b);
}
