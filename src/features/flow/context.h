/* SPDX-License-Identifier: Apache-2.0 */
/* context — what the expressions of a flow read besides the message: the schema of its station, and buckets. */
#ifndef THEBES_FLOW_CONTEXT_H
#define THEBES_FLOW_CONTEXT_H

#include "definition.h"

/* ---- expressions.c ---- */

/* The expressions of a definition, by the messages for which they are evaluated. */
enum flow_expressions {
	EXPRESSIONS_WHERE = 1,
	EXPRESSIONS_ELSE = 2,
	EXPRESSIONS_TARGET = 4, /* to, key */
	EXPRESSIONS_EDITS = 8,  /* subject, set */
	EXPRESSIONS_ROWS = 16,  /* of an aggregate */
	EXPRESSIONS_HAVING = 32,
	EXPRESSIONS_ROUTE = EXPRESSIONS_WHERE | EXPRESSIONS_ELSE | EXPRESSIONS_TARGET,
	EXPRESSIONS_ALL = EXPRESSIONS_ROUTE | EXPRESSIONS_EDITS | EXPRESSIONS_ROWS | EXPRESSIONS_HAVING,
};
typedef bool flow_expression_fn(void *arg, const struct expr *x);
/* Returns false as soon as `each` does. */
bool flow_expressions_each(const struct flow_definition *d, unsigned which, flow_expression_fn *each, void *arg);
unsigned flow_expressions_needs(const struct flow_definition *d, unsigned which); /* see expr_needs */
/* Returns false with *e set if the client may not read a bucket. */
must_check bool flow_buckets_check(const struct flow_definition *d, struct local_client *client, struct js_error *e);

/* ---- context.c ---- */

struct flow_batch;

/* Part of a batch. The first fields are borrowed, and set once. */
struct flow_context {
	const struct stations *stations; /* NULL: sources and schemas are unknown */
	struct slice account;
	struct local_client *client; /* NULL: each lookup fails its message */
	struct io_timer *timer;      /* is started when the routing can go on */
	/* until flow_batch_reset */
	enum expr_dialect dialect; /* of the definition that routes the batch; lenient without stations */
	bool ignores_schema;       /* set by the owner */
	bool has_schema;           /* an item was routed with one */
	bool is_waiting;           /* for the timer */
	struct buf problem;        /* why the routing cannot go on; the batch has to be reset */
	/* private */
	unsigned needs, schema_wait_count;
	struct slice bound; /* the stream of `source`, during one flow_batch_route */
	struct expr_source source;
	struct buf source_name;
	struct flow_lookups *lookups; /* owned; may be NULL */
};
void flow_context_bind(
	struct flow_context *c, const struct stations *stations, struct local_client *client, struct io_timer *timer);
void flow_context_reset(struct flow_context *c); /* also frees its memory */
/* Call it in each turn before flow_context_prepare. */
void flow_context_enter(struct flow_batch *b, const struct flow_definition *d);
/* Sets b->input to the item b->routed_count, and adds to *work. Returns false, with `is_waiting` or `problem` set, until
 * its schema and all its keys are there. */
must_check bool flow_context_prepare(struct flow_batch *b, const struct flow_definition *d, uint64_t *work);

/* ---- lookups.c: the values that a batch has read from buckets ---- */

struct flow_lookups *flow_lookups_new(struct flow_context *c);
void flow_lookups_free(struct flow_lookups *l); /* cancels the reads; accepts NULL */
/* Starts to read a key that it lacks, if a reader is free. When all reads have ended, or one has failed, the context's timer
 * is started. */
expr_lookup_fn flow_lookups_get;
bool flow_lookups_are_busy(const struct flow_lookups *l);
bool flow_lookups_have_room(const struct flow_lookups *l); /* to read ahead */
/* Forgets all values and reads if they take too much memory, but only once for an item. */
void flow_lookups_trim(struct flow_lookups *l, size_t item);

#endif
