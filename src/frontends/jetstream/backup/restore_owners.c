/* SPDX-License-Identifier: Apache-2.0 */
/* The owners of a restored stream's sources and push consumers. Where the sender would own what it creates by hand, it
 * owns what it restores, whatever the archive says. Otherwise the saved owner stays. A server without logins has no
 * users, so nothing has an owner there. The saved creators stay only if a management user restores. */
#include "backup/restore.h"

#include "thebes/api_rights.h"
#include "thebes/auth_by_name.h"
#include "thebes/auth_creator.h"
#include "thebes/auth_principal.h"
#include "thebes/consumer_owned.h"
#include "thebes/json.h"
#include "thebes/mirror_backup.h"
#include "thebes/stored_user.h"

/* The sources of users with subject permissions have no owner, as in nats-server. */
static bool sender_owns_sources(const struct api_request *r)
{
	struct auth_session session;
	struct buf create = { 0 };
	if (r->sender.n == 0 || !auth_session_of_user(&session, r->account, buf_slice(&r->sender))) return false;
	buf_printf(&create, "$JS.API.STREAM.CREATE.%s", r->stream);
	bool owns = !session.permissions || auth_is_confined(&session, buf_slice(&create));
	auth_session_release(&session);
	buf_deinit(&create);
	return owns;
}

void restore_owners_init(struct restore_owners *o, const struct api_request *r)
{
	buf_append_slice(&o->sender, buf_slice(&r->sender));
	buf_append_slice(&o->creator, api_sender_as_creator(r));
	o->keeps_creators = r->sender.n == 0 && api_sender_remote(r) == AUTH_LOCAL;
	o->sender_owns_sources = sender_owns_sources(r);
	o->keeps_saved = !auth_is_operator(r->account->auth, r->account); /* everybody is where there are no users */
}

void restore_set_consumer_owner(const struct restore *w, struct consumer_backup *b)
{
	if (w->owners.sender.n || !w->owners.keeps_saved) consumer_backup_set_owner(b, buf_slice(&w->owners.sender));
	if (!w->owners.keeps_creators) consumer_backup_set_creator(b, buf_slice(&w->owners.creator));
}

void restore_set_stream_creator(struct restore *w)
{
	const struct slice saved = json_get_slice(w->state, CREATOR_KEY);
	if (!w->owners.keeps_creators) return;
	mem_free(w->config.creator);
	const bool has_creator =
		saved.n && saved.n <= PRINCIPAL_BYTES_MAX && partition_station(slice_of_str(w->stream)).n;
	w->config.creator = has_creator ? api_text(saved) : NULL;
}

void restore_set_source_owners(struct restore *w)
{
	const struct restore_owners *o = &w->owners;
	for (struct stream_source *s = w->config.sources; s < w->config.sources + w->config.source_count; s++) {
		struct slice saved = o->keeps_saved ? mirror_backup_owner(w->state, s) : SLICE_NULL;
		struct slice owner = o->sender_owns_sources ? buf_slice(&o->sender) : saved;
		mem_free(s->owner);
		s->owner = owner.n ? api_text(owner) : NULL;
	}
}
