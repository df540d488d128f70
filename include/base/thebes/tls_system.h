/* SPDX-License-Identifier: Apache-2.0 */
/* tls_system — the certificate authorities of the operating system. Part of the module net.
 *
 * OpenSSL looks where the system that built it keeps them. The tarball's executable contains Debian's OpenSSL, and also
 * runs on systems that keep them elsewhere. */
#ifndef THEBES_TLS_SYSTEM_H
#define THEBES_TLS_SYSTEM_H

struct ssl_ctx_st;

/* Returns the path of the file with the system's authorities: that of OpenSSL, unless only another known one exists. */
const char *tls_system_file(void);
/* Makes the context trust the system's authorities, or those that SSL_CERT_FILE and SSL_CERT_DIR name. */
bool tls_system_trust(struct ssl_ctx_st *context);

#endif
