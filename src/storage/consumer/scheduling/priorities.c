/* SPDX-License-Identifier: Apache-2.0 */
/* The subjects of lanes, and the settings that exclude them. */
#include "thebes/priorities.h"

#include "scheduling/scheduling.h"
#include "thebes/json.h"

#define LANE_INFIX ".lane."
#define DEFAULT_SUFFIX ".final"

static unsigned priority_of_text(struct slice text)
{
	return text.n == 1 && text.p[0] >= '0' + PRIORITY_FIRST && text.p[0] <= '0' + PRIORITY_LAST ? text.p[0] - '0'
												    : 0;
}

unsigned priority_of_header(struct slice header)
{
	const struct slice value = header.n ? header_get(header, SLICE(PRIORITY_HEADER)) : SLICE_NULL;
	return value.n ? priority_of_text(value) : PRIORITY_DEFAULT;
}

void priority_subject_print(struct buf *b, const char *stream, unsigned priority)
{
	ASSERT(priority >= PRIORITY_FIRST && priority <= PRIORITY_LAST);
	buf_append_str(b, stream);
	buf_append_str(b, priority == PRIORITY_DEFAULT ? DEFAULT_SUFFIX : LANE_INFIX);
	if (priority != PRIORITY_DEFAULT) buf_append_u64(b, priority);
}

unsigned priority_of_subject(const char *stream, struct slice subject)
{
	const struct slice name = slice_of_str(stream);
	const struct slice rest = slice_has_prefix(subject, name) ? slice_from(subject, name.n) : SLICE_NULL;
	if (slice_eq(rest, SLICE(DEFAULT_SUFFIX))) return PRIORITY_DEFAULT;
	if (!slice_has_prefix(rest, SLICE(LANE_INFIX))) return PRIORITY_LAST;
	const unsigned priority = priority_of_text(slice_from(rest, strlen(LANE_INFIX)));
	return priority && priority != PRIORITY_DEFAULT ? priority : PRIORITY_LAST;
}

static bool is_all_of_stream(const char *pattern, const char *stream)
{
	const size_t n = strlen(stream);
	return strncmp(pattern, stream, n) == 0 && strcmp(pattern + n, ".>") == 0;
}

/* ---- settings of the stream ---- */

bool config_has_priorities(const json_t *config)
{
	return slice_eq(json_slice(json_object_get(json_object_get(config, "metadata"), PRIORITIES_KEY)), SLICE("on"));
}

static const char *priorities_config_problem(const struct stream_config *c)
{
	const char *partition = strrchr(c->name, '$');
	size_t own_count = 0;
	for (size_t i = 0; i < c->subject_count; i++) own_count += is_all_of_stream(c->subjects[i], c->name);
	if (c->source_count) return "cannot be combined with a mirror or sources";
	if (!partition || own_count == 0) return "need a station, not a plain stream";
	const size_t name_count = c->stages.by_name.is_on && strcmp(partition, "$1") == 0 ? 1 : 0;
	if (c->subject_count > own_count + name_count) return "cannot be combined with further subjects";
	if (c->stages.keys.is_on) return "cannot be combined with retention by key";
	if (c->transform.dest || c->allow_msg_counter || c->max_msgs_per_subject > 0)
		return "cannot be combined with counters, a subject transform or a limit for each subject";
	return NULL;
}

bool priorities_config_check(const struct stream_config *c, struct js_error *e)
{
	const char *problem = c->stages.has_priorities ? priorities_config_problem(c) : NULL;
	return !problem || js_error_set(e, JS_STREAM_CONFIG, "priorities %s", problem);
}

/* ---- settings of consumers ---- */

bool filters_cover_lanes(const struct consumer_config *c, const char *stream)
{
	for (size_t i = 0; i < c->filter_count; i++)
		if (strcmp(c->filters[i], ">") == 0 || is_all_of_stream(c->filters[i], stream)) return true;
	return c->filter_count == 0;
}

bool consumer_config_allows_priorities(
	const struct consumer_config *c, const char *stream, enum js_error_id id, struct js_error *e)
{
	const char *problem = consumer_setting_is_set(c, "ordered_by")
				      ? "is ordered by key (--per-key 1 limits a key without an order)"
			      : !filters_cover_lanes(c, stream)
				      ? "has a subject filter, and would miss the messages of other priorities"
				      : NULL;
	return !problem || js_error_set(e, id, "priorities cannot be combined with the group %.80s, which %s",
				   c->name ? c->name : "", problem);
}

bool priorities_consumer_check(const char *stream, struct slice json, struct js_error *e)
{
	struct consumer_config config;
	if (!consumer_config_parse_stored(&config, json))
		return js_error_set(e, JS_INVALID_JSON, "the settings of a consumer");
	const bool allows = consumer_config_allows_priorities(&config, stream, JS_STREAM_CONFIG, e);
	consumer_config_deinit(&config);
	return allows;
}

bool consumers_allow_priorities(const struct consumers *consumers, struct js_error *e)
{
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (!consumer_config_allows_priorities(
			    &c->config, stream_config(consumers->stream)->name, JS_STREAM_CONFIG, e))
			return false;
	}
	return true;
}

/* A consumer may have been created while priorities were being switched on. */
bool consumers_cover_lane(const struct consumers *consumers, struct slice subject, struct js_error *e)
{
	const struct filter_set *f;
	for (size_t i = 0; (f = map_next(&consumers->filter_sets, &i)) != NULL;) {
		const struct consumer *c = CONTAINER_OF(f->consumers.next, struct consumer, link_by_filter_set);
		if (!consumer_matches(c, subject))
			return consumer_config_allows_priorities(
				&c->config, stream_config(consumers->stream)->name, JS_STORE_FAILED, e);
	}
	return true;
}
