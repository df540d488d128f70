/* SPDX-License-Identifier: Apache-2.0 */
/* cluster_world — the world of cluster_sim: three or five complete nodes, from the parser to the disk, and their clients.
 *
 *   cluster_sim.c      a seed: birth, load under faults, healing, audit     cluster_nodes.c   starts nodes; faults
 *   cluster_clients.c  publishers, workers, an administrator; what they were promised
 *   cluster_reads.c    a reader at each node                                cluster_disks.c   disks that hang or decay
 *   cluster_age.c      small segments, old streams, pauses of months
 *   cluster_scenarios.c  sequences of faults and commands that random seeds do not reach */
#ifndef THEBES_TESTS_SIM_CLUSTER_WORLD_H
#define THEBES_TESTS_SIM_CLUSTER_WORLD_H

#include "sim/age/age_streams.h"
#include "sim/node/node_peer.h"
#include "thebes/node.h"

enum { SCRATCH_STREAMS = 2 }; /* X0 and X1 come, change and go; only their replicas are compared */
enum { MACHINES_MAX = 5, STREAMS = 3, PUBLISHERS = 6, WINDOW = 4, NUMBERS_MAX = 4096, SEQS_MAX = 2 * NUMBERS_MAX + 1 };

struct machine {
	struct world *world;
	struct sim_node *sim;
	struct node_host host;
	struct io_timer nudge;
	bool is_dedicated;        /* to another account, from its next start on */
	bool was_stopped;         /* the process ended in an orderly way */
	uint64_t boot_at_ns;      /* while it is down */
	struct sim_image *backup; /* owned; an earlier state of its disk, or NULL */
};

/* A message is the publisher's index and a number. */
struct message {
	uint64_t seq;        /* of its PubAck; 0: none yet */
	unsigned attempts;   /* 0: not sent yet */
	uint64_t connection; /* of the last attempt */
	bool is_in_flight;
};

struct publisher {
	struct peer peer;
	unsigned stream, next; /* next: the first number that was never sent */
	unsigned oldest;       /* the first number without a PubAck */
	struct message messages[NUMBERS_MAX];
};

/* What is known about one sequence of a stream. */
struct sequence {
	uint32_t message;  /* publisher * NUMBERS_MAX + number + 1, from a PubAck or a delivery; 0: unknown */
	bool is_delivered; /* to the worker */
	uint64_t done_ns;  /* when the worker's ack was confirmed; 0: not yet */
};

/* A stream, and the worker that pulls from its durable consumer. Its sequences are counted from `base` here. */
struct queue {
	char name[8];
	unsigned replicas; /* at first */
	bool is_work_queue, is_compressed;
	uint64_t base; /* the sequence before its first one */
	struct sequence sequences[SEQS_MAX];
	uint64_t acked_count;
	uint64_t seen_seq; /* the highest sequence that any client was told about */
	struct peer worker;
	bool is_pulling;
	struct kept_watch watches[MACHINES_MAX];
};

struct world {
	unsigned label; /* jetstream.restored; 0: none */
	struct sim *sim;
	const char *bug;
	bool has_load;             /* the streams exist */
	bool is_traced, is_ending; /* is_ending: no new messages */
	char violation[600];
	unsigned machine_count;
	unsigned first_node; /* of the simulation; not 0 in a second cluster */
	bool has_regions, has_mqtt;
	bool has_groups_in_parts;   /* however small they are */
	const char *packed_batches; /* how often all_batches_packed fires; NULL: never */
	struct machine machines[MACHINES_MAX];
	uint64_t unreliable_until_ns; /* a disk has lost data: no other one does before */
	bool may_diverge;             /* disks are put back, so a replica may be of another history (S31) */
	bool has_tags;                /* each node has its name as a tag */
	bool scrubs;                  /* every two seconds */
	uint64_t decayed_ns;          /* when cluster_scrub.c last flipped bits */
	uint64_t calm_until_ns;       /* no fault before */
	struct publisher publishers[PUBLISHERS];
	struct queue queues[STREAMS];
	struct schema_world *schemas;      /* owned; NULL until the stream V exists */
	struct user_world *users;          /* owned; NULL in seeds without stored users */
	bool has_tasks;                    /* its nodes know the task of cluster_pump.c */
	bool has_windows;                  /* of cluster_windows.c */
	struct pump_world *pump;           /* owned; NULL until the stream P exists */
	struct flow_world *flows;          /* owned; NULL in seeds without flows */
	struct alert_world *alerts;        /* owned; NULL in seeds without alerts */
	struct station_world *stations;    /* owned; NULL in seeds without requests about stations */
	struct named_world *named;         /* owned; NULL in seeds without a station by name */
	struct audit_world *audit;         /* owned; NULL in seeds without objects */
	struct object_world *objects;      /* owned; NULL in seeds without objects */
	struct batch_world *batches;       /* owned; NULL in the same seeds */
	struct origin_world *origins;      /* owned; NULL in the same seeds */
	struct schedule_world *schedules;  /* owned; NULL in the same seeds */
	struct backup_world *backups;      /* owned; NULL in the same seeds */
	struct tier_world *tier;           /* owned; NULL in seeds without a tier */
	struct device_world *devices;      /* owned; NULL in seeds without MQTT */
	struct early_world *early;         /* owned; NULL in seeds without early acknowledgements */
	struct recurring_world *recurring; /* owned; NULL in seeds without recurring jobs */
	struct age age;
	bool watches_segments;   /* the oracle runs: the queues exist, and nothing loses messages on purpose */
	struct age_streams *old; /* owned; NULL in seeds without old streams */
	struct peer old_peer;
	bool reads_old;
	struct peer admin;
	struct peer readers[MACHINES_MAX];
	struct sim_client *page_readers[MACHINES_MAX]; /* owned; NULL between two requests */
	struct buf answer;
	bool is_asking;
	bool has_zones, counts_moves;       /* of cluster_balance.c */
	struct machine *watched;            /* the one that a condition of that file is about */
	struct retry_world *retries;        /* owned; NULL in other scenarios */
	struct result_world *results;       /* owned; NULL in other scenarios */
	struct id_world *job_ids;           /* owned; NULL in other scenarios */
	struct tombstone_world *tombstones; /* owned; NULL in other scenarios */
	struct cancel_world *cancels;       /* owned; NULL in other scenarios */
	struct dead_world *dead;            /* owned; NULL in seeds without dead letters */
};

void world_violated(struct world *w, const char *fmt, ...) printf_like(2, 3);
void world_trace(const struct world *w, const char *fmt, ...) printf_like(2, 3);
void world_step(struct world *w, bool with_load);
void world_run(struct world *w, uint64_t ns, bool with_faults);
/* Runs until `lacks` returns false. Else the text that it appended is a violation. */
void world_await(struct world *w, bool with_load, bool (*lacks)(struct world *w, struct buf *what));
bool lacks_readiness(struct world *w, struct buf *what);
bool lacks_acks(struct world *w, struct buf *what);
bool lacks_equality(struct world *w, struct buf *what);
/* Repeats a request until its answer is no error, and contains `wanted`; w->answer has it. */
void world_request(struct world *w, const char *subject, const char *body, const char *wanted);
/* The body of CLUSTER.RECOVER. The checks expect that the sequences of lost messages are used again. */
#define RECOVERY_WITHOUT_SKIP "{\"accept_loss\":true,\"skip_sequences\":0}"

/* ---- cluster_scenarios.c ---- */

enum scenario {
	SCENARIO_NONE,
	SCENARIO_DEAD_LETTERS, /* only random faults, with cluster_dead_letters.c */
	SCENARIO_SCHEMAS,      /* only random faults, with cluster_schemas.c */
	SCENARIO_OLDER_COPY,
	SCENARIO_OLDER_SOLE_VOTER,
	SCENARIO_LOWERED,
	SCENARIO_MOVED,
	SCENARIO_REMOVED, /* needs five nodes */
	SCENARIO_MAJORITY_LOST,
	SCENARIO_LEADER_CUT_OFF,
	SCENARIO_DISK_HANGS,
	SCENARIO_SCATTERED_DAMAGE, /* needs three nodes */
	SCENARIO_DECAY,
	SCENARIO_BALANCE, /* this and the next three need five nodes in zones */
	SCENARIO_REBUILD,
	SCENARIO_DRAIN,
	SCENARIO_BALANCE_FAULTS,
	SCENARIO_RETRIES,         /* only random faults, with cluster_retries.c */
	SCENARIO_REGIONS,         /* two clusters, with cluster_regions.c alone */
	SCENARIO_PUMP,            /* only random faults, with cluster_pump.c, cluster_flows.c and cluster_alerts.c */
	SCENARIO_WRITERS,         /* only random faults, with cluster_objects.c and cluster_origins.c */
	SCENARIO_TIER,            /* only random faults, with cluster_tiers.c */
	SCENARIO_TIER_BRIEF,      /* the same for a third of the time */
	SCENARIO_MQTT,            /* only random faults, with cluster_devices.c */
	SCENARIO_RESTORES,        /* only the last part of SCENARIO_PUMP */
	SCENARIO_REGION_RESTORES, /* only the last part of SCENARIO_REGIONS */
	SCENARIO_LARGE_GROUPS,    /* two clusters, with cluster_large_groups.c alone */
	SCENARIO_EARLY,           /* cluster_early.c, with cluster_flows.c */
	SCENARIO_BY_NAME,         /* cluster_by_name.c alone */
	SCENARIO_DISPATCHER,      /* cluster_dispatcher.c alone */
	SCENARIO_ABSENCES,        /* cluster_absences.c alone */
	SCENARIO_HISTORIES,       /* cluster_histories.c alone */
	SCENARIO_RECURRING,       /* only random faults, with cluster_recurring.c */
	SCENARIO_PRIORITIES,      /* cluster_priorities.c alone */
	SCENARIO_RESULTS,         /* only random faults, with cluster_results.c */
	SCENARIO_JOB_IDS,         /* only random faults, with cluster_job_ids.c */
	SCENARIO_CANCEL,          /* only random faults, with cluster_cancel.c */
	SCENARIO_TOMBSTONES,      /* only random faults, with cluster_tombstones.c */
	SCENARIO_DENSE, /* this and the next two: only random faults for a third of the time, with one age_shape */
	SCENARIO_KEYS,
	SCENARIO_JOBS,
};
void scenario_run(struct world *w, enum scenario scenario);
void machine_switch_off(struct machine *m); /* until faults_heal */
struct machine *machine_after(struct world *w, const struct machine *m);
struct machine *queue_leader(struct world *w, const struct queue *q); /* NULL: none */
void queue_set_replicas(struct world *w, const struct queue *q, unsigned replicas);

/* ---- cluster_age.c ---- */

void world_age_step(struct world *w);
void world_pause_for_months(struct world *w); /* in half of the seeds; needs a cluster that is ready */
void old_streams_create(struct world *w, unsigned replicas);
void old_streams_compare(const struct world *w, struct buf *what); /* appends nothing if their replicas are equal */
void old_streams_audit(struct world *w);

/* ---- cluster_reads.c ---- */

void readers_open(struct world *w);
void readers_step(struct world *w);
void leader_is_cut_off(struct world *w);

/* ---- cluster_dispatcher.c ---- */

void dispatcher_world_run(struct world *w); /* no audit may follow */

/* ---- cluster_pages.c ---- */

enum { MONITOR_PORT = 8222 };
void pages_step(struct world *w);

/* ---- cluster_disks.c ---- */

void disks_set_sync_delay(struct world *w, uint64_t max_ns); /* the default is 2 ms */
void disk_of_leader_hangs(struct world *w);
void damage_is_scattered(struct world *w);

/* ---- cluster_scrub.c ---- */

void disks_decay(struct world *w); /* needs w->scrubs */
bool disk_has_text(struct machine *m, const char *text);

/* ---- cluster_by_name.c ---- */

void named_world_run(struct world *w); /* no audit may follow */
void named_world_step(struct named_world *nw);

/* ---- cluster_absences.c ---- */

void absences_run(struct world *w); /* needs three nodes; no audit may follow */

/* ---- cluster_histories.c ---- */

void histories_run(struct world *w); /* needs three nodes with tags; no audit may follow */

/* ---- cluster_balance.c ---- */

void balance_conf_print(struct buf *out, const struct machine *m);
void balance_check(struct world *w);
void balance_is_restored(struct world *w);
void balance_rebuilds(struct world *w);
void balance_obeys_users(struct world *w);
void balance_meets_faults(struct world *w);

/* ---- cluster_links.c ---- */

void links_break(struct world *w); /* slows a link down, breaks it, and checks that clients are served meanwhile */

void pulls_lose_leader(struct world *w);                                  /* after all audits */
struct stream *replica_of(const struct machine *m, const char *name);     /* NULL */
struct machine *stream_leader_machine(struct world *w, const char *name); /* NULL */
/* Reads from this replica's own log. Returns true if the first message is read->from; release `read` then. */
bool replica_read(struct machine *m, struct stream *s, struct stream_read *read);

/* ---- cluster_retries.c ---- */

struct retry_world *retry_world_new(struct world *w);
void retry_world_step(struct retry_world *r);
void retry_world_audit(struct retry_world *r);
void retry_world_run_leases(struct retry_world *r); /* after all audits */

/* ---- cluster_leases.c ---- */

void leases_run(struct world *w, struct peer *peer);

/* ---- cluster_priorities.c ---- */

void priorities_run(struct world *w); /* no audit may follow */

/* ---- cluster_results.c ---- */

struct result_world *result_world_new(struct world *w);
void result_world_run_for(struct result_world *rw, uint64_t ns);
void result_world_step(struct result_world *rw);
bool result_world_lacks(struct world *w, struct buf *what);

/* ---- cluster_job_ids.c ---- */

struct id_world *id_world_new(struct world *w);
void id_world_step(struct id_world *iw);
bool id_world_lacks(struct world *w, struct buf *what);

/* ---- cluster_tombstones.c ---- */

struct tombstone_world *tombstone_world_new(struct world *w);
void tombstone_world_step(struct tombstone_world *tw);
bool tombstone_world_lacks(struct world *w, struct buf *what);

/* ---- cluster_cancel.c ---- */

struct cancel_world *cancel_world_new(struct world *w);
void cancel_world_step(struct cancel_world *cw);
bool cancel_world_lacks(struct world *w, struct buf *what);

/* ---- cluster_dead_letters.c ---- */

struct dead_world *dead_world_new(struct world *w);
void dead_world_step(struct dead_world *d);
void dead_world_audit(struct dead_world *d);

/* ---- cluster_nodes.c ---- */

struct node *machine_node(const struct machine *m); /* NULL unless it serves */
/* Returns the reason why the node is not ready, as /healthz does; NULL if it is. Borrowed until the next call. */
const char *machine_trouble(const struct machine *m);
bool machine_has_replica(const struct machine *m, const struct queue *q);
/* Returns true if it has a replica of a stream with fewer than three: its disk must not lose data. */
bool machine_is_needed(const struct machine *m);
void machine_stop(struct machine *m);
void machine_forget_peers(struct machine *m); /* switches it off, and prepares it for a restore of all disks */
/* Switches all nodes off, and prepares a start from copies: with a new label, or without their files `peers`. */
void world_declare_put_back(struct world *w);
void machines_boot_due(struct world *w);
void fault_inject(struct world *w);
void fault_inject_without_loss(struct world *w); /* no crash, and nothing about a disk */
void faults_heal(struct world *w);

/* ---- cluster_clients.c ---- */

void client_step(struct world *w, struct peer *p); /* reads, and reconnects to any node */
void clients_open(struct world *w);
void clients_step(struct world *w, bool with_load);
/* Sends a request of the administrator; w->answer has the reply, if any, when w->is_asking is false again. */
void admin_ask(struct world *w, const char *subject, const char *body);
uint64_t ack_subject_seq(struct slice reply);
void admin_meddle(struct world *w); /* moves a leader or a replica, updates a stream, makes or deletes another one */
void queue_config_print(struct buf *b, const struct queue *q, unsigned replicas);
/* Checks a stored message against everything that the clients have seen, and records it. `seq` is the stream's own. */
void queue_saw(struct world *w, struct queue *q, uint64_t seq, struct slice payload);

/* ---- cluster_pump.c ---- */

void pump_world_install(struct node *n); /* at each start of a node */
struct pump_world *pump_world_new(struct world *w);
void pump_world_step(struct pump_world *pw);
void pump_world_audit(struct pump_world *pw);
uint64_t pump_world_outputs(const struct world *w, bool only_mirrored); /* that P has in the end; of its subject P.y */

/* ---- cluster_flows.c ---- */

struct flow_world *flow_world_new(struct world *w);
void flow_world_step(struct flow_world *fw);
void flow_world_audit(struct flow_world *fw);

/* ---- cluster_early.c ---- */

#define EARLY_METADATA "\"metadata\":{\"thebes.acks\":\"early\"}"
void early_world_run(struct world *w); /* also starts the flows */
void early_world_step(struct early_world *ew);

/* ---- cluster_windows.c ---- */

void window_world_create(struct world *w); /* when P exists */
void window_world_audit(struct world *w);  /* the last audit, because it moves the clocks */

/* ---- cluster_options.c, cluster_bugs.c ---- */

struct batch;
void batch_set_options(struct batch *b);
void batch_set_bugs(struct batch *b);
/* Returns false if the planted bug is there to prove one check, and another check has reported it. */
bool violation_counts(const struct world *w);

/* ---- cluster_devices.c ---- */

enum { DEVICE_PORT = 1883 };
struct device_world *device_world_new(struct world *w);
void device_world_step(struct device_world *dw);
void device_world_audit(struct device_world *dw);

/* ---- cluster_mirrors.c ---- */

void mirror_world_create(struct world *w);
void mirror_world_audit(struct world *w); /* when P is complete */

/* ---- cluster_regions.c ---- */

/* Each is a whole seed, from the birth on. */
void regions_switch(struct world *w);
void regions_only_restore(struct world *w);
void large_groups_run(struct world *w); /* in cluster_large_groups.c */

/* ---- cluster_restores.c ---- */

void restores_run(struct world *w); /* after all audits; needs w->has_tasks */

/* ---- cluster_region_states.c ---- */

void region_states_publish(struct machine *m);
/* Returns false if the machine's copy is between two states. */
bool region_states_check(struct world *w, const struct machine *m, bool has_switched);

/* ---- cluster_alerts.c ---- */

struct alert_world *alert_world_new(struct world *w);
void alert_world_step(struct alert_world *aw);
bool alert_world_lacks(struct world *w, struct buf *what);

/* ---- cluster_tiers.c ---- */

struct tier_world *tier_world_new(struct world *w);
void tier_world_step(struct tier_world *tw);
void tier_world_audit(struct tier_world *tw);
void tier_world_fork(struct world *w); /* in cluster_tier_forks.c; after all audits, because it loses messages */

/* ---- cluster_users.c ---- */

struct user_world *user_world_new(struct world *w);
void user_world_step(struct user_world *uw);

/* ---- cluster_stations.c ---- */

struct station_world *station_world_new(struct world *w);
void station_world_step(struct station_world *sw);
bool station_world_lacks(struct world *w, struct buf *what); /* a station is in the middle of its life */

/* ---- cluster_audit_log.c ---- */

struct audit_world *audit_world_new(struct world *w);
void audit_world_step(struct audit_world *aw);
bool audit_world_lacks(struct world *w, struct buf *what);

/* ---- cluster_objects.c ---- */

struct object_world *object_world_new(struct world *w);
void object_world_step(struct object_world *ow);

/* ---- cluster_batches.c ---- */

struct batch_world *batch_world_new(struct world *w);
void batch_world_step(struct batch_world *bw);
bool batch_world_lacks(struct world *w, struct buf *what);
void batch_world_audit(struct batch_world *bw);

/* ---- cluster_backups.c ---- */

struct backup_world *backup_world_new(struct world *w);
void backup_world_step(struct backup_world *bw);
bool backup_world_lacks(struct world *w, struct buf *what);

/* ---- cluster_origins.c ---- */

struct origin_world *origin_world_new(struct world *w);
void origin_world_step(struct origin_world *ow);
bool origin_world_lacks(struct world *w, struct buf *what);
void origin_world_audit(struct origin_world *ow);

/* ---- cluster_recurring.c ---- */

struct recurring_world *recurring_world_new(struct world *w);
void recurring_world_step(struct recurring_world *rw);
void recurring_world_end(struct recurring_world *rw); /* after the faults */
void recurring_world_audit(struct recurring_world *rw);

/* ---- cluster_schedules.c ---- */

struct schedule_world *schedule_world_new(struct world *w);
void schedule_world_step(struct schedule_world *sw);
void schedule_world_reach_times(struct schedule_world *sw);
bool schedule_world_lacks(struct world *w, struct buf *what);
void schedule_world_audit(struct schedule_world *sw);

/* ---- cluster_schemas.c ---- */

struct schema_world *schema_world_new(struct world *w);
void schema_world_step(struct schema_world *sw);
/* Returns true, and appends the reason, while requests are open or the nodes disagree with the model. */
bool schema_world_lacks(struct world *w, struct buf *what);

/* cluster_region_locals.c. `l` may be NULL in the second and third. */
struct region_locals *region_locals_new(struct world *world, struct peer *worker);
void region_locals_step(struct region_locals *l);
void region_locals_find_lag(struct region_locals *l, struct buf *what); /* appends nothing once the groups are done */
void region_locals_check(struct region_locals *l, struct world *w, uint64_t k_began_after);

#endif
