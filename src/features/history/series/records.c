/* SPDX-License-Identifier: Apache-2.0 */
/* A series outlasts a restart in a file, and an outage in the memory of other nodes. Both use these records.
 * Numbers are variable-length integers, and a text follows its length.
 *
 *   key     kind (one byte) | group | incarnation | account | stream | name
 *   record  key | code of the activity | number of tracks | for each: number of points, points
 *
 * A record with all tracks replaces the recording; one with a single track adds samples. Other nodes get a record
 * from the number of tracks on. */
#include "series.h"
#include "thebes/base/varint.h"
#include "thebes/history_file.h"

void history_key_append(struct buf *to, const struct history_key *key)
{
	const struct slice texts[] = { key->account, key->stream, key->name };
	buf_append_byte(to, (uint8_t)key->kind);
	if (key->kind == HISTORY_NODE) return;
	uvarint_append(to, key->group);
	uvarint_append(to, key->incarnation);
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		uvarint_append(to, texts[i].n);
		buf_append_slice(to, texts[i]);
	}
}

bool history_key_take(struct slice *in, struct history_key *key)
{
	struct slice *const texts[] = { &key->account, &key->stream, &key->name };
	if (in->n == 0 || in->p[0] >= HISTORY_KINDS) return false;
	*key = (struct history_key) { .kind = (enum history_kind)in->p[0] };
	*in = slice_from(*in, 1);
	if (key->kind == HISTORY_NODE) return true;
	if (uvarint_take(in, &key->group) != OK || uvarint_take(in, &key->incarnation) != OK) return false;
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		uint64_t length;
		if (uvarint_take(in, &length) != OK || length > in->n) return false;
		*texts[i] = slice_first(*in, length);
		*in = slice_from(*in, length);
	}
	return true;
}

void recording_encode(const struct recording *r, struct buf *to)
{
	uvarint_append(to, HISTORY_LEVELS);
	for (unsigned level = 0; level < HISTORY_LEVELS; level++)
		track_print(to, &r->tracks[level], r->tracks[level].count);
}

static void recording_encode_last(const struct recording *r, unsigned sample_count, struct buf *to)
{
	uvarint_append(to, 1);
	track_print(to, &r->tracks[0], sample_count);
}

void recording_encode_after(const struct recording *r, uint64_t tick, struct buf *to)
{
	const struct track *samples = &r->tracks[0];
	struct slice rest = buf_slice(&samples->bytes);
	unsigned count = 0;
	for (struct track_point p = samples->base; track_point_take(&rest, &p);) count += p.step > tick;

	/* The reader may lack samples that the track has dropped, or have some from before the clock was set back. */
	if (count == samples->count || tick > samples->last.step)
		recording_encode(r, to);
	else
		recording_encode_last(r, count, to);
}

void series_record_append(struct buf *to, struct history_series *s, bool is_whole)
{
	struct recording *r = s->recording;
	struct buf body = { 0 };
	if (!r || (is_whole ? r->tracks[0].count : r->unsaved_count) == 0) return;
	buf_append(&body, s->key, s->key_bytes);
	uvarint_append(&body, metric_encode(s->activity));
	if (is_whole)
		recording_encode(r, &body);
	else
		recording_encode_last(r, r->unsaved_count, &body);
	history_block_append(to, buf_slice(&body));
	buf_deinit(&body);
	r->unsaved_count = 0;
}

static bool recording_load_track(struct recording *r, struct slice *in, unsigned level, bool is_whole)
{
	struct track_point p = { 0 };
	uint64_t count;
	if (uvarint_take(in, &count) != OK || count > history_levels[level].step_count) return false;
	while (count--) {
		if (!track_point_take(in, &p)) return false;
		if (is_whole)
			track_add(&r->tracks[level], &p, history_levels[level].step_count);
		else
			recording_add(r, &p);
	}
	return true;
}

bool recording_decode(struct recording **copy, struct slice bytes)
{
	uint64_t track_count;
	if (uvarint_take(&bytes, &track_count) != OK || (track_count != HISTORY_LEVELS && track_count != 1))
		return false;
	const bool is_whole = track_count == HISTORY_LEVELS;
	if (is_whole || !*copy) {
		recording_free(*copy);
		*copy = NEW(struct recording);
	}

	bool is_valid = true;
	for (unsigned level = 0; is_valid && level < track_count; level++)
		is_valid = recording_load_track(*copy, &bytes, level, is_whole);
	if (is_whole) recording_reopen(*copy);
	(*copy)->unsaved_count = 0;
	return is_valid && bytes.n == 0;
}

bool series_record_load(struct history_table *t, struct slice body)
{
	struct slice in = body;
	struct history_key key;
	uint64_t activity;
	if (!history_key_take(&in, &key)) return false;
	struct slice key_bytes = slice_first(body, body.n - in.n);
	if (uvarint_take(&in, &activity) != OK || activity > UINT16_MAX) return false;
	struct history_series *s = history_table_get(t, key_bytes);
	if (!s) return true;

	s->activity = metric_decode((uint16_t)activity);
	t->recording_bytes -= recording_bytes(s->recording);
	const bool is_valid = recording_decode(&s->recording, in);
	t->recording_bytes += recording_bytes(s->recording);
	if (history_table_bytes(t) > t->bytes_max) history_table_balance(t);
	return is_valid;
}
