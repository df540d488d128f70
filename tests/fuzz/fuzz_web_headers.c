/* SPDX-License-Identifier: Apache-2.0 */
/* Cookies, credentials, tokens, hosts, origins and forwarded addresses. Input: the value of a header, a line feed, and that
 * of another one. */
#include "headers.h"
#include "thebes/revoked_tokens.h"
#include "token.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const uint8_t key[TOKEN_KEY_BYTES] = { 1 };

static void fuzz_credentials(struct slice header, struct slice name)
{
	struct slice rest = header, user, password, cookie = cookie_find(header, name);
	struct buf text = { 0 };
	ASSERT(slice_find(cookie, ';') < 0);
	(void)authorization_has_scheme(header, "Basic", &rest);
	if (basic_decode(rest, &text, &user, &password))
		ASSERT(slice_find(user, ':') < 0 && user.n + 1 + password.n == text.n);
	buf_deinit(&text);
}

/* No input is a signed token. Signed again, its fields are read back, and only with the same secret. */
static void fuzz_token(struct slice text, struct slice secret)
{
	struct token_signer signer = { key, SLICE("$G"), secret };
	struct buf bytes = { 0 }, printed = { 0 }, again = { 0 };
	struct token t, copy;
	struct token_id id;
	bool has_id = token_id_parse(text, &id);
	if (token_parse(text, &bytes, &t)) {
		ASSERT(has_id ? id.expiry_ms == t.expiry_ms : t.expiry_ms > INT64_MAX / NS_PER_MS);
		ASSERT(!token_is_signed(buf_slice(&bytes), &signer));
		token_print(&printed, &t, &signer);
		ASSERT(token_parse(buf_slice(&printed), &again, &copy) && token_is_signed(buf_slice(&again), &signer));
		ASSERT(slice_eq(copy.user, t.user) && copy.kind == t.kind && copy.how == t.how &&
			copy.expiry_ms == t.expiry_ms);
		signer.secret = slice_from(secret, 1);
		ASSERT(secret.n == 0 || !token_is_signed(buf_slice(&again), &signer));
	}
	buf_deinit(&bytes);
	buf_deinit(&printed);
	buf_deinit(&again);
}

static void fuzz_addresses(struct slice header, struct slice origin)
{
	const char *names[] = { "*.example.com", "thebes" }, *networks[] = { "10.0.0.0/8", "::1" };
	struct slice host = host_without_port(header);
	struct io_addr client;
	if (host_is_listed(host, &(struct conf_strings) { names, COUNT_OF(names) })) ASSERT(!host_is_literal(host));
	if (address_is_loopback(host)) ASSERT(host_is_literal(host));
	if (origin_has_authority(origin, header)) ASSERT(origin.n > strlen("http://") && header.n > 0);
	if (forwarded_client(header, &(struct conf_strings) { networks, COUNT_OF(networks) }, &client))
		ASSERT(host_is_literal(slice_of_str(client.host)) &&
			memmem(header.p, header.n, client.host, strlen(client.host)));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice second = slice_of(data, size), first = http_split(&second, '\n');
	fuzz_credentials(first, second);
	fuzz_token(first, second);
	fuzz_addresses(first, second);
	return 0;
}
