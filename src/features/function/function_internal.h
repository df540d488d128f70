/* SPDX-License-Identifier: Apache-2.0 */
/* function_internal — shared by the files of the module.
 *
 *   functions.c  the node's state and report     pool.c     gives jobs their processes     process.c  runs one job
 *   code.c       the stored versions             text.c     the texts of a runner          step.c     the port of flows
 *   runtime.c    in the worker: starts Python or Node.js with a runner of runners/ */
#ifndef THEBES_FUNCTION_INTERNAL_H
#define THEBES_FUNCTION_INTERNAL_H

#include "thebes/bucket_lookup.h"
#include "thebes/function.h"

struct functions {
	struct functions_parts parts;
	struct io *io;         /* borrowed */
	struct diag *diag;     /* borrowed */
	struct list jobs;      /* that wait for a process, oldest first */
	struct list processes; /* of function_process.link; the one that ended its job last is at the back */
	struct io_task dispatch;
	struct map records; /* of struct function_record (owned) */
	struct object_watch watch;
	struct runtime_search *search; /* owned while its job runs */
	struct io_timer search_timer;
	bool lacks_runtime[FUNCTION_LANGUAGE_COUNT];
	bool is_closed;
};

/* What a function has done in flows on this node. */
struct function_record {
	struct buf key; /* name, a blank, account */
	uint64_t messages, outputs, dropped, failed, crashes, busy_ns;
	struct worker_log log;
};
/* Makes it if it is missing. NULL: the function has been removed. Borrowed until the catalogue changes. */
struct function_record *function_record_of(struct functions *all, const struct function_code *code);

struct function_runtime {
	const char *language, *extension;
	const char *setting, *package; /* of the program, and Debian's package with it */
};
const struct function_runtime *function_runtime_of(enum function_language language);
const char *function_program(const struct conf *conf, enum function_language language);
void function_runtime_print_missing(struct buf *to, enum function_language language, const char *program);

/* Splits `NAME` or `NAME@VERSION`; the version of the first is 0. */
must_check bool function_reference_parse(struct slice reference, struct slice *name, uint64_t *version);

/* ---- text.c: what a runner prints and reports ---- */

/* Appends the text as valid UTF-8. Unless `hidden` is NULL, the lines of that source are left out. */
void function_text_print(struct buf *to, struct slice text, const struct function_code *hidden);
/* Appends the reason for which a source does not load. Of a syntax error, whose text quotes the source, only the kind
 * and the place remain. */
void function_load_error_print(struct buf *to, struct slice reason, const struct function_code *code);

/* ---- process.c ---- */

/*   LOADING ──> BUSY <──> LOOKING_UP         A crash leads back to LOADING, or ends the job and the process.
 *                └<──> IDLE */
enum process_phase { PROCESS_LOADING, PROCESS_BUSY, PROCESS_LOOKING_UP, PROCESS_IDLE };

struct function_process {
	struct list link;
	struct functions *all;      /* borrowed */
	struct function_code *code; /* shared (ref) */
	struct buf flow, bucket;
	uint64_t flow_revision;
	struct function_job *job; /* borrowed; NULL while it is idle */
	enum process_phase phase;
	struct worker worker;
	struct bucket_lookup lookup;
	struct io_timer idle_timer;
	size_t batch_end, batch_output_bytes, output_bytes_max;
	uint64_t memory_bytes; /* its limit */
	uint64_t batch_start_ns, time_left_ns, print_window_ns;
	uint64_t thread_end_ns; /* when the first thread that the function has started is out of time; 0: none */
	unsigned lookup_count, print_count;
	bool is_outdated; /* it ends with its job */
	bool is_out_of_memory;
};
void function_process_new(struct functions *all, struct function_job *job);
void function_process_run(struct function_process *p, struct function_job *job); /* of an idle one */
void function_process_free(struct function_process *p);                          /* cancels its job */

/* ---- pool.c ---- */

void functions_dispatch(struct io_task *t);
/* Ends the processes of a function as soon as they are idle. An empty name means all. */
void functions_retire(struct functions *all, struct slice account, struct slice name);

#endif
