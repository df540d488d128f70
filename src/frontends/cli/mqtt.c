/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes mqtt`: its requests that take several steps, and its lines. */
#include "forward.h"
#include "stations/loss.h"

#include "thebes/base/text.h"
#include "thebes/js_reply.h"
#include "thebes/message_json.h"

enum { LISTED_PAYLOAD_BYTES = 60 };

static const struct noun mqtt_noun = { .words = "a session" };

static const char *mqtt_plural(long long count) { return count == 1 ? "" : "s"; }

/* ---- sessions ---- */

json_t *mqtt_request_all_filters(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	json_t *session = noun_request(&mqtt_noun, conn, o, subject, NULL, json_incref(body));
	json_t *filters = json_object_get(session, "filters");
	for (bool has_more = session != NULL;
		has_more && (long long)json_array_size(filters) < json_get_number(session, "total");) {
		json_field_set(body, "offset", json_integer((json_int_t)json_array_size(filters)));
		json_t *page = noun_request(&mqtt_noun, conn, o, subject, NULL, json_incref(body));
		has_more = json_array_size(json_object_get(page, "filters")) > 0;
		(void)json_array_extend(filters, json_object_get(page, "filters"));
		if (!page) {
			json_decref(session);
			session = NULL;
		}
		json_decref(page);
	}

	static const char *const paging[] = { "total", "offset", "limit" };
	for (size_t i = 0; i < COUNT_OF(paging); i++) (void)json_object_del(session, paging[i]);
	json_decref(body);
	return session;
}

static void mqtt_show_member(json_t *object, const char *label, const char *member)
{
	if (json_get_text(object, member)[0]) output_field(14, label, "%s", json_get_text(object, member));
}

void mqtt_show_session(const struct options *o, json_t *session)
{
	json_t *filters = json_object_get(session, "filters");
	const bool is_shared = json_field_is(session, "state", "shared");
	(void)o;
	output_line("%s %s", is_shared ? "shared subscription" : "session", json_get_text(session, "client_id"));
	mqtt_show_member(session, "user", "user");
	mqtt_show_member(session, "role", "role");
	if (!is_shared) mqtt_show_member(session, "state", "state");
	mqtt_show_member(session, "offline since", "offline_since");
	mqtt_show_member(session, "expires", "expires");
	mqtt_show_member(session, "will", "will_topic");
	output_field(14, "queued", "%lld, %lld of them unacknowledged; `thebes mqtt queue` lists them",
		json_get_number(session, "queued"), json_get_number(session, "unacknowledged"));
	if (json_get_number(session, "refused"))
		output_field(14, "refused", "%lld, because the queue was full", json_get_number(session, "refused"));
	output_field(14, is_shared ? "members" : "filters", "%lld", json_get_number(session, "subscriptions"));

	static const struct column columns[] = { { "", -40, 0 }, { "", 0, COLUMN_PROSE } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	table.indent = 4;
	for (size_t i = 0; i < json_array_size(filters); i++) {
		json_t *f = json_array_get(filters, i);
		table_add_text(&table, json_get_text(f, "filter"));
		table_add_format(&table, "QoS %lld%s%s", json_get_number(f, "qos"),
			json_get_flag(f, "no_local") ? ", no local" : "",
			json_get_flag(f, "retain_as_published") ? ", retain as published" : "");
		table_end_row(&table, "");
	}
	table_finish(&table);
}

/* ---- messages ---- */

static void mqtt_print_preview(struct buf *to, json_t *message)
{
	const struct slice payload = json_get_slice(message, "payload"),
			   shown = utf8_cut(payload, LISTED_PAYLOAD_BYTES);
	if (json_field_is(message, "encoding", "base64")) {
		buf_append_str(to, "(binary)");
		return;
	}
	buf_append_slice(to, shown);
	if (shown.n < payload.n || json_get_flag(message, "truncated")) buf_append_str(to, "…");
}

void mqtt_add_retained_row(struct table *table, const struct options *o, json_t *message)
{
	struct buf preview = { 0 };
	(void)o;
	static const struct column columns[] = { { "TOPIC", -40, 0 }, { "QOS", 3, 0 }, { "BYTES", 9, 0 },
		{ "PAYLOAD", 0, COLUMN_SPACED | COLUMN_PROSE } };
	if (!message) {
		table_add_columns(table, columns, COUNT_OF(columns));
		return;
	}

	mqtt_print_preview(&preview, message);
	table_add_text(table, json_get_text(message, "topic"));
	table_add_number(table, json_get_number(message, "qos"));
	table_add_size(table, json_get_number(message, "size"));
	table_add_buf(table, &preview);
	table_end_row(table, "");
}

void mqtt_add_queued_row(struct table *table, const struct options *o, json_t *message)
{
	if (message)
		table_add_text(table, json_get_text(message, "state"));
	else
		table_add_columns(table, &(struct column) { "STATE", -8, 0 }, 1);
	mqtt_add_retained_row(table, o, message);
}

static void mqtt_write_payload(json_t *message)
{
	struct buf decoded = { 0 };
	struct slice payload = json_get_slice(message, "payload");
	const bool is_decoded = json_field_is(message, "encoding", "base64") && base64_decode(&decoded, payload);
	if (is_decoded) payload = buf_slice(&decoded);
	(void)fwrite(payload.p, 1, payload.n, stdout);
	buf_deinit(&decoded);
}

static void mqtt_show_lines(struct slice text)
{
	while (text.n) {
		const ptrdiff_t end = slice_find(text, '\n');
		const struct slice line = end < 0 ? text : slice_first(text, (size_t)end);
		output_line("%.*s", SLICE_FMT(line));
		text = slice_from(text, size_min(line.n + 1, text.n));
	}
}

void mqtt_show_retained(const struct options *o, json_t *message)
{
	json_t *headers = json_object_get(message, "headers");
	if (option_flag(o, "raw")) {
		mqtt_write_payload(message);
		return;
	}

	output_line("retained message of %s", json_get_text(message, "topic"));
	output_field(14, "QoS", "%lld", json_get_number(message, "qos"));
	output_field(14, "size", "%s", size_shown(json_get_number(message, "size")).text);
	mqtt_show_member(message, "expires", "expires");
	for (void *at = json_object_iter(headers); at; at = json_object_iter_next(headers, at))
		for (size_t i = 0; i < json_array_size(json_object_iter_value(at)); i++)
			output_field(14, "header", "%s: %.*s", json_object_iter_key(at),
				SLICE_FMT(json_slice(json_array_get(json_object_iter_value(at), i))));

	if (json_field_is(message, "encoding", "base64"))
		output_line("the payload is binary: --raw prints it");
	else
		mqtt_show_lines(json_get_slice(message, "payload"));
}

/* ---- removals of many sessions or retained messages ---- */

int mqtt_prepare_removal(const struct options *o, json_t *body)
{
	(void)body;
	if (option_is_given(o, "connected") && option_number(o, "offline-for"))
		return cli_usage_error(o, "give --connected or --offline-for, not both");
	if (!option_flag(o, "dry-run") && !cli_can_confirm(o))
		return cli_usage_error(o, "give -y: standard input is not a terminal");
	return EXIT_DONE;
}

/* `verbs` are those for sessions, for their messages, and for retained messages. */
static void mqtt_print_removal(struct buf *to, json_t *counts, const char *const verbs[3])
{
	const long long sessions = json_get_number(counts, "sessions"),
			discarded = json_get_number(counts, "discarded");
	const long long deleted = json_get_number(counts, "deleted");
	if (json_get_field(counts, "sessions"))
		buf_printf(to, "%s %lld session%s, and %s %lld message%s", verbs[0], sessions, mqtt_plural(sessions),
			verbs[1], discarded, mqtt_plural(discarded));
	else
		buf_printf(to, "%s %lld retained message%s", verbs[2], deleted, mqtt_plural(deleted));
}

/* The question has the numbers, because a prefix or a filter can match more than its author expects. */
static bool mqtt_confirm_removal(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	json_t *trial = json_copy(body);
	struct buf question = { 0 };
	json_field_set(trial, "dry_run", json_true());
	json_t *counts = noun_request(&mqtt_noun, conn, o, subject, NULL, trial);
	if (!counts) return false;

	mqtt_print_removal(&question, counts, (const char *const[]) { "end", "discard", "delete" });
	const bool is_confirmed = cli_confirm(o, "%s?", buf_str(&question));
	body_expect_plan(body, counts);
	buf_deinit(&question);
	json_decref(counts);
	return is_confirmed;
}

json_t *mqtt_request_removal(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	if (!body) body = json_object();
	const bool may_send =
		option_flag(o, "yes") || option_flag(o, "dry-run") || mqtt_confirm_removal(conn, o, subject, body);
	if (may_send) return noun_request(&mqtt_noun, conn, o, subject, NULL, body);
	json_decref(body);
	return NULL;
}

void mqtt_show_removal(const struct options *o, json_t *counts)
{
	static const char *const done[] = { "ended", "discarded", "deleted" };
	static const char *const planned[] = { "would end", "discard", "would delete" };
	struct buf line = { 0 };
	mqtt_print_removal(&line, counts, option_flag(o, "dry-run") ? planned : done);
	output_line("%s", buf_str(&line));
	buf_deinit(&line);
}
