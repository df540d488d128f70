/* SPDX-License-Identifier: Apache-2.0 */
/* conf_cluster — addresses of nodes in the cluster block and its flags, and the checks of that block. */
#include "conf_table.h"
#include "thebes/wire.h"

enum { CLUSTER_PORT = 6222, FOUNDERS_MIN = 3, FOUNDERS_MAX = 15 };

/* ---- addresses ---- */

/* Splits "nats://user:password@host:port" into its parts. Scheme and credentials may be missing. */
static struct slice url_split(const char *text, struct slice *user, struct slice *password)
{
	const char *scheme = strstr(text, "://");
	struct slice rest = slice_of_str(scheme ? scheme + 3 : text);
	while (rest.n && rest.p[rest.n - 1] == '/') rest.n--;
	size_t at = rest.n;
	while (at > 0 && rest.p[at - 1] != '@') at--;
	*user = *password = SLICE_NULL;
	if (at == 0) return rest;
	struct slice who = slice_first(rest, at - 1);
	ptrdiff_t colon = slice_find(who, ':');
	*user = colon < 0 ? who : slice_first(who, (size_t)colon);
	*password = colon < 0 ? SLICE_NULL : slice_from(who, (size_t)colon + 1);
	return slice_from(rest, at);
}

static const char *copy_text(struct conf_read *r, struct slice s)
{
	return s.n ? arena_strndup(r->arena, s.p, s.n) : NULL;
}

/* Reads "host:port" or a URL. The error message contains no credentials. Returns false after an error. */
static bool read_address(struct conf_read *r, const struct conf_member *m, struct conf_listen *out, const char **user,
	const char **password)
{
	if (m->value->kind != CONF_KIND_STRING) return conf_read_listen(r, m, out, CLUSTER_PORT);
	struct slice name, secret;
	struct slice address = url_split(m->value->text, &name, &secret);
	struct conf_value value = *m->value;
	struct conf_member plain = *m;
	value.text = arena_strndup(r->arena, address.p, address.n);
	plain.value = &value;
	if (!conf_read_listen(r, &plain, out, CLUSTER_PORT)) return false;
	if (!name.n) return true;
	*user = copy_text(r, name);
	*password = copy_text(r, secret);
	return true;
}

void conf_read_cluster_listen(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	(void)row;
	(void)read_address(r, m, &c->cluster.listen, &c->cluster.user, &c->cluster.password);
}

void conf_read_cluster_port(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	(void)row;
	if (m->value->kind == CONF_KIND_INT)
		(void)conf_read_listen(r, m, &c->cluster.listen, CLUSTER_PORT);
	else
		conf_expected(r, m, "a port, or -1 for any free one");
}

void conf_read_cluster_advertise(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	conf_read_advertise(r, m, &((struct conf *)base)->cluster.advertise);
}

static void read_route(struct conf_read *r, const char *key, const struct conf_value *v, struct conf *c)
{
	struct conf_listen address = { .host = "" };
	struct conf_route route = { 0 };
	struct conf_member m = { .name = key, .value = (struct conf_value *)(uintptr_t)v, .place = v->place };
	if (!read_address(r, &m, &address, &route.user, &route.password)) return;
	if (*address.host == '\0' || address.port == 0) {
		conf_error(r->report, v->place, "%s: expected a host and a port, such as \"nats://node2:6222\"", key);
		return;
	}
	route.host = address.host;
	route.port = address.port;
	c->cluster.routes[c->cluster.route_count++] = route;
}

/* The flag --routes has all addresses in one string, separated by commas. */
static void read_route_list(struct conf_read *r, const struct conf_member *m, struct conf *c)
{
	struct slice rest = slice_of_str(m->value->text);
	c->cluster.routes = conf_alloc_array(r, rest.n + 1, sizeof *c->cluster.routes);
	while (rest.n) {
		ptrdiff_t comma = slice_find(rest, ',');
		struct slice one = comma < 0 ? rest : slice_first(rest, (size_t)comma);
		struct conf_value v = *m->value;
		v.place = m->place;
		v.text = arena_strndup(r->arena, one.p, one.n);
		if (one.n) read_route(r, m->name, &v, c);
		rest = slice_from(rest, one.n + 1);
	}
}

void conf_read_routes(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	(void)row;
	c->cluster.route_count = 0;
	if (m->value->kind == CONF_KIND_STRING) {
		read_route_list(r, m, c);
		return;
	}
	if (m->value->kind != CONF_KIND_ARRAY) {
		conf_expected(r, m, "an array of addresses such as \"nats://host:6222\"");
		return;
	}
	c->cluster.routes = conf_alloc_array(r, m->value->count, sizeof *c->cluster.routes);
	for (size_t i = 0; i < m->value->count; i++) read_route(r, m->name, m->value->items[i], c);
}

/* ---- checks ---- */

static struct conf_place cluster_place(const struct conf_read *r, const char *name)
{
	struct conf_place at = conf_place_of(r, SECTION_CLUSTER, name);
	if (!at.file) at = conf_place_of(r, SECTION_TOP, "cluster");
	if (!at.file) at.file = "settings";
	return at;
}

static void check_cluster_tls(struct conf_read *r)
{
	struct conf_tls *tls = &r->conf->cluster.tls;
	struct conf_place at = conf_place_of(r, SECTION_CLUSTER, "tls");
	if (!at.file) return;
	tls->is_on = tls->verify = true;
	conf_check_tls(r, SECTION_CLUSTER_TLS, tls, at);
	if (tls->verify_and_map && !r->conf->cluster.user)
		conf_warn(r->report, at,
			"cluster.tls.verify_and_map: no node can join: put the name that the certificates of the nodes "
			"have into cluster.authorization.user, or remove the key");
}

static void check_cluster_authorization(struct conf_read *r)
{
	const struct conf *c = r->conf;
	if (!c->cluster.user == !c->cluster.password || (c->cluster.user && c->cluster.tls.verify_and_map)) return;
	conf_error(r->report, cluster_place(r, "authorization"),
		"cluster.authorization: expected a user and a password, found only %s",
		c->cluster.user ? "a user; without a password it needs cluster.tls.verify_and_map" : "a password");
}

static void check_cluster_members(struct conf_read *r)
{
	const struct conf_strings *names = &r->conf->cluster.members;
	struct conf_place at = cluster_place(r, "members");
	if (names->count && (names->count < FOUNDERS_MIN || names->count > FOUNDERS_MAX))
		conf_error(r->report, at, "cluster.members: expected %d to %d names, found %zu", FOUNDERS_MIN,
			FOUNDERS_MAX, names->count);
	for (size_t i = 0; i < names->count && names->count <= FOUNDERS_MAX; i++)
		for (size_t k = 0; k < i; k++)
			if (strcmp(names->at[i], names->at[k]) == 0)
				conf_error(r->report, at,
					"cluster.members: expected each name once, found \"%.40s\" twice",
					names->at[i]);
}

static bool subjects_match(const struct conf_strings *list, struct slice subject)
{
	for (size_t i = 0; i < list->count; i++)
		if (subject_match(slice_of_str(list->at[i]), subject)) return true;
	return false;
}

bool conf_subjects_allow(const struct conf_subjects *rules, struct slice subject)
{
	return (!rules->allow_is_set || subjects_match(&rules->allow, subject)) &&
	       !subjects_match(&rules->deny, subject);
}

static void check_cluster_permissions(struct conf_read *r)
{
	const struct conf_permissions *p = r->conf->cluster.permissions;
	if (!p || !r->conf->jetstream.enabled || r->conf->trust.has_own_store) return;
	const struct slice needed[] = { SLICE("_INBOX.x.x"), SLICE("$JS.API.STREAM.INFO.x") };
	for (size_t i = 0; i < COUNT_OF(needed); i++) {
		if (conf_subjects_allow(&p->publish, needed[i]) && conf_subjects_allow(&p->subscribe, needed[i]))
			continue;
		conf_warn(r->report, cluster_place(r, "permissions"),
			"cluster.permissions: clients of streams need _INBOX.> and $JS.API.> in import and export");
		return;
	}
}

void conf_check_cluster(struct conf_read *r)
{
	struct conf *c = r->conf;
	if (!c->cluster.listen.is_on) {
		if (c->cluster.route_count)
			conf_error(r->report, cluster_place(r, "routes"),
				"routes: expected cluster.listen (or --cluster) beside them: a node that connects to "
				"others must also accept them");
		return;
	}
	if (*c->cluster.name == '\0' || strpbrk(c->cluster.name, " \t\r\n"))
		conf_error(r->report, cluster_place(r, "name"),
			"cluster.name: expected a name without spaces, found \"%.40s\"", c->cluster.name);
	check_cluster_authorization(r);
	if (c->jetstream.enabled && !c->server_name)
		conf_error(r->report, cluster_place(r, "listen"),
			"cluster: expected server_name (or -n) with JetStream: the name identifies this node when its "
			"disk is replaced");
	check_cluster_members(r);
	check_cluster_tls(r);
	check_cluster_permissions(r);
}
