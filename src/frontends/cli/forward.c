/* SPDX-License-Identifier: Apache-2.0 */
/* Runs each FORWARD_COMMAND of operations.def. */
#include "forward.h"
#include "stations/stations.h"

/* ---- templates ---- */

static void member_print(struct buf *to, json_t *answer, const char *path)
{
	if (json_is_integer(json_get_field(answer, path)))
		buf_printf(to, "%lld", json_get_number(answer, path));
	else
		buf_append_str(to, json_get_text(answer, path));
}

/* Replaces the content of `to`, and returns it. */
static const char *template_fill(struct buf *to, const char *form, const struct options *o, json_t *answer)
{
	buf_clear(to);
	for (const char *open; (open = strchr(form, '{')) != NULL;) {
		const char *close = strchr(open, '}');
		char key[64];
		uint64_t index;
		ASSERT(close);
		(void)snprintf(key, sizeof key, "%.*s", (int)(close - open - 1), open + 1);
		buf_append_slice(to, slice_of(form, (size_t)(open - form)));
		if (slice_to_u64(slice_of_str(key), &index) != OK)
			member_print(to, answer, key);
		else if (index < o->arg_count)
			buf_append_str(to, o->args[index]);
		form = close + 1;
	}
	buf_append_str(to, form);
	return buf_str(to);
}

/* ---- nouns ---- */

static const struct noun any_noun = { .words = "an object" };

bool noun_check_name(const struct noun *noun, const struct options *o, const char *name)
{
	if (name_is_token(name)) return true;
	(void)cli_usage_error(o, "the name of %s has letters, digits, '_' and '-'", noun->words);
	return false;
}

int noun_fail(const struct noun *noun, const struct options *o, const char *name, const struct api_failure *f)
{
	json_t *values =
		json_pack("{s:o*,s:o}", "name", json_string_nocheck(name), "error", json_string_nocheck(f->text));
	const char *form = "{error}";
	struct buf text = { 0 };
	for (size_t i = 0; i < COUNT_OF(noun->refusals) && noun->refusals[i].text; i++)
		if (f->code == js_error_code(noun->refusals[i].id)) form = noun->refusals[i].text;
	(void)cli_fail(o, "%s", template_fill(&text, form, o, values));
	buf_deinit(&text);
	json_decref(values);
	return EXIT_FAILED;
}

json_t *noun_request(const struct noun *noun, struct nats_conn *conn, const struct options *o, const char *subject,
	const char *name, json_t *body)
{
	struct api_failure f;
	struct options patient = *o;
	patient.timeout_ns += noun->wait_ns;
	json_t *answer = api_try(conn, &patient, body, &f, "%s%s%s", subject, name ? "." : "", name ? name : "");
	if (!answer) (void)noun_fail(noun, o, name || o->arg_count == 0 ? name : o->args[0], &f);
	(void)json_object_del(answer, "type");
	if (noun->hides_success) (void)json_object_del(answer, "success");
	return answer;
}

/* ---- the request ---- */

static const struct noun *forward_noun(const struct forward_command *row) { return row->noun ? row->noun : &any_noun; }

static bool forward_check_names(const struct forward_command *row, const struct options *o)
{
	for (const char *at = strchr(row->subject, '{'); at; at = strchr(at + 1, '{')) {
		unsigned index = (unsigned)(at[1] - '0');
		ASSERT(index < o->arg_count);
		if (!noun_check_name(forward_noun(row), o, o->args[index])) return false;
	}
	return true;
}

static int forward_fill_body(const struct forward_command *row, const struct options *o, json_t *body)
{
	for (unsigned i = 0; i < o->arg_count && i < COUNT_OF(row->arguments); i++)
		if (row->arguments[i] && json_object_set_new(body, row->arguments[i], json_string(o->args[i])) != 0)
			return cli_fail(o, "\"%s\" is not UTF-8", o->args[i]);
	const int code = options_fill_body(o, body);
	return code == EXIT_DONE && row->prepare ? row->prepare(o, body) : code;
}

static int forward_confirm(const struct forward_command *row, const struct options *o)
{
	struct buf text = { 0 };
	int code = EXIT_DONE;
	if (row->purpose && !cli_can_confirm(o))
		code = cli_usage_error(o, "to %s, give -y: standard input is not a terminal",
			template_fill(&text, row->purpose, o, NULL));
	else if (row->question && !cli_confirm(o, "%s", template_fill(&text, row->question, o, NULL)))
		code = EXIT_FAILED;
	buf_deinit(&text);
	return code;
}

static json_t *forward_request(
	const struct forward_command *row, struct nats_conn *conn, const struct options *o, json_t *members)
{
	struct buf text = { 0 };
	struct options patient = *o;
	patient.timeout_ns += row->wait_ns;
	const char *subject = template_fill(&text, row->subject, o, NULL);
	json_t *body = json_object_size(members) ? json_incref(members) : NULL;
	json_t *answer = row->send ? row->send(conn, &patient, subject, body)
				   : noun_request(forward_noun(row), conn, &patient, subject, NULL, body);
	(void)json_object_del(answer, "type");
	buf_deinit(&text);
	return answer;
}

/* ---- the output ---- */

int answer_print(const struct options *o, json_t *answer, show_fn *show)
{
	if (!answer) return EXIT_FAILED;
	(void)json_object_del(answer, "type");
	if (o->json)
		(void)output_json(answer);
	else
		show(o, answer);
	json_decref(answer);
	return EXIT_DONE;
}

/* Works like a row_fn. */
static void columns_add_row(struct table *table, const struct list_column *columns, json_t *item)
{
	struct buf cell = { 0 };
	for (const struct list_column *c = columns; c->title && !item; c++)
		table_add_columns(table, &(struct column) { c->title, c->width, 0 }, 1);
	if (!item) return;

	for (const struct list_column *c = columns; c->title; c++) {
		member_print(&cell, item, c->member);
		table_add_buf(table, &cell);
	}
	table_end_row(table, "");
}

static void forward_add_row(
	const struct forward_command *row, struct table *table, const struct options *o, json_t *item)
{
	if (o->json && item)
		(void)output_json(item);
	else if (row->add_row)
		row->add_row(table, o, item);
	else
		columns_add_row(table, row->columns, item);
}

static void forward_print(const struct forward_command *row, const struct options *o, json_t *value)
{
	struct buf line = { 0 };
	if (o->json)
		(void)output_json(value);
	else if (row->show)
		row->show(o, value);
	else
		output_line("%s", template_fill(&line, row->done, o, value));
	buf_deinit(&line);
}

static int forward_list(
	const struct forward_command *row, struct nats_conn *conn, const struct options *o, json_t *body)
{
	struct table table;
	int code = EXIT_DONE;
	table_init(&table, NULL, 0);
	forward_add_row(row, &table, o, NULL);

	for (json_int_t offset = 0, total = 1; offset < total;) {
		if (row->is_paged) json_field_set(body, "offset", json_integer(offset));
		json_t *page = forward_request(row, conn, o, body), *items = json_object_get(page, row->list);
		size_t count = json_array_size(items);
		if (!page) {
			code = EXIT_FAILED;
			break;
		}

		if (offset == 0 && row->warn) row->warn(o, page);
		if (offset == 0 && !o->json && count == 0) output_line("%s", row->empty);
		for (size_t i = 0; i < count; i++) forward_add_row(row, &table, o, json_array_get(items, i));
		offset += (json_int_t)count;
		total = row->is_paged && count ? json_get_number(page, "total") : 0;
		json_decref(page);
	}

	table_finish(&table);
	return code;
}

static int forward_once(
	const struct forward_command *row, struct nats_conn *conn, const struct options *o, json_t *body)
{
	json_t *answer = forward_request(row, conn, o, body);
	if (!answer) return EXIT_FAILED;
	json_t *outcome =
		o->json && row->outcome ? json_pack("{s:s,s:b}", "name", o->args[0], row->outcome, true) : NULL;
	if (row->warn) row->warn(o, answer);
	forward_print(row, o, outcome ? outcome : answer);
	int code = row->verdict ? row->verdict(o, answer) : EXIT_DONE;
	json_decref(outcome);
	json_decref(answer);
	return code;
}

static int forward_run(const struct forward_command *row, struct nats_conn *conn, const struct options *o)
{
	ASSERT(row->list ? row->columns || row->add_row : row->done || row->show);
	if (row->needs_thebes && !conn->info.thebes.n) return cli_fail(o, "%s", row->needs_thebes);
	if (!forward_check_names(row, o)) return EXIT_USAGE;
	json_t *body = row->fixed ? json_loads(row->fixed, 0, NULL) : json_object();
	ASSERT(body);
	int code = forward_fill_body(row, o, body);
	if (code == EXIT_DONE && row->caution) row->caution(conn, o);
	if (code == EXIT_DONE) code = forward_confirm(row, o);
	if (code == EXIT_DONE) code = row->list ? forward_list(row, conn, o, body) : forward_once(row, conn, o, body);
	json_decref(body);
	return code;
}

/* clang-format off */
#define TO(...) .subject = __VA_ARGS__
#define COLUMNS(...) .columns = (const struct list_column[]) { __VA_ARGS__, { 0 } }
/* clang-format on */
#define FORWARD_COMMAND(name, words, arguments, least, most, section, help, examples, to)                              \
	static const struct forward_command row_##name = { to };                                                       \
	int cli_##name(struct nats_conn *conn, const struct options *o) { return forward_run(&row_##name, conn, o); }
#include "thebes/operations.def"
