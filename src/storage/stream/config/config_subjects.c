/* SPDX-License-Identifier: Apache-2.0 */
/* The settings that map subjects: subject_transform before a message is stored, republish after it. */
#include "config/config_internal.h"

#include <jansson.h>

#include "thebes/js_json.h"
#include "thebes/wire.h"

static char *dup_unless_empty(struct slice s)
{
	struct buf b = { 0 };
	buf_append_slice(&b, s);
	char *text = b.n ? mem_strdup(buf_str(&b)) : NULL;
	buf_deinit(&b);
	return text;
}

static void mapping_set(struct stream_mapping *m, struct slice src, struct slice dest)
{
	char *new_src = dup_unless_empty(src), *new_dest = dup_unless_empty(dest); /* they may be parts of *m */
	mem_free(m->src);
	mem_free(m->dest);
	m->src = new_src;
	m->dest = new_dest;
}

static struct slice text_of(const char *s) { return s ? slice_of_str(s) : SLICE_NULL; }

void mapping_deinit(struct stream_mapping *m)
{
	mem_free(m->src);
	mem_free(m->dest);
	subject_transform_free(m->compiled);
	*m = (struct stream_mapping) { 0 };
}

bool mapping_compile(struct stream_mapping *m, struct buf *why)
{
	subject_transform_free(m->compiled);
	m->compiled = subject_transform_new(text_of(m->src), text_of(m->dest), why);
	return m->compiled != NULL;
}

void mapping_copy(struct stream_mapping *to, const struct stream_mapping *from)
{
	struct buf why = { 0 };
	*to = (struct stream_mapping) { 0 };
	mapping_set(to, text_of(from->src), text_of(from->dest));
	if (from->compiled && !mapping_compile(to, &why)) UNREACHABLE();
	buf_deinit(&why);
}

void config_subjects_deinit(struct stream_config *c)
{
	mapping_deinit(&c->transform);
	mapping_deinit(&c->republish);
}

void config_subjects_copy(struct stream_config *to, const struct stream_config *from)
{
	mapping_copy(&to->transform, &from->transform);
	mapping_copy(&to->republish, &from->republish);
}

/* ---- JSON ---- */

/* An object without a destination requests nothing. */
static bool mapping_parse(struct stream_mapping *m, const json_t *v, const char *key, struct js_error *e)
{
	struct slice src = SLICE_NULL, dest = SLICE_NULL;
	const struct js_param params[] = { { "src", JS_TEXT, &src }, { "dest", JS_TEXT, &dest } };
	if (!json_is_object(v)) return js_error_set(e, JS_INVALID_JSON, "%s must be an object with src and dest", key);
	if (!js_json_params(v, params, COUNT_OF(params), e)) return false;
	mapping_set(m, dest.n ? src : SLICE_NULL, dest);
	return true;
}

static void mapping_print(struct buf *b, const struct stream_mapping *m, bool needs_src)
{
	json_begin(b);
	if (m->src || needs_src) json_put_text(b, "src", text_of(m->src));
	json_put_text(b, "dest", text_of(m->dest));
}

static bool transform_parse(void *config, json_t *v, struct js_error *e)
{
	return mapping_parse(&((struct stream_config *)config)->transform, v, "subject_transform", e);
}

static bool transform_is_set(const void *config)
{
	return ((const struct stream_config *)config)->transform.dest != NULL;
}

static void transform_print(struct buf *b, const void *config)
{
	mapping_print(b, &((const struct stream_config *)config)->transform, true);
	json_end_object(b);
}

static bool republish_parse(void *config, json_t *v, struct js_error *e)
{
	struct stream_config *c = config;
	const struct js_param params[] = { { "headers_only", JS_BOOL, &c->republish_headers_only } };
	return mapping_parse(&c->republish, v, "republish", e) && js_json_params(v, params, COUNT_OF(params), e);
}

static bool republish_is_set(const void *config)
{
	return ((const struct stream_config *)config)->republish.dest != NULL;
}

static void republish_print(struct buf *b, const void *config)
{
	const struct stream_config *c = config;
	mapping_print(b, &c->republish, false);
	if (c->republish_headers_only) json_put_bool(b, "headers_only", true);
	json_end_object(b);
}

const struct js_field_ops config_transform_ops = { transform_parse, transform_is_set, transform_print };
const struct js_field_ops config_republish_ops = { republish_parse, republish_is_set, republish_print };

/* ---- checking ---- */

static bool transform_finish(struct stream_config *c, struct js_error *e)
{
	struct stream_mapping *m = &c->transform;
	struct buf why = { 0 };
	if (!m->dest) return true;
	if (m->src && !subject_is_valid(slice_of_str(m->src)))
		return js_error_set(e, JS_TRANSFORM_SOURCE, "invalid subject %.200s", m->src);
	bool good = mapping_compile(m, &why);
	if (!good) (void)js_error_set(e, JS_TRANSFORM_DESTINATION, "%.300s", buf_str(&why));
	buf_deinit(&why);
	return good;
}

/* Returns true for `>` to `>` on a stream whose only subject is transformed: the transformed messages are republished.
 */
static bool republishes_transformed(const struct stream_config *c)
{
	return strcmp(c->republish.src, ">") == 0 && strcmp(c->republish.dest, ">") == 0 && c->transform.src &&
	       c->subject_count == 1 && strcmp(c->transform.src, c->subjects[0]) == 0;
}

/* Returns true if a republished message could be stored in the same stream again. */
static bool republishes_to_itself(const struct stream_config *c)
{
	struct buf pattern = { 0 };
	subject_transform_pattern(c->republish.compiled, &pattern);
	bool is_cycle = stream_config_overlaps(c, buf_slice(&pattern));
	buf_deinit(&pattern);
	return is_cycle;
}

static bool republish_finish(struct stream_config *c, bool is_pedantic, struct js_error *e)
{
	struct stream_mapping *m = &c->republish;
	struct buf why = { 0 };
	if (!m->dest) {
		c->republish_headers_only = false;
		return true;
	}
	if (!m->src && is_pedantic) return config_refuse_adjusting(e, "republish source can not be empty");
	if (!m->src) m->src = mem_strdup(">");
	if (republishes_transformed(c)) {
		if (is_pedantic) return config_refuse_adjusting(e, "implicit republish based on subject transform");
		mapping_set(m, slice_of_str(c->transform.dest), slice_of_str(c->transform.dest));
	}
	bool good = mapping_compile(m, &why);
	/* The words of nats-server have space for the cause only without the subjects. */
	if (!good && text_of(m->dest).n > 150)
		(void)js_error_set(e, JS_STREAM_CONFIG,
			"stream configuration for republish with transform not valid: %.300s", buf_str(&why));
	else if (!good)
		(void)js_error_set(e, JS_STREAM_CONFIG,
			"stream configuration for republish with transform from '%.150s' to '%.150s' not valid", m->src,
			m->dest);
	buf_deinit(&why);
	if (!good) return false;
	if (republishes_to_itself(c))
		return js_error_set(
			e, JS_STREAM_CONFIG, "stream configuration for republish destination forms a cycle");
	return true;
}

bool config_subjects_finish(struct stream_config *c, bool is_pedantic, struct js_error *e)
{
	return transform_finish(c, e) && republish_finish(c, is_pedantic, e);
}
