/* SPDX-License-Identifier: Apache-2.0 */
/* jwt — reads and signs the JSON web tokens of NATS, in versions 1 and 2. It checks the form, and that the issuer has
 * signed; whether the issuer is trusted is the caller's decision. Pure functions, for any thread. */
#ifndef THEBES_JWT_H
#define THEBES_JWT_H

#include "thebes/base/ip_range.h"
#include "thebes/nkey.h"

struct json_t; /* jansson's */

enum {
	JWT_BYTES_MAX = 1024 * 1024,
	JWT_USER_BYTES_MAX = 64 * 1024,
	JWT_TEMPLATE_SUBJECTS_MAX = 4096, /* that the templates of one list give */
	JWT_TEMPLATE_BYTES_MAX = 256 * 1024,
};
#define JWT_PREFIX SLICE("eyJ") /* `{"` in base64 */

enum jwt_type { JWT_OTHER, JWT_OPERATOR, JWT_ACCOUNT, JWT_USER, JWT_ACTIVATION, JWT_AUTH_RESPONSE };

struct jwt_texts {
	struct slice *at; /* NULL if the member is absent */
	size_t count;
};
bool jwt_texts_contain(const struct jwt_texts *texts, struct slice text);

enum jwt_list { JWT_PUBLISH_ALLOW, JWT_PUBLISH_DENY, JWT_SUBSCRIBE_ALLOW, JWT_SUBSCRIBE_DENY, JWT_LISTS };
struct jwt_permissions {
	struct jwt_texts lists[JWT_LISTS];
	bool has_responses;
	int64_t responses_max, responses_expires_ns;
};

struct jwt_hours {
	int32_t start_s, end_s; /* since midnight */
};

/* What a user may do, by its own claims or by the template of a scope. A limit of -1 is none. */
struct jwt_rights {
	struct jwt_permissions permissions;
	struct ip_range *sources;
	struct jwt_hours *hours;
	size_t source_count, hours_count;
	struct slice zone; /* of the hours; empty: that of the server */
	struct jwt_texts connection_types;
	int64_t max_subscriptions, max_payload;
	bool is_bearer, needs_proxy;
	bool is_empty; /* nothing is set, as a scope demands of its users */
};

struct jwt_signing_key {
	struct slice key;
	const struct jwt_rights *scope; /* NULL: the key may give any rights */
	uint64_t scope_hash;            /* changes with the scope; 0 without one */
};

struct jwt_revocation {
	struct slice user; /* or `*` */
	int64_t until_s;   /* JWTs that were issued up to then are revoked */
};

struct jwt_storage {
	int64_t replicas; /* of the streams to which the limits apply; 0: any */
	int64_t max_memory, max_store, max_streams, max_consumers, max_ack_pending;
	int64_t memory_max_stream_bytes, store_max_stream_bytes;
	bool max_bytes_required;
};

struct jwt_account {
	int64_t max_connections, max_leaf_nodes, max_subscriptions, max_payload;
	bool refuses_bearers;
	struct jwt_storage *tiers; /* none: the account has no JetStream */
	struct jwt_signing_key *signing_keys;
	struct jwt_revocation *revocations; /* sorted by user */
	size_t tier_count, signing_key_count, revocation_count;
	struct jwt_permissions default_permissions;
	struct jwt_texts callout_users, callout_accounts; /* no users: the account has no callout */
	struct slice callout_xkey;
};

struct jwt {
	struct arena arena; /* owns everything that the struct points to */
	enum jwt_type type;
	int64_t version;
	struct slice payload; /* the claims in base64url, without the signature that makes them a credential */
	struct slice issuer, subject, name, audience, issuer_account;
	struct jwt_texts tags;
	int64_t issued_s, expires_s, not_before_s; /* since 1970; 0: not set */
	union {
		struct {
			struct jwt_texts signing_keys;
			struct slice system_account;
			bool needs_signing_key; /* its own key may not sign accounts */
		} operator;
		struct jwt_account account;
		struct jwt_rights user;
		struct {
			struct slice user_jwt, error;
		} response;
		struct jwt_texts deleted_accounts; /* of JWT_OTHER */
	};
};

/* Reads a token and verifies its signature. After false, *why is a static phrase that can follow "the JWT", and *j is
 * zeroed. */
must_check bool jwt_decode(struct jwt *j, struct slice text, const char **why);
/* The same for a payload alone, which proves nothing. */
must_check bool jwt_read_payload(struct jwt *j, struct slice payload, const char **why);
/* Returns the part between the two dots; empty if the text has not three parts. */
struct slice jwt_payload(struct slice text);
void jwt_deinit(struct jwt *j); /* also for a zeroed one */
/* Returns all claims, also those that struct jwt lacks. The caller releases them. */
struct json_t *jwt_json(const struct jwt *j);
/* Appends a token of version 2 with the JSON object `claims`. */
void jwt_encode(struct buf *to, const struct nkey_pair *issuer, struct slice claims);

/* Returns false before `nbf`, and from `exp` on. */
bool jwt_is_current(const struct jwt *j, int64_t now_s);
bool jwt_is_revoked(const struct jwt_account *account, struct slice user, int64_t issued_s);
/* Returns NULL if the account has no such key. */
const struct jwt_signing_key *jwt_signing_key_find(const struct jwt_account *account, struct slice key);

/* Replaces `{{name()}}`, `{{tag(team)}}` and the like in the permissions of a scope. `arena` owns the new texts. Returns
 * false for an unknown function, a deny entry that gives no valid subject, or too large a result. */
must_check bool jwt_template_expand(
	struct jwt_permissions *permissions, const struct jwt *user, const struct jwt *account, struct arena *arena);

/* Returns the seconds for which the hours still allow a connection; 0 if they do not. `local_s`: the time since 1970,
 * plus the offset of the zone. */
int64_t jwt_hours_left_s(const struct jwt_rights *rights, int64_t local_s);

#endif
