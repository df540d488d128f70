/* SPDX-License-Identifier: Apache-2.0 */
/* FUNCTION.ADD, ACTIVATE and DELETE. Their row makes the requests of an account run one after the other.
 *
 *   ADD ─> ask the nodes ─> load the code in a worker ─> store the source ─┐
 *   ACTIVATE, DELETE ──────────────────────────────────────────────────────┴> store the function ─> remove unlisted sources
 *
 * Storing the function is the one step that takes effect. Sources that an interrupted change leaves behind go with the
 * next change. */
#include "functions.h"

#include <stdlib.h>

#include "thebes/api_cluster.h"
#include "thebes/auth_principal.h"
#include "thebes/base/command_words.h"
#include "thebes/create_only.h"
#include "thebes/report_gather.h"
#include "thebes/api_handlers.h"

struct function_change {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct function_code *code;     /* shared (ref); only of ADD */
	json_t *fields;                 /* owned: of the function after the change; NULL removes it */
	json_t *answer;                 /* owned */
	uint64_t revision;              /* of the function before the change */
	bool activates, is_create_only;
	struct report_gathering gathering;
	struct function_job job;
	struct object_req req;
	void (*then)(struct function_change *c); /* follows `req` */
};

static void change_free(struct api_extension *x)
{
	struct function_change *c = CONTAINER_OF(x, struct function_change, extension);
	report_gather_cancel(&c->gathering);
	function_job_cancel(&c->job);
	function_code_unref(c->code);
	json_decref(c->fields);
	json_decref(c->answer);
	mem_free(c);
}

static struct slice change_name(const struct function_change *c) { return slice_of_str(c->request->stream); }

/* Reads the function. `fields` is NULL, and the request has the error, if there is none. */
static void change_load(struct function_change *c)
{
	struct api_request *r = c->request;
	const struct object *function =
		object_find(r->api->catalogue, SLICE(FUNCTION_KIND), r->account->name, change_name(c));
	c->revision = function ? function->revision : 0;
	c->fields = function_fields_load(r->api->catalogue, r->account->name, change_name(c), &r->error);
}

static struct function_change *change_new(struct api_request *r)
{
	struct function_change *c = NEW(struct function_change);
	*c = (struct function_change) { .extension.free = change_free, .request = r, .answer = json_object() };
	r->extension = &c->extension;
	mem_free(r->audited);
	r->audited = NULL;
	json_field_set(c->answer, "name", json_string(r->stream));
	return c;
}

/* ---- writing ---- */

static void change_answer(struct api_request *r)
{
	const struct function_change *c = CONTAINER_OF(r->extension, struct function_change, extension);
	struct buf b = { 0 };
	char *members = json_dumps(c->answer, JSON_COMPACT | JSON_EMBED);
	buf_printf(&b, ",\"success\":true,%s", members);
	free(members);
	api_answer(r, &b);
}

static void change_written(struct object_req *q)
{
	struct function_change *c = CONTAINER_OF(q, struct function_change, req);
	struct api_request *r = c->request;
	r->error = q->error;
	if (q->result == ERR_UNKNOWN_OUTCOME || q->result == ERR_CLOSED || r->api->closing)
		api_drop(r);
	else if (q->result == OK)
		c->then(c);
	else if (q->result == ERR_INVALID)
		api_fail(r);
	else
		api_refuse_err(r, q->result);
}

/* `fields` NULL removes the object. */
static void change_write(struct function_change *c, struct object_change change, const json_t *fields,
	void (*then)(struct function_change *c))
{
	struct api_request *r = c->request;
	char *text = fields ? json_dumps(fields, JSON_COMPACT) : NULL;
	change.account = r->account->name;
	change.changed_by = buf_slice(&r->sender);
	change.json = slice_of_str(text);
	c->req = (struct object_req) { .done = change_written };
	c->then = then;
	(fields ? object_put : object_delete)(r->api->catalogue, &change, &c->req);
	free(text);
}

/* Returns a source of the function that `fields` does not list, or NULL. */
static const struct object *change_unlisted_source(const struct function_change *c)
{
	const struct object *found = NULL;
	struct slice name = change_name(c);
	size_t count;
	const struct object **sources = objects_list(
		c->request->api->catalogue, SLICE(FUNCTION_SOURCE_KIND), c->request->account->name, &count);
	for (size_t i = 0; i < count && !found; i++) {
		struct slice rest = slice_from(sources[i]->name, name.n);
		uint64_t version;
		bool is_own = slice_has_prefix(sources[i]->name, name) && slice_has_prefix(rest, SLICE("-")) &&
			      slice_to_u64(slice_from(rest, 1), &version) == OK;
		if (is_own && function_version_index(c->fields, version) < 0) found = sources[i];
	}
	mem_free(sources);
	return found;
}

static void change_remove_sources(struct function_change *c)
{
	const struct object *source = change_unlisted_source(c);
	if (source)
		change_write(c,
			(struct object_change) {
				source->kind, .name = source->name, .expected_revision = source->revision },
			NULL, change_remove_sources);
	else
		api_after_spread(c->request, change_answer);
}

static void change_store_function(struct function_change *c)
{
	if (c->fields) json_field_set(c->answer, "active", json_integer(json_get_number(c->fields, "active")));
	change_write(c,
		(struct object_change) {
			SLICE(FUNCTION_KIND), .name = change_name(c), .expected_revision = c->revision },
		c->fields, change_remove_sources);
}

/* ---- add ---- */

/* Returns the version that has the same code; 0: none. */
static uint64_t add_find_equal(const struct function_change *c)
{
	const struct api_request *r = c->request;
	json_t *versions = json_object_get(c->fields, "versions");
	uint64_t found = 0;
	for (size_t i = 0; i < json_array_size(versions) && !found; i++) {
		json_t *version = json_array_get(versions, i);
		if ((size_t)json_get_number(version, "bytes") != c->code->source.n) continue;
		struct function_code *other = function_code_load(r->api->catalogue, r->account->name, change_name(c),
			json_get_number(version, "version"), &(struct js_error) { 0 });
		if (other && other->language == c->code->language &&
			slice_eq(buf_slice(&other->source), buf_slice(&c->code->source)))
			found = other->version;
		function_code_unref(other);
	}
	return found;
}

static void add_store_version(struct function_change *c, uint64_t version)
{
	struct api_request *r = c->request;
	const char *language = function_language_name(c->code->language);
	struct buf name = { 0 };
	json_field_set(c->fields, "last", json_integer((json_int_t)version));
	(void)json_array_append_new(json_object_get(c->fields, "versions"),
		json_pack("{s:I,s:s,s:I,s:o,s:o*}", "version", (json_int_t)version, "language", language, "bytes",
			(json_int_t)c->code->source.n, "added", json_time_new(io_wall_ns(r->api->io)), "added_by",
			r->sender.n ? json_text_new(principal_name(buf_slice(&r->sender))) : NULL));
	json_t *source = json_pack(
		"{s:s,s:s%}", "language", language, "source", (const char *)c->code->source.p, c->code->source.n);
	function_source_name_print(&name, change_name(c), version);
	change_write(c,
		(struct object_change) { SLICE(FUNCTION_SOURCE_KIND), .name = buf_slice(&name),
			.expected_revision = OBJECT_ANY_REVISION },
		source, change_store_function);
	buf_deinit(&name);
	json_decref(source);
}

static void add_store(struct function_change *c)
{
	struct api_request *r = c->request;
	change_load(c);
	bool is_first = !c->fields;
	if (!is_first && c->is_create_only) {
		(void)js_error_set_exists(&r->error, "function", change_name(c));
		api_fail(r);
		return;
	}

	if (is_first) c->fields = json_pack("{s:[]}", "versions");
	uint64_t equal = add_find_equal(c), version = equal ? equal : (uint64_t)json_get_number(c->fields, "last") + 1;
	if (!equal && json_array_size(json_object_get(c->fields, "versions")) >= FUNCTION_VERSIONS_MAX) {
		(void)js_error_set(&r->error, JS_OBJECT_LIMIT,
			"a function has at most %d versions: `thebes function rm %s%s VERSION` removes one",
			FUNCTION_VERSIONS_MAX, options_end_str(r->stream), r->stream);
		api_fail(r);
		return;
	}
	if (is_first || c->activates) json_field_set(c->fields, "active", json_integer((json_int_t)version));
	json_field_set(c->answer, "version", json_integer((json_int_t)version));
	json_field_set(c->answer, "language", json_string(function_language_name(c->code->language)));
	json_field_set(c->answer, "created", json_boolean(!equal));
	if (!is_first) r->change.action = "change";
	if (equal)
		change_store_function(c);
	else
		add_store_version(c, version);
}

static void add_on_print(struct function_job *job, struct slice text)
{
	(void)job;
	(void)text;
}

static void add_on_loaded(struct function_job *job, enum function_end how, const char *why)
{
	struct function_change *c = CONTAINER_OF(job, struct function_change, job);
	if (!api_function_request_lives(c->request)) return;
	if (how == FUNCTION_DONE)
		add_store(c);
	else
		api_refuse(c->request, how == FUNCTION_NOT_LOADED ? JS_FUNCTION_INVALID : JS_FUNCTION_UNAVAILABLE, why);
}

static void add_warn(json_t *warnings, const char *node, const char *problem)
{
	(void)json_array_append_new(warnings, json_sprintf("on node %s, %s", node, problem));
}

/* The function is refused only if no node can run it, so that the answer does not depend on which node leads. */
static void add_gathered(struct report_gathering *g, json_t *nodes, json_t *missing)
{
	static const struct function_job_ops ops = { .on_print = add_on_print, .on_end = add_on_loaded };
	struct function_change *c = CONTAINER_OF(g, struct function_change, gathering);
	struct api_request *r = c->request;
	bool runs_here = true, runs_elsewhere = false;
	if (!api_function_request_lives(r)) return;
	json_t *warnings = json_array();
	json_field_set(c->answer, "warnings", warnings);
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i), *problems = json_get_field(node, "data.problems");
		const char *problem = problems ? json_get_text(problems, function_language_name(c->code->language))
					       : "functions are unknown";
		if (*problem) add_warn(warnings, json_get_text(node, "node"), problem);
		if (json_field_is(node, "node", r->api->server_name))
			runs_here = !*problem;
		else
			runs_elsewhere = runs_elsewhere || !*problem;
	}
	for (size_t i = 0; i < json_array_size(missing); i++)
		add_warn(warnings, json_string_value(json_array_get(missing, i)),
			"which did not answer, it may not run");
	c->job = (struct function_job) { .ops = &ops, .code = c->code };
	if (!runs_here && runs_elsewhere) {
		add_warn(warnings, r->api->server_name, "which leads, the source could not be checked");
		add_store(c);
	} else if (!function_job_start(functions_of_api(r->api), &c->job, &r->error)) {
		api_fail(r);
	}
}

void api_function_add(struct api_request *r)
{
	struct slice source = SLICE_NULL, language = SLICE_NULL;
	struct function_change *c = change_new(r);
	const struct js_param params[] = { { "source", JS_TEXT, &source }, { "language", JS_TEXT, &language },
		{ "activate", JS_BOOL, &c->activates }, { CREATE_ONLY_KEY, JS_BOOL, &c->is_create_only } };
	c->activates = true;
	json_t *root = js_json_load_with_text(buf_slice(&r->body), &r->error);
	if (root && js_json_params(root, params, COUNT_OF(params), &r->error))
		c->code = function_code_new(r->account->name, change_name(c), language, source, &r->error);
	json_decref(root);
	if (!c->code || !functions_are_usable(functions_of_api(r->api), &r->error)) {
		api_fail(r);
		return;
	}
	c->gathering.done = add_gathered;
	report_gather(r->api, &c->gathering, "functions", api_function_report_params(r, false));
}

/* ---- activate and delete ---- */

/* Loads the function, and checks that it has the version of the request, if there is one. NULL: the request is answered. */
static struct function_change *change_of_version(struct api_request *r, uint64_t *version)
{
	const struct js_param params[] = { { "version", JS_U64, version } };
	struct function_change *c = change_new(r);
	json_t *root;
	*version = 0;
	if (!api_body(r, params, COUNT_OF(params), &root)) return NULL;
	/* A misspelt member must not remove all versions. */
	bool is_clear = json_object_size(root) == (*version != 0);
	json_decref(root);
	change_load(c);
	if (*version) json_field_set(c->answer, "version", json_integer((json_int_t)*version));
	if (!is_clear)
		(void)js_error_set(&r->error, JS_FUNCTION_INVALID, "the request has only a version, from 1 on");
	else if (c->fields && *version && function_version_index(c->fields, *version) < 0)
		(void)js_error_set(&r->error, JS_FUNCTION_NOT_FOUND, "version %llu of function %s",
			(unsigned long long)*version, r->stream);
	else if (c->fields)
		return c;
	api_fail(r);
	return NULL;
}

void api_function_activate(struct api_request *r)
{
	uint64_t version;
	struct function_change *c = change_of_version(r, &version);
	if (!c) return;
	if (version == 0) {
		api_refuse(r, JS_FUNCTION_INVALID, "the version is missing");
		return;
	}
	json_field_set(c->fields, "active", json_integer((json_int_t)version));
	change_store_function(c);
}

/* Returns false, with the request's error set, if the version is needed. Version 0 means all. */
static bool delete_is_harmless(const struct function_change *c, uint64_t version)
{
	struct api_request *r = c->request;
	if (version && version == (uint64_t)json_get_number(c->fields, "active"))
		return js_error_set(&r->error, JS_FUNCTION_IN_USE,
			"version %llu of function %s is active: activate another one first",
			(unsigned long long)version, r->stream);
	json_t *flows = function_flows(r->api->catalogue, r->account->name, change_name(c));
	bool is_harmless = true;
	for (size_t i = 0; i < json_array_size(flows) && is_harmless; i++) {
		json_t *flow = json_array_get(flows, i);
		if (version == 0 || version == (uint64_t)json_get_number(flow, "version"))
			is_harmless = js_error_set(&r->error, JS_FUNCTION_IN_USE,
				"flow %s uses %sfunction %s: change or remove the flow first",
				json_get_text(flow, "flow"), version ? "this version of " : "", r->stream);
	}
	json_decref(flows);
	return is_harmless;
}

void api_function_delete(struct api_request *r)
{
	uint64_t version;
	struct function_change *c = change_of_version(r, &version);
	if (!c) return;
	if (!delete_is_harmless(c, version)) {
		api_fail(r);
		return;
	}
	if (version) {
		(void)json_array_remove(
			json_object_get(c->fields, "versions"), (size_t)function_version_index(c->fields, version));
	} else {
		json_decref(c->fields);
		c->fields = NULL;
	}
	change_store_function(c);
}
