/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the objects of the server as a file. Names and fields have a fixed order, so equal servers give equal files.
 *
 * Each step writes one object. The groups and recurring jobs of a station are read when it is next, and freed after it.
 * Only those of a possible queue are read beforehand, because they decide its section. */
#include "apply_internal.h"

#include <ctype.h>
#include <stdlib.h>
#include <yaml.h>

#include "thebes/station_settings.h"

struct apply_writer {
	struct apply_operation *op;
	yaml_emitter_t emitter;
	struct buf text;
	json_t *variables;  /* owned: the names that are taken */
	size_t known_count; /* of the entries that were read beforehand; later ones belong to `station` */

	enum apply_kind_id kind; /* of the section, in which op->at is the next entry */
	bool is_in_queues, is_section_open;

	struct apply_entry *station; /* borrowed: is being read or written; NULL: none */
	enum apply_kind_id nested;   /* the kind that is being written of it */
	size_t nested_at;
};

static int writer_append(void *to, unsigned char *bytes, size_t n)
{
	buf_append(to, bytes, n);
	return 1;
}

/* Only a lack of memory and invalid UTF-8 can fail, and all texts come from JSON. */
static void writer_emit(struct apply_writer *w, yaml_event_t *event, int is_made)
{
	int is_emitted = is_made && yaml_emitter_emit(&w->emitter, event);
	ASSERT(is_emitted);
}

static void writer_scalar(struct apply_writer *w, const char *text, yaml_scalar_style_t style)
{
	yaml_event_t event;
	writer_emit(w, &event,
		yaml_scalar_event_initialize(&event, NULL, NULL, (const yaml_char_t *)text, -1, 1, 1, style));
}

/* Quotes what other readers of YAML would not take as a text. */
static void writer_text(struct apply_writer *w, const char *text)
{
	static const char *const words[] = { "", "~", "null", "true", "false", "yes", "no", "on", "off", "y", "n", "<<",
		"=" };
	bool is_quoted = isdigit((uint8_t)*text) || (*text && strchr("+-.", *text));
	for (size_t i = 0; i < COUNT_OF(words); i++)
		is_quoted |= slice_eq_nocase(slice_of_str(text), slice_of_str(words[i]));
	writer_scalar(w, text,
		strchr(text, '\n') ? YAML_LITERAL_SCALAR_STYLE
		: is_quoted        ? YAML_SINGLE_QUOTED_SCALAR_STYLE
				   : YAML_ANY_SCALAR_STYLE);
}

static void writer_begin(struct apply_writer *w, const char *key /* may be NULL */, yaml_mapping_style_t style)
{
	yaml_event_t event;
	if (key) writer_text(w, key);
	writer_emit(w, &event, yaml_mapping_start_event_initialize(&event, NULL, NULL, 1, style));
}

static void writer_end(struct apply_writer *w)
{
	yaml_event_t event;
	writer_emit(w, &event, yaml_mapping_end_event_initialize(&event));
}

/* ---- fields ---- */

static void item_write(struct apply_writer *w, const struct apply_field *f, json_t *value)
{
	struct buf text = { 0 };
	apply_field_print(&text, f, value);
	if (json_is_string(value))
		writer_text(w, buf_str(&text));
	else
		writer_scalar(w, buf_str(&text), YAML_PLAIN_SCALAR_STYLE);
	buf_deinit(&text);
}

static int text_order(const void *a, const void *b) { return strcmp(*(const char *const *)a, *(const char *const *)b); }

static void map_write(struct apply_writer *w, const struct apply_field *f, json_t *map)
{
	const char **keys = mem_alloc((json_object_size(map) + 1) * sizeof *keys);
	size_t count = 0;
	for (void *at = json_object_iter(map); at; at = json_object_iter_next(map, at))
		keys[count++] = json_object_iter_key(at);
	qsort(keys, count, sizeof *keys, text_order);
	writer_begin(w, f->key, YAML_BLOCK_MAPPING_STYLE);
	for (size_t i = 0; i < count; i++) {
		writer_text(w, keys[i]);
		item_write(w, f, json_object_get(map, keys[i]));
	}
	writer_end(w);
	mem_free(keys);
}

static void list_write(struct apply_writer *w, const struct apply_field *f, json_t *list)
{
	yaml_event_t event;
	bool has_blanks = false;
	for (size_t i = 0; i < json_array_size(list); i++)
		has_blanks |= slice_find(slice_of_str(json_string_value(json_array_get(list, i))), ' ') >= 0;
	writer_text(w, f->key);
	writer_emit(w, &event,
		yaml_sequence_start_event_initialize(
			&event, NULL, NULL, 1, has_blanks ? YAML_BLOCK_SEQUENCE_STYLE : YAML_FLOW_SEQUENCE_STYLE));
	for (size_t i = 0; i < json_array_size(list); i++) item_write(w, f, json_array_get(list, i));
	writer_emit(w, &event, yaml_sequence_end_event_initialize(&event));
}

/* The users a-b and a_b must not share a variable, and so a password. */
static void secret_write(struct apply_writer *w, const struct apply_entry *e, const char *key)
{
	struct buf name = { 0 };
	buf_printf(&name, "%s_%s_%s", apply_kinds[e->kind]->word, e->name, key);
	for (size_t i = 0; i < name.n; i++) name.p[i] = isalnum(name.p[i]) ? (uint8_t)toupper(name.p[i]) : '_';
	size_t n = name.n;
	for (unsigned number = 2; json_object_get(w->variables, buf_str(&name)); number++) {
		name.n = n;
		buf_printf(&name, "_%u", number);
	}
	json_field_set(w->variables, buf_str(&name), json_true());
	writer_begin(w, key, YAML_FLOW_MAPPING_STYLE);
	writer_text(w, "env");
	writer_text(w, buf_str(&name));
	writer_end(w);
	buf_deinit(&name);
}

static void fields_write(struct apply_writer *w, const struct apply_entry *e)
{
	for (const struct apply_field *f = apply_kinds[e->kind]->fields; f->key; f++) {
		json_t *value = json_object_get(e->current, f->key);
		if (f->type == APPLY_SECRET ? apply_entry_has_secret(e, f->key) : apply_value_is_secret(f, value)) {
			secret_write(w, e, f->key);
		} else if (json_is_object(value)) {
			map_write(w, f, value);
		} else if (json_is_array(value)) {
			list_write(w, f, value);
		} else if (value) {
			writer_text(w, f->key);
			item_write(w, f, value);
		}
	}
}

/* ---- sections ---- */

/* Each station is followed by its groups and recurring jobs. */
static int export_entry_order(const void *left, const void *right)
{
	const struct apply_entry *a = *(struct apply_entry *const *)left, *b = *(struct apply_entry *const *)right;
	const struct apply_entry *outer_a = a->station ? a->station : a, *outer_b = b->station ? b->station : b;
	if (outer_a->kind != outer_b->kind) return outer_a->kind < outer_b->kind ? -1 : 1;
	if (outer_a != outer_b) return strcmp(outer_a->name, outer_b->name);
	if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
	return strcmp(a->name, b->name);
}

/* Names the settings that an existing object would keep, also where they have their default. */
static void entry_name_kept(struct apply_entry *e)
{
	if (e->kind != APPLY_STATION && e->kind != APPLY_GROUP) return;
	for (const struct apply_field *f = apply_kinds[e->kind]->fields; f->key; f++) {
		if (!setting_is_kept(f->key, e->current)) continue;
		json_t *value = apply_field_value(f, e->current);
		ASSERT(value || f->type == APPLY_DURATIONS);
		json_field_set(e->current, f->key, value ? value : json_array());
	}
}

static void entry_write(struct apply_writer *w, struct apply_entry *e)
{
	writer_begin(w, e->name, YAML_BLOCK_MAPPING_STYLE);
	if (!e->is_queue) entry_name_kept(e);
	fields_write(w, e);
	json_decref(e->current);
	e->current = NULL;
}

static void entries_sort(struct apply_operation *op, size_t first)
{
	if (op->entries.count == first) return;
	qsort(op->entries.items + first, op->entries.count - first, sizeof(struct apply_entry *), export_entry_order);
}

static bool station_has_nested(const struct apply_entry *station, enum apply_kind_id kind)
{
	return kind == APPLY_GROUP ? station->has_groups : station->has_schedules;
}

static void nested_begin(struct apply_writer *w, enum apply_kind_id kind)
{
	w->nested = kind;
	if (station_has_nested(w->station, kind)) writer_begin(w, apply_kinds[kind]->section, YAML_BLOCK_MAPPING_STYLE);
}

static void station_begin(struct apply_writer *w)
{
	struct apply_operation *op = w->op;
	entries_sort(op, w->known_count);
	w->nested_at = op->entries.count > w->known_count ? w->known_count : op->at;

	entry_write(w, w->station);
	if (w->station->is_queue) {
		entry_name_kept(w->station->workers);
		fields_write(w, w->station->workers);
	}
	nested_begin(w, APPLY_GROUP);
}

static void nested_step(struct apply_writer *w)
{
	struct apply_operation *op = w->op;
	struct apply_entry *e = w->nested_at < op->entries.count ? op->entries.items[w->nested_at] : NULL;
	const bool is_open = station_has_nested(w->station, w->nested);
	if (e && e->station == w->station && e->kind == w->nested) {
		w->nested_at++;
		if (!is_open || e->is_left_out) return;
		entry_write(w, e);
		writer_end(w);
		return;
	}

	if (is_open) writer_end(w);
	if (w->nested == APPLY_GROUP) {
		nested_begin(w, APPLY_SCHEDULE);
		return;
	}
	writer_end(w);
	apply_drop_nested(op, w->known_count);
	w->station = NULL;
}

/* Without tags or quotas their section is left out. */
static bool section_is_exported(const struct apply_operation *op, enum apply_kind_id kind)
{
	if (kind != APPLY_TAG && kind != APPLY_QUOTA)
		return !apply_kind_is_nested(kind) && !op->sections[kind].is_unknown;
	for (size_t i = 0; i < op->entries.count; i++)
		if (op->entries.items[i]->kind == kind && !op->entries.items[i]->is_left_out) return true;
	return false;
}

static void section_open(struct apply_writer *w)
{
	if (w->is_section_open) return;
	writer_begin(
		w, w->is_in_queues ? APPLY_QUEUES_SECTION : apply_kinds[w->kind]->section, YAML_BLOCK_MAPPING_STYLE);
	w->is_section_open = true;
}

/* The section `queues` precedes the stations, and is opened by its first entry. */
static void section_enter(struct apply_writer *w, enum apply_kind_id kind, bool of_queues)
{
	if (w->is_section_open) writer_end(w);
	w->kind = kind;
	w->is_in_queues = of_queues;
	w->is_section_open = false;
	w->op->at = 0;
	if (kind < APPLY_KIND_COUNT && !of_queues && section_is_exported(w->op, kind)) section_open(w);
}

/* Returns NULL at the end of the section. */
static struct apply_entry *section_next(struct apply_writer *w)
{
	struct apply_operation *op = w->op;
	while ((w->is_section_open || w->is_in_queues) && op->at < w->known_count) {
		struct apply_entry *e = op->entries.items[op->at++];
		if (e->kind != w->kind || e->is_left_out) continue;
		if (w->is_in_queues ? e->is_queue || apply_station_may_be_queue(e) : !e->is_queue) return e;
	}
	return NULL;
}

static void section_step(struct apply_writer *w)
{
	struct apply_entry *e = section_next(w);
	if (!e) {
		const enum apply_kind_id next = w->is_in_queues ? APPLY_STATION : w->kind + 1;
		section_enter(w, next, next == APPLY_STATION && !w->is_in_queues);
		return;
	}
	if (e->kind != APPLY_STATION) {
		entry_write(w, e);
		writer_end(w);
		return;
	}

	if (w->is_in_queues) {
		entry_name_kept(e);
		apply_queue_abbreviate(w->op, w->op->at - 1);
		if (!e->is_queue) return;
		section_open(w);
	}
	w->station = e;
	w->nested = APPLY_STATION;
	apply_station_read_nested(w->op, e);
}

/* ---- the file ---- */

static struct apply_writer *writer_new(struct apply_operation *op)
{
	struct apply_writer *w = NEW(struct apply_writer);
	yaml_event_t event;
	*w = (struct apply_writer) { .op = op, .variables = json_object(), .known_count = op->entries.count };
	entries_sort(op, 0);

	if (!yaml_emitter_initialize(&w->emitter)) mem_abort(sizeof *w);
	yaml_emitter_set_output(&w->emitter, writer_append, &w->text);
	yaml_emitter_set_unicode(&w->emitter, 1);
	yaml_emitter_set_width(&w->emitter, -1);
	writer_emit(w, &event, yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING));
	writer_emit(w, &event, yaml_document_start_event_initialize(&event, NULL, NULL, NULL, 1));
	writer_begin(w, NULL, YAML_BLOCK_MAPPING_STYLE);
	section_enter(w, 0, false);
	return w;
}

static json_t *writer_finish(struct apply_writer *w)
{
	yaml_event_t event;
	writer_end(w);
	writer_emit(w, &event, yaml_document_end_event_initialize(&event, 1));
	writer_emit(w, &event, yaml_stream_end_event_initialize(&event));
	json_t *text = json_string_nocheck(buf_str(&w->text));
	buf_deinit(&w->text);
	return text;
}

json_t *apply_export_step(struct apply_operation *op)
{
	struct apply_writer *w = op->writer;
	if (!w)
		op->writer = writer_new(op);
	else if (w->kind == APPLY_KIND_COUNT)
		return writer_finish(w);
	else if (!w->station)
		section_step(w);
	else if (w->nested == APPLY_STATION)
		station_begin(w);
	else
		nested_step(w);
	return NULL;
}

void apply_writer_free(struct apply_writer *w)
{
	if (!w) return;
	yaml_emitter_delete(&w->emitter);
	buf_deinit(&w->text);
	json_decref(w->variables);
	mem_free(w);
}
