/* SPDX-License-Identifier: Apache-2.0 */
/* peer_hosts — a server that connects to the cluster port or the gateway port gets all accounts. So without a login, these
 * ports admit it only from this machine, or from an address of a host that they dial themselves. Part of the module net. */
#ifndef THEBES_PEER_HOSTS_H
#define THEBES_PEER_HOSTS_H

#include "thebes/io.h"

/* `host` is a numeric address. */
bool peer_host_is_local(const char *host);
/* Returns true if `peer` is one of the addresses, however they are spelt. Ports do not count. */
bool peer_host_is_among(const struct io_addr *peer, const struct io_addr *addrs, unsigned count);

#endif
