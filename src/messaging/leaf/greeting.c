/* SPDX-License-Identifier: Apache-2.0 */
/* greeting — the JSON of INFO and CONNECT. This server does not compress, and says so: "off" on one side is enough. */
#include "leaf_internal.h"

#include "thebes/auth_requests.h"
#include "thebes/json.h"
#include "thebes/nkey.h"

/* ---- reading ---- */

json_t *greeting_load(struct slice text) { return text.n ? json_loadb((const char *)text.p, text.n, 0, NULL) : NULL; }

void greeting_read_rules(struct leaf_rules *r, bool is_allow, const json_t *array, size_t max)
{
	for (size_t i = 0; i < json_array_size(array) && i < max; i++) {
		const json_t *v = json_array_get(array, i);
		if (json_is_string(v)) leaf_rules_add(r, is_allow, json_slice(v));
	}
}

enum { PROTOCOL_WITH_TRACES = 3 }; /* the number with which nats-server announces them */

bool greeting_read(struct leaf_other *o, const json_t *json, bool is_info)
{
	struct slice name = json_get_slice(json, is_info ? "server_name" : "name");
	const struct {
		struct buf *to;
		struct slice text;
	} texts[] = { { &o->name, name.n ? name : json_get_slice(json, "server_id") },
		{ &o->cluster, json_get_slice(json, "cluster") }, { &o->domain, json_get_slice(json, "domain") },
		{ &o->account, json_get_slice(json, "remote_account") },
		{ &o->version, json_get_slice(json, "version") },
		{ &o->thebes_version, json_get_slice(json, "thebes") } };
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		if (texts[i].text.n > LEAF_NAME_BYTES_MAX) return false;
		buf_clear(texts[i].to);
		buf_append_clean(texts[i].to, texts[i].text);
	}
	json_int_t payload_max = json_integer_value(json_object_get(json, "max_payload"));
	o->payload_bytes_max = payload_max > 0 && payload_max <= INT32_MAX ? (uint64_t)payload_max : 0;
	o->has_headers = json_get_flag(json, "headers");
	o->has_compression = json_get_slice(json, is_info ? "compression" : "compress_mode").n > 0;
	o->has_traces =
		json_integer_value(json_object_get(json, is_info ? "proto" : "protocol")) >= PROTOCOL_WITH_TRACES;
	o->marks_redirects = json_get_flag(json, "thebes_redirects");
	o->is_thebes = o->thebes_version.n > 0;
	return o->cluster.n == 0 || slice_find(buf_slice(&o->cluster), ' ') < 0;
}

/* ---- writing ---- */

static void put_text_unless_empty(struct buf *b, const char *key, struct slice text)
{
	if (text.n) json_put_text(b, key, text);
}

static void put_flag(struct buf *b, const char *key, bool is_set)
{
	if (is_set) json_put_bool(b, key, true);
}

static void greeting_begin(struct buf *b, const struct leaf *l, const char *verb)
{
	const struct wire_info *own = l->leafs->host.info;
	const struct conf *conf = l->leafs->host.conf;
	buf_printf(b, "%s ", verb);
	json_begin(b);
	json_put_text(b, "server_id", own->server_id);
	json_put_text(b, "version", own->version);
	put_text_unless_empty(b, "thebes", own->thebes);
	put_flag(b, "thebes_jobs", true); /* Until level 11: 0.7.0 reads it */
	/* Until level 11, the other side may lack it. Then its reader goes, and a release later the flag. */
	put_flag(b, "thebes_redirects", true);
	json_put_bool(b, "headers", !conf->no_header_support);
	json_put_u64(b, "max_payload", conf->max_payload_bytes);
	put_flag(b, "jetstream", conf->jetstream.enabled);
	put_text_unless_empty(b, "domain", slice_of_str(conf->jetstream.domain));
}

static void greeting_send(struct leaf *l, struct buf *b)
{
	json_end_object(b);
	buf_append_slice(b, WIRE_CRLF);
	conn_write(&l->conn, buf_slice(b));
	explicit_bzero(b->p, b->n);
	buf_deinit(b);
}

struct permission_list {
	struct buf *out;
	const char *action, *verdict;
};

static void permission_put(void *arg, const char *action, const char *verdict, struct slice subject)
{
	const struct permission_list *list = arg;
	if (strcmp(action, list->action) == 0 && strcmp(verdict, list->verdict) == 0)
		json_put_text(list->out, NULL, subject);
}

static void info_put_permissions(struct buf *b, const struct auth_session *session, const char *key, const char *action)
{
	static const char *const verdicts[] = { "allow", "deny" };
	json_begin_object(b, key);
	for (size_t i = 0; i < COUNT_OF(verdicts); i++) {
		if (i == 0 && !auth_has_complete_allow_list(session, strcmp(action, "publish") == 0)) continue;
		json_begin_array(b, verdicts[i]);
		leaf_permissions_each(session, permission_put, &(struct permission_list) { b, action, verdicts[i] });
		json_end_array(b);
	}
	json_end_object(b);
}

static void info_put_both_permissions(struct buf *b, const struct auth_session *session)
{
	if (!session->permissions) return;
	info_put_permissions(b, session, "export", "publish");
	info_put_permissions(b, session, "import", "subscribe");
}

uint64_t greeting_hash_permissions(const struct auth_session *session)
{
	struct buf b = { 0 };
	info_put_both_permissions(&b, session);
	uint64_t hash = b.n ? hash_bytes(b.p, b.n, 0) : 0;
	buf_deinit(&b);
	return hash;
}

/* The other nodes are named only after the login. */
static void info_put_urls(struct buf *b, const struct leaf *l)
{
	const struct leafs *s = l->leafs;
	json_begin_array(b, "leafnode_urls");
	if (l->session.account && s->urls.router && !l->is_websocket)
		LIST_EACH (at, &s->urls.texts) json_put_text(b, NULL, CONTAINER_OF(at, struct notice, link)->text);
	json_end_array(b);
}

void greeting_send_info(struct leaf *l)
{
	const struct leafs *s = l->leafs;
	const struct conf_leaf *conf = leafs_conf(s);
	const struct account *account = l->session.account;
	struct buf b = { 0 };
	greeting_begin(&b, l, "INFO");
	json_put_text(&b, "server_name", s->host.info->server_name);
	json_put_i64(&b, "proto", PROTOCOL_WITH_TRACES);
	json_put_str(&b, "host", conf->listen.host);
	json_put_u64(&b, "port", s->addr.port);
	json_put_u64(&b, "client_id", l->id);
	json_put_bool(&b, "auth_required", true);
	put_flag(&b, "tls_required", s->files.tls && !l->is_websocket);
	put_flag(&b, "tls_verify", s->files.tls && !l->is_websocket && conf->tls.verify);
	json_put_str(&b, "compression", "off");
	json_put_bool(&b, "info_on_connect", true);
	put_flag(&b, "thebes_links", s->link_service != NULL);
	info_put_urls(&b, l);
	if (account) {
		json_put_text(&b, "remote_account", account->name);
		put_flag(&b, "acc_is_sys", account->is_system);
		put_flag(&b, "connect_info", l->state != LEAF_OPEN);
	} else {
		json_put_text(&b, "nonce", buf_slice(&l->opening.nonce));
	}
	info_put_both_permissions(&b, &l->session);
	l->opening.needs_info = false;
	greeting_send(l, &b);
}

static bool connect_put_signature(struct buf *b, const struct leaf *l)
{
	const struct leaf_remote *r = l->remote;
	struct slice jwt = SLICE_NULL, seed = slice_of_str(r->conf->nkey);
	struct nkey_pair key;
	struct buf signature = { 0 };
	if (!r->conf->credentials && !r->conf->nkey) return true;
	if (r->conf->credentials) creds_parse(buf_slice(&r->files->credentials), &jwt, &seed);
	if (!nkey_seed_parse(seed, &key)) return false;
	nkey_sign(&key, buf_slice(&l->opening.nonce), &signature);
	if (jwt.n)
		json_put_text(b, "jwt", jwt);
	else
		json_put_str(b, "nkey", key.text);
	json_put_text(b, "sig", buf_slice(&signature));
	nkey_pair_wipe(&key);
	buf_deinit(&signature);
	return true;
}

bool greeting_send_connect(struct leaf *l)
{
	const struct conf_leaf_remote *conf = l->remote->conf;
	const struct conf_leaf_url *url = l->remote->url;
	struct buf b = { 0 };
	greeting_begin(&b, l, "CONNECT");
	if (!connect_put_signature(&b, l)) {
		buf_deinit(&b);
		return false;
	}
	json_put_text(&b, "name", l->leafs->host.info->server_name);
	json_put_text(&b, "cluster", leafs_cluster_name(l->leafs));
	json_put_text(&b, "remote_account", l->session.account->name);
	json_put_i64(&b, "protocol", PROTOCOL_WITH_TRACES);
	if (l->other.has_compression) json_put_str(&b, "compress_mode", "off");
	put_flag(&b, "thebes_link", l->is_private);
	put_flag(&b, "is_hub", conf->is_hub);
	put_flag(&b, "isolate", conf->requests_isolation);
	json_begin_array(&b, "deny_pub");
	for (size_t i = 0; i < conf->deny_imports.count; i++) json_put_str(&b, NULL, conf->deny_imports.at[i]);
	json_end_array(&b);
	put_text_unless_empty(&b, "user", slice_of_str(url->user));
	put_text_unless_empty(
		&b, url->password ? "pass" : "auth_token", slice_of_str(url->password ? url->password : url->user));
	greeting_send(l, &b);
	return true;
}
