/* SPDX-License-Identifier: Apache-2.0 */
#include "chunk.h"

#include "thebes/archive.h"
#include "thebes/origins.h"
#include "thebes/wire.h"

enum {
	READ_MAGIC = 'Q',
	CHUNK_MAGIC = 'C',
	ITEM_HEAD_BYTES = 5,
	LETTER_MORE_BYTES = 128,
	READ_ITEMS_MAX = SET_COUNT + 4
};

/* ---- writing ---- */

static void words_append(struct buf *b, const void *words, size_t bytes)
{
	for (size_t at = 0; at < bytes; at += 8) {
		uint64_t word;
		memcpy(&word, (const uint8_t *)words + at, 8);
		buf_append_le64(b, word);
	}
}

void read_head_append(struct buf *b, const struct read_head *h)
{
	buf_append_byte(b, READ_MAGIC);
	words_append(b, h, sizeof *h);
}

void chunk_head_append(struct buf *b, const struct chunk_head *h)
{
	buf_append_byte(b, CHUNK_MAGIC);
	words_append(b, h, sizeof *h);
}

static void text_append(struct buf *b, struct slice text)
{
	uvarint_append(b, text.n);
	buf_append_slice(b, text);
}

static void item_append_body(struct buf *b, const struct item *t)
{
	switch (t->kind) {
	case ITEM_LIVE:
	case ITEM_DELAYED:
	case ITEM_HELD:
		words_append(b, (const uint64_t[]) { t->msg.seq, (uint64_t)t->msg.time_ns }, 16);
		text_append(b, t->msg.subject);
		text_append(b, t->msg.header);
		buf_append_slice(b, t->msg.payload);
		return;
	case ITEM_ID:
		words_append(b, (const uint64_t[]) { t->id.seq, (uint64_t)t->id.time_ns }, 16);
		words_append(b, &t->id.fingerprint, sizeof t->id.fingerprint);
		return;
	case ITEM_LETTER:
		buf_append_le64(b, t->letter.bytes);
		text_append(b, t->letter.subject);
		archive_dead_letter_encode(b, &(struct archive_dead_letter) { t->letter, t->order, false });
		return;
	case ITEM_CONSUMER:
		buf_append_le64(b, t->digest);
		text_append(b, t->name);
		break;
	case ITEM_GROUP_PARTS:
	case ITEM_GROUP_CURSOR:
		buf_append_le64(b, t->digest);
		text_append(b, t->name);
		words_append(b, &t->delta.cursor, sizeof t->delta.cursor);
		if (t->kind == ITEM_GROUP_CURSOR) break;
		words_append(b, (const uint64_t[]) { t->delta.flags, t->delta.finished_seq }, 16);
		text_append(b, t->delta.changed);
		text_append(b, t->delta.scanned);
		break;
	case ITEM_WORDS:
	case ITEM_WINDOW: words_append(b, (const uint64_t[]) { t->set, t->from, t->end }, 24); break;
	case ITEM_KNOWN:
	case ITEM_FREED:
	case ITEM_LOST:
	case ITEM_HISTORY: break;
	case ITEM_REMOVED: buf_append_le64(b, t->set); break;
	case ITEM_SOURCE:
		if (t->source.note.epochs.count) epochs_encode(b, &t->source.note.epochs);
		buf_append_le64(b, t->source.origin.source);
		words_append(b, &t->source.at, sizeof t->source.at);
		words_append(b, t->source.note.words, sizeof t->source.note.words);
		buf_append_slice(b, t->source.origin.name);
		return;
	case ITEM_CURSOR: words_append(b, &t->cursor, sizeof t->cursor); return;
	case ITEM_READER: words_append(b, &t->reader, sizeof t->reader); return;
	case ITEM_SOURCE_WITH_EPOCHS:
	case ITEM_KIND_END: UNREACHABLE();
	}
	buf_append_slice(b, t->bytes);
}

void item_append(struct buf *b, const struct item *item)
{
	size_t at = b->n;
	const bool has_epochs = item->kind == ITEM_SOURCE && item->source.note.epochs.count;
	buf_append_byte(b, (uint8_t)(has_epochs ? ITEM_SOURCE_WITH_EPOCHS : item->kind));
	buf_append_le32(b, 0);
	item_append_body(b, item);
	le32_put(b->p + at + 1, (uint32_t)(b->n - at - ITEM_HEAD_BYTES));
}

void chunk_history_append(struct buf *b, const struct chunk_history *h)
{
	struct buf body = { 0 };
	words_append(
		&body, (const uint64_t[]) { h->group, (uint64_t)h->leader_since_ns, h->newer_seq, h->older_seq }, 32);
	epochs_encode(&body, &h->epochs);
	item_append(b, &(struct item) { .kind = ITEM_HISTORY, .bytes = buf_slice(&body) });
	buf_deinit(&body);
}

/* ---- reading ---- */

static bool words_take(struct slice *in, void *words, size_t bytes)
{
	if (in->n < bytes) return false;
	for (size_t at = 0; at < bytes; at += 8) {
		uint64_t word = le64_get(in->p + at);
		memcpy((uint8_t *)words + at, &word, 8);
	}
	*in = slice_from(*in, bytes);
	return true;
}

static bool text_take(struct slice *in, struct slice *out)
{
	uint64_t n;
	if (uvarint_take(in, &n) != OK || n > in->n) return false;
	*out = slice_first(*in, n);
	*in = slice_from(*in, n);
	return true;
}

static bool time_is_valid(int64_t ns) { return ns >= 0 && ns <= ORIGIN_TIME_MAX_NS; }

static bool seq_and_time_take(struct slice *in, uint64_t *seq, int64_t *time_ns)
{
	return words_take(in, seq, 8) && words_take(in, time_ns, 8) && *seq > 0 && time_is_valid(*time_ns);
}

static bool subject_take(struct slice *in, struct slice *out)
{
	return text_take(in, out) && out->n <= SUBJECT_BYTES_MAX && subject_is_valid(*out);
}

static bool item_take_letter(struct slice in, struct item *out)
{
	struct archive_dead_letter a;
	struct slice subject;
	uint64_t bytes;
	if (!words_take(&in, &bytes, 8) || !subject_take(&in, &subject) || !archive_dead_letter_take(&in, &a))
		return false;
	out->letter = a.letter;
	out->letter.subject = subject;
	out->letter.bytes = (uint32_t)bytes;
	out->order = a.order;
	if (dead_id_is_local(a.letter.id) || dead_id_is_local(a.order)) return false;
	return in.n == 0 && bytes <= UINT32_MAX && time_is_valid(a.letter.time_ns) && time_is_valid(a.letter.resent_ns);
}

/* The first number of a pair is the index of a word, or the end of a range. They rise. */
static bool item_take_range(struct slice in, struct item *out)
{
	uint64_t w[3];
	if (!words_take(&in, w, sizeof w) || w[0] >= SET_COUNT || w[1] > w[2] || w[2] > SET_WORDS_END) return false;
	out->set = (enum copy_set)w[0];
	out->from = w[1];
	out->end = w[2];
	out->bytes = in;
	uint64_t shift = out->kind == ITEM_WINDOW, least = out->from + shift;
	for (; in.n >= ITEM_PAIR_BYTES; in = slice_from(in, ITEM_PAIR_BYTES)) {
		if (le64_get(in.p) < least || le64_get(in.p) >= out->end + shift) return false;
		least = le64_get(in.p) + 1;
	}
	return in.n == 0;
}

static bool item_take_removed(struct slice in, struct item *out)
{
	uint64_t set;
	if (!words_take(&in, &set, 8) || set >= SET_COUNT) return false;
	out->set = (enum copy_set)set;
	out->bytes = in;
	return in.n % 8 == 0;
}

static bool item_take_source(struct slice in, struct mirror_row *out)
{
	if (!words_take(&in, &out->origin.source, 8) || !words_take(&in, &out->at, sizeof out->at) ||
		!words_take(&in, out->note.words, sizeof out->note.words))
		return false;
	out->origin.name = in;
	bool is_copied = origin_is_of_mirror(out->origin) || origin_is_of_old_keys(out->origin);
	return in.n <= ORIGIN_NAME_BYTES_MAX && is_copied && out->at.generation > 0 &&
	       out->at.position <= ORIGIN_SEQ_MAX;
}

static bool history_take(struct slice in, struct chunk_history *out)
{
	return words_take(&in, &out->group, 8) && out->group <= INT64_MAX &&
	       words_take(&in, &out->leader_since_ns, 8) && words_take(&in, &out->newer_seq, 8) &&
	       words_take(&in, &out->older_seq, 8) && epochs_take(&in, &out->epochs) && in.n == 0 &&
	       time_is_valid(out->epochs.last_ns);
}

/* The parts are checked when they are stored, because the items of a chunk are read many times. */
static bool item_take_group(struct slice in, struct item *out)
{
	struct consumer_delta *d = &out->delta;
	bool is_valid = words_take(&in, &out->digest, 8) && text_take(&in, &out->name) &&
			words_take(&in, &d->cursor, sizeof d->cursor);
	if (is_valid && out->kind == ITEM_GROUP_PARTS)
		is_valid = words_take(&in, &d->flags, 8) && words_take(&in, &d->finished_seq, 8) &&
			   text_take(&in, &d->changed) && text_take(&in, &d->scanned);
	out->bytes = in;
	return is_valid && out->name.n > 0 && out->name.n <= UINT8_MAX;
}

static bool item_take_body(struct slice in, struct item *out)
{
	struct stream_msg *m = &out->msg;
	switch (out->kind) {
	case ITEM_LIVE:
	case ITEM_DELAYED:
	case ITEM_HELD:
		if (!seq_and_time_take(&in, &m->seq, &m->time_ns) || !subject_take(&in, &m->subject) ||
			!text_take(&in, &m->header))
			return false;
		m->payload = in;
		return true;
	case ITEM_ID:
		return seq_and_time_take(&in, &out->id.seq, &out->id.time_ns) &&
		       words_take(&in, &out->id.fingerprint, sizeof out->id.fingerprint) && in.n == 0;
	case ITEM_LETTER: return item_take_letter(in, out);
	case ITEM_CONSUMER:
		if (!words_take(&in, &out->digest, 8) || !text_take(&in, &out->name)) return false;
		out->bytes = in;
		return out->name.n > 0 && out->name.n <= UINT8_MAX;
	case ITEM_GROUP_PARTS:
	case ITEM_GROUP_CURSOR: return item_take_group(in, out);
	case ITEM_WORDS:
	case ITEM_WINDOW: return item_take_range(in, out);
	case ITEM_FREED:
	case ITEM_KNOWN: out->bytes = in; return in.n % 8 == 0;
	case ITEM_LOST: out->bytes = in; return in.n % ITEM_PAIR_BYTES == 0;
	case ITEM_REMOVED: return item_take_removed(in, out);
	case ITEM_SOURCE: return item_take_source(in, &out->source);
	case ITEM_CURSOR: return words_take(&in, &out->cursor, sizeof out->cursor) && in.n == 0;
	case ITEM_READER: return words_take(&in, &out->reader, sizeof out->reader) && in.n == 0;
	case ITEM_HISTORY: out->bytes = in; return history_take(in, &(struct chunk_history) { 0 });
	case ITEM_SOURCE_WITH_EPOCHS:
		out->kind = ITEM_SOURCE;
		return epochs_take(&in, &out->source.note.epochs) && out->source.note.epochs.count &&
		       item_take_source(in, &out->source);
	case ITEM_KIND_END: break;
	}
	return false;
}

bool item_next(struct slice *in, struct item *out)
{
	if (in->n < ITEM_HEAD_BYTES || in->p[0] == 0 || in->p[0] >= ITEM_KIND_END) return false;
	size_t n = le32_get(in->p + 1);
	*out = (struct item) { .kind = (enum item_kind)in->p[0] };
	if (n > in->n - ITEM_HEAD_BYTES || !item_take_body(slice_of(in->p + ITEM_HEAD_BYTES, n), out)) return false;
	*in = slice_from(*in, ITEM_HEAD_BYTES + n);
	return true;
}

uint64_t item_seq(const struct item *item) { return item->kind == ITEM_ID ? item->id.seq : item->msg.seq; }

uint64_t item_bytes(const struct item *item)
{
	const struct dead_letter *l = &item->letter;
	if (item->kind == ITEM_LETTER) return LETTER_MORE_BYTES + 2 * l->group.n + l->subject.n + l->reason.n;
	return item->msg.subject.n + item->msg.header.n + item->msg.payload.n;
}

struct removals_cursor chunk_cursor(struct slice items)
{
	for (struct item item; item_next(&items, &item);)
		if (item.kind == ITEM_CURSOR) return item.cursor;
	return (struct removals_cursor) { 0 };
}

bool chunk_history_find(struct slice items, struct chunk_history *out)
{
	*out = (struct chunk_history) { 0 };
	for (struct item item; item_next(&items, &item);)
		if (item.kind == ITEM_HISTORY) return history_take(item.bytes, out);
	return false;
}

bool header_leaves_batch_open(struct slice header)
{
	return header.n && header_get(header, SLICE("Nats-Batch-Id")).n &&
	       !header_get(header, SLICE("Nats-Batch-Commit")).n;
}

static bool item_is_only_of_request(const struct item *t)
{
	return t->kind == ITEM_WINDOW || t->kind == ITEM_KNOWN || t->kind == ITEM_GROUP_CURSOR ||
	       t->kind == ITEM_READER;
}

static bool head_take(struct slice *in, uint8_t magic, void *head, size_t bytes)
{
	if (in->n == 0 || in->p[0] != magic) return false;
	*in = slice_from(*in, 1);
	return words_take(in, head, bytes);
}

bool read_open(struct slice *in, struct read_head *out)
{
	struct item item;
	if (!head_take(in, READ_MAGIC, out, sizeof *out) || out->after > ORIGIN_SEQ_MAX) return false;
	struct slice rest = *in;
	for (unsigned count = 0; item_next(&rest, &item); count += item.kind != ITEM_GROUP_CURSOR)
		if ((!item_is_only_of_request(&item) && item.kind != ITEM_CURSOR && item.kind != ITEM_HISTORY) ||
			(count >= READ_ITEMS_MAX && item.kind != ITEM_GROUP_CURSOR))
			return false;
	return rest.n == 0;
}

bool chunk_open(struct slice *in, struct chunk_head *out)
{
	struct item item;
	if (!head_take(in, CHUNK_MAGIC, out, sizeof *out)) return false;
	if (out->after > out->through || out->through > ORIGIN_SEQ_MAX || out->history.own == 0) return false;
	struct slice rest = *in;
	size_t sources = 0;
	for (uint64_t last = out->after; item_next(&rest, &item);) {
		uint64_t seq = item_seq(&item);
		sources += item.kind == ITEM_SOURCE;
		if (item_is_only_of_request(&item) || sources > (size_t)STREAM_ORIGINS_MAX + STREAM_SOURCES_MAX)
			return false;
		if ((seq && seq <= last) || u64_max(seq, item.letter.seq) > out->through) return false;
		last = u64_max(last, seq);
	}
	return rest.n == 0;
}
