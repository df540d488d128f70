/* SPDX-License-Identifier: Apache-2.0 */
/* monitor — the state of a node as metrics (metrics.def) and as reports: functions from parameters to JSON, which do not
 * depend on how they are requested. It reads other modules and changes nothing. Loop thread only.
 *
 *   monitoring port ──routes.def──> monitor_report ──> metrics_each, and the modules themselves */
#ifndef THEBES_MONITOR_H
#define THEBES_MONITOR_H

#include "thebes/api.h"
#include "thebes/client.h"
#include "thebes/cluster.h"
#include "thebes/conf.h"
#include "thebes/http.h"
#include "thebes/membership.h"
#include "thebes/metric_names.h"

struct process_usage {
	uint64_t memory_bytes; /* resident */
	unsigned cores;
	double cpu_percent;
};

/* The node sets the fields and keeps them current. All borrowed. */
struct monitor {
	struct io *io;
	const struct diag *diag;
	const struct conf *conf;
	const struct mem_quota *memory;
	const struct clients *clients;
	const struct auth *auth;
	const struct cluster *cluster; /* NULL: the node is not part of one */
	struct monitor_store {         /* zeroed unless JetStream is open */
		struct log *log;
		struct catalogue *catalogue;
		struct stations *stations;
		const struct api *api;
		struct membership *membership; /* NULL on a single node */
	} store;
	const char *server_id, *server_name, *nats_version;
	struct io_addr client_addr; /* that was bound */
	int64_t start_wall_ns, config_load_wall_ns;
	bool is_accepting_clients; /* the client listener is open and the node is not shutting down */
	void (*usage)(void *arg, struct process_usage *out); /* node_host.usage; may be NULL */
	void *usage_arg;
	struct http http; /* the monitoring port */
};
/* Prepares m->http for http_open; `conf` must be set. End it with http_close and http_deinit. */
void monitor_init_pages(struct monitor *m, struct net *n);

/* ---- reports ---- */

struct json_t;
struct report {
	unsigned status; /* as in HTTP */
	bool is_json;    /* else the body is one sentence about a wrong parameter */
	struct buf body; /* owned by the caller */
};
/* Makes the report "varz", "routez" or "healthz". `params` is an object or NULL; numbers and booleans may be strings, as
 * in a query. A list takes `offset` and `limit`, and has at most REPORT_PAGE_MAX entries. Status 404 for another name. */
enum { REPORT_PAGE_MAX = 1024 };
void monitor_report(const struct monitor *m, struct slice name, const struct json_t *params, struct report *out);

/* ---- metrics ---- */

enum { METRIC_LABELS_MAX = 3 };
/* One value of a row of metrics.def; borrowed for the call. */
struct metric_sample {
	const char *name, *label_names, *help;
	enum metric_type type;
	const char *labels[METRIC_LABELS_MAX]; /* NULL after the last one */
	uint64_t value;
	const struct histogram *histogram; /* instead of the value; NULL while it is empty */
};
typedef void metric_fn(void *arg, const struct metric_sample *s);
/* Reads the metrics of a group, in the order of the table. Skips those of JetStream unless it is open. */
void metrics_each(const struct monitor *m, enum metric_group group, metric_fn *each, void *arg);
/* Calls `each` for the listeners with TLS: "client", "cluster", "monitoring". expiry_s: see tls_context_expiry_s. */
typedef void certificate_fn(void *arg, const char *listener, int64_t expiry_s);
void monitor_each_certificate(const struct monitor *m, certificate_fn *each, void *arg);

#endif
