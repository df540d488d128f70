/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the streams that a NAME on the command line means. `orders` is a station (streams orders$1, orders$2, …) or
 * a stream that a NATS client made. Station names ignore case, stream names do not, so a station `pay` and a stream
 * `PAY` may exist side by side: the exact name wins. */
#include "cli_internal.h"

#include "thebes/station.h"

bool name_is_token(const char *name) { return subject_is_literal(slice_of_str(name)) && !strpbrk(name, ".*>"); }

unsigned stream_partition_number(const char *stream)
{
	struct buf name = { 0 };
	unsigned partition;
	station_name_external(&name, slice_of_str(stream), &partition);
	buf_deinit(&name);
	return partition;
}

bool stream_keeps_nothing(json_t *info)
{
	return reply_is(info, "config.retention", "interest") && reply_number(info, "state.consumer_count") == 0;
}

/* Returns 1 with *info set if it exists, 0 if not, -1 after another error, which was printed. */
static int has_stream(struct nats_conn *conn, const struct options *o, const char *stream, json_t **info)
{
	struct api_failure f;
	*info = api_try(conn, o, NULL, &f, "STREAM.INFO.%s", stream);
	if (*info || f.code == API_STREAM_NOT_FOUND) return *info != NULL;
	(void)cli_fail(o, "%s", f.text);
	return -1;
}

static void add_stream(struct station_found *f, const char *stream, json_t *info /* taken */)
{
	f->streams = mem_realloc(f->streams, (f->count + 1) * sizeof *f->streams);
	f->streams[f->count++] = mem_strdup(stream);
	(void)json_array_append_new(f->infos, info);
}

static void drop_streams(struct station_found *f)
{
	while (f->count > 0) mem_free(f->streams[--f->count]);
	(void)json_array_clear(f->infos);
}

/* Adds the partitions of station NAME, also those behind a missing one. Returns like has_stream. */
static int find_partitions(struct station_found *f, struct nats_conn *conn, const struct options *o, const char *name)
{
	struct api_failure failure = { 0 };
	struct buf stream = { 0 };
	if (station_name_problem(slice_of_str(name))) return 0;
	for (unsigned partition = 1; partition <= STATION_PARTITIONS_MAX; partition++) {
		buf_clear(&stream);
		station_name_internal(&stream, slice_of_str(name), partition);
		json_t *info = api_try(conn, o, NULL, &failure, "STREAM.INFO.%s", buf_str(&stream));
		if (info) {
			add_stream(f, buf_str(&stream), info);
			continue;
		}
		if (failure.code != API_STREAM_NOT_FOUND || failure.later_partition <= partition) break;
		if (!f->missing) f->missing = partition;
		partition = failure.later_partition - 1;
	}
	buf_deinit(&stream);
	if (!failure.code || failure.code == API_STREAM_NOT_FOUND) return f->count > 0;
	(void)cli_fail(o, "%s", failure.text);
	return -1;
}

/* Returns true if NAME is in lower case, the form in which stations are shown. */
static bool is_exact_station_name(const char *name)
{
	struct buf internal = { 0 }, external = { 0 };
	station_name_internal(&internal, slice_of_str(name), 0);
	station_name_external(&external, buf_slice(&internal), NULL);
	bool is_exact = slice_eq_str(buf_slice(&external), name);
	buf_deinit(&internal);
	buf_deinit(&external);
	return is_exact;
}

static void refuse_two(const struct options *o, const struct station_found *f)
{
	const char *name = o->args[0];
	(void)cli_fail(o,
		"%s is both a station (stream %s) and a stream that a NATS client created; nothing was changed. Use "
		"'%s' for the station's stream, or --exact %s for the other one",
		name, f->streams[0], f->streams[0], name);
}

static bool station_lookup(
	struct station_found *f, struct nats_conn *conn, const struct options *o, enum station_find_to to)
{
	const char *name = o->args[0];
	int is_station = o->exact ? 0 : find_partitions(f, conn, o, name);
	if (is_station < 0) return false;
	bool is_exact = is_station && is_exact_station_name(name);
	/* For commands that change nothing, an exact station name needs no further check. */
	bool may_be_stream = name_is_token(name) && !(is_exact && to == STATION_FIND_TO_READ);
	json_t *info = NULL;
	int is_stream = may_be_stream ? has_stream(conn, o, name, &info) : 0;
	if (is_stream < 0) return false;
	if (is_stream && is_exact) {
		json_decref(info);
		refuse_two(o, f);
		return false;
	}
	if (is_stream) {
		f->missing = 0;
		drop_streams(f);
		add_stream(f, name, info);
	}
	f->is_station = is_station && !is_stream;
	if (f->is_station) {
		struct buf internal = { 0 }, external = { 0 };
		station_name_internal(&internal, slice_of_str(name), 0);
		station_name_external(&external, buf_slice(&internal), NULL);
		f->name = mem_strdup(buf_str(&external));
		buf_deinit(&internal);
		buf_deinit(&external);
	} else {
		f->name = mem_strdup(name);
	}
	if (f->count == 0)
		(void)cli_fail(o,
			"there is no station %s: `thebes station ls` lists them, `thebes station add %s` creates it",
			name, name);
	return f->count > 0;
}

static void station_found_describe(struct station_found *f, const struct options *o)
{
	struct buf text = { 0 };
	buf_printf(&text, "%s %s", f->is_station ? "station" : "stream", f->name);
	f->label = mem_strdup(buf_str(&text));
	buf_clear(&text);
	if (o->exact) buf_append_str(&text, "--exact ");
	buf_append_shell_word(&text, f->name);
	f->word = mem_strdup(buf_str(&text));
	buf_deinit(&text);
}

bool station_find(struct station_found *f, struct nats_conn *conn, const struct options *o, enum station_find_to to)
{
	*f = (struct station_found) { .infos = json_array() };
	bool good = station_lookup(f, conn, o, to);
	if (good)
		station_found_describe(f, o);
	else
		drop_streams(f);
	if (good && f->missing)
		cli_warn(o,
			"partition %u of %s is missing: restore it from a backup, or create it empty with `thebes "
			"station "
			"add %s --partitions %u`",
			f->missing, f->label, f->word, stream_partition_number(f->streams[f->count - 1]));
	return good;
}

void station_found_deinit(struct station_found *f)
{
	drop_streams(f);
	json_decref(f->infos);
	mem_free(f->streams);
	mem_free(f->name);
	mem_free(f->label);
	mem_free(f->word);
}

void station_found_print(struct buf *to, const struct station_found *f, const char *stream)
{
	if (f->is_station)
		buf_printf(to, "station %s (stream %s)", f->name, stream);
	else
		buf_printf(to, "stream %s", stream);
}
