/* SPDX-License-Identifier: Apache-2.0 */
/* apply — makes the objects of an account match a YAML file, and writes that file (docs/use/apply.md).
 *
 * Both are operations (thebes/operation.h), whose owner also reads what the file refers to.
 *
 *   parse ─> read the server ─> compare ─> dry runs ─> the plan ───apply_proceed───> change ─> the outcome
 *     └────────────┴───────────────┴──────────┴─> problems: nothing is changed */
#ifndef THEBES_APPLY_H
#define THEBES_APPLY_H

#include "thebes/operation.h"

enum {
	APPLY_FILE_BYTES_MAX = 4 * 1024 * 1024,
	APPLY_TEXT_BYTES_MAX = 16 * 1024 * 1024, /* with every use of an alias, and the files that it names */
	APPLY_OBJECTS_MAX = 20000,
	APPLY_DEPTH_MAX = 16,
	APPLY_ANCHORS_MAX = 1000,
	APPLY_PROBLEMS_MAX = 100,
};

struct apply_reference {
	bool is_file; /* else an environment variable */
	const char *name;
	const char *schema_type; /* of a schema, whose imports the owner may add; else NULL */
};
struct apply_options {
	bool prunes, updates_secrets;
	struct slice caller; /* the name of the user, which is never removed; may be empty */
	/* Appends the text as UTF-8 with LF line ends, or returns false and appends a sentence to `problem`. */
	bool (*read)(void *owner, const struct apply_reference *reference, struct buf *text, struct buf *problem);
	void *owner;
};

/* Both copy the options. `text` is UTF-8, and borrowed for the call. The result is the plan, the outcome or the export
 * ("ApplyResult" and "Export" in src/frontends/web/schemas/apply.json). */
struct operation *apply_operation_new(struct slice text, const struct apply_options *options);
struct operation *apply_operation_new_export(const struct apply_options *options);
/* Returns a change whose loss needs a confirmation (thebes/station_loss.h), if possible of a protected station; borrowed.
 * NULL: there is none. */
json_t *apply_plan_find_loss(json_t *plan);
/* Returns a string that differs between plans with other changes or other kinds of loss, but not with other notes or
 * counts. */
json_t *apply_plan_revision_new(json_t *plan);
/* Makes the changes of a plan without problems, and so confirms its losses. The first failure ends the operation. */
void apply_proceed(struct operation *op);

#endif
