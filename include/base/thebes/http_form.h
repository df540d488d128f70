/* SPDX-License-Identifier: Apache-2.0 */
/* http_form — writes application/x-www-form-urlencoded, for bodies and queries. Part of the module http. */
#ifndef THEBES_HTTP_FORM_H
#define THEBES_HTTP_FORM_H

#include "thebes/base.h"

/* For the endpoints of OAuth. */
#define HTTP_FORM_HEADERS "Content-Type: application/x-www-form-urlencoded\r\nAccept: application/json\r\n"

/* Appends a field, unless its value is empty. */
void http_form_add(struct buf *form, const char *name, const char *value);
/* Appends the header line with which a client of OAuth sends its secret (RFC 6749 §2.3.1). */
void http_form_client_header(struct buf *headers, const char *client_id, const char *secret);

#endif
