/* SPDX-License-Identifier: Apache-2.0 */
/* Saves a group of streams whose states must fit together. After a failure all of them are cut again, and what has
 * arrived is the base of the next attempt. So is an archive that lacks messages because they were erased meanwhile: the
 * next one takes less time, and so is less likely to meet an erasure.
 *
 *   cut all ─> receive each ─> verify each ─> manifest */
#include "backup.h"

#include "thebes/internal_streams.h"

enum { STREAM_ATTEMPTS_MAX = 4, ERASED_ATTEMPTS_MAX = 8 };

struct group_run {
	struct transfer *transfer; /* borrowed, like the next two */
	json_t *present, *manifest;
	struct stream_job *jobs; /* owned */
	size_t count;
	size_t number_before; /* of its first stream in the progress */
};

void backup_warn_of_internal(const struct transfer *t, const char *name)
{
	cli_warn(t->options, "the backup has no %s: that internal stream needs a management user", name);
}

/* One stream that cannot be read must not leave all others without a backup. */
bool manifest_note_failure(struct transfer *t, json_t *manifest, const char *name)
{
	if (t->conn->is_broken) return false;
	if (t->failure.code == API_STREAM_NOT_FOUND) return true; /* removed meanwhile */
	if (stream_name_is_reserved(slice_of_str(name)) &&
		(t->failure.code == API_DENIED || transfer_has_failed_with(t, JS_STATION_DENIED))) {
		backup_warn_of_internal(t, name);
		return true;
	}
	cli_warn(t->options, "stream %s is not saved: %s", name, t->failure.text);
	(void)json_array_append_new(json_object_get(manifest, "missing"), json_string(name));
	return true;
}

/* ---- one attempt ---- */

/* Reads only the files that this backup has written. The others must be there, with their size. */
static bool group_verify_quickly(const struct group_run *g, const struct stream_job *j)
{
	json_t *files = json_copy(json_object_get(j->saved, "messages")), *old = json_object();
	json_t *base_files = json_object_get(j->base, "messages");
	struct buf content = { 0 };
	bool is_good = true;
	(void)json_array_extend(files, json_object_get(j->saved, "index"));
	for (size_t i = 0; i < json_array_size(base_files); i++)
		json_field_set(old, json_get_text(json_array_get(base_files, i), "name"), json_true());
	for (size_t i = 0; is_good && i < json_array_size(files); i++) {
		json_t *file = json_array_get(files, i);
		const char *name = json_get_text(file, "name");
		is_good = (json_object_get(old, name) && json_get_number(json_object_get(g->present, name), "bytes") ==
								 json_get_number(file, "bytes")) ||
			  data_load(&g->transfer->location, file, &content);
	}
	buf_deinit(&content);
	json_decref(files);
	json_decref(old);
	return is_good;
}

static bool group_verify_stream(const struct group_run *g, struct stream_job *j)
{
	struct transfer *t = g->transfer;
	if (option_flag(t->options, "quick") ? group_verify_quickly(g, j)
					     : saved_stream_verify(&t->location, j->saved, &t->progress))
		return true;
	(void)transfer_fail(t, "%s", buf_str(&t->location.why));
	if (j->base) t->failure.code = SAVE_BASE_UNUSABLE;
	return false;
}

static bool group_receive_stream(const struct group_run *g, struct stream_job *j)
{
	struct transfer *t = g->transfer;
	uint64_t written_before = t->written_bytes;
	bool is_saved = (j->snapshot || stream_cut(t, j)) && stream_save(t, j);
	stream_job_release(t, j);
	j->written_bytes += t->written_bytes - written_before;
	return is_saved;
}

/* Returns the first stream for which the step fails, or NULL. */
static struct stream_job *group_each(
	const struct group_run *g, bool (*step)(const struct group_run *, struct stream_job *))
{
	for (size_t i = 0; i < g->count; i++) {
		g->transfer->progress.stream_number = g->number_before + i + 1;
		if (!g->jobs[i].is_given_up && !step(g, &g->jobs[i])) return &g->jobs[i];
	}
	return NULL;
}

static bool group_lacks_erased(const struct group_run *g)
{
	for (size_t i = 0; i < g->count; i++)
		if (g->jobs[i].saved && g->jobs[i].erased_count) return true;
	return false;
}

/* ---- the next attempt ---- */

static void group_rewind(const struct group_run *g)
{
	for (struct stream_job *j = g->jobs; j < g->jobs + g->count; j++) {
		stream_job_release(g->transfer, j);
		if (!j->saved) continue;
		json_decref(j->base);
		j->base = j->saved;
		j->saved = NULL;
	}
}

/* Returns true if another attempt may succeed. Otherwise t->failure has the reason. */
static bool job_prepare_retry(struct transfer *t, struct stream_job *j)
{
	bool has_attempts = ++j->failure_count < STREAM_ATTEMPTS_MAX;
	if (t->failure.code == SAVE_BASE_UNUSABLE && has_attempts) {
		cli_warn(t->options, "stream %s is saved in full: %s", stream_job_name(j), t->failure.text);
		json_decref(j->base);
		j->base = NULL;
		return true;
	}
	if (t->failure.code != API_UNAVAILABLE && t->failure.code != API_NO_REPLY &&
		!transfer_has_failed_with(t, JS_INSUFFICIENT_RESOURCES))
		return false;
	const struct api_failure first = t->failure;
	json_t *info = transfer_request(t, NULL, "STREAM.INFO.%s", stream_job_name(j)); /* waits for a leader */
	if (!info) return false;
	const char *problem = json_get_text(info, "tier.trouble");
	(void)transfer_fail(
		t, "its leader does not send it%s%s (%s)", *problem ? "; its tier fails at " : "", problem, first.text);
	json_decref(info);
	return has_attempts;
}

/* Returns false if the connection is lost, or the backup needs a key. */
static bool group_run_attempts(const struct group_run *g)
{
	struct transfer *t = g->transfer;
	for (unsigned erased_attempts = 1;;) {
		struct stream_job *failed = streams_cut(t, g->jobs, g->count);
		if (!failed) failed = group_each(g, group_receive_stream);
		bool is_repeated = !failed && group_lacks_erased(g) && erased_attempts++ < ERASED_ATTEMPTS_MAX;
		if (!failed && !is_repeated) failed = group_each(g, group_verify_stream);
		if (!failed && !is_repeated) return true;
		group_rewind(g);
		if (t->conn->is_broken || !backup_check_encryption(t)) return false;
		if (!failed || job_prepare_retry(t, failed)) continue;
		failed->is_given_up = true;
		if (!manifest_note_failure(t, g->manifest, stream_job_name(failed))) return false;
	}
}

/* ---- the group ---- */

static void group_add_to_manifest(const struct group_run *g, const struct stream_job *j)
{
	const struct options *o = g->transfer->options;
	if (j->erased_count)
		cli_warn(o, "stream %s is saved without %llu messages that were erased while it was read",
			stream_job_name(j), (unsigned long long)j->erased_count);
	if (!o->json)
		output_line("saved %s: %lld messages, %s written", stream_job_name(j),
			json_get_number(j->saved, "state.messages"), size_text_of(j->written_bytes).text);
	(void)json_array_append(json_object_get(g->manifest, "streams"), j->saved);
}

bool group_save(struct transfer *t, json_t *infos, json_t *bases, json_t *present, json_t *manifest)
{
	struct group_run g = { t, present, manifest, NULL, json_array_size(infos), t->progress.stream_number };
	g.jobs = mem_zalloc(g.count * sizeof *g.jobs);
	for (size_t i = 0; i < g.count; i++) {
		struct stream_job *j = &g.jobs[i];
		j->info = json_array_get(infos, i);
		json_t *base = json_object_get(bases, stream_job_name(j));
		if (json_field_is(base, "created", json_get_text(j->info, "created"))) j->base = json_incref(base);
	}
	bool is_connected = group_run_attempts(&g);
	for (struct stream_job *j = g.jobs; j < g.jobs + g.count; j++) {
		if (j->saved) group_add_to_manifest(&g, j);
		json_decref(j->base);
		json_decref(j->saved);
		buf_deinit(&j->hold);
	}
	t->progress.stream_number = g.number_before + g.count;
	mem_free(g.jobs);
	return is_connected;
}
