/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the consumer that holds back the removal of tombstones. */
#include "delivery/delivery.h"
#include "retention/retention.h"

#include "thebes/consumer_tombstones.h"

/* The ack floor does not pass the messages that a filter excludes until a matching one follows. */
static bool consumer_has_finished_all(struct consumer *c)
{
	return c->pending.map.count == 0 && consumer_is_counted(c) && consumer_num_pending(c) == 0;
}

struct tombstone_reader consumers_slowest_reader(const struct consumers *consumers)
{
	struct tombstone_reader slowest = { .passed_seq = UINT64_MAX };
	struct stream_state stream;
	stream_state(consumers->stream, &stream);

	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		const bool is_reader = c->config.durable || consumer_feeds_source(c);
		if (!is_reader || consumer_is_frozen(c) || c->applied.floor_sseq >= slowest.passed_seq) continue;
		const uint64_t passed_seq = consumer_has_finished_all(c) ? stream.last_seq : c->applied.floor_sseq;
		if (passed_seq < slowest.passed_seq)
			slowest = (struct tombstone_reader) { .passed_seq = passed_seq, .consumer_id = c->id };
	}
	return slowest;
}

struct slice consumers_name_of_id(const struct consumers *consumers, uint32_t id)
{
	const struct consumer *c = consumer_by_id(consumers, id);
	return c ? c->name : SLICE_NULL;
}
