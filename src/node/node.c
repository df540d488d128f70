/* SPDX-License-Identifier: Apache-2.0 */
/* Start of a server, and the end of each turn. The order of the start is that of nats-server: log, monitoring,
 * clients last. Test harnesses wait for the line "Server is ready". */
#include "node_internal.h"
#include "task_kinds.h"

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
	if (n->state == NODE_STARTING) node_begin_serving(n);
	jetstream_turn_end(&n->jetstream);
	node_users_turn_end(n);
	net_turn_end(&n->net);
	log_sink_turn_end(n->log);
	diag_count(&n->diag, COUNTER_turns);
	malloc_trim_turn_end(n);
	diag_measure(&n->diag, HISTOGRAM_loop_lag, io_now_precise_ns(n->io) - io_turn_start_ns(n->io));
	if (n->state >= NODE_LAME) node_stop_step(n);
}

/* ---- listeners ---- */

static void node_on_accept(struct listener *l, struct io_stream *s)
{
	struct node *n = CONTAINER_OF(l, struct node, listener);
	clients_accept(&n->clients, s);
}

static void node_on_refuse(struct listener *l, struct io_stream *s)
{
	struct node *n = CONTAINER_OF(l, struct node, listener);
	clients_refuse(&n->clients, s);
}

/* Resolves a configured host to a numeric address. Prefers IPv4, as nats-server does: "localhost" is 127.0.0.1. */
static enum err node_resolve(struct node *n, const struct conf_listen *l, struct io_addr *out)
{
	enum { ADDRS_MAX = 16 };
	if (n->host->resolve) {
		struct io_addr found[ADDRS_MAX];
		unsigned count = 0, first = 0;
		enum err e = n->host->resolve(n->host->arg, l->host, l->port, found, ADDRS_MAX, &count);
		if (e != OK || count == 0) return e != OK ? e : ERR_RESOLVE;
		while (first < count && strchr(found[first].host, ':')) first++;
		*out = found[first < count ? first : 0];
		return OK;
	}
	*out = (struct io_addr) { .port = l->port };
	struct slice host = slice_of_str(l->host);
	if (host.n >= sizeof out->host) return ERR_RESOLVE;
	memcpy(out->host, host.p, host.n);
	return OK;
}

static enum err node_listen_failed(struct node *n, const char *what, const struct conf_listen *l, enum err e)
{
	struct buf addr = { 0 };
	node_addr_print(&addr, l->host, l->port);
	const char *text = buf_str(&addr);
	diag_line(&n->diag, DIAG_FATAL, "Error listening on %s: %s, \"listen tcp %s: bind: %s\"", what, text, text,
		err_text(e));
	buf_deinit(&addr);
	return e;
}

/* Logs the address: the host as configured, the port as bound. */
static void node_log_listening(struct node *n, const char *what, const char *host, uint16_t port)
{
	struct buf addr = { 0 };
	node_addr_print(&addr, host, port);
	diag_line(&n->diag, DIAG_INFO, "%s %s", what, buf_str(&addr));
	buf_deinit(&addr);
}

static enum err node_open_http(struct node *n, const char *host, uint16_t port)
{
	return http_open(&n->http, host, port);
}
static enum err node_open_clients(struct node *n, const char *host, uint16_t port)
{
	return listener_open(&n->listener, &n->net, host, port);
}

/* Listens on the configured address. "0.0.0.0" means all addresses, also IPv6 if the machine has it. */
static enum err node_listen(
	struct node *n, const struct conf_listen *l, enum err (*open)(struct node *n, const char *host, uint16_t port))
{
	struct io_addr addr;
	enum err e = node_resolve(n, l, &addr);
	if (e != OK) return e;
	if (strcmp(addr.host, "0.0.0.0") == 0) {
		e = open(n, "::", addr.port);
		if (e == OK || e == ERR_ADDR_IN_USE) return e;
	}
	return open(n, addr.host, addr.port);
}

static enum err node_listen_http(struct node *n)
{
	const struct conf_listen *l = &n->conf.http;
	if (!l->is_on) return OK;
	enum err e = node_listen(n, l, node_open_http);
	if (e != OK) return node_listen_failed(n, "monitoring port", l, e);
	node_log_listening(n, "Starting http monitor on", l->host, n->http.view.http_addr.port);
	return OK;
}

static enum err node_listen_clients(struct node *n)
{
	const struct conf_listen *l = &n->conf.client;
	n->listener = (struct listener) { .on_accept = node_on_accept, .on_refuse = node_on_refuse, .what = "client" };
	enum err e = node_listen(n, l, node_open_clients);
	if (e != OK) return node_listen_failed(n, "port", l, e);
	listener_addr(&n->listener, &n->http.view.client_addr);
	n->info_host = settings_info_host(&n->conf, n->http.view.client_addr.port, &n->clients.info.port);
	n->clients.info.host = slice_of_str(n->info_host);
	node_log_listening(n, "Listening for client connections on", l->host, n->http.view.client_addr.port);
	if (n->conf.tls.is_on || n->conf.tls.is_by_proxy)
		diag_line(&n->diag, DIAG_INFO, "TLS %s for client connections",
			n->conf.allow_non_tls ? "available" : "required");
	return OK;
}

/* ---- the cluster ---- */

static enum err node_open_routes(struct node *n, const char *host, uint16_t port)
{
	return listener_open(&n->cluster.listener, &n->net, host, port);
}

static void node_on_urls(struct cluster *c, const struct slice *urls, size_t count)
{
	struct node *n = CONTAINER_OF(c, struct node, cluster);
	clients_set_urls(&n->clients, urls, count, n->state == NODE_SERVING);
}

static void node_on_route(
	struct cluster *c, struct slice node_id, struct slice node_name, enum cluster_channel channel, bool is_open)
{
	peers_on_route(&CONTAINER_OF(c, struct node, cluster)->jetstream.peers, node_id, node_name, channel, is_open);
}

static void node_on_data(struct cluster *c, struct slice node_id, enum cluster_channel channel, struct slice data)
{
	(void)channel;
	peers_on_data(&CONTAINER_OF(c, struct node, cluster)->jetstream.peers, node_id, data);
}

static enum err node_open_cluster(struct node *n)
{
	const struct conf_listen *l = &n->conf.cluster.listen;
	if (!l->is_on) return OK;
	struct tls_context *t;
	struct buf why = { 0 };
	enum err e = settings_tls(n->io, &n->conf.cluster.tls, "cluster.tls", &t, &why);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	buf_deinit(&why);
	if (e != OK) return e;
	bool stores = n->jetstream.membership != NULL;
	const struct cluster_host host = {
		.conf = &n->conf,
		.net = &n->net,
		.auth = &n->auth,
		.memory = &n->memory,
		.info = { .server_id = n->clients.info.server_id,
			.server_name = n->clients.info.server_name,
			.version = n->clients.info.version,
			.thebes = n->clients.info.thebes,
			.go = n->clients.info.go,
			.proto = n->clients.info.proto,
			.headers = n->clients.info.headers,
			.max_payload = n->clients.info.max_payload },
		.channel_count = stores ? CLUSTER_CHANNELS : 1,
		.resolve = n->host->resolve,
		.resolve_arg = n->host->arg,
		.on_urls = node_on_urls,
		.on_route = stores ? node_on_route : NULL,
		.on_data = stores ? node_on_data : NULL,
	};
	cluster_init(&n->cluster, &host, t);
	tls_context_unref(t);
	diag_line(&n->diag, DIAG_INFO, "Cluster name is %s", n->conf.cluster.name);
	e = node_listen(n, l, node_open_routes);
	if (e != OK) return node_listen_failed(n, "cluster port", l, e);
	struct io_addr bound;
	listener_addr(&n->cluster.listener, &bound);
	node_log_listening(n, "Listening for route connections on", l->host, bound.port);
	n->clients.info.cluster = slice_of_str(n->conf.cluster.name);
	n->http.view.cluster = &n->cluster;
	cluster_start(&n->cluster, n->info_host, (uint16_t)n->clients.info.port);
	return OK;
}

/* ---- starting ---- */

static void node_log_lines(struct node *n, enum diag_level level, const struct buf *lines)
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
}

/* Sets the failpoint of a simulation, or that of the environment if the configuration allows it. */
static enum err node_arm(struct node *n)
{
	const struct node_host *h = n->host;
	const char *name = h->failpoint;
	if (!name && n->conf.failpoints && h->env) name = h->env(h->arg, "THEBES_FAILPOINT");
	if (!name) return OK;
	enum err e = diag_fault_set(&n->diag, slice_of_str(name), SLICE("always"));
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "there is no failpoint \"%s\"", name);
	return e;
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

static enum err node_open_auth(struct node *n)
{
	struct buf why = { 0 };
	auth_init(&n->auth, n->io, io_random_u64(n->io));
	enum err e = settings_auth(&n->auth, &n->conf, &why);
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

static bool node_jetstream_view(void *arg, struct http_jetstream *out)
{
	struct node *n = arg;
	struct api_usage u = { 0 };
	if (n->jetstream.state != JETSTREAM_OPEN || !n->jetstream.catalogue) return false;
	*out = (struct http_jetstream) { .max_memory = n->jetstream.stations.limits.max_memory,
		.max_storage = n->jetstream.stations.limits.max_store,
		.api_total = n->jetstream.api.total,
		.api_errors = n->jetstream.api.errors };
	out->accounts = api_account_count(&n->jetstream.api);
	api_usage(&n->jetstream.api, SLICE_NULL, &u);
	out->memory = u.memory;
	out->storage = u.storage;
	out->reserved_memory = u.reserved_memory;
	out->reserved_storage = u.reserved_storage;
	return true;
}

static bool count_station(void *arg, struct station *s)
{
	struct http_thebes *out = arg;
	out->stations++;
	out->stations_in_doubt += stream_doubt(station_stream(s)) != NULL;
	return true;
}

static void node_thebes_view(void *arg, struct http_thebes *out)
{
	struct node *n = arg;
	*out = (struct http_thebes) { .memory_used = n->memory.used_bytes,
		.memory_peak = n->memory.peak_bytes,
		.memory_budget = n->memory.limit_bytes };
	if (n->jetstream.state != JETSTREAM_OPEN || !n->jetstream.catalogue) return;
	out->stores = true;
	out->journal_full_permille = log_pressure_permille(n->jetstream.log);
	out->state_files = log_state_files(n->jetstream.log);
	stations_each(&n->jetstream.stations, SLICE_NULL, count_station, out);
	stage_counts_print(&out->stages, &n->jetstream.stations.stage_counts);
	out->stage_times = n->jetstream.stations.stage_times;
}

static void node_open_modules(struct node *n)
{
	uint64_t memory = memory_limit_read(n->io, n->host->system_root, n->host->memory_bytes);
	mem_quota_init(&n->memory, NULL, settings_memory_budget(&n->conf, memory));
	n->auth.memory = &n->memory;
	local_clients_init(&n->locals, &n->auth);
	if (memory < n->host->memory_bytes)
		diag_line(&n->diag, DIAG_INFO, "Memory is limited to %llu MiB, of which up to %llu MiB hold messages",
			(unsigned long long)(memory / MIB), (unsigned long long)(n->memory.limit_bytes / MIB));
	net_init(&n->net, n->io, &n->diag, n->conf.write_deadline_ns);
	net_limit_writes(&n->net, n->conf.max_pending_bytes, &n->memory);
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
		.go = SLICE("c11"),
		.proto = 1,
	};
	clients_init(&n->clients, &n->net, &n->auth, &o, &info, &n->memory);
	http_init(&n->http, &n->net);
	n->http.view = (struct http_view) {
		.conf = &n->conf,
		.clients = &n->clients,
		.auth = &n->auth,
		.server_id = n->server_id,
		.server_name = n->server_name,
		.version = NODE_NATS_VERSION,
		.own_version = THEBES_VERSION,
		.start_wall_ns = n->start_wall_ns,
		.config_load_wall_ns = n->start_wall_ns,
		.usage = n->host->usage,
		.usage_arg = n->host->arg,
		.jetstream = node_jetstream_view,
		.jetstream_arg = n,
		.thebes = node_thebes_view,
		.own_arg = n,
		.problems = node_problems,
		.problems_arg = n,
	};
	n->hook.turn_end = node_turn_end;
	io_turn_hook_add(n->io, &n->hook);
}

static void node_fatal(void *arg, const char *why)
{
	struct node *n = arg;
	diag_line(&n->diag, DIAG_FATAL, "%s", why);
	log_sink_turn_end(n->log);
	n->host->die(n->host->arg, why);
}

static enum err node_open_jetstream(struct node *n)
{
	char why[512] = "";
	if (!n->conf.jetstream.enabled) return OK;
	if (n->host->file_bytes_max)
		diag_line(&n->diag, DIAG_WARN,
			"Files may not grow beyond %llu bytes (ulimit -f, LimitFSIZE= of the systemd unit): the store "
			"meets that as a full disk",
			(unsigned long long)n->host->file_bytes_max);
	ASSERT(n->host->die);
	assert_note_set(jetstream_crashed, &n->jetstream); /* opening applies */
	const struct state_ops *state = n->host->state ? n->host->state : &state_lmdb;
	struct cluster *cluster = n->conf.cluster.listen.is_on ? &n->cluster : NULL;
	enum err e = jetstream_open(&n->jetstream, n->io, &n->diag, &n->auth, &n->conf, cluster, state, &n->memory,
		node_fatal, n, why, sizeof why);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "Can't start JetStream: %s", why);
	n->jetstream.stations.locals = &n->locals;
	if (e == OK) node_users_open(n);
	if (e == OK) node_tasks_open(n);
	n->clients.info.jetstream = e == OK;
	n->jetstream.api.server_name = n->server_name;
	return e;
}

static enum err node_open_memphis_http(struct node *n, const char *host, uint16_t port)
{
	return memphis_listen(n->memphis, host, port);
}

static enum err node_open_memphis(struct node *n)
{
	if (!n->conf.memphis.enabled) return OK;
	const struct memphis_parts parts = { &n->conf, &n->clients, &n->jetstream.stations, n->jetstream.catalogue,
		&n->cluster };
	n->memphis = memphis_new(&parts);
	diag_line(&n->diag, DIAG_INFO, "Serving Memphis SDKs");
	const struct conf_listen *l = &n->conf.memphis.http;
	if (!l->is_on) return OK;
	enum err e = node_listen(n, l, node_open_memphis_http);
	if (e != OK) return node_listen_failed(n, "memphis.http", l, e);
	node_log_listening(n, "Serving the HTTP API of Memphis on", l->host, memphis_http_addr(n->memphis)->port);
	return OK;
}

static enum err node_serve(struct node *n)
{
	enum err e = node_listen_clients(n);
	if (e == OK) e = node_open_memphis(n);
	if (e == OK) e = node_open_cluster(n);
	if (e == OK) e = files_write_ports(n);
	if (e != OK) return e;
	n->state = NODE_SERVING;
	n->http.view.is_accepting_clients = true;
	malloc_trim_begin(n);
	diag_line(&n->diag, DIAG_INFO, "Server is ready");
	if (n->host->ready) n->host->ready(n->host->arg);
	node_reload_if_requested(n);
	return OK;
}

/* Accepts clients only when JetStream is ready, so that stored messages are available from the first connection on. */
static void node_begin_serving(struct node *n)
{
	if (!jetstream_is_ready(&n->jetstream) || node_serve(n) == OK) return;
	n->exit_code = 1;
	node_stop(n, true);
}

/* Listeners and JetStream can only be closed by turns of the loop: the node then stops as after serving, with exit code 1. */
static enum err node_start_failed(struct node *n, enum err e)
{
	if (!n->jetstream.catalogue) jetstream_deinit(&n->jetstream); /* half open: no turn may use it */
	if (!n->jetstream.catalogue && !listener_is_open(&n->http.listener) && !listener_is_open(&n->listener))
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
	identity_make(io, n->server_id);
	n->server_name = mem_strdup(n->conf.server_name ? n->conf.server_name : n->server_id);
	enum err e = node_open_log(n);
	if (e != OK) return e;
	assert_context_set(diag_trace_print, &n->diag);
	node_log_banner(n);
	if (report) node_log_lines(n, DIAG_WARN, &report->warnings);
	if (n->conf.max_payload_bytes > PAYLOAD_ADVISABLE_BYTES)
		diag_line(&n->diag, DIAG_WARN,
			"Maximum payloads over %d bytes make every client wait for large messages",
			PAYLOAD_ADVISABLE_BYTES);
	e = node_open_auth(n);
	if (e != OK) return e;
	node_open_modules(n);
	e = node_open_tls(n);
	if (e == OK) e = node_listen_http(n);
	if (e == OK) e = node_open_jetstream(n);
	if (e == OK) e = files_write_pid(n);
	if (e == OK) n->state = NODE_STARTING;
	if (e == OK && jetstream_is_ready(&n->jetstream)) e = node_serve(n);
	return e == OK ? OK : node_start_failed(n, e);
}

void node_deinit(struct node *n)
{
	if (!n->io) return;
	if (n->net.io) {
		io_turn_hook_remove(n->io, &n->hook);
		io_timer_stop(n->io, &n->timer);
		malloc_trim_end(n);
		memphis_free(n->memphis);
		node_tasks_close(n);
		jetstream_deinit(&n->jetstream);
		http_deinit(&n->http);
		cluster_deinit(&n->cluster);
		local_clients_deinit(&n->locals);
		clients_deinit(&n->clients);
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
