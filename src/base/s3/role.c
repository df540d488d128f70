/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the credentials of the role. A request that finds them old starts a renewal, and uses them meanwhile.
 *
 *   IDLE ─timer─> FILES ─┬─ web identity, container ──────────────┬─> CREDENTIALS ─> IDLE
 *                        └─ instance ─> SESSION ─> NAME ──────────┘
 *
 * Any failure leads to IDLE, and to the requests that wait. */
#include "role.h"

#include "thebes/base/byte_order_mark.h"
#include "thebes/http_fetch.h"
#include "thebes/tls_client.h"

#define MACHINE_TIMEOUT_NS SECONDS(5)
#define STS_TIMEOUT_NS SECONDS(15)
#define RENEWALS_APART_NS SECONDS(1)
#define RENEW_BEFORE_NS SECONDS(15 * 60) /* or half of the lifetime */
#define RENEW_AGAIN_NS SECONDS(10)       /* after a failure */
#define RETIRE_BEFORE_NS SECONDS(60)     /* or a quarter of the lifetime: a request takes time to arrive */
#define LIFETIME_NS_MAX SECONDS(12 * 3600)
#define OVERDUE_LIFETIME_NS SECONDS(120)
#define INSTANCE_ROLES_PATH "/latest/meta-data/iam/security-credentials/"
enum { ROLE_ANSWER_BYTES_MAX = 64 * 1024, ROLE_CA_BYTES_MAX = 4 * 1024 * 1024 };

enum role_step { ROLE_IDLE, ROLE_FILES, ROLE_SESSION, ROLE_NAME, ROLE_CREDENTIALS };

struct s3_role {
	struct net *net;         /* borrowed */
	const struct conf *conf; /* borrowed */
	struct role_source source;
	struct role_credentials credentials;
	uint64_t serial;
	uint64_t renew_ns, retire_ns; /* of the credentials, on the monotonic clock */
	struct list waiting;          /* of struct role_wait.link */
	bool is_closed, has_failed;
	/* the renewal */
	enum role_step step;
	struct io_timer timer;
	uint64_t next_start_ns;
	struct http_fetch *fetch; /* borrowed while it runs */
	struct io_job job;        /* owns the next three in the step ROLE_FILES */
	struct tls_context *tls;  /* shared (ref); only for an endpoint with https */
	struct buf token, file_problem;
};

/* ---- the end of a renewal ---- */

/* A request that begins to wait inside a callback waits for the next renewal. */
static void role_finish(struct s3_role *r, enum err e, const char *why)
{
	struct list waiting;
	r->step = ROLE_IDLE;
	r->next_start_ns = io_now_ns(r->net->io) + RENEWALS_APART_NS;
	buf_deinit(&r->token);
	list_init(&waiting);
	list_splice_back(&waiting, &r->waiting);
	for (struct list *at; (at = list_pop_front(&waiting)) != NULL;) {
		struct role_wait *w = CONTAINER_OF(at, struct role_wait, link);
		w->done(w, e, why);
	}
}

static void role_fail(struct s3_role *r, enum err e, const char *why)
{
	static const char *const names[] = { [ROLE_WEB_IDENTITY] = "of the web identity (STS)",
		[ROLE_CONTAINER] = "of the container",
		[ROLE_INSTANCE] = "of the instance" };
	struct buf text = { 0 };
	buf_printf(&text, "the AWS role %s gives no credentials: %s", names[r->source.kind], why);
	if (!r->has_failed) diag_line(r->net->diag, DIAG_WARN, "%s", buf_str(&text));
	r->has_failed = true;
	r->renew_ns = io_now_ns(r->net->io) + RENEW_AGAIN_NS;
	role_finish(r, e, buf_str(&text));
	buf_deinit(&text);
}

/* The lifetime is measured by the source's own clock. While EC2 cannot renew credentials, it hands out expired ones, which
 * Amazon's services then still accept. */
static void role_keep(struct s3_role *r, struct role_credentials *c /* taken */, int64_t source_ns)
{
	uint64_t now_ns = io_now_ns(r->net->io);
	uint64_t lifetime_ns = c->expires_ns > source_ns ? (uint64_t)(c->expires_ns - source_ns) : 0;
	if (lifetime_ns == 0 && r->source.kind != ROLE_INSTANCE) {
		role_credentials_deinit(c);
		role_fail(r, ERR_DENIED, "those that it hands out have expired");
		return;
	}
	lifetime_ns = lifetime_ns ? u64_min(lifetime_ns, LIFETIME_NS_MAX) : OVERDUE_LIFETIME_NS;
	role_credentials_deinit(&r->credentials);
	r->credentials = *c;
	r->serial++;
	r->renew_ns = now_ns + lifetime_ns - u64_min(lifetime_ns / 2, RENEW_BEFORE_NS);
	r->retire_ns = now_ns + lifetime_ns - u64_min(lifetime_ns / 4, RETIRE_BEFORE_NS);
	if (r->has_failed) diag_line(r->net->diag, DIAG_INFO, "the AWS role gives credentials again");
	r->has_failed = false;
	role_finish(r, OK, "");
}

/* ---- requests to the source ---- */

static void role_fetch_done(void *arg, const struct http_fetch_result *result);

static void role_form_print(struct buf *to, const struct s3_role *r)
{
	buf_append_str(to, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
	s3_escape(to, buf_slice(&r->source.role_arn), false);
	buf_append_str(to, "&RoleSessionName=");
	s3_escape(to, buf_slice(&r->source.session_name), false);
	buf_append_str(to, "&WebIdentityToken=");
	s3_escape(to, buf_slice(&r->token), false);
}

/* `name` is that of the instance's role, or empty. */
static void role_request(struct s3_role *r, enum role_step step, struct slice name)
{
	struct buf url = { 0 }, headers = { 0 }, body = { 0 };
	bool is_sts = r->source.kind == ROLE_WEB_IDENTITY;
	buf_append_slice(&url, buf_slice(&r->source.url));
	if (is_sts) {
		buf_append_str(&headers, "Content-Type: application/x-www-form-urlencoded\r\n");
		role_form_print(&body, r);
	} else if (r->source.kind == ROLE_CONTAINER) {
		if (r->token.n) buf_printf(&headers, "Authorization: %s\r\n", buf_str(&r->token));
	} else if (step == ROLE_SESSION) {
		buf_append_str(&url, "/latest/api/token");
		buf_append_str(&headers, "X-aws-ec2-metadata-token-ttl-seconds: 300\r\n");
	} else {
		buf_append_str(&url, INSTANCE_ROLES_PATH);
		buf_append_slice(&url, name);
		buf_printf(&headers, "X-aws-ec2-metadata-token: %s\r\n", buf_str(&r->token));
	}
	const struct http_fetch_request q = { .method = is_sts                 ? "POST"
							: step == ROLE_SESSION ? "PUT"
									       : "GET",
		.url = buf_slice(&url),
		.headers = buf_slice(&headers),
		.body = buf_slice(&body),
		.tls = r->tls,
		.timeout_ns = is_sts ? STS_TIMEOUT_NS : MACHINE_TIMEOUT_NS,
		.body_bytes_max = ROLE_ANSWER_BYTES_MAX,
		.is_trusted = true,
		.is_direct = !is_sts };
	r->step = step;
	r->fetch = http_fetch(r->net, &q, role_fetch_done, r);
	buf_deinit(&url);
	buf_deinit(&headers);
	buf_deinit(&body);
}

/* Returns false if the answer is not what the step expects. */
static bool role_take_answer(struct s3_role *r, const struct http_fetch_result *result)
{
	struct role_credentials c = { 0 };
	if (r->step == ROLE_SESSION) {
		buf_append_slice(&r->token, role_token_parse(result->body));
		if (r->token.n) role_request(r, ROLE_NAME, SLICE_NULL);
		return r->token.n > 0;
	}
	if (r->step == ROLE_NAME) {
		struct slice name = role_name_parse(result->body);
		if (name.n) role_request(r, ROLE_CREDENTIALS, name);
		return name.n > 0;
	}
	if (!role_credentials_parse(&c, r->source.kind, result->body)) {
		role_credentials_deinit(&c);
		return false;
	}
	int64_t source_ns = http_fetch_date_ns(result);
	role_keep(r, &c, source_ns ? source_ns : io_wall_ns(r->net->io));
	return true;
}

static enum err role_explain_answer(const struct s3_role *r, const struct http_fetch_result *result, struct buf *why)
{
	struct secrets secrets = { 0 };
	secrets_add(&secrets, buf_slice(&r->token));
	secrets_add_url(&secrets, buf_slice(&r->source.url)); /* on ECS the path is the secret */
	if (result->status == 200)
		buf_append_str(why, "its answer has none");
	else
		buf_printf(why, "HTTP status %u", result->status);
	role_error_print(why, r->source.kind, result->status, result->body, &secrets);
	secrets_deinit(&secrets);
	if (r->step == ROLE_NAME && result->status == 404) buf_append_str(why, "; the instance has no role");
	const bool is_passing = role_error_is_passing(r->source.kind, result->body);
	return is_passing || result->status == 429 || result->status >= 500 ? ERR_BUSY : ERR_DENIED;
}

static void role_fetch_done(void *arg, const struct http_fetch_result *result)
{
	struct s3_role *r = arg;
	struct buf why = { 0 };
	enum err e = result->error;
	r->fetch = NULL;
	if (e == OK && result->status == 200 && role_take_answer(r, result)) return;
	buf_append_str(&why, result->why);
	if (e == OK) e = role_explain_answer(r, result, &why);
	if (e == ERR_TIMEOUT && r->step == ROLE_SESSION)
		buf_append_str(&why, "; in a container on EC2, the hop limit of the metadata service must be 2");
	role_fail(r, e, buf_str(&why));
	buf_deinit(&why);
}

/* ---- files, on a worker ---- */

static enum err role_file_read(struct io *io, struct buf *path, struct buf *to, size_t bytes_max)
{
	struct io_file *file = NULL;
	enum err e = io_file_open(io, buf_str(path), IO_OPEN_READ, &file);
	if (e == OK) e = io_file_read(file, 0, buf_reserve(to, bytes_max + 1), bytes_max + 1, &to->n);
	io_file_close(file);
	if (e == OK && to->n > bytes_max) return ERR_TOO_LARGE;
	buf_drop_mark(to);
	return e;
}

/* Kubernetes replaces the token while the process runs, so each renewal reads it. */
static void role_read_token(struct s3_role *r)
{
	const char *variable = r->source.kind == ROLE_WEB_IDENTITY ? "AWS_WEB_IDENTITY_TOKEN_FILE"
								   : "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
	struct buf text = { 0 };
	enum err e = role_file_read(r->job.io, &r->source.token_file, &text, ROLE_TOKEN_BYTES_MAX);
	if (e == OK) buf_append_slice(&r->token, role_token_parse(buf_slice(&text)));
	if (e != OK)
		buf_printf(&r->file_problem, "the file of %s cannot be read: %s", variable, err_text(e));
	else if (r->token.n == 0)
		buf_printf(&r->file_problem, "the file of %s is empty, or not one line of ASCII", variable);
	buf_deinit(&text);
}

static void role_load_authorities(struct s3_role *r)
{
	struct buf ca = { 0 }, why = { 0 };
	enum err e = r->source.ca_file.n ? role_file_read(r->job.io, &r->source.ca_file, &ca, ROLE_CA_BYTES_MAX) : OK;
	if (e != OK) {
		buf_printf(&r->file_problem, "the file of AWS_CA_BUNDLE cannot be read: %s", err_text(e));
	} else {
		r->tls = tls_client_context_new(buf_slice(&ca), NULL, &why);
		if (!r->tls)
			buf_printf(&r->file_problem, "the certificate authorities cannot be loaded: %s", buf_str(&why));
	}
	buf_deinit(&ca);
	buf_deinit(&why);
}

static void role_job_run(struct io_job *job)
{
	struct s3_role *r = CONTAINER_OF(job, struct s3_role, job);
	struct http_origin origin;
	buf_clear(&r->file_problem);
	buf_append_slice(&r->token, buf_slice(&r->source.token));
	if (r->source.token_file.n) role_read_token(r);
	if (!r->file_problem.n && !r->tls && http_url_origin(buf_slice(&r->source.url), &origin) && origin.is_secure)
		role_load_authorities(r);
}

static void role_job_done(struct io_job *job)
{
	struct s3_role *r = CONTAINER_OF(job, struct s3_role, job);
	if (r->is_closed)
		r->step = ROLE_IDLE;
	else if (r->file_problem.n)
		role_fail(r, ERR_DENIED, buf_str(&r->file_problem));
	else
		role_request(r, r->source.kind == ROLE_INSTANCE ? ROLE_SESSION : ROLE_CREDENTIALS, SLICE_NULL);
}

static void role_on_timer(struct io_timer *t)
{
	struct s3_role *r = CONTAINER_OF(t, struct s3_role, timer);
	ASSERT(r->step == ROLE_IDLE && !r->is_closed);
	if (r->source.problem) {
		role_fail(r, ERR_DENIED, r->source.problem);
		return;
	}
	r->step = ROLE_FILES;
	r->job = (struct io_job) { .run = role_job_run, .done = role_job_done };
	io_job_submit(r->net->io, IO_POOL_CPU, &r->job);
}

static void role_renew_soon(struct s3_role *r)
{
	uint64_t now_ns = io_now_ns(r->net->io);
	if (r->step == ROLE_IDLE && !r->is_closed && !io_timer_is_armed(&r->timer))
		io_timer_start(r->net->io, &r->timer, u64_max(r->next_start_ns, now_ns) - now_ns);
}

/* ---- for requests to a bucket ---- */

bool role_covers(const struct s3_role *r, const struct s3_bucket *b) { return !r->conf || role_is_granted(r->conf, b); }

uint64_t role_lend(struct s3_role *r, struct s3_bucket *b)
{
	uint64_t now_ns = io_now_ns(r->net->io);
	if (now_ns >= r->retire_ns) return 0;
	if (now_ns >= r->renew_ns) role_renew_soon(r);
	b->access_key = buf_str(&r->credentials.access_key);
	b->secret_key = buf_str(&r->credentials.secret_key);
	b->session_token = buf_str(&r->credentials.session_token);
	return r->serial;
}

void role_wait(struct s3_role *r, struct role_wait *w)
{
	list_push_back(&r->waiting, &w->link);
	role_renew_soon(r);
}

void role_discard(struct s3_role *r, uint64_t serial)
{
	if (serial == r->serial) r->retire_ns = 0;
}

/* ---- life ---- */

struct s3_role *s3_role_new(const struct s3_role_parts *parts)
{
	struct s3_role *r = NEW(struct s3_role);
	*r = (struct s3_role) { .net = parts->net, .conf = parts->conf, .timer.fire = role_on_timer };
	list_init(&r->waiting);
	role_source_init(&r->source, parts);
	return r;
}

void s3_role_close(struct s3_role *r)
{
	if (!r) return;
	r->is_closed = true;
	io_timer_stop(r->net->io, &r->timer);
	if (r->fetch) http_fetch_cancel(r->fetch);
	r->fetch = NULL;
}

bool s3_role_is_closed(const struct s3_role *r) { return !r || r->step != ROLE_FILES; }

void s3_role_free(struct s3_role *r)
{
	if (!r) return;
	ASSERT(r->is_closed && s3_role_is_closed(r) && list_is_empty(&r->waiting));
	role_source_deinit(&r->source);
	role_credentials_deinit(&r->credentials);
	tls_context_unref(r->tls);
	buf_deinit(&r->token);
	buf_deinit(&r->file_problem);
	mem_free(r);
}
