/* SPDX-License-Identifier: Apache-2.0 */
/* window — the two parts of an aggregating flow while it runs (docs/internals/windows.md).
 *
 *   run of a source: feeder ──rows──> aggregator ──results──> inbox ──> run of the inbox ──> target
 *                           <─verdicts─┘ */
#ifndef THEBES_FLOW_WINDOW_H
#define THEBES_FLOW_WINDOW_H

#include "../flow_internal.h"

#define AGGREGATOR_SUBJECT "_GR_.flow.%llu" /* with the group of the inbox. Clients cannot use such a subject */
#define AGGREGATOR_ANSWER_NS SECONDS(1)     /* after which a request that has to wait gets an empty answer */

/* ---- feeder.c ---- */

struct flow_feeder *feeder_new(struct flow_run *r, const struct object *o); /* borrows the run */
void feeder_free(struct flow_feeder *f);                                    /* NULL allowed */
void feeder_begin(struct flow_feeder *f);                                   /* a round, before its items are routed */
/* Returns true when each item is durable in the state, or has failed. Otherwise the run is resumed later. */
must_check bool feeder_run(struct flow_feeder *f);

/* ---- aggregator.c ---- */

/* Borrows the run, and takes over the definition. */
struct flow_aggregator *aggregator_new(struct flow_run *r, struct flow_definition *d);
void aggregator_stop(struct flow_aggregator *g); /* frees it over the next turns; NULL allowed */
void aggregators_free_stopped(struct flows *flows);

#endif
