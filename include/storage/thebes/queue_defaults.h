/* SPDX-License-Identifier: Apache-2.0 */
/* queue_defaults — the group of a new work queue, which is also the model for its further groups. */
#ifndef THEBES_QUEUE_DEFAULTS_H
#define THEBES_QUEUE_DEFAULTS_H

#include "thebes/base.h"

#define QUEUE_GROUP "workers" /* unless the creator names groups */
#define QUEUE_AUTO_RENEW_NS SECONDS(30 * 60)
#define AUTO_RENEW_KEY "thebes.auto_renew" /* in the metadata of a consumer */

#endif
