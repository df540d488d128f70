/* SPDX-License-Identifier: Apache-2.0 */
/* What a Kafka connector accepts, and its connection. Users choose among the options below; no text of theirs names a
 * property of librdkafka, some of which load libraries or run commands. */
#include "kafka.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>

enum { TOPIC_BYTES_MAX = 249, THREAD_STACK_BYTES = 1024 * 1024, METADATA_ATTEMPT_MS = 2000 };
/* Earlier versions send their nonce twice in a SCRAM login, which Kafka 4 refuses as a wrong password. */
enum { SCRAM_VERSION_MIN = 0x02060100 };

#define SYMBOL(name) { #name, offsetof(struct rdkafka, name) },
static const struct driver_symbol kafka_symbols[] = { RDKAFKA_FUNCTIONS(SYMBOL) };
#undef SYMBOL
static const struct driver_library kafka_library = { "librdkafka.so.1", "librdkafka1", kafka_symbols,
	COUNT_OF(kafka_symbols) };

/* ---- callbacks ---- */

/* On the library's threads, for each connection: also to the addresses that the brokers advertise. */
static int kafka_on_connect(int fd, const struct sockaddr *address, int bytes, const char *broker, void *context)
{
	(void)broker;
	if (!driver_may_connect(context, address)) return EACCES;
	return connect(fd, address, (socklen_t)bytes) == 0 || errno == EINPROGRESS ? 0 : errno;
}

static void kafka_on_error(rd_kafka_t *client, int error, const char *text, void *context)
{
	struct driver *d = context;
	struct kafka *k = d->state;
	(void)client;
	k->has_problem = true;
	if (error == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN || strncmp(k->problem, text, sizeof k->problem - 1) == 0)
		return;
	(void)snprintf(k->problem, sizeof k->problem, "%s", text);
	if (error == RD_KAFKA_RESP_ERR__AUTHENTICATION || error == RD_KAFKA_RESP_ERR__SSL) k->is_refused = true;
	if (d->definition->role != CONNECTOR_TEST) driver_log(d, "%s", text);
	if (error == RD_KAFKA_RESP_ERR__AUTHENTICATION && k->lib.rd_kafka_version() < SCRAM_VERSION_MIN &&
		strcmp(connector_option(d->definition, "sasl"), "plain") != 0)
		(void)driver_fail(d,
			"%s. With Kafka 4, SCRAM needs librdkafka 2.6.1 or later, and this node has an older one",
			text);
}

static void kafka_on_commit(
	rd_kafka_t *client, rd_kafka_resp_err_t error, rd_kafka_topic_partition_list_t *offsets, void *context)
{
	struct driver *d = context;
	struct kafka *k = d->state;
	(void)client;
	(void)offsets;
	if (!error) return;
	k->needs_commit = true;
	driver_log(d, "the group's offsets were not committed: %s", k->lib.rd_kafka_err2str(error));
}

bool kafka_fail(struct driver *d, const char *what, rd_kafka_resp_err_t error)
{
	struct kafka *k = d->state;
	(void)k->lib.rd_kafka_poll(k->client, 0);
	return driver_fail(
		d, "%s: %s%s%s", what, k->lib.rd_kafka_err2str(error), k->problem[0] ? "; " : "", k->problem);
}

/* ---- connecting ---- */

struct kafka_property {
	const char *name, *value; /* a value that is NULL or empty is not set */
};

static bool kafka_set(struct driver *d, rd_kafka_conf_t *conf, const struct kafka_property *all, size_t count)
{
	struct kafka *k = d->state;
	char why[256];
	for (size_t i = 0; i < count; i++)
		if (all[i].value && all[i].value[0] &&
			k->lib.rd_kafka_conf_set(conf, all[i].name, all[i].value, why, sizeof why) != RD_KAFKA_CONF_OK)
			return driver_fail(d, "librdkafka refuses %s: %s", all[i].name, why);
	return true;
}

static const char *kafka_mechanism(const struct connector_definition *definition)
{
	const char *sasl = connector_option(definition, "sasl");
	if (!definition->user[0]) return NULL;
	if (strcmp(sasl, "plain") == 0) return "PLAIN";
	return strcmp(sasl, "scram-sha-256") == 0 ? "SCRAM-SHA-256" : "SCRAM-SHA-512";
}

static bool kafka_configure(struct driver *d, rd_kafka_conf_t *conf)
{
	static const char *const protocols[2][2] = { { "plaintext", "ssl" }, { "sasl_plaintext", "sasl_ssl" } };
	const struct connector_definition *definition = d->definition;
	const struct kafka *k = d->state;
	struct buf brokers = { 0 };
	char fetch_bytes[U64_TEXT_MAX + 1] = "", queued_count[U64_TEXT_MAX + 1] = "";
	(void)u64_text(fetch_bytes, k->pace.fetch_bytes);
	(void)u64_text(queued_count, k->pace.queued_count);
	for (size_t i = 0; i < definition->host_count; i++) {
		const struct connector_host *host = &definition->hosts[i];
		bool is_v6 = strchr(host->name, ':');
		buf_printf(&brokers, "%s%s%s%s:%u", i ? "," : "", is_v6 ? "[" : "", host->name, is_v6 ? "]" : "",
			host->port);
	}
	const struct kafka_property of_all[] = {
		{ "bootstrap.servers", buf_str(&brokers) },
		{ "client.id", connector_option(definition, "client_id") },
		{ "security.protocol", protocols[definition->user[0] != 0][definition->scheme->has_tls] },
		{ "sasl.mechanism", kafka_mechanism(definition) },
		{ "sasl.username", definition->user },
		{ "sasl.password", definition->secret },
		{ "ssl.ca.pem", definition->tls_ca },
		{ "ssl.certificate.location", d->cert_file }, /* of a text it would send only the first certificate */
		{ "ssl.key.location", d->key_file },
		{ "ssl.endpoint.identification.algorithm", "https" },
		{ "allow.auto.create.topics", "false" },
		{ "socket.keepalive.enable", "true" },
		{ "socket.nagle.disable", "true" },
		{ "reconnect.backoff.max.ms", "1000" },
	};
	const struct kafka_property of_sources[] = {
		{ "auto.offset.reset", "error" },
		{ "enable.auto.commit", "false" },
		{ "auto.commit.enable", "false" },
		{ "enable.auto.offset.store", "false" },
		{ "isolation.level", "read_committed" },
		{ "check.crcs", "true" },
		{ "enable.partition.eof", "true" },
		{ "fetch.error.backoff.ms", "100" },
		{ "message.max.bytes", "1000" }, /* only the lower bound of the next */
		{ "fetch.max.bytes", fetch_bytes },
		{ "receive.message.max.bytes", "300000000" }, /* bounds a buffer for zstd, which triples */
		{ "queued.min.messages", queued_count },
		{ "queued.max.messages.kbytes", "32768" },
		{ "group.id", connector_option(definition, "group") },
	};
	const struct kafka_property of_sinks[] = {
		{ "enable.idempotence", "true" },
		{ "acks", "all" },
		{ "partitioner", "murmur2_random" },  /* as Kafka's own clients choose */
		{ "message.timeout.ms", "20000" },    /* below KAFKA_DELIVERY_S */
		{ "linger.ms", "5000" },              /* nothing is sent before the flush; see kafka_sink.c */
		{ "message.max.bytes", "100000000" }, /* the topic's own limit decides */
		{ "compression.type", connector_option(definition, "compression") },
	};
	bool is_done = kafka_set(d, conf, of_all, COUNT_OF(of_all)) &&
		       (definition->role == CONNECTOR_SINK ? kafka_set(d, conf, of_sinks, COUNT_OF(of_sinks))
							   : kafka_set(d, conf, of_sources, COUNT_OF(of_sources)));
	buf_deinit(&brokers);
	return is_done;
}

/* The library starts a thread for each broker, and stacks count towards the worker's memory. */
static void kafka_shrink_stacks(void)
{
	pthread_attr_t attributes;
	if (pthread_attr_init(&attributes) != 0) return;
	if (pthread_attr_setstacksize(&attributes, THREAD_STACK_BYTES) == 0)
		(void)pthread_setattr_default_np(&attributes);
	(void)pthread_attr_destroy(&attributes);
}

bool kafka_ask_metadata(struct driver *d, bool is_of_all, const struct rd_kafka_metadata **answer)
{
	struct kafka *k = d->state;
	const uint64_t deadline_ms = driver_deadline_ms(DRIVER_CONNECT_S);
	const int attempt_ms = is_of_all ? DRIVER_CONNECT_S * 1000 : METADATA_ATTEMPT_MS;
	rd_kafka_resp_err_t error;
	k->is_refused = false;
	while ((error = k->lib.rd_kafka_metadata(k->client, is_of_all, k->topic, answer, attempt_ms))) {
		(void)k->lib.rd_kafka_poll(k->client, DRIVER_READ_MS);
		if (k->is_refused || driver_clock_ms() >= deadline_ms)
			return kafka_fail(d, k->is_refused ? "the connection failed" : "no broker answers", error);
	}
	k->problem[0] = 0;
	return true;
}

bool kafka_count_partitions(struct driver *d, size_t *count)
{
	struct kafka *k = d->state;
	const struct rd_kafka_metadata *answer = NULL;
	rd_kafka_resp_err_t error = RD_KAFKA_RESP_ERR_NO_ERROR;
	if (!kafka_ask_metadata(d, false, &answer)) return false;
	*count = 0;
	if (k->topic) error = answer->topic_cnt == 1 ? answer->topics[0].err : RD_KAFKA_RESP_ERR__UNKNOWN_TOPIC;
	if (k->topic && !error) *count = (size_t)answer->topics[0].partition_cnt;
	if (d->definition->role == CONNECTOR_TEST) driver_log(d, "Kafka, brokers: %d", answer->broker_cnt);
	k->lib.rd_kafka_metadata_destroy(answer);
	return !error || driver_fail(d, "topic %s: %s", d->definition->resource, k->lib.rd_kafka_err2str(error));
}

/* The library's query for watermarks would ignore its time-out while a leader cannot be reached. */
bool kafka_ask_leaders(struct driver *d, size_t count, int64_t which, int64_t *offsets)
{
	struct kafka *k = d->state;
	if (count == 0) return true;
	rd_kafka_topic_partition_list_t *list = k->lib.rd_kafka_topic_partition_list_new((int)count);
	for (size_t i = 0; i < count; i++)
		k->lib.rd_kafka_topic_partition_list_add(list, d->definition->resource, (int32_t)i)->offset = which;
	rd_kafka_resp_err_t error = k->lib.rd_kafka_offsets_for_times(k->client, list, DRIVER_CONNECT_S * 1000);
	for (size_t i = 0; i < count && !error; i++) {
		const rd_kafka_topic_partition_t *answer = &list->elems[i];
		ASSERT((size_t)answer->partition == i);
		error = answer->err;
		if (!error && answer->offset < 0) error = RD_KAFKA_RESP_ERR_OFFSET_NOT_AVAILABLE;
		if (offsets) offsets[i] = answer->offset;
	}
	k->lib.rd_kafka_topic_partition_list_destroy(list);
	return !error || kafka_fail(d, "the leader of a partition does not answer", error);
}

static bool kafka_test_leaders(struct driver *d, size_t count)
{
	if (!kafka_ask_leaders(d, count, RD_KAFKA_OFFSET_END, NULL)) return false;
	if (count) driver_log(d, "topic %s, partitions: %zu", d->definition->resource, count);
	return true;
}

bool kafka_connect(struct driver *d)
{
	struct kafka *k = d->state;
	const enum connector_role role = d->definition->role;
	char why[256];
	rd_kafka_conf_t *conf = k->lib.rd_kafka_conf_new();
	k->lib.rd_kafka_conf_set_opaque(conf, d);
	k->lib.rd_kafka_conf_set_connect_cb(conf, kafka_on_connect);
	k->lib.rd_kafka_conf_set_error_cb(conf, kafka_on_error);
	k->lib.rd_kafka_conf_set_log_cb(conf, NULL); /* it repeats the errors */
	if (role == CONNECTOR_SINK)
		k->lib.rd_kafka_conf_set_dr_msg_cb(conf, kafka_on_delivery);
	else
		k->lib.rd_kafka_conf_set_offset_commit_cb(conf, kafka_on_commit);
	if (!kafka_configure(d, conf)) return false;
	k->client = k->lib.rd_kafka_new(
		role == CONNECTOR_SINK ? RD_KAFKA_PRODUCER : RD_KAFKA_CONSUMER, conf, why, sizeof why);
	if (!k->client) return driver_fail(d, "librdkafka cannot start: %s", why);
	if (d->definition->resource[0]) {
		k->topic = k->lib.rd_kafka_topic_new(k->client, d->definition->resource, NULL);
		if (!k->topic) return kafka_fail(d, "the topic cannot be used", k->lib.rd_kafka_last_error());
	}
	return true;
}

static bool kafka_open(struct driver *d)
{
	struct kafka *k = d->state;
	size_t count = 0;
	if (!driver_load(d, &kafka_library, &k->lib)) return false;
	kafka_shrink_stacks();
	k->pace = kafka_first_pace;
	return kafka_connect(d) && kafka_count_partitions(d, &count) &&
	       (d->definition->role != CONNECTOR_TEST || kafka_test_leaders(d, count));
}

static bool kafka_idle(struct driver *d)
{
	struct kafka *k = d->state;
	if (k->client) (void)k->lib.rd_kafka_poll(k->client, 0);
	if (k->client && d->definition->role == CONNECTOR_SOURCE) kafka_source_idle(d);
	return true;
}

/* ---- the kind ---- */

static bool topic_check(const char *topic, size_t bytes, struct buf *why)
{
	static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
	if (bytes <= TOPIC_BYTES_MAX && strspn(topic, letters) == bytes) return true;
	buf_printf(why, "a Kafka topic has at most %d letters, digits, '.', '_' and '-'", TOPIC_BYTES_MAX);
	return false;
}

static bool kafka_check(const struct connector_definition *d, struct buf *why)
{
	if (d->path[0])
		buf_append_str(why, "a Kafka URL has no path: a flow names the topic, as in CONNECTOR:TOPIC");
	else if (d->role != CONNECTOR_TEST && !d->resource[0])
		buf_append_str(why, "the name of a topic must follow the colon");
	else
		return topic_check(d->resource, strlen(d->resource), why);
	return false;
}

static bool kafka_compute(const struct flow_parts *parts, struct buf *to, struct buf *why)
{
	if (!connector_parts_join(parts, "", to, why) || !topic_check(buf_str(to), to->n, why)) return false;
	if (!slice_has_prefix(buf_slice(to), SLICE("__")) || parts->literals[0].n >= strlen("__")) return true;
	buf_append_str(why, "a topic that begins with __ is one of Kafka's own");
	return false;
}

static const struct connector_scheme kafka_schemes[] = { { "kafka", 9092, false }, { "kafkas", 9093, true }, { 0 } };
static void kafka_describe(const struct connector_definition *d, const char *id, struct flow_source_facts *out)
{
	(void)id;
	out->needs_beginning = strcmp(connector_option(d, "start"), "latest") == 0;
}

static const struct connector_option kafka_options[] = {
	{ "sasl", "plain", "how the URL's user logs in", .choices = "plain scram-sha-256 scram-sha-512" },
	{ "client_id", "thebes", "the name in the brokers' logs and quotas", .is_per_flow = true },
	{ "start", "earliest", "where a new source begins", .choices = "earliest latest", .is_per_flow = true },
	{ "group", NULL, "a consumer group to which a source commits its offsets, for monitoring",
		.is_per_flow = true },
	{ "compression", "none", "of a sink's records", .choices = "none gzip snappy lz4 zstd", .is_per_flow = true },
	{ 0 },
};
static const struct driver_ops kafka_driver = { .state_bytes = sizeof(struct kafka),
	.open = kafka_open,
	.write = kafka_write,
	.seek = kafka_seek,
	.read = kafka_read,
	.synced = kafka_synced,
	.idle = kafka_idle,
	.measure = kafka_measure };
const struct connector_kind kafka_kind = { .name = "kafka",
	.schemes = kafka_schemes,
	.options = kafka_options,
	.source_resource = "topic",
	.sink_resource = "topic",
	.has_many_hosts = true,
	.check = kafka_check,
	.describe = kafka_describe,
	.compute = kafka_compute,
	.driver = &kafka_driver };
