/* SPDX-License-Identifier: Apache-2.0 */
/* router_guards — the guards of the subs that a link announces as one interest (docs/internals/senders.md). Part of the router
 * module. It may be called from an interest_watch. */
#ifndef THEBES_ROUTER_GUARDS_H
#define THEBES_ROUTER_GUARDS_H

#include "thebes/router.h"

typedef bool sub_filter_fn(const void *arg, const struct sub *s);
/* Appends the guards of those subs with this subject and queue that `selects` accepts; nothing if one of them has none. */
void router_guards_print_selected(struct router *r, struct slice subject, struct slice queue, sub_filter_fn *selects,
	const void *arg, struct buf *to);

#endif
