/* SPDX-License-Identifier: Apache-2.0 */
/* An expression may look a key up in a bucket, but an evaluation cannot wait for a read. So the expressions of an
 * item get dry runs until they meet no unread key, and the item is routed in that same turn. While it waits, the
 * keys of the following items are read too. */
#include "batch.h"

#include "thebes/station_input.h"

enum { SCHEMA_WAIT_MS = 10, SCHEMA_QUIET_WAITS = 200, AHEAD_WORK = 300 * 1000, DRY_RUN_WORK = 100 };

void flow_context_bind(
	struct flow_context *c, const struct stations *stations, struct local_client *client, struct io_timer *timer)
{
	c->stations = stations;
	c->account = client->account->name;
	c->client = client;
	c->timer = timer;
}

void flow_context_reset(struct flow_context *c)
{
	flow_lookups_free(c->lookups);
	buf_deinit(&c->problem);
	buf_deinit(&c->source_name);
	*c = (struct flow_context) {
		.stations = c->stations, .account = c->account, .client = c->client, .timer = c->timer
	};
}

void flow_context_enter(struct flow_batch *b, const struct flow_definition *d)
{
	struct flow_context *c = &b->context;
	c->needs = flow_expressions_needs(d, EXPRESSIONS_ALL);
	if (c->stations) c->dialect = d->dialect;
	c->is_waiting = false;
	c->bound = SLICE_NULL;
	c->source = (struct expr_source) { 0 };
	if (c->needs & EXPR_NEEDS_LOOKUPS && c->client && !c->lookups) c->lookups = flow_lookups_new(c);
	if (!b->input) b->input = expr_input_new();
	expr_input_set_dialect(b->input, c->dialect);
	expr_input_set_source(b->input, &c->source);
	expr_input_set_lookup(b->input, c->lookups ? flow_lookups_get : NULL, c->lookups);
}

/* Returns NULL, or why the item's fields cannot be read yet. */
static const char *context_set_input(struct flow_batch *b, const struct flow_item *item)
{
	struct flow_context *c = &b->context;
	const bool is_bound = item->stream.p == c->bound.p;
	if (!is_bound) {
		struct station *s =
			c->stations && item->stream.n ? stations_find(c->stations, c->account, item->stream) : NULL;
		c->source = (struct expr_source) { 0 };
		const char *problem = s ? station_input_source(s, &c->source_name, &c->source) : NULL;
		if (c->ignores_schema || !(c->needs & EXPR_NEEDS_FIELDS))
			c->source.schema = NULL;
		else if (problem)
			return problem;
		c->bound = item->stream;
		c->has_schema |= c->source.schema != NULL;
	}
	if (!is_bound || item->in.payload.n == 0) {
		struct expr_source source = c->source;
		source.has_tombstones |= item->is_tombstone;
		expr_input_set_source(b->input, &source);
	}
	expr_input_set(b->input, item->in.subject, item->in.header, item->in.payload);
	expr_input_set_time(b->input, item->time_ns);
	expr_input_set_hints(b->input, item->in.hints);
	return NULL;
}

static bool expression_dry_run(void *input, const struct expr *x)
{
	enum expr_truth ignored;
	return !(expr_needs(x) & EXPR_NEEDS_LOOKUPS) || expr_dry_run(x, input, &ignored);
}

/* Returns true if all keys of the item in b->input are read. */
static bool item_dry_run(
	struct flow_batch *b, const struct flow_item *item, const struct flow_definition *d, uint64_t *work)
{
	const unsigned of_match = d->aggregation.aggregate ? EXPRESSIONS_ROWS : EXPRESSIONS_TARGET | EXPRESSIONS_EDITS;
	enum expr_truth truth = EXPR_TRUE;
	bool is_ready = !d->where || flow_item_passes_filters(b, item) || expr_dry_run(d->where, b->input, &truth);
	const bool matches = truth == EXPR_TRUE || (truth == EXPR_UNKNOWN && item->is_tombstone);
	is_ready = is_ready &&
		   flow_expressions_each(d, matches ? of_match : EXPRESSIONS_ELSE, expression_dry_run, b->input);
	*work += DRY_RUN_WORK + expr_input_work(b->input);
	return is_ready;
}

static void context_read_ahead(struct flow_batch *b, const struct flow_definition *d)
{
	struct flow_context *c = &b->context;
	uint64_t work = 0;
	flow_lookups_trim(c->lookups, b->routed_count);
	for (size_t i = b->routed_count + flow_lookups_are_busy(c->lookups); i < b->count && work < AHEAD_WORK; i++) {
		if (c->problem.n || !flow_lookups_have_room(c->lookups) || context_set_input(b, &b->items[i])) return;
		(void)item_dry_run(b, &b->items[i], d, &work);
	}
}

bool flow_context_prepare(struct flow_batch *b, const struct flow_definition *d, uint64_t *work)
{
	struct flow_context *c = &b->context;
	const struct flow_item *item = &b->items[b->routed_count];
	if (c->problem.n) return false;
	const char *problem = context_set_input(b, item);
	if (problem) {
		c->is_waiting = c->timer && c->schema_wait_count++ < SCHEMA_QUIET_WAITS;
		if (c->is_waiting)
			io_timer_start(c->stations->io, c->timer, MILLIS(SCHEMA_WAIT_MS));
		else
			buf_append_str(&c->problem, problem);
		return false;
	}
	if (!c->lookups) return true;
	if (item_dry_run(b, item, d, work)) {
		(void)context_set_input(b, item); /* renews the budget */
		return true;
	}
	context_read_ahead(b, d);
	c->is_waiting = c->problem.n == 0;
	ASSERT(!c->is_waiting || flow_lookups_are_busy(c->lookups));
	return false;
}
