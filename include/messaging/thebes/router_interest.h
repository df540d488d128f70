/* SPDX-License-Identifier: Apache-2.0 */
/* router_interest — for links that announce the interest of an account in steps. Part of the router module. */
#ifndef THEBES_ROUTER_INTEREST_H
#define THEBES_ROUTER_INTEREST_H

#include "thebes/router.h"

/* A replay in steps, during which subs may come and go. Zeroed: at the start. */
struct router_scan {
	uint32_t at;
	bool is_complete;
};
/* Reports up to `count` further subs to w->on_sub, as if they were new. */
void router_scan_advance(struct router_scan *scan, struct router *r, struct interest_watch *w, size_t count);
/* Returns false if the scan has yet to reach the sub. The watch must ignore its changes until then. */
static inline bool router_scan_has_passed(const struct router_scan *scan, const struct sub *s)
{
	return scan->is_complete || s->slot < scan->at;
}

typedef void router_interest_fn(void *arg, struct slice pattern, struct slice queue);
/* Calls `each` for every subscribed pattern that matches the subject, and for each of its queue groups. Of the router,
 * `each` may only use thebes/router_guards.h. */
void router_interest_each(struct router *r, struct slice subject, router_interest_fn *each, void *arg);

#endif
