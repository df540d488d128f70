/* SPDX-License-Identifier: Apache-2.0 */
/* Messages that were stored since the consumer reached the end of the stream. The interest index names them, so a
 * thousand consumers that wait for messages of their own do not search all new messages.
 *
 *   reached the end ─> complete ─stored─> seqs ─delivered─> …
 *                        └─ NEW_MSGS_MAX are known, and one more is stored ─> search from that one on */
#include "delivery/deliver.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"

enum { NEAR_SEQS = 32 }; /* reads messages at most so far apart together, which passes those between them */

void new_msgs_forget(struct consumer *c)
{
	c->reader.scanned_to = 0;
	c->reader.new_msgs = (struct new_msgs) { 0 };
}

void new_msgs_reached_end(struct consumer *c) { c->reader.new_msgs.is_complete = true; }

void new_msgs_stored(struct consumer *c, uint64_t seq)
{
	struct new_msgs *m = &c->reader.new_msgs;
	if (!m->is_complete || seq <= c->leader.sent_sseq || seq < consumer_first_new_seq(c)) return;
	if (m->count < NEW_MSGS_MAX) {
		m->seqs[(m->head + m->count++) % NEW_MSGS_MAX] = seq;
		return;
	}
	m->is_complete = false;
	c->reader.scanned_to = u64_max(c->reader.scanned_to, seq);
}

static uint64_t new_msg_at(const struct new_msgs *m, uint32_t i) { return m->seqs[(m->head + i) % NEW_MSGS_MAX]; }

bool new_msgs_first(struct consumer *c, uint64_t *seq, uint32_t *count)
{
	struct new_msgs *m = &c->reader.new_msgs;
	while (m->count &&
		(new_msg_at(m, 0) <= c->leader.sent_sseq || !stream_is_live(c->set->stream, new_msg_at(m, 0)))) {
		m->head = (m->head + 1) % NEW_MSGS_MAX;
		m->count--;
	}
	if (m->count == 0) return false;
	*seq = new_msg_at(m, 0);
	*count = 1;
	while (*count < m->count && new_msg_at(m, *count) - new_msg_at(m, *count - 1) <= NEAR_SEQS) (*count)++;
	return true;
}
