/* SPDX-License-Identifier: Apache-2.0 */
/* flow_tables — flows that read or write a table, which keeps one value for each key (docs/use/flows.md#tables). Between
 * tables, each input sets or deletes its own key, and a definition that cannot do so is refused. Part of the flow module. */
#ifndef THEBES_FLOW_TABLES_H
#define THEBES_FLOW_TABLES_H

#include "thebes/flow_ports.h"

struct object;

enum { FLOW_TABLES_FORMAT_LEVEL = 11 };

#define FLOW_AS_LOG_KEY "as_log"

/* Stored in the field `naming`, where earlier releases ignore it. */
enum flow_table_mode : uint8_t {
	TABLE_MODE_UNDECIDED, /* from an earlier release: it treats tables as logs until a user decides */
	TABLE_MODE_LOG,       /* as_log */
	TABLE_MODE_TABLE,
	TABLE_MODE_OUTDATED, /* the same, but its target may have keys that it has failed to delete */
};

struct flow_tables {
	enum flow_table_kind source, target; /* in any mode. Of several sources, the first that is a table */
	enum flow_table_mode mode;
	bool is_enforced;  /* by the mode and the format level; the members below do not depend on it */
	bool is_filtered;  /* the input of a table may have no output */
	bool lacks_target; /* it filters a table into a station that is missing, which may be a table too */
	/* Static: why it cannot keep its target equal to its query, and a remedy other than as_log. nullptr: it can. */
	const char *refusal;
	bool is_refused_per_message; /* the refusal is about some values of a computed target */
};
/* Decides what is a table, by this node's catalogue. Its result may change with stations_revision and the format level. */
struct flow_tables flow_tables_of(const struct flows *flows, const struct object *flow);

/* Returns true if each input sets or deletes its own key. */
static inline bool flow_tables_keep_keys(const struct flow_tables *t)
{
	return t->is_enforced && !t->refusal && t->source && t->target && t->target != FLOW_TABLE_CHANGES;
}

/* ---- stored flows ---- */

enum flow_key_problem : uint8_t {
	KEY_PROBLEM_NONE,
	KEY_PROBLEM_UNDECIDED, /* it treats a table as a log, and no user has chosen that */
	KEY_PROBLEM_REFUSED,
	KEY_PROBLEM_OUTDATED,
};
enum flow_key_problem flow_key_problem_of(const struct flow_tables *t);
/* Returns true if the end of the upgrade would change what the flow does, and no user has confirmed that. */
bool flow_needs_table_decision(const struct flows *flows, const struct object *flow);
/* Returns the fields with which such a flow treats tables as tables. */
must_check struct json_t *flow_fields_decided_new(const struct flows *flows, const struct object *flow);
bool flows_need_table_decisions(const void *flows); /* in any account; for struct upgrade */

#endif
