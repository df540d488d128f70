/* SPDX-License-Identifier: Apache-2.0 */
/* Stores, loads, verifies and removes the manifests and data files of a location. */
#include "backup.h"

#include <stdlib.h>

enum { NUMBER_DIGITS = 8 };
#define ENCRYPTED_SUFFIX ".encrypted"

struct file_name {
	char text[BACKUP_NAME_BYTES + sizeof ENCRYPTED_SUFFIX];
};

static struct file_name manifest_name_of(uint64_t number, bool is_encrypted)
{
	struct file_name name;
	(void)snprintf(name.text, sizeof name.text, "%0*llu%s", NUMBER_DIGITS, (unsigned long long)number,
		is_encrypted ? ENCRYPTED_SUFFIX : "");
	return name;
}

static struct file_name data_name_of(const struct location *l, const char *digest)
{
	struct file_name name;
	(void)snprintf(
		name.text, sizeof name.text, "%.*s%s", BACKUP_NAME_BYTES, digest, l->key ? ENCRYPTED_SUFFIX : "");
	return name;
}

/* Returns the name without the suffix of this kind of backup; empty if it lacks the suffix. */
static struct slice file_name_stem(const char *text, bool is_encrypted)
{
	const struct slice name = slice_of_str(text), suffix = is_encrypted ? SLICE(ENCRYPTED_SUFFIX) : SLICE("");
	bool has_suffix = name.n > suffix.n && slice_eq(slice_from(name, name.n - suffix.n), suffix);
	return slice_first(name, has_suffix ? name.n - suffix.n : 0);
}

static int numbers_compare(const void *a, const void *b)
{
	uint64_t x = le64_get(a), y = le64_get(b);
	return x < y ? -1 : x > y;
}

static json_t *numbers_of_files(json_t *files, bool is_encrypted)
{
	struct buf found = { 0 };
	for (void *at = json_object_iter(files); at; at = json_object_iter_next(files, at)) {
		struct slice name = file_name_stem(json_object_iter_key(at), is_encrypted);
		uint64_t number;
		if (name.n == NUMBER_DIGITS && slice_to_u64(name, &number) == OK && number)
			buf_append_le64(&found, number);
	}
	json_t *numbers = json_array();
	if (found.n) qsort(found.p, found.n / sizeof(uint64_t), sizeof(uint64_t), numbers_compare);
	for (size_t at = 0; at < found.n; at += sizeof(uint64_t))
		(void)json_array_append_new(numbers, json_integer((json_int_t)le64_get(found.p + at)));
	buf_deinit(&found);
	return numbers;
}

static uint64_t numbers_last(json_t *numbers) /* 0: none */
{
	return (uint64_t)json_integer_value(json_array_get(numbers, json_array_size(numbers) - 1));
}

/* Like manifest_numbers, without regard to the other kind. */
static json_t *manifest_numbers_own(struct location *l)
{
	json_t *files = location_list(l, MANIFEST_FOLDER), *numbers = files ? numbers_of_files(files, l->key) : NULL;
	json_decref(files);
	return numbers;
}

json_t *manifest_numbers(struct location *l, bool writes)
{
	json_t *files = location_list(l, MANIFEST_FOLDER);
	if (!files) return NULL;
	json_t *numbers = numbers_of_files(files, l->key), *others = numbers_of_files(files, !l->key);
	const uint64_t other = numbers_last(others);
	json_decref(others);
	json_decref(files);
	if (other == 0) return numbers;
	if (json_array_size(numbers) && (l->key || !writes)) {
		cli_warn(l->options, "%s also has %s", l->text,
			l->key ? "plain backups, which anybody can read and --keep does not remove"
			       : "encrypted backups, which need --key-file");
		return numbers;
	}
	json_decref(numbers);
	l->problem = (struct backup_problem) { l->key ? BACKUP_NEEDS_NO_KEY : BACKUP_LACKS_KEY, .is_of_key = true };
	(void)location_fail_file(
		l, MANIFEST_FOLDER, manifest_name_of(other, !l->key).text, "cannot be used", l->problem.text);
	return NULL;
}

json_t *manifest_load(struct location *l, uint64_t number)
{
	const struct file_name name = manifest_name_of(number, l->key);
	struct buf file = { 0 };
	struct backup_problem problem = { 0 };
	bool is_read = location_get(l, MANIFEST_FOLDER, name.text, &file) == OK;
	json_t *manifest = is_read ? backup_manifest_decode(buf_slice(&file), number, l->key, &problem) : NULL;
	l->problem = problem;
	if (problem.text) (void)location_fail_file(l, MANIFEST_FOLDER, name.text, "cannot be used", problem.text);
	if (manifest) json_field_set(manifest, "number", json_integer((json_int_t)number));
	buf_deinit(&file);
	return manifest;
}

json_t *manifest_choose(struct location *l, const struct options *o)
{
	json_t *numbers = manifest_numbers(l, false);
	if (!numbers) return NULL;
	const bool is_chosen = option_is_given(o, "number");
	const size_t count = json_array_size(numbers);
	const uint64_t number = is_chosen ? option_number(o, "number") : numbers_last(numbers);
	json_decref(numbers);
	if (!is_chosen && count == 0) {
		(void)location_fail(l, "%s has no backup of `thebes backup`", l->text);
		return NULL;
	}
	json_t *manifest = manifest_load(l, number);
	if (manifest || l->problem.is_of_key) return manifest;
	if (is_chosen)
		buf_printf(&l->why, "; `thebes backups ls %s` lists the backups", l->text);
	else if (count > 1)
		buf_append_str(&l->why, "; --number chooses an earlier backup");
	return NULL;
}

/* A bucket has no lock. Another run may have taken the number, or removed files that this one has taken over. */
static bool manifest_is_next(struct location *l, uint64_t number)
{
	json_t *numbers = manifest_numbers_own(l);
	bool is_next = numbers && (numbers_last(numbers) < number ||
					  location_fail(l, "another backup was written to %s meanwhile", l->text));
	json_decref(numbers);
	return is_next;
}

bool manifest_store(struct location *l, json_t *manifest)
{
	uint64_t number = (uint64_t)json_get_number(manifest, "number");
	struct buf file = { 0 };
	backup_manifest_encode(&file, manifest, l->key);
	bool is_stored = file.n <= BACKUP_FILE_BYTES_MAX
				 ? manifest_is_next(l, number) &&
					   location_put(l, MANIFEST_FOLDER, manifest_name_of(number, l->key).text,
						   buf_slice(&file))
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
	for (size_t i = 0; i < json_array_size(files); i++) bytes += json_get_number(json_array_get(files, i), "bytes");
	return bytes;
}

json_t *manifest_summary(json_t *manifest)
{
	json_t *streams = json_object_get(manifest, "streams");
	json_int_t bytes = json_get_number(manifest, "definitions.bytes");
	uint64_t messages = 0;
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		messages += (uint64_t)json_get_number(stream, "state.messages");
		bytes += files_bytes(json_object_get(stream, "index")) +
			 files_bytes(json_object_get(stream, "messages"));
	}
	return json_pack("{s:I,s:s,s:s,s:I,s:I,s:I,s:O,s:O*,s:O*}", "number", json_get_number(manifest, "number"),
		"started", json_get_text(manifest, "started"), "account", json_get_text(manifest, "account"), "streams",
		(json_int_t)json_array_size(streams), "messages", (json_int_t)messages, "bytes", bytes, "missing",
		json_object_get(manifest, "missing"), "omitted", json_object_get(manifest, "omitted"), "encrypted",
		json_object_get(manifest, "encrypted"));
}

/* ---- data files ---- */

json_t *data_list(struct location *l)
{
	json_t *all = location_list(l, DATA_FOLDER), *own = all ? json_object() : NULL;
	for (void *at = json_object_iter(all); at; at = json_object_iter_next(all, at)) {
		const struct slice name = file_name_stem(json_object_iter_key(at), l->key);
		if (backup_file_name_is_valid(name))
			(void)json_object_setn(own, (const char *)name.p, name.n, json_object_iter_value(at));
	}
	json_decref(all);
	return own;
}

json_t *data_store(struct location *l, struct slice content)
{
	struct buf bytes = { 0 };
	if (content.n > BACKUP_FILE_BYTES_MAX - 2 * MIB) { /* LZ4 may add a 255th */
		(void)location_fail(l, "a file of the backup would have %s", size_text_of(content.n).text);
		return NULL;
	}
	json_t *file = backup_file_encode(&bytes, content, l->key);
	bool is_stored =
		location_put(l, DATA_FOLDER, data_name_of(l, json_get_text(file, "name")).text, buf_slice(&bytes));
	buf_deinit(&bytes);
	if (is_stored) return file;
	json_decref(file);
	return NULL;
}

bool data_load(void *location, const json_t *file, struct buf *content)
{
	const struct location *l = location;
	const char *digest = json_string_value(json_object_get(file, "name"));
	const struct file_name name = data_name_of(l, digest);
	struct buf bytes = { 0 };
	bool is_read = location_get(location, DATA_FOLDER, name.text, &bytes) == OK;
	const char *problem = is_read ? backup_file_decode(buf_slice(&bytes), digest, l->key, content) : NULL;
	buf_deinit(&bytes);
	return problem ? location_fail_file(location, DATA_FOLDER, name.text, "is damaged", problem) : is_read;
}

json_t *definitions_load(struct location *l, json_t *manifest)
{
	json_t *file = json_object_get(manifest, "definitions");
	struct buf content = { 0 };
	const char *problem = NULL;
	json_t *root = data_load(l, file, &content) ? backup_definitions_decode(buf_slice(&content), &problem) : NULL;
	if (problem)
		(void)location_fail_file(
			l, DATA_FOLDER, data_name_of(l, json_get_text(file, "name")).text, "is damaged", problem);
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

#define REFUSED_WORDS "a restore would refuse it: %s"

bool saved_check_init(struct saved_check *c, struct location *l, json_t *stream)
{
	struct js_error e;
	char *config = json_dumps(json_object_get(stream, "config"), JSON_COMPACT);
	*c = (struct saved_check) { .check.config = &c->config };
	const bool is_valid = stream_config_parse(&c->config, slice_of_str(config), &e);
	free(config);
	return is_valid || location_fail(l, REFUSED_WORDS, e.text);
}

bool saved_check_item(struct saved_check *c, struct location *l, const struct archive_item *item)
{
	struct consumer_backup consumer = { 0 };
	const bool is_accepted = archive_check_item(&c->check, item, &consumer);
	consumer_backup_deinit(&consumer);
	return is_accepted || location_fail(l, REFUSED_WORDS, c->check.refusal);
}

void saved_check_deinit(struct saved_check *c) { stream_config_deinit(&c->config); }

bool saved_stream_verify(struct location *l, json_t *stream, struct progress *p)
{
	struct backup_walk walk;
	struct backup_entry entry = { 0 };
	struct saved_check check;
	bool is_good = saved_check_init(&check, l, stream);
	backup_walk_init(&walk, stream, data_load, l);
	p->verb = "verifying";
	progress_begin(p, stream);
	while (is_good && entry.item.kind != ARCHIVE_END) {
		const enum err e = backup_walk_next(&walk, &entry);
		if (e != OK) walk_explain(l, &walk, e);
		is_good = e == OK && saved_check_item(&check, l, &entry.item);
		progress_add(p, is_good && entry.item.kind == ARCHIVE_MSG);
	}
	progress_end(p);
	backup_walk_deinit(&walk);
	saved_check_deinit(&check);
	return is_good;
}

/* ---- removing ---- */

static void files_strike(json_t *unused, json_t *files)
{
	for (size_t i = 0; i < json_array_size(files); i++)
		(void)json_object_del(unused, json_get_text(json_array_get(files, i), "name"));
}

static void manifest_strike_files(json_t *unused, json_t *manifest)
{
	json_t *streams = json_object_get(manifest, "streams");
	(void)json_object_del(unused, json_get_text(manifest, "definitions.name"));
	for (size_t i = 0; i < json_array_size(streams); i++) {
		files_strike(unused, json_object_get(json_array_get(streams, i), "index"));
		files_strike(unused, json_object_get(json_array_get(streams, i), "messages"));
	}
}

/* Returns true if the stream was created again: it has other messages under the old one's sequences. */
static bool stream_is_replaced(json_t *old, json_t *now)
{
	return json_get_number(now, "state.messages") > 0 &&
	       json_get_number(now, "state.first_seq") <= json_get_number(old, "state.last_seq") &&
	       json_get_time_ns(now, "state.first_ts") > json_get_time_ns(old, "state.last_ts") &&
	       !json_field_is(now, "created", json_get_text(old, "created"));
}

/* Returns true if the newest backup has a stream of the old one, with its sequences, or the old one has no messages. A
 * server that has lost its store has none. */
static bool manifest_is_continued(json_t *old, json_t *newest_streams)
{
	json_t *streams = json_object_get(old, "streams");
	bool has_messages = false;
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		json_t *now = json_object_get(newest_streams, json_get_text(stream, "name"));
		if (json_get_number(stream, "state.messages") == 0) continue;
		if (json_get_number(now, "state.last_seq") >= json_get_number(stream, "state.last_seq") &&
			!stream_is_replaced(stream, now))
			return true;
		has_messages = true;
	}
	return !has_messages;
}

static bool manifest_omits(json_t *manifest, json_t *what)
{
	json_t *omitted = json_object_get(manifest, "omitted");
	for (size_t i = 0; i < json_array_size(omitted); i++)
		if (json_equal(json_array_get(omitted, i), what)) return true;
	return false;
}

/* Returns why the newest backup cannot take the place of the old one; NULL if it can. */
static const char *manifest_reason_to_stay(json_t *old, json_t *newest, json_t *newest_streams)
{
	json_t *omitted = json_object_get(newest, "omitted");
	if (!manifest_is_continued(old, newest_streams)) return "the server has lost all its streams";
	for (size_t i = 0; i < json_array_size(omitted); i++)
		if (!manifest_omits(old, json_array_get(omitted, i)))
			return "the newest one lacks its users or definitions";
	return NULL;
}

json_t *manifest_streams_by_name(json_t *manifest)
{
	json_t *streams = json_object_get(manifest, "streams"), *by_name = json_object();
	for (size_t i = 0; i < json_array_size(streams); i++)
		(void)json_object_set(
			by_name, json_get_text(json_array_get(streams, i), "name"), json_array_get(streams, i));
	return by_name;
}

/* Nothing more is removed after a manifest that cannot be read, because its files and its worth are unknown. Only an old
 * one that is certainly damaged goes. A bucket has no lock, so its recent files that no manifest names may be those of a
 * backup in progress. */
bool backups_prune(struct location *l, json_t *newest, uint64_t *removed_count)
{
	const struct options *o = l->options;
	json_t *unused = data_list(l), *numbers = unused ? manifest_numbers_own(l) : NULL;
	json_t *unnamed = json_copy(unused), *newest_streams = manifest_streams_by_name(newest);
	uint64_t complete_count = 0; /* of the newer backups */
	bool is_good = numbers && (numbers_last(numbers) == (uint64_t)json_get_number(newest, "number") ||
					  location_fail(l, "the list of %s does not end with this backup", l->text));
	for (size_t i = json_array_size(numbers); is_good && i-- > 0;) {
		const bool is_old = option_number(o, "keep") && complete_count >= option_number(o, "keep");
		uint64_t number = (uint64_t)json_integer_value(json_array_get(numbers, i));
		const struct file_name name = manifest_name_of(number, l->key);
		json_t *manifest = manifest_load(l, number);
		const char *reason =
			manifest && is_old ? manifest_reason_to_stay(manifest, newest, newest_streams) : NULL;
		bool stays = !is_old || reason || (!manifest && !l->problem.is_damage);
		complete_count += json_array_size(json_object_get(manifest, "missing")) == 0;
		manifest_strike_files(unnamed, manifest);
		if (reason)
			cli_warn(o,
				"backup %llu stays, because %s: restore it with --number %llu, or delete "
				"%s/" MANIFEST_FOLDER "/%s",
				(unsigned long long)number, reason, (unsigned long long)number, l->text, name.text);
		if (stays) manifest_strike_files(unused, manifest);
		is_good = stays ? manifest != NULL : location_remove(l, MANIFEST_FOLDER, name.text);
		*removed_count += is_good && !stays;
		json_decref(manifest);
	}
	for (void *at = json_object_iter(unused); is_good && at; at = json_object_iter_next(unused, at)) {
		const char *name = json_object_iter_key(at);
		if (!json_get_flag(json_object_get(unnamed, name), "is_recent"))
			is_good = location_remove(l, DATA_FOLDER, data_name_of(l, name).text);
	}
	json_decref(unused);
	json_decref(unnamed);
	json_decref(newest_streams);
	json_decref(numbers);
	return is_good;
}
