/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.MQTT.LIST and THEBES.MQTT.REMOVE, on the leader of the store. Its name in their subjects takes them there, and
 * reserves them for management users. */
#include "leader.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/api_request.h"
#include "thebes/auth_principal.h"
#include "thebes/frontend_handlers.h"
#include "thebes/js_json.h"
#include "thebes/json_writer.h"

enum { MQTT_LISTED_MAX = 100, PAGE_BYTES = 48 * 1024 };

/* Returns false if the request is refused. *out is NULL if the account has no store. */
static bool admin_find_leader(struct api_request *r, struct mqtt_leader **out)
{
	const struct mqtt_account *a = r->api->mqtt ? map_get(&r->api->mqtt->accounts, r->account->name) : NULL;
	*out = a && a->leader && a->leader->phase == LEADER_SERVING ? a->leader : NULL;
	if (!stream_name_is_of_mqtt(slice_of_str(r->stream)))
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
	else if (!*out && stations_find(r->api->stations, r->account->name, SLICE(MQTT_STORE_NAME)))
		api_refuse(r, JS_UNAVAILABLE, NULL);
	else
		return true;
	return false;
}

/* ---- the list ---- */

static size_t admin_user_bytes(const struct mqtt_session *s)
{
	return mqtt_session_is_group(s) ? 0 : (size_t)slice_find(s->name, 0);
}

static struct slice admin_user(const struct mqtt_session *s)
{
	return principal_name(slice_first(s->name, admin_user_bytes(s)));
}

static struct slice admin_client_id(const struct mqtt_session *s)
{
	return slice_from(s->name, admin_user_bytes(s) + 1);
}

static int admin_compare(const void *a, const void *b)
{
	const struct slice x = (*(struct mqtt_session *const *)a)->name, y = (*(struct mqtt_session *const *)b)->name;
	const int order = memcmp(x.p, y.p, size_min(x.n, y.n));
	return order ? order : (x.n > y.n) - (x.n < y.n);
}

static void admin_print_session(struct buf *b, const struct mqtt_leader *l, const struct mqtt_session *s)
{
	const bool is_group = mqtt_session_is_group(s);
	const struct mqtt_filter *f = is_group ? map_get(&l->filters, admin_client_id(s)) : NULL;
	json_begin_object(b, NULL);
	json_put_text(b, "client_id", admin_client_id(s));
	json_put_text(b, "user", admin_user(s));
	if (s->role.n) json_put_text(b, "role", buf_slice(&s->role));
	json_put_str(b, "state", is_group ? "shared" : s->connection ? "connected" : "offline");
	json_put_u64(b, "subscriptions", f ? f->count : s->subscription_count);
	json_put_u64(b, "queued", s->queue.count);
	json_put_u64(b, "unacknowledged", s->queue.sent_count);
	if (s->offline_ms) json_put_time(b, "offline_since", (int64_t)(s->offline_ms * NS_PER_MS));
	if (s->offline_ms && mqtt_session_expiry_s(l, s) != MQTT_NEVER_EXPIRES)
		json_put_time(
			b, "expires", (int64_t)(s->offline_ms * NS_PER_MS + SECONDS(mqtt_session_expiry_s(l, s))));
	json_end_object(b);
}

static void admin_print_list(struct buf *b, const struct mqtt_leader *l, struct slice prefix, uint64_t offset)
{
	struct mqtt_session **found = mem_alloc((l ? l->by_number.count + 1 : 1) * sizeof(struct mqtt_session *)), *s;
	size_t count = 0, shown = 0;
	for (size_t at = 0; l && (s = map_next(&l->by_number, &at)) != NULL;)
		if (slice_has_prefix(admin_client_id(s), prefix)) found[count++] = s;
	qsort(found, count, sizeof(struct mqtt_session *), admin_compare);
	offset = u64_min(offset, count);
	json_begin_array(b, "sessions");
	for (; offset + shown < count && shown < MQTT_LISTED_MAX && b->n < PAGE_BYTES; shown++)
		admin_print_session(b, l, found[offset + shown]);
	json_end_array(b);
	json_put_u64(b, "total", count);
	json_put_u64(b, "offset", offset);
	json_put_u64(b, "limit", MQTT_LISTED_MAX);
	json_put_u64(b, "connected", l ? l->by_connection.count : 0);
	json_put_u64(b, "queued", l ? l->totals.queued : 0);
	json_put_u64(b, "retained", l ? l->totals.retained : 0);
	mem_free(found);
}

void api_mqtt_list(struct api_request *r)
{
	struct slice prefix = SLICE_NULL;
	uint64_t offset = 0;
	const struct js_param params[] = { { "prefix", JS_TEXT, &prefix }, { "offset", JS_OFFSET, &offset } };
	struct mqtt_leader *l;
	struct buf fields = { 0 };
	json_t *root;
	if (!admin_find_leader(r, &l) || !api_body(r, params, COUNT_OF(params), &root)) return;
	admin_print_list(&fields, l, prefix, offset);
	json_decref(root);
	api_answer(r, &fields);
}

/* ---- removing ---- */

static void admin_removed(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf fields = { 0 };
	struct mqtt_leader *l;
	if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else if (admin_find_leader(r, &l)) {
		json_put_u64(&fields, "discarded", r->seq);
		api_answer(r, &fields);
	}
}

static void admin_remove(struct api_request *r, struct mqtt_leader *l, struct mqtt_session *s)
{
	struct station *store = mqtt_leader_station(l);
	r->seq = s->queue.count;
	mqtt_session_end(l, s, MQTT_BY_ADMINISTRATOR);
	mqtt_store_flush(l);
	if (store && l->phase == LEADER_SERVING && list_is_empty(&l->store.unproposed))
		api_after_sync(r, store, admin_removed);
	else
		api_refuse(r, JS_UNAVAILABLE, NULL);
}

/* Without a role, it returns the first session of the user and client id that still exists. */
static struct mqtt_session *admin_find_session(
	const struct mqtt_leader *l, struct slice user, struct slice client_id, struct slice role)
{
	struct buf name = { 0 };
	buf_append_slice(&name, user);
	buf_append_byte(&name, 0);
	buf_append_slice(&name, client_id);
	struct mqtt_session *s = role.n ? NULL : map_get(&l->by_name, buf_slice(&name));
	buf_deinit(&name);
	if (s) return s;
	for (size_t at = 0; (s = map_next(&l->by_number, &at)) != NULL;)
		if (!mqtt_session_is_group(s) && slice_eq(admin_client_id(s), client_id) &&
			slice_eq(admin_user(s), user) && (role.n == 0 || slice_eq(buf_slice(&s->role), role)))
			break;
	return s;
}

void api_mqtt_remove(struct api_request *r)
{
	struct slice client_id = SLICE_NULL, user = SLICE_NULL, role = SLICE_NULL;
	const struct js_param params[] = { { "client_id", JS_TEXT, &client_id }, { "user", JS_TEXT, &user },
		{ "role", JS_TEXT, &role } };
	struct mqtt_leader *l;
	json_t *root;
	if (!admin_find_leader(r, &l) || !api_body(r, params, COUNT_OF(params), &root)) return;
	struct mqtt_session *s = l ? admin_find_session(l, user, client_id, role) : NULL;
	json_decref(root);
	if (s)
		admin_remove(r, l, s);
	else
		api_refuse(r, JS_OBJECT_NOT_FOUND,
			"that user has no MQTT session with this client id: see `thebes mqtt ls`");
}
