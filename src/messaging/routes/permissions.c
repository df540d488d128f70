/* SPDX-License-Identifier: Apache-2.0 */
/* permissions — cluster.permissions: the subjects that this node accepts from other nodes, and sends to them. Both interest
 * and messages are checked, because a wildcard can cover denied subjects. The data of the owner is never checked here. */
#include "cluster_internal.h"

#include "thebes/auth_jwt.h"

#define DENIED_LINE_NS SECONDS(10)

/* Returns true for what the nodes need to work as a cluster. Users of ordinary accounts cannot use these subjects to
 * talk to each other. */
static bool subject_is_of_nodes(const struct account *account, struct slice subject)
{
	if (account->is_system || slice_eq(account->name, SLICE("$NODES"))) return true;
	if (account->hosts_callout &&
		(slice_eq(subject, AUTH_CALLOUT_SUBJECT) || slice_has_prefix(subject, AUTH_CALLOUT_INBOX)))
		return true;
	return slice_has_prefix(subject, SLICE("_GR_.")) || account_is_sdk_subject(account, subject);
}

bool permissions_let_pass(
	const struct cluster *c, enum cluster_way way, const struct account *account, struct slice subject)
{
	const struct conf_permissions *p = c->host.conf->cluster.permissions;
	return !p || subject_is_of_nodes(account, subject) ||
	       conf_subjects_allow(way == CLUSTER_IMPORT ? &p->publish : &p->subscribe, subject);
}

bool cluster_permits_request(struct cluster *c, enum cluster_way way, const struct account *account,
	struct slice subject, struct slice reply)
{
	if (!c->io || !c->host.conf->cluster.permissions) return true;
	enum cluster_way back = way == CLUSTER_IMPORT ? CLUSTER_EXPORT : CLUSTER_IMPORT;
	bool may_go = permissions_let_msg_pass(c, way, account, subject);
	if (may_go && (reply.n == 0 || permissions_let_msg_pass(c, back, account, reply))) return true;
	uint64_t now_ns = io_now_ns(c->io);
	if (c->denied_ns && now_ns - c->denied_ns < DENIED_LINE_NS) return false;
	c->denied_ns = now_ns;
	diag_line(c->diag, DIAG_WARN,
		"JetStream does not get a message to \"%.*s\": cluster.permissions denies the %s of %s",
		SLICE_FMT(slice_first(subject, 200)), (may_go ? back : way) == CLUSTER_IMPORT ? "import" : "export",
		may_go ? "its reply subject" : "that subject");
	return false;
}
