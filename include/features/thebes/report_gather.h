/* SPDX-License-Identifier: Apache-2.0 */
/* report_gather — gets a report of the monitor (src/frontends/monitor/reports.def) from every node. Part of the module api.
 *
 *   report_gather ──a request to each node──> monitor ──{"node":…,"data":…}──> done
 *
 * The requests travel in an account that nobody can log in to. They carry no session, so the caller checks the rights. */
#ifndef THEBES_REPORT_GATHER_H
#define THEBES_REPORT_GATHER_H

#include "thebes/api.h"

#define GATHER_ACCOUNT SLICE("$NODES")
/* Followed by the id of a node or GATHER_SELF, and the name of the report. Clients cannot publish there. */
#define GATHER_PREFIX "_GR_.report."
#define GATHER_SELF "self"

struct json_t;
/* The caller's memory until `done` or report_gather_cancel, zeroed except for the first fields. It can be used again. */
struct report_gathering {
	/* nodes: [{"node":NAME,"data":REPORT} or {"node":NAME,"error":{"code","description"}}], sorted by name.
	 * missing: the names of the members that are down or silent. Both are borrowed. */
	void (*done)(struct report_gathering *g, struct json_t *nodes, struct json_t *missing);
	/* May be NULL. Reads an answer as it arrives, and returns the part of it that `nodes` will have, or NULL.
	 * So a large report needs no tree. It must not cancel the gathering. */
	struct json_t *(*read)(struct report_gathering *g, struct slice answer);
	uint64_t timeout_ns;        /* 0: two seconds */
	struct gather_round *round; /* private; NULL: not in progress */
};
/* Takes over `params`, which may be NULL. An answer is parsed in one turn, so a report should have at most 300 KB. */
void report_gather(struct api *a, struct report_gathering *g, const char *report, struct json_t *params);
void report_gather_cancel(struct report_gathering *g); /* `done` is not called; does nothing if it is not in progress */

#endif
