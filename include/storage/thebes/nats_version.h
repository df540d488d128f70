/* SPDX-License-Identifier: Apache-2.0 */
/* nats_version — the release of nats-server that this server claims to be. Clients decide by these two values which
 * features they use. */
#ifndef THEBES_NATS_VERSION_H
#define THEBES_NATS_VERSION_H

#define NATS_VERSION "2.15.0"
enum { JS_API_LEVEL = 4 };

#endif
