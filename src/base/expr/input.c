/* SPDX-License-Identifier: Apache-2.0 */
/* The message that expressions read, with its budget and memory. */
#include "expr_internal.h"

#include "thebes/schema_read.h"

enum { KEEP_BYTES = 1024 * 1024, ALLOC_WORK = 30, NOT_JSON_WORK = 200 };
enum { PARSE_BYTE_WORK = 24, PARSE_WORK_MAX = EXPR_WORK_MAX / 2 };

struct expr_input *expr_input_new(void)
{
	struct expr_input *in = NEW(struct expr_input);
	arena_init(&in->arena, 0);
	return in;
}

static void input_free_edited(struct expr_input *in)
{
	for (size_t i = 0; i < 2; i++) {
		buf_deinit(&in->payloads[i]);
		buf_deinit(&in->headers[i]);
		buf_deinit(&in->payload_hints[i]);
	}
	buf_deinit(&in->text);
	buf_deinit(&in->text_hints);
	buf_deinit(&in->decoded);
	buf_deinit(&in->hints);
}

void expr_input_free(struct expr_input *in)
{
	if (!in) return;
	json_tape_deinit(&in->tape);
	input_forget_lookups(in);
	input_forget_zones(in);
	schema_scratch_free(in->scratch);
	regex_matcher_free(in->matcher);
	case_folder_free(in->folder);
	buf_deinit(&in->source_name);
	arena_deinit(&in->arena);
	input_free_edited(in);
	mem_free(in);
}

void expr_input_take_texts_as_arrays(struct expr_input *in) { in->takes_texts_as_arrays = true; }

void expr_input_set_dialect(struct expr_input *in, enum expr_dialect dialect) { in->dialect = dialect; }

bool expr_input_has_checks(const struct expr_input *in) { return input_has_checks(in); }
bool expr_input_has_read_alias(const struct expr_input *in) { return in->has_read_alias; }
bool expr_input_folds_unicode(const struct expr_input *in) { return in->dialect < EXPR_DIALECT_TYPED; }
bool expr_input_has_folded_unicode(const struct expr_input *in) { return in->has_folded_unicode; }

void expr_input_set(struct expr_input *in, struct slice subject, struct slice header, struct slice payload)
{
	in->subject = subject;
	in->header = header;
	in->payload = payload;
	in->budget.left = EXPR_WORK_MAX;
	in->problem = in->failure = NULL;
	in->mismatches = (struct expr_mismatches) { 0 };
	in->has_read_alias = in->has_folded_unicode = false;
	buf_clear(&in->hints);
	in->stored_ns = 0;
	input_forget_lookups(in);
	in->payload_state = PAYLOAD_UNREAD;
	json_tape_trim(&in->tape);
	if (in->payloads[0].cap + in->payloads[1].cap + in->text.cap + in->decoded.cap > KEEP_BYTES)
		input_free_edited(in);
	if (!in->arena.head) return;
	arena_deinit(&in->arena);
	arena_init(&in->arena, 0);
}

void expr_input_set_time(struct expr_input *in, int64_t stored_ns) { in->stored_ns = stored_ns; }

void expr_input_set_hints(struct expr_input *in, struct slice hints)
{
	buf_clear(&in->hints);
	if (expr_dialect_has_hints(in->dialect)) buf_append_slice(&in->hints, hints);
}

void expr_input_set_source(struct expr_input *in, const struct expr_source *source)
{
	buf_clear(&in->source_name);
	buf_append_slice(&in->source_name, source->name);
	in->source = *source;
	in->source.name = buf_slice(&in->source_name);
}

uint64_t expr_input_work(const struct expr_input *in)
{
	return (uint64_t)(EXPR_WORK_MAX - (in->budget.left > 0 ? in->budget.left : 0));
}

struct expr_value input_fail(struct expr_input *in, const char *reason)
{
	if (!in->failure && in->dialect != EXPR_DIALECT_EXACT) in->failure = reason;
	return VALUE_NULL;
}

struct expr_value input_mismatch(struct expr_input *in, const char *reason)
{
	if (in->mismatches.count++ == 0) in->mismatches.first_reason = reason;
	return VALUE_NULL;
}

struct expr_value input_reject(struct expr_input *in, const char *reason)
{
	if (in->dialect == EXPR_DIALECT_CHECKED) return input_fail(in, reason);
	return input_has_checks(in) ? input_mismatch(in, reason) : VALUE_NULL;
}

/* The end of the budget comes first, because the NULLs that follow it may cause other failures. */
const char *input_failure(const struct expr_input *in)
{
	if (schema_budget_is_spent(&in->budget)) return "the message needs more work than expressions may use";
	return in->failure || !input_is_strict(in) ? in->failure : in->mismatches.first_reason;
}

const char *expr_input_problem(const struct expr_input *in)
{
	return schema_budget_is_spent(&in->budget) ? NULL : in->problem;
}

const char *expr_input_warning(const struct expr_input *in)
{
	if (input_is_strict(in)) return schema_budget_is_spent(&in->budget) ? NULL : in->mismatches.first_reason;
	return in->problem || input_failure(in) ? expr_input_problem(in) : in->mismatches.first_reason;
}

/* A dense document could use up the budget before any of its fields is read. So a parse has an allowance by its size, and
 * costs the expressions at most half of their work. EXPR_DIALECT_EXACT has no allowance. */
static bool input_parse_json(struct expr_input *in, struct slice json)
{
	struct schema_error error;
	in->json = json;
	if (!expr_dialect_has_doubles(in->dialect) || in->budget.left < PARSE_WORK_MAX)
		return json_tape_parse(&in->tape, json, &in->budget, &error);

	const int64_t allowance = in->budget.left + PARSE_BYTE_WORK * (int64_t)json.n;
	struct schema_budget own = { allowance };
	const bool is_json = json_tape_parse(&in->tape, json, &own, &error);
	if (schema_budget_is_spent(&own))
		in->budget = own;
	else
		in->budget.left -= (int64_t)u64_min((uint64_t)(allowance - own.left), PARSE_WORK_MAX);
	return is_json;
}

static bool text_begins_container(struct slice text)
{
	size_t at = 0;
	while (at < text.n && text.p[at] <= ' ') at++;
	return at < text.n && (text.p[at] == '{' || text.p[at] == '[');
}

/* The schema comes first, because binary data may happen to be JSON. A station may also have unchecked JSON. */
static bool input_decode(struct expr_input *in)
{
	struct schema_error error;
	if (!input_spend(in, in->payload.n)) return false;
	if (!in->scratch) in->scratch = schema_scratch_new();
	buf_clear(&in->decoded);
	buf_clear(&in->hints);
	const enum schema_result result =
		schema_read(in->source.schema, in->scratch, in->payload, in->stored_ns, (uint64_t)in->budget.left,
			&in->decoded, expr_dialect_has_hints(in->dialect) ? &in->hints : NULL, &error);
	if (!input_spend(in, schema_work_used(in->scratch) + (result == SCHEMA_OUT_OF_BUDGET))) return false;

	if (result == SCHEMA_VALID) return input_parse_json(in, buf_slice(&in->decoded));
	return text_begins_container(in->payload) && input_parse_json(in, in->payload);
}

static void input_parse(struct expr_input *in)
{
	const bool has_schema = in->source.schema && (in->payload.n || !in->source.has_tombstones);
	in->payload_state = PAYLOAD_PARSED;
	if (has_schema ? input_decode(in) : input_parse_json(in, in->payload)) return;
	in->payload_state = PAYLOAD_INVALID;
	in->problem = has_schema ? "the payload is not JSON, and does not match the schema" : "the payload is not JSON";
	(void)input_spend(in, NOT_JSON_WORK);
}

const struct json_value *input_root(struct expr_input *in)
{
	if (in->payload_state == PAYLOAD_UNREAD) input_parse(in);
	return in->payload_state == PAYLOAD_PARSED ? in->tape.values : NULL;
}

/* An empty payload, such as a tombstone, cannot hide a value. So its fields are absent. */
const struct json_value *input_fields(struct expr_input *in)
{
	const struct json_value *root = input_root(in);
	if (!root && in->payload.n && input_is_strict(in)) (void)input_mismatch(in, in->problem);
	return root;
}

uint8_t *input_alloc(struct expr_input *in, uint64_t n)
{
	return input_spend(in, ALLOC_WORK + u64_min(n, EXPR_WORK_MAX)) ? arena_alloc(&in->arena, n + 1) : NULL;
}

struct expr_value input_copy(struct expr_input *in, enum expr_type type, struct slice text)
{
	uint8_t *copy = input_alloc(in, text.n);
	if (!copy) return VALUE_NULL;
	if (text.n) memcpy(copy, text.p, text.n);
	return value_of_text(type, slice_of(copy, text.n));
}
