/* SPDX-License-Identifier: Apache-2.0 */
/* Warns of what a command means for flows. A user who may not list the flows gets no warning. */
#include "flow_warnings.h"

#include "stations/loss.h"
#include "thebes/base/command_words.h"
#include "thebes/station.h"
#include "thebes/station_keys.h"
#include "thebes/station_loss.h"

static bool info_has_keys(json_t *info)
{
	return slice_eq_str(SLICE("key"), config_metadata(json_object_get(info, "config"), RETENTION_KEY));
}

/* Returns true for a station with retention by key, and false if the place is a connector or computed. */
static bool place_has_keys(struct nats_conn *conn, const struct options *o, const char *place)
{
	struct api_failure ignored;
	struct buf stream = { 0 };
	if (strpbrk(place, ":{") || station_name_problem(slice_of_str(place))) return false;
	station_name_internal(&stream, slice_of_str(place), 1);
	json_t *info = api_try(conn, o, NULL, &ignored, "STREAM.INFO.%s", buf_str(&stream));
	bool has_keys = info_has_keys(info);
	json_decref(info);
	buf_deinit(&stream);
	return has_keys;
}

void flows_warn_of_removal(struct nats_conn *conn, const struct options *o, const struct station_found *f)
{
	struct api_failure ignored;
	json_t *reply = api_try(conn, o, NULL, &ignored, "THEBES.FLOW.LIST"), *flows = json_object_get(reply, "flows");
	for (size_t i = 0; i < json_array_size(flows); i++) {
		json_t *flow = json_array_get(flows, i);
		const char *name = json_get_text(flow, "name");
		if (flow_report_reads(flow, f->name, f->is_station))
			cli_warn(o,
				"flow %s reads %s, and loses the messages that it has not handled: see `thebes flow "
				"info %s%s`",
				name, f->label, options_end_str(name), name);
		else if (flow_report_writes(flow, f->name, f->is_station))
			cli_warn(o, "flow %s writes to %s, and waits while that is missing: see `thebes flow info %s`",
				name, f->label, name);
	}
	json_decref(reply);
}

void flows_warn_of_resend(struct nats_conn *conn, const struct options *o, const struct station_found *f)
{
	const char *group = option_text(o, "group");
	struct api_failure ignored;
	if (info_has_keys(json_array_get(f->infos, 0))) return; /* the flow refuses values that were replaced */
	json_t *reply = api_try(conn, o, NULL, &ignored, "THEBES.FLOW.LIST"), *flows = json_object_get(reply, "flows");
	for (size_t i = 0; i < json_array_size(flows); i++) {
		json_t *flow = json_array_get(flows, i);
		const char *name = json_get_text(flow, "name"), *to = json_get_text(flow, "definition.to");
		bool is_selected = !option_is_given(o, "group") ||
				   (strncmp(group, "flow~", 5) == 0 && strcmp(group + 5, name) == 0);
		if (!is_selected || !flow_report_reads(flow, f->name, f->is_station) ||
			!json_get_number(flow, "dead_letters"))
			continue;
		if (!strchr(to, ':')) to = json_get_text(flow, "definition.else");
		if (!strchr(to, ':')) continue; /* a station refuses such a message, but a connector cannot */
		cli_warn(o,
			"flow %s writes resent messages behind later ones: where %s keeps one value for each key, they "
			"may replace newer values",
			name, to);
	}
	json_decref(reply);
}

void flow_warn_of_tombstones(struct nats_conn *conn, const struct options *o, json_t *definition)
{
	json_t *from = json_object_get(definition, "from");
	bool has_else = json_get_field(definition, "else"), has_keys = false;
	if (json_get_field(definition, "select")) return;
	if (!has_else && !json_get_field(definition, "function") && !json_get_field(definition, "key") &&
		!strchr(json_get_text(definition, "to"), '{'))
		return;
	for (size_t i = 0; i < json_array_size(from) && !has_keys; i++)
		has_keys = place_has_keys(conn, o, json_string_value(json_array_get(from, i)));
	if (!has_keys) return;
	const char *to = json_get_text(definition, "to");
	const bool has_table_target = strstr(to, "?key=") || strstr(to, "&key=") || place_has_keys(conn, o, to);
	if (has_table_target && !json_get_flag(definition, "as_log")) return; /* the flow deletes the keys itself */
	if (has_else) cli_warn(o, "a tombstone goes to one target only, so a deleted key may stay in the other one");
	if (json_get_field(definition, "function"))
		cli_warn(o, "the function also gets tombstones, and must return their empty payload to delete the key");
	if (json_get_field(definition, "key") || strchr(json_get_text(definition, "to"), '{'))
		cli_warn(o,
			"a tombstone has no fields, so a key or a target that is computed from them misses deletions");
}

void flow_warn_of_literal_braces(const struct options *o, json_t *definition)
{
	const char *to = json_get_text(definition, "to");
	if (*option_text(o, "to") && to[strcspn(to, ":{")] == ':' && strchr(to, '{') &&
		!json_get_flag(definition, "computed"))
		cli_warn(o,
			"the braces in %s are part of the name, because this flow is older than computed names. To "
			"compute the "
			"name, give a target that differs, for example by a blank inside the braces",
			to);
}

void flow_warn_of_replaced_lists(const struct options *o, json_t *before, json_t *after)
{
	static const char *const lists[] = { "from", "set", "remove", "select" };
	const char *key;
	json_t *value;
	json_object_foreach(json_object_get(before, "inputs"), key, value)
	{
		if (json_get_field(after, "inputs") && !json_object_get(json_object_get(after, "inputs"), key))
			cli_warn(o, "--input replaces all inputs, so the flow no longer has the input %s", key);
	}
	for (size_t i = 0; i < COUNT_OF(lists); i++) {
		size_t had = json_array_size(json_object_get(before, lists[i])),
		       has = json_array_size(json_object_get(after, lists[i]));
		if (has && has < had)
			cli_warn(o, "--%s replaces the whole list, which had %zu entries and now has %zu", lists[i],
				had, has);
	}
}
