/* SPDX-License-Identifier: Apache-2.0 */
/* oauth — the request for an access token, and its answer (RFC 6749 §4.4, §5, §6). No I/O. */
#ifndef THEBES_ALERT_OAUTH_H
#define THEBES_ALERT_OAUTH_H

#include "definition.h"

enum { OAUTH_TOKEN_BYTES_MAX = 8000 }; /* in base64 it fits the line of RFC 4954 §4 */

void oauth_print_request(struct buf *form, const struct alert_definition *d);
/* Appends the access token, which is printable ASCII without blanks. Returns false if the answer has none. */
must_check bool oauth_parse_token(struct buf *token, struct slice body);
/* Appends the code of an error, if the answer has one. Its description may repeat the request. */
void oauth_parse_error(struct buf *code, struct slice body);

#endif
