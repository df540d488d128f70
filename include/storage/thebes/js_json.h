/* SPDX-License-Identifier: Apache-2.0 */
/* js_json — reads requests of the JetStream API as nats-server's decoder does (Go's encoding/json): a key matches in any
 * case, the last of several matching keys counts, null is absent, and a value of another type is an error.
 *
 *   js_json_params     members of a request into variables of its handler
 *   js_fields.h        a configuration into a struct that is stored and printed again
 *   wire/json_fields.h CONNECT and INFO: without JetStream's errors, and all texts in one block, so that secrets can be
 *                      wiped */
#ifndef THEBES_JS_JSON_H
#define THEBES_JS_JSON_H

#include "thebes/base.h"
#include "thebes/js_error.h"

struct json_t; /* jansson's */

enum { JS_JSON_SMALL_BYTES = 16 * 1024 }; /* takes less than 0.5 ms to parse, whatever it contains */

/* Returns true for no bytes, and for an object without members, which some clients send for "no parameters". White space
 * alone and `null` are not empty. */
bool js_json_is_empty_request(struct slice text);
/* Returns the object in `text`; the caller releases it. Returns NULL with *e set to 10025 if there is none. */
must_check struct json_t *js_json_load(struct slice text, struct js_error *e);
/* The same for a request that may carry a schema or a message. Beyond JS_JSON_SMALL_BYTES it may have at most 4,096
 * values, so that its time depends only on the length of its strings. */
must_check struct json_t *js_json_load_with_text(struct slice text, struct js_error *e);
/* Returns the value in a reply of the API, whose strings may contain NUL; the caller releases it. NULL if it is invalid. */
must_check struct json_t *js_json_load_reply(struct slice text);
/* Reads an integer from 0 to 2^64 - 1. Returns false if the value is anything else. */
must_check bool js_json_u64(const struct json_t *v, uint64_t *out);
/* Reads an RFC 3339 time as nanoseconds since 1970. Times that do not fit, such as the smallest and largest times of .NET
 * and Go, become INT64_MIN and INT64_MAX. Returns false if the value is no time. */
must_check bool js_json_time(const struct json_t *v, int64_t *ns);
/* Appends the time in quotes; INT64_MIN and INT64_MAX are printed as the smallest and largest times. */
void js_json_time_print(struct buf *b, int64_t ns);
/* Returns the value, borrowed from `object` (which may be NULL); NULL if the key is absent or null. */
struct json_t *js_json_get(const struct json_t *object, const char *key);

/* The member of a request to update a stream or a consumer with the configuration from which the new one was made. The
 * request is refused with JS_CONFIG_CHANGED if that is not the current one. */
#define JS_EXPECTED_CONFIG "thebes_expected_config"
/* A member of a request to create a consumer: the sender intends it as a further group of a queue. */
#define JS_ADD_GROUP "thebes_add_group"
/* A member of STREAM.INFO: a stream of a cluster that has no leader gets JS_STREAM_NO_LEADER at once. */
#define JS_NO_WAIT "thebes_no_wait"

struct js_param {
	const char *key;
	/* JS_OFFSET: a uint64_t; below 0 it is 0. JS_TIME: an int64_t; Go's zero time is 0 */
	enum { JS_U64, JS_OFFSET, JS_BOOL, JS_TEXT, JS_TIME } kind;
	void *out; /* a number, bool, struct slice (borrowed from the object); left alone when the key is absent */
};
/* Returns false with *e set to 10025 if a member has another type. */
must_check bool js_json_params(
	const struct json_t *object, const struct js_param *params, size_t count, struct js_error *e);

#endif
