/* SPDX-License-Identifier: Apache-2.0 */
/* by_name — lets the acks for the partitions of a station by name cross a connection whose login has only the
 * station's name in its permissions (docs/internals/by-name.md). */
#include "leaf_internal.h"

#include "thebes/auth_by_name.h"

struct widening {
	auth_permission_fn *each;
	void *arg;
};

static void permission_widen(void *arg, const char *action, const char *verdict, struct slice entry)
{
	const struct widening *w = arg;
	const struct slice stream = ack_short_stream(entry);
	struct buf wider = { 0 };
	w->each(w->arg, action, verdict, entry);
	if (strcmp(verdict, "allow") != 0 || !token_is_station_name(stream)) return;
	w->each(w->arg, action, verdict, subject_respelled(&wider, entry, stream, SLICE("*"), ""));
	buf_deinit(&wider);
}

void leaf_permissions_each(const struct auth_session *session, auth_permission_fn *each, void *arg)
{
	auth_permissions_each(session, permission_widen, &(struct widening) { each, arg });
}

bool leaf_takes_ack_by_name(struct leaf *l, const struct sub *s, struct slice subject)
{
	struct buf named = { 0 };
	bool takes = ack_print_with_name(&named, subject) &&
		     auth_can_subscribe(&l->session, buf_slice(&named), s->queue, NULL);
	if (takes) {
		named.n = leaf_ack_prefix(buf_slice(&named)).n;
		buf_printf(&named, ">%s%.*s", s->queue.n ? " " : "", SLICE_FMT(s->queue));
		takes = map_get(&l->subs, buf_slice(&named)) != NULL;
	}
	buf_deinit(&named);
	return takes;
}

/* The other side has announced only the name, and alone knows which streams are its partitions. */
struct slice leaf_ack_to_send(struct leaf *l, struct slice subject, struct slice queue, struct buf *text)
{
	const bool needs_name = leaf_subject_is_ack(subject) &&
				!auth_can_subscribe(&l->session, subject, queue, NULL) &&
				ack_print_with_name(text, subject);
	return needs_name ? buf_slice(text) : subject;
}

bool announce_named_acks(struct leaf *l, struct slice reply)
{
	struct buf named = { 0 };
	const bool is_named =
		ack_print_with_name(&named, reply) && account_takes_named_ack(l->home->account, buf_slice(&named));
	const struct slice prefix = leaf_ack_prefix(buf_slice(&named));
	if (is_named && prefix.n) {
		announce_ack_route(l, prefix);
		ack_routes_note(l, prefix);
	}
	buf_deinit(&named);
	return is_named;
}
