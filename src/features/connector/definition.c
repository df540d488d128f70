/* SPDX-License-Identifier: Apache-2.0 */
/* The URL, options and secrets of a connector. A reason never quotes a URL or a value: either may hold a misplaced password. */
#include "definition.h"

#include <ctype.h>

#include "thebes/base/secrets.h"
#include "thebes/base/text.h"
#include "thebes/connector.h"
#include "thebes/http.h"
#include "thebes/json.h"
#include "thebes/webhook.h"
#include "thebes/wire.h"

enum { NAME_SHOWN_BYTES = 40 };

static const struct connector_kind *const connector_kinds[] = {
#define KIND(name) &(name),
#include "kinds.def"
#undef KIND
	NULL,
};
static const struct connector_option oversize_option = { "oversize", "wait",
	"what a source does with a message above max_payload: wait, or skip it and log that", "wait skip",
	.is_per_flow = true };

const struct connector_kind *connector_kind_at(size_t index)
{
	return index < COUNT_OF(connector_kinds) ? connector_kinds[index] : NULL;
}

const struct connector_option *connector_option_at(const struct connector_kind *kind, size_t index)
{
	size_t count = 0;
	while (kind->options && kind->options[count].name) count++;
	ASSERT(count < CONNECTOR_OPTIONS_MAX);
	if (index < count) return &kind->options[index];
	return index == count && kind->source_resource ? &oversize_option : NULL;
}

const struct connector_kind *connector_kind_of(struct slice url, const struct connector_scheme **scheme)
{
	struct slice name = http_split(&url, ':');
	const struct connector_kind *kind;
	if (!slice_has_prefix(url, SLICE("//"))) return NULL;
	for (size_t i = 0; (kind = connector_kind_at(i)) != NULL; i++)
		for (*scheme = kind->schemes; (*scheme)->name; (*scheme)++)
			if (slice_eq_str(name, (*scheme)->name)) return kind;
	return NULL;
}

static printf_like(2, 3) bool definition_refuse(struct buf *why, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	buf_vprintf(why, format, args);
	va_end(args);
	return false;
}

static bool text_is_one_line(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] < ' ' || text.p[i] == 0x7f) return false;
	return utf8_is_valid(text);
}

static const char *definition_keep(struct connector_definition *d, struct slice text)
{
	return text.n ? arena_strndup(&d->texts, text.p, text.n) : "";
}

/* Returns NULL for a malformed escape, or a control character. */
static const char *definition_keep_unescaped(struct connector_definition *d, struct slice text)
{
	struct buf plain = { 0 };
	bool is_valid = http_unescape(&plain, text, false) && text_is_one_line(buf_slice(&plain));
	const char *kept = is_valid ? definition_keep(d, buf_slice(&plain)) : NULL;
	buf_deinit(&plain);
	return kept;
}

/* ---- options ---- */

static ptrdiff_t option_index(const struct connector_kind *kind, struct slice name)
{
	const struct connector_option *option;
	for (size_t i = 0; (option = connector_option_at(kind, i)) != NULL; i++)
		if (slice_eq_str(name, option->name)) return (ptrdiff_t)i;
	return -1;
}

const char *connector_option(const struct connector_definition *d, const char *name)
{
	ptrdiff_t index = option_index(d->kind, slice_of_str(name));
	ASSERT(index >= 0);
	return d->values[index] ? d->values[index] : connector_option_at(d->kind, (size_t)index)->fallback;
}

bool connector_option_is_given(const struct connector_definition *d, const char *name)
{
	const ptrdiff_t index = option_index(d->kind, slice_of_str(name));
	ASSERT(index >= 0);
	return d->values[index] != NULL;
}

flow_compute_fn *connector_kind_rule(const struct connector_kind *kind, struct slice option)
{
	if (option.n == 0) return kind->compute;
	ptrdiff_t index = option_index(kind, option);
	return index < 0 ? NULL : connector_option_at(kind, (size_t)index)->compute;
}

uint64_t connector_option_number(const struct connector_definition *d, const char *name)
{
	uint64_t number;
	return slice_to_u64(slice_of_str(connector_option(d, name)), &number) == OK ? number : 0;
}

static bool option_accepts(const struct connector_option *option, struct slice value, struct buf *why)
{
	uint64_t number;
	if (option->choices) {
		for (struct slice left = slice_of_str(option->choices); left.n;)
			if (slice_eq(http_split(&left, ' '), value)) return true;
		return definition_refuse(why, "the option %s must be one of: %s", option->name, option->choices);
	}
	if (option->max)
		return (slice_to_u64(value, &number) == OK && number >= option->min && number <= option->max) ||
		       definition_refuse(why, "the option %s must be a number from %llu to %llu", option->name,
			       (unsigned long long)option->min, (unsigned long long)option->max);
	return (value.n <= CONNECTOR_OPTION_BYTES_MAX && text_is_one_line(value)) ||
	       definition_refuse(why, "the option %s must be one line of at most %d bytes", option->name,
		       CONNECTOR_OPTION_BYTES_MAX);
}

static bool definition_set_option(
	struct connector_definition *d, struct slice name, struct slice value, bool is_of_flow, struct buf *why)
{
	ptrdiff_t index = option_index(d->kind, name);
	const struct connector_option *option = index < 0 ? NULL : connector_option_at(d->kind, (size_t)index);
	if (!option) {
		buf_printf(why, "%s has no option \"", d->kind->name);
		buf_append_clean(why, slice_first(name, NAME_SHOWN_BYTES));
		for (size_t i = 0; (option = connector_option_at(d->kind, i)) != NULL; i++)
			buf_printf(why, "%s%s", i ? ", " : "\": it has ", option->name);
		return false;
	}
	if (is_of_flow && !option->is_per_flow)
		return definition_refuse(why, "only the connector can set the option %s, not a flow", option->name);
	if (!option_accepts(option, value, why)) return false;
	d->values[index] = definition_keep(d, value);
	return true;
}

static bool definition_take_query(struct connector_definition *d, struct slice query, bool is_of_flow, struct buf *why)
{
	while (query.n) {
		struct slice escaped = http_split(&query, '&');
		bool has_value = slice_find(escaped, '=') > 0;
		struct slice name = http_split(&escaped, '=');
		const char *value = definition_keep_unescaped(d, escaped);
		if (!has_value || !value)
			return definition_refuse(why, "options after a ? are NAME=VALUE, joined by &");
		if (!definition_set_option(d, name, slice_of_str(value), is_of_flow, why)) return false;
	}
	return true;
}

static bool definition_take_options(struct connector_definition *d, json_t *options, struct buf *why)
{
	const char *name;
	json_t *value;
	if (options && !json_is_object(options)) return definition_refuse(why, "options must be an object of texts");
	json_object_foreach(options, name, value)
	{
		if (!json_is_string(value)) return definition_refuse(why, "options must be an object of texts");
		if (!definition_set_option(d, slice_of_str(name), json_slice(value), false, why)) return false;
	}
	return true;
}

/* ---- the URL ---- */

static bool host_parse(struct slice text, uint16_t default_port, struct connector_host *out)
{
	bool has_brackets = text.n && text.p[0] == '[';
	ptrdiff_t end = slice_find(text, has_brackets ? ']' : ':');
	if (has_brackets && end < 0) return false;
	struct slice name = slice_from(slice_first(text, end < 0 ? text.n : (size_t)end), has_brackets);
	struct slice rest = slice_from(text, name.n + (has_brackets ? 2 : 0));
	uint64_t port = default_port;
	if (rest.n && (rest.p[0] != ':' || slice_to_u64(slice_from(rest, 1), &port) != OK)) return false;
	if (name.n == 0 || name.n >= sizeof out->name || port == 0 || port > UINT16_MAX) return false;
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i];
		if (has_brackets ? !isxdigit(c) && c != ':' && c != '.'
				 : !isalnum(c) && c != '.' && c != '-' && c != '_')
			return false;
		out->name[i] = (char)tolower(c);
	}
	out->port = (uint16_t)port;
	return true;
}

static bool definition_take_hosts(struct connector_definition *d, struct slice hosts, struct buf *why)
{
	size_t count_max = d->kind->has_many_hosts ? CONNECTOR_HOSTS_MAX : 1;
	do {
		if (d->host_count == count_max)
			return definition_refuse(why, "the url of %s has at most %zu host%s", d->kind->name, count_max,
				count_max > 1 ? "s" : "");
		if (!host_parse(http_split(&hosts, ','), d->scheme->port, &d->hosts[d->host_count++]))
			return definition_refuse(
				why, "the url needs HOST or HOST:PORT after its scheme; a password is not part of it");
	} while (hosts.n);
	return true;
}

bool connector_url_split(struct buf *rest, struct buf *password, const char *url)
{
	const char *scheme_end = strstr(url, "://"), *login = scheme_end ? scheme_end + 3 : url;
	const char *at = memrchr(login, '@', strcspn(login, "/?#")),
		   *colon = at ? memchr(login, ':', (size_t)(at - login)) : NULL;
	if (!colon) return false;
	for (const char *p = colon + 1; p < at; p++) {
		if (*p == '%' && at - p > 2 && hex_decode(password, slice_of(p + 1, 2)))
			p += 2;
		else
			buf_append_byte(password, (uint8_t)*p);
	}
	buf_printf(rest, "%.*s%s", (int)(colon - url), url, colon == login ? at + 1 : at);
	return true;
}

static bool definition_take_url(struct connector_definition *d, struct buf *why)
{
	const struct connector_kind *kind;
	struct slice rest = slice_of_str(d->url);
	d->kind = connector_kind_of(rest, &d->scheme);
	if (!d->kind) {
		buf_append_str(why, "the url must begin with one of");
		for (size_t i = 0; (kind = connector_kind_at(i)) != NULL; i++)
			for (const struct connector_scheme *s = kind->schemes; s->name; s++)
				buf_printf(why, " %s://", s->name);
		return false;
	}
	if (strpbrk(d->url, " #")) return definition_refuse(why, "in a url, write %%20 for a blank and %%23 for #");
	rest = slice_from(rest, strlen(d->scheme->name) + strlen("://"));
	struct slice path = http_split(&rest, '?'), hosts = http_split(&path, '/'), user = SLICE_NULL;
	if (slice_find(hosts, '@') >= 0) user = http_split(&hosts, '@');
	if (slice_find(user, ':') >= 0)
		return definition_refuse(why, "the url has a password, which would be shown: give it as the secret");
	d->user = definition_keep_unescaped(d, user);
	d->path = definition_keep_unescaped(d, path);
	if (!d->user || !d->path) return definition_refuse(why, "the url has an invalid %% escape");
	return definition_take_hosts(d, hosts, why) &&
	       (d->kind->has_own_query || definition_take_query(d, rest, false, why));
}

/* ---- the fields ---- */

static bool definition_take_texts(struct connector_definition *d, const json_t *fields, struct buf *why)
{
	const struct {
		const char *key, **to;
		size_t bytes_max;
		bool is_pem;
	} rows[] = { { "url", &d->url, CONNECTOR_URL_BYTES_MAX, false },
		{ "secret", &d->secret, CONNECTOR_SECRET_BYTES_MAX, false },
		{ "token", &d->token, CONNECTOR_SECRET_BYTES_MAX, false },
		{ "tls_ca", &d->tls_ca, CONNECTOR_PEM_BYTES_MAX, true },
		{ "tls_cert", &d->tls_cert, CONNECTOR_PEM_BYTES_MAX, true },
		{ "tls_key", &d->tls_key, CONNECTOR_PEM_BYTES_MAX, true } };
	static const char *const others[] = { "options", "users", "headers", "secret_headers" };
	size_t known_count = 0;
	for (size_t i = 0; i < COUNT_OF(others); i++) known_count += json_object_get(fields, others[i]) != NULL;
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		const json_t *value = json_object_get(fields, rows[i].key);
		struct slice text = json_slice(value);
		known_count += value != NULL;
		*rows[i].to = definition_keep(d, text);
		if (value && (!json_is_string(value) || text.n > rows[i].bytes_max))
			return definition_refuse(
				why, "%s must be a text of at most %zu bytes", rows[i].key, rows[i].bytes_max);
		if (!rows[i].is_pem && !text_is_one_line(text))
			return definition_refuse(why, "%s must be one line", rows[i].key);
		if (rows[i].is_pem && text.n && !strstr(*rows[i].to, "-----BEGIN "))
			return definition_refuse(why, "%s must be PEM text, not the name of a file", rows[i].key);
	}
	if (known_count != json_object_size(fields))
		return definition_refuse(why, "the fields are url, options, users, headers, secret, token, "
					      "secret_headers, tls_ca, tls_cert and tls_key");
	if (strstr(d->tls_ca, "PRIVATE KEY") || strstr(d->tls_cert, "PRIVATE KEY"))
		return definition_refuse(why, "a private key belongs in tls_key: tls_ca and tls_cert are shown");
	return !*d->tls_cert == !*d->tls_key ||
	       definition_refuse(why, "tls_cert and tls_key belong together; a new url needs the key again");
}

static bool users_check(const json_t *users, struct buf *why)
{
	bool is_valid = !users || (json_is_array(users) && json_array_size(users) <= CONNECTOR_USERS_MAX);
	for (size_t i = 0; is_valid && i < json_array_size(users); i++) {
		const json_t *user = json_array_get(users, i);
		is_valid = json_string_length(user) > 0 && text_is_one_line(json_slice(user));
	}
	return is_valid || definition_refuse(why, "users must be a list of at most %d names", CONNECTOR_USERS_MAX);
}

static bool definition_take_resource(struct connector_definition *d, struct slice resource, struct buf *why)
{
	if (d->role != CONNECTOR_TEST &&
		!(d->role == CONNECTOR_SOURCE ? d->kind->source_resource : d->kind->sink_resource))
		return definition_refuse(
			why, "%s cannot be a %s", d->kind->name, d->role == CONNECTOR_SOURCE ? "source" : "target");
	if (resource.n > CONNECTOR_RESOURCE_BYTES_MAX || !text_is_one_line(resource))
		return definition_refuse(why, "what follows the colon must be one line of at most %d bytes",
			CONNECTOR_RESOURCE_BYTES_MAX);
	d->resource = definition_keep(d, http_split(&resource, '?'));
	return definition_take_query(d, resource, true, why);
}

bool definition_parse(struct connector_definition *d, const json_t *fields, enum connector_role role,
	struct slice resource, struct buf *why)
{
	*d = (struct connector_definition) { .role = role };
	arena_init(&d->texts, 0);
	if (!definition_take_texts(d, fields, why) || !definition_take_url(d, why)) return false;
	if (*d->token && !d->kind->has_token) return definition_refuse(why, "%s has no token", d->kind->name);
	return definition_take_headers(d, fields, why) &&
	       definition_take_options(d, json_object_get(fields, "options"), why) &&
	       users_check(json_object_get(fields, "users"), why) && definition_take_resource(d, resource, why) &&
	       (!d->kind->check || d->kind->check(d, why));
}

void definition_set_computed(struct connector_definition *d)
{
	d->is_computed = true;
	d->resource = "";
}

void definition_deinit(struct connector_definition *d)
{
	arena_deinit(&d->texts);
	*d = (struct connector_definition) { 0 };
}

/* The URL of a webhook may have a key, and those who read dead letters do not see the URL. */
static void definition_list_secrets(const struct connector_definition *d, struct secrets *out)
{
	const char *const fields[] = { d->secret, d->token, d->tls_key };
	struct buf key = { 0 };
	for (size_t i = 0; i < COUNT_OF(fields); i++) secrets_add(out, slice_of_str(fields[i]));
	if (d->kind != &http_kind) return;
	for (struct slice lines = slice_of_str(d->secret_headers), name, value;
		definition_next_header(&lines, &name, &value);)
		secrets_add(out, value);
	secrets_add_url(out, slice_of_str(d->url));
	if (webhook_key_decode(&key, slice_of_str(d->secret))) secrets_add(out, buf_slice(&key));
	buf_deinit(&key);
}

void definition_print_safely(struct buf *to, const struct connector_definition *d, struct slice text)
{
	struct secrets secrets = { 0 };
	struct buf hidden = { 0 };
	while (text.n && isspace(text.p[text.n - 1])) text.n--;
	definition_list_secrets(d, &secrets);
	secrets_hide(&hidden, &secrets, text);
	for (size_t i = 0; i < hidden.n; i++)
		if (isspace(hidden.p[i])) hidden.p[i] = ' ';
	buf_append_clean(to, buf_slice(&hidden));
	secrets_deinit(&secrets);
	buf_deinit(&hidden);
}

bool path_stays_below(const char *path)
{
	for (struct slice left = slice_of_str(path); left.n;) {
		struct slice segment = http_split(&left, '/');
		if (slice_eq(segment, SLICE(".")) || slice_eq(segment, SLICE(".."))) return false;
	}
	return true;
}
