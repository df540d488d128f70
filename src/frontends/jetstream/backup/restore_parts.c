/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of a large consumer follow the messages in an archive, and are proposed as they arrive. The consumer is created
 * before the first one, and begins to run with the other consumers (restore.c). */
#include "backup/restore.h"
#include "thebes/consumer_parts.h"
#include "thebes/json.h"
#include "thebes/stream/memory.h"

#include <jansson.h>

static bool consumer_backup_has_name(const struct consumer_backup *b, struct slice name)
{
	json_t *config = json_loads(b->config, 0, NULL);
	const bool has_name = slice_eq(json_get_slice(config, "name"), name);
	json_decref(config);
	return has_name;
}

static struct consumer_backup *restore_find_large_consumer(const struct restore *w, struct slice name)
{
	LIST_EACH (at, &w->consumers) {
		struct consumer_backup *b = CONTAINER_OF(at, struct consumer_backup, link);
		if (b->has_parts && b->config && consumer_backup_has_name(b, name)) return b;
	}
	return NULL;
}

/* Each record waits for the one before it, so none is missing if the log refuses one. */
enum err restore_take_parts(struct restore *w, struct station *s, const struct archive_item *item)
{
	struct consumer_backup *b = restore_find_large_consumer(w, item->name);
	struct slice rest = slice_from(item->text, w->parts_at);
	if (!b) return ERR_CORRUPT;
	struct js_error why;
	if (!stream_may_grow(station_stream(s), &why)) {
		restore_fail(w, JS_STREAM_RESTORE, why.text);
		return ERR_CLOSED;
	}
	if (b->id && rest.n == 0) {
		w->parts_at = 0;
		return OK;
	}

	enum err e;
	if (b->id) {
		const struct consumer_parts_record record = { .id = b->id,
			.position = b->delivered_sseq,
			.parts = consumer_parts_cut(&rest, &(uint64_t) { 0 }) };
		e = consumers_propose_parts(station_consumers(s), &record, &w->stream_req);
		if (e == OK) w->parts_at += record.parts.n;
	} else {
		restore_set_consumer_owner(w, b);
		e = consumers_restore_head(station_consumers(s), b, &w->stream_req);
	}
	w->in_progress = e == OK;
	return e == OK ? ERR_FULL : e;
}
