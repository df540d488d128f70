/* SPDX-License-Identifier: Apache-2.0 */
#include "finding_rights.h"

#include "thebes/auth_requests.h"
#include "thebes/auth_viewer.h"
#include "thebes/flow.h"
#include "thebes/js_reply.h"
#include "thebes/json.h"
#include "thebes/station_inbox.h"
#include "thebes/stored_user.h"

bool requester_is_gone(const struct requester *requester)
{
	const struct api_request *r = requester->request;
	return requester->client.authority == LOCAL_ENDED || map_get(&r->api->by_account, r->account->name) != r->home;
}

bool requester_is_operator(const struct requester *requester)
{
	return auth_is_operator(requester->request->api->stations->auth, requester->request->account);
}

bool requester_may_request(struct requester *requester, const char *request, const char *stream, const char *group)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.%s.%s%s%s", request, stream, group ? "." : "", group ? group : "");
	bool may = local_may_publish(&requester->client, buf_slice(&subject));
	buf_deinit(&subject);
	return may;
}

/* In the system account a list of stations applies to the stations of all accounts. */
static bool requester_sees_all_accounts(const struct requester *requester)
{
	return requester->request->account->is_system && !auth_has_station_rights(&requester->client.session);
}

/* For the system account: returns true if the list has every station that the flow reads. */
static bool requester_lists_sources(const struct requester *requester, const char *account, const char *flow)
{
	const struct object *o = object_find(
		requester->request->api->catalogue, SLICE(FLOW_KIND), slice_of_str(account), slice_of_str(flow));
	json_t *fields = o ? js_json_load_reply(o->json) : NULL, *from = json_object_get(fields, "from");
	struct buf stream = { 0 };
	bool lists_all = json_array_size(from) > 0;
	for (size_t i = 0; lists_all && i < json_array_size(from); i++, buf_clear(&stream)) {
		station_name_internal(&stream, json_slice(json_array_get(from, i)), 1);
		lists_all = subject_is_valid(buf_slice(&stream)) &&
			    auth_may_list_groups(&requester->client.session, buf_slice(&stream));
	}
	buf_deinit(&stream);
	json_decref(fields);
	return lists_all;
}

/* Returns true if `thebes flow info` would answer. `inbox` (may be NULL) must not be left from an earlier flow of that name. */
static bool requester_may_see_flow(struct requester *requester, const char *name, const struct station *inbox)
{
	const struct api_request *r = requester->request;
	if (auth_session_is_management(&requester->client.session)) return true;
	const struct object *o = object_find(r->api->catalogue, SLICE(FLOW_KIND), r->account->name, slice_of_str(name));
	struct js_error ignored;
	return o && flows_of_api(r->api) && (!inbox || flow_inbox_is_of(inbox, o)) &&
	       requester_may_request(requester, "THEBES.FLOW.INFO", name, NULL) &&
	       flow_object_allows(flows_of_api(r->api), &requester->client, o, FLOW_SEE, &ignored);
}

/* The nodes have left out other accounts. A user who only writes to a stream may request its information, too. */
bool requester_may_read(struct requester *requester, const char *stream, const char *group)
{
	if (!stream) return requester_is_operator(requester);
	if (requester_sees_all_accounts(requester)) return true;
	const struct slice name = slice_of_str(stream);
	if (stream_name_is_of_inbox(name)) {
		const struct station *s =
			stations_find(requester->request->api->stations, requester->request->account->name, name);
		if (!s || station_is_inbox(s))
			return requester_may_see_flow(requester, stream + strlen(INBOX_NAME_PREFIX), s);
		if (!auth_may_see_stream(&requester->client.session, name))
			return false; /* an old stream of a user, named like an inbox */
	}
	if (group) return requester_may_request(requester, "CONSUMER.INFO", stream, group);
	if (auth_is_viewer(&requester->client.session)) return auth_may_list_groups(&requester->client.session, name);
	return requester_may_request(requester, "STREAM.INFO", stream, NULL) &&
	       (requester_may_request(requester, "STREAM.MSG.GET", stream, NULL) ||
		       requester_may_request(requester, "DIRECT.GET", stream, NULL) ||
		       requester_may_request(requester, "CONSUMER.CREATE", stream, NULL));
}

bool requester_may_see(
	struct requester *requester, const char *account, const char *stream, const char *group, const char *flow)
{
	const bool is_inbox = stream_name_is_of_inbox(slice_of_str(stream));
	if (!requester->request->account->is_system)
		return flow && !is_inbox ? requester_may_see_flow(requester, flow, NULL)
					 : requester_may_read(requester, stream, group);
	if (requester_sees_all_accounts(requester)) return true;
	if (flow || is_inbox)
		return requester_lists_sources(requester, account, flow ? flow : stream + strlen(INBOX_NAME_PREFIX));
	return (stream || !account) && requester_may_read(requester, stream, group);
}

bool requester_may_see_members(struct requester *requester, const char *stream)
{
	return requester_sees_all_accounts(requester) ||
	       (requester_may_request(requester, "CONSUMER.LIST", stream, NULL) &&
		       requester_may_request(requester, "THEBES.CLIENTS", "LIST", NULL));
}
