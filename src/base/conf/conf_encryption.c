/* SPDX-License-Identifier: Apache-2.0 */
/* conf_encryption — the keys of the store, which may come from files. */
#include "conf_table.h"
#include "thebes/cipher_text.h"

static void store_key_load(struct conf_read *r, struct conf_store_key *key, const char *name, const char *file_name)
{
	if (!key->file) return;
	const struct conf_place at = conf_place_of(r, SECTION_JETSTREAM, file_name);
	struct buf content = { 0 };
	enum err e = r->source && r->source->read_file ? r->source->read_file(r->source->arg, key->file, &content)
						       : ERR_NOT_FOUND;
	const struct slice text = cipher_text_of_file(buf_slice(&content));
	if (key->text)
		conf_error(r->report, at, "jetstream.%s: expected only one of %s and %s", file_name, name, file_name);
	else if (e != OK)
		conf_error(r->report, at, "jetstream.%s: %.200s cannot be read: %s", file_name, key->file, err_text(e));
	else if (text.n == 0)
		conf_error(r->report, at, "jetstream.%s: expected 1 to %d bytes of UTF-8 text in %.200s", file_name,
			CIPHER_TEXT_BYTES_MAX, key->file);
	else
		key->text = arena_strndup(r->arena, text.p, text.n);
	buf_deinit(&content);
}

static bool cipher_is_known(const char *name)
{
	static const char *const names[] = { "aes", "chacha", "chachapoly" };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (slice_eq_nocase(slice_of_str(name), slice_of_str(names[i]))) return true;
	return false;
}

/* The text is not quoted, because it is the key all the same. */
static void key_warn_of_variable(struct conf_read *r, struct conf_place at, const char *name, const char *text)
{
	if (text && cipher_text_is_like_variable(slice_of_str(text)))
		conf_warn(r->report, at,
			"%s: the key looks like a variable that was not expanded, and is used as it stands, so it is "
			"easy to "
			"guess. A variable is written $NAME, without quotes or braces, and is not expanded in a key "
			"file",
			name);
}

static void keys_warn_of_variables(struct conf_read *r)
{
	const struct conf *c = r->conf;
	const bool has_file = c->jetstream.key.file != NULL;
	key_warn_of_variable(r, conf_place_of(r, SECTION_JETSTREAM, has_file ? "key_file" : "key"),
		has_file ? "jetstream.key_file" : "jetstream.key", c->jetstream.key.text);
	key_warn_of_variable(r, conf_place_of(r, SECTION_TOP, "backup_key"), "backup_key", c->backup_key);
	key_warn_of_variable(r, conf_place_of(r, SECTION_WEB, "secret"), "web.secret", c->web.secret);
}

void conf_check_encryption(struct conf_read *r)
{
	struct conf_store_key *key = &r->conf->jetstream.key, *previous = &r->conf->jetstream.prev_key;
	const char *cipher = r->conf->jetstream.cipher;
	/* An empty variable must not leave a new store readable. */
	if (key->text && cipher_text_bare_bytes(slice_of_str(key->text)) == 0)
		conf_error(r->report, conf_place_of(r, SECTION_JETSTREAM, "key"),
			"jetstream.key: expected a key, found an empty text");
	if (previous->text && !*previous->text) previous->text = NULL;
	store_key_load(r, key, "key", "key_file");
	store_key_load(r, previous, "prev_key", "prev_key_file");
	keys_warn_of_variables(r);
	if (previous->text && !key->text && !key->file)
		conf_error(r->report,
			conf_place_of(r, SECTION_JETSTREAM, previous->file ? "prev_key_file" : "prev_key"),
			"jetstream.prev_key: expected the new key too, as key or key_file");
	if (cipher && !cipher_is_known(cipher))
		conf_error(r->report, conf_place_of(r, SECTION_JETSTREAM, "cipher"),
			"jetstream.cipher: expected aes, chacha or chachapoly, found \"%.40s\"", cipher);
}
