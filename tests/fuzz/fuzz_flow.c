/* SPDX-License-Identifier: Apache-2.0 */
/* The fields of a flow as JSON and, after a line end, a payload for the templates of its targets and subject. The
 * first line is also taken for the stored gaps of a source, and for a plan in a backup. */
#include <jansson.h>

#include "flow_internal.h"
#include "thebes/js_json.h"
#include "thebes/old_keys.h"

static void templates_print(const struct flow_definition *d, struct slice payload)
{
	const struct flow_template *templates[] = { &d->to.name, &d->otherwise.name, &d->subject };
	struct buf text = { 0 };
	struct expr_input *in = expr_input_new();
	expr_input_set(in, SLICE("orders.eu"), SLICE_NULL, payload);
	for (size_t i = 0; i < COUNT_OF(templates); i++, buf_clear(&text)) {
		bool is_whole;
		const char *failure = flow_template_print(templates[i], in, &text, &is_whole);
		ASSERT(!is_whole || (!failure && text.n >= templates[i]->literals[0].n));
	}
	expr_input_free(in);
	buf_deinit(&text);
}

static void gaps_extend(struct slice text, struct slice reason)
{
	struct source_gaps gaps, again;
	struct buf stored = { 0 };
	source_gaps_init(&gaps, text);
	(void)source_gaps_add(&gaps, reason.n, reason, reason.n % 2, 1);
	source_gaps_print(&stored, &gaps);
	source_gaps_init(&again, buf_slice(&stored));
	ASSERT(again.missed_count == gaps.missed_count && again.missed_count > 0);
	source_gaps_deinit(&gaps);
	source_gaps_deinit(&again);
	buf_deinit(&stored);
}

static void plan_restore(const json_t *saved)
{
	struct flow_plan plan;
	plan_init_restored(&plan, saved);
	ASSERT(plan.missed_count <= plan.missed_through);
	plan_deinit(&plan);
}

/* A restore passes on these members as the backup has them. */
static void backup_members_read(const json_t *root, struct slice text)
{
	struct old_keys keys;
	if (old_keys_parse(&keys, root) == ERR_NOT_FOUND) ASSERT(!old_keys_include(&keys, 1, 1));
	(void)flow_naming_seed(&(struct object) { .json = text }, SLICE("db"), SLICE("orders"));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice all = slice_of(data, size);
	ptrdiff_t end = slice_find(all, '\n');
	struct slice text = end < 0 ? all : slice_first(all, (size_t)end);
	struct flow_definition d;
	struct js_error e = { 0 };
	json_t *change = js_json_load(text, &e);
	gaps_extend(text, slice_from(all, text.n + 1));
	if (!change) return 0;
	backup_members_read(change, text);
	plan_restore(change);
	json_t *fields = flow_fields_merge(NULL, change, 1);
	bool is_valid = flow_definition_init(&d, fields, &e);
	ASSERT(is_valid || e.text[0]);
	ASSERT(flow_check(SLICE("f"), fields, &e) == (is_valid && d.from_count && d.to.text.n));
	if (is_valid) {
		json_decref(flow_definition_route(&d));
		templates_print(&d, slice_from(all, text.n + 1));
	}
	flow_definition_deinit(&d);
	json_decref(fields);
	json_decref(change);
	return 0;
}
