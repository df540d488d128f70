/* SPDX-License-Identifier: Apache-2.0 */
/* The API request that adds a version to a schema, or creates the schema with its first version.
 *
 *   a worker compiles and compares with the active version ─> an equal version? ─> limits ─> catalogue ─> activation */
#include "schemas.h"

#include <jansson.h>
#include <stdio.h>

#include "thebes/api_cluster.h"
#include "thebes/api_handlers.h"
#include "thebes/base/varint.h"
#include "thebes/create_only.h"
#include "thebes/schema_read.h"

enum { MESSAGE_NAME_BYTES_MAX = 1024 };

struct schema_source { /* a copy for the worker */
	struct buf text, message;
};

struct schema_addition {
	struct api_extension extension; /* of its request, which owns it */
	struct schema_job job;
	struct api_request *request; /* borrowed */
	char name[STREAM_SCHEMA_NAME_MAX + 1];
	enum schema_type type;
	struct schema_source source, active; /* active: empty if compatibility is not checked */
	const struct catalogue_schema_version *earlier[SCHEMA_EARLIER_MAX]; /* shared (ref): also compared */
	size_t earlier_count;
	uint32_t number, active_number;
	uint32_t contradicted_number; /* of the version with which it is not compatible */
	bool activate, skip_compatibility, is_dry_run, did_create;
	/* results of the worker */
	enum { ADDITION_GOOD, ADDITION_INVALID, ADDITION_INCOMPATIBLE } verdict;
	struct schema_error error, warning;
	struct buf descriptor;
	unsigned refs; /* the request and the job */
};

static void addition_unref(struct schema_addition *add)
{
	if (--add->refs > 0) return;
	buf_deinit(&add->source.text);
	buf_deinit(&add->source.message);
	buf_deinit(&add->active.text);
	buf_deinit(&add->active.message);
	buf_deinit(&add->descriptor);
	for (size_t i = 0; i < add->earlier_count; i++) catalogue_schema_version_unref(add->earlier[i]);
	mem_free(add);
}

static void addition_free(struct api_extension *x)
{
	addition_unref(CONTAINER_OF(x, struct schema_addition, extension));
}
static void addition_job_free(struct schema_job *job)
{
	addition_unref(CONTAINER_OF(job, struct schema_addition, job));
}

static struct schema_addition *addition_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct schema_addition, extension);
}

/* ---- on the worker ---- */

static uint64_t descriptor_varint(struct slice *in)
{
	uint64_t value;
	const bool is_complete = uvarint_take_truncating(in, VARINT_BYTES_MAX, &value);
	if (!is_complete) *in = SLICE_NULL;
	return value;
}

/* Returns the first length-delimited field with this number. Descriptors have no fields of a fixed size. */
static struct slice descriptor_field(struct slice in, unsigned number)
{
	while (in.n) {
		uint64_t tag = descriptor_varint(&in), value = descriptor_varint(&in);
		if ((tag & 7) != 2) continue;
		if (tag >> 3 == number) return slice_first(in, value);
		in = slice_from(in, value);
	}
	return SLICE_NULL;
}

/* The name of the file is the one that Memphis SDKs look for. They also need the name of the
 * message, so the default is stored: FileDescriptorSet.file, FileDescriptorProto.message_type, DescriptorProto.name. */
static void addition_describe(struct schema_addition *add, const struct schema *compiled)
{
	struct buf file = { 0 };
	buf_printf(&file, "%s_%u.proto", add->name, add->number);
	if (schema_descriptor(compiled, buf_slice(&file), &add->descriptor) && add->source.message.n == 0)
		buf_append_slice(&add->source.message,
			descriptor_field(descriptor_field(descriptor_field(buf_slice(&add->descriptor), 1), 4), 1));
	buf_deinit(&file);
}

static struct schema *source_compile(enum schema_type type, const struct schema_source *s, struct schema_error *error)
{
	return schema_compile(type, buf_slice(&s->text), buf_slice(&s->message), error);
}

static bool addition_is_compatible(
	struct schema_addition *add, const struct schema *active, const struct schema *compiled)
{
	bool is_compatible = schema_is_compatible(active, compiled, &add->error);
	for (size_t i = 0; i < add->earlier_count && is_compatible; i++) {
		const struct catalogue_schema_version *v = add->earlier[i];
		struct schema *earlier = schema_compile(add->type, v->text, v->message, &add->error);
		if (earlier && schema_is_compatible(earlier, active, &add->error))
			is_compatible = schema_is_compatible(earlier, compiled, &add->error);
		if (!is_compatible) add->contradicted_number = v->number;
		schema_free(earlier);
	}
	return is_compatible;
}

/* The warning must come before the activation, so a request that activates too is refused. */
static void addition_note_misreading(struct schema_addition *add)
{
	struct schema_error *note = add->activate ? &add->error : &add->warning;
	*note = (struct schema_error) { 0 };
	(void)snprintf(note->reason, sizeof note->reason, SCHEMA_MISREAD_FORMAT "%s", add->active_number,
		add->active_number, add->activate ? ", and activate it in a separate step" : "");
	if (add->activate) add->verdict = ADDITION_INCOMPATIBLE;
}

static void addition_job_run(struct schema_job *job)
{
	struct schema_addition *add = CONTAINER_OF(job, struct schema_addition, job);
	struct schema *compiled = source_compile(add->type, &add->source, &add->error);
	if (!compiled) {
		add->verdict = ADDITION_INVALID;
		return;
	}
	addition_describe(add, compiled);
	if (schema_usefulness(compiled, &add->warning) == SCHEMA_MISTAKEN) {
		add->error = add->warning;
		add->verdict = ADDITION_INVALID;
	} else if (add->active_number) {
		struct schema *active = source_compile(add->type, &add->active, &add->error);
		if (!active || !addition_is_compatible(add, active, compiled))
			add->verdict = ADDITION_INCOMPATIBLE;
		else if (schema_may_misread(active, compiled))
			addition_note_misreading(add);
		schema_free(active);
	}
	schema_free(compiled);
}

/* ---- on the loop ---- */

static void addition_answer(struct api_request *r)
{
	const struct schema_addition *add = addition_of(r);
	const struct catalogue_schema *schema = api_schema_find(r, add->name);
	struct buf b = { 0 };
	json_put_str(&b, "schema_type", schema_type_name(add->type));
	json_put_bool(&b, "did_create", add->did_create);
	if (add->warning.reason[0]) json_put_str(&b, "warning", add->warning.reason);
	r->change.is_settled = add->is_dry_run || (!add->did_create && !add->activate);
	if (!add->did_create) r->change.action = "activate";
	if (add->activate && !add->is_dry_run) {
		api_schema_roll_out(r, add->name, add->number, &b);
		return;
	}
	json_put_str(&b, "name", add->name);
	json_put_u64(&b, "version", add->number);
	json_put_u64(&b, "active_version", schema ? schema->active : 0);
	if (add->is_dry_run) json_put_bool(&b, "dry_run", true);
	api_answer(r, &b);
}

static void addition_written(struct catalogue_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, catalogue_req);
	if (q->result == OK)
		api_after_spread(r, addition_answer);
	else
		api_schema_refuse_err(r, q->result);
}

/* Editors add and remove a line end at the end of a file. */
static struct slice text_without_blank_end(struct slice text)
{
	while (text.n && slice_find(SLICE(" \t\r\n"), text.p[text.n - 1]) >= 0) text.n--;
	return text;
}

static const struct catalogue_schema_version *addition_find_equal(
	const struct schema_addition *add, const struct catalogue_schema *schema)
{
	struct slice text = text_without_blank_end(buf_slice(&add->source.text));
	for (uint32_t i = 0; schema && i < schema->version_count; i++) {
		const struct catalogue_schema_version *v = schema->versions[i];
		if (slice_eq(text_without_blank_end(v->text), text) &&
			slice_eq(v->message, buf_slice(&add->source.message)))
			return v;
	}
	return NULL;
}

static bool addition_fits(const struct schema_addition *add, const struct catalogue_schema *schema, struct js_error *e)
{
	const struct api_request *r = add->request;
	size_t count;
	const struct catalogue_schema **all = catalogue_schemas(r->api->catalogue, r->account->name, &count);
	uint64_t bytes = add->source.text.n + add->descriptor.n;
	for (size_t i = 0; i < count; i++) bytes += all[i]->bytes;
	mem_free(all);
	if (!schema && count >= REGISTRY_SCHEMAS_MAX)
		return js_error_set(e, JS_SCHEMA_LIMIT, "an account has at most %d schemas", REGISTRY_SCHEMAS_MAX);
	if (schema && schema->version_count >= REGISTRY_VERSIONS_MAX)
		return js_error_set(e, JS_SCHEMA_LIMIT, "a schema has at most %d versions", REGISTRY_VERSIONS_MAX);
	if (bytes > REGISTRY_BYTES_MAX)
		return js_error_set(e, JS_SCHEMA_LIMIT, "the schemas of an account have at most %d MiB in all",
			REGISTRY_BYTES_MAX >> 20);
	return true;
}

/* Appends the text up to its last whole character within n bytes. */
static void append_cut(struct buf *b, const char *text, size_t n)
{
	struct slice s = slice_of_str(text);
	while (n < s.n && n > 0 && (s.p[n] & 0xc0) == 0x80) n--;
	buf_append_slice(b, slice_first(s, n));
}

static void addition_refuse(const struct schema_addition *add)
{
	struct buf text = { 0 };
	if (add->verdict == ADDITION_INCOMPATIBLE) buf_printf(&text, "%u: ", add->active_number);
	if (add->contradicted_number)
		buf_printf(&text, "it accepts the messages of version %u: ", add->contradicted_number);
	append_cut(&text, add->error.path, 110);
	if (add->error.path[0]) buf_append_str(&text, ": ");
	append_cut(&text, add->error.reason, 300 - text.n);
	api_refuse(add->request, add->verdict == ADDITION_INVALID ? JS_SCHEMA_INVALID : JS_SCHEMA_INCOMPATIBLE,
		buf_str(&text));
	buf_deinit(&text);
}

static void addition_job_done(struct schema_job *job)
{
	struct schema_addition *add = CONTAINER_OF(job, struct schema_addition, job);
	struct api_request *r = add->request;
	const struct catalogue_schema *schema = api_schema_find(r, add->name);
	const struct catalogue_schema_version *equal = addition_find_equal(add, schema);
	if (r->api->closing) {
		api_drop(r);
	} else if (catalogue_schema_next_number(schema) != add->number) { /* another leader has added one meanwhile */
		api_refuse(r, JS_UNAVAILABLE, NULL);
	} else if (equal) {
		add->number = equal->number;
		addition_answer(r);
	} else if (add->verdict != ADDITION_GOOD) {
		addition_refuse(add);
	} else if (!addition_fits(add, schema, &r->error)) {
		api_fail(r);
	} else if (add->is_dry_run) {
		add->did_create = true;
		addition_answer(r);
	} else {
		const struct catalogue_schema_version v = { .number = add->number,
			.text = buf_slice(&add->source.text),
			.message = buf_slice(&add->source.message),
			.descriptor = buf_slice(&add->descriptor) };
		add->did_create = true;
		r->catalogue_req = (struct catalogue_req) { .done = addition_written };
		catalogue_schema_add(
			r->api->catalogue, r->account->name, slice_of_str(add->name), add->type, &v, &r->catalogue_req);
	}
}

/* ---- the request ---- */

/* A further version may leave its type out. */
static bool addition_set_type(
	struct schema_addition *add, const struct catalogue_schema *schema, struct slice type, struct js_error *e)
{
	if (schema) add->type = schema->type;
	if ((type.n || !schema) && !schema_type_parse(type, &add->type))
		/* Until level 11: the command of 0.7.0 searches this text. */
		return js_error_set_field(
			e, JS_SCHEMA_INVALID, "schema_type", "schema_type must be json, protobuf, avro or graphql");
	if (schema && add->type != schema->type)
		return js_error_set(e, JS_SCHEMA_TYPE_DIFFERS, "%s has the type %s, not %s", add->name,
			schema_type_name(schema->type), schema_type_name(add->type));
	return true;
}

static bool addition_set_source(
	struct schema_addition *add, struct slice text, struct slice message, struct js_error *e)
{
	if (slice_has_prefix(text, SLICE("\xef\xbb\xbf"))) text = slice_from(text, 3); /* a byte order mark */
	if (text.n == 0) return js_error_set(e, JS_SCHEMA_INVALID, "its content is empty");
	if (text.n > SCHEMA_TEXT_BYTES_MAX)
		return js_error_set(e, JS_SCHEMA_LIMIT, "a version has at most %d KiB", SCHEMA_TEXT_BYTES_MAX / 1024);
	if (message.n && add->type != SCHEMA_PROTOBUF)
		return js_error_set(e, JS_SCHEMA_INVALID, "only a schema of the type protobuf has a message name");
	if (message.n > MESSAGE_NAME_BYTES_MAX)
		return js_error_set(e, JS_SCHEMA_LIMIT, "a message name has at most %d bytes", MESSAGE_NAME_BYTES_MAX);
	buf_append_slice(&add->source.text, text);
	buf_append_slice(&add->source.message, message);
	return true;
}

/* Returns false if the request is answered. */
static bool addition_parse(struct schema_addition *add, const struct catalogue_schema *schema)
{
	struct api_request *r = add->request;
	struct slice type = SLICE_NULL, text = SLICE_NULL, message = SLICE_NULL;
	bool is_create_only = false;
	const struct js_param params[] = { { "schema_type", JS_TEXT, &type }, { "content", JS_TEXT, &text },
		{ "message", JS_TEXT, &message }, { "activate", JS_BOOL, &add->activate },
		{ "skip_compatibility", JS_BOOL, &add->skip_compatibility }, { "dry_run", JS_BOOL, &add->is_dry_run },
		{ CREATE_ONLY_KEY, JS_BOOL, &is_create_only } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return false;
	const bool is_taken = schema && is_create_only;
	if (is_taken) (void)js_error_set_exists(&r->error, "schema", slice_of_str(add->name));
	bool is_good = !is_taken && addition_set_type(add, schema, type, &r->error) &&
		       addition_set_source(add, text, message, &r->error);
	json_decref(root);
	if (!is_good) api_fail(r);
	return is_good;
}

/* A protobuf version accepts the fields that it has removed, as unknown ones. Only the earlier versions have their types. */
static void addition_set_earlier(struct schema_addition *add, const struct catalogue_schema *schema)
{
	size_t bytes = 0;
	for (uint32_t i = schema->version_count; i-- > 0 && add->earlier_count < SCHEMA_EARLIER_MAX;) {
		const struct catalogue_schema_version *v = schema->versions[i];
		if (v->number >= schema->active) continue;
		bytes += v->text.n;
		if (bytes > SCHEMA_EARLIER_BYTES_MAX) return;
		catalogue_schema_version_ref(v);
		add->earlier[add->earlier_count++] = v;
	}
}

void api_schema_add(struct api_request *r)
{
	struct schema_addition *add = NEW(struct schema_addition);
	*add = (struct schema_addition) { .extension.free = addition_free, .request = r, .refs = 1 };
	r->extension = &add->extension;
	if (!api_schema_name(r, add->name)) return;
	const struct catalogue_schema *schema = api_schema_find(r, add->name);
	if (!addition_parse(add, schema)) return;
	add->number = catalogue_schema_next_number(schema);
	if (schema && !add->skip_compatibility) {
		const struct catalogue_schema_version *active = catalogue_schema_version(schema, schema->active);
		add->active_number = active->number;
		buf_append_slice(&add->active.text, active->text);
		buf_append_slice(&add->active.message, active->message);
		if (add->type == SCHEMA_PROTOBUF) addition_set_earlier(add, schema);
	}
	add->job =
		(struct schema_job) { .run = addition_job_run, .done = addition_job_done, .free = addition_job_free };
	add->refs++;
	schema_job_submit(r->api->stations, &add->job);
}
