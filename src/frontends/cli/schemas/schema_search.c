/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the files that a schema refers to, for schema_bundle. Reads only regular files, and nothing from a network.
 *
 *   protobuf      under each -I, beside the given file, in the folders above it, beside the importing file
 *   JSON Schema   beside the referring file, under each -I; an $id in the folder of the given file and under each -I */
#include "schemas/schemas.h"

#include <dirent.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "thebes/schema_bundle.h"

enum { LISTED_ENTRIES_MAX = 20000, LISTED_BYTES_MAX = 128 * 1024 * 1024 };

struct found_file {
	struct schema_file file; /* borrows `path` and `text` */
	struct buf path, text;
	uint64_t identity[2]; /* device and inode */
};

struct schema_search {
	struct schema_files files;
	enum schema_type type;
	json_t *folders;  /* owned: those of -I */
	struct buf home;  /* the real path of the given file's folder */
	struct map found; /* of struct found_file (owned) */
	ARRAY(struct found_file *) listed;
	struct buf problem; /* about the first file that a schema refers to and that cannot be read */
	bool is_listed, is_list_cut;
};

static struct slice found_file_key(const void *item)
{
	const struct found_file *f = item;
	return slice_of(f->identity, sizeof f->identity);
}

static struct slice folder_of(struct slice path)
{
	const uint8_t *slash = path.n ? memrchr(path.p, '/', path.n) : NULL;
	return slash ? slice_first(path, (size_t)(slash - path.p)) : SLICE(".");
}

/* Takes over the text. `status` is NULL for standard input. */
static struct found_file *search_add(
	struct schema_search *s, const char *path, const struct stat *status, struct buf *text)
{
	struct found_file *f = NEW(struct found_file);
	buf_append_str(&f->path, path);
	f->text = *text;
	f->file = (struct schema_file) { buf_slice(&f->path), buf_slice(&f->text) };
	f->identity[0] = status ? status->st_dev : 0;
	f->identity[1] = status ? status->st_ino : 0;
	map_put(&s->found, f);
	return f;
}

/* Returns NULL if there is no such file, and also if it cannot be read: then the empty `problem` gets a message. */
static struct found_file *search_read(struct schema_search *s, const char *path, struct buf *problem)
{
	struct stat status;
	char real[PATH_MAX];
	if (!realpath(path, real) || stat(real, &status) != 0 || !S_ISREG(status.st_mode)) return NULL;
	const uint64_t identity[2] = { status.st_dev, status.st_ino };
	struct found_file *known = map_get(&s->found, slice_of(identity, sizeof identity));
	struct buf text = { 0 };
	if (known) return known;
	if (schema_file_load(real, &text, problem)) return search_add(s, real, &status, &text);
	buf_deinit(&text);
	return NULL;
}

/* ---- by path ---- */

static struct found_file *search_in(struct schema_search *s, struct slice folder, struct slice path)
{
	struct buf joined = { 0 };
	buf_printf(&joined, "%.*s/%.*s", SLICE_FMT(folder), SLICE_FMT(path));
	struct found_file *f = s->problem.n ? NULL : search_read(s, buf_str(&joined), &s->problem);
	buf_deinit(&joined);
	return f;
}

static const struct schema_file *search_open(
	struct schema_files *files, const struct schema_file *from, struct slice path)
{
	struct schema_search *s = CONTAINER_OF(files, struct schema_search, files);
	if (path.n == 0 || slice_find(path, 0) >= 0) return NULL;
	bool is_beside_first = s->type == SCHEMA_JSON || path.p[0] == '.';
	struct found_file *f = is_beside_first && path.p[0] != '/' ? search_in(s, folder_of(from->path), path) : NULL;
	for (size_t i = 0; !f && i < json_array_size(s->folders); i++)
		f = search_in(s, slice_of_str(json_string_value(json_array_get(s->folders, i))), path);
	if (s->type == SCHEMA_JSON) return f ? &f->file : NULL;
	for (struct slice folder = buf_slice(&s->home); !f && folder.n; folder = folder_of(folder))
		f = search_in(s, folder, path);
	if (!f) f = search_in(s, folder_of(from->path), path);
	return f ? &f->file : NULL;
}

/* ---- by $id ---- */

static int entry_is_visible(const struct dirent *entry) { return entry->d_name[0] != '.'; }

/* Appends the folders inside `folder` to `queue`. Links to folders are not followed. */
static void search_list_folder(
	struct schema_search *s, const char *folder, json_t *queue, size_t *entry_count, size_t *bytes)
{
	struct dirent **entries = NULL;
	struct buf path = { 0 }, ignored = { 0 };
	int count = scandir(folder, &entries, entry_is_visible, alphasort);
	for (int i = 0; i < count; free(entries[i++])) {
		const char *type = schema_file_type(entries[i]->d_name);
		struct stat status;
		s->is_list_cut = ++*entry_count > LISTED_ENTRIES_MAX || *bytes > LISTED_BYTES_MAX;
		if (s->is_list_cut) continue;
		buf_clear(&path);
		buf_clear(&ignored);
		buf_printf(&path, "%s/%s", folder, entries[i]->d_name);
		if (lstat(buf_str(&path), &status) == 0 && S_ISDIR(status.st_mode)) {
			(void)json_array_append_new(queue, json_string_nocheck(buf_str(&path)));
		} else if (type && strcmp(type, "json") == 0) {
			struct found_file *f = search_read(s, buf_str(&path), &ignored);
			if (f) array_push(&s->listed, f);
			*bytes += f ? f->text.n : 0;
		}
	}
	free(entries);
	buf_deinit(&path);
	buf_deinit(&ignored);
}

/* Nearer files come first, so they are found however large the tree is. */
static const struct schema_file *search_list(struct schema_files *files, size_t index)
{
	struct schema_search *s = CONTAINER_OF(files, struct schema_search, files);
	if (!s->is_listed) {
		json_t *queue = json_array();
		size_t entry_count = 0, bytes = 0;
		s->is_listed = true;
		(void)json_array_append_new(queue, json_string_nocheck(buf_str(&s->home)));
		(void)json_array_extend(queue, s->folders);
		for (size_t i = 0; i < json_array_size(queue) && !s->is_list_cut; i++)
			search_list_folder(s, json_string_value(json_array_get(queue, i)), queue, &entry_count, &bytes);
		json_decref(queue);
	}
	return index < s->listed.count ? &s->listed.items[index]->file : NULL;
}

/* ---- the command ---- */

static bool search_read_folders(struct schema_search *s, const struct options *o)
{
	const struct texts *folders =
		option_is_given(o, "include") ? option_list(o, "include") : NULL; /* apply has none */
	for (unsigned i = 0; folders && i < folders->count; i++) {
		const char *folder = folders->at[i];
		struct stat status;
		if (stat(folder, &status) != 0 || !S_ISDIR(status.st_mode))
			return cli_fail(o, "-I %s is not a folder", folder) == EXIT_DONE;
		(void)json_array_append_new(s->folders, json_string_nocheck(folder));
	}
	return true;
}

static const struct schema_file *search_add_root(struct schema_search *s, const char *path, struct slice text)
{
	struct buf copy = { 0 }, folder = { 0 };
	struct stat status;
	char real[PATH_MAX];
	bool is_file =
		strcmp(path, "-") != 0 && stat(path, &status) == 0 && S_ISREG(status.st_mode) && realpath(path, real);
	buf_append_slice(&folder, is_file ? folder_of(slice_of_str(real)) : SLICE("."));
	buf_append_slice(&copy, text);
	struct found_file *root = search_add(s, is_file ? real : "standard input", is_file ? &status : NULL, &copy);
	buf_append_str(&s->home, realpath(buf_str(&folder), real) ? real : "/");
	buf_deinit(&folder);
	return &root->file;
}

static void search_fail(const struct schema_search *s, const struct options *o, bool is_missing, struct slice message)
{
	struct buf clean = { 0 };
	buf_append_clean(&clean, s->problem.n ? buf_slice(&s->problem) : message);
	if (is_missing && s->problem.n == 0)
		buf_printf(&clean, ": %sname the folder under which it lies with -I DIR",
			s->is_list_cut ? "there are too many files to search them all; " : "");
	(void)cli_fail(o, "%s", buf_str(&clean));
	buf_deinit(&clean);
}

bool schema_text_bundle(const struct options *o, enum schema_type type, const char *path, struct buf *text)
{
	struct schema_search s = { .files = { search_open, search_list }, .type = type, .folders = json_array() };
	struct buf out = { 0 };
	map_init(&s.found, 0, found_file_key);
	bool is_good = search_read_folders(&s, o);
	enum schema_bundle_result result =
		is_good ? schema_bundle(type, search_add_root(&s, path, buf_slice(text)), &s.files, &out)
			: SCHEMA_BUNDLE_SINGLE;
	if (result == SCHEMA_BUNDLE_MISSING || result == SCHEMA_BUNDLE_INVALID || s.problem.n) {
		search_fail(&s, o, result == SCHEMA_BUNDLE_MISSING, buf_slice(&out));
		is_good = false;
	} else if (result == SCHEMA_BUNDLE_DONE) {
		buf_clear(text);
		buf_append_slice(text, buf_slice(&out));
	}
	struct found_file *f;
	for (size_t at = 0; (f = map_next(&s.found, &at)) != NULL;) {
		buf_deinit(&f->path);
		buf_deinit(&f->text);
		mem_free(f);
	}
	map_deinit(&s.found);
	json_decref(s.folders);
	array_deinit(&s.listed);
	struct buf *texts[] = { &out, &s.home, &s.problem };
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	return is_good;
}
