/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes flow add`, `ls`, `info`, `set`, `pause`, `resume`, `rm`, `logs` and `test`. */
#include "forward.h"
#include "owners.h"

#include <time.h>

#include "flow_warnings.h"
#include "stations/loss.h"
#include "thebes/base/command_words.h"
#include "thebes/expr.h"

#define START_WAIT_NS SECONDS(5)  /* the server waits until the flow has its groups */
#define TRIAL_WAIT_NS SECONDS(15) /* in addition */

const struct noun flow_noun = {
	.words = "a flow",
	.wait_ns = START_WAIT_NS,
	.refusals = { { JS_STATION_NOT_FOUND, "{error}: `thebes station add` creates it" },
		{ JS_STATION_LOSS, "{error}: let the flow deliver them (`thebes flow info` shows why it does not), or "
				   "give --accept-loss" } },
};

/* ---- the definition ---- */

static bool expression_refuse(
	const struct options *o, const char *option, const char *text, const struct expr_error *error)
{
	struct buf message = { 0 };
	expr_error_print(&message, error);
	(void)cli_usage_error(o, "--%s: %s", option, buf_str(&message));
	buf_clear(&message);
	expr_error_print_place(&message, slice_of_str(text), error);
	if (!o->json) (void)fputs(buf_str(&message), stderr);
	buf_deinit(&message);
	return false;
}

static bool expression_check(const struct options *o, const char *option, enum expr_use use)
{
	const char *text = option_text(o, option);
	struct expr_error error;
	struct expr *x = *text ? expr_compile(slice_of_str(text), use | EXPR_WITH_LOOKUPS, &error) : NULL;
	bool is_valid = x || !*text;
	expr_free(x);
	return is_valid || expression_refuse(o, option, text, &error);
}

static bool edits_check(const struct options *o, const char *option, enum expr_edit_kind kind)
{
	const struct texts *texts = option_list(o, option);
	struct expr_edits *edits = expr_edits_new();
	struct expr_error error;
	bool is_valid = true;
	for (unsigned i = 0; is_valid && i < texts->count; i++)
		is_valid = !*texts->at[i] || expr_edits_add(edits, kind, slice_of_str(texts->at[i]), &error) ||
			   expression_refuse(o, option, texts->at[i], &error);
	expr_edits_free(edits);
	return is_valid;
}

static bool fields_take_start(json_t *fields, const struct options *o)
{
	uint64_t seq;
	int64_t time_ns;
	if (!option_is_given(o, "start")) return true;

	const char *start = option_text(o, "start");
	if (strcmp(start, "first") == 0)
		json_field_set(fields, "start", json_string("all"));
	else if (strcmp(start, "all") == 0 || strcmp(start, "new") == 0)
		json_field_set(fields, "start", json_string(start));
	else if (slice_to_u64(slice_of_str(start), &seq) == OK && seq > 0 && seq <= INT64_MAX)
		json_field_set(fields, "start", json_integer((json_int_t)seq));
	else if (value_parse_time(start, (int64_t)SECONDS((uint64_t)time(NULL)), &time_ns))
		json_field_set(fields, "start", json_time_new(time_ns));
	else
		(void)cli_usage_error(o, "--start must be first, new, a sequence or a time, not \"%s\"", start);
	return json_object_get(fields, "start") != NULL;
}

/* The server checks --select and --group-by, because a select may repeat the group_by of the stored flow. */
static int flow_prepare_fields(const struct options *o, json_t *body)
{
	const bool is_valid = expression_check(o, "where", EXPR_CONDITION) && expression_check(o, "key", EXPR_VALUE) &&
			      expression_check(o, "having", EXPR_CONDITION) &&
			      expression_check(o, "time", EXPR_VALUE) && edits_check(o, "set", EXPR_SET) &&
			      edits_check(o, "remove", EXPR_REMOVE);
	return is_valid && fields_take_start(body, o) ? EXIT_DONE : EXIT_USAGE;
}

int flow_prepare_change(const struct options *o, json_t *body)
{
	if (option_flag(o, "no-as-log")) {
		if (option_flag(o, "as-log"))
			return cli_usage_error(o, "give either --as-log or --no-as-log, not both");
		json_field_set(body, "as_log", json_false());
	}
	return flow_prepare_fields(o, body);
}

int flow_prepare_add(const struct options *o, json_t *body)
{
	if (!*option_text(o, "from") || !*option_text(o, "to"))
		return cli_usage_error(o, "a flow needs --from and --to");
	return flow_prepare_fields(o, body);
}

/* ---- ls and info ---- */

static const char *list_text(struct buf *to, json_t *list)
{
	buf_clear(to);
	for (size_t i = 0; i < json_array_size(list); i++)
		buf_printf(to, "%s%s", i ? ", " : "", json_string_value(json_array_get(list, i)));
	return buf_str(to);
}

static double flow_rate(json_t *flow, const char *key) { return json_number_value(json_object_get(flow, key)); }

void flow_add_row(struct table *table, const struct options *o, json_t *f)
{
	struct buf from = { 0 };
	static const struct column columns[] = { { "FLOW", -20, 0 }, { "STATE", -8, 0 }, { "LAG", 10, 0 },
		{ "READ/S", 8, 0 }, { "DEAD", 6, 0 }, { "FROM -> TO", 0, COLUMN_SPACED | COLUMN_PROSE } };
	if (!f) {
		table_add_columns(table, columns, COUNT_OF(columns));
		return;
	}

	table_add_text(table, json_get_text(f, "name"));
	table_add_text(table, json_get_text(f, "state"));
	table_add_number(table, json_get_number(f, "lag"));
	table_add_format(table, "%.0f", flow_rate(f, "read_rate"));
	table_add_number(table, json_get_number(f, "dead_letters"));
	table_add_format(table, "%s -> %s%s%s", list_text(&from, json_get_field(f, "definition.from")),
		json_get_text(f, "definition.to"), json_get_field(f, "definition.else") ? ", else " : "",
		json_get_text(f, "definition.else"));
	table_end_row(table, "");

	if (json_field_is(f, "state", "waiting"))
		cli_warn(o, "flow %s waits: %s", json_get_text(f, "name"), json_get_text(f, "trouble"));
	buf_deinit(&from);
}

static void definition_show(json_t *definition)
{
	static const char *const keys[] = { "description", "from", "where", "group_by", "window", "every", "time_zone",
		"time", "grace", "max_keys", "select", "having", "set", "remove", "call", "into", "parallel",
		"function", "inputs", "bucket", "to", "key", "subject", "else", "as_log", "start", "run_as" };
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		json_t *value = json_object_get(definition, keys[i]), *text;
		const char *name;
		if (json_is_string(value)) output_field(12, keys[i], "%s", json_string_value(value));
		if (json_is_true(value)) output_field(12, keys[i], "yes");
		if (json_is_integer(value)) output_field(12, keys[i], "%lld", json_integer_value(value));
		for (size_t k = 0; k < json_array_size(value); k++)
			output_field(12, keys[i], "%s", json_string_value(json_array_get(value, k)));
		json_object_foreach(value, name, text)
			output_field(12, "input", "%s=%s", name, json_string_value(text));
	}
}

static void partition_show(json_t *flow, json_t *p)
{
	json_t *ranges = json_object_get(p, "missed_ranges");
	struct buf word = { 0 };
	output_field(12, "partition", "%s: %s, lag %lld, done up to %lld", json_get_text(p, "stream"),
		json_get_text(p, "state"), json_get_number(p, "lag"), json_get_number(p, "position"));
	for (size_t i = 0; i < json_array_size(ranges); i++)
		output_field(12, "", "missed %lld to %lld, which were removed before the flow had handled them",
			json_get_number(json_array_get(ranges, i), "first"),
			json_get_number(json_array_get(ranges, i), "last"));
	words_append_name(&word, json_get_text(p, "stream"));
	if (json_get_number(p, "dead_letters"))
		output_field(12, "", "%lld dead letters: thebes dlq ls --exact --group flow~%s %s",
			json_get_number(p, "dead_letters"), json_get_text(flow, "name"), buf_str(&word));
	buf_deinit(&word);
}

static void source_show(json_t *source)
{
	json_t *gaps = json_object_get(source, "gaps");
	struct buf metrics = { 0 };
	if (json_get_field(source, "source_lag"))
		buf_printf(&metrics, ", lag %lld messages", json_get_number(source, "source_lag"));
	if (json_get_field(source, "source_lag_bytes"))
		buf_printf(&metrics, ", lag %s", size_shown(json_get_number(source, "source_lag_bytes")).text);
	if (metrics.n == 0) buf_append_str(&metrics, ", lag unknown");
	if (json_get_field(source, "held_bytes"))
		buf_printf(
			&metrics, ", its slot holds %s of WAL", size_shown(json_get_number(source, "held_bytes")).text);
	output_field(12, "source", "%s:%s", json_get_text(source, "source"), buf_str(&metrics) + 1);
	for (size_t i = 0; i < json_array_size(gaps); i++) {
		json_t *gap = json_array_get(gaps, i);
		buf_clear(&metrics);
		if (json_get_field(gap, "count")) buf_printf(&metrics, "%lld", json_get_number(gap, "count"));
		output_field(12, "", "missed %s at %.19sZ%s%s", metrics.n ? buf_str(&metrics) : "an unknown number",
			json_get_text(gap, "time"), json_get_field(gap, "reason") ? ": " : "",
			json_get_text(gap, "reason"));
	}
	buf_deinit(&metrics);
}

static void aggregation_show(json_t *flow, json_t *state)
{
	output_field(12, "keys", "%lld open, in %s of memory", json_get_number(state, "open_keys"),
		size_shown(json_get_number(state, "state_bytes")).text);
	if (json_get_field(state, "next_close"))
		output_field(12, "next close", "%.19sZ", json_get_text(state, "next_close"));
	/* A quiet partition reports its progress only when a window is due. */
	const bool is_due = json_get_field(state, "waits_for") &&
			    json_get_time_ns(state, "next_close") < (int64_t)SECONDS((uint64_t)time(NULL));
	if (is_due && json_get_field(state, "progress"))
		output_field(12, "slowest", "%s, read up to %.19sZ", json_get_text(state, "waits_for"),
			json_get_text(state, "progress"));
	else if (is_due)
		output_field(12, "slowest", "%s, which has reported no progress", json_get_text(state, "waits_for"));
	output_field(12, "refused", "%lld late, %lld over a limit", json_get_number(flow, "late"),
		json_get_number(flow, "over_limit"));
}

static bool sources_have_uncounted_gap(json_t *sources)
{
	for (size_t i = 0; i < json_array_size(sources); i++) {
		json_t *gaps = json_object_get(json_array_get(sources, i), "gaps");
		for (size_t k = 0; k < json_array_size(gaps); k++)
			if (!json_get_field(json_array_get(gaps, k), "count")) return true;
	}
	return false;
}

void flow_show(const struct options *o, json_t *f)
{
	owner_warn_of_expiry(o, "flow", f);
	json_t *partitions = json_object_get(f, "partitions"), *claims = json_object_get(f, "claims");
	json_t *sources = json_object_get(f, "sources");
	output_line("flow %s", json_get_text(f, "name"));
	output_field(12, "state", "%s%s%s", json_get_text(f, "state"), json_get_field(f, "trouble") ? ": " : "",
		json_get_text(f, "trouble"));
	definition_show(json_object_get(f, "definition"));
	if (json_get_flag(f, "legacy_dialect"))
		output_field(12, "dialect", "legacy: see \"The legacy dialect\" in docs/use/expressions.md");
	output_field(12, "changed", "%.19sZ%s%s", json_get_text(f, "changed"),
		*json_get_text(f, "changed_by") ? ", and runs as " : "", json_get_text(f, "changed_by"));
	for (size_t i = 0; i < json_array_size(claims); i++)
		output_field(12, "keeps", "%s", json_get_text(json_array_get(claims, i), "claim"));
	output_field(12, "lag", "%lld", json_get_number(f, "lag"));
	output_field(12, "rates", "%.0f read, %.0f written in a second", flow_rate(f, "read_rate"),
		flow_rate(f, "write_rate"));
	output_field(12, "messages",
		"%lld read, %lld written, %lld unmatched, %lld dropped, %lld failed, %lld not JSON or of a "
		"wrong type",
		json_get_number(f, "read"), json_get_number(f, "written"), json_get_number(f, "unmatched"),
		json_get_number(f, "dropped"), json_get_number(f, "failed"), json_get_number(f, "unreadable"));
	if (json_get_number(f, "calls"))
		output_field(12, "calls", "%lld, of which %lld failed; %.1f ms on average", json_get_number(f, "calls"),
			json_get_number(f, "call_errors"),
			(double)json_get_number(f, "call_us") / 1000 / (double)json_get_number(f, "calls"));
	if (json_get_field(f, "aggregate")) aggregation_show(f, json_get_field(f, "aggregate"));
	if (sources_have_uncounted_gap(sources))
		output_field(12, "missed", "an unknown number of messages");
	else if (json_get_number(f, "missed"))
		output_field(12, "missed", "%lld message%s", json_get_number(f, "missed"),
			json_get_number(f, "missed") == 1 ? "" : "s");
	if (json_get_field(f, "last_error"))
		output_field(12, "last error", "%.19sZ %s", json_get_text(f, "last_error.time"),
			json_get_text(f, "last_error.text"));
	for (size_t i = 0; i < json_array_size(sources); i++) source_show(json_array_get(sources, i));
	for (size_t i = 0; i < json_array_size(partitions); i++) partition_show(f, json_array_get(partitions, i));
}

/* ---- changes ---- */

/* Returns the flow; NULL without a message if it cannot be read. */
static json_t *flow_find_quietly(struct nats_conn *conn, const struct options *o)
{
	struct api_failure ignored;
	return name_is_token(o->args[0]) ? api_try(conn, o, NULL, &ignored, "THEBES.FLOW.INFO.%s", o->args[0]) : NULL;
}

static void flow_warn_of_start(const struct options *o, json_t *definition, bool is_new)
{
	json_t *from = json_object_get(definition, "from");
	const char *to = json_get_text(definition, "to");
	bool has_station = false;
	for (size_t i = 0; i < json_array_size(from); i++) {
		const char *source = json_string_value(json_array_get(from, i));
		if (source && strchr(source, ':'))
			cli_warn(
				o, "--start has no effect on %s: a connector has its own position and options", source);
		else
			has_station = true;
	}
	if (has_station && to[strcspn(to, ":{")] == ':' && !is_new && !json_get_field(definition, "select"))
		cli_warn(o, "messages that are read again keep their ids, so %s ignores them if it drops repeats", to);
}

void flow_warn_of_state(const struct options *o, json_t *reply)
{
	json_t *left = json_object_get(reply, "left_claims"), *partitions = json_object_get(reply, "partitions");
	json_t *warnings = json_object_get(reply, "warnings");
	for (size_t i = 0; i < json_array_size(warnings); i++)
		cli_warn(o, "%s", json_string_value(json_array_get(warnings, i)));
	for (size_t i = 0; i < json_array_size(left); i++) {
		json_t *c = json_array_get(left, i);
		if (json_get_field(c, "problem"))
			cli_warn(o, "%s was not removed: %s", json_get_text(c, "claim"), json_get_text(c, "problem"));
		cli_warn(o, "%s of %s remains: %s", json_get_text(c, "claim"), json_get_text(c, "source"),
			json_get_text(c, "advice"));
	}
	for (size_t i = 0; i < json_array_size(partitions); i++) {
		json_t *unready = json_object_get(json_array_get(partitions, i), "unready_sources");
		for (size_t k = 0; k < json_array_size(unready); k++)
			cli_warn(o,
				"%s has not begun, and what happens there until it does will not arrive: see thebes "
				"flow logs %s",
				json_string_value(json_array_get(unready, k)), o->args[0]);
	}
	owner_warn_of_expiry(o, "flow", reply);
	if (json_field_is(reply, "state", "waiting"))
		cli_warn(o, "the flow waits: %s", json_get_text(reply, "trouble"));
}

/* Returns false after a message, or after the answer no. The answer yes is for the flow as it is in `before`. */
static bool flow_confirm_start(const struct options *o, json_t *before /* may be NULL */, json_t *body)
{
	if (option_flag(o, "yes") || option_flag(o, "accept-loss") || !json_object_get(body, "start")) return true;
	json_auto_t *after = json_pack("{s:[s]}", "from", ""); /* a flow that cannot be read may have a station */
	(void)json_object_update(after, json_object_get(before, "definition"));
	(void)json_object_update(after, body);
	const char *effect = flow_start_effect(after, json_object_get(body, "start"));
	if (!effect) return true;

	if (!cli_may_ask(o)) {
		(void)cli_fail(o, "--start %s. To confirm it, give -y", effect);
		return false;
	}
	(void)json_object_set(body, "expected_revision", json_object_get(before, "revision"));
	return cli_confirm(o, "This %s.\nchange flow %s?", effect, o->args[0]);
}

/* Returns false after a message, or after the answer no. */
static bool flow_confirm_loss(const struct options *o, json_t *loss)
{
	const char *effect = json_get_text(loss, "text");
	if (option_flag(o, "yes")) return true;
	if (cli_may_ask(o)) return cli_confirm(o, "This %s.\nsave flow %s?", effect, o->args[0]);
	(void)cli_fail(o, "this %s. To confirm it, give -y%s", effect,
		json_get_flag(loss, "deletes_keys") ? "" : "; to leave them out, --start new");
	return false;
}

/* Only the server knows whether an earlier flow has written the messages of a new source to the target, and whether a
 * filter would delete keys there. */
static json_t *flow_request_confirming(
	struct nats_conn *conn, const struct options *o, const char *subject, json_t *body, bool may_repeat)
{
	struct api_failure failure;
	struct options patient = *o;
	patient.timeout_ns += flow_noun.wait_ns;
	json_auto_t *plain = body;
	json_t *unconfirmed = json_copy(plain);
	if (may_repeat && !option_flag(o, "yes")) json_field_set(unconfirmed, "as_protected", json_true());
	json_auto_t *reply = api_exchange(conn, &patient, unconfirmed, &failure, subject);
	json_t *loss = json_object_get(reply, "loss");
	if (loss) {
		if (!flow_confirm_loss(o, loss)) return nullptr;
		if (json_get_flag(loss, "deletes_keys")) json_field_set(plain, "delete_keys", json_true());
		return noun_request(&flow_noun, conn, o, subject, nullptr, json_incref(plain));
	}

	if (json_get_field(reply, "error")) api_failure_of(&failure, json_get_field(reply, "error"));
	if (!reply || json_get_field(reply, "error")) {
		(void)noun_fail(&flow_noun, o, o->args[0], &failure);
		return nullptr;
	}
	(void)json_object_del(reply, "type");
	return json_incref(reply);
}

json_t *flow_request_change(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	const bool is_new = slice_has_prefix(slice_of_str(subject), SLICE("THEBES.FLOW.ADD."));
	json_auto_t *before = is_new ? NULL : flow_find_quietly(conn, o);
	if (!is_new && !flow_confirm_start(o, before, body)) {
		json_decref(body);
		return NULL;
	}
	if (!body) body = json_object();
	const bool may_repeat = json_object_get(body, "from") && (is_new || !json_object_get(body, "start"));
	json_t *reply = flow_request_confirming(conn, o, subject, body, may_repeat);
	if (!reply) return NULL;

	json_t *definition = json_object_get(reply, "definition");
	flow_warn_of_replaced_lists(o, json_object_get(before, "definition"), definition);
	flow_warn_of_tombstones(conn, o, definition);
	flow_warn_of_literal_braces(o, definition);
	if (option_is_given(o, "start")) flow_warn_of_start(o, definition, is_new);
	return reply;
}

/* Appends what the inbox has, unless it is empty. */
static void inbox_print_content(struct buf *to, json_t *flow)
{
	json_t *partitions = json_object_get(flow, "partitions");
	for (size_t i = 0; i < json_array_size(partitions); i++) {
		json_t *p = json_array_get(partitions, i);
		if (slice_has_prefix(slice_of_str(json_get_text(p, "stream")), SLICE("flow~")) &&
			(json_get_number(p, "lag") || json_get_number(p, "dead_letters")))
			buf_printf(to, ", and lose the %lld undelivered messages and %lld dead letters of its inbox",
				json_get_number(p, "lag"), json_get_number(p, "dead_letters"));
	}
}

static void flow_show_removed(const struct options *o, json_t *reply)
{
	(void)reply;
	output_line("removed flow %s", o->args[0]);
}

int cli_flow_rm(struct nats_conn *conn, const struct options *o)
{
	if (!cli_can_confirm(o))
		return cli_usage_error(o,
			"to remove flow %s with its progress, give -y: standard input is not a terminal", o->args[0]);
	struct buf loss = { 0 };
	json_t *flow = option_flag(o, "yes") ? NULL : flow_find_quietly(conn, o);
	inbox_print_content(&loss, flow);
	const char *state = json_get_number(flow, "aggregate.open_keys") ? " and its open windows or totals" : "";
	json_decref(flow);
	bool is_confirmed = cli_confirm(o, "remove flow %s with its progress%s%s?", o->args[0], state, buf_str(&loss));
	bool accepts_loss = option_flag(o, "accept-loss") || loss.n;
	buf_deinit(&loss);
	if (!is_confirmed) return EXIT_FAILED;
	if (!noun_check_name(&flow_noun, o, o->args[0])) return EXIT_USAGE;

	json_t *body = accepts_loss ? json_pack("{s:b}", "accept_loss", true) : NULL;
	json_t *reply = noun_request(&flow_noun, conn, o, "THEBES.FLOW.DELETE", o->args[0], body);
	if (reply) flow_warn_of_state(o, reply);
	return answer_print(o, reply, flow_show_removed);
}

/* ---- logs ---- */

static void flow_warn_of_leaders(const struct options *o, json_t *answer)
{
	struct buf silent = { 0 };
	if (*list_text(&silent, json_object_get(answer, "unanswered")))
		cli_warn(o, "no leader has answered for %s", buf_str(&silent));
	buf_deinit(&silent);
}

int cli_flow_logs(struct nats_conn *conn, const struct options *o)
{
	return logs_print(&flow_noun, conn, o, "THEBES.FLOW.LOGS", "stream", flow_warn_of_leaders);
}

/* ---- test ---- */

static void content_show(const char *label, json_t *m, bool with_headers)
{
	json_t *headers = json_object_get(m, "headers"), *text = json_object_get(m, "text");
	for (size_t i = 0; with_headers && i < json_array_size(headers); i++) {
		const char *name = json_string_value(json_array_get(json_array_get(headers, i), 0));
		if (name && strcmp(name, "Thebes-Flow-Hops") != 0)
			output_line("  %-4s %s: %s", label, name,
				json_string_value(json_array_get(json_array_get(headers, i), 1)));
	}
	if (json_get_flag(m, "tombstone"))
		output_line("  %-4s a tombstone", label);
	else if (text)
		output_line("  %-4s %s%s", label, json_string_value(text),
			(long long)json_string_length(text) < json_get_number(m, "size") ? "…" : "");
	else
		output_line("  %-4s %lld bytes that are not text", label, json_get_number(m, "size"));
}

static void trial_outcome_show(json_t *m, bool is_result)
{
	json_t *outputs = json_object_get(m, "outputs");
	struct buf line = { 0 };
	if (json_field_is(m, "outcome", "failed"))
		buf_printf(&line, "dead letter: %s", json_get_text(m, "reason"));
	else if (json_field_is(m, "outcome", "aggregated"))
		buf_append_str(&line, "aggregated");
	else if (json_field_is(m, "outcome", "dropped"))
		buf_append_str(&line, json_get_flag(m, "empty_answer") ? "dropped: the answer of the service is empty"
								       : "dropped by the function");
	else
		buf_append_str(&line, json_field_is(m, "outcome", "written") ? "match" : "no match");
	if (json_get_field(m, "target") && json_array_size(outputs))
		buf_printf(&line, ", to %s", json_get_text(m, "target"));
	if (json_get_number(m, "partition")) buf_printf(&line, ", partition %lld", json_get_number(m, "partition"));
	if (json_get_flag(m, "unreadable"))
		buf_append_str(&line, " (the payload is not JSON, or a value has a wrong type)");
	if (json_get_field(m, "waits")) buf_printf(&line, "; the flow would wait: %s", json_get_text(m, "waits"));
	output_line("%s #%lld: %s", is_result ? "result" : json_get_text(m, "stream"), json_get_number(m, "seq"),
		buf_str(&line));
	if (!is_result || json_array_size(outputs) == 0) content_show("in", json_object_get(m, "input"), false);
	for (size_t i = 0; i < json_array_size(outputs); i++) content_show("out", json_array_get(outputs, i), true);
	buf_deinit(&line);
}

static void outcomes_show(const struct options *o, json_t *outcomes, bool are_results)
{
	for (size_t i = 0; i < json_array_size(outcomes); i++) {
		if (o->json)
			(void)output_json(json_array_get(outcomes, i));
		else
			trial_outcome_show(json_array_get(outcomes, i), are_results);
	}
}

int cli_flow_test(struct nats_conn *conn, const struct options *o)
{
	const uint64_t count = option_number(o, "count");
	const uint64_t seq = option_number(o, "seq");
	if (o->arg_count == 0 && !*option_text(o, "from"))
		return cli_usage_error(o, "give the name of a flow, or --from");
	if (o->arg_count && !noun_check_name(&flow_noun, o, o->args[0])) return EXIT_USAGE;
	json_auto_t *fields = json_object();
	if (options_fill_body(o, fields) != EXIT_DONE || flow_prepare_fields(o, fields) != EXIT_DONE) return EXIT_USAGE;

	json_t *body = json_pack("{s:O,s:s*}", "flow", fields, "name", o->arg_count ? o->args[0] : NULL);
	if (count) json_field_set(body, "count", json_integer((json_int_t)u64_min(count, INT32_MAX)));
	if (seq) json_field_set(body, "seq", json_integer((json_int_t)u64_min(seq, INT64_MAX)));
	struct options patient = *o;
	patient.timeout_ns += TRIAL_WAIT_NS;
	json_t *reply = noun_request(&flow_noun, conn, &patient, "THEBES.FLOW.TEST", NULL, body),
	       *messages = json_object_get(reply, "messages");
	json_t *log = json_object_get(reply, "log");
	if (!reply) return EXIT_FAILED;
	for (size_t i = 0; !o->json && i < json_array_size(log); i++)
		(void)fprintf(stderr, "log: %s\n", json_string_value(json_array_get(log, i)));
	outcomes_show(o, messages, false);
	outcomes_show(o, json_object_get(reply, "results"), true);
	if (json_array_size(messages) == 0) cli_warn(o, "the sources have no stored messages to test with");
	json_decref(reply);
	return EXIT_DONE;
}
