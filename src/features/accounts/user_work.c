/* SPDX-License-Identifier: Apache-2.0 */
/* USER.WORK: the stored work that runs with the rights of a user, from the nodes that lead it. */
#include "user_work.h"

#include <stdlib.h>

#include "thebes/api_reports.h"
#include "thebes/json.h"

static int work_row_compare(const void *a, const void *b)
{
	return strcmp(json_get_text(*(json_t *const *)a, "text"), json_get_text(*(json_t *const *)b, "text"));
}

static json_t *work_rows_sorted(json_t *by_text)
{
	json_t **rows = mem_alloc((json_object_size(by_text) + 1) * sizeof(json_t *)), *sorted = json_array(), *row;
	const char *text;
	size_t count = 0;
	json_object_foreach(by_text, text, row) rows[count++] = row;
	qsort(rows, count, sizeof(json_t *), work_row_compare);
	for (size_t i = 0; i < count; i++) (void)json_array_append(sorted, rows[i]);
	mem_free(rows);
	return sorted;
}

/* The partitions of a station report the same mirror or source. */
static void user_work_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	json_t *by_text = json_object();
	bool is_partial = json_array_size(missing) > 0;
	for (size_t n = 0; n < json_array_size(nodes); n++) {
		json_t *node = json_array_get(nodes, n), *rows = json_get_field(node, "data.work");
		is_partial |= !rows || json_get_flag(node, "data.partial");
		for (size_t i = 0; i < json_array_size(rows); i++) {
			json_t *row = json_array_get(rows, i);
			const char *text = json_get_text(row, "text");
			if (!json_get_flag(json_object_get(by_text, text), "lacks_rights"))
				(void)json_object_set(by_text, text, row);
		}
	}

	json_t *answer = json_pack("{s:o,s:b}", "work", work_rows_sorted(by_text), "partial", is_partial);
	json_decref(by_text);
	api_answer_report(r, answer);
}

void user_work_answer(struct api_request *r, struct slice account, struct slice user)
{
	json_t *question = json_pack("{s:o,s:o}", "account", json_text_new(account), "user", json_text_new(user));
	api_gather_report(r, "owned_work", question, user_work_gathered);
}
