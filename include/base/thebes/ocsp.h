/* SPDX-License-Identifier: Apache-2.0 */
/* ocsp — requests and responses of OCSP (RFC 6960), and the responses that a server staples to its handshakes. Part of the
 * module net. A context with tls_options.stapling completes a handshake only while its certificate has a staple.
 * thebes/stapler.h fetches them. Loop thread only. */
#ifndef THEBES_OCSP_H
#define THEBES_OCSP_H

#include "thebes/net.h"

enum { OCSP_RESPONSE_BYTES_MAX = 15 * 1024 };

/* Returns how many certificates of the context need a status; 0 for NULL. `index` below is one of them. */
size_t ocsp_certificate_count(const struct tls_context *t);
/* Appends the URLs of the responders that the certificate names, each followed by a NUL. */
void ocsp_responders_append(struct buf *to, const struct tls_context *t, size_t index);
void ocsp_request_append(struct buf *to, const struct tls_context *t, size_t index);

struct ocsp_status {
	enum { OCSP_GOOD, OCSP_REVOKED, OCSP_UNKNOWN } verdict;
	int64_t from_s, until_s; /* since 1970 */
};
/* Returns NULL if the response is about this certificate, is signed by its issuer or by a responder that the issuer has
 * delegated, and is current. Else returns the reason, a static text. */
const char *ocsp_response_check(
	const struct tls_context *t, size_t index, struct slice response, int64_t now_s, struct ocsp_status *out);
/* Returns true if such a response gives the verified certificate of the conn's peer the status good. */
bool ocsp_peer_is_good(const struct conn *c, struct slice response);

/* ---- staples ---- */

struct ocsp_staple;
/* Copies a checked response. All contexts with the same certificate use it, until until_s or ocsp_staple_remove. */
struct ocsp_staple *ocsp_staple_add(
	struct net *n, const struct tls_context *t, size_t index, struct slice response, int64_t until_s);
void ocsp_staple_remove(struct ocsp_staple *s); /* NULL allowed */
/* Returns the newest current response about the certificate, borrowed for this turn; empty if there is none. */
struct slice ocsp_staple_find(const struct net *n, const struct tls_context *t, size_t index);

#endif
