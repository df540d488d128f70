/* SPDX-License-Identifier: Apache-2.0 */
/* where — the filter of a consumer, as a test that changes nothing. */
#ifndef THEBES_CONSUMER_WHERE_H
#define THEBES_CONSUMER_WHERE_H

#include "consumer_internal.h"

must_check bool where_config_check(const struct consumer_config *c, const struct stream_config *s, struct js_error *e);
/* Sets next->is_checked. `old` is nullptr for a new consumer. Returns false with *e set if a node could not compile it. */
must_check bool where_choose_dialect(const struct consumers *consumers, const struct consumer *old,
	struct consumer_config *next, struct js_error *e);
void where_configure(struct consumer *c); /* sets c->where from the configuration */
void where_free(struct consumer *c);
bool where_is_kept(const struct consumer *c, const struct consumer_config *next);

/* Evaluates the filter without counting the message. */
bool where_test(struct consumer *c, const struct stream_msg *m, bool if_unknown, uint64_t *work);
/* Returns false only if the consumer's filter would skip the message. Adds the cost to *work. */
bool where_may_match(struct consumer *c, const struct stream_msg *m, uint64_t *work);
bool where_surely_matches(struct consumer *c, const struct stream_msg *m); /* false if it cannot be evaluated */

/* For any condition. The first returns false while the schema is missing. The second returns `if_unknown` if the condition
 * cannot be evaluated, and adds the cost to *work. */
must_check bool condition_bind(
	const struct consumers *consumers, const struct expr *condition, bool is_checked, struct expr_input *input);
bool condition_test(const struct consumer *c, const struct expr *condition, struct expr_input *input,
	const struct stream_msg *m, bool if_unknown, uint64_t *work);

#endif
