/* SPDX-License-Identifier: Apache-2.0 */
/* The quotas that an account has given its users. Their objects have names of the server's choice, so they go by the user. */
#include "job.h"

#include "thebes/quota.h"
#include "thebes/stored_quotas.h"

static const struct apply_field quota_fields[] = {
	{ .key = "msgs_per_sec", .type = APPLY_NUMBER, .fallback = "0" },
	{ .key = "bytes_per_sec", .type = APPLY_SIZE, .fallback = "0" },
	{ 0 },
};

static const char *quota_name_problem(const char *name)
{
	return *name && strlen(name) <= QUOTA_NAME_BYTES_MAX ? NULL : "the name of a user has 1 to 255 bytes";
}

static void quota_take(struct apply_job *job, json_t *item)
{
	json_t *fields = json_object_get(item, "fields");
	if (!reply_field(fields, "user") || reply_field(fields, "account")) return;
	apply_entry_found(
		apply_entry_of(job, APPLY_QUOTA, NULL, reply_text(fields, "user")), json_incref(fields), item);
}

static void quota_settle(struct apply_job *job, struct apply_entry *e)
{
	if (!reply_number(e->wanted, "msgs_per_sec") && !reply_number(e->wanted, "bytes_per_sec"))
		(void)apply_refuse(job, e, NULL, "it needs msgs_per_sec or bytes_per_sec");
	for (const struct apply_field *f = quota_fields; f->key; f++)
		if ((uint64_t)reply_number(e->wanted, f->key) > QUOTA_RATE_MAX)
			(void)apply_refuse(
				job, e, f->key, "%s is at most %llu", f->key, (unsigned long long)QUOTA_RATE_MAX);
}

static void quota_write(struct apply_job *job, struct apply_entry *e)
{
	json_t *body = json_pack("{s:s}", "user", e->name);
	for (const struct apply_field *f = quota_fields; f->key; f++)
		reply_set(body, f->key, json_integer(reply_number(e->wanted, f->key)));
	apply_send(job, e, body, NULL, "THEBES.QUOTA.SET");
}

static void quota_remove(struct apply_job *job, struct apply_entry *e)
{
	apply_send(job, e, json_pack("{s:s}", "user", e->name), NULL, "THEBES.QUOTA.DELETE");
}

const struct apply_kind apply_quotas = { .word = "quota",
	.section = "quotas",
	.fields = quota_fields,
	.name_problem = quota_name_problem,
	.list_subject = "THEBES.OBJECT.LIST." QUOTA_KIND,
	.list_key = "objects",
	.take = quota_take,
	.settle = quota_settle,
	.write = quota_write,
	.remove = quota_remove };
