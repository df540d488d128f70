/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of the module share, but not with the kinds. */
#ifndef THEBES_CONNECTOR_INTERNAL_H
#define THEBES_CONNECTOR_INTERNAL_H

#include "link.h"

struct connectors {
	struct connectors_parts parts;
	struct list links;    /* of link.link_by_all */
	struct list contexts; /* of struct link_tls */
	struct object_watch watch;
	struct buf settings; /* those of the server that links depend on, as text, to notice a change */
	bool is_closed;
};

/* The state of a flow's port. */
struct connector_port {
	struct flow_port *port; /* borrowed */
	struct link *link;      /* shared by its ports */
	struct list link_by_link, link_by_waiting;
	const struct flow_msg *msgs; /* of a write */
	size_t count, done_count;
	size_t bytes_max;          /* of a read */
	uint64_t checked_revision; /* of the connector, when the resource was last found valid */
};

/* connectors.c */
json_t *connector_fields_load(const struct object *connector);                      /* with the secrets */
const struct connector_kind *connector_kind_stored(const struct object *connector); /* NULL: this version lacks it */
size_t connector_msg_bytes_max(const struct conf *conf);                            /* of a source */
/* Like definition_parse, but missing secrets get stand-ins, so nothing may connect with the result. */
must_check bool connector_parse_for_check(struct connector_definition *d, const json_t *fields,
	enum connector_role role, struct slice resource, struct buf *why);
/* Returns false with *e set if the resource does not fit the connector. */
bool connector_accepts(
	const struct object *connector, enum connector_role role, struct slice resource, struct js_error *e);
/* Sets what a test that was just started is for. `call` is NULL for `connector test`. */
void link_set_inspection(struct link *l, enum connector_role side, const struct flow_port_inspection *call);

/* link.c */
struct link *link_new(struct connectors *all, enum connector_role role, struct slice account, struct slice name,
	struct slice resource);
bool connector_kind_can_measure(const struct connector_kind *kind);
bool connector_kind_can_answer(const struct connector_kind *kind); /* NULL allowed */
void link_free(struct link *l);
void link_schedule(struct link *l); /* starts the next call soon, if it can */
void link_close(struct link *l);    /* the call in progress gets no completion */
void link_note_synced(struct link *l);
void link_test_end(struct link *l, const char *failure); /* "": it has passed */

/* tls.c: the TLS context for the certificates of a connector. Reading the system's authorities takes too long for the loop. */
/* Returns false while the context is being made; the link is then scheduled again. Else sets l->tls, or `why`. */
bool link_tls_get(struct link *l, struct buf *why);
void link_tls_release(struct link *l);
struct tls_options connector_tls_options(const struct connector_definition *d);

#endif
