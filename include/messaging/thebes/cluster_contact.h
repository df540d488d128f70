/* SPDX-License-Identifier: Apache-2.0 */
/* cluster_contact — the version of another node, which is known before a route to it opens. Part of the routes module. */
#ifndef THEBES_CLUSTER_CONTACT_H
#define THEBES_CLUSTER_CONTACT_H

#include "thebes/base.h"
#include "thebes/base/release.h"

enum { CLUSTER_PROTOCOL_VERSION = 6 }; /* the only one that this program speaks */

/* For the operator of a cluster with nodes that are too old. */
#define CLUSTER_UPGRADE_WAYS                                                                                           \
	"A rolling upgrade starts from " THEBES_OLDEST_VERSION ". Either stop all nodes, and then start them with "    \
	"the new version; or upgrade all nodes to " THEBES_OLDEST_VERSION " first, and run `thebes cluster "           \
	"finish-upgrade`. If all other nodes are upgraded already, restart only that node with the new version"
/* The format takes the name of the node as a slice. */
#define CLUSTER_OUTDATED_NODE_FORMAT "node %.*s runs a version before " THEBES_OLDEST_VERSION ". " CLUSTER_UPGRADE_WAYS

struct cluster_contact {
	struct slice node_name;
	int64_t protocol_version; /* if the other node has dialed: the oldest one that it offers */
	struct slice release;     /* as "0.7.0"; empty if the other node has dialed */
};

#endif
