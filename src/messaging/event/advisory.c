/* SPDX-License-Identifier: Apache-2.0 */
/* Builds and publishes advisories: type, id, timestamp and fields as one JSON object. */
#include "thebes/advisory.h"

#include <stdarg.h>

#include "thebes/auth_delegation.h"
#include "thebes/base/inbox_tokens.h"
#include "thebes/wire.h"

bool advisory_begin(
	struct advisory *a, struct io *io, struct account *account, const char *type, const char *subject, ...)
{
	va_list ap;
	*a = (struct advisory) { .account = account };
	if (!advisories_have_interest(account)) return false;
	buf_append_str(&a->subject, "$JS.EVENT.");
	va_start(ap, subject);
	buf_vprintf(&a->subject, subject, ap);
	va_end(ap);
	if (!router_has_interest(&account->router, buf_slice(&a->subject), SLICE_NULL)) {
		buf_deinit(&a->subject);
		return false;
	}
	uint64_t id = io_random_u64(io);
	json_begin(&a->body);
	json_put_format(&a->body, "type", "io.nats.jetstream.%s", type);
	json_put_format(
		&a->body, "id", "%016llX%06X", (unsigned long long)id, (unsigned)(io_random_u64(io) & 0xffffff));
	json_put_time(&a->body, "timestamp", io_wall_ns(io));
	return true;
}

void advisory_text(struct advisory *a, const char *key, struct slice v)
{
	struct buf room = { 0 };
	json_put_text(&a->body, key, inbox_tokens_hide(v, &room));
	buf_deinit(&room);
}

void advisory_number(struct advisory *a, const char *key, uint64_t v) { json_put_u64(&a->body, key, v); }

void advisory_client(struct advisory *a, struct slice members)
{
	json_begin_object(&a->body, "client");
	json_put_text(&a->body, "acc", a->account->name);
	buf_append_slice(&a->body, members);
	json_end_object(&a->body);
}

void advisory_send(struct advisory *a)
{
	const struct slice domain = a->account->auth ? auth_domain(a->account->auth) : SLICE_NULL;
	if (domain.n) advisory_text(a, "domain", domain);
	json_end_object(&a->body);
	struct msg m = { .subject = buf_slice(&a->subject), .payload = buf_slice(&a->body), .account = a->account };
	(void)router_publish(&a->account->router, &m);
	buf_deinit(&a->subject);
	buf_deinit(&a->body);
}
