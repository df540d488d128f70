/* SPDX-License-Identifier: Apache-2.0 */
/* leaf_rules — the subjects that may cross a leaf connection, apart from the permissions of a login. Part of the module
 * leaf; gateways use it too. */
#ifndef THEBES_LEAF_RULES_H
#define THEBES_LEAF_RULES_H

#include "thebes/account_hash.h"
#include "thebes/diag.h"
#include "thebes/object_routes.h"
#include "thebes/router.h"
#include "thebes/wire.h"

/* Zeroed: everything is allowed. */
struct leaf_rules {
	struct buf allow, deny; /* patterns, each after a u16 with its length */
	bool has_allow;
};
void leaf_rules_deinit(struct leaf_rules *r);
/* Adds "subject" or "subject queue". The rules do not know queues, so the second form allows the subject, and denies
 * nothing. An invalid subject matches nothing. */
void leaf_rules_add(struct leaf_rules *r, bool is_allow, struct slice entry);
/* Denies an entry of `deny_imports` or `deny_exports`, with its functions replaced. */
void leaf_rules_deny_expanded(struct leaf_rules *r, struct slice entry, struct leaf_account_names names);
/* Replaces the functions in the deny list. */
void leaf_rules_expand(struct leaf_rules *r, struct leaf_account_names names);
static inline bool leaf_rules_are_empty(const struct leaf_rules *r) { return !r->has_allow && r->deny.n == 0; }
/* Returns true if a message with this subject may cross. */
bool leaf_rules_allow(const struct leaf_rules *r, struct slice literal);
/* Returns true if a message that matches the valid pattern may cross, as far as single entries show. */
bool leaf_rules_allow_some(const struct leaf_rules *r, struct slice pattern);

/* Returns true for the subjects and patterns that cross no leaf connection: those of the servers themselves, of the
 * Memphis SDKs, and of JetStream without a domain. For object stores see thebes/object_routes.h. */
bool leaf_subject_is_local(struct slice subject, bool is_system_account);
/* Returns true for a request to the cluster of NATS Streaming with this id, which may be NULL. */
bool leaf_subject_is_of_streaming(struct slice subject, const char *cluster_id);
enum { LOGGED_SUBJECT_BYTES_MAX = 256 };
/* Calls object_routes_apply for a message from another server, and logs what an operator must know. The message may be
 * published only with OBJECT_PASSES. */
enum object_verdict leaf_route_object(struct object_routes *routes, const struct object_sender *link, struct diag *diag,
	struct slice *subject, struct buf *text);
/* Returns true for the subjects of acks and of answers to flow control. */
static inline bool leaf_subject_is_ack(struct slice subject)
{
	return subject.n && subject.p[0] == '$' &&
	       (slice_has_prefix(subject, SLICE("$JS.ACK.")) || slice_has_prefix(subject, SLICE("$JS.FC.")));
}
/* Returns `$JS.ACK.stream.consumer.` or the same with FC; empty if the subject is too short. */
struct slice leaf_ack_prefix(struct slice subject);

/* A server with gateways may put `_GR_.CLUSTER.SERVER.` before a reply subject. It knows the way back without it too. */
enum { RETURN_PATH_BYTES = sizeof "_GR_.123456.123456." - 1 };
static inline bool leaf_subject_has_return_path(struct slice subject)
{
	return subject.n > RETURN_PATH_BYTES && slice_has_prefix(subject, SLICE("_GR_."));
}
/* Returns true for the reply subjects of clients, backups and imported services. */
bool leaf_reply_is_inbox(const struct account *account, struct slice reply);
/* Returns false unless the reply subject of a message from another server is an inbox or an ack. Removes a return path,
 * and turns `reply@subject` into a consumer's delivery. */
must_check bool leaf_reply_accept(struct msg *m);

#endif
