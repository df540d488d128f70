/* SPDX-License-Identifier: Apache-2.0 */
/* A sink may get a message again after a failure. So each output has an idempotency key, which is the same in every
 * attempt (docs/internals/flows.md#keys):
 *
 *   FLOW:SOURCE:SEQUENCE:TIME:OUTPUT   SOURCE is a hash of the stream's name, TIME when the message was stored
 *   FLOW:SOURCE:SEQUENCE:OUTPUT        of a message from format level 5; SOURCE is the id that the stream had then
 *   FLOW:DEFINITION:END:DIGEST:OUTPUT  of the result of a window, which a replay stores again under another sequence
 *
 * Other systems store them, so no form may change. The same holds for the header Thebes-Key of a result. */
#include "flow_internal.h"

#include "thebes/expr_value.h"
#include "thebes/json_tape.h"
#include "thebes/station_messages.h"
#include "thebes/stream/skips.h"
#include "thebes/wire.h"

bool sink_keys_init(struct sink_keys *k, const struct flows *flows, const struct station *s)
{
	const struct slice name = station_stream_name(s);
	k->source = hash_bytes(name.p, name.n, 0) >> 1;
	k->old = old_keys_of(flows->stations->groups->log, flows->catalogue, s);

	buf_clear(&k->skips);
	for (struct stream_range skip = { 0 }; (skip = stream_next_skip(station_stream(s), skip.last + 1)).first;) {
		buf_append_le64(&k->skips, skip.first);
		buf_append_le64(&k->skips, skip.last);
	}
	return !k->old.is_growing;
}

static void key_append_number(struct buf *key, uint64_t number)
{
	buf_append_byte(key, ':');
	buf_append_u64(key, number);
}

uint64_t flow_windows_id(const struct flow_definition *d)
{
	return d->has_distinct_keys && d->aggregation.window_ns ? flow_state_hash(d->fields) >> 1 | 1 : 0;
}

/* A result begins with its key, window_start and window_end. The key is JSON, so it has no such name with a colon. */
bool window_result_id_print(struct buf *key, uint64_t windows, const struct flow_item *item)
{
	const struct slice result = item->in.payload, name = SLICE("\"window_end\":\"");
	const uint8_t *found = windows && result.n ? memmem(result.p, result.n, name.p, name.n) : NULL;
	if (!found) return false;
	const size_t head_n = (size_t)(found - result.p);
	const struct slice rest = slice_from(result, head_n + name.n);
	int64_t end_ns;
	if (time_parse(slice_first(rest, (size_t)slice_find(rest, '"')), &end_ns) != OK) return false;

	key_append_number(key, windows);
	key_append_number(key, (uint64_t)end_ns);
	buf_printf(key, ":%016llx%016llx", (unsigned long long)hash_bytes(result.p, head_n, 1),
		(unsigned long long)hash_bytes(result.p, head_n, 2));
	return true;
}

void sink_key_print(
	struct buf *key, const struct sink_keys *k, struct slice flow, const struct flow_item *item, uint32_t output)
{
	buf_append_slice(key, flow);
	if (!window_result_id_print(key, k->windows, item)) {
		const bool is_old = old_keys_include(&k->old, item->seq, item->time_ns);
		key_append_number(key, is_old ? k->old.source : k->source);
		key_append_number(key, item->seq);
		if (!is_old) key_append_number(key, (uint64_t)item->time_ns);
	}
	key_append_number(key, output);
}

/* ---- Thebes-Key ---- */

/* Returns true if the text is how a key of another type is written. */
static bool key_text_is_ambiguous(struct slice text)
{
	if (text.p[0] != '[')
		return expr_is_number(text) || slice_eq(text, SLICE("true")) || slice_eq(text, SLICE("false")) ||
		       slice_eq(text, SLICE("null"));

	struct json_tape tape = { 0 };
	struct schema_error ignored;
	const bool is_array = json_tape_parse(&tape, text, &(struct schema_budget) { INT64_MAX }, &ignored);
	json_tape_deinit(&tape);
	return is_array;
}

/* A text loses its quotes, and keeps its escapes. So it never begins with a quote, and cannot equal a quoted one. */
void flow_result_add_key(struct buf *header, struct slice key, const struct flow_definition *d)
{
	if (slice_eq(key, SLICE("null"))) return;
	const bool is_text = key.p[0] == '"';
	const struct slice bare = is_text ? slice_of(key.p + 1, key.n - 2) : key;
	const bool is_valid = message_key_is_valid(bare);

	if (is_text && d->has_distinct_keys && (!is_valid || key_text_is_ambiguous(bare)))
		(void)header_append(header, SLICE(KEY_HEADER), key);
	else if (is_valid)
		(void)header_append(header, SLICE(KEY_HEADER), bare);
}
