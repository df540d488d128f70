/* SPDX-License-Identifier: Apache-2.0 */
/* link — one use of a connector on this node: a source, a sink or a test. A kind that runs in the server implements its
 * operations; process.c does so for all kinds with a driver.
 *
 *   closed ──a call──> open ──> write, read or test ──> its completion ──> the next call …
 *      └──<── link_fail, a changed connector, or the end of the flow: close
 *
 * One call is in progress at a time. No operation is called from inside a function of this header, except for `close` in
 * link_fail. */
#ifndef THEBES_CONNECTOR_LINK_H
#define THEBES_CONNECTOR_LINK_H

#include "definition.h"
#include "frames.h"
#include "thebes/connector.h"

enum { LINK_ID_BYTES = 32 };

struct link {
	void *state;                          /* of the kind, from `open` to `close` */
	const struct connectors_parts *parts; /* borrowed */
	struct io *io;                        /* borrowed */
	struct connector_definition definition;
	struct tls_context *tls; /* borrowed; NULL unless the scheme has TLS and the kind runs in the server */
	struct buf account, flow, name, resource; /* the resource with its options */
	char id[LINK_ID_BYTES];                   /* see struct driver */
	struct buf fields;                        /* JSON, with the secrets */
	struct buf position;                      /* of a source: behind its last batch. At `open` that is durable */
	struct buf inspection;                    /* of a test: the members of struct driver_inspection */
	struct buf recopies;                      /* JSON for struct driver; may be empty */
	bool has_distinct_keys;                   /* see struct driver */
	struct source_batch batch;                /* of the read in progress */
	/* Set by the kind. The first messages of the write in progress that are done or rejected: link_fail does not repeat
	 * them. */
	size_t done_count;
	uint64_t closed_until_ns; /* set by the kind before link_fail: calls wait until then */
	size_t failed_count;      /* for the kind; it outlives `close` */
	uint64_t failed_mark;     /* the same */
	struct buf failure;       /* read only: the last reason, until a source has a batch again */
	/* private */
	struct connectors *all; /* borrowed */
	enum connector_role role;
	struct list link_by_all;
	struct list waiting;              /* of connector_port.link_by_waiting */
	struct connector_port *caller;    /* borrowed: of the call in progress */
	struct connector_test *test;      /* borrowed */
	struct list ports;                /* of connector_port.link_by_link */
	uint64_t revision;                /* of the definition; 0: there is none */
	size_t account_payload_bytes_max; /* of a source's account, at its last read */
	struct link_tls *shared_tls;
	bool is_computed; /* the resource of a sink */
	bool is_call;     /* it has the role of a sink, and is the service of a call */
	bool is_probe;    /* it only measures the lag of a source */
	bool has_missed;  /* since it was opened */
	bool is_open, is_stale, is_test_over;
	size_t unsynced_count, orphaned_count; /* batches; those of them that were read before the last close */
	size_t sample_bytes;                   /* that a test has got */
	struct io_task step;
	struct io_timer test_timer;
};

struct link_ops {
	void (*open)(struct link *l);  /* sets `state`; it cannot fail */
	void (*close)(struct link *l); /* cancels the call in progress, and releases `state` */
	void (*test)(struct link *l);  /* ends with link_passed */
	/* Ends with link_written. The messages are borrowed until then. */
	void (*write)(struct link *l, const struct flow_msg *msgs, size_t count);
	void (*read)(struct link *l);   /* link_emit, then link_batch_done; it may take any time */
	void (*synced)(struct link *l); /* the oldest batch is durable; may be NULL */
	/* As driver_ops.measure, behind l->position: link_set_lag, then link_passed. May be NULL. */
	void (*measure)(struct link *l);
	/* As flow_call_ops.ask, for link_first_port. Ends with link_passed. NULL: the kind cannot be called. */
	void (*ask)(struct link *l);
};
extern const struct link_ops process_link_ops;

/* Ends the call in progress, if there is one, and closes the link: `state` is invalid when it returns. */
void link_fail(struct link *l, const char *format, ...) printf_like(2, 3);
void link_fail_as(struct link *l, enum flow_trouble trouble, struct slice reason);
void link_stall(struct link *l, struct slice reason); /* ends the call in the same way, but the link stays open */
void link_log(struct link *l, const char *format, ...) printf_like(2, 3);
void link_passed(struct link *l);
/* As driver_warn and driver_add_sample. They return false outside a test. */
must_check bool link_add_warning(struct link *l, struct slice text);
must_check bool link_add_sample(struct link *l, struct slice payload);
struct flow_port *link_first_port(const struct link *l);
/* Fills an empty buffer with a text that is short, and has no secrets. */
void link_print(const struct link *l, struct buf *to, const char *format, ...) printf_like(3, 4);

void link_reject(struct link *l, size_t index, const char *format, ...) printf_like(3, 4); /* makes a dead letter */
void link_written(struct link *l, size_t count); /* at least one; the others come again */

/* As driver_missed and driver_set_lag. */
void link_missed(struct link *l, uint64_t count, const char *format, ...) printf_like(3, 4);
void link_set_lag(struct link *l, struct source_lag lag);

enum link_emitted { LINK_TAKEN, LINK_FULL, LINK_FAILED }; /* LINK_FAILED: link_fail was called */
must_check enum link_emitted link_emit(struct link *l, struct slice header, struct slice payload);
/* Handles a message that is known to be above the limit, as link_emit does. */
must_check enum link_emitted link_emit_oversize(struct link *l, struct slice header);
void link_batch_done(struct link *l, struct slice position);
/* For a source that works, but has no messages. After a failure it ends the read with an empty batch, so that the flow
 * stops showing the reason, and returns true. */
bool link_note_recovery(struct link *l);
/* As link_batch_done, for messages in the form of CONNECTOR_BATCH. Returns false, and does nothing, if they are invalid. */
must_check bool link_batch_pass(struct link *l, struct slice msgs, struct slice position);

#endif
