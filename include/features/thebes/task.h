/* SPDX-License-Identifier: Apache-2.0 */
/* task — work that runs on the leader of a stream, or of the catalogue, while an object exists. It acts through a local
 * client as the user who changed the object last.
 *
 *   IDLE ──this node leads──> RUNNING ──task_pause, or the user is gone──> PAUSED ──a second later──> IDLE
 *     └──<──another node leads, or the object changes──┴──<──────────────────┘
 *
 * A former leader stops its task a moment after the new one may have started. So an effect must be safe to repeat, or be
 * fenced, as by origin positions. A task that belongs to a stream's configuration has no object, and its client has the
 * server's authority. Loop thread only. */
#ifndef THEBES_TASK_H
#define THEBES_TASK_H

#include "thebes/local.h"
#include "thebes/objects.h"
#include "thebes/station.h"

struct membership;
struct task;
struct tasks;

/* A row of src/node/tasks.def. */
struct task_kind {
	const char *object_kind;
	/* Appends the streams on whose leaders the object has a task, each followed by a newline. It is asked again after
	 * each change of the catalogue. NULL: one task, on the catalogue's leader. */
	void (*streams)(const struct stations *stations, const struct object *object, struct buf *names);
	/* May be NULL. Returns true if the object names a stream that `streams` may have missed. Its pump's consumer stays. */
	bool (*names_stream)(const struct object *object, struct slice stream);
	size_t state_bytes; /* of task.state */
	/* The object is borrowed for the call. It may call task_pause. */
	void (*start)(struct task *t, const struct object *object);
	/* Follows each start once: stops timers and frees what the state owns. The client is closed already. */
	void (*stop)(struct task *t);
	/* Set for a kind without objects, which has a task for each stream of stations.copying; `object_kind` then only names
	 * it, and `start` gets NULL. Returns a number whose change restarts the task. */
	uint64_t (*stream_revision)(const struct station *s);
	bool needs_writable;    /* it does not run for a stream that a region has made read-only */
	bool has_owner_by_name; /* any user with the owner's name runs it; the kind checks that user's rights */
};

enum task_phase { TASK_IDLE, TASK_RUNNING, TASK_PAUSED };

/* Read only for others than its module. It lives at least until the callback that stops it has returned. */
struct task {
	const struct task_kind *kind;
	struct stations *stations;          /* borrowed; also gives io and diag */
	struct slice account, name, stream; /* into `key`: of the object; `stream` is empty for the catalogue */
	struct local_client client;         /* open while it runs */
	void *state;                        /* owned: zeroed before each start */
	enum task_phase phase;
	struct buf problem;        /* the reason of the last pause; empty after task_note_progress */
	uint64_t problem_since_ns; /* when `problem` was last empty */
	bool is_problem_of_user;   /* its user lacks a permission, or does not exist */
	/* private */
	struct tasks *tasks; /* borrowed */
	struct buf key;
	uint64_t revision, group, term, resume_at_ns, standby_since_ns;
	bool is_wanted, is_on_standby, is_in_batch;
};

/* Stops the task, which starts again in a second. The reason is logged unless it is that of the last pause. The caller
 * must not use the client or the state afterwards. Does nothing unless the task runs. */
void task_pause(struct task *t, const char *format, ...) printf_like(2, 3);
void task_pause_denied(struct task *t, struct slice subject); /* because its user may not publish there */
void task_pause_for_user(struct task *t, const char *why);    /* for another problem of its user */
void task_note_progress(struct task *t);                      /* ends the problem, and logs that */
/* Marks the time from an effect to its acknowledgement. Another region would repeat that effect, so a task that is put on
 * standby meanwhile runs on: for up to TASK_FINISH_NS, and while its stream is writable. A pump clears the mark. */
void task_set_in_batch(struct task *t, bool is_in_batch);
#define TASK_FINISH_NS SECONDS(5)
/* Returns the station of a running task; NULL if this node has not led it without a break since the start. */
struct station *task_station(const struct task *t);

/* ---- all tasks of a node ---- */

/* Everything is borrowed; `membership` is NULL on a single node. */
struct tasks *tasks_new(struct stations *stations, struct catalogue *catalogue, const struct membership *membership);
void tasks_add_kind(struct tasks *tasks, const struct task_kind *kind);
void tasks_free(struct tasks *tasks); /* stops all tasks; call it before stations and catalogue close. NULL allowed */
/* An object is on standby while its tasks run in another region. `fn` decides that, by the catalogue alone. */
typedef bool standby_fn(const struct catalogue *catalogue, const struct object *object);
void tasks_set_standby(struct tasks *tasks, standby_fn *fn);
bool object_is_on_standby(const struct tasks *tasks /* may be NULL */, const struct object *object);
/* Returns true if a task of this stream still runs here, although its object is on standby. */
bool tasks_are_finishing(const struct tasks *tasks, struct slice account, struct slice stream);
#define STANDBY_TEXT "it runs in the writable region, and here after `thebes region promote`"
/* Returns the task on this node, whether or not it runs here; NULL if there is none. */
const struct task *tasks_find(const struct tasks *tasks, const char *object_kind, struct slice account,
	struct slice name, struct slice stream);

#endif
