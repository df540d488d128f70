/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_filter — what the filters of consumers need from their station. Part of the consumer module. */
#ifndef THEBES_CONSUMER_FILTER_H
#define THEBES_CONSUMER_FILTER_H

#include "thebes/consumer.h"
#include "thebes/expr.h"

/* `bind` gets the wake_arg of consumers_open, and sets the source of the input. While it returns false, consumers whose
 * filters read fields deliver nothing. */
void consumers_set_filter_source(struct consumers *consumers, bool (*bind)(void *arg, struct expr_input *in));

#endif
