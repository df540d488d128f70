/* SPDX-License-Identifier: Apache-2.0 */
/* Compiles a schema and applies it on the cpu pool. The work is shared by the call and the job, because the client may
 * leave while a worker uses it. */
#include "messages/decode.h"

#include <stdio.h>

#include "thebes/schema_read.h"
#include "thebes/station_schema.h"

struct decode_item {
	struct buf payload, json;
	int64_t stored_ns;
	bool is_whole, is_valid;
	struct schema_error error;
};

struct decode_work {
	unsigned refs;
	struct web_call *call; /* borrowed; NULL: the decoder is closed */
	web_handler_fn *then;
	/* The worker owns the rest while it runs. */
	enum schema_type type;
	bool decodes;
	struct schema_versions *versions; /* owned; NULL for a text */
	struct buf name, text, message;
	struct schema *schema;     /* owned; NULL before the first run, and if it does not compile */
	struct schema_error error; /* of the compiler */
	ARRAY(struct decode_item) payloads;
	size_t reached_count, bytes_max;
};

struct decode_job {
	struct schema_job job;
	struct decode_work *work; /* shared (ref) */
};

static void work_drop_items(struct decode_work *w)
{
	for (size_t i = 0; i < w->payloads.count; i++) {
		buf_deinit(&w->payloads.items[i].payload);
		buf_deinit(&w->payloads.items[i].json);
	}
	w->payloads.count = w->reached_count = 0;
}

static void work_unref(struct decode_work *w)
{
	if (--w->refs > 0) return;
	work_drop_items(w);
	schema_versions_free(w->versions);
	schema_free(w->schema);
	buf_deinit(&w->name);
	buf_deinit(&w->text);
	buf_deinit(&w->message);
	array_deinit(&w->payloads);
	mem_free(w);
}

void web_decoder_close(struct web_decoder *d)
{
	if (!d->work) return;
	d->work->call = NULL;
	work_unref(d->work);
	d->work = NULL;
}

/* ---- the schema ---- */

static struct decode_work *work_new(struct web_decoder *d, enum schema_type type)
{
	web_decoder_close(d);
	d->work = NEW(struct decode_work);
	d->work->refs = 1;
	d->work->type = type;
	return d->work;
}

/* Takes `versions`. */
static struct decode_work *work_of_versions(
	struct web_decoder *d, const struct catalogue_schema *schema, struct schema_versions *versions)
{
	struct decode_work *w = work_new(d, schema->type);
	buf_append_slice(&w->name, schema->name);
	w->versions = versions;
	return w;
}

/* Appends the subject whose permission allows to read a schema. */
static struct slice schema_read_subject(struct buf *to, struct slice name)
{
	buf_append_str(to, "$JS.API.SCHEMA.INFO.");
	station_name_internal(to, name, 0);
	return buf_slice(to);
}

bool web_decoder_may_read(struct web_call *c, struct slice schema)
{
	struct buf subject = { 0 };
	bool may = local_may_publish(&c->client, schema_read_subject(&subject, schema));
	buf_deinit(&subject);
	return may;
}

bool web_decoder_open(struct web_decoder *d, struct web_call *c, const char *stream)
{
	const struct stations *stations = c->parts->monitor->store.stations;
	const struct station *s =
		stations ? stations_find(stations, c->client.account->name, slice_of_str(stream)) : NULL;
	struct station_schema attached;
	bool decodes = s && station_schema(s, &attached) && schema_type_decodes(attached.schema->type) &&
		       web_decoder_may_read(c, attached.schema->name);
	if (!decodes) {
		web_decoder_close(d);
		return false;
	}

	struct schema_versions *versions = station_versions_new(s);
	if (d->work && d->work->versions && schema_versions_id(d->work->versions) == schema_versions_id(versions)) {
		schema_versions_free(versions);
		work_drop_items(d->work);
	} else {
		work_of_versions(d, attached.schema, versions)->decodes = true;
	}
	return true;
}

bool web_decoder_open_version(struct web_decoder *d, struct web_call *c, const char *name, uint64_t version)
{
	const struct catalogue *catalogue = c->parts->monitor->store.catalogue;
	const struct catalogue_schema *schema =
		catalogue ? catalogue_schema_find(catalogue, c->client.account->name, slice_of_str(name)) : NULL;
	struct buf subject = { 0 };
	struct js_error e = { 0 };
	bool is_literal = subject_is_literal(schema_read_subject(&subject, slice_of_str(name)));
	if (is_literal && !local_may_publish(&c->client, buf_slice(&subject)))
		web_fail_local(c, ERR_DENIED, buf_slice(&subject));
	else if (!schema)
		(void)js_error_set(&e, JS_SCHEMA_NOT_FOUND, "%.200s", name);
	else if (version && (version > UINT32_MAX || !catalogue_schema_version(schema, (uint32_t)version)))
		(void)js_error_set(
			&e, JS_SCHEMA_VERSION_NOT_FOUND, "%s has no version %llu", name, (unsigned long long)version);
	else
		(void)work_of_versions(d, schema,
			schema_versions_new(schema,
				catalogue_schema_version(schema, version ? (uint32_t)version : schema->active)));
	if (e.id != JS_OK) web_fail_js(c, &e);
	buf_deinit(&subject);
	return !web_has_ended(c);
}

void web_decoder_open_text(struct web_decoder *d, enum schema_type type, struct slice text, struct slice message)
{
	struct decode_work *w = work_new(d, type);
	buf_append_slice(&w->text, text);
	buf_append_slice(&w->message, message);
}

/* ---- on the worker ---- */

static void work_compile(struct decode_work *w)
{
	w->schema = w->versions ? schema_versions_compile(w->versions, &w->error)
				: schema_compile(w->type, buf_slice(&w->text), buf_slice(&w->message), &w->error);
}

static void work_apply(const struct decode_work *w, struct schema_scratch *scratch, struct decode_item *item)
{
	struct slice payload = buf_slice(&item->payload);
	enum schema_result result =
		w->decodes ? schema_decode_stored(w->schema, scratch, payload, item->stored_ns, SCHEMA_BUDGET_WORKER,
				     w->bytes_max, &item->json, &item->error)
			   : schema_validate(w->schema, scratch, payload, SCHEMA_BUDGET_WORKER, &item->error);
	item->is_valid = result == SCHEMA_VALID;
}

static void decode_job_run(struct schema_job *job)
{
	struct decode_work *w = CONTAINER_OF(job, struct decode_job, job)->work;
	struct schema_scratch *scratch = schema_scratch_new();
	uint64_t used = 0, json_bytes = 0;
	if (!w->schema) work_compile(w);
	while (w->schema && w->reached_count < w->payloads.count && used < SCHEMA_BUDGET_WORKER &&
		json_bytes < 8 * MIB) {
		struct decode_item *item = &w->payloads.items[w->reached_count++];
		if (!item->is_whole) continue;
		work_apply(w, scratch, item);
		used += schema_work_used(scratch);
		json_bytes += item->json.n;
	}
	schema_scratch_free(scratch);
}

/* ---- runs ---- */

void web_decoder_add(struct web_decoder *d, struct slice payload, uint64_t size, int64_t stored_ns)
{
	struct decode_work *w = d->work;
	if (!w) return;
	struct decode_item *item = array_add(&w->payloads);
	*item = (struct decode_item) { .stored_ns = stored_ns, .is_whole = payload.n == size };
	if (item->is_whole) buf_append_slice(&item->payload, payload);
	(void)snprintf(item->error.reason, sizeof item->error.reason,
		"the message is too large to be read together with others: open it alone");
}

void web_decoder_add_all(struct web_decoder *d, const struct web_messages *all)
{
	for (size_t i = 0; i < all->count; i++)
		web_decoder_add(d, buf_slice(&all->items[i].payload), all->items[i].size, all->items[i].time_ns);
}

static void decode_job_done(struct schema_job *job)
{
	struct decode_work *w = CONTAINER_OF(job, struct decode_job, job)->work;
	if (!w->call || web_has_ended(w->call)) return;
	if (w->schema || w->decodes) {
		w->then(w->call);
		return;
	}
	struct buf reason = { 0 };
	struct js_error e;
	schema_error_print(&w->error, &reason);
	(void)js_error_set(&e, JS_SCHEMA_INVALID, "%s", buf_str(&reason));
	web_fail_js(w->call, &e);
	buf_deinit(&reason);
}

static void decode_job_free(struct schema_job *job)
{
	struct decode_job *j = CONTAINER_OF(job, struct decode_job, job);
	work_unref(j->work);
	mem_free(j);
}

void web_decoder_run(struct web_decoder *d, struct web_call *c, size_t bytes_max, web_handler_fn *then)
{
	struct decode_work *w = d->work;
	if (!w || (w->decodes && w->payloads.count == 0)) {
		then(c);
		return;
	}
	struct decode_job *j = NEW(struct decode_job);
	*j = (struct decode_job) { .job = { .run = decode_job_run, .done = decode_job_done, .free = decode_job_free },
		.work = w };
	w->refs++;
	w->call = c;
	w->then = then;
	w->bytes_max = bytes_max;
	schema_job_submit(c->parts->monitor->store.stations, &j->job);
}

/* ---- results ---- */

size_t web_decoder_reached_count(const struct web_decoder *d) { return d->work->reached_count; }

uint32_t web_decoder_version(const struct web_decoder *d)
{
	return schema_versions_attached(d->work->versions)->number;
}

enum schema_type web_decoder_type(const struct web_decoder *d) { return d->work->type; }

const struct schema_error *web_decoder_error(const struct web_decoder *d, size_t index)
{
	const struct decode_work *w = d->work;
	ASSERT(index < w->payloads.count);
	return !w->schema ? &w->error : w->payloads.items[index].is_valid ? NULL : &w->payloads.items[index].error;
}

void web_decoder_print(const struct web_decoder *d, size_t index, struct buf *to)
{
	if (!d->work) return;
	const struct schema_error *error = web_decoder_error(d, index);
	struct slice json = buf_slice(&d->work->payloads.items[index].json);
	if (error) {
		struct buf reason = { 0 };
		schema_error_print(error, &reason);
		json_put_text(to, "decode_error", buf_slice(&reason));
		buf_deinit(&reason);
		return;
	}
	json_put_text(to, "decoded", utf8_cut(json, d->work->bytes_max));
	if (json.n > d->work->bytes_max) json_put_bool(to, "decoded_truncated", true);
}

void web_decoder_print_schema(const struct web_decoder *d, struct buf *to)
{
	if (!d->work || !d->work->versions) return;
	json_begin_object(to, "schema");
	json_put_text(to, "name", buf_slice(&d->work->name));
	json_put_str(to, "type", schema_type_name(d->work->type));
	json_put_u64(to, "version", web_decoder_version(d));
	json_end_object(to);
}
