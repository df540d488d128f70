/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes oidc test`. The token comes from a file, because other users of a machine can read a command's arguments. */
#include "forward.h"

#include "file_read.h"
#include "thebes/auth_oidc.h"
#include "thebes/base/byte_order_mark.h"

/* A token that is too large is cut above the limit, for the server to refuse. */
int oidc_prepare_test(const struct options *o, json_t *body)
{
	enum { READ_BYTES_MAX = OIDC_TOKEN_BYTES_MAX + 64 };
	const char *path = o->args[0];
	struct buf text = {};
	const int error = cli_file_read(path, READ_BYTES_MAX, false, &text);
	if (error) {
		buf_deinit(&text);
		if (strncmp(path, "ey", 2) == 0)
			return cli_usage_error(o, "expected a file with the token, or - for standard input");
		return cli_fail(o, "cannot read %s: %s", path, strerror(error));
	}

	buf_drop_mark(&text);
	while (text.n && text.p[text.n - 1] <= ' ') text.n--;
	json_t *token = text.n ? json_text_new(buf_slice(&text)) : NULL;
	buf_deinit(&text);
	if (!token) return cli_fail(o, "there is no token in %s", strcmp(path, "-") == 0 ? "standard input" : path);
	json_field_set(body, "token", token);
	return EXIT_DONE;
}

void oidc_show_test(const struct options *o, json_t *answer)
{
	const json_t *roles = json_get_field(answer, "roles"), *provider = json_get_field(answer, "provider");
	struct buf claims = { 0 };
	(void)o;
	if (json_dump_append(&claims, json_get_field(answer, "claims"), JSON_ENSURE_ASCII))
		output_line("claims    %s", buf_str(&claims));
	buf_deinit(&claims);
	if (provider)
		output_line("provider  %s (keys: %lld)", json_get_text(provider, "name"),
			json_get_number(provider, "keys"));
	if (json_get_field(provider, "problem")) output_line("problem   %s", json_get_text(provider, "problem"));
	for (size_t i = 0; i < json_array_size(roles); i++) {
		const json_t *role = json_array_get(roles, i);
		output_line("role      %s %s: %s", json_get_text(role, "name"),
			json_get_flag(role, "matches") ? "matches" : "does not match", json_get_text(role, "when"));
	}
	if (json_get_flag(answer, "accepted"))
		output_line("accepted as %s with role %s in account %s, until %s", json_get_text(answer, "user"),
			json_get_text(answer, "role"), json_get_text(answer, "account"),
			json_get_text(answer, "expires"));
}

int oidc_test_verdict(const struct options *o, json_t *answer)
{
	if (json_get_flag(answer, "accepted")) return EXIT_DONE;
	return o->json ? EXIT_FAILED : cli_fail(o, "refused: %s", json_get_text(answer, "reason"));
}
