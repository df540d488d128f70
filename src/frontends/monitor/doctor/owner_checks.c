/* SPDX-License-Identifier: Apache-2.0 */
/* Stored work fails only when it next runs, which for a recurring job may be weeks after its owner was removed. So the
 * doctor checks the owners themselves. */
#include "checkup.h"

#include "owned_work.h"
#include "thebes/auth_revocation.h"
#include "thebes/base/command_words.h"

#define TAKE_OVER_ALL "`thebes export | thebes apply -f - --yes` takes over all such work of the account"

struct owner_check {
	struct checkup *checkup;
	const struct walk_item *item; /* NULL: objects */
};

static void finding_print_take_over(struct finding *f, const struct owned_work *work)
{
	struct buf words = { 0 }, name = { 0 };
	buf_append_slice(&name, work->name);
	words_append_name(&words, buf_str(&name));
	if (work->owner.n && !(work->state == OWNER_GONE && principal_has_id(work->owner)))
		buf_printf(&f->remedy, "%s. Otherwise ",
			work->state == OWNER_GONE ? "if the user has left the configuration file, add it there again"
						  : "restore the permission");
	if (work->has_run_as) {
		buf_printf(&f->remedy, "name a stored user: `thebes %s set %s %s`", work_kind_name(work->kind),
			WORDS_AND(buf_str(&words), "--run-as USER"));
	} else if (work->kind == WORK_FLOW) {
		buf_printf(&f->remedy, "`thebes flow resume %s` lets it run as you", buf_str(&words));
	} else if (work->kind == WORK_MIRROR || work->kind == WORK_SOURCE) {
		finding_print_command(f, "station set", "--take-over");
		buf_append_str(&f->remedy, " lets it run as you");
	} else if (work->kind == WORK_PUSH_CONSUMER) {
		buf_append_str(&f->remedy, "let its application create it again, unchanged, as another user");
	} else {
		buf_append_str(&f->remedy, TAKE_OVER_ALL);
	}
	buf_deinit(&words);
	buf_deinit(&name);
}

/* A region has findings of its own. */
static void checkup_check_owner(void *arg, const struct owned_work *work)
{
	const struct owner_check *c = arg;
	struct buf part = { 0 };
	struct finding f;
	if (work->state == OWNER_HAS_RIGHTS || work->is_idle || work->kind == WORK_REGION) return;
	if (!finding_init(&f, c->checkup, CHECK_owner_lacks_rights, c->item)) return;

	buf_printf(&part, "%s/%.*s", work_kind_name(work->kind), SLICE_FMT(work->name));
	f.part = buf_str(&part);
	f.is_about_station = true;
	if (!c->item) f.account = work->account;
	buf_append_str(&f.summary, "the ");
	owned_work_describe(&f.summary, work);
	buf_append_str(&f.summary, " cannot run: ");
	owner_problem_print(&f.summary, work->owner, work->state);
	finding_print_take_over(&f, work);

	json_put_str(&f.details, "kind", work_kind_name(work->kind));
	json_put_text(&f.details, work->kind == WORK_FLOW ? "flow" : "name", work->name);
	json_put_text(&f.details, "user", principal_name(work->owner));
	checkup_add(c->checkup, &f);
	buf_deinit(&part);
}

/* The user who has made a setting of the station has lost a permission, and was suspended from what the setting
 * feeds. */
static void checkup_check_suspensions(struct checkup *k, const struct walk_item *item)
{
	size_t count;
	const struct auth_suspension *all = auth_suspensions(k->walk.monitor->auth, &count);
	for (size_t i = 0; i < count; i++) {
		const struct auth_suspension *s = &all[i];
		struct buf part = { 0 };
		struct finding f;
		if (!slice_eq(s->stream, station_stream_name(item->station))) continue;
		if (!slice_eq(s->account, station_account(item->station)->name)) continue;
		if (!stream_is_leader(station_stream(item->station)) ||
			!finding_init(&f, k, CHECK_owner_lacks_rights, item))
			return;

		buf_printf(&part, "suspension/%.*s/%.*s", SLICE_FMT(s->user), SLICE_FMT(s->target));
		f.part = buf_str(&part);
		f.is_about_station = true;
		buf_append_slice(&f.summary, s->reason);
		buf_append_slice(&f.remedy, s->remedy);
		json_put_str(&f.details, "kind", "suspension");
		json_put_text(&f.details, "user", s->user);
		checkup_add(k, &f);
		buf_deinit(&part);
	}
}

/* A node that has just started may lack users. */
static bool checkup_knows_users(const struct checkup *k)
{
	return k->walk.monitor->auth->stored.state != STORED_USERS_UNKNOWN;
}

void checkup_check_stream_owners(struct checkup *k, const struct walk_item *item)
{
	checkup_check_suspensions(k, item);
	if (checkup_knows_users(k))
		owned_work_of_station(item->station, checkup_check_owner, &(struct owner_check) { k, item });
}

void checkup_check_object_owners(struct checkup *k)
{
	if (checkup_knows_users(k))
		owned_work_of_objects(k->walk.monitor, buf_slice(&k->account), checkup_check_owner,
			&(struct owner_check) { k, NULL });
}
