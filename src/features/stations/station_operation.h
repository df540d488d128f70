/* SPDX-License-Identifier: Apache-2.0 */
/* station_operation — a request is a list of steps. A step may start calls, and a callback may start further ones. The
 * next step runs when all of them are answered. The operation ends after its last step, or with its first error. */
#ifndef THEBES_STATION_OPERATION_H
#define THEBES_STATION_OPERATION_H

#include "thebes/js_json.h"
#include "thebes/station.h"
#include "thebes/station_dead_letters.h"
#include "thebes/station_loss.h"
#include "thebes/station_page.h"
#include "thebes/station_requests.h"

#define BY_NAME_MARK "thebes_partitions" /* in the answer to STREAM.INFO for a station by name */

enum { OPERATION_CONFLICTS_MAX = 10 }; /* changes of one partition by other requests, before it gives up */
enum { SMALL_CONSUMERS_MAX = 64 };     /* of all parts; a scan of more is large */
enum { ANSWER_ROWS_MAX = 5000 };       /* in an answer; a group has a row for each partition */

struct station_operation;
typedef void operation_step(struct station_operation *op);
typedef void operation_item_step(struct station_operation *op, unsigned item);
/* `answer` is borrowed for the call, and may be an error. */
typedef void operation_answer_fn(struct station_operation *op, unsigned item, json_t *answer);
/* Gets an entry of a list, borrowed for the call. Returns false to end the scan. */
typedef bool operation_take_fn(struct station_operation *op, unsigned item, json_t *entry);

struct operation_part { /* a partition, or a plain stream. All members are owned, and may be NULL except `stream` */
	char *stream;
	json_t *info;          /* of the stream */
	json_t *group, *guard; /* consumer information */
	json_t *consumers;     /* an array with the information of the consumers that the request needs */
	struct {               /* collected from all its consumers */
		json_t *jobs;  /* part_count_jobs; NULL: it has no group */
		json_t *names; /* an array */
		json_t *rows;  /* members for `info` */
		json_int_t dead_letter_count;
		bool are_listed; /* otherwise the other fields are incomplete */
	} groups;
	uint64_t position;         /* in the list of all streams */
	json_t *config;            /* that a later step writes */
	json_t *stages;            /* counters of the publish pipeline */
	json_t *unacknowledged;    /* the first page of such messages of `group` */
	json_int_t given_up_count; /* held messages that get no dead letter, because dead letters are switched off */
	json_int_t first_kept_seq; /* by a lower maximum age, or by a purge */
	json_int_t
		previewed_seq; /* from a plan: the last sequence that it covers, or the first dead letter that stays */
	unsigned conflict_count;
	bool is_unavailable; /* the result lacks it, and no further call goes to it */
	struct {
		int64_t began_ns; /* by the clock of the stream's leader */
		unsigned read_count;
	} promotion;
	struct { /* of the scan for unread messages */
		struct buf next_name;
		uint64_t next_position;
		bool has_group;
	} unread;
};

struct operation_list {        /* stream_list.c and group_list.c */
	struct buf key, after; /* of the cursor */
	uint64_t position;     /* of the next stream */
	struct buf last;       /* the stream before it; empty before the first batch */
	unsigned batch_count;
	bool has_more;
	unsigned first, end, part; /* indexes of parts */
	json_t *names, *reports;   /* owned objects; may be NULL */
	const char *from, *until;  /* borrowed from `names`; may be NULL */
	uint64_t from_offset;
};

struct station_operation {
	struct operation operation;
	enum station_request kind;    /* STATION_REQUEST_COUNT for a request by name */
	json_t *request, *result;     /* owned */
	struct operation_part *parts; /* owned */
	unsigned part_count;
	unsigned repeated_partition;  /* the last one whose lookup was repeated */
	bool is_station;              /* else one stream that a NATS client created */
	bool is_on_nats_server;       /* which ignores the settings in the metadata */
	bool has_flows;               /* of a growth: the first partition has the group of a flow */
	bool only_grows;              /* STATION.GROW: the subjects of the request go to the last partition */
	bool has_last_partition;      /* STATION.CREATE: the lookup has shown that no further one exists */
	struct buf consumer;          /* the name of the group's consumers */
	json_t *items;                /* owned: an array for the steps */
	json_t *model;                /* owned: the configuration of new partitions or consumers, or NULL */
	operation_step *const *steps; /* those that remain, until NULL */
	operation_step *last_step;    /* makes no calls, and also runs after a failure; may be NULL */
	struct station_page page;
	unsigned page_call_count;
	struct operation_list list;
	uint64_t scan_position;          /* of the entry that an operation_take_fn gets */
	int64_t previewed_ns;            /* of a purge with a plan */
	struct {                         /* owned; each may be NULL */
		json_t *request;         /* of a copy, while `request` names its target */
		json_t *target_subjects; /* one for each partition */
		json_t *outage;          /* the answer after which no further dead letter is tried */
	} letters;
	struct {
		uint64_t wait_ns;   /* that remains */
		bool is_by_writer;  /* the sender may not read the jobs */
		bool is_incomplete; /* a partition that may have the job has not answered */
		bool is_replaced;
	} lookup;
	struct letter_search *search; /* owned; NULL unless dead letters are selected by a condition or by time */
	/* private to station_operation.c */
	operation_item_step *each;
	unsigned each_next, each_end;
	struct list queued, sent;
	bool has_ended;
};

struct request_member { /* of a request */
	const char *key;
	json_type type; /* JSON_TRUE: a boolean. JSON_INTEGER: 0 to `most` */
	json_int_t most;
};

/* ---- station_operation.c ---- */

struct station_operation *operation_new(operation_step *const *steps, json_t *request /* taken, and not checked */);
/* Calls `$JS.API.` and the subject. Takes over `body`, which may be NULL. */
void operation_call(struct station_operation *op, unsigned item, json_t *body, operation_answer_fn *done,
	const char *format, ...) printf_like(5, 6);
/* Reads something again after a conflict: a stream shows a change a little after the catalogue has it. */
void operation_call_again(struct station_operation *op, unsigned item, operation_answer_fn *done, const char *format,
	...) printf_like(4, 5);
void operation_delay_last_call(struct station_operation *op); /* by the pause of operation_call_again */
void operation_prolong_last_call(struct station_operation *op, uint64_t wait_ns);
/* Passes the entries of a list to `take`, and keeps no page. */
struct list_scan {
	const char *key; /* static: of the list in an answer */
	operation_take_fn *take;
	operation_answer_fn *done; /* gets the last answer, which may be an error */
	struct slice from;         /* the first name to take; empty: the entry at `offset` */
	uint64_t offset;           /* with `from`: where that name is expected */
	bool takes_one_page;       /* it ends with the first page that has an entry to take */
	bool is_large;             /* see struct operation_call */
	const char *flag;          /* static: a member that is true in each request; may be NULL */
};
void operation_scan(struct station_operation *op, unsigned item, const struct list_scan *scan, const char *format, ...)
	printf_like(4, 5);
void operation_each(struct station_operation *op, unsigned first, size_t end,
	operation_item_step *each);                                             /* items first to end - 1 */
void operation_finish(struct station_operation *op);                            /* skips the other steps */
void operation_repeat_from(struct station_operation *op, operation_step *step); /* an earlier one of the same array */
/* Both set the error, unless there is one. `step` becomes the member "failed_step" of the result. */
void operation_fail(struct station_operation *op, enum js_error_id id, const char *format, ...) printf_like(3, 4);
bool operation_is_create_only(const struct station_operation *op);
void operation_refuse_existing(struct station_operation *op, const char *noun /* "station", "queue" or "group" */);
bool operation_check(
	struct station_operation *op, json_t *answer, const char *step); /* returns true if the answer is no error */
/* Fails the operation if the server has ignored the batches of the configuration `wanted`. */
void operation_check_batches(struct station_operation *op, json_t *wanted, json_t *answer);
void operation_count_change(struct station_operation *op); /* in the member "changed_partitions" */
struct operation_part *operation_add_part(
	struct station_operation *op, const char *stream, json_t *info /* borrowed; may be NULL */);
void operation_add_partition(struct station_operation *op, unsigned number, json_t *info);
json_t *operation_part_names_new(const struct station_operation *op); /* the `infos` of station_ref_parse */
void operation_remove_parts(struct station_operation *op, unsigned first, unsigned end);
void operation_partition_name(struct buf *b, const struct station_operation *op, unsigned number);

/* ---- partial.c ---- */

bool request_may_be_partial(enum station_request request);
json_t *leaderless_info_new(const char *stream);
unsigned operation_first_available(const struct station_operation *op); /* a part; part_count if there is none */
void operation_leave_out(
	struct station_operation *op, unsigned part); /* fails the operation if nothing is left of its station */
/* Leaves the part out and returns true, if the answer is an outage and the request accepts a partial result. */
bool operation_tolerate_outage(struct station_operation *op, unsigned part, json_t *answer);
void operation_fail_unavailable(struct station_operation *op); /* names the parts that are left out */

/* ---- find.c ---- */

/* In this order, these three set the parts. station_find_to_change refuses a name that has two meanings. */
operation_step station_find_partitions, station_find_to_read, station_find_to_change, station_find_end;
#define STATION_FIND_STEPS(to) station_find_partitions, station_find_##to, station_find_end
/* These two set `consumer`, and `group` and `guard` of the parts; the third one demands that the group exists. */
operation_step group_find_name, group_load, group_demand;
operation_step group_set_name, group_load_to_show; /* in place of the first two: for a new group; for a report */
operation_step group_refuse_guard;
void group_call(
	struct station_operation *op, unsigned part, json_t *body, operation_answer_fn *done, const char *request);
bool consumer_is_guard(json_t *info);
void guard_note_reset(json_t *to, json_t *guard); /* sets the member "reset" */

/* ---- station_loss.c ---- */

bool partition_turns_to_ack(json_t *info, json_t *config);
/* Returns true if the stream would remove stored messages as soon as it has this configuration. */
bool partition_would_remove_messages(json_t *info, json_t *config);
void loss_note(struct station_operation *op, const char *kind); /* "messages" or "dead_letters" */
operation_step loss_check_dead_letters;                         /* compares `info` and `config` of the parts */
operation_step loss_list_groups, loss_add_given_up;             /* in this order, after that check */
operation_step loss_refuse;                                     /* fails the operation if a loss is noted */

/* ---- station_preview.c ---- */

json_t *operation_loss(struct station_operation *op); /* borrowed: the member "loss" of the result */
bool operation_is_protected(const struct station_operation *op);
bool operation_needs_counts(const struct station_operation *op); /* false if nobody will see the loss */
bool operation_shows_loss(const struct station_operation *op);   /* in a dry run, or in a refusal that may follow */
operation_step
	operation_refuse_unprotected; /* with "as_protected": fails the operation if its described loss lacks a confirmation */
/* These add to the loss. */
operation_step purge_note_kept_delayed;
operation_step preview_purge, preview_kept_letters, preview_deletion, preview_removed_messages, preview_finished_jobs,
	preview_group_update, preview_group_deletion, preview_group_reset;
bool part_has_unread(const struct operation_part *p); /* its group is durable, and has unfinished messages */
operation_item_step preview_settings;                 /* compares `info` and `config` of the part */
operation_step
	operation_refuse_unconfirmed; /* describes the loss, and fails the operation if it lacks a confirmation */
operation_step operation_end_preview; /* ends a dry run; else keeps only an update's loss that nobody has confirmed */
/* Returns the body of a call, with the confirmation if the request has one and the part needs it. `body` is taken, and
 * may be NULL, like the result. */
json_t *part_confirm(const struct station_operation *op, unsigned part, json_t *body);

/* ---- station_plan.c ---- */

static inline bool operation_has_plan(const struct station_operation *op)
{
	return json_object_get(op->request, "expected_plan") != NULL;
}
operation_step plan_check; /* fails the operation if the plan of its request is outdated */
/* Follows plan_note and the preview of an update or a deletion. Adds the kinds of its loss to the plan, and fails the
 * operation if the plan of its request lacks one. */
operation_step plan_bind_loss;
bool plan_limits_loss(const struct station_operation *op); /* the plan of its request has such kinds */
operation_step plan_note; /* sets the member "plan", which only a dry run or a refusal keeps */

/* ---- dead_letters.c ---- */

const struct request_member *letters_member_find(enum station_request request, const char *key); /* NULL: it has none */

/* ---- dead_letter_search.c ---- */

enum { SEARCH_LETTERS_MAX = 1000 }; /* that one request examines */
operation_step letter_search_open;  /* sets `search`, if the request has where, since or until */
/* Adds a candidate; `take` gets it if it matches. */
void letter_search_add(struct station_operation *op, unsigned part, json_t *letter /* borrowed */);
/* Passes at most `limit` matches to `take`, with their parts. Sets "next" and "examined" of the result. */
void letter_search_run(struct station_operation *op, uint64_t limit, operation_answer_fn *take);
const char *letter_search_cursor(struct letter_search *search); /* where the list of candidates begins */
void letter_search_free(struct letter_search *search);          /* accepts NULL */

/* ---- station_create.c ---- */

/* Returns the configuration of a consumer for another partition `stream`, where it begins with the first message; NULL if
 * the consumer is no group. */
json_t *group_config_for_partition(json_t *consumer, const char *stream);

/* ---- station_count.c ---- */

operation_step count_check;  /* refuses to continue without the last partitions; sets "is_repair" if they are added */
operation_step count_update; /* after all partitions exist */
operation_step count_keep;   /* before a single partition is removed */

/* ---- station_cancel.c ---- */

json_t *job_name_body_new(const struct station_operation *op); /* the members that name a job, except its sequence */
/* Parses PARTITION:SEQUENCE, which may begin with '@'. Returns false after failing the operation. */
must_check bool job_name_parse(struct station_operation *op, const char *text, struct station_ref *ref);

/* ---- station_jobs.c ---- */

/* Adds the ids and payloads to the result's "jobs", which have "stream" and "seq", if the user may read them. */
operation_step jobs_read_contents;

/* ---- job_report.c ---- */

bool consumer_has_jobs_of_station(json_t *info); /* a temporary consumer only reads, so its jobs do not count */
void part_count_jobs(struct operation_part *p, json_t *consumer);
json_t *part_job_counts_new(const struct operation_part *p); /* after that for each of its consumers */

/* ---- station_report.c ---- */

bool part_is_large(const struct station_operation *op, unsigned part); /* for a scan of its consumers */
bool part_may_have_groups(const struct operation_part *p);
void part_scan_consumers(
	struct station_operation *op, unsigned part, operation_take_fn *take, operation_answer_fn *done);
/* These two end a scan of consumers, and set `groups.are_listed`. The second one fails the operation after a refusal. */
operation_answer_fn part_permitted_groups_listed, part_groups_listed;
/* The same as part_scan_consumers with one of them, but makes no call for a part without consumers or a leader. */
void part_list_groups(struct station_operation *op, unsigned part, operation_take_fn *take, operation_answer_fn *done);
void part_add_group_name(struct operation_part *p, json_t *name /* borrowed */);
void part_keep_consumer(struct operation_part *p, json_t *info /* borrowed */);

/* ---- stream_list.c ---- */

operation_step list_check_request;                                                     /* takes "cursor" and "limit" */
void list_end_page(struct station_operation *op, unsigned part, const char *consumer); /* sets the next cursor */
bool list_begins_inside(const struct station_operation *op, unsigned part); /* the cursor is in the part's station */
unsigned parts_station_end(const struct station_operation *op, unsigned first);
/* These add a part for each of the next streams, from list.position on, that the user may see. */
operation_step batch_list_streams, batch_find_permitted;
#define STREAMS_BATCH_STEPS batch_list_streams, batch_find_permitted
/* Sorts the parts from list.first on by station, and sets list.end behind those of whole stations. Further parts belong
 * to the next batch. */
operation_step batch_complete_stations;
#define STATIONS_BATCH_STEPS STREAMS_BATCH_STEPS, batch_complete_stations
operation_step batch_end_page;        /* leaves those further parts to the next page */
operation_step parts_name_leaderless; /* in the member "unavailable" */

/* ---- station_change.c ---- */

operation_step partitions_purge;              /* `items` gets the answers */
operation_answer_fn update_consumers_checked; /* ends a scan of the consumers that an update must suit */

/* ---- purge_keep.c ---- */

bool purge_keeps(const struct station_operation *op); /* returns true if it spares the newest or unread messages */
operation_step purge_find_bounds;                     /* of such a purge: sets `first_kept_seq` of the parts */
bool part_keeps_all(const struct operation_part *p);  /* after that step */
operation_item_step part_preview_older;               /* adds the messages below that sequence to the loss */

/* ---- queue_report.c ---- */

operation_step queue_demand; /* fails the operation unless its station is a queue */

/* ---- station_copies.c ---- */

operation_step copies_find,
	copies_extend; /* after a growth, in this order. They set "lacking_copies" and "copies_unknown" */
operation_step mirror_check_partitions; /* refuses to promote a mirror whose origin has more partitions */

/* ---- station_naming.c ---- */

bool config_is_by_name(json_t *config);
unsigned config_ready_partitions(json_t *config); /* of partition 1: those that get the messages for the name */
void config_set_ready_partitions(json_t *config, unsigned count);
void subjects_remove_name(json_t *subjects, const char *stream);
/* Makes the subjects and the number of partitions agree with the switch. */
void config_settle_name(json_t *config, bool was_by_name);
/* Refuses to switch the setting on while the name is an ordinary subject, by which a consumer filters. */
operation_step name_check_consumers;

/* ---- station_origins.c ---- */

struct settings;
must_check bool origins_settings_add(struct settings *s, json_t *request); /* its member "origins" */
operation_step origins_find, origins_set_partitions, origins_take_limits;
void config_set_origins(json_t *config, const struct station_operation *op, unsigned part, unsigned part_count);
void config_promote(json_t *config, bool is_station); /* does nothing unless it has a mirror */

/* ---- station_promotion.c ---- */

bool mirror_is_behind(json_t *info); /* or may be */
void promotion_refuse(struct station_operation *op);
operation_step mirrors_confirm; /* sets `info` of the parts, if the request promotes them without accepting a loss */

/* ---- group_defaults.c ---- */

enum { GROUP_DEFAULT_DELIVERIES = 10 };
json_t *group_default_delays_new(void); /* in nanoseconds */

/* ---- groups.c, group_report.c ---- */

void config_set_start(json_t *config, json_t *start /* NULL: the first message */);
operation_step group_check_start;
operation_answer_fn group_written; /* takes the answer as the `group` of the part */
/* Creates or updates a consumer. Takes over `config`; `expected` is borrowed, and NULL for a creation. */
void consumer_write(struct station_operation *op, unsigned item, const char *stream, const char *name, json_t *config,
	json_t *expected, operation_answer_fn *done);
/* Finds the first message from `seq` on that passes the filters of op->items[item]["config"] in the stream
 * ["stream_name"]. Sets ["found"] to its "seq" and "time" if there is one, and ["failure"] to an answer with an error. */
void message_find(struct station_operation *op, unsigned item, uint64_t seq);
operation_step operation_add_clients; /* on request, sets "clients": the members of the group, or else the producers */
operation_step group_findings_begin, group_findings_end; /* with the clients, they set "findings" */
operation_step group_report_begin, group_report_end;     /* they set the member "group" of the result */
operation_step items_find_oldest;                        /* for the reports of the consumers in op->items */
json_t *group_report_new(const char *station, struct slice consumer, unsigned partition_count);
void group_report_add(json_t *report, json_t *info); /* of its consumer or guard on one partition */
void group_report_add_unavailable(json_t *report, const char *stream);

#define STATION_REQUEST(name, subject, type, steps, links) extern operation_step *const steps[];
#include "thebes/operations.def"

/* Adds the subject filters that a NATS client has given the consumer to "filter_subjects" (group_report.c). */
void report_add_subject_filters(json_t *report, json_t *info);

#endif
