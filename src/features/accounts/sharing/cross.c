/* SPDX-License-Identifier: Apache-2.0 */
/* cross — publishes a message in another account. */
#include "sharing_internal.h"

#include "thebes/auth_sender.h"

enum { DEPTH_MAX = 2 * SHARE_CHAIN_MAX + 2, CROSSING_WORK = 4 }; /* a chain, and the way back inside it */

bool subject_may_cross(struct slice subject)
{
	if (subject.p[0] != '_' && subject.p[0] != '$') return true;
	return !slice_has_prefix(subject, RESPONSE_PREFIX) && !slice_has_prefix(subject, SLICE("_GR_.")) &&
	       !slice_has_prefix(subject, SLICE("$GR.")) && !slice_has_prefix(subject, SLICE("$NRG.")) &&
	       !slice_has_prefix(subject, SLICE("$LDS.")) && !slice_has_prefix(subject, SLICE("$memphis_")) &&
	       !slice_eq(subject, AUTH_CALLOUT_SUBJECT) && !subject_is_private_request(subject);
}

struct msg msg_crossed(
	const struct msg *m, struct account *to, struct slice target, bool keeps_trace, struct buf *header)
{
	struct msg out = m->trace && !keeps_trace ? msg_without_trace(m, header) : *m;
	*(m->to.n ? &out.to : &out.subject) = target;
	out.crossed_from = msg_source(m);
	out.account = to;
	out.queues = NULL;
	out.queue_count = 0;
	out.flags &= MSG_RECEIPT | MSG_TRACE_ONLY | MSG_NEEDS_NO_ACK | MSG_MAY_ACK_EARLY;
	out.preview = NULL;
	out.lineage = NULL; /* it names streams and users of the other account */
	return out;
}

bool crossing_publish(struct sharing *s, struct account *from, const struct msg *m)
{
	struct router *r = &m->account->router;
	uint64_t work = r->stats.work;
	if (s->depth >= DEPTH_MAX || msg_target(m).n > SUBJECT_BYTES_MAX) {
		diag_count(s->parts.diag, COUNTER_imports_cut);
		return false;
	}
	s->depth++;
	size_t count = router_publish(r, m);
	s->depth--;
	if (m->account != from) from->router.stats.work += CROSSING_WORK + r->stats.work - work;
	return count > 0;
}

bool crossing_has_interest(struct sharing *s, struct account *in, const struct msg *m, struct slice target)
{
	struct msg crossed = { .subject = m->subject, .reply = m->reply };
	*(m->to.n ? &crossed.to : &crossed.subject) = target;
	if (s->depth >= DEPTH_MAX) return false;
	s->depth++;
	bool has_interest = router_has_receiver(&in->router, &crossed);
	s->depth--;
	return has_interest;
}

/* ---- messages that are no requests ---- */

struct stranger {
	struct sink sink;
	struct sink *origin;
};

static void stranger_slow(struct sink *sink, struct congestion *queue, size_t bytes)
{
	sink_slow(CONTAINER_OF(sink, struct stranger, sink)->origin, queue, bytes);
}

/* A publisher of another account must not choose where a PubAck goes, unless that is back to itself. */
static enum msg_audience stranger_audience(struct sink *sink, struct slice reply)
{
	(void)sink;
	return slice_has_prefix(reply, RESPONSE_PREFIX) ? MSG_FOR_CLIENTS : MSG_FOR_NOBODY;
}

static bool subject_is_of_endpoint(struct slice subject)
{
	return (slice_has_prefix(subject, SLICE("$JS.")) && !slice_has_prefix(subject, SLICE("$JS.EVENT."))) ||
	       slice_has_prefix(subject, SLICE("$SYS.REQ."));
}

bool crossing_forward(struct sharing *s, struct account *from, struct sink *origin, struct msg *m)
{
	static const struct sink_ops ops = { .slow = stranger_slow, .audience = stranger_audience };
	struct stranger stranger = { { &ops }, origin };
	if (subject_is_of_endpoint(msg_target(m))) m->flags |= MSG_NOT_PRIVATE;
	m->from = &stranger.sink;
	bool is_received = crossing_publish(s, from, m);
	m->from = NULL;
	return is_received;
}

/* ---- subs that only show interest ---- */

static bool idle_deliver(struct sink *sink, struct sub *s, const struct msg *m)
{
	(void)sink;
	(void)s;
	(void)m;
	return false;
}

static bool idle_has_interest(struct sink *sink, const struct sub *sub, const struct msg *m)
{
	(void)sink;
	(void)sub;
	(void)m;
	return false;
}

const struct sink_ops idle_sink_ops = { .deliver = idle_deliver, .has_interest = idle_has_interest };
