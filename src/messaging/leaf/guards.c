/* SPDX-License-Identifier: Apache-2.0 */
/* A subscription to an inbox outlasts its user's right to read. A consumer behind a leaf connection would take it for a
 * receiver, and send it messages that are then dropped. So two Thebes servers send each other the guards of their
 * interest (docs/internals/senders.md), in a line before that of the interest:
 *
 *   LS+ _GR_.guards.<in hexadecimal>
 *
 * The rights of the connection itself restrict the guards further. */
#include "leaf_internal.h"

#include "thebes/auth_receive.h"

#define GUARDS_PREFIX SLICE("_GR_.guards.")
enum { LEAF_GUARDS_BYTES_MAX = 8192 }; /* an interest with more has none */

/* ---- the interest of this side ---- */

/* The other side is not told of rights on stations, so it would deliver to subjects to which it may not publish. */
static bool leaf_drops_deliveries_to(struct leaf *l, struct slice subject)
{
	return l->session.permissions && !auth_tracks_replies(&l->session) && subject_is_literal(subject) &&
	       !auth_can_publish(&l->session, subject, l->ping.input_ns);
}

void leaf_guards_print(
	struct leaf *l, struct slice subject, struct slice queue, sub_filter_fn *announces, struct buf *to)
{
	if (!l->other.is_thebes) return;
	if (leaf_drops_deliveries_to(l, subject))
		buf_append_slice(to, AUTH_GUARD_OF_NOTHING);
	else
		router_guards_print_selected(&l->home->account->router, subject, queue, announces, l, to);
	if (to->n > LEAF_GUARDS_BYTES_MAX) buf_clear(to);
}

void leaf_guards_send(struct leaf *l, struct slice guards)
{
	struct buf line = { 0 };
	buf_printf(&line, "LS+ %.*s", SLICE_FMT(GUARDS_PREFIX));
	hex_encode(&line, guards);
	buf_append_slice(&line, WIRE_CRLF);
	conn_write(&l->conn, buf_slice(&line));
	buf_deinit(&line);
}

/* ---- the interest of the other side ---- */

bool leaf_guards_receive(struct leaf *l, struct slice subject)
{
	if (!slice_has_prefix(subject, GUARDS_PREFIX)) return false;
	const struct slice digits = slice_from(subject, GUARDS_PREFIX.n);
	buf_clear(&l->next_guards);
	if (digits.n > 2 * (size_t)LEAF_GUARDS_BYTES_MAX || !hex_decode(&l->next_guards, digits))
		buf_clear(&l->next_guards);
	return true;
}

static struct slice leaf_sub_guards(const struct sub *s)
{
	return buf_slice(&CONTAINER_OF((uintptr_t)s, struct leaf_sub, sub)->guards);
}

bool leaf_sub_allows(const struct sub *s, const struct msg *m) { return auth_guards_allow(leaf_sub_guards(s), m); }

void leaf_print_guard(struct sink *sink, const struct sub *s, struct buf *to)
{
	const struct leaf *l = CONTAINER_OF(sink, struct leaf, sink);
	struct buf own = { 0 };
	if (!subject_is_literal(s->subject)) return;
	if (l->state != LEAF_OPEN || !leaf_rules_allow(&l->sends, s->subject) ||
		!auth_can_subscribe(&l->session, s->subject, s->queue, NULL)) {
		buf_append_slice(to, AUTH_GUARD_OF_NOTHING);
		return;
	}
	auth_guard_print(&l->session, s->subject, &own);
	auth_guards_restrict(buf_slice(&own), leaf_sub_guards(s), LEAF_GUARDS_BYTES_MAX, to);
	buf_deinit(&own);
}

void leaf_on_rights(struct leaf *l)
{
	struct leaf_sub *s;
	/* A watcher may close the connection, which frees the subs. */
	for (size_t at = 0; l->state == LEAF_OPEN && (s = map_next(&l->subs, &at)) != NULL;)
		router_rights_changed(&s->sub);
	if (l->state == LEAF_OPEN) announce_again(l);
}
