/* SPDX-License-Identifier: Apache-2.0 */
/* Arbitrary backups: the first byte selects whether the rest is compressed. For any input, decoding ends, and the parts of an item are inside
 * the input. */
#include "thebes/archive.h"
#include "thebes/s2.h"
#include "thebes/consumer.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_inside(struct slice part, struct slice all)
{
	if (part.n) ASSERT(part.p >= all.p && part.p + part.n <= all.p + all.n);
}

static void read_state(struct slice text)
{
	struct consumer_backup b = { 0 };
	(void)archive_consumer_state(text, &b);
	consumer_backup_finish(&b);
	for (size_t i = 1; i < b.msg_count; i++) ASSERT(b.msgs[i - 1].sseq < b.msgs[i].sseq);
	consumer_backup_deinit(&b);
}

static void read_dead_letter(struct slice text)
{
	struct archive_dead_letter a, again;
	struct buf encoded = { 0 };
	struct slice rest = text;
	(void)archive_dead_counters_decode(text, &(struct dead_letters_state) { 0 });
	if (!archive_dead_letter_take(&rest, &a)) return;
	check_inside(a.letter.group, text);
	check_inside(a.letter.reason, text);
	archive_dead_letter_encode(&encoded, &a);
	rest = buf_slice(&encoded);
	bool is_valid = archive_dead_letter_take(&rest, &again);
	ASSERT(is_valid && rest.n == 0 && again.letter.id == a.letter.id && again.order == a.order);
	buf_deinit(&encoded);
}

static void read_items(struct slice in)
{
	struct archive a = { .stream = "S" };
	struct archive_item item;
	struct slice rest = in;
	while (archive_next(&a, &rest, &item) == OK) {
		check_inside(item.text, in);
		check_inside(item.msg.subject, in);
		check_inside(item.msg.header, in);
		check_inside(item.msg.payload, in);
		if (item.kind == ARCHIVE_CONSUMER_STATE) read_state(item.text);
		if (item.kind == ARCHIVE_DEAD_LETTER) read_dead_letter(item.text);
		if (item.kind == ARCHIVE_END) break;
	}
}

static void decode(struct slice in, struct buf *out)
{
	struct slice rest = in;
	size_t left = in.n;
	while (s2_next(&rest, out) == OK) {
		ASSERT(rest.n < left);
		left = rest.n;
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (size == 0) return 0;
	uint8_t *copy = mem_dup(data + 1, size - 1); /* exact bounds for the sanitizer */
	struct slice in = slice_of(copy, size - 1);
	struct buf raw = { 0 };
	if (data[0] & 1) {
		decode(in, &raw);
		read_items(buf_slice(&raw));
	} else {
		read_items(in);
		read_state(in);
		read_dead_letter(in);
	}
	buf_deinit(&raw);
	mem_free(copy);
	return 0;
}
