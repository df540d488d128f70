/* SPDX-License-Identifier: Apache-2.0 */
/* smtp — submits one mail (RFC 5321), with STARTTLS (RFC 3207) and a login (RFC 4954). */
#ifndef THEBES_ALERT_SMTP_H
#define THEBES_ALERT_SMTP_H

#include "definition.h"

/* ---- replies ---- */

enum { SMTP_REPLY_BYTES_MAX = 16 * 1024 };
/* Borrowed from the input. */
struct smtp_reply {
	unsigned code;
	struct slice whole, text; /* text: of the first line */
};
/* Parses the reply at the start of the input. ERR_AGAIN, ERR_PARSE, ERR_TOO_LARGE. */
must_check enum err smtp_reply_parse(struct slice in, struct smtp_reply *out);
/* Returns true if a reply to EHLO lists the extension, with this parameter unless that is empty. */
bool smtp_reply_offers(const struct smtp_reply *r, struct slice keyword, struct slice parameter);

/* ---- a session ---- */

typedef uint32_t recipient_set; /* a bit for each address of the definition */
static_assert(ALERT_RECIPIENTS_MAX <= 32, "a recipient_set has a bit for each");

enum attempt_outcome { ATTEMPT_ACCEPTED, ATTEMPT_TRY_AGAIN, ATTEMPT_REFUSED };
/* Of one attempt to send a message to any target. Borrowed for the call. */
struct attempt {
	enum attempt_outcome outcome;
	const char *why; /* without secrets; "" if all went well. An accepted mail may lack a recipient */
	uint64_t retry_after_ns;
	recipient_set deferred, refused; /* by the mail server: for now; for good */
};
typedef void attempt_fn(void *arg, const struct attempt *a);

struct smtp;
/* `d` is borrowed until `done`, which is called once, from the loop, unless the session is cancelled. No line of `mail`
 * begins with a dot, and each ends with CR LF. The `skipped` recipients, which are not all, do not get it. */
struct smtp *smtp_send(struct net *n, const struct alert_definition *d, struct tls_context *tls, struct slice mail,
	recipient_set skipped, uint64_t timeout_ns, attempt_fn *done, void *arg);
void smtp_cancel(struct smtp *s);

#endif
