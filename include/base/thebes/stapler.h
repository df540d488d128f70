/* SPDX-License-Identifier: Apache-2.0 */
/* stapler — keeps the OCSP staples (thebes/ocsp.h) of some TLS contexts current. Part of the module http.
 *
 *   each responder in turn, by POST and then by GET ─┬─ a valid response ─> staple ─> again after half of its time
 *                                                    └─ none ─> again after a growing pause; the staple stays until its end
 *
 * It has no callbacks: its owner reads the state at the end of a turn. Loop thread only. */
#ifndef THEBES_STAPLER_H
#define THEBES_STAPLER_H

#include "thebes/net.h"

struct stapler;

/* `responders` replace those that the certificates name, unless there are none; copied. */
struct stapler *stapler_new(struct net *n, struct tls_names responders);
void stapler_free(struct stapler *s); /* removes its staples; NULL allowed */
/* Takes a reference to the context, which may be NULL. A current staple of another stapler is taken over. Fetching begins
 * in the next turn. `title` is static, for messages. */
void stapler_add(struct stapler *s, struct tls_context *t, const char *title);

/* These take NULL too. Texts are sentences, borrowed until the next call. */
bool stapler_has_tried_all(const struct stapler *s); /* each certificate has a status, or no responder has given one */
const char *stapler_missing(struct stapler *s);      /* a certificate has no current status; else NULL */
const char *stapler_rejection(struct stapler *s);    /* the status of a certificate is not good; else NULL */

#endif
