/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the expression of an option before it is sent, so that an error shows its place. */
#include "groups/consumer_group.h"

#include "thebes/expr.h"

bool where_option_check(const struct nats_conn *conn, const struct options *o)
{
	struct slice text = slice_of_str(option_text(o, "where"));
	struct expr_error error;
	struct buf message = { 0 };
	if (text.n == 0) return true;
	struct expr *x = expr_compile(text, EXPR_CONDITION, &error);
	bool is_valid = x != NULL;
	expr_free(x);
	if (is_valid && conn->info.thebes.n) return true;
	if (is_valid) {
		(void)cli_usage_error(o, "--where needs a Thebes server; this one would deliver every message");
		return false;
	}
	expr_error_print(&message, &error);
	(void)cli_usage_error(o, "--where: %s", buf_str(&message));
	buf_clear(&message);
	expr_error_print_place(&message, text, &error);
	if (!o->json) (void)fputs(buf_str(&message), stderr);
	buf_deinit(&message);
	return false;
}
