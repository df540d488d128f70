/* SPDX-License-Identifier: Apache-2.0 */
/* Reload of a running server. A worker reads and checks the files. The loop compares them with the current
 * configuration and applies all changes or none: a single setting that needs a restart refuses the reload. */
#include "node_internal.h"

#include "thebes/auth_revocation.h"
#include "thebes/oidc.h"

#define RELOAD_STOPPING "the server is shutting down"

struct node_reload {
	struct node *node; /* borrowed; not for the worker */
	struct io_job job;
	/* for the worker */
	struct io *io;
	const struct node_host *host;
	const struct conf_command *command;
	char *file;           /* owned; NULL: flags only */
	const char *log_file; /* borrowed from the current configuration, which is not replaced while the worker runs */
	struct conf conf;
	struct conf_report report;
	struct tls_context *tls, *cluster_tls, *monitor_tls, *web_tls, *websocket_tls; /* shared (ref); NULL: none */
	struct tls_context *resolver_tls;                                              /* the same */
	struct tls_context *mqtt_tls;                                                  /* the same */
	struct leaf_files leaf_files;
	struct gateway_files gateway_files;
	struct stapler *stapler; /* owned; not NULL while the reload waits for it */
	struct buf why;          /* for errors that the report does not contain, or less precisely */
	enum err error;
	/* for a second job, after the new configuration was applied, if the paths changed */
	struct node_file pid, ports;
	char *ports_old; /* owned */
};

void node_reload_free(struct node_reload *r)
{
	if (!r) return;
	conf_deinit(&r->conf);
	conf_report_deinit(&r->report);
	tls_context_unref(r->tls);
	tls_context_unref(r->cluster_tls);
	tls_context_unref(r->monitor_tls);
	tls_context_unref(r->web_tls);
	tls_context_unref(r->websocket_tls);
	tls_context_unref(r->resolver_tls);
	stapler_free(r->stapler);
	tls_context_unref(r->mqtt_tls);
	leaf_files_deinit(&r->leaf_files);
	gateway_files_deinit(&r->gateway_files);
	buf_deinit(&r->why);
	buf_deinit(&r->pid.path);
	buf_deinit(&r->pid.text);
	buf_deinit(&r->ports.path);
	buf_deinit(&r->ports.text);
	mem_free(r->ports_old);
	mem_free(r->file);
	mem_free(r);
}

static bool reload_same_text(const char *a, const char *b) { return slice_eq(slice_of_str(a), slice_of_str(b)); }

/* ---- on a worker ---- */

static enum err reload_read_file(void *arg, const char *path, struct buf *out)
{
	struct node_reload *r = arg;
	if (!r->host->is_read_once || !r->host->is_read_once(r->host->arg, path))
		return node_read_file(r->io, path, out);
	buf_printf(&r->why, "%s can be read only once, restart the server", path);
	return ERR_UNSUPPORTED;
}

static const char *reload_env(void *arg, const char *name)
{
	struct node_reload *r = arg;
	return r->host->env ? r->host->env(r->host->arg, name) : NULL;
}

static bool reload_try_tls(void *arg, const struct conf_tls *c, const char **key, struct buf *why)
{
	struct node_reload *r = arg;
	return node_try_tls(r->io, c, key, why);
}

/* Checks that the log file can be opened, as at the start: otherwise later messages would be lost. */
static enum err reload_try_log(struct node_reload *r)
{
	struct log_sink_options o = settings_log(&r->conf);
	struct io_file *f;
	if (!o.file || reload_same_text(o.file, r->log_file)) return OK;
	enum err e = io_file_open(r->io, o.file, IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_APPEND | IO_OPEN_SHARED, &f);
	if (e == OK)
		io_file_close(f);
	else
		buf_printf(&r->why, "error opening file %s: %s", o.file, err_text(e));
	return e;
}

static void reload_run(struct io_job *j)
{
	struct node_reload *r = CONTAINER_OF(j, struct node_reload, job);
	struct conf_source source = {
		.read_file = reload_read_file, .env = reload_env, .try_tls = reload_try_tls, .arg = r
	};
	r->error = conf_load(&r->conf, r->file, r->command, &source, &r->report);
	if (r->error == OK) r->error = settings_tls(r->io, &r->conf.tls, "tls", &r->tls, &r->why);
	if (r->error == OK)
		r->error = settings_tls(r->io, &r->conf.cluster.tls, "cluster.tls", &r->cluster_tls, &r->why);
	if (r->error == OK) r->error = settings_monitor_tls(r->io, &r->conf, &r->monitor_tls, &r->why);
	if (r->error == OK) r->error = settings_tls(r->io, &r->conf.web.tls, "web.tls", &r->web_tls, &r->why);
	if (r->error == OK)
		r->error = settings_tls(r->io, &r->conf.websocket.tls, "websocket.tls", &r->websocket_tls, &r->why);
	if (r->error == OK) r->error = settings_resolver_tls(r->io, &r->conf, &r->resolver_tls, &r->why);
	if (r->error == OK) r->error = settings_tls(r->io, &r->conf.mqtt.tls, "mqtt.tls", &r->mqtt_tls, &r->why);
	if (r->error == OK) r->error = leaf_files_read(r->io, &r->conf.leaf, &r->leaf_files, &r->why);
	if (r->error == OK) r->error = gateway_files_read(r->io, &r->conf.gateway, &r->gateway_files, &r->why);
	if (r->error == OK) r->error = reload_try_log(r);
}

static void reload_write_files(struct io_job *j)
{
	struct node_reload *r = CONTAINER_OF(j, struct node_reload, job);
	if (r->ports_old) r->error = io_path_unlink(r->io, r->ports_old);
	node_file_write(r->io, &r->pid);
	node_file_write(r->io, &r->ports);
}

/* ---- on the loop ---- */

/* Adds the error to the result, and logs each of its lines. */
static void reload_failed(struct node *n, const char *why)
{
	struct buf *error = &n->monitor.reload.error;
	do {
		size_t bytes = strcspn(why, "\n");
		buf_printf(error, "%s%.*s", error->n ? "\n" : "", (int)bytes, why);
		diag_line(&n->diag, DIAG_ERROR, "Failed to reload server configuration: %.*s", (int)bytes, why);
		why += bytes;
		if (*why == '\n') why++;
	} while (*why);
}

static void reload_log_refused(void *arg, const struct conf_change *change)
{
	if (change->is_reloadable) return;
	struct buf why = { 0 };
	buf_printf(&why,
		"config reload not supported for %s: it changes at the next start, and nothing of this file was taken",
		change->key);
	reload_failed(arg, buf_str(&why));
	buf_deinit(&why);
}

static void reload_log_applied(void *arg, const struct conf_change *change)
{
	struct node *n = arg;
	diag_line(&n->diag, DIAG_INFO, "Reloaded: %s", change->text);
}

static bool reload_log_changed(const struct conf *a, const struct conf *b)
{
	return !slice_eq(slice_of_str(a->log_file), slice_of_str(b->log_file)) || a->logtime != b->logtime ||
	       a->logtime_utc != b->logtime_utc || a->debug != b->debug || a->trace != b->trace ||
	       a->syslog != b->syslog || a->log_size_limit_bytes != b->log_size_limit_bytes ||
	       a->log_max_num != b->log_max_num;
}

/* Prepares the pid and ports files if their paths changed. */
static void reload_make_files(struct node *n, struct node_reload *r, const struct conf *old)
{
	if (!reload_same_text(old->pid_file, n->conf.pid_file)) files_make_pid(n, &r->pid);
	if (reload_same_text(old->ports_file_dir, n->conf.ports_file_dir)) return;
	r->ports_old = n->ports_file;
	n->ports_file = NULL;
	files_make_ports(n, &r->ports);
}

/* The owners of remotes do this for the connections that have a tls map of their own. */
static void reload_recheck_peers(struct node *n, const struct node_reload *r)
{
	struct tls_context *const ports[] = { r->tls, r->cluster_tls, r->monitor_tls, r->web_tls, r->websocket_tls,
		r->mqtt_tls, r->leaf_files.tls, r->gateway_files.tls };
	for (size_t i = 0; i < COUNT_OF(ports); i++) net_recheck_peers(&n->net, ports[i]);
}

/* Applies the configuration after auth accepted it: nothing can fail from here on. */
static void reload_commit(struct node *n, struct node_reload *r)
{
	struct conf *fresh = &r->conf;
	bool log_changed = reload_log_changed(&n->conf, fresh);
	conf_diff(&n->conf, fresh, reload_log_applied, n);
	struct conf old = n->conf;
	n->conf = *fresh;
	*fresh = (struct conf) { 0 };
	n->diag.level = settings_level(&n->conf);
	if (log_changed) {
		struct log_sink_options o = settings_log(&n->conf);
		log_sink_reopen(n->log, &o);
	}
	memory_budgets_configure(n);
	n->net.write_deadline_ns = n->conf.write_deadline_ns;
	node_set_outbound(n);
	char *old_host = n->info_host;
	n->info_host = settings_info_host(&n->conf, n->monitor.client_addr.port, &n->clients.info.port);
	n->clients.info.host = slice_of_str(n->info_host);
	n->clients.info.domain = slice_of_str(n->conf.jetstream.domain);
	n->clients.info.cluster = slice_of_str(conf_cluster_name(&n->conf));
	node_log_lines(n, DIAG_WARN, &r->report.warnings);
	reload_recheck_peers(n, r);
	node_stapler_replace(n, r->stapler);
	r->stapler = NULL;
	oidc_reload(n->oidc); /* before the services, which check their sessions again */
	services_reload(n, &(struct node_reloaded) { r->tls, r->cluster_tls, r->monitor_tls, r->web_tls,
				   r->websocket_tls, &r->leaf_files, r->resolver_tls, &r->gateway_files, r->mqtt_tls });
	node_suspensions_reload(n);
	mem_free(old_host);
	reload_make_files(n, r, &old);
	conf_deinit(&old);
}

/* An error in the map `mqtt` switches its port off, which conf_diff would report as a change of mqtt.listen. Returns false
 * after failing with the true reason. */
static bool reload_check_mqtt(struct node *n, const struct conf_mqtt *fresh)
{
	const struct conf_mqtt *old = &n->conf.mqtt;
	struct buf why = { 0 };
	if (old->listen.is_on && fresh->problem)
		buf_printf(&why, "MQTT would not be served: %s", fresh->problem);
	else if (old->problem && fresh->listen.is_on)
		buf_append_str(&why, "the map mqtt is valid now, but its port opens only at the next start, and "
				     "nothing of this file was taken");
	const bool is_possible = why.n == 0;
	if (!is_possible) reload_failed(n, buf_str(&why));
	buf_deinit(&why);
	return is_possible;
}

/* Returns true if the new configuration was applied. */
static bool reload_apply(struct node *n, struct node_reload *r)
{
	if (r->error != OK) {
		struct buf *why = r->why.n ? &r->why : &r->report.errors;
		reload_failed(n, why->n ? buf_str(why) : err_text(r->error));
		return false;
	}
	if (!reload_check_mqtt(n, &r->conf.mqtt) || conf_diff(&n->conf, &r->conf, reload_log_refused, n) > 0)
		return false;
	const char *refusal = stapler_missing(r->stapler);
	if (!refusal) refusal = node_stapler_refusal(r->stapler, &r->conf);
	if (refusal) {
		reload_failed(n, refusal);
		return false;
	}
	struct buf why = { 0 };
	const struct auth_review review = node_suspensions_review(n);
	enum err e = settings_auth(&n->auth, &r->conf, &review, &why);
	if (e == OK)
		reload_commit(n, r);
	else
		reload_failed(n, buf_str(&why));
	buf_deinit(&why);
	return e == OK;
}

static void reload_begin(struct node *n)
{
	buf_clear(&n->monitor.reload.error);
	if (n->host->reload_began) n->host->reload_began(n->host->arg);
}

static void reload_report(struct node *n)
{
	if (n->host->reload_ended) n->host->reload_ended(n->host->arg, buf_slice(&n->monitor.reload.error));
}

/* Records whether the file is in effect, for the doctor and the metrics. */
static void reload_record(struct node *n)
{
	struct monitor_reload *state = &n->monitor.reload;
	if (state->rejection.n == 0) state->rejected_wall_ns = io_wall_ns(n->io);
	state->rejected_count += state->error.n > 0;
	buf_clear(&state->rejection);
	buf_append_slice(&state->rejection, buf_slice(&state->error));
}

static void reload_end(struct node *n, struct node_reload *r)
{
	reload_report(n);
	n->reload = NULL;
	node_reload_free(r);
	node_reload_if_requested(n);
}

static void reload_files_written(struct io_job *j)
{
	struct node_reload *r = CONTAINER_OF(j, struct node_reload, job);
	struct node *n = r->node;
	if (r->error != OK && r->error != ERR_NOT_FOUND)
		diag_line(&n->diag, DIAG_WARN, "Could not remove %s: %s", r->ports_old, err_text(r->error));
	(void)node_file_end(n, &r->pid);
	(void)node_file_end(n, &r->ports);
	diag_line(&n->diag, DIAG_INFO, "Reloaded server configuration");
	reload_end(n, r);
}

static void reload_finish(struct node *n, struct node_reload *r)
{
	if (n->state != NODE_SERVING) {
		buf_append_str(&n->monitor.reload.error, RELOAD_STOPPING);
		reload_end(n, r);
		return;
	}
	const bool is_applied = reload_apply(n, r);
	reload_record(n);
	if (!is_applied) {
		reload_end(n, r);
		return;
	}
	r->job.run = reload_write_files;
	r->job.done = reload_files_written;
	if (r->ports_old || r->pid.path.n || r->ports.path.n)
		io_job_submit(n->io, IO_POOL_CPU, &r->job);
	else
		reload_files_written(&r->job);
}

static void reload_done(struct io_job *j)
{
	struct node_reload *r = CONTAINER_OF(j, struct node_reload, job);
	struct node *n = r->node;
	if (r->error == OK && n->state == NODE_SERVING)
		r->stapler = node_stapler_new(n, &r->conf,
			&(struct stapled_contexts) {
				r->tls, r->websocket_tls, r->cluster_tls, r->mqtt_tls, r->gateway_files.tls });
	if (stapler_has_tried_all(r->stapler)) reload_finish(n, r);
}

void node_reload_turn_end(struct node *n)
{
	struct node_reload *r = n->reload;
	if (r && r->stapler && (n->state != NODE_SERVING || stapler_has_tried_all(r->stapler))) reload_finish(n, r);
}

void node_reload_if_requested(struct node *n)
{
	if (!n->reload_again) return;
	n->reload_again = false;
	node_reload(n);
}

void node_reload(struct node *n)
{
	if (n->state == NODE_NEW || n->state == NODE_STOPPED) return;
	if (n->reload || n->state == NODE_STARTING) {
		n->reload_again = true;
		return;
	}
	reload_begin(n);
	if (n->state != NODE_SERVING)
		buf_append_str(&n->monitor.reload.error, RELOAD_STOPPING);
	else if (!n->conf.file)
		reload_failed(n, "can only reload config when a file is provided using -c or --config");
	if (n->monitor.reload.error.n) {
		reload_report(n);
		return;
	}
	struct node_reload *r = NEW(struct node_reload);
	n->reload = r;
	r->node = n;
	r->io = n->io;
	r->host = n->host;
	r->command = n->command;
	r->file = mem_strdup(n->conf.file);
	r->log_file = n->conf.log_file;
	r->job.run = reload_run;
	r->job.done = reload_done;
	io_job_submit(n->io, IO_POOL_CPU, &r->job);
}
