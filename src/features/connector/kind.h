/* SPDX-License-Identifier: Apache-2.0 */
/* kind — what a kind of connector accepts, and a connector's definition once it has been checked. The server and the workers
 * both use it. A new kind is a struct connector_kind and a row of kinds.def. */
#ifndef THEBES_CONNECTOR_KIND_H
#define THEBES_CONNECTOR_KIND_H

#include "thebes/flow_ports.h"

enum { CONNECTOR_HOSTS_MAX = 8, CONNECTOR_OPTIONS_MAX = 24, CONNECTOR_OPTION_BYTES_MAX = 1024 };

enum connector_role { CONNECTOR_TEST, CONNECTOR_SOURCE, CONNECTOR_SINK };

/* Tables of schemes and of options end with a zeroed row. */
struct connector_scheme {
	const char *name;
	uint16_t port; /* the default */
	bool has_tls;
};
struct connector_option {
	const char *name;
	const char *fallback; /* the default; NULL: none */
	const char *help;
	const char *choices; /* the allowed values, separated by blanks; NULL: see `max` */
	uint64_t min, max;   /* of a number. If `max` is 0, the value is any text without control characters */
	bool is_per_flow;    /* a flow may also set it: `CONNECTOR:RESOURCE?name=value&name=value` */
	/* A flow may have expressions in its value, which then is flow_msg.option. NULL: it may not. */
	flow_compute_fn *compute;
};

struct connector_host {
	char name[254]; /* in lower case, without brackets */
	uint16_t port;
};
/* `SCHEME://[USER@]HOST[:PORT][,HOST[:PORT]]…[/PATH]` and the other fields. Texts are never NULL, are "" if they are absent,
 * contain no NUL, and are no longer percent-encoded. */
struct connector_definition {
	const struct connector_kind *kind;
	const struct connector_scheme *scheme;
	struct connector_host hosts[CONNECTOR_HOSTS_MAX];
	size_t host_count;
	const char *url, *user;
	const char *path;           /* without its first slash */
	const char *secret, *token; /* never for a message */
	const char *headers;        /* of the user's choice, as lines of HTTP; first the shown ones, then */
	const char *secret_headers; /* the end of the same text */
	const char *tls_ca, *tls_cert, *tls_key; /* PEM. Without `tls_ca` the system's authorities apply */
	enum connector_role role;                /* of the flow's side; CONNECTOR_TEST without a flow */
	const char *resource;                    /* of the flow, without its options; may be "" in a test */
	bool is_computed; /* each message of the sink has its own resource, and `resource` is "". Not yet set in `check` */
	const char *values[CONNECTOR_OPTIONS_MAX]; /* private: of the kind's options */
	struct arena texts;                        /* private */
};
/* Returns the value of the flow, else that of the connector, else the default, else NULL. The kind must have the option. */
const char *connector_option(const struct connector_definition *d, const char *name);
bool connector_option_is_given(
	const struct connector_definition *d, const char *name); /* by the flow or the connector */
uint64_t connector_option_number(const struct connector_definition *d, const char *name); /* 0 without a value */

struct connector_kind {
	const char *name; /* "kafka" */
	const struct connector_scheme *schemes;
	const struct connector_option *options;
	/* What a flow names after the colon, such as "topic". NULL: the kind has no such side. */
	const char *source_resource, *sink_resource;
	bool has_many_hosts, has_token, has_headers;
	bool has_own_query; /* the URL's query is not read as options */
	/* Further checks, in the server, without a library or the network. The resource is "" when the connector is saved.
	 * Returns false with a reason in `why`. May be NULL. */
	bool (*check)(const struct connector_definition *d, struct buf *why);
	/* Fills the facts of a source except `server`, under the same conditions. `id`: see struct driver. May be NULL. */
	void (*describe)(const struct connector_definition *d, const char *id, struct flow_source_facts *out);
	/* See flow_inspector_ops.source_option. The sink may be of any kind. May be NULL. */
	const char *(*source_option)(
		const struct connector_definition *source, const struct connector_definition *sink);
	enum flow_table_kind (*table_kind)(const struct connector_definition *d); /* NULL: it has no tables */
	/* Makes the resource of a message for a sink; `check` has seen the flow's with an `x` for each value, and does not see
	 * this one. It runs in the server. NULL: the resource cannot be computed. */
	flow_compute_fn *compute;
	const struct driver_ops *driver; /* runs in a worker (driver.h); or */
	const struct link_ops *link;     /* runs in the server (link.h) */
};
#define KIND(name) extern const struct connector_kind name;
#include "kinds.def"
#undef KIND

/* ---- computed resources ---- */

/* For a flow_compute_fn: joins the parts. Fails if a value has one of the characters in `forbidden`. */
bool connector_parts_join(const struct flow_parts *parts, const char *forbidden, struct buf *to, struct buf *why);
/* The same for the value of an option, whose literals are percent-encoded. */
bool connector_option_join(const struct flow_parts *parts, const char *forbidden, struct buf *to, struct buf *why);
/* Returns the resource to which a sink writes the message. It does not end with a NUL. */
static inline struct slice connector_resource(const struct connector_definition *d, const struct flow_msg *m)
{
	return m->resource.n ? m->resource : slice_of_str(d->resource);
}

/* ---- headers of messages ---- */

/* Appends a header to a block, which it begins if `block` is empty; the block is complete after each call. Name and value
 * pass flow_bytes_encode. A name that begins with `Nats-` gets `Origin-`
 * before it, so that another system cannot steer a station. */
void connector_header_add(struct buf *block, struct slice name, struct slice value);
/* Removes the next header from *left, which is at first a whole block or empty. Returns false at the end. */
bool connector_header_next(struct slice *left, struct slice *name, struct slice *value);
/* The same for a target that can carry any bytes: name and value have passed flow_bytes_decode, and are borrowed until the
 * next call. value->p is NULL for FLOW_NULL_VALUE. The caller deinits both buffers. */
bool connector_header_next_bytes(struct slice *left, struct slice *name, struct slice *value, struct buf scratch[2]);
void connector_header_add_null(struct buf *block, struct slice name); /* with FLOW_NULL_VALUE */
/* Returns the first value of that name, in any case; `p` is NULL if there is none. */
struct slice connector_header_find(struct slice block, const char *name);

#endif
