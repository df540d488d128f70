/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes region follow`, `status`, `promote` and `forget`. */
#include <stdio.h>

#include "forward.h"
#include "owners.h"

#include "thebes/js_reply.h"

#define FOLLOW_WAIT_NS SECONDS(15) /* for the first answer of the other region */
#define RECHECK_NS SECONDS(2)      /* a status may be this old */
#define SETTLE_NS SECONDS(15)      /* for the reports of the streams after a change of the role */
#define NOTE_NS SECONDS(5)

static json_t *region_ask_status(struct nats_conn *conn, const struct options *o)
{
	return cluster_request(conn, o, "THEBES.REGION.STATUS", NULL);
}

/* ---- printing ---- */

struct lag_text {
	char text[32];
};

/* `row` tells whether the count is only a lower bound. */
static struct lag_text lag_text(json_t *row, long long count)
{
	struct lag_text out = { "unknown" };
	const bool is_unknown = json_get_flag(row, "lag_unknown");
	if (count || !is_unknown)
		(void)snprintf(out.text, sizeof out.text, "%s%lld", is_unknown ? "at least " : "", count);
	return out;
}

/* The same for lag_messages, before the word "messages". */
static struct lag_text lag_messages_text(json_t *row)
{
	const long long count = json_get_number(row, "lag_messages");
	return count || !json_get_flag(row, "lag_unknown") ? lag_text(row, count)
							   : (struct lag_text) { "an unknown number of" };
}

static void region_print_role(json_t *s)
{
	const char *url = json_get_text(s, "url");
	long long epoch = json_get_number(s, "epoch");
	if (json_field_is(s, "role", "none")) output_line("this account is in no second region");
	if (json_field_is(s, "role", "primary")) output_line("this region is writable (epoch %lld)", epoch);
	if (json_field_is(s, "role", "following"))
		output_line("this region is a read-only copy of %s (epoch %lld)", url, epoch);
	if (json_field_is(s, "role", "promoting"))
		output_line("this region takes over from %s, which is %s", url,
			json_get_flag(s, "origin_fenced") ? "fenced" : "not fenced yet");
	if (json_field_is(s, "role", "fenced"))
		output_line("this region is read-only, because another has taken over (epoch %lld): see `thebes region "
			    "follow`",
			epoch);
	if (json_get_flag(s, "joining")) output_line("it follows %s as soon as that answers", url);
	if (json_field_is(s, "role", "following") && json_get_flag(s, "origin_fenced") &&
		!json_get_field(s, "switch_refusal"))
		output_line("that region is fenced, so neither is writable: run `thebes region promote`");
}

static void region_print_copies(json_t *s)
{
	json_t *rows = json_object_get(s, "streams");
	if (!json_object_get(s, "lag_messages")) return;
	output_line("lag: %s messages, %.1f seconds%s", lag_messages_text(s).text,
		json_number_value(json_object_get(s, "lag_seconds")),
		!json_get_flag(s, "connected") ? "; not connected, so more may be missing"
		: json_is_false(json_object_get(s, "up_to_date")) && !json_get_number(s, "lag_messages")
			? "; not known to be up to date"
			: "");

	static const struct column columns[] = { { "STREAM", -32, 0 }, { "COPIED UP TO", 14, 0 }, { "LAG", 14, 0 },
		{ "SECONDS", 10, 0 } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		table_add_text(&table, json_get_text(row, "stream"));
		table_add_number(&table, json_get_number(row, "copied_seq"));
		table_add_text(&table, lag_text(row, json_get_number(row, "lag_messages")).text);
		table_add_format(&table, "%.1f", json_number_value(json_object_get(row, "lag_seconds")));
		table_end_row(&table, json_get_text(row, "trouble"));
	}
	table_finish(&table);
}

static void region_print_local_groups(json_t *s)
{
	json_t *rows = json_object_get(s, "streams");
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		if (json_get_number(row, "local_groups"))
			output_line("local groups of %s: %lld, with %lld missed messages", json_get_text(row, "stream"),
				json_get_number(row, "local_groups"), json_get_number(row, "missed"));
	}
}

static void region_print_definitions(json_t *s, bool only_problems)
{
	json_t *rows = json_object_get(s, "definitions");
	size_t copied = 0;
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		const char *kind = json_get_text(row, "kind"), *name = json_get_text(row, "name");
		copied += json_field_is(row, "state", "copied");
		if (json_field_is(row, "state", "missing") || json_field_is(row, "state", "outdated"))
			output_line("%s %s is %s here: %s", kind, name, json_get_text(row, "state"),
				json_get_text(row, "trouble"));
		else if (json_get_field(row, "trouble"))
			output_line("%s %s: %s", kind, name, json_get_text(row, "trouble"));
		else if (json_field_is(row, "state", "own") && !only_problems)
			output_line("%s %s belongs to this region alone", kind, name);
	}
	if (copied && !only_problems)
		output_line("copied definitions: %zu; flows and alerts among them wait for a promotion", copied);
}

static void region_print_peers(json_t *s)
{
	json_t *rows = json_object_get(s, "copies");
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		const char *name = json_get_field(row, "name") ? json_get_text(row, "name") : "without a name";
		if (!json_get_flag(row, "connected"))
			output_line("the copy %s has not called since %s", name, json_get_text(row, "last_contact"));
		else if (json_get_field(row, "lag_messages"))
			output_line("the copy %s reports a lag of %s messages, %.1f seconds", name,
				lag_messages_text(row).text, json_number_value(json_object_get(row, "lag_seconds")));
		else
			output_line("the copy %s is connected", name);
	}
}

static void region_print_former_origins(json_t *s)
{
	json_t *rows = json_object_get(s, "former_origins");
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		const char *url = json_get_text(row, "url");
		if (json_field_is(row, "role", "fenced"))
			output_line(
				"the old side %s is fenced, and keeps no copy: run `thebes region follow` there", url);
		else if (json_field_is(row, "role", "primary"))
			output_line("the old side %s is writable too: let one follow the other", url);
		else if (json_get_field(row, "trouble"))
			output_line("the old side %s cannot be checked: %s", url, json_get_text(row, "trouble"));
	}
}

static void region_print_missing(json_t *s)
{
	json_t *rows = json_object_get(s, "streams");
	const char *contact = json_get_text(s, "last_contact");
	if (!json_get_flag(s, "unplanned")) return;
	output_line("the switch was unplanned. These may be missing here:");
	output_line("  - stations, groups, acks, dead letters, schemas and users that changed there after %s",
		*contact ? contact : "the last contact");
	if (json_array_size(rows)) output_line("  - the messages behind these sequences:");

	static const struct column columns[] = { { "STREAM", -32, 0 }, { "COPIED UP TO", 14, 0 },
		{ "MISSING", 14, 0 } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	table.indent = 4;
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		const long long missing =
			json_get_field(row, "lag_messages")
				? json_get_number(row, "lag_messages")
				: json_get_number(row, "origin_seq") - json_get_number(row, "copied_seq");
		table_add_text(&table, json_get_text(row, "stream"));
		table_add_number(&table, json_get_number(row, "copied_seq"));
		table_add_text(&table, lag_text(row, missing).text);
		table_end_row(&table, json_get_flag(row, "mixed")
					      ? "was incomplete: earlier messages or acks may be missing too"
					      : "");
	}
	table_finish(&table);

	output_line(json_get_flag(s, "fence_pending")
			    ? "the old side takes writes until it is reached: keep clients away from it"
			    : "the old side takes no writes");
	output_line("when it follows this region, it saves the messages that only it has");
}

void region_show(const struct options *o, json_t *s)
{
	json_t *saved = json_object_get(s, "saved");
	long long more = json_get_number(s, "stream_count") - (long long)json_array_size(json_object_get(s, "streams"));
	region_print_role(s);
	if (*json_get_text(s, "url")) owner_warn_of_expiry(o, "the connection to", s);
	if (json_get_field(s, "trouble") && !json_get_flag(s, "fence_pending"))
		output_line("trouble: %s", json_get_text(s, "trouble"));
	region_print_copies(s);
	region_print_local_groups(s);
	region_print_definitions(s, false);
	region_print_peers(s);
	region_print_former_origins(s);
	region_print_missing(s);
	if (json_get_field(s, "switch_refusal"))
		output_line("no planned switch: %s", json_get_text(s, "switch_refusal"));
	if (more > 0) output_line("and %lld more streams", more);
	for (size_t i = 0; i < json_array_size(saved); i++) {
		json_t *row = json_array_get(saved, i);
		output_line("stream %s %s messages of %s that only this region had", json_get_text(row, "stream"),
			json_get_flag(row, "complete") ? "has" : "is being filled with", json_get_text(row, "from"));
	}
}

/* ---- follow ---- */

static bool region_follows(json_t *s) { return json_field_is(s, "role", "following") && json_get_flag(s, "settled"); }

/* Another node may answer where one was not reached, so only a refusal ends the wait early. */
static bool region_is_refused(json_t *s)
{
	return json_field_is(s, "trouble_kind", "refused") || json_field_is(s, "trouble_kind", "local");
}

int cli_region_follow(struct nats_conn *conn, const struct options *o)
{
	json_auto_t *body = json_pack("{s:s}", "url", o->args[0]);
	if (!body || strchr(o->args[0], '@'))
		return cli_usage_error(
			o, "the URL is nats-leaf://HOST:PORT or tls://HOST:PORT; use --login and --secret-file");
	if (options_fill_body(o, body) != EXIT_DONE) return EXIT_USAGE;

	json_t *status = cluster_request(conn, o, "THEBES.REGION.FOLLOW", json_incref(body));
	uint64_t until_ns = clock_ns() + FOLLOW_WAIT_NS;
	while (status && !option_flag(o, "no-wait") && !region_follows(status) && !region_is_refused(status) &&
		clock_ns() < until_ns) {
		json_decref(status);
		cluster_pause(conn);
		status = region_ask_status(conn, o);
	}
	bool is_following = json_field_is(status, "role", "following") && json_get_flag(status, "connected");
	if (!status || option_flag(o, "no-wait") || is_following) return answer_print(o, status, region_show);
	(void)cli_fail(o,
		"the other region is not followed yet: %s. The server keeps trying; see `thebes region status`",
		*json_get_text(status, "trouble") ? json_get_text(status, "trouble") : "it does not answer");
	json_decref(status);
	return EXIT_FAILED;
}

/* ---- promote ---- */

static void region_note_progress(const struct options *o, json_t *s)
{
	const char *problem = json_get_text(s, "trouble");
	json_t *first = json_array_get(json_object_get(s, "streams"), 0);
	if (!*problem) problem = json_get_text(first, "trouble");
	cli_warn(o, "the switch is not complete: %s messages are left%s%s", lag_messages_text(s).text,
		*problem ? "; " : "", problem);
}

static bool region_lacks_definitions(json_t *s)
{
	json_t *rows = json_object_get(s, "definitions");
	for (size_t i = 0; i < json_array_size(rows); i++)
		if (!json_field_is(json_array_get(rows, i), "state", "copied") &&
			!json_field_is(json_array_get(rows, i), "state", "own"))
			return true;
	return false;
}

static bool region_allows_switch(json_t *s) { return !json_get_field(s, "switch_refusal"); }

static bool region_is_cut_off(json_t *s)
{
	const bool is_copy = json_field_is(s, "role", "following") || json_field_is(s, "role", "promoting");
	return is_copy && !json_get_flag(s, "connected") && region_allows_switch(s);
}

static bool region_has_contact(json_t *s) { return !region_is_cut_off(s); }

static bool region_explains_role(json_t *s)
{
	return !json_field_is(s, "role", "following") || json_get_flag(s, "settled");
}

/* Takes `status`, and returns the first one that `is_so` accepts, or the last one. */
static json_t *region_await_status(
	struct nats_conn *conn, const struct options *o, json_t *status, bool (*is_so)(json_t *s), uint64_t ns)
{
	for (const uint64_t until_ns = clock_ns() + ns; status && !is_so(status) && clock_ns() < until_ns;) {
		json_decref(status);
		cluster_pause(conn);
		status = region_ask_status(conn, o);
	}
	return status;
}

/* Reports what --force would give up. Takes `s`. */
static int region_fail_cut_off(const struct options *o, json_t *s, bool is_under_way)
{
	const char *problem = json_get_text(s, "trouble"), *contact = json_get_text(s, "last_contact");
	const long long lag = json_get_number(s, "lag_messages");
	struct buf loss = { 0 };
	if (lag) buf_printf(&loss, "%lld message%s that the copy is known to lack, and ", lag, lag == 1 ? "" : "s");
	buf_printf(&loss, "whatever the old side has accepted since %s", *contact ? contact : "the last contact");

	if (!o->json) region_print_copies(s);
	const int code = cli_fail(o,
		"the old side does not answer%s%s%s, so this region stays read-only%s. `thebes region promote --force` "
		"takes over without it, and gives up %s",
		*problem ? " (" : "", problem, *problem ? ")" : "",
		is_under_way ? " until it does, and the switch then continues" : "", buf_str(&loss));
	buf_deinit(&loss);
	json_decref(s);
	return code;
}

/* A promoted region has only sequences, which include removed and skipped ones. The copy had counted the messages, and
 * the count holds if it has not moved since. */
static void region_carry_lags_over(json_t *status, json_t *before)
{
	json_t *rows = json_object_get(status, "streams"), *old_rows = json_object_get(before, "streams");
	json_t *old_by_name = json_object();
	for (size_t i = 0; i < json_array_size(old_rows); i++)
		(void)json_object_set(
			old_by_name, json_get_text(json_array_get(old_rows, i), "stream"), json_array_get(old_rows, i));
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i),
		       *old = json_object_get(old_by_name, json_get_text(row, "stream"));
		if (!json_get_field(old, "lag_messages") ||
			json_get_number(old, "copied_seq") != json_get_number(row, "copied_seq"))
			continue;
		json_field_set(row, "lag_messages", json_integer(json_get_number(old, "lag_messages")));
	}
	json_decref(old_by_name);
}

static bool region_is_switching(json_t *s)
{
	return json_field_is(s, "role", "promoting") ||
	       (json_field_is(s, "role", "primary") && !json_get_flag(s, "settled"));
}

/* Takes `status`, and returns the one that ends the switch, or that has been cut off for `patience_ns` (0: no limit). */
static json_t *region_await_switch(
	struct nats_conn *conn, const struct options *o, json_t *status, uint64_t patience_ns)
{
	uint64_t note_ns = clock_ns() + NOTE_NS, contact_ns = clock_ns();
	while (region_is_switching(status)) {
		if (region_has_contact(status)) contact_ns = clock_ns();
		if (patience_ns && clock_ns() - contact_ns > patience_ns + RECHECK_NS)
			break; /* the server decides first */
		if (clock_ns() > note_ns) {
			region_note_progress(o, status);
			note_ns = clock_ns() + NOTE_NS;
		}
		json_decref(status);
		cluster_pause(conn);
		status = region_ask_status(conn, o);
	}
	return status;
}

int cli_region_promote(struct nats_conn *conn, const struct options *o)
{
	const bool waits = !option_flag(o, "no-wait");
	const bool has_patience = waits && !option_flag(o, "force") && !option_flag(o, "planned");
	const uint64_t patience_ns = has_patience ? u64_max(option_number(o, "wait"), NS_PER_MS) : 0;
	json_t *before = region_ask_status(conn, o);
	if (!option_flag(o, "force")) before = region_await_status(conn, o, before, region_allows_switch, RECHECK_NS);
	before = region_await_status(conn, o, before, region_has_contact, patience_ns);
	if (!before) return EXIT_FAILED;
	if (has_patience && region_is_cut_off(before))
		return region_fail_cut_off(o, before, json_field_is(before, "role", "promoting"));

	json_t *body = json_pack("{s:b,s:b,s:I}", "force", option_flag(o, "force"), "planned",
		option_flag(o, "planned"), "wait_ms", (json_int_t)u64_max(option_number(o, "wait") / NS_PER_MS, 1));
	json_t *status = cluster_request(conn, o, "THEBES.REGION.PROMOTE", body);
	/* The switch may be complete before its request is answered. */
	bool was_copy = json_field_is(status, "role", "promoting") || json_field_is(before, "role", "promoting") ||
			json_field_is(before, "role", "following");
	if (waits) status = region_await_switch(conn, o, status, patience_ns);
	if (has_patience) status = region_await_status(conn, o, status, region_has_contact, RECHECK_NS);
	if (has_patience && region_is_cut_off(status)) {
		const bool is_under_way = json_field_is(status, "role", "promoting");
		json_decref(is_under_way ? before : status); /* a copy that gives up has restarted its count */
		return region_fail_cut_off(o, is_under_way ? status : before, is_under_way);
	}
	if (waits) status = region_await_status(conn, o, status, region_explains_role, SETTLE_NS);
	if (waits && json_field_is(status, "role", "following") && !region_allows_switch(status)) {
		const int refused = cli_fail(o, "%s", json_get_text(status, "switch_refusal"));
		json_decref(status);
		json_decref(before);
		return refused;
	}

	bool is_done = json_field_is(status, "role", "primary"),
	     is_planned = is_done && !json_get_flag(status, "unplanned");
	if (is_done && !is_planned) region_carry_lags_over(status, before);
	int code = answer_print(o, status, region_show);
	if (was_copy && is_planned && !o->json)
		output_line("the old side is fenced, and %s",
			region_lacks_definitions(before) ? "all its messages are here" : "nothing is missing");
	if (is_done && !o->json) region_print_definitions(before, true);
	json_decref(before);
	return code != EXIT_DONE || is_done || !waits ? code : cli_fail(o, "the role has changed meanwhile");
}
