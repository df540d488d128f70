/* SPDX-License-Identifier: Apache-2.0 */
/* Clients upload an object by pipelining its chunks and then its description, which replaces that of the previous
 * version. When the leader changes meanwhile, some chunks are lost while the description still arrives. The previous
 * version would be gone, and the new one unreadable. So a description is refused unless all its chunks are stored. */
#include <jansson.h>

#include "station_internal.h"

#include "thebes/json.h"

#define OBJECT_STREAM_PREFIX SLICE("OBJ_")

bool station_holds_objects(const struct station *s)
{
	return slice_has_prefix(station_stream_name(s), OBJECT_STREAM_PREFIX);
}

static void object_subject_print(struct buf *to, const struct station *s, const char *kind, const char *id)
{
	const struct slice store = slice_from(station_stream_name(s), OBJECT_STREAM_PREFIX.n);
	buf_clear(to);
	buf_printf(to, "$O.%.*s.%s.%s", SLICE_FMT(store), kind, id);
}

/* Returns NULL unless the message describes an object that has content. */
static json_t *object_description_parse(const struct station *s, const struct msg *m)
{
	struct buf prefix = { 0 };
	object_subject_print(&prefix, s, "M", "");
	const bool is_description = m->payload.n && slice_has_prefix(m->subject, buf_slice(&prefix));
	buf_deinit(&prefix);
	if (!is_description) return NULL;

	json_t *description = json_loadb((const char *)m->payload.p, m->payload.n, 0, NULL);
	const bool is_live = description && !json_get_flag(description, "deleted");
	if (is_live && !json_is_object(json_get_field(description, "options.link"))) return description;
	json_decref(description);
	return NULL;
}

bool station_check_object(const struct station *s, const struct msg *m, struct js_error *e)
{
	json_t *description = station_holds_objects(s) ? object_description_parse(s, m) : NULL;
	if (!description) return true;

	struct buf subject = { 0 };
	const uint64_t chunk_count = json_get_count(description, "chunks");
	uint64_t stored_count = chunk_count;
	object_subject_print(&subject, s, "C", json_get_text(description, "nuid"));
	if (subject_is_valid(buf_slice(&subject)) && subject_is_literal(buf_slice(&subject)))
		(void)stream_inflight_subject(s->stream, buf_slice(&subject), &stored_count);
	buf_deinit(&subject);
	json_decref(description);
	if (stored_count >= chunk_count) return true;

	(void)js_error_set(e, JS_STORE_FAILED, "only %llu of the object's %llu chunks are stored: repeat the upload",
		(unsigned long long)stored_count, (unsigned long long)chunk_count);
	return false;
}
