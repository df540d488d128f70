/* SPDX-License-Identifier: Apache-2.0 */
/* The monitoring port: the handlers of the MONITOR rows of routes.def. */
#include "report.h"

static const struct monitor *page_monitor(const struct http_exchange *x)
{
	return CONTAINER_OF(x->http, struct monitor, http);
}

static void page_index(struct http_exchange *x)
{
	const struct http_site *site = x->http->site;
	struct buf page = { 0 };
	buf_append_str(&page, "<!DOCTYPE html>\n<html lang=\"en\"><head><title>Thebes</title></head><body>\n"
			      "<h1>Thebes " THEBES_VERSION "</h1>\n<ul>\n");
	for (const struct http_route *r = site->routes; r < site->routes + site->route_count; r++)
		if (strcmp(r->method, "GET") == 0 && !strchr(r->pattern, '{'))
			buf_printf(&page, "<li><a href=\"%s%s\">%s</a>: %s</li>\n", x->http->base_path, r->pattern,
				r->pattern, r->summary);
	buf_append_str(&page, "</ul>\n</body></html>\n");
	http_reply(x, 200, HTTP_TYPE_HTML, buf_slice(&page));
	buf_deinit(&page);
}

/* Returns the query as an object with the first value of each name. */
static json_t *page_params(struct slice query)
{
	json_t *params = json_object();
	struct buf name = { 0 }, value = { 0 };
	while (http_query_next(&query, &name, &value))
		if (slice_find(buf_slice(&name), '\0') < 0 && !json_object_get(params, buf_str(&name)))
			json_object_set_new_nocheck(
				params, buf_str(&name), json_stringn_nocheck(buf_str(&value), value.n));
	buf_deinit(&name);
	buf_deinit(&value);
	return params;
}

static void page_report(struct http_exchange *x)
{
	struct report r;
	json_t *params = page_params(x->query);
	monitor_report(page_monitor(x), slice_of_str(x->route->data), params, &r);
	http_reply(x, r.status, r.is_json ? HTTP_TYPE_JSON : HTTP_TYPE_TEXT, buf_slice(&r.body));
	buf_deinit(&r.body);
	json_decref(params);
}

static const struct http_route page_routes[] = {
#define REPORT(name) page_report, .data = #name
#define MONITOR(method, pattern, login, body_bytes_max, handler_, summary_)                                            \
	{ method, pattern, login, body_bytes_max, .handler = handler_,                                                 \
		.summary = (summary_) }, /* NOLINT(bugprone-macro-parentheses) */
#include "thebes/routes.def"
};

void monitor_init_pages(struct monitor *m, struct net *n)
{
	static const struct http_site site = { .routes = page_routes,
		.route_count = COUNT_OF(page_routes),
		.headers = "Access-Control-Allow-Origin: *\r\n" };
	http_init(&m->http, n, &site, m->conf->http_base_path);
}
