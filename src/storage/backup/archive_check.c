/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the items of an archive. Whatever a publish can store passes. */
#include "thebes/archive_check.h"

#include <jansson.h>
#include <stdio.h>

#include "thebes/consumer_parts.h"
#include "thebes/js_json.h"
#include "thebes/stream/restore.h"
#include "thebes/wire.h"

/* A restore keeps all consumers in memory until the last message, and the dead letters of a message until that one. */
enum { CONSUMERS_BYTES_MAX = 64 * 1024 * 1024, LETTERS_BYTES_MAX = 64 * 1024 * 1024 };
enum { LETTERS_MAX = 2 * 1000 * 1000 }; /* twice the highest max_count: the policy does not run during a restore */
enum { CONSUMER_NAME_BYTES_MAX = 255 };

#define DAMAGED "the archive is damaged"
#define INVALID_NUMBER DAMAGED ": a message has an invalid sequence or time"

static bool archive_refuse(struct archive_check *c, const char *reason)
{
	(void)snprintf(c->refusal, sizeof c->refusal, "%s", reason);
	return false;
}

/* A published subject may have wildcards anywhere. It has no empty token, which no stream matches, and no byte that
 * ends an argument or a line of the protocol. */
static bool subject_is_storable(struct slice subject)
{
	struct slice token;
	for (size_t at = 0; subject_next(subject, &at, &token);)
		if (token.n == 0) return false;
	for (size_t i = 0; i < subject.n; i++)
		if (subject.p[i] == ' ' || subject.p[i] == '\t' || subject.p[i] == '\r' || subject.p[i] == '\n')
			return false;
	return subject.n > 0;
}

static bool archive_check_seqs(struct archive_check *c, uint64_t first, uint64_t last)
{
	if (c->has_parts || (c->dead_seq && c->dead_seq != first)) return archive_refuse(c, DAMAGED);
	if (first <= c->last_seq || last == UINT64_MAX) return archive_refuse(c, INVALID_NUMBER);
	c->last_seq = last;
	c->dead_seq = c->dead_bytes = 0;
	return true;
}

static bool archive_check_msg(struct archive_check *c, const struct stream_msg *m)
{
	if (!subject_is_storable(m->subject)) return archive_refuse(c, DAMAGED);
	/* The older servers keep records of messages that they have replaced. A restore skips these. */
	if (c->archive && c->archive->format == ARCHIVE_IS_TAR && m->seq <= c->last_seq) return true;
	return stream_time_is_restorable(m->time_ns) ? archive_check_seqs(c, m->seq, m->seq)
						     : archive_refuse(c, INVALID_NUMBER);
}

static bool archive_check_dead_letter(struct archive_check *c, struct slice text)
{
	struct archive_dead_letter a;
	struct slice rest = text;
	if (!archive_dead_letter_take(&rest, &a) || rest.n || !dead_id_is_restorable(a.letter.id, a.order))
		return archive_refuse(c, DAMAGED);
	if (c->dead_seq && (c->dead_seq != a.letter.seq || c->is_dead_live != a.is_message_live))
		return archive_refuse(c, DAMAGED);
	if (!stream_time_is_restorable(a.letter.time_ns) || !stream_time_is_restorable(a.letter.resent_ns))
		return archive_refuse(c, INVALID_NUMBER);
	if (c->dead_count == LETTERS_MAX || c->dead_bytes > LETTERS_BYTES_MAX)
		return archive_refuse(c, "the backup has too many dead letters");
	c->dead_seq = a.letter.seq;
	c->is_dead_live = a.is_message_live;
	c->dead_count++;
	c->dead_bytes += text.n;
	return true;
}

static bool dead_counters_are_restorable(struct slice text)
{
	struct dead_letters_state state;
	return archive_dead_counters_decode(text, &state) && state.last_id <= DEAD_RESTORED_ID_MAX;
}

static bool stream_state_is_restorable(struct slice text)
{
	struct js_error e;
	uint64_t last = 0;
	const struct js_param params[] = { { "last_seq", JS_U64, &last } };
	json_t *root = js_json_load(text, &e);
	const bool is_valid = root && js_json_params(root, params, COUNT_OF(params), &e);
	json_decref(root);
	return is_valid && last < UINT64_MAX;
}

static bool archive_read_consumer(
	const struct archive_check *c, const struct archive_item *item, struct consumer_backup *b, struct js_error *e)
{
	if (item->name.n == 0 || item->name.n > CONSUMER_NAME_BYTES_MAX) return false;
	if (item->kind == ARCHIVE_CONSUMER) return consumer_backup_parse(b, item->name, item->text, c->config, e);
	if (item->kind == ARCHIVE_CONSUMER_CONFIG)
		return consumer_backup_set_config(b, item->name, item->text, c->config, e);
	const bool is_valid = archive_consumer_state(item->text, b);
	consumer_backup_finish(b);
	return is_valid;
}

static bool archive_check_consumer(struct archive_check *c, const struct archive_item *item, struct consumer_backup *b)
{
	struct js_error why = { 0 };
	const bool is_valid = b && archive_read_consumer(c, item, b, &why);
	if (is_valid) c->consumer_bytes += sizeof *b + slice_of_str(b->config).n + b->msg_count * sizeof *b->msgs;
	if (is_valid && item->kind == ARCHIVE_CONSUMER) c->awaited_count += b->has_parts;
	if (is_valid && c->consumer_bytes <= CONSUMERS_BYTES_MAX) return true;
	const char *reason = is_valid      ? "the backup has too many pending messages"
			     : why.text[0] ? why.text
					   : "its state is damaged";
	(void)snprintf(c->refusal, sizeof c->refusal, "consumer %.*s: %.380s", SLICE_FMT(slice_first(item->name, 100)),
		reason);
	return false;
}

static bool archive_check_parts(struct archive_check *c, const struct archive_item *item)
{
	if (c->awaited_count == 0 || !consumer_parts_are_valid(item->text)) return archive_refuse(c, DAMAGED);
	c->awaited_count -= item->text.n == 0;
	c->has_parts = true;
	return true;
}

bool archive_item_is_of_consumer(const struct archive_item *item)
{
	return item->kind == ARCHIVE_CONSUMER || item->kind == ARCHIVE_CONSUMER_CONFIG ||
	       item->kind == ARCHIVE_CONSUMER_STATE;
}

bool archive_check_item(struct archive_check *c, const struct archive_item *item, struct consumer_backup *consumer)
{
	switch (item->kind) {
	case ARCHIVE_MSG: return archive_check_msg(c, &item->msg);
	case ARCHIVE_KEPT: return archive_check_seqs(c, item->first, item->last);
	case ARCHIVE_STATE: return stream_state_is_restorable(item->text) || archive_refuse(c, DAMAGED);
	case ARCHIVE_CONSUMER:
	case ARCHIVE_CONSUMER_CONFIG:
	case ARCHIVE_CONSUMER_STATE: return archive_check_consumer(c, item, consumer);
	case ARCHIVE_CONSUMER_PARTS: return archive_check_parts(c, item);
	case ARCHIVE_DEAD_COUNTERS: return dead_counters_are_restorable(item->text) || archive_refuse(c, DAMAGED);
	case ARCHIVE_DEAD_LETTER: return archive_check_dead_letter(c, item->text);
	case ARCHIVE_ERROR: return archive_refuse(c, "the backup is incomplete: its server could not read the stream");
	case ARCHIVE_END: return (c->dead_seq == 0 && c->awaited_count == 0) || archive_refuse(c, DAMAGED);
	case ARCHIVE_NOTHING:
	case ARCHIVE_DELAYED:
	case ARCHIVE_FINISHED:
	case ARCHIVE_REMOVED:
	case ARCHIVE_REMOVED_BEFORE:
	case ARCHIVE_REMOVED_BITS:
	case ARCHIVE_REMOVED_AHEAD: return true;
	}
	UNREACHABLE();
}
