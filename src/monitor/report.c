/* SPDX-License-Identifier: Apache-2.0 */
/* The table of reports, their parameters, and the fields of their JSON. */
#include "report.h"

static const struct {
	const char *name;
	report_fn *make;
	size_t layout; /* as nats-server prints it */
} reports[] = {
	{ "varz", report_varz, JSON_INDENT(2) },
	{ "routez", report_routez, JSON_INDENT(2) },
	{ "healthz", report_healthz, JSON_COMPACT },
};

static int report_append(const char *p, size_t n, void *body)
{
	buf_append(body, p, n);
	return 0;
}

void monitor_report(const struct monitor *m, struct slice name, const json_t *params, struct report *out)
{
	size_t i = 0;
	while (i < COUNT_OF(reports) && !slice_eq_str(name, reports[i].name)) i++;
	*out = (struct report) { .status = i < COUNT_OF(reports) ? 200 : 404 };
	if (out->status == 404) {
		buf_append_str(&out->body, "there is no such report");
		return;
	}
	json_t *o = reports[i].make(m, params, out);
	out->is_json = o != NULL;
	ASSERT(o || out->status == 400);
	if (!o) return;
	int failed = json_dump_callback(
		o, report_append, &out->body, reports[i].layout | JSON_PRESERVE_ORDER | JSON_REAL_PRECISION(6));
	ASSERT(failed == 0);
	json_decref(o);
}

/* ---- parameters ---- */

struct slice report_text(const json_t *params, const char *name)
{
	const json_t *v = json_object_get(params, name);
	return slice_of(json_string_value(v), json_string_length(v));
}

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
	struct slice text = report_text(params, name);
	*value = json_is_true(json_object_get(params, name)) || word_is_one_of(text, yes, COUNT_OF(yes));
	if (*value || word_is_one_of(text, no, COUNT_OF(no))) return true;
	out->status = 400;
	buf_printf(&out->body, "Error decoding boolean for '%s': strconv.ParseBool: parsing \"%.*s\": invalid syntax",
		name, SLICE_FMT(text));
	return false;
}

static bool report_number(const json_t *params, const char *name, uint64_t *value, struct report *out)
{
	const json_t *v = json_object_get(params, name);
	struct slice text = report_text(params, name);
	*value = (uint64_t)json_integer_value(v);
	if (text.n ? slice_to_u64(text, value) == OK : json_integer_value(v) >= 0) return true;
	out->status = 400;
	buf_printf(&out->body, "'%s' must be a number that is not negative", name);
	return false;
}

bool report_page_init(struct report_page *page, const json_t *params, struct report *out)
{
	*page = (struct report_page) { 0 };
	if (!report_number(params, "offset", &page->offset, out) || !report_number(params, "limit", &page->limit, out))
		return false;
	if (page->limit == 0 || page->limit > REPORT_PAGE_MAX) page->limit = REPORT_PAGE_MAX;
	return true;
}

bool report_page_takes(struct report_page *page)
{
	uint64_t index = page->total++;
	return index >= page->offset && index - page->offset < page->limit;
}

/* ---- fields ---- */

void put_text(json_t *o, const char *key, struct slice text)
{
	json_t *v = json_stringn(text.n ? (const char *)text.p : "", text.n);
	if (!v) {
		struct buf quoted = { 0 };
		json_string_print(&quoted, text);
		v = json_loadb((const char *)quoted.p, quoted.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
		buf_deinit(&quoted);
	}
	ASSERT(v);
	json_object_set_new(o, key, v);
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
