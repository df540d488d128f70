/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the requests of the S3 client, and turns their responses into results. */
#include <ctype.h>
#include <openssl/evp.h>

#include "role.h"
#include "thebes/http_fetch.h"

enum { ERROR_BYTES_MAX = 64 * 1024, LISTING_BYTES_MAX = 4 * 1024 * 1024, BUCKET_NAME_BYTES_MAX = 63 };
enum s3_operation { S3_PUT, S3_GET, S3_LIST, S3_DELETE };

struct s3_request {
	struct io *io;            /* borrowed */
	struct http_fetch *fetch; /* borrowed */
	enum s3_operation operation;
	uint64_t offset; /* of a get */
	size_t bytes;    /* of a get or a put */
	s3_done_fn *done;
	void *arg;
	struct secrets secrets; /* with which it was signed */
	struct s3_role *role;   /* borrowed; NULL unless it signs */
	uint64_t role_serial;
	bool lacks_grant;         /* it would have used the role */
	struct s3_parked *parked; /* owned; while it waits for the role, in the place of `fetch` */
};
/* What differs between the operations. The buffers are released when the request starts. */
struct s3_draft {
	struct s3_request request;
	struct slice key, body;
	const struct s3_digests *digests;
	struct buf query, signed_headers, headers;
	size_t answer_bytes_max;
};

/* A request that waits for credentials, with copies of all that its caller has lent. */
struct s3_parked {
	struct role_wait wait;
	struct s3_request *request; /* borrowed */
	struct s3_bucket bucket;
	struct s3_draft draft;
	struct s3_digests digests;
	struct arena copies;
};

bool s3_bucket_name_is_valid(struct slice name)
{
	for (size_t i = 0; i < name.n; i++)
		if (!isalnum(name.p[i]) && (i == 0 || (name.p[i] != '-' && name.p[i] != '.' && name.p[i] != '_')))
			return false;
	return name.n > 0 && name.n <= BUCKET_NAME_BYTES_MAX;
}

/* ---- responses ---- */

static enum err response_error(
	const struct s3_request *q, const struct http_fetch_result *r, struct s3_result *result, struct buf *why)
{
	struct buf code = { 0 };
	buf_printf(why, "HTTP status %u", r->status);
	s3_error_parse(r->body, &q->secrets, &code, why);
	struct slice region = http_fetch_header(r, "x-amz-bucket-region");
	if (region.n && (r->status == 301 || r->status == 400)) {
		buf_append_str(why, "; the bucket is in the region ");
		s3_text_print(why, region, &q->secrets, BUCKET_NAME_BYTES_MAX);
	}
	bool lacks_key = r->status == 404 && slice_eq(buf_slice(&code), SLICE("NoSuchKey"));
	bool is_late = slice_eq(buf_slice(&code), SLICE("RequestTimeout")); /* comes with the status 400 */
	bool is_expired = slice_eq(buf_slice(&code), SLICE("ExpiredToken")) ||
			  slice_eq(buf_slice(&code), SLICE("TokenRefreshRequired"));
	bool is_unknown = slice_eq(buf_slice(&code), SLICE("InvalidToken")) ||
			  slice_eq(buf_slice(&code), SLICE("InvalidAccessKeyId"));
	result->is_archived = r->status == 403 && slice_eq(buf_slice(&code), SLICE("InvalidObjectState"));
	buf_deinit(&code);
	if (q->lacks_grant && r->status == 403 && !result->is_archived)
		buf_append_str(why,
			"; it has no keys, and the server's aws_role_grants do not cover its account, bucket "
			"and endpoint");
	if (q->role && (is_expired || is_unknown)) role_discard(q->role, q->role_serial);
	if (q->role && is_expired) return ERR_BUSY;
	if (lacks_key) return ERR_NOT_FOUND;
	if (r->status == 412) return ERR_EXISTS;
	return is_late || r->status == 408 || r->status == 429 || r->status >= 500 ? ERR_BUSY : ERR_REFUSED;
}

/* A service may answer a range that covers the object with all of it. */
static bool response_take_range(const struct s3_request *q, const struct http_fetch_result *r, struct s3_result *result)
{
	uint64_t first = 0, last = r->body.n - 1;
	result->body = r->body;
	result->object.bytes = r->body.n;
	if (r->status == 206 &&
		!s3_content_range_parse(http_fetch_header(r, "Content-Range"), &first, &last, &result->object.bytes))
		return false;
	return first == q->offset && last - first + 1 == r->body.n && r->body.n <= q->bytes &&
	       (r->body.n == q->bytes || last + 1 == result->object.bytes);
}

static bool response_has_version(const struct s3_request *q, const struct http_fetch_result *r)
{
	const struct slice version = http_fetch_header(r, "x-amz-version-id");
	if (version.n == 0 || slice_eq(version, SLICE("null"))) return false;
	return q->operation == S3_PUT ||
	       (q->operation == S3_DELETE &&
		       slice_eq_nocase(http_fetch_header(r, "x-amz-delete-marker"), SLICE("true")));
}

static enum err response_take(const struct s3_request *q, const struct http_fetch_result *r, struct s3_result *result,
	struct s3_listing *listing, struct buf *why)
{
	struct slice etag = http_fetch_header(r, "ETag");
	result->retry_after_ns = http_fetch_retry_after_ns(r, io_wall_ns(q->io));
	result->service_ns = http_fetch_date_ns(r);
	result->body_owner = r->body_owner;
	if (q->operation == S3_GET && r->status == 416) return OK; /* the range begins behind the object */
	if (r->status / 100 != 2) {
		enum err e = response_error(q, r, result, why);
		return e == ERR_NOT_FOUND && q->operation == S3_DELETE ? OK : e;
	}
	result->object = (struct s3_object) { .etag = s3_etag_is_valid(etag) ? etag : SLICE_NULL, .bytes = q->bytes };
	result->has_version = response_has_version(q, r);
	/* Every object store gives a tag. Without one, something else has answered, and has not stored the body. */
	if ((q->operation == S3_PUT && etag.n == 0) || (q->operation == S3_GET && !response_take_range(q, r, result)) ||
		(q->operation == S3_LIST && !s3_listing_parse(listing, r->body))) {
		buf_append_str(why, "the answer is not that of an S3 service");
		return ERR_PARSE;
	}
	result->objects = listing->objects.items;
	result->count = listing->objects.count;
	result->next_page = listing->next_page;
	return OK;
}

static void request_fetch_done(void *arg, const struct http_fetch_result *r)
{
	struct s3_request *q = arg;
	struct s3_listing listing = { 0 };
	struct s3_result result = { .error = r->error, .status = r->error == OK ? r->status : r->proxy_status };
	struct buf why = { 0 };
	buf_append_str(&why, r->why);
	if (r->error == OK) result.error = response_take(q, r, &result, &listing, &why);
	result.why = result.error == OK ? "" : buf_str(&why);
	q->done(q->arg, &result);
	s3_listing_deinit(&listing);
	buf_deinit(&why);
	secrets_deinit(&q->secrets);
	mem_free(q);
}

/* ---- requests ---- */

static void bucket_print_host(struct buf *to, const struct s3_bucket *b)
{
	if (b->is_host_style) buf_printf(to, "%.*s.", SLICE_FMT(b->name));
	buf_printf(to, strchr(b->host, ':') ? "[%s]" : "%s", b->host);
	if (b->port != (b->tls ? 443 : 80)) buf_printf(to, ":%u", b->port);
}

/* Users know their own access key, but not the operator's. */
static void bucket_list_secrets(const struct s3_bucket *b, struct secrets *out)
{
	secrets_add(out, slice_of_str(b->secret_key));
	secrets_add(out, slice_of_str(b->session_token));
	if (b->is_trusted) secrets_add(out, slice_of_str(b->access_key));
}

static void draft_deinit(struct s3_draft *d)
{
	buf_deinit(&d->query);
	buf_deinit(&d->signed_headers);
	buf_deinit(&d->headers);
}

static void request_send(struct s3_request *q, const struct s3_bucket *b, struct s3_draft *d)
{
	static const char *const methods[] = {
		[S3_PUT] = "PUT", [S3_GET] = "GET", [S3_LIST] = "GET", [S3_DELETE] = "DELETE"
	};
	struct buf host = { 0 }, path = { 0 }, url = { 0 };
	struct buf *owned[] = { &host, &path, &url };
	bucket_list_secrets(b, &q->secrets);
	bucket_print_host(&host, b);
	if (!b->is_host_style) buf_printf(&path, "/%.*s", SLICE_FMT(b->name));
	if (b->is_host_style || d->key.n) buf_append_byte(&path, '/');
	s3_escape(&path, d->key, true);
	buf_printf(&url, "%s://%s%s%s%s", b->tls ? "https" : "http", buf_str(&host), buf_str(&path),
		d->query.n ? "?" : "", buf_str(&d->query));
	s3_sign(&d->headers, b,
		&(struct s3_signed) { methods[q->operation], buf_slice(&host), buf_slice(&path), buf_slice(&d->query),
			buf_slice(&d->signed_headers), d->body, d->digests },
		io_wall_ns(q->io));
	const struct http_fetch_request fetch = { .method = methods[q->operation],
		.url = buf_slice(&url),
		.headers = buf_slice(&d->headers),
		.body = d->body,
		.tls = b->tls,
		.timeout_ns = b->timeout_ns,
		.body_bytes_max = size_max(d->answer_bytes_max, ERROR_BYTES_MAX),
		.is_trusted = b->is_trusted,
		.memory = b->memory };
	q->fetch = http_fetch(b->net, &fetch, request_fetch_done, q);
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
}

/* ---- waiting for the role ---- */

static void request_unpark(struct s3_request *q)
{
	struct s3_parked *p = q->parked;
	list_remove_if_linked(&p->wait.link);
	tls_context_unref(p->bucket.tls);
	draft_deinit(&p->draft);
	arena_deinit(&p->copies);
	mem_free(p);
	q->parked = NULL;
}

static void request_role_done(struct role_wait *w, enum err e, const char *why)
{
	struct s3_parked *p = CONTAINER_OF(w, struct s3_parked, wait);
	struct s3_request *q = p->request;
	if (e == OK && (q->role_serial = role_lend(q->role, &p->bucket)) == 0) {
		e = ERR_BUSY;
		why = "the credentials of the AWS role have expired";
	}
	if (e == OK) request_send(q, &p->bucket, &p->draft);
	request_unpark(q);
	if (e == OK) return;
	q->done(q->arg, &(struct s3_result) { .error = e, .why = why });
	mem_free(q);
}

static struct slice parked_keep(struct s3_parked *p, struct slice text)
{
	return text.n ? slice_of(arena_strndup(&p->copies, text.p, text.n), text.n) : SLICE("");
}

static void request_park(struct s3_request *q, const struct s3_bucket *b, struct s3_draft *d /* taken */)
{
	struct s3_parked *p = q->parked = NEW(struct s3_parked);
	*p = (struct s3_parked) { .wait.done = request_role_done, .request = q, .bucket = *b, .draft = *d };
	arena_init(&p->copies, 0);
	if (b->tls) (void)tls_context_ref(b->tls);
	p->bucket.host = (const char *)parked_keep(p, slice_of_str(b->host)).p;
	p->bucket.region = (const char *)parked_keep(p, slice_of_str(b->region)).p;
	p->bucket.name = parked_keep(p, b->name);
	p->bucket.account = SLICE_NULL;
	p->draft.key = parked_keep(p, d->key);
	p->draft.body = parked_keep(p, d->body);
	if (d->digests) {
		p->digests = *d->digests;
		p->draft.digests = &p->digests;
	}
	role_wait(q->role, &p->wait);
}

/* ---- the operations ---- */

static struct s3_request *request_start(const struct s3_bucket *given, struct s3_draft *d)
{
	struct s3_bucket b = *given;
	struct s3_request *q = mem_dup(&d->request, sizeof *q);
	ASSERT(s3_bucket_name_is_valid(b.name) && (d->key.n > 0 || q->operation == S3_LIST));
	q->io = b.net->io;
	q->lacks_grant = b.role && !role_covers(b.role, &b);
	q->role = q->lacks_grant ? NULL : b.role;
	b.is_trusted |= q->role != NULL;
	if (q->role && (q->role_serial = role_lend(q->role, &b)) == 0) {
		request_park(q, &b, d);
	} else {
		request_send(q, &b, d);
		draft_deinit(d);
	}
	return q;
}

void s3_digest(struct slice body, struct s3_digests *out)
{
	bool is_done = EVP_Digest(body.p, body.n, out->sha256, NULL, EVP_sha256(), NULL) == 1;
	ASSERT(is_done);
	out->has_md5 = EVP_Digest(body.p, body.n, out->md5, NULL, EVP_md5(), NULL) == 1;
}

struct s3_request *s3_put_digested(const struct s3_bucket *b, struct slice key, const char *content_type,
	struct slice body, const struct s3_digests *digests, s3_done_fn *done, void *arg)
{
	struct s3_draft d = { { .operation = S3_PUT, .bytes = body.n, .done = done, .arg = arg }, .key = key,
		.body = body, .digests = digests };
	if (digests->has_md5) { /* Amazon refuses a request that does not sign it */
		buf_append_str(&d.signed_headers, "content-md5:");
		base64_encode(&d.signed_headers, slice_of(digests->md5, sizeof digests->md5));
		buf_append_byte(&d.signed_headers, '\n');
	}
	buf_printf(&d.signed_headers, "content-type:%s\n", content_type);
	return request_start(b, &d);
}

struct s3_request *s3_put(const struct s3_bucket *b, struct slice key, const char *content_type, struct slice body,
	s3_done_fn *done, void *arg)
{
	struct s3_digests digests;
	s3_digest(body, &digests);
	return s3_put_digested(b, key, content_type, body, &digests, done, arg);
}

struct s3_request *s3_get(const struct s3_bucket *b, const struct s3_range *range, s3_done_fn *done, void *arg)
{
	struct s3_draft d = {
		{ .operation = S3_GET, .offset = range->offset, .bytes = range->bytes, .done = done, .arg = arg },
		.key = range->key,
		.answer_bytes_max = range->bytes,
	};
	ASSERT(range->bytes > 0 && s3_etag_is_valid(range->etag));
	if (range->etag.n) buf_printf(&d.signed_headers, "if-match:%.*s\n", SLICE_FMT(range->etag));
	buf_printf(&d.signed_headers, "range:bytes=%llu-%llu\n", (unsigned long long)range->offset,
		(unsigned long long)(range->offset + range->bytes - 1));
	return request_start(b, &d);
}

static void query_add(struct buf *query, const char *name, struct slice value)
{
	if (value.n == 0) return;
	buf_printf(query, "%s%s=", query->n ? "&" : "", name);
	s3_escape(query, value, false);
}

struct s3_request *s3_list(const struct s3_bucket *b, const struct s3_page *page, s3_done_fn *done, void *arg)
{
	struct s3_draft d = { { .operation = S3_LIST, .done = done, .arg = arg },
		.answer_bytes_max = LISTING_BYTES_MAX };
	char number[U64_TEXT_MAX];
	ASSERT(page->keys_max <= S3_LIST_KEYS_MAX);
	query_add(&d.query, "continuation-token", page->token);
	query_add(&d.query, "encoding-type", SLICE("url")); /* XML cannot carry every key */
	query_add(&d.query, "list-type", SLICE("2"));
	query_add(&d.query, "max-keys",
		slice_of(number, u64_text(number, page->keys_max ? page->keys_max : S3_LIST_KEYS_MAX)));
	query_add(&d.query, "prefix", page->prefix);
	query_add(&d.query, "start-after", page->token.n ? SLICE_NULL : page->after);
	return request_start(b, &d);
}

struct s3_request *s3_delete(const struct s3_bucket *b, struct slice key, s3_done_fn *done, void *arg)
{
	return request_start(
		b, &(struct s3_draft) { { .operation = S3_DELETE, .done = done, .arg = arg }, .key = key });
}

void s3_cancel(struct s3_request *q)
{
	if (q->parked)
		request_unpark(q);
	else
		http_fetch_cancel(q->fetch);
	secrets_deinit(&q->secrets);
	mem_free(q);
}
