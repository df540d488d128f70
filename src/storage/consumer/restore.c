/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and replaces consumers from stored state: from a checkpoint, and from the records of a backup or a region. */
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "retention/retention.h"
#include "state/capture.h"
#include "state/parts.h"
#include "state/records.h"

static struct consumer *restore_head(struct consumers *consumers, uint32_t id, struct slice v, bool is_record)
{
	struct stored_head h;
	if (!stored_head_parse(&h, v)) return NULL;
	if (is_record && !h.config.is_local) locals_vacate(consumers, slice_of_str(h.config.name));
	if (consumers_find(consumers, slice_of_str(h.config.name))) {
		consumer_config_deinit(&h.config);
		return NULL;
	}

	struct consumer *c = consumer_make(consumers, id);
	consumer_restore_head(c, &h, is_record);
	consumer_set_config(c, &h.config);
	return c;
}

/* Returns the consumer, or NULL if the value is invalid or the name is taken. With `is_record` a local group gives way. */
static struct consumer *consumers_restore_chunk(
	struct consumers *consumers, uint32_t id, uint32_t chunk, struct slice v, bool is_record)
{
	struct consumer *c = consumer_by_id(consumers, id);
	if (chunk == 0) return c ? NULL : restore_head(consumers, id, v, is_record);
	if (!c) return NULL;

	consumer_restore_chunk(c, chunk, v, is_record);
	consumer_watch(c);
	return c;
}

void consumers_restore(struct consumers *consumers, struct slice key, struct slice v)
{
	uint32_t id, chunk;
	if (!capture_key_parse(key, &id, &chunk)) return;
	if (id == 0)
		interest_restore(consumers, v);
	else
		(void)consumers_restore_chunk(consumers, id, chunk, v, false);
}

/* ---- records ---- */

/* Leaders begin to serve the consumer with its last record. */
void consumer_apply_restore(struct consumers *consumers, uint32_t id, struct slice in)
{
	if (in.n < 8) return;
	struct consumer *c = consumers_restore_chunk(consumers, id, le32_get(in.p), slice_from(in, 8), true);
	if (!c) return;
	consumer_mark_changed(c);
	if (le32_get(in.p + 4)) consumer_fit_ahead(c);
	if (le32_get(in.p + 4) == RESTORE_LAST_WITH_RESENT) consumer_fit_resent(c);
	if (le32_get(in.p + 4) && consumers->leading) consumer_lead(c, true);
}

/* Call it after records have moved the position. */
static void consumer_adopt_position(struct consumer *c)
{
	c->log.proposed_cseq = c->leader.sent_cseq = c->applied.delivered_cseq;
	c->leader.sent_sseq = c->applied.delivered_sseq;
	c->leader.resent_from = 0;
	c->leader.has_taken_parts = c->set->leading;
	new_msgs_forget(c);
	consumer_pending_changed(c);
	consumer_watch(c);
	consumer_mark_changed(c);
}

void consumer_apply_parts(struct consumer *c, struct slice record)
{
	lanes_free(c);
	if (consumer_take_parts(c, record)) consumer_adopt_position(c);
}

static void consumer_take_config(struct consumer *c, struct stored_head *h)
{
	if (consumer_has_config_text(c, h->json)) return;
	pending_mark_off_filter(c, consumer_top_seq(c));
	consumer_push_end(c);
	consumer_set_config(c, &h->config);
	if (c->set->leading) consumer_lead(c, true);
}

void consumer_apply_head(struct consumer *c, struct slice record)
{
	struct stored_head h;
	if (!stored_head_parse_record(&h, record)) return;

	if (slice_eq_str(c->name, h.config.name) && !c->config.is_local && !h.config.is_local) {
		lanes_free(c);
		consumer_replace_positions(c, &h);
		consumer_take_config(c, &h);
		consumer_adopt_position(c);
	}
	consumer_config_deinit(&h.config);
}
