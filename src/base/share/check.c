/* SPDX-License-Identifier: Apache-2.0 */
/* check — decides whether rules are valid, and whether an export grants an import. */
#include "thebes/account_hash.h"
#include "thebes/jwt.h"
#include "thebes/share.h"
#include "thebes/subject_transform.h"
#include "thebes/wire.h"

enum { SEARCH_STEPS_MAX = 64 * 1024 }; /* imports that the search for one cycle looks at */

static bool refuse(struct buf *why, const char *reason)
{
	buf_append_str(why, reason);
	return false;
}

/* `position` counts from 1. Returns an empty slice if the subject has no such token. */
static struct slice token_at(struct slice subject, int64_t position)
{
	struct slice token = SLICE_NULL;
	size_t at = 0;
	for (int64_t i = 0; i < position; i++)
		if (!subject_next(subject, &at, &token)) return SLICE_NULL;
	return token;
}

/* ---- exports and mappings ---- */

static bool rule_subject_check(struct slice subject, struct buf *why)
{
	if (!subject_is_valid(subject)) return refuse(why, "the subject is invalid");
	return !subject_has_account_hash(subject) || refuse(why, ACCOUNT_HASH_REFUSAL);
}

bool share_export_check(const struct share_export *e, struct buf *why)
{
	if (!rule_subject_check(e->subject, why)) return false;
	if (e->subject.n > SHARE_SUBJECT_BYTES_MAX) return refuse(why, "the subject is longer than 1,024 bytes");
	if (e->token_position && !slice_eq(token_at(e->subject, e->token_position), SLICE("*")))
		return refuse(why, "account_token_position must be the position of a * in the subject");
	if (e->kind == SHARE_STREAM && (e->response || e->threshold_ns || e->latency_subject.n || e->allows_trace))
		return refuse(why, "only a service has a response type, a threshold, latency and allow_trace");
	if (e->threshold_ns < 0) return refuse(why, "the response threshold is negative");
	if (e->latency_subject.n == 0) return true;
	if (!subject_is_literal(e->latency_subject))
		return refuse(why, "the subject for latency must be valid and without wildcards");
	return (e->latency_percent >= 0 && e->latency_percent <= 100) ||
	       refuse(why, "sampling must be between 1 and 100");
}

bool share_mapping_check(const struct share_mapping *m, struct buf *why)
{
	if (!rule_subject_check(m->source, why)) return false;
	if (m->destination_count > SHARE_DESTINATIONS_MAX) return refuse(why, "it has more than 256 destinations");
	for (size_t i = 0; i < m->destination_count; i++) {
		const struct share_destination *d = &m->destinations[i];
		int64_t total = d->weight;
		if (d->weight < 0 || d->weight > 100) return refuse(why, "a weight must be between 0 and 100");
		for (const struct share_destination *earlier = m->destinations; earlier < d; earlier++) {
			if (slice_eq(earlier->subject, d->subject)) return refuse(why, "a destination is named twice");
			if (slice_eq(earlier->cluster, d->cluster)) total += earlier->weight;
		}
		if (total > 100) return refuse(why, "the weights add up to more than 100");
		struct subject_transform *t = subject_transform_new(m->source, d->subject, why);
		if (!t) return false;
		subject_transform_free(t);
	}
	return true;
}

/* ---- grants ---- */

static bool export_is_public(const struct share_export *e)
{
	return e->account_count == 0 && !e->needs_token && e->token_position == 0;
}

static bool export_has_revoked(const struct share_export *e, struct slice importer, int64_t issued_s)
{
	for (size_t i = 0; i < e->revocation_count; i++) {
		const struct jwt_revocation *r = &e->revocations[i];
		if (r->until_s >= issued_s && (slice_eq(r->user, importer) || slice_eq(r->user, SLICE("*"))))
			return true;
	}
	return false;
}

static bool export_admits(const struct share_export *e, const struct share_import *i, struct slice importer)
{
	if (e->token_position) {
		struct slice token = token_at(i->subject, e->token_position);
		return slice_eq(token, importer) && subject_is_literal(token);
	}
	if (e->needs_token) return i->activation.issuer.n && !export_has_revoked(e, importer, i->activation.issued_s);
	for (size_t k = 0; k < e->account_count; k++)
		if (slice_eq(e->accounts[k], importer)) return true;
	return e->account_count == 0;
}

/* An export of exactly this subject decides alone, and a restriction of it wins over a public repetition. */
static unsigned export_rank(const struct share_export *e, const struct share_import *i)
{
	if (e->kind != i->kind) return 0;
	if (slice_eq(e->subject, i->subject)) return export_is_public(e) ? 2 : 3;
	return subject_is_subset(i->subject, e->subject);
}

const struct share_export *share_grant_find(
	const struct share_rules *exporter, const struct share_import *i, struct slice importer, struct buf *why)
{
	const struct share_export *found = NULL;
	unsigned best = 0;
	ASSERT(subject_is_valid(i->subject));
	for (size_t k = 0; k < exporter->export_count; k++) {
		const struct share_export *e = &exporter->exports[k];
		unsigned rank = export_rank(e, i);
		if (rank == 0 || rank < best) continue;
		if (rank > best) found = NULL;
		best = rank;
		if (!found && export_admits(e, i, importer)) found = e;
	}
	if (!found)
		buf_printf(why, "account %.*s does not export it%s", SLICE_FMT(i->account),
			best ? " to this account" : "");
	return found;
}

/* ---- cycles ---- */

struct search {
	const struct share_import *start;
	share_rules_fn *find;
	void *arg;
	size_t steps;
	struct buf ignored;
};

static bool import_overlaps(struct search *s, const struct share_import *i, struct slice subject)
{
	struct share_names names;
	buf_clear(&s->ignored);
	if (!share_names_init(&names, i, &s->ignored)) return false;
	bool overlaps = subject_overlaps(buf_slice(&names.patterns[SHARE_IMPORTER]), subject);
	share_names_deinit(&names);
	return overlaps;
}

/* Returns true if the first tokens differ, which spares most imports a closer look. */
static bool import_is_apart(const struct share_import *i, struct slice subject)
{
	uint8_t own = (i->local.n ? i->local : i->subject).p[0], other = subject.p[0];
	return own != other && !strchr("*>${", own) && !strchr("*>", other);
}

/* Follows the exporter's own imports that supply the subject. Returns a static reason, or NULL. */
static const char *search_follow(struct search *s, const struct share_import *from, size_t depth)
{
	const struct share_rules *rules = s->find(s->arg, from->account);
	if (depth > SHARE_CHAIN_MAX) return "it begins a chain of more than 32 imports, or leads into a cycle";
	for (size_t k = 0; rules && k < rules->import_count; k++) {
		const struct share_import *next = &rules->imports[k];
		if (++s->steps > SEARCH_STEPS_MAX) return "it leads to too many further imports";
		if (next->kind != from->kind || next->subject.n == 0 || import_is_apart(next, from->subject) ||
			!import_overlaps(s, next, from->subject))
			continue;
		const char *problem = next == s->start ? "the import forms a cycle" : search_follow(s, next, depth + 1);
		if (problem) return problem;
	}
	return NULL;
}

/* The subject that must be unique among the imports from one account. */
static struct slice import_key(const struct share_import *i)
{
	return i->kind == SHARE_SERVICE && i->local.n ? i->local : i->subject;
}

bool share_import_check(
	const struct share_rules *rules, const struct share_import *i, share_rules_fn *find, void *arg, struct buf *why)
{
	struct share_names names;
	ASSERT(i >= rules->imports && i < rules->imports + rules->import_count);
	if (!share_names_init(&names, i, why)) return false;
	share_names_deinit(&names);
	for (const struct share_import *earlier = rules->imports; earlier < i; earlier++)
		if (earlier->kind == i->kind && slice_eq(import_key(earlier), import_key(i)) &&
			slice_eq(earlier->account, i->account))
			return refuse(why, "it repeats an earlier import");
	struct search s = { .start = i, .find = find, .arg = arg };
	const char *problem = search_follow(&s, i, 1);
	buf_deinit(&s.ignored);
	return !problem || refuse(why, problem);
}

/* ---- comparing; tokens and revocations are left out, because the configuration file has none ---- */

static bool exports_equal(const struct share_export *a, const struct share_export *b)
{
	if (a->account_count != b->account_count) return false;
	for (size_t i = 0; i < a->account_count; i++)
		if (!slice_eq(a->accounts[i], b->accounts[i])) return false;
	return a->kind == b->kind && slice_eq(a->subject, b->subject) && a->token_position == b->token_position &&
	       a->response == b->response && a->threshold_ns == b->threshold_ns &&
	       slice_eq(a->latency_subject, b->latency_subject) && a->latency_percent == b->latency_percent &&
	       a->allows_trace == b->allows_trace;
}

static bool imports_equal(const struct share_import *a, const struct share_import *b)
{
	return a->kind == b->kind && slice_eq(a->account, b->account) && slice_eq(a->subject, b->subject) &&
	       slice_eq(a->local, b->local) && a->shares_client == b->shares_client &&
	       a->allows_trace == b->allows_trace;
}

static bool mappings_equal(const struct share_mapping *a, const struct share_mapping *b)
{
	if (!slice_eq(a->source, b->source) || a->destination_count != b->destination_count) return false;
	for (size_t i = 0; i < a->destination_count; i++) {
		const struct share_destination *x = &a->destinations[i], *y = &b->destinations[i];
		if (!slice_eq(x->subject, y->subject) || !slice_eq(x->cluster, y->cluster) || x->weight != y->weight)
			return false;
	}
	return true;
}

bool share_rules_equal(const struct share_rules *a, const struct share_rules *b)
{
	bool are_equal = a->export_count == b->export_count && a->import_count == b->import_count &&
			 a->mapping_count == b->mapping_count && slice_eq(a->trace_subject, b->trace_subject) &&
			 a->trace_percent == b->trace_percent;
	for (size_t i = 0; are_equal && i < a->export_count; i++)
		are_equal = exports_equal(&a->exports[i], &b->exports[i]);
	for (size_t i = 0; are_equal && i < a->import_count; i++)
		are_equal = imports_equal(&a->imports[i], &b->imports[i]);
	for (size_t i = 0; are_equal && i < a->mapping_count; i++)
		are_equal = mappings_equal(&a->mappings[i], &b->mappings[i]);
	return are_equal;
}
