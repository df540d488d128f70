/* SPDX-License-Identifier: Apache-2.0 */
/* Stores, loads, verifies and removes the manifests and data files of a location. */
#include "backup.h"

#include <stdlib.h>

enum { NUMBER_DIGITS = 8 };

struct manifest_name {
	char text[24];
};

static struct manifest_name manifest_name_of(uint64_t number)
{
	struct manifest_name name;
	(void)snprintf(name.text, sizeof name.text, "%0*llu", NUMBER_DIGITS, (unsigned long long)number);
	return name;
}

static int numbers_compare(const void *a, const void *b)
{
	uint64_t x = le64_get(a), y = le64_get(b);
	return x < y ? -1 : x > y;
}

json_t *manifest_numbers(struct location *l)
{
	json_t *files = location_list(l, MANIFEST_FOLDER);
	struct buf found = { 0 };
	if (!files) return NULL;
	for (void *at = json_object_iter(files); at; at = json_object_iter_next(files, at)) {
		struct slice name = slice_of_str(json_object_iter_key(at));
		uint64_t number;
		if (name.n == NUMBER_DIGITS && slice_to_u64(name, &number) == OK && number)
			buf_append_le64(&found, number);
	}
	json_t *numbers = json_array();
	if (found.n) qsort(found.p, found.n / sizeof(uint64_t), sizeof(uint64_t), numbers_compare);
	for (size_t at = 0; at < found.n; at += sizeof(uint64_t))
		(void)json_array_append_new(numbers, json_integer((json_int_t)le64_get(found.p + at)));
	buf_deinit(&found);
	json_decref(files);
	return numbers;
}

json_t *manifest_load(struct location *l, uint64_t number)
{
	const struct manifest_name name = manifest_name_of(number);
	struct buf file = { 0 };
	struct backup_problem problem = { 0 };
	bool is_read = location_get(l, MANIFEST_FOLDER, name.text, &file) == OK;
	json_t *manifest = is_read ? backup_manifest_decode(buf_slice(&file), number, l->key, &problem) : NULL;
	l->has_other_key = problem.is_of_key;
	if (problem.text) (void)location_fail_file(l, MANIFEST_FOLDER, name.text, "cannot be used", problem.text);
	if (manifest) reply_set(manifest, "number", json_integer((json_int_t)number));
	buf_deinit(&file);
	return manifest;
}

json_t *manifest_choose(struct location *l, const struct options *o)
{
	if (option_is_given(o, OPTION_backup_number)) {
		json_t *chosen = manifest_load(l, o->backup_number);
		if (!chosen && !l->has_other_key)
			buf_printf(&l->why, "; `thebes backups ls %s` lists the backups", l->text);
		return chosen;
	}
	json_t *numbers = manifest_numbers(l);
	size_t count = json_array_size(numbers);
	json_t *manifest =
		count ? manifest_load(l, (uint64_t)json_integer_value(json_array_get(numbers, count - 1))) : NULL;
	if (numbers && count == 0) (void)location_fail(l, "%s has no backup of `thebes backup`", l->text);
	if (count > 1 && !manifest && !l->has_other_key)
		buf_append_str(&l->why, "; --number chooses an earlier backup");
	json_decref(numbers);
	return manifest;
}

bool manifest_store(struct location *l, json_t *manifest)
{
	uint64_t number = (uint64_t)reply_number(manifest, "number");
	struct buf file = { 0 };
	backup_manifest_encode(&file, manifest, l->key);
	bool is_stored = file.n <= BACKUP_FILE_BYTES_MAX
				 ? location_put(l, MANIFEST_FOLDER, manifest_name_of(number).text, buf_slice(&file))
				 : location_fail(l, "the backup has too many files for one manifest");
	json_t *read = is_stored ? manifest_load(l, number) : NULL;
	bool is_equal =
		read && (json_equal(read, manifest) || location_fail(l, "another backup writes to %s", l->text));
	json_decref(read);
	buf_deinit(&file);
	return is_equal;
}

static json_int_t files_bytes(json_t *files)
{
	json_int_t bytes = 0;
	for (size_t i = 0; i < json_array_size(files); i++) bytes += reply_number(json_array_get(files, i), "bytes");
	return bytes;
}

json_t *manifest_summary(json_t *manifest)
{
	json_t *streams = json_object_get(manifest, "streams");
	json_int_t bytes = reply_number(manifest, "definitions.bytes");
	uint64_t messages = 0;
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		messages += (uint64_t)reply_number(stream, "state.messages");
		bytes += files_bytes(json_object_get(stream, "index")) +
			 files_bytes(json_object_get(stream, "messages"));
	}
	return json_pack("{s:I,s:s,s:s,s:I,s:I,s:I,s:O,s:O*,s:O*}", "number", reply_number(manifest, "number"),
		"started", reply_text(manifest, "started"), "account", reply_text(manifest, "account"), "streams",
		(json_int_t)json_array_size(streams), "messages", (json_int_t)messages, "bytes", bytes, "missing",
		json_object_get(manifest, "missing"), "omitted", json_object_get(manifest, "omitted"), "encrypted",
		json_object_get(manifest, "encrypted"));
}

/* ---- data files ---- */

json_t *data_store(struct location *l, struct slice content)
{
	struct buf bytes = { 0 };
	if (content.n > BACKUP_FILE_BYTES_MAX - 2 * MIB) { /* LZ4 may add a 255th */
		(void)location_fail(l, "a file of the backup would have %s", size_text_of(content.n).text);
		return NULL;
	}
	json_t *file = backup_file_encode(&bytes, content, l->key);
	bool is_stored = location_put(l, DATA_FOLDER, reply_text(file, "name"), buf_slice(&bytes));
	buf_deinit(&bytes);
	if (is_stored) return file;
	json_decref(file);
	return NULL;
}

bool data_load(void *location, const json_t *file, struct buf *content)
{
	const struct location *l = location;
	const char *name = json_string_value(json_object_get(file, "name"));
	struct buf bytes = { 0 };
	bool is_read = location_get(location, DATA_FOLDER, name, &bytes) == OK;
	const char *problem = is_read ? backup_file_decode(buf_slice(&bytes), name, l->key, content) : NULL;
	buf_deinit(&bytes);
	return problem ? location_fail_file(location, DATA_FOLDER, name, "is damaged", problem) : is_read;
}

json_t *definitions_load(struct location *l, json_t *manifest)
{
	json_t *file = json_object_get(manifest, "definitions");
	struct buf content = { 0 };
	const char *problem = NULL;
	json_t *root = data_load(l, file, &content) ? backup_definitions_decode(buf_slice(&content), &problem) : NULL;
	if (problem) (void)location_fail_file(l, DATA_FOLDER, reply_text(file, "name"), "is damaged", problem);
	buf_deinit(&content);
	return root;
}

void walk_explain(struct location *l, const struct backup_walk *w, enum err e)
{
	if (e == ERR_NOT_FOUND)
		(void)location_fail(l, "no file of the backup has message %llu", (unsigned long long)w->seq);
	else if (e != ERR_IO)
		(void)location_fail(l, "its files in the backup have invalid entries");
}

bool saved_stream_verify(struct location *l, json_t *stream, struct progress *p)
{
	struct backup_walk walk;
	struct backup_entry entry;
	enum err e;
	backup_walk_init(&walk, stream, data_load, l);
	p->verb = "verifying";
	progress_begin(p, stream);
	while ((e = backup_walk_next(&walk, &entry)) == OK && entry.item.kind != ARCHIVE_END)
		progress_add(p, entry.item.kind == ARCHIVE_MSG);
	progress_end(p);
	if (e != OK) walk_explain(l, &walk, e);
	backup_walk_deinit(&walk);
	return e == OK;
}

/* ---- removing ---- */

static void files_strike(json_t *unused, json_t *files)
{
	for (size_t i = 0; i < json_array_size(files); i++)
		(void)json_object_del(unused, reply_text(json_array_get(files, i), "name"));
}

static void manifest_strike_files(json_t *unused, json_t *manifest)
{
	json_t *streams = json_object_get(manifest, "streams");
	(void)json_object_del(unused, reply_text(manifest, "definitions.name"));
	for (size_t i = 0; i < json_array_size(streams); i++) {
		files_strike(unused, json_object_get(json_array_get(streams, i), "index"));
		files_strike(unused, json_object_get(json_array_get(streams, i), "messages"));
	}
}

/* Returns true if the newest backup has a stream of the old one, with its sequences, or the old one has no messages. A
 * server that has lost its store has none. */
static bool manifest_is_continued(json_t *old, json_t *last_seqs)
{
	json_t *streams = json_object_get(old, "streams");
	bool has_messages = false;
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		json_int_t now = json_integer_value(json_object_get(last_seqs, reply_text(stream, "name")));
		if (reply_number(stream, "state.messages") == 0) continue;
		if (now >= reply_number(stream, "state.last_seq")) return true;
		has_messages = true;
	}
	return !has_messages;
}

static void manifest_list_last_seqs(json_t *last_seqs, json_t *manifest)
{
	json_t *streams = json_object_get(manifest, "streams");
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		reply_set(last_seqs, reply_text(stream, "name"), json_integer(reply_number(stream, "state.last_seq")));
	}
}

/* Nothing is removed while a manifest that stays cannot be read, because its files are unknown. A bucket has no lock, so
 * its recent files that no manifest names may be those of a backup in progress. */
bool backups_prune(struct location *l, const struct options *o, uint64_t *removed_count)
{
	json_t *unused = location_list(l, DATA_FOLDER), *numbers = unused ? manifest_numbers(l) : NULL;
	json_t *unnamed = json_copy(unused), *last_seqs = json_object();
	size_t count = json_array_size(numbers), old_count = o->keep && count > o->keep ? count - o->keep : 0;
	bool is_good = numbers != NULL;
	for (size_t i = count; is_good && i-- > 0;) {
		uint64_t number = (uint64_t)json_integer_value(json_array_get(numbers, i));
		json_t *manifest = manifest_load(l, number);
		manifest_strike_files(unnamed, manifest);
		if (i == count - 1) manifest_list_last_seqs(last_seqs, manifest);
		bool stays = i >= old_count || l->has_other_key || !manifest_is_continued(manifest, last_seqs);
		if (stays && manifest && i < old_count)
			cli_warn(o,
				"backup %llu stays, because the server has lost all its streams: restore it with "
				"--number %llu, or delete %s/" MANIFEST_FOLDER "/%s",
				(unsigned long long)number, (unsigned long long)number, l->text,
				manifest_name_of(number).text);
		if (stays) manifest_strike_files(unused, manifest);
		is_good = stays ? manifest != NULL : location_remove(l, MANIFEST_FOLDER, manifest_name_of(number).text);
		*removed_count += is_good && !stays;
		json_decref(manifest);
	}
	for (void *at = json_object_iter(unused); is_good && at; at = json_object_iter_next(unused, at)) {
		const char *name = json_object_iter_key(at);
		if (backup_file_name_is_valid(slice_of_str(name)) &&
			!reply_flag(json_object_get(unnamed, name), "is_recent"))
			is_good = location_remove(l, DATA_FOLDER, name);
	}
	json_decref(unused);
	json_decref(unnamed);
	json_decref(last_seqs);
	json_decref(numbers);
	return is_good;
}
