/* SPDX-License-Identifier: Apache-2.0 */
/* auth_internal — declarations shared by the files of auth.
 *
 *   auth ──> accounts (live as long as auth)
 *     └────> policy (shared by its sessions) ── users ── permissions ── patterns, and a cache of verdicts
 *              └──── a guard for each type of connection (guard.h) */
#ifndef THEBES_AUTH_INTERNAL_H
#define THEBES_AUTH_INTERNAL_H

#include "thebes/auth.h"
#include "thebes/auth_by_name.h"
#include "thebes/auth_delegation.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_revocation.h"
#include "thebes/stored_user.h"
#include "thebes/wire.h"

/* ---- patterns.c ---- */

struct pattern {
	struct slice subject, queue; /* borrowed from the policy's arena; queue empty: any */
};
struct patterns {
	struct pattern *at; /* borrowed from the policy's arena; sorted by patterns_sort */
	size_t count;
	bool is_set; /* an empty list that is set allows nothing; one that is not set allows everything */
};
void patterns_sort(struct patterns *p);
/* Gets a pattern that was found. Returns true to end the search. */
typedef bool pattern_fn(void *arg, const struct pattern *p);
/* Finds the patterns that match a literal subject. Returns true if `found` ended the search. */
bool patterns_match(const struct patterns *p, struct slice literal, pattern_fn *found, void *arg);
/* The same for the patterns that cover a valid subject, which may have wildcards. */
bool patterns_cover(const struct patterns *p, struct slice subject, pattern_fn *found, void *arg);
/* Returns true if a pattern and a valid subject can match the same literal subject. */
bool patterns_overlap(const struct patterns *p, struct slice subject);

/* ---- domain.c ---- */

#define API_PREFIX SLICE("$JS.API.")

/* Appends the pattern that matches under to_prefix what `pattern` matches under from_prefix. Returns false if that is
 * nothing. Prefixes end with a dot. */
bool domain_translate(struct slice from_prefix, struct slice to_prefix, struct slice pattern, struct buf *out);
/* Removes the prefix, which may be empty, before `$KV.`. */
struct slice domain_strip_bucket(struct slice domain_prefix, struct slice subject);

/* ---- permission.c ---- */

struct verdict_entry {
	uint64_t hash;
	uint8_t subject_bytes;
	bool allowed;
	uint8_t subject[54];
};
enum { VERDICT_ENTRIES = 128 };
static_assert(sizeof(struct verdict_entry) == 64, "one cache line");

struct station_globs {
	struct slice *at; /* borrowed from the policy's arena */
	size_t count;
};

struct permissions {
	struct permissions *next;        /* borrowed: next in the policy's list */
	struct verdict_entry *verdicts;  /* owned: VERDICT_ENTRIES entries, allocated at the first publish */
	struct permissions *unsuspended; /* borrowed: what this is a copy of (revocation.c); else NULL */
	uint64_t seed;
	uint64_t digest; /* of the configured entries */
	struct patterns publish_allow, publish_deny, subscribe_allow, subscribe_deny;
	struct station_globs stations[STATION_LISTS];
	struct slice domain_prefix; /* that of the policy */
	enum auth_view view;        /* a viewer sees stations[STATIONS_READ], and its allow lists are empty */
	bool has_station_rights, stays_in_domain;
	bool allow_responses;
	int64_t responses_max, responses_expires_ns; /* negative: no limit */
};
/* Returns true for the subjects of gateways, old and new: servers route replies between clusters with them. */
bool subject_is_gateway(struct slice subject);
/* Checks the allow and deny lists for publishing, without responses. */
bool permissions_allow_publish(struct permissions *p, struct slice subject);
/* Returns true if publishing is allowed to every subject that matches the valid pattern. */
bool permissions_allow_publish_all(const struct permissions *p, struct slice pattern);

/* Returns true if a user with rights on stations may have messages delivered to the subject. */
bool permissions_allow_delivery_to(const struct permissions *p, struct slice subject);

/* ---- requests.c: the checks of auth_requests.h for the API under any prefix. `denied` may be NULL ---- */

/* Returns true if a user with permissions may create the push consumer, acknowledge its messages, or subscribe to its
 * deliver subject by the subscribe list. */
bool session_may_consume_pushed(const struct auth_session *s, const struct auth_consumer *c);
bool permissions_confine(const struct permissions *p, struct slice subject);
bool permissions_allow_record(const struct permissions *p, struct slice stream, struct slice pattern);
bool permissions_only_look_up(const struct permissions *p, struct slice subject, struct slice stream);
/* These return false for an empty prefix. */
bool permissions_deny_request(
	const struct permissions *p, struct slice prefix, const char *request, struct slice first, struct slice second);
bool permissions_deny_consumer(const struct permissions *p, struct slice prefix, struct slice subject,
	const struct auth_consumer *c, struct buf *denied);
bool permissions_deny_gets(const struct permissions *p, struct slice prefix, struct slice subject, struct slice stream,
	struct buf *denied);
bool permissions_hide_messages(
	const struct permissions *p, struct slice prefix, struct slice stream, struct slice subjects);
bool permissions_deny_origin(const struct permissions *p, const struct auth_origin *o);

/* ---- delegation.c, bodies.c ---- */

/* A request on its way to a link. Everything is borrowed. */
struct link_request {
	const struct permissions *permissions;
	enum links_rule rule;
	struct slice subject;       /* as the user has published it */
	struct slice prefix;        /* of that subject; empty if an import has renamed the request itself */
	struct slice request;       /* the subject behind the link, without its prefix */
	struct slice names, stream; /* what follows the subject of the row, and its first token */
};
struct link_request link_request_of(const struct permissions *p, struct slice subject, struct slice target);
/* Returns true if the user may send the related requests VERB NAMES. Without a prefix they may have any subjects. */
bool link_request_allows(const struct link_request *q, const char *verb, struct slice names);
bool link_request_allows_body(const struct link_request *q, struct slice body);

bool subject_is_of_own_api(struct slice domain_prefix, struct slice subject); /* see auth_is_own_api */
/* Returns false for a request to the API of another domain or account that could exceed the permissions. It is checked
 * when it is published, because it may reach a leaf connection through another node, which has no session. */
bool delegation_allows_publish(const struct permissions *p, struct slice subject);
/* Returns true if the subject names the store of MQTT, except for STREAM.INFO under any prefix. That stream has the messages
 * of all topics. Flows, mirrors and queries are checked with these subjects too. */
bool subject_opens_mqtt_store(struct slice subject);
/* Returns true for a request to another domain that only management users may send. */
bool delegation_needs_management(const struct auth_session *s, struct slice subject);

/* ---- by_name.c; the session must have permissions ---- */

/* Returns true if the deny list has the other spelling of a subject about a station by name. */
bool by_name_denies(const struct auth_session *s, struct slice subject);
/* Returns true if the rights on a station by name allow a JetStream request that has its name. */
bool by_name_allows_request(const struct auth_session *s, struct slice subject);
/* Returns true for the name of a station by name that the user is denied to read. */
bool by_name_denies_reading(const struct auth_session *s, struct slice subject);
/* Returns true if an allow entry for the name of a station by name covers this subject of one of its partitions. */
bool by_name_allows_partition(const struct auth_session *s, struct slice subject);
/* Returns the name whose deny entries also apply to the stream; empty if there is none. The session may lack permissions. */
struct slice by_name_denied_as(const struct auth_session *s, struct slice stream);
/* Returns true if a deny entry hides the messages of the station's name from gets. `name` is from by_name_denied_as. */
bool by_name_hides_own_subject(const struct auth_session *s, struct slice name);
/* Appends to the empty `to` the same subject for partition 1. Returns false if the subject names no station by name. */
bool by_name_respell(const struct auth_session *s, struct slice subject, struct buf *to);

/* ---- station_rights.c ---- */

/* Return true if the rights on stations allow every subject that matches `subject`. */
bool station_rights_allow_publish(const struct permissions *p, struct slice subject);
/* The subjects of NATS Streaming (channels.c), for a session with permissions. A publish to a channel is hidden from those
 * who may not subscribe to the channel's name. */
bool streaming_allows_publish(const struct auth_session *s, struct slice subject);
bool streaming_is_inbox(const struct auth_session *s, struct slice subject); /* for the acks of publishes */
bool streaming_may_hide(const struct auth_session *s, struct slice pattern);
bool streaming_hides(const struct auth_session *s, struct slice subject);
bool station_rights_allow_subscribe(const struct permissions *p, struct slice subject);
/* Returns true if the user has any right on the station of the stream. */
bool station_rights_cover_stream(const struct permissions *p, struct slice stream);
/* Returns true if the user may read the group of a delivery. `stream` is the token of its reply subject `ack`. */
bool station_rights_cover_delivery(const struct permissions *p, struct slice stream, struct slice ack);
bool station_rights_deny_reading(const struct permissions *p, struct slice station);
/* Returns true for the subjects of a partition, the dead letters and the groups of such a station. */
bool station_rights_hide(const struct permissions *p, struct slice subject);
/* Returns the last token of `SCHEMA.INFO.<schema>`; empty for other subjects, and without rights on stations. */
struct slice station_rights_schema_read(const struct permissions *p, struct slice subject);
/* Returns true if viewers without payloads have the request, which is a subject without its names. */
bool station_rights_show_metrics(struct slice request);

/* Appends the line of auth_guard_print. */
void station_rights_print_guard(const struct permissions *p, struct buf *to);

/* ---- manage.c ---- */

bool permissions_limit(const struct permissions *p, struct slice subject); /* see auth_is_limited */
/* Returns true for a push consumer of a station that the user manages, but may not read. */
bool permissions_only_manage_pushed(const struct permissions *p, const struct auth_consumer *c);

/* ---- creator.c ---- */

/* Returns true if the user has created the station of this partition, and may write it. */
bool session_created_station(const struct auth_session *s, struct slice stream);
/* Returns true for a request that the permission to manage such a station allows. */
bool creator_allows_request(const struct auth_session *s, struct slice subject);

/* ---- viewer.c ---- */

bool viewer_accepts(const struct permissions *p, const struct msg *m);

/* ---- push_inboxes.c ---- */

bool msg_is_consumer_answer(const struct msg *m);
/* Like auth_mask_answer, for a user with permissions who is no viewer. */
bool push_inboxes_hide(const struct auth_session *s, struct slice answer, struct buf *masked);

/* ---- policy.c ---- */

struct auth_user {
	struct slice name, password;     /* borrowed from the policy's arena */
	struct slice account_name;       /* borrowed from the policy's arena */
	struct account *account;         /* borrowed; set when the policy is applied */
	struct permissions *permissions; /* borrowed from the policy; NULL: all permissions */
	unsigned connection_types;       /* as in struct auth_user_conf */
	bool is_nkey, is_callout_service;
	bool is_single;            /* as in struct auth_user_conf */
	bool has_no_secret;        /* it is in a list of users, and has neither a password nor a key */
	struct slice subject_key;  /* borrowed from the policy's arena; empty unless the user is in policy.subjects */
	bool is_subject_ambiguous; /* another user has the same subject_key */
	bool is_application;       /* a stored user that may not manage users */
};
/* As struct auth_role_conf, in the policy's arena. */
struct auth_role {
	struct slice provider, name, account;
	struct permissions *permissions;
	uint64_t selection_hash;
};
/* An account that has users or roles in the file. */
struct policy_home {
	struct slice account;         /* borrowed from the policy's arena */
	struct permissions *fallback; /* borrowed from the policy: the account's default permissions, or NULL */
};
/* The one user of a policy that was made of a JWT. */
struct auth_grant {
	struct slice text, title, principal; /* borrowed from the policy's arena */
	struct auth_user user;
	int64_t expires_s, max_subscriptions, max_payload;
	uint64_t account_revision, scope_hash; /* of the claims that it was made of */
	struct ip_range *sources;              /* in the arena */
	size_t source_count;
	bool needs_callout; /* the JWT only leads to the authorization service */
	bool is_of_provider;
	bool is_looked_up; /* it was made of stored grants, not by a login */
	bool was_stored, was_stored_by_tag;
};
struct auth_policy {
	uint32_t refs;
	struct auth_policy *file; /* shared (ref) by the policy of a stored user; else NULL */
	struct auth_policy *base; /* the same for a policy with a grant */
	struct auth_grant *grant; /* in the arena; NULL: none */
	struct guard *guards;     /* in the arena, by enum auth_connection_type; only in the policy of a file */
	struct map defaults;      /* account -> struct policy_home, for all accounts with a callout or roles */
	struct arena arena;
	struct map homes;                /* account -> struct policy_home (in the arena) */
	struct map users;                /* name -> struct auth_user (in the arena) */
	struct map accounts;             /* name -> struct auth_account_conf, borrowed during policy_new */
	struct permissions *permissions; /* in the arena: all of them, to free their caches */
	struct map subjects;    /* certificate_subject_key -> struct auth_user; only with has_certificate_users */
	bool maps_certificates; /* at the port for clients; stored users then have no effect at any port */
	bool has_certificate_users, has_memphis_logins; /* as in struct auth_conf */
	struct slice token;                             /* of the top level */
	struct slice domain_prefix; /* `$JS.DOMAIN.API.` in the arena of the file's policy; empty: no domain */
	struct stored_user stored;  /* of a stored user's policy: only its rights, in the arena */
	struct slice decoy; /* a bcrypt hash to check for unknown users, so that they take as long as known ones */
	bool has_nkeys;
	/* In the arena, as in struct auth_conf. */
	struct auth_trusted_key *trusted_keys;
	size_t trusted_key_count;
	struct jwt_texts pinned_accounts;
	struct slice default_sentinel;
	struct auth_role *roles;
	size_t role_count;
	struct auth_suspension *suspensions;
	size_t suspension_count;
	struct {
		struct slice issuer, account;
		struct jwt_texts accounts, users;
		uint64_t timeout_ns;
	} callout;
};
/* Returns one reference, or NULL with the reason in `why`. */
struct auth_policy *policy_new(const struct auth_conf *c, uint64_t seed, struct buf *why);
/* Returns one reference to a policy with only this user, whom stored_user_find returned. NULL: its globs are invalid. */
struct auth_policy *policy_new_stored(
	const struct auth *a, const struct stored_user *from, const struct auth_user **user);
bool policy_has_rights_of(const struct auth_policy *p, const struct stored_user *user);
struct auth_policy *policy_ref(struct auth_policy *p);
void policy_unref(struct auth_policy *p); /* NULL allowed */
const struct auth_user *policy_user(const struct auth_policy *p, struct slice name);
/* The same, or else the user of a port's own `authorization`. */
const struct auth_user *policy_user_of_any_port(const struct auth_policy *p, struct slice name);
/* Returns a user in $G who is not in p->users, or NULL with the reason in `why`. */
struct auth_user *policy_add_port_user(
	struct auth_policy *p, const struct auth_conf *c, const struct auth_port_conf *port, struct buf *why);
/* Memphis SDKs append `$` and the id of the tenant, by default 1. The result is borrowed from `name` or the empty `to`. */
struct slice name_other_spelling(struct buf *to, struct slice name);
/* Returns true if the top level requires no login, because it has no users. */
bool policy_is_empty(const struct auth_policy *p);
/* Returns true if the callout in the file decides about this user, who may be NULL. */
bool policy_delegates(const struct auth_policy *p, const struct auth_user *user);
bool policy_delegates_account(const struct auth_policy *p, struct slice account);
/* Returns one reference to a policy with a zeroed grant. */
struct auth_policy *policy_new_granted(const struct auth *a);
struct permissions *policy_default_permissions(const struct auth_policy *p, struct slice account);
void *policy_alloc(struct auth_policy *p, size_t n); /* zeroed, in the arena */
struct slice policy_copy(struct auth_policy *p, struct slice s);
/* Sets *out to NULL without conf. Returns false only for an error. */
bool permissions_make(struct auth_policy *p, const struct auth_permissions_conf *c, uint64_t seed,
	struct permissions **out, struct buf *why);

/* ---- revocation.c ---- */

/* Compares `next` with the current policy. Returns false with the reason in `why`. */
bool policy_passes_review(
	struct auth *a, const struct auth_policy *next, const struct auth_review *review, struct buf *why);
void policy_suspend(struct auth_policy *p, const struct auth_suspension *suspensions, size_t count);
/* Applies the suspensions of `file` to a user of `p`, which is that policy or has a reference to it. */
void policy_suspend_user(struct auth_policy *p, const struct auth_policy *file, struct auth_user *user);

/* ---- intersection.c ---- */

/* Narrows *own to what `limit` allows too. Both are NULL or live as long as `p`. Returns false for different rights on
 * stations, which are not compared. */
must_check bool permissions_intersect(struct auth_policy *p, struct permissions **own, struct permissions *limit);

/* ---- login.c ---- */

/* Returns true if the rights of the user are those of tokens or JWTs. */
bool user_has_grants(const struct account *account, struct slice name);
/* Opens l->session, unless the account is full or the user may not have this type of connection. */
enum auth_verdict session_open(
	struct auth *a, struct auth_policy *p, const struct auth_user *user, enum auth_how how, struct auth_login *l);
void session_move(struct auth_session *s, struct auth_policy *p, const struct auth_user *user);

/* ---- guard.c ---- */

/* Returns true if the owner of the key has signed the nonce. */
bool credentials_prove_key(const struct auth_credentials *c, struct slice key);

/* ---- trust.c ---- */

struct account_trust {
	struct jwt claims; /* zeroed if the account was deleted, or its JWT cannot be read */
	uint64_t revision; /* rises when the claims or is_valid change */
	bool is_valid, has_share_rules;
};
int64_t trust_now_s(const struct auth *a);
void trust_wake(struct auth *a);
/* Makes sure that accounts and sessions are checked at that time; does nothing for 0. */
void trust_check_at(struct auth *a, int64_t at_s);
void trust_timer_fired(struct io_timer *t);
void account_forget_trust(struct account *account);

/* ---- grant.c ---- */

enum { GRANT_NAME_BYTES_MAX = 255 };

struct grant_parts {
	const struct jwt *user;
	struct account *account;
	bool is_by_callout;
};
struct grant_refusal {
	enum wire_error error; /* for an open connection */
	const char *why;       /* static */
};
static inline struct slice grant_account_name(const struct jwt *user)
{
	return user->issuer_account.n ? user->issuer_account : user->issuer;
}
/* Returns one reference, or NULL. It checks all that does not depend on a connection, except the JWT's signature. */
struct auth_policy *grant_policy_new(const struct grant_parts *g, struct grant_refusal *refusal);
/* Returns those of the signing key's scope, or else the user's own. */
const struct jwt_rights *grant_rights(const struct grant_parts *g);
bool sources_allow(const struct ip_range *sources, size_t count, const struct io_addr *peer);
static inline struct slice grant_user_name(const struct jwt *user, bool is_by_callout)
{
	return is_by_callout && user->name.n ? user->name : user->subject;
}
/* The caller calls jwt_deinit, also after a failure. */
bool grant_parse(struct slice text, bool *is_by_callout, struct slice *account, struct jwt *user);
/* Returns one reference, or NULL. */
struct auth_policy *grant_policy_of_text(struct auth *a, struct slice text, struct grant_refusal *refusal);
/* Narrows the policy to the permissions in another grant of its user, which may be expired or revoked. Returns false if
 * these are not known. */
must_check bool grant_narrow(struct auth_policy *p, struct slice text);
bool grant_session_renew(struct auth *a, struct auth_session *s);
void grant_session_make(struct auth *a, struct auth_policy *p /* taken */, struct auth_session *copy);
static inline struct slice grant_next_word(struct slice *text)
{
	ptrdiff_t blank = slice_find(*text, ' ');
	struct slice word = blank < 0 ? *text : slice_first(*text, (size_t)blank);
	*text = slice_from(*text, word.n + 1);
	return word;
}

/* ---- principal.c ---- */

void grant_set_principal(struct auth_policy *p, struct slice tag, bool is_owner);
/* Sets the principal of a login by JWT. `scope_key` is the signing key that gives the permissions, or empty. */
void grant_tag_permissions(struct auth_policy *p, const struct jwt_permissions *permissions, struct slice scope_key);
/* After a login: lets stored work go on with it. Writes nothing for a user without a stored grant. */
void grant_extend(const struct auth_session *s);
/* Returns one reference, or NULL. */
struct auth_policy *principal_policy_new(struct account *account, struct slice principal, bool is_owner);

/* ---- oidc_login.c ---- */

bool identity_of_grant(struct slice text, struct oidc_identity *who); /* false for other kinds of grants */
/* Returns one reference, or NULL. */
struct auth_policy *identity_policy_new(struct auth *a, const struct oidc_identity *who, struct grant_refusal *refusal);
uint64_t identity_selection(struct slice text); /* the selection_hash by which the token got its role */
/* Returns false, and leaves *v, unless the credentials have a token of a configured issuer, at a port that admits those. */
bool oidc_login(struct auth *a, struct auth_login *l, const struct auth_credentials *c, enum auth_verdict *v);
bool oidc_session_renew(struct auth *a, struct auth_session *s, const struct auth_credentials *c);

/* ---- jwt_login.c, waits.c, zones.c ---- */

enum auth_verdict jwt_login(struct auth *a, struct auth_login *l, const struct auth_credentials *c);
enum auth_verdict callout_login(struct auth_login *l, const struct auth_question *q, struct slice text);
/* Lets the login run again when the account, which may be empty, has changed. Returns false if it has waited enough. */
bool wait_hold(struct auth *a, struct auth_login *l, const struct auth_credentials *c, struct slice account);
/* Sends the login to the authorization service in the account. */
enum auth_verdict wait_ask(
	struct auth *a, struct auth_login *l, const struct auth_credentials *c, struct account *account);
void wait_free(struct auth_wait *w);
void waits_wake(struct auth *a, struct slice account); /* empty: all */
/* Finds the zone's current offset from UTC. ERR_AGAIN: waits_wake follows. ERR_NOT_FOUND. */
enum err zones_offset(struct auth *a, struct slice name, int32_t *offset_s);
void zones_free(struct auth *a);

/* ---- stored_users.c ---- */

/* Returns false if these credentials admit no stored user at their port, whatever the catalogue has. */
bool stored_user_may_log_in(const struct auth *a, const struct auth_credentials *c);
/* Returns the stored user of this name, if the configuration lets it log in; else NULL. */
const struct stored_user *stored_user_find(const struct auth *a, struct slice name);

/* ---- certificate.c ---- */

/* Appends a form of a distinguished name (RFC 4514) that does not depend on the order of its attributes, the case of
 * their types, escapes, and spaces around separators. Returns false if the text is not a distinguished name. */
bool certificate_subject_key(struct buf *key, struct slice subject);
/* Returns the user that auth_credentials.certificate selects, or NULL. */
const struct auth_user *certificate_user(const struct auth_policy *p, struct slice names);

/* ---- replies.c ---- */

/* `memory` is charged for noted subjects; borrowed, may be NULL. */
struct auth_replies *replies_new(uint64_t seed, int64_t max, int64_t expires_ns, struct mem_quota *memory);
void replies_free(struct auth_replies *r); /* NULL allowed */
void replies_note(struct auth_replies *r, struct slice subject, uint64_t now_ns);
/* Returns true if the session may publish to the subject once more, and counts that. */
bool replies_use(struct auth_replies *r, struct slice subject, uint64_t now_ns);

/* ---- secret.c ---- */

#define SECRET_DECOY STORED_USER_NO_HASH

/* Slow by design: for a worker. `hash` must pass auth_is_bcrypt. */
bool secret_matches_bcrypt(struct slice given, struct slice hash);

#endif
