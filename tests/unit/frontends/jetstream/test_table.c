/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of operations.def, and how the relay carries a request's rights to and from nodes of format level 4. */
#include "thebes/api_table.h"
#include "thebes/auth_delegation.h"
#include "thebes/jetstream.h"
#include "check.h"
#include "envelope.h"

static const struct api_row *row_of(const char *subject)
{
	struct slice names;
	return api_row_find(&node_requests, slice_of_str(subject), &names);
}

static void a_subject_has_one_row(void **state)
{
	struct slice names;
	(void)state;
	assert_string_equal(
		api_row_find(&node_requests, SLICE("CONSUMER.CREATE.S.C.a.b"), &names)->subject, "CONSUMER.CREATE");
	assert_true(slice_eq(names, SLICE("S.C.a.b")));
	assert_ptr_equal(row_of("STREAM.INFO.S.more"), &api_row_unknown);
	assert_ptr_equal(row_of("STREAM.INFO"), &api_row_unknown);
	assert_ptr_equal(row_of("STREAM.INFOS.S"), &api_row_unknown);
}

static void no_row_hides_another(void **state)
{
	(void)state;
	for (const struct api_row *row = node_requests.rows; row < node_requests.rows + node_requests.count; row++) {
		struct buf subject = { 0 };
		buf_printf(&subject, "%s%s", row->subject, row->names ? ".S" : "");
		assert_ptr_equal(row_of(buf_str(&subject)), row);
		buf_deinit(&subject);
	}
}

/* The server of the sender has a table of its own, in which the first match counts. */
static void a_request_has_the_rule_of_its_row_before_it_crosses_a_link(void **state)
{
	(void)state;
	for (const struct api_row *row = node_requests.rows; row < node_requests.rows + node_requests.count; row++) {
		struct buf subject = { 0 };
		buf_printf(&subject, "$JS.far.API.%s%s", row->subject, row->names ? ".S" : "");
		assert_int_equal(subject_links_rule(buf_slice(&subject)), row->links);
		assert_int_equal(request_is_private(slice_of_str(row->subject)), row->links == LINKS_NEVER);
		buf_deinit(&subject);
	}
	assert_int_equal(js_error_code(JS_STATION_DENIED), DELEGATION_ERROR_CODE);
}

static void requests_wait_for_the_changes_that_concern_them(void **state)
{
	static const struct {
		const char *request, *earlier;
		bool waits_in_same_stream, waits_in_another;
	} cases[] = {
		{ "STREAM.INFO.S", "STREAM.CREATE.S", true, false },
		{ "STREAM.CREATE.S", "STREAM.DELETE.S", true, true },
		{ "STREAM.DELETE.S", "STREAM.CREATE.S", true, false },
		{ "STREAM.INFO.S", "SCHEMA.ATTACH.S", false, false },
		{ "STREAM.DELETE.S", "SCHEMA.ADD.S", true, true },
		{ "SCHEMA.ADD.S", "STREAM.UPDATE.S", true, true },
		{ "USER.LIST", "USER.ADD", true, true },
		{ "USER.ADD", "SCHEMA.ADD.S", false, false },
		{ "SCHEMA.ADD.S", "USER.ADD", false, false },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct api_row *row = row_of(cases[i].request), *earlier = row_of(cases[i].earlier);
		assert_int_equal(api_row_waits_for(row, earlier, true), cases[i].waits_in_same_stream);
		assert_int_equal(api_row_waits_for(row, earlier, false), cases[i].waits_in_another);
	}
}

static void rights_and_sender_take_the_place_of_flags_stream_and_header(void **state)
{
	enum { AT_FLAGS = 3, AT_HAS_RIGHT = 6, STREAM_PART = 2, HEADER_PART = 5 };
	struct relay_msg m = {
		.kind = RELAY_API, .rights = RELAY_MAY_MANAGE_USERS, .sender = { SLICE("ann"), SLICE("v") }
	};
	struct envelope e;
	struct buf frame = { 0 };
	(void)state;
	envelope_encode(&e, &m);
	assert_int_equal(e.head[AT_HAS_RIGHT], 1);
	assert_int_equal(e.head[AT_FLAGS], RELAY_MAY_MANAGE_USERS);
	assert_true(slice_eq(e.parts[STREAM_PART], SLICE("ann")) && slice_eq(e.parts[HEADER_PART], SLICE("v")));
	for (size_t i = 0; i < ENVELOPE_PARTS; i++) buf_append_slice(&frame, e.parts[i]);
	assert_true(envelope_decode(buf_slice(&frame), &m));
	assert_int_equal(m.rights, RELAY_MAY_MANAGE_USERS);
	assert_true(slice_eq(m.sender.name, SLICE("ann")) && m.stream.n == 0);

	frame.p[AT_FLAGS] = 0;
	assert_false(envelope_decode(buf_slice(&frame), &m));
	frame.p[AT_FLAGS] = 1;
	frame.p[AT_HAS_RIGHT] = 0;
	assert_true(envelope_decode(buf_slice(&frame), &m));
	assert_int_equal(m.rights, RELAY_READ_DENIED);
	frame.p[AT_FLAGS] = RELAY_MAY_PUBLISH;
	assert_false(envelope_decode(buf_slice(&frame), &m));
	buf_deinit(&frame);
}

static void only_a_request_has_a_client_behind_its_lineage(void **state)
{
	enum { AT_KIND = 1 };
	struct relay_msg m = { .kind = RELAY_API, .lineage = SLICE("actor"), .client = SLICE(",\"id\":1") };
	struct envelope e;
	struct buf frame = { 0 };
	(void)state;
	envelope_encode(&e, &m);
	for (size_t i = 0; i < ENVELOPE_PARTS; i++) buf_append_slice(&frame, e.parts[i]);
	assert_true(envelope_decode(buf_slice(&frame), &m));
	assert_true(slice_eq(m.lineage, SLICE("actor")) && slice_eq(m.client, SLICE(",\"id\":1")));
	assert_false(envelope_decode(slice_first(buf_slice(&frame), ENVELOPE_HEAD_BYTES + 4), &m));
	frame.p[AT_KIND] = RELAY_PUBLISH;
	assert_false(envelope_decode(buf_slice(&frame), &m));
	buf_deinit(&frame);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_subject_has_one_row),
		cmocka_unit_test(no_row_hides_another),
		cmocka_unit_test(a_request_has_the_rule_of_its_row_before_it_crosses_a_link),
		cmocka_unit_test(requests_wait_for_the_changes_that_concern_them),
		cmocka_unit_test(rights_and_sender_take_the_place_of_flags_stream_and_header),
		cmocka_unit_test(only_a_request_has_a_client_behind_its_lineage),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
