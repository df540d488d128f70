/* SPDX-License-Identifier: Apache-2.0 */
/* viewer — what a viewer receives. Its own node filters the answers, because the node that prints one may not know the
 * user: it may be behind an import or a leaf connection. */
#include "auth_internal.h"

#include "thebes/auth_viewer.h"

#define ANSWER_PREFIX SLICE("{\"type\":\"io.nats.jetstream.api.v1.")

static enum auth_view session_view(const struct auth_session *s)
{
	return s->permissions ? s->permissions->view : AUTH_NO_VIEWER;
}

bool auth_is_viewer(const struct auth_session *s) { return session_view(s) != AUTH_NO_VIEWER; }
bool auth_hides_payloads(const struct auth_session *s) { return session_view(s) == AUTH_VIEW_METRICS; }

/* ---- which messages ---- */

/* Returns true if a viewer without payloads can have requested this answer. */
static bool answer_has_only_metrics(struct slice answer)
{
	static const struct {
		const char *subject, *type;
	} requests[] = {
#define REQUEST(name, subject, type, ...) { "$JS.API." subject, type "\"" },
#include "thebes/operations.def"
	};
	if (!slice_has_prefix(answer, ANSWER_PREFIX)) return false;
	struct slice type = slice_from(answer, ANSWER_PREFIX.n);
	if (slice_has_prefix(type, SLICE("system_response\""))) return true; /* the refusal of an import */
	for (size_t i = 0; i < COUNT_OF(requests); i++)
		if (slice_has_prefix(type, slice_of_str(requests[i].type)) &&
			station_rights_show_metrics(slice_of_str(requests[i].subject)))
			return true;
	return false;
}

/* A message with a reply subject is a delivery or a request, and so is meant for somebody else. */
bool viewer_accepts(const struct permissions *p, const struct msg *m)
{
	ASSERT(p->view != AUTH_NO_VIEWER);
	if (m->reply.n) return false;
	if (p->view == AUTH_VIEW_PAYLOADS) return true;
	return m->payload.n ? answer_has_only_metrics(m->payload) : m->header.n && header_has_status(m->header);
}

/* ---- which values ---- */

#define MAY_QUOTE "hidden, because it may quote a message"

/* A key that begins with a quote masks a member's value; it cannot match inside a JSON string, whose quotes are escaped.
 * One that begins with a space masks the next word of a sentence. */
static const struct mask {
	struct slice key;
	const char *type; /* the beginning of the answer's type */
	const char *replacement;
	bool quotes_payloads; /* else it is masked for all viewers */
} masks[] = {
	/* A deliver subject has the token of a client's inbox. A reset's guard and the doctor's findings quote it. */
	{ SLICE("\"deliver_subject\":\""), "", "hidden", false },
	{ SLICE("\"thebes_settings\":\""), "", "{}", false },
	{ SLICE(" to the subject "), "doctor_", "(hidden),", false },
	{ SLICE(" to the subject "), "history_events_", "(hidden),", false },
	{ SLICE("\"last_violation\":\""), "", MAY_QUOTE, true },
	/* The errors of a flow are only in the answers for other users, whose inbox the viewer may know. */
	{ SLICE("\"trouble\":\""), "flow_", "the reason is " MAY_QUOTE, true },
	{ SLICE("\"text\":\""), "flow_", MAY_QUOTE, true },
};

static const struct mask *mask_at(struct slice answer, size_t at, enum auth_view view)
{
	for (const struct mask *mask = masks; mask < masks + COUNT_OF(masks); mask++)
		if ((!mask->quotes_payloads || view == AUTH_VIEW_METRICS) &&
			slice_has_prefix(slice_from(answer, at), mask->key) &&
			slice_has_prefix(slice_from(answer, ANSWER_PREFIX.n), slice_of_str(mask->type)))
			return mask;
	return NULL;
}

/* Returns the position of `end` or of the quote that ends the string, or the length of a text that lacks both. */
static size_t mask_value_end(struct slice text, size_t at, uint8_t end)
{
	while (at < text.n && text.p[at] != '"' && text.p[at] != end) at += text.p[at] == '\\' ? 2 : 1;
	return u64_min(at, text.n);
}

bool auth_may_mask(const struct auth_session *s, const struct msg *m)
{
	return s->permissions && (auth_is_viewer(s) || msg_is_consumer_answer(m));
}

bool auth_mask_answer(const struct auth_session *s, const struct msg *m, struct buf *masked)
{
	const struct slice text = m->payload;
	size_t copied = 0;
	if (!auth_may_mask(s, m) || !slice_has_prefix(text, ANSWER_PREFIX)) return false;
	if (!auth_is_viewer(s)) return push_inboxes_hide(s, text, masked);
	for (size_t at = 0; at < text.n; at++) {
		const struct mask *mask =
			text.p[at] == '"' || text.p[at] == ' ' ? mask_at(text, at, session_view(s)) : NULL;
		if (!mask) continue;
		buf_append(masked, text.p + copied, at + mask->key.n - copied);
		buf_append_str(masked, mask->replacement);
		at = copied = mask_value_end(text, at + mask->key.n, mask->key.p[0]);
	}
	if (copied) buf_append_slice(masked, slice_from(text, copied));
	return copied > 0;
}
