/* SPDX-License-Identifier: Apache-2.0 */
/* One text has many spellings: in other cases, and in JSON with escapes. So a search compares folded texts, and parses a
 * payload that has a backslash. */
#include "text_search.h"

enum { STRING_WORK = 30, PARSE_BYTE_WORK_MAX = 100 };

static void text_search_fold(struct text_search *s, struct buf *to, struct slice text)
{
	buf_clear(to);
	if (s->folds_unicode)
		case_fold_append(&s->folder, to, text);
	else
		buf_append_slice(to, text);

	uint8_t *bytes = to->p;
	for (size_t i = 0, n = to->n; i < n; i++) bytes[i] |= (uint8_t)(((uint8_t)(bytes[i] - 'A') < 26) << 5);
}

void text_search_init(struct text_search *s, struct slice wanted)
{
	*s = (struct text_search) { .folds_unicode = case_fold_is_needed(wanted) };
	text_search_fold(s, &s->wanted, wanted);
}

void text_search_deinit(struct text_search *s)
{
	buf_deinit(&s->wanted);
	buf_deinit(&s->folded);
	case_folder_free(s->folder);
	json_tape_deinit(&s->tape);
}

bool text_search_finds(struct text_search *s, struct slice text, uint64_t *work)
{
	if (s->wanted.n == 0 || text.n == 0) return s->wanted.n == 0;
	if (s->folds_unicode) *work += CASE_FOLD_BYTE_WORK * (uint64_t)text.n;
	text_search_fold(s, &s->folded, text);
	return memmem(s->folded.p, s->folded.n, s->wanted.p, s->wanted.n) != NULL;
}

bool text_search_finds_in_payload(struct text_search *s, struct slice payload, uint64_t *work)
{
	if (text_search_finds(s, payload, work)) return true;
	if (payload.n == 0 || slice_find(payload, '\\') < 0) return false;

	const int64_t allowance = PARSE_BYTE_WORK_MAX * ((int64_t)payload.n + 100);
	struct schema_budget budget = { allowance };
	struct schema_error error;
	const bool is_json = json_tape_parse(&s->tape, payload, &budget, &error);
	*work += (uint64_t)(allowance - budget.left);

	for (uint32_t i = 0; is_json && i < s->tape.count; i++) {
		const struct json_value *value = &s->tape.values[i];
		if (value->kind != KIND_STRING) continue;
		*work += STRING_WORK;
		if (text_search_finds(s, json_value_text(value), work)) return true;
	}
	return false;
}
