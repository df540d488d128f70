/* SPDX-License-Identifier: Apache-2.0 */
/* What an S3 service answers: listings and errors in XML, and ranges. What the sources of a role answer. */
#include "role.h"

static bool text_is_one_line(struct slice text) { return slice_find(text, '\n') < 0 && slice_find(text, '\r') < 0; }

static void fuzz_role(struct slice input, enum role_source_kind kind)
{
	struct role_credentials c = { 0 };
	struct buf why = { 0 };
	if (role_credentials_parse(&c, kind, input)) {
		ASSERT(c.access_key.n && c.secret_key.n && c.session_token.n && c.expires_ns > 0);
		ASSERT(text_is_one_line(buf_slice(&c.access_key)) && text_is_one_line(buf_slice(&c.session_token)));
	}
	role_error_print(&why, kind, 400, input, &(struct secrets) { 0 });
	ASSERT(slice_find(buf_slice(&why), '\n') < 0);
	ASSERT(text_is_one_line(role_token_parse(input)) && slice_find(role_name_parse(input), '/') < 0);
	role_credentials_deinit(&c);
	buf_deinit(&why);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice input = slice_of(data, size);
	struct s3_listing listing = { 0 };
	struct buf code = { 0 }, why = { 0 };
	uint64_t first, last, total;
	if (s3_listing_parse(&listing, input)) {
		const struct s3_object *objects = listing.objects.items;
		for (size_t i = 0; i < listing.objects.count; i++)
			ASSERT(objects[i].key.n > 0 && objects[i].key.n <= S3_KEY_BYTES_MAX &&
				s3_etag_is_valid(objects[i].etag));
	}
	struct secrets secrets = { 0 };
	secrets_add(&secrets, slice_from(input, input.n / 2));
	secrets_add_url(&secrets, input);
	s3_error_parse(input, &secrets, &code, &why);
	ASSERT(slice_find(buf_slice(&why), '\n') < 0);
	secrets_hide(&why, &secrets, input); /* keeps the lines of its text */
	secrets_deinit(&secrets);
	ASSERT(!s3_content_range_parse(input, &first, &last, &total) || (first <= last && last < total));
	fuzz_role(input, ROLE_WEB_IDENTITY);
	fuzz_role(input, ROLE_INSTANCE);
	s3_listing_deinit(&listing);
	buf_deinit(&code);
	buf_deinit(&why);
	return 0;
}
