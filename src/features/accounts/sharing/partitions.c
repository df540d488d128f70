/* SPDX-License-Identifier: Apache-2.0 */
/* partitions — an import of requests or acks with the name of a station also covers its partitions, while the exporter
 * uses the station by name. No pattern matches only `jobs$1`, `jobs$2` and so on. So such a link has a second sub with
 * a wildcard in the place of the name, and checks each message. */
#include "sharing_internal.h"

#include "thebes/auth_by_name.h"
#include "thebes/auth_delegation.h"

/* Returns the token that could name a station; empty if there is none. The verbs of requests have capitals. */
static struct slice pattern_station(struct slice pattern)
{
	const struct slice request = subject_api_request(pattern);
	struct slice token = ack_short_stream(pattern);
	for (size_t at = 0; request.n && subject_next(request, &at, &token) && !token_is_station_name(token);) {}
	return token_is_station_name(token) ? token : SLICE_NULL;
}

/* Returns the token with this number, from 0, which must exist. */
static struct slice subject_token_at(struct slice subject, size_t number)
{
	struct slice token = SLICE_NULL;
	for (size_t i = 0, at = 0; i <= number; i++) (void)subject_next(subject, &at, &token);
	return token;
}

void link_partitions_open(struct link *l)
{
	const struct slice theirs = buf_slice(&l->names.patterns[SHARE_EXPORTER]),
			   ours = buf_slice(&l->names.patterns[SHARE_IMPORTER]), name = pattern_station(theirs);
	if (name.n == 0) return;
	/* The importer may have another prefix, so the name is counted from the end. */
	const size_t from_end = subject_token_count(slice_from(theirs, (size_t)(name.p - theirs.p)));
	if (from_end >= subject_token_count(ours)) return;
	l->partitions.name_at = subject_token_count(ours) - from_end;
	const struct slice token = subject_token_at(ours, l->partitions.name_at);
	if (!slice_eq(token, name)) return;

	struct buf pattern = { 0 };
	/* Like the sub of a copy, it must attract no messages of other servers. */
	l->partitions.sub =
		(struct sub) { .sink = &l->sink, .is_private = true, .is_of_copy = true, .role = SUB_PASSIVE };
	enum err e = router_subscribe(&l->importer->account->router, &l->partitions.sub,
		subject_respelled(&pattern, ours, token, SLICE("*"), ""), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&pattern);
}

/* Such an import carries the message already. */
static bool link_has_rival(const struct link *l, struct slice subject)
{
	const struct link *other;
	for (size_t at = 0; (other = map_next(&l->importer->links, &at)) != NULL;)
		if (other->is_open && other->kind == SHARE_SERVICE && other->exporter == l->exporter &&
			subject_match(other->sub.subject, subject))
			return true;
	return false;
}

/* The checks of the sender's own server knew only the spelling with the partition. */
static bool link_may_send_named(struct link *l, const struct msg *m, struct slice subject, struct slice target)
{
	const struct auth_session *sender = sink_origin(m->from).session;
	struct msg named = *m;
	named.subject = subject;
	if (sender && auth_denies_subject(sender, subject)) return false;
	return m->reply.n == 0 || guest_may_delegate(l, &named, target);
}

/* Replaces `target`, which has the station's name, by the subject for the exporter. */
static bool link_target_partition(struct link *l, struct slice partition, struct buf *target)
{
	struct account *exporter = l->exporter->account;
	const struct slice named = buf_slice(target), stream = subject_stream(exporter, named);
	struct buf own = { 0 };
	if (!slice_eq(stream, partition_station(partition))) return false;
	(void)subject_respelled(&own, named, stream, partition, "");
	const bool is_own = account_has_named_partition(exporter, partition);
	if (is_own) {
		buf_clear(target);
		buf_append_slice(target, buf_slice(&own));
	}
	const bool is_found = is_own || (ack_print_with_name(target, buf_slice(&own)) &&
						account_takes_named_ack(exporter, buf_slice(target)));
	buf_deinit(&own);
	return is_found;
}

struct slice link_partitions_translate(struct link *l, const struct msg *m, struct buf *target)
{
	const struct slice name = subject_token_at(l->sub.subject, l->partitions.name_at);
	if (m->to.n) return SLICE_NULL;
	const struct slice partition = subject_token_at(m->subject, l->partitions.name_at);
	if (!slice_eq(partition_station(partition), name)) return SLICE_NULL;
	/* The importer may have a station of that name too. */
	if (l->importer->account->user_api && slice_has_prefix(m->subject, SLICE("$JS.API."))) return SLICE_NULL;

	struct buf text = { 0 }, scratch = { 0 };
	const struct slice subject = subject_respelled(&text, m->subject, partition, name, "");
	const struct slice named = share_names_translate(&l->names, SHARE_EXPORTER, subject, &scratch);
	buf_append_slice(target, named);
	const bool may_cross = link_target_partition(l, partition, target) && !link_has_rival(l, m->subject) &&
			       link_may_send_named(l, m, subject, named);
	buf_deinit(&text);
	buf_deinit(&scratch);
	return may_cross ? buf_slice(target) : SLICE_NULL;
}
