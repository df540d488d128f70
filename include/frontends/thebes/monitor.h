/* SPDX-License-Identifier: Apache-2.0 */
/* monitor — the state of a node as metrics (metrics.def) and as reports: functions from parameters to JSON, which do not
 * depend on how they are requested. It also serves the requests and events of the system account. Loop thread only.
 *
 *   monitoring port, $SYS.REQ, report_gather ──> a row of reports.def ──> metrics_each, and the modules themselves */
#ifndef THEBES_MONITOR_H
#define THEBES_MONITOR_H

#include "thebes/jetstream_api.h"
#include "thebes/client.h"
#include "thebes/cluster.h"
#include "thebes/conf.h"
#include "thebes/gateway.h"
#include "thebes/http.h"
#include "thebes/leaf.h"
#include "thebes/membership.h"
#include "thebes/metric_names.h"
#include "thebes/permits.h"
#include "thebes/stapler.h"

struct process_usage {
	uint64_t memory_bytes; /* resident */
	unsigned cores;
	double cpu_percent;
};

/* The node sets the fields and keeps them current. All borrowed. */
enum { ZONE_RELEASE_BYTES = 16 };

struct monitor {
	struct io *io;
	const struct diag *diag;
	const struct conf *conf;
	double cores_max; /* the processor time that control groups allow; 0: no limit */
	const struct mem_quota *memory;
	const struct memory_use *memory_use;
	struct clients *clients;
	struct auth *auth;
	const struct cluster *cluster;   /* NULL: the node is not part of one */
	const struct leafs *leafs;       /* may be NULL */
	const struct gateways *gateways; /* may be NULL */
	struct stapler *stapler;         /* may be NULL */
	struct monitor_store {           /* zeroed unless JetStream is open */
		struct log *log;
		struct catalogue *catalogue;
		struct stations *stations;
		const struct api *api;
		struct membership *membership; /* NULL on a single node */
	} store;
	const char *server_id, *server_name, *nats_version;
	char system_zone_release[ZONE_RELEASE_BYTES]; /* such as 2025b; empty: unknown */
	struct io_addr client_addr;                   /* that was bound */
	int64_t start_wall_ns, config_load_wall_ns;
	bool is_accepting_clients; /* the client listener is open and the node is not shutting down */
	void (*usage)(void *arg, struct process_usage *out); /* node_host.usage; may be NULL */
	void *usage_arg;
	struct monitor_reload { /* of the configuration */
		void (*start)(void *arg);
		bool (*is_running)(void *arg);
		void *arg;
		struct buf error;         /* owned: why the last one failed, in lines; empty: it did not */
		struct buf rejection;     /* owned: the same for the last one that read the file */
		int64_t rejected_wall_ns; /* of the first rejection since the last success */
		uint64_t rejected_count;
	} reload;
	struct http http;       /* the monitoring port */
	const struct http *web; /* the port of the console; NULL: there is none */
	uint64_t web_event_stream_count;
	const struct tls_context *mqtt_tls; /* may be NULL */
	enum err mqtt_error, web_error;     /* why the start could not open the port */
	/* private */
	struct history_sampler *sampler;       /* owned; NULL: no history is recorded */
	struct recorder *recorder;             /* owned: of the timeline; may be NULL */
	struct history_copies *history_copies; /* owned: of the other nodes; may be NULL */
	struct link_sampler *links;            /* owned */
	struct system *system;                 /* owned */
	struct list runs;                      /* of report_run.link */
	struct permit_pool run_permits;
	struct io_timer run_timer;
	unsigned long_page_count;
};
/* Prepares m->http for http_open; `conf` must be set. */
void monitor_init_pages(struct monitor *m, struct net *n);
/* Begins to answer system requests and to publish events. Call it after monitor_init_pages. */
void monitor_open(struct monitor *m);
void monitor_serve_accounts(struct monitor *m); /* after a reload */
void monitor_serve_account(struct monitor *m, struct account *account);
void monitor_lame_duck(struct monitor *m);                                             /* publishes the event */
void monitor_on_leaf(void *monitor, const struct leaf_facts *f, enum leaf_event what); /* leaf_host.on_event */
void monitor_on_link_loss(const struct monitor *m, const struct link_sample *loss);    /* cluster_host.on_loss */
void monitor_close(struct monitor *m);                                                 /* also the port. Idempotent */
void monitor_deinit(struct monitor *m);

/* ---- reports ---- */

struct json_t;
struct report {
	unsigned status;          /* as in HTTP */
	bool is_json;             /* else the body is one sentence about a wrong parameter */
	struct buf body;          /* owned by the caller */
	struct report_rest *rest; /* owned: appends the rest of a long report; NULL: it is complete */
	bool is_for_other_node;   /* a system request gets no answer */
};
/* Makes a report of reports.def at once, which may take long; pages and requests make theirs in slices. `params` is an object or
 * NULL; numbers and booleans may be strings, as in a query. A list takes `offset` and `limit`, by default REPORT_PAGE_MAX.
 * Status 404 for another name. */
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
/* Returns the members of the cluster; 1 on a single node. */
uint64_t monitor_member_count(const struct monitor *m, bool only_online);
typedef void certificate_fn(void *arg, const char *listener, int64_t time_s);
/* Calls `each` for the listeners with TLS, such as "client" or "mqtt", with their tls_context_expiry_s. */
void monitor_each_certificate(const struct monitor *m, certificate_fn *each, void *arg);
/* The same for those with revocation lists, and for "leaf_remotes" and "gateway_remotes", with tls_context_next_update_s. */
void monitor_each_revocation_list(const struct monitor *m, certificate_fn *each, void *arg);

#endif
