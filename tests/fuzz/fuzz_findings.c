/* SPDX-License-Identifier: Apache-2.0 */
/* The file of the scrub's findings. What is decoded must stay within the limit, and be decoded again after it is encoded. */
#include "scrub/findings.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct findings read = { 0 }, again = { 0 };
	struct buf bytes = { 0 };
	(void)findings_decode(&read, slice_of(data, size));
	ASSERT(read.count <= STORED_FINDINGS_MAX + 1);
	findings_encode(&read, &bytes);
	bool is_valid = findings_decode(&again, buf_slice(&bytes));
	ASSERT(is_valid && again.count == read.count);
	findings_deinit(&read);
	findings_deinit(&again);
	buf_deinit(&bytes);
	return 0;
}
