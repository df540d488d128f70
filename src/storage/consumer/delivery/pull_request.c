/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the body of a pull request, and checks it against the limits of a consumer. */
#include "consumer_internal.h"

#include <jansson.h>
#include <stdio.h>

#include "thebes/js_fields.h"

static const struct js_field pull_rows[] = {
	{ "batch", JS_FIELD_I64, false, offsetof(struct pull_request, batch), NULL, NULL },
	{ "expires", JS_FIELD_I64, false, offsetof(struct pull_request, expires_ns), NULL, NULL },
	{ "max_bytes", JS_FIELD_I64, false, offsetof(struct pull_request, max_bytes), NULL, NULL },
	{ "idle_heartbeat", JS_FIELD_I64, false, offsetof(struct pull_request, heartbeat_ns), NULL, NULL },
	{ "no_wait", JS_FIELD_BOOL, false, offsetof(struct pull_request, no_wait), NULL, NULL },
	{ "thebes_end_if_full", JS_FIELD_BOOL, false, offsetof(struct pull_request, ends_if_full), NULL, NULL },
	{ "thebes_now", JS_FIELD_BOOL, false, offsetof(struct pull_request, is_now), NULL, NULL },
	{ "thebes_probe", JS_FIELD_BOOL, false, offsetof(struct pull_request, is_probe), NULL, NULL },
	{ "thebes_partitions", JS_FIELD_I64, false, offsetof(struct pull_request, partition_count), NULL, NULL },
	{ "group", JS_FIELD_TEXT, false, offsetof(struct pull_request, priority.group), NULL, NULL },
	{ "id", JS_FIELD_TEXT, false, offsetof(struct pull_request, priority.id), NULL, NULL },
	{ "min_pending", JS_FIELD_I64, false, offsetof(struct pull_request, priority.min_pending), NULL, NULL },
	{ "min_ack_pending", JS_FIELD_I64, false, offsetof(struct pull_request, priority.min_ack_pending), NULL, NULL },
	{ "priority", JS_FIELD_I64, false, offsetof(struct pull_request, priority.priority), NULL, NULL },
};
static const struct js_fields pull_fields = { "PullRequest", pull_rows, COUNT_OF(pull_rows) };

static bool is_space(uint8_t c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }

/* ---- plain objects ----
 *
 * A worker sends a pull for each job, and jansson would need nearly half of the job's instructions. A
 * plain object has only members of pull_rows, in their exact spelling, with natural numbers and booleans. */

/* Removes the text, and a blank before it, from the front of *rest. Returns false if the text is not there. */
static inline bool plain_skip(struct slice *rest, struct slice text)
{
	if (rest->n && rest->p[0] == ' ') *rest = slice_from(*rest, 1);
	if (!slice_has_prefix(*rest, text)) return false;
	*rest = slice_from(*rest, text.n);
	return true;
}

static const struct js_field *plain_parse_key(struct slice *rest)
{
	const ptrdiff_t n = plain_skip(rest, SLICE("\"")) ? slice_find(*rest, '"') : -1;
	if (n <= 0) return NULL;
	const struct slice key = slice_first(*rest, (size_t)n);
	*rest = slice_from(*rest, key.n + 1);
	for (const struct js_field *row = pull_rows; row < pull_rows + COUNT_OF(pull_rows); row++)
		if ((uint8_t)row->key[0] == key.p[0] && slice_eq(slice_of_str(row->key), key)) return row;
	return NULL;
}

static bool plain_parse_number(struct slice *rest, int64_t *out)
{
	enum { DIGITS_MAX = 18 }; /* cannot overflow; a further digit is no end of a member */
	(void)plain_skip(rest, SLICE(""));
	const struct slice text = slice_first(*rest, DIGITS_MAX);
	int64_t number = 0;
	size_t n = 0;
	for (; n < text.n && text.p[n] >= '0' && text.p[n] <= '9'; n++) number = number * 10 + (text.p[n] - '0');
	*out = number;
	*rest = slice_from(*rest, n);
	return n == 1 || (n > 1 && text.p[0] != '0');
}

static bool plain_parse_member(struct slice *rest, struct pull_request *p)
{
	const struct js_field *row = plain_parse_key(rest);
	if (!row || !plain_skip(rest, SLICE(":"))) return false;
	void *member = (uint8_t *)p + row->offset;
	if (row->type == JS_FIELD_I64) return plain_parse_number(rest, member);
	if (row->type != JS_FIELD_BOOL) return false;
	bool *flag = member;
	*flag = plain_skip(rest, SLICE("true"));
	return *flag || plain_skip(rest, SLICE("false"));
}

/* Returns false, and leaves *p unchanged, for any other text, valid or not. */
static bool plain_parse_object(struct slice rest, struct pull_request *p)
{
	struct pull_request parsed = *p;
	if (!plain_skip(&rest, SLICE("{"))) return false;
	do {
		if (!plain_parse_member(&rest, &parsed)) return false;
	} while (plain_skip(&rest, SLICE(",")));
	if (!slice_eq(rest, SLICE("}"))) return false;
	*p = parsed;
	return true;
}

/* ---- requests ---- */

static bool parse_object(struct slice body, struct pull_request *p)
{
	p->priority.is_object = true;
	if (plain_parse_object(body, p)) return true;
	struct js_error e;
	json_t *root = js_json_load(body, &e);
	bool good = root && js_fields_parse(&pull_fields, p, root, &e);
	json_decref(root);
	return good;
}

const char *pull_request_parse(struct pull_request *p, struct slice body)
{
	*p = (struct pull_request) { .batch = 1 };
	while (body.n && is_space(body.p[0])) body = slice_from(body, 1);
	while (body.n && is_space(body.p[body.n - 1])) body.n--;
	if (body.n && body.p[0] == '{') {
		if (!parse_object(body, p)) return "400 Bad Request - invalid JSON";
	} else if (slice_to_i64(body, &p->batch) != OK) {
		p->batch = 1; /* any other text asks for one message, as in nats-server */
	}
	if (p->batch <= 0) p->batch = 1;
	if (p->max_bytes < 0) p->max_bytes = 0; /* no limit; a negative expiry ends the request at once */
	if (p->heartbeat_ns < 0) p->heartbeat_ns = 0;
	if (p->heartbeat_ns > 0 && p->heartbeat_ns > p->expires_ns / 2)
		return "400 Bad Request - heartbeat value too large";
	if (p->is_probe) p->batch = p->max_bytes = 1; /* no message is that small */
	if (p->is_now) {
		p->no_wait = p->ends_if_full = true;
		p->expires_ns = p->heartbeat_ns = 0;
	}
	return NULL;
}

void pull_request_deinit(struct pull_request *p)
{
	mem_free(p->priority.group);
	mem_free(p->priority.id);
	p->priority.group = p->priority.id = NULL;
}

bool pull_request_exceeds(const struct pull_request *p, struct pull_limits limits, char status[PULL_REFUSAL_BYTES])
{
	status[0] = '\0';
	if (limits.batch > 0 && p->batch > limits.batch) {
		(void)snprintf(
			status, PULL_REFUSAL_BYTES, "409 Exceeded MaxRequestBatch of %lld", (long long)limits.batch);
	} else if (limits.expires_ns > 0 && p->expires_ns > limits.expires_ns) {
		struct buf d = { 0 };
		duration_print(&d, limits.expires_ns);
		(void)snprintf(status, PULL_REFUSAL_BYTES, "409 Exceeded MaxRequestExpires of %s", buf_str(&d));
		buf_deinit(&d);
	} else if (limits.bytes > 0 && p->max_bytes > limits.bytes) {
		(void)snprintf(
			status, PULL_REFUSAL_BYTES, "409 Exceeded MaxRequestMaxBytes of %lld", (long long)limits.bytes);
	}
	return status[0] != '\0';
}
