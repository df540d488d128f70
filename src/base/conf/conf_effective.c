/* SPDX-License-Identifier: Apache-2.0 */
/* conf_effective — prints the values of a loaded configuration, without its secrets. */
#include "thebes/conf_effective.h"

#include "conf_table.h"

/* The CUSTOM rows that are shown. Any other one may contain credentials. */
static const struct conf_row shown_custom_rows[] = {
#define SHOWN(in, key, kind, field)                                                                                    \
	{                                                                                                              \
		.section = SECTION_##in, .name = (key), .type = (kind), .offset = offsetof(struct conf, field)         \
	}
	SHOWN(TOP, "system_account", CONF_STRING, system_account),
	SHOWN(TOP, "no_auth_user", CONF_STRING, no_auth_user),
	SHOWN(TLS, "handshake_first", CONF_BOOL, tls.is_first),
	SHOWN(JETSTREAM, "store_dir", CONF_STRING, jetstream.store_dir),
	SHOWN(CLUSTER, "listen", CONF_LISTEN, cluster.listen),
	SHOWN(CLUSTER, "advertise", CONF_LISTEN, cluster.advertise),
	SHOWN(WEBSOCKET, "advertise", CONF_LISTEN, websocket.advertise),
	SHOWN(GATEWAY, "listen", CONF_LISTEN, gateway.listen),
	SHOWN(GATEWAY, "advertise", CONF_LISTEN, gateway.advertise),
	SHOWN(LEAFNODES, "listen", CONF_LISTEN, leaf.listen),
	SHOWN(LEAFNODES, "advertise", CONF_LISTEN, leaf.advertise),
#undef SHOWN
};

/* Returns the row that describes the field of a key, or NULL if the key is not shown. */
static const struct conf_row *effective_field(const struct conf_row *row)
{
	if (strcmp(conf_section_of(row->section)->tag, "conf") != 0 || (row->flags & CONF_SPELLING)) return NULL;
	if (row->type == CONF_BLOCK || row->type == CONF_LATER) return NULL;
	if (row->type != CONF_CUSTOM) return row;
	for (size_t i = 0; i < COUNT_OF(shown_custom_rows); i++)
		if (shown_custom_rows[i].section == row->section && strcmp(shown_custom_rows[i].name, row->name) == 0)
			return &shown_custom_rows[i];
	return NULL;
}

/* An address may have a credential before its host, in its path, or in its query. */
static const char *effective_redact(const struct conf_row *row, struct buf *value)
{
	const char *text = buf_str(value), *scheme_end = strstr(text, "://");
	if (strcmp(text, "(not set)") == 0 || strcmp(text, "[]") == 0) return text;
	if ((row->flags & CONF_SECRET) || strcmp(row->name, "access_key") == 0 || strpbrk(text, "@?"))
		return "(hidden)";
	const char *path = scheme_end && row->type == CONF_STRING ? strchr(scheme_end + strlen("://"), '/') : NULL;
	if (!path || !path[1]) return text;
	value->n = (size_t)(path - text);
	buf_append_str(value, "/(hidden)");
	return buf_str(value);
}

static void effective_print_routes(struct buf *out, const struct conf *c)
{
	buf_append_byte(out, '[');
	for (size_t i = 0; i < c->cluster.route_count; i++)
		buf_printf(out, "%s%s:%u", i ? " " : "", c->cluster.routes[i].host, c->cluster.routes[i].port);
	buf_append_byte(out, ']');
}

void conf_each_effective(const struct conf *c, conf_setting_fn *each, void *arg)
{
	size_t count;
	const struct conf_row *rows = conf_rows(&count), *routes = conf_row_find(SECTION_CLUSTER, "routes");
	struct buf key = { 0 }, value = { 0 };
	for (const struct conf_row *row = rows; row < rows + count; row++) {
		const struct conf_row *field = effective_field(row);
		if (!field && row != routes) continue;
		buf_clear(&key);
		buf_clear(&value);
		conf_row_path(&key, row);
		if (field)
			conf_row_print_value(&value, field, (const char *)c + field->offset);
		else
			effective_print_routes(&value, c);
		each(arg, buf_str(&key), field ? effective_redact(row, &value) : buf_str(&value));
	}
	buf_deinit(&key);
	buf_deinit(&value);
}
