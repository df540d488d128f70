/* SPDX-License-Identifier: Apache-2.0 */
/* A `thebes` command before THEBES_OLDEST_VERSION fills in its own defaults, and does not ask about the losses that
 * later versions know: its `apply` of an unchanged file removes replicas. So its changes of settings and its removals
 * are refused. Only the client's own server knows its version, so the check comes before any route, leaf connection or
 * import.
 *
 * A request counts as a change if its row in operations.def has an audit entry, unless the action is listed here. */
#include "client_internal.h"

#include "thebes/auth_delegation.h"
#include "thebes/base/release.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

constexpr unsigned ERROR_DENIED = 15601; /* the command takes a bad request for the sign of an old server */

static const struct audited_row {
	const char *subject, *action; /* action: nullptr without an audit entry */
} audited_rows[] = {
#define AUDIT(kind, verb, ...) .action = verb
#define REQUEST(name, request, type, names, tail, body, runs_on, order, rights, links, ...)                            \
	{ .subject = request, __VA_ARGS__ },
#include "thebes/operations.def"
#undef AUDIT
};

/* These actions add something, belong to the work of a consumer, or operate a node. */
static const char *const harmless_actions[] = { "create", "restore", "resend", "copy", "retry", "give-up", "ack-missed",
	"step-down", "drain", "scrub", "kick" };

/* A station request has no audit entry, because the requests that it makes have. Its subject ends with its action. */
static const char *const station_changes[] = { "UPDATE", "GROW", "PAUSE", "RESET", "PURGE", "DELETE", "DROP", "CANCEL",
	"REMOVE" };

static bool connect_is_of_outdated_command(const struct wire_connect *connect)
{
	return slice_eq(connect->name, SLICE("thebes")) && slice_eq(connect->lang, SLICE("c")) &&
	       release_is_outdated(connect->version);
}

static const struct audited_row *audited_row_find(struct slice request)
{
	for (const struct audited_row *row = audited_rows; row < audited_rows + COUNT_OF(audited_rows); row++) {
		const struct slice subject = slice_of_str(row->subject);
		if (slice_has_prefix(request, subject) && (request.n == subject.n || request.p[subject.n] == '.'))
			return row;
	}
	return nullptr;
}

static bool audited_row_is_change(const struct audited_row *row)
{
	if (row->action) {
		for (size_t i = 0; i < COUNT_OF(harmless_actions); i++)
			if (strcmp(row->action, harmless_actions[i]) == 0) return false;
		return true;
	}

	const struct slice subject = slice_of_str(row->subject);
	for (size_t i = 0; i < COUNT_OF(station_changes); i++) {
		const struct slice action = slice_of_str(station_changes[i]);
		if (subject.n > action.n && slice_eq(slice_from(subject, subject.n - action.n), action)) return true;
	}
	return false;
}

/* A reader removes its temporary consumer, a backup records its time, and a restore creates objects and
 * activates the saved version of a schema. */
static bool request_is_exempt(struct slice request, const json_t *body)
{
	struct slice consumer = SLICE_NULL;
	if (slice_has_prefix(request, SLICE("SCHEMA.ACTIVATE."))) return true;
	if (slice_has_prefix(request, SLICE("CONSUMER.DELETE."))) {
		for (size_t at = 0; subject_next(request, &at, &consumer) && at < request.n;) continue;
		return slice_has_prefix(consumer, SLICE("_reader-"));
	}
	if (slice_has_prefix(request, SLICE("THEBES.OBJECT.PUT."))) {
		const json_t *revision = json_object_get(body, "expected_revision");
		return slice_eq(request, SLICE("THEBES.OBJECT.PUT.backup.last")) ||
		       (json_is_integer(revision) && json_integer_value(revision) == 0);
	}
	return slice_has_prefix(request, SLICE("THEBES.")) && json_get_flag(body, "dry_run");
}

static bool request_is_change(struct slice request, struct slice payload)
{
	const struct audited_row *row = audited_row_find(request);
	if (!row) return false;
	const bool is_change = audited_row_is_change(row);
	const bool may_update_consumer = row->action && slice_has_prefix(request, SLICE("CONSUMER."));
	if (!is_change && !may_update_consumer) return false;

	json_auto_t *body = payload.n ? json_loadb((const char *)payload.p, payload.n, 0, nullptr) : nullptr;
	return is_change ? !request_is_exempt(request, body) : json_field_is(body, "action", "update");
}

bool client_refuses_outdated_command(struct client *c, const struct msg *m)
{
	if (m->reply.n == 0 || !connect_is_of_outdated_command(&c->connect)) return false;
	if (!request_is_change(subject_api_request(m->subject), m->payload)) return false;

	struct buf description = { 0 }, answer = { 0 };
	buf_printf(&description,
		"upgrade the `thebes` command: version %.*s may lose data or replicas without asking, so the server "
		"accepts changes of settings and removals only from " THEBES_OLDEST_VERSION " or later",
		SLICE_FMT(slice_first(c->connect.version, 32)));
	json_begin(&answer);
	json_begin_object(&answer, "error");
	json_put_u64(&answer, "code", 403);
	json_put_u64(&answer, "err_code", ERROR_DENIED);
	json_put_text(&answer, "description", buf_slice(&description));
	json_end_object(&answer);
	json_end_object(&answer);

	(void)client_send_answer(c, m->reply, SLICE_NULL, buf_slice(&answer));
	buf_deinit(&description);
	buf_deinit(&answer);
	return true;
}
