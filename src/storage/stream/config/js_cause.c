/* SPDX-License-Identifier: Apache-2.0 */
/* The causes of errors: a table from causes.def, the default of each JetStream error, and their form in JSON. */
#include "thebes/js_cause.h"

#include "thebes/js_error.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

static const struct {
	const char *name, *meaning;
	unsigned status;
} cause_rows[] = {
#define CAUSE(id, name_, status_, meaning_) [CAUSE_##id] = { name_, meaning_, status_ },
#include "thebes/causes.def"
#undef CAUSE
};

/* An error without a row has the general cause of its status. JetStream gives the status 400 to many conflicts. */
static const struct {
	enum js_cause cause;
	const char *field; /* if the error is always about this setting */
} cause_defaults[JS_ERROR_COUNT] = {
	[JS_NOT_ENABLED_FOR_ACCOUNT] = { .cause = CAUSE_DENIED },
	[JS_SEQUENCE_NOT_FOUND] = { .cause = CAUSE_NOT_FOUND },
	[JS_CONSUMER_MISSING] = { .cause = CAUSE_NOT_FOUND },
	[JS_STREAM_NAME_EXISTS] = { .cause = CAUSE_EXISTS },
	[JS_CONSUMER_NAME_EXISTS] = { .cause = CAUSE_EXISTS },
	[JS_CONSUMER_EXISTS] = { .cause = CAUSE_EXISTS },
	[JS_CONSUMER_EXISTS_ACTIVE] = { .cause = CAUSE_EXISTS },
	[JS_USER_EXISTS] = { .cause = CAUSE_EXISTS },
	[JS_GROUP_EXISTS] = { .cause = CAUSE_EXISTS },
	[JS_GROUP_OTHER_START] = { .cause = CAUSE_EXISTS },
	[JS_FLOW_EXISTS] = { .cause = CAUSE_EXISTS },
	[JS_JOB_ID_TAKEN] = { .cause = CAUSE_EXISTS },
	[JS_LAST_SEQUENCE_WRONG] = { .cause = CAUSE_CHANGED },
	[JS_LAST_MSG_ID_WRONG] = { .cause = CAUSE_CHANGED },
	[JS_CONFIG_CHANGED] = { .cause = CAUSE_CHANGED },
	[JS_OBJECT_REVISION] = { .cause = CAUSE_CHANGED },
	[JS_STATION_LOSS] = { .cause = CAUSE_NEEDS_CONFIRMATION },
	[JS_STATION_PROTECTED] = { .cause = CAUSE_NEEDS_CONFIRMATION },
	[JS_SCHEMA_ATTACHED] = { .cause = CAUSE_CONFLICT },
	[JS_SCHEMA_INCOMPATIBLE] = { .cause = CAUSE_CONFLICT },
	[JS_SCHEMA_TYPE_DIFFERS] = { .cause = CAUSE_CONFLICT },
	[JS_CLUSTER_REQUIRED] = { .cause = CAUSE_CONFLICT },
	[JS_PEER_REMAP] = { .cause = CAUSE_CONFLICT },
	[JS_MESSAGE_TOO_LARGE] = { .cause = CAUSE_TOO_LARGE },
	[JS_HEADER_TOO_LARGE] = { .cause = CAUSE_TOO_LARGE },
	[JS_STORAGE_RESOURCES] = { .cause = CAUSE_NO_SPACE },
	[JS_MEMORY_RESOURCES] = { .cause = CAUSE_NO_SPACE },
	[JS_SCHEMA_VIOLATION] = { .cause = CAUSE_SCHEMA_VIOLATION },
	[JS_SUBJECT_OVERLAP] = { CAUSE_CONFLICT, "subjects" },
	[JS_REPLICAS_NEGATIVE] = { CAUSE_INVALID, "replicas" },
	[JS_REPLICAS_STANDALONE] = { CAUSE_INVALID, "replicas" },
	[JS_MAX_BYTES_REQUIRED] = { CAUSE_INVALID, "max_bytes" },
	[JS_STREAM_MAX_STREAM_BYTES] = { CAUSE_INVALID, "max_bytes" },
	[JS_CONSUMER_ACK_WAIT_NEGATIVE] = { CAUSE_INVALID, "ack_wait" },
	[JS_CONSUMER_BACKOFF_NEGATIVE] = { CAUSE_INVALID, "backoff" },
	[JS_CONSUMER_MAX_DELIVER_BACKOFF] = { CAUSE_INVALID, "backoff" },
	[JS_GROUP_BACKOFF] = { CAUSE_INVALID, "backoff" },
};

const char *const js_cause_details[] = { "field", "right", "station", "group", "remedy", nullptr };

const char *js_cause_name(enum js_cause cause)
{
	ASSERT(cause > CAUSE_NONE && cause < CAUSE_COUNT);
	return cause_rows[cause].name;
}

const char *js_cause_meaning(enum js_cause cause) { return cause_rows[cause].meaning; }

unsigned js_cause_status(enum js_cause cause) { return cause_rows[cause].status; }

enum js_cause js_cause_of_status(unsigned status, enum js_cause known)
{
	if (known && cause_rows[known].status == status) return known;
	for (enum js_cause cause = CAUSE_NONE + 1; cause < CAUSE_COUNT; cause++)
		if (cause_rows[cause].status == status) return cause;
	return status >= 500 && status <= 599 ? CAUSE_INTERNAL : CAUSE_INVALID;
}

enum js_cause js_cause_of_code(unsigned err_code, unsigned js_status)
{
	for (enum js_error_id id = JS_OK; id < JS_ERROR_COUNT; id++)
		if (cause_defaults[id].cause && js_error_code(id) == err_code) return cause_defaults[id].cause;
	/* JetStream has the status 500 for many mistakes of the caller. */
	return js_status == 500 ? CAUSE_INVALID : js_cause_of_status(js_status, CAUSE_NONE);
}

/* Until level 11: a node of 0.7.0 names no cause, and only its text tells these from the default of their code. */
static enum js_cause cause_of_old_text(unsigned err_code, const char *description)
{
	static const struct {
		enum js_error_id id;
		enum js_cause cause;
		const char *words;
	} rows[] = {
		{ JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum messages " },
		{ JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum bytes " },
		{ JS_STORE_FAILED, CAUSE_NO_SPACE, "the disk is too full" },
		{ JS_STORE_FAILED, CAUSE_NO_INTEREST, "no consumer is interested" },
		{ JS_BAD_REQUEST, CAUSE_DENIED, "only users of the system account" },
		{ JS_BAD_REQUEST, CAUSE_REPLICA_DAMAGED, "it is in service" },
		{ JS_STREAM_CONFIG, CAUSE_UNKNOWN_SCHEMA, "thebes.schema names the schema" },
	};
	for (size_t i = 0; i < COUNT_OF(rows); i++)
		if (js_error_code(rows[i].id) == err_code && strstr(description, rows[i].words)) return rows[i].cause;
	return CAUSE_NONE;
}

enum js_cause js_cause_of_json(const json_t *error)
{
	if (!error) return CAUSE_NONE;
	const char *name = json_get_text(error, "cause");
	for (enum js_cause cause = CAUSE_NONE + 1; cause < CAUSE_COUNT; cause++)
		if (strcmp(cause_rows[cause].name, name) == 0) return cause;

	const unsigned err_code = (unsigned)json_get_number(error, "err_code");
	const enum js_cause old = *name ? CAUSE_NONE : cause_of_old_text(err_code, json_get_text(error, "description"));
	return old ? old : js_cause_of_code(err_code, (unsigned)json_get_number(error, "code"));
}

void js_error_print_cause(struct buf *to, const struct js_error *e)
{
	const enum js_cause cause = e->cause ? e->cause : js_cause_of_code(js_error_code(e->id), js_error_http(e->id));
	const char *field = e->field ? e->field : cause_defaults[e->id].field;
	json_put_str(to, "cause", js_cause_name(cause));
	if (field) json_put_str(to, "field", field);
	if (!e->right) return;

	json_put_str(to, "right", e->right);
	json_put_str(to, "station", e->station);
	if (*e->group) json_put_str(to, "group", e->group);
}

json_t *js_error_json_new(const struct js_error *e)
{
	struct buf text = {};
	json_begin(&text);
	json_put_u64(&text, "code", js_error_http(e->id));
	json_put_u64(&text, "err_code", js_error_code(e->id));
	json_put_text(&text, "description", slice_of_str(e->text)); /* which may be cut inside a character */
	js_error_print_cause(&text, e);
	json_end_object(&text);

	json_t *error = json_loadb((const char *)text.p, text.n, 0, nullptr);
	ASSERT(error);
	buf_deinit(&text);
	return error;
}
