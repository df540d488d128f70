/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the row of a request, and orders requests by their rows. */
#include "thebes/api_rights.h"

static void api_refuse_unknown(struct api_request *r) { api_refuse(r, JS_BAD_REQUEST, NULL); }

const struct api_row api_row_unknown = { .subject = "",
	.type = "system_response",
	.runs_on = API_ON_ANY_NODE,
	.rights = api_rights_none,
	.links = LINKS_SUBJECT,
	.handler = api_refuse_unknown };

const struct api_row *api_row_find(const struct api_table *table, struct slice subject, struct slice *names)
{
	const struct api_row *rows = table->rows, *best = NULL;
	size_t best_n = 0;
	*names = SLICE_NULL;
	for (size_t i = 0; i < table->count; i++) {
		struct slice s = slice_of(rows[i].subject, rows[i].subject_bytes);
		bool whole = subject.n == s.n || (subject.n > s.n && subject.p[s.n] == '.');
		if (!whole || !slice_has_prefix(subject, s) || s.n < best_n) continue;
		if ((subject.n > s.n) != (rows[i].names > 0)) continue;
		best = &rows[i];
		best_n = s.n;
		if (best->receiver) break; /* pulls and direct gets: the first rows, and the start of no other */
	}
	if (!best) return &api_row_unknown;
	struct slice rest = subject.n > best_n ? slice_from(subject, best_n + 1) : SLICE_NULL;
	if (best->tail == API_TAIL_END && rest.n && subject_token_count(rest) > best->names) return &api_row_unknown;
	*names = rest;
	return best;
}

bool api_row_waits_for(const struct api_row *row, const struct api_row *earlier, bool is_same_stream)
{
	ASSERT(api_row_changes_catalogue(earlier));
	bool is_about_users = row->order == API_ORDER_READS_USERS || row->order == API_ORDER_CHANGES_USERS;
	if (is_about_users || earlier->order == API_ORDER_CHANGES_USERS)
		return is_about_users && earlier->order == API_ORDER_CHANGES_USERS;
	if (row->order == API_ORDER_CHANGES_SCHEMAS || earlier->order == API_ORDER_CHANGES_SCHEMAS)
		return api_row_changes_catalogue(row);
	return is_same_stream || (row->order == API_ORDER_TAKES_SUBJECTS && earlier->order == API_ORDER_FREES_SUBJECTS);
}
