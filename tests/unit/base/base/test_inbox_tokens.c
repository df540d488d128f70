/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"
#include "thebes/base/inbox_tokens.h"

static void tokens_are_hidden_and_the_rest_stays(void **state)
{
	(void)state;
	static const struct {
		const char *text, *shown;
	} cases[] = {
		{ "_INBOX.abc", "_INBOX.REDACTED" },
		{ "_INBOX.abc.*", "_INBOX.REDACTED.*" },
		{ "_INBOX.shop.abc.7.>", "_INBOX.REDACTED.>" },
		{ "_INBOX.*.abc", "_INBOX.REDACTED" },
		{ "_INBOX_billing.abc.1", "_INBOX_billing.REDACTED" },
		{ "_INBOX.\"abc", "_INBOX.REDACTED" },
		{ "_INBOX/abc/1", "_INBOX/REDACTED" },
		{ "_STAN.acks.abc", "_STAN.acks.REDACTED" },
		{ "_GR_.cluster.server._R_.node.abc", "_GR_.cluster.server._R_.REDACTED" },
		{ "$SYS._INBOX.server.abc", "$SYS._INBOX.REDACTED" },
		{ "$JS.M.abc $JS.S.abc $JSC.R.abc", "$JS.M.REDACTED $JS.S.REDACTED $JSC.R.REDACTED" },
		{ "$JS.SNAPSHOT.RESTORE.S.abc", "$JS.SNAPSHOT.RESTORE.REDACTED" },
		{ "<<- [PUB _INBOX.abc _INBOX.def.1 5]", "<<- [PUB _INBOX.REDACTED _INBOX.REDACTED 5]" },
		{ "Subject \"_INBOX.abc\", SID 1", "Subject \"_INBOX.REDACTED\", SID 1" },
		{ "to _INBOX.abc, and '_INBOX.def'.", "to _INBOX.REDACTED, and '_INBOX.REDACTED'." },
		{ "[\"_INBOX\",\"a.b\",\"_INBOX.abc\"]", "[\"_INBOX\",\"a.b\",\"_INBOX.REDACTED\"]" },
		{ "{\"_INBOX.abc\":\"_INBOX.a\\\"b\\\\\"}", "{\"_INBOX.REDACTED\":\"_INBOX.REDACTED\\\\\"}" },
		{ "\"{\\\"a\\\":\\\"_INBOX.abc\\\",\\\"b\\\":1}\"",
			"\"{\\\"a\\\":\\\"_INBOX.REDACTED\\\",\\\"b\\\":1}\"" },
		{ "\\x12\\x1d_INBOX.abc \\x123_INBOX.abc", "\\x12\\x1d_INBOX.REDACTED \\x123_INBOX.REDACTED" },
	};
	struct buf room = { 0 }, text = { 0 };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct slice shown = inbox_tokens_hide(slice_of_str(cases[i].text), &room);
		assert_true(slice_eq(shown, buf_slice(&room)));
		CHECK_BUF(&room, cases[i].shown);

		buf_clear(&text);
		buf_append_str(&text, cases[i].shown);
		inbox_tokens_hide_from(&text, 0);
		CHECK_BUF(&text, cases[i].shown);
	}
	buf_deinit(&room);
	buf_deinit(&text);
}

static void a_text_without_tokens_is_not_copied(void **state)
{
	(void)state;
	static const char *const texts[] = { "", "_", "$", "_INBOX", "_INBOX.", "_R_.", "_INBOX.>", "_INBOX_shop.*.*",
		"[\"_INBOX.>\"]", "below _INBOX or a.b", "MAIL_INBOX.eu", "ORDER_R_.x", "$JS.M.API.INFO",
		"$JS.ACK.S.c.1.2.3.4.5" };
	struct buf room = { 0 };
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		const struct slice text = slice_of_str(texts[i]), shown = inbox_tokens_hide(text, &room);
		assert_true(shown.p == text.p && shown.n == text.n && !room.p);
	}
}

static void hiding_in_place_keeps_the_bytes_before_the_start(void **state)
{
	(void)state;
	struct buf text = { 0 };
	buf_append_str(&text, "_INBOX.abc _INBOX.def.*");
	inbox_tokens_hide_from(&text, text.n + 1);
	inbox_tokens_hide_from(&text, strlen("_INBOX.abc"));
	CHECK_BUF(&text, "_INBOX.abc _INBOX.REDACTED.*");
	buf_deinit(&text);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(tokens_are_hidden_and_the_rest_stays),
		cmocka_unit_test(a_text_without_tokens_is_not_copied),
		cmocka_unit_test(hiding_in_place_keeps_the_bytes_before_the_start) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
