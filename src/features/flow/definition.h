/* SPDX-License-Identifier: Apache-2.0 */
/* definition — the fields of a flow, checked and compiled, and the streams behind the names in them. */
#ifndef THEBES_FLOW_DEFINITION_H
#define THEBES_FLOW_DEFINITION_H

#include "thebes/aggregate.h"
#include "thebes/expr.h"
#include "thebes/flow.h"
#include "thebes/flow_dialect.h"
#include "thebes/flow_ports.h"
#include "thebes/json.h"
#include "thebes/station_inbox.h"

enum { FLOW_TEXT_BYTES_MAX = 512 };
#define FLOW_DISTINCT_KEYS_KEY "distinct_keys" /* in the field `naming` */

static inline enum expr_dialect flow_dialect_of(const json_t *fields)
{
	return json_is_true(json_object_get(fields, FLOW_CHECKED_KEY)) ? EXPR_DIALECT_CHECKED : EXPR_DIALECT_STRICT;
}

/* Text with expressions in braces: literals[0] values[0] literals[1] … */
struct flow_template {
	struct slice literals[FLOW_VALUES_MAX + 1];
	struct expr *values[FLOW_VALUES_MAX]; /* owned */
	size_t value_count;
};
/* Returns false with *e set. Call flow_template_deinit in both cases. */
must_check bool flow_template_compile(struct flow_template *t, const char *key, struct slice text, struct js_error *e);
void flow_template_deinit(struct flow_template *t);
bool flow_expression_refuse(struct js_error *e, const char *key, const struct expr_error *error); /* returns false */
/* Appends the text for a message, and clears *is_whole if a value is NULL or fails. Returns the reason of a failure. */
must_check const char *flow_template_print(
	const struct flow_template *t, struct expr_input *in, struct buf *to, bool *is_whole);

/* A source or a target. */
struct flow_place {
	struct slice text;                /* empty: there is none */
	struct slice connector, resource; /* empty unless it is outside */
	struct flow_template name;        /* of a station or stream, or a computed resource */
	struct flow_template option;      /* the value of a connector's option that is computed */
	struct slice option_name;
	struct buf sample; /* a computed resource with its options, and an `x` for each expression */
};
/* Compiles the resource of a connector, which then is the sample. Returns false with *e set. */
must_check bool flow_resource_compile(struct flow_place *p, const char *key, struct js_error *e);
void flow_place_deinit(struct flow_place *p);
struct flow_place flow_place_of(struct slice text);           /* without compiling its name */
struct slice flow_place_identity(const struct flow_place *p); /* its text without the options of a connector */

/* ---- aggregation.c ---- */

#define FLOW_AGGREGATION_KEYS                                                                                          \
	"select", "group_by", "having", "window", "every", "time_zone", "time", "grace", "max_keys"

struct flow_aggregation {
	struct aggregate *aggregate; /* owned; NULL: the flow does not aggregate */
	int64_t window_ns;           /* 0: running totals */
	int64_t every_ns;            /* 0: window_ns */
	int64_t grace_ns;
	uint64_t max_keys;   /* in all open windows together */
	struct expr *having; /* owned; only one with lookup(), which is the `where` of the results */
	bool has_time;
};
/* Fills a zeroed struct. Returns false with *e set. */
must_check bool flow_aggregation_parse(struct flow_aggregation *g, const json_t *fields, struct js_error *e);
/* Return the fields that apply to the messages of the sources, and to the results. Both are definitions. */
must_check json_t *flow_fields_of_inputs(const json_t *fields);
must_check json_t *flow_fields_of_results(const json_t *fields);
/* Returns a hash of the fields of flow_state_difference; 0 if the flow does not aggregate. Inboxes store it. */
uint64_t flow_state_hash(const json_t *fields);
bool flow_row_is_late(const struct flow_aggregation *g, int64_t time_ns, int64_t stored_ns); /* for any window */
/* Returns NULL, or the reason of the dead letter: the row is late for all its windows, or from the future. */
const char *flow_row_time_problem(const struct flow_aggregation *g, int64_t time_ns, int64_t stored_ns);

/* ---- definition.c ---- */

struct call_definition {
	struct slice connector, resource; /* connector: empty without a call; FLOW_CALL_NATS for a subject */
	struct expr *into;                /* owned; NULL: the answer replaces the payload */
	uint64_t parallel;
};

/* Slices are borrowed from `fields`. */
struct flow_definition {
	json_t *fields; /* shared (ref) */
	struct flow_place from[FLOW_SOURCES_MAX], to, otherwise;
	size_t from_count;
	struct expr *where, *key; /* owned, like `edits`; may be NULL */
	struct expr_edits *edits;
	struct flow_aggregation aggregation;
	struct flow_template subject;
	enum expr_dialect dialect;
	bool has_subject, is_paused;
	bool sets_job_id;       /* by an edit */
	bool has_distinct_keys; /* see naming.c */
	struct slice function, bucket;
	const json_t *inputs;
	struct call_definition call;
	uint64_t start_seq;
	int64_t start_ns, since_ns;
};
/* Returns false with *e set. Call flow_definition_deinit in both cases. */
must_check bool flow_definition_init(struct flow_definition *d, const json_t *fields, struct js_error *e);
void flow_definition_deinit(struct flow_definition *d);
/* Returns the fields that choose the target of a message. They are a definition too. */
json_t *flow_definition_route(const struct flow_definition *d);
bool flow_text_is_line(struct slice text);          /* of 1 to FLOW_TEXT_BYTES_MAX bytes, without control characters */
json_t *flow_object_fields(const struct object *o); /* the caller releases them */

/* naming.c: for the fields of a flow that is added, not of one that is restored or copied. */
void flow_naming_mark_new(json_t *fields);

/* inspection.c: adds the options that the sources of a new flow need for its sink. The fields may be invalid. */
void flow_sources_complete(const struct flows *flows, struct slice account, json_t *fields);

/* ---- names.c ---- */

constexpr unsigned FLOW_PARTITION_GAP_MAX = 8; /* missing partitions, as during a restore, that hide no later ones */

/* How the messages for a name are spread. It is stored in plans as one number. */
struct flow_layout {
	unsigned partitions; /* 0: there is no such station or stream */
	bool is_plain;       /* a stream with just that name */
	bool dedups_content;
};
struct flow_layout flow_layout_of(const struct stations *stations, struct slice account, struct slice name);
void flow_stream_print(struct buf *b, struct slice name, struct flow_layout layout, unsigned index); /* from 0 */
/* Appends the existing streams that the flow reads, each followed by a newline. `o` is NULL for a flow that is not stored. */
void flow_sources_print(struct buf *names, const struct stations *stations, struct slice account, const json_t *fields,
	const struct object *o);
/* The same for one source; nothing for a connector. */
void flow_source_print(struct buf *names, const struct stations *stations, struct slice account, struct slice name);
bool flow_has_outside_source(const json_t *fields);
/* Takes the next name from such a list. Returns false at its end. */
must_check bool flow_names_next(struct slice *names, struct slice *name);
size_t flow_names_count(struct slice names);

void flow_inbox_describe(struct buf *b, const struct object *o);

#endif
