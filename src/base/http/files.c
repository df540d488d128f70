/* SPDX-License-Identifier: Apache-2.0 */
/* Serves files that are part of the program, so no path of a request reaches the file system. */
#include "http_internal.h"
#include "thebes/http_gzip.h"

static const char *file_type(const char *name)
{
	static const struct {
		const char *ending, *type;
	} types[] = { { ".html", HTTP_TYPE_HTML }, { ".css", "text/css; charset=utf-8" },
		{ ".js", "text/javascript; charset=utf-8" }, { ".json", HTTP_TYPE_JSON }, { ".txt", HTTP_TYPE_TEXT },
		{ ".svg", "image/svg+xml" }, { ".png", "image/png" }, { ".ico", "image/x-icon" },
		{ ".woff2", "font/woff2" } };
	const char *ending = strrchr(name, '.');
	for (size_t i = 0; ending && i < COUNT_OF(types); i++)
		if (strcmp(ending, types[i].ending) == 0) return types[i].type;
	return "application/octet-stream";
}

/* Browsers keep the file and ask again each time, so they get a new one after an upgrade. */
static void file_reply(struct http_exchange *x, const struct http_file *f)
{
	struct buf tag = { 0 }, known = { 0 };
	bool is_compressed = f->gzip.n && http_accepts_gzip(x);
	struct slice content = is_compressed ? f->gzip : f->content;
	buf_printf(&tag, "\"%016llx\"", (unsigned long long)hash_bytes(content.p, content.n, 0));
	http_reply_header(x, "ETag", buf_slice(&tag));
	http_reply_header(x, "Cache-Control", SLICE("no-cache"));
	if (f->gzip.n) http_reply_header(x, "Vary", SLICE("Accept-Encoding"));
	if (is_compressed) http_reply_header(x, "Content-Encoding", SLICE("gzip"));
	(void)http_header_join(x, "If-None-Match", &known);
	bool is_known = known.n && memmem(known.p, known.n, tag.p, tag.n);
	http_reply(x, is_known ? 304 : 200, file_type(f->name), content);
	buf_deinit(&tag);
	buf_deinit(&known);
}

bool http_reply_file(struct http_exchange *x, const struct http_file *files, struct slice name)
{
	struct buf wanted = { 0 };
	buf_append_slice(&wanted, name);
	if (name.n == 0 || name.p[name.n - 1] == '/') buf_append_str(&wanted, "index.html");
	const struct http_file *f = files;
	while (f->name && !slice_eq_str(buf_slice(&wanted), f->name)) f++;
	buf_deinit(&wanted);
	if (f->name) file_reply(x, f);
	return f->name != NULL;
}

void http_serve_files(struct http_exchange *x)
{
	struct buf name = { 0 };
	http_param(x, "file", &name);
	http_reply_header(x, "X-Content-Type-Options", SLICE("nosniff"));
	if (!http_reply_file(x, x->route->data, buf_slice(&name)))
		http_reply(x, 404, HTTP_TYPE_TEXT, SLICE("404 page not found\n"));
	buf_deinit(&name);
}
