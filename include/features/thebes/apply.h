/* SPDX-License-Identifier: Apache-2.0 */
/* apply — makes the objects of an account match a YAML file, and writes that file (docs/use/apply.md).
 *
 * A job does no I/O. Its owner sends the calls one at a time, with the rights of the user, and reads what the file refers to.
 *
 *   parse ─> read the server ─> compare ─> dry runs ─> the plan ─apply_job_proceed─> change ─> the outcome
 *     └────────────┴───────────────┴──────────┴─> problems: nothing is changed */
#ifndef THEBES_APPLY_H
#define THEBES_APPLY_H

#include "thebes/js_reply.h"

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

struct apply_job;
struct apply_call {
	struct buf subject; /* after `$JS.API.` */
	json_t *body;       /* owned by the call; NULL: empty */
	uint64_t wait_ns;   /* the time that the server may need beyond that of an ordinary request */
};
/* Both copy the options. `text` is UTF-8, and borrowed for the call. */
struct apply_job *apply_job_new(struct slice text, const struct apply_options *options);
struct apply_job *apply_job_new_export(const struct apply_options *options);
void apply_job_free(struct apply_job *job); /* accepts NULL */
/* Does a small part of the work. Returns a call to send, borrowed until its answer, or NULL: call it again unless the job
 * has a result. */
struct apply_call *apply_job_next(struct apply_job *job);
/* `answer` is borrowed. A call that was denied gets an error with the "code" 403. */
void apply_job_answer(struct apply_job *job, json_t *answer);
/* Returns the plan, the outcome or the export ("ApplyResult" and "Export" in src/frontends/web/schemas/apply.json), borrowed from the
 * job; NULL while it works. */
json_t *apply_job_result(const struct apply_job *job);
/* Returns the first change of a plan that has a loss (thebes/station_loss.h), borrowed; NULL: none. */
json_t *apply_plan_find_loss(json_t *plan, bool only_protected);
/* Makes the changes of a plan without problems, and so confirms its losses. The first failure ends the job. */
void apply_job_proceed(struct apply_job *job);

#endif
