/* SPDX-License-Identifier: Apache-2.0 */
/* connector — the sources and sinks of flows in other systems (docs/internals/connectors.md).
 *
 *   object "connector" + a flow's resource ─> definition ─> link ─┬─> HTTP, S3 or Redis, from the server
 *                                                                 └─> a worker with a driver and its library
 *
 * While no flow uses a connector, there is no timer, connection or process. Loop thread only. */
#ifndef THEBES_CONNECTOR_H
#define THEBES_CONNECTOR_H

#include "thebes/conf.h"
#include "thebes/flow_ports.h"
#include "thebes/net.h"
#include "thebes/objects.h"
#include "thebes/worker_child.h"

#define CONNECTOR_KIND "connector"

enum {
	CONNECTOR_TESTS_MAX = 8, /* in progress, of one account on a node */
	CONNECTOR_TEST_S = 30,
};

/* ---- definitions ---- */

object_check_fn connector_check;
/* Returns false if the URL has no password. Otherwise appends the URL without it, and the decoded password. */
bool connector_url_split(struct buf *rest, struct buf *password, const char *url);
/* Returns false with *e set unless a connector with these fields and secrets can be the source or target of a flow. */
must_check bool connector_fields_accept(
	struct slice name, const struct json_t *fields, bool is_source, struct slice resource, struct js_error *e);

/* ---- the URL of a webhook, which is a secret. Its redacted form has a fingerprint instead of the path and the query ---- */

bool connector_url_is_secret(const char *url); /* true for a webhook, also in the redacted form */
bool connector_url_is_redacted(const char *url);
bool connector_urls_are_equal(const char *a, const char *b); /* either may be redacted */
void connector_fields_redact(struct json_t *fields);
/* Replaces the redacted form of the URL of `old`, which may be NULL, by that URL. */
void connector_fields_unredact(struct json_t *fields, const struct object *old);
/* Returns the object with the redacted URL in its fields, and the whole one among its secrets. The result borrows from
 * `connector` and from the two buffers, which must be empty. */
struct object connector_redact(const struct object *connector, struct buf *json, struct buf *secrets);

/* ---- the connectors of a node ---- */

struct api;
struct connectors;
struct s3_role;
/* All borrowed. */
struct connectors_parts {
	const struct conf *conf;
	struct net *net; /* also gives io and diag */
	struct mem_quota *memory;
	struct catalogue *catalogue;
	struct workers *workers;
	struct s3_role *role;
};
struct connectors *connectors_new(const struct connectors_parts *parts);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void connectors_attach(struct connectors *connectors, struct api *api);
struct connectors *connectors_of_api(const struct api *api);
/* For flows_set_connectors, with the result of connectors_new as the context. */
extern const struct flow_source_ops connector_source_ops;
extern const struct flow_sink_ops connector_sink_ops;
extern const struct flow_call_ops connector_call_ops; /* for flows_set_caller */
extern const struct flow_inspector_ops connector_inspector_ops;

/* These five accept NULL. */
void connectors_reload(struct connectors *all); /* ends all connections if the operator's list has changed */
void connectors_close(struct connectors *all);  /* after the flows have stopped, before the catalogue closes */
bool connectors_are_closed(const struct connectors *all);
void connectors_free(struct connectors *all);
uint64_t connectors_link_count(const struct connectors *all);

worker_profile_fn connector_worker_main;

/* ---- one connector; the caller releases the JSON ---- */

/* Returns true for a management user, and for those that the connector lists. `session` is NULL for the server. */
bool connector_may_be_used(const struct object *connector, const struct auth_session *session);
/* Returns name, kind, and what a flow names for "source" and "sink". With details also the fields, the names of the secrets
 * and the revision. */
struct json_t *connector_describe(const struct object *connector, bool has_details);
/* Returns the names of the flows that use it. */
struct json_t *connector_flows(const struct catalogue *catalogue, struct slice account, struct slice name);
/* Returns the kinds of this server, with their schemes and options. */
struct json_t *connector_kinds_describe(void);

/* The caller's memory until `done` or connector_test_cancel, zeroed except for its first three members. */
struct connector_test {
	/* `failure` is NULL if the other system has accepted the connection and the login. The test is then cancelled. */
	void (*done)(struct connector_test *t, const char *failure);
	struct json_t *warnings; /* borrowed: an array that gets a text for each finding that needs a remedy */
	struct json_t *samples;  /* borrowed: gets those of a source (struct flow_port_inspection); may be NULL */
	struct worker_log log;   /* read only: the other findings */
	struct link *link;       /* private */
};
/* Connects, and changes nothing. `resource` may be empty. Returns false with *e set if the test does not start. */
must_check bool connector_test_start(struct connectors *all, const struct object *connector, struct slice resource,
	struct connector_test *t, struct js_error *e);
void connector_test_cancel(struct connector_test *t);

#endif
