/* SPDX-License-Identifier: Apache-2.0 */
/* The OpenAPI 3.1 document, made from the table of routes and the schemas. */
#include "web_internal.h"

#include <ctype.h>

static const struct {
	unsigned status;
	const char *text;
} error_texts[] = {
	{ 400, "A parameter or the body is invalid." },
	{ 401, "The login is missing, wrong or has ended." },
	{ 403, "The user lacks a permission, or the host or origin is not allowed." },
	{ 404, "Something that the request names does not exist." },
	{ 408, "The request took too long to arrive." },
	{ 409, "The request conflicts with what exists." },
	{ 413, "The body or a message is too large." },
	{ 415, "The body has another Content-Type." },
	{ 429, "Too many logins have failed, or a limit of the account is reached. See Retry-After." },
	{ 431, "The path, the query and the headers are too large." },
	{ 503, "There is no leader at the moment. See Retry-After." },
	{ 504, "No answer came in time, so the outcome is unknown." },
	{ 507, "The disk or the station is full." },
};

static void put_sentence(struct buf *b, const char *key, const char *words)
{
	json_put_format(b, key, "%c%s", toupper((unsigned char)words[0]), words + 1);
}

static void put_reference(struct buf *b, const char *key, const char *section, const char *name)
{
	json_begin_object(b, key);
	json_put_format(b, "$ref", "#/components/%s/%s", section, name);
	json_end_object(b);
}

/* Without a schema, the content is any bytes. */
static void put_media_type(struct buf *b, const char *type, const char *schema)
{
	json_begin_object(b, type);
	if (schema)
		put_reference(b, "schema", "schemas", schema);
	else if (strcmp(type, HTTP_TYPE_EVENTS) != 0)
		json_put_raw(b, "schema", SLICE("{\"type\":\"string\",\"format\":\"binary\"}"));
	json_end_object(b);
}

static void put_content(struct buf *b, const char *type, const char *schema)
{
	json_begin_object(b, "content");
	put_media_type(b, type, schema);
	json_end_object(b);
}

/* ---- parameters ---- */

static void param_print_choices(struct buf *b, struct slice choices)
{
	struct slice first = choices;
	json_put_text(b, "default", http_split(&first, '|'));
	json_begin_array(b, "enum");
	while (choices.n) json_put_text(b, NULL, http_split(&choices, '|'));
	json_end_array(b);
}

static void param_print_duration(struct buf *b, const struct web_param *p)
{
	struct buf text = { 0 };
	json_put_str(b, "pattern", "^(0|([0-9]+(\\.[0-9]+)?(ns|us|ms|s|m|h|d))+)$");
	duration_print(&text, (int64_t)p->fallback);
	if (p->fallback) json_put_text(b, "default", buf_slice(&text));
	buf_clear(&text);
	duration_print(&text, (int64_t)u64_min(p->max, INT64_MAX));
	json_put_format(b, "description", "A duration such as 500ms or 5s, of at most %s.", buf_str(&text));
	buf_deinit(&text);
}

static void param_print_schema(struct buf *b, const struct web_param *p, bool is_in_path)
{
	json_begin_object(b, "schema");
	json_put_str(b, "type",
		p->type == WEB_NUMBER  ? "integer"
		: p->type == WEB_FLAG  ? "boolean"
		: p->type == WEB_TEXTS ? "array"
				       : "string");
	switch (p->type) {
	case WEB_TEXT:
		if (is_in_path) json_put_u64(b, "minLength", 1);
		json_put_u64(b, "maxLength", WEB_TEXT_BYTES_MAX);
		break;
	case WEB_TEXTS: json_put_raw(b, "items", SLICE("{\"type\":\"string\"}")); break;
	case WEB_TOKEN: json_put_str(b, "pattern", "^[^ .*>]+$"); break;
	case WEB_NUMBER:
		json_put_u64(b, "minimum", p->min);
		json_put_u64(b, "maximum", p->max);
		if (!is_in_path && p->fallback && p->fallback >= p->min && p->fallback <= p->max)
			json_put_u64(b, "default", p->fallback);
		break;
	case WEB_CHOICE: param_print_choices(b, slice_of_str(p->choices)); break;
	case WEB_DURATION: param_print_duration(b, p); break;
	case WEB_TIME: json_put_str(b, "format", "date-time"); break;
	case WEB_FLAG:
	case WEB_HEADER: break;
	}
	json_end_object(b);
}

static void param_print(struct buf *b, const struct web_param *p, struct slice name, bool is_in_path)
{
	json_begin_object(b, NULL);
	json_put_text(b, "name", name);
	json_put_str(b, "in", is_in_path ? "path" : p->type == WEB_HEADER ? "header" : "query");
	if (is_in_path || p->is_required) json_put_bool(b, "required", true);
	if (p->help) json_put_str(b, "description", p->help);
	param_print_schema(b, p, is_in_path);
	json_end_object(b);
}

static bool pattern_has_param(const char *pattern, const char *name)
{
	for (const char *at = pattern; (at = strchr(at, '{')) != NULL; at++)
		if (slice_eq_str(slice_of(at + 1, strcspn(at + 1, ".}")), name)) return true;
	return false;
}

static void params_print(struct buf *b, const struct web_route *r)
{
	static const struct web_param undeclared = { .type = WEB_TEXT };
	json_begin_array(b, "parameters");
	for (const char *at = r->pattern; (at = strchr(at, '{')) != NULL; at++) {
		struct slice name = slice_of(at + 1, strcspn(at + 1, ".}"));
		const struct web_param *p = r->params;
		while (p && p->name && !slice_eq_str(name, p->name)) p++;
		param_print(b, p && p->name ? p : &undeclared, name, true);
	}
	for (const struct web_param *p = r->params; p && p->name; p++)
		if (!pattern_has_param(r->pattern, p->name)) param_print(b, p, slice_of_str(p->name), false);
	json_end_array(b);
}

/* ---- an operation ---- */

static void body_print(struct buf *b, const struct web_route *r)
{
	if (r->body == WEB_BODY_NONE) return;
	json_begin_object(b, "requestBody");
	if (r->body_bytes_max)
		json_put_format(b, "description", "At most %llu bytes.", (unsigned long long)r->body_bytes_max);
	put_content(b, r->body_schema ? HTTP_TYPE_JSON : "application/octet-stream", r->body_schema);
	json_end_object(b);
}

static bool route_succeeds_with(const struct web_route *r, unsigned status)
{
	for (size_t i = 0; i < WEB_STATUSES_MAX; i++)
		if (r->statuses[i] == status) return true;
	return false;
}

static bool status_is_usual(unsigned status)
{
	for (size_t i = 0; i < COUNT_OF(error_texts); i++)
		if (error_texts[i].status == status) return true;
	return false;
}

static void response_print(struct buf *b, unsigned status, const char *type, const char *schema)
{
	json_key_u64(b, status);
	json_begin(b);
	json_put_str(b, "description", http_status_text(status));
	if (status != 204) put_content(b, type, schema);
	json_end_object(b);
}

static bool route_omits_status(const struct web_route *r, unsigned status)
{
	return r->is_public && (status == 404 || status == 409 || status == 504 || status == 507);
}

static void responses_print(struct buf *b, const struct web_route *r)
{
	static const char *const types[] = { [WEB_ANSWER_JSON] = HTTP_TYPE_JSON,
		[WEB_ANSWER_EMPTY] = NULL,
		[WEB_ANSWER_EVENTS] = HTTP_TYPE_EVENTS,
		[WEB_ANSWER_DOWNLOAD] = "application/octet-stream" };
	const char *error = r->is_gateway ? "GatewayError" : "Error";
	json_begin_object(b, "responses");
	for (size_t i = 0; i < WEB_STATUSES_MAX && r->statuses[i]; i++)
		response_print(b, r->statuses[i], types[r->answer], r->answer_schema);
	for (size_t i = 0; i < COUNT_OF(error_texts); i++) {
		unsigned status = error_texts[i].status;
		if (route_succeeds_with(r, status)) continue;
		if (r->body == WEB_BODY_NONE && (status == 408 || status == 415)) continue;
		if (route_omits_status(r, status)) continue;
		json_key_u64(b, status);
		buf_printf(b, "{\"$ref\":\"#/components/responses/%s%u\"}", error, status);
	}
	for (size_t i = 0; i < WEB_STATUSES_MAX && r->errors[i]; i++)
		if (!status_is_usual(r->errors[i]) || route_omits_status(r, r->errors[i]))
			response_print(b, r->errors[i], HTTP_TYPE_JSON, error);
	json_end_object(b);
}

static void operation_print(struct buf *b, const struct web_route *r)
{
	char method[8] = "";
	for (size_t i = 0; r->method[i] && i + 1 < sizeof method; i++) method[i] = (char)(r->method[i] | 0x20);
	json_begin_object(b, method);
	json_put_str(b, "operationId", r->operation);
	json_begin_array(b, "tags");
	json_put_str(b, NULL, r->topic);
	json_end_array(b);
	put_sentence(b, "summary", r->summary);
	if (r->details) json_put_str(b, "description", r->details);
	if (r->commands) {
		json_begin_array(b, "x-commands");
		for (struct slice rest = slice_of_str(r->commands); rest.n;)
			json_put_text(b, NULL, text_without_blanks(http_split(&rest, ',')));
		json_end_array(b);
	}
	if (r->is_public)
		json_put_raw(b, "security", SLICE("[]"));
	else if (r->is_gateway)
		json_put_raw(b, "security", SLICE("[{\"bearer\":[]},{\"basic\":[]},{\"query\":[]}]"));
	params_print(b, r);
	body_print(b, r);
	responses_print(b, r);
	json_end_object(b);
}

/* ---- the document ---- */

static void paths_print(struct buf *b)
{
	json_begin_object(b, "paths");
	for (size_t i = 0; i < web_route_count; i++) {
		const char *pattern = web_routes[i].pattern;
		size_t first = 0;
		while (strcmp(web_routes[first].pattern, pattern) != 0) first++;
		if (first < i) continue;
		struct buf path = { 0 };
		const char *dots = strstr(pattern, "...}");
		buf_printf(&path, "%.*s%s", (int)(dots ? (size_t)(dots - pattern) : strlen(pattern)), pattern,
			dots ? "}" : "");
		json_begin_object(b, buf_str(&path));
		for (size_t k = i; k < web_route_count; k++)
			if (strcmp(web_routes[k].pattern, pattern) == 0) operation_print(b, &web_routes[k]);
		json_end_object(b);
		buf_deinit(&path);
	}
	json_end_object(b);
}

static void errors_print(struct buf *b, const char *schema)
{
	for (size_t i = 0; i < COUNT_OF(error_texts); i++) {
		struct buf name = { 0 };
		buf_printf(&name, "%s%u", schema, error_texts[i].status);
		json_begin_object(b, buf_str(&name));
		json_put_str(b, "description", error_texts[i].text);
		put_content(b, HTTP_TYPE_JSON, schema);
		json_end_object(b);
		buf_deinit(&name);
	}
}

static json_t *cause_schema_new(void)
{
	struct buf text = {};
	json_t *names = json_array();
	buf_append_str(&text, "Why the request has failed. Later releases may add causes.\n");
	for (enum js_cause cause = CAUSE_NONE + 1; cause < CAUSE_COUNT; cause++) {
		(void)json_array_append_new(names, json_string(js_cause_name(cause)));
		buf_printf(&text, "\n- `%s` (%u): %s", js_cause_name(cause), js_cause_status(cause),
			js_cause_meaning(cause));
	}
	json_t *schema = json_pack("{s:s,s:o,s:s}", "type", "string", "enum", names, "description", buf_str(&text));
	buf_deinit(&text);
	return schema;
}

static void document_print(struct buf *b, struct web *w)
{
	json_begin(b);
	json_put_str(b, "openapi", "3.1.0");
	json_begin_object(b, "info");
	json_put_str(b, "title", "Thebes");
	json_put_str(b, "version", THEBES_VERSION);
	json_put_str(b, "description", "The REST API of Thebes. A user can do here exactly what it can do over NATS.");
	json_end_object(b);
	json_put_raw(b, "servers",
		SLICE("[{\"url\":\"../..\"}]")); /* relative to this document, so right under any prefix */
	json_put_raw(b, "security", SLICE("[{\"basic\":[]},{\"bearer\":[]}]"));
	paths_print(b);
	json_begin_object(b, "components");
	json_put_raw(b, "securitySchemes",
		SLICE("{\"basic\":{\"type\":\"http\",\"scheme\":\"basic\"},\"bearer\":{\"type\":\"http\",\"scheme\":"
		      "\"bearer\"},"
		      "\"query\":{\"type\":\"apiKey\",\"in\":\"query\",\"name\":\"authorization\"}}"));
	json_begin_object(b, "responses");
	errors_print(b, "Error");
	if (json_object_get(schemas_of(w), "GatewayError")) errors_print(b, "GatewayError");
	json_end_object(b);
	json_key(b, "schemas");
	json_field_set(schemas_of(w), "ErrorCause", cause_schema_new());
	web_json_append(b, json_incref(schemas_of(w)));
	json_end_object(b);
	json_end_object(b);
}

void rest_openapi_get(struct web_call *c)
{
	struct web *w = call_of(c)->web;
	if (w->document.n == 0) document_print(&w->document, w);
	web_reply_text(c, 200, buf_slice(&w->document));
}
