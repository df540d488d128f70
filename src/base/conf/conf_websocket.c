/* SPDX-License-Identifier: Apache-2.0 */
/* conf_websocket — readers and checks of the map `websocket`. */
#include "conf_table.h"

void conf_read_websocket_port(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	if (m->value->kind == CONF_KIND_INT)
		(void)conf_read_listen(r, m, &c->websocket.listen, 0);
	else
		conf_expected(r, m, row->expects);
}

void conf_read_websocket_host(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	(void)row;
	c->websocket.listen.host = conf_read_string(r, m);
}

void conf_read_websocket_advertise(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	conf_read_advertise(r, m, &((struct conf *)base)->websocket.advertise);
}

static bool header_name_is_free(struct slice name)
{
	static const char *const own[] = { "host", "content-length", "connection", "upgrade", "nats-no-masking" };
	for (size_t i = 0; i < COUNT_OF(own); i++)
		if (slice_eq_nocase(name, slice_of_str(own[i]))) return false;
	for (size_t i = 0; i < name.n; i++)
		if (name.p[i] <= ' ' || name.p[i] > '~' || name.p[i] == ':') return false;
	const struct slice prefix = SLICE("sec-websocket-");
	return name.n && !slice_eq_nocase(slice_first(name, prefix.n), prefix);
}

void conf_read_websocket_headers(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_strings *headers = &((struct conf *)base)->websocket.headers;
	(void)row;
	if (!conf_is_map(r, m)) return;
	*headers = (struct conf_strings) { .at = conf_alloc_array(r, 2 * m->value->count, sizeof *headers->at) };
	for (const struct conf_member *pair = m->value->first; pair; pair = pair->next) {
		const char *value = conf_read_string(r, pair);
		if (!header_name_is_free(slice_of_str(pair->name)))
			conf_error(r->report, pair->place,
				"websocket.headers: expected a header that the handshake does not set itself, found "
				"\"%.60s\"",
				pair->name);
		if (!value) continue;
		headers->at[headers->count++] = arena_strndup(r->arena, pair->name, strlen(pair->name));
		headers->at[headers->count++] = value;
	}
}

static void check_origins(struct conf_read *r, const struct conf_strings *origins)
{
	for (size_t i = 0; i < origins->count; i++) {
		struct slice origin = slice_of_str(origins->at[i]);
		if (slice_has_prefix(origin, SLICE("http://")) || slice_has_prefix(origin, SLICE("https://"))) continue;
		conf_error(r->report, conf_place_of(r, SECTION_WEBSOCKET, "allowed_origins"),
			"websocket.allowed_origins: expected a site such as \"https://shop.example.com\", found "
			"\"%.60s\"",
			origins->at[i]);
	}
}

void conf_check_websocket(struct conf_read *r)
{
	struct conf_websocket *w = &r->conf->websocket;
	if (!w->listen.is_on) return;
	if (!w->listen.host || !w->listen.host[0]) w->listen.host = "0.0.0.0";
	struct conf_place tls = conf_place_of(r, SECTION_WEBSOCKET, "tls");
	w->tls.is_on = tls.file != NULL;
	w->tls.verify |= w->tls.verify_and_map;
	if (w->tls.is_on)
		conf_check_tls(r, SECTION_WEBSOCKET_TLS, &w->tls, tls);
	else if (!w->no_tls)
		conf_error(r->report, conf_place_of(r, SECTION_TOP, "websocket"),
			"websocket requires TLS configuration: expected a map tls in it, or no_tls: true");
	check_origins(r, &w->allowed_origins);
}
