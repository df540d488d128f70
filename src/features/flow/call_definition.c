/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the fields of a flow that describe its call (docs/use/calls.md). */
#include "call.h"

#include "thebes/js_json.h"
#include "thebes/wire.h"

enum { TIMEOUT_S_DEFAULT = 30, TIMEOUT_S_MAX = 300 };

/* Removes the text up to the separator from *rest, and returns it. */
static struct slice text_take(struct slice *rest, uint8_t separator)
{
	const ptrdiff_t at = slice_find(*rest, separator);
	const struct slice taken = at < 0 ? *rest : slice_first(*rest, (size_t)at);
	*rest = at < 0 ? SLICE_NULL : slice_from(*rest, (size_t)at + 1);
	return taken;
}

/* With a subject of the server, each producer of the source could send requests as the flow's user. */
static bool subject_is_for_services(struct slice subject)
{
	return subject.n && subject_is_valid(subject) && subject_is_literal(subject) && subject.p[0] != '$' &&
	       !slice_has_prefix(subject, SLICE("_GR_"));
}

static bool nats_service_take_option(struct nats_service *s, struct slice value, struct js_error *e)
{
	const struct slice name = text_take(&value, '=');
	if (slice_eq(name, SLICE("timeout_s")))
		return (slice_to_u64(value, &s->timeout_s) == OK && s->timeout_s > 0 &&
			       s->timeout_s <= TIMEOUT_S_MAX) ||
		       js_error_set(e, JS_FLOW_INVALID, "call: timeout_s must be 1 to %d", TIMEOUT_S_MAX);
	if (!slice_eq(name, SLICE("inbox_prefix")))
		return js_error_set(
			e, JS_FLOW_INVALID, "call: the options of a subject are timeout_s and inbox_prefix");
	s->inbox_prefix = value;
	return subject_is_for_services(value) ||
	       js_error_set(e, JS_FLOW_INVALID, "call: inbox_prefix must be a subject without wildcards");
}

bool nats_service_parse(struct nats_service *s, struct slice text, struct js_error *e)
{
	*s = (struct nats_service) {
		.subject = text_take(&text, '?'), .inbox_prefix = SLICE("_INBOX"), .timeout_s = TIMEOUT_S_DEFAULT
	};
	if (slice_has_prefix(s->subject, SLICE("//")))
		return js_error_set(e, JS_FLOW_INVALID, "call: give a subject of this account after nats:, not a URL");
	if (!subject_is_for_services(s->subject))
		return js_error_set(
			e, JS_FLOW_INVALID, "call: the subject must be valid, have no wildcards, and not begin with $");
	while (text.n)
		if (!nats_service_take_option(s, text_take(&text, '&'), e)) return false;
	return true;
}

static bool call_service_parse(struct call_definition *c, struct slice text, struct js_error *e)
{
	const struct flow_place place = flow_place_of(text);
	if (!flow_text_is_line(text) || !place.connector.n)
		return js_error_set(e, JS_FLOW_INVALID,
			"call must be nats:SUBJECT or CONNECTOR:PATH, of at most %d bytes", FLOW_TEXT_BYTES_MAX);
	if (slice_find(text, '{') >= 0) return js_error_set(e, JS_FLOW_INVALID, "call cannot have expressions");
	c->connector = place.connector;
	c->resource = place.resource;
	if (slice_eq(c->connector, SLICE(FLOW_CALL_NATS)))
		return nats_service_parse(&(struct nats_service) { 0 }, c->resource, e);
	return !slice_has_prefix(c->resource, SLICE("//")) ||
	       js_error_set(e, JS_FLOW_INVALID,
		       "call cannot be a URL: run `thebes connector add NAME URL`, and give NAME:PATH");
}

static bool call_into_parse(struct call_definition *c, struct slice text, struct js_error *e)
{
	c->into = expr_field_compile(text);
	return c->into ||
	       js_error_set(e, JS_FLOW_INVALID, "into must be a field of the payload, such as payload.score");
}

bool call_definition_parse(struct flow_definition *d, struct js_error *e)
{
	const json_t *call = json_object_get(d->fields, "call"), *into = json_object_get(d->fields, "into");
	const json_t *parallel = json_object_get(d->fields, "parallel");
	struct call_definition *c = &d->call;
	if (!call) return (!into && !parallel) || js_error_set(e, JS_FLOW_INVALID, "into and parallel need call");
	c->parallel = FLOW_CALL_PARALLEL_DEFAULT;
	if (parallel &&
		(!js_json_u64(parallel, &c->parallel) || c->parallel == 0 || c->parallel > FLOW_CALL_PARALLEL_MAX))
		return js_error_set(e, JS_FLOW_INVALID, "parallel must be 1 to %d", FLOW_CALL_PARALLEL_MAX);
	return call_service_parse(c, json_slice(call), e) && (!into || call_into_parse(c, json_slice(into), e));
}
