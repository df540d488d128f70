/* SPDX-License-Identifier: Apache-2.0 */
/* rules — the subjects that cross, and the restrictions with which a message takes the limits of its sender along. */
#include "gateway_internal.h"

#include "thebes/account_hash.h"
#include "thebes/auth_delegation.h"
#include "thebes/stored_user.h"

/* ---- subjects ---- */

/* Each cluster serves these by itself, so a request would run twice. */
bool gateway_subject_is_local(const struct gateways *s, struct slice subject)
{
	if (subject.p[0] != '$' && subject.p[0] != '_') return false;
	return leaf_subject_is_local(subject, false) || slice_has_prefix(subject, SLICE("$SYS.")) ||
	       slice_has_prefix(subject, SLICE("$MQTT.")) ||
	       (s->host.conf->streaming.cluster_id && slice_has_prefix(subject, SLICE("_STAN.")));
}

struct slice gateway_own_ack(const struct gateways *s, struct slice subject)
{
	return slice_has_prefix(subject, buf_slice(&s->ack_prefix)) ? slice_from(subject, s->ack_prefix.n) : SLICE_NULL;
}

bool gateway_ack_is_short(struct slice subject)
{
	enum { SHORT_ACK_TOKENS = 9 };
	return slice_has_prefix(subject, GATEWAY_ACK_PREFIX) && subject_token_count(subject) == SHORT_ACK_TOKENS;
}

bool gateway_keeps(const struct gateways *s, struct slice subject)
{
	if (subject.p[0] != '$' && subject.p[0] != '_') return false;
	return gateway_subject_is_local(s, subject) || gateway_own_ack(s, subject).n ||
	       (s->domain_prefix.n && slice_has_prefix(subject, buf_slice(&s->domain_prefix)));
}

bool gateway_subject_is_request(struct slice subject)
{
	return subject.p[0] == '$' && (leaf_subject_is_ack(subject) || subject_api_request(subject).n > 0);
}

void gateway_hash_print(struct buf *to, struct slice name) { name_hash_print(to, name, GATEWAY_HASH_BYTES); }

/* ---- restrictions ---- */

static enum gateway_rights sender_rights(const struct msg *m)
{
	const struct sink_origin sender = sink_origin(m->from);
	const struct auth_session *session = sender.session;
	/* Only a request asks whether the user behind a link is a management user. */
	if (sender_is_management(sender) || (session && m->subject.p[0] != '$' && auth_login_is_management(session)))
		return RIGHTS_ALL;
	struct slice request = subject_api_request(m->subject);
	if (!session) return request.n ? RIGHTS_SUBJECT : RIGHTS_ALL;
	if (request.n == 0 && m->header.n == 0) return RIGHTS_SUBJECT; /* no receiver asks for more */
	if (auth_audience(session, SLICE(">"), 0) == MSG_FOR_ALL) return RIGHTS_ALL_SUBJECTS;
	if (request.n == 0) return RIGHTS_SUBJECT;
	struct buf api = { 0 };
	buf_printf(&api, "%.*s>", SLICE_FMT(slice_first(m->subject, m->subject.n - request.n)));
	bool has_api = subject_is_valid(buf_slice(&api)) && auth_audience(session, buf_slice(&api), 0) == MSG_FOR_ALL;
	buf_deinit(&api);
	return has_api ? RIGHTS_WHOLE_API : RIGHTS_SUBJECT;
}

/* No stream stores a consumer's delivery. Nor one whose sender could not get the PubAck, and would send it again. */
struct gateway_restrictions gateway_restrictions_of(const struct msg *m)
{
	struct gateway_restrictions restrictions = { .audience = m->audience };
	if (m->to.n || slice_has_prefix(m->reply, SLICE("_GR_."))) restrictions.audience = MSG_FOR_CLIENTS;
	if (m->to.n || (m->reply.n == 0 && m->header.n == 0 && m->subject.p[0] != '$')) return restrictions;
	restrictions.rights = sender_rights(m);
	if (m->reply.n) restrictions.reply_audience = sink_audience(m->from, m->reply);
	return restrictions;
}

void gateway_restrictions_print(struct buf *to, struct gateway_restrictions restrictions)
{
	if (restrictions.rights != RIGHTS_ALL) buf_append_byte(to, (uint8_t)restrictions.rights);
	if (restrictions.audience != MSG_FOR_ALL) buf_append_byte(to, 'c');
	if (restrictions.is_job) buf_append_byte(to, 'j');
	if (restrictions.reply_audience != MSG_FOR_ALL)
		buf_append_byte(to, restrictions.reply_audience == MSG_FOR_CLIENTS ? 'C' : 'N');
}

/* Unknown letters are left to later versions. */
struct gateway_restrictions gateway_restrictions_parse(struct slice letters)
{
	struct gateway_restrictions restrictions = { 0 };
	for (size_t i = 0; i < letters.n; i++) {
		uint8_t c = letters.p[i];
		if (c == RIGHTS_ALL_SUBJECTS || c == RIGHTS_WHOLE_API || c == RIGHTS_SUBJECT)
			restrictions.rights = (enum gateway_rights)c;
		if (c == 'c') restrictions.audience = MSG_FOR_CLIENTS;
		if (c == 'j') restrictions.is_job = true;
		if (c == 'C' || c == 'N') restrictions.reply_audience = c == 'C' ? MSG_FOR_CLIENTS : MSG_FOR_NOBODY;
	}
	return restrictions;
}
