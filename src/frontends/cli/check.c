/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes check DIR`: the offline check of a store (log_check), printed as text or JSON. Exit code 0: intact, 1:
 * damaged, 2: not checked because of an error. */
#include "key_file.h"

#include <stdio.h>
#include <unistd.h>

#include "thebes/auth.h"
#include "thebes/base/command_words.h"
#include "thebes/consumer_offline.h"
#include "thebes/io_uv.h"
#include "thebes/log.h"
#include "thebes/catalogue.h"

enum { EXIT_WHOLE = 0, EXIT_DAMAGED = 1, EXIT_UNCHECKED = 2 };

struct checking {
	const struct options *o; /* borrowed */
	struct catalogue_names names;
	ARRAY(uint64_t) damaged; /* damaged groups, in the order reported */
};

static void note_damaged(struct checking *c, uint64_t group)
{
	for (size_t i = c->damaged.count; i > 0; i--)
		if (c->damaged.items[i - 1] == group) return;
	array_push(&c->damaged, group);
}

static void finding_add_loss(json_t *row, const struct group_loss *loss)
{
	json_t *ranges = json_array();
	for (unsigned i = 0; i < loss->range_count; i++)
		(void)json_array_append_new(ranges, json_pack("{s:I, s:I}", "first", (json_int_t)loss->ranges[i].first,
							    "last", (json_int_t)loss->ranges[i].last));
	(void)json_object_set_new(row, "lost", json_integer((json_int_t)loss->count));
	(void)json_object_set_new(row, "lost_ranges", ranges);
}

static void print_finding_json(const struct checking *c, const struct log_finding *f)
{
	const char *account, *stream = catalogue_names_find(&c->names, f->group, &account);
	json_t *row = json_pack("{s:s, s:s}", "kind", f->is_damage ? "damage" : "note", "what", f->what);
	if (f->group) (void)json_object_set_new(row, "group", json_integer((json_int_t)f->group));
	if (stream) (void)json_object_set_new(row, "stream", json_string(stream));
	if (stream) (void)json_object_set_new(row, "account", json_string(account));
	if (f->from) (void)json_object_set_new(row, "from", json_integer((json_int_t)f->from));
	if (f->from && f->to != UINT64_MAX) (void)json_object_set_new(row, "to", json_integer((json_int_t)f->to));
	if (f->file) {
		(void)json_object_set_new(row, "file", json_string(f->file));
		(void)json_object_set_new(row, "offset", json_integer((json_int_t)f->offset));
	}
	if (f->missing) finding_add_loss(row, f->missing);
	(void)output_json(row);
	json_decref(row);
}

/* Appends " stream orders", " the catalogue of streams", or " group 7" if its name is unknown. */
static void print_group(struct buf *line, const struct checking *c, uint64_t group)
{
	const char *account, *stream = catalogue_names_find(&c->names, group, &account);
	if (group == CATALOGUE_GROUP)
		buf_append_str(line, " the catalogue of streams");
	else if (stream)
		buf_printf(line, " stream %s", stream);
	else
		buf_printf(line, " group %llu", (unsigned long long)group);
	if (stream && !slice_eq_str(AUTH_ACCOUNT_GLOBAL, account)) buf_printf(line, " of account %s", account);
}

static void print_finding_text(const struct checking *c, const struct log_finding *f)
{
	struct buf line = { 0 };
	buf_append_str(&line, f->is_damage ? "damage:" : "note:");
	if (f->group) print_group(&line, c, f->group);
	if (f->from && f->to == UINT64_MAX)
		buf_printf(&line, " from index %llu on", (unsigned long long)f->from);
	else if (f->from && f->to == f->from)
		buf_printf(&line, " index %llu", (unsigned long long)f->from);
	else if (f->from)
		buf_printf(&line, " index %llu..%llu", (unsigned long long)f->from, (unsigned long long)f->to);
	if (f->file) buf_printf(&line, " %s at %llu", f->file, (unsigned long long)f->offset);
	(void)printf("%s%s %s\n", buf_str(&line), f->group || f->file ? ":" : "", f->what);
	buf_deinit(&line);
}

static void print_finding(void *arg, const struct log_finding *f)
{
	struct checking *c = arg;
	if (f->is_damage && f->group) note_damaged(c, f->group);
	if (c->o->json)
		print_finding_json(c, f);
	else
		print_finding_text(c, f);
}

/* Prints the command that shows the losses of a damaged stream. */
static void print_advice(const struct checking *c, uint64_t group)
{
	const char *account, *stream = catalogue_names_find(&c->names, group, &account);
	struct buf line = { 0 };
	print_group(&line, c, group);
	if (stream) {
		buf_append_str(&line, " is damaged. Start the server; then this shows which messages are lost: thebes "
				      "station recover ");
		words_append_name(&line, stream);
	} else if (group == CATALOGUE_GROUP) {
		buf_append_str(&line,
			" is damaged. Start the server; then this shows the consequences: thebes catalogue recover");
	} else {
		buf_append_str(&line, " is damaged, and the catalogue does not say which stream it is");
	}
	(void)printf("%s\n", buf_str(&line) + 1);
	buf_deinit(&line);
}

static void check_print_report(const struct options *o, bool is_whole, const struct log_check_report *r)
{
	if (!o->json) {
		(void)printf("%s: %llu groups, %llu segments, %llu values of state, %.1f MiB compared; %llu damages, "
			     "%llu notes\n",
			is_whole ? "whole" : "damaged", (unsigned long long)r->groups, (unsigned long long)r->segments,
			(unsigned long long)r->values, (double)r->bytes / (double)MIB, (unsigned long long)r->damages,
			(unsigned long long)r->notes);
		return;
	}
	json_t *row = json_pack("{s:s, s:b, s:I, s:I, s:I, s:I, s:I, s:I}", "kind", "report", "whole", is_whole,
		"groups", (json_int_t)r->groups, "segments", (json_int_t)r->segments, "values", (json_int_t)r->values,
		"bytes", (json_int_t)r->bytes, "damages", (json_int_t)r->damages, "notes", (json_int_t)r->notes);
	(void)output_json(row);
	json_decref(row);
}

/* A server keeps its store in a subdirectory of the configured directory; both are accepted. */
static void check_store_dir(struct buf *dir, const char *named)
{
	buf_printf(dir, "%s/jetstream", named);
	if (access(buf_str(dir), F_OK) == 0) return;
	buf_clear(dir);
	buf_append_str(dir, named);
}

static int checking_run(const struct options *o, const char *key)
{
	struct io *io;
	struct log_check_report report;
	char why[1024];
	if (io_uv_new(&io) != OK) {
		(void)cli_fail(o, "no event loop: %s", err_text(ERR_FILES));
		return EXIT_UNCHECKED;
	}
	struct buf dir = { 0 };
	check_store_dir(&dir, o->args[0]);
	struct checking c = { .o = o };
	catalogue_names_init(&c.names);
	const struct log_visitor look = { CATALOGUE_GROUP, catalogue_names_value, catalogue_names_command, &c.names,
		&offline_stream_reader };
	enum err e = log_check(io, buf_str(&dir), key, &state_lmdb, &look, print_finding, &c, &report, why, sizeof why);
	for (size_t i = 0; i < c.damaged.count && !why[0] && !o->json; i++) print_advice(&c, c.damaged.items[i]);
	catalogue_names_deinit(&c.names);
	array_deinit(&c.damaged);
	buf_deinit(&dir);
	io_uv_free(io);
	if (e != OK && why[0]) {
		(void)cli_fail(o, "%s", why);
		return EXIT_UNCHECKED;
	}
	check_print_report(o, e == OK, &report);
	return e == OK ? EXIT_WHOLE : EXIT_DAMAGED;
}

int cli_check(struct nats_conn *conn, const struct options *o)
{
	struct buf key = { 0 };
	(void)conn;
	int code = cli_key_read(o, option_text(o, "key-file"), &key) ? checking_run(o, cli_key_text(&key))
								     : EXIT_UNCHECKED;
	buf_deinit(&key);
	return code;
}
