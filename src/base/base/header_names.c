/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/base/header_names.h"

#include "thebes/base.h"

bool header_name_is_token(struct slice name)
{
	for (size_t i = 0; i < name.n; i++)
		if (name.p[i] <= ' ' || name.p[i] >= 0x7f || strchr("\"(),/:;<=>?@[\\]{}", name.p[i])) return false;
	return name.n > 0;
}

static bool header_text_contains(struct slice name, struct slice part)
{
	for (size_t at = 0; at + part.n <= name.n; at++)
		if (slice_eq_nocase(slice_of(name.p + at, part.n), part)) return true;
	return false;
}

/* Services name their access keys freely, so only keys with a known other meaning pass. */
static bool name_is_of_access_key(struct slice name)
{
	static const char *const harmless[] = { "idempotency-key", "thebes-key", "routing-key", "partition-key",
		"message-key", "event-key" };
	for (size_t i = 0; i < COUNT_OF(harmless); i++)
		if (header_text_contains(name, slice_of_str(harmless[i]))) return false;
	return header_text_contains(name, SLICE("-key")) || header_text_contains(name, SLICE("_key")) ||
	       header_text_contains(name, SLICE("accesskey"));
}

/* Proxies pass credentials on under many names, and repeat the URL, whose query may have the token. */
bool header_may_be_secret(struct slice name, struct slice value)
{
	static const char *const parts[] = { "authorization", "authentication", "cookie", "token", "secret", "passw",
		"pwd", "passphrase", "passcode", "credential", "session", "jwt", "apikey", "x-auth", "oidc",
		"assertion" };
	for (size_t i = 0; i < COUNT_OF(parts); i++)
		if (header_text_contains(name, slice_of_str(parts[i]))) return true;
	return name_is_of_access_key(name) || header_text_contains(value, SLICE("authorization="));
}

bool header_name_steers(struct slice name)
{
	static const char *const prefixes[] = { "Nats-", "Thebes-", "$memphis", "KV-", "Nmqtt-", "Mqtt-", "Amqp-",
		"Kafka-", "Postgres-" };
	for (size_t i = 0; i < COUNT_OF(prefixes); i++)
		if (slice_eq_nocase(slice_first(name, strlen(prefixes[i])), slice_of_str(prefixes[i]))) return true;
	return slice_eq_nocase(name, SLICE("msg-id"));
}
