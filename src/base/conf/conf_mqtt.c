/* SPDX-License-Identifier: Apache-2.0 */
/* conf_mqtt — readers and checks of the map `mqtt`. Earlier versions ignored that map, so its errors become a warning, and
 * keep the port closed. They make -t fail, and a reload of a server that serves the port. */
#include "conf_table.h"

static void mqtt_note_problem(struct conf_read *r, struct conf_report *found)
{
	const struct slice errors = buf_slice(&found->errors);
	const ptrdiff_t end = slice_find(errors, '\n');
	if (found->error_count && !r->conf->mqtt.problem)
		r->conf->mqtt.problem = arena_strndup(r->arena, errors.p, end < 0 ? errors.n : (size_t)end);
	buf_append_slice(&r->report->warnings, buf_slice(&found->warnings));
	r->report->warning_count += found->warning_count;
	conf_report_deinit(found);
}

void conf_read_mqtt(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_report found = { 0 }, *report = r->report;
	r->report = &found;
	if (conf_is_map(r, m)) conf_read_map(r, row->block, m->value, base);
	r->report = report;
	mqtt_note_problem(r, &found);
}

void conf_read_mqtt_port(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	if (m->value->kind == CONF_KIND_INT)
		(void)conf_read_listen(r, m, &((struct conf *)base)->mqtt.listen, 0);
	else
		conf_expected(r, m, row->expects);
}

void conf_read_mqtt_host(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	((struct conf *)base)->mqtt.listen.host = conf_read_string(r, m);
}

/* Returns true if a list of users has the name, or with NULL any name. */
static bool mqtt_user_is_listed(const struct conf *c, const char *name)
{
	for (size_t i = 0; i < c->account_count; i++)
		for (size_t k = 0; k < c->accounts[i].user_count; k++) {
			const char *user = c->accounts[i].users[k].name;
			if (!name || (user && strcmp(user, name) == 0)) return true;
		}
	return false;
}

/* Returns true if a port that opens before this one has its address. */
static bool mqtt_address_is_taken(const struct conf *c)
{
	const struct conf_listen *own = &c->mqtt.listen;
	const struct conf_listen *others[] = { &c->client, &c->http, &c->https, &c->websocket.listen, &c->web.listen,
		&c->memphis.http };
	for (size_t i = 0; own->port && i < COUNT_OF(others); i++) {
		const struct conf_listen *other = others[i];
		if ((!other->is_on && other != &c->client) || other->port != own->port || !other->host) continue;
		if (strcmp(other->host, own->host) == 0 || strcmp(other->host, "0.0.0.0") == 0 ||
			strcmp(own->host, "0.0.0.0") == 0)
			return true;
	}
	return false;
}

static const char *mqtt_conflict(const struct conf *c)
{
	const struct conf_mqtt *m = &c->mqtt;
	if (!c->jetstream.enabled) return "it needs jetstream on this server";
	if (m->domain && m->domain[0] && (!c->jetstream.domain || strcmp(m->domain, c->jetstream.domain) != 0))
		return "mqtt.js_domain is not the JetStream domain of this server";
	if ((m->user && m->token) || (m->password && !m->user))
		return "mqtt.authorization needs either a user with a password, or a token";
	if ((m->user || m->token) && (mqtt_user_is_listed(c, NULL) || c->trust.key_count))
		return "mqtt.authorization cannot have a user or a token beside a list of users or an operator";
	if (m->no_auth_user && !mqtt_user_is_listed(c, m->no_auth_user))
		return "mqtt.no_auth_user is not in a list of users";
	if (mqtt_address_is_taken(c)) return "its address is already in use by another port of this server";
	return NULL;
}

static void mqtt_check_tls(struct conf_read *r)
{
	struct conf_tls *tls = &r->conf->mqtt.tls;
	const struct conf_place at = conf_place_of(r, SECTION_MQTT, "tls");
	struct conf_report found = { 0 }, *report = r->report;
	tls->is_on = at.file != NULL;
	tls->verify |= tls->verify_and_map;
	if (!tls->is_on) return;
	r->report = &found;
	conf_check_tls(r, SECTION_MQTT_TLS, tls, at);
	if (found.error_count == 0) (void)conf_try_tls(r, SECTION_MQTT_TLS, tls, &at);
	r->report = report;
	mqtt_note_problem(r, &found);
}

void conf_check_mqtt(struct conf_read *r)
{
	struct conf_mqtt *m = &r->conf->mqtt;
	if (!m->listen.host || !m->listen.host[0]) m->listen.host = "0.0.0.0";
	if (m->listen.is_on && !m->problem) m->problem = mqtt_conflict(r->conf);
	if (m->listen.is_on && !m->problem) mqtt_check_tls(r);
	if (!m->problem) return;
	conf_warn(r->report, conf_place_of(r, SECTION_TOP, "mqtt"), "MQTT is not served: %s", m->problem);
	r->report->fails_test = true;
	m->listen.is_on = m->tls.is_on = false;
}
