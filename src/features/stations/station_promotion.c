/* SPDX-License-Identifier: Apache-2.0 */
/* Before a mirror is promoted, its origin must confirm that nothing is missing. A lag of 0 from before the request is not
 * enough: the link may have been cut since, and the mirror notices that only after some seconds. */
#include "station_operation.h"

enum { CONFIRM_READS_MAX = 60 }; /* with their pauses 3 s, in which an idle origin sends a heartbeat */

bool mirror_is_behind(json_t *info)
{
	return json_get_field(info, "mirror") &&
	       (json_get_number(info, "mirror.lag") || json_get_field(info, "mirror.error") ||
		       json_get_number(info, "mirror.active") < 0);
}

void promotion_refuse(struct station_operation *op)
{
	operation_fail(op, JS_STATION_REQUEST,
		"%s is behind its origin, or does not reach it. To promote it all the same, accept the loss "
		"(-y, or accept_loss)",
		json_get_text(op->result, "station"));
}

/* nats-server does not report the age. */
static bool mirror_is_confirmed(const struct operation_part *p)
{
	long long age_ns = json_get_number(p->info, "mirror.lag_age");
	return !mirror_is_behind(p->info) &&
	       (!json_get_field(p->info, "mirror.lag_age") ||
		       (age_ns >= 0 && age_ns < json_get_time_ns(p->info, "ts") - p->promotion.began_ns));
}

static void mirror_read(struct station_operation *op, unsigned part, json_t *answer)
{
	struct operation_part *p = &op->parts[part];
	if (!operation_check(op, answer, "update")) return;
	json_t *earlier = p->info;
	p->info = json_incref(answer);
	json_decref(earlier);
	if (p->promotion.read_count++ == 0) p->promotion.began_ns = json_get_time_ns(answer, "ts");
	if (!json_get_field(answer, "mirror") || mirror_is_confirmed(p)) return;
	if (json_get_field(answer, "mirror.error") || p->promotion.read_count > CONFIRM_READS_MAX)
		promotion_refuse(op);
	else
		operation_call_again(op, part, mirror_read, "STREAM.INFO.%s", p->stream);
}

static void mirror_confirm(struct station_operation *op, unsigned part)
{
	struct operation_part *p = &op->parts[part];
	if (p->info)
		mirror_read(op, part, p->info);
	else
		operation_call(op, part, NULL, mirror_read, "STREAM.INFO.%s", p->stream);
}

void mirrors_confirm(struct station_operation *op)
{
	bool promotes = json_get_flag(op->request, "promote") ||
			json_is_null(json_object_get(json_object_get(op->request, "changes"), "mirror"));
	if (promotes && !json_get_flag(op->request, "accept_loss"))
		operation_each(op, 0, op->part_count, mirror_confirm);
}
