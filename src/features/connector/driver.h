/* SPDX-License-Identifier: Apache-2.0 */
/* driver — the part of a connector that uses another system's library. It runs in a worker, so it may block and start threads.
 *
 *   a test:    open ─> inspect
 *   a sink:    open ─> write, write …
 *   a source:  open ─> seek ─> read, read …, and in between `synced` for each batch
 *   a probe:   open, as in a test ─> measure
 *   a removal: open, as in a test ─> release
 *
 * All operations run on the process's first thread. One that returns false has called driver_fail: the process ends, the flow
 * waits with that reason, and a new process starts at `open`. A process that is no longer needed is killed. So a driver does
 * not reconnect after a failure, and frees only what each call allocates. An operation that takes DRIVER_CALL_S is killed. */
#ifndef THEBES_CONNECTOR_DRIVER_H
#define THEBES_CONNECTOR_DRIVER_H

#include <sys/socket.h>

#include "kind.h"
#include "thebes/dial.h"

enum {
	DRIVER_CALL_S = 60,
	DRIVER_CONNECT_S = 10, /* the time-out that a driver gives its library for a connection, or for an answer */
	DRIVER_READ_MS = 100,  /* the longest wait of `read` */
};

/* Read only, except for `state`. Everything lives as long as the process. */
struct driver {
	void *state; /* `state_bytes` of zeroes at first */
	const struct connector_definition *definition;
	const char *account, *flow; /* "" in a test */
	/* 1 to 48 of [a-z0-9_]. The same on every node and after a restart, and different for each source or sink of each flow:
	 * for the name of a slot, a consumer group or a session. */
	const char *id;
	/* The definition's PEM texts as paths that the library can open; NULL for an empty text. */
	const char *ca_file, *cert_file, *key_file;
	size_t msg_bytes_max; /* of header and payload of a source's message. See driver_emit */
	bool has_distinct_keys; /* the flow gives no KEY_HEADER that different rows could share; older flows keep theirs */
	/* The requests of `flow recopy`: an object with the time of each table's last one, by the origin's clock. May be NULL. */
	struct json_t *recopies;
};

/* What a test is for. The members are those of struct flow_port_inspection. */
struct driver_inspection {
	enum connector_role side; /* of the flow that is being saved; CONNECTOR_TEST for `connector test` */
	bool is_unordered;
	struct slice table;
	struct slice samples; /* for a sink, as JSON; may be empty */
};

struct driver_ops {
	size_t state_bytes;
	/* Loads the library, connects and logs in. In a test it also checks the resource, if there is one, and changes nothing. */
	bool (*open)(struct driver *d);
	/* Checks the other system for a test, or for a flow that is being saved, and changes nothing. Fails if a flow could not
	 * run, and calls driver_warn for other findings. The role is CONNECTOR_TEST. NULL: `open` is the whole test. */
	bool (*inspect)(struct driver *d, const struct driver_inspection *request);
	/* Returns true once the target has all messages durably, except those of driver_reject. They may be repeats. */
	bool (*write)(struct driver *d, const struct flow_msg *msgs, size_t count);
	/* Continues behind the position. Empty: there is none. NULL for a source without positions: what it gives to
	 * driver_set_position only comes back in `synced`. */
	bool (*seek)(struct driver *d, struct slice position);
	/* Emits what has arrived, after waiting up to DRIVER_READ_MS for the first message. If it neither emits nor sets a
	 * position, there is no batch, and it is called again. */
	bool (*read)(struct driver *d);
	/* The oldest batch that was not yet reported is durable in Thebes. May be NULL. */
	bool (*synced)(struct driver *d, struct slice position);
	/* Called each second in which there is nothing else to do, for heartbeats. May be NULL. */
	bool (*idle)(struct driver *d);
	/* Calls driver_set_lag for a source at this position (empty: none), and changes nothing. It runs in a process of its
	 * own, every few seconds while the source has not reported its lag: when the flow is paused or waits, and when the
	 * source has failed. The role is CONNECTOR_TEST; `id`, resource and options are those of the source. May be NULL. */
	bool (*measure)(struct driver *d, struct slice position);
	/* Removes the claim of a source whose flow is gone, unless something else uses it or has read beyond the position (empty:
	 * unknown). Returns true if the claim no longer exists. It runs like `measure`. NULL unless the kind sets `can_release`. */
	bool (*release)(struct driver *d, struct slice position);
};

/* ---- reporting; the server removes the secrets from these texts ---- */

/* Records why the operation fails, and returns false. The first reason of an operation counts. From any thread. */
bool driver_fail(struct driver *d, const char *format, ...) printf_like(2, 3);
/* Adds a line to the flow's log, or to the result of a test ("PostgreSQL 15.4"). From any thread. */
void driver_log(struct driver *d, const char *format, ...) printf_like(2, 3);
/* Sets the kind of the driver_fail that follows. */
void driver_note_trouble(struct driver *d, enum flow_trouble trouble);
/* Discards the reason of a driver_fail that the operation has got over. */
void driver_forget_failure(struct driver *d);
/* In `inspect`: a finding, with its remedy. */
void driver_warn(struct driver *d, const char *format, ...) printf_like(2, 3);
/* In `inspect` of a source: a JSON payload that stands for some of its messages, with which the flow's sink is checked. */
void driver_add_sample(struct driver *d, struct slice payload);
/* In `write`: the target will never accept this message, so it becomes a dead letter. At most once for an index. */
void driver_reject(struct driver *d, size_t index, const char *format, ...) printf_like(3, 4);
/* In `write`: the first `count` messages are durable in the target or rejected. If the write then fails or is killed, only the
 * others come again. */
void driver_done_until(struct driver *d, size_t count);
/* In `write` or `read`: makes the flow wait with this reason, as a failure does, but keeps the process and its connection.
 * Returns true, which the operation returns too; the flow repeats it after 0.1 to 5 seconds. A read that has a batch does
 * not stall, and only a batch, which may be empty, ends the wait of a source. */
bool driver_stall(struct driver *d, const char *format, ...) printf_like(2, 3);

/* In `seek` or `read`: the source has lost `count` messages for good (0: an unknown number, which counts as one). Call it
 * before the position passes the gap, and set that position in this read or the next. The flow stores the gap at once,
 * and before the next batch. A gap that is found again after a failure is counted once. */
void driver_missed(struct driver *d, uint64_t count, const char *format, ...) printf_like(3, 4);
/* In any operation of a source or a probe. Report only what was just measured, every 1 to 5 seconds: after that the flow
 * starts a probe, and later shows the lag as unknown. */
void driver_set_lag(struct driver *d, struct source_lag lag);

/* ---- in `read` ---- */

/* Copies a message into the batch. Returns false if the batch is full: keep the message for the next read. The first one
 * always fits. One of more than `msg_bytes_max` stops the flow with a reason, or is left out if the user has set
 * `oversize=skip`; the driver need not look at that. */
must_check bool driver_emit(struct driver *d, struct slice header, struct slice payload);
/* Returns true, with the reason for driver_stall in `why`, if driver_emit would stop the flow at this message. The process
 * is replaced when the limit or the option changes. */
bool driver_must_wait_for(struct driver *d, struct slice header, size_t payload_bytes, struct buf *why);
/* Sets the position behind all that was emitted so far; the last call counts. At most FLOW_POSITION_BYTES_MAX. A source with
 * `seek` must call it in each read that emits. */
void driver_set_position(struct driver *d, struct slice position);
/* Waits until `fd` is readable, and returns true. Returns false after `ms`, or earlier if the server has sent something, such
 * as the news that a batch is synced: `read` should then return. */
bool driver_wait(struct driver *d, int fd, int ms);

/* ---- addresses; from any thread. The library must connect to no address that has not passed one of these ---- */

/* Has the server resolve a name or a numeric address. Stores those addresses that the operator allows, and returns their
 * number. Returns 0 after driver_fail. */
unsigned driver_resolve(struct driver *d, const char *host, uint16_t port, struct io_addr out[NET_ADDRS_MAX]);
/* For a library that resolves names itself, and calls back before it connects. Returns false after driver_fail. */
must_check bool driver_may_connect(struct driver *d, const struct sockaddr *address);
/* Returns a blocking TCP socket to the first allowed address that answers, or -1 after driver_fail. */
int driver_connect(struct driver *d, const char *host, uint16_t port);

/* ---- libraries ---- */

struct driver_symbol {
	const char *name;
	size_t offset; /* of its pointer in the driver's struct of functions */
};
struct driver_library {
	const char *file;    /* "libpq.so.5" */
	const char *package; /* Debian's: "libpq5" */
	const struct driver_symbol *symbols;
	size_t count;
};
/* Fills `functions`. Returns false after driver_fail, which names the library and its package. */
must_check bool driver_load(struct driver *d, const struct driver_library *library, void *functions);

#endif
