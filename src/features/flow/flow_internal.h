/* SPDX-License-Identifier: Apache-2.0 */
/* flow_internal — the flows of a node, and one flow on one partition while it runs. */
#ifndef THEBES_FLOW_INTERNAL_H
#define THEBES_FLOW_INTERNAL_H

#include "batch.h"
#include "source_watch.h"
#include "tables.h"
#include "thebes/origin_writer.h"
#include "thebes/pump.h"

struct flows {
	struct task_kind kind;
	struct stations *stations; /* borrowed, like the next three */
	struct catalogue *catalogue;
	struct membership *membership;
	struct tasks *tasks;
	struct list queries;   /* of flow_query.link */
	struct map activities; /* of struct flow_activity (owned) */
	const struct flow_step_ops *step;
	const struct flow_source_ops *source;
	const struct flow_sink_ops *sink;
	const struct flow_call_ops *caller;
	const struct flow_inspector_ops *inspector;
	flow_stale_fn *copy_is_stale; /* may be NULL */
	const struct conf *conf;      /* borrowed */
	void *step_context, *connector_context;
	struct flow_reconciler *reconciler;        /* owned */
	uint64_t state_bytes, charged_state_bytes; /* of all aggregators; the part in the memory budget */
	struct list stopped_aggregators;
	unsigned probe_count; /* in progress */
};

static inline struct flows *flows_of(const struct task_kind *kind)
{
	return CONTAINER_OF((void *)(uintptr_t)kind, struct flows, kind);
}

bool flow_names_partition(const struct object *o, struct slice stream); /* flows.c: of one of its sources */

/* reconciler.c: creates inboxes, and removes the inboxes, origins and activities of flows that are gone. */
struct flow_reconciler *flow_reconciler_new(struct flows *flows);
void flow_reconciler_free(struct flow_reconciler *w);
bool station_is_orphaned_inbox(const struct flows *flows, const struct station *s);
bool flow_needs_inbox(const struct flows *flows, struct slice account, const json_t *fields);
int inbox_replicas_min(const struct flows *flows, struct slice account, const json_t *fields);
void inbox_config_print(struct buf *b, struct slice inbox, struct slice description, int64_t replicas);

/* Where the groups of a flow begin: the members of struct flow_definition with these names. */
struct flow_start {
	uint64_t start_seq;
	int64_t start_ns, since_ns;
};
void flow_start_apply(struct pump_options *options, struct flow_start start, const struct station *s); /* run.c */

/* ---- admission.c: a flow that could not run is not stored ---- */

/* Returns false with *e set if the flow would read and write its own outputs without end. */
must_check bool flow_avoids_loop(
	const struct flows *flows, struct slice account, const json_t *fields, struct js_error *e);
bool flow_target_is_source(const struct flows *flows, struct slice account, const json_t *fields, struct slice name);
/* Returns false with *e set if the flow needs an inbox that cannot be created. */
must_check bool flow_inbox_fits(struct flows *flows, const struct account *account, struct slice name,
	const json_t *fields, struct js_error *e);
/* Asks the leaders of the sources, sets *refusal if one would refuse the flow's group, and then starts `done`. The client
 * is closed before the result is freed. */
struct flow_admission *flow_admission_new(struct flows *flows, struct local_client *client, struct slice name,
	const json_t *fields, struct js_error *refusal, struct io_timer *done);
void flow_admission_free(struct flow_admission *a); /* NULL allowed */
/* Appends the members of a leader's answer. */
void flow_admission_answer(struct buf *b, const struct flows *flows, struct local_client *client, struct station *s,
	struct slice name, struct flow_start start);

/* inspection.c: checks the other systems of a stored flow, and then starts `done`. Returns NULL if it has none. It is freed
 * before `flows`. */
struct flow_inspection *flow_inspection_new(
	const struct flows *flows, const struct object *flow, struct io_timer *done);
const json_t *flow_inspection_warnings(const struct flow_inspection *in); /* texts; NULL until it is done */
void flow_inspection_free(struct flow_inspection *in);                    /* NULL allowed */

/* inspection.c: returns false if nothing is known about the outputs for a sample. */
bool flow_passes_samples(const struct flow_definition *d);

/* recopy.c */
#define RECOPIES_KEY "recopies" /* in the field `naming` */
/* Returns the flow that reads the tables for `o`: that one itself, or the one that fills its station. NULL with *e set. */
const struct object *flow_recopy_reader(const struct flows *flows, const struct object *o, struct js_error *e);
/* Looks for the table, and then starts `done`. It is freed before `flows`. */
struct flow_recopy *flow_recopy_new(const struct flows *flows, const struct object *reader, const struct object *o,
	struct slice table, struct io_timer *done);
/* Returns the fields of one of the two flows with the request added, or NULL with *e set. */
must_check json_t *flow_recopy_fields(const struct flow_recopy *recopy, const struct object *o, struct js_error *e);
void flow_recopy_free(struct flow_recopy *recopy); /* NULL allowed */

/* access.c: returns false, and appends why, unless the client may publish to the subject. */
must_check bool flow_may_publish(struct local_client *client, struct slice subject, struct buf *why);
/* Appends the subject of messages for a stream; returns false if it has none without wildcards. */
must_check bool flow_subject_print(struct buf *to, const struct station *s);

/* ---- activity.c: what a node remembers about a flow on a partition, beyond the restarts of its task ---- */

struct flow_log_line {
	int64_t time_ns;
	struct buf text;
};
struct flow_activity {
	struct buf key;
	struct slice account, name, stream; /* into key */
	struct io *io;                      /* borrowed */
	uint64_t first_revision;
	uint64_t counts[FLOW_COUNT_KINDS];
	struct flow_sample {
		uint64_t time_ns, read, written;
	} older, newer;
	struct flow_log_line last_error;
	/* The last gap that the plan lacks: one of a source outside, or one that the run has not reached. 0: none */
	int64_t missed_ns;
	uint64_t missed_through;      /* the last sequence of the latter */
	uint64_t source_missed_count; /* of the sources outside */
	struct flow_log_line *lines;  /* owned: a ring; NULL before the first line */
	uint64_t line_count;          /* ever */
};
map_key_fn flow_activity_key;
struct flow_activity *flow_activity_of(
	struct flows *flows, const struct object *o, struct slice stream); /* creates it */
void flow_activity_free(struct flow_activity *activity);
void flow_activity_log(struct flow_activity *activity, struct slice line);
void flow_activity_error(struct flow_activity *activity, const char *format, ...) printf_like(2, 3); /* also logs it */
/* Raises the counts to those that the plan has from earlier leaders. */
void flow_activity_resume(struct flow_activity *activity, const json_t *totals /* may be NULL */);
json_t *flow_activity_totals_new(const struct flow_activity *activity);
void flow_activity_sample(struct flow_activity *activity); /* before the counts change */
struct consumer_status;
/* Returns true if the last read for the group has failed at a message that is only in the tier. */
bool group_awaits_tier(const struct consumer_status *group, const struct stream *stream);
void flow_activity_print(struct buf *b, struct flow_activity *activity, enum flow_detail detail);

/* ---- plan.c: what must be the same in a retry. It is the annotation of the pump ---- */

enum { PLAN_TARGETS_MAX = 128, PLAN_RESENT_MAX = 128, PLAN_RANGES_MAX = 8 };

struct flow_plan {
	uint64_t generation; /* of the origins; 0: there is no plan yet */
	json_t *route;       /* owned, like the other values: flow_definition_route */
	json_t *targets;     /* the layout of each name to which it may have written */
	json_t *choices;     /* see choices.c; NULL: the route always chooses the same */
	json_t *stored; /* of a restored plan, which is only settled: the saved positions of the targets. Else NULL */
	/* The resent dead letters that are being written, as [id, resends]. Their positions follow resent_base. */
	json_t *resent;
	uint64_t resent_base;
	json_t *ranges; /* the last messages that retention has taken, as [first, last] */
	uint64_t missed_count, missed_through;
	int64_t missed_ns;         /* when the last range was added; 0: unknown */
	json_t *totals;            /* flow_activity_totals_new; may be NULL */
	enum expr_dialect dialect; /* of its route. A plan with an old one is only settled */
	bool is_changed;
};
void plan_init(struct flow_plan *p, struct slice annotation);
void plan_deinit(struct flow_plan *p);
void plan_print(struct buf *b, const struct flow_plan *p);
bool plan_has_route(const struct flow_plan *p, const struct flow_definition *d);
void plan_renew(
	struct flow_plan *p, const struct flow_definition *d, enum expr_dialect dialect, uint64_t generation_min);
struct flow_layout plan_layout(const struct flow_plan *p, struct slice name); /* zeroed: it has no such target */
must_check bool plan_add_target(
	struct flow_plan *p, struct slice name, struct flow_layout layout); /* false: it is full */
uint64_t plan_stored_position(const struct flow_plan *p, struct slice stream, bool is_resent);
uint64_t plan_resent_position(const struct flow_plan *p, const struct pump_msg *m); /* 0: not listed */
void plan_list_resent(struct flow_plan *p, const struct pump_msg *msgs, size_t count, int64_t now_ns);

struct flow_range {
	uint64_t first, last; /* first 0: none */
};
/* Adds the messages between `after` and `before` that the stream has removed, and that the plan does not have yet. Returns
 * the first and the last of them. */
struct flow_range plan_note_missed(
	struct flow_plan *p, struct stream *s, uint64_t after, uint64_t before, int64_t now_ns);
/* Makes a plan that has only the missed messages of the one that a backup has saved. `saved` may be anything. */
void plan_init_restored(struct flow_plan *p, const json_t *saved);

/* ---- run.c, destinations.c, intake.c ---- */

#define FLOW_RESENT_SUFFIX ".resent" /* of an origin; no flow has a dot */

/* A stream to which a run writes. */
struct flow_destination {
	struct buf stream, subject; /* subject: the default; empty: it has none */
	struct flow_writer {
		struct origin_writer writer;
		struct flow_run *run; /* borrowed; NULL: it is not initialised */
		uint64_t round;       /* in which it was last used */
		bool may_run;         /* as soon as no commit is in progress */
	} writers[2];                 /* for messages in order, and for resent dead letters */
	uint64_t round;
};

enum run_phase {
	RUN_IDLE,
	RUN_CHECKING,
	RUN_ROUTING,
	RUN_LOCATING,
	RUN_STEPPING,
	RUN_WRITING,
	RUN_SINKING,
	RUN_FEEDING
};

struct flow_run {
	struct task *task; /* borrowed, like the next two */
	struct flows *flows;
	struct flow_activity *activity;
	struct flow_definition definition;
	struct buf group;   /* also the name of its origins */
	uint64_t source;    /* the id of the task's stream */
	unsigned partition; /* its number, from 0 */
	bool is_inbox;
	struct pump *pump;           /* owned */
	const struct pump_msg *msgs; /* borrowed from the pump, outside RUN_IDLE */
	size_t msg_count;
	uint64_t handled_seq; /* the highest that this run has ended in order */
	uint64_t queued_seq;  /* the highest that it has given to a writer */
	struct epochs epochs; /* of the source, at the beginning of the round */
	struct flow_batch batch;
	struct flow_tables tables; /* see run_tables */
	uint64_t tables_revision;
	enum run_phase phase;
	uint64_t round; /* number of the attempt at a batch */
	bool is_committing;
	struct flow_plan plan;
	/* Settling finds what the plan has stored of the batch, before another plan takes over. */
	bool needs_settling, is_settling;
	struct flow_definition settled_route;
	uint64_t generation_min;
	struct map targets, destinations; /* of struct flow_target and struct flow_destination (owned) */
	ARRAY(struct flow_writer *) used; /* the writers of this round */
	struct flow_port_owner step, sink;
	struct sink_keys keys;                          /* of the round */
	struct source_watch *watches[FLOW_SOURCES_MAX]; /* owned, like the next */
	struct flow_intake *intakes[FLOW_SOURCES_MAX];
	struct flow_feeder *feeder;         /* owned: on a source of an aggregate; else NULL */
	struct flow_aggregator *aggregator; /* likewise, on its inbox */
	struct buf problem;                 /* why it waits */
	enum flow_trouble trouble;          /* the kind of that problem */
	uint64_t given_up_seq; /* becomes a dead letter when the batch is settled, unless it is stored; 0: none */
	struct buf given_up_reason;
	struct {
		uint64_t accepted, checked_revision;
		struct buf problem;
	} restores; /* restored_streams.c */
	uint64_t retry_ns;
	struct io_timer timer;
};
uint64_t flow_epoch(const struct object *o, const struct flow_definition *d, bool is_inbox); /* of its pumps */
void run_start(struct task *t, const struct object *o);
void run_stop(struct task *t);
static inline bool run_applies_changes(const struct flow_run *r)
{
	return r->tables.is_enforced && r->tables.target == FLOW_TABLE_CHANGES;
}
const struct flow_tables *run_tables(struct flow_run *r); /* decides again if the catalogue has changed */
/* Returns true, and sets `why`, if the routed batch replays a message that may be outdated in a table (moved_keys.c). */
must_check bool run_has_moved_key(const struct flow_run *r, struct buf *why);
/* Returns NULL if the run will give up the message, else why not. */
const char *run_give_up(struct flow_run *r, uint64_t seq, struct slice reason);
void run_resume(struct flow_run *r, uint64_t delay_ns);
void run_log(const struct flow_run *r, enum diag_level level, const char *event, struct slice text); /* of the server */
/* Sets *problem, and logs it unless it is the same. Empty: it has ended. */
void run_report(struct flow_run *r, struct buf *problem, struct slice now);
void run_report_trouble(struct flow_run *r, enum flow_trouble trouble, struct slice now); /* the same for r->problem */

enum placing { PLACING_DONE, PLACING_WAITS, PLACING_NEEDS_PLAN };
void destinations_init(struct flow_run *r);
void destinations_clear(struct flow_run *r); /* cancels all writes */
/* Sets the destination of each item for a station, and lists the writers in r->used. It may add targets to the plan,
 * fail items and shorten the batch. `why` and r->trouble explain PLACING_WAITS. */
must_check enum placing destinations_place(struct flow_run *r, struct buf *why);
/* Returns the partition of the target for an item from this partition of the source; both from 0. */
unsigned flow_item_partition(const struct flow_item *item, struct flow_layout layout, unsigned source_index);
/* Returns true if the item's target no longer has the layout of the plan. */
bool destinations_are_outdated(const struct flow_run *r, const struct flow_item *item);
static inline struct origin_writer *item_writer(const struct flow_item *item)
{
	return &item->destination->writers[item->is_resent].writer;
}

/* choices.c. The first two come before and after the placing, and return false if the plan has to be settled. */
must_check bool choices_begin(struct flow_run *r);
must_check bool choices_record(struct flow_run *r);
void choices_replay(struct flow_run *r); /* before the routing of a round that settles */

struct flow_intake *intake_new(struct source_watch *watch); /* borrows it */
void intake_free(struct flow_intake *in);                   /* NULL allowed */
struct slice intake_problem(const struct flow_intake *in);  /* NULL allowed */
/* Of a source that gets only what happens after its first position. A paused flow makes one attempt to store that. */
enum intake_beginning { INTAKE_BEGUN, INTAKE_BEGINS, INTAKE_NOT_BEGUN };
enum intake_beginning intake_beginning_of(const struct flow_intake *in); /* NULL allowed */

/* window/aggregator.c: returns false unless the run, which may be NULL, has loaded the state of an aggregate. */
must_check bool flow_window_stats_of(const struct flow_run *r, struct flow_window_stats *f);
struct slice aggregator_problem(const struct flow_aggregator *g); /* NULL allowed */

/* claims.c */
struct flow_source_facts source_facts_of(
	const struct flows *flows, struct slice account, struct slice flow, const struct flow_place *p);
void source_facts_deinit(struct flow_source_facts *facts);
/* Returns false with *e set if another source has the claim of this one. A saved flow gives way only to older ones. */
must_check bool source_claim_check(const struct flows *flows, struct slice account, struct slice flow,
	const json_t *fields, const struct flow_place *p, bool is_saved, struct js_error *e);

/* status_poll.c and trial.c: the kinds of queries. Their clients are closed before they are freed. */
must_check bool flow_status_poll_start(
	struct flow_query *q, struct flows *flows, enum flow_query_kind kind, struct slice name);
void flow_status_poll_free(struct flow_status_poll *v);
must_check bool flow_trial_start(struct flow_query *q, struct flows *flows, struct slice name, const json_t *body);
void flow_trial_free(struct flow_trial *t);

#endif
