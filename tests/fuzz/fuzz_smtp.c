/* SPDX-License-Identifier: Apache-2.0 */
/* The input as the replies of a mail server, and as a user's text in a mail and in posts to Slack, Teams and PagerDuty, and
 * as the answer of a token endpoint. */
#include "alert_state.h"
#include "message.h"
#include "oauth.h"
#include "smtp.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void fuzz_replies(struct slice in)
{
	struct smtp_reply r, again;
	while (smtp_reply_parse(in, &r) == OK) {
		ASSERT(r.code >= 200 && r.code < 600 && r.whole.p == in.p && r.whole.n > 3 && r.whole.n <= in.n);
		ASSERT(r.whole.n <= SMTP_REPLY_BYTES_MAX && slice_find(r.text, '\n') < 0);
		/* The result does not depend on how the bytes arrive. */
		ASSERT(smtp_reply_parse(slice_first(in, r.whole.n - 1), &again) == ERR_AGAIN);
		ASSERT(smtp_reply_parse(r.whole, &again) == OK && again.code == r.code && again.whole.n == r.whole.n);
		ASSERT(!smtp_reply_offers(&r, SLICE("AUTH"), SLICE("PLAIN")) ||
			smtp_reply_offers(&r, SLICE("auth"), SLICE_NULL));
		in = slice_from(in, r.whole.n);
	}
}

static void mail_check(struct slice mail)
{
	unsigned header_count = 0;
	bool is_body = false;
	while (mail.n) {
		ptrdiff_t end = slice_find(mail, '\r');
		ASSERT(end >= 0 && end <= 998 && mail.p[end + 1] == '\n' && mail.p[0] != '.');
		for (ptrdiff_t i = 0; i < end; i++) ASSERT(mail.p[i] >= ' ' && mail.p[i] < 0x7f);
		is_body |= end == 0;
		header_count += !is_body && mail.p[0] != ' ';
		ASSERT(!is_body || end <= 76);
		mail = slice_from(mail, (size_t)end + 2);
	}
	ASSERT(header_count == 9);
}

static void fuzz_text(struct slice in)
{
	struct buf text = { 0 }, mail = { 0 }, post = { 0 };
	struct alert_definition d = { .from = "a@example.com", .to = json_pack("[s]", "b@example.com") };
	buf_append_slice(&text, in);
	json_t *clean = alert_text_new(buf_str(&text), 400);
	json_t *message = json_pack("{s:s,s:s,s:{s:s,s:[{s:s,s:O,s:O}]}}", "id", "msg_1", "type", "alert.firing",
		"data", "alert", "a", "changes", "state", "firing", "text", clean, "remedy", clean);
	ASSERT(message);
	message_print_mail(&mail, message, &d);
	mail_check(buf_slice(&mail));
	message_print_slack(&post, message);
	ASSERT(post.n > 0 && slice_find(buf_slice(&post), '<') < 0 && slice_find(buf_slice(&post), '>') < 0);
	for (int is_teams = 0; is_teams < 2; is_teams++) {
		buf_clear(&post);
		if (is_teams)
			message_print_teams(&post, message);
		else
			message_print_pagerduty(&post, message, "key");
		ASSERT(strstr(buf_str(&post), "[FIRING] a: "));
	}
	buf_clear(&post);
	ASSERT(!oauth_parse_token(&post, in) || (post.n > 0 && !strpbrk(buf_str(&post), " \r\n\001")));
	json_decref(message);
	json_decref(clean);
	json_decref(d.to);
	buf_deinit(&text);
	buf_deinit(&mail);
	buf_deinit(&post);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	fuzz_replies(slice_of(data, size));
	fuzz_text(slice_of(data, size));
	return 0;
}
