/* SPDX-License-Identifier: Apache-2.0 */
/* Requests that change schemas: each is one entry. */
#include "catalogue_internal.h"

/* Returns ERR_TOO_LARGE if the row is not a possible value of the state store: replicas would refuse to apply it. */
static enum err schema_record_add(
	const struct catalogue *catalogue, struct buf *body, uint8_t kind, const struct schema_row *row)
{
	struct buf bytes = { 0 };
	struct schema_row decoded;
	schema_row_encode(&bytes, row);
	enum err e = schema_row_decode(buf_slice(&bytes), &decoded) == OK ? OK : ERR_TOO_LARGE;
	const struct record r = { .kind = kind, .time_ns = io_wall_ns(catalogue->io), .payload = buf_slice(&bytes) };
	batch_add(body, &r);
	buf_deinit(&bytes);
	return e;
}

static void schema_row_propose(
	struct catalogue *catalogue, uint8_t kind, const struct schema_row *row, struct catalogue_req *r)
{
	struct buf body = { 0 };
	batch_begin(&body);
	enum err refused = schema_record_add(catalogue, &body, kind, row);
	r->group = 0;
	catalogue_propose_batch(
		catalogue, &body, kind == CATALOGUE_SCHEMA_DELETE ? LOG_ADMIT_FREES : LOG_ADMIT_GROWS, r, refused);
}

void catalogue_schema_add(struct catalogue *catalogue, struct slice account, struct slice name, enum schema_type type,
	const struct catalogue_schema_version *version, struct catalogue_req *r)
{
	const struct schema_row row = { .account = account, .name = name, .type = type, .version = *version };
	schema_row_propose(catalogue, CATALOGUE_SCHEMA_ADD, &row, r);
}

void catalogue_schema_delete(
	struct catalogue *catalogue, struct slice account, struct slice name, struct catalogue_req *r)
{
	const struct schema_row row = { .account = account, .name = name };
	schema_row_propose(catalogue, CATALOGUE_SCHEMA_DELETE, &row, r);
}

/* The placement of the stream stays as it is. */
static enum err update_record_add(
	const struct catalogue *catalogue, struct buf *body, struct slice account, const struct stream_config *config)
{
	const struct catalogue_stream *old = catalogue_find(catalogue, account, slice_of_str(config->name));
	struct buf json = { 0 }, bytes = { 0 };
	if (!old) return ERR_NOT_FOUND;
	if (catalogue_row_is_changing(catalogue, old->group)) return ERR_BUSY;
	catalogue_config_encode(&json, catalogue, config, old);
	const struct catalogue_stream row = {
		.group = old->group, .account = account, .name = old->name, .config = buf_slice(&json)
	};
	catalogue_row_encode(&bytes, &row);
	const struct record r = {
		.kind = CATALOGUE_UPDATE, .time_ns = io_wall_ns(catalogue->io), .payload = buf_slice(&bytes)
	};
	batch_add(body, &r);
	buf_deinit(&json);
	buf_deinit(&bytes);
	return OK;
}

void catalogue_schema_change(
	struct catalogue *catalogue, const struct catalogue_schema_change *change, struct catalogue_req *r)
{
	const struct schema_row row = {
		.account = change->account, .name = change->name, .version.number = change->activate
	};
	struct buf body = { 0 };
	batch_begin(&body);
	enum err refused = change->activate ? schema_record_add(catalogue, &body, CATALOGUE_SCHEMA_ACTIVATE, &row) : OK;
	for (size_t i = 0; i < change->config_count && refused == OK; i++)
		refused = update_record_add(catalogue, &body, change->account, &change->configs[i]);
	r->group = 0;
	catalogue_propose_batch(catalogue, &body, LOG_ADMIT_GROWS, r, refused);
}
