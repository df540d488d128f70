/* SPDX-License-Identifier: Apache-2.0 */
/* With cluster.tls.verify_and_map, nodes refuse each other unless their certificates name the cluster's user. A node can see
 * that in its own certificate, before a restart cuts it off. */
#include "node_internal.h"

#include "thebes/auth_certificate.h"
#include "thebes/tls_verify.h"

void node_warn_of_route_name(struct io *io, const struct conf *c, struct buf *lines)
{
	struct tls_context *t = NULL;
	struct buf names = { 0 }, why = { 0 };
	if (!c->cluster.tls.verify_and_map || !c->cluster.user) return;
	if (settings_tls(io, &c->cluster.tls, "cluster.tls", &t, &why) == OK && t) tls_context_own_names(t, &names);
	if (names.n && !certificate_names_user(buf_slice(&names), slice_of_str(c->cluster.user)))
		buf_append_str(lines,
			"cluster.tls.verify_and_map: this node's certificate does not name cluster.authorization.user, "
			"so nodes with the same user refuse it\n");
	tls_context_unref(t);
	buf_deinit(&names);
	buf_deinit(&why);
}
