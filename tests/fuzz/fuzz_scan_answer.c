/* SPDX-License-Identifier: Apache-2.0 */
/* Arbitrary bytes as the answer to a scan, in either form. */
#include "thebes/scanned_msg.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	json_t *answer = scan_answer_load(slice_of(data, size));
	json_t *records = scan_answer_records_new(answer);
	struct buf again = { 0 };
	struct scanned_msg m;
	for (struct slice rest = json_slice(records); scanned_msg_take(&rest, &m);) scanned_msg_append(&again, &m);
	ASSERT(slice_has_prefix(json_slice(records), buf_slice(&again)));

	buf_deinit(&again);
	json_decref(records);
	json_decref(answer);
	return 0;
}
