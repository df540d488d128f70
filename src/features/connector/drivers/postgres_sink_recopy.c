/* SPDX-License-Identifier: Apache-2.0 */
/* A copy that waits at a change would never reach the truncate of `flow recopy` behind it. So it skips the changes of that
 * table from the sessions of the source that began before the request. That needs no record, and covers resent dead letters. */
#include <jansson.h>

#include "postgres_sink.h"

static bool table_is_recopied(const struct driver *d, const struct buf *name, const struct stamp *stamp)
{
	const json_t *time = name->n ? json_object_getn(d->recopies, (const char *)name->p, name->n) : NULL;
	return stamp->session_us < (uint64_t)json_integer_value(time);
}

/* The headers have the table's name before the flow's edits, and only the payload has that of a partition's root. */
bool sink_change_is_replaced(struct sink_write *w, size_t at)
{
	const struct flow_msg *msg = &w->msgs[at];
	struct stamp stamp;
	if (!w->driver->recopies || !w->planner.takes_changes ||
		!stamp_parse(connector_header_find(msg->header, POSTGRES_STAMP_HEADER), &stamp) ||
		stamp.session_us >= recopy_latest_us(w->driver))
		return false;

	struct buf name = { 0 };
	buf_printf(&name, "%.*s.%.*s", SLICE_FMT(connector_header_find(msg->header, "Postgres-Schema")),
		SLICE_FMT(connector_header_find(msg->header, "Postgres-Table")));
	bool is_replaced = table_is_recopied(w->driver, &name, &stamp);
	if (!is_replaced) {
		buf_clear(&name);
		postgres_row_print_origin(&name, &w->planner, msg);
		is_replaced = table_is_recopied(w->driver, &name, &stamp);
	}
	if (is_replaced && !w->postgres->sink.has_skipped)
		driver_log(w->driver, "table %s is copied afresh, so its earlier changes are skipped", buf_str(&name));
	w->postgres->sink.has_skipped |= is_replaced;
	buf_deinit(&name);
	return is_replaced;
}
