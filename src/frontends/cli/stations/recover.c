/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes station recover`, `thebes catalogue recover`: put a damaged station or catalogue back into service without
 * the lost data (docs/operate/recovery.md). Without --accept-loss they report the loss and change nothing. */
#include "stations/stations.h"

#include <stdio.h>

#include "thebes/base/command_words.h"
#include "thebes/json.h"

enum { RECOVER_SECONDS = 3600 }; /* the server reads and rewrites all intact data */

static json_t *recover_request(struct nats_conn *conn, const struct options *o, const char *subject)
{
	struct options patient = *o;
	patient.timeout_ns = u64_max(o->timeout_ns, SECONDS(RECOVER_SECONDS));
	json_t *answer = api_request(conn, &patient, subject, json_pack("{s:b}", "accept_loss", 1), 0, NULL);
	if (answer && o->json) (void)output_json(answer);
	return answer;
}

/* S11: some reasons for being in doubt mean no loss. Returns true after printing the reason and what to do. */
static bool is_stopped(const struct options *o, json_t *doubt)
{
	if (!json_is_true(json_object_get(doubt, "stopped"))) return false;
	(void)cli_fail(o,
		"%s: nothing of it is lost, so there is nothing to recover. Report it with the server's log; a version "
		"that can apply the entry has all of it again, once the file poison in the store's directory is "
		"removed",
		json_string_value(json_object_get(doubt, "reason")));
	return true;
}

/* ---- printing the loss ---- */

static const char *plural(long long n) { return n == 1 ? "" : "s"; }

static void print_span(struct buf *b, long long first, long long last)
{
	buf_printf(b, "%lld", first);
	if (last > first) buf_printf(b, " to %lld", last);
}

static void recover_print_lost(json_t *loss)
{
	struct buf b = { 0 };
	json_t *ranges = json_object_get(loss, "lost_ranges"), *range;
	size_t i;
	long long lost = json_get_number(loss, "lost");
	json_array_foreach(ranges, i, range)
	{
		buf_append_str(&b, i ? ", " : lost == 1 ? ": sequence " : ": sequences ");
		print_span(&b, json_get_number(range, "first"), json_get_number(range, "last"));
	}
	(void)printf("  lost         %lld message%s%s\n", lost, plural(lost), buf_str(&b));
	buf_deinit(&b);
	if (json_object_get(loss, "unknown_after"))
		(void)printf("               and an unknown number of messages after sequence %lld\n",
			json_get_number(loss, "unknown_after"));
}

/* `loss` is the reply of SURVEY or RECOVER. */
static void print_loss(json_t *loss)
{
	json_t *again = json_object_get(loss, "again");
	recover_print_lost(loss);
	if (again) {
		struct buf b = { 0 };
		long long n = json_get_number(again, "messages");
		print_span(&b, json_get_number(again, "first"), json_get_number(again, "last"));
		(void)printf("  redelivered  up to %lld message%s that may have been acknowledged: sequence%s %s\n", n,
			plural(n), plural(n), buf_str(&b));
		buf_deinit(&b);
	}
	(void)printf("  kept         %lld message%s\n", json_get_number(loss, "kept"),
		plural(json_get_number(loss, "kept")));
	if (json_is_true(json_object_get(loss, "deletions_lost")))
		(void)printf("               and deleted messages, if their deletion was recorded only in the damaged "
			     "place\n");
}

/* ---- stations ---- */

static json_t *stream_recover_try(struct nats_conn *conn, const struct options *o, bool accepts_loss,
	const char *stream, struct api_failure *failure)
{
	struct options patient = *o;
	patient.timeout_ns = u64_max(o->timeout_ns, SECONDS(RECOVER_SECONDS));
	return api_try(conn, &patient, json_pack("{s:b}", "accept_loss", 1), failure, "THEBES.STREAM.%s.%s",
		accepts_loss ? "RECOVER" : "SURVEY", stream);
}

static void recover_answer_print(const struct options *o, const char *what, bool has_leader, json_t *answer)
{
	if (o->json) {
		(void)output_json(answer);
	} else if (option_flag(o, "accept-loss")) {
		print_loss(answer);
		(void)printf("%s is in service again, the next sequence is %lld\n", what,
			json_get_number(answer, "next_seq"));
	} else {
		(void)printf("%s is damaged and %s. A recovery puts it back into service without the lost messages:\n",
			what, has_leader ? "can only be read" : "has no leader");
		print_loss(answer);
	}
}

struct recovery {
	unsigned damaged, failed;
};

static void recover_stream(struct recovery *r, struct nats_conn *conn, const struct options *o,
	const struct station_found *f, unsigned part)
{
	json_t *info = json_array_get(f->infos, part), *doubt = json_object_get(info, "doubt");
	const bool has_leader = !json_get_flag(info, "no_leader");
	if (has_leader && !doubt) return;
	if (is_stopped(o, doubt)) {
		r->failed++;
		return;
	}
	struct api_failure failure;
	struct buf what = { 0 };
	json_t *answer = stream_recover_try(conn, o, option_flag(o, "accept-loss"), f->streams[part], &failure);
	station_found_print(&what, f, f->streams[part]);
	if (answer) {
		r->damaged++;
		recover_answer_print(o, buf_str(&what), has_leader, answer);
	} else if (has_leader) {
		r->failed++;
		(void)cli_fail(o, "%s", failure.text);
	} else if (failure.code != js_error_code(JS_BAD_REQUEST)) { /* else it has elected a leader */
		r->failed++;
		(void)cli_fail(o, "%s has no leader, and was not recovered: %s", buf_str(&what), failure.text);
	}
	buf_deinit(&what);
	json_decref(answer);
}

/* For a stream that had a leader: describes a damaged replica. The leader may find its own damage meanwhile. */
static void recover_check_replicas(struct recovery *r, struct nats_conn *conn, const struct options *o,
	const struct station_found *f, unsigned part)
{
	struct api_failure failure = { 0 };
	json_t *info = json_array_get(f->infos, part);
	if (!conn->info.thebes.n || json_get_number(info, "config.num_replicas") == 1) return;
	json_t *loss = stream_recover_try(conn, o, false, f->streams[part], &failure);
	if (failure.cause == CAUSE_REPLICA_DAMAGED) {
		r->failed++;
		(void)cli_fail(o, "stream %s was not recovered: %s", f->streams[part], failure.text);
	} else if (loss || failure.code == js_error_code(JS_STORE_FAILED)) {
		json_field_set(info, "no_leader", json_true());
		recover_stream(r, conn, o, f, part);
	}
	json_decref(loss);
}

int cli_station_recover(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	struct recovery r = { 0 };
	bool is_found = station_find(&f, conn, o, STATION_FIND_TO_RECOVER);
	for (unsigned i = 0; is_found && i < f.count && !r.failed; i++) recover_stream(&r, conn, o, &f, i);
	const bool is_in_service = is_found && !r.damaged;
	for (unsigned i = 0; is_in_service && i < f.count && !r.failed; i++) recover_check_replicas(&r, conn, o, &f, i);
	station_found_deinit(&f);
	if (!is_found || r.failed) return EXIT_FAILED;
	if (!r.damaged)
		return cli_fail(o, "%s is not in doubt: it is in service, so there is nothing to recover", o->args[0]);
	if (option_flag(o, "accept-loss")) return EXIT_DONE;
	struct buf words = { 0 };
	if (option_flag(o, "exact")) buf_append_str(&words, "--exact");
	words_append_name(&words, o->args[0]);
	(void)cli_fail(o, "nothing was changed. To accept the loss: thebes station recover %s %s",
		WORDS_AND(buf_str(&words), "--accept-loss"));
	buf_deinit(&words);
	return EXIT_FAILED;
}

int cli_catalogue_recover(struct nats_conn *conn, const struct options *o)
{
	json_t *info = api_request(conn, o, "THEBES.CATALOGUE.INFO", NULL, 0, NULL),
	       *doubt = json_object_get(info, "doubt"), *answer = NULL;
	if (info && !doubt) {
		(void)cli_fail(o, "the catalogue is not in doubt, there is nothing to recover");
	} else if (doubt && is_stopped(o, doubt)) {
		/* already printed */
	} else if (doubt && !option_flag(o, "accept-loss")) {
		(void)cli_fail(o,
			"a recovery undoes the lost creations, changes and deletions of stations; data of streams that "
			"the catalogue does not list stays on the disk. To accept that: thebes catalogue recover "
			"--accept-loss (%s)",
			json_string_value(json_object_get(doubt, "reason")));
	} else if (doubt) {
		answer = recover_request(conn, o, "THEBES.CATALOGUE.RECOVER");
		if (answer && !o->json)
			(void)printf("the catalogue is in service again; restart the server to serve the streams that "
				     "were found\n");
	}
	int code = answer ? EXIT_DONE : EXIT_FAILED;
	json_decref(answer);
	json_decref(info);
	return code;
}
