/* SPDX-License-Identifier: Apache-2.0 */
/* conf_share — reads the exports, imports and mappings of accounts, and checks each import against its
 * exporter. */
#include "conf_table.h"

#include "thebes/wire.h"

static struct slice read_text(struct conf_read *r, const struct conf_member *m)
{
	return slice_of_str(conf_read_string(r, m));
}

/* Reads 25 or "25%". */
static int64_t read_percent(struct conf_read *r, const struct conf_member *m, int64_t min)
{
	struct slice text = slice_of_str(m->value->kind == CONF_KIND_STRING ? m->value->text : NULL);
	int64_t percent = m->value->integer;
	if (text.n && text.p[text.n - 1] == '%') text.n--;
	bool is_number = m->value->kind == CONF_KIND_INT || slice_to_i64(text, &percent) == OK;
	if (is_number && percent >= min && percent <= 100) return percent;
	conf_expected(r, m, min ? "a percentage from 1 to 100" : "a percentage from 0 to 100");
	return min;
}

/* Returns false after an error. */
static bool is_list(struct conf_read *r, const struct conf_member *m, size_t count_max)
{
	if (m->value->kind != CONF_KIND_ARRAY)
		conf_expected(r, m, "an array of maps");
	else if (m->value->count > count_max)
		conf_error(r->report, m->place, "%s: expected at most %zu, found %zu", m->name, count_max,
			m->value->count);
	return m->value->kind == CONF_KIND_ARRAY && m->value->count <= count_max;
}

/* Reads an item of a list by the rows of the section. Returns false after an error. */
static bool read_item(
	struct conf_read *r, const char *name, const struct conf_value *item, enum conf_section section, void *base)
{
	size_t errors = r->report->error_count;
	if (conf_is_map(
		    r, &(struct conf_member) { .name = name, .value = (void *)(uintptr_t)item, .place = item->place }))
		conf_read_map(r, section, item, base);
	return r->report->error_count == errors;
}

/* ---- exports ---- */

void conf_read_share_accounts(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct share_export *e = &((struct conf_export *)base)->rule;
	struct conf_strings names = { 0 };
	(void)row;
	conf_read_strings(r, m, &names);
	struct slice *accounts = conf_alloc_array(r, names.count, sizeof *accounts);
	for (size_t i = 0; i < names.count; i++) accounts[i] = slice_of_str(names.at[i]);
	e->accounts = accounts;
	e->account_count = names.count;
}

void conf_read_response_type(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct share_export *e = &((struct conf_export *)base)->rule;
	struct slice text = read_text(r, m);
	(void)row;
	if (slice_eq_nocase(text, SLICE("stream")))
		e->response = SHARE_STREAMED;
	else if (slice_eq_nocase(text, SLICE("chunk")) || slice_eq_nocase(text, SLICE("chunked")))
		e->response = SHARE_CHUNKED;
	else if (text.p && !slice_eq_nocase(text, SLICE("single")) && !slice_eq_nocase(text, SLICE("singleton")))
		conf_expected(r, m, row->expects);
}

void conf_read_latency_sampling(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	bool is_by_headers =
		m->value->kind == CONF_KIND_STRING && slice_eq_nocase(slice_of_str(m->value->text), SLICE("headers"));
	(void)row;
	((struct conf_export *)base)->rule.latency_percent = is_by_headers ? 0 : read_percent(r, m, 1);
}

void conf_read_latency(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_export *e = base;
	e->rule.latency_percent = 100;
	if (m->value->kind != CONF_KIND_MAP) {
		e->latency_subject = conf_read_string(r, m);
		return;
	}
	conf_read_map(r, row->block, m->value, e);
	if (!e->latency_subject) conf_error(r->report, m->place, "%s: expected a subject", m->name);
}

static bool export_complete(struct conf_export *e, struct buf *why)
{
	e->rule.kind = e->service ? SHARE_SERVICE : SHARE_STREAM;
	e->rule.subject = slice_of_str(e->service ? e->service : e->stream);
	e->rule.latency_subject = slice_of_str(e->latency_subject);
	e->rule.threshold_ns = (int64_t)e->threshold_ns;
	if (!e->service == !e->stream)
		buf_append_str(why, "expected either stream or service");
	else if (e->latency_subject && e->rule.response != SHARE_SINGLETON)
		buf_append_str(why, "latency needs the response type singleton");
	return why->n == 0 && share_export_check(&e->rule, why);
}

void conf_read_exports(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_account *account = base;
	struct share_rules *rules = &account->sharing;
	if (!is_list(r, m, SHARE_ENTRIES_MAX)) return;
	rules->exports = conf_alloc_array(r, m->value->count, sizeof *rules->exports);
	rules->export_count = 0;
	for (size_t i = 0; i < m->value->count; i++) {
		struct conf_export e = { 0 };
		struct buf why = { 0 };
		if (!read_item(r, m->name, m->value->items[i], row->block, &e)) continue;
		if (export_complete(&e, &why))
			rules->exports[rules->export_count++] = e.rule;
		else
			conf_error(r->report, m->value->items[i]->place, "%s: %s", m->name, buf_str(&why));
		buf_deinit(&why);
	}
}

/* ---- imports ---- */

void conf_read_import_source(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_import *i = base;
	i->source_count++;
	i->rule.kind = strcmp(row->name, "service") == 0 ? SHARE_SERVICE : SHARE_STREAM;
	if (conf_is_map(r, m)) conf_read_map(r, row->block, m->value, i);
}

/* Returns a static reason, or NULL. */
static const char *import_complete(struct conf_read *r, struct conf_import *i)
{
	struct slice prefix = slice_of_str(i->rule.kind == SHARE_STREAM ? i->prefix : NULL);
	struct buf local = { 0 };
	i->rule.account = slice_of_str(i->account);
	i->rule.subject = slice_of_str(i->subject);
	i->rule.local = slice_of_str(i->to);
	if (i->source_count != 1) return "expected either stream or service";
	if (i->rule.account.n == 0 || i->rule.subject.n == 0) return "expected an account and a subject";
	if (i->rule.kind == SHARE_SERVICE && i->rule.allows_trace) return "only the import of a stream has allow_trace";
	if (prefix.n == 0) return NULL;
	if (i->rule.local.n) return "expected either prefix or to, found both";
	if (prefix.p[prefix.n - 1] == '.') prefix.n--;
	if (!subject_is_literal(prefix)) return "expected a prefix without wildcards";
	buf_printf(&local, "%.*s.%s", SLICE_FMT(prefix), i->subject);
	i->rule.local = slice_of(arena_strndup(r->arena, local.p, local.n), local.n);
	buf_deinit(&local);
	return NULL;
}

void conf_read_imports(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_account *account = base;
	struct share_rules *rules = &account->sharing;
	if (!is_list(r, m, SHARE_ENTRIES_MAX)) return;
	rules->imports = conf_alloc_array(r, m->value->count, sizeof *rules->imports);
	account->import_places = conf_alloc_array(r, m->value->count, sizeof *account->import_places);
	rules->import_count = 0;
	for (size_t at = 0; at < m->value->count; at++) {
		const struct conf_value *item = m->value->items[at];
		struct conf_import i = { 0 };
		if (!read_item(r, m->name, item, row->block, &i)) continue;
		const char *problem = import_complete(r, &i);
		if (problem) {
			conf_error(r->report, item->place, "%s: %s", m->name, problem);
			continue;
		}
		account->import_places[rules->import_count] = item->place;
		rules->imports[rules->import_count++] = i.rule;
	}
}

/* ---- mappings ---- */

void conf_read_weight(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	((struct conf_destination *)base)->weight = read_percent(r, m, 0);
}

static void read_destination(struct conf_read *r, const char *name, const struct conf_value *v, struct share_mapping *m)
{
	struct conf_destination d = { .weight = -1 };
	if (!read_item(r, name, v, SECTION_DESTINATION, &d)) return;
	if (d.weight < 0 || !d.subject)
		conf_error(r->report, v->place, "%s: expected a destination and a weight", name);
	m->destinations[m->destination_count++] =
		(struct share_destination) { slice_of_str(d.subject), slice_of_str(d.cluster), d.weight };
}

static void read_mapping(struct conf_read *r, const struct conf_member *from, struct share_mapping *m)
{
	const struct conf_value *v = from->value;
	size_t errors = r->report->error_count, count = v->kind == CONF_KIND_ARRAY ? v->count : 1;
	struct buf why = { 0 };
	m->source = slice_of_str(arena_strndup(r->arena, from->name, strlen(from->name)));
	m->destinations = conf_alloc_array(r, count, sizeof *m->destinations);
	if (v->kind == CONF_KIND_STRING)
		m->destinations[m->destination_count++] =
			(struct share_destination) { .subject = read_text(r, from), .weight = 100 };
	for (size_t i = 0; v->kind != CONF_KIND_STRING && i < count; i++)
		read_destination(r, from->name, v->kind == CONF_KIND_ARRAY ? v->items[i] : v, m);
	if (r->report->error_count == errors && !share_mapping_check(m, &why))
		conf_error(r->report, from->place, "mappings: \"%.80s\": %s", from->name, buf_str(&why));
	buf_deinit(&why);
}

void conf_read_account_mappings(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct share_rules *rules = &((struct conf_account *)base)->sharing;
	(void)row;
	if (!conf_is_map(r, m)) return;
	if (m->value->count > SHARE_MAPPINGS_MAX) {
		conf_error(r->report, m->place, "%s: expected at most %d, found %zu", m->name, SHARE_MAPPINGS_MAX,
			m->value->count);
		return;
	}
	rules->mappings = conf_alloc_array(r, m->value->count, sizeof *rules->mappings);
	rules->mapping_count = 0;
	for (const struct conf_member *each = m->value->first; each; each = each->next)
		read_mapping(r, each, &rules->mappings[rules->mapping_count++]);
}

void conf_read_mappings(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	conf_read_account_mappings(r, row, m, &((struct conf *)base)->accounts[0]);
}

bool conf_mappings_differ(const struct conf *a, const struct conf *b)
{
	return !share_rules_equal(&a->accounts[0].sharing, &b->accounts[0].sharing);
}

/* ---- traces ---- */

void conf_read_trace_subject(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct share_rules *rules = &((struct conf_account *)base)->sharing;
	(void)row;
	rules->trace_subject = read_text(r, m);
	if (rules->trace_subject.p && !subject_is_literal(rules->trace_subject))
		conf_expected(r, m, "a subject without wildcards");
}

void conf_read_trace_sampling(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	((struct conf_account *)base)->sharing.trace_percent = read_percent(r, m, 1);
}

void conf_read_msg_trace(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	((struct conf_account *)base)->sharing.trace_percent = 100;
	if (m->value->kind == CONF_KIND_MAP)
		conf_read_map(r, row->block, m->value, base);
	else
		conf_read_trace_subject(r, row, m, base);
}

/* ---- checks across accounts ---- */

static struct slice shared_account_key(const void *item)
{
	return slice_of_str(((const struct conf_account *)item)->name);
}

static const struct share_rules *shared_rules_find(void *arg, struct slice name)
{
	const struct conf_account *account = map_get(arg, name);
	return account ? &account->sharing : NULL;
}

static void check_imports(struct conf_read *r, struct map *accounts, const struct conf_account *account)
{
	for (size_t at = 0; at < account->sharing.import_count; at++) {
		const struct share_import *i = &account->sharing.imports[at];
		const struct share_rules *exporter = shared_rules_find(accounts, i->account);
		struct buf why = { 0 };
		if (!exporter)
			buf_printf(&why, "there is no account %.*s", SLICE_FMT(i->account));
		else if (share_import_check(&account->sharing, i, shared_rules_find, accounts, &why))
			(void)share_grant_find(exporter, i, slice_of_str(account->name), &why);
		if (why.n)
			conf_error(r->report, account->import_places[at], "imports: \"%.*s\": %s",
				SLICE_FMT(slice_first(i->subject, 80)), buf_str(&why));
		buf_deinit(&why);
	}
}

static void check_exports(struct conf_read *r, const struct map *accounts, const struct conf_account *account)
{
	for (size_t at = 0; at < account->sharing.export_count; at++) {
		const struct share_export *e = &account->sharing.exports[at];
		for (size_t i = 0; i < e->account_count; i++)
			if (!map_get(accounts, e->accounts[i]))
				conf_error(r->report, account->place, "exports: \"%.*s\": there is no account %.*s",
					SLICE_FMT(slice_first(e->subject, 80)), SLICE_FMT(e->accounts[i]));
	}
}

void conf_check_sharing(struct conf_read *r)
{
	struct map accounts;
	if (r->report->error_count) return; /* a refused export would be reported again for its imports */
	map_init(&accounts, 0, shared_account_key);
	for (size_t i = 1; i < r->conf->account_count; i++) map_put(&accounts, &r->conf->accounts[i]);
	for (size_t i = 1; i < r->conf->account_count; i++) {
		check_exports(r, &accounts, &r->conf->accounts[i]);
		check_imports(r, &accounts, &r->conf->accounts[i]);
	}
	map_deinit(&accounts);
}
