/* SPDX-License-Identifier: Apache-2.0 */
/* Saves and restores the state of sources.
 *
 * The name of a source's durable consumer is made from the account, the name and the time of creation of its stream. A
 * restore changes that time, so it stores the name seed as an origin of its own: the account is in the origin's name, and
 * the time is its position. The name of the stream is never taken from a backup, so no backup can claim the consumer of
 * another stream. */
#include "thebes/mirror_backup.h"

#include <jansson.h>

#include "feed.h"
#include "thebes/js_json.h"
#include "thebes/json_writer.h"

#define SOURCES_KEY "thebes_sources"
#define NAME_SEED_PREFIX ".founder "

struct saved_source {
	uint64_t id;
	struct slice owner;
	struct feed_name_seed name_seed;
	struct feed_origin origin;
	struct feed_place place;
};

struct feed_name_seed feed_name_seed_get(const struct station *s, uint64_t source_id)
{
	const struct stream *stream = station_stream(s);
	struct origin origin;
	for (size_t i = 0; stream_origin_at(stream, i, &origin); i++)
		if (origin.source == source_id && slice_has_prefix(origin.name, SLICE(NAME_SEED_PREFIX)))
			return (struct feed_name_seed) { slice_from(origin.name, strlen(NAME_SEED_PREFIX)),
				(int64_t)stream_origin(stream, origin).position };
	return (struct feed_name_seed) { station_account(s)->name, stream_created_ns(stream) };
}

/* ---- the members of a source ---- */

enum { SOURCE_MEMBER_COUNT = 14 };

/* The identity of the origin is left out: a restored origin has another one, and its messages show whether it is the same. */
static void saved_source_members(struct saved_source *v, struct js_param members[SOURCE_MEMBER_COUNT])
{
	const struct js_param all[SOURCE_MEMBER_COUNT] = { { "id", JS_U64, &v->id }, { "owner", JS_TEXT, &v->owner },
		{ "founder_account", JS_TEXT, &v->name_seed.account },
		{ "founder_created", JS_TIME, &v->name_seed.created_ns },
		{ "generation", JS_U64, &v->origin.generation }, { "began", JS_TIME, &v->origin.began_ns },
		{ "recreated", JS_TIME, &v->origin.recreated_ns }, { "position", JS_U64, &v->place.position },
		{ "last_seq", JS_U64, &v->place.last_seq }, { "last_ts", JS_TIME, &v->place.last_ns },
		{ "missed", JS_U64, &v->place.missed }, { "gap_first", JS_U64, &v->place.gap_first },
		{ "gap_last", JS_U64, &v->place.gap_last }, { "gap_found", JS_TIME, &v->place.gap_ns } };
	memcpy(members, all, sizeof all);
}

static void saved_source_print(struct buf *b, struct saved_source *v)
{
	struct js_param members[SOURCE_MEMBER_COUNT];
	saved_source_members(v, members);
	json_begin_object(b, NULL);
	for (const struct js_param *m = members; m < members + SOURCE_MEMBER_COUNT; m++) {
		if (m->kind == JS_U64) json_put_u64(b, m->key, *(const uint64_t *)m->out);
		if (m->kind == JS_TEXT) json_put_text(b, m->key, *(const struct slice *)m->out);
		if (m->kind == JS_TIME && *(const int64_t *)m->out) json_put_time(b, m->key, *(const int64_t *)m->out);
	}
	if (v->origin.epochs.count) epochs_put(b, "epochs", &v->origin.epochs);
	json_end_object(b);
}

static bool saved_source_parse(struct saved_source *v, const json_t *item)
{
	struct js_param members[SOURCE_MEMBER_COUNT];
	*v = (struct saved_source) { 0 };
	saved_source_members(v, members);
	return js_json_params(item, members, SOURCE_MEMBER_COUNT, &(struct js_error) { 0 }) &&
	       epochs_get(item, "epochs", &v->origin.epochs) && v->origin.generation <= UINT32_MAX &&
	       v->place.position <= ORIGIN_SEQ_MAX && v->place.last_seq <= v->place.position &&
	       v->place.last_ns <= ORIGIN_TIME_MAX_NS;
}

/* Leaves *v zeroed if the backup lacks the source. Returns false if its members are invalid. */
static bool saved_source_find(struct saved_source *v, const json_t *state, uint64_t id)
{
	const json_t *list = json_object_get(json_object_get(state, SOURCES_KEY), "list");
	*v = (struct saved_source) { 0 };
	for (size_t i = 0; i < size_min(json_array_size(list), STREAM_SOURCES_MAX); i++) {
		const json_t *item = json_array_get(list, i);
		uint64_t found;
		if (js_json_u64(json_object_get(item, "id"), &found) && found == id) return saved_source_parse(v, item);
	}
	return true;
}

/* ---- saving ---- */

static void site_print(struct buf *b, const struct stations *t, const struct station *s)
{
	buf_printf(b, "%s %.*s", t->domain ? t->domain : "", SLICE_FMT(station_account(s)->name));
}

static void sources_print(struct buf *b, const struct station *s, const struct stream_config *c)
{
	json_begin_array(b, "list");
	for (const struct stream_source *source = c->sources; source < c->sources + c->source_count; source++) {
		struct saved_source v = { .id = source->id,
			.owner = slice_of_str(source->owner),
			.name_seed = feed_name_seed_get(s, source->id) };
		feed_stored_get(station_stream(s), source, &v.origin, &v.place);
		saved_source_print(b, &v);
	}
	json_end_array(b);
}

/* Returns their number. */
static size_t former_sources_print(struct buf *b, const struct stream *s)
{
	struct origin origin;
	size_t count = 0;
	json_begin_array(b, "former");
	for (size_t i = 0; stream_origin_at(s, i, &origin); i++) {
		if (!slice_eq(origin.name, FORMER_SOURCE_ORIGIN_NAME)) continue;
		struct saved_source v = { .id = origin.source };
		feed_former_get(s, &(struct stream_source) { .id = origin.source }, &v.origin, &v.place);
		saved_source_print(b, &v);
		count++;
	}
	json_end_array(b);
	return count;
}

/* The copy in another region hides its sources. */
void mirror_backup_print(struct buf *b, const struct stations *t, const struct station *s)
{
	const struct stream_config *c = stream_config(station_stream(s));
	struct stream_config thawed = { 0 };
	struct buf site = { 0 };
	size_t before = b->n;
	if (c->frozen_settings &&
		stream_config_parse(&thawed, slice_of_str(c->frozen_settings), &(struct js_error) { 0 }))
		c = &thawed;
	site_print(&site, t, s);
	json_begin_object(b, SOURCES_KEY);
	json_put_text(b, "site", buf_slice(&site));
	sources_print(b, s, c);
	size_t former_count = former_sources_print(b, station_stream(s));
	json_end_object(b);
	if (c->source_count + former_count == 0) b->n = before;
	if (c == &thawed) stream_config_deinit(&thawed);
	buf_deinit(&site);
}

/* ---- restoring ---- */

struct slice mirror_backup_owner(const json_t *state, const struct stream_source *source)
{
	struct saved_source v;
	return saved_source_find(&v, state, source->id) ? v.owner : SLICE_NULL;
}

static enum err origin_restore(
	struct stream *s, struct origin origin, struct origin_position at, struct origin_note note)
{
	const struct origin_request request = { .origin = origin, .to = at, .mode = ORIGIN_COPIES, .note = note };
	enum err e = stream_origin_begin(s, 0, 0);
	if (e == OK) stream_origin_end(s, &request, NULL);
	return e;
}

static enum err name_seed_restore(struct stream *s, uint64_t source_id, struct feed_name_seed name_seed)
{
	struct buf name = { 0 };
	enum err e = OK;
	buf_printf(&name, NAME_SEED_PREFIX "%.*s", SLICE_FMT(name_seed.account));
	if (name_seed.created_ns > 0 && name.n <= ORIGIN_NAME_BYTES_MAX)
		e = origin_restore(s, (struct origin) { buf_slice(&name), source_id },
			(struct origin_position) { 1, (uint64_t)name_seed.created_ns }, (struct origin_note) { 0 });
	buf_deinit(&name);
	return e;
}

static enum err position_restore(struct stream *s, struct slice name, const struct saved_source *v)
{
	if (v->origin.generation == 0) return OK;
	return origin_restore(s, (struct origin) { name, v->id },
		(struct origin_position) { v->origin.generation, v->place.position },
		feed_note_of(&v->origin, &v->place));
}

static enum err former_sources_restore(struct stream *s, const json_t *state)
{
	const json_t *list = json_object_get(json_object_get(state, SOURCES_KEY), "former");
	enum err e = OK;
	for (size_t i = 0; e == OK && i < size_min(json_array_size(list), FORMER_SOURCES_MAX); i++) {
		struct saved_source v;
		e = saved_source_parse(&v, json_array_get(list, i)) ? position_restore(s, FORMER_SOURCE_ORIGIN_NAME, &v)
								    : ERR_CORRUPT;
	}
	return e;
}

static bool backup_is_of_this_site(const struct stations *t, const struct station *s, const json_t *state)
{
	struct buf site = { 0 };
	site_print(&site, t, s);
	const char *saved = json_string_value(json_object_get(json_object_get(state, SOURCES_KEY), "site"));
	bool is_same = saved && slice_eq_str(buf_slice(&site), saved);
	buf_deinit(&site);
	return is_same;
}

/* In another domain or account, the saved stream may still read an external origin with its consumer. */
enum err mirror_backup_restore(const struct stations *t, struct station *s, const json_t *state, int64_t created_ns)
{
	struct stream *stream = station_stream(s);
	const struct stream_config *c = stream_catalogue_config(stream);
	bool is_same_site = backup_is_of_this_site(t, s, state);
	enum err e = former_sources_restore(stream, state);
	for (size_t i = 0; e == OK && i < c->source_count; i++) {
		const struct stream_source *source = &c->sources[i];
		struct saved_source v;
		if (!saved_source_find(&v, state, source->id)) return ERR_CORRUPT;
		if (v.id == 0) v.name_seed = (struct feed_name_seed) { station_account(s)->name, created_ns };
		if (!source->is_external || is_same_site) e = name_seed_restore(stream, source->id, v.name_seed);
		if (e == OK) e = position_restore(stream, SOURCE_ORIGIN_NAME, &v);
	}
	return e;
}

/* ---- for a region ---- */

bool origin_is_of_mirror(struct origin origin)
{
	return slice_eq(origin.name, SOURCE_ORIGIN_NAME) || slice_eq(origin.name, FORMER_SOURCE_ORIGIN_NAME) ||
	       slice_has_prefix(origin.name, SLICE(NAME_SEED_PREFIX));
}

/* The identity of the origin is left out, as in a backup. */
void mirror_rows_each(const struct station *s, const struct stream_config *c,
	void (*each)(void *arg, const struct mirror_row *row), void *arg)
{
	struct buf name = { 0 };
	for (size_t i = 0; i < c->source_count; i++, buf_clear(&name)) {
		const struct stream_source *source = &c->sources[i];
		struct saved_source v = { .name_seed = feed_name_seed_get(s, source->id) };
		buf_printf(&name, NAME_SEED_PREFIX "%.*s", SLICE_FMT(v.name_seed.account));
		if (name.n <= ORIGIN_NAME_BYTES_MAX)
			each(arg, &(struct mirror_row) { .origin = { buf_slice(&name), source->id },
					  .at = { 1, (uint64_t)v.name_seed.created_ns } });
		feed_stored_get(station_stream(s), source, &v.origin, &v.place);
		v.origin.identity = 0;
		if (v.origin.generation)
			each(arg,
				&(struct mirror_row) { source_origin(source), { v.origin.generation, v.place.position },
					feed_note_of(&v.origin, &v.place) });
	}
	buf_deinit(&name);
	struct origin row;
	for (size_t i = 0; stream_origin_at(station_stream(s), i, &row); i++) {
		struct saved_source v;
		if (!slice_eq(row.name, FORMER_SOURCE_ORIGIN_NAME)) continue;
		feed_former_get(station_stream(s), &(struct stream_source) { .id = row.source }, &v.origin, &v.place);
		v.origin.identity = 0;
		each(arg, &(struct mirror_row) {
				  row, { v.origin.generation, v.place.position }, feed_note_of(&v.origin, &v.place) });
	}
}
