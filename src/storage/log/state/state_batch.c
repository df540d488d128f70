/* SPDX-License-Identifier: Apache-2.0 */
/* state_batch — encodes changes to one group's values. The owner of a group passes them to the checkpoint, and an
 * install transfers them: u8 op | u16 key bytes | u32 value bytes | key | value, one after the other (state.h). */
#include "thebes/state.h"

enum { OP_PUT = 1, OP_DEL = 2, OP_PUT_LARGE = 0x81, OP_HEAD_BYTES = 7 };

static bool op_allows(uint8_t op, size_t value_bytes)
{
	if (value_bytes > STATE_VALUE_MAX)
		return op == OP_PUT_LARGE && value_bytes <= STATE_VALUE_MAX + STATE_SEAL_BYTES_MAX;
	return op == OP_PUT || (op == OP_DEL && value_bytes == 0);
}

static void op_add(struct state_batch *b, uint8_t op, struct slice key, struct slice value)
{
	ASSERT(key.n >= 1 && key.n <= STATE_KEY_MAX);
	ASSERT(op_allows(op, value.n));
	uint8_t *p = buf_reserve(&b->ops, OP_HEAD_BYTES);
	p[0] = op;
	le16_put(p + 1, (uint16_t)key.n);
	le32_put(p + 3, (uint32_t)value.n);
	b->ops.n += OP_HEAD_BYTES;
	buf_append_slice(&b->ops, key);
	if (value.n) buf_append_slice(&b->ops, value);
	b->count++;
}

void state_batch_put(struct state_batch *b, struct slice key, struct slice value) { op_add(b, OP_PUT, key, value); }

void state_batch_put_stored(struct state_batch *b, struct slice key, struct slice value)
{
	op_add(b, value.n > STATE_VALUE_MAX ? OP_PUT_LARGE : OP_PUT, key, value);
}

void state_batch_del(struct state_batch *b, struct slice key) { op_add(b, OP_DEL, key, SLICE_NULL); }

void state_batch_deinit(struct state_batch *b)
{
	buf_deinit(&b->ops);
	b->count = 0;
}

enum err state_batch_next(struct slice *in, bool *put, struct slice *key, struct slice *value)
{
	if (in->n == 0) return ERR_EOF;
	if (in->n < OP_HEAD_BYTES) return ERR_CORRUPT;
	uint8_t op = in->p[0];
	size_t key_bytes = le16_get(in->p + 1), value_bytes = le32_get(in->p + 3);
	if (!op_allows(op, value_bytes) || key_bytes < 1 || key_bytes > STATE_KEY_MAX) return ERR_CORRUPT;
	struct slice rest = slice_from(*in, OP_HEAD_BYTES);
	if (rest.n < key_bytes + value_bytes) return ERR_CORRUPT;
	*put = op != OP_DEL;
	*key = slice_first(rest, key_bytes);
	*value = slice_first(slice_from(rest, key_bytes), value_bytes);
	*in = slice_from(rest, key_bytes + value_bytes);
	return OK;
}

size_t state_tally_add(struct state_tally *t, struct slice changes, size_t bytes_min)
{
	struct slice in = changes, key, value;
	bool put;
	while (changes.n - in.n < bytes_min && state_batch_next(&in, &put, &key, &value) == OK) {
		t->count++;
		t->put_count += put;
		t->put_bytes += put ? key.n + value.n : 0;
	}
	return changes.n - in.n;
}
