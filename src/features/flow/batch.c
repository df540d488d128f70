/* SPDX-License-Identifier: Apache-2.0 */
/* A running flow, `thebes flow test` and `thebes trace` must agree on the fate of a message. So all three use this
 * file, which applies the condition and the edits, chooses the target, and builds the headers of the outputs. */
#include "batch.h"

#include "call.h"
#include "tables.h"
#include "thebes/base/command_words.h"
#include "thebes/base/error_text.h"
#include "thebes/base/text.h"
#include "thebes/origins.h"
#include "thebes/own_headers.h"
#include "thebes/station_messages.h"
#include "thebes/wire.h"

enum { TURN_WORK = 500 * 1000, MSG_WORK = 100 }; /* about nanoseconds */

void flow_batch_reset(struct flow_batch *b)
{
	arena_deinit(&b->texts);
	arena_init(&b->texts, 0);
	b->sink = NULL;
	b->table_rule = TABLE_RULE_NONE;
	flow_context_reset(&b->context);
	b->count = b->routed_count = b->outputs.count = 0;
}

void flow_batch_deinit(struct flow_batch *b)
{
	arena_deinit(&b->texts);
	expr_input_free(b->input);
	flow_context_reset(&b->context);
	for (size_t i = 0; i < COUNT_OF(b->scratch); i++) buf_deinit(&b->scratch[i]);
	array_deinit(b);
	array_deinit(&b->outputs);
}

/* Moves the hints of an aggregate's result out of its header, so that no target gets them. */
static void msg_take_hints(struct flow_batch *b, struct flow_msg *m)
{
	struct buf *text = &b->scratch[0];
	struct slice name, value;
	for (size_t at = 0; header_next(m->header, &at, &name, &value);) {
		if (!slice_eq(name, SLICE(FLOW_HINTS_HEADER))) continue;
		buf_clear(text);
		if (base64_decode(text, value)) m->hints = flow_batch_copy(b, buf_slice(text));
		buf_clear(text);
		buf_append(text, m->header.p, (size_t)(name.p - m->header.p));
		buf_append_slice(text, slice_from(m->header, at));
		m->header = flow_batch_copy(b, buf_slice(text));
		return;
	}
}

struct flow_item *flow_batch_add(struct flow_batch *b, uint64_t seq, struct flow_msg in)
{
	if (in.header.n && slice_has_prefix(in.subject, SLICE(FLOW_PREFIX))) msg_take_hints(b, &in);
	return array_push(b, (struct flow_item) { .in = in, .edited = in, .seq = seq });
}

static bool header_marks_tombstone(struct slice block) { return header_get(block, SLICE(FLOW_TOMBSTONE_HEADER)).p; }

/* Kafka has both null and empty values, so in an inbox only the header makes one of its records null. */
void flow_item_note_source(struct flow_item *item, const struct station *source)
{
	const struct slice block = item->in.header;
	if (item->in.payload.n || block.n == 0) return;
	const bool has_key = header_get(block, SLICE(KEY_HEADER)).n > 0;
	const bool is_in_inbox = has_key && station_is_inbox(source);
	item->is_null = (has_key && station_listed_config(source)->stages.keys.is_on) ||
			(is_in_inbox && !header_get(block, SLICE(FLOW_RECORD_HEADER)).p);
	item->is_tombstone = item->is_null || is_in_inbox || header_marks_tombstone(block);
}

struct slice flow_batch_copy(struct flow_batch *b, struct slice text)
{
	return text.n ? slice_of(memcpy(arena_alloc(&b->texts, text.n), text.p, text.n), text.n) : SLICE_NULL;
}

void flow_item_fail(struct flow_batch *b, struct flow_item *item, const char *format, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	ASSERT(text.n > 0);
	struct buf kept = { 0 };
	error_text_fit(&kept, buf_slice(&text), DEAD_REASON_BYTES_MAX);
	if (!item->failure.n) item->failure = flow_batch_copy(b, buf_slice(&kept));
	buf_deinit(&kept);
	buf_deinit(&text);
}

static bool text_is_error_class(struct slice text)
{
	const struct slice end = SLICE("Error");
	for (size_t i = 0; i < text.n; i++)
		if ((text.p[i] | 0x20) < 'a' || (text.p[i] | 0x20) > 'z') return false;
	return text.n >= end.n && slice_eq(slice_from(text, text.n - end.n), end);
}

/* A failure begins with who has failed. Each colon after that begins a text from outside, such as `KeyError: 'id'`. */
struct slice flow_item_reason(
	struct flow_batch *b, const struct flow_item *item, const struct flow_definition *d, struct slice flow)
{
	ptrdiff_t colon = slice_find(item->failure, ':');
	const bool has_lookups = flow_expressions_needs(d, EXPRESSIONS_ELSE | EXPRESSIONS_TARGET | EXPRESSIONS_EDITS) &
				 EXPR_NEEDS_LOOKUPS;
	const bool may_quote = (has_lookups && !d->aggregation.aggregate) ||
			       (item->is_stepped && (d->bucket.n || json_object_size(d->inputs) > 0));
	if (has_lookups && item->is_misdirected)
		return SLICE("its computed target or subject does not exist; the log of the flow has the details");
	if (!may_quote || colon < 0) return item->failure;
	struct slice rest = slice_from(item->failure, (size_t)colon + 2);
	ptrdiff_t next = slice_find(rest, ':');
	if (next > 0 && text_is_error_class(slice_first(rest, (size_t)next))) colon += 2 + next;
	struct buf *text = &b->scratch[0];
	buf_clear(text);
	buf_printf(text, "%.*s; `thebes flow logs %s%.*s` has the details",
		SLICE_FMT(slice_first(item->failure, (size_t)colon)), options_end(flow), SLICE_FMT(flow));
	return flow_batch_copy(b, buf_slice(text));
}

void flow_result_describe(struct buf *header, const struct aggregate *a)
{
	struct buf text = { 0 };
	if (aggregate_result_problem(a)) {
		buf_printf(&text, "its selects or having cannot be computed: %s", aggregate_result_problem(a));
		(void)header_append(header, SLICE(FLOW_ERROR_HEADER), buf_slice(&text));
	} else if (aggregate_result_hints(a).n) {
		base64_encode(&text, aggregate_result_hints(a));
		(void)header_append(header, SLICE(FLOW_HINTS_HEADER), buf_slice(&text));
	}
	buf_deinit(&text);
}

/* ---- routing ---- */

/* Fails the item if the evaluation of this part of the flow has failed. */
static void item_note_evaluation(struct flow_batch *b, struct flow_item *item, const char *part, const char *failure)
{
	if (failure) flow_item_fail(b, item, "its %s cannot be computed: %s", part, failure);
}

/* Returns the text of a template, borrowed from the batch or the definition; empty if it has a NULL or is too long. */
static struct slice item_render(
	struct flow_batch *b, struct flow_item *item, const char *part, const struct flow_template *t)
{
	struct buf *text = &b->scratch[0];
	bool is_whole;
	if (t->value_count == 0) return t->literals[0];
	buf_clear(text);
	item_note_evaluation(b, item, part, flow_template_print(t, b->input, text, &is_whole));
	return is_whole && text->n <= FLOW_TEXT_BYTES_MAX ? flow_batch_copy(b, buf_slice(text)) : SLICE_NULL;
}

/* Returns the text that the connector's rule makes of a template, borrowed from the batch, or fails the item. */
static struct slice item_compute(struct flow_batch *b, struct flow_item *item, const struct flow_place *place,
	const struct flow_template *t, flow_compute_fn *rule)
{
	struct buf *text = &b->scratch[0], *why = &b->scratch[1];
	struct slice values[FLOW_VALUES_MAX];
	if (t->value_count == 0 || item->failure.n) return SLICE_NULL;
	buf_clear(why);
	for (size_t i = 0; i < t->value_count && why->n == 0; i++) {
		bool has_text;
		buf_clear(text);
		item_note_evaluation(b, item, "target", expr_text(t->values[i], b->input, text, &has_text));
		if (text->n == 0)
			flow_item_fail(
				b, item, "the target %.*s has no value for this message", SLICE_FMT(place->text));
		else if (!flow_text_is_line(buf_slice(text)) || !utf8_is_valid(buf_slice(text)))
			buf_printf(why, "a value must be one line of text of at most %d bytes", FLOW_TEXT_BYTES_MAX);
		else
			values[i] = flow_batch_copy(b, buf_slice(text));
		if (item->failure.n) return SLICE_NULL;
	}
	buf_clear(text);
	if (why->n == 0 && rule(&(struct flow_parts) { t->literals, values, t->value_count }, text, why)) {
		ASSERT(text->n > 0);
		return flow_batch_copy(b, buf_slice(text));
	}
	item->is_refused_by_sink = true;
	flow_item_fail(b, item, "the target %.*s cannot be computed for this message: %s", SLICE_FMT(place->text),
		buf_str(why));
	return SLICE_NULL;
}

static bool key_fits_header(struct slice key)
{
	return message_key_is_valid(key) && key.n <= FLOW_TEXT_BYTES_MAX && slice_find(key, '\r') < 0 &&
	       slice_find(key, '\n') < 0;
}

/* Returns false if the message has failed. */
static bool item_read_headers(struct flow_batch *b, struct flow_item *item)
{
	struct slice name, value;
	for (size_t at = 0; item->in.header.n && header_next(item->in.header, &at, &name, &value);) {
		uint64_t hops;
		if (slice_eq(name, SLICE(KEY_HEADER)) && !item->key.n) item->key = value;
		if (slice_eq(name, SLICE(FLOW_HOPS_HEADER)) && slice_to_u64(value, &hops) == OK)
			item->hops = (unsigned)u64_max(item->hops, u64_min(hops, FLOW_HOPS_MAX));
		if (slice_eq(name, SLICE(FLOW_ERROR_HEADER)) && value.n &&
			slice_has_prefix(item->in.subject, SLICE(FLOW_PREFIX)))
			flow_item_fail(b, item, "%.*s", SLICE_FMT(value));
	}
	return !item->failure.n;
}

/* Fails an item whose condition is undecided, if the condition names a field that the source could not determine. */
static void item_check_unknown_field(struct flow_batch *b, struct flow_item *item, const struct flow_definition *d)
{
	const struct slice field =
		item->in.header.n ? header_get(item->in.header, SLICE(FLOW_UNKNOWN_HEADER)) : SLICE_NULL;
	if (!field.n) return;
	const json_t *where = json_object_get(d->fields, "where");
	ASSERT(json_is_string(where));
	if (memmem(json_string_value(where), json_string_length(where), field.p, field.n))
		flow_item_fail(b, item, "the condition needs the field %.*s, which its source could not determine",
			SLICE_FMT(field));
}

static bool item_is_filtered_result(const struct flow_item *item)
{
	return item->in.payload.n == 0 && slice_has_prefix(item->in.subject, SLICE(FLOW_PREFIX)) &&
	       slice_eq(header_get(item->in.header, SLICE(FILTERED_HEADER)), SLICE(FILTERED_RESULT));
}

/* A tombstone has no fields, so it passes unless the condition is false. Otherwise its key would stay in the target. */
static void item_choose_way(struct flow_batch *b, struct flow_item *item, const struct flow_definition *d)
{
	enum expr_truth truth = EXPR_TRUE;
	if (item_is_filtered_result(item))
		truth = EXPR_FALSE;
	else if (d->where && !flow_item_passes_filters(b, item))
		item_note_evaluation(b, item, "condition", expr_test(d->where, b->input, &truth));
	bool matches = truth == EXPR_TRUE || (truth == EXPR_UNKNOWN && item->is_tombstone);
	const bool deletes = !matches && b->table_rule >= TABLE_RULE_KEYS && !d->otherwise.text.n;
	const struct flow_place *place = matches || deletes ? &d->to : &d->otherwise;
	struct buf *key = &b->scratch[0];
	if (truth == EXPR_UNKNOWN && !matches) item_check_unknown_field(b, item, d);
	if (place->text.n && !place->connector.n) item->target = item_render(b, item, "target", &place->name);
	if (place->connector.n && b->sink) {
		item->resource = item_compute(b, item, place, &place->name, b->sink->compute_resource);
		item->option = item_compute(b, item, place, &place->option, b->sink->compute_option);
	}
	buf_clear(key);
	bool has_key = false;
	if (matches && d->key) item_note_evaluation(b, item, "key", expr_text(d->key, b->input, key, &has_key));
	if (has_key) {
		if (!key_fits_header(buf_slice(key)))
			flow_item_fail(b, item, "its key cannot be the value of a header");
		item->key = flow_batch_copy(b, buf_slice(key));
	}
	if ((place->text.n || (matches && b->order)) && item->hops == FLOW_HOPS_MAX)
		flow_item_fail(b, item, "it has passed %d flows, so they probably form a cycle", FLOW_HOPS_MAX);
	else if (place->text.n && !place->connector.n && !item->target.n)
		flow_item_fail(b, item, "the target %.*s has no value for this message", SLICE_FMT(place->text));
	if ((matches || place->text.n) && !item->failure.n)
		item->way = matches ? WAY_TO : deletes ? WAY_DELETE : WAY_ELSE;
}

/* A failure leaves the way, because an earlier definition may have stored the message there. */
static void item_edit(struct flow_batch *b, struct flow_item *item, const struct flow_definition *d)
{
	struct expr_edited edited;
	if (d->has_subject) {
		item->subject = item_render(b, item, "subject", &d->subject);
		if (!item->subject.n || !subject_is_valid(item->subject) || !subject_is_literal(item->subject))
			flow_item_fail(b, item, "the flow's subject is no valid subject for this message");
	}
	if (!d->edits) return;
	if (!(item->is_tombstone ? expr_edits_apply_to_headers : expr_edits_apply)(d->edits, b->input, &edited)) {
		flow_item_fail(b, item, "it cannot be edited: %s", edited.problem);
		return;
	}
	item->edited.header = edited.header.p == item->in.header.p ? edited.header : flow_batch_copy(b, edited.header);
	item->edited.payload =
		edited.payload.p == item->in.payload.p ? edited.payload : flow_batch_copy(b, edited.payload);
	item->edited.hints = flow_batch_copy(b, edited.hints);
	if (d->sets_job_id && flow_batch_claims_job_ids(b)) item->job_id = header_job_id(item->edited.header);
}

/* A tombstone has no fields, and takes nothing back from an aggregate. */
static void item_make_row(struct flow_batch *b, struct flow_item *item, const struct flow_aggregation *g)
{
	const struct aggregate_order order = { item->time_ns, b->order->source, b->order->partition, item->seq };
	struct buf *encoded = &b->scratch[0];
	if (item->is_tombstone) return;
	buf_clear(encoded);
	const char *problem = aggregate_row_make(g->aggregate, b->input, &order, encoded);
	if (!problem && g->has_time) {
		struct slice rest = buf_slice(encoded);
		struct aggregate_row row;
		const bool is_row = aggregate_row_take(g->aggregate, &rest, &row);
		ASSERT(is_row);
		problem = flow_row_time_problem(g, row.time_ns, item->time_ns);
		item->is_late = flow_row_is_late(g, row.time_ns, item->time_ns);
	}
	if (problem)
		flow_item_fail(b, item, "%s", problem);
	else
		item->row = flow_batch_copy(b, buf_slice(encoded));
}

bool flow_batch_route(struct flow_batch *b, const struct flow_definition *d)
{
	flow_context_enter(b, d);
	for (uint64_t work = 0; b->routed_count < b->count && work < TURN_WORK; b->routed_count++) {
		struct flow_item *item = &b->items[b->routed_count];
		if (!flow_context_prepare(b, d, &work)) return false;
		if (item_read_headers(b, item)) item_choose_way(b, item, d);
		if (item->way == WAY_TO) item_edit(b, item, d);
		if (item->way == WAY_TO) call_prepare_item(b, item, d);
		if (item->way == WAY_TO && b->order) item_make_row(b, item, &d->aggregation);
		item->is_unreadable = !item->is_tombstone && expr_input_warning(b->input) != NULL;
		work += MSG_WORK + item->in.header.n + expr_input_work(b->input);
	}
	return b->routed_count == b->count;
}

/* ---- outputs ---- */

/* Returns true if the header for a key in base64 was meant for a key that the output no longer has. */
static bool output_has_stale_header(const struct flow_item *item, struct slice given)
{
	return header_get(item->in.header, SLICE(FLOW_BINARY_KEY_HEADER)).p &&
	       !slice_eq(header_get(given, SLICE(KEY_HEADER)), header_get(item->in.header, SLICE(KEY_HEADER)));
}

/* A name that was stored in another spelling has had no effect, and gets none in the output. */
static struct slice output_header_name(const struct flow_item *item, struct slice name)
{
	const struct slice normal = header_name_normal(name);
	return slice_eq(normal, name) || header_get(item->in.header, name).p ? name : normal;
}

static bool item_has_own_key(const struct flow_item *item)
{
	return item->key.n && !slice_eq(item->key, header_get(item->in.header, SLICE(KEY_HEADER)));
}

struct slice flow_item_edited_key(const struct flow_item *item)
{
	return item_has_own_key(item) ? item->key : header_get(item->edited.header, SLICE(KEY_HEADER));
}

/* Returns true if an edit or the function has set this job id. */
static bool output_has_own_job_id(const struct flow_batch *b, const struct flow_item *item, struct slice id)
{
	return flow_batch_claims_job_ids(b) && (item->job_id.n || !slice_eq(id, header_job_id(item->in.header)));
}

/* Instructions for the source are left out or renamed. An id that the flow has set itself is for the target. */
static struct slice output_header(
	struct flow_batch *b, const struct flow_item *item, struct slice given, bool needs_tombstone_header)
{
	struct buf *kept = &b->scratch[0], *out = &b->scratch[1];
	struct slice name, value, own_id = SLICE_NULL, own_job_id = SLICE_NULL;
	const bool has_own_key = item_has_own_key(item);
	char hops[U64_TEXT_MAX];
	if (given.n == 0 && item->hops == 0 && !has_own_key && !needs_tombstone_header)
		return SLICE("NATS/1.0\r\n" FLOW_HOPS_HEADER ": 1\r\n\r\n");
	buf_clear(kept);
	buf_clear(out);
	for (size_t at = 0; header_next(given, &at, &name, &value);) {
		name = output_header_name(item, name);
		if (slice_eq(name, SLICE(FLOW_HOPS_HEADER)) || (has_own_key && slice_eq(name, SLICE(KEY_HEADER))))
			continue;
		if (slice_eq(name, SLICE(FLOW_BINARY_KEY_HEADER)) &&
			(has_own_key || output_has_stale_header(item, given)))
			continue;
		if (slice_eq(name, SLICE("Nats-Msg-Id")) && !slice_eq(value, stream_msg_id(item->in.header)))
			own_id = value;
		else if (slice_eq(name, SLICE(JOB_ID_HEADER)) && output_has_own_job_id(b, item, value))
			own_job_id = own_job_id.n ? own_job_id : value;
		else
			(void)header_append(kept, name, value);
	}
	dead_letter_header(out, buf_slice(kept));
	if (own_id.n) (void)header_append(out, SLICE("Nats-Msg-Id"), own_id);
	if (own_job_id.n) (void)header_append(out, SLICE(JOB_ID_HEADER), own_job_id);
	if (has_own_key) (void)header_append(out, SLICE(KEY_HEADER), item->key);
	if (needs_tombstone_header) (void)header_append(out, SLICE(FLOW_TOMBSTONE_HEADER), SLICE("true"));
	(void)header_append(out, SLICE(FLOW_HOPS_HEADER), slice_of(hops, u64_text(hops, item->hops + 1)));
	return flow_batch_copy(b, buf_slice(out));
}

void flow_batch_output(struct flow_batch *b, struct flow_item *item, struct flow_msg output, bool is_borrowed)
{
	if (item->output_count == FLOW_OUTPUTS_MAX)
		flow_item_fail(b, item, "it has more than %d outputs", FLOW_OUTPUTS_MAX);
	if (item->failure.n) return;
	if (item->output_count++ == 0) item->first_output = (uint32_t)b->outputs.count;
	ASSERT(item->first_output + item->output_count == b->outputs.count + 1);
	/* A function passes a tombstone on by its empty payload, whatever headers it returns. */
	const bool is_empty = output.payload.n == 0, has_mark = is_empty && header_marks_tombstone(output.header);
	const bool needs_tombstone_header =
		is_empty && !has_mark && item->is_tombstone && header_marks_tombstone(item->edited.header);
	array_push(
		&b->outputs, (struct flow_msg) { .subject = item->in.subject,
				     .header = output_header(b, item, output.header, needs_tombstone_header),
				     .is_tombstone = has_mark || needs_tombstone_header || (is_empty && item->is_null),
				     .hints = is_borrowed ? output.hints : SLICE_NULL,
				     .payload = is_borrowed ? output.payload : flow_batch_copy(b, output.payload) });
}
