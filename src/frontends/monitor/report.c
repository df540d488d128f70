/* SPDX-License-Identifier: Apache-2.0 */
/* The table of reports, their parameters, and the fields of their JSON. */
#include <stdarg.h>

#include "report_run.h"
#include "thebes/base/inbox_tokens.h"

static const struct report_row reports[] = {
#define REPORT(name, function, layout, requesters, size)                                                               \
	{ #name, function, REPORT_##layout, REPORT_##requesters, REPORT_##size, false },
#include "reports.def"
#undef REPORT
};

const struct report_row *report_row_find(struct slice name)
{
	for (size_t i = 0; i < COUNT_OF(reports); i++)
		if (slice_eq_nocase(name, slice_of_str(reports[i].name))) return &reports[i];
	return NULL;
}

bool report_refuse(struct report *out, unsigned status, const char *format, ...)
{
	va_list ap;
	out->status = status;
	out->is_json = false;
	buf_clear(&out->body);
	va_start(ap, format);
	buf_vprintf(&out->body, format, ap);
	va_end(ap);
	return false;
}

void report_begin(const struct monitor *m, const struct report_row *row, const json_t *params, struct report *out)
{
	*out = (struct report) { .status = 200 };
	json_t *o = row->make(m, params, out);
	ASSERT(o ? !out->rest : out->rest || out->status != 200);
	out->is_json = o || (out->rest && row->layout != REPORT_TEXT);
	if (o) json_append(&out->body, o);
	if (!row->shows_inboxes) inbox_tokens_hide_from(&out->body, 0);
}

static void report_free_rest(struct report *out)
{
	out->rest->free(out->rest);
	out->rest = NULL;
}

void report_step(const struct monitor *m, struct report *out)
{
	const size_t start = out->body.n;
	if (!out->rest->step(out->rest, m, out)) report_free_rest(out);
	inbox_tokens_hide_from(&out->body, start);
}

void report_abandon(struct report *out, unsigned status, const char *why)
{
	report_free_rest(out);
	(void)report_refuse(out, status, "%s", why);
}

void monitor_report(const struct monitor *m, struct slice name, const json_t *params, struct report *out)
{
	const struct report_row *row = report_row_find(name);
	*out = (struct report) { 0 };
	if (row)
		report_begin(m, row, params, out);
	else
		(void)report_refuse(out, 404, "there is no such report");
	while (out->rest) report_step(m, out);
}

/* ---- long reports ---- */

static void json_append_as(struct buf *to, json_t *value, size_t flags)
{
	bool is_printed = json_dump_append(to, value, flags | JSON_COMPACT | JSON_REAL_PRECISION(6));
	ASSERT(is_printed);
	json_decref(value);
}

void json_append(struct buf *to, json_t *value) { json_append_as(to, value, JSON_ENCODE_ANY); }

void report_item(struct report *out, json_t *value)
{
	if (out->body.n && out->body.p[out->body.n - 1] != '[') buf_append_byte(&out->body, ',');
	json_append(&out->body, value);
}

void report_begin_object(struct report *out, json_t *members)
{
	ASSERT(json_is_object(members));
	report_item(out, members);
	out->body.n--;
}

void report_open(struct report *out, json_t *members, const char *key)
{
	report_begin_object(out, members);
	json_begin_array(&out->body, key);
}

void report_close(struct report *out, json_t *members)
{
	json_end_array(&out->body);
	if (json_object_size(members)) buf_append_byte(&out->body, ',');
	if (members) json_append_as(&out->body, members, JSON_EMBED);
	json_end_object(&out->body);
}

json_t *report_head(const struct monitor *m)
{
	json_t *o = json_object();
	put_str(o, "server_id", m->server_id);
	put_time(o, "now", io_wall_ns(m->io));
	return o;
}

/* ---- parameters ---- */

static bool word_is_one_of(struct slice s, const char *const *words, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (slice_eq_str(s, words[i])) return true;
	return false;
}

/* Words and error are those of Go's strconv.ParseBool. */
bool report_flag(const json_t *params, const char *name, bool *value, struct report *out)
{
	static const char *const yes[] = { "1", "t", "T", "TRUE", "true", "True" };
	static const char *const no[] = { "", "0", "f", "F", "FALSE", "false", "False" };
	struct slice text = json_get_slice(params, name);
	*value = json_is_true(json_object_get(params, name)) || word_is_one_of(text, yes, COUNT_OF(yes));
	if (*value || word_is_one_of(text, no, COUNT_OF(no))) return true;
	out->status = 400;
	buf_printf(&out->body, "Error decoding boolean for '%s': strconv.ParseBool: parsing \"%.*s\": invalid syntax",
		name, SLICE_FMT(text));
	return false;
}

bool report_number(const json_t *params, const char *name, uint64_t *value, struct report *out)
{
	const json_t *v = json_object_get(params, name);
	struct slice text = json_get_slice(params, name);
	*value = (uint64_t)json_integer_value(v);
	if (text.n ? slice_to_u64(text, value) == OK : json_integer_value(v) >= 0) return true;
	out->status = 400;
	buf_printf(&out->body, "'%s' must be a number that is not negative", name);
	return false;
}

bool report_range(const json_t *params, uint64_t *offset, uint64_t *limit, struct report *out)
{
	if (!report_number(params, "offset", offset, out) || !report_number(params, "limit", limit, out)) return false;
	if (*limit == 0) *limit = REPORT_PAGE_MAX;
	return true;
}

bool report_page_init(struct report_page *page, const json_t *params, struct report *out)
{
	*page = (struct report_page) { 0 };
	if (!report_range(params, &page->offset, &page->limit, out)) return false;
	page->limit = u64_min(page->limit, REPORT_PAGE_MAX);
	return true;
}

bool report_page_takes(struct report_page *page)
{
	uint64_t index = page->total++;
	return index >= page->offset && index - page->offset < page->limit;
}

/* ---- fields ---- */

json_t *text_to_json(struct slice text)
{
	json_t *v = json_text_new(text);
	if (!v) {
		struct buf quoted = { 0 };
		json_string_print(&quoted, text);
		v = json_loadb((const char *)quoted.p, quoted.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
		buf_deinit(&quoted);
	}
	ASSERT(v);
	return v;
}

void put_text(json_t *o, const char *key, struct slice text) { json_object_set_new(o, key, text_to_json(text)); }

void put_text_if_any(json_t *o, const char *key, struct slice text)
{
	if (text.n) put_text(o, key, text);
}

void put_true(json_t *o, const char *key, bool is_true)
{
	if (is_true) json_object_set_new(o, key, json_true());
}

void put_traffic(json_t *o, const char *key, uint64_t msgs, uint64_t bytes)
{
	json_object_set_new(o, key, json_pack("{s:I,s:I}", "msgs", (json_int_t)msgs, "bytes", (json_int_t)bytes));
}

void put_duration(json_t *o, const char *key, int64_t ns)
{
	struct buf text = { 0 };
	duration_print(&text, ns);
	put_text(o, key, buf_slice(&text));
	buf_deinit(&text);
}

void put_str(json_t *o, const char *key, const char *s) { put_text(o, key, slice_of_str(s)); }
void put_i64(json_t *o, const char *key, int64_t v) { json_object_set_new(o, key, json_integer(v)); }
void put_u64(json_t *o, const char *key, uint64_t v) { put_i64(o, key, (int64_t)u64_min(v, INT64_MAX)); }

void put_time(json_t *o, const char *key, int64_t unix_ns)
{
	struct buf text = { 0 };
	time_print(&text, unix_ns);
	put_text(o, key, buf_slice(&text));
	buf_deinit(&text);
}

void put_uptime(json_t *o, const char *key, int64_t ns)
{
	static const struct {
		int64_t seconds;
		char unit;
	} units[] = { { 31536000, 'y' }, { 86400, 'd' }, { 3600, 'h' }, { 60, 'm' } };
	struct buf text = { 0 };
	int64_t left = ns / (int64_t)NS_PER_S;
	for (size_t i = 0; i < COUNT_OF(units); i++) {
		int64_t n = left / units[i].seconds;
		if (n > 0 || text.n) buf_printf(&text, "%lld%c", (long long)n, units[i].unit);
		left %= units[i].seconds;
	}
	buf_printf(&text, "%llds", (long long)left);
	put_text(o, key, buf_slice(&text));
	buf_deinit(&text);
}
