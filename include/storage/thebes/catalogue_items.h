/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue_items — everything that the catalogue stores under the name of an account, whichever table has it. Loop thread
 * only. */
#ifndef THEBES_CATALOGUE_ITEMS_H
#define THEBES_CATALOGUE_ITEMS_H

#include "thebes/catalogue.h"

enum catalogue_table { TABLE_STREAMS, TABLE_USERS, TABLE_SCHEMAS, TABLE_OBJECTS, CATALOGUE_TABLES };

/* Borrowed until the catalogue changes. */
struct catalogue_item {
	enum catalogue_table table;
	struct slice account, name;
	struct slice kind, json; /* of an object, also of a kind that this node does not know */
};
typedef void catalogue_item_fn(void *arg, const struct catalogue_item *item);
/* Calls `each` for the items of all accounts, in no particular order. */
void catalogue_items_each(const struct catalogue *catalogue, catalogue_item_fn *each, void *arg);

#endif
