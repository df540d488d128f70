/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the fields and names of a request, and words the errors that SDKs recognise. */
#include "memphis_internal.h"
#include "thebes/json.h"
#include "thebes/auth_requests.h"

const char *sdk_text(struct sdk_request *r, const json_t *object, const char *key)
{
	const json_t *v = js_json_get(object, key);
	if (json_is_string(v) && strlen(json_string_value(v)) == json_string_length(v)) return json_string_value(v);
	if (v) sdk_fail(r, "%s must be a string without NUL", key);
	return "";
}

int64_t sdk_number(struct sdk_request *r, const json_t *object, const char *key, int64_t absent)
{
	const json_t *v = js_json_get(object, key);
	if (json_is_integer(v)) return json_integer_value(v);
	if (v) sdk_fail(r, "%s must be an integer", key);
	return absent;
}

bool sdk_flag(struct sdk_request *r, const json_t *object, const char *key, bool absent)
{
	const json_t *v = js_json_get(object, key);
	if (json_is_boolean(v)) return json_is_true(v);
	if (v) sdk_fail(r, "%s must be true or false", key);
	return absent;
}

/* All kinds of names have the rules of stations. */
bool sdk_name(struct sdk_request *r, const char *kind, const char *name, struct buf *internal)
{
	const char *problem = station_name_problem(slice_of_str(name));
	const char *word = problem ? strstr(problem, "Station") : NULL;
	if (word) sdk_fail(r, "%.*s%s%s", (int)(word - problem), problem, kind, word + strlen("Station"));
	if (!problem && internal) station_name_internal(internal, slice_of_str(name), 0);
	return !sdk_has_failed(r);
}

bool sdk_station_name(struct sdk_request *r, const char *key)
{
	struct buf name = { 0 };
	for (const char *c = sdk_text(r, r->body, key); *c; c++) buf_append_byte(&name, *c == '#' ? '.' : (uint8_t)*c);
	buf_clear(&r->station);
	bool is_valid = sdk_name(r, "Station", buf_str(&name), &r->station);
	buf_deinit(&name);
	return is_valid;
}

struct slice sdk_name_without_tenant(struct slice user)
{
	ptrdiff_t dollar = slice_find(user, '$');
	return dollar > 0 ? slice_first(user, (size_t)dollar) : user;
}

struct slice sdk_user_name(const struct sdk_request *r)
{
	return sdk_name_without_tenant(auth_session_name(&r->client.session));
}

void sdk_deny(struct sdk_request *r, const char *action)
{
	if (sdk_has_failed(r)) return;
	sdk_fail(r, "user %.*s is not allowed to %s station ", SLICE_FMT(sdk_user_name(r)), action);
	station_name_external(&r->error, buf_slice(&r->station), NULL);

	struct buf right = { 0 };
	if (auth_missing_right(&r->client.session, buf_slice(&r->denied), &right))
		buf_printf(&r->error, ": it lacks permission to %s", buf_str(&right));
	buf_deinit(&right);
}

void sdk_station_missing(struct sdk_request *r)
{
	struct buf name = { 0 };
	station_name_external(&name, buf_slice(&r->station), NULL);
	sdk_fail(r, "Station %s does not exist", buf_str(&name));
	buf_deinit(&name);
}

/* sdk_json_append repairs the text. */
json_t *sdk_json_text(struct slice text) { return json_stringn_nocheck(text.n ? (const char *)text.p : "", text.n); }

json_t *sdk_json_base64(struct slice bytes)
{
	struct buf text = { 0 };
	base64_encode(&text, bytes);
	json_t *value = sdk_json_text(buf_slice(&text));
	buf_deinit(&text);
	return value;
}

/* jansson prints long strings several times more slowly. */
static void sdk_json_print(struct buf *b, json_t *value)
{
	if (json_is_string(value)) {
		json_string_print(b, json_slice(value));
	} else if (json_is_array(value)) {
		buf_append_byte(b, '[');
		for (size_t i = 0; i < json_array_size(value); i++) {
			if (i) buf_append_byte(b, ',');
			sdk_json_print(b, json_array_get(value, i));
		}
		buf_append_byte(b, ']');
	} else if (json_is_object(value)) {
		buf_append_byte(b, '{');
		for (void *at = json_object_iter(value); at; at = json_object_iter_next(value, at)) {
			if (at != json_object_iter(value)) buf_append_byte(b, ',');
			json_string_print(b, slice_of_str(json_object_iter_key(at)));
			buf_append_byte(b, ':');
			sdk_json_print(b, json_object_iter_value(at));
		}
		buf_append_byte(b, '}');
	} else {
		(void)json_dump_append(b, value, JSON_ENCODE_ANY);
	}
}

void sdk_json_append(struct buf *b, json_t *value)
{
	sdk_json_print(b, value);
	json_decref(value);
}
