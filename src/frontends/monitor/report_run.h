/* SPDX-License-Identifier: Apache-2.0 */
/* report_run — makes reports in slices, so that a long one delays no client. All runs of a node share REPORT_TURN_NS of each
 * turn, round robin. Large ones wait for a permit first.
 *
 *   report_run_start ──> make ──> step, step, … ──> flush ─┬─> complete: `done`
 *                                   ^──────────────────────┴── next slice, or a pause while the reader is behind */
#ifndef THEBES_MONITOR_REPORT_RUN_H
#define THEBES_MONITOR_REPORT_RUN_H

#include "report.h"

/* The caller's memory, zeroed except for the first fields. */
struct report_run {
	/* Is called after each slice, and may take the text out of report.body, but for its last byte. Returns false to be
	 * called again after a pause. It ends a run early with report_abandon. */
	bool (*flush)(struct report_run *run);
	void (*done)(struct report_run *run); /* after the last flush; calls report_run_end */
	struct monitor *monitor;              /* borrowed */
	const struct report_row *row;
	struct report report; /* complete when report.rest is NULL */
	/* private */
	struct list link;
	json_t *params; /* owned */
	struct permit permit;
	uint64_t started_ns, ready_ns, pause_ns, paused_ns; /* paused_ns: in all */
	bool is_made, is_blocked;
};
/* Takes over `params`, which may be NULL. No callback runs inside the call. */
void report_run_start(struct report_run *run, struct monitor *m, const struct report_row *row, json_t *params);
void report_run_end(struct report_run *run); /* also cancels; no callback follows */

/* Indents JSON that arrives in parts, as jansson does with two spaces. Zeroed at the start. */
struct json_indenter {
	unsigned depth;
	bool is_in_string, is_escaped, has_opened;
};
void json_indent(struct json_indenter *state, struct buf *to, struct slice part);

#endif
