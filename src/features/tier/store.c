/* SPDX-License-Identifier: Apache-2.0 */
/* Turns a tier into the bucket of a request: keeps its parsed fields and its TLS context, and chooses its credentials. */
#include "thebes/http.h"
#include "thebes/base/command_words.h"
#include "thebes/api_secret_marks.h"
#include "thebes/tls_client.h"
#include "tier_internal.h"

#define FILE_REREAD_NS SECONDS(10)
enum { FILE_BYTES_MAX = 64 * 1024 };

struct tier_store {
	struct list link;
	struct buf account, name;
	uint64_t revision;
	json_t *fields; /* owned, with the secrets */
	struct tier_definition definition;
	struct tier_keys keys;
	struct buf problem;
	struct tls_context *tls;  /* shared (ref) */
	struct tier_job *tls_job; /* borrowed */
	struct tier_activity activity;
};

/* ---- places ---- */

void tier_place_init(struct tier_place *p, struct slice account, struct slice tier, struct slice folder)
{
	*p = (struct tier_place) { 0 };
	buf_append_slice(&p->account, account);
	buf_append_slice(&p->tier, tier);
	buf_append_slice(&p->folder, folder);
}

void tier_place_deinit(struct tier_place *p)
{
	buf_deinit(&p->account);
	buf_deinit(&p->tier);
	buf_deinit(&p->folder);
}

bool tier_place_is_in(const struct tier_place *p, struct slice account, struct slice tier)
{
	return slice_eq(buf_slice(&p->account), account) && slice_eq(buf_slice(&p->tier), tier);
}

struct slice tier_place_prefix(const struct tier_place *p)
{
	struct slice rest = buf_slice(&p->folder);
	(void)http_split(&rest, '/');
	return rest;
}

void tier_key_print(struct buf *to, const struct tier_place *p, const struct tier_object *o)
{
	buf_append_slice(to, tier_place_prefix(p));
	tier_name_print(to, o);
}

void tier_log_undeleted(struct tiers *t, const struct tier_place *removed, const char *why)
{
	diag_line(t->diag, DIAG_WARN,
		"tier %.*s: the objects of a removed stream in s3://%.*s cannot be deleted yet: %s",
		SLICE_FMT(buf_slice(&removed->tier)), SLICE_FMT(buf_slice(&removed->folder)), why);
}

/* ---- the TLS context: loading the system's authorities takes tens of milliseconds ---- */

struct tls_job {
	struct tier_job base;
	struct buf ca, why;
	struct tls_context *context;
};

static void tls_job_run(struct io_job *job)
{
	struct tls_job *j = CONTAINER_OF(job, struct tls_job, base.job);
	j->context = tls_client_context_new(buf_slice(&j->ca), NULL, &j->why);
}

static void tls_job_done(struct tier_job *base)
{
	struct tls_job *j = CONTAINER_OF(base, struct tls_job, base);
	struct tier_store *s = base->owner;
	s->tls_job = NULL;
	if (j->context)
		s->tls = tls_context_ref(j->context);
	else
		buf_printf(&s->problem, "the certificates cannot be loaded: %s", buf_str(&j->why));
}

static void tls_job_deinit(struct tier_job *base)
{
	struct tls_job *j = CONTAINER_OF(base, struct tls_job, base);
	tls_context_unref(j->context);
	buf_deinit(&j->ca);
	buf_deinit(&j->why);
}

/* ---- stores ---- */

static void tier_store_reset(struct tier_store *s)
{
	if (s->tls_job) s->tls_job->owner = NULL;
	s->tls_job = NULL;
	tls_context_unref(s->tls);
	s->tls = NULL;
	json_decref(s->fields);
	s->fields = NULL;
	tier_keys_deinit(&s->keys);
	buf_deinit(&s->problem);
}

static void tier_store_load(struct tiers *t, struct tier_store *s, const struct object *o)
{
	tier_store_reset(s);
	s->revision = o->revision;
	s->fields = json_loadb((const char *)o->json.p, o->json.n, 0, NULL);
	json_t *secrets = o->secrets.n ? json_loadb((const char *)o->secrets.p, o->secrets.n, 0, NULL) : NULL;
	(void)json_object_update(s->fields, secrets);
	json_decref(secrets);
	if (missing_secrets_print(&s->problem, o)) return;
	const char *problem = tier_definition_parse(&s->definition, s->fields);
	if (!problem) problem = tier_keys_parse(&s->keys, s->fields);
	if (problem) {
		buf_append_str(&s->problem, problem);
	} else if (*s->definition.access_key && !*s->definition.secret) {
		buf_printf(&s->problem,
			"the tier has no secret key: give it with `thebes tier set --secret-file FILE %s%.*s`",
			options_end(o->name), SLICE_FMT(o->name));
	} else if (s->definition.origin.is_secure) {
		struct tls_job *j = NEW(struct tls_job);
		j->base = (struct tier_job) {
			.job.run = tls_job_run, .owner = s, .done = tls_job_done, .deinit = tls_job_deinit
		};
		buf_append_str(&j->ca, s->definition.tls_ca);
		tier_job_submit(t, s->tls_job = &j->base);
	}
}

static struct tier_store *tier_store_get(struct tiers *t, const struct tier_place *p)
{
	LIST_EACH (at, &t->stores) {
		struct tier_store *s = CONTAINER_OF(at, struct tier_store, link);
		if (slice_eq(buf_slice(&s->name), buf_slice(&p->tier)) &&
			slice_eq(buf_slice(&s->account), buf_slice(&p->account)))
			return s;
	}
	struct tier_store *s = NEW(struct tier_store);
	buf_append_slice(&s->account, buf_slice(&p->account));
	buf_append_slice(&s->name, buf_slice(&p->tier));
	list_push_back(&t->stores, &s->link);
	return s;
}

static const struct object *tier_store_object(const struct tiers *t, const struct tier_store *s)
{
	return object_find(t->parts.catalogue, SLICE(TIER_KIND), buf_slice(&s->account), buf_slice(&s->name));
}

struct tier_activity *tier_activity(struct tiers *t, const struct tier_place *p)
{
	return &tier_store_get(t, p)->activity;
}

void tier_cipher_init(struct tier_cipher *c, struct tiers *t, const struct tier_place *p, const struct tier_object *o)
{
	tier_keys_copy(&c->keys, &tier_store_get(t, p)->keys);
	tier_key_print(&c->path, p, o);
	if (c->keys.encrypts) io_random(t->io, &c->nonce, sizeof c->nonce);
}

void tier_stores_trim(struct tiers *t)
{
	LIST_EACH_SAFE (at, &t->stores) {
		struct tier_store *s = CONTAINER_OF(at, struct tier_store, link);
		if (s->activity.uploads || s->activity.cleanings || (!t->is_closed && tier_store_object(t, s)))
			continue;
		list_remove(&s->link);
		tier_store_reset(s);
		buf_deinit(&s->account);
		buf_deinit(&s->name);
		mem_free(s);
	}
}

/* ---- the operator's credentials ---- */

struct file_job {
	struct tier_job base;
	char *path; /* owned */
	struct tier_credentials credentials;
	const char *problem;
};

static void file_job_run(struct io_job *job)
{
	struct file_job *j = CONTAINER_OF(job, struct file_job, base.job);
	struct io_file *file = NULL;
	struct buf text = { 0 };
	if (io_file_open(job->io, j->path, IO_OPEN_READ, &file) != OK ||
		io_file_read(file, 0, buf_reserve(&text, FILE_BYTES_MAX), FILE_BYTES_MAX, &text.n) != OK)
		j->problem = "tiering.credentials_file of the server's configuration cannot be read";
	else if (!tier_credentials_parse(&j->credentials, buf_slice(&text)))
		j->problem =
			"tiering.credentials_file of the server's configuration has no keys in the profile default";
	io_file_close(file);
	buf_deinit(&text);
}

/* A file that is being replaced may be incomplete, so the last good credentials stay. */
static void file_job_done(struct tier_job *base)
{
	struct file_job *j = CONTAINER_OF(base, struct file_job, base);
	struct operator_file *file = &((struct tiers *)base->owner)->file;
	struct tier_credentials old = file->credentials;
	file->is_reading = false;
	file->problem = j->problem;
	if (j->problem) return;
	file->credentials = j->credentials;
	j->credentials = old;
}

static void file_job_deinit(struct tier_job *base)
{
	struct file_job *j = CONTAINER_OF(base, struct file_job, base);
	tier_credentials_deinit(&j->credentials);
	mem_free(j->path);
}

static enum err bucket_take_file(struct tiers *t, struct s3_bucket *b, const char **why)
{
	struct operator_file *file = &t->file;
	uint64_t now = io_now_ns(t->io);
	if (!file->is_reading && (file->read_ns == 0 || now - file->read_ns >= FILE_REREAD_NS)) {
		struct file_job *j = NEW(struct file_job);
		j->base = (struct tier_job) {
			.job.run = file_job_run, .owner = t, .done = file_job_done, .deinit = file_job_deinit
		};
		j->path = mem_strdup(t->parts.conf->tiering.credentials_file);
		file->is_reading = true;
		file->read_ns = u64_max(now, 1);
		tier_job_submit(t, &j->base);
	}
	*why = file->problem;
	if (file->credentials.access_key.n == 0) return file->is_reading ? ERR_AGAIN : ERR_INVALID;
	b->access_key = buf_str(&file->credentials.access_key);
	b->secret_key = buf_str(&file->credentials.secret_key);
	b->session_token = buf_str(&file->credentials.session_token);
	return OK;
}

/* Whoever chooses the endpoint, its authorities or the bucket must not get the operator's credentials with them. */
static bool operator_covers(const struct conf_tiering *c, const struct tier_store *s, struct slice bucket)
{
	const struct http_origin *own = &s->definition.origin;
	struct http_origin allowed;
	return c->endpoint && http_url_origin(slice_of_str(c->endpoint), &allowed) && !*s->definition.tls_ca &&
	       allowed.is_secure == own->is_secure && allowed.port == own->port &&
	       strcmp(allowed.host, own->host) == 0 && conf_strings_have(&c->buckets, bucket) &&
	       (c->accounts.count == 0 || conf_strings_have(&c->accounts, buf_slice(&s->account)));
}

enum err tier_bucket(struct tiers *t, const struct tier_place *p, struct s3_bucket *out, const char **why)
{
	const struct conf_tiering *conf = &t->parts.conf->tiering;
	struct tier_store *s = tier_store_get(t, p);
	const struct object *o = tier_store_object(t, s);
	struct slice rest = buf_slice(&p->folder), bucket = http_split(&rest, '/');
	*why = o ? "the name of the bucket is invalid" : "the tier does not exist: `thebes tier add` creates it";
	if (!o || !s3_bucket_name_is_valid(bucket)) return ERR_INVALID;
	if (s->revision != o->revision) tier_store_load(t, s, o);
	if (s->tls_job) return ERR_AGAIN;
	*why = buf_str(&s->problem);
	if (s->problem.n) return ERR_INVALID;
	const struct tier_definition *d = &s->definition;
	*out = (struct s3_bucket) { .net = t->parts.net,
		.tls = s->tls,
		.memory = t->parts.stations->memory,
		.host = d->origin.host,
		.port = d->origin.port,
		.name = bucket,
		.region = d->region,
		.access_key = d->access_key,
		.secret_key = d->secret,
		.session_token = d->token,
		.role = *d->access_key || *d->tls_ca ? NULL : t->parts.role,
		.account = buf_slice(&p->account),
		.is_host_style = strcmp(d->style, "host") == 0,
		.timeout_ns = TIER_REQUEST_NS };
	if (*d->access_key || !operator_covers(conf, s, bucket)) return OK;
	out->is_trusted = true;
	out->role = NULL;
	if (conf->credentials_file) return bucket_take_file(t, out, why);
	out->access_key = conf->access_key;
	out->secret_key = conf->secret_key;
	out->session_token = conf->session_token ? conf->session_token : "";
	return OK;
}
