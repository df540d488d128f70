/* SPDX-License-Identifier: Apache-2.0 */
/* log_encrypt — copies a store under a new store key. Part of the log module. */
#ifndef THEBES_LOG_ENCRYPT_H
#define THEBES_LOG_ENCRYPT_H

#include "thebes/log.h"

/* Copies a log that was just opened, and whose loop never runs, to the `dir` and `side_dir` of `to`, encrypted with its `key`.
 * Neither directory may exist. The copy is the same node. It is durable after OK, and no start accepts an incomplete one.
 * It has its journal inside. After an error `what` names the file, or the reason. Blocking. */
must_check enum err log_encrypt(struct log *l, const struct log_options *to, struct buf *what);

#endif
