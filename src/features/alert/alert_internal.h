/* SPDX-License-Identifier: Apache-2.0 */
/* alert_internal — the parts of the module that have timers and connections. */
#ifndef THEBES_ALERT_INTERNAL_H
#define THEBES_ALERT_INTERNAL_H

#include "alert_state.h"
#include "smtp.h"
#include "mail_queue.h"
#include "thebes/alert.h"

struct alerts {
	struct alerts_parts parts;
	struct io *io;     /* borrowed */
	struct diag *diag; /* borrowed */
	struct task_kind task_kind;
	struct object_watch alert_watch, state_watch;
	struct io_timer timer;            /* each second, while there are alerts or states */
	struct list writes;               /* of struct state_write.link (owned) */
	struct list deliveries;           /* of struct alert_delivery.link */
	unsigned check_count, test_count; /* in progress */
	uint64_t unsaved_count;           /* states that the catalogue has not stored */
	bool needs_listing;               /* alerts came or went, or states without an alert are left */
	bool has_any, is_closed;
	struct {
		struct list alarms;           /* of struct alarm (owned) */
		uint64_t led_ns, majority_ns; /* when this node last had a leader, and a majority, in reach */
		bool was_led, has_problem;
	} isolation;
	/* Loading the system's authorities takes tens of milliseconds, so a worker does it, at the first use. */
	struct {
		struct tls_context *context, *loaded; /* shared (ref); `loaded` belongs to the job */
		struct io_job job;
		bool is_loading;
	} tls;
};

static inline struct alert_state_clock alerts_clock(const struct alerts *all)
{
	return (struct alert_state_clock) { io_now_ns(all->io), io_wall_ns(all->io) };
}

/* ---- delivery.c: one attempt ---- */

/* Returns a message without its type and its changes. */
json_t *alert_message_new(const struct alerts *all, struct slice account, struct slice name);
/* `done` is called once, from the loop, unless the delivery is cancelled. It keeps the definition and the message. */
struct alert_delivery *delivery_start(struct alerts *all, const struct alert_definition *d, json_t *message,
	recipient_set skipped, uint64_t timeout_ns, attempt_fn *done, void *arg);
void delivery_cancel(struct alert_delivery *v);
void deliveries_fail(struct alerts *all); /* completes all, because the node stops */

/* ---- alert_sender.c: sends the alert's changes to the target ---- */

#define ATTEMPT_TIMEOUT_NS SECONDS(30)

struct alert_sender {
	/* Starts to store the alert's state, and calls alert_sender_saved later. Returns false if it cannot. May be NULL. */
	bool (*save)(struct alert_sender *sender);
	struct alerts *alerts; /* borrowed */
	struct buf account, name;
	struct alert_definition definition;
	struct alert_state state;
	struct alert_delivery *delivery; /* borrowed while it runs */
	struct io_timer timer;           /* ends the pause before a retry, or for the rate limit */
	uint64_t paid_until_ns;          /* of the rate limit */
	unsigned failed_count;           /* attempts with this message */
	struct buf problem;              /* of the last one */
	bool is_saving;
	struct list deferrals; /* of struct deferral (owned) */
	recipient_set skipped; /* by `delivery`, because their earlier mails wait */
};
/* The state stays zeroed. Returns false with *e set; call alert_sender_deinit in both cases. */
must_check bool alert_sender_init(
	struct alert_sender *sender, struct alerts *all, const struct object *alert, struct js_error *e);
void alert_sender_deinit(struct alert_sender *sender);
void alert_sender_observe(struct alert_sender *sender, const struct observation *o);
void alert_sender_saved(struct alert_sender *sender);
void alert_sender_deferral_done(struct alert_sender *sender); /* an attempt with a mail of the mail queue has ended */

/* ---- deferral.c: mails that wait for one recipient ---- */

/* Trims the mail queue, and starts or ends the attempts for its recipients. Call it after each change of the state. */
void deferrals_update(struct alert_sender *sender);
void deferrals_free(struct alert_sender *sender);

/* ---- triggers.c: from answers to conditions ---- */

struct answers {
	json_t *of[SOURCE_COUNT]; /* owned; NULL: not asked, or failed */
	struct slice account;     /* of the alert */
	bool is_node_unnamed;     /* a single node without a server_name has another name after each start */
	int64_t wall_ns;
	uint64_t unchecked_ns; /* since the start of the last check; 0 in the first one */
	/* From check to check. */
	json_t *had_members; /* owned: keys of groups */
	bool is_crowded;     /* the doctor has cut its values once, so it is asked for fewer */
};
/* Returns the subject of the request, and its body. `previous` is the page before, or NULL. Returns NULL after the last page. */
const char *source_request(
	enum source source, const struct alert_definition *d, const struct answers *a, json_t *previous, json_t **body);
/* Returns true if the error of a request only means that there is nothing to report. */
bool source_error_is_empty(json_t *answer);
/* Returns the reason for an incomplete check, if the user can mend it; else NULL. */
const char *triggers_find(struct observation *o, const struct alert_definition *d, struct answers *answers);

/* ---- watch.c: the task ---- */

struct watch_request {
	struct local_call call;
	struct watch *watch;
	enum source source;
};

struct watch {
	struct task *task; /* borrowed */
	struct alert_sender sender;
	struct io_timer timer;
	struct watch_request requests[SOURCE_COUNT];
	struct answers answers;
	unsigned awaited_count; /* of the requests */
	uint64_t check_start_ns, last_check_start_ns, state_revision;
	bool is_unsaved;
	struct buf request_problem, check_problem, save_problem; /* of this check, the last one, the last write */
};
extern const struct task_kind watch_task_kind;
void watch_writes_free(struct alerts *all);
/* Deletes the states whose alert is gone, on the catalogue's leader. Returns false if there are none. */
bool watch_sweep_states(struct alerts *all);

/* ---- isolation.c: the reports of a node without a leader ---- */

void isolation_check(struct alerts *all); /* each second */
void isolation_end(struct alerts *all);

#endif
