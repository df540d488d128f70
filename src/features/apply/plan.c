/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the file with the server, for every kind alike, and orders the changes. */
#include "apply_internal.h"

#include <ctype.h>
#include <stdlib.h>

#include "thebes/station.h"
#include "thebes/station_queue.h"

enum { TOKEN_BYTES_MAX = 128 };

/* ---- names ---- */

void apply_name_print_lower(struct buf *to, struct slice name)
{
	for (size_t i = 0; i < name.n; i++) buf_append_byte(to, (uint8_t)tolower(name.p[i]));
}

const char *apply_token_problem(const char *name)
{
	size_t n = 0;
	while (isalnum((uint8_t)name[n]) || name[n] == '_' || name[n] == '-') n++;
	return n > 0 && n <= TOKEN_BYTES_MAX && !name[n] ? NULL : "use letters, digits, '_' and '-'";
}

const char *apply_station_name_problem(const char *name)
{
	return station_name_problem(slice_of_str(name))
		       ? "use 1 to 128 letters, digits, '_', '-' and '.', with a letter or a digit at both ends"
		       : NULL;
}

/* ---- references ---- */

json_t *apply_reference_read(
	struct apply_operation *op, json_t *reference, const char *schema_type, struct buf *problem)
{
	if (json_get_field(reference, "text")) return json_incref(json_get_field(reference, "text"));
	bool is_file = json_get_field(reference, "file") != NULL;
	const struct apply_reference r = { is_file, json_get_text(reference, is_file ? "file" : "env"), schema_type };
	struct buf text = { 0 };
	json_t *value = NULL;
	if (op->text_bytes > APPLY_TEXT_BYTES_MAX) {
		buf_printf(problem, "the texts have more than %d MiB together", APPLY_TEXT_BYTES_MAX >> 20);
	} else if (op->options.read(op->options.owner, &r, &text, problem)) {
		value = text.n && slice_find(buf_slice(&text), 0) < 0 ? json_string(buf_str(&text)) : NULL;
		if (!value) buf_printf(problem, "%s is empty, or not UTF-8 text", r.name);
	}
	op->text_bytes += text.n;
	buf_deinit(&text);
	return value;
}

void apply_reference_miss(struct apply_operation *op, json_t *reference)
{
	json_t *missing = json_get_field(op->result, "missing");
	for (size_t i = 0; i < json_array_size(missing); i++)
		if (json_equal(json_array_get(missing, i), reference)) return;
	if (json_array_size(missing) < APPLY_PROBLEMS_MAX) (void)json_array_append(missing, reference);
}

/* ---- secrets: the server never returns one, so only its presence is compared ---- */

bool apply_entry_has_secret(const struct apply_entry *e, const char *key)
{
	json_t *names = json_object_get(e->server, "secrets");
	for (size_t i = 0; i < json_array_size(names); i++)
		if (slice_eq_str(slice_of_str(json_string_value(json_array_get(names, i))), key)) return true;
	return false;
}

static void secret_set(struct apply_entry *e, const char *key, json_t *value /* taken */)
{
	json_field_set(e->changed, key,
		json_pack("{s:s,s:s*,s:s*,s:b}", "field", key, "before",
			apply_entry_has_secret(e, key) ? "(secret)" : NULL, "after",
			json_is_null(value) ? NULL : "(secret)", "is_secret", true));
	json_field_set(e->secrets, key, value);
}

static void secret_compare(struct apply_operation *op, struct apply_entry *e, const struct apply_field *f)
{
	json_t *reference = json_object_get(e->references, f->key);
	bool exists = apply_entry_has_secret(e, f->key);
	const char *cause = NULL;
	for (size_t i = 0; i < COUNT_OF(f->bound_to); i++)
		if (f->bound_to[i] && apply_entry_changes(e, f->bound_to[i])) cause = f->bound_to[i];
	bool is_kept = exists && !cause;
	if (json_is_null(reference)) {
		if (exists) secret_set(e, f->key, json_null());
		return;
	}
	if (!reference && exists && !is_kept)
		(void)apply_refuse(op, e, cause, "a new %s clears the %s: name it again, or write `%s: none`", cause,
			f->key, f->key);
	if (!reference || (is_kept && !op->options.updates_secrets)) return;
	struct buf problem = { 0 };
	json_t *text = apply_reference_read(op, reference, NULL, &problem);
	const char *all = json_string_value(text);
	if (text) {
		secret_set(e, f->key, f->has_lines ? json_incref(text) : json_stringn(all, strcspn(all, "\r\n")));
	} else if (is_kept) {
		apply_warn(op, e, "its %s is kept: %s", f->key, buf_str(&problem));
	} else {
		(void)apply_refuse(op, e, f->key, "%s: %s", f->key, buf_str(&problem));
	}
	if (!text) apply_reference_miss(op, reference);
	json_decref(text);
	buf_deinit(&problem);
}

void apply_secrets_compare(struct apply_operation *op, struct apply_entry *e)
{
	for (const struct apply_field *f = apply_kinds[e->kind]->fields; f->key; f++)
		if (f->type == APPLY_SECRET) secret_compare(op, e, f);
}

/* ---- fields ---- */

static json_t *value_show(const struct apply_field *f, json_t *value)
{
	struct buf text = { 0 };
	if (!value) return NULL;
	if (apply_value_is_secret(f, value)) return json_string("(secret)");
	apply_field_print(&text, f, value);
	json_t *shown = json_string(buf_str(&text));
	buf_deinit(&text);
	return shown;
}

static void field_compare(struct apply_operation *op, struct apply_entry *e, const struct apply_field *f)
{
	bool is_given = json_object_get(e->wanted, f->key) != NULL;
	if (e->current ? f->is_uncompared || (f->is_kept && !is_given) : !is_given) return;
	json_t *before = e->current ? apply_field_value(f, e->current) : NULL, *after = apply_field_value(f, e->wanted);
	if ((before || after) && !json_equal(before, after)) {
		json_t *row = json_pack("{s:s,s:o*,s:o*}", "field", f->key, "before", value_show(f, before), "after",
			value_show(f, after));
		json_field_set(e->changed, f->key, row);
		if (e->current && f->is_fixed)
			(void)apply_refuse(op, e, f->key,
				"%s cannot be changed from %s to %s: keep it, or use a new %s with another name",
				f->key, before ? json_get_text(row, "before") : "none",
				after ? json_get_text(row, "after") : "none", apply_kinds[e->kind]->word);
	}
	json_decref(before);
	json_decref(after);
}

static void entry_compare_fields(struct apply_operation *op, struct apply_entry *e)
{
	const struct apply_kind *k = apply_kinds[e->kind];
	e->changed = json_object();
	e->secrets = json_object();
	if (k->settle) k->settle(op, e);
	json_t *tidy = apply_fields_tidy(k->fields, e->wanted);
	json_decref(e->wanted);
	e->wanted = tidy;
	if (e->has_problems) return;
	for (const struct apply_field *f = k->fields; f->key; f++)
		if (f->type != APPLY_SECRET) field_compare(op, e, f);
	apply_secrets_compare(op, e);
	apply_owner_compare(op, e);
	if (!e->current)
		e->action = APPLY_CREATE;
	else if (json_object_size(e->changed) || e->is_partial)
		e->action = APPLY_UPDATE;
}

static bool entry_is_pruned(struct apply_operation *op, const struct apply_entry *e)
{
	const struct apply_section *s = &op->sections[e->kind];
	if (!op->options.prunes || !s->is_given || s->is_unknown) return false;
	const bool is_queue = settings_are_of_queue(e->current) && json_get_flag(e->current, "by_name");
	if (e->kind == APPLY_STATION && !op->lists_all_stations && !is_queue) return false;
	if (e->station && !(e->kind == APPLY_GROUP ? e->station->has_groups : e->station->has_schedules)) return false;
	if (e->kind != APPLY_USER || !slice_eq_str(op->options.caller, e->name)) return true;
	apply_warn(op, e, "it is not removed, because it applies the file");
	return false;
}

void apply_entry_compare(struct apply_operation *op, struct apply_entry *e)
{
	static const char *const actions[] = {
		[APPLY_CREATE] = "create", [APPLY_UPDATE] = "update", [APPLY_REMOVE] = "remove"
	};
	struct buf name = { 0 };
	const char *key;
	json_t *row;
	if (e->changed) return; /* an owner is compared before its work */
	if (e->wanted)
		entry_compare_fields(op, e);
	else if (entry_is_pruned(op, e))
		e->action = APPLY_REMOVE;
	if (e->action == APPLY_KEEP) return;
	apply_entry_print_name(&name, e);
	e->change = json_pack("{s:s,s:s,s:s,s:s,s:[]}", "action", actions[e->action], "kind",
		apply_kinds[e->kind]->word, "name", buf_str(&name), "state", "planned", "fields");
	json_object_foreach(e->changed, key, row)(void) json_array_append(json_get_field(e->change, "fields"), row);
	buf_deinit(&name);
}

/* ---- dependencies ---- */

struct apply_entry *apply_need(
	struct apply_operation *op, struct apply_entry *e, const char *key, enum apply_kind_id kind, struct slice name)
{
	const struct apply_kind *k = apply_kinds[kind];
	struct buf text = { 0 }, lower = { 0 };
	buf_append_slice(&text, name);
	apply_name_print_lower(&lower, name);
	bool is_stream = kind == APPLY_STATION && json_object_get(op->streams, buf_str(&text));
	struct apply_entry *used = is_stream ? NULL : apply_find(op, kind, buf_str(k->ignores_case ? &lower : &text));
	if (used && used->action == APPLY_REMOVE)
		(void)apply_refuse(op, e, key, "it uses %s %s, which would be pruned", k->word, used->name);
	else if (!used && !is_stream && name.n && e->action != APPLY_KEEP && !op->sections[kind].is_unknown)
		(void)apply_refuse(op, e, key, "%s: there is no %s %.130s in the file, or for this user on the server",
			key, k->word, buf_str(&text));
	buf_deinit(&text);
	buf_deinit(&lower);
	return used;
}

void apply_entry_verify(struct apply_operation *op, struct apply_entry *e)
{
	const struct apply_kind *k = apply_kinds[e->kind];
	if (k->refer && !e->has_problems && e->action != APPLY_REMOVE) k->refer(op, e);
	if (k->verify && !e->has_problems && e->action != APPLY_KEEP) k->verify(op, e);
}

/* Removals come last, and in the reverse order of the kinds. */
static unsigned entry_stage(const struct apply_entry *e)
{
	if (e->action == APPLY_REMOVE) return 4 * APPLY_KIND_COUNT - e->kind;
	if (e->is_owner) return 2 * APPLY_FLOW - 1;
	return e->waits ? 2 * APPLY_GROUP + 1 : 2 * e->kind;
}

static int entry_order(const void *left, const void *right)
{
	const struct apply_entry *a = *(struct apply_entry *const *)left, *b = *(struct apply_entry *const *)right;
	if (entry_stage(a) != entry_stage(b)) return entry_stage(a) < entry_stage(b) ? -1 : 1;
	if (a->rank != b->rank) return a->rank < b->rank ? -1 : 1;
	int by_station = a->station && b->station ? strcmp(a->station->name, b->station->name) : 0;
	return by_station ? by_station : strcmp(a->name, b->name);
}

void apply_plan_order(struct apply_operation *op)
{
	json_int_t unchanged = 0;
	if (op->entries.count) qsort(op->entries.items, op->entries.count, sizeof(struct apply_entry *), entry_order);
	for (size_t i = 0; i < op->entries.count; i++) {
		const struct apply_entry *e = op->entries.items[i];
		if (e->change) (void)json_array_append(json_get_field(op->result, "changes"), e->change);
		unchanged += !e->change && e->wanted;
	}
	json_field_set(op->result, "unchanged", json_integer(unchanged));
}
