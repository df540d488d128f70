/* SPDX-License-Identifier: Apache-2.0 */
/* function — runs users' Python and JavaScript on messages, in workers (docs/internals/workers.md).
 *
 *   object "function": the versions, and the active one ─> object "function_source" NAME-VERSION ─> struct function_code
 *   a flow's step, or a trial ─> struct function_job ─> a free process with that code ─> outputs and failures
 *
 * While functions are off, there is no timer and no process. Loop thread only. */
#ifndef THEBES_FUNCTION_H
#define THEBES_FUNCTION_H

#include "thebes/conf.h"
#include "thebes/flow_ports.h"
#include "thebes/objects.h"
#include "thebes/worker_child.h"

#define FUNCTION_KIND "function"
#define FUNCTION_SOURCE_KIND "function_source"

enum {
	FUNCTION_NAME_BYTES_MAX = 64,
	FUNCTION_SOURCE_BYTES_MAX = 48 * 1024,
	FUNCTION_VERSIONS_MAX = 100,
	FUNCTION_PROCESSES_MAX = 4, /* of one flow on a node; also of the trials of an account */
	FUNCTION_TRIALS_MAX = 32,   /* of an account, running or waiting */
	FUNCTION_LOOKUPS_MAX = 100, /* of one message */
};

/* ---- the functions of a node ---- */

struct api;
struct functions;
/* All borrowed. */
struct functions_parts {
	const struct conf *conf;
	const char *server_name;
	struct catalogue *catalogue;
	struct workers *workers; /* also gives io and diag */
};
struct functions *functions_new(const struct functions_parts *parts);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void functions_attach(struct functions *functions, struct api *api);
struct functions *functions_of_api(const struct api *api);
/* These five accept NULL. */
void functions_reload(struct functions *all);
void functions_close(struct functions *all); /* cancels all jobs; before the catalogue closes. Idempotent */
bool functions_are_closed(const struct functions *all);
void functions_free(struct functions *all);
uint64_t functions_worker_count(const struct functions *all); /* of the node, with those of connectors */
uint64_t functions_worker_bytes(const struct functions *all); /* their memory */

/* Returns false with *e set if the operator has not enabled functions, or this node has no sandbox for them. */
must_check bool functions_are_usable(const struct functions *all, struct js_error *e);
/* Returns this node's report: {"problems":{LANGUAGE: why it cannot run here}}, and for a name its "counts", or its "lines".
 * The caller releases it. */
struct json_t *functions_report(const struct functions *all, struct slice account, struct slice name, bool has_lines);

extern const struct flow_step_ops function_step; /* its context is the struct functions */
worker_profile_fn function_worker_main;

/* ---- code ---- */

enum function_language { FUNCTION_PYTHON, FUNCTION_JAVASCRIPT, FUNCTION_LANGUAGE_COUNT };
const char *function_language_name(enum function_language language);

/* One version. Shared (ref), and constant. */
struct function_code {
	unsigned refs;
	enum function_language language;
	uint64_t version;  /* 0: not stored */
	uint64_t revision; /* of its object */
	struct buf account, name, source;
};
/* Returns NULL with *e set if the name, the language or the size is invalid. */
struct function_code *function_code_new(
	struct slice account, struct slice name, struct slice language, struct slice source, struct js_error *e);
/* Version 0 is the active one. Returns NULL with *e set if there is none. */
struct function_code *function_code_load(const struct catalogue *catalogue, struct slice account, struct slice name,
	uint64_t version, struct js_error *e);
void function_code_unref(struct function_code *code); /* NULL allowed */

/* Returns the fields of a function, which the caller releases: {"active", "last", "versions":[{"version", "language",
 * "bytes", "added", "added_by"}]}. NULL with *e set: there is no such function. */
struct json_t *function_fields_load(
	const struct catalogue *catalogue, struct slice account, struct slice name, struct js_error *e);
/* Returns the index in "versions", or -1. */
ptrdiff_t function_version_index(const struct json_t *fields, uint64_t version);
void function_source_name_print(struct buf *to, struct slice name, uint64_t version);
/* Returns the flows that use the function as [{"flow", "version"}]; the version is 0 for the active one. */
struct json_t *function_flows(const struct catalogue *catalogue, struct slice account, struct slice name);

/* ---- running it ---- */

enum function_end {
	FUNCTION_DONE,       /* the first `done_count` messages have their results: at least one, if there is one */
	FUNCTION_NOT_LOADED, /* the source has an error */
	FUNCTION_BLOCKED,    /* a problem of the node or the bucket; no message has a result */
};
struct function_job;
/* Results come in order of their inputs, and are borrowed for the call. Only on_end may cancel or free the job. */
struct function_job_ops {
	void (*on_output)(struct function_job *job, size_t index, const struct flow_msg *output);
	void (*on_failure)(struct function_job *job, size_t index, struct slice reason);
	void (*on_print)(struct function_job *job, struct slice text);
	void (*on_end)(struct function_job *job, enum function_end how, const char *why);
};
/* The caller's memory, zeroed except for the first fields, which are borrowed until on_end or function_job_cancel. */
struct function_job {
	const struct function_job_ops *ops;
	struct function_code *code;
	struct slice flow;      /* flows share no process. Empty for a trial: a new process, one attempt, no counts */
	uint64_t flow_revision; /* nor do two definitions of a flow, which may be those of different users */
	size_t msg_bytes_max;   /* of one output with its headers: the account's max_payload, or SIZE_MAX */
	const struct flow_msg *msgs;
	size_t count;        /* 0 only loads the code */
	struct slice inputs; /* a JSON object; may be empty */
	struct slice bucket; /* for lookups; may be empty */
	struct local_client *client;
	bool hides_source; /* from prints and reasons, whose readers need not be management users */
	/* read only */
	size_t done_count;
	uint64_t busy_ns; /* in a process with loaded code */
	/* private */
	struct functions *all;            /* borrowed; NULL: not in progress */
	struct function_process *process; /* borrowed; NULL while it waits for one */
	struct list link;
	unsigned crashes; /* at the message done_count */
	bool is_careful;  /* each result is sent at once, so a crash has a culprit */
};
/* Returns false with *e set if the job does not start. */
must_check bool function_job_start(struct functions *all, struct function_job *job, struct js_error *e);
void function_job_cancel(struct function_job *job); /* does nothing if it is not in progress */

#endif
