/* SPDX-License-Identifier: Apache-2.0 */
/* The input as a subject, a blank and the body of a request that crosses a link; as the mark of a sender; and as guards. */
#include "auth_internal.h"

#include "thebes/auth_receive.h"
#include "thebes/auth_sender.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void fuzz_request(struct slice subject, struct slice body)
{
	struct pattern denied[] = { { SLICE("$JS.far.API.DIRECT.GET.S.secret"), SLICE_NULL },
		{ SLICE("x$2.final"), SLICE_NULL } };
	struct slice read[] = { SLICE("a*"), SLICE("KV_b") };
	struct permissions restricted = { .publish_deny = { denied, COUNT_OF(denied), true } };
	const struct permissions all = { 0 }, confined = { .publish_allow.is_set = true,
		.stations[STATIONS_READ] = { read, COUNT_OF(read) },
		.has_station_rights = true };
	const struct permissions *const users[] = { &all, &restricted, &confined };
	patterns_sort(&restricted.publish_deny);
	for (size_t i = 0; i < COUNT_OF(users); i++) {
		const struct link_request q = link_request_of(users[i], subject, subject);
		const bool is_allowed = link_request_allows_body(&q, body);
		ASSERT(is_allowed || users[i] != &all);
		(void)delegation_allows_publish(users[i], subject);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice body = slice_of(data, size);
	const struct slice subject = grant_next_word(&body);
	if (subject_is_valid(subject)) fuzz_request(subject, body);
	struct auth_session link = { 0 };
	auth_session_take_mark(&link, slice_of(data, size), SLICE("far"));
	ASSERT(link.remote != AUTH_LOCAL);
	struct buf restricted = { 0 };
	auth_guards_restrict(SLICE("!a* * \n "), body, 256, &restricted);
	ASSERT(restricted.n <= 256);
	buf_deinit(&restricted);
	(void)auth_guards_allow(body, &(struct msg) { .subject = subject, .to = SLICE("_INBOX.a"), .reply = subject });
	return 0;
}
