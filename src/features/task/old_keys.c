/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/old_keys.h"

#include <jansson.h>

#include "thebes/js_json.h"
#include "thebes/json_writer.h"
#include "thebes/upgrade.h"

#define MEMBER "thebes_old_keys"
enum { NOTE_SOURCE, NOTE_LAST_SEQ, NOTE_END };

struct origin_note old_keys_note(const struct old_keys *k)
{
	return (struct origin_note) {
		.words = { [NOTE_SOURCE] = k->source, [NOTE_LAST_SEQ] = k->last_seq, [NOTE_END] = (uint64_t)k->end_ns }
	};
}

bool origin_is_of_old_keys(struct origin origin)
{
	return origin.source == OLD_KEYS_ORIGIN.source && slice_eq(origin.name, OLD_KEYS_ORIGIN.name);
}

static uint64_t station_applied_seq(const struct station *s)
{
	struct stream_state state;
	stream_state(station_stream(s), &state);
	return state.last_seq;
}

struct old_keys old_keys_of(const struct log *log, const struct catalogue *catalogue, const struct station *s)
{
	const struct stream *stream = station_stream(s);
	struct level_end end;
	if (stream_origin(stream, OLD_KEYS_ORIGIN).generation) {
		const struct origin_note note = stream_origin_note(stream, OLD_KEYS_ORIGIN);
		return (struct old_keys) { .source = note.words[NOTE_SOURCE],
			.last_seq = note.words[NOTE_LAST_SEQ],
			.end_ns = (int64_t)note.words[NOTE_END] };
	}
	if (level_end_find(catalogue, &end)) {
		if (station_group(s) >= end.next_group) return (struct old_keys) { 0 };
		return (struct old_keys) {
			.source = station_group(s), .last_seq = ORIGIN_SEQ_MAX, .end_ns = end.time_ns
		};
	}
	if (!level_end_is_due(log, catalogue)) return (struct old_keys) { 0 };
	return (struct old_keys) {
		.source = station_group(s), .last_seq = station_applied_seq(s), .end_ns = INT64_MAX, .is_growing = true
	};
}

/* The last sequence keeps the old keys from the messages that follow a restore, whatever the clock there shows. */
void old_keys_print(struct buf *b, const struct log *log, const struct catalogue *catalogue, const struct station *s)
{
	const struct old_keys k = old_keys_of(log, catalogue, s);
	json_begin_object(b, MEMBER);
	if (k.source) {
		json_put_u64(b, "source", k.source);
		json_put_u64(b, "last_seq", u64_min(k.last_seq, station_applied_seq(s)));
		if (k.end_ns != INT64_MAX) json_put_time(b, "end", k.end_ns);
	}
	json_end_object(b);
}

enum err old_keys_parse(struct old_keys *out, const json_t *state)
{
	const json_t *member = json_object_get(state, MEMBER);
	const struct js_param params[] = { { "source", JS_U64, &out->source }, { "last_seq", JS_U64, &out->last_seq },
		{ "end", JS_TIME, &out->end_ns } };
	*out = (struct old_keys) { .end_ns = INT64_MAX };
	if (!member) return ERR_NOT_FOUND;
	return js_json_params(member, params, COUNT_OF(params), &(struct js_error) { 0 }) ? OK : ERR_CORRUPT;
}

enum err old_keys_restore(
	const struct log *log, const struct catalogue *catalogue, struct station *s, const struct old_keys *k)
{
	struct stream *stream = station_stream(s);
	const struct origin_request request = {
		.origin = OLD_KEYS_ORIGIN, .to = OLD_KEYS_POSITION, .mode = ORIGIN_COPIES, .note = old_keys_note(k)
	};
	if (!k->source && !old_keys_of(log, catalogue, s).source) return OK;
	enum err e = stream_origin_begin(stream, 0, 0);
	if (e == OK) stream_origin_end(stream, &request, NULL);
	return e;
}
