/* SPDX-License-Identifier: Apache-2.0 */
/* The settings `mirror` and `sources`, and their checks that need no other stream. */
#include "config/config_internal.h"

#include <jansson.h>
#include <openssl/sha.h>

#include "thebes/js_json.h"
#include "thebes/wire.h"

enum { SOURCE_NAME_BYTES_MAX = 255, SOURCE_SUBJECT_BYTES_MAX = 1024 };

static char *source_text(struct slice s) { return s.n ? memcpy(mem_zalloc(s.n + 1), s.p, s.n) : NULL; }

static struct slice source_pattern(const char *text) { return text ? slice_of_str(text) : SLICE(">"); }

/* ---- life ---- */

static const size_t source_texts[] = { offsetof(struct stream_source, name), offsetof(struct stream_source, filter),
	offsetof(struct stream_source, api_prefix), offsetof(struct stream_source, deliver_prefix),
	offsetof(struct stream_source, consumer), offsetof(struct stream_source, consumer_subject),
	offsetof(struct stream_source, owner) };

static char **source_text_at(struct stream_source *s, size_t i)
{
	return (char **)(void *)((char *)s + source_texts[i]);
}

void config_sources_deinit(struct stream_config *c)
{
	for (size_t k = 0; k < c->source_count; k++) {
		struct stream_source *s = &c->sources[k];
		for (size_t i = 0; i < COUNT_OF(source_texts); i++) mem_free(*source_text_at(s, i));
		for (size_t i = 0; i < s->transform_count; i++) mapping_deinit(&s->transforms[i]);
		mem_free(s->transforms);
	}
	mem_free(c->sources);
}

void config_sources_copy(struct stream_config *to, const struct stream_config *from)
{
	to->sources = from->source_count ? mem_dup(from->sources, from->source_count * sizeof *to->sources) : NULL;
	for (size_t k = 0; k < from->source_count; k++) {
		struct stream_source *s = &to->sources[k];
		for (size_t i = 0; i < COUNT_OF(source_texts); i++)
			*source_text_at(s, i) = source_text(slice_of_str(*source_text_at(s, i)));
		s->transforms = mem_alloc((s->transform_count + 1) * sizeof *s->transforms);
		for (size_t i = 0; i < s->transform_count; i++)
			mapping_copy(&s->transforms[i], &from->sources[k].transforms[i]);
	}
}

const struct stream_source *stream_source_find(const struct stream_config *c, uint64_t id)
{
	for (size_t i = 0; i < c->source_count; i++)
		if (c->sources[i].id == id) return &c->sources[i];
	return NULL;
}

bool stream_source_is_kept(const struct stream_config *old, const struct stream_source *s)
{
	const struct stream_source *before = old ? stream_source_find(old, s->id) : NULL;
	return before && before->start_seq == s->start_seq && before->start_time_ns == s->start_time_ns &&
	       slice_eq(slice_of_str(before->deliver_prefix), slice_of_str(s->deliver_prefix)) &&
	       slice_eq(slice_of_str(before->consumer_subject), slice_of_str(s->consumer_subject));
}

bool stream_source_is_filtered(const struct stream_source *s)
{
	if (s->transform_count) return !slice_eq(source_pattern(s->transforms[0].src), SLICE(">"));
	return s->has_consumer || !slice_eq(source_pattern(s->filter), SLICE(">"));
}

/* ---- parsing ---- */

static bool source_parse_pair(
	const json_t *v, const char *const keys[2], char **first, char **second, struct js_error *e)
{
	struct slice texts[2] = { 0 };
	const struct js_param params[] = { { keys[0], JS_TEXT, &texts[0] }, { keys[1], JS_TEXT, &texts[1] } };
	if (!json_is_object(v) && !json_is_null(v))
		return js_error_set(e, JS_INVALID_JSON, "expected an object with %s and %s", keys[0], keys[1]);
	if (!js_json_params(v, params, COUNT_OF(params), e)) return false;
	if (texts[0].n > SOURCE_SUBJECT_BYTES_MAX || texts[1].n > SOURCE_SUBJECT_BYTES_MAX)
		return js_error_set(e, JS_STREAM_CONFIG, "%s and %s have at most %d bytes", keys[0], keys[1],
			SOURCE_SUBJECT_BYTES_MAX);
	*first = source_text(texts[0]);
	*second = source_text(texts[1]);
	return true;
}

static bool source_parse_transforms(struct stream_source *s, const json_t *list, struct js_error *e)
{
	size_t count = json_array_size(list);
	if (list && !json_is_array(list))
		return js_error_set(e, JS_INVALID_JSON, "subject_transforms must be an array");
	if (count > SOURCE_TRANSFORMS_MAX)
		return js_error_set(e, JS_STREAM_CONFIG, "a source has at most %d transforms", SOURCE_TRANSFORMS_MAX);
	s->transforms = mem_zalloc((count + 1) * sizeof *s->transforms);
	for (size_t i = 0; i < count; i++) {
		struct stream_mapping *m = &s->transforms[s->transform_count++];
		if (!source_parse_pair(
			    json_array_get(list, i), (const char *[]) { "src", "dest" }, &m->src, &m->dest, e))
			return false;
	}
	return true;
}

static bool source_parse(struct stream_source *s, const json_t *v, struct js_error *e)
{
	struct slice name = SLICE_NULL, filter = SLICE_NULL, owner = SLICE_NULL;
	const struct js_param params[] = { { "name", JS_TEXT, &name }, { "opt_start_seq", JS_U64, &s->start_seq },
		{ "opt_start_time", JS_TIME, &s->start_time_ns }, { "filter_subject", JS_TEXT, &filter },
		{ "thebes_owner", JS_TEXT, &owner } };
	const json_t *external = js_json_get(v, "external"), *consumer = js_json_get(v, "consumer");
	if (json_is_null(v)) return true; /* refused for its name */
	if (!json_is_object(v)) return js_error_set(e, JS_INVALID_JSON, "a mirror or source must be an object");
	if (!js_json_params(v, params, COUNT_OF(params), e)) return false;
	s->start_time = declared_time_of(js_json_get(v, "opt_start_time"));
	s->name = source_text(name);
	s->filter = source_text(filter);
	s->owner = source_text(owner);
	s->is_external = external != NULL;
	s->has_consumer = consumer != NULL;
	return source_parse_transforms(s, js_json_get(v, "subject_transforms"), e) &&
	       (!external || source_parse_pair(external, (const char *[]) { "api", "deliver" }, &s->api_prefix,
				     &s->deliver_prefix, e)) &&
	       (!consumer || source_parse_pair(consumer, (const char *[]) { "name", "deliver_subject" }, &s->consumer,
				     &s->consumer_subject, e));
}

static bool mirror_parse(void *config, json_t *v, struct js_error *e)
{
	struct stream_config *c = config;
	ASSERT(c->source_count == 0);
	c->is_mirror = true;
	c->sources = NEW(struct stream_source);
	c->source_count = 1;
	return source_parse(c->sources, v, e);
}

/* Its row follows that of `mirror`. */
static bool sources_parse(void *config, json_t *v, struct js_error *e)
{
	struct stream_config *c = config;
	size_t count = json_array_size(v);
	if (!json_is_array(v)) return js_error_set(e, JS_INVALID_JSON, "sources must be an array");
	if (count == 0) return true;
	if (c->is_mirror) return js_error_set(e, JS_MIRROR_WITH_SOURCES, NULL);
	if (count > STREAM_SOURCES_MAX)
		return js_error_set(e, JS_STREAM_CONFIG, "a stream has at most %d sources", STREAM_SOURCES_MAX);
	c->sources = mem_zalloc(count * sizeof *c->sources);
	for (size_t i = 0; i < count; i++)
		if (!source_parse(&c->sources[c->source_count++], json_array_get(v, i), e)) return false;
	return true;
}

/* ---- printing ---- */

void stream_source_print_members(struct buf *b, const struct stream_source *s)
{
	json_put_text(b, "name", slice_of_str(s->name));
	if (s->filter) json_put_str(b, "filter_subject", s->filter);
	if (s->transform_count) json_begin_array(b, "subject_transforms");
	for (size_t i = 0; i < s->transform_count; i++) {
		json_begin_object(b, NULL);
		json_put_text(b, "src", slice_of_str(s->transforms[i].src));
		json_put_text(b, "dest", slice_of_str(s->transforms[i].dest));
		json_end_object(b);
	}
	if (s->transform_count) json_end_array(b);
	if (!s->is_external) return;
	json_begin_object(b, "external");
	json_put_text(b, "api", slice_of_str(s->api_prefix));
	json_put_text(b, "deliver", slice_of_str(s->deliver_prefix));
	json_end_object(b);
}

static void source_print(struct buf *b, const struct stream_source *s, bool with_owner)
{
	json_begin(b);
	stream_source_print_members(b, s);
	if (s->start_seq) json_put_u64(b, "opt_start_seq", s->start_seq);
	if (s->start_time_ns || s->start_time.text[0]) {
		json_key(b, "opt_start_time");
		declared_time_print(b, &s->start_time, s->start_time_ns);
	}
	if (s->has_consumer) {
		json_begin_object(b, "consumer");
		json_put_str(b, "name", s->consumer);
		json_put_str(b, "deliver_subject", s->consumer_subject);
		json_end_object(b);
	}
	if (s->owner && with_owner) json_put_str(b, "thebes_owner", s->owner);
	json_end_object(b);
}

static bool mirror_is_set(const void *config) { return ((const struct stream_config *)config)->is_mirror; }

static void mirror_print(struct buf *b, const void *config)
{
	const struct stream_config *c = config;
	source_print(b, c->sources, !c->hides_owners);
}

static bool sources_are_set(const void *config)
{
	const struct stream_config *c = config;
	return c->source_count && !c->is_mirror;
}

static void sources_print(struct buf *b, const void *config)
{
	const struct stream_config *c = config;
	for (size_t i = 0; i < c->source_count; i++) {
		buf_append_byte(b, i ? ',' : '[');
		source_print(b, &c->sources[i], !c->hides_owners);
	}
	json_end_array(b);
}

const struct js_field_ops config_mirror_ops = { mirror_parse, mirror_is_set, mirror_print };
const struct js_field_ops config_sources_ops = { sources_parse, sources_are_set, sources_print };

bool stream_config_is_moving(const struct stream_config *c)
{
	return c->is_mirror && c->metadata && strstr(c->metadata, "\"" MOVING_KEY "\":");
}

struct stream_source *config_sources_in_utc(const struct stream_config *c)
{
	if (c->source_count == 0) return nullptr;
	struct stream_source *sources = mem_dup(c->sources, c->source_count * sizeof *sources);
	for (size_t i = 0; i < c->source_count; i++) sources[i].start_time = (struct declared_time) {};
	return sources;
}

static void mirror_print_in_utc(struct buf *b, const struct stream_config *c)
{
	struct stream_source *mirror = c->is_mirror ? config_sources_in_utc(c) : nullptr;
	if (mirror) source_print(b, mirror, false);
	mem_free(mirror);
}

bool config_mirrors_are_equal(const struct stream_config *a, const struct stream_config *b)
{
	struct buf x = { 0 }, y = { 0 };
	mirror_print_in_utc(&x, a);
	mirror_print_in_utc(&y, b);
	bool are_equal = slice_eq(buf_slice(&x), buf_slice(&y));
	buf_deinit(&x);
	buf_deinit(&y);
	return are_equal;
}

/* ---- the header Nats-Stream-Source ---- */

void short_hash_print(struct buf *b, struct slice text)
{
	static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
	uint8_t digest[SHA256_DIGEST_LENGTH];
	(void)SHA256(text.n ? text.p : (const uint8_t *)"", text.n, digest);
	for (size_t i = 0; i < 8; i++) buf_append_byte(b, (uint8_t)digits[digest[i] % (sizeof digits - 1)]);
}

void stream_source_print_label(struct buf *b, const struct stream_source *s)
{
	buf_append_str(b, s->name);
	if (s->is_external) {
		buf_append_byte(b, ':');
		short_hash_print(b, slice_of_str(s->api_prefix));
	}
	if (s->has_consumer) {
		buf_append_str(b, ":C=");
		short_hash_print(b, slice_of_str(s->consumer));
	}
}

void stream_source_print_filters(struct buf *b, const struct stream_source *s)
{
	if (s->transform_count == 0) buf_printf(b, "%.*s >", SLICE_FMT(source_pattern(s->filter)));
	for (size_t i = 0; i < s->transform_count; i++)
		buf_printf(b, "%s%.*s", i ? "\f" : "", SLICE_FMT(source_pattern(s->transforms[i].src)));
	for (size_t i = 0; i < s->transform_count; i++)
		buf_printf(b, "%c%.*s", i ? '\f' : ' ', SLICE_FMT(source_pattern(s->transforms[i].dest)));
}

/* ---- checking ---- */

struct source_errors {
	enum js_error_id name, consumer, both_filters, filter, destination, overlap;
};
static const struct source_errors errors_of_mirror = { JS_MIRROR_NAME, JS_MIRROR_CONSUMER, JS_MIRROR_FILTERS_BOTH,
	JS_MIRROR_FILTER, JS_MIRROR_DESTINATION, JS_MIRROR_FILTERS_OVERLAP };
static const struct source_errors errors_of_source = { JS_SOURCE_NAME, JS_SOURCE_CONSUMER, JS_SOURCE_FILTERS_BOTH,
	JS_SOURCE_FILTER, JS_SOURCE_DESTINATION, JS_SOURCE_FILTERS_OVERLAP };

static bool source_name_is_valid(const char *name)
{
	return name && strlen(name) <= SOURCE_NAME_BYTES_MAX && !strpbrk(name, " .*>\t\r\n\f/\\");
}

static bool source_check_filter(const char *filter, enum js_error_id id, struct js_error *e)
{
	struct slice pattern = source_pattern(filter);
	return (pattern.n <= SOURCE_SUBJECT_BYTES_MAX && subject_is_valid(pattern)) ||
	       js_error_set(e, id, "invalid subject %.200s", filter);
}

enum { CROSSING_TRANSFORMS_MAX = 32 }; /* limits the comparison of all pairs */

/* The filters of a source may overlap (a.*.c, a.b.*) if none contains another. The first matching transform applies. */
static bool source_filters_only_cross(const struct slice *filters, size_t count)
{
	if (count > CROSSING_TRANSFORMS_MAX) return false;
	for (size_t i = 0; i < count; i++)
		for (size_t k = 0; k < count; k++)
			if (i != k && subject_is_subset(filters[i], filters[k])) return false;
	return true;
}

static bool source_compile(struct stream_source *s, const struct source_errors *errors, struct js_error *e)
{
	struct slice filters[SOURCE_TRANSFORMS_MAX];
	size_t pair[2];
	for (size_t i = 0; i < s->transform_count; i++) {
		struct stream_mapping *m = &s->transforms[i];
		struct buf why = { 0 };
		if (!source_check_filter(m->src, errors->filter, e)) return false;
		bool is_valid = !m->dest || mapping_compile(m, &why) ||
				js_error_set(e, errors->destination, "%.300s", buf_str(&why));
		buf_deinit(&why);
		if (!is_valid) return false;
		filters[i] = source_pattern(m->src);
	}
	return s->transform_count < 2 || !subjects_overlap(filters, s->transform_count, pair) ||
	       (errors == &errors_of_source && source_filters_only_cross(filters, s->transform_count)) ||
	       js_error_set(e, errors->overlap, NULL);
}

static bool source_check_prefixes(const struct stream_source *s, struct js_error *e)
{
	struct slice api = slice_of_str(s->api_prefix);
	if (s->deliver_prefix && !subject_is_literal(slice_of_str(s->deliver_prefix)))
		return js_error_set(e, JS_EXTERNAL_DELIVER, "%.200s", s->deliver_prefix);
	if (api.n && !subject_is_literal(api))
		return js_error_set(e, JS_STREAM_CONFIG,
			"stream external api prefix \"%.200s\" must be a valid subject without wildcards",
			s->api_prefix);
	return !slice_eq(api, SLICE("$JS.API")) || js_error_set(e, JS_EXTERNAL_API, "%s", s->api_prefix);
}

static bool source_finish(struct stream_source *s, const struct source_errors *errors, struct js_error *e)
{
	struct buf text = { 0 };
	if (s->has_consumer && (!source_name_is_valid(s->consumer) || s->start_seq || s->start_time_ns || s->filter ||
				       !subject_is_literal(slice_of_str(s->consumer_subject))))
		return js_error_set(e, errors->consumer, NULL);
	if (s->filter && s->transform_count) return js_error_set(e, errors->both_filters, NULL);
	if (!source_check_filter(s->filter, errors->filter, e) || !source_compile(s, errors, e)) return false;
	if (!source_name_is_valid(s->name)) return js_error_set(e, errors->name, NULL);
	if (!source_check_prefixes(s, e)) return false;
	stream_source_print_label(&text, s);
	buf_append_byte(&text, ' ');
	stream_source_print_filters(&text, s);
	s->id = hash_bytes(text.p, text.n, errors == &errors_of_mirror);
	buf_deinit(&text);
	return true;
}

static bool sources_share_consumer(const struct stream_source *a, const struct stream_source *b)
{
	return a->has_consumer && b->has_consumer && strcmp(a->consumer, b->consumer) == 0 &&
	       strcmp(a->name, b->name) == 0 && slice_eq(slice_of_str(a->api_prefix), slice_of_str(b->api_prefix));
}

bool config_sources_finish(struct stream_config *c, struct js_error *e)
{
	if (c->is_mirror && c->first_seq) return js_error_set(e, JS_MIRROR_WITH_FIRST_SEQ, NULL);
	if (c->is_mirror && c->subject_count) return js_error_set(e, JS_MIRROR_WITH_SUBJECTS, NULL);
	if (c->is_mirror && c->subject_delete_marker_ttl_ns > 0)
		return js_error_set(e, JS_STREAM_CONFIG, "subject delete markers forbidden on mirrors");
	for (size_t i = 0; i < c->source_count; i++) {
		struct stream_source *s = &c->sources[i];
		if (!source_finish(s, c->is_mirror ? &errors_of_mirror : &errors_of_source, e)) return false;
		for (const struct stream_source *earlier = c->sources; earlier < s; earlier++) {
			if (earlier->id == s->id) return js_error_set(e, JS_SOURCE_DUPLICATE, NULL);
			if (sources_share_consumer(earlier, s))
				return js_error_set(e, JS_SOURCE_CONSUMER_DUPLICATE, NULL);
		}
	}
	return true;
}
