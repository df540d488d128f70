/* SPDX-License-Identifier: Apache-2.0 */
/* Up to version 0.6.0, --write and --read included what now takes --manage, and an upgrade gives that to nobody. An
 * application may notice only weeks later. So the doctor names the users whom the audit log shows relying on it. */
#include "checkup.h"

#include <jansson.h>

#include "thebes/audit.h"
#include "thebes/auth_manage.h"
#include "thebes/auth_principal.h"
#include "thebes/base/command_words.h"
#include "thebes/catalogue_users.h"
#include "thebes/json.h"
#include "thebes/stored_user.h"

#define LOST_PERMISSION_WINDOW_NS SECONDS(35 * 86400) /* includes a monthly job */
enum { LOST_STATIONS_SHOWN_MAX = 20 };

static const struct managing_action {
	const char *kind, *action; /* of an audit entry */
	const char *request, *text;
	bool is_open_to_readers;
} managing_actions[] = {
	{ "station", "change", "STREAM.UPDATE", "change stations", false },
	{ "station", "purge", "STREAM.PURGE", "purge stations", false },
	{ "station", "remove", "STREAM.DELETE", "remove stations", false },
	{ "group", "reset", "CONSUMER.DELETE", "reset groups", false },
	{ "group", "remove", "CONSUMER.DELETE", "remove groups", false },
	{ "message", "remove", "STREAM.MSG.DELETE", "remove messages", false },
	{ "message", "retry", "THEBES.JOB.RETRY", "retry jobs", true },
	{ "dead-letter", "remove", "DLS.DROP", "drop dead letters", false },
	{ "dead-letter", "resend", "DLS.RESEND", "resend dead letters", true },
};

/* ---- what the users did: {"USER": {"STATION": a bit for each row of managing_actions}} ---- */

static void uses_add_entry(void *uses, const struct audit_earlier_entry *entry)
{
	size_t row = 0;
	while (row < COUNT_OF(managing_actions) && !(slice_eq_str(entry->action, managing_actions[row].action) &&
							   slice_eq_str(entry->kind, managing_actions[row].kind)))
		row++;
	if (row == COUNT_OF(managing_actions) || !entry->is_of_partition || station_name_problem(entry->name)) return;

	const char *user = (const char *)entry->user.p, *station = (const char *)entry->name.p;
	if (!json_object_getn(uses, user, entry->user.n))
		(void)json_object_setn_new(uses, user, entry->user.n, json_object());
	json_t *stations = json_object_getn(uses, user, entry->user.n);
	const json_int_t rows = json_integer_value(json_object_getn(stations, station, entry->name.n));
	(void)json_object_setn_new(stations, station, entry->name.n, json_integer(rows | 1 << row));
}

/* Returns those of the rows that the user may no longer do, although it still has a permission on the station. */
static unsigned rows_lost(const struct auth_session *user, const char *station, unsigned rows)
{
	struct buf name = { 0 }, subject = { 0 };
	unsigned lost = 0;
	station_name_internal(&name, slice_of_str(station), 1);
	const struct slice stream = buf_slice(&name);
	for (size_t i = 0; i < COUNT_OF(managing_actions) && auth_has_station(user, stream); i++) {
		const struct managing_action *a = &managing_actions[i];
		if (!(rows >> i & 1) || (a->is_open_to_readers && auth_reads_group(user, stream, SLICE_NULL))) continue;
		buf_clear(&subject);
		buf_printf(&subject, "$JS.API.%s.%.*s%s", a->request, SLICE_FMT(stream),
			strcmp(a->kind, "group") == 0 ? ".group" : "");
		if (auth_lacks_manage(user, buf_slice(&subject), stream)) lost |= 1U << i;
	}
	buf_deinit(&name);
	buf_deinit(&subject);
	return lost;
}

/* ---- the finding ---- */

/* `user set` replaces the list, so the command repeats its entries. */
static void finding_print_grant(
	struct finding *f, const struct stored_user *stored, const char *user, const char *names)
{
	buf_append_str(&f->remedy, "if it still has to do that, ");
	if (!stored) {
		buf_printf(&f->remedy, "add %s to its manage_stations in the configuration file", names);
		return;
	}

	struct buf list = { 0 }, name = { 0 }, word = { 0 };
	buf_append_slice(&list, stored->stations[STATIONS_MANAGE]);
	buf_append_str(&list, names);
	words_append_name(&name, user);
	words_append_name(&word, buf_str(&list));
	buf_printf(&f->remedy, "run `thebes user set %s --manage %s`", buf_str(&name), buf_str(&word));
	buf_deinit(&list);
	buf_deinit(&name);
	buf_deinit(&word);
}

static void finding_print_actions(struct finding *f, unsigned rows)
{
	for (size_t i = 0; i < COUNT_OF(managing_actions); i++) {
		if (!(rows >> i & 1)) continue;
		const char *separator = rows >> i == 1 ? " and " : ", ";
		buf_printf(&f->summary, "%s%s", rows & ((1U << i) - 1) ? separator : "", managing_actions[i].text);
	}
}

static void checkup_check_user(struct checkup *k, const struct auth_session *session, const char *user, json_t *uses)
{
	const struct stored_user *stored =
		auth_session_is_stored(session)
			? catalogue_user_find(k->walk.monitor->store.catalogue, auth_session_name(session))
			: NULL;
	if (principal_has_id(auth_session_principal(session))) return; /* it was added after the upgrade */

	struct buf names = { 0 };
	struct finding f;
	unsigned rows = 0, count = 0;
	for (void *at = json_object_iter(uses); at && count < LOST_STATIONS_SHOWN_MAX;
		at = json_object_iter_next(uses, at)) {
		const char *station = json_object_iter_key(at);
		const unsigned lost =
			rows_lost(session, station, (unsigned)json_integer_value(json_object_iter_value(at)));
		if (lost) buf_printf(&names, "%s%s", count++ ? "," : "", station);
		rows |= lost;
	}

	if (rows && finding_init(&f, k, CHECK_permission_lost, NULL)) {
		f.account = session->account->name;
		f.part = user;
		buf_printf(&f.summary, "user %s may no longer ", user);
		finding_print_actions(&f, rows);
		buf_printf(&f.summary, ", as it did with %s before the upgrade", buf_str(&names));
		finding_print_grant(&f, stored, user, buf_str(&names));
		json_put_str(&f.details, "user", user);
		json_put_str(&f.details, "stations", buf_str(&names));
		checkup_add(k, &f);
	}
	buf_deinit(&names);
}

static void checkup_check_permissions_of(struct checkup *k, struct account *account)
{
	json_auto_t *uses = json_object();
	json_t *stations;
	const char *user;
	audit_each_earlier(k->walk.monitor->store.catalogue, account->name,
		checkup_now_ns(k) - (int64_t)LOST_PERMISSION_WINDOW_NS, uses_add_entry, uses);
	json_object_foreach(uses, user, stations)
	{
		struct auth_session session;
		if (!auth_session_of_user(&session, account, slice_of_str(user))) continue;
		checkup_check_user(k, &session, user, stations);
		auth_session_release(&session);
	}
}

/* Every node has the log, so only one reads it. An observer follows the state of the server, and repeats its checkup often. */
void checkup_check_permissions(struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	if (!k->has_findings || k->observer || !m->store.api || !catalogue_is_leader(m->store.catalogue)) return;
	LIST_EACH (at, &m->auth->account_list) {
		struct account *account = CONTAINER_OF(at, struct account, link);
		if (k->account.n == 0 || slice_eq(buf_slice(&k->account), account->name))
			checkup_check_permissions_of(k, account);
	}
}
