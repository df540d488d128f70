/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the objects of the server as a file. Names and fields have a fixed order, so equal servers give equal files. */
#include "apply_internal.h"

#include <ctype.h>
#include <stdlib.h>
#include <yaml.h>

#include "thebes/station_settings.h"

struct writer {
	struct apply_operation *op;
	yaml_emitter_t emitter;
	json_t *variables; /* owned: the names that are taken */
};

static int writer_append(void *to, unsigned char *bytes, size_t n)
{
	buf_append(to, bytes, n);
	return 1;
}

/* Only a lack of memory and invalid UTF-8 can fail, and all texts come from JSON. */
static void writer_emit(struct writer *w, yaml_event_t *event, int is_made)
{
	int is_emitted = is_made && yaml_emitter_emit(&w->emitter, event);
	ASSERT(is_emitted);
}

static void writer_scalar(struct writer *w, const char *text, yaml_scalar_style_t style)
{
	yaml_event_t event;
	writer_emit(w, &event,
		yaml_scalar_event_initialize(&event, NULL, NULL, (const yaml_char_t *)text, -1, 1, 1, style));
}

/* Quotes what other readers of YAML would not take as a text. */
static void writer_text(struct writer *w, const char *text)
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

static void writer_begin(struct writer *w, const char *key /* may be NULL */, yaml_mapping_style_t style)
{
	yaml_event_t event;
	if (key) writer_text(w, key);
	writer_emit(w, &event, yaml_mapping_start_event_initialize(&event, NULL, NULL, 1, style));
}

static void writer_end(struct writer *w)
{
	yaml_event_t event;
	writer_emit(w, &event, yaml_mapping_end_event_initialize(&event));
}

/* ---- fields ---- */

static void item_write(struct writer *w, const struct apply_field *f, json_t *value)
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

static void map_write(struct writer *w, const struct apply_field *f, json_t *map)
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

static void list_write(struct writer *w, const struct apply_field *f, json_t *list)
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
static void secret_write(struct writer *w, const struct apply_entry *e, const char *key)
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

static void fields_write(struct writer *w, const struct apply_entry *e)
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

/* Writes the entries of a kind that follow the station at `at`. */
static void nested_write(struct writer *w, size_t at, enum apply_kind_id kind)
{
	const struct apply_operation *op = w->op;
	const struct apply_entry *station = op->entries[at];
	writer_begin(w, apply_kinds[kind]->section, YAML_BLOCK_MAPPING_STYLE);
	while (++at < op->entry_count && op->entries[at]->station == station) {
		if (op->entries[at]->kind != kind || op->entries[at]->is_left_out) continue;
		writer_begin(w, op->entries[at]->name, YAML_BLOCK_MAPPING_STYLE);
		fields_write(w, op->entries[at]);
		writer_end(w);
	}
	writer_end(w);
}

static void entry_write(struct writer *w, size_t at)
{
	const struct apply_entry *e = w->op->entries[at];
	writer_begin(w, e->name, YAML_BLOCK_MAPPING_STYLE);
	fields_write(w, e);
	if (e->is_queue) fields_write(w, e->workers);
	if (e->has_groups) nested_write(w, at, APPLY_GROUP);
	if (e->has_schedules) nested_write(w, at, APPLY_SCHEDULE);
	writer_end(w);
}

static void section_write(struct writer *w, enum apply_kind_id kind, bool of_queues)
{
	writer_begin(w, of_queues ? APPLY_QUEUES_SECTION : apply_kinds[kind]->section, YAML_BLOCK_MAPPING_STYLE);
	for (size_t i = 0; i < w->op->entry_count; i++) {
		const struct apply_entry *e = w->op->entries[i];
		if (e->kind == kind && e->is_queue == of_queues && !e->is_left_out) entry_write(w, i);
	}
	writer_end(w);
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

/* Returns true if the section `queues` has an entry. */
static bool queues_abbreviate(struct apply_operation *op)
{
	bool has_queues = false;
	for (size_t i = 0; i < op->entry_count; i++) {
		if (op->entries[i]->kind == APPLY_STATION) apply_queue_abbreviate(op, i);
		has_queues |= op->entries[i]->is_queue;
	}
	return has_queues;
}

/* Without tags or quotas their section is left out. */
static bool section_is_exported(const struct apply_operation *op, enum apply_kind_id kind)
{
	if (kind != APPLY_TAG && kind != APPLY_QUOTA)
		return !apply_kind_is_nested(kind) && !op->sections[kind].is_unknown;
	for (size_t i = 0; i < op->entry_count; i++)
		if (op->entries[i]->kind == kind && !op->entries[i]->is_left_out) return true;
	return false;
}

void apply_export(struct apply_operation *op, struct buf *to)
{
	struct writer w = { .op = op, .variables = json_object() };
	yaml_event_t event;
	if (op->entry_count) qsort(op->entries, op->entry_count, sizeof(struct apply_entry *), export_entry_order);
	for (size_t i = 0; i < op->entry_count; i++) entry_name_kept(op->entries[i]);
	const bool has_queues = queues_abbreviate(op);
	if (!yaml_emitter_initialize(&w.emitter)) mem_abort(sizeof w);
	yaml_emitter_set_output(&w.emitter, writer_append, to);
	yaml_emitter_set_unicode(&w.emitter, 1);
	yaml_emitter_set_width(&w.emitter, -1);
	writer_emit(&w, &event, yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING));
	writer_emit(&w, &event, yaml_document_start_event_initialize(&event, NULL, NULL, NULL, 1));
	writer_begin(&w, NULL, YAML_BLOCK_MAPPING_STYLE);
	for (enum apply_kind_id kind = 0; kind < APPLY_KIND_COUNT; kind++) {
		if (kind == APPLY_STATION && has_queues) section_write(&w, kind, true);
		if (section_is_exported(op, kind)) section_write(&w, kind, false);
	}
	writer_end(&w);
	writer_emit(&w, &event, yaml_document_end_event_initialize(&event, 1));
	writer_emit(&w, &event, yaml_stream_end_event_initialize(&event));
	yaml_emitter_delete(&w.emitter);
	json_decref(w.variables);
}
