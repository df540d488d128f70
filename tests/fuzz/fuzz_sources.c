/* SPDX-License-Identifier: Apache-2.0 */
/* What an origin sends to a mirror or source, and a configuration with them. */
#include "protocol.h"
#include "thebes/origins.h"
#include "thebes/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A source's own line must be the one that a later search for its position finds. */
static void fuzz_header(struct slice in)
{
	const struct slice mark = SLICE("O 7 > > o");
	struct buf marked = { 0 }, mirrored = { 0 };
	source_header_print(&marked, in, mark);
	source_header_print(&mirrored, in, SLICE_NULL);
	ASSERT(mirrored.n <= in.n + 2 && memmem(marked.p, marked.n, mark.p, mark.n));
	buf_deinit(&marked);
	buf_deinit(&mirrored);
}

static void fuzz_config(struct slice in)
{
	struct stream_config c, copy, again;
	struct js_error e;
	struct buf text = { 0 }, subject = { 0 };
	if (!stream_config_parse(&c, in, &e)) return;
	stream_config_copy(&copy, &c);
	stream_config_encode(&text, &copy);
	bool is_stored = stream_config_parse(&again, buf_slice(&text), &e);
	ASSERT(is_stored && again.source_count == c.source_count);
	for (size_t i = 0; i < c.source_count; i++) {
		buf_clear(&text);
		buf_clear(&subject);
		source_request_print(
			&subject, &text, &c.sources[i], &(struct source_request) { .consumer = SLICE("C") });
		ASSERT(again.sources[i].id == c.sources[i].id && subject_is_valid(buf_slice(&subject)));
	}
	stream_config_deinit(&c);
	stream_config_deinit(&copy);
	stream_config_deinit(&again);
	buf_deinit(&text);
	buf_deinit(&subject);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice in = slice_of(data, size);
	struct source_answer answer;
	struct source_delivery d;
	struct slice label, filters;
	uint64_t seq;
	if (source_answer_parse(in, in, SLICE("$JS.M.x"), &answer)) ASSERT(answer.error_code || answer.start_seq > 0);
	if (source_delivery_parse(in, &d)) ASSERT(d.seq > 0 && d.time_ns >= 0 && d.time_ns <= ORIGIN_TIME_MAX_NS);
	if (source_mark_parse(in, &label, &seq, &filters)) ASSERT(filters.p + filters.n <= data + size);
	fuzz_header(in);
	fuzz_config(in);
	return 0;
}
