/* SPDX-License-Identifier: Apache-2.0 */
/* call — the first part of a flow's step: it replaces each message by the answer of a service. The function follows. */
#ifndef THEBES_FLOW_CALL_INTERNAL_H
#define THEBES_FLOW_CALL_INTERNAL_H

#include "batch.h"
#include "thebes/expr_field.h"
#include "thebes/flow_call.h"

/* ---- call_definition.c ---- */

/* Reads the fields `call`, `into` and `parallel`. Returns false with *e set. */
must_check bool call_definition_parse(struct flow_definition *d, struct js_error *e);

/* `SUBJECT?timeout_s=30&inbox_prefix=_INBOX`. Slices are borrowed from that text. */
struct nats_service {
	struct slice subject, inbox_prefix;
	uint64_t timeout_s;
};
must_check bool nats_service_parse(struct nats_service *s, struct slice text, struct js_error *e);

/* ---- call_nats.c; the context is the struct flows ---- */

extern const struct flow_call_ops nats_call_ops;

/* ---- call.c; all accept a step without a call ---- */

/* Gives an edited item the JSON that `into` needs, or fails it. The batch's input has its message. */
void call_prepare_item(struct flow_batch *b, struct flow_item *item, const struct flow_definition *d);
must_check bool call_step_check(const struct flow_port_owner *step, struct js_error *e);
/* Returns false if the batch is ready for the function. Otherwise the step is busy, and the call runs the function itself.
 * The batch is shortened to the messages before the first one without an answer. */
must_check bool call_step_start(struct flow_port_owner *step, struct flow_batch *b);
/* Frees the answer of a message that has ended. */
void call_step_forget(struct flow_port_owner *step, uint64_t seq);
void call_step_close(struct flow_port_owner *step);

#endif
