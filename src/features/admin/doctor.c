/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.DOCTOR (docs/operate/doctor.md): gathers the report "doctor" from all nodes, leaves out what the user may not see, and
 * keeps one of the findings that several nodes have made. */
#include "doctor_clocks.h"
#include "finding_rights.h"

#include "thebes/api_request.h"
#include "thebes/js_reply.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"
#include "thebes/report_gather.h"
#include "thebes/api_handlers.h"
#include "thebes/stored_user.h"

enum { DOCTOR_RUNS_MAX = 16 }; /* of one account on one node */
enum { FINDINGS_MAX = 1000, STATION_BYTES_MAX = 256 };

struct doctor_run {
	struct api_extension extension;
	struct requester requester; /* its request owns this */
	struct report_gathering gathering;
	uint64_t asked_ns;
	bool has_station, has_values, has_findings;
};

/* ---- rights ---- */

static const char *doctor_member(const json_t *object, const char *key)
{
	return json_string_value(json_object_get(object, key));
}

static bool run_may_see(struct doctor_run *run, const json_t *entry)
{
	const char *stream = doctor_member(entry, "stream");
	const json_t *details = json_object_get(entry, "details");
	if (!stream && slice_has_prefix(slice_of_str(doctor_member(entry, "check")), SLICE("region_")))
		return true; /* it names no object */
	if (slice_eq_str(SLICE("memory_share_full"), doctor_member(entry, "check"))) return true; /* the same */
	if (slice_eq_str(SLICE("subscription_memory"), doctor_member(entry, "check"))) return true;
	if (slice_eq_str(SLICE("account_storage_limit"), doctor_member(entry, "check"))) return true;
	if (slice_eq_str(SLICE("account_connection_limit"), doctor_member(entry, "check"))) return true;
	if (slice_has_prefix(slice_of_str(doctor_member(entry, "check")), SLICE("quota_")))
		return requester_may_request(&run->requester, "THEBES.QUOTA", "LIST", NULL) &&
		       auth_session_is_management(&run->requester.client.session);
	const bool is_for_management =
		json_field_is(entry, "check", "stations_hidden") || json_field_is(entry, "check", "permission_lost") ||
		json_field_is(entry, "check", "secret_missing") ||
		(json_field_is(entry, "check", "owner_lacks_rights") && json_field_is(details, "kind", "alert"));
	if (is_for_management && !run->requester.request->account->is_system)
		return auth_session_is_management(&run->requester.client.session);
	if (json_object_get(details, "member") && !requester_may_see_members(&run->requester, stream)) return false;
	const char *account = doctor_member(json_object_get(entry, "account") ? entry : details, "account");
	return requester_may_see(
		&run->requester, account, stream, doctor_member(entry, "group"), doctor_member(details, "flow"));
}

/* ---- the answer ---- */

static json_t *report_member(const json_t *nodes, size_t node, const char *key)
{
	return json_object_get(json_object_get(json_array_get(nodes, node), "data"), key);
}

static void put_value(struct buf *b, const char *key, const json_t *value, size_t flags)
{
	struct buf text = { 0 };
	(void)json_dump_append(&text, value, JSON_COMPACT | JSON_ENCODE_ANY | flags);
	json_put_raw(b, key, buf_slice(&text));
	buf_deinit(&text);
}

/* A majority of old copies elects no leader, although nothing need be lost. No node can see that alone, so their findings
 * advise what helps after the loss of a disk. */
static void advise_on_old_copies(const json_t *nodes, size_t node_count)
{
	static const char remedy[] = "most nodes have a store that is an older copy or damaged, and do not vote. "
				     "Remove no station. If all disks were put back, "
				     "stop all nodes, put the copies back again, and start each node with the same new "
				     "label in jetstream.restored. "
				     "If not, `thebes cluster recover` shows what is lost";
	size_t old_count = 0;
	for (size_t node = 0; node < json_array_size(nodes); node++)
		old_count += json_is_true(report_member(nodes, node, "is_old_copy"));
	for (size_t node = 0; 2 * old_count > node_count && node < json_array_size(nodes); node++) {
		const json_t *findings = report_member(nodes, node, "findings");
		for (size_t i = 0; i < json_array_size(findings); i++) {
			json_t *f = json_array_get(findings, i);
			const bool is_not_ready = json_field_is(f, "check", "node_not_ready");
			if (is_not_ready && json_is_true(report_member(nodes, node, "is_old_copy")))
				json_field_set(f, "summary",
					json_sprintf("node %s is not ready: its store is an older copy or damaged",
						json_get_text(f, "node")));
			if (is_not_ready || json_field_is(f, "check", "stream_unavailable") ||
				(json_field_is(f, "check", "store_damaged") && json_field_is(f, "severity", "warning")))
				json_field_set(f, "remedy", json_string(remedy));
		}
	}
}

/* Adds a finding to the report of each node whose built-in rules of time zones are not the newest. */
static void compare_zone_rules(json_t *nodes)
{
	json_t *newest = NULL;
	for (size_t i = 0; i < json_array_size(nodes); i++)
		if (strcmp(json_get_text(json_array_get(nodes, i), "data.tzdata"),
			    json_get_text(newest, "data.tzdata")) > 0)
			newest = json_array_get(nodes, i);

	const char *wanted = json_get_text(newest, "data.tzdata"), *other = json_get_text(newest, "node");
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i);
		const char *name = json_get_text(node, "node"), *own = json_get_text(node, "data.tzdata");
		if (!*own || strcmp(own, wanted) == 0) continue;
		(void)json_array_append_new(json_get_field(node, "data.findings"),
			json_pack("{s:o,s:s,s:s,s:s,s:o,s:s,s:{s:s,s:s,s:s}}", "id",
				json_sprintf("zone_rules_differ/%s", name), "check", "zone_rules_differ", "severity",
				"warning", "node", name, "summary",
				json_sprintf("node %s has the time zone rules %s built in, but node %s has %s", name,
					own, other, wanted),
				"remedy",
				"run the same build of Thebes on all nodes. Until then, a local time may depend on the "
				"node that computes it",
				"details", "tzdata", own, "other_tzdata", wanted, "reference", other));
	}
}

/* Adds the findings of one severity to `chosen`, by id. Notes in `cut` the checks of those that exceed the limit. */
static void choose_findings(struct doctor_run *run, const json_t *nodes, bool is_critical, json_t *chosen, json_t *cut)
{
	for (size_t node = 0; node < json_array_size(nodes); node++) {
		const json_t *findings = report_member(nodes, node, "findings");
		for (size_t i = 0; i < json_array_size(findings); i++) {
			json_t *f = json_array_get(findings, i);
			const char *id = doctor_member(f, "id"), *check = doctor_member(f, "check");
			if (!id || !check || json_object_get(chosen, id)) continue;
			if (slice_eq_str(SLICE("critical"), doctor_member(f, "severity")) != is_critical ||
				!run_may_see(run, f))
				continue;
			if (json_object_size(chosen) < FINDINGS_MAX)
				(void)json_object_set(chosen, id, f);
			else
				(void)json_object_set_new(cut, check, json_true());
		}
	}
}

static void put_findings(struct buf *b, struct doctor_run *run, const json_t *nodes)
{
	json_t *chosen = json_object(), *cut = json_object(), *value;
	const char *key;
	choose_findings(run, nodes, true, chosen, cut);
	choose_findings(run, nodes, false, chosen, cut);
	json_begin_array(b, "findings");
	json_object_foreach(chosen, key, value) put_value(b, NULL, value, 0);
	json_end_array(b);
	for (size_t node = 0; node < json_array_size(nodes); node++) {
		const json_t *checks = report_member(nodes, node, "cut");
		for (size_t i = 0; i < json_array_size(checks); i++)
			(void)json_object_set_new(cut, json_string_value(json_array_get(checks, i)), json_true());
	}
	json_begin_array(b, "cut");
	json_object_foreach(cut, key, value) json_put_str(b, NULL, key);
	json_end_array(b);
	json_decref(chosen);
	json_decref(cut);
}

static void put_values(struct buf *b, struct doctor_run *run, const json_t *nodes, const char *key)
{
	json_begin_array(b, key);
	for (size_t node = 0; node < json_array_size(nodes); node++) {
		const json_t *values = report_member(nodes, node, key);
		for (size_t i = 0; i < json_array_size(values); i++)
			if (run_may_see(run, json_array_get(values, i)))
				put_value(b, NULL, json_array_get(values, i), 0);
	}
	json_end_array(b);
}

static bool node_is_up(const struct api *a, struct slice name)
{
	if (!a->membership || slice_eq_str(name, a->server_name)) return true;
	LIST_EACH (at, &a->stations->relay->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && slice_eq_str(name, p->name)) return true;
	}
	return false;
}

/* A node that has answered with an error counts as missing. */
static void put_nodes(struct buf *b, const struct doctor_run *run, const json_t *nodes, const json_t *missing)
{
	json_t *silent = json_array();
	bool are_values_cut = false;
	json_begin_array(b, "nodes");
	for (size_t node = 0; node < json_array_size(nodes); node++) {
		json_t *name = json_object_get(json_array_get(nodes, node), "node");
		const json_t *values =
			requester_is_operator(&run->requester) ? report_member(nodes, node, "values") : NULL;
		are_values_cut |= json_is_true(report_member(nodes, node, "values_cut"));
		if (!report_member(nodes, node, "findings")) {
			(void)json_array_append(silent, name);
			continue;
		}
		json_begin_object(b, NULL);
		json_put_str(b, "name", json_string_value(name));
		json_put_bool(b, "answered", true);
		json_put_bool(b, "is_up", true);
		if (json_object_size(values)) put_value(b, NULL, values, JSON_EMBED);
		json_end_object(b);
	}
	for (size_t i = 0; i < json_array_size(missing); i++)
		(void)json_array_append(silent, json_array_get(missing, i));
	for (size_t i = 0; i < json_array_size(silent); i++) {
		const char *name = json_string_value(json_array_get(silent, i));
		json_begin_object(b, NULL);
		json_put_str(b, "name", name);
		json_put_bool(b, "answered", false);
		json_put_bool(b, "is_up", node_is_up(run->requester.request->api, slice_of_str(name)));
		json_end_object(b);
	}
	json_end_array(b);
	put_value(b, "missing", silent, 0);
	json_put_bool(b, "values_cut", are_values_cut);
	json_put_bool(b, "complete", !are_values_cut && json_array_size(silent) == 0);
	json_decref(silent);
}

/* A station that the user may not read is reported like one that does not exist. */
static bool run_has_found_station(struct doctor_run *run, const json_t *nodes)
{
	for (size_t node = 0; node < json_array_size(nodes); node++) {
		const char *stream = json_string_value(report_member(nodes, node, "stream"));
		if (stream && *stream && requester_may_read(&run->requester, stream, NULL)) return true;
	}
	return false;
}

static void run_gathered(struct report_gathering *g, json_t *nodes, json_t *missing)
{
	struct doctor_run *run = CONTAINER_OF(g, struct doctor_run, gathering);
	struct api_request *r = run->requester.request;
	struct buf fields = { 0 };
	if (requester_is_gone(&run->requester)) {
		api_drop(r); /* the user or the account was removed meanwhile */
		return;
	}
	if (run->has_station && !run_has_found_station(run, nodes)) {
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
		return;
	}
	const int64_t now_ns = io_wall_ns(r->api->io);
	if (run->has_findings && !run->has_station) {
		doctor_compare_clocks(
			nodes, r->api->server_name, now_ns, io_now_precise_ns(r->api->io) - run->asked_ns);
		compare_zone_rules(nodes);
	}
	advise_on_old_copies(nodes, json_array_size(nodes) + json_array_size(missing));
	json_put_time(&fields, "now", now_ns);
	json_put_bool(&fields, "is_operator", requester_is_operator(&run->requester));
	put_nodes(&fields, run, nodes, missing);
	put_findings(&fields, run, nodes);
	if (run->has_values) {
		put_values(&fields, run, nodes, "streams");
		put_values(&fields, run, nodes, "groups");
	}
	api_answer_message(r, &fields); /* an audit advisory would show it to other users */
}

/* ---- the request ---- */

static void doctor_run_free(struct api_extension *x)
{
	struct doctor_run *run = CONTAINER_OF(x, struct doctor_run, extension);
	report_gather_cancel(&run->gathering);
	local_close(&run->requester.client);
	mem_free(run);
}

static bool account_has_room_for_doctor(const struct api_request *r)
{
	unsigned count = 0;
	LIST_EACH (node, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(node, struct api_request, link);
		count += other->account == r->account && other->extension && other->extension->free == doctor_run_free;
	}
	return count < DOCTOR_RUNS_MAX;
}

void api_doctor(struct api_request *r)
{
	struct slice station = SLICE_NULL;
	uint64_t stuck_after_ns = 0, lag_min = 1;
	bool has_values = false, has_findings = true;
	const struct js_param params[] = { { "station", JS_TEXT, &station }, { "stuck_after", JS_U64, &stuck_after_ns },
		{ "lag_min", JS_U64, &lag_min }, { "values", JS_BOOL, &has_values },
		{ "findings", JS_BOOL, &has_findings } };
	json_t *body;
	if (!api_body(r, params, COUNT_OF(params), &body)) return;
	const char *refusal = !r->session                       ? "only clients of this node can send it"
			      : station.n > STATION_BYTES_MAX   ? "the name of the station is too long"
			      : !account_has_room_for_doctor(r) ? "too many checks of this account are running"
								: NULL;
	if (refusal) {
		json_decref(body);
		api_refuse(r, JS_BAD_REQUEST, refusal);
		return;
	}
	json_t *question = json_pack("{s:I,s:I,s:b,s:b}", "stuck_after", (json_int_t)u64_min(stuck_after_ns, INT64_MAX),
		"lag_min", (json_int_t)u64_min(lag_min, INT64_MAX), "values", has_values, "findings", has_findings);
	if (station.n)
		(void)json_object_set_new(
			question, "station", json_stringn_nocheck((const char *)station.p, station.n));
	if (!r->account->is_system)
		(void)json_object_set_new(question, "account",
			json_stringn_nocheck((const char *)r->account->name.p, r->account->name.n));
	if (!auth_session_is_management(r->session) && !r->account->is_system)
		json_field_set(question, "hide_peers", json_true());
	struct doctor_run *run = NEW(struct doctor_run);
	*run = (struct doctor_run) { .extension.free = doctor_run_free,
		.requester.request = r,
		.gathering.done = run_gathered,
		.has_station = station.n > 0,
		.has_values = has_values,
		.has_findings = has_findings,
		.asked_ns = io_now_precise_ns(r->api->io) };
	json_decref(body);
	r->extension = &run->extension;
	local_open(&run->requester.client, r->api->stations->locals, r->session);
	report_gather(r->api, &run->gathering, "doctor", question);
}
