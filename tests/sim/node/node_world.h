/* SPDX-License-Identifier: Apache-2.0 */
/* node_world — one history of node_sim: a machine with the real node, clients that publish, pull and acknowledge,
 * faults, and the reference model.
 *
 *   node_server.c  boots and ends the node, keeps its last log lines
 *   node_ops.c     random operations of clients
 *   node_audit.c   for each stream: creation, exclusive operations (purge, delete), audits against the model
 *   node_faults.c  faults of the machine
 *   node_age.c     small segments, old streams, pauses of months
 *   node_recover.c an operator accepts the loss after damage
 *   node_sim.c     seeds, phases, minimum counts */
#ifndef THEBES_TESTS_SIM_NODE_WORLD_H
#define THEBES_TESTS_SIM_NODE_WORLD_H

#include "sim/age/age_streams.h"
#include "sim/node/node_model.h"
#include "sim/node/node_peer.h"
#include "thebes/node.h"

enum { WORLD_PEERS = 5 }; /* the first one controls the streams, the others are the clients */
enum { WORLD_WORDS = 64 * 1024 };

/* The state of a stream in the world. Clients use it only while it is OPEN. */
enum care {
	CARE_CREATE, /* until the stream and its consumers exist */
	CARE_OPEN,
	CARE_DRAIN,   /* an exclusive operation waits until no request is in flight */
	CARE_OPERATE, /* the operation is in flight */
	CARE_SETTLE,  /* an audit waits until no request is in flight */
	CARE_AUDIT,
	CARE_DONE, /* audited, and not used any more */
	CARE_LOST, /* after damage: not served or read-only, and reported by the server */
};
struct world;
struct stream_care {
	struct world *w;
	unsigned index;
	enum care care;
	uint64_t not_before_ns; /* of the audit */
	uint64_t expires_ns;    /* messages with a time to live are removed by then */
	uint64_t busy_ns;       /* a request was in flight until then */
	uint64_t care_since_ns;
	unsigned publishes, pulls, acks; /* requests in flight */
	unsigned consumers_made;
	bool consumer_goes;   /* the next consumer is deleted before it is created */
	bool makes_anew;      /* an exclusive operation, when no request is in flight */
	bool is_made;         /* the stream exists */
	bool wants_full;      /* of the audit */
	bool is_damaged;      /* bits were flipped: it may be rejected or read-only, if that is reported */
	bool is_in_doubt;     /* the audit found that it is read-only */
	bool is_given_up;     /* its loss was accepted: the next audit shows the correct content from then on */
	bool has_forgotten;   /* the same for its consumers: their numbers are unknown */
	unsigned refused;     /* how often its loss was accepted */
	bool stays_closed;    /* after the audit: DONE */
	bool perhaps_deleted; /* its deletion got no reply */
	/* the audit in progress */
	unsigned run; /* replies to an older audit are ignored */
	unsigned asked;
	uint64_t at, until;
	char *found; /* owned, by sequence up to `until` */
	/* damage: the messages found in doubt, and the destroyed sequences; owned, NULL: none, or unknown */
	char *shown;
	uint64_t shown_last;
	uint64_t applied_last; /* the last sequence in the stream's index while it was in doubt */
	bool *lost;
	uint64_t lost_last;
	uint64_t group;                    /* at the time of the damage */
	uint64_t covered_from, covered_to; /* entries that the stored state covers and no segment has */
	uint64_t *entry_of;                /* owned: the index of the entry with a sequence; 0: unknown */
	uint64_t entry_of_count;
	uint64_t skipped_from, skipped_to; /* sequences between them were not assigned */
	struct model_info info;
	unsigned consumers_asked;
	uint64_t last_full;
	/* recently used ids */
	uint64_t ids[8];
	struct model_pub *repeatable[8]; /* borrowed: the newest publish, and older ones */
	/* consuming all messages at the end */
	bool is_draining, is_drained[MODEL_CONSUMERS_MAX];
	uint64_t drain_from_ns;
	struct kept_watch watch;
};

struct world {
	struct sim *s;
	struct sim_node *n;
	struct model model;
	struct peer peer[WORLD_PEERS];
	struct stream_care care[MODEL_STREAMS_MAX];
	/* the server */
	struct node_host host;
	const char *bug;            /* failpoint; NULL: none */
	const char *packed_batches; /* how often all_batches_packed fires; NULL: never */
	uint64_t slot_bytes;
	unsigned slot_count;
	unsigned boots, deaths, tried_boots;
	bool was_up, stays_down, may_refuse, boot_is_calm;
	uint64_t boot_at_ns;
	struct io_timer nudge;
	bool is_traced, was_stopped, is_refusing;
	char words[WORLD_WORDS]; /* its log lines since the last boot */
	size_t words_n;
	uint64_t dead_ns;
	/* the applied states of the process that died last, until the next one has shown the same; group 0: nothing to
	 * compare */
	struct state_print {
		uint64_t group, applied, hash;
	} print[MODEL_STREAMS_MAX];
	/* clients and faults */
	bool is_calm;   /* no more faults */
	bool is_silent; /* clients start no new operations */
	uint64_t full_until_ns, io_error_until_ns, capacity_bytes;
	uint64_t next_fault_ns, fault_pace_ms, checkpoints_permille;
	bool knows_damage; /* every flipped byte belongs to a message that is recorded as lost */
	struct recovery {
		bool is_asked;
		enum { RECOVERY_SILENT, RECOVERY_DONE, RECOVERY_REFUSED, RECOVERY_NOT_IN_DOUBT } answer;
		char words[300];
	} recovery;
	uint64_t next_id;
	unsigned load; /* percent: how often clients act */
	uint64_t slow_until_ns[WORLD_PEERS];
	/* acks that are sent later, possibly to another process than the one that delivered */
	struct late_ack {
		char reply[200];
		unsigned stream, consumer, generation;
		uint64_t seq;
	} late[16];
	/* age */
	struct age age;
	struct age_streams
		*old; /* owned; NULL in a young store, and once damage begins. The oracle runs while it exists */
	struct peer old_peer;
	enum age_goal old_goal;
	uint64_t ticks_from_ns; /* the end of a pause */
};

static inline uint64_t world_now(const struct world *w) { return sim_now_ns(w->s); }
static inline bool world_chance(struct world *w, unsigned percent) { return sim_below(w->s, 100) < percent; }
static inline uint64_t world_between(struct world *w, uint64_t low, uint64_t high)
{
	return low + sim_below(w->s, high - low + 1);
}
void world_trace(struct world *w, const char *fmt, ...) printf_like(2, 3);

/* ---- node_server.c ---- */

extern const struct sim_program node_server_program; /* arg: struct world */
struct node *server_node(const struct world *w);     /* NULL unless it runs */
bool server_is_up(const struct world *w);
void server_boot(struct world *w);
/* The process has died for any reason: every request in flight is unknown, and every stream is audited after the next
 * start. */
void server_died(struct world *w);
/* Compares the applied states with those at the death of the previous process, for groups that have applied nothing
 * since. */
void server_compare(struct world *w);
/* Hashes the applied states of each stream: of its records and of its visible state; 0 if it is not served. */
void server_hashes(const struct world *w, uint64_t hash[MODEL_STREAMS_MAX]);
/* Has the node logged that the stream's group is in doubt, by name or with all groups? */
bool server_said_in_doubt(const struct world *w, unsigned stream);
/* The same, or that the stream is not served because the catalogue is damaged? */
bool server_said_damaged(const struct world *w, unsigned stream);
uint64_t server_group_of(const struct world *w, unsigned stream); /* 0: not served */

/* ---- node_ops.c ---- */

/* Runs one operation of a client. */
void ops_step(struct world *w, struct peer *p);
/* Publishes one message to that stream, if the client and the stream exist. */
void ops_publish(struct world *w, struct peer *p, struct stream_care *c);
/* At the end: pulls and acknowledges all messages of every consumer. */
void ops_drain(struct world *w, struct peer *p);

/* ---- node_faults.c ---- */

void faults_step(struct world *w);
void faults_end(struct world *w); /* all faults, for good */
/* Flips a bit of a file while the machine is down; `where` describes the place. */
must_check bool faults_flip(struct world *w, char *where, size_t room);
/* The same in every copy of one message. All messages in its entry are recorded as lost. */
must_check bool faults_hit(struct world *w, char *where, size_t room);
/* The same in some entry of the catalogue. */
must_check bool faults_hit_catalogue(struct world *w, char *where, size_t room);
/* Call these before: they record which entry has which message. The server must be up for the groups, and down for the
 * entries. Returns false if this is impossible now, so that some damage could not be predicted. */
must_check bool faults_note_groups(struct world *w);
void faults_note_entries(struct world *w);

/* ---- node_age.c ---- */

void old_open(struct world *w);
void old_step(struct world *w);
void old_reach(struct world *w, enum age_goal goal); /* runs the world until the old streams are there */
void old_close(struct world *w);
void world_pause_for_months(struct world *w); /* in half of the seeds */

/* ---- node_recover.c ---- */

/* Accepts the loss of each stream in doubt, while the machine crashes and its disk fails; then audits the rest and lets
 * clients continue. */
void recover_all(struct world *w);

/* ---- node_sim.c ---- */

void world_wait_for(struct world *w, sim_done_fn *is_done, uint64_t limit_ns, const char *what);
void world_run_for(struct world *w, uint64_t ns);
bool world_is_violated(void *arg);
bool world_is_serving(void *arg); /* or after a violation */
bool world_is_settled(void *arg); /* all streams are open, done or lost; or there is a violation */

/* ---- node_audit.c ---- */

void care_init(struct world *w, unsigned stream);
void care_deinit(struct stream_care *c);
/* The parts of a stream that wait for its audit. */
void care_audit(struct stream_care *c, uint64_t not_before_ns, bool full);
void care_step(struct stream_care *c);
void care_name(struct buf *b, const char *verb, const struct stream_care *c); /* "$JS.API.STREAM.<verb>.<name>" */
bool care_is_usable(const struct stream_care *c);
/* Deletes some message, if the effect on this stream can be predicted. No request for the stream may be in flight. */
void care_delete(struct stream_care *c);
/* Creates one of its consumers again with another start, if the effect on this stream can be predicted. */
void care_anew(struct stream_care *c);

#endif
