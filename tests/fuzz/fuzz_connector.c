/* SPDX-License-Identifier: Apache-2.0 */
/* The URL of a connector and, after a line end, the resource of a flow; and the same bytes as a worker's batch, as
 * secret headers, Kafka's position and key, and the read set of an S3 source. */
#include "definition.h"
#include "drivers/kafka.h"
#include "frames.h"
#include "s3/store_read_set.h"
#include "thebes/http.h"

static void kafka_check_round_trips(struct slice bytes)
{
	struct kafka_position position;
	struct buf stored = { 0 }, scratch = { 0 };
	if (kafka_position_decode(&position, bytes)) {
		kafka_position_encode(&stored, &position);
		const bool is_plain = bytes.p[0] == 1; /* that version is only read */
		ASSERT(is_plain ? kafka_position_decode(&position, buf_slice(&stored))
				: slice_eq(buf_slice(&stored), bytes));
		buf_clear(&stored);
	}
	kafka_key_to_header(&stored, bytes);
	ASSERT(slice_eq(kafka_key_of_header(buf_slice(&stored), &scratch), bytes));
	buf_deinit(&stored);
	buf_deinit(&scratch);
}

/* The bytes replace the cells at the end of a valid read set. */
static void read_set_check_any_cells(struct slice bytes)
{
	struct read_set stored = { .state = READ_SET_EXACT }, raw = { 0 }, loaded = { 0 };
	struct buf encoded = { 0 };
	if (read_set_decode(&raw, bytes)) ASSERT(raw.state != READ_SET_EXACT);
	read_set_encode(&encoded, &stored);
	bytes = slice_first(bytes, sizeof stored.sketches[1].cells);
	if (bytes.n) memcpy(encoded.p + encoded.n - bytes.n, bytes.p, bytes.n);
	bool is_valid = read_set_decode(&loaded, buf_slice(&encoded));
	read_set_begin_listing(&loaded);
	ASSERT(is_valid && !read_set_take_listed(&loaded, &(struct s3_object) { .key = SLICE("a") }));
	(void)read_set_end_listing(&loaded, 0);
	ASSERT(loaded.state == READ_SET_EXACT);
	read_set_deinit(&loaded);
	buf_deinit(&encoded);
}

/* Whatever is accepted gives whole lines of HTTP. */
static void headers_check_lines(struct slice bytes)
{
	struct connector_definition d;
	struct buf why = { 0 };
	json_t *fields = json_pack("{s:s,s:s,s:o*}", "url", "http://a", "secret", "0123456789abcdef", "secret_headers",
		bytes.n ? json_stringn((const char *)bytes.p, bytes.n) : NULL);
	if (definition_parse(&d, fields, CONNECTOR_TEST, SLICE_NULL, &why))
		for (const char *at = d.headers; *at; at++)
			ASSERT((*at == '\r') == (at[1] == '\n') && (*at != '\n' || at[1] != '\r'));
	definition_deinit(&d);
	buf_deinit(&why);
	json_decref(fields);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice resource = slice_of(data, size), url = http_split(&resource, '\n');
	struct flow_msg msgs[FLOW_SOURCE_MSGS_MAX];
	struct connector_definition d;
	struct buf why = { 0 };
	json_t *fields =
		json_pack("{s:o*,s:s}", "url", json_stringn((const char *)url.p, url.n), "secret", "0123456789abcdef");
	bool is_valid = definition_parse(&d, fields, (enum connector_role)(size % 3), resource, &why);
	ASSERT(is_valid ? d.host_count > 0 : why.n > 0);
	ASSERT(source_batch_parse(slice_of(data, size), size, msgs) <= FLOW_SOURCE_MSGS_MAX);
	headers_check_lines(slice_of(data, size));
	kafka_check_round_trips(slice_of(data, size));
	read_set_check_any_cells(slice_of(data, size));
	definition_deinit(&d);
	buf_deinit(&why);
	json_decref(fields);
	return 0;
}
