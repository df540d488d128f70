/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/leaf_rules.h"

#include "thebes/auth_by_name.h"
#include "thebes/leaf_protocol.h"

void leaf_rules_deinit(struct leaf_rules *r)
{
	buf_deinit(&r->allow);
	buf_deinit(&r->deny);
	r->has_allow = false;
}

void leaf_rules_add(struct leaf_rules *r, bool is_allow, struct slice entry)
{
	struct slice subject = leaf_word_next(&entry);
	struct buf *list = is_allow ? &r->allow : &r->deny;
	r->has_allow |= is_allow;
	if (subject.n > UINT16_MAX || !subject_is_valid(subject) || (!is_allow && leaf_word_next(&entry).n)) return;
	le16_put(buf_reserve(list, 2), (uint16_t)subject.n);
	list->n += 2;
	buf_append_slice(list, subject);
}

void leaf_rules_deny_expanded(struct leaf_rules *r, struct slice entry, struct leaf_account_names names)
{
	struct buf expanded = { 0 };
	(void)account_hash_expand(&expanded, entry, names);
	leaf_rules_add(r, false, buf_slice(&expanded));
	buf_deinit(&expanded);
}

void leaf_rules_expand(struct leaf_rules *r, struct leaf_account_names names)
{
	struct buf list = r->deny;
	r->deny = (struct buf) { 0 };
	for (size_t at = 0; at < list.n; at += 2 + (size_t)le16_get(list.p + at))
		leaf_rules_deny_expanded(r, slice_of(list.p + at + 2, le16_get(list.p + at)), names);
	buf_deinit(&list);
}

static bool rules_list_has(const struct buf *list, struct slice subject, bool (*fits)(struct slice, struct slice))
{
	for (size_t at = 0; at < list->n; at += 2 + (size_t)le16_get(list->p + at))
		if (fits(slice_of(list->p + at + 2, le16_get(list->p + at)), subject)) return true;
	return false;
}

static bool rules_deny_partition(const struct leaf_rules *r, struct slice literal)
{
	struct buf ack = { 0 };
	if (!r->deny.n || !ack_print_with_partition(&ack, literal)) return false;
	const bool is_denied = rules_list_has(&r->deny, buf_slice(&ack), subject_match);
	buf_deinit(&ack);
	return is_denied;
}

bool leaf_rules_allow(const struct leaf_rules *r, struct slice literal)
{
	return (!r->has_allow || rules_list_has(&r->allow, literal, subject_match)) &&
	       !rules_list_has(&r->deny, literal, subject_match) && !rules_deny_partition(r, literal);
}

static bool rules_entry_covers(struct slice entry, struct slice pattern) { return subject_is_subset(pattern, entry); }

bool leaf_rules_allow_some(const struct leaf_rules *r, struct slice pattern)
{
	return (!r->has_allow || rules_list_has(&r->allow, pattern, subject_overlaps)) &&
	       !rules_list_has(&r->deny, pattern, rules_entry_covers);
}

bool leaf_subject_is_local(struct slice subject, bool is_system_account)
{
	if (subject.n == 0 || subject.p[0] != '$') return slice_has_prefix(subject, SLICE("_GR_."));
	return slice_has_prefix(subject, SLICE("$JS.API.")) || slice_has_prefix(subject, SLICE("$KV.")) ||
	       slice_has_prefix(subject, SLICE("$OBJ.")) || slice_has_prefix(subject, SLICE("$NRG.")) ||
	       slice_has_prefix(subject, SLICE("$GR.")) || slice_has_prefix(subject, SLICE("$memphis_")) ||
	       (is_system_account && slice_has_prefix(subject, SLICE("$JSC.")));
}

/* The subjects of the protocol are `_STAN.VERB.CLUSTER[.…]`. Those under `_STAN.acks.` are inboxes. */
bool leaf_subject_is_of_streaming(struct slice subject, const char *cluster_id)
{
	struct slice verb, cluster;
	size_t at = strlen("_STAN.");
	return cluster_id && slice_has_prefix(subject, SLICE("_STAN.")) && subject_next(subject, &at, &verb) &&
	       subject_next(subject, &at, &cluster) && slice_eq_str(cluster, cluster_id);
}

enum object_verdict leaf_route_object(struct object_routes *routes, const struct object_sender *link, struct diag *diag,
	struct slice *subject, struct buf *text)
{
	const enum object_verdict verdict = object_routes_apply(routes, link, subject, text);
	if (verdict == OBJECT_AMBIGUOUS)
		diag_warn_seldom(diag,
			"A message of %.*s to \"%.*s\" is not stored: that side has an object store of the same name. "
			"Rename one of them to write to this one through its domain",
			SLICE_FMT(link->cluster), SLICE_FMT(slice_first(*subject, LOGGED_SUBJECT_BYTES_MAX)));
	if (verdict == OBJECT_DIVERTED)
		diag_warn_seldom(diag,
			"A put of %.*s is refused: it has used an object store of that name in another domain "
			"meanwhile",
			SLICE_FMT(link->cluster));
	if (verdict == OBJECT_CROWDED)
		diag_warn_seldom(diag,
			"%.*s uses more than %d object stores through domains: messages to the least recent one are "
			"dropped until its next get",
			SLICE_FMT(link->cluster), OBJECT_ROUTES_MAX);
	return verdict == OBJECT_CROWDED ? OBJECT_PASSES : verdict;
}

bool leaf_reply_accept(struct msg *m)
{
	struct slice ack, stored_subject;
	if (leaf_subject_has_return_path(m->reply)) m->reply = slice_from(m->reply, RETURN_PATH_BYTES);
	if (leaf_reply_split(m->reply, &ack, &stored_subject)) {
		m->to = m->subject;
		m->subject = stored_subject;
		m->reply = ack;
		return true;
	}
	return leaf_subject_is_ack(m->reply) || leaf_reply_is_inbox(m->account, m->reply);
}

bool leaf_reply_is_inbox(const struct account *account, struct slice reply)
{
	return slice_has_prefix(reply, SLICE("$JS.SNAPSHOT.ACK.")) || slice_has_prefix(reply, SLICE("_R_.")) ||
	       (auth_can_reply(reply) && !account_is_sdk_subject(account, reply));
}

struct slice leaf_ack_prefix(struct slice subject)
{
	enum { ACK_TOKENS = 4 };
	size_t dots = 0;
	for (size_t i = 0; i < subject.n; i++)
		if (subject.p[i] == '.' && ++dots == ACK_TOKENS) return slice_first(subject, i + 1);
	return SLICE_NULL;
}
