/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes cluster recover`: continues the catalogue and the streams that have lost their majority. Without --accept-loss
 * it reports what may be missing, and changes nothing. */
#include "command.h"

#include <stdio.h>

#include "thebes/base/command_words.h"

enum { IDLE_POLLS_MAX = 100 }; /* without a recovery in progress */
enum { NOTICE_POLLS = 20 };

static json_t *groups_request(struct nats_conn *conn, const struct options *o, bool accepts_loss, int64_t skip_count)
{
	json_t *body = json_pack("{s:b,s:I}", "accept_loss", accepts_loss, "skip_sequences", (json_int_t)skip_count);
	json_t *answer = cluster_request(conn, o, "THEBES.CLUSTER.RECOVER", body);
	json_t *groups = json_incref(json_object_get(answer, "groups"));
	json_decref(answer);
	return groups;
}

static size_t groups_count(json_t *groups, const char *state)
{
	json_t *group;
	size_t i, count = 0;
	json_array_foreach(groups, i, group) count += json_field_is(group, "state", state);
	return count;
}

/* Returns true while a node reads the replicas of a stream, to repair it or to find out what is lost. */
static bool groups_are_being_checked(json_t *groups)
{
	json_t *group;
	size_t i;
	json_array_foreach(groups, i, group) if (json_get_field(group, "checking")) return true;
	return false;
}

static void damage_print(json_t *group)
{
	json_t *range;
	size_t i;
	if (json_get_number(group, "lost") == 0) {
		if (json_get_field(group, "damaged"))
			(void)printf(json_get_field(group, "lost")
					     ? "  That replica is damaged, and the other replicas have the messages "
					       "that it lacks.\n"
					     : "  That replica is damaged: what cannot be read from it is lost too.\n");
		return;
	}
	(void)printf("  Lost, because they are damaged on every replica: %lld message%s, sequence",
		json_get_number(group, "lost"), json_get_number(group, "lost") == 1 ? "" : "s");
	json_array_foreach(json_object_get(group, "lost_ranges"), i, range)
	{
		(void)printf("%s %lld", i ? "," : "", json_get_number(range, "first"));
		if (json_get_number(range, "last") > json_get_number(range, "first"))
			(void)printf(" to %lld", json_get_number(range, "last"));
	}
	(void)printf(".\n");
}

static void loss_print(const struct options *o, json_t *group)
{
	(void)printf("can continue from its replica on node %s.\n", json_get_text(group, "node"));
	if (json_get_field(group, "catalogue"))
		(void)printf("  Streams that were created, changed or deleted while that node was behind may be as "
			     "before.\n");
	else
		(void)printf("  Messages after sequence %lld may be missing, and their sequences are %s. "
			     "Consumers may get messages again.\n",
			json_get_number(group, "last_seq"),
			strcmp(option_text(o, "skip-sequences"), "0") != 0 ? "skipped" : "used again");
	damage_print(group);
	json_t *name;
	size_t i;
	json_array_foreach(json_object_get(group, "unreachable_removed"), i, name)
	{
		if (!json_is_string(name)) continue;
		(void)printf(
			"  The removed node %s does not answer. If it is only cut off, it may still be the leader, and "
			"a recovery makes a second one. Reconnect it, or stop it for good, before you accept the "
			"loss.\n",
			json_string_value(name));
	}
}

static void lost_group_print(json_t *group)
{
	struct buf words = { 0 };
	(void)printf("has no replica with data: bring a store back, or delete it.\n");
	if (json_get_field(group, "catalogue")) return;
	words_append_name(&words, json_get_text(group, "stream"));
	output_line("  A user of its account deletes it with `thebes station rm --exact %s`.", buf_str(&words));
	buf_deinit(&words);
}

static void stuck_group_print(const struct options *o, json_t *group)
{
	static const struct {
		const char *state, *text;
	} texts[] = {
		{ "recovering", "is being recovered." },
		{ "starting", "has a replica that is still starting: try again." },
		{ "stopped", "has a replica that is stopped: see the logs of the nodes." },
	};
	if (o->json) {
		(void)output_json(group);
		return;
	}
	if (json_get_field(group, "catalogue"))
		(void)printf("The catalogue of streams ");
	else if (json_field_is(group, "account", "$G"))
		(void)printf("Stream %s ", json_get_text(group, "stream"));
	else
		(void)printf(
			"Stream %s of account %s ", json_get_text(group, "stream"), json_get_text(group, "account"));
	if (json_field_is(group, "state", "no_majority")) loss_print(o, group);
	if (json_field_is(group, "state", "lost")) lost_group_print(group);
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		if (json_field_is(group, "state", texts[i].state)) (void)printf("%s\n", texts[i].text);
}

/* Prints the groups that are not in `shown` yet, and adds them. */
static void groups_print(const struct options *o, json_t *groups, json_t *shown)
{
	struct buf key = { 0 };
	json_t *group;
	size_t i;
	json_array_foreach(groups, i, group)
	{
		bool is_passing = json_field_is(group, "state", "recovering") ||
				  json_field_is(group, "state", "starting") || json_get_field(group, "checking");
		buf_clear(&key);
		buf_printf(&key, "%s %s %s", json_get_text(group, "state"), json_get_text(group, "account"),
			json_get_text(group, "stream"));
		if ((option_flag(o, "accept-loss") && is_passing) || json_object_get(shown, buf_str(&key))) continue;
		(void)json_object_set_new(shown, buf_str(&key), json_true());
		stuck_group_print(o, group);
	}
	buf_deinit(&key);
	(void)fflush(stdout);
}

/* A request starts a limited number of recoveries, so it is repeated until nothing is left that it could recover. */
static int recover_all(struct nats_conn *conn, const struct options *o, int64_t skip_count, json_t *shown)
{
	for (unsigned idle_polls = 0; idle_polls < IDLE_POLLS_MAX; cluster_pause(conn)) {
		json_t *groups = groups_request(conn, o, true, skip_count);
		if (!groups) return EXIT_FAILED;
		size_t count = json_array_size(groups),
		       hopeless = groups_count(groups, "lost") + groups_count(groups, "stopped");
		size_t shown_before = json_object_size(shown);
		groups_print(o, groups, shown);
		bool is_idle = !groups_count(groups, "recovering") && !groups_are_being_checked(groups) &&
			       json_object_size(shown) == shown_before;
		idle_polls = is_idle ? idle_polls + 1 : 0;
		json_decref(groups);
		if (count > hopeless) continue;
		if (hopeless) return cli_fail(o, "not everything could be recovered");
		if (!o->json)
			(void)printf(json_object_size(shown)
					     ? "recovered: the other replicas are being refilled\n"
					     : "every stream has a majority: there is nothing to recover\n");
		return EXIT_DONE;
	}
	return cli_fail(o, "the recovery makes no progress: see the logs of the nodes that are named above");
}

static int recover_report(struct nats_conn *conn, const struct options *o, json_t *shown)
{
	json_t *groups;
	for (unsigned polls = 1; (groups = groups_request(conn, o, false, 0)) && groups_are_being_checked(groups);
		polls++) {
		if (polls == NOTICE_POLLS) (void)fprintf(stderr, "reading the replicas to find out what is lost\n");
		json_decref(groups);
		cluster_pause(conn);
	}
	if (!groups) return EXIT_FAILED;
	size_t count = json_array_size(groups), recoverable = groups_count(groups, "no_majority");
	groups_print(o, groups, shown);
	json_decref(groups);
	if (recoverable)
		return cli_fail(o, "nothing was changed. To accept the loss: thebes cluster recover --accept-loss");
	if (count) return cli_fail(o, "nothing can be recovered now");
	if (!o->json) (void)printf("every stream has a majority: there is nothing to recover\n");
	return EXIT_DONE;
}

int cli_cluster_recover(struct nats_conn *conn, const struct options *o)
{
	int64_t skip_count;
	if (!option_skip_count(o, &skip_count)) return EXIT_USAGE;
	json_t *shown = json_object();
	int code = option_flag(o, "accept-loss") ? recover_all(conn, o, skip_count, shown)
						 : recover_report(conn, o, shown);
	json_decref(shown);
	return code;
}
