/* SPDX-License-Identifier: Apache-2.0 */
/* conf_effective — the settings with which a node runs, for its operators. Part of the module conf. */
#ifndef THEBES_CONF_EFFECTIVE_H
#define THEBES_CONF_EFFECTIVE_H

#include "thebes/conf.h"

/* Calls `each` with keys and values, both borrowed for the call. A secret is "(hidden)". Users, accounts and other keys whose
 * value is a map are left out. */
typedef void conf_setting_fn(void *arg, const char *key, const char *value);
void conf_each_effective(const struct conf *c, conf_setting_fn *each, void *arg);

#endif
