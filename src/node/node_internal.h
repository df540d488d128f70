/* SPDX-License-Identifier: Apache-2.0 */
/* node_internal — declarations shared by the files of this module. */
#ifndef THEBES_NODE_INTERNAL_H
#define THEBES_NODE_INTERNAL_H

#include "log_sink.h"
#include "memory_limit.h"
#include "thebes/mqtt.h"
#include "thebes/stapler.h"

/* ---- settings.c: options of each module, from the configuration ---- */

enum diag_level settings_level(const struct conf *c);
struct log_sink_options settings_log(const struct conf *c);
struct client_options settings_client(const struct conf *c);
/* Configures users and permissions. *why gets the error. ERR_INVALID. */
struct auth_review;
must_check enum err settings_auth(
	struct auth *a, const struct conf *c, const struct auth_review *review /* may be NULL */, struct buf *why);
void settings_quotas(struct quotas *all, const struct conf *c); /* replaces those of the file */
/* As nats-server: a listed user without a password counts as plain; a token is not a password. */
bool settings_has_plain_passwords(const struct conf *c);
/* Reads the certificates of the block `title` (static), blocking: before the loop runs, or on a worker. *out is NULL without
 * TLS. On an error, *why gets the reason. */
must_check enum err settings_tls(
	struct io *io, const struct conf_tls *c, const char *title, struct tls_context **out, struct buf *why);
/* The same for the monitoring port, which requests no certificates. */
must_check enum err settings_monitor_tls(
	struct io *io, const struct conf *c, struct tls_context **out, struct buf *why);
must_check enum err settings_resolver_tls(
	struct io *io, const struct conf *c, struct tls_context **out, struct buf *why);
/* Returns the host for INFO, and its port: client_advertise if it is set. The caller owns the host. */
char *settings_info_host(const struct conf *c, int64_t port_bound, int64_t *port);
/* `memory_bytes` is the memory that the process may use (memory_limit_read). */
uint64_t settings_memory_budget(const struct conf *c, uint64_t memory_bytes);
uint64_t settings_workers_memory(const struct conf *c, uint64_t memory_bytes); /* for all workers together */
/* Borrows from `c`. */
struct net_outbound settings_outbound(const struct conf *c, const struct auth *a);
void node_set_outbound(struct node *n); /* applies outbound_allow and the settings for proxies */

/* ---- services.c, for peer_check.c ---- */

/* Listens on the configured address. "0.0.0.0" means all addresses, also IPv6 if the machine has it. */
typedef enum err listen_fn(void *arg, const char *host, uint16_t port);
must_check enum err host_listen(const struct node_host *h, const struct conf_listen *l, listen_fn *open, void *arg);

/* ---- leaf_files.c ---- */

/* Blocking, like settings_tls. On an error *out is empty, and *why gets the reason. */
must_check enum err leaf_files_read(struct io *io, const struct conf_leaf *c, struct leaf_files *out, struct buf *why);
leaf_remote_read_fn leaf_remote_read;

/* ---- gateway_files.c ---- */

/* Blocking, like settings_tls. On an error *out is empty, and *why gets the reason. */
must_check enum err gateway_files_read(
	struct io *io, const struct conf_gateway *c, struct gateway_files *out, struct buf *why);

/* ---- services.c ---- */

enum service_phase {
	SERVICE_AT_START,   /* before the loop runs */
	SERVICE_WHEN_READY, /* when stored messages can be served */
};
/* Opens the services of a phase up to the first that fails, which logs a fatal line. */
must_check enum err services_open(struct node *n, enum service_phase phase);
/* What a worker has loaded for a reload; borrowed for the call. */
struct node_reloaded {
	struct tls_context *tls, *cluster_tls, *monitor_tls, *web_tls, *websocket_tls; /* NULL: none */
	struct leaf_files *leaf_files;                                                 /* taken over */
	struct tls_context *resolver_tls;
	struct gateway_files *gateway_files; /* taken over */
	struct tls_context *mqtt_tls;
};
/* Applies n->conf, which is the new configuration. */
void services_reload(struct node *n, const struct node_reloaded *r);
/* Closes all services, also those that were not opened. */
void services_close(struct node *n);
bool services_are_closed(const struct node *n);

/* ---- logins.c ---- */

must_check enum err node_logins_open(struct node *n); /* after JetStream */
void node_logins_reload(struct node *n, const struct node_reloaded *r);
void node_logins_close(struct node *n);
bool node_logins_are_closed(const struct node *n);
void node_logins_free(struct node *n); /* after jetstream_deinit */

/* ---- stapling.c ---- */

/* The contexts of the tls maps with OCSP stapling. Borrowed; each may be NULL. */
struct stapled_contexts {
	struct tls_context *clients, *websocket, *cluster, *mqtt, *gateway;
};
/* Returns NULL if `c` has no stapling. */
struct stapler *node_stapler_new(struct node *n, const struct conf *c, const struct stapled_contexts *contexts);
/* Returns why a server must not run with the certificates of the stapler, which may be NULL; else NULL. */
const char *node_stapler_refusal(struct stapler *s, const struct conf *c);
void node_stapler_replace(struct node *n, struct stapler *fresh /* taken; may be NULL */);
must_check enum err node_stapling_open(struct node *n);
void node_stapling_close(struct node *n);
void node_stapling_turn_end(struct node *n);

/* ---- files.c ---- */

/* A small file that tells other programs about the server. Created and ended on the loop; written (blocking) by a
 * worker or while no loop runs. */
struct node_file {
	struct buf path, text; /* path empty: no file */
	enum err error;
};
void files_make_pid(const struct node *n, struct node_file *file);
/* Stores the path in n->ports_file, which must be NULL, for files_remove_ports. */
void files_make_ports(struct node *n, struct node_file *file);
void node_file_write(struct io *io, struct node_file *file);
/* Logs an error, and frees. */
enum err node_file_end(struct node *n, struct node_file *file);

must_check enum err files_write_pid(struct node *n);
must_check enum err files_write_ports(struct node *n);
void files_remove_ports(struct node *n);

/* ---- reload.c ---- */

void node_reload_free(struct node_reload *r);
/* Continues a reload that waits for the OCSP status of its certificates. */
void node_reload_turn_end(struct node *n);
/* Starts a delayed reload. */
void node_reload_if_requested(struct node *n);

/* ---- users.c ---- */

void node_users_open(struct node *n); /* after jetstream_open */
void node_users_turn_end(struct node *n);
void node_check_sessions(struct node *n); /* applies changed permissions to connections and to stored work */

/* ---- suspensions.c ---- */

struct auth_review node_suspensions_review(struct node *n); /* of a reload */
void node_suspensions_reload(struct node *n);               /* after the services have reloaded */
void node_suspensions_turn_end(struct node *n, bool is_current /* the catalogue */);

/* ---- shutdown.c ---- */

/* Called at the end of every turn during shutdown: continues when the last client or everything is closed. */
void node_stop_step(struct node *n);
void node_timer_fired(struct io_timer *t);
/* Ends the pull requests of a closed connection (`from`), or of all (NULL). */
void node_end_pulls(struct node *n, const struct sink *from);

/* ---- system_zones.c ---- */

void system_zones_begin(struct node *n); /* blocks: before the loop runs */
void system_zones_end(struct node *n);

/* ---- malloc_trim.c ---- */

void malloc_trim_begin(struct node *n);
void malloc_trim_turn_end(struct node *n);
must_check bool malloc_trim_start(struct node *n); /* now; false: one is in progress, or the host has none */
void malloc_trim_end(struct node *n);

/* ---- memory_budgets.c ---- */

void memory_budgets_open(struct node *n);      /* reads the limit; needs n->net and n->workers */
void memory_budgets_configure(struct node *n); /* after a change of n->conf */
void memory_budgets_turn_end(struct node *n);

/* ---- memory_subscriptions.c ---- */

void memory_limit_subscriptions(struct node *n);

/* ---- memory_watch.c ---- */

/* Applies n->conf, and sets the message budget. `limit_bytes` is 0 if it is unknown. */
void memory_watch_configure(struct node *n, uint64_t limit_bytes);
void memory_watch_turn_end(struct node *n);
void memory_watch_end(struct node *n);

void node_log_lines(struct node *n, enum diag_level level, const struct buf *lines);
/* "host:port", IPv6 in brackets. Appends. */
void node_addr_print(struct buf *b, const char *host, unsigned port);

#endif
