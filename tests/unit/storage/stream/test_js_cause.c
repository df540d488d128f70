/* SPDX-License-Identifier: Apache-2.0 */
/* An error has the cause that it names, or else the default of its code. */
#include "check.h"

#include <jansson.h>

#include "thebes/js_error.h"
#include "thebes/json.h"

static void an_answer_has_its_own_cause_or_a_default(void **)
{
	static const struct {
		enum js_error_id id;
		enum js_cause cause;
		const char *name, *description;
	} cases[] = {
		{ JS_STORE_FAILED, CAUSE_STATION_FULL, "station_full", "any words" },
		{ JS_STORE_FAILED, CAUSE_UNAVAILABLE, "unavailable", "maximum bytes exceeded" },
		{ JS_STORE_FAILED, CAUSE_UNAVAILABLE, "of_a_later_release", "maximum bytes exceeded" },
		{ JS_STORE_FAILED, CAUSE_UNAVAILABLE, nullptr, "a message is damaged" },
		{ JS_STREAM_NAME_EXISTS, CAUSE_EXISTS, nullptr, "" },
		{ JS_CONSUMER_CREATE, CAUSE_INVALID, nullptr, "maximum bytes exceeded" },
		/* Until level 11: as 0.7.0 sends them. */
		{ JS_STORE_FAILED, CAUSE_STATION_FULL, nullptr, "maximum messages per subject exceeded" },
		{ JS_STORE_FAILED, CAUSE_STATION_FULL, nullptr, "maximum bytes exceeded" },
		{ JS_STORE_FAILED, CAUSE_NO_INTEREST, nullptr, "no consumer is interested in its subject" },
		{ JS_BAD_REQUEST, CAUSE_DENIED, nullptr, "bad request: only users of the system account may do so" },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		json_auto_t *error = json_pack("{s:i,s:i,s:s*,s:s}", "code", (int)js_error_http(cases[i].id),
			"err_code", (int)js_error_code(cases[i].id), "cause", cases[i].name, "description",
			cases[i].description);
		assert_int_equal(js_cause_of_json(error), cases[i].cause);
	}
}

static void a_new_error_has_no_details_of_the_earlier_one(void **)
{
	struct js_error e;
	(void)js_error_set_field(&e, JS_STREAM_CONFIG, "max_age", "too short");
	js_error_add_right(&e, "read", SLICE("a#b"), SLICE("*"));
	json_auto_t *first = js_error_json_new(&e);
	assert_string_equal(json_get_text(first, "field"), "max_age");
	assert_string_equal(json_get_text(first, "station"), "a.b");

	(void)js_error_set(&e, JS_STREAM_NOT_FOUND, nullptr);
	json_auto_t *second = js_error_json_new(&e);
	assert_string_equal(json_get_text(second, "cause"), "not_found");
	for (const char *const *key = js_cause_details; *key; key++) assert_null(json_object_get(second, *key));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(an_answer_has_its_own_cause_or_a_default),
		cmocka_unit_test(a_new_error_has_no_details_of_the_earlier_one) };
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
