/* SPDX-License-Identifier: Apache-2.0 */
/* The part of accountz that comes from an account's definition: exports, imports, mappings, and the claims of its JWT. */
#include "system.h"

#include "thebes/auth_accounts.h"
#include "thebes/jwt.h"
#include "thebes/share.h"

/* The rules of a JWT are in `arena`. */
static struct share_rules account_rules(const struct monitor *m, struct slice name, struct arena *arena)
{
	const struct account *a = auth_account(m->auth, name);
	struct share_rules rules = { 0 };
	struct buf why = { 0 };
	for (size_t i = 0; i < m->conf->account_count; i++)
		if (slice_eq_str(name, m->conf->accounts[i].name)) rules = m->conf->accounts[i].sharing;
	if (a && account_has_share_rules(a) && !share_rules_of_jwt(&rules, account_claims(a), arena, &why))
		rules = (struct share_rules) { 0 };
	buf_deinit(&why);
	return rules;
}

static json_t *shared_subject_new(enum share_kind kind, struct slice subject)
{
	return json_pack(
		"{s:s,s:o}", "type", kind == SHARE_STREAM ? "stream" : "service", "subject", text_to_json(subject));
}

static json_t *texts_to_json(const struct slice *texts, size_t count)
{
	json_t *list = json_array();
	for (size_t i = 0; i < count; i++) json_array_append_new(list, text_to_json(texts[i]));
	return list;
}

static json_t *export_to_json(const struct share_export *e)
{
	static const char *const responses[] = {
		[SHARE_SINGLETON] = "Singleton", [SHARE_STREAMED] = "Streamed", [SHARE_CHUNKED] = "Chunked"
	};
	json_t *o = shared_subject_new(e->kind, e->subject);
	put_true(o, "token_req", e->needs_token);
	if (e->kind == SHARE_SERVICE) put_str(o, "response_type", responses[e->response]);
	if (e->threshold_ns) put_i64(o, "response_threshold", e->threshold_ns);
	if (e->token_position) put_i64(o, "account_token_position", e->token_position);
	if (e->account_count) json_field_set(o, "approved_accounts", texts_to_json(e->accounts, e->account_count));
	return o;
}

/* `invalid` means that no export matches; the times of an activation token are not considered. */
static json_t *import_to_json(const struct share_import *i, const struct share_rules *exporter, struct slice importer)
{
	struct buf why = { 0 };
	const struct share_export *grant = share_grant_find(exporter, i, importer, &why);
	json_t *o = shared_subject_new(i->kind, i->subject);
	put_text(o, "account", i->account);
	put_text_if_any(o, "local_subject", i->local);
	json_field_set(o, "invalid", json_boolean(!grant));
	json_field_set(o, "share", json_boolean(i->shares_client));
	json_field_set(o, "tracking", json_boolean(grant && grant->latency_subject.n));
	buf_deinit(&why);
	return o;
}

/* Reads the rules of an exporter once for its imports in a row. */
static json_t *imports_to_json(const struct monitor *m, const struct share_rules *rules, struct slice importer)
{
	json_t *list = json_array();
	for (const struct share_import *i = rules->imports, *end = i + rules->import_count; i < end;) {
		const struct slice name = i->account;
		struct arena arena;
		arena_init(&arena, 0);
		const struct share_rules exporter = account_rules(m, name, &arena);
		for (; i < end && slice_eq(i->account, name); i++)
			json_array_append_new(list, import_to_json(i, &exporter, importer));
		arena_deinit(&arena);
	}
	return list;
}

static json_t *mappings_to_json(const struct share_rules *rules)
{
	json_t *by_source = json_object();
	for (const struct share_mapping *m = rules->mappings; m < rules->mappings + rules->mapping_count; m++) {
		json_t *list = json_array();
		for (size_t i = 0; i < m->destination_count; i++) {
			json_t *o = json_object();
			put_text(o, "subject", m->destinations[i].subject);
			put_i64(o, "weight", m->destinations[i].weight);
			put_text_if_any(o, "cluster", m->destinations[i].cluster);
			json_array_append_new(list, o);
		}
		(void)json_object_setn_new(by_source, (const char *)m->source.p, m->source.n, list);
	}
	return by_source;
}

static void account_put_claims(json_t *o, const struct jwt *claims, int64_t now_s)
{
	json_t *revoked = json_object();
	json_field_set(o, "expired", json_boolean(claims->expires_s && claims->expires_s <= now_s));
	put_text(o, "issuer_key", claims->issuer);
	if (claims->tags.count) json_field_set(o, "tags", texts_to_json(claims->tags.at, claims->tags.count));
	for (size_t i = 0; i < claims->account.revocation_count; i++) {
		const struct jwt_revocation *r = &claims->account.revocations[i];
		const uint64_t until_s = u64_min(r->until_s > 0 ? (uint64_t)r->until_s : 0, INT64_MAX / NS_PER_S);
		(void)json_object_setn_new(
			revoked, (const char *)r->user.p, r->user.n, json_time_new((int64_t)SECONDS(until_s)));
	}
	if (json_object_size(revoked)) (void)json_object_set(o, "revoked_user", revoked);
	json_decref(revoked);
}

void account_put_definition(json_t *o, const struct monitor *m, const struct account *a)
{
	struct arena arena;
	arena_init(&arena, 0);
	const struct share_rules rules = account_rules(m, a->name, &arena);
	if (rules.mapping_count) json_field_set(o, "mappings", mappings_to_json(&rules));
	if (rules.import_count) json_field_set(o, "imports", imports_to_json(m, &rules, a->name));
	if (rules.export_count) json_field_set(o, "exports", json_array());
	for (size_t i = 0; i < rules.export_count; i++)
		json_array_append_new(json_object_get(o, "exports"), export_to_json(&rules.exports[i]));
	if (account_claims(a)) account_put_claims(o, account_claims(a), io_wall_ns(m->io) / (int64_t)NS_PER_S);
	arena_deinit(&arena);
}
