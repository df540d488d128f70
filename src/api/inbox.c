/* SPDX-License-Identifier: Apache-2.0 */
/* An inbox is the subscription `$JS.REPLY.<random>.*`; the last token is the number of the request. */
#include "inbox.h"

static bool api_inbox_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct api_inbox *inbox = CONTAINER_OF(sink, struct api_inbox, sink);
	uint64_t number;
	if (m->to.n || slice_to_u64(slice_from(m->subject, sub->subject.n - 1), &number) != OK) return false;
	inbox->on_answer(inbox, number, m->payload);
	return true;
}

static enum msg_audience api_inbox_audience(struct sink *sink, struct slice reply)
{
	(void)sink;
	(void)reply;
	return MSG_FOR_CLIENTS;
}

void api_inbox_open(struct api_inbox *inbox, struct api *a, struct account *account,
	void (*on_answer)(struct api_inbox *inbox, uint64_t number, struct slice body))
{
	static const struct sink_ops ops = { .deliver = api_inbox_deliver, .audience = api_inbox_audience };
	struct buf subject = { 0 };
	*inbox = (struct api_inbox) { .sink = { &ops }, .sub.sink = &inbox->sink, .on_answer = on_answer };
	buf_printf(&subject, "$JS.REPLY.%016llX.*", (unsigned long long)io_random_u64(a->io));
	enum err e = router_subscribe(&account->router, &inbox->sub, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&subject);
}

void api_inbox_close(struct api_inbox *inbox)
{
	if (sub_is_active(&inbox->sub)) router_unsubscribe(&inbox->sub);
}

void api_inbox_subject(const struct api_inbox *inbox, uint64_t number, struct buf *subject)
{
	buf_append_slice(subject, slice_first(inbox->sub.subject, inbox->sub.subject.n - 1));
	buf_append_u64(subject, number);
}
