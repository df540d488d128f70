/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor's check of stored flows whose target may differ from their query (thebes/flow_tables.h). */
#include "checkup.h"

#include "thebes/api.h"
#include "thebes/base/command_words.h"
#include "thebes/flow_tables.h"
#include "thebes/log.h"

static void finding_describe_undecided(struct finding *f, const struct flow_tables *t, const char *flow)
{
	const bool is_upgrading = log_format_level_refusal(f->stations->groups->log, FLOW_TABLES_FORMAT_LEVEL);
	const char *effect = t->target == FLOW_TABLE_CHANGES
				     ? "its copy keeps the rows whose changes its function drops"
				     : "its target keeps the keys that its filter leaves out";
	buf_printf(
		&f->summary, "treats a table as a log, as in earlier releases: %s", t->refusal ? t->refusal : effect);

	buf_printf(&f->remedy, "if that is intended: `thebes flow set %s %s`. Otherwise ", WORDS_AND(flow, "--as-log"));
	if (t->refusal && is_upgrading)
		buf_append_str(&f->remedy, "change the flow, which waits once the upgrade is finished");
	else if (is_upgrading)
		buf_append_str(&f->remedy, "`thebes cluster finish-upgrade` corrects that");
	else
		buf_printf(&f->remedy, "%s`thebes flow set %s %s`", t->refusal ? "change the flow, and then run " : "",
			WORDS_AND(flow, "--no-as-log"));
}

static void finding_describe_keys(struct finding *f, const struct flow_tables *t, const char *flow)
{
	const enum flow_key_problem problem = flow_key_problem_of(t);
	if (problem == KEY_PROBLEM_UNDECIDED) {
		finding_describe_undecided(f, t, flow);
	} else if (problem == KEY_PROBLEM_REFUSED) {
		buf_printf(&f->summary, "%s: %s",
			t->is_refused_per_message ? "waits at a message for a table" : "waits", t->refusal);
		buf_printf(&f->remedy,
			"change the flow, or let it treat each change as an event: `thebes flow set %s %s`",
			WORDS_AND(flow, "--as-log"));
	} else {
		buf_append_str(&f->summary, "may have left outdated keys in its target");
		buf_printf(&f->remedy, "let it read its table again: `thebes flow set %s %s`",
			WORDS_AND(flow, "--start first -y"));
	}
}

static void checkup_check_flow_table(struct checkup *k, const struct flows *flows, const struct object *o)
{
	const struct flow_tables t = flow_tables_of(flows, o);
	struct buf name = {}, word = {};
	struct finding f;
	if (flow_key_problem_of(&t) == KEY_PROBLEM_NONE || flows_have_on_standby(flows, o)) return;
	if (!finding_init(&f, k, CHECK_flow_mishandles_keys, nullptr)) return;

	buf_append_slice(&name, o->name);
	words_append_name(&word, buf_str(&name));
	f.account = o->account;
	f.part = buf_str(&name);
	buf_printf(&f.summary, "flow %s ", f.part);
	finding_describe_keys(&f, &t, buf_str(&word));
	json_put_text(&f.details, "flow", o->name);
	checkup_add(k, &f);
	buf_deinit(&name);
	buf_deinit(&word);
}

void checkup_check_flow_tables(struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	const struct flows *flows = m->store.api ? flows_of_api(m->store.api) : nullptr;
	if (!flows || !catalogue_is_leader(m->store.catalogue)) return;

	size_t count;
	const struct object **objects =
		objects_list(m->store.catalogue, SLICE(FLOW_KIND), buf_slice(&k->account), &count);
	for (size_t i = 0; i < count; i++) checkup_check_flow_table(k, flows, objects[i]);
	mem_free(objects);
}
