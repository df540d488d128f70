/* SPDX-License-Identifier: Apache-2.0 */
/* Clients count the partitions of a station by asking for one after the other. The answer "not found" therefore names
 * the next one that exists, so that a missing partition does not hide those behind it. */
#include "thebes/api_request.h"

void api_later_partition_print(struct buf *b, const struct api_request *r)
{
	const struct stations *stations = r->api->stations;
	const char *dollar = strrchr(r->stream, '$');
	uint64_t asked, number, next = STATION_PARTITIONS_MAX + 1;
	if (!dollar || slice_to_u64(slice_of_str(dollar + 1), &asked) != OK) return;
	struct slice prefix = slice_of(r->stream, (size_t)(dollar + 1 - r->stream));
	const struct station *s;
	r->account->router.stats.work += stations->by_name.count / 4;
	for (size_t at = 0; (s = map_next(&stations->by_name, &at)) != NULL;) {
		struct slice name = station_stream_name(s);
		if (!slice_has_prefix(name, prefix) || slice_to_u64(slice_from(name, prefix.n), &number) != OK)
			continue;
		if (number > asked && number < next && stations_find(stations, r->account->name, name) == s)
			next = number;
	}
	if (next <= STATION_PARTITIONS_MAX) json_put_u64(b, "later_partition", next);
}
