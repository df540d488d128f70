/* SPDX-License-Identifier: Apache-2.0 */
/* The information about a push consumer has its deliver subject, which is often a client's inbox. Clients need it to
 * bind to the consumer, and to update it. For other users their own node hides the token, as it does for viewers. */
#include "auth_internal.h"

#include "thebes/base/inbox_tokens.h"

#define CONSUMER_ANSWER_PREFIX SLICE("{\"type\":\"io.nats.jetstream.api.v1.consumer_")
#define CONSUMER_FIRST_KEY "\"stream_name\":\""

/* Deliveries have a reply subject, and direct gets a header: a stored message stays as it is. */
bool msg_is_consumer_answer(const struct msg *m)
{
	return !m->reply.n && slice_has_prefix(m->payload, CONSUMER_ANSWER_PREFIX) &&
	       !header_get(m->header, SLICE("Nats-Stream")).n;
}

/* Returns the position after `key`, or the length of a text without it. */
static size_t info_find(struct slice text, const char *key)
{
	const uint8_t *found = memmem(text.p, text.n, key, strlen(key));
	return found ? (size_t)(found - text.p) + strlen(key) : text.n;
}

/* Returns the text from `at` to the next quote. */
static struct slice info_string_at(struct slice text, size_t at)
{
	const struct slice rest = slice_from(text, at);
	const ptrdiff_t end = slice_find(rest, '"');
	return slice_first(rest, end < 0 ? 0 : (size_t)end);
}

/* `info` is the text of one consumer, from the name of its stream on. */
static bool info_is_shown(const struct auth_session *s, struct slice info)
{
	const struct auth_consumer c = { .stream = info_string_at(info, 0),
		.name = info_string_at(info, info_find(info, "\"name\":\"")),
		.filter = info_string_at(info, info_find(info, "\"filter_subject\":\"")),
		.deliver_subject = info_string_at(info, info_find(info, "\"deliver_subject\":\"")),
		.is_durable = info_find(info, "\"durable_name\":\"") < info.n };
	return !c.deliver_subject.n || session_may_consume_pushed(s, &c);
}

bool push_inboxes_hide(const struct auth_session *s, struct slice answer, struct buf *masked)
{
	struct buf room = { 0 };
	size_t copied = 0;
	for (size_t at = info_find(answer, CONSUMER_FIRST_KEY); at < answer.n;) {
		const struct slice rest = slice_from(answer, at);
		const struct slice info = slice_first(rest, info_find(rest, CONSUMER_FIRST_KEY));
		if (!info_is_shown(s, info)) {
			buf_append(masked, answer.p + copied, at - copied);
			buf_append_slice(masked, inbox_tokens_hide(info, &room));
			copied = at + info.n;
		}
		at += info.n;
	}

	if (copied) buf_append_slice(masked, slice_from(answer, copied));
	buf_deinit(&room);
	return copied > 0;
}
