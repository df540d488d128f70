/* SPDX-License-Identifier: Apache-2.0 */
/* batch — the messages that a flow or its test works on, from the choice of their target to their outputs; and the ports
 * that take part in that. Nothing here depends on stations. */
#ifndef THEBES_FLOW_BATCH_H
#define THEBES_FLOW_BATCH_H

#include "context.h"
#include "thebes/old_keys.h"

#define FLOW_ERROR_HEADER "Thebes-Flow-Error" /* in the inbox: why the message becomes a dead letter */
#define FLOW_HINTS_HEADER "Thebes-Flow-Marks" /* in the inbox: the hints of a result, in base64 */

enum flow_way { WAY_NONE, WAY_TO, WAY_ELSE, WAY_DELETE /* it does not match, and `to` gets a tombstone */ };

enum table_rule : uint8_t {
	TABLE_RULE_NONE,
	TABLE_RULE_CHANGES,  /* a function must pass on each change */
	TABLE_RULE_KEYS,     /* each input sets or deletes its own key */
	TABLE_RULE_FILTERED, /* the same, and some may have no output */
};

/* Slices are borrowed from the input, the definition or the batch. */
struct flow_item {
	struct flow_msg in, edited;
	uint64_t seq;
	struct slice stream; /* that has the message; empty: none */
	enum flow_way way;
	struct slice target, key, subject; /* subject: empty unless the flow has one */
	struct slice resource, option;     /* computed for a connector */
	struct slice job_id;               /* that an edit has set; empty: none */
	struct slice failure;              /* why it becomes a dead letter; empty: it does not */
	unsigned hops;
	bool is_tombstone; /* it has no fields to test or edit */
	bool is_null;      /* it is a tombstone by its source alone, also for a sink */
	bool deletes_key;  /* its output is a tombstone in place of none */
	bool is_unreadable;
	bool is_refused_by_sink; /* the connector's rule accepts no such resource */
	struct slice row;        /* encoded, for an aggregate; empty: it has none */
	bool is_late;            /* for one of its windows, or more */
	bool is_misdirected;     /* its failure quotes a computed target or subject */
	bool is_stepped;         /* the function has got it, or the service has refused it */
	bool is_dropped;         /* the service has given an empty answer */
	uint32_t first_output, output_count;
	/* of a running flow */
	int64_t time_ns;   /* when it was stored */
	size_t index;      /* in the pump's batch */
	uint64_t position; /* in its origin */
	bool is_resent;
	bool may_be_stale, is_needed; /* as in struct flow_msg */
	bool is_stored;               /* by an earlier attempt */
	struct flow_destination *destination;
	unsigned partition; /* of the target, from 0 */
};

/* Zeroed before flow_batch_reset. */
struct flow_batch {
	ARRAY(struct flow_item);
	size_t routed_count;
	ARRAY(struct flow_msg) outputs;
	struct arena texts;
	struct expr_input *input; /* owned */
	struct flow_context context;
	struct buf scratch[2];
	const struct aggregate_order *order; /* borrowed: the source and partition of rows. NULL: none are made */
	const struct flow_port *sink; /* borrowed: has the rules for computed resources. NULL: they are not computed */
	enum table_rule table_rule;
	bool forgets_tombstones; /* a planted bug */
};
/* Between tables, a tombstone passes the condition and the function, which could keep it from deleting its key. */
static inline bool flow_item_passes_filters(const struct flow_batch *b, const struct flow_item *item)
{
	return item->is_tombstone && b->table_rule >= TABLE_RULE_KEYS;
}
void flow_batch_reset(struct flow_batch *b);
void flow_batch_deinit(struct flow_batch *b);
struct flow_item *flow_batch_add(struct flow_batch *b, uint64_t seq, struct flow_msg in); /* borrows the message */
/* Finds out whether the message deletes its key; before the routing. An inbox has the tombstones of other systems. */
void flow_item_note_source(struct flow_item *item, const struct station *source);
struct slice flow_batch_copy(struct flow_batch *b, struct slice text);
void flow_item_fail(struct flow_batch *b, struct flow_item *item, const char *format, ...) printf_like(3, 4);
/* Returns the reason for the dead letter of a failed item, borrowed from the batch. Readers of the source see it, so it
 * quotes nothing that may come from the inputs or the bucket. */
struct slice flow_item_reason(
	struct flow_batch *b, const struct flow_item *item, const struct flow_definition *d, struct slice flow);
/* Adds FLOW_ERROR_HEADER to the header of the aggregate's last result if that is incomplete, and FLOW_HINTS_HEADER. */
void flow_result_describe(struct buf *header, const struct aggregate *a);
/* Chooses the ways and makes the edits, for about half a millisecond. Returns true when all items have theirs. The way,
 * the target and the key depend only on the message, the context and flow_definition_route. After false, the context
 * may be waiting, or have a problem. */
must_check bool flow_batch_route(struct flow_batch *b, const struct flow_definition *d);
/* Returns true if a job id that the flow sets is meant for the target. That begins with the strict dialect, at format
 * level 10, so no earlier version writes or admits such an output. */
static inline bool flow_batch_claims_job_ids(const struct flow_batch *b)
{
	return expr_dialect_is_strict(b->context.dialect);
}
struct slice flow_item_edited_key(
	const struct flow_item *item); /* the key of its output, unless a function changes it */
/* Adds an output with the headers that the target gets. `is_borrowed`: its payload outlives the batch. */
void flow_batch_output(struct flow_batch *b, struct flow_item *item, struct flow_msg output, bool is_borrowed);

static inline bool flow_item_is_open(const struct flow_item *item)
{
	return item->way != WAY_NONE && !item->failure.n && !item->is_stored && !item->is_dropped;
}

/* ---- keys.c ---- */

/* What the keys against repeats have of a source. */
struct sink_keys {
	uint64_t source;
	struct old_keys old;
	uint64_t windows; /* flow_windows_id, if the source is an inbox; else 0 */
	struct buf skips; /* for flow_msg.skips */
};
/* Covers the messages that the stream has now. Returns false while it is not known which of them have old keys. */
must_check bool sink_keys_init(struct sink_keys *k, const struct flows *flows, const struct station *s);
void sink_key_print(
	struct buf *key, const struct sink_keys *k, struct slice flow, const struct flow_item *item, uint32_t output);

/* Returns the number by which the keys against repeats name the windows of an aggregate; 0 if they do not. */
uint64_t flow_windows_id(const struct flow_definition *d);
/* Appends `:DEFINITION:END:DIGEST`. Returns false, and appends nothing, unless the item is the result of such a window. */
must_check bool window_result_id_print(struct buf *key, uint64_t windows, const struct flow_item *item);
/* Adds Thebes-Key to the header of a result, unless its key, which is JSON, gives none. */
void flow_result_add_key(struct buf *header, struct slice key, const struct flow_definition *d);

/* ---- port.c ---- */

enum port_outcome { PORT_IDLE, PORT_BUSY, PORT_DONE, PORT_WAITS };

/* The caller's memory, zeroed except for the first fields. */
struct flow_port_owner {
	struct io *io;
	void (*ended)(struct flow_port_owner *o); /* the call has ended; from a timer */
	void (*log)(struct flow_port_owner *o, struct slice line);
	struct flow_port port;
	const struct flow_port_ops *ops; /* NULL: this server has none */
	const char *noun;
	bool is_open;
	enum port_outcome outcome;
	struct buf reason; /* of PORT_WAITS */
	struct io_timer timer;
	/* of a step or a sink */
	struct flow_batch *batch; /* borrowed */
	struct flow_msg *msgs;    /* owned, like `items` */
	size_t *items;            /* the index in the batch of each message */
	size_t count, capacity, last_output;
	uint32_t epoch;             /* of a sink's messages */
	struct flow_intake *intake; /* borrowed; of a source */
	struct source_watch *watch; /* borrowed; of a source or a probe */
	/* of a step */
	const struct flow_definition *definition; /* borrowed, like the next two */
	const struct flows *flows;
	const struct flow_run *run; /* NULL: the flow is only tested */
	struct call_step *call;     /* owned; NULL before the first call */
};
/* These set the port's names, which are borrowed. */
void port_init_step(struct flow_port_owner *o, const struct flows *flows, const struct flow_definition *d);
void port_init_connector(
	struct flow_port_owner *o, const struct flows *flows, const struct flow_place *p, bool is_source);
void port_bind(struct flow_port_owner *o, struct local_client *client, struct slice flow);
must_check bool port_check(const struct flow_port_owner *o, struct js_error *e);
/* Makes the batch compute resources for this sink. port_check has passed. */
void port_find_rules(struct flow_port_owner *o, struct flow_batch *b);
void port_open(struct flow_port_owner *o);  /* unless it is open; port_check has passed */
void port_close(struct flow_port_owner *o); /* frees its memory; it can be opened again */
void port_end(struct flow_port_owner *o, enum port_outcome outcome);
/* These return false if the batch has nothing for them. A step may shorten the batch. */
must_check bool port_run_step(struct flow_port_owner *o, struct flow_batch *b);
must_check bool port_run_function(struct flow_port_owner *o, struct flow_batch *b); /* the step without its call */
must_check bool port_write_sink(struct flow_port_owner *o, struct flow_batch *b, const struct sink_keys *keys);

#endif
