/* SPDX-License-Identifier: Apache-2.0 */
/* Compiles each version of a schema once, on a worker, and keeps it while a station of this node uses it. */
#include "schema_internal.h"

/* ---- jobs ---- */

static void schema_job_run(struct io_job *j)
{
	struct schema_job *job = CONTAINER_OF(j, struct schema_job, io_job);
	job->run(job);
}

static void schema_job_done(struct io_job *j)
{
	struct schema_job *job = CONTAINER_OF(j, struct schema_job, io_job);
	struct stations *t = job->stations;
	list_remove(&job->link);
	if (job->done) job->done(job);
	job->free(job);
	t->open_count--;
	stations_check_closed(t);
}

void schema_job_submit(struct stations *t, struct schema_job *job)
{
	job->stations = t;
	job->io_job = (struct io_job) { .run = schema_job_run, .done = schema_job_done };
	list_push_back(&t->schemas->jobs, &job->link);
	t->open_count++;
	io_job_submit(t->io, IO_POOL_CPU, &job->io_job);
}

/* ---- compiled schemas ---- */

enum { LARGE_TEXT_BYTES = 16 * 1024 };

struct compile_job {
	struct schema_job job;
	struct compiled_schema *compiled; /* shared (ref); the worker does not use it */
	struct schema_versions *versions; /* owned */
	struct buf label;
	struct schema *schema; /* owned */
	struct schema_error error;
};

static void compile_job_run(struct schema_job *job)
{
	struct compile_job *c = CONTAINER_OF(job, struct compile_job, job);
	c->schema = schema_versions_compile(c->versions, &c->error);
}

static void compile_job_done(struct schema_job *job)
{
	struct compile_job *c = CONTAINER_OF(job, struct compile_job, job);
	if (!c->schema)
		diag_line(job->stations->diag, DIAG_ERROR,
			"%s cannot be compiled (%s), so its stations refuse messages: activate another version with "
			"thebes schema activate",
			buf_str(&c->label), c->error.reason);
	c->compiled->state = c->schema ? COMPILED_READY : COMPILED_FAILED;
	c->compiled->schema = c->schema;
	c->compiled->error = c->error;
	c->schema = NULL;
}

static void compile_job_free(struct schema_job *job)
{
	struct compile_job *c = CONTAINER_OF(job, struct compile_job, job);
	compiled_schema_unref(job->stations, c->compiled);
	schema_free(c->schema);
	schema_versions_free(c->versions);
	buf_deinit(&c->label);
	mem_free(c);
}

struct compiled_schema *compiled_schema_get(struct stations *t, struct slice name, struct schema_versions *versions)
{
	const uint64_t id = schema_versions_id(versions);
	struct compiled_schema *compiled = map_get(&t->schemas->compiled, map_key_u64(&id));
	if (compiled) {
		schema_versions_free(versions);
		compiled->refs++;
		return compiled;
	}

	const struct catalogue_schema_version *version = schema_versions_attached(versions);
	compiled = NEW(struct compiled_schema);
	*compiled = (struct compiled_schema) { .id = id, .refs = 2 }; /* the caller's and the job's */
	compiled->is_large = version->text.n > LARGE_TEXT_BYTES || schema_versions_are_several(versions);
	map_put(&t->schemas->compiled, compiled);

	struct compile_job *c = NEW(struct compile_job);
	c->job = (struct schema_job) { .run = compile_job_run, .done = compile_job_done, .free = compile_job_free };
	c->compiled = compiled;
	c->versions = versions;
	buf_printf(&c->label, "schema %.*s version %u", SLICE_FMT(name), version->number);
	schema_job_submit(t, &c->job);
	return compiled;
}

struct disposal_job {
	struct schema_job job;
	struct schema *schema; /* owned; NULL when the worker has freed it */
};

static void disposal_job_run(struct schema_job *job)
{
	struct disposal_job *d = CONTAINER_OF(job, struct disposal_job, job);
	schema_free(d->schema);
	d->schema = NULL;
}

static void disposal_job_free(struct schema_job *job)
{
	disposal_job_run(job);
	mem_free(CONTAINER_OF(job, struct disposal_job, job));
}

static void disposal_job_start(struct stations *t, struct schema *schema)
{
	struct disposal_job *d = NEW(struct disposal_job);
	*d = (struct disposal_job) { .job = { .run = disposal_job_run, .free = disposal_job_free }, .schema = schema };
	schema_job_submit(t, &d->job);
}

void compiled_schema_unref(struct stations *t, struct compiled_schema *compiled)
{
	if (!compiled || --compiled->refs > 0) return;
	(void)map_del(&t->schemas->compiled, map_key_u64(&compiled->id));
	if (compiled->is_large && compiled->schema && !t->closing)
		disposal_job_start(t, compiled->schema);
	else
		schema_free(compiled->schema);
	mem_free(compiled);
}

/* ---- the cache ---- */

static struct slice compiled_schema_key(const void *item)
{
	return map_key_u64(&((const struct compiled_schema *)item)->id);
}

struct schema_cache *schema_cache_new(void)
{
	struct schema_cache *cache = NEW(struct schema_cache);
	map_init(&cache->compiled, 0, compiled_schema_key);
	list_init(&cache->jobs);
	return cache;
}

void schema_cache_free(struct schema_cache *cache)
{
	if (!cache) return;
	for (struct list *node; (node = list_pop_front(&cache->jobs)) != NULL;) {
		struct schema_job *job = CONTAINER_OF(node, struct schema_job, link);
		job->free(job);
	}
	map_deinit(&cache->compiled);
	schema_scratch_free(cache->scratch);
	mem_free(cache);
}

void schema_cache_turn_end(struct schema_cache *cache) { cache->turn_work = 0; }

void stations_use_schemas(struct stations *t, const struct catalogue *catalogue) { t->schemas->catalogue = catalogue; }

void stations_watch_schemas(struct stations *t, void (*changed)(void *arg, struct station *s), void *arg)
{
	t->schemas->changed = changed;
	t->schemas->changed_arg = arg;
}
