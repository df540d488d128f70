/* SPDX-License-Identifier: Apache-2.0 */
/* What a change removes or stops protecting, as counts and as a sentence. */
#include "thebes/station_loss.h"

#include <strings.h>

#include "thebes/base/values.h"
#include "thebes/dead_letters.h"
#include "thebes/job_report.h"
#include "thebes/js_reply.h"
#include "thebes/station_by_name.h"
#include "thebes/station_requests.h"
#include "thebes/wire.h"

enum { NAMES_SHOWN_MAX = 3, REFUSAL_TEXT_BYTES_MAX = 170 };

bool config_is_protected(json_t *config) { return slice_eq_str(SLICE("on"), config_metadata(config, PROTECT_KEY)); }

/* ---- counts and effects ---- */

void loss_add(json_t *loss, const char *key, json_int_t count)
{
	const json_t *before = json_object_get(loss, key);
	const bool is_known = count != LOSS_UNKNOWN && !json_is_null(before);
	json_field_set(loss, key, is_known ? json_integer(json_integer_value(before) + count) : json_null());
}

static void loss_append_once(json_t *loss, const char *key, json_t *item /* taken; may be NULL */)
{
	if (!json_object_get(loss, key)) json_field_set(loss, key, json_array());
	json_t *list = json_object_get(loss, key);
	bool is_listed = false;
	for (size_t i = 0; i < json_array_size(list) && !is_listed; i++)
		is_listed = json_equal(json_array_get(list, i), item);
	if (!is_listed) (void)json_array_append(list, item);
	json_decref(item);
}

void loss_add_effect(json_t *loss, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	loss_append_once(loss, "effects", json_vsprintf(format, ap));
	va_end(ap);
}

/* ---- removals ---- */

static json_int_t state_count(json_t *info, const char *key)
{
	json_t *state = json_object_get(info, "state");
	return state ? json_get_number(state, key) : LOSS_UNKNOWN;
}

static json_int_t state_schedule_count(json_t *info)
{
	const json_int_t with_delayed = state_count(info, "scheduled");
	return with_delayed == LOSS_UNKNOWN ? LOSS_UNKNOWN : with_delayed - state_count(info, "delayed");
}

void loss_add_schedules(json_t *loss, json_t *info)
{
	loss_add(loss, "delayed_messages", state_count(info, "delayed"));
	loss_add(loss, "schedules", state_schedule_count(info));
	loss_add(loss, "recurring_jobs", state_count(info, "recurring"));
}

json_int_t info_finished_count(json_t *info)
{
	json_t *counts = json_get_field(info, "state.finished_jobs");
	json_int_t sum = 0;
	for (enum job_outcome outcome = 0; outcome < OUTCOME_COUNT; outcome++)
		sum += json_get_number(counts, job_outcome_name(outcome));
	return sum;
}

void loss_add_deletion(json_t *loss, json_t *info)
{
	if (info_finished_count(info)) loss_add(loss, "finished_jobs", info_finished_count(info));
	loss_add(loss, "messages", state_count(info, "messages"));
	loss_add(loss, "dead_letters", state_count(info, "num_dead_letters"));
	loss_add_schedules(loss, info);
	if (slice_eq_str(SLICE("on"), config_metadata(json_object_get(info, "config"), BY_NAME_KEY)) &&
		stream_partition_number(json_get_text(info, "config.name")) == 1)
		json_field_set(loss, "name", json_true());
}

void loss_add_purge(json_t *loss, json_t *info)
{
	loss_add(loss, "messages", state_count(info, "messages"));
	loss_add(loss, "schedules", state_schedule_count(info));
	if (state_count(info, "num_dead_letters") > 0)
		loss_add(loss, "messages",
			json_get_field(info, "state.resent_messages") ? state_count(info, "resent_messages")
								      : LOSS_UNKNOWN);
}

/* ---- flows ---- */

static bool flow_place_is(json_t *place, const char *station, bool is_station)
{
	const char *name = json_string_value(place);
	return name && (is_station ? strcasecmp(name, station) : strcmp(name, station)) == 0;
}

bool flow_report_reads(json_t *flow, const char *station, bool is_station)
{
	json_t *from = json_get_field(flow, "definition.from");
	for (size_t i = 0; i < json_array_size(from); i++)
		if (flow_place_is(json_array_get(from, i), station, is_station)) return true;
	return strncmp(station, "flow~", 5) == 0 && strcmp(station + 5, json_get_text(flow, "name")) == 0;
}

bool flow_report_writes(json_t *flow, const char *station, bool is_station)
{
	return flow_place_is(json_get_field(flow, "definition.to"), station, is_station) ||
	       flow_place_is(json_get_field(flow, "definition.else"), station, is_station);
}

void loss_add_flows(json_t *loss, json_t *flows, const char *station, bool is_station)
{
	for (size_t i = 0; i < json_array_size(flows); i++) {
		json_t *flow = json_array_get(flows, i);
		if (flow_report_reads(flow, station, is_station) || flow_report_writes(flow, station, is_station))
			loss_append_once(loss, "flows", json_string(json_get_text(flow, "name")));
	}
}

/* A connector keeps its own position. */
static bool flow_reads_station(json_t *definition)
{
	json_t *from = json_object_get(definition, "from");
	for (size_t i = 0; i < json_array_size(from); i++) {
		const char *source = json_string_value(json_array_get(from, i));
		if (source && !strchr(source, ':')) return true;
	}
	return false;
}

const char *flow_start_effect(json_t *definition, json_t *start)
{
	const char *word = json_is_string(start) ? json_string_value(start) : "";
	if (!*word && !json_is_integer(start)) return NULL;

	const bool is_oldest = strcmp(word, "all") == 0 || strcmp(word, "first") == 0;
	if (json_object_get(definition, "select"))
		return is_oldest ? LOSS_OF_AGGREGATE ", and writes all results again" : LOSS_OF_AGGREGATE;
	if (!flow_reads_station(definition)) return NULL;
	if (is_oldest)
		return "restarts the flow with the oldest message, so its targets get all messages a second time";
	return strcmp(word, "new") == 0 ? "skips the messages that the flow has not read yet"
					: "moves the flow, which then writes messages a second time or skips them";
}

/* ---- settings ---- */

static bool limit_is_lowered(int64_t now, int64_t next) { return next > 0 && (now <= 0 || next < now); }

static void loss_add_age_limit(json_t *loss, const char *things, int64_t now_ns, int64_t next_ns)
{
	struct buf age = { 0 };
	if (!limit_is_lowered(now_ns, next_ns)) return;
	value_print_duration(&age, (uint64_t)next_ns);
	loss_add_effect(loss, "keeps %s only for %s", things, buf_str(&age));
	buf_deinit(&age);
}

static void loss_add_limit(json_t *loss, const char *noun, const char *scope, int64_t now, int64_t next)
{
	if (limit_is_lowered(now, next))
		loss_add_effect(loss, "keeps only %lld %s%s %s", (long long)next, noun, next == 1 ? "" : "s", scope);
}

static void loss_add_retention(json_t *loss, const struct stream_config *now, const struct stream_config *next)
{
	loss_add_age_limit(loss, "messages", now->max_age_ns, next->max_age_ns);
	loss_add_limit(loss, "message", "in a partition", now->max_msgs, next->max_msgs);
	loss_add_limit(loss, "byte", "in a partition", now->max_bytes, next->max_bytes);
	loss_add_limit(loss, "message", "of a subject", now->max_msgs_per_subject, next->max_msgs_per_subject);

	const bool has_limit = next->max_msgs > 0 || next->max_bytes > 0;
	if (has_limit && now->discard == STREAM_DISCARD_NEW && next->discard == STREAM_DISCARD_OLD)
		loss_add_effect(loss, "discards old messages at its limits");
	if (next->max_msgs_per_subject > 0 && now->discard_new_per_subject && !next->discard_new_per_subject)
		loss_add_effect(loss, "discards old messages at its limits");
	if (now->retention != next->retention)
		loss_add_effect(loss, next->retention == STREAM_LIMITS ? "ends the retention ack"
								       : "drops the messages that no group needs");
	else if (now->retention == STREAM_INTEREST && now->stages.needs_group && !next->stages.needs_group)
		loss_add_effect(loss, "drops the messages that no group would get");
	if (!now->allow_rollup_hdrs && next->allow_rollup_hdrs)
		loss_add_effect(loss, "lets a publisher remove messages with a roll-up");
}

int64_t config_finished_age_ns(const struct stream_config *c)
{
	return c->retention == STREAM_LIMITS ? 0 : c->stages.keep_finished_ns;
}

static void loss_add_finished_limit(json_t *loss, const struct stream_config *now, const struct stream_config *next)
{
	const int64_t now_ns = config_finished_age_ns(now), next_ns = config_finished_age_ns(next);
	if (next_ns >= now_ns) return;
	if (next_ns == 0) loss_add_effect(loss, "keeps no finished jobs");
	loss_add_age_limit(loss, "finished jobs", now_ns, next_ns);
}

/* The preview cannot count what these limits remove. A group inherits the threshold with its next update. */
static void loss_add_later_limits(json_t *loss, const struct stream_config *now, const struct stream_config *next)
{
	if (limit_is_lowered(now->max_msg_size, next->max_msg_size))
		loss_add_effect(loss, "discards the messages of schedules and recurring jobs above %lld bytes",
			(long long)next->max_msg_size);
	if (next->retention == STREAM_INTEREST &&
		limit_is_lowered(now->consumer_inactive_threshold_ns, next->consumer_inactive_threshold_ns))
		loss_add_effect(loss, LOSS_BY_EXPIRY);
	if (now->stages.keys.is_on && next->stages.keys.is_on)
		loss_add_age_limit(
			loss, "tombstones", now->stages.keys.tombstone_age_ns, next->stages.keys.tombstone_age_ns);
}

/* The limits also apply to the dead letters that a station has while they are switched off. */
static void loss_add_letter_limits(json_t *loss, const struct stream_config *now, const struct stream_config *next)
{
	const struct dead_letters_config *from = &now->stages.dead_letters, *to = &next->stages.dead_letters;
	if (from->is_on && !to->is_on) loss_add_effect(loss, "keeps no further dead letters");
	if (from->is_on && to->is_on && !from->ignores_expired && to->ignores_expired)
		loss_add_effect(loss, "keeps no dead letters of expired messages");
	loss_add_age_limit(loss, "dead letters", from->max_age_ns, to->max_age_ns);
	if (!to->holds) {
		loss_add_limit(loss, "dead letter", "in a partition", from->max_count, to->max_count);
		loss_add_limit(loss, "byte", "of dead letters in a partition", from->max_bytes, to->max_bytes);
	} else if (limit_is_lowered(from->max_count, to->max_count) ||
		   limit_is_lowered(from->max_bytes, to->max_bytes)) {
		loss_add_effect(loss, "lowers the limit at which the DLQ is full and failed messages are held");
	}
	if (from->holds && !to->holds) loss_add_effect(loss, "discards dead letters at their limits");
}

static bool config_stores_all(const struct stream_config *c, struct slice pattern)
{
	for (size_t i = 0; i < c->subject_count; i++)
		if (subject_is_subset(pattern, slice_of_str(c->subjects[i]))) return true;
	return false;
}

static void loss_add_names(json_t *loss, const struct stream_config *now, const struct stream_config *next)
{
	const bool releases_name = now->stages.by_name.is_on && !next->stages.by_name.is_on;
	struct buf name = { 0 };
	station_name_external(&name, slice_of_str(now->name), NULL);
	if (releases_name) json_field_set(loss, "name", json_true());
	for (size_t i = 0; i < now->subject_count; i++) {
		const struct slice subject = slice_of_str(now->subjects[i]);
		if (releases_name && slice_eq(subject, buf_slice(&name))) continue;
		if (!config_stores_all(next, subject)) loss_append_once(loss, "subjects", json_text_new(subject));
	}
	buf_deinit(&name);
}

void loss_add_settings(json_t *loss, const struct stream_config *now, const struct stream_config *next)
{
	const int replicas = now->num_replicas - next->num_replicas; /* of each partition, so they do not add up */
	if (replicas > json_get_number(loss, "replicas")) json_field_set(loss, "replicas", json_integer(replicas));
	if (now->stages.is_protected && !next->stages.is_protected) loss_add_effect(loss, "turns the protection off");
	loss_add_retention(loss, now, next);
	loss_add_finished_limit(loss, now, next);
	loss_add_later_limits(loss, now, next);
	loss_add_letter_limits(loss, now, next);
	loss_add_names(loss, now, next);
	if (now->stages.acks == STREAM_ACKS_SYNCED && next->stages.acks == STREAM_ACKS_EARLY)
		loss_add_effect(loss, "acknowledges messages before they are on disk");
	if (!now->sealed && next->sealed) loss_add_effect(loss, "seals the stream for good");
}

/* ---- groups ---- */

struct filter_setting filter_setting_of(const struct stream_config *config, bool has_other_group)
{
	const struct dead_letters_config *letters = &config->stages.dead_letters;
	return (struct filter_setting) { .is_queue = config->stages.needs_group,
		.has_other_group = has_other_group,
		.discards_letters = letters->is_on && (!letters->holds || letters->max_age_ns > 0) };
}

/* A queue makes a dead letter of a job that all of its groups skip, or keeps the job if dead letters are off. */
void loss_add_filter(json_t *loss, struct filter_setting setting)
{
	if (!setting.is_queue)
		loss_add_effect(loss, "drops the messages that a group's new filter skips");
	else if (setting.discards_letters)
		loss_add_effect(loss, "turns the jobs that a new filter skips into dead letters, which limits discard");
	else if (setting.has_other_group)
		loss_add_effect(
			loss, "drops the jobs that a group's new filter skips, once another group has run them");
}

/* ---- kinds ---- */

/* The counts of a busy station change all the time, so a confirmation cannot be bound to them. */
static const struct loss_kind {
	const char *key;
	bool follows_traffic;
} loss_kinds[] = { { "messages", true }, { "dead_letters", true }, { "delayed_messages", true }, { "schedules", true },
	{ "finished_jobs", true }, { "unfinished_jobs", true }, { "recurring_jobs", false }, { "groups", false },
	{ "flows", false }, { "effects", false } };

static uint64_t loss_amount(json_t *loss, const struct loss_kind *kind)
{
	const json_t *value = json_object_get(loss, kind->key);
	if (json_is_null(value)) return 1; /* not known */
	const uint64_t count = json_is_array(value) ? json_array_size(value) : json_get_count(loss, kind->key);
	return kind->follows_traffic ? count > 0 : count;
}

void loss_print_kinds(struct buf *to, json_t *loss)
{
	for (size_t i = 0; i < COUNT_OF(loss_kinds); i++)
		buf_printf(to, "%s%llu", i ? "-" : "", (unsigned long long)loss_amount(loss, &loss_kinds[i]));
}

bool loss_is_within_kinds(json_t *loss, struct slice kinds)
{
	for (size_t i = 0; i < COUNT_OF(loss_kinds); i++) {
		const ptrdiff_t dash = slice_find(kinds, '-');
		const struct slice number = dash < 0 ? kinds : slice_first(kinds, (size_t)dash);
		uint64_t shown;
		if (slice_to_u64(number, &shown) != OK || loss_amount(loss, &loss_kinds[i]) > shown) return false;
		kinds = slice_from(kinds, number.n + 1);
	}
	return true;
}

/* ---- the text ---- */

static const struct counted {
	const char *key, *noun;
} counted[] = { { "messages", "message" }, { "dead_letters", "dead letter" }, { "delayed_messages", "delayed message" },
	{ "schedules", "schedule" }, { "recurring_jobs", "recurring job" }, { "finished_jobs", "finished job" },
	{ "replicas", "replica" } };

static void phrase_begin(struct buf *text) { buf_append_str(text, text->n ? "; " : ""); }

/* Appends words of this module, with `noun` in the place of "message". Names that users have chosen never pass here. */
static void phrase_append(struct buf *text, const char *words, const char *noun)
{
	for (const char *at; (at = strstr(words, "message")) != nullptr; words = at + strlen("message"))
		buf_printf(text, "%.*s%s", (int)(at - words), words, noun);
	buf_append_str(text, words);
}

static void item_begin(struct buf *text, size_t index, size_t count)
{
	buf_append_str(text, index == 0 ? "" : index + 1 < count ? ", " : " and ");
}

/* The unknown counts come last, and share their words. */
static void loss_print_counts(struct buf *text, json_t *loss, const char *noun)
{
	const struct counted *shown[COUNT_OF(counted)];
	size_t count = 0;
	for (size_t i = 0; i < COUNT_OF(counted); i++)
		if (json_get_number(loss, counted[i].key) > 0) shown[count++] = &counted[i];
	const size_t known_count = count;
	for (size_t i = 0; i < COUNT_OF(counted); i++)
		if (json_is_null(json_object_get(loss, counted[i].key))) shown[count++] = &counted[i];

	if (count > 0) buf_append_str(text, "removes ");
	for (size_t i = 0; i < count; i++) {
		const long long number = json_get_number(loss, shown[i]->key);
		item_begin(text, i, count);
		if (i < known_count) buf_printf(text, "%lld ", number);
		if (i == known_count) buf_append_str(text, "an unknown number of ");
		phrase_append(text, shown[i]->noun, noun);
		buf_append_str(text, number == 1 ? "" : "s");
	}
}

static void loss_print_jobs(struct buf *text, const json_t *jobs /* may be NULL */)
{
	if (!jobs) return;
	phrase_begin(text);
	if (json_is_null(jobs))
		buf_append_str(text, "drops a group's progress, with an unknown number of unfinished jobs");
	else
		buf_printf(text, "drops a group's progress, with %lld unfinished job%s", json_integer_value(jobs),
			json_integer_value(jobs) == 1 ? "" : "s");
}

/* `phrase` ends with a noun in the singular. */
static void loss_print_names(struct buf *text, const char *phrase, const json_t *names)
{
	const size_t count = json_array_size(names), named = size_min(count, NAMES_SHOWN_MAX);
	if (count == 0) return;
	phrase_begin(text);
	buf_printf(text, "%s%s ", phrase, count == 1 ? "" : "s");
	for (size_t i = 0; i < named; i++) {
		item_begin(text, i, named + (count > named));
		buf_append_slice(text, json_slice(json_array_get(names, i)));
	}
	if (count > named) buf_printf(text, " and %zu more", count - named);
}

/* Appends what a change does besides removing the counted things. */
static void loss_print_consequences(struct buf *text, json_t *loss, const char *noun)
{
	json_t *effects = json_object_get(loss, "effects");
	loss_print_jobs(text, json_object_get(loss, "unfinished_jobs"));
	for (size_t i = 0; i < json_array_size(effects); i++) {
		phrase_begin(text);
		phrase_append(text, json_string_value(json_array_get(effects, i)), noun);
	}
	if (json_get_flag(loss, "name")) {
		phrase_begin(text);
		buf_append_str(text, "releases the name");
	}
	loss_print_names(text, "stops storing the subject", json_object_get(loss, "subjects"));
	loss_print_names(text, "stops the flow", json_object_get(loss, "flows"));
}

static json_t *loss_text_new(json_t *loss, const char *noun)
{
	struct buf text = {};
	loss_print_counts(&text, loss, noun);
	const bool has_counts = text.n > 0;
	loss_print_consequences(&text, loss, noun);
	if (!has_counts && json_object_get(loss, "messages")) {
		phrase_begin(&text);
		buf_printf(&text, "removes no stored %s now", noun);
	}
	const json_int_t kept = json_get_number(loss, "kept_delayed");
	if (kept) {
		phrase_begin(&text);
		buf_printf(&text, "leaves %lld delayed %s%s", (long long)kept, noun, kept == 1 ? "" : "s");
	}

	json_t *value = json_string(buf_str(&text));
	buf_deinit(&text);
	return value;
}

/* Until level 11, keep "stops " before the names, and the sentence for no stored message: the command of 0.7.0 searches
 * the text for them. */
void loss_describe(json_t *loss, bool is_protected)
{
	json_field_set(loss, "text", loss_text_new(loss, "message"));
	if (!loss_is_empty(loss)) json_field_set(loss, "queue_text", loss_text_new(loss, "job"));
	json_field_set(loss, "is_protected", json_boolean(is_protected));
}

bool loss_needs_confirmation(json_t *loss)
{
	struct buf changes = {};
	loss_print_counts(&changes, loss, "message");
	loss_print_consequences(&changes, loss, "message");
	const bool is_harmless = changes.n == 0;
	buf_deinit(&changes);
	return !loss_is_empty(loss) && (json_get_flag(loss, "is_protected") || !is_harmless);
}

/* The text of an error is short, and must end with the way to confirm. So a long loss is cut between two words. */
void loss_set_refusal(struct js_error *e, const char *label, json_t *loss)
{
	const struct slice text = json_get_slice(loss, "text");
	size_t n = size_min(text.n, REFUSAL_TEXT_BYTES_MAX);
	while (n > 0 && n < text.n && text.p[n] != ' ') n--;
	(void)js_error_set(e, JS_STATION_PROTECTED,
		"%s is protected, and this change %.*s%s. To confirm it, use `thebes` with -y, accept_loss over REST, "
		"or \"" JS_ACCEPT_LOSS "\":true in a JetStream request",
		strlen(label) <= 70 ? label : "the station", (int)n, (const char *)text.p, n < text.n ? " ..." : "");
}

json_t *loss_refusal_new(const char *name, json_t *loss)
{
	json_t *answer = station_error_new(JS_STATION_LOSS, name);
	json_field_set(json_get_field(answer, "error"), "description",
		json_sprintf(
			"this change of %s %s. To confirm it, give accept_loss", name, json_get_text(loss, "text")));
	json_field_set(answer, "loss", loss);
	return answer;
}

bool station_result_is_own_refusal(json_t *result)
{
	return reply_is_error(result, JS_STATION_PROTECTED) && json_object_get(result, "loss");
}
