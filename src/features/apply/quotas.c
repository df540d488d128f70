/* SPDX-License-Identifier: Apache-2.0 */
/* The quotas that an account has given its users. Their objects have names of the server's choice, so they go by the user. */
#include "apply_internal.h"

#include "thebes/quota.h"
#include "thebes/stored_quotas.h"

static const struct apply_field quota_fields[] = {
	{ .key = "msgs_per_sec", .type = APPLY_NUMBER, .fallback = "0" },
	{ .key = "bytes_per_sec", .type = APPLY_SIZE, .fallback = "0" },
	{ .key = "refuse", .type = APPLY_FLAG, .fallback = "false" },
	{ 0 },
};

static const char *quota_name_problem(const char *name)
{
	return *name && strlen(name) <= QUOTA_NAME_BYTES_MAX ? NULL : "the name of a user has 1 to 255 bytes";
}

static void quota_take(struct apply_operation *op, json_t *item)
{
	json_t *fields = json_object_get(item, "fields");
	if (json_get_field(fields, "account")) return;
	if (!json_get_field(fields, "user")) {
		if (op->is_export)
			apply_warn(
				op, NULL, "the quota of the whole account is left out: set it with `thebes quota set`");
		return;
	}
	apply_entry_found(
		apply_entry_of(op, APPLY_QUOTA, NULL, json_get_text(fields, "user")), json_incref(fields), item);
}

/* A quota outlasts its user, and a file that has it could not be applied to another server. */
static void quotas_drop_orphans(struct apply_operation *op, struct apply_entry *unused, json_t *answer)
{
	json_t *rows = json_object_get(answer, "quotas");
	(void)unused;
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		struct apply_entry *e = apply_find(op, APPLY_QUOTA, json_get_text(row, "user"));
		if (!e || e->is_left_out || !json_get_flag(row, "user_missing")) continue;
		apply_warn(op, NULL, "the quota of %s is left out: there is no such user", e->name);
		e->is_left_out = true;
	}

	const json_int_t next = json_get_number(answer, "offset") + (json_int_t)json_array_size(rows);
	if (json_array_size(rows) && next < json_get_number(answer, "total"))
		apply_send(op, NULL, json_pack("{s:I}", "offset", next), quotas_drop_orphans, "THEBES.QUOTA.LIST");
}

static void quota_read(struct apply_operation *op, struct apply_entry *e)
{
	const bool is_first =
		strcmp(json_object_iter_key(json_object_iter(op->sections[APPLY_QUOTA].index)), e->name) == 0;
	if (op->is_export && is_first) apply_send(op, NULL, json_object(), quotas_drop_orphans, "THEBES.QUOTA.LIST");
}

static void quota_settle(struct apply_operation *op, struct apply_entry *e)
{
	if (!json_get_number(e->wanted, "msgs_per_sec") && !json_get_number(e->wanted, "bytes_per_sec"))
		(void)apply_refuse(op, e, NULL, "it needs msgs_per_sec or bytes_per_sec");
	for (const struct apply_field *f = quota_fields; f->key; f++)
		if ((uint64_t)json_get_number(e->wanted, f->key) > QUOTA_RATE_MAX)
			(void)apply_refuse(
				op, e, f->key, "%s is at most %llu", f->key, (unsigned long long)QUOTA_RATE_MAX);
}

static void quota_write(struct apply_operation *op, struct apply_entry *e)
{
	json_t *body = json_pack("{s:s}", "user", e->name);
	for (const struct apply_field *f = quota_fields; f->key; f++)
		if (f->type != APPLY_FLAG)
			json_field_set(body, f->key, json_integer(json_get_number(e->wanted, f->key)));
	json_field_set(body, "refuse", json_boolean(json_get_flag(e->wanted, "refuse")));
	apply_send(op, e, body, NULL, "THEBES.QUOTA.SET");
}

static void quota_remove(struct apply_operation *op, struct apply_entry *e)
{
	apply_send(op, e, json_pack("{s:s}", "user", e->name), NULL, "THEBES.QUOTA.DELETE");
}

const struct apply_kind apply_quotas = { .word = "quota",
	.section = "quotas",
	.fields = quota_fields,
	.name_problem = quota_name_problem,
	.list_subject = "THEBES.OBJECT.LIST." QUOTA_KIND,
	.list_key = "objects",
	.take = quota_take,
	.read = quota_read,
	.settle = quota_settle,
	.write = quota_write,
	.remove = quota_remove };
