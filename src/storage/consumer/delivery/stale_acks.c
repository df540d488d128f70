/* SPDX-License-Identifier: Apache-2.0 */
/* A stream that was put back, or created again, has other messages under the sequences that workers still hold. Their acks
 * must not end those. The subject of an ack has the stored time of its message, which shows the difference.
 *
 * A wrong clock can make a true ack look stale. The message is then delivered again, and that delivery's ack counts,
 * because the leader knows the stored time by then. */
#include "thebes/stale_acks.h"

#include "delivery/acks.h"
#include "delivery/requests.h"
#include "thebes/stream/clock.h"
#include "thebes/stream/epochs.h"

/* Programs that make the subject themselves, from a sequence, fill in a small number or the present time. */
static bool ack_time_is_made_up(const struct consumer *c, int64_t time_ns)
{
	if (time_ns < STORED_TIME_MIN_NS) return true;
	return time_ns >= stream_leader_since_ns(c->set->stream) && !time_is_ahead(time_ns, io_wall_ns(c->set->io));
}

bool pending_ack_is_made_up(const struct pending *p, int64_t time_ns)
{
	return p->stored_ns ? p->stored_ns != time_ns : time_ns < STORED_TIME_MIN_NS;
}

bool ack_precedes_epoch(const struct consumer *c, uint64_t sseq, int64_t time_ns)
{
	struct epochs epochs;
	stream_epochs(c->set->stream, &epochs);
	const struct epoch *epoch = epochs_find(&epochs, sseq);
	return epoch && time_ns < epoch->began_ns;
}

bool consumer_ack_is_stale(const struct consumer *c, const struct pending *p, uint64_t sseq, int64_t time_ns)
{
	if (p && p->sseq != sseq) p = NULL;
	if ((p && p->stored_ns == time_ns) || ack_time_is_made_up(c, time_ns)) return false;
	if (p && p->stored_ns) return true;
	/* A leader whose clock is behind moves time_ns back at the first heartbeat. */
	const int64_t delivered_ns = !p ? 0 : p->first_time_ns > p->time_ns ? p->first_time_ns : p->time_ns;
	if (delivered_ns && time_is_ahead(time_ns, delivered_ns)) return true; /* stored after that delivery */
	return ack_precedes_epoch(c, sseq, time_ns);
}

void consumer_refuse_stale_ack(struct consumer *c, struct slice reply, enum msg_audience audience)
{
	if (reply.n == 0) return;
	consumer_send_status(
		c, (struct reply_to) { reply, audience }, SLICE_NULL, SLICE("NATS/1.0 503 " STALE_ACK_TEXT "\r\n\r\n"));
}
