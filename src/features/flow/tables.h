/* SPDX-License-Identifier: Apache-2.0 */
/* tables — the module's own side of thebes/flow_tables.h. */
#ifndef THEBES_FLOW_TABLES_INTERNAL_H
#define THEBES_FLOW_TABLES_INTERNAL_H

#include "batch.h"
#include "thebes/flow_tables.h"

#define TABLE_AS_LOG_ADVICE ". With --as-log, the flow treats each change as an event"
#define TABLE_COMPUTED_REFUSAL                                                                                         \
	"a computed target may move a key to another table, and leave it in the first: add a flow with --where for "   \
	"each table"
#define FILTERED_RESULT "having" /* the value of FILTERED_HEADER in an inbox */

/* ---- tables.c ---- */

/* For fields that need not be stored. With an empty name, other flows do not count. */
struct flow_tables flow_tables_judge(const struct flows *flows, struct slice account, struct slice name,
	const json_t *fields, enum flow_table_mode mode);
enum flow_table_kind station_table_kind(const struct stations *stations, struct slice account, struct slice name);
/* Returns false with *e set if a flow that is to replace `old` (may be nullptr) breaks the rule, or makes another do so. */
must_check bool flow_tables_allow(const struct flows *flows, struct slice account, struct slice name,
	const struct object *old, const json_t *fields, struct js_error *e);
/* Returns true if the flow would delete keys in a station that `old` (may be nullptr) does not write to. */
bool flow_filters_into_new_station(const struct flows *flows, struct slice account, struct slice name,
	const struct object *old, const json_t *fields);

/* ---- table_mode.c ---- */

bool flows_have_table_rule(const struct flows *flows); /* the format level allows it */
enum flow_table_mode flow_table_mode_of(const json_t *fields);
/* Replaces the field as_log with the stored form of the mode. The fields are to replace `old` (may be nullptr). */
void flow_table_mode_store(json_t *fields, const struct object *old, enum flow_table_mode mode, struct io *io);
/* Stores the mode in fields that flow_fields_merge has made of `old` (may be nullptr) and a user's `change`. Gives them a new
 * start if the target would otherwise keep the outputs of the earlier definition. */
void flow_table_mode_settle(const struct flows *flows, struct slice account, struct slice name,
	const struct object *old, const json_t *change, json_t *fields);
uint64_t flow_outputs_hash(const json_t *fields); /* of those that decide what a table's key becomes; never 0 */

/* ---- naming.c ---- */

/* Returns the field `naming`, borrowed from `fields`. One that it has to add keeps the names of `old` (may be nullptr). */
json_t *flow_naming_ensure(json_t *fields, const struct object *old, struct io *io);

/* ---- table_outputs.c ---- */

/* Makes the outputs of an open item after the step, unless the function has made them. It may fail the item. */
void flow_item_complete_in_table(struct flow_batch *b, struct flow_item *item, const struct flow_definition *d);

static inline void flow_item_complete(struct flow_batch *b, struct flow_item *item, const struct flow_definition *d)
{
	if (b->table_rule != TABLE_RULE_NONE)
		flow_item_complete_in_table(b, item, d);
	else if (item->way == WAY_ELSE || !d->function.n)
		flow_batch_output(b, item, item->edited, true);
}
void flow_batch_set_tables(struct flow_batch *b, const struct flow_tables *t); /* before its routing */
void flow_result_mark_filtered(struct buf *header); /* of a total that fails `having`; its payload is empty */

#endif
