/* SPDX-License-Identifier: Apache-2.0 */
/* Start of a server, and the end of each turn. The order of the start is that of nats-server: log, monitoring,
 * clients last. Test harnesses wait for the line "Server is ready". */
#include "node_internal.h"
#include "observers.h"
#include "task_kinds.h"
#include "thebes/history_sampler.h"
#include "thebes/http_fetch.h"
#include "thebes/proxy.h"
#include "thebes/stan.h"
#include "thebes/timeline_recorder.h"

void node_addr_print(struct buf *b, const char *host, unsigned port)
{
	buf_printf(b, strchr(host, ':') ? "[%s]:%u" : "%s:%u", host, port);
}

/* Descriptors reserved for the store: its journal, and a few segments and indexes at a time. */
enum { FILES_KEPT_MAX = 128 };

static void node_begin_serving(struct node *n);

/* ---- the turn ---- */

static void node_turn_end(struct io_turn_hook *h)
{
	struct node *n = CONTAINER_OF(h, struct node, hook);
	if (n->state == NODE_STOPPED) return; /* a signal stopped the node in the last turn */
	n->diag.now_ns = io_now_ns(n->io);
	assert_context_set(diag_trace_print, &n->diag);
	assert_note_set(jetstream_crashed, &n->jetstream);
	node_stapling_turn_end(n);
	node_reload_turn_end(n);
	if (n->state == NODE_STARTING) node_begin_serving(n);
	memory_budgets_turn_end(n);
	memory_watch_turn_end(n);
	jetstream_turn_end(&n->jetstream);
	node_users_turn_end(n);
	net_turn_end(&n->net);
	log_sink_turn_end(n->log);
	diag_count(&n->diag, COUNTER_turns);
	malloc_trim_turn_end(n);
	diag_measure(&n->diag, HISTOGRAM_loop_lag, io_now_precise_ns(n->io) - io_turn_start_ns(n->io));
	if (n->state >= NODE_LAME) node_stop_step(n);
}

/* ---- starting ---- */

void node_log_lines(struct node *n, enum diag_level level, const struct buf *lines)
{
	struct slice left = buf_slice(lines);
	while (left.n) {
		ptrdiff_t end = slice_find(left, '\n');
		struct slice line = end < 0 ? left : slice_first(left, (size_t)end);
		diag_line(&n->diag, level, "%.*s", SLICE_FMT(line));
		left = slice_from(left, line.n + 1);
	}
}

static void node_log_banner(struct node *n)
{
	struct diag *d = &n->diag;
	diag_line(d, DIAG_INFO, "Starting nats-server");
	diag_line(d, DIAG_INFO, "  Version:  %s", NODE_NATS_VERSION);
	diag_line(d, DIAG_INFO, "  Thebes:   %s", THEBES_VERSION);
	diag_line(d, DIAG_INFO, "  Name:     %s", n->server_name);
	diag_line(d, DIAG_INFO, "  ID:       %s", n->server_id);
	if (settings_has_plain_passwords(&n->conf))
		diag_line(d, DIAG_WARN, "Plaintext passwords detected, use nkeys or bcrypt");
	if (n->conf.file) diag_line(d, DIAG_INFO, "Using configuration file: %s", n->conf.file);
	if (n->conf.io_threads > 0) diag_line(d, DIAG_INFO, "I/O threads: %lld", (long long)n->conf.io_threads);
}

/* Sets the failpoint of a simulation, or those of the environment if the configuration allows it. Commas separate them. */
static enum err node_arm(struct node *n)
{
	const struct node_host *h = n->host;
	const char *names = h->failpoint;
	if (!names && n->conf.failpoints && h->env) names = h->env(h->arg, "THEBES_FAILPOINT");
	while (names) {
		const char *comma = strchr(names, ',');
		const struct slice name = slice_of(names, comma ? (size_t)(comma - names) : strlen(names));
		const enum err e = diag_fault_set(&n->diag, name, SLICE("always"));
		if (e != OK) {
			diag_line(&n->diag, DIAG_FATAL, "there is no failpoint \"%.*s\"", (int)name.n, name.p);
			return e;
		}
		names = comma ? comma + 1 : NULL;
	}
	return OK;
}

static enum err node_open_log(struct node *n)
{
	struct log_sink_options o = settings_log(&n->conf);
	enum err e = log_sink_open(&n->log, n->io, n->host, &o);
	if (e == OK) {
		diag_init(&n->diag, settings_level(&n->conf), log_sink_line, n->log);
		return node_arm(n);
	}
	/* The log file cannot be opened: log to standard error. */
	log_sink_free(n->log);
	struct log_sink_options plain = { .has_time = n->conf.logtime };
	enum err plain_e = log_sink_open(&n->log, n->io, n->host, &plain);
	ASSERT(plain_e == OK);
	diag_init(&n->diag, DIAG_INFO, log_sink_line, n->log);
	diag_line(&n->diag, DIAG_FATAL, "error opening file %s: %s", n->conf.log_file, err_text(e));
	return e;
}

static void node_make_identity(struct node *n)
{
	uint8_t seed[NKEY_BYTES];
	io_random(n->io, seed, sizeof seed);
	nkey_pair_init(&n->server_key, NKEY_SERVER, seed);
	io_random(n->io, seed, sizeof seed);
	xkey_pair_init(&n->server_xkey, seed);
	explicit_bzero(seed, sizeof seed);
	memcpy(n->server_id, n->server_key.text, sizeof n->server_id);
}

/* Users of the system account can store accounts, whose streams are opened before their objects are read. */
static bool conf_has_administrator(const struct conf *c)
{
	const struct conf_account *system = c->system_account ? conf_account_find(c, c->system_account) : NULL;
	return system && system->user_count > 0;
}

static enum err node_open_auth(struct node *n)
{
	struct buf why = { 0 };
	auth_init(&n->auth, n->io, io_random_u64(n->io));
	enum err e = settings_auth(&n->auth, &n->conf, nullptr, &why);
	n->auth.has_late_accounts = auth_has_operator(&n->auth) || conf_has_administrator(&n->conf);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	buf_deinit(&why);
	return e;
}

static enum err node_open_tls(struct node *n)
{
	struct tls_context *t;
	struct buf why = { 0 };
	enum err e = settings_tls(n->io, &n->conf.tls, "tls", &t, &why);
	if (e == OK)
		clients_set_tls(&n->clients, t);
	else
		diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	tls_context_unref(t);
	buf_deinit(&why);
	return e;
}

static void node_start_reload(void *node) { node_reload(node); }
static bool node_is_reloading(void *node) { return ((const struct node *)node)->reload != NULL; }

void node_set_outbound(struct node *n)
{
	struct net_proxies *proxies = &n->net.proxies;
	bool had_proxy = proxies->https || proxies->http;
	n->net.outbound = settings_outbound(&n->conf, &n->auth);
	*proxies = (struct net_proxies) { 0 };
	if (!n->conf.proxy_from_environment || !n->host->env) return;
	*proxies = http_proxies_read(n->host->env, n->host->arg);
	proxies->allowed = n->conf.proxy_allow.at;
	proxies->allowed_count = n->conf.proxy_allow.count;
	if (!had_proxy) http_proxies_log(proxies, &n->diag);
}

static void node_open_modules(struct node *n)
{
	mem_quota_init(&n->memory, NULL, 0);
	auth_set_memory(&n->auth, &n->memory);
	local_clients_init(&n->locals, &n->auth);
	quotas_init(&n->quotas, &n->auth);
	settings_quotas(&n->quotas, &n->conf);
	workers_init(&n->workers, n->io, &n->diag, &n->conf.max_workers);
	n->workers.memory = (struct workers_memory) { .measure = n->host->private_bytes, .measure_arg = n->host->arg };
	net_init(&n->net, n->io, &n->diag, n->conf.write_deadline_ns);
	memory_budgets_open(n);
	const double cores_max = cpu_limit_read(n->io, n->host->system_root);
	if (n->conf.io_threads == CONF_AUTO) net_use_threads_on_demand(&n->net, cores_max, &n->memory);
	n->net.resolve = n->host->resolve;
	n->net.resolve_arg = n->host->arg;
	node_set_outbound(n);
	if (n->host->files_left) {
		n->net.files_left = n->host->files_left;
		n->net.files_arg = n->host->arg;
		n->net.files_kept = (unsigned)u64_min(FILES_KEPT_MAX, n->host->files_left(n->host->arg) / 2);
	}
	struct client_options o = settings_client(&n->conf);
	struct wire_info info = {
		.server_id = slice_of_str(n->server_id),
		.server_name = slice_of_str(n->server_name),
		.version = SLICE(NODE_NATS_VERSION),
		.thebes = SLICE(THEBES_VERSION),
		.go = SLICE("c23"),
		.xkey = slice_of_str(n->server_xkey.text),
		.proto = 1,
		.api_level = JS_API_LEVEL,
	};
	clients_init(&n->clients, &n->net, &n->auth, &o, &info, &n->memory);
	n->monitor = (struct monitor) {
		.io = n->io,
		.diag = &n->diag,
		.conf = &n->conf,
		.cores_max = cores_max,
		.memory = &n->memory,
		.memory_use = &n->memory_watch.use,
		.clients = &n->clients,
		.auth = &n->auth,
		.server_id = n->server_id,
		.server_name = n->server_name,
		.nats_version = NODE_NATS_VERSION,
		.start_wall_ns = n->start_wall_ns,
		.config_load_wall_ns = n->start_wall_ns,
		.usage = n->host->usage,
		.usage_arg = n->host->arg,
		.reload = { .start = node_start_reload, .is_running = node_is_reloading, .arg = n },
	};
	monitor_init_pages(&n->monitor, &n->net);
	monitor_open(&n->monitor);
	n->hook.turn_end = node_turn_end;
	io_turn_hook_add(n->io, &n->hook);
}

static enum err node_serve(struct node *n)
{
	enum err e = services_open(n, SERVICE_WHEN_READY);
	if (e == OK) e = files_write_ports(n);
	if (e != OK) return e;
	n->state = NODE_SERVING;
	n->monitor.is_accepting_clients = true;
	malloc_trim_begin(n);
	system_zones_begin(n);
	diag_line(&n->diag, DIAG_INFO, "Server is ready");
	if (n->conf.streaming.cluster_id)
		diag_line(&n->diag, DIAG_INFO, "Streaming Server is ready, with the cluster id %s",
			n->conf.streaming.cluster_id);
	if (n->host->ready) n->host->ready(n->host->arg);
	node_reload_if_requested(n);
	return OK;
}

/* Stored messages and OCSP staples should be available from the first connection on. */
static bool node_can_serve(struct node *n)
{
	return jetstream_is_ready(&n->jetstream) && stapler_has_tried_all(n->stapler);
}

static void node_begin_serving(struct node *n)
{
	if (!node_can_serve(n) || node_serve(n) == OK) return;
	n->exit_code = 1;
	node_stop(n, true);
}

/* Listeners, JetStream and jobs end only by turns of the loop: the node then stops as after serving, with exit code 1. */
static enum err node_start_failed(struct node *n, enum err e)
{
	if (!n->jetstream.catalogue) jetstream_deinit(&n->jetstream); /* half open: no turn may use it */
	if (!n->jetstream.catalogue && !n->monitor.web && !listener_is_open(&n->monitor.http.listener) &&
		!listener_is_open(&n->listener) && node_logins_are_closed(n))
		return e;
	n->exit_code = 1;
	n->state = NODE_STARTING;
	node_stop(n, true);
	return OK;
}

enum { PAYLOAD_ADVISABLE_BYTES = 8 * 1024 * 1024 };

enum err node_start(struct node *n, struct io *io, const struct node_host *host, const struct conf_command *cmd,
	struct conf *conf, const struct conf_report *report)
{
	ASSERT(host->stopped);
	*n = (struct node) { .io = io, .host = host, .command = cmd, .conf = *conf };
	*conf = (struct conf) { 0 };
	n->start_wall_ns = io_wall_ns(io);
	n->timer.fire = node_timer_fired;
	node_make_identity(n);
	n->server_name = mem_strdup(n->conf.server_name ? n->conf.server_name : n->server_id);
	enum err e = node_open_log(n);
	if (e != OK) return e;
	assert_context_set(diag_trace_print, &n->diag);
	node_log_banner(n);
	if (report) node_log_lines(n, DIAG_WARN, &report->warnings);
	if (host->refusal) {
		diag_line(&n->diag, DIAG_FATAL, "Can't start JetStream: %s", host->refusal);
		return ERR_INVALID;
	}
	if (n->conf.max_payload_bytes > PAYLOAD_ADVISABLE_BYTES)
		diag_line(&n->diag, DIAG_WARN,
			"Maximum payloads over %d bytes make every client wait for large messages",
			PAYLOAD_ADVISABLE_BYTES);
	e = node_open_auth(n);
	if (e != OK) return e;
	node_open_modules(n);
	e = node_open_tls(n);
	if (e == OK) e = services_open(n, SERVICE_AT_START);
	if (e == OK) e = files_write_pid(n);
	if (e == OK) n->state = NODE_STARTING;
	if (e == OK && node_can_serve(n)) e = node_serve(n);
	return e == OK ? OK : node_start_failed(n, e);
}

void node_deinit(struct node *n)
{
	if (!n->io) return;
	if (n->net.io) {
		io_turn_hook_remove(n->io, &n->hook);
		io_timer_stop(n->io, &n->timer);
		malloc_trim_end(n);
		memory_watch_end(n);
		system_zones_end(n);
		recorder_free(&n->monitor);
		history_sampler_free(&n->monitor);
		if (n->web) web_close(n->web);
		proxy_free(n->proxy);
		gateways_free(n->gateways);
		n->monitor.gateways = NULL;
		leafs_free(n->leafs);
		n->monitor.leafs = NULL;
		memphis_free(n->memphis);
		stan_free(n->stan);
		mqtt_free(n->mqtt);
		web_free(n->web);
		n->monitor.web = NULL;
		node_stapling_close(n);
		node_tasks_close(n);
		node_logins_close(n);
		jetstream_deinit(&n->jetstream);
		node_logins_free(n);
		node_observers_free(n);
		node_tasks_free(n);
		workers_deinit(&n->workers);
		monitor_deinit(&n->monitor);
		cluster_deinit(&n->cluster);
		local_clients_deinit(&n->locals);
		if (n->websocket.clients) http_deinit(&n->websocket.http);
		clients_deinit(&n->clients);
		quotas_deinit(&n->quotas);
		net_deinit(&n->net);
		mem_quota_deinit(&n->memory);
	}
	if (n->auth.io) auth_deinit(&n->auth);
	node_reload_free(n->reload);
	files_remove_ports(n);
	assert_context_set(NULL, NULL);
	assert_note_set(NULL, NULL);
	diag_deinit(&n->diag);
	log_sink_free(n->log);
	mem_free(n->server_name);
	mem_free(n->info_host);
	conf_deinit(&n->conf);
	*n = (struct node) { 0 };
}

void node_log_reopen(struct node *n)
{
	if (!n->log) return; /* signals may arrive as long as the loop runs */
	log_sink_reopen(n->log, NULL);
	diag_line(&n->diag, DIAG_INFO, "File log re-opened");
}
