/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor's checks of flows that aggregate. */
#include "checkup.h"

#include "thebes/api.h"
#include "thebes/base/command_words.h"
#include "thebes/group_state.h"

enum { KEYS_WARNING_PERCENT = 80 };

static void check_open_window(
	struct checkup *k, const struct walk_item *item, struct slice flow, const struct flow_window_stats *w)
{
	const uint64_t stall_timeout_ns = k->stuck_after_ns ? k->stuck_after_ns : GROUP_STALL_TIMEOUT_NS;
	const uint64_t overdue_ns = w->next_close_ns ? checkup_age_ns(k, w->next_close_ns) : 0;
	struct finding f;
	if (overdue_ns < stall_timeout_ns || !finding_init(&f, k, CHECK_flow_window_open, item)) return;
	f.since_ns = w->next_close_ns;
	buf_printf(&f.summary, "flow %.*s has a window that was due ", SLICE_FMT(flow));
	finding_print_duration(&f.summary, overdue_ns);
	json_put_text(&f.details, "flow", flow);
	if (w->progress_ns < w->next_close_ns) {
		buf_printf(&f.summary, " ago: it has not read %.*s that far", SLICE_FMT(w->slowest));
		json_put_text(&f.details, "waits_for", w->slowest);
	} else {
		buf_append_str(&f.summary, " ago: its target has not taken the earlier results");
	}
	buf_printf(&f.remedy, "`thebes flow info %s%.*s` shows whether it waits or catches up", options_end(flow),
		SLICE_FMT(flow));
	checkup_add(k, &f);
}

static void check_open_keys(
	struct checkup *k, const struct walk_item *item, struct slice flow, const struct flow_window_stats *w)
{
	struct finding f;
	if (100 * w->keys < KEYS_WARNING_PERCENT * w->keys_max || !finding_init(&f, k, CHECK_flow_keys_full, item))
		return;
	f.is_critical = w->keys >= w->keys_max;
	buf_printf(&f.summary,
		"flow %.*s has %llu of at most %llu open keys; beyond that, messages with new keys become dead letters",
		SLICE_FMT(flow), (unsigned long long)w->keys, (unsigned long long)w->keys_max);
	buf_printf(&f.remedy, "group by fewer values, or raise the limit: `thebes flow set --max-keys N %s%.*s`",
		options_end(flow), SLICE_FMT(flow));
	json_put_text(&f.details, "flow", flow);
	json_put_u64(&f.details, "open_keys", w->keys);
	json_put_u64(&f.details, "max_keys", w->keys_max);
	checkup_add(k, &f);
}

void checkup_check_aggregate(struct checkup *k, const struct walk_item *item, struct slice flow)
{
	const struct api *api = k->walk.monitor->store.api;
	struct flow_window_stats w;
	if (!flows_of_api(api) || !flow_windows_of(flows_of_api(api), flow, item->station, &w)) return;
	check_open_window(k, item, flow, &w);
	check_open_keys(k, item, flow, &w);
}
