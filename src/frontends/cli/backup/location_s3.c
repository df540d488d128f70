/* SPDX-License-Identifier: Apache-2.0 */
/* The files of backups in a bucket. The S3 client needs an event loop, which runs only while a request lasts. */
#include "backup.h"

#include <errno.h>
#include <stdlib.h>

#include "thebes/backoff.h"
#include "thebes/dial.h"
#include "thebes/http_fetch.h"
#include "thebes/io_uv.h"
#include "thebes/s3.h"
#include "thebes/s3_role.h"
#include "thebes/tls_client.h"

#define REQUEST_NS SECONDS(300)
#define RETRY_NS MILLIS(200) /* doubled after each failure */
#define RETRY_MAX_NS SECONDS(5)
#define RETRY_AFTER_MAX_NS SECONDS(60)
#define STALL_TIMEOUT_S 600
#define REMINDER_NS SECONDS(60)
#define RECENT_NS ((int64_t)SECONDS(24 * 3600))
#define WORD_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.+=@/"
enum { FIRST_ATTEMPTS_MAX = 5, QUIET_ATTEMPTS = 2 };
enum { PREFIX_BYTES_MAX = 800, RANGE_BYTES = 16 * 1024 * 1024, S3_CA_BYTES_MAX = 4 * 1024 * 1024 };

enum bucket_verb { BUCKET_PUT, BUCKET_GET, BUCKET_LIST, BUCKET_DELETE };

struct location_bucket {
	struct location *location; /* borrowed */
	struct io *io;             /* owned */
	struct diag diag;
	struct net net;
	struct io_turn_hook hook;
	struct io_timer start_timer, wait_timer;
	struct http_origin origin;
	struct s3_bucket bucket;
	struct buf prefix;
	/* the request in progress */
	enum bucket_verb operation;
	unsigned attempts;
	uint64_t failing_since_ns, warned_ns; /* 0: not yet */
	struct buf key, page, why;
	struct slice body;     /* of a put */
	struct buf *content;   /* borrowed: of a get */
	uint64_t object_bytes; /* of a get */
	json_t *files;         /* borrowed: of a list */
	enum err result;
	bool has_answered; /* ever, with any status */
	bool is_closing;
};

/* ---- requests ---- */

static void bucket_take_listing(struct location_bucket *b, const struct s3_result *r)
{
	int64_t now_ns = r->service_ns ? r->service_ns : io_wall_ns(b->io);
	for (size_t i = 0; i < r->count; i++) {
		const struct s3_object *o = &r->objects[i];
		struct slice name = slice_from(o->key, b->key.n);
		if (!slice_has_prefix(o->key, buf_slice(&b->key)) || name.n == 0) continue;
		(void)json_object_setn_new(b->files, (const char *)name.p, name.n,
			json_pack("{s:I,s:b}", "bytes", (json_int_t)o->bytes, "is_recent",
				o->changed_ns == 0 || o->changed_ns > now_ns - RECENT_NS));
	}
	buf_clear(&b->page);
	buf_append_slice(&b->page, r->next_page);
}

static bool result_is_passing(const struct s3_result *r)
{
	return r->error == ERR_BUSY || r->error == ERR_TIMEOUT || r->error == ERR_RESET || r->error == ERR_EOF ||
	       (r->error == ERR_REFUSED && r->status == 0);
}

static void bucket_warn_of_failure(struct location_bucket *b, const char *why, uint64_t now_ns)
{
	if (b->attempts <= QUIET_ATTEMPTS || (b->warned_ns && now_ns - b->warned_ns < REMINDER_NS)) return;
	b->warned_ns = now_ns;
	cli_warn(b->location->options, "%s is busy or cannot be reached (%s); trying again for up to %d minutes",
		b->location->text, why, STALL_TIMEOUT_S / 60);
}

/* Returns false if the request has failed for good. An address that has never answered is probably wrong. */
static bool bucket_retry(struct location_bucket *b, const struct s3_result *r)
{
	uint64_t now_ns = io_now_ns(b->io);
	if (b->attempts++ == 0) b->failing_since_ns = now_ns;
	if (b->has_answered ? now_ns - b->failing_since_ns >= SECONDS(STALL_TIMEOUT_S)
			    : b->attempts >= FIRST_ATTEMPTS_MAX)
		return false;
	if (b->has_answered) bucket_warn_of_failure(b, r->why, now_ns);
	uint64_t delay_ns = backoff_delay(b->attempts, RETRY_NS, RETRY_MAX_NS);
	io_timer_start(b->io, &b->start_timer, u64_max(delay_ns, u64_min(r->retry_after_ns, RETRY_AFTER_MAX_NS)));
	return true;
}

static void bucket_request_done(void *arg, const struct s3_result *r)
{
	struct location_bucket *b = arg;
	b->has_answered |= r->error == ERR_BUSY || !result_is_passing(r);
	if (result_is_passing(r) && bucket_retry(b, r)) return;
	b->result = r->error;
	buf_clear(&b->why);
	buf_append_str(&b->why, r->why);
	if (r->error == OK && b->operation == BUCKET_LIST) bucket_take_listing(b, r);
	if (r->error == OK && b->operation == BUCKET_GET) {
		buf_append_slice(b->content, r->body);
		b->object_bytes = r->body.n ? r->object.bytes : b->content->n;
	}
	io_uv_stop(b->io);
}

static void bucket_request_start(struct io_timer *timer)
{
	struct location_bucket *b = CONTAINER_OF(timer, struct location_bucket, start_timer);
	struct slice key = buf_slice(&b->key);
	switch (b->operation) {
	case BUCKET_PUT:
		(void)s3_put(&b->bucket, key, "application/octet-stream", b->body, bucket_request_done, b);
		break;
	case BUCKET_GET:
		(void)s3_get(&b->bucket,
			&(struct s3_range) { .key = key, .offset = b->content->n, .bytes = RANGE_BYTES },
			bucket_request_done, b);
		break;
	case BUCKET_LIST:
		(void)s3_list(&b->bucket, &(struct s3_page) { .prefix = key, .token = buf_slice(&b->page) },
			bucket_request_done, b);
		break;
	case BUCKET_DELETE: (void)s3_delete(&b->bucket, key, bucket_request_done, b); break;
	}
}

static void bucket_on_wait(struct io_timer *timer)
{
	struct location_bucket *b = CONTAINER_OF(timer, struct location_bucket, wait_timer);
	if (b->is_closing) return;
	if (b->location->on_wait) b->location->on_wait(b->location->wait_arg);
	io_timer_start(b->io, timer, SECONDS(1));
}

static enum err bucket_run(struct location *l, enum bucket_verb operation, const char *folder, const char *name)
{
	static const char *const failures[] = { [BUCKET_PUT] = "cannot be written",
		[BUCKET_GET] = "cannot be read",
		[BUCKET_LIST] = "cannot be listed",
		[BUCKET_DELETE] = "cannot be removed" };
	struct location_bucket *b = l->bucket;
	b->operation = operation;
	b->attempts = 0;
	buf_clear(&b->key);
	buf_printf(&b->key, "%s%s/%s", buf_str(&b->prefix), folder, name);
	io_timer_start(b->io, &b->start_timer, 0);
	io_timer_start(b->io, &b->wait_timer, SECONDS(1));
	io_uv_run(b->io);
	io_timer_stop(b->io, &b->wait_timer);
	if (b->result == ERR_NOT_FOUND)
		(void)location_fail_file(l, folder, name, "is missing", "");
	else if (b->result != OK)
		(void)location_fail_file(l, folder, name, failures[operation], buf_str(&b->why));
	return b->result;
}

bool location_bucket_put(struct location *l, const char *folder, const char *name, struct slice bytes)
{
	l->bucket->body = bytes;
	return bucket_run(l, BUCKET_PUT, folder, name) == OK;
}

enum err location_bucket_get(struct location *l, const char *folder, const char *name, struct buf *to)
{
	l->bucket->content = to;
	do {
		enum err e = bucket_run(l, BUCKET_GET, folder, name);
		if (e != OK) return e == ERR_NOT_FOUND ? e : ERR_IO;
		if (l->bucket->object_bytes > BACKUP_FILE_BYTES_MAX) {
			(void)location_fail_file(l, folder, name, "cannot be read", strerror(EFBIG));
			return ERR_TOO_LARGE;
		}
	} while (to->n < l->bucket->object_bytes);
	return OK;
}

json_t *location_bucket_list(struct location *l, const char *folder)
{
	json_t *files = l->bucket->files = json_object();
	buf_clear(&l->bucket->page);
	while (bucket_run(l, BUCKET_LIST, folder, "") == OK)
		if (l->bucket->page.n == 0) return files;
	json_decref(files);
	return NULL;
}

bool location_bucket_remove(struct location *l, const char *folder, const char *name)
{
	return bucket_run(l, BUCKET_DELETE, folder, name) == OK;
}

/* ---- opening ---- */

static const char *environment_text(const char *name)
{
	const char *text = getenv(name);
	return text ? text : "";
}

static bool text_fits_header(const char *text) { return text[strspn(text, WORD_CHARACTERS)] == '\0'; }

static bool bucket_take_place(struct location *l, const struct options *o)
{
	const char *region = option_text(o, "region");
	const char *endpoint = option_text(o, "endpoint");
	struct location_bucket *b = l->bucket;
	const char *name = l->text + strlen("s3://"), *prefix = name + strcspn(name, "/");
	struct buf url = { 0 };
	b->bucket.name = slice_of(name, (size_t)(prefix - name));
	for (struct slice rest = slice_of_str(prefix); rest.n;) {
		ptrdiff_t slash = slice_find(rest, '/');
		struct slice part = slice_first(rest, (size_t)slash);
		if (slice_eq(part, SLICE(".")) || slice_eq(part, SLICE("..")))
			return location_fail(l, "the prefix of a bucket has no segment . or ..");
		if (part.n) buf_printf(&b->prefix, "%.*s/", SLICE_FMT(part));
		rest = slice_from(rest, part.n + 1);
	}
	if (!s3_bucket_name_is_valid(b->bucket.name) || b->prefix.n > PREFIX_BYTES_MAX)
		return location_fail(
			l, "name a bucket as s3://BUCKET/PREFIX, with a prefix of at most %d bytes", PREFIX_BYTES_MAX);
	if (!text_fits_header(region) || strpbrk(region, "/@"))
		return location_fail(l, "--region is not the name of a region");
	if (*endpoint)
		buf_append_str(&url, endpoint);
	else
		buf_printf(&url, "https://s3.%s.amazonaws.com", region);
	bool is_valid = http_url_origin(buf_slice(&url), &b->origin);
	buf_deinit(&url);
	/* The certificate of Amazon does not cover a name with dots before its host. */
	b->bucket.is_host_style = !*endpoint && slice_find(b->bucket.name, '.') < 0;
	return is_valid || location_fail(l, "--endpoint must be https://HOST[:PORT] or http://HOST[:PORT]");
}

static bool bucket_secure(struct location *l)
{
	const char *path = environment_text("AWS_CA_BUNDLE");
	struct buf ca = { 0 }, why = { 0 };
	FILE *file = *path ? fopen(path, "re") : NULL;
	if (*path && !file) return location_fail(l, "AWS_CA_BUNDLE: %s cannot be read: %s", path, strerror(errno));
	if (file) {
		ca.n = fread(buf_reserve(&ca, S3_CA_BYTES_MAX), 1, S3_CA_BYTES_MAX, file);
		(void)fclose(file);
	}
	l->bucket->bucket.tls = tls_client_context_new(buf_slice(&ca), NULL, &why);
	bool is_made = l->bucket->bucket.tls ||
		       location_fail(l, "the certificate authorities cannot be loaded: %s", buf_str(&why));
	buf_deinit(&ca);
	buf_deinit(&why);
	return is_made;
}

static enum err bucket_resolve(
	void *arg, const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count)
{
	(void)arg;
	return io_uv_resolve(host, port, out, max, count);
}

static const char *bucket_read_variable(void *arg, const char *name)
{
	(void)arg;
	return environment_text(name);
}

/* Failures come back as the results of requests. */
static void bucket_drop_log_line(void *arg, enum diag_level level, const char *line, size_t n)
{
	(void)arg;
	(void)level;
	(void)line;
	(void)n;
}

static bool bucket_net_is_idle(const struct net *n) { return n->conn_count + n->dial_count + n->lingering_count == 0; }

static void bucket_turn_end(struct io_turn_hook *hook)
{
	struct location_bucket *b = CONTAINER_OF(hook, struct location_bucket, hook);
	net_turn_end(&b->net);
	if (!b->is_closing) return;
	http_fetch_close_idle(&b->net);
	net_abort_flushing(&b->net);
	net_abort_lingering(&b->net);
	if (bucket_net_is_idle(&b->net) && s3_role_is_closed(b->bucket.role)) io_uv_stop(b->io);
}

bool location_bucket_open(struct location *l, const struct options *o)
{
	struct location_bucket *b = l->bucket = NEW(struct location_bucket);
	*b = (struct location_bucket) { .location = l,
		.hook.turn_end = bucket_turn_end,
		.start_timer.fire = bucket_request_start,
		.wait_timer.fire = bucket_on_wait,
		.bucket = { .net = &b->net,
			.host = b->origin.host,
			.region = option_text(o, "region"),
			.access_key = environment_text("AWS_ACCESS_KEY_ID"),
			.secret_key = environment_text("AWS_SECRET_ACCESS_KEY"),
			.session_token = environment_text("AWS_SESSION_TOKEN"),
			.is_trusted = true,
			.timeout_ns = REQUEST_NS } };
	if (!bucket_take_place(l, o)) return false;
	bool has_keys = *b->bucket.access_key && *b->bucket.secret_key && text_fits_header(b->bucket.access_key) &&
			!strpbrk(b->bucket.session_token, " \t\r\n");
	if (!has_keys && !option_flag(o, "aws-role"))
		return location_fail(l,
			"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the keys for %s, or give --aws-role",
			l->text);
	b->bucket.port = b->origin.port;
	if (b->origin.is_secure && !bucket_secure(l)) return false;
	enum err e = io_uv_new(&b->io);
	if (e != OK) return location_fail(l, "no connection to the bucket can be made: %s", err_text(e));
	diag_init(&b->diag, DIAG_WARN, bucket_drop_log_line, NULL);
	net_init(&b->net, b->io, &b->diag, REQUEST_NS);
	b->net.resolve = bucket_resolve;
	if (option_flag(o, "proxy-from-environment")) b->net.proxies = http_proxies_read(bucket_read_variable, NULL);
	if (option_flag(o, "aws-role"))
		b->bucket.role = s3_role_new(&(struct s3_role_parts) { .net = &b->net, .env = bucket_read_variable });
	io_turn_hook_add(b->io, &b->hook);
	return true;
}

void location_bucket_close(struct location *l)
{
	struct location_bucket *b = l->bucket;
	if (b->io) {
		b->is_closing = true;
		s3_role_close(b->bucket.role);
		io_timer_start(b->io, &b->wait_timer, 0); /* the hook runs only at the end of a turn */
		io_uv_run(b->io);
		io_timer_stop(b->io, &b->wait_timer);
		io_turn_hook_remove(b->io, &b->hook);
		s3_role_free(b->bucket.role);
		net_deinit(&b->net);
		io_uv_free(b->io);
		diag_deinit(&b->diag);
	}
	tls_context_unref(b->bucket.tls);
	buf_deinit(&b->prefix);
	buf_deinit(&b->key);
	buf_deinit(&b->page);
	buf_deinit(&b->why);
	mem_free(b);
	l->bucket = NULL;
}
