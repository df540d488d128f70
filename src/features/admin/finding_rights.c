/* SPDX-License-Identifier: Apache-2.0 */
#include "finding_rights.h"

#include "thebes/auth_requests.h"
#include "thebes/auth_viewer.h"
#include "thebes/flow.h"
#include "thebes/js_reply.h"
#include "thebes/json.h"
#include "thebes/station_inbox.h"
#include "thebes/stored_user.h"

bool asker_is_gone(const struct asker *asker)
{
	const struct api_request *r = asker->request;
	return asker->client.authority == LOCAL_ENDED || map_get(&r->api->by_account, r->account->name) != r->home;
}

bool asker_is_operator(const struct asker *asker)
{
	return auth_is_operator(asker->request->api->stations->auth, asker->request->account);
}

bool asker_may_request(struct asker *asker, const char *request, const char *stream, const char *group)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.%s.%s%s%s", request, stream, group ? "." : "", group ? group : "");
	bool may = local_may_publish(&asker->client, buf_slice(&subject));
	buf_deinit(&subject);
	return may;
}

/* In the system account a list of stations applies to the stations of all accounts. */
static bool asker_sees_all_accounts(const struct asker *asker)
{
	return asker->request->account->is_system && !auth_has_station_rights(&asker->client.session);
}

/* For the system account: returns true if the list has every station that the flow reads. */
static bool asker_lists_sources(const struct asker *asker, const char *account, const char *flow)
{
	const struct object *o = object_find(
		asker->request->api->catalogue, SLICE(FLOW_KIND), slice_of_str(account), slice_of_str(flow));
	json_t *fields = o ? js_json_load_reply(o->json) : NULL, *from = json_object_get(fields, "from");
	struct buf stream = { 0 };
	bool lists_all = json_array_size(from) > 0;
	for (size_t i = 0; lists_all && i < json_array_size(from); i++, buf_clear(&stream)) {
		station_name_internal(&stream, json_slice(json_array_get(from, i)), 1);
		lists_all = subject_is_valid(buf_slice(&stream)) &&
			    auth_may_list_groups(&asker->client.session, buf_slice(&stream));
	}
	buf_deinit(&stream);
	json_decref(fields);
	return lists_all;
}

/* Returns true if `thebes flow info` would answer. `inbox` (may be NULL) must not be left from an earlier flow of that name. */
static bool asker_may_see_flow(struct asker *asker, const char *name, const struct station *inbox)
{
	const struct api_request *r = asker->request;
	if (auth_session_is_management(&asker->client.session)) return true;
	const struct object *o = object_find(r->api->catalogue, SLICE(FLOW_KIND), r->account->name, slice_of_str(name));
	struct js_error ignored;
	return o && flows_of_api(r->api) && (!inbox || flow_inbox_is_of(inbox, o)) &&
	       asker_may_request(asker, "THEBES.FLOW.INFO", name, NULL) &&
	       flow_object_allows(flows_of_api(r->api), &asker->client, o, FLOW_SEE, &ignored);
}

/* The nodes have left out other accounts. A user who only writes to a stream may request its information, too. */
bool asker_may_read(struct asker *asker, const char *stream, const char *group)
{
	if (!stream) return asker_is_operator(asker);
	if (asker_sees_all_accounts(asker)) return true;
	const struct slice name = slice_of_str(stream);
	if (stream_name_is_of_inbox(name)) {
		const struct station *s =
			stations_find(asker->request->api->stations, asker->request->account->name, name);
		if (!s || station_is_inbox(s)) return asker_may_see_flow(asker, stream + strlen(INBOX_NAME_PREFIX), s);
		if (!auth_may_see_stream(&asker->client.session, name))
			return false; /* a stream of an earlier version */
	}
	if (group) return asker_may_request(asker, "CONSUMER.INFO", stream, group);
	if (auth_is_viewer(&asker->client.session)) return auth_may_list_groups(&asker->client.session, name);
	return asker_may_request(asker, "STREAM.INFO", stream, NULL) &&
	       (asker_may_request(asker, "STREAM.MSG.GET", stream, NULL) ||
		       asker_may_request(asker, "DIRECT.GET", stream, NULL) ||
		       asker_may_request(asker, "CONSUMER.CREATE", stream, NULL));
}

bool asker_may_see(struct asker *asker, const char *account, const char *stream, const char *group, const char *flow)
{
	const bool is_inbox = stream_name_is_of_inbox(slice_of_str(stream));
	if (!asker->request->account->is_system)
		return flow && !is_inbox ? asker_may_see_flow(asker, flow, NULL) : asker_may_read(asker, stream, group);
	if (asker_sees_all_accounts(asker)) return true;
	if (flow || is_inbox)
		return asker_lists_sources(asker, account, flow ? flow : stream + strlen(INBOX_NAME_PREFIX));
	return (stream || !account) && asker_may_read(asker, stream, group);
}

bool asker_may_see_members(struct asker *asker, const char *stream)
{
	return asker_sees_all_accounts(asker) || (asker_may_request(asker, "CONSUMER.LIST", stream, NULL) &&
							 asker_may_request(asker, "THEBES.CLIENTS", "LIST", NULL));
}
