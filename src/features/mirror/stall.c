/* SPDX-License-Identifier: Apache-2.0 */
/* A consumer that seems to have stopped may be lost, or its deliveries may wait in a slow link. A new consumer would
 * discard those, and put the same messages behind them. So the feed keeps its subscription and queries the consumer.
 * The answers take the way of the deliveries: if they arrive and nothing else does, the consumer has really stopped.
 * Their content does not matter. Only a feed that gets no answers decides by time, and doubles that time. */
#include "feed.h"

#include "thebes/backoff.h"

#define QUERY_AFTER_NS (2 * SOURCE_HEARTBEAT_NS)
#define QUERY_PAUSE_NS (SOURCE_HEARTBEAT_NS * 9 / 10) /* doubled while there is no answer */
#define QUERY_PAUSE_MAX_NS SECONDS(4)
#define UNQUERIED_STALL_NS (4 * SOURCE_HEARTBEAT_NS) /* the link is down, or does not allow the query */
#define QUERIED_STALL_NS SECONDS(180)                /* the query may be dropped silently */
#define STALL_MAX_NS SECONDS(1800)
#define STEADY_NS SECONDS(30) /* ends the doubling for a busy origin, which is never idle */

void feed_note_progress(struct feed *f)
{
	struct feed_stall *stall = &f->stall;
	const uint64_t now_ns = io_now_ns(feed_io(f));
	if (f->phase != FEED_RECEIVING || now_ns - stall->since_ns >= UNQUERIED_STALL_NS)
		stall->steady_since_ns = now_ns;
	if (now_ns - stall->steady_since_ns >= STEADY_NS) stall->timeout_count = 0;

	stall->since_ns = now_ns;
	stall->query_due_ns = stall->since_ns + QUERY_AFTER_NS;
	stall->query_count = stall->answer_count = 0;
	stall->lacks_responders = false;
	if (local_sub_is_active(&stall->answers)) local_unsubscribe(&stall->answers);
}

static bool stall_has_heartbeats(const struct feed *f)
{
	return f->heard_at_ns > f->stall.since_ns && io_now_ns(feed_io(f)) - f->heard_at_ns < QUERY_AFTER_NS;
}

/* A new consumer has a new window, and shows the true lag. */
static void stall_replace_consumer(struct feed *f)
{
	if (stall_has_heartbeats(f)) {
		f->is_unanswered = true;
		feed_fail(
			f, JS_OK, "the origin does not get the answers to its flow control: import or allow $JS.FC.>");
	} else if (!f->queue.is_refused) {
		feed_fail(f, JS_OK, "the origin sends neither messages nor heartbeats");
	}
	feed_reconnect(f);
}

/* Answers that arrive together count once, because no heartbeat was due between them. */
static void stall_on_answer(struct local_sub *sub, const struct local_msg *m)
{
	struct feed *f = CONTAINER_OF(sub, struct feed, stall.answers);
	struct feed_stall *stall = &f->stall;
	const uint64_t now_ns = io_now_ns(feed_io(f));
	ASSERT(f->phase == FEED_RECEIVING);
	stall->lacks_responders = m->status != 0;
	if (m->status || (stall->answer_count && now_ns - stall->answered_at_ns < QUERY_PAUSE_NS)) return;

	stall->answered_at_ns = now_ns;
	stall->query_due_ns = 0;
	stall->query_count = 0;
	if (++stall->answer_count >= FEED_PROBLEM_COUNT) stall_replace_consumer(f);
}

static void stall_on_answers_end(struct local_sub *sub, enum err why)
{
	(void)sub; /* the next query subscribes again */
	(void)why;
}

static void stall_send_query(struct feed *f)
{
	struct feed_stall *stall = &f->stall;
	struct local_client *client = &f->task->client;
	if (!local_sub_is_active(&stall->answers)) {
		feed_print_inbox(&stall->answer_subject, f, "$JSC", "R");
		stall->answers = (struct local_sub) { .on_msg = stall_on_answer, .on_end = stall_on_answers_end };
		const enum err e =
			local_subscribe(client, &stall->answers, buf_slice(&stall->answer_subject), SLICE_NULL);
		ASSERT(e == OK);
	}

	struct buf subject = { 0 };
	source_api_subject_print(&subject, f->source, "CONSUMER.INFO");
	buf_printf(&subject, ".%s", f->session.consumer);
	const struct local_msg query = { .subject = buf_slice(&subject), .reply = buf_slice(&stall->answer_subject) };
	stall->lacks_responders = local_publish_to_responders(client, &query) != OK;
	stall->query_due_ns =
		io_now_ns(feed_io(f)) + backoff_delay(stall->query_count++, QUERY_PAUSE_NS, QUERY_PAUSE_MAX_NS);
	buf_deinit(&subject);
}

void feed_check_stall(struct feed *f)
{
	struct feed_stall *stall = &f->stall;
	const uint64_t now_ns = io_now_ns(feed_io(f));
	const uint64_t first_ns = stall->lacks_responders ? UNQUERIED_STALL_NS : QUERIED_STALL_NS;
	if (now_ns - stall->since_ns >= backoff_delay(stall->timeout_count, first_ns, STALL_MAX_NS)) {
		if (!stall_has_heartbeats(f)) stall->timeout_count++; /* else no message is on its way */
		stall_replace_consumer(f);
	} else if (now_ns >= stall->query_due_ns) {
		stall_send_query(f);
	}
}
