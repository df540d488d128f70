/* SPDX-License-Identifier: Apache-2.0 */
/* A hold lasts until its client releases it, or falls silent. thebes/backup_control.h has the verbs. */
#include "backup/hold.h"

#include "thebes/backup_control.h"
#include "thebes/consumer_owned.h"
#include "thebes/stream/hold.h"

#define SILENCE_MAX_NS SECONDS(15)
#define HOLD_MAX_NS SECONDS(300)
#define SETTLE_MAX_NS SECONDS(2) /* from the start of the hold; a flow whose target refuses stays in its batch */
#define SETTLE_STEP_NS MILLIS(2)

struct hold {
	struct list link;
	struct api *api;
	struct account *account; /* borrowed */
	struct buf stream, prefix;
	struct stream_hold tasks;
	struct sink sink;
	struct sub control;
	struct buf reply; /* of the request that waits; empty: none */
	enum msg_audience audience;
	bool is_released;
	uint64_t began_ns;
	struct io_timer step_timer, silence_timer;
};

static void hold_free(struct hold *h)
{
	stream_hold_end(&h->tasks);
	io_timer_stop(h->api->io, &h->step_timer);
	io_timer_stop(h->api->io, &h->silence_timer);
	router_unsubscribe(&h->control);
	list_remove(&h->link);
	buf_deinit(&h->stream);
	buf_deinit(&h->prefix);
	buf_deinit(&h->reply);
	mem_free(h);
}

void api_holds_end(struct api *a, const struct account *account)
{
	LIST_EACH_SAFE (node, &jetstream_work_of_api(a)->holds) {
		struct hold *h = CONTAINER_OF(node, struct hold, link);
		if (h->account == account) hold_free(h);
	}
}

static void hold_on_silence(struct io_timer *t) { hold_free(CONTAINER_OF(t, struct hold, silence_timer)); }

static bool hold_is_settling(const struct hold *h)
{
	const struct station *s = stations_find(h->api->stations, h->account->name, buf_slice(&h->stream));
	return s && h->tasks.stream && consumers_are_in_batch(station_consumers(s)) &&
	       io_now_ns(h->api->io) - h->began_ns < SETTLE_MAX_NS;
}

static void hold_step(struct io_timer *t)
{
	struct hold *h = CONTAINER_OF(t, struct hold, step_timer);
	if (!h->is_released && hold_is_settling(h)) {
		io_timer_start(h->api->io, t, SETTLE_STEP_NS);
		return;
	}
	h->tasks.is_settled = true;
	struct buf reply = h->reply;
	struct msg m = { .subject = buf_slice(&reply),
		.payload = h->tasks.stream ? SLICE("{\"is_intact\":true}") : SLICE("{\"is_intact\":false}"),
		.account = h->account,
		.audience = h->audience };
	h->reply = (struct buf) { 0 };
	if (h->is_released) hold_free(h);
	if (reply.n) (void)router_publish(&m.account->router, &m);
	buf_deinit(&reply);
}

static bool hold_on_control(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct hold *h = CONTAINER_OF(sink, struct hold, sink);
	struct slice verb = slice_from(m->subject, h->prefix.n + 1);
	(void)sub;
	if (!m->from || m->audience != MSG_FOR_ALL || h->is_released) return true;
	if (io_now_ns(h->api->io) - h->began_ns < HOLD_MAX_NS - SILENCE_MAX_NS)
		io_timer_start(h->api->io, &h->silence_timer, SILENCE_MAX_NS);
	h->is_released = slice_eq(verb, SLICE(BACKUP_RELEASE));
	if (!h->is_released && !slice_eq(verb, SLICE(BACKUP_SETTLE))) return true;
	buf_clear(&h->reply);
	buf_append_slice(&h->reply, m->reply);
	if (m->reply.n) h->audience = sink_audience(m->from, m->reply);
	io_timer_start(h->api->io, &h->step_timer, 0);
	return true;
}

void api_backup_subscribe(const struct api_request *r, struct sub *sub, struct buf *prefix)
{
	struct buf subject = { 0 };
	buf_printf(prefix, "$JS.SNAPSHOT.ACK.%s.%016llX", r->stream, (unsigned long long)io_random_u64(r->api->io));
	buf_printf(&subject, "%s.>", buf_str(prefix));
	enum err e = router_subscribe(&r->account->router, sub, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK); /* a stream name is a valid token */
	buf_deinit(&subject);
}

/* A stream in doubt has no leader, and so no tasks: the answer then has no subject. */
void api_hold_begin(struct api_request *r, struct station *s)
{
	static const struct sink_ops control_ops = { .deliver = hold_on_control };
	struct buf fields = { 0 };
	if (!stream_is_leader(station_stream(s))) {
		if (stream_doubt(station_stream(s)))
			api_answer(r, NULL);
		else
			api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	struct hold *h = NEW(struct hold);
	*h = (struct hold) { .api = r->api,
		.account = r->account,
		.sink = { &control_ops },
		.control.sink = &h->sink,
		.began_ns = io_now_ns(r->api->io),
		.step_timer.fire = hold_step,
		.silence_timer.fire = hold_on_silence };
	buf_append_str(&h->stream, r->stream);
	list_push_back(&jetstream_work_of_api(r->api)->holds, &h->link);
	stream_hold_begin(station_stream(s), &h->tasks);
	api_backup_subscribe(r, &h->control, &h->prefix);
	io_timer_start(r->api->io, &h->silence_timer, SILENCE_MAX_NS);
	json_put_text(&fields, BACKUP_CONTROL_KEY, buf_slice(&h->prefix));
	api_answer(r, &fields);
}
