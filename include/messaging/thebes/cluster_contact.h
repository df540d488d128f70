/* SPDX-License-Identifier: Apache-2.0 */
/* cluster_contact — the version of another node, which is known before a route to it opens. Part of the routes module. */
#ifndef THEBES_CLUSTER_CONTACT_H
#define THEBES_CLUSTER_CONTACT_H

#include "thebes/base.h"

enum { CLUSTER_PROTOCOL_VERSION = 6 }; /* the only one that this program speaks; 0.6.0 has it too */

/* For the operator of a cluster whose nodes speak an earlier one. */
#define CLUSTER_UPGRADE_WAYS                                                                                           \
	"A rolling upgrade starts from 0.6.0. Either stop all nodes, and then start them with the new version; or "    \
	"upgrade all nodes to 0.6.0 first, and run `thebes cluster finish-upgrade`. If all other nodes are upgraded "  \
	"already, restart only that node with the new version"

struct cluster_contact {
	struct slice node_name;
	int64_t protocol_version;
	struct slice release; /* as "0.6.0"; empty if the other node has dialed */
};

#endif
