/* SPDX-License-Identifier: Apache-2.0 */
/* apply_internal — the objects of a file and of the server, and the kinds that describe them. */
#ifndef THEBES_APPLY_INTERNAL_H
#define THEBES_APPLY_INTERNAL_H

#include "thebes/apply.h"

/* ---- fields.c: the settings of an object. Both sides have one form: numbers as integers, and no defaults ---- */

enum apply_type {
	APPLY_TEXT,
	APPLY_WORD,
	APPLY_FLAG,
	APPLY_NUMBER,
	APPLY_DURATION,
	APPLY_SIZE,
	APPLY_START, /* a sequence or a text */
	APPLY_TEXTS,
	APPLY_DURATIONS,
	APPLY_MAP,     /* of texts or references */
	APPLY_CONTENT, /* a text, or a reference to one */
	APPLY_SECRET,  /* a reference, which is read only if the server needs the secret */
};
struct apply_field {
	const char *key;
	enum apply_type type;
	const char *fallback;    /* as in a file; NULL: none */
	const char *words;       /* "file|memory" */
	const char *bound_to[2]; /* the secret must be sent again when one of these fields changes */
	bool may_be_reference;   /* of a text that differs between installations */
	bool is_fixed;           /* cannot be changed */
	bool is_kept;            /* stays as it is if the file leaves it out */
	bool is_uncompared;      /* only tells how a change is made */
	bool keeps_empty;        /* an empty list differs from none */
	bool has_lines;          /* of a secret; of a map: a value from a file keeps its last line end */
	/* Of a text that is compared, but may be a secret: plans and exports lack such a value. The kind reads the
	 * reference, because the server's value may stand in for it. May be NULL. */
	bool (*is_secret)(const char *text);
};
static inline bool apply_value_is_secret(const struct apply_field *f, const json_t *value)
{
	return f->is_secret && json_is_string(value) && f->is_secret(json_string_value(value));
}
/* The field for a row of thebes/setting_table.h. */
#define APPLY_SETTING(name, option, kind, value, text, change, ...)                                                    \
	{ .key = #name,                                                                                                \
		.type = APPLY_##kind,                                                                                  \
		.fallback = APPLY_##kind == APPLY_FLAG                              ? "false"                          \
			    : sizeof(text) > 1 && SETTING_##change != SETTING_LIMIT ? (text)                           \
										    : NULL,                            \
		.words = APPLY_##kind == APPLY_WORD ? (value) : NULL,                                                  \
		.is_fixed = SETTING_##change == SETTING_FIXED,                                                         \
		.is_kept = SETTING_##change == SETTING_KEPT },
/* Returns the value of a scalar, or of an item of a list; NULL if the text is none. */
json_t *apply_field_parse(const struct apply_field *f, struct slice text);
void apply_field_print_form(struct buf *to, const struct apply_field *f); /* "a number" */
void apply_field_print(struct buf *to, const struct apply_field *f, json_t *value);
json_t *apply_field_value(const struct apply_field *f, json_t *fields); /* owned: with the default; may be NULL */
const struct apply_field *apply_field_find(const struct apply_field *table, const char *key);
/* Returns a copy with only the fields of the table, without those that are empty or have their default. */
json_t *apply_fields_tidy(const struct apply_field *table, json_t *fields);

/* ---- kinds, in the order in which they are created ---- */

enum apply_kind_id {
	APPLY_SCHEMA,
	APPLY_TIER,
	APPLY_STATION,
	APPLY_GROUP,
	APPLY_SCHEDULE,
	APPLY_FUNCTION,
	APPLY_CONNECTOR,
	APPLY_FLOW,
	APPLY_ALERT,
	APPLY_TAG,
	APPLY_USER, /* late, because a change of the caller may end its connection */
	APPLY_QUOTA,
	APPLY_KIND_COUNT
};
static inline bool apply_kind_is_nested(enum apply_kind_id kind)
{
	return kind == APPLY_GROUP || kind == APPLY_SCHEDULE;
}
enum apply_action { APPLY_KEEP, APPLY_CREATE, APPLY_UPDATE, APPLY_REMOVE };

struct apply_operation;
struct apply_entry {
	enum apply_kind_id kind;
	enum apply_action action;
	char *name;                         /* owned; that of a group is without its station */
	struct apply_entry *station;        /* borrowed: of a group or a recurring job */
	struct apply_entry *workers;        /* borrowed: the group of a station with `is_queue` */
	const struct apply_entry *function; /* borrowed: of a flow that is pinned; may be NULL */
	/* All JSON is owned. */
	json_t *wanted;     /* NULL: the file lacks the object */
	json_t *current;    /* NULL: the server lacks it */
	json_t *server;     /* what the server has answered about it */
	json_t *references; /* for each secret {"file": NAME}, {"env": NAME}, {"text": TEXT}, or null to remove it */
	json_t *numbers;    /* of a function: the server's number for each of the file's `versions` that it has */
	json_t *secrets;    /* the texts to send; null removes one */
	json_t *lines;      /* of each field in the file */
	json_t *changed;    /* a row of the plan for each field that differs, by its key */
	json_t *change;     /* its row in the plan */
	json_t *origins;    /* of a station on the server: its fields about a mirror or sources; may be NULL */
	json_t *owner;      /* {user, problem} if the object cannot run with the rights of its owner */
	struct {            /* of a station on the server */
		json_int_t message_count;
		unsigned partition_count, expected_count;
		bool has_more_limits, may_have_groups, may_have_schedules;
	} found;
	unsigned line;
	unsigned group_count;   /* that the file gives the station */
	unsigned rank;          /* orders the changes of one kind */
	unsigned durable_count; /* of a station: its durable groups on the server */
	bool is_queue;          /* the station is in the section `queues` */
	bool has_queue_field;   /* or it has `queue: true` */
	bool has_groups;        /* the file lists the groups of the station */
	bool has_schedules;     /* likewise its recurring jobs; in an export, it has some */
	bool is_partial;        /* some partitions lack the group */
	bool waits;             /* the station changes after its groups */
	bool is_owner;          /* the user changes before the flows and alerts that run as it */
	bool is_left_out;       /* of an export */
	bool has_problems;
};

typedef void apply_entry_fn(struct apply_operation *op, struct apply_entry *e);
struct apply_kind {
	const char *word, *section;
	const struct apply_field *fields; /* ends with a NULL key */
	bool ignores_case;
	const char *(*name_problem)(const char *name); /* NULL if it is valid */
	const char *list_subject, *list_key;
	void (*take)(struct apply_operation *op, json_t *item); /* of the list; borrowed */
	/* These may be NULL, except for the last two. */
	apply_entry_fn *read;   /* requests what the list lacks */
	apply_entry_fn *settle; /* checks `wanted`, and gives it the form of `current` */
	apply_entry_fn *verify; /* checks a change, also by dry runs */
	apply_entry_fn *refer;  /* calls apply_need for each object that it uses */
	apply_entry_fn *write, *remove;
};
extern const struct apply_kind apply_schemas, apply_tiers, apply_stations, apply_groups, apply_schedules,
	apply_functions, apply_connectors, apply_flows, apply_alerts, apply_tags, apply_users, apply_quotas;
extern const struct apply_kind *const apply_kinds[APPLY_KIND_COUNT];
void apply_stations_check_subjects(struct apply_operation *op);
apply_entry_fn apply_owner_need; /* the user in `run_as` */
void apply_owner_warn(
	struct apply_operation *op, const struct apply_entry *e, json_t *answer);  /* if its login expires */
void apply_station_read_nested(struct apply_operation *op, struct apply_entry *e); /* does nothing a second time */
void apply_groups_read(struct apply_operation *op, struct apply_entry *station);
void apply_schedules_read(struct apply_operation *op, struct apply_entry *station);
bool apply_connector_accepts(
	const struct apply_entry *e, bool is_source, struct slice resource, struct js_error *error);

/* ---- apply.c ---- */

typedef void apply_answer_fn(struct apply_operation *op, struct apply_entry *e, json_t *answer);
struct apply_operation {
	struct operation operation;
	struct apply_options options; /* borrows `caller` */
	struct buf caller;
	bool is_export;
	enum apply_phase {
		APPLY_LISTING,
		APPLY_READING,
		APPLY_EXPORTING, /* the last phase of an export */
		APPLY_COMPARING,
		APPLY_VERIFYING,
		APPLY_PLANNED,
		APPLY_CHANGING,
		APPLY_ENDED
	} phase;
	size_t at;                           /* the next kind or entry of the phase */
	ARRAY(struct apply_entry *) entries; /* owned; in the order of the changes from APPLY_PLANNED on */
	struct apply_section {
		json_t *index;   /* owned: the position of each entry by its name, until they are ordered */
		bool is_given;   /* in the file */
		bool is_unknown; /* the user may not list it */
		size_t wanted_count;
	} sections[APPLY_KIND_COUNT];

	bool lists_all_stations;     /* the file has the section `stations`, and not only `queues` */
	json_t *streams;             /* owned: the subjects of each stream that is no partition */
	unsigned node_count;         /* 0: unknown */
	struct list calls;           /* the first one is sent */
	size_t text_bytes;           /* against APPLY_TEXT_BYTES_MAX */
	json_t *result;              /* owned */
	struct apply_writer *writer; /* owned: of an export; may be NULL */
};

struct apply_entry *apply_find(const struct apply_operation *op, enum apply_kind_id kind, const char *name);
/* Finds or adds it. `station` is that of a nested kind, else NULL. */
struct apply_entry *apply_entry_of(
	struct apply_operation *op, enum apply_kind_id kind, struct apply_entry *station, const char *name);
void apply_drop_nested(struct apply_operation *op, size_t first); /* frees the entries from this position on */
/* Records the object as the server has it. `fields` is taken, `server` borrowed. */
void apply_entry_found(struct apply_entry *e, json_t *fields, json_t *server);
void apply_entry_print_name(struct buf *to, const struct apply_entry *e); /* "orders/billing" for a group */
json_t *apply_call_body(const struct apply_operation *op); /* borrowed: of the call that is being answered */
bool apply_entry_changes(const struct apply_entry *e, const char *key);
bool apply_has_problems(const struct apply_operation *op);
/* `e` and `key` may be NULL. Returns false. */
bool apply_refuse(struct apply_operation *op, struct apply_entry *e, const char *key, const char *format, ...)
	printf_like(4, 5);
bool apply_refuse_at(struct apply_operation *op, struct apply_entry *e, unsigned line, const char *format, ...)
	printf_like(4, 5);
/* Both refuse with an error of the shared checks, at the line of its field, which may be nullptr. */
bool apply_refuse_field(struct apply_operation *op, struct apply_entry *e, const char *field, const char *text);
bool apply_refuse_error(struct apply_operation *op, struct apply_entry *e, const struct js_error *error);
void apply_warn(struct apply_operation *op, const struct apply_entry *e, const char *format, ...) printf_like(3, 4);
void apply_note(struct apply_entry *e, const char *format, ...) printf_like(2, 3); /* in its row of the plan */
/* Queues a call. Without `done`, an error is a problem of the entry. Returns the call, for its wait_ns. */
struct operation_call *apply_send(struct apply_operation *op, struct apply_entry *e, json_t *body /* taken */,
	apply_answer_fn *done, const char *subject_format, ...) printf_like(5, 6);
bool apply_check(struct apply_operation *op, struct apply_entry *e, json_t *answer); /* false after a problem */
/* The same for a request that reads: an export leaves out a kind that the user may not read. */
bool apply_check_read(struct apply_operation *op, enum apply_kind_id kind, struct apply_entry *e, json_t *answer);

/* ---- versions.c: the versions of a function that flows are pinned to ---- */

#define APPLY_FUNCTION_WAIT_NS SECONDS(130) /* the longest timeout for loading a source */
void apply_versions_read(struct apply_operation *op, struct apply_entry *function, json_t *info);
void apply_versions_settle(struct apply_operation *op, struct apply_entry *function);
/* Sends THEBES.FUNCTION.`verb` for each that the server lacks. */
void apply_versions_send(
	struct apply_operation *op, struct apply_entry *function, const char *verb, apply_answer_fn *done);
/* Gives the flow's `function` the server's number, or marks it while the server lacks that version. */
void apply_flow_pin(struct apply_operation *op, struct apply_entry *flow);
bool apply_pin_is_open(const char *function);
void apply_version_added(struct apply_operation *op, struct apply_entry *function, json_t *answer);

/* ---- queues.c ---- */

#define APPLY_QUEUES_SECTION "queues"
void apply_queue_settle_group(struct apply_entry *e);         /* gives the workers of a queue their job timeout */
bool apply_station_may_be_queue(const struct apply_entry *e); /* on the server */
/* Shortens the export of the station at this position, if it is a queue. Its groups must follow it. */
void apply_queue_abbreviate(struct apply_operation *op, size_t at);

/* ---- losses.c ---- */

apply_answer_fn apply_loss_take; /* of the answer to a dry run */
void apply_loss_preview(
	struct apply_operation *op, struct apply_entry *e, json_t *body /* taken */, const char *subject);
void apply_loss_note(
	struct apply_entry *e, json_t *loss /* taken */); /* of a group or recurring job, if it is protected */
json_t *apply_loss_confirm(const struct apply_entry *e, json_t *body); /* returns the body of the change */

/* ---- owners.c ---- */

#define APPLY_OWNER_KEY "owner" /* in `changed`: the change takes the work over */
void apply_entry_set_owner_problem(struct apply_entry *e, struct slice owner, const char *problem /* may be empty */);
apply_entry_fn apply_owner_compare;     /* after the fields */
apply_entry_fn apply_user_warn_of_work; /* for a user who is pruned */

/* ---- plan.c ---- */

void apply_entry_compare(struct apply_operation *op, struct apply_entry *e);
apply_entry_fn apply_secrets_compare; /* its last step */
void apply_entry_verify(struct apply_operation *op, struct apply_entry *e);
void apply_plan_order(struct apply_operation *op);
/* Returns the text of a reference, or NULL with a sentence in `problem`. */
json_t *apply_reference_read(
	struct apply_operation *op, json_t *reference, const char *schema_type, struct buf *problem);
void apply_reference_miss(struct apply_operation *op, json_t *reference); /* names it in the result */
/* Refuses the removal of an object that `e` uses, and a change of `e` that names a missing one. Returns it, or NULL. */
struct apply_entry *apply_need(
	struct apply_operation *op, struct apply_entry *e, const char *key, enum apply_kind_id kind, struct slice name);
static inline json_t *apply_entry_outcome(const struct apply_entry *e) { return e->wanted ? e->wanted : e->current; }
bool apply_entry_has_secret(const struct apply_entry *e, const char *key); /* on the server */
void apply_name_print_lower(struct buf *to, struct slice name);
const char *apply_token_problem(const char *name);
const char *apply_station_name_problem(const char *name);

/* ---- parse.c, json_text.c and export.c ---- */

/* Returns false if `text` is no JSON, or means the same as YAML. Otherwise appends the YAML with its meaning. */
bool apply_json_to_yaml(struct buf *to, struct slice text);
void apply_parse(struct apply_operation *op, struct slice text);
/* Writes an object, or queues calls for it. Returns NULL, and after the last step the text, which the caller owns. */
json_t *apply_export_step(struct apply_operation *op);
void apply_writer_free(struct apply_writer *w);                            /* accepts NULL */
const char *apply_type_of_file(enum apply_kind_id kind, const char *path); /* of a schema or function; may be NULL */

#endif
