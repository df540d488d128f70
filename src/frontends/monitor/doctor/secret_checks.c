/* SPDX-License-Identifier: Apache-2.0 */
/* An alert that was restored without its secrets sends nothing, and a connector fails only with its next message. So
 * the doctor checks the objects themselves. */
#include "checkup.h"

#include "thebes/alert.h"
#include "thebes/connector.h"
#include "thebes/api_secret_marks.h"
#include "thebes/tier.h"

static void checkup_check_secrets_of(struct checkup *k, const struct object *o)
{
	struct buf remedy = {}, part = {};
	struct finding f;
	if (missing_secrets_print(&remedy, o) && finding_init(&f, k, CHECK_secret_missing, nullptr)) {
		buf_printf(&part, "%.*s/%.*s", SLICE_FMT(o->kind), SLICE_FMT(o->name));
		f.part = buf_str(&part);
		f.account = o->account;
		buf_printf(&f.summary, "%.*s %.*s does not work", SLICE_FMT(o->kind), SLICE_FMT(o->name));
		buf_append_slice(&f.remedy, buf_slice(&remedy));
		json_put_text(&f.details, "kind", o->kind);
		json_put_text(&f.details, "name", o->name);
		checkup_add(k, &f);
	}
	buf_deinit(&remedy);
	buf_deinit(&part);
}

void checkup_check_secrets(struct checkup *k)
{
	static const char *const kinds[] = { CONNECTOR_KIND, TIER_KIND, ALERT_KIND };
	const struct monitor *m = k->walk.monitor;
	if (!m->store.api || !catalogue_is_leader(m->store.catalogue)) return;
	for (size_t i = 0; i < COUNT_OF(kinds); i++) {
		size_t count;
		const struct object **objects =
			objects_list(m->store.catalogue, slice_of_str(kinds[i]), buf_slice(&k->account), &count);
		for (size_t at = 0; at < count; at++) checkup_check_secrets_of(k, objects[at]);
		mem_free(objects);
	}
}
