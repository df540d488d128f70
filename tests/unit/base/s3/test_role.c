/* SPDX-License-Identifier: Apache-2.0 */
/* The pure functions of roles. Addresses are only compared as texts: nothing here has a network. */
#include "check.h"

#include "role.h"

/* `arg` has lines NAME=VALUE, each ended by a NUL, and then an empty one. */
static const char *variable_find(void *arg, const char *name)
{
	for (const char *line = arg; *line; line += strlen(line) + 1)
		if (strncmp(line, name, strlen(name)) == 0 && line[strlen(name)] == '=') return line + strlen(name) + 1;
	return NULL;
}

#define WEB "AWS_WEB_IDENTITY_TOKEN_FILE=/token\0AWS_ROLE_ARN=arn\0"
#define FULL "AWS_CONTAINER_CREDENTIALS_FULL_URI="
#define RELATIVE "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI="

static void the_environment_chooses_the_source(void **state)
{
	static const struct {
		const char *variables, *url, *problem;
	} cases[] = {
		{ "", "http://169.254.169.254", NULL },
		{ "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=ipv6\0", "http://[fd00:ec2::254]", NULL },
		{ "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://[::1]:81/\0", "http://[::1]:81", NULL },
		{ "AWS_EC2_METADATA_DISABLED=True\0", NULL, "names no role" },
		{ RELATIVE "/v2/a\0" FULL "http://localhost\0", "http://169.254.170.2/v2/a", NULL },
		{ RELATIVE ".example.com/\0", NULL, "slash" },
		{ FULL "http://169.254.170.23/v1\0", "http://169.254.170.23/v1", NULL },
		{ FULL "http://[fd00:ec2::23]/v1\0", "http://[fd00:ec2::23]/v1", NULL },
		{ FULL "https://example.com/v1\0", "https://example.com/v1", NULL },
		{ FULL "http://127.example.com/v1\0", NULL, "loopback" },
		{ FULL "http://[::1]/\0AWS_CONTAINER_AUTHORIZATION_TOKEN=a\r\nb: c\0", NULL, "one line" },
		{ WEB FULL "http://localhost\0AWS_ENDPOINT_URL=http://store\0", "https://sts.amazonaws.com/", NULL },
		{ WEB "AWS_DEFAULT_REGION=eu-west-1\0", "https://sts.eu-west-1.amazonaws.com/", NULL },
		{ WEB "AWS_REGION=cn-north-1\0", "https://sts.cn-north-1.amazonaws.com.cn/", NULL },
		{ WEB "AWS_REGION=example.com/\0", NULL, "not the name of a region" },
		{ "AWS_WEB_IDENTITY_TOKEN_FILE=/token\0", NULL, "AWS_ROLE_ARN is not" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct role_source s;
		role_source_init(&s, &(struct s3_role_parts) {
					     .env = variable_find, .env_arg = (void *)(uintptr_t)cases[i].variables });
		if (cases[i].problem) {
			assert_true(s.problem && strstr(s.problem, cases[i].problem));
		} else {
			assert_null(s.problem);
			assert_string_equal(buf_str(&s.url), cases[i].url);
		}
		role_source_deinit(&s);
	}
}

#define ANSWER(token, expiration)                                                                                      \
	"{\"AccessKeyId\":\"A\",\"SecretAccessKey\":\"s\",\"Token\":\"" token "\",\"Expiration\":\"" expiration "\"}"

static void credentials_are_complete_and_fit_a_header(void **state)
{
	static const struct {
		const char *body;
		bool is_valid;
	} cases[] = { { ANSWER("t", "2030-01-02T03:04:05Z"), true },
		{ ANSWER("t", "2030-01-02T03:04:05.678+00:00"), true },
		{ ANSWER("t\\r\\nHost: b", "2030-01-02T03:04:05Z"), false },
		{ ANSWER("", "2030-01-02T03:04:05Z"), false }, { ANSWER("t", "soon"), false },
		{ "{\"Code\":\"AssumeRoleUnauthorizedAccess\"}", false }, { "", false } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct role_credentials c = { 0 };
		assert_int_equal(
			role_credentials_parse(&c, ROLE_INSTANCE, slice_of_str(cases[i].body)), cases[i].is_valid);
		role_credentials_deinit(&c);
	}
	assert_true(slice_eq(role_name_parse(SLICE("a+b@c\r\nother")), SLICE("a+b@c")));
	assert_int_equal(role_name_parse(SLICE("../user-data")).n + role_name_parse(SLICE("..")).n, 0);
}

static void only_the_code_of_an_error_makes_it_passing(void **)
{
	static const struct {
		const char *code, *message;
		bool is_passing;
	} cases[] = { { "Throttling", "", true }, { "ThrottlingException", "", true },
		{ "IDPCommunicationError", "", true }, { "AccessDenied", "denied, Throttling is not the cause", false },
		{ "", "", false } };
	struct buf body = {};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		buf_clear(&body);
		buf_printf(&body, "<ErrorResponse><Error><Code>%s</Code><Message>%s</Message></Error></ErrorResponse>",
			cases[i].code, cases[i].message);
		assert_int_equal(role_error_is_passing(ROLE_WEB_IDENTITY, buf_slice(&body)), cases[i].is_passing);
	}
	buf_deinit(&body);
}

static void a_plain_error_of_a_container_is_shown_without_secrets(void **state)
{
	static const struct {
		unsigned status;
		const char *body, *shown;
	} cases[] = { { 400, "Service account token cannot be empty\r\nmore",
			      ": Service account token cannot be empty" },
		{ 400, "{\"code\":\"A\",\"message\":\"b\"}", ", A: b" }, { 200, "key=secret", "" },
		{ 502, "<html>", "" }, { 500, "", "" } };
	struct secrets secrets = { 0 };
	struct buf why = { 0 };
	(void)state;
	secrets_add(&secrets, SLICE("0123456789abcdef"));
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		role_error_print(&why, ROLE_CONTAINER, cases[i].status, slice_of_str(cases[i].body), &secrets);
		assert_string_equal(buf_str(&why), cases[i].shown);
		buf_clear(&why);
	}
	role_error_print(&why, ROLE_CONTAINER, 400, SLICE("0123456789abcdef has expired"), &secrets);
	assert_true(strstr(buf_str(&why), "has expired") && !strstr(buf_str(&why), "0123"));
	secrets_deinit(&secrets);
	buf_deinit(&why);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(the_environment_chooses_the_source),
		cmocka_unit_test(credentials_are_complete_and_fit_a_header),
		cmocka_unit_test(only_the_code_of_an_error_makes_it_passing),
		cmocka_unit_test(a_plain_error_of_a_container_is_shown_without_secrets) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
