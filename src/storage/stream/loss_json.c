/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/loss_json.h"

#include "thebes/json_writer.h"

void group_loss_json_print(struct buf *b, const struct group_loss *loss)
{
	json_put_u64(b, "lost", loss->count);
	json_begin_array(b, "lost_ranges");
	for (unsigned i = 0; i < loss->range_count; i++) {
		json_begin_object(b, NULL);
		json_put_u64(b, "first", loss->ranges[i].first);
		json_put_u64(b, "last", loss->ranges[i].last);
		json_end_object(b);
	}
	json_end_array(b);
}
