/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the fields of forms. */
#include "thebes/http_form.h"

#include <ctype.h>

static void form_escape(struct buf *to, const char *text)
{
	for (const unsigned char *c = (const unsigned char *)text; *c; c++)
		buf_printf(to, *c < 0x80 && (isalnum(*c) || strchr("-._", *c)) ? "%c" : "%%%02X", *c);
}

void http_form_add(struct buf *form, const char *name, const char *value)
{
	if (!*value) return;
	buf_printf(form, "%s%s=", form->n ? "&" : "", name);
	form_escape(form, value);
}

void http_form_client_header(struct buf *headers, const char *client_id, const char *secret)
{
	struct buf pair = { 0 };
	form_escape(&pair, client_id);
	buf_append_byte(&pair, ':');
	form_escape(&pair, secret);
	buf_append_str(headers, "Authorization: Basic ");
	base64_encode(headers, buf_slice(&pair));
	buf_append_str(headers, "\r\n");
	buf_deinit(&pair);
}
