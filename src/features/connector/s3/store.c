/* SPDX-License-Identifier: Apache-2.0 */
/* The kind "s3": `s3://[ACCESS_KEY@]HOST/BUCKET[/PREFIX]`. A flow adds to the prefix. */
#include "store.h"

#include <ctype.h>

#include "thebes/dial.h"
#include "thebes/http.h"

#define REQUEST_NS SECONDS(60)
#define S3_RETRY_AFTER_NS_MAX SECONDS(300)

/* The connector's path is a folder, so that a flow cannot reach `logs-private` through `logs`. */
static struct slice store_split_path(const struct connector_definition *d, struct buf *prefix)
{
	struct slice folder = slice_of_str(d->path), bucket = http_split(&folder, '/');
	buf_append_slice(prefix, folder);
	if (folder.n && folder.p[folder.n - 1] != '/') buf_append_byte(prefix, '/');
	buf_append_str(prefix, d->resource + strspn(d->resource, "/"));
	return bucket;
}

static bool text_is_word(const char *text)
{
	for (; *text; text++)
		if (!isalnum((uint8_t)*text) && !strchr("-_.+=@", *text)) return false;
	return true;
}

static bool store_check(const struct connector_definition *d, struct buf *why)
{
	struct buf prefix = { 0 };
	bool has_bucket = s3_bucket_name_is_valid(store_split_path(d, &prefix));
	if (!has_bucket)
		buf_append_str(why, "the url needs a bucket: s3://ACCESS_KEY@HOST/BUCKET");
	else if (prefix.n > PREFIX_BYTES_MAX || !path_stays_below(buf_str(&prefix)))
		buf_printf(why, "a prefix has at most %d bytes, and no segment . or ..", PREFIX_BYTES_MAX);
	else if (!text_is_word(d->user) || !text_is_word(connector_option(d, "region")))
		buf_append_str(why, "an access key or a region has only letters, digits and - _ . + = @");
	else if (strcmp(connector_option(d, "style"), "host") == 0 && net_host_is_numeric(d->hosts[0].name))
		buf_append_str(why, "style=host needs the name of a host, not its address");
	buf_deinit(&prefix);
	return why->n == 0;
}

/* A value stays inside its segment, and makes none that is . or .. */
static bool store_compute(const struct flow_parts *parts, struct buf *to, struct buf *why)
{
	struct slice first = parts->literals[0];
	(void)why;
	while (first.n && first.p[0] == '/') first = slice_from(first, 1);
	buf_append_slice(to, first);
	for (size_t i = 0; i < parts->count; i++) {
		const struct slice value = parts->values[i];
		bool is_dots = slice_eq(value, SLICE(".")) || slice_eq(value, SLICE(".."));
		for (size_t at = 0; at < value.n; at++)
			if (is_dots || strchr("/\\%", value.p[at]))
				buf_printf(to, "%%%02X", value.p[at]);
			else
				buf_append_byte(to, value.p[at]);
		buf_append_slice(to, parts->literals[i + 1]);
	}
	return true;
}

void s3_store_fail(struct store *s, const char *doing, const struct s3_result *r)
{
	s->link->closed_until_ns = io_now_ns(s->link->io) + u64_min(r->retry_after_ns, S3_RETRY_AFTER_NS_MAX);
	link_fail(s->link, "%s bucket %.*s: %s", doing, SLICE_FMT(s->bucket.name), r->why);
}

static void store_test_page(struct store *s, struct slice token);

static void store_test_done(void *arg, const struct s3_result *r)
{
	struct store *s = arg;
	s->request = NULL;
	if (r->error != OK) {
		s3_store_fail(s, "listing", r);
		return;
	}
	if (r->count == 0 && r->next_page.n) {
		store_test_page(s, r->next_page);
		return;
	}
	link_log(s->link, "bucket %.*s can be listed, and has %s under \"%s\"", SLICE_FMT(s->bucket.name),
		r->count ? "objects" : "no objects", buf_str(&s->prefix));
	link_passed(s->link);
}

static void store_test_page(struct store *s, struct slice token)
{
	const struct s3_page page = { .prefix = buf_slice(&s->prefix), .token = token, .keys_max = 1 };
	s->request = s3_list(&s->bucket, &page, store_test_done, s);
}

static void store_test(struct link *l) { store_test_page(l->state, SLICE_NULL); }

static void store_open(struct link *l)
{
	const struct connector_definition *d = &l->definition;
	struct store *s = l->state = NEW(struct store);
	bool has_own_login = *d->user || *d->secret || *d->token || *d->tls_ca || *d->tls_cert;
	s->link = l;
	s->bucket = (struct s3_bucket) { .net = l->parts->net,
		.tls = l->tls,
		.memory = l->parts->memory,
		.host = d->hosts[0].name,
		.port = d->hosts[0].port,
		.name = store_split_path(d, &s->prefix),
		.region = connector_option(d, "region"),
		.access_key = d->user,
		.secret_key = d->secret,
		.session_token = d->token,
		.role = has_own_login ? NULL : l->parts->role,
		.account = buf_slice(&l->account),
		.is_host_style = strcmp(connector_option(d, "style"), "host") == 0,
		.timeout_ns = REQUEST_NS };
}

static void store_close(struct link *l)
{
	struct store *s = l->state;
	if (s->request) s3_cancel(s->request);
	io_timer_stop(l->io, &s->timer);
	s3_store_reader_free(s->reader);
	buf_deinit(&s->prefix);
	s3_store_objects_free(s);
	mem_free(s);
}

static const struct connector_scheme store_schemes[] = { { "s3", 443, true }, { "s3+http", 80, false }, { 0 } };
static const struct connector_option store_options[] = {
	{ "region", "us-east-1", "the region of the bucket", .is_per_flow = false },
	{ "style", "path", "where requests name the bucket: in the path, or before the host", .choices = "path host" },
	{ "format", "message", "what a sink writes on a line: the message with its id and headers, or only its payload",
		.choices = "message payload", .is_per_flow = true },
	{ "interval_ms", "5000", "the pause of a sink between small objects, and of a source between listings",
		.min = 10, .max = 50000, .is_per_flow = true },
	{ "order", "time", "the order in which a source reads objects, and by which it knows new ones",
		.choices = "time name", .is_per_flow = true },
	{ "settle_s", "10",
		"with order=time, the age at which a source reads an object; one that takes longer to upload is read "
		"out of order",
		.min = 1, .max = 86400, .is_per_flow = true },
	{ "suffix", "", "a source reads only objects whose names end with this", .is_per_flow = true },
	{ 0 },
};
static const struct link_ops store_ops = { .open = store_open,
	.close = store_close,
	.test = store_test,
	.write = s3_store_write,
	.read = s3_store_read,
	.measure = s3_store_measure };
const struct connector_kind s3_kind = { .name = "s3",
	.schemes = store_schemes,
	.options = store_options,
	.source_resource = "prefix",
	.sink_resource = "prefix",
	.has_token = true,
	.check = store_check,
	.compute = store_compute,
	.link = &store_ops };
