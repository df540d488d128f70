/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor's checks of regions. Every user of the account sees them, so they name no address. */
#include "checkup.h"

#include "thebes/region_health.h"

#define COPY_STALL_TIMEOUT_NS SECONDS(10)
#define COPY_CRITICAL_NS SECONDS(60)
#define FOLLOW_COMMAND "`thebes region follow URL --login USER --secret-file FILE`"

static void finding_end_with_age(struct finding *f, struct checkup *k, uint64_t ns)
{
	f->is_critical = ns >= COPY_CRITICAL_NS;
	f->since_ns = checkup_now_ns(k) - (int64_t)ns;
	buf_append_str(
		&f->remedy, "`thebes region status` names the reason; the copying continues when that has ended");
	checkup_add(k, f);
}

static bool finding_init_of_account(struct finding *f, struct checkup *k, enum check check, struct slice account)
{
	if (!finding_init(f, k, check, NULL)) return false;
	f->account = account;
	buf_printf(&f->summary, "account %.*s ", SLICE_FMT(account));
	return true;
}

static void check_role(struct checkup *k, struct slice account)
{
	const struct role_health health = role_health_get(k->walk.monitor->store.stations, account);
	const bool is_unfollowed = health.has_fenced_origin || health.unfollowed_ns >= COPY_STALL_TIMEOUT_NS;
	struct finding f;
	if (health.is_fenced && finding_init_of_account(&f, k, CHECK_region_fenced, account)) {
		buf_append_str(&f.summary, "is read-only, because another region has taken over, and is no copy of it");
		buf_append_str(&f.remedy,
			"run " FOLLOW_COMMAND " here, with the leaf port of that region; it saves the "
			"messages that only this region has. If that region is lost, run `thebes region "
			"promote --force`");
	} else if (health.has_rival && finding_init_of_account(&f, k, CHECK_region_two_writers, account)) {
		f.is_critical = true;
		buf_append_str(&f.summary, "is writable in another region too, and the two store different messages");
		buf_append_str(&f.remedy,
			"run " FOLLOW_COMMAND " in one of them, with the leaf port of the other; it saves "
			"the messages that only it has");
	} else if (is_unfollowed && finding_init_of_account(&f, k, CHECK_region_not_followed, account)) {
		buf_append_str(&f.summary,
			health.has_fenced_origin
				? "is writable here, and the region that it has fenced keeps no copy"
				: "is writable here, and no other region copies it; one may have taken over");
		buf_append_str(&f.remedy,
			"compare `thebes region status` in both regions, and run " FOLLOW_COMMAND
			" in the one that is fenced or has the lower epoch. If the other region is gone "
			"for good, run `thebes region forget`");
	} else {
		return;
	}
	checkup_add(k, &f);
}

/* Returns true if the other region is outdated. That is then the reason why the account is cut off. */
static bool check_outdated(struct checkup *k, struct slice account)
{
	const struct regions *regions = regions_of_api(k->walk.monitor->store.api);
	struct finding f;
	if (!regions || !region_has_outdated_peer(regions, account)) return false;
	if (!finding_init_of_account(&f, k, CHECK_region_outdated, account)) return true;

	f.is_critical = true;
	buf_append_str(&f.summary, "is not copied, because the other region " REGION_OUTDATED_CAUSE);
	buf_append_str(&f.remedy, REGION_OUTDATED_REMEDY "; the copying then continues");
	checkup_add(k, &f);
	return true;
}

void checkup_check_regions(struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	struct finding f;
	size_t count;
	const struct object **all =
		objects_list(m->store.catalogue, SLICE(REGION_KIND), buf_slice(&k->account), &count);
	for (size_t i = 0; i < count; i++) {
		check_role(k, all[i]->account);
		if (check_outdated(k, all[i]->account)) continue;
		const uint64_t ns = region_cut_off_ns(m->store.stations, m->store.catalogue, all[i]->account);
		if (ns < COPY_STALL_TIMEOUT_NS || !finding_init(&f, k, CHECK_region_cut_off, NULL)) continue;
		f.account = all[i]->account;
		buf_printf(&f.summary,
			"the copy of account %.*s is cut off from the writable region, and lacks all that is new there",
			SLICE_FMT(f.account));
		finding_print_region_link(&f, k);
		finding_end_with_age(&f, k, ns);
	}
	mem_free(all);
}

/* Without a link all streams have stopped, which region_cut_off reports once, unless only one station is checked. */
void checkup_check_copy(struct checkup *k, const struct walk_item *item)
{
	const struct copy_health health = copy_health_get(k->walk.monitor->store.stations, item->station);
	const bool is_stopped = health.is_linked ? health.has_problem : health.is_copied && k->station.n;
	struct finding f;
	if (!is_stopped || health.stale_ns < COPY_STALL_TIMEOUT_NS || !finding_init(&f, k, CHECK_copy_stopped, item))
		return;
	finding_print_place(&f.summary, &f);
	buf_append_str(&f.summary, " is not being copied from the writable region, and lacks all that is new there");
	finding_end_with_age(&f, k, health.stale_ns);
}
