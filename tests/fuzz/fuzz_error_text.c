/* SPDX-License-Identifier: Apache-2.0 */
/* The error of a job: as a header, as the body of a nak, and as a text that is cut. */
#include "delivery/acks.h"
#include "thebes/base/error_text.h"
#include "thebes/base/utf8.h"
#include "thebes/dead_letters.h"
#include "thebes/nak_reason.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice input = slice_of(data, size);
	struct buf out = { 0 }, header = { 0 };
	ASSERT(nak_reason_of(input).n <= size);

	struct ack ack;
	buf_append_str(&out, "-NAK");
	buf_append_slice(&out, input);
	ack_parse(&ack, &(struct consumer_ack) { .payload = buf_slice(&out) }, &(struct delivery) {});
	ASSERT(ack.reason.n <= size && ack.delay_ns <= INT64_MAX);
	ack_deinit(&ack);

	for (size_t bytes_max = ERROR_FIT_BYTES_MIN; bytes_max <= DEAD_REASON_BYTES_MAX; bytes_max += 61) {
		buf_clear(&out);
		error_text_fit(&out, input, bytes_max);
		ASSERT(out.n <= bytes_max && (!utf8_is_valid(input) || utf8_is_valid(buf_slice(&out))));
	}

	buf_clear(&out);
	nak_print(&header, &out, NAK_NO_DELAY, input);
	ASSERT(slice_find(nak_reason_of(buf_slice(&header)), '\n') < 0);
	buf_deinit(&out);
	buf_deinit(&header);
	return 0;
}
