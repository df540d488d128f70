/* SPDX-License-Identifier: Apache-2.0 */
/* Refuses a call before it holds much of the port: an event stream beyond the account's connections, and a large body that
 * is too large, that the caller has no right to send, or that exceeds the account's part of the memory. Also refuses messages
 * above a quota. */
#include "web_internal.h"

#include "messages/acks.h"
#include "messages/message.h"
#include "messages/produce.h"
#include "thebes/quota_payer.h"
#include "thebes/stored_user.h"

enum { BODIES_BUDGET_PARTS = 4 }; /* the bodies of one account get one of them */

bool call_admit_stream(struct call *k)
{
	struct web_call *c = &k->public;
	const struct account *a = c->client.account;
	uint64_t count = a->connection_count + a->remote_connection_count + fair_held(&k->web->streams, a->name);
	if (a->max_connections >= 0 && count >= (uint64_t)a->max_connections) {
		web_fail(c, 429, "the account has reached its limit of connections, among which event streams count");
		return false;
	}
	fair_take(&k->web->streams, &k->stream_claim, a->name, 1);
	return true;
}

bool web_admit_messages(struct web_call *c, uint64_t count, uint64_t bytes)
{
	const struct quota_delay delay = quota_admit_request(&c->client.session, count, bytes);
	if (!delay.by) return true;

	quota_count_refusal(delay.by);
	call_of(c)->retry_after_s = (delay.ns + NS_PER_S - 1) / NS_PER_S;
	web_fail(c, 429, "nothing was published: the %s has reached its quota; try again in %llu s",
		delay.by->user.n ? "user" : "account", (unsigned long long)call_of(c)->retry_after_s);
	return false;
}

/* ---- rights ---- */

/* An invalid subject is left to the handler, which explains it. */
static printf_like(2, 3) void right_check_subject(struct web_call *c, const char *format, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	struct slice subject = buf_slice(&text);
	if (subject_is_valid(subject) && subject_is_literal(subject) && !local_may_publish(&c->client, subject))
		web_fail_local(c, ERR_DENIED, subject);
	buf_deinit(&text);
}

static void right_check_schema(struct web_call *c, const char *verb)
{
	struct buf token = { 0 };
	station_name_internal(&token, slice_of_str(web_text(c, "schema")), 0);
	right_check_subject(c, "$JS.API.SCHEMA.%s.%s", verb, buf_str(&token));
	buf_deinit(&token);
}

static void right_check_management(struct web_call *c)
{
	struct js_error e;
	if (auth_session_is_management(&c->client.session)) return;
	(void)js_error_set(&e, JS_OBJECT_DENIED, "a management user");
	web_fail_js(c, &e);
}

static void right_check_station(struct web_call *c)
{
	struct partitions station = { 0 };
	if (!c->client.session.permissions) return;
	if (c->route->right == WEB_RIGHT_GROUP)
		(void)acks_find_station(&station, c);
	else
		(void)partitions_find(&station, c, web_text(c, "station"), PARTITION_USE_READ);
	partitions_deinit(&station);
}

static void right_check(struct web_call *c)
{
	switch (c->route->right) {
	case WEB_RIGHT_UNSTATED: UNREACHABLE();
	case WEB_RIGHT_LOGIN: break;
	case WEB_RIGHT_MANAGEMENT: right_check_management(c); break;
	case WEB_RIGHT_PRODUCE: produce_check_right(c); break;
	case WEB_RIGHT_GROUP:
	case WEB_RIGHT_CHANNEL: right_check_station(c); break;
	case WEB_RIGHT_SUBJECT: right_check_subject(c, "%s", web_text(c, "subject")); break;
	case WEB_RIGHT_KEY: right_check_subject(c, "$KV.%s.%s", web_text(c, "bucket"), web_text(c, "key")); break;
	case WEB_RIGHT_SCHEMA_READ: right_check_schema(c, "INFO"); break;
	case WEB_RIGHT_SCHEMA_ADD: right_check_schema(c, "ADD"); break;
	}
}

/* ---- bodies ---- */

static bool body_fits(struct web_call *c, uint64_t bytes)
{
	if (c->route->is_message && !message_fits(c, bytes)) return false;
	if (bytes <= c->route->body_bytes_max) return true;
	web_fail(c, 413, "the body is larger than %llu bytes", (unsigned long long)c->route->body_bytes_max);
	return false;
}

bool call_admit_body(struct call *k)
{
	struct web_call *c = &k->public;
	if (c->route->is_gateway) c->print_error = gateway_error_print;
	if (body_fits(c, http_body_announced_bytes(c->exchange))) right_check(c);
	return !web_has_ended(c);
}

uint64_t web_memory_share(const struct web_call *c)
{
	return c->parts->memory->limit_bytes ? c->parts->memory->limit_bytes / BODIES_BUDGET_PARTS : UINT64_MAX;
}

/* A body is freed only when it is complete, so bodies must not fill the memory budget and pause their own connections. */
bool web_hold_memory(struct web_call *c, size_t bytes)
{
	struct call *k = call_of(c);
	struct slice account = c->client.account->name;
	uint64_t held = fair_held(&k->web->bodies, account);
	if (held > k->body_claim.amount && held + bytes > web_memory_share(c)) return false;
	fair_take(&k->web->bodies, &k->body_claim, account, bytes);
	k->body_memory = &c->client.account->memory;
	mem_quota_charge_unchecked(k->body_memory, bytes);
	return true;
}

bool call_admit_part(struct call *k, size_t bytes)
{
	struct web_call *c = &k->public;
	if (!body_fits(c, k->body.n + bytes)) return false;
	if (web_hold_memory(c, bytes)) return true;
	web_fail(c, 429, "the account sends too many large bodies at once: try again shortly");
	return false;
}
