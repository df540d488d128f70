/* SPDX-License-Identifier: Apache-2.0 */
/* files — chooses the key and the layout of a file by its name. A name that is not listed here is encrypted. */
#include "encryption/encryption.h"
#include "journal/place.h"
#include "thebes/store_file.h"

/* These have only numbers, or encrypted values. A signal handler writes `poison`. */
static bool file_is_plain(struct slice name)
{
	static const char *const prefixes[] = { "lock", "birth", "identity.", "state.lmdb", "state-copy.lmdb", "peers",
		"poison", JOURNAL_FOLDER "/lock", JOURNAL_FOLDER "/birth" };
	for (size_t i = 0; i < COUNT_OF(prefixes); i++)
		if (slice_has_prefix(name, slice_of_str(prefixes[i]))) return true;
	return false;
}

static void file_derive_key(
	const struct cipher_key *store_key, const char *half, struct slice name, struct cipher_key *out)
{
	struct buf label = { 0 };
	buf_append_str(&label, half);
	buf_append_slice(&label, name);
	cipher_key_derive(store_key, buf_slice(&label), out);
	buf_deinit(&label);
}

bool encryption_of_file(
	const struct cipher_key *store_key, const char *name, struct cipher_xts_key *key, enum cipher_layout *layout)
{
	struct slice stable = slice_of_str(name); /* the part of the name that no rename changes */
	const char *extension = strrchr(name, '.');
	if (file_is_plain(stable)) return false;
	bool is_journal = slice_has_prefix(stable, SLICE("journal/"));
	if (extension && strcmp(extension, STORE_FILE_NEW_SUFFIX) == 0) stable.n = (size_t)(extension - name);
	if (is_journal && strcmp(name, "journal/current") != 0) stable = SLICE("journal/");
	*layout = is_journal || strstr(name, ".seg") || strstr(name, ".idx") ? CIPHER_LAYOUT_BLOCKS
									     : CIPHER_LAYOUT_APPENDED;
	file_derive_key(store_key, "data ", stable, &key->data);
	file_derive_key(store_key, "tweak ", stable, &key->tweak);
	return true;
}

const char *path_after(const char *path, const char *dir)
{
	size_t n = dir ? strlen(dir) : 0;
	return n && strncmp(path, dir, n) == 0 && path[n] == '/' ? path + n : NULL;
}

enum err encryption_open_file(
	struct io_layer *layer, struct io *io, const char *path, unsigned flags, struct io_file **out)
{
	const struct encryption *c = CONTAINER_OF(layer, struct encryption, layer);
	/* Names in the side directory keep their slash, and so differ from all names in the store. */
	const char *own = path_after(path, c->dir), *name = own ? own + 1 : path_after(path, c->side_dir);
	/* The files of the journal have the same names wherever their folder lies, so that it can be moved. */
	const char *in_journal = c->journal_dir ? path_after(path, *c->journal_dir) : NULL;
	if (in_journal) name = in_journal - strlen(JOURNAL_FOLDER);
	struct cipher_xts_key key;
	enum cipher_layout layout;
	if (!name || !encryption_of_file(&c->key, name, &key, &layout))
		return io_layer_open_below(io, path, flags, out);
	enum err e = io_layer_open_below(io, path, flags | IO_OPEN_READ, out);
	if (e == OK) *out = cipher_file_new(*out, &key, layout);
	explicit_bzero(&key, sizeof key);
	return e;
}
