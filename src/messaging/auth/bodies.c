/* SPDX-License-Identifier: Apache-2.0 */
/* The body of a request can name streams and subjects, and the server behind a link checks them only against the
 * rights of the link. So the body is checked against the permissions of its sender before it crosses. The streams
 * behind the link are not known here, so a setting counts as new also if an update only keeps it, and a get must
 * name what it finds. A body that cannot be read is refused. */
#include "auth_internal.h"

#include "thebes/json.h"
#include "thebes/subject_transform.h"

static struct slice body_text(const json_t *object, const char *key)
{
	return json_slice(json_member_nocase(object, key));
}

static struct slice names_after_stream(const struct link_request *q)
{
	return q->names.n > q->stream.n ? slice_from(q->names, q->stream.n + 1) : SLICE_NULL;
}

/* ---- destinations ---- */

static bool body_may_publish(const struct link_request *q, struct slice pattern)
{
	return subject_is_valid(pattern) && permissions_allow_publish_all(q->permissions, pattern);
}

/* Copies to `failed$1.final` go to all partitions of that station, whose number is not known here. */
static bool body_may_publish_to_partitions(const struct link_request *q, struct slice subject)
{
	const struct permissions *p = q->permissions;
	const ptrdiff_t dollar = slice_find(subject, '$'), dot = slice_find(subject, '.');
	if (!subject.p || !body_may_publish(q, subject)) return false;
	if (dollar <= 0 || dot < dollar) return true;
	struct buf any = { 0 };
	buf_printf(&any, "*%.*s", SLICE_FMT(slice_from(subject, (size_t)dot)));
	struct permissions without_denials = *p;
	without_denials.publish_deny = (struct patterns) { 0 };
	bool may = station_rights_allow_publish(p, subject) ||
		   permissions_allow_publish_all(&without_denials, buf_slice(&any));
	for (size_t i = 0; may && i < p->publish_deny.count; i++)
		may = !slice_has_prefix(p->publish_deny.at[i].subject, slice_first(subject, (size_t)dollar + 1));
	buf_deinit(&any);
	return may;
}

static bool body_may_republish(const struct link_request *q, const json_t *republish)
{
	struct buf why = { 0 }, pattern = { 0 };
	struct subject_transform *t =
		subject_transform_new(body_text(republish, "src"), body_text(republish, "dest"), &why);
	if (t) subject_transform_pattern(t, &pattern);
	const bool may = body_may_publish(q, t ? buf_slice(&pattern) : SLICE(">"));
	subject_transform_free(t);
	buf_deinit(&why);
	buf_deinit(&pattern);
	return may;
}

/* ---- streams ---- */

static bool body_may_read(const struct link_request *q, struct slice stream)
{
	static const char *const reads[] = { "STREAM.MSG.GET.", "DIRECT.GET.", "CONSUMER.CREATE." };
	const struct permissions *p = q->permissions;
	const struct auth_consumer any = { .stream = stream };
	struct buf subject = { 0 };
	bool may = false;
	for (size_t i = 0; i < COUNT_OF(reads) && !may; i++) {
		buf_clear(&subject);
		buf_printf(&subject, "%.*s%s%.*s", SLICE_FMT(q->prefix), reads[i], SLICE_FMT(stream));
		const struct slice read = buf_slice(&subject);
		may = link_request_allows(q, reads[i], stream) &&
		      !(strstr(reads[i], "GET") ? permissions_deny_gets(p, q->prefix, read, stream, NULL) ||
							  permissions_hide_messages(p, q->prefix, stream, SLICE(">")) ||
							  permissions_only_look_up(p, read, stream)
						: permissions_deny_consumer(p, q->prefix, read, &any, NULL));
	}
	buf_deinit(&subject);
	return may;
}

/* A subject outside the station would choose the destination where another stream copies and republishes this one. */
static bool transform_stays_inside(const struct link_request *q, const json_t *transform)
{
	const struct slice dest = body_text(transform, "dest");
	return dest.n == 0 || subject_is_of_stream(dest, q->stream);
}

static bool source_stays_inside(const struct link_request *q, const json_t *source)
{
	const json_t *transforms = json_member_nocase(source, "subject_transforms");
	for (size_t i = 0; i < json_array_size(transforms); i++)
		if (!transform_stays_inside(q, json_array_get(transforms, i))) return false;
	return !json_member_nocase(source, "external") && !json_member_nocase(source, "consumer") &&
	       body_may_read(q, body_text(source, "name"));
}

static bool config_stays_inside(const struct link_request *q, const json_t *config)
{
	const json_t *subjects = json_member_nocase(config, "subjects"), *mirror = json_member_nocase(config, "mirror"),
		     *sources = json_member_nocase(config, "sources");
	for (size_t i = 0; i < json_array_size(subjects); i++)
		if (!permissions_allow_record(q->permissions, q->stream, json_slice(json_array_get(subjects, i))))
			return false;
	for (size_t i = 0; i < json_array_size(sources); i++)
		if (!source_stays_inside(q, json_array_get(sources, i))) return false;
	return (!mirror || source_stays_inside(q, mirror)) &&
	       transform_stays_inside(q, json_member_nocase(config, "subject_transform"));
}

static bool source_is_denied(const struct link_request *q, const json_t *source)
{
	const json_t *transforms = json_member_nocase(source, "subject_transforms");
	const struct auth_origin origin = { .api = body_text(json_member_nocase(source, "external"), "api"),
		.stream = body_text(source, "name"),
		.filter = json_array_size(transforms) == 1 ? body_text(json_array_get(transforms, 0), "src")
							   : body_text(source, "filter_subject"),
		.consumer = body_text(json_member_nocase(source, "consumer"), "name") };
	return permissions_deny_origin(q->permissions, &origin);
}

static bool config_has_denied_origin(const struct link_request *q, const json_t *config)
{
	const json_t *sources = json_member_nocase(config, "sources");
	for (size_t i = 0; i < json_array_size(sources); i++)
		if (source_is_denied(q, json_array_get(sources, i))) return true;
	return source_is_denied(q, json_member_nocase(config, "mirror"));
}

static bool body_allows_config(const struct link_request *q, const json_t *config)
{
	const json_t *republish = json_member_nocase(config, "republish");
	const struct slice copy_to =
		json_slice(json_object_get(json_member_nocase(config, "metadata"), "thebes.dead_letters.copy_to"));
	if (config_has_denied_origin(q, config)) return false;
	if ((republish || copy_to.n) && !body_may_read(q, q->stream)) return false;
	return (!republish || body_may_republish(q, republish)) &&
	       (!copy_to.n || body_may_publish_to_partitions(q, copy_to)) &&
	       (!permissions_confine(q->permissions, q->subject) || config_stays_inside(q, config));
}

/* The settings of a station may have any member of a stream's configuration. jansson limits the depth. */
static bool settings_have_member(json_t *settings, const char *part_of_key)
{
	for (void *at = json_object_iter(settings); at; at = json_object_iter_next(settings, at)) {
		json_t *value = json_object_iter_value(at);
		if (json_is_null(value)) continue;
		if (strcasestr(json_object_iter_key(at), part_of_key) || settings_have_member(value, part_of_key))
			return true;
	}
	for (size_t i = 0; i < json_array_size(settings); i++)
		if (settings_have_member(json_array_get(settings, i), part_of_key)) return true;
	return false;
}

/* After a refusal the command line sends the requests for the streams, whose origins are checked one by one. */
static bool body_allows_settings(const struct link_request *q, json_t *settings)
{
	static const char *const origins[] = { "origin_domain", "origin_api", "external" };
	for (size_t i = 0; q->permissions->publish_deny.count && i < COUNT_OF(origins); i++)
		if (settings_have_member(settings, origins[i])) return false;
	return !settings_have_member(settings, "republish") && !settings_have_member(settings, "copy_to");
}

/* ---- consumers ---- */

struct auth_consumer auth_consumer_of_request(struct slice names, const json_t *config)
{
	const json_t *filters = json_member_nocase(config, "filter_subjects");
	const struct slice durable = body_text(config, "durable_name");
	struct auth_consumer c = { .filter = body_text(config, "filter_subject"),
		.deliver_subject = body_text(config, "deliver_subject"),
		.is_durable = durable.n > 0 };
	size_t at = 0;
	if (names.n && subject_next(names, &at, &c.stream) && !subject_next(names, &at, &c.name)) c.name = SLICE_NULL;
	if (c.name.n == 0) c.name = durable.n ? durable : body_text(config, "name");
	if (json_array_size(filters) == 1) c.filter = json_slice(json_array_get(filters, 0));
	return c;
}

static bool body_allows_consumer(const struct link_request *q, const json_t *body)
{
	const struct permissions *p = q->permissions;
	const struct auth_consumer c = auth_consumer_of_request(q->names, json_member_nocase(body, "config"));
	return !permissions_deny_consumer(p, q->prefix, q->subject, &c, NULL) &&
	       (!c.deliver_subject.n || !permissions_confine(p, q->subject) ||
		       (permissions_allow_delivery_to(p, c.deliver_subject) && !permissions_only_manage_pushed(p, &c)));
}

/* ---- gets ---- */

static bool get_may_name(const struct link_request *q, struct slice subjects)
{
	const struct permissions *p = q->permissions;
	return subject_is_valid(subjects) && !permissions_hide_messages(p, q->prefix, q->stream, subjects) &&
	       (subject_is_literal(subjects) || !permissions_only_look_up(p, q->subject, q->stream));
}

/* Returns true if the get can only find messages of subjects that it names, and may name. */
static bool get_names_its_subjects(const struct link_request *q, const json_t *body)
{
	const bool is_direct = slice_has_prefix(q->request, SLICE("DIRECT."));
	const json_t *multi = is_direct ? json_member_nocase(body, "multi_last") : NULL;
	const struct slice named[] = { names_after_stream(q), body_text(body, "last_by_subj"),
		body_text(body, "next_by_subj") };
	size_t count = json_array_size(multi);
	for (size_t i = 0; i < json_array_size(multi); i++)
		if (!get_may_name(q, json_slice(json_array_get(multi, i)))) return false;
	for (size_t i = 0; i < COUNT_OF(named); i++) {
		if (named[i].n && !get_may_name(q, named[i])) return false;
		count += named[i].n > 0;
	}
	return count > 0 && !json_member_nocase(body, "thebes_scan");
}

static bool info_names_its_subject(const json_t *body)
{
	const struct slice filter = body_text(body, "subjects_filter");
	return filter.n == 0 || subject_is_literal(filter);
}

/* ---- all rules ---- */

/* Returns false if every body is allowed, so that gets and pulls are usually not parsed. */
static bool link_request_limits_body(const struct link_request *q)
{
	const struct permissions *p = q->permissions;
	switch (q->rule) {
	case LINKS_SETTINGS:
	case LINKS_CONFIG:
	case LINKS_RESTORE:
	case LINKS_COPY:
	case LINKS_RESEND: return !permissions_allow_publish_all(p, SLICE(">"));
	case LINKS_CONSUMER: return p->publish_deny.count || permissions_confine(p, q->subject);
	case LINKS_GET:
		return permissions_hide_messages(p, q->prefix, q->stream, SLICE(">")) ||
		       permissions_only_look_up(p, q->subject, q->stream);
	case LINKS_INFO: return permissions_only_look_up(p, q->subject, q->stream);
	default: return false;
	}
}

static bool body_is_allowed(const struct link_request *q, json_t *body)
{
	const struct slice subject = body_text(body, "subject");
	switch (q->rule) {
	case LINKS_SETTINGS: return body_allows_settings(q, body);
	case LINKS_CONFIG: return body_allows_config(q, body);
	case LINKS_RESTORE: return body_allows_config(q, json_member_nocase(body, "config"));
	case LINKS_CONSUMER: return body_allows_consumer(q, body);
	case LINKS_GET: return get_names_its_subjects(q, body);
	case LINKS_INFO: return info_names_its_subject(body);
	case LINKS_COPY:
		return json_is_true(json_member_nocase(body, "follow_key"))
			       ? body_may_publish_to_partitions(q, subject)
			       : !subject.n || body_may_publish(q, subject);
	case LINKS_RESEND: return !slice_eq(body_text(body, "to"), SLICE("station"));
	default: UNREACHABLE();
	}
}

static bool link_request_read_body(const struct link_request *q, struct slice text)
{
	/* Only the text of a rejected message may have a NUL, and no rule reads it. */
	const size_t flags = JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | (q->rule == LINKS_COPY ? JSON_ALLOW_NUL : 0);
	json_t *body = text.n ? json_loadb((const char *)text.p, text.n, flags, NULL) : json_null();
	const bool is_allowed = body && body_is_allowed(q, body);
	json_decref(body);
	return is_allowed;
}

bool link_request_allows_body(const struct link_request *q, struct slice body)
{
	if (q->rule == LINKS_GET && permissions_deny_gets(q->permissions, q->prefix, q->subject, q->stream, NULL))
		return false;
	return !link_request_limits_body(q) || link_request_read_body(q, body);
}

bool auth_would_list_keys(const struct auth_session *s, struct slice subject, struct slice body)
{
	if (!auth_has_station_rights(s) || !memmem(subject.p, subject.n, ".KV_", strlen(".KV_"))) return false;
	const struct link_request q = link_request_of(s->permissions, subject, subject);
	return (q.rule == LINKS_GET || q.rule == LINKS_INFO) &&
	       permissions_only_look_up(s->permissions, subject, q.stream) && !link_request_read_body(&q, body);
}
