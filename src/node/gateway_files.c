/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the certificates that the gateway block names. */
#include "node_internal.h"

enum err gateway_files_read(struct io *io, const struct conf_gateway *c, struct gateway_files *out, struct buf *why)
{
	*out = (struct gateway_files) { .remotes = mem_zalloc((c->remote_count + 1) * sizeof(struct tls_context *)),
		.remote_count = c->remote_count };
	enum err e = settings_tls(io, &c->tls, "gateway.tls", &out->tls, why);
	for (size_t i = 0; e == OK && i < c->remote_count; i++)
		e = settings_tls(io, &c->remotes[i].tls, "gateway.gateways[].tls", &out->remotes[i], why);
	if (e != OK) gateway_files_deinit(out);
	return e;
}
