/* SPDX-License-Identifier: Apache-2.0 */
/* tls_peer — checks the certificate of an open connection. Part of the net module. */
#ifndef THEBES_TLS_PEER_H
#define THEBES_TLS_PEER_H

#include "thebes/net.h"

/* Returns NULL if a handshake with the context, which may be NULL, would accept the peer; else a static reason. */
const char *conn_peer_refusal(const struct conn *c, const struct tls_context *t);

#endif
