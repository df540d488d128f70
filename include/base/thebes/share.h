/* SPDX-License-Identifier: Apache-2.0 */
/* share — the exports, imports and subject mappings of one account as plain data, from the configuration file or from a
 * JWT, and the checks of both. Pure functions; thebes/sharing.h applies the rules to messages. */
#ifndef THEBES_SHARE_H
#define THEBES_SHARE_H

#include "thebes/base.h"

struct jwt;
struct jwt_revocation;

enum {
	SHARE_ENTRIES_MAX = 4096,  /* exports of an account, and imports */
	SHARE_MAPPINGS_MAX = 1024, /* of an account */
	SHARE_DESTINATIONS_MAX = 256,
	SHARE_WILDCARDS_MAX = 32, /* `*` in the subject of an import */
	SHARE_CHAIN_MAX = 32,     /* imports in a row */
	SHARE_SUBJECT_BYTES_MAX = 1024,
};

enum share_kind { SHARE_STREAM, SHARE_SERVICE };
enum share_response { SHARE_SINGLETON, SHARE_STREAMED, SHARE_CHUNKED };

struct share_export {
	enum share_kind kind;
	struct slice subject;
	const struct slice *accounts; /* that may import it; none: all */
	size_t account_count;
	bool needs_token;
	const struct jwt_revocation *revocations; /* of activation tokens, by importer */
	size_t revocation_count;
	int64_t token_position; /* from 1: the token that must be the importer's name; 0: none */
	/* of a service */
	enum share_response response;
	int64_t threshold_ns;         /* 0: two minutes */
	struct slice latency_subject; /* empty: latency is not reported */
	int64_t latency_percent;      /* 0: as the request's tracing headers decide */
	bool allows_trace;
};

/* An activation token whose signature, importer and subject are checked. */
struct share_activation {
	struct slice issuer; /* empty: there is no token */
	int64_t issued_s, expires_s, not_before_s;
};

struct share_import {
	enum share_kind kind;
	struct slice account, subject; /* of the exporter */
	struct slice local;            /* with `*`, `$1` or `{{wildcard(1)}}`; empty: the same as `subject` */
	struct share_activation activation;
	bool shares_client; /* of a service */
	bool allows_trace;  /* of a stream */
};

struct share_destination {
	struct slice subject, cluster;
	int64_t weight; /* percent */
};
struct share_mapping {
	struct slice source;
	struct share_destination *destinations;
	size_t destination_count;
};

/* Everything that it points to belongs to an arena of its maker. */
struct share_rules {
	struct share_export *exports;
	struct share_import *imports;
	struct share_mapping *mappings;
	size_t export_count, import_count, mapping_count;
	struct slice trace_subject; /* empty: none */
	int64_t trace_percent;
};
static inline bool share_rules_are_empty(const struct share_rules *r)
{
	return r->export_count + r->import_count + r->mapping_count + r->trace_subject.n == 0;
}
bool share_rules_equal(const struct share_rules *a, const struct share_rules *b);

/* Reads the rules of an account JWT. Returns false, and appends the reason, if they make the JWT invalid. Verifies the
 * signature of each activation token, so the JWT should be trusted. */
must_check bool share_rules_of_jwt(
	struct share_rules *rules, const struct jwt *account, struct arena *arena, struct buf *why);
/* The same for a caller that only needs the verdict, and whether there are any rules. */
must_check bool share_jwt_is_valid(const struct jwt *account, bool *has_rules, struct buf *why);

/* ---- checks; each appends a reason to `why` if it fails ---- */

must_check bool share_export_check(const struct share_export *e, struct buf *why);
must_check bool share_mapping_check(const struct share_mapping *m, struct buf *why);
/* Returns the export that grants the import, or NULL. If the export needs a token, the caller checks its issuer and its
 * times. */
const struct share_export *share_grant_find(
	const struct share_rules *exporter, const struct share_import *i, struct slice importer, struct buf *why);
/* Returns NULL for an unknown account. */
typedef const struct share_rules *share_rules_fn(void *arg, struct slice account);
/* Refuses an import of `rules` that repeats an earlier one, leads back to itself, or begins too long a chain. */
must_check bool share_import_check(const struct share_rules *rules, const struct share_import *i, share_rules_fn *find,
	void *arg, struct buf *why);

/* ---- the two names of an import ---- */

enum share_side { SHARE_EXPORTER, SHARE_IMPORTER };
struct share_names {
	struct buf patterns[2];                   /* owned; by enum share_side */
	uint8_t captures[2][SHARE_WILDCARDS_MAX]; /* for each `*` of a pattern: which `*` of the other one fills it */
	bool are_equal;
};
/* After false, *n needs no share_names_deinit. */
must_check bool share_names_init(struct share_names *n, const struct share_import *i, struct buf *why);
void share_names_deinit(struct share_names *n);
/* Returns the name on the side `to` for a subject that matches the pattern of the other side. The result is `subject`
 * itself, or the content of `scratch`, which must be empty. */
struct slice share_names_translate(
	const struct share_names *n, enum share_side to, struct slice subject, struct buf *scratch);

#endif
