/* SPDX-License-Identifier: Apache-2.0 */
/* conf — files and flags to one struct conf. Order: defaults -> conf_parse_file (lexer, tree) -> conf_read_map
 * (table) -> conf_flags_apply -> conf_check. The tree is freed at the end; struct conf has copies in its own arena. */
#include <openssl/evp.h>

#include "conf_table.h"

static void digest_add(void *arg, struct slice text)
{
	int ok = EVP_DigestUpdate(arg, text.p, text.n);
	ASSERT(ok == 1);
}

static EVP_MD_CTX *digest_new(void)
{
	EVP_MD_CTX *digest = EVP_MD_CTX_new();
	int ok = digest ? EVP_DigestInit_ex(digest, EVP_sha256(), NULL) : 0;
	ASSERT(ok == 1);
	return digest;
}

static void digest_print(EVP_MD_CTX *digest, struct conf *c)
{
	uint8_t hash[EVP_MAX_MD_SIZE];
	unsigned bytes = 0;
	struct buf text = { 0 };
	int ok = EVP_DigestFinal_ex(digest, hash, &bytes);
	ASSERT(ok == 1);
	buf_append_str(&text, "sha256:");
	for (unsigned i = 0; i < bytes; i++) buf_printf(&text, "%02x", hash[i]);
	ASSERT(text.n < sizeof c->digest);
	memcpy(c->digest, buf_str(&text), text.n + 1);
	buf_deinit(&text);
}

static void load_file(struct conf_read *r, const char *file, const struct conf_source *source)
{
	struct conf_parse parse;
	EVP_MD_CTX *digest = digest_new(); /* owned */
	struct arena tree;
	arena_init(&tree, 0);
	conf_parse_init(&parse, source, r->report, &tree, r->arena);
	parse.on_bytes = digest_add;
	parse.on_bytes_arg = digest;
	const struct conf_value *map = conf_parse_file(&parse, file);
	if (map) conf_read_map(r, SECTION_TOP, map, r->conf);
	if (map && parse.bytes == 0) { /* possibly truncated by a full disk */
		conf_warn(r->report, map->place, "the file is empty: everybody may connect, and nothing is stored");
		r->report->fails_test = true;
	}
	r->report->is_syntax = !map && !parse.is_unreadable;
	digest_print(digest, r->conf);
	EVP_MD_CTX_free(digest);
	conf_parse_deinit(&parse);
	arena_deinit(&tree);
}

static void load_defaults(struct conf_read *r)
{
	static const enum conf_section of_conf[] = {
		SECTION_TOP,
		SECTION_AUTHORIZATION,
		SECTION_JETSTREAM,
		SECTION_JETSTREAM_LIMITS,
		SECTION_BATCH_LIMITS,
		SECTION_JOURNAL,
		SECTION_WEB,
		SECTION_WEB_TLS,
		SECTION_MEMPHIS,
		SECTION_STREAMING,
		SECTION_STORE_LIMITS,
		SECTION_TRACING,
		SECTION_SCRUB,
		SECTION_HISTORY,
		SECTION_HEALING,
		SECTION_STATIONS,
		SECTION_FUNCTIONS,
		SECTION_TIERING,
		SECTION_TLS,
		SECTION_RESOLVER_TLS,
		SECTION_CLUSTER,
		SECTION_CLUSTER_AUTHORIZATION,
		SECTION_CLUSTER_TLS,
		SECTION_GATEWAY,
		SECTION_GATEWAY_AUTHORIZATION,
		SECTION_GATEWAY_TLS,
		SECTION_LEAFNODES,
		SECTION_LEAF_AUTHORIZATION,
		SECTION_LEAF_TLS,
		SECTION_WEBSOCKET,
		SECTION_WEBSOCKET_AUTHORIZATION,
		SECTION_WEBSOCKET_TLS,
		SECTION_MQTT,
		SECTION_MQTT_AUTHORIZATION,
		SECTION_MQTT_TLS,
		SECTION_OCSP,
	};
	struct conf *c = r->conf;
	for (size_t i = 0; i < COUNT_OF(of_conf); i++) conf_read_defaults(r, of_conf[i], c);
	c->client.is_on = true;
	c->system_account = CONF_ACCOUNT_SYSTEM;
	c->accounts = conf_alloc_array(r, 2, sizeof *c->accounts);
	conf_account_init(r, &c->accounts[0], CONF_ACCOUNT_GLOBAL, (struct conf_place) { .file = "default" });
	c->account_count = 1;
}

enum err conf_load(struct conf *c, const char *file, const struct conf_command *cmd, const struct conf_source *source,
	struct conf_report *report)
{
	size_t rows;
	(void)conf_rows(&rows);
	struct conf_place *places = mem_zalloc(rows * sizeof *places);
	struct conf_read r = { .conf = c, .report = report, .source = source, .arena = &c->arena, .places = places };
	*c = (struct conf) { .file = NULL };
	arena_init(&c->arena, 0);
	load_defaults(&r);
	ASSERT(report->error_count == 0 && report->warning_count == 0);
	if (file) {
		c->file = arena_strndup(&c->arena, file, strlen(file));
		load_file(&r, file, source);
	}
	if (cmd) conf_flags_apply(&r, cmd);
	if (report->error_count == 0) conf_check(&r);
	mem_free(places);
	if (report->error_count == 0) return OK;
	if (report->error_count > CONF_ERRORS_MAX)
		buf_printf(&report->errors, "… and %zu more\n", report->error_count - CONF_ERRORS_MAX);
	conf_deinit(c);
	return ERR_INVALID;
}

void conf_deinit(struct conf *c)
{
	arena_deinit(&c->arena);
	*c = (struct conf) { .file = NULL };
}

const struct conf_account *conf_account_find(const struct conf *c, const char *name)
{
	for (size_t i = 0; i < c->account_count; i++)
		if (strcmp(c->accounts[i].name, name) == 0) return &c->accounts[i];
	return NULL;
}

bool conf_has_certificate_users(const struct conf *c)
{
	bool has_list = false;
	for (size_t i = 0; i < c->account_count; i++) has_list |= c->accounts[i].user_count > 0;
	const bool websocket_maps = c->websocket.listen.is_on && c->websocket.tls.verify_and_map;
	const bool mqtt_maps = (c->mqtt.listen.is_on || c->mqtt.problem) && c->mqtt.tls.verify_and_map;
	const bool leaf_maps = c->leaf.listen.is_on && c->leaf.tls.verify_and_map;
	return leaf_maps || (has_list && (c->tls.verify_and_map || websocket_maps || mqtt_maps));
}

bool conf_strings_have(const struct conf_strings *list, struct slice text)
{
	for (size_t i = 0; i < list->count; i++)
		if (slice_eq_str(text, list->at[i])) return true;
	return false;
}
