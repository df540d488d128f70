/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the body of a pull request, and checks it against the limits of a consumer (spec §5.10). */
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

static bool parse_object(struct slice body, struct pull_request *p)
{
	struct js_error e;
	json_t *root = js_json_load(body, &e);
	bool good = root && js_fields_parse(&pull_fields, p, root, &e);
	p->priority.is_object = true;
	json_decref(root);
	return good;
}

static bool is_space(uint8_t c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }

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
