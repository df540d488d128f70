/* SPDX-License-Identifier: Apache-2.0 */
/* claims — reads the rules of an account JWT. What nats-server takes for an invalid JWT is one here too. An import that
 * its exporter does not grant, or a mapping with an unknown function, only has no effect. */
#include <jansson.h>

#include "thebes/account_hash.h"
#include "thebes/jwt.h"
#include "thebes/share.h"
#include "thebes/wire.h"

struct reader {
	struct arena *arena;
	const struct jwt *account;
	struct buf *why;
	bool has_failed;
};

static void reader_fail(struct reader *r, const char *reason, struct slice subject)
{
	if (r->has_failed) return;
	r->has_failed = true;
	buf_append_str(r->why, reason);
	if (subject.n == 0) return;
	buf_append_str(r->why, ": ");
	buf_append_clean(r->why, slice_first(subject, 128));
}

static void *reader_array(struct reader *r, size_t count, size_t size)
{
	return count ? memset(arena_alloc(r->arena, count * size), 0, count * size) : NULL;
}

static struct slice reader_copy(struct reader *r, struct slice text)
{
	return text.n ? slice_of(arena_strndup(r->arena, text.p, text.n), text.n) : SLICE_NULL;
}

/* Returns NULL if the member is absent, null, or of another type, which is an error. JSON_TRUE means a boolean. */
static json_t *member(struct reader *r, const json_t *object, const char *key, json_type type)
{
	json_t *v = json_object_get(object, key);
	if (!v || json_is_null(v)) return NULL;
	if (type == JSON_TRUE ? json_is_boolean(v) : json_typeof(v) == type) return v;
	reader_fail(r, "a member has the wrong type", slice_of_str(key));
	return NULL;
}

static struct slice member_view(struct reader *r, const json_t *object, const char *key)
{
	return slice_of_str(json_string_value(member(r, object, key, JSON_STRING)));
}
static struct slice member_text(struct reader *r, const json_t *object, const char *key)
{
	return reader_copy(r, member_view(r, object, key));
}
static int64_t member_number(struct reader *r, const json_t *object, const char *key)
{
	return json_integer_value(member(r, object, key, JSON_INTEGER));
}
static bool member_flag(struct reader *r, const json_t *object, const char *key)
{
	const json_t *v = member(r, object, key, JSON_TRUE);
	return json_is_true(v);
}

static enum share_kind member_kind(struct reader *r, const json_t *object, const char *key)
{
	struct slice text = member_view(r, object, key);
	if (slice_eq(text, SLICE("service"))) return SHARE_SERVICE;
	if (!slice_eq(text, SLICE("stream"))) reader_fail(r, "a type is neither stream nor service", text);
	return SHARE_STREAM;
}

/* ---- exports ---- */

static void export_read_revocations(struct reader *r, json_t *object, struct share_export *e)
{
	struct jwt_revocation *all = reader_array(r, json_object_size(object), sizeof *all);
	for (void *at = json_object_iter(object); at && all; at = json_object_iter_next(object, at)) {
		const char *key = json_object_iter_key(at);
		all[e->revocation_count++] =
			(struct jwt_revocation) { reader_copy(r, slice_of_str(key)), member_number(r, object, key) };
	}
	e->revocations = all;
}

static void export_read(struct reader *r, const json_t *from, struct share_export *e)
{
	const json_t *latency = member(r, from, "service_latency", JSON_OBJECT);
	struct slice response = member_view(r, from, "response_type");
	struct buf why = { 0 };
	e->kind = member_kind(r, from, "type");
	e->subject = member_text(r, from, "subject");
	e->needs_token = member_flag(r, from, "token_req");
	e->token_position = member_number(r, from, "account_token_position");
	e->threshold_ns = member_number(r, from, "response_threshold");
	e->allows_trace = member_flag(r, from, "allow_trace");
	e->latency_subject = member_text(r, latency, "results");
	if (!json_is_string(json_object_get(latency, "sampling"))) /* "headers" */
		e->latency_percent = member_number(r, latency, "sampling");
	e->response = slice_eq(response, SLICE("Stream"))    ? SHARE_STREAMED
		      : slice_eq(response, SLICE("Chunked")) ? SHARE_CHUNKED
							     : SHARE_SINGLETON;
	if (response.n && (e->kind == SHARE_STREAM || (!e->response && !slice_eq(response, SLICE("Singleton")))))
		reader_fail(r, "an export has an invalid response type", e->subject);
	export_read_revocations(r, member(r, from, "revocations", JSON_OBJECT), e);
	if (!share_export_check(e, &why)) reader_fail(r, buf_str(&why), e->subject);
	buf_deinit(&why);
}

static bool patterns_nest(struct slice a, struct slice b) { return subject_is_subset(a, b) || subject_is_subset(b, a); }

static void exports_read(struct reader *r, const json_t *list, const json_t *limits, struct share_rules *rules)
{
	int64_t limit = member_number(r, limits, "exports");
	size_t count = json_array_size(list);
	if (count > SHARE_ENTRIES_MAX) reader_fail(r, "it has more than 4,096 exports", SLICE_NULL);
	if (count && limit != -1 && (int64_t)count > limit)
		reader_fail(r, "the account contains more exports than allowed by the operator", SLICE_NULL);
	if (!r->has_failed) rules->exports = reader_array(r, count, sizeof *rules->exports);
	for (size_t i = 0; i < count && !r->has_failed; i++) {
		struct share_export *e = &rules->exports[rules->export_count++];
		export_read(r, json_array_get(list, i), e);
		if (limit != -1 && !member_flag(r, limits, "wildcards") && !subject_is_literal(e->subject))
			reader_fail(r, "the operator allows no exports with wildcards", e->subject);
		for (const struct share_export *other = rules->exports; other < e && !r->has_failed; other++)
			if (other->kind == e->kind && patterns_nest(other->subject, e->subject))
				reader_fail(r, "an export contains another one", e->subject);
	}
}

/* ---- imports ---- */

static void import_read_token(struct reader *r, struct slice text, struct share_import *i)
{
	struct jwt token;
	const char *why;
	if (text.n > JWT_USER_BYTES_MAX || !jwt_decode(&token, text, &why)) {
		reader_fail(r, "an import has an invalid activation token", i->subject);
		return;
	}
	json_t *claims = jwt_json(&token);
	const json_t *nats = json_object_get(claims, "nats");
	struct slice subject = member_view(r, nats, "subject");
	bool is_of_exporter = slice_eq(token.issuer_account.n ? token.issuer_account : token.issuer, i->account);
	if (token.type != JWT_ACTIVATION || !is_of_exporter || !slice_eq(token.subject, r->account->subject) ||
		member_kind(r, nats, token.version < 2 ? "type" : "kind") != i->kind || !subject_is_valid(subject) ||
		!subject_is_subset(i->subject, subject))
		reader_fail(r, "an activation token is for another account, type or subject", i->subject);
	i->activation = (struct share_activation) { reader_copy(r, token.issuer), token.issued_s, token.expires_s,
		token.not_before_s };
	json_decref(claims);
	jwt_deinit(&token);
}

/* The older member `to` is the prefix of a stream, and the exporter's subject of a service. */
static void import_read_to(struct reader *r, struct slice to, struct share_import *i)
{
	struct buf local = { 0 };
	if (i->local.n) reader_fail(r, "an import has both to and local_subject", i->subject);
	if (i->kind == SHARE_SERVICE) {
		i->local = i->subject;
		i->subject = reader_copy(r, to);
		return;
	}
	buf_printf(&local, "%.*s%s%.*s", SLICE_FMT(to), to.p[to.n - 1] == '.' ? "" : ".", SLICE_FMT(i->subject));
	i->local = reader_copy(r, buf_slice(&local));
	buf_deinit(&local);
}

static void import_read(struct reader *r, const json_t *from, struct share_import *i)
{
	struct slice to = member_view(r, from, "to"), token = member_view(r, from, "token");
	i->kind = member_kind(r, from, "type");
	i->account = member_text(r, from, "account");
	i->subject = member_text(r, from, "subject");
	i->local = member_text(r, from, "local_subject");
	i->shares_client = member_flag(r, from, "share");
	i->allows_trace = member_flag(r, from, "allow_trace");
	if (to.n) import_read_to(r, to, i);
	if (i->account.n == 0 || !subject_is_valid(i->subject))
		reader_fail(r, "an import needs an account and a valid subject", i->subject);
	if (i->kind == SHARE_STREAM ? i->shares_client : i->allows_trace)
		reader_fail(r, "share is for the import of a service, allow_trace for that of a stream", i->subject);
	if (token.n && !r->has_failed) import_read_token(r, token, i);
}

/* Returns the importer's pattern; empty for an import that will have no effect. */
static struct slice import_pattern(struct reader *r, const struct share_import *i)
{
	struct share_names names;
	struct buf ignored = { 0 };
	struct slice pattern = SLICE_NULL;
	if (share_names_init(&names, i, &ignored)) {
		pattern = reader_copy(r, buf_slice(&names.patterns[SHARE_IMPORTER]));
		share_names_deinit(&names);
	}
	buf_deinit(&ignored);
	return pattern;
}

static void imports_read(struct reader *r, const json_t *list, const json_t *limits, struct share_rules *rules)
{
	int64_t limit = member_number(r, limits, "imports");
	size_t count = json_array_size(list);
	if (count > SHARE_ENTRIES_MAX) reader_fail(r, "it has more than 4,096 imports", SLICE_NULL);
	if (count && limit != -1 && (int64_t)count > limit)
		reader_fail(r, "the account contains more imports than allowed by the operator", SLICE_NULL);
	if (r->has_failed) return;
	struct slice *services = reader_array(r, count, sizeof *services);
	rules->imports = reader_array(r, count, sizeof *rules->imports);
	for (size_t at = 0; at < count && !r->has_failed; at++) {
		struct share_import *i = &rules->imports[rules->import_count++];
		import_read(r, json_array_get(list, at), i);
		if (i->kind == SHARE_SERVICE && !r->has_failed) services[at] = import_pattern(r, i);
		for (size_t k = 0; k < at && services[at].n; k++)
			if (services[k].n && slice_eq(rules->imports[k].account, i->account) &&
				patterns_nest(services[k], services[at]))
				reader_fail(
					r, "two services of one account are imported under one subject", services[at]);
	}
}

/* ---- mappings and traces ---- */

static void mapping_read(struct reader *r, const json_t *list, struct share_mapping *m)
{
	m->destination_count = json_array_size(list);
	if (m->destination_count > SHARE_DESTINATIONS_MAX) {
		reader_fail(r, "a mapping has more than 256 destinations", m->source);
		return;
	}
	m->destinations = reader_array(r, m->destination_count, sizeof *m->destinations);
	for (size_t i = 0; i < m->destination_count && !r->has_failed; i++) {
		const json_t *from = json_array_get(list, i);
		int64_t weight = member_number(r, from, "weight");
		struct share_destination *d = &m->destinations[i];
		*d = (struct share_destination) { member_text(r, from, "subject"), member_text(r, from, "cluster"),
			weight == 0 ? 100 : weight };
		int64_t total = weight < 0 || weight > 100 ? 101 : d->weight;
		for (size_t k = 0; k < i; k++)
			if (slice_eq(m->destinations[k].cluster, d->cluster)) total += m->destinations[k].weight;
		if (total > 100) reader_fail(r, "the weights of a mapping add up to more than 100", m->source);
	}
}

static void mappings_read(struct reader *r, json_t *object, struct share_rules *rules)
{
	if (json_object_size(object) > SHARE_MAPPINGS_MAX)
		reader_fail(r, "it has more than 1,024 mappings", SLICE_NULL);
	if (r->has_failed) return;
	rules->mappings = reader_array(r, json_object_size(object), sizeof *rules->mappings);
	for (void *at = json_object_iter(object); at && rules->mappings; at = json_object_iter_next(object, at)) {
		struct share_mapping *m = &rules->mappings[rules->mapping_count++];
		m->source = reader_copy(r, slice_of_str(json_object_iter_key(at)));
		if (!subject_is_valid(m->source)) reader_fail(r, "a mapping has an invalid subject", m->source);
		if (subject_has_account_hash(m->source)) reader_fail(r, ACCOUNT_HASH_REFUSAL, m->source);
		mapping_read(r, member(r, object, json_object_iter_key(at), JSON_ARRAY), m);
	}
}

static void trace_read(struct reader *r, const json_t *trace, struct share_rules *rules)
{
	if (!trace) return;
	int64_t percent = member_number(r, trace, "sampling");
	rules->trace_subject = member_text(r, trace, "dest");
	rules->trace_percent = percent ? percent : 100;
	if (!subject_is_literal(rules->trace_subject) || percent < 0 || percent > 100)
		reader_fail(
			r, "trace needs a subject without wildcards, and a sampling up to 100", rules->trace_subject);
}

bool share_rules_of_jwt(struct share_rules *rules, const struct jwt *account, struct arena *arena, struct buf *why)
{
	struct reader r = { .arena = arena, .account = account, .why = why };
	ASSERT(account->type == JWT_ACCOUNT);
	json_t *claims = jwt_json(account);
	const json_t *nats = json_object_get(claims, "nats"), *limits = json_object_get(nats, "limits");
	*rules = (struct share_rules) { 0 };
	exports_read(&r, member(&r, nats, "exports", JSON_ARRAY), limits, rules);
	imports_read(&r, member(&r, nats, "imports", JSON_ARRAY), limits, rules);
	mappings_read(&r, member(&r, nats, "mappings", JSON_OBJECT), rules);
	trace_read(&r, member(&r, nats, "trace", JSON_OBJECT), rules);
	json_decref(claims);
	if (r.has_failed) *rules = (struct share_rules) { 0 };
	return !r.has_failed;
}

bool share_jwt_is_valid(const struct jwt *account, bool *has_rules, struct buf *why)
{
	struct share_rules rules;
	struct arena arena;
	arena_init(&arena, 0);
	bool is_valid = share_rules_of_jwt(&rules, account, &arena, why);
	*has_rules = !share_rules_are_empty(&rules);
	arena_deinit(&arena);
	return is_valid;
}
