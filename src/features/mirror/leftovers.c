/* SPDX-License-Identifier: Apache-2.0 */
/* A feed deletes its durable consumer when its source is removed. But no feed runs just after a start or during an election,
 * and the consumer would then keep the origin's messages for ever. So the node that removes the source deletes it too. */
#include "feed.h"

static bool source_may_have_durable(
	const struct stations *t, const struct station *s, const struct stream_source *source)
{
	if (source->has_consumer || feed_find(t, s, source->id)) return false;
	if (source->is_external) return true;
	const struct station *origin = stations_find(t, station_account(s)->name, slice_of_str(source->name));
	const struct stream_config *c = origin ? stream_catalogue_config(station_stream(origin)) : NULL;
	return c && (c->retention != STREAM_LIMITS || c->stages.keys.is_on);
}

/* A node without a replica does not know the generation, which is 1 unless the origin was created again. */
void mirror_leftovers_list(
	struct buf *list, const struct stations *t, const struct station *s, const struct stream_config *next)
{
	const struct stream_config *c = stream_catalogue_config(station_stream(s));
	struct buf key = { 0 };
	for (const struct stream_source *source = c->sources; source < c->sources + c->source_count; source++) {
		if ((next && stream_source_find(next, source->id)) || !source_may_have_durable(t, s, source)) continue;
		uint64_t generation = stream_origin(station_stream(s), source_origin(source)).generation;
		buf_clear(&key);
		source_consumer_key_print(&key, s, source->id);
		source_api_subject_print(list, source, "CONSUMER.DELETE");
		buf_append_byte(list, '.');
		source_consumer_name_print(list, buf_slice(&key), c->is_mirror, u64_max(generation, 1));
		buf_append_byte(list, '\n');
	}
	buf_deinit(&key);
}

void mirror_leftovers_delete(const struct stations *t, struct account *account, struct slice list)
{
	struct local_client client = { 0 };
	if (list.n == 0) return;
	local_open_as_server(&client, t->locals, account);
	for (ptrdiff_t end; (end = slice_find(list, '\n')) >= 0; list = slice_from(list, (size_t)end + 1))
		(void)local_publish(&client, &(struct local_msg) { .subject = slice_first(list, (size_t)end),
						     .reply = SLICE("$JSC.R.none") });
	local_close(&client);
}
