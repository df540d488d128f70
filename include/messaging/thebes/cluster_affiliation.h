/* SPDX-License-Identifier: Apache-2.0 */
/* cluster_affiliation — the cluster to which a node belongs, by the id that its founder has stored. Nodes of
 * different clusters keep no routes to each other, whatever their configuration. Part of the module routes. */
#ifndef THEBES_CLUSTER_AFFILIATION_H
#define THEBES_CLUSTER_AFFILIATION_H

#include "thebes/base.h"

struct cluster;

enum { CLUSTER_ID_BYTES = 16 };
enum affiliation_kind {
	AFFILIATION_NONE,
	AFFILIATION_BORROWED, /* the node has stored no id, and is connected to a store for streams that has this one */
	AFFILIATION_STREAMS,
	AFFILIATION_RESOLVER, /* its store serves only the full resolver */
};
struct affiliation {
	enum affiliation_kind kind;
	uint8_t id[CLUSTER_ID_BYTES]; /* zero with AFFILIATION_NONE */
};

/* Sets the id in the store of this node, and closes the routes to other clusters. Both ignore a zero id. */
void cluster_set_store(struct cluster *c, const uint8_t id[CLUSTER_ID_BYTES], bool is_for_resolver);
/* Records the id in the store of a connected node, and closes the routes to it if that is another cluster. Needed for
 * bridged routes, whose handshake has no id. */
void cluster_note_store(
	struct cluster *c, struct slice node_id, const uint8_t id[CLUSTER_ID_BYTES], bool is_for_resolver);
/* Returns true while the first attempt at an address in `routes` may still show that the connected nodes are not those
 * of the configured cluster. An empty store must not join them yet. */
bool cluster_may_be_foreign(const struct cluster *c);

#endif
