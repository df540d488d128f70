/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "s3_internal.h"

#define LISTING(content) "<?xml version=\"1.0\"?><ListBucketResult xmlns=\"a>b\">" content "</ListBucketResult>"
#define ENTRY(key)                                                                                                     \
	"<Contents><Key>" key "</Key><LastModified>2026-01-02T03:04:05.000Z</LastModified><ETag>&quot;e&#34;</ETag>"   \
	"<Size>7</Size><Owner><ID/></Owner></Contents>"

/* The inputs and the signature of the example for GET in Amazon's description of Signature Version 4. */
static void signature_is_that_of_the_reference(void **state)
{
	const struct s3_bucket bucket = { .region = "us-east-1",
		.access_key = "AKIAIOSFODNN7EXAMPLE",
		.secret_key = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
		.session_token = "" };
	const struct s3_signed request = { .method = "GET",
		.host = SLICE("examplebucket.s3.amazonaws.com"),
		.path = SLICE("/test.txt"),
		.headers = SLICE("range:bytes=0-9\n") };
	struct buf headers = { 0 };
	(void)state;
	s3_sign(&headers, &bucket, &request, (int64_t)SECONDS(1369353600));
	assert_non_null(strstr(
		buf_str(&headers), "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41\r\n"));
	buf_deinit(&headers);
}

static void listings_are_decoded_or_refused(void **state)
{
	static const struct {
		const char *xml, *key; /* NULL: refused */
	} cases[] = { { LISTING(ENTRY("a&amp;b+&#xFC;")), "a&b+\xc3\xbc" },
		{ LISTING(ENTRY("a+b%2B") "<EncodingType>url</EncodingType>"), "a b+" },
		{ LISTING("<!-- <Contents> -->" ENTRY("<![CDATA[</Key>]]>")), "</Key>" },
		{ LISTING(ENTRY("&own;")), NULL }, { LISTING(ENTRY("")), NULL },
		{ LISTING(ENTRY("a") "<IsTruncated>true</IsTruncated>"), NULL },
		{ "<!DOCTYPE a>" LISTING(ENTRY("a")), NULL }, { "<ListBucketResult>" ENTRY("a"), NULL },
		{ "<html/>", NULL } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct s3_listing l = { 0 };
		assert_int_equal(s3_listing_parse(&l, slice_of_str(cases[i].xml)), cases[i].key != NULL);
		const struct s3_object *o = l.objects.items;
		if (cases[i].key)
			assert_true(l.objects.count == 1 && slice_eq_str(o->key, cases[i].key) &&
				    slice_eq_str(o->etag, "\"e\"") && o->bytes == 7);
		s3_listing_deinit(&l);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(signature_is_that_of_the_reference),
		cmocka_unit_test(listings_are_decoded_or_refused) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
