/* SPDX-License-Identifier: Apache-2.0 */
/* A name that is free again must have nothing in any table, so one walk covers all of them. */
#include "thebes/catalogue_items.h"

#include "catalogue_internal.h"

void catalogue_items_each(const struct catalogue *catalogue, catalogue_item_fn *each, void *arg)
{
	const struct row *r;
	for (size_t at = 0; (r = map_next(&catalogue->rows, &at)) != NULL;)
		each(arg, &(struct catalogue_item) {
				  .table = TABLE_STREAMS, .account = r->pub.account, .name = r->pub.name });

	const struct stored_user *u;
	for (size_t at = 0; (u = user_table_next(catalogue->users, &at)) != NULL;)
		each(arg, &(struct catalogue_item) { .table = TABLE_USERS, .account = u->account, .name = u->name });

	const struct catalogue_schema *s;
	for (size_t at = 0; (s = schema_table_next(catalogue->schemas, &at)) != NULL;)
		each(arg, &(struct catalogue_item) { .table = TABLE_SCHEMAS, .account = s->account, .name = s->name });

	const struct object *o;
	for (size_t at = 0; (o = object_table_next(catalogue->objects.table, &at)) != NULL;)
		each(arg, &(struct catalogue_item) { TABLE_OBJECTS, o->account, o->name, o->kind, o->json });
}
