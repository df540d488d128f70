/* SPDX-License-Identifier: Apache-2.0 */
/* The monitoring port: the handlers of the MONITOR rows of routes.def. */
#include "report_run.h"
#include "thebes/http_gzip.h"

enum { LONG_PAGES_MAX = 64 }; /* that are being sent in parts; beyond that: 503 */

static struct monitor *page_monitor(const struct http_exchange *x)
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

/* A report that is complete after its first slice is one response. A longer one is streamed, as fast as it is read. */
struct page {
	struct report_run run;
	struct http_exchange *exchange; /* borrowed */
	struct json_indenter indenter;
	struct http_gzip *gzip; /* owned; may be NULL */
	struct buf text;        /* not sent yet */
	bool is_streamed;
};

static void page_free(void *arg)
{
	struct page *p = arg;
	p->run.monitor->long_page_count -= p->is_streamed;
	report_run_end(&p->run);
	http_gzip_free(p->gzip);
	buf_deinit(&p->text);
	mem_free(p);
}

/* The only report in text is that for Prometheus. */
static const char *page_type(const struct report *r)
{
	if (r->is_json) return HTTP_TYPE_JSON;
	return r->status == 200 ? "text/plain; version=0.0.4; charset=utf-8" : HTTP_TYPE_TEXT;
}

static void page_take_text(struct page *p)
{
	struct report *r = &p->run.report;
	size_t n = r->body.n - (r->rest && r->body.n); /* the next step looks at the last byte */
	if (r->is_json && p->run.row->layout == REPORT_INDENTED)
		json_indent(&p->indenter, &p->text, slice_first(buf_slice(&r->body), n));
	else if (p->gzip)
		http_gzip_append(p->gzip, &p->text, slice_first(buf_slice(&r->body), n), !r->rest);
	else
		buf_append(&p->text, r->body.p, n);
	if (n) buf_consume(&r->body, n);
}

static bool page_flush(struct report_run *run)
{
	struct page *p = CONTAINER_OF(run, struct page, run);
	struct report *r = &run->report;
	if (r->rest && !p->is_streamed && r->body.n == 0) return true;
	if (r->rest && !p->is_streamed && run->monitor->long_page_count == LONG_PAGES_MAX)
		report_abandon(r, 503, "too many long pages are being read");
	if (!p->is_streamed && !r->is_json && r->status == 200) p->gzip = http_gzip_new(p->exchange);
	if (r->rest && !p->is_streamed) {
		p->is_streamed = true;
		run->monitor->long_page_count++;
		http_stream_begin(p->exchange, r->status, page_type(r));
	}
	page_take_text(p);
	if (!p->is_streamed) return true;
	if (!http_stream_write(p->exchange, buf_slice(&p->text))) return false;
	buf_clear(&p->text);
	return true;
}

static void page_done(struct report_run *run)
{
	struct page *p = CONTAINER_OF(run, struct page, run);
	p->exchange->on_cancel = NULL;
	if (p->is_streamed)
		http_stream_end(p->exchange);
	else
		http_reply(p->exchange, run->report.status, page_type(&run->report), buf_slice(&p->text));
	page_free(p);
}

static void page_report(struct http_exchange *x)
{
	struct page *p = NEW(struct page);
	*p = (struct page) { .run = { .flush = page_flush, .done = page_done }, .exchange = x };
	x->arg = p;
	x->on_cancel = page_free;
	report_run_start(
		&p->run, page_monitor(x), report_row_find(slice_of_str(x->route->data)), page_params(x->query));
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
	list_init(&m->runs);
	http_init(&m->http, n, &site, m->conf->http_base_path);
	m->http.listener.is_for_operators = true;
}
