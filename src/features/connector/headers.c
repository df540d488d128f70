/* SPDX-License-Identifier: Apache-2.0 */
/* The headers that a user adds to the requests of a connector: `headers` is an object that is shown, and `secret_headers` a
 * secret with a line NAME: VALUE for each. A reason quotes no value, and no name of a secret one, which may be a misplaced
 * value. */
#include "definition.h"

#include "thebes/base/header_names.h"
#include "thebes/http.h"
#include "thebes/json.h"

static struct slice header_text_trim(struct slice text)
{
	while (text.n && (text.p[0] == ' ' || text.p[0] == '\t')) text = slice_from(text, 1);
	while (text.n && (text.p[text.n - 1] == ' ' || text.p[text.n - 1] == '\t' || text.p[text.n - 1] == '\r'))
		text.n--;
	return text;
}

bool definition_next_header(struct slice *lines, struct slice *name, struct slice *value)
{
	struct slice line = SLICE_NULL;
	while (lines->n && !line.n) line = header_text_trim(http_split(lines, '\n'));
	*name = http_split(&line, ':');
	*value = header_text_trim(line);
	return name->n || value->n;
}

static bool headers_have(struct slice lines, struct slice name)
{
	for (struct slice other, value; definition_next_header(&lines, &other, &value);)
		if (slice_eq_nocase(other, name)) return true;
	return false;
}

/* These frame the request, or are the connector's own. */
static bool header_is_reserved(const struct connector_definition *d, struct slice name)
{
	static const char *const names[] = { "Host", "Connection", "Keep-Alive", "Proxy-Connection",
		"Proxy-Authorization", "Content-Length", "Content-Type", "Transfer-Encoding", "TE", "Trailer",
		"Upgrade", "Expect", "Accept-Encoding", "Idempotency-Key", "webhook-id", "webhook-timestamp",
		"webhook-signature", "traceparent", "tracestate" };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (slice_eq_nocase(name, slice_of_str(names[i]))) return true;
	return slice_eq_nocase(slice_first(name, 7), SLICE("Thebes-")) ||
	       (*d->token && slice_eq_nocase(name, SLICE("Authorization")));
}

/* Returns NULL, or what is wrong with the header. */
static const char *headers_add(
	struct buf *lines, const struct connector_definition *d, struct slice name, struct slice value)
{
	if (!header_name_is_token(name) || value.n == 0) return "needs a name without blanks, and a value";
	for (size_t i = 0; i < value.n; i++)
		if (value.p[i] < ' ' || value.p[i] == 0x7f) return "has a control character";
	if (header_is_reserved(d, name)) return "is one that the connector sets itself";
	if (headers_have(buf_slice(lines), name)) return "is given twice";
	buf_printf(lines, "%.*s: %.*s\r\n", SLICE_FMT(name), SLICE_FMT(value));
	return NULL;
}

static bool headers_add_shown(struct buf *lines, const struct connector_definition *d, json_t *headers, struct buf *why)
{
	const char *key;
	json_t *text;
	json_object_foreach(headers, key, text)
	{
		const struct slice name = slice_of_str(key), value = json_slice(text);
		const char *problem = headers_add(lines, d, name, value);
		if (!problem && header_may_be_secret(name, value))
			problem = "may have a credential, which would be shown: give it in secret_headers "
				  "(--secret-headers-file)";
		if (!problem) continue;
		buf_printf(why, "the header %.60s %s", header_name_is_token(name) ? key : "NAME:VALUE", problem);
		return false;
	}
	return true;
}

static bool headers_add_secret(
	struct buf *lines, const struct connector_definition *d, struct slice text, struct buf *why)
{
	unsigned number = 1;
	for (struct slice name, value; definition_next_header(&text, &name, &value); number++) {
		const char *problem = headers_add(lines, d, name, value);
		if (!problem) continue;
		buf_printf(why, "secret header %u %s", number, problem);
		return false;
	}
	return true;
}

bool definition_take_headers(struct connector_definition *d, const json_t *fields, struct buf *why)
{
	json_t *shown = json_object_get(fields, "headers"), *secret = json_object_get(fields, "secret_headers");
	struct buf lines = { 0 };
	d->headers = d->secret_headers = "";
	if ((shown && !json_is_object(shown)) || (secret && !json_is_string(secret))) {
		buf_append_str(
			why, "headers must be an object of texts, and secret_headers a text with lines NAME: VALUE");
		return false;
	}

	bool is_valid = headers_add_shown(&lines, d, shown, why);
	const size_t shown_bytes = lines.n;
	is_valid = is_valid && headers_add_secret(&lines, d, json_slice(secret), why);
	if (is_valid && lines.n && !d->kind->has_headers) {
		buf_printf(why, "%s has no headers", d->kind->name);
		is_valid = false;
	} else if (is_valid && lines.n > CONNECTOR_HEADERS_BYTES_MAX) {
		buf_printf(why, "the headers have at most %d bytes together", CONNECTOR_HEADERS_BYTES_MAX);
		is_valid = false;
	} else if (is_valid && lines.n) {
		d->headers = arena_strndup(&d->texts, lines.p, lines.n);
		d->secret_headers = d->headers + shown_bytes;
	}
	buf_deinit(&lines);
	return is_valid;
}
