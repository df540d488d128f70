/* SPDX-License-Identifier: Apache-2.0 */
/* What an AMQP connector accepts, and its connection. */
#include "rabbit.h"

enum { HEARTBEAT_S = 30, CLOSE_S = 2 };

#define SYMBOL(name) { #name, offsetof(struct librabbitmq, name) },
static const struct driver_symbol rabbit_symbols[] = { RABBITMQ_FUNCTIONS(SYMBOL) };
#undef SYMBOL
static const struct driver_library rabbit_library = { "librabbitmq.so.4", "librabbitmq4", rabbit_symbols,
	COUNT_OF(rabbit_symbols) };

/* ---- connecting ---- */

/* A new socket replaces the connection's last one. */
static bool rabbit_dial(struct driver *d, const char *host, const struct io_addr *address, int *status)
{
	struct rabbit *r = d->state;
	struct timeval wait = { DRIVER_CONNECT_S, 0 };
	const bool has_tls = d->definition->scheme->has_tls;
	amqp_socket_t *socket =
		has_tls ? r->lib.amqp_ssl_socket_new(r->connection) : r->lib.amqp_tcp_socket_new(r->connection);
	if (!socket) return driver_fail(d, "librabbitmq cannot make a socket");
	if (has_tls) {
		r->peer = (struct tls_peer) { d, host, &rabbit_library };
		r->lib.amqp_ssl_socket_set_verify_hostname(socket, false); /* it would expect the numeric address */
		if (!tls_peer_configure(&r->peer, r->lib.amqp_ssl_socket_get_context(socket))) return false;
	}
	*status = r->lib.amqp_socket_open_noblock(socket, address->host, address->port, &wait);
	return true;
}

static bool rabbit_connect(struct driver *d)
{
	int status = AMQP_STATUS_HOSTNAME_RESOLUTION_FAILED;
	for (size_t i = 0; i < d->definition->host_count && status != AMQP_STATUS_OK; i++) {
		const struct connector_host *host = &d->definition->hosts[i];
		struct io_addr addresses[NET_ADDRS_MAX];
		unsigned count = driver_resolve(d, host->name, host->port, addresses);
		for (unsigned k = 0; k < count && status != AMQP_STATUS_OK; k++)
			if (!rabbit_dial(d, host->name, &addresses[k], &status)) return false;
	}
	return rabbit_check_status(d, "the broker cannot be reached", status);
}

static bool rabbit_log_in(struct driver *d)
{
	const struct rabbit *r = d->state;
	const struct connector_definition *definition = d->definition;
	struct timeval wait = { DRIVER_CONNECT_S, 0 };
	amqp_table_entry_t capabilities[] = {
		{ rabbit_bytes(SLICE("consumer_cancel_notify")), { AMQP_FIELD_KIND_BOOLEAN, { .boolean = true } } },
		{ rabbit_bytes(SLICE("connection.blocked")), { AMQP_FIELD_KIND_BOOLEAN, { .boolean = true } } },
	};
	amqp_table_entry_t entries[] = {
		{ rabbit_bytes(SLICE("capabilities")),
			{ AMQP_FIELD_KIND_TABLE, { .table = { COUNT_OF(capabilities), capabilities } } } },
		{ rabbit_bytes(SLICE("connection_name")),
			{ AMQP_FIELD_KIND_UTF8, { .bytes = rabbit_bytes(SLICE("thebes")) } } },
	};
	const amqp_table_t properties = { COUNT_OF(entries), entries };
	/* Without a user the certificate names one. RabbitMQ then ignores the text, but the library fails on an empty one. */
	amqp_rpc_reply_t reply = r->lib.amqp_login_with_properties(r->connection,
		definition->path[0] ? definition->path : "/", RABBIT_LENGTH_CHANNEL, AMQP_DEFAULT_FRAME_SIZE,
		HEARTBEAT_S, &properties, definition->user[0] ? AMQP_SASL_METHOD_PLAIN : AMQP_SASL_METHOD_EXTERNAL,
		definition->user[0] ? definition->user : "thebes", definition->secret);
	if (!rabbit_check_reply(d, "the login failed", reply)) return false;
	(void)r->lib.amqp_set_rpc_timeout(r->connection, &wait);
	(void)r->lib.amqp_channel_open(r->connection, RABBIT_CHANNEL);
	return rabbit_check_reply(d, "no channel was opened", r->lib.amqp_get_rpc_reply(r->connection));
}

static bool rabbit_attach(struct driver *d)
{
	struct rabbit *r = d->state;
	r->length = (struct rabbit_length) { 0 };
	r->connection = r->lib.amqp_new_connection();
	if (!r->connection) return driver_fail(d, "librabbitmq cannot start");
	return rabbit_connect(d) && rabbit_log_in(d);
}

/* A socket that is closed with unread data is reset, and the broker could then lose the last acknowledgements. */
static void rabbit_detach(struct rabbit *r)
{
	amqp_connection_close_t request = { .reply_code = AMQP_REPLY_SUCCESS };
	amqp_frame_t frame = { 0 };
	int status = r->lib.amqp_send_method(r->connection, 0, AMQP_CONNECTION_CLOSE_METHOD, &request);
	while (status == AMQP_STATUS_OK && !(frame.frame_type == AMQP_FRAME_METHOD &&
						   frame.payload.method.id == AMQP_CONNECTION_CLOSE_OK_METHOD)) {
		r->lib.amqp_maybe_release_buffers(r->connection);
		status = r->lib.amqp_simple_wait_frame_noblock(r->connection, &frame, &(struct timeval) { CLOSE_S, 0 });
	}
	(void)r->lib.amqp_destroy_connection(r->connection);
}

bool rabbit_reconnect(struct driver *d)
{
	rabbit_detach(d->state);
	return rabbit_attach(d);
}

bool rabbit_reopen_channel(struct driver *d)
{
	const struct rabbit *r = d->state;
	if (!rabbit_send(d, RABBIT_CHANNEL, AMQP_CHANNEL_CLOSE_OK_METHOD, &(amqp_channel_close_ok_t) { 0 }))
		return false;
	(void)r->lib.amqp_channel_open(r->connection, RABBIT_CHANNEL);
	return rabbit_check_reply(d, "no channel was opened", r->lib.amqp_get_rpc_reply(r->connection));
}

struct slice rabbit_server_property(const struct rabbit *r, const char *name)
{
	const amqp_table_t *all = r->lib.amqp_get_server_properties(r->connection);
	for (int i = 0; i < all->num_entries; i++)
		if (slice_eq_str(rabbit_slice(all->entries[i].key), name) &&
			all->entries[i].value.kind == AMQP_FIELD_KIND_UTF8)
			return rabbit_slice(all->entries[i].value.value.bytes);
	return SLICE_NULL;
}

static bool rabbit_test(struct driver *d)
{
	const struct rabbit *r = d->state;
	driver_log(d, "%.*s %.*s", SLICE_FMT(rabbit_server_property(r, "product")),
		SLICE_FMT(rabbit_server_property(r, "version")));
	const char *name = d->definition->resource;
	if (!name[0] || strcmp(name, RABBIT_DEFAULT_EXCHANGE) == 0) return true;
	/* The resource may be meant for either side. A passive declaration that fails closes its channel. */
	const amqp_bytes_t bytes = rabbit_bytes(slice_of_str(name));
	const amqp_table_t none = { 0 };
	const amqp_queue_declare_ok_t *queue =
		r->lib.amqp_queue_declare(r->connection, RABBIT_CHANNEL, bytes, true, false, false, false, none);
	if (queue) {
		driver_log(d, "queue %s, messages: %u", name, queue->message_count);
		return true;
	}
	if (!r->lib.amqp_channel_open(r->connection, RABBIT_LENGTH_CHANNEL) ||
		!r->lib.amqp_exchange_declare(r->connection, RABBIT_LENGTH_CHANNEL, bytes,
			rabbit_bytes(SLICE("direct")), true, false, false, false, none))
		return rabbit_check_reply(
			d, "there is no such queue or exchange", r->lib.amqp_get_rpc_reply(r->connection));
	driver_log(d, "exchange %s exists", name);
	return true;
}

static bool rabbit_open(struct driver *d)
{
	struct rabbit *r = d->state;
	if (!d->definition->user[0] && !d->cert_file)
		return driver_fail(d, "the connector needs a user, as in amqp://USER@HOST, or a certificate");
	if (!driver_load(d, &rabbit_library, &r->lib) || !rabbit_attach(d)) return false;
	if (d->definition->role == CONNECTOR_SINK) return rabbit_sink_open(d);
	return d->definition->role == CONNECTOR_SOURCE || d->flow[0] || rabbit_test(d);
}

static bool rabbit_idle(struct driver *d)
{
	amqp_method_t method;
	if (d->definition->role == CONNECTOR_TEST) return rabbit_receive(d, 0, &method);
	return d->definition->role == CONNECTOR_SOURCE ? rabbit_source_idle(d) : rabbit_sink_idle(d);
}

/* ---- the kind ---- */

static bool rabbit_check(const struct connector_definition *d, struct buf *why)
{
	const size_t key_bytes = slice_of_str(connector_option(d, "routing_key")).n;
	if (strlen(d->resource) <= RABBIT_NAME_BYTES_MAX && strlen(d->path) <= RABBIT_NAME_BYTES_MAX &&
		key_bytes <= RABBIT_NAME_BYTES_MAX)
		return true;
	buf_printf(why, "a virtual host, queue, exchange or routing key has at most %d bytes", RABBIT_NAME_BYTES_MAX);
	return false;
}

/* Dots divide a routing key into the words that bindings match. */
static bool rabbit_compute_key(const struct flow_parts *parts, struct buf *to, struct buf *why)
{
	return connector_option_join(parts, ".*#", to, why);
}

/* The names of the broker's own exchanges have a dot, so no value can choose one. */
static bool rabbit_compute_exchange(const struct flow_parts *parts, struct buf *to, struct buf *why)
{
	return connector_parts_join(parts, ".", to, why);
}

static void rabbit_describe(const struct connector_definition *d, const char *id, struct flow_source_facts *out)
{
	(void)id;
	out->needs_beginning = strcmp(connector_option(d, "start"), "new") == 0;
}

static const struct connector_scheme rabbit_schemes[] = { { "amqp", 5672, false }, { "amqps", 5671, true }, { 0 } };
static const struct connector_option rabbit_options[] = {
	{ "prefetch", "1000", "messages that a source may have without acknowledging them", .min = 1, .max = UINT16_MAX,
		.is_per_flow = true },
	{ "start", "first", "where a source begins in a stream queue: at its first message, or with new ones",
		.choices = "first new", .is_per_flow = true },
	{ "routing_key", NULL, "of a sink's messages; by default their subject", .is_per_flow = true,
		.compute = rabbit_compute_key },
	{ "routing_header", NULL, "a header whose value is the routing key, if a message has it", .is_per_flow = true },
	{ "unroutable", "refuse", "what a sink does with a message that reaches no queue", .choices = "refuse drop",
		.is_per_flow = true },
	{ 0 },
};
static const struct driver_ops rabbit_driver = { .state_bytes = sizeof(struct rabbit),
	.open = rabbit_open,
	.write = rabbit_write,
	.seek = rabbit_seek,
	.read = rabbit_read,
	.synced = rabbit_synced,
	.idle = rabbit_idle,
	.measure = rabbit_measure };
const struct connector_kind amqp_kind = { .name = "amqp",
	.schemes = rabbit_schemes,
	.options = rabbit_options,
	.source_resource = "queue",
	.sink_resource = "exchange",
	.has_many_hosts = true,
	.check = rabbit_check,
	.describe = rabbit_describe,
	.compute = rabbit_compute_exchange,
	.driver = &rabbit_driver };
