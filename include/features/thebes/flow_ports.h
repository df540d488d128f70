/* SPDX-License-Identifier: Apache-2.0 */
/* flow_ports — the three places where other modules take part in a flow (docs/internals/flows.md).
 *
 *   source ─> the flow's inbox ─┐                                ┌─> stations
 *                     stations ─┴─> choice of the target ─> step ┴─> sink
 *
 * A flow opens a port for each partition of its sources, on that partition's leader, and closes it when it stops there. A
 * port has one call in progress at a time. Completions may be called from inside the call; the flow continues in a later
 * turn, so no function of this header closes the port. Nothing is called after `close`. Loop thread only. */
#ifndef THEBES_FLOW_PORTS_H
#define THEBES_FLOW_PORTS_H

#include "thebes/js_error.h"
#include "thebes/local.h"

struct flow_port_owner;
struct flows;
struct json_t; /* jansson's */

enum {
	FLOW_OUTPUTS_MAX = 100,              /* of one input; together they must fit into the server's max_payload */
	FLOW_SOURCE_MSGS_MAX = 99,           /* in one batch of a source */
	FLOW_VALUES_MAX = 8,                 /* expressions in one text */
	FLOW_POSITION_BYTES_MAX = 16 * 1024, /* of a source */
};

/* Names a field of the payload that the source could not determine. A `where` that depends on it makes a dead letter. */
#define FLOW_UNKNOWN_HEADER "Thebes-Unknown-Field"

#define FLOW_GIVE_UP_ADVICE "Remove the cause, or make the message a dead letter with `thebes group give-up`"

/* Why a flow waits, without the details that only its managers may see. */
enum flow_trouble : uint8_t {
	FLOW_TROUBLE_STEP, /* any other step */
	FLOW_TROUBLE_TARGET_REFUSES,
	FLOW_TROUBLE_TARGET_MISSING,
	FLOW_TROUBLE_SUBJECT,
	FLOW_TROUBLE_USER,
	FLOW_TROUBLE_PORT_MISSING,
	FLOW_TROUBLE_FUNCTION,
	FLOW_TROUBLE_CONNECTOR,
	FLOW_TROUBLE_COPY_DIFFERS,
	FLOW_TROUBLE_COPY_ROW_SECURITY,
	FLOW_TROUBLE_COPY_REFUSES,
	FLOW_TROUBLE_KEYS,
	FLOW_TROUBLE_RESTORED,
	FLOW_TROUBLE_COUNT
};

/* What a source or a target is, if it keeps one value for each key (thebes/flow_tables.h). */
enum flow_table_kind : uint8_t {
	FLOW_TABLE_NONE,
	FLOW_TABLE_STATION, /* with retention by key */
	FLOW_TABLE_BUCKET,
	FLOW_TABLE_TOTALS,  /* the results of a flow's running totals */
	FLOW_TABLE_CHANGES, /* a source that captures the changes of a database, or a sink that applies them */
	FLOW_TABLE_UPSERTS, /* a sink that updates rows by their key, and refuses tombstones */
	FLOW_TABLE_ROWS,    /* one that also deletes them */
};

struct flow_msg {
	struct slice header; /* a block that begins with `NATS/1.0`, or empty */
	struct slice payload;
	struct slice subject; /* of the stored message; ignored in outputs and in the messages of a source */
	/* For a sink: the same whenever this output is repeated, and different for all others. Printable ASCII. */
	struct slice key;
	/* For a sink: the resource, and the value of the option, that the flow has computed for this message. Empty: the
	 * flow's own applies. Neither has a control character. */
	struct slice resource, option;
	struct slice hints; /* for a sink: which values of the payload are times (thebes/json_hints.h) */
	/* For a sink: the ranges of sequences that its source has skipped after restores. Each has two le64, the first
	 * and the last one. */
	struct slice skips;
	uint32_t epoch;    /* for a sink: changes when `flow set --start` asks for the same keys again */
	bool is_tombstone; /* for a sink: it has no payload, as opposed to an empty one, and deletes its key */
	bool is_resent;    /* for a sink: it is a resent dead letter, so it comes behind later messages */
	bool may_be_stale; /* for a sink: it is resent, and must not replace a value of its key, which may be newer */
	bool is_needed; /* for a sink: if it is refused, the flow waits, because later messages must not overtake it */
};

/* A computed text of one message: literals[0] values[0] literals[1] … literals[count]. The user has written the literals.
 * The values come from the message; each is UTF-8 without control characters, and is not empty. */
struct flow_parts {
	const struct slice *literals, *values;
	size_t count;
};
/* Appends the text, in which no value can be taken for syntax. Returns false with a reason in `why` if the message is to
 * become a dead letter. */
typedef bool flow_compute_fn(const struct flow_parts *parts, struct buf *to, struct buf *why);

/* Bytes that a header cannot carry are written as `=?binary?B?BASE64?=` (docs/use/connectors.md). Appends the name or the value
 * as it is if it can be carried, else in that form. */
void flow_bytes_encode(struct buf *to, struct slice bytes, bool is_name);
/* Returns the bytes that a name or a value stands for, borrowed from `text` or from `scratch`, which is cleared. */
struct slice flow_bytes_decode(struct slice text, struct buf *scratch);
/* Appends a string of JSON, which has that form only if the bytes are not UTF-8, or look like the form. */
void flow_bytes_print_json(struct buf *to, struct slice bytes);
#define FLOW_NULL_VALUE "=?null?=" /* of a header that has no value in the other system, as opposed to an empty one */

/* Headers of Kafka's records that a flow keeps true. */
#define FLOW_RECORD_HEADER "Kafka-Offset"         /* each record has it */
#define FLOW_TOMBSTONE_HEADER "Kafka-Tombstone"   /* the empty payload stands for null */
#define FLOW_BINARY_KEY_HEADER "Kafka-Key-Base64" /* the key is in base64 */

/* Appends the resource that the connector of a flow's target has to accept: see flow_port.is_computed. The fields have
 * passed flow_check. */
void flow_sink_resource_print(struct buf *to, const struct json_t *fields);

/* Read only, except for `state`. Everything is borrowed until `close`. */
struct flow_port {
	void *context; /* given with the operations */
	void *state;   /* of the port's module */
	struct slice account, flow;
	uint64_t flow_revision; /* of a step: of the flow's definition. 0: the flow is only tested */
	struct slice name;      /* the function as `NAME` or `NAME@VERSION`, or the connector */
	struct slice resource;  /* of a connector: what follows the colon */
	/* Of a sink. `resource` then has an `x` in the place of each expression. */
	bool is_computed;
	struct slice computed_option;                       /* its name; may be empty */
	flow_compute_fn *compute_resource, *compute_option; /* those that the messages of the call have passed */
	struct slice bucket;                                /* of a step; may be empty */
	const struct json_t *inputs;                        /* of a step: an object of strings; may be NULL */
	/* Has the rights of the user who changed the flow last, or who tests it. It is closed before the port. */
	struct local_client *client;
	bool is_being_saved;           /* `check` then also refuses what this node's settings keep from running */
	struct flow_port_owner *owner; /* private */
	enum flow_trouble trouble;     /* the implementation sets it before flow_port_wait */
};

struct flow_port_ops {
	/* Returns false with *e set if the name does not exist, or if the user may not use it or the bucket. It is called
	 * without `open` when a flow is saved, and before each batch, so it must be quick. */
	bool (*check)(const struct flow_port *port, struct js_error *e);
	void (*open)(struct flow_port *port);  /* reports a problem at the first batch */
	void (*close)(struct flow_port *port); /* also cancels the call in progress */
};

/* Returns the max_payload of the account and of the flow's user, or SIZE_MAX. Not after the client is closed. */
size_t flow_port_payload_bytes_max(const struct flow_port *port);
/* Adds a line to `thebes flow logs`. */
void flow_port_log(struct flow_port *port, struct slice line);
/* Ends the call in progress without a result: nothing fails, the flow shows the reason, and repeats the call after 0.1 to
 * 5 seconds. Results that were reported in this call are discarded. */
void flow_port_wait(struct flow_port *port, const char *format, ...) printf_like(2, 3);
/* Makes a message of the call in progress a dead letter, and discards its outputs. */
void flow_port_fail(struct flow_port *port, size_t index, struct slice reason);
/* Ends the call of a step or a sink. All messages that have not failed are done. */
void flow_port_done(struct flow_port *port);
/* Ends the call of a step that has handled only its first `count` messages, at least one. The others come again. */
void flow_port_done_until(struct flow_port *port, size_t count);

/* ---- a step: `--function` ---- */

/* The target is chosen from the input, before the step, so a step need not give the same outputs in a retry. */
struct flow_step_ops {
	struct flow_port_ops port;
	/* Changes at least one and at most 4096 messages, which are borrowed until flow_port_done or flow_port_wait. An input
	 * without outputs is dropped. */
	void (*run)(struct flow_port *port, const struct flow_msg *msgs, size_t count);
};
/* Adds a copy of an output of the message `index`. Outputs are added in order of their inputs. */
void flow_step_output(struct flow_port *port, size_t index, const struct flow_msg *output);

/* ---- a sink: `--to CONNECTOR:RESOURCE` ---- */

struct flow_sink_ops {
	struct flow_port_ops port;
	/* Writes the messages in order; they are borrowed until flow_port_done or flow_port_wait. Done means that the target
	 * has them durably. After a wait or a crash they come again with the same keys. */
	void (*write)(struct flow_port *port, const struct flow_msg *msgs, size_t count);
	/* Returns the rule for the resource, or for the option with that name. Called after `check` has passed, without `open`,
	 * and only for what the port has as computed. */
	flow_compute_fn *(*rule)(const struct flow_port *port, struct slice option);
};

/* ---- a source: `--from CONNECTOR:RESOURCE` ---- */

/* What the other system has for a source. -1: unknown, or this kind of source has no such statistic. */
struct source_lag {
	int64_t msgs, bytes; /* behind the position: not yet read */
	int64_t held_bytes; /* kept on that system's disk because of the source, such as the log of a replication slot */
};

/* The caller zeroes it, and frees the texts. */
struct flow_source_facts {
	/* The source gets only what happens after its first position, which it reports as soon as it can. */
	bool needs_beginning;
	/* What it keeps in the other system, also after the flow is removed: "the replication slot x". Empty: nothing. */
	struct buf claim;
	struct buf server; /* the address at which the claim is unique */
	struct buf advice; /* what the claim costs, and how to remove it */
	bool is_named;     /* by the user, so another source could have the same claim */
	bool can_release; /* the claim is the flow's own, so it is removed with the flow: see flow_port_inspection.is_release */
	bool has_tables;  /* that `flow recopy` can copy afresh */
	bool can_measure; /* its lag, with flow_source_ops.measure */
};

/* One port for each such source of a flow. Each batch is stored with its position in one entry of the flow's inbox, a
 * stream from which the flow continues as from a station. After any doubt the port is closed and opened again. */
struct flow_source_ops {
	struct flow_port_ops port;
	/* Called once after `open`: the source continues behind the stored position. Empty: there is none. */
	void (*seek)(struct flow_port *port, struct slice position);
	/* Asks for the next batch; it may take any time. Ends with flow_source_batch or flow_port_wait. The next read may
	 * begin before earlier batches are synced. */
	void (*read)(struct flow_port *port, size_t bytes_max);
	/* The oldest batch that was not yet reported is durable: the source may confirm it to its origin. */
	void (*synced)(struct flow_port *port, struct slice position);
	/* Called without `open`, and without a client. May be NULL. */
	void (*describe)(const struct flow_port *port, struct flow_source_facts *out);
	/* The only call of a second port, which is opened while the source reports no lag, also in a paused flow. Reports the
	 * lag behind the position, and changes nothing in the other system. Ends with flow_port_done or flow_port_wait. */
	void (*measure)(struct flow_port *port, struct slice position);
};
/* Ends a read, and copies the batch: at most FLOW_SOURCE_MSGS_MAX messages, with at most `bytes_max` of headers and
 * payloads unless it is a single message. It may be empty, to move the position. `position` is the one behind the batch;
 * it is empty for a source without positions, whose messages arrive at least once. */
void flow_source_batch(struct flow_port *port, const struct flow_msg *msgs, size_t count, struct slice position);
/* Reports messages that the source can no longer get, before or with the batch whose position passes them. `count` 0: their
 * number is unknown. `is_first`: the source has reported no gap since it connected, so it may have found one again. */
void flow_source_missed(struct flow_port *port, uint64_t count, struct slice reason, bool is_first);
void flow_source_set_lag(struct flow_port *port, struct source_lag lag); /* at any time */

/* ---- an inspection: the checks of a source or sink when its flow is saved ---- */

/* The caller's memory. Its arrays are borrowed until `done` or `cancel`. */
struct flow_port_inspection {
	void (*done)(struct flow_port_inspection *call);
	bool is_source;
	bool is_unordered; /* the flow reads a station with several partitions */
	/* Of a source, for `flow recopy`; else empty. Only this table is checked, and any finding is a refusal. Each sample then
	 * is an object for a table: "name", "is_named", "time" in microseconds, and the "headers" and "payload" of its truncate. */
	struct slice table;
	/* Of a source whose flow was removed: the call removes its claim, and checks nothing. A warning means that it remains. */
	bool is_release;
	uint64_t naming_seed;    /* of a release: the flow_naming_seed that the source had */
	struct slice position;   /* of a release: the claim stays if another reader has passed this. May be empty */
	struct json_t *warnings; /* gets a text with its remedy for each finding */
	/* A source appends texts: payloads that stand for the messages of each table or the like. A sink finds those that reach
	 * it, as objects with "payload", and with "resource" if that is computed. */
	struct json_t *samples;
	void *state; /* of the port's module; NULL unless the call is in progress */
};
#define FLOW_SNAPSHOT_OPTION "snapshot=initial" /* the only source_option so far; `thebes apply` keeps it */
must_check struct json_t *flow_source_with_option(struct slice source, const char *option); /* returns a new text */
/* The ports have no client, and are borrowed only during a function. */
struct flow_inspector_ops {
	bool (*can_inspect)(const struct flow_port *port);
	void (*start)(
		const struct flow_port *port, struct flow_port_inspection *call); /* only a release changes anything */
	void (*cancel)(struct flow_port_inspection *call); /* also of a call that is not in progress */
	/* Returns an option, as NAME=VALUE in static memory, that the source of a new flow needs for this sink; or NULL. */
	const char *(*source_option)(const struct flow_port *source, const struct flow_port *sink);
	enum flow_table_kind (*table_kind)(const struct flow_port *port, bool is_source);
};

/* ---- connecting, when the node starts; the operations and contexts must outlive the tasks ---- */

void flows_set_step(struct flows *flows, const struct flow_step_ops *ops, void *context);
void flows_set_connectors(
	struct flows *flows, const struct flow_source_ops *source, const struct flow_sink_ops *sink, void *context);
void flows_set_inspector(struct flows *flows, const struct flow_inspector_ops *ops); /* with their context */

#endif
