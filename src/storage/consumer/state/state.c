/* SPDX-License-Identifier: Apache-2.0 */
/* Finds consumers, and derives from the applied state where each one stands in its stream. */
#include "state/state.h"

#include "thebes/wire.h"

/* ---- the consumers of a stream ---- */

struct consumer *consumers_find(const struct consumers *consumers, struct slice name)
{
	return map_get(&consumers->by_name, name);
}

struct consumer *consumer_by_id(const struct consumers *consumers, uint32_t id)
{
	return map_get(&consumers->by_number, slice_of(&id, sizeof id));
}

/* Each watch and each ordered consumer takes an id, so a busy stream may use up all of them. They begin again then. */
uint32_t consumers_new_id(struct consumers *consumers)
{
	while (consumers->id_next == 0 || consumer_by_id(consumers, consumers->id_next)) consumers->id_next++;
	return consumers->id_next++;
}

bool consumers_need_group(const struct consumers *consumers)
{
	const struct stream_config *config = consumers->stream ? stream_config(consumers->stream) : NULL;
	return config && config->stages.needs_group && config->retention == STREAM_INTEREST;
}

bool consumers_need_msg_meta(const struct consumers *consumers)
{
	return stream_config(consumers->stream)->retention != STREAM_LIMITS;
}

void consumer_mark_changed(struct consumer *c)
{
	c->capture.dirty = true;
	c->capture.captured = false;
}

/* ---- the messages of a consumer ---- */

bool consumer_matches(const struct consumer *c, struct slice subject)
{
	for (size_t i = 0; i < c->config.filter_count; i++)
		if (subject_match(c->filters[i], subject)) return true;
	return c->config.filter_count == 0;
}

bool consumer_has_filters_of(const struct consumer *c, const struct consumer_config *config)
{
	bool same = c->config.filter_count == config->filter_count;
	for (size_t i = 0; same && i < config->filter_count; i++)
		same = strcmp(c->config.filters[i], config->filters[i]) == 0;
	return same;
}

uint64_t consumer_first_new_seq(const struct consumer *c)
{
	return c->config.deliver_policy == DELIVER_LAST_PER_SUBJECT ? c->applied.last_per_subject_bound : 0;
}

bool consumer_will_deliver(const struct consumer *c, uint64_t seq, struct slice subject)
{
	return seq < consumer_first_new_seq(c) ? seq_set_has(&c->applied.last_per_subject, seq)
					       : consumer_matches(c, subject);
}

const struct dead_letter *consumer_dead_letter(const struct consumer *c, uint64_t sseq)
{
	return c->set->dead_letters ? dead_letters_find(c->set->dead_letters, c->name, sseq) : NULL;
}

bool consumer_is_resent(const struct consumer *c, uint64_t sseq)
{
	const struct dead_letter *l = consumer_dead_letter(c, sseq);
	return l && l->resent_ns;
}

uint64_t live_mask_of(const void *stream, uint64_t first) { return stream_live_mask(stream, first); }

/* ---- positions ---- */

void consumer_update_floor(struct consumer *c)
{
	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (!p->logged || diag_fault(c->set->diag, FAULT_bug_floor_ahead)) continue;
		c->applied.floor_sseq = u64_max(c->applied.floor_sseq,
			u64_min(p->sseq - 1, c->applied.delivered_sseq)); /* resent ones may be ahead */
		c->applied.floor_cseq = u64_max(c->applied.floor_cseq, p->cseq - 1);
		return;
	}
	c->applied.floor_sseq = c->applied.delivered_sseq;
	c->applied.floor_cseq = c->applied.delivered_cseq;
}

/* Deliveries are logged later than they are sent, so the logged floor may be too low. Everything below the first
 * pending message is finished. */
void consumer_ack_floor(const struct consumer *c, uint64_t *cseq, uint64_t *sseq)
{
	*cseq = c->leader.sent_cseq;
	*sseq = c->leader.sent_sseq;
	if (list_is_empty(&c->pending.by_seq)) return;
	const struct pending *first = CONTAINER_OF(c->pending.by_seq.next, struct pending, link_by_seq);
	*cseq = u64_max(
		c->applied.floor_cseq, first->cseq - u64_min(first->cseq, 1)); /* a skipped message may have 0 */
	*sseq = u64_max(c->applied.floor_sseq, u64_min(first->sseq - 1, c->leader.sent_sseq));
}

void consumer_fit_ahead(struct consumer *c)
{
	struct stream_state stream;
	if (c->applied.ahead.highest_sseq == 0) return;
	stream_state(c->set->stream, &stream);
	ahead_limit(&c->applied.ahead, stream.last_seq);
	seq_set_keep(&c->applied.ahead.taken, live_mask_of, c->set->stream);
	ahead_advance(&c->applied.ahead, c->applied.delivered_sseq);
}
