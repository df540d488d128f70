/* SPDX-License-Identifier: Apache-2.0 */
/* FUNCTION.LIST, INFO and LOGS, and the rights of all requests about functions. */
#include "functions.h"

#include <stdlib.h>

#include "thebes/api_handlers.h"
#include "thebes/api_rights.h"
#include "thebes/auth_sender.h"
#include "thebes/stored_user.h"

enum { FUNCTIONS_PAGE_MAX = 100 };

bool api_rights_functions(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	if (!sender_is_management(sink_origin(q->msg->from)))
		return js_error_set(e, JS_OBJECT_DENIED, "a management user");
	return api_rights_sender(q, rights, e);
}

json_t *api_function_report_params(const struct api_request *r, bool has_lines)
{
	struct slice account = r->account->name;
	return json_pack("{s:o,s:o,s:b}", "account", json_stringn_nocheck((const char *)account.p, account.n), "name",
		json_string_nocheck(r->stream), "lines", has_lines);
}

bool api_function_request_lives(struct api_request *r)
{
	if (map_get(&r->api->by_account, r->account->name) == r->home) return true;
	api_drop(r);
	return false;
}

/* ---- list ---- */

static json_t *function_summary(const struct object *function)
{
	json_t *fields = js_json_load_reply(function->json), *versions = json_object_get(fields, "versions");
	json_t *active =
		json_array_get(versions, (size_t)function_version_index(fields, json_get_number(fields, "active")));
	json_t *summary = json_pack("{s:s%,s:I,s:s,s:I,s:o}", "name", (const char *)function->name.p, function->name.n,
		"active", json_get_number(fields, "active"), "language", json_get_text(active, "language"),
		"version_count", (json_int_t)json_array_size(versions), "changed", json_time_new(function->changed_ns));
	json_decref(fields);
	return summary;
}

void api_function_list(struct api_request *r)
{
	uint64_t offset = 0;
	const struct js_param params[] = { { "offset", JS_OFFSET, &offset } };
	struct js_error obstacle = { 0 };
	json_t *root;
	size_t count;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	const struct object **functions =
		objects_list(r->api->catalogue, SLICE(FUNCTION_KIND), r->account->name, &count);
	json_t *page = json_array();
	offset = u64_min(offset, count);
	for (size_t i = offset; i < count && i - offset < FUNCTIONS_PAGE_MAX; i++)
		(void)json_array_append_new(page, function_summary(functions[i]));
	mem_free(functions);
	bool is_usable = functions_are_usable(functions_of_api(r->api), &obstacle);
	api_answer_report(r,
		json_pack("{s:I,s:I,s:i,s:o,s:s*}", "total", (json_int_t)count, "offset", (json_int_t)offset, "limit",
			FUNCTIONS_PAGE_MAX, "functions", page, "problem", is_usable ? NULL : obstacle.text));
}

/* ---- info ---- */

/* Returns the version that the request names. NULL: the request is answered. */
static struct function_code *request_code(struct api_request *r)
{
	uint64_t version = 0;
	const struct js_param params[] = { { "version", JS_U64, &version } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return NULL;
	json_decref(root);
	struct function_code *code =
		function_code_load(r->api->catalogue, r->account->name, slice_of_str(r->stream), version, &r->error);
	if (!code) api_fail(r);
	return code;
}

static void info_add_nodes(json_t *info, json_t *nodes, json_t *missing, const char *language)
{
	static const char *const keys[] = { "messages", "outputs", "dropped", "failed", "crashes", "busy_ns",
		"processes" };
	json_t *rows = json_array(), *sums = json_object();
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i), *counts = json_get_field(node, "data.counts");
		json_t *row = json_pack("{s:s,s:O*}", "node", json_get_text(node, "node"), "problem",
			json_object_get(json_get_field(node, "data.problems"), language));
		for (size_t k = 0; k < COUNT_OF(keys); k++) {
			json_field_set(row, keys[k], json_integer(json_get_number(counts, keys[k])));
			json_field_set(sums, keys[k],
				json_integer(json_get_number(sums, keys[k]) + json_get_number(counts, keys[k])));
		}
		if (json_get_field(node, "error")) (void)json_array_append(missing, json_object_get(node, "node"));
		if (!json_get_field(node, "error")) (void)json_array_append(rows, row);
		json_decref(row);
	}
	json_field_set(info, "counts", sums);
	json_field_set(info, "nodes", rows);
	json_field_set(info, "missing", json_incref(missing));
}

static void info_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	struct function_code *code = request_code(r);
	if (!code) return;
	struct slice name = buf_slice(&code->name);
	const char *language = function_language_name(code->language);
	json_t *fields = function_fields_load(r->api->catalogue, r->account->name, name, &r->error);
	json_t *info = json_pack("{s:s,s:I,s:I,s:s,s:s%,s:O,s:o}", "name", r->stream, "active",
		json_get_number(fields, "active"), "version", (json_int_t)code->version, "language", language, "source",
		(const char *)code->source.p, code->source.n, "versions", json_object_get(fields, "versions"), "flows",
		function_flows(r->api->catalogue, r->account->name, name));
	info_add_nodes(info, nodes, missing, language);
	json_decref(fields);
	function_code_unref(code);
	api_answer_report(r, info);
}

void api_function_info(struct api_request *r)
{
	struct function_code *code = request_code(r);
	if (code) api_gather_report(r, "functions", api_function_report_params(r, false), info_gathered);
	function_code_unref(code);
}

/* ---- logs ---- */

struct log_line {
	int64_t wall_ns;
	size_t order;
	json_t *node, *text; /* borrowed */
};

static int log_line_compare(const void *a, const void *b)
{
	const struct log_line *x = a, *y = b;
	if (x->wall_ns != y->wall_ns) return x->wall_ns < y->wall_ns ? -1 : 1;
	return x->order < y->order ? -1 : x->order > y->order;
}

static void logs_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	struct log_line *all = mem_alloc((json_array_size(nodes) * WORKER_LOG_LINES_MAX + 1) * sizeof *all);
	size_t count = 0;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i), *lines = json_get_field(node, "data.lines");
		if (json_get_field(node, "error")) (void)json_array_append(missing, json_object_get(node, "node"));
		for (size_t k = 0; k < json_array_size(lines) && k < WORKER_LOG_LINES_MAX; k++, count++)
			all[count] = (struct log_line) { json_get_number(json_array_get(lines, k), "ns"), count,
				json_object_get(node, "node"), json_object_get(json_array_get(lines, k), "text") };
	}
	qsort(all, count, sizeof *all, log_line_compare);
	json_t *lines = json_array();
	for (size_t i = count - size_min(count, WORKER_LOG_LINES_MAX); i < count; i++)
		(void)json_array_append_new(lines, json_pack("{s:o,s:O,s:O}", "time", json_time_new(all[i].wall_ns),
							   "node", all[i].node, "text", all[i].text));
	mem_free(all);
	api_answer_report(r, json_pack("{s:o,s:O}", "lines", lines, "missing", missing));
}

void api_function_logs(struct api_request *r)
{
	json_t *fields = function_fields_load(r->api->catalogue, r->account->name, slice_of_str(r->stream), &r->error);
	if (fields)
		api_gather_report(r, "functions", api_function_report_params(r, true), logs_gathered);
	else
		api_fail(r);
	json_decref(fields);
}
