/* SPDX-License-Identifier: Apache-2.0 */
/* A NAME on the command line may mean a station with several partitions, or a plain stream. This file finds the streams,
 * and the words for them in messages. */
#include "stations/stations.h"

#include "thebes/base/command_words.h"
#include "thebes/partition_count.h"
#include "thebes/station_queue.h"
#include "thebes/hidden_streams.h"

void station_warn_of_hidden(const struct options *o, json_t *result)
{
	struct buf text = { 0 };
	if (!json_get_count(result, HIDDEN_STREAMS_KEY)) return;
	hidden_streams_describe(&text, json_get_count(result, HIDDEN_STREAMS_KEY));
	cli_warn(o, "%s. To get them back, " HIDDEN_STREAMS_REMEDY, buf_str(&text));
	buf_deinit(&text);
}

static void station_fail_as_queue(const struct options *o)
{
	(void)cli_fail(o,
		"%s is not a queue: `thebes queue ls` lists the queues, and `thebes station` manages other stations",
		o->args[0]);
}

void station_find_fail(const struct options *o, json_t *result, const struct api_failure *failure)
{
	const char *name = o->args[0], *stream = json_get_text(result, "stream");
	const char *noun = o->family == FAMILY_STATION ? "station" : "queue";
	if (reply_is_error(result, JS_STATION_AMBIGUOUS))
		(void)cli_fail(o,
			"%s is both a station (stream %s) and a stream that a NATS client created; nothing was "
			"changed. Use "
			"'%s' for the station's stream, or --exact %s for the other one",
			name, stream, stream, name);
	else if (reply_is_error(result, JS_STATION_NOT_FOUND))
		(void)cli_fail(o, "there is no %s %s: `thebes %s ls` lists them, `thebes %s add %s` creates it", noun,
			name, noun, noun, name);
	else if (reply_is_error(result, JS_QUEUE_IS_STATION))
		station_fail_as_queue(o);
	else
		(void)cli_fail(o, "%s", failure->text);
	station_warn_of_hidden(o, result);
}

static void station_found_take(struct station_found *f, json_t *result)
{
	f->infos = json_incref(json_object_get(result, "partitions"));
	f->count = (unsigned)json_array_size(f->infos);
	f->streams = mem_alloc(f->count * sizeof *f->streams);
	for (unsigned i = 0; i < f->count; i++)
		f->streams[i] = mem_strdup(json_get_text(json_array_get(f->infos, i), "config.name"));
	f->missing = (unsigned)json_get_number(result, "missing_partition");
	f->lack = json_object();
	partial_copy(f->lack, result);
	f->is_station = json_get_flag(result, "is_station");
	f->name = mem_strdup(json_get_text(result, "station"));
}

/* A partition without a leader shows no settings. */
static bool station_may_be_queue(const struct station_found *f)
{
	json_t *info = infos_first_led(f->infos);
	return f->is_station && (json_get_flag(info, "no_leader") || stream_is_queue(info));
}

void station_found_describe(struct station_found *f, const struct options *o, enum command_family family)
{
	struct buf text = { 0 };
	mem_free(f->label);
	mem_free(f->word);
	f->noun = family != FAMILY_STATION && station_may_be_queue(f) ? "queue" : "station";
	buf_printf(&text, "%s %s", f->is_station ? f->noun : "stream", f->name);
	f->label = mem_strdup(buf_str(&text));
	buf_clear(&text);
	if (option_is_given(o, "exact")) buf_append_str(&text, "--exact ");
	words_append_name(&text, f->name);
	f->word = mem_strdup(buf_str(&text));
	buf_deinit(&text);
}

bool station_found_init(
	struct station_found *f, const struct options *o, json_t *result, const struct api_failure *failure)
{
	bool good = !failure->code && json_array_size(json_object_get(result, "partitions")) > 0;
	*f = (struct station_found) { 0 };
	if (good) {
		station_found_take(f, result);
		station_found_describe(f, o, o->family);
	} else {
		station_find_fail(o, result, failure);
	}
	json_decref(result);
	if (good && o->family == FAMILY_QUEUE && !station_may_be_queue(f)) {
		station_fail_as_queue(o);
		return false;
	}
	if (good && f->missing)
		cli_warn(o,
			"partition %u of %s is missing: restore it from a backup, or create it empty with `thebes "
			"station "
			"add %s --partitions %u`",
			f->missing, f->label, f->word,
			(unsigned)u64_max(stream_partition_number(f->streams[f->count - 1]),
				partition_count_of_json(json_object_get(json_array_get(f->infos, 0), "config"))));
	return good;
}

static const struct find_purpose {
	bool is_change, finds_leaderless;
	const char *right; /* that the command needs */
	const char *flag;  /* of STATION.INFO, with which a refusal says how to grant that right */
} find_purposes[] = {
	[STATION_FIND_TO_READ_PART] = { false, false, "read", NULL },
	[STATION_FIND_TO_READ] = { false, false, "read", NULL },
	[STATION_FIND_TO_WRITE] = { false, false, "write", "to_write" },
	[STATION_FIND_TO_CHANGE] = { true, false, "read", NULL },
	[STATION_FIND_TO_CHANGE_AS_WRITER] = { true, false, "write", "to_write" },
	[STATION_FIND_TO_MANAGE] = { true, false, "manage", "to_manage" },
	[STATION_FIND_TO_ADMINISTER] = { true, false, "administer", NULL },
	[STATION_FIND_TO_REMOVE] = { true, true, "manage", "to_manage" },
	[STATION_FIND_TO_RECOVER] = { true, true, "administer", NULL },
};

/* In the -ERR for a denied lookup, which has no members: `(missing right: "read or write station NAME (…)")`. */
#define ANY_RIGHT "read or write station "

/* Only the server knows the user's lists, which the command for a grant repeats. Returns false if it names no right. */
static bool station_find_ask_for_grant(
	struct api_failure *failure, struct nats_conn *conn, const struct options *o, const char *flag)
{
	struct api_failure asked;
	json_t *body = station_body(o);
	json_field_set(body, flag, json_true());
	json_decref(station_request(conn, o, REQUEST_STATION_INFO, body, &asked));
	if (asked.code != API_DENIED || !*asked.right || strcmp(asked.right, "any") == 0) return false;
	*failure = asked;
	return true;
}

/* Every right allows finding a station, and the server's refusal advises the one to read. To a command that needs another,
 * that would expose the messages, and not help. */
static void station_find_narrow_right(struct api_failure *failure, struct nats_conn *conn, const struct options *o,
	const struct find_purpose *purpose)
{
	const char *at = strstr(failure->text, ANY_RIGHT);
	if (!at || (purpose->flag && station_find_ask_for_grant(failure, conn, o, purpose->flag))) return;

	struct buf text = {};
	const char *name = at + strlen(ANY_RIGHT);
	const size_t kept = strcmp(purpose->right, "read") == 0 ? strlen(name) : strcspn(name, " ");
	buf_printf(&text, "%.*s%s station %.*s", (int)(at - failure->text), failure->text, purpose->right, (int)kept,
		name);
	(void)snprintf(failure->text, sizeof failure->text, "%s", buf_str(&text));
	buf_deinit(&text);
}

static void queue_note_name(void *names, json_t *report)
{
	json_field_set(names, json_get_text(report, "queue"), json_true());
}

/* Without any leader, only the list of all streams shows whether a station is a queue. */
static bool station_confirm_queue(const struct station_found *f, struct nats_conn *conn, const struct options *o)
{
	struct api_failure failure;
	if (o->family != FAMILY_QUEUE || !json_get_flag(infos_first_led(f->infos), "no_leader")) return true;
	json_t *names = json_object();
	json_t *list = station_request_pages(
		conn, o, REQUEST_QUEUE_LIST, json_pack("{s:b}", "partial", true), queue_note_name, names, &failure);
	const bool is_listed = json_object_get(names, f->name) != NULL;
	json_decref(names);

	if (!is_listed && (failure.code || json_get_flag(list, "restricted")))
		(void)cli_fail(o,
			"%s has no leader, so it is not known to be a queue: `thebes station rm %s` removes it in any "
			"case",
			f->name, f->word);
	else if (!is_listed)
		station_fail_as_queue(o);
	json_decref(list);
	return is_listed;
}

/* Producers and consumers have the shortest allow lists, and the server logs each denied request. So this process runs
 * the operation. */
bool station_find(struct station_found *f, struct nats_conn *conn, const struct options *o, enum station_find_to to)
{
	struct api_failure failure;
	json_t *body = station_body(o);
	const struct find_purpose *purpose = &find_purposes[to];
	json_field_set(body, "unambiguous", json_boolean(purpose->is_change));
	if (purpose->finds_leaderless && conn->info.thebes.n) json_field_set(body, "leaderless", json_true());
	if (to == STATION_FIND_TO_READ_PART) json_field_set(body, "partial", json_true());
	json_t *result = station_request_here(conn, o, REQUEST_STATION_INFO, body, &failure);
	if (failure.code) station_find_narrow_right(&failure, conn, o, purpose);
	return station_found_init(f, o, result, &failure) && station_confirm_queue(f, conn, o);
}

void station_found_deinit(struct station_found *f)
{
	while (f->count > 0) mem_free(f->streams[--f->count]);
	json_decref(f->infos);
	json_decref(f->lack);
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
