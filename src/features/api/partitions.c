/* SPDX-License-Identifier: Apache-2.0 */
/* Clients count the partitions of a station by asking for one after the other. The answer "not found" therefore names
 * the next one that exists, so that a missing partition does not hide those behind it. */
#include "thebes/api_request.h"
#include "thebes/station_index.h"

void api_later_partition_print(struct buf *b, const struct api_request *r)
{
	const struct stations *stations = r->api->stations;
	const char *dollar = strrchr(r->stream, '$');
	uint64_t asked, number, next = STATION_PARTITIONS_MAX + 1;
	if (!dollar || slice_to_u64(slice_of_str(dollar + 1), &asked) != OK) return;
	struct slice prefix = slice_of(r->stream, (size_t)(dollar + 1 - r->stream));
	const struct sorted_array partitions = stations_named(stations, r->account->name, prefix);
	r->account->router.stats.work += partitions.count / 4;
	for (size_t i = 0; i < partitions.count; i++) {
		const struct station *s = partitions.items[i];
		if (slice_to_u64(slice_from(station_stream_name(s), prefix.n), &number) != OK) continue;
		if (number > asked && number < next && !station_is_restoring(s)) next = number;
	}
	if (next <= STATION_PARTITIONS_MAX) json_put_u64(b, "later_partition", next);
}
