/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the documents that libyaml loads into entries. No message repeats a value, which may be a secret in the wrong place. */
#include "apply_internal.h"

#include <strings.h>
#include <yaml.h>

#include "thebes/station_queue.h"

enum { NODE_BYTES = 16, MERGES_DEPTH_MAX = 8 };

struct parser {
	struct apply_operation *op;
	yaml_document_t document;
	bool is_in_queues; /* that section is being read */
};

/* ---- nodes ---- */

static unsigned node_line(const yaml_node_t *node) { return (unsigned)node->start_mark.line + 1; }
static bool node_is_scalar(const yaml_node_t *node) { return node->type == YAML_SCALAR_NODE; }

static struct slice node_text(const yaml_node_t *node)
{
	return node_is_scalar(node) ? slice_of(node->data.scalar.value, node->data.scalar.length) : SLICE_NULL;
}

static bool node_is_plain(const yaml_node_t *node, const char *text)
{
	return node_is_scalar(node) && node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
	       slice_eq_nocase(node_text(node), slice_of_str(text));
}

static bool node_is_null(const yaml_node_t *node)
{
	return node_is_plain(node, "") || node_is_plain(node, "~") || node_is_plain(node, "null");
}

/* An alias is charged each time, so a small file cannot cost much. */
static yaml_node_t *node_at(struct parser *p, json_int_t index)
{
	yaml_node_t *node = yaml_document_get_node(&p->document, (int)index);
	ASSERT(node);
	p->op->text_bytes += NODE_BYTES + node_text(node).n;
	return node;
}

static bool parser_goes_on(const struct parser *p)
{
	return p->op->text_bytes <= APPLY_TEXT_BYTES_MAX && p->op->entries.count <= APPLY_OBJECTS_MAX &&
	       json_array_size(json_get_field(p->op->result, "problems")) < APPLY_PROBLEMS_MAX;
}

/* ---- mappings ---- */

static json_t *mapping_members(struct parser *p, struct apply_entry *e, const yaml_node_t *node, unsigned depth);

/* NOLINTNEXTLINE(misc-no-recursion): at most MERGES_DEPTH_MAX deep */
static void members_merge(struct parser *p, struct apply_entry *e, json_t *members, yaml_node_t *from, unsigned depth)
{
	bool is_list = from->type == YAML_SEQUENCE_NODE;
	ptrdiff_t count = is_list ? from->data.sequence.items.top - from->data.sequence.items.start : 1;
	for (ptrdiff_t i = 0; i < count && parser_goes_on(p); i++) {
		const yaml_node_t *one = is_list ? node_at(p, from->data.sequence.items.start[i]) : from;
		if (one->type == YAML_MAPPING_NODE && depth < MERGES_DEPTH_MAX)
			(void)json_object_update_missing_new(members, mapping_members(p, e, one, depth + 1));
		else
			(void)apply_refuse_at(
				p->op, e, node_line(one), "<< merges mappings, at most %d deep", MERGES_DEPTH_MAX);
	}
}

/* Returns [the index of the value, the line of the key] for each key. */
/* NOLINTNEXTLINE(misc-no-recursion) */
static json_t *mapping_members(struct parser *p, struct apply_entry *e, const yaml_node_t *node, unsigned depth)
{
	json_t *members = json_object(), *merged = json_object();
	for (const yaml_node_pair_t *pair = node->data.mapping.pairs.start;
		pair < node->data.mapping.pairs.top && parser_goes_on(p); pair++) {
		const yaml_node_t *key = node_at(p, pair->key);
		const char *name = (const char *)node_text(key).p;
		if (node_is_plain(key, "<<"))
			members_merge(p, e, merged, node_at(p, pair->value), depth);
		else if (!name || strlen(name) != node_text(key).n || !utf8_is_valid(node_text(key)))
			(void)apply_refuse_at(p->op, e, node_line(key), "a key must be a text");
		else if (strstr(name, "\xc2\xa0"))
			(void)apply_refuse_at(p->op, e, node_line(key), "the line has a no-break space");
		else if (json_object_get(members, name))
			(void)apply_refuse_at(p->op, e, node_line(key), "%.64s is given twice", name);
		else
			json_field_set(members, name, json_pack("[i,i]", pair->value, (int)node_line(key)));
	}
	(void)json_object_update_missing_new(members, merged);
	return members;
}

static yaml_node_t *member_node(struct parser *p, json_t *member)
{
	return node_at(p, json_integer_value(json_array_get(member, 0)));
}

static unsigned member_line(json_t *member) { return (unsigned)json_integer_value(json_array_get(member, 1)); }

/* Keeps the candidate that is nearest to a misspelt key. */
struct suggestion {
	const char *given, *best;
	unsigned distance;
	struct buf all;
};

static void suggestion_offer(struct suggestion *s, const char *candidate)
{
	unsigned distance = edit_distance(slice_of_str(s->given), slice_of_str(candidate));
	if (strcasecmp(s->given, candidate) == 0) distance = 0;
	buf_printf(&s->all, "%s%s", s->all.n ? ", " : "", candidate);
	if (distance > 2 || (s->best && distance >= s->distance)) return;
	s->best = candidate;
	s->distance = distance;
}

static void suggestion_refuse(
	struct suggestion *s, struct parser *p, struct apply_entry *e, unsigned line, const char *noun)
{
	if (s->best)
		(void)apply_refuse_at(
			p->op, e, line, "there is no %s %.64s: did you mean %s?", noun, s->given, s->best);
	else
		(void)apply_refuse_at(
			p->op, e, line, "there is no %s %.64s: the %ss are %s", noun, s->given, noun, buf_str(&s->all));
	buf_deinit(&s->all);
}

/* ---- values. Each function returns NULL for a node of another form ---- */

static json_t *scalar_parse(const struct apply_field *f, const yaml_node_t *node)
{
	return node_is_scalar(node) && !node_is_null(node) ? apply_field_parse(f, node_text(node)) : NULL;
}

/* One item needs no brackets. */
static json_t *list_parse(struct parser *p, const struct apply_field *f, const yaml_node_t *node)
{
	if (node->type != YAML_SEQUENCE_NODE) return json_pack("[o]", scalar_parse(f, node));
	json_t *list = json_array();
	for (const yaml_node_item_t *item = node->data.sequence.items.start;
		item < node->data.sequence.items.top && parser_goes_on(p); item++) {
		if (json_array_append_new(list, scalar_parse(f, node_at(p, *item))) == 0) continue;
		json_decref(list);
		return NULL;
	}
	return list;
}

static json_t *reference_parse(struct parser *p, struct apply_entry *e, const yaml_node_t *node)
{
	static const struct apply_field name = { .type = APPLY_TEXT };
	if (node->type != YAML_MAPPING_NODE) return NULL;
	json_t *members = mapping_members(p, e, node, 0), *reference = NULL;
	const char *key = json_object_get(members, "file") ? "file" : "env";
	json_t *member = json_object_size(members) == 1 ? json_object_get(members, key) : NULL;
	if (member) reference = json_pack("{s:o}", key, scalar_parse(&name, member_node(p, member)));
	json_decref(members);
	if (*json_get_text(reference, key)) return reference;
	json_decref(reference);
	return NULL;
}

static json_t *text_parse(struct parser *p, struct apply_entry *e, const struct apply_field *f, const yaml_node_t *node)
{
	return node_is_scalar(node) ? scalar_parse(f, node) : reference_parse(p, e, node);
}

static json_t *map_parse(struct parser *p, struct apply_entry *e, const struct apply_field *f, const yaml_node_t *node)
{
	if (node->type != YAML_MAPPING_NODE) return NULL;
	json_t *members = mapping_members(p, e, node, 0), *map = json_object(), *member;
	const char *key;
	json_object_foreach(members, key, member)
	{
		if (!parser_goes_on(p) ||
			json_object_set_new(map, key, text_parse(p, e, f, member_node(p, member))) == 0)
			continue;
		json_decref(map);
		map = NULL;
		break;
	}
	json_decref(members);
	return map;
}

static json_t *value_parse(
	struct parser *p, struct apply_entry *e, const struct apply_field *f, const yaml_node_t *node)
{
	switch (f->type) {
	case APPLY_TEXTS:
	case APPLY_DURATIONS: return list_parse(p, f, node);
	case APPLY_MAP: return map_parse(p, e, f, node);
	case APPLY_SECRET: return node_is_plain(node, "none") ? json_null() : reference_parse(p, e, node);
	case APPLY_CONTENT: return text_parse(p, e, f, node);
	default: return f->may_be_reference ? text_parse(p, e, f, node) : scalar_parse(f, node);
	}
}

/* ---- objects ---- */

static void field_parse(struct parser *p, struct apply_entry *e, const char *key, json_t *member)
{
	const struct apply_field *table = apply_kinds[e->kind]->fields, *f = apply_field_find(table, key);
	if (!f) {
		struct suggestion s = { .given = key };
		for (f = table; f->key; f++) suggestion_offer(&s, f->key);
		for (f = apply_groups.fields; e->is_queue && f->key; f++) suggestion_offer(&s, f->key);
		if (e->kind == APPLY_STATION) suggestion_offer(&s, "groups");
		if (e->kind == APPLY_STATION) suggestion_offer(&s, "schedules");
		suggestion_refuse(&s, p, e, member_line(member), "field");
		return;
	}
	const yaml_node_t *node = member_node(p, member);
	json_t *value = value_parse(p, e, f, node);
	struct buf form = { 0 };
	json_field_set(e->lines, key, json_integer(member_line(member)));
	if (value) {
		json_field_set(f->type == APPLY_SECRET ? e->references : e->wanted, key, value);
		return;
	}
	apply_field_print_form(&form, f);
	if (f->type == APPLY_TEXT && node->type == YAML_MAPPING_NODE)
		buf_append_str(&form, ": put one that begins with { in quotes");
	(void)apply_refuse(
		p->op, e, key, "%s %smust be %s", key, node_is_null(node) ? "has no value: it " : "", buf_str(&form));
	buf_deinit(&form);
}

const char *apply_type_of_file(enum apply_kind_id kind, const char *path)
{
	static const struct {
		enum apply_kind_id kind;
		const char *ending, *type;
	} rows[] = { { APPLY_SCHEMA, ".proto", "protobuf" }, { APPLY_SCHEMA, ".avsc", "avro" },
		{ APPLY_SCHEMA, ".graphql", "graphql" }, { APPLY_SCHEMA, ".graphqls", "graphql" },
		{ APPLY_SCHEMA, ".gql", "graphql" }, { APPLY_FUNCTION, ".py", "python" },
		{ APPLY_FUNCTION, ".js", "javascript" }, { APPLY_FUNCTION, ".cjs", "javascript" },
		{ APPLY_FUNCTION, ".mjs", "javascript" } };
	const char *ending = strrchr(path, '.');
	for (size_t i = 0; ending && i < COUNT_OF(rows); i++)
		if (rows[i].kind == kind && strcasecmp(ending, rows[i].ending) == 0) return rows[i].type;
	return kind == APPLY_SCHEMA ? "json" : NULL;
}

/* Replaces the member `key` of `holder` by its text, if it is a reference. After a problem the text is empty. */
static void reference_resolve(
	struct apply_operation *op, struct apply_entry *e, const struct apply_field *f, json_t *holder, const char *key)
{
	json_t *reference = json_object_get(holder, key);
	if (!json_is_object(reference)) return;
	struct buf problem = { 0 };
	json_t *text = NULL;
	if (op->text_bytes <= APPLY_TEXT_BYTES_MAX) {
		text = apply_reference_read(
			op, reference, e->kind == APPLY_SCHEMA ? json_get_text(e->wanted, "type") : NULL, &problem);
		if (!text) apply_reference_miss(op, reference);
		if (!text) (void)apply_refuse(op, e, f->key, "%s: %s", f->key, buf_str(&problem));
	}
	struct slice bytes = text ? slice_of_str(json_string_value(text)) : SLICE("");
	bool keeps_end = f->type == APPLY_CONTENT || f->has_lines;
	while (!keeps_end && bytes.n && (bytes.p[bytes.n - 1] == '\n' || bytes.p[bytes.n - 1] == '\r')) bytes.n--;
	json_field_set(holder, key, json_stringn((const char *)bytes.p, bytes.n));
	json_decref(text);
	buf_deinit(&problem);
}

/* The ending of a file gives the type that is left out. */
static void content_set_type(struct apply_entry *e, json_t *reference)
{
	const char *type_key = e->kind == APPLY_SCHEMA ? "type" : "language";
	const char *type = apply_type_of_file(e->kind, json_get_text(reference, "file"));
	if (type && !json_object_get(e->wanted, type_key)) json_field_set(e->wanted, type_key, json_string(type));
}

static void field_resolve(struct apply_operation *op, struct apply_entry *e, const struct apply_field *f)
{
	json_t *value = json_object_get(e->wanted, f->key), *member;
	const char *key;
	if (f->type == APPLY_CONTENT) content_set_type(e, value);
	if (f->type == APPLY_MAP) {
		json_object_foreach(value, key, member) reference_resolve(op, e, f, value, key);
		return;
	}
	if (!f->is_secret) reference_resolve(op, e, f, e->wanted, f->key);
}

static void section_parse(struct parser *p, enum apply_kind_id kind, struct apply_entry *station, json_t *section);

static struct apply_entry *entry_begin(struct apply_operation *op, enum apply_kind_id kind, struct apply_entry *station,
	const char *given, unsigned line);

static void queue_begin(struct apply_operation *op, struct apply_entry *station)
{
	station->workers = entry_begin(op, APPLY_GROUP, station, QUEUE_GROUP, station->line);
	ASSERT(station->workers);
	op->sections[APPLY_GROUP].is_given = station->has_groups = station->is_queue = true;
}

/* The plan has only the plain settings. */
static void queue_expand(struct apply_operation *op, struct apply_entry *station)
{
	struct settings s = { .given = json_incref(station->wanted) };
	station->has_queue_field = json_get_flag(s.given, "queue");
	if (station->is_queue) json_field_set(s.given, "queue", json_true());
	const bool needs_group = json_get_flag(s.given, "queue") && station->group_count == 0;
	if (!settings_expand_queue(&s)) (void)apply_refuse(op, station, "queue", "%s", buf_str(&s.problem));
	settings_deinit(&s);
	if (!needs_group) return;
	op->sections[APPLY_GROUP].is_given = station->has_groups = true;
	(void)entry_begin(op, APPLY_GROUP, station, QUEUE_GROUP, station->line);
}

/* NOLINTNEXTLINE(misc-no-recursion): only the groups and schedules of a station are nested */
static void entry_parse(struct parser *p, struct apply_entry *e, const yaml_node_t *node)
{
	const char *key;
	json_t *members = node->type == YAML_MAPPING_NODE ? mapping_members(p, e, node, 0) : NULL, *member;
	if (e->kind == APPLY_STATION && p->is_in_queues) queue_begin(p->op, e);
	if (!members && !node_is_null(node))
		(void)apply_refuse(
			p->op, e, NULL, "its settings must be a mapping, with a line `FIELD: VALUE` for each");
	json_object_foreach(members, key, member)
	{
		if (!parser_goes_on(p)) break;
		if (e->kind == APPLY_STATION && strcmp(key, "groups") == 0)
			section_parse(p, APPLY_GROUP, e, member);
		else if (e->kind == APPLY_STATION && strcmp(key, "schedules") == 0)
			section_parse(p, APPLY_SCHEDULE, e, member);
		else
			field_parse(p, e->is_queue && apply_field_find(apply_groups.fields, key) ? e->workers : e, key,
				member);
	}
	for (const struct apply_field *f = apply_kinds[e->kind]->fields; f->key; f++) field_resolve(p->op, e, f);
	if (e->kind == APPLY_STATION) queue_expand(p->op, e);
	json_decref(members);
}

/* Returns NULL after a problem. */
static struct apply_entry *entry_begin(struct apply_operation *op, enum apply_kind_id kind, struct apply_entry *station,
	const char *given, unsigned line)
{
	const struct apply_kind *k = apply_kinds[kind];
	const char *problem = k->name_problem(given);
	if (problem) {
		(void)apply_refuse_at(op, station, line, "\"%.130s\" is no name of a %s: %s", given, k->word, problem);
		return NULL;
	}
	struct buf name = { 0 };
	if (k->ignores_case) apply_name_print_lower(&name, slice_of_str(given));
	struct apply_entry *e = apply_entry_of(op, kind, station, k->ignores_case ? buf_str(&name) : given);
	buf_deinit(&name);
	if (e->wanted) {
		(void)apply_refuse_at(op, e, line, "it is given twice, first in line %u", e->line);
		return NULL;
	}
	e->line = line;
	e->wanted = json_object();
	e->lines = json_object();
	e->references = json_object();
	op->sections[kind].wanted_count++;
	if (station && kind == APPLY_GROUP) station->group_count++;
	return e;
}

/* A section without a value counts as left out, so that a template which renders nothing prunes nothing. */
/* NOLINTNEXTLINE(misc-no-recursion) */
static void section_parse(struct parser *p, enum apply_kind_id kind, struct apply_entry *station, json_t *section)
{
	const yaml_node_t *node = member_node(p, section);
	if (node_is_null(node)) return;
	const bool are_queues = kind == APPLY_STATION && p->is_in_queues;
	if (node->type != YAML_MAPPING_NODE) {
		(void)apply_refuse_at(p->op, station, member_line(section),
			"%s must be a mapping, with a line `NAME:` for each %s, and no dashes",
			are_queues ? APPLY_QUEUES_SECTION : apply_kinds[kind]->section,
			are_queues ? "queue" : apply_kinds[kind]->word);
		return;
	}
	const char *name;
	json_t *members = mapping_members(p, station, node, 0), *member;
	p->op->sections[kind].is_given = true;
	p->op->lists_all_stations |= kind == APPLY_STATION && !are_queues;
	if (station) *(kind == APPLY_GROUP ? &station->has_groups : &station->has_schedules) = true;
	json_object_foreach(members, name, member)
	{
		if (!parser_goes_on(p)) break;
		struct apply_entry *e = entry_begin(p->op, kind, station, name, member_line(member));
		if (e) entry_parse(p, e, member_node(p, member));
	}
	json_decref(members);
}

static void root_parse_member(struct parser *p, const char *key, json_t *member)
{
	struct suggestion s = { .given = key };
	p->is_in_queues = strcmp(key, APPLY_QUEUES_SECTION) == 0;
	if (p->is_in_queues) {
		section_parse(p, APPLY_STATION, NULL, member);
		return;
	}
	for (enum apply_kind_id kind = 0; kind < APPLY_KIND_COUNT; kind++) {
		if (apply_kind_is_nested(kind) || strcmp(key, apply_kinds[kind]->section) != 0) continue;
		section_parse(p, kind, NULL, member);
		return;
	}
	if (strncmp(key, "x-", 2) == 0) return; /* holds anchors */
	if (strcmp(key, "groups") == 0 || strcmp(key, "schedules") == 0) {
		(void)apply_refuse_at(p->op, NULL, member_line(member), "%s are a field of their station", key);
		return;
	}
	for (enum apply_kind_id kind = 0; kind < APPLY_KIND_COUNT; kind++)
		if (!apply_kind_is_nested(kind)) suggestion_offer(&s, apply_kinds[kind]->section);
	suggestion_offer(&s, APPLY_QUEUES_SECTION);
	suggestion_refuse(&s, p, NULL, member_line(member), "section");
}

static void root_parse(struct parser *p, const yaml_node_t *root)
{
	const char *key;
	json_t *members = root->type == YAML_MAPPING_NODE ? mapping_members(p, NULL, root, 0) : NULL, *member;
	if (!members)
		(void)apply_refuse_at(
			p->op, NULL, node_line(root), "the file must be a mapping with sections such as `stations:`");
	json_object_foreach(members, key, member)
	{
		if (parser_goes_on(p)) root_parse_member(p, key, member);
	}
	json_decref(members);
}

/* ---- the text ---- */

static void yaml_open(yaml_parser_t *yaml, struct slice text)
{
	if (!yaml_parser_initialize(yaml)) mem_abort(text.n);
	yaml_parser_set_encoding(yaml, YAML_UTF8_ENCODING);
	yaml_parser_set_input_string(yaml, text.n ? text.p : (const uint8_t *)"", text.n);
}

/* The time of libyaml's loader grows with the square of the depth, of the anchors and of the directives. */
static bool tokens_check(struct apply_operation *op, struct slice text)
{
	yaml_parser_t yaml;
	yaml_token_t token;
	unsigned depth = 0, anchors = 0;
	yaml_open(&yaml, text);
	for (bool has_more = true; has_more && !apply_has_problems(op) && yaml_parser_scan(&yaml, &token);) {
		yaml_token_type_t t = token.type;
		unsigned line = (unsigned)token.start_mark.line + 1;
		has_more = t != YAML_STREAM_END_TOKEN;
		depth += t == YAML_BLOCK_SEQUENCE_START_TOKEN || t == YAML_BLOCK_MAPPING_START_TOKEN ||
			 t == YAML_FLOW_SEQUENCE_START_TOKEN || t == YAML_FLOW_MAPPING_START_TOKEN;
		depth -= depth && (t == YAML_BLOCK_END_TOKEN || t == YAML_FLOW_SEQUENCE_END_TOKEN ||
					  t == YAML_FLOW_MAPPING_END_TOKEN);
		anchors += t == YAML_ANCHOR_TOKEN;
		if (depth > APPLY_DEPTH_MAX)
			(void)apply_refuse_at(op, NULL, line, "the file is nested more than %d deep", APPLY_DEPTH_MAX);
		if (anchors > APPLY_ANCHORS_MAX)
			(void)apply_refuse_at(op, NULL, line, "the file has more than %d anchors", APPLY_ANCHORS_MAX);
		if (t == YAML_TAG_TOKEN || t == YAML_TAG_DIRECTIVE_TOKEN)
			(void)apply_refuse_at(
				op, NULL, line, "tags are not supported: put a text that begins with ! in quotes");
		yaml_token_delete(&token);
	}
	yaml_parser_delete(&yaml);
	return !apply_has_problems(op);
}

static const char *syntax_hint(const yaml_parser_t *yaml, struct slice line)
{
	size_t blanks = 0;
	while (blanks < line.n && line.p[blanks] == ' ') blanks++;
	if (blanks < line.n && line.p[blanks] == '\t') return "; indent with spaces, not with tabs";
	if (slice_has_prefix(line, SLICE("```"))) return "; remove the lines with ```";
	if (line.n && memmem(line.p, line.n, "\xc2\xa0", 2)) return "; the line has a no-break space";
	if (strstr(yaml->problem, "mapping values"))
		return "; check the indentation, and put a text with a colon before a blank or at its end in quotes";
	if (strstr(yaml->context ? yaml->context : "", "alias") || strstr(yaml->problem, "alias"))
		return "; put a text that begins with * in quotes";
	return "";
}

static void syntax_refuse(struct apply_operation *op, const yaml_parser_t *yaml, struct slice text)
{
	if (yaml->error == YAML_MEMORY_ERROR) mem_abort(text.n);
	bool is_reader = yaml->error == YAML_READER_ERROR; /* it knows only the offset */
	size_t line = 0, start = 0, end = 0;
	for (;; line++, start = end + 1) {
		ptrdiff_t n = slice_find(slice_from(text, start), '\n');
		end = n < 0 ? text.n : start + (size_t)n;
		if (n < 0 || (is_reader ? end >= yaml->problem_offset : line == yaml->problem_mark.line)) break;
	}
	const char *hint = syntax_hint(yaml, slice_first(slice_from(text, start), end - start));
	if (memmem(text.p, end, ":\xc2\xa0", 3)) hint = "; up to here, a no-break space follows a colon";
	struct buf context = { 0 };
	if (yaml->context) buf_printf(&context, " (%s in line %zu)", yaml->context, yaml->context_mark.line + 1);
	(void)apply_refuse_at(op, NULL, (unsigned)line + 1, "invalid YAML in column %zu: %s%s%s",
		(is_reader ? yaml->problem_offset - start : yaml->problem_mark.column) + 1, yaml->problem,
		buf_str(&context), hint);
	buf_deinit(&context);
}

static void documents_parse(struct apply_operation *op, struct slice text)
{
	struct parser p = { .op = op };
	yaml_parser_t yaml;
	bool is_empty = true;
	yaml_open(&yaml, text);
	for (bool has_more = true; has_more && parser_goes_on(&p);) {
		if (!yaml_parser_load(&yaml, &p.document)) {
			syntax_refuse(op, &yaml, text);
			break;
		}
		const yaml_node_t *root = yaml_document_get_root_node(&p.document);
		has_more = root != NULL;
		if (root && !node_is_null(root)) {
			root_parse(&p, root);
			is_empty = false;
		}
		yaml_document_delete(&p.document);
	}
	yaml_parser_delete(&yaml);
	if (is_empty && !apply_has_problems(op)) (void)apply_refuse(op, NULL, NULL, "the file is empty");
}

/* The run ends before the kinds read their references, and the user should learn all missing ones at once. */
static void deferred_references_resolve(struct apply_operation *op)
{
	for (size_t i = 0; i < op->entries.count; i++) {
		struct apply_entry *e = op->entries.items[i];
		for (const struct apply_field *f = apply_kinds[e->kind]->fields; f->key; f++)
			if (f->is_secret) reference_resolve(op, e, f, e->wanted, f->key);
	}
}

void apply_parse(struct apply_operation *op, struct slice text)
{
	struct buf yaml = { 0 };
	while (slice_has_prefix(text, SLICE("\xef\xbb\xbf"))) text = slice_from(text, 3);
	if (text.n > APPLY_FILE_BYTES_MAX) {
		(void)apply_refuse(op, NULL, NULL, "the file has more than %d MiB", APPLY_FILE_BYTES_MAX >> 20);
		return;
	}
	if (apply_json_to_yaml(&yaml, text)) text = buf_slice(&yaml);
	if (tokens_check(op, text)) documents_parse(op, text);
	if (json_array_size(json_get_field(op->result, "missing"))) deferred_references_resolve(op);
	buf_deinit(&yaml);
	if (op->text_bytes > APPLY_TEXT_BYTES_MAX)
		(void)apply_refuse(op, NULL, NULL,
			"with its aliases and the files that it names, the file has more than %d MiB",
			APPLY_TEXT_BYTES_MAX >> 20);
	if (op->entries.count > APPLY_OBJECTS_MAX)
		(void)apply_refuse(op, NULL, NULL, "the file has more than %d objects", APPLY_OBJECTS_MAX);
}
