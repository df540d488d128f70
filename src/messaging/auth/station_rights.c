/* SPDX-License-Identifier: Apache-2.0 */
/* station_rights — the subjects that the permissions on stations add to a user's allow lists. A wildcard of NATS stands
 * for a whole token, so it cannot express "all partitions of the stations that begin with a". The table is documented in
 * docs/operate/permissions.md. */
#include "station_rights.h"

#include "thebes/auth_receive.h"

#define BUCKET_PREFIX SLICE("KV_")
#define RESET_GUARD_SUFFIX SLICE("~reset") /* GUARD_SUFFIX of station_requests.h */

/* In a form, `*` and `>` are the wildcards of NATS. A token may end with a placeholder:
 *   %P  a partition of a station with the right: `orders#eu$2`
 *   %S  such a station: `orders#eu`
 *   %G  a group of that station
 *   %R  the same, or the guard of its reset
 *   %B  the stream of a bucket with the right: `KV_Prices`
 *   %L  any literal token */
struct rule {
	unsigned right; /* enum right */
	const char *form;
};

static const struct rule publish_rules[] = {
	{ WRITE, "%P.>" },
	{ GROUP, "$JS.ACK.%P.%G.>" },
	{ GROUP, "$JS.FC.%P.%G.>" },
	{ GROUP, "$GROUP.%S.%G" }, /* the channels of its groups */
	{ GROUP, "$GROUP.%S.%G.>" },
	{ READ_BUCKET, "$JS.API.STREAM.INFO.%B" },
	{ READ_BUCKET, "$JS.API.STREAM.MSG.GET.%B" },
	{ READ_BUCKET, "$JS.API.DIRECT.GET.%B" },
	{ READ_BUCKET, "$JS.API.DIRECT.GET.%B.>" },
#define GRANT(right, form) { right, "$JS.API." form },
#include "thebes/operations.def"
	{ EVERYBODY, "$memphis_station_creations" },
	{ EVERYBODY, "$memphis_station_destructions" },
	{ EVERYBODY, "$memphis_producer_creations" },
	{ EVERYBODY, "$memphis_producer_destructions" },
	{ EVERYBODY, "$memphis_consumer_creations" },
	{ EVERYBODY, "$memphis_consumer_destructions" },
	{ EVERYBODY, "$memphis_schema_creations" },
	{ EVERYBODY, "$memphis_schema_attachments" },
	{ EVERYBODY, "$memphis_schema_detachments" },
	{ EVERYBODY, "$memphis_schemaverse_dls" },
	{ EVERYBODY, "$memphis_nacked_dls" },
	{ EVERYBODY, "$memphis_pm_acks" },
	{ EVERYBODY, "$memphis_notifications" },
};

static const struct viewer_rule {
	enum auth_view view;
	struct rule rule;
} viewer_rules[] = {
#define VIEW(view, right, form) { AUTH_VIEW_##view, { right, "$JS.API." form } },
#include "viewer_rights.def"
};

static const struct rule inbox_rules[] = {
	/* Not `_INBOX.>`: that would receive the messages which are delivered to other users. */
	{ EVERYBODY, "_INBOX.%L" },
	{ EVERYBODY, "_INBOX.%L.>" },
};

static const struct rule subscribe_rules[] = {
	{ EVERYBODY, "$memphis_sdk_clients_updates" }, { ANY, "$memphis_schema_updates_%S" },
	{ ANY, "$memphis_functions_updates_%S" }, { GROUP, "$memphis_dls_%S.%G" }, { GROUP, "$GROUP.%S.%G" },
	{ GROUP, "$GROUP.%S.%G.>" }, { READ, "$GROUP.%S.>" }, /* also as a wildcard */
};

enum { NAME_BYTES_MAX = 128 };

static uint8_t glob_byte(uint8_t c) { return c == '.' ? '#' : c >= 'A' && c <= 'Z' ? (uint8_t)(c + 32) : c; }

static bool is_name_byte(uint8_t c)
{
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_' || c == '-' || c == '#';
}

bool station_glob_is_valid(struct slice glob)
{
	for (size_t i = 0; i < glob.n; i++)
		if (glob.p[i] != '*' && !is_name_byte(glob_byte(glob.p[i]))) return false;
	return glob.n > 0 && glob.n <= NAME_BYTES_MAX;
}

static bool group_glob_is_valid(struct slice glob)
{
	for (size_t i = 0; i < glob.n; i++)
		if (glob.p[i] != '*' && glob.p[i] != '~' && !is_name_byte(glob_byte(glob.p[i]))) return false;
	return glob.n > 0 && glob.n <= NAME_BYTES_MAX;
}

bool station_entry_is_valid(enum station_list list, struct slice entry)
{
	const ptrdiff_t slash = list == STATIONS_READ ? slice_find(entry, '/') : -1;
	if (slash < 0) return station_glob_is_valid(entry);
	const struct slice station = slice_first(entry, (size_t)slash);
	return station_glob_is_valid(station) && !slice_has_prefix(station, BUCKET_PREFIX) &&
	       group_glob_is_valid(slice_from(entry, (size_t)slash + 1));
}

/* Matches the whole internal name. After a mismatch only the last `*` needs to take one more byte. */
static bool glob_matches(struct slice glob, struct slice name, bool keeps_case)
{
	size_t g = 0, n = 0, after_star = 0, star_end = 0;
	while (n < name.n) {
		if (g < glob.n && glob.p[g] == '*') {
			after_star = ++g;
			star_end = n;
		} else if (g < glob.n && (keeps_case ? glob.p[g] : glob_byte(glob.p[g])) == name.p[n]) {
			g++;
			n++;
		} else if (after_star) {
			g = after_star;
			n = ++star_end;
		} else {
			return false;
		}
	}
	while (g < glob.n && glob.p[g] == '*') g++;
	return g == glob.n;
}

bool station_glob_matches(struct slice glob, struct slice name) { return glob_matches(glob, name, false); }

/* NATS clients may have made the group `Billing`, which Thebes would have named `billing`. The entry covers both. */
static bool read_entry_matches(struct slice entry, struct right_target target)
{
	const ptrdiff_t slash = slice_find(entry, '/');
	if (slash < 0) return glob_matches(entry, target.station, false);
	if (!glob_matches(slice_first(entry, (size_t)slash), target.station, false)) return false;
	const struct slice glob = slice_from(entry, (size_t)slash + 1), group = target.group;
	if (slice_eq(group, SLICE("*"))) return false;
	return group.n == 0 || glob_matches(glob, group, false) || glob_matches(glob, group, true);
}

/* No name has a slash, so an entry for one group matches none. */
static bool globs_match(const struct station_globs *globs, struct slice name)
{
	for (size_t i = 0; i < globs->count; i++)
		if (glob_matches(globs->at[i], name, false)) return true;
	return false;
}

bool token_is_station_name(struct slice token)
{
	for (size_t i = 0; i < token.n; i++)
		if (!is_name_byte(token.p[i])) return false;
	return token.n > 0 && token.n <= NAME_BYTES_MAX;
}

/* Only an entry with the prefix allows a bucket, so `*` does not. Every entry that matches denies it. */
static bool lists_allow_bucket(const struct station_globs *lists, struct slice stream)
{
	const struct station_globs *allowed = &lists[STATIONS_READ], *denied = &lists[STATIONS_DENY_READ];
	for (size_t i = 0; i < denied->count; i++)
		if (glob_matches(denied->at[i], stream, true)) return false;
	for (size_t i = 0; i < allowed->count; i++)
		if (slice_has_prefix(allowed->at[i], BUCKET_PREFIX) && glob_matches(allowed->at[i], stream, true))
			return true;
	return false;
}

bool station_list_matches(const struct permissions *p, enum station_list list, struct slice station)
{
	return globs_match(&p->stations[list], station);
}

/* An empty group stands for any group of the station. */
static bool groups_match(const struct station_globs *entries, struct right_target target)
{
	for (size_t i = 0; i < entries->count; i++)
		if (read_entry_matches(entries->at[i], target)) return true;
	return false;
}

bool station_rights_include(const struct permissions *p, unsigned rights, struct right_target target)
{
	const struct slice name = target.station;
	if (rights == READ_BUCKET) return lists_allow_bucket(p->stations, name);
	const bool may_read = rights & GROUP ? groups_match(&p->stations[STATIONS_READ], target)
					     : (rights & READ) && station_list_matches(p, STATIONS_READ, name);
	if (may_read && !station_list_matches(p, STATIONS_DENY_READ, name)) return true;

	/* To create every consumer is to read the station (api_may_read), so a wildcard needs that right. */
	const bool may_manage = (rights & MANAGE) && !slice_eq(target.group, SLICE("*")) &&
				station_list_matches(p, STATIONS_MANAGE, name);
	return (may_manage || ((rights & WRITE) && station_list_matches(p, STATIONS_WRITE, name))) &&
	       !station_list_matches(p, STATIONS_DENY_WRITE, name);
}

struct slice partition_station(struct slice token)
{
	ptrdiff_t dollar = slice_find(token, '$');
	uint64_t partition;
	bool is_partition = dollar > 0 && slice_to_u64(slice_from(token, (size_t)dollar + 1), &partition) == OK;
	return is_partition ? slice_first(token, (size_t)dollar) : SLICE_NULL;
}

static struct slice guard_group(struct slice consumer)
{
	const size_t n = consumer.n - u64_min(consumer.n, RESET_GUARD_SUFFIX.n);
	return n && slice_eq(slice_from(consumer, n), RESET_GUARD_SUFFIX) ? slice_first(consumer, n) : consumer;
}

/* Sets a member of *target if the form has a placeholder for one. */
static bool form_token_covers(struct slice form, struct slice token, struct right_target *target)
{
	struct slice *name = &target->station;
	if (token.n == 0 || slice_eq(token, SLICE(">"))) return false;
	ptrdiff_t at = slice_find(form, '%');
	if (at < 0) return slice_eq(form, SLICE("*")) || slice_eq(form, token);
	if (!slice_has_prefix(token, slice_first(form, (size_t)at))) return false;
	token = slice_from(token, (size_t)at);
	if (form.p[at + 1] == 'L') return !slice_eq(token, SLICE("*"));
	if (form.p[at + 1] == 'G' || form.p[at + 1] == 'R') {
		target->group = form.p[at + 1] == 'G' ? token : guard_group(token);
		return true;
	}
	if (form.p[at + 1] == 'B') {
		*name = token;
		return slice_has_prefix(token, BUCKET_PREFIX) && slice_find(token, '$') < 0;
	}
	*name = form.p[at + 1] == 'S' ? token : partition_station(token);
	return token_is_station_name(*name);
}

struct slice station_rights_request(const struct permissions *p, struct slice subject)
{
	if (p->domain_prefix.n && slice_has_prefix(subject, p->domain_prefix))
		return slice_from(subject, p->domain_prefix.n);
	return slice_has_prefix(subject, API_PREFIX) ? slice_from(subject, API_PREFIX.n) : SLICE_NULL;
}

/* Returns true if the subject has the rule's form, whatever the rights on its target are. */
static bool rule_applies(
	const struct permissions *p, const struct rule *rule, struct slice subject, struct right_target *target)
{
	*target = (struct right_target) { 0 };
	struct slice form = slice_of_str(rule->form), wanted, token;
	size_t form_at = 0, subject_at = 0;
	if (slice_has_prefix(form, API_PREFIX)) {
		form = slice_from(form, API_PREFIX.n);
		subject = station_rights_request(p, subject);
	}
	while (subject_next(form, &form_at, &wanted)) {
		if (subject.n == 0 || !subject_next(subject, &subject_at, &token)) return false;
		if (slice_eq(wanted, SLICE(">"))) return true;
		if (!form_token_covers(wanted, token, target)) return false;
	}
	return !subject_next(subject, &subject_at, &token);
}

/* Returns the first rule that allows the subject, or NULL. */
static const struct rule *rules_cover(
	const struct permissions *p, const struct rule *rules, size_t count, struct slice subject)
{
	for (size_t i = 0; p->has_station_rights && i < count; i++) {
		struct right_target target;
		if (!rule_applies(p, &rules[i], subject, &target)) continue;
		if (rules[i].right == EVERYBODY || station_rights_include(p, rules[i].right, target)) return &rules[i];
	}
	return NULL;
}

/* Returns the row with the subject's form, whatever the viewer sees; NULL if there is none. */
static const struct viewer_rule *viewer_rule_find(
	const struct permissions *p, struct slice subject, struct right_target *target)
{
	for (size_t i = 0; i < COUNT_OF(viewer_rules); i++)
		if (rule_applies(p, &viewer_rules[i].rule, subject, target)) return &viewer_rules[i];
	return NULL;
}

static bool viewer_rules_cover(const struct permissions *p, struct slice subject)
{
	struct right_target target;
	const struct viewer_rule *row = viewer_rule_find(p, subject, &target);
	return row && row->view <= p->view && (row->rule.right == EVERYBODY || station_rights_include(p, READ, target));
}

bool station_rights_show_metrics(struct slice request)
{
	for (size_t i = 0; i < COUNT_OF(viewer_rules); i++) {
		struct slice form = slice_of_str(viewer_rules[i].rule.form);
		if (slice_has_prefix(form, request) && (form.n == request.n || form.p[request.n] == '.'))
			return viewer_rules[i].view == AUTH_VIEW_METRICS;
	}
	return false;
}

bool station_rights_allow_publish(const struct permissions *p, struct slice subject)
{
	if (p->view) return viewer_rules_cover(p, subject);
	return rules_cover(p, publish_rules, COUNT_OF(publish_rules), subject) != NULL;
}

/* A rule with IF_OWN follows the other rules of its request. */
bool station_rights_allow_only_own(const struct permissions *p, struct slice subject)
{
	const struct rule *rule = p->view ? NULL : rules_cover(p, publish_rules, COUNT_OF(publish_rules), subject);
	return rule && (rule->right & IF_OWN);
}

bool station_rights_allow_subscribe(const struct permissions *p, struct slice subject)
{
	return rules_cover(p, inbox_rules, COUNT_OF(inbox_rules), subject) ||
	       (!p->view && rules_cover(p, subscribe_rules, COUNT_OF(subscribe_rules), subject));
}

bool station_rights_deny_reading(const struct permissions *p, struct slice station)
{
	return token_is_station_name(station) && globs_match(&p->stations[STATIONS_DENY_READ], station);
}

bool station_rights_hide(const struct permissions *p, struct slice subject)
{
	static const struct rule messages = { READ, "%P.>" };
	struct right_target target;
	bool is_of_station = rule_applies(p, &messages, subject, &target);
	for (size_t i = 0; i < COUNT_OF(subscribe_rules) && !is_of_station; i++)
		is_of_station =
			subscribe_rules[i].right == GROUP && rule_applies(p, &subscribe_rules[i], subject, &target);
	return is_of_station && station_rights_deny_reading(p, target.station);
}

bool station_rights_cover_stream(const struct permissions *p, struct slice stream)
{
	struct slice station = partition_station(stream);
	if (station.n == 0) station = stream; /* schemas are attached to plain streams too */
	return token_is_station_name(station) &&
	       station_rights_include(p, ANY, (struct right_target) { .station = station });
}

/* `at` follows the stream in the subject of an ack. */
static struct slice ack_group(struct slice subject, size_t at)
{
	struct slice group;
	return subject_next(subject, &at, &group) && group.n ? group : SLICE("*");
}

bool station_rights_cover_delivery(const struct permissions *p, struct slice stream, struct slice ack)
{
	const struct right_target target = { partition_station(stream),
		ack_group(ack, (size_t)(stream.p - ack.p) + stream.n + 1) };
	return token_is_station_name(target.station) && station_rights_include(p, GROUP, target);
}

/* ---- guards: for each subscriber its denied names, each after `!`, then its allowed ones, then a newline. The names of
 * each leaf connection on the way to the subscriber come first, and end with `&` ---- */

void station_rights_print_guard(const struct permissions *p, struct buf *to)
{
	const struct station_globs *denied = &p->stations[STATIONS_DENY_READ], *allowed = &p->stations[STATIONS_READ];
	for (size_t i = 0; i < denied->count; i++) buf_printf(to, "!%.*s ", SLICE_FMT(denied->at[i]));
	for (size_t i = 0; i < allowed->count; i++) buf_printf(to, "%.*s ", SLICE_FMT(allowed->at[i]));
	buf_append_slice(to, AUTH_GUARD_OF_NOTHING);
}

void auth_guards_restrict(struct slice guard, struct slice guards, size_t bytes_max, struct buf *to)
{
	const struct slice end = AUTH_GUARD_OF_NOTHING;
	const size_t start = to->n;
	bool is_line_open = false;
	while (guards.n && to->n - start <= bytes_max) {
		const struct slice word = grant_next_word(&guards);
		if (!is_line_open && guard.n) buf_printf(to, "%.*s& ", (int)(guard.n - end.n), (const char *)guard.p);
		buf_append_slice(to, word);
		buf_append_byte(to, ' ');
		is_line_open = !slice_eq(word, SLICE("\n"));
	}
	if (is_line_open) buf_append_slice(to, end); /* or it would restrict the next subscriber */
	if (to->n - start > bytes_max) to->n = start;
	if (to->n == start && guard.n) buf_append_slice(to, guard);
}

bool auth_guards_allow(struct slice guards, const struct msg *delivery)
{
	static const struct slice acks = SLICE("$JS.ACK.");
	struct slice stream;
	size_t at = acks.n;
	if (!guards.n || !delivery->to.n || !slice_has_prefix(delivery->reply, acks)) return true;
	if (!subject_next(delivery->reply, &at, &stream)) return true;
	const struct slice station = partition_station(stream);
	const struct right_target target = { station, ack_group(delivery->reply, at) };
	bool is_denied = false, is_allowed = false, passes_links = true;
	while (guards.n && token_is_station_name(station)) {
		const struct slice word = grant_next_word(&guards);
		const bool ends_line = slice_eq(word, SLICE("\n"));
		if (ends_line && passes_links && is_allowed) return true;
		if (ends_line || slice_eq(word, SLICE("&"))) {
			passes_links = ends_line || (passes_links && is_allowed);
			is_denied = is_allowed = false;
		} else if (slice_has_prefix(word, SLICE("!"))) {
			is_denied |= glob_matches(slice_from(word, 1), station, false);
		} else if (!is_denied && !is_allowed) {
			is_allowed = read_entry_matches(word, target);
		}
	}
	return false;
}

/* ---- schemas and refusals ---- */

struct slice station_rights_schema_read(const struct permissions *p, struct slice subject)
{
	static const struct rule read = { EVERYBODY, "$JS.API.SCHEMA.INFO.%S" };
	struct right_target target;
	return p->has_station_rights && rule_applies(p, &read, subject, &target) ? target.station : SLICE_NULL;
}

unsigned station_rights_needed(const struct permissions *p, struct slice subject, struct right_target *target)
{
	for (const struct rule *rule = publish_rules; rule < publish_rules + COUNT_OF(publish_rules); rule++)
		if (rule->right != EVERYBODY && rule_applies(p, rule, subject, target)) return rule->right;
	return EVERYBODY;
}

bool station_rights_view_needed(
	const struct permissions *p, struct slice subject, enum auth_view *view, struct right_target *target)
{
	const struct viewer_rule *row = viewer_rule_find(p, subject, target);
	if (row) *view = row->view;
	return row != NULL;
}
