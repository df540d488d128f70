/* SPDX-License-Identifier: Apache-2.0 */
/* The identity of a stream, by which a source in nats-server 2.15 finds that its origin was created again. The source
 * sends the identity that it knows with each request for a consumer, and starts again if that is refused. The identity is
 * the stream's time of creation. */
#include "source_identity.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/stream/sources.h"

#define EXPECTED_KEY "thebes_expected_identity"
#define CLOCK_SKEW_NS ((int64_t)MILLIS(100)) /* between the leaders of the catalogue and of the stream */

bool api_request_has_identity(const struct api_row *row, struct slice header)
{
	static const char line[] = "\n" SOURCE_IDENTITY_KEY ":";
	return header.n && row->body == API_BODY_SOURCE && memmem(header.p, header.n, line, sizeof line - 1);
}

void api_identity_move_to_body(struct msg *m, struct buf *body)
{
	struct slice identity = header_get(m->header, SLICE(SOURCE_IDENTITY_KEY));
	json_t *root = identity.n ? js_json_load(m->payload, &(struct js_error) { 0 }) : NULL;
	bool is_set = root &&
		      json_object_set_new(root, EXPECTED_KEY, json_stringn((const char *)identity.p, identity.n)) == 0;
	char *text = is_set ? json_dumps(root, JSON_COMPACT) : NULL;
	if (text) {
		buf_append_str(body, text);
		m->payload = buf_slice(body);
	}
	free(text);
	json_decref(root);
}

/* A stream with messages from before its creation was restored or copied, and continues the history that the source has. */
bool api_identity_check(struct api_request *r, const struct station *s)
{
	static const char key[] = "\"" EXPECTED_KEY "\"";
	if (r->body.n == 0 || !memmem(r->body.p, r->body.n, key, sizeof key - 1)) return true;
	const int64_t created_ns = stream_created_ns(station_stream(s));
	struct stream_state state;
	struct buf identity = { 0 };
	json_t *root = js_json_load(buf_slice(&r->body), &(struct js_error) { 0 });
	const char *expected = json_string_value(js_json_get(root, EXPECTED_KEY));
	stream_state(station_stream(s), &state);
	time_print(&identity, created_ns);
	bool continues = state.msgs && state.first_time_ns < created_ns - CLOCK_SKEW_NS;
	bool is_accepted = !expected || slice_eq_str(buf_slice(&identity), expected) ||
			   (continues && (state.first_time_ns || js_error_set(&r->error, JS_UNAVAILABLE, NULL)));
	if (!is_accepted && !continues) (void)js_error_set(&r->error, JS_STREAM_IDENTITY, "%s", buf_str(&identity));
	buf_deinit(&identity);
	json_decref(root);
	return is_accepted;
}

void api_identity_answer(struct api_request *r, const struct station *s, const struct consumer *c)
{
	if (r->row->body != API_BODY_SOURCE || !consumer_feeds_source(c)) return;
	buf_append_str(&r->answer_header, "NATS/1.0\r\n" SOURCE_IDENTITY_KEY ": ");
	time_print(&r->answer_header, stream_created_ns(station_stream(s)));
	buf_append_str(&r->answer_header, "\r\n");
	stream_print_epochs_header(&r->answer_header, station_stream(s));
	buf_append_str(&r->answer_header, "\r\n");
}
