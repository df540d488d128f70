/* SPDX-License-Identifier: Apache-2.0 */
/* A crl_file. Whatever the input is, a list that is appended to it is read, or the file counts as damaged. */
#include "crl_file.h"
#include "thebes/base/text.h"

#define LIST_BASE64                                                                                                    \
	"MH8wMzAFBgMrZXAwDDEKMAgGA1UEAwwBYRcNMjcwMTA0MDEzNjUzWhcNMjcwMTExMDEzNjUzWjAFBgMrZXADQQAic2gUGtjT3Qi3"         \
	"8g2iKfQzRMEq9BMTl7JHDU1GhU2W8mvfHDYG2PBwyEPdlZ0R0WaVmOVfs7cpIdpBTUtpaNkG"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void expect_one_more_list(struct slice bytes, const struct crl_file *alone, struct slice list)
{
	struct buf joined = { 0 };
	buf_append_slice(&joined, bytes);
	buf_append_slice(&joined, list);

	struct crl_file f = crl_file_read(buf_slice(&joined));
	ASSERT(f.damaged_line || sk_X509_CRL_num(f.lists) > sk_X509_CRL_num(alone->lists));
	crl_file_deinit(&f);
	buf_deinit(&joined);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice bytes = slice_of(data, size);
	struct buf der = { 0 };
	struct crl_file f = crl_file_read(bytes);
	ASSERT(f.certificate_count <= f.ignored_count && (f.ignored_count > 0) == (f.ignored_line > 0));

	const bool is_decoded = base64_decode(&der, SLICE(LIST_BASE64));
	ASSERT(is_decoded);
	if (!f.damaged_line) {
		expect_one_more_list(bytes, &f, buf_slice(&der));
		expect_one_more_list(
			bytes, &f, SLICE("-----BEGIN X509 CRL-----\n" LIST_BASE64 "\n-----END X509 CRL-----"));
	}
	buf_deinit(&der);
	crl_file_deinit(&f);
	return 0;
}
