/* SPDX-License-Identifier: Apache-2.0 */
/* station_internal — a station, and a message from admission to its PubAck. */
#ifndef THEBES_STATION_INTERNAL_H
#define THEBES_STATION_INTERNAL_H

#include "thebes/congestion.h"
#include "thebes/station.h"
#include "thebes/station_index.h"
#include "thebes/stream/job_ids.h"
#include "thebes/subject_index.h"
#include "thebes/wire.h"

enum { REPLY_INLINE_MAX = 96 };

/* A message between admission and its PubAck. */
struct publish {
	struct stream_req req;
	struct station *station; /* borrowed: it is closed after its publishes end */
	struct list link;        /* in station.publishes, while in flight */
	char *reply_long;        /* owned, for a long reply subject */
	uint16_t reply_n;
	bool duplicate, is_dead_letter;
	uint64_t duplicate_of;
	struct republish *republish; /* owned; NULL: the message is not republished */
	struct js_error *rejection;  /* owned: the answer once `req` is applied; NULL: a PubAck */
	struct buf rollup_pattern;   /* the subject of a roll-up that has wildcards; else empty */
	uint64_t rollup_seq;         /* of that message, while `req` is its purge */
	struct buf ack_members;      /* see struct receipt */
	struct fast_batch *fast;     /* shared (ref); NULL: the message is in no fast batch */
	uint64_t fast_seq;
	enum msg_audience audience; /* of the answer */
	char reply[REPLY_INLINE_MAX];
};

/* An account that may store messages. */
/* The streams of an account that have the same number of replicas. Bytes are those of one replica. */
struct station_tier {
	struct station_limits limits; /* valid if the account has this tier */
	uint64_t stream_count, used[2], remote[2], reserved[2];
	struct station_usage usage[USAGE_LED + 1]; /* usage.c: by enum usage_scope */
};

struct station_account {
	struct account *account; /* borrowed of auth */
	struct station_limits limits;
	bool is_disabled;                                 /* its stations accept no messages */
	uint64_t used[2];                                 /* bytes by enum stream_storage */
	uint64_t used_by_replicas[2];                     /* the same, times the replicas of each stream */
	uint64_t growth[2], growth_by_replicas[2];        /* of both, in an hour (growth.c) */
	struct station_tier tiers[STATION_TIERS_MAX + 1]; /* by station_config_tier */
	struct mem_quota memory;                          /* of its streams: messages in flight */
	struct step_share share;                          /* of its streams */
	uint64_t reserve_work, reserve_turn_ns; /* what is left of its reserve for deliveries, and in which turn */
	/* listing.c */
	uint64_t stream_count, reserved[2], reserved_by_replicas[2];
	struct subject_index subjects;    /* of its streams; the owners are stations */
	struct subject_index plain_names; /* of its streams that are no partitions, in lower case */
	struct sorted_array concealable;  /* see stations_concealable */
	/* remote_sizes.c */
	uint64_t remote[2], remote_by_replicas[2]; /* as `used`, of the streams without a replica here */
	struct list resized; /* of station.link_by_resize: those that it leads, and whose size may have changed */
	/* usage.c */
	struct list stale_usage; /* of station.summand.link: stations that may have changed since they were summed */
	struct station_usage local_usage;
};

/* The part of a station in the indexes and sums of its account. */
struct station_listing {
	bool is_listed;
	enum stream_storage storage;
	unsigned tier;
	uint16_t members; /* as bits */
	uint64_t reserved, reserved_by_replicas;
	struct indexed_subject *subjects, *name; /* owned */
};

struct station_dead_letters {
	uint64_t inflight_bytes;                       /* of rejected messages */
	uint64_t inflight_count;                       /* likewise */
	struct map moving;                             /* of struct station_resend (borrowed) in flight, by id */
	struct job_round *round;                       /* owned; NULL: none is in progress */
	struct io_timer retry;                         /* runs after a failed round */
	struct dead_letter_copier *copier;             /* owned; NULL until it is needed */
	struct overwrite_confirmations *confirmations; /* owned; NULL until it is needed */
	bool is_readmitting;                           /* the stages are checking a resend */
};

/* early_acks.c: the part of station_acks_early that depends only on the stream's configuration */
enum early_acks_reason { EARLY_ACKS_NONE, EARLY_ACKS_METADATA, EARLY_ACKS_ASYNC, EARLY_ACKS_MEMORY };
enum early_acks_reason early_acks_reason_of(const struct stations *t, const struct stream_config *c);

/* advisories.c: an event whose advisories are being published */
struct station_advice {
	enum station_event { STATION_EVENT_NONE, STATION_EVENT_ELECTED, STATION_EVENT_QUORUM_LOST } event;
	bool has_stream; /* that of the stream itself is published */
	uint64_t cursor; /* of consumers_next */
};

struct station {
	struct list link_by_age, link_by_dirty, link_by_resize;
	struct stations *stations;   /* borrowed */
	struct account *account;     /* borrowed of auth */
	struct stream *stream;       /* owned */
	struct consumers *consumers; /* owned */
	struct sink sink;
	struct sub *subs; /* owned: one for each subject */
	size_t sub_count;
	struct {                              /* only for partition 1 of a station by name */
		struct sub *sub;              /* borrowed from `subs`: that of the name; NULL for a mirror */
		struct sub marker;            /* thebes/auth_by_name.h */
		struct name_markers *further; /* owned: the markers of the other partitions; NULL: never by name */
		uint64_t turn;                /* of messages that may go to any partition */
	} name;
	struct creator_marker *creator_marker; /* owned; NULL without a creator */
	struct list publishes;                 /* of struct publish in flight */
	struct congestion congestion;          /* of the stream's proposals in flight */
	unsigned pattern_rollup_count;         /* publishes with a rollup_pattern */
	struct buf key;                        /* account NUL name */
	struct buf ack;                        /* the beginning of each PubAck up to the sequence, made on first use */
	size_t account_n;
	uint64_t group;
	struct station_account *store_account; /* borrowed of stations */
	uint64_t counted, counted_by_replicas; /* its part of the `used` counts */
	unsigned counted_tier;
	struct station_remote_size {
		uint64_t bytes, by_replicas;
		enum stream_storage storage;
		unsigned tier;
	} remote_size;    /* its part of the `remote` counts */
	uint16_t members; /* of its row, as bits */
	struct station_listing listing;
	struct station_summand {
		struct list link; /* in station_account.stale_usage */
		struct station_usage usage;
		unsigned tier;
		bool is_led, is_local;
	} summand;                /* its part of the account's usage */
	struct stream_req finish; /* waits until the last deliveries are logged */
	struct stage_counts stage_counts;
	const struct sink *noted_producer; /* only compared: the last publisher, and the turn in which it was noted */
	uint64_t noted_turn;
	struct station_checks *checks;         /* owned; NULL: no schema was ever attached */
	struct station_batches *batches;       /* owned; NULL: it never had a batch */
	struct counter_loader *counter_loader; /* owned; NULL: no value of a counter is read from disk */
	struct station_dead_letters dead_letters;
	struct {
		unsigned partition_count;    /* as last counted */
		unsigned awaited_partitions; /* station_pause_job_ids */
		uint64_t paused_until_ns;
		bool pauses_keys;    /* station_pause_keys */
		bool awaits_job_end; /* the reason of the last ADMIT_WAIT; the backlog resets it */
	} job_ids;
	uint64_t ignored_priority_ns;        /* as in struct station_status */
	struct station_scheduler *scheduler; /* owned; NULL until it has led with a schedule or a delayed message */
	struct recurring_table *recurring;   /* owned; NULL until it has had a recurring job */
	struct station_growth {
		struct growth_sample {
			int64_t at_ns;
			uint64_t bytes;
		} samples[3]; /* oldest first */
		unsigned count;
		uint64_t rate, rate_by_replicas; /* its part of the account's `growth` */
	} growth;
	struct rate_sample {
		uint64_t at_ns, last_seq, rate;
	} sample;                          /* of station_sample_rate */
	enum early_acks_reason early_acks; /* by the catalogue's configuration */
	bool is_deleted, is_closing, is_subscribed;
	bool is_finishing;                   /* `finish` is pending */
	bool has_new_config;                 /* applied in this turn */
	bool has_lineage;                    /* by the catalogue's configuration */
	bool awaits_consumer;                /* set by station_await_consumer */
	bool is_yielding;                    /* set by station_yield */
	uint64_t transfer_deferred_until_ns; /* set by station_defer_transfer */
	uint64_t announced_term;             /* in which other nodes send its messages here; 0: they do not */
	uint64_t elected_term;               /* the last one of these */
	struct station_advice advice;
};

/* A message on its way through the stages. */
struct admission {
	/* requests in the headers */
	bool has_id_header, has_priority_header;
	bool has_schedule_header; /* of a schedule, a cancellation or a delay */
	struct slice expected_stream, expected_last_msg_id, expected_last_subject, rollup, ttl;
	struct slice job_id, if_exists; /* empty: none */
	bool replaces_job;              /* set by job_if_exists.c: the id may be taken */
	uint64_t expected_last_seq, expected_last_subject_seq;
	bool has_last_seq, has_last_subject_seq;
	uint8_t features;              /* a bit for each row of the table in admit.c */
	struct stream_publish publish; /* proposed if all stages pass */
	enum { SCHEMA_CHECK_NONE, SCHEMA_CHECK_PASSED, SCHEMA_CHECK_FAILED } schema_check;
	enum stage stage;      /* that runs, or that stopped the message */
	uint64_t duplicate_of; /* with ADMIT_DUPLICATE: the sequence of the first message */
};
/* Decides about a message. Sets *e with ADMIT_REJECT and ADMIT_DEAD_LETTER. A stage may run twice for one message, and
 * a later stage may stop the message, so it stores nothing itself. */
typedef enum admit_verdict stage_fn(struct station *s, const struct msg *m, struct admission *a, struct js_error *e);
#define STAGE(name) stage_fn stage_##name;
#include "thebes/stages.def"
#undef STAGE
/* admit.c */
void admission_init(struct admission *a, const struct msg *m);
/* job_ids.c */
/* Checks a->job_id. With ADMIT_PASS, a->publish claims it if the stream has job ids. */
enum admit_verdict station_admit_job_id(struct station *s, struct admission *a, struct js_error *e);
const char *station_job_state_name(struct station *s, struct job_id_holder holder); /* of an unfinished job */
/* Like station_refuse_job_id, for a job that has been delivered. */
bool station_refuse_replacement(struct station *s, struct job_id_holder holder, struct js_error *e);
must_check bool station_check_paused_key(struct station *s, const struct msg *m, struct js_error *e);
/* Appends the block with ORIGINAL_JOB_ID_HEADER in place of the job id, for a copy. Appends nothing if it has no job id. */
void header_disclaim_job_id(struct buf *out, struct slice header);
/* keys.c */
unsigned config_partition(const struct stream_config *c); /* its number; 1 for a stream that is no partition */
/* memory.c */
must_check bool station_check_memory(const struct station *s, const struct admission *a, struct js_error *e);
void stations_watch_memory(struct stations *t); /* at the end of each turn */
/* pipeline.c */
stage_fn stage_run; /* runs a->stage */
/* Runs the stages until one of them does not pass the message. */
enum admit_verdict station_admit(struct station *s, const struct msg *m, struct admission *a, struct js_error *e);
/* The same for a dead letter that is published again: it is no duplicate of its first copy. */
enum admit_verdict station_readmit(struct station *s, const struct msg *m, struct admission *a, struct js_error *e);
void station_count_verdict(
	struct station *s, const struct admission *a, enum admit_verdict verdict); /* once a message */
/* dead_letters.c */
/* Admits and proposes the message of a dead letter, or completes q with an error. Returns false if it must wait. */
must_check bool station_try_resend(struct station_resend *q, const struct msg *m);
void station_resend_finish(struct station_resend *q, enum err result);
/* Returns true if a limit would discard a dead letter once this message has become one. */
bool station_would_discard_dead_letter(const struct station *s, const struct stream_publish *m);
void station_dead_letters_init(struct station *s);
void station_dead_letters_deinit(struct station *s);
void station_dead_letters_turn_end(struct station *s); /* continues a job that resends to the station */
/* dead_letter_copies.c */
void station_copies_turn_end(struct station *s);
void station_copies_deinit(struct station *s);
/* by_name.c */
void station_name_subscribe(struct station *s); /* after `subs` have changed */
void station_name_unsubscribe(struct station *s);
void station_creator_subscribe(struct station *s); /* after the configuration has changed */
void station_creator_unsubscribe(struct station *s);
void station_name_note_stream(const struct station *s); /* after it has got or lost its name */
static inline bool sub_is_of_name(const struct station *s, const struct sub *sub /* may be NULL */)
{
	return sub && (sub == s->name.sub || sub == &s->name.marker);
}
/* Passes a message for the station's name to one of its partitions. Returns what sink_ops.deliver does. */
bool station_deliver_by_name(struct station *first, const struct msg *m);
/* keys.c */
/* Both need retention by key. The first gives the message the subject of its key. The
 * message may already point into the buffers. */
void station_apply_key(const struct station *s, struct msg *m, struct buf *subject, struct buf *header);
must_check bool station_check_key(const struct station *s, const struct msg *m, struct js_error *e);
void station_tombstones_turn_end(struct station *s);
/* priorities.c */
void station_note_priority(struct station *s); /* it has admitted a message with that header */
/* Both need a station with priorities. */
void station_apply_priority(const struct station *s, struct msg *m, struct buf *subject);
must_check bool station_check_priority(const struct station *s, const struct msg *m, struct js_error *e);
/* partitions.c: returns the number of partitions of its station; 1 for a plain stream. The search begins at `guess`. */
unsigned station_count_partitions(void *station, unsigned guess);
/* schedules/ */
/* Returns false with *e set if the sender has rights on stations, and they do not cover the subjects in the headers. */
must_check bool station_sender_may_roll_up(const struct station *s, const struct msg *m, struct js_error *e);
must_check bool station_sender_may_schedule(const struct station *s, const struct msg *m, struct js_error *e);
/* Adds the roll-up by which a schedule replaces the former one. Replaces the content of `out` if it does. */
struct slice schedule_header(struct slice header, struct buf *out);
stage_fn station_check_schedule;
bool station_is_firing(const struct station *s); /* the message in the stages is the server's own */
void station_schedules_turn_end(struct station *s);
void station_schedules_deinit(struct station *s);
void station_recurring_turn_end(struct station *s);
void station_recurring_deinit(struct station *s);
bool station_takes_recurring_id(const struct station *s, struct slice id); /* a run claims this job id */
#define RECURRING_ORIGIN_PREFIX "recurring."
void stations_setbacks_free(struct stations *t);
/* subjects.c */
/* Returns the subject under which the stream stores the message: `subject`, or a new one in the empty `out`. */
struct slice station_transform(struct station *s, struct slice subject, struct buf *out);
/* Returns the header of a message without lines that belong to the server. A time to live that is shorter than that of
 * delete markers is raised to it: otherwise an older marker would outlive the message. `out` is empty, and used if
 * something changes. */
struct slice station_header(struct station *s, struct slice header, struct buf *out);
/* Copies the message for the republish subject, to be sent when the message is stored. Call it before the message is
 * proposed. Returns NULL if the stream does not republish it. */
struct republish *republish_new(struct station *s, const struct stream_publish *m);
void republish_free(struct station *s, struct republish *r); /* NULL is allowed */
void republish_send(struct station *s, const struct republish *r, uint64_t seq, int64_t time_ns);
/* batches.c */
void station_batches_close(struct station *s); /* ends its open batches without answers */
/* counters.c */
bool counters_are_loading(const struct station *s); /* station_backlog_resume follows */
void counters_forget_loaded(struct station *s);
struct provenance { /* of a value: its lineage, and the time at which it was first stored */
	enum lineage_kind kind;
	uint64_t stream_id, seq;
	int64_t time_ns;
};
/* For the stages. ERR_AGAIN: the message is being read like the value of a counter. */
must_check enum err station_load_provenance(struct station *s, uint64_t seq, struct provenance *out);
/* Likewise, in a stream with job ids. With OK, it has passed the whole message to `take`. */
must_check enum err station_load_message(
	struct station *s, uint64_t seq, void (*take)(void *arg, const struct stream_msg *m), void *arg);
/* overwrites.c */
#define NEWER_VALUE_TEXT                                                                                               \
	"its key has a newer value, or may have been deleted since; to write it anyway, resend the dead letter by "    \
	"its id with --overwrite"
bool config_has_current_values(const struct stream_config *c); /* the last message of a subject replaces the others */
const char *station_resend_refusal(void *station, const struct dead_letter *l); /* a resend_refusal_fn */
/* Sets *is_newer with ADMIT_PASS, and *e with ADMIT_REJECT. */
enum admit_verdict station_find_newer_value(
	struct station *s, struct slice subject, struct provenance resent, bool *is_newer, struct js_error *e);
/* spans.c */
/* Returns NULL unless the message has a sampled traceparent. Call it before admission. */
struct publish_spans *publish_spans_begin(struct station *s, const struct msg *m);
/* Takes over `p` after admission. `result`: of the proposal that has followed ADMIT_PASS. */
void publish_spans_end(struct publish_spans *p, const struct admission *a, enum admit_verdict verdict, enum err result,
	const struct js_error *e);
/* listing.c */
void station_list(struct station *s); /* also after a change of station_listed_config */
void station_unlist(struct station *s);
map_key_fn station_key;
void station_make_key(struct buf *b, struct slice account, struct slice name);
/* usage.c */
void station_usage_remove(struct station *s);
/* Makes the next request for its account's usage look at the station again. */
static inline void station_usage_invalidate(struct station *s)
{
	if (s->listing.is_listed && !list_is_linked(&s->summand.link))
		list_push_back(&s->store_account->stale_usage, &s->summand.link);
}
/* limits.c */
/* Returns the bytes times the replicas of the stream. The sum of many results cannot overflow. */
uint64_t bytes_of_all_replicas(const struct stream_config *c, uint64_t bytes);
map_key_fn station_account_key;
struct station_account *stations_account(struct stations *t, const struct account *account); /* creates it */
void stations_accounts_free(struct stations *t);
/* Updates the `used` counts after a change of the stream's bytes. */
void station_count(struct station *s);
void station_growth_set(struct station *s, uint64_t rate); /* and updates the sums of its account */
void station_limit_consumers(struct station *s);           /* also after a change of its replicas */
/* Returns false if a limit does not allow the message. *id is the error, which depends on whose limit it is. */
bool station_is_firing_last(const struct station *s);    /* of a schedule, or the only one of a delayed message */
bool station_is_firing_delayed(const struct station *s); /* the message in the stages replaces its waiting copy */
bool station_has_capacity(const struct station *s, struct slice subject, uint64_t bytes, enum js_error_id *id);
bool station_can_grow(const struct station *s, uint64_t bytes, enum js_error_id *id); /* nothing is replaced */
/* remote_sizes.c */
void station_count_remote(struct station *s); /* part of station_count */
uint64_t station_account_remote(const struct station_account *a, enum stream_storage storage); /* as its limits count */
/* preview.c: implements sink_ops.preview */
void station_preview(struct sink *sink, struct msg_ahead *msgs, size_t count);
/* Requests previews from the publisher of an admitted message, if one would have helped. */
void station_request_previews(const struct msg *m, const struct stream_publish *p);

/* publish.c: implements sink_ops.deliver */
/* Stores an admitted message, or a delete marker (stream_on_marker), like a message without a reply subject. */
enum err station_store_unanswered(void *station, const struct stream_publish *m);
enum err station_store_without_republish(struct station *s, const struct stream_publish *m); /* unanswered too */
uint64_t station_account_used(const struct station_account *a, enum stream_storage storage); /* as its limits count */
bool station_deliver(struct sink *sink, struct sub *sub, const struct msg *m);
bool station_deliver_traced(struct sink *sink, struct sub *sub, const struct msg *m);
/* Admits and proposes a message that has reached the leader. */
void station_accept(struct station *s, const struct msg *m, struct reply_to to);
/* The same without regard to the backlog. Returns false, and does nothing, if the message has to wait. */
must_check bool station_try_accept(struct station *s, const struct msg *m, struct reply_to to);
/* Answers a message that was never proposed. `e` NULL: because this node lost the leadership. */
void station_refuse(struct station *s, struct reply_to to, const struct js_error *e);
/* Stores a rejected message as a dead letter. The publisher gets the stage's error when that is durable, or at once if
 * the dead letter cannot be stored. */
void station_keep_rejected(
	struct station *s, struct reply_to to, const struct stream_publish *m, const struct js_error *e);
void station_reply(struct station *s, struct reply_to to, struct slice body);
/* Answers a request that the stream did not complete; not at all if the outcome is unknown. */
void station_reply_failure(struct station *s, struct reply_to to, enum err result, bool is_unproposed);
/* origins.c: station_accept and station_try_accept for an encoded request (origin_request.h) */
void station_accept_origin(struct station *s, struct slice encoded, struct reply_to to);
must_check bool station_try_origin(struct station *s, struct slice encoded, struct reply_to to);
/* stations.c: completes stations_close when nothing is open any more */
void stations_check_closed(struct stations *t);

/* schema_cache.c */
struct schema_cache *schema_cache_new(void);
void schema_cache_free(struct schema_cache *cache); /* after the stations; NULL is allowed */
void schema_cache_turn_end(struct schema_cache *cache);
/* schema_stage.c */
void station_schema_open(struct station *s);
void station_schema_turn_end(struct station *s);
void station_schema_close(struct station *s, bool answers); /* `answers`: the messages of the backlog get errors */
void station_schema_count(struct station *s, const struct admission *a); /* once a message */
/* Returns a number that changes whenever the schema stage may decide differently. */
uint64_t station_schema_generation(struct station *s);
/* schema_backlog.c */
bool station_is_releasing(const struct station *s); /* the current message comes from the backlog */
void station_backlog_resume(struct station *s);     /* tries its first message again soon */
bool station_has_backlog(const struct station *s);
void station_backlog_add(struct station *s, const struct msg *m, struct reply_to to,
	struct station_resend *resend); /* copies it, or refuses it */
void station_backlog_add_origin(struct station *s, struct slice encoded, struct reply_to to);

/* publish.c: sends a PubAck with this error */
void station_send_error(struct station *s, struct reply_to to, const struct js_error *e);

/* object_stores.c */
bool station_holds_objects(const struct station *s);
/* Returns false for the description of an object that lacks chunks. */
must_check bool station_check_object(const struct station *s, const struct msg *m, struct js_error *e);

/* backpressure.c */
void station_backpressure_init(struct station *s);
/* Slows down the publisher of m, which waits if too much is in flight. */
void station_slow_publisher(struct station *s, const struct msg *m);

/* replicas.c */
/* Sends the message to the stream's leader, or holds it until there is one. */
void station_relay(struct station *s, const struct msg *m, struct reply_to to);
void station_relay_origin(struct station *s, struct slice encoded, struct reply_to to);
/* Informs the publisher that the message was not stored, because this node does not lead any more. */
void station_turn_away(struct station *s, struct reply_to to);
/* Informs all nodes if this one has begun or ended to serve the stream. */
void station_announce(struct station *s);
/* Appends an element of `replicas`. `g` is the group on this node, `leader` a raft id or 0. */
void station_replica_print(struct buf *b, const struct stations *t, const struct catalogue_member *member,
	const struct group_status *g, uint64_t leader);

/* advisories.c; only in a cluster */
void station_note_elected(struct station *s, uint64_t term);
void stations_advise(struct stations *t); /* notices changes of the cluster */
/* Publishes the next advisories of s->advice, which has an event. Returns true if another turn must follow. */
bool station_advise(struct station *s, uint64_t *work);

#endif
