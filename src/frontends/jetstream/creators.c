/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the creator of a new partition or group, on the leader. Only users with permissions on stations are recorded: no
 * other user gains anything by it. */
#include "jetstream_internal.h"

#include <jansson.h>

#include "thebes/api_rights.h"
#include "thebes/auth_by_name.h"
#include "thebes/auth_creator.h"
#include "thebes/auth_manage.h"
#include "thebes/auth_principal.h"
#include "thebes/json.h"

struct slice api_sender_as_creator(const struct api_request *r)
{
	struct auth_session session;
	if (r->sender.n == 0 || !api_sender_session(r, &session)) return SLICE_NULL;
	const bool is_recorded = auth_has_station_rights(&session);
	auth_session_release(&session);
	return is_recorded ? principal_id(buf_slice(&r->sender)) : SLICE_NULL;
}

/* ---- partitions. The two searches return true if the station has a partition, and then append its creator ---- */

static bool creator_find_in_flight(const struct api_request *r, struct slice station, struct buf *creator)
{
	LIST_EACH (node, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(node, struct api_request, link);
		if (other == r || !other->in_catalogue || !other->did_create || other->account != r->account ||
			!slice_eq(partition_station(slice_of_str(other->stream)), station))
			continue;
		buf_append_slice(creator, slice_of_str(other->config.creator));
		return true;
	}
	return false;
}

static bool creator_find_stored(const struct api_request *r, struct slice station, unsigned last, struct buf *creator)
{
	const struct catalogue_stream *row = NULL;
	struct buf stream = { 0 };
	for (unsigned number = 1; !row && number <= last; number++) {
		buf_clear(&stream);
		buf_append_slice(&stream, station);
		buf_append_byte(&stream, '$');
		buf_append_u64(&stream, number);
		row = catalogue_find(r->api->catalogue, r->account->name, buf_slice(&stream));
	}
	buf_deinit(&stream);
	if (!row) return false;

	if (!memmem(row->config.p, row->config.n, CREATOR_KEY, strlen(CREATOR_KEY))) return true;
	json_auto_t *config = js_json_load(row->config, &(struct js_error) { 0 });
	buf_append_slice(creator, json_get_slice(config, CREATOR_KEY));
	return true;
}

/* A further partition has the creator of its station, whoever adds it. A user becomes the creator only if no partition
 * exists, not even one behind a gap. */
void api_choose_stream_creator(struct api_request *r)
{
	const struct slice station = partition_station(slice_of_str(r->stream));
	if (!token_is_station_name(station)) return;

	struct buf creator = { 0 };
	const struct slice sender = api_sender_as_creator(r);
	if (!creator_find_in_flight(r, station, &creator) &&
		!creator_find_stored(r, station, sender.n ? STATION_PARTITIONS_MAX : 1, &creator))
		buf_append_slice(&creator, sender);
	ASSERT(!r->config.creator);
	if (creator.n) r->config.creator = api_text(buf_slice(&creator));
	buf_deinit(&creator);
}

/* ---- groups ---- */

static bool sender_manages_stream(const struct api_request *r)
{
	struct auth_session session;
	if (r->sender.n == 0) return api_sender_remote(r) == AUTH_LOCAL;
	if (!api_sender_session(r, &session)) return false;
	const bool manages = auth_manages_station(&session, slice_of_str(r->stream));
	auth_session_release(&session);
	return manages;
}

static bool request_is_for_temporary(const struct api_request *r)
{
	json_auto_t *root = js_json_load(buf_slice(&r->body), &(struct js_error) { 0 });
	return json_slice(js_json_get(js_json_get(root, "config"), "durable_name")).n == 0;
}

/* This node may have no replica of the partition that a group is copied from. So the request names the creator, and only a
 * user who could remove the group itself may name another one. */
void api_choose_group_creator(const struct api_request *r, struct buf *creator)
{
	if (!token_is_station_name(partition_station(slice_of_str(r->stream)))) return;

	const bool may_be_copy = memmem(r->body.p, r->body.n, CREATOR_OF_COPY_KEY, strlen(CREATOR_OF_COPY_KEY)) != NULL;
	json_auto_t *root = may_be_copy ? js_json_load(buf_slice(&r->body), &(struct js_error) { 0 }) : NULL;
	const json_t *named = json_object_get(root, CREATOR_OF_COPY_KEY);
	const struct slice name = json_slice(named);
	if (!named || slice_eq(name, principal_name(buf_slice(&r->sender))))
		buf_append_slice(creator, api_sender_as_creator(r));
	else if (name.n && name.n <= PRINCIPAL_BYTES_MAX && sender_manages_stream(r))
		auth_creator_print(creator, r->account, principal_name(name));

	/* Any reader may remove a temporary consumer without a creator, so those of other users get one without a name. */
	if (creator->n == 0 && request_is_for_temporary(r)) buf_append_byte(creator, PRINCIPAL_SEPARATOR);
}
