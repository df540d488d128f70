/* SPDX-License-Identifier: Apache-2.0 */
/* archive_check — a backup that is verified must be restorable. So the rules for the items of an archive are in one place,
 * for the restore and for `thebes backup`. Rules that depend on the target, such as its space, belong to the restore. */
#ifndef THEBES_ARCHIVE_CHECK_H
#define THEBES_ARCHIVE_CHECK_H

#include "thebes/archive.h"
#include "thebes/consumer.h"

/* Set the first two members, and zero the rest. */
struct archive_check {
	const struct stream_config *config; /* borrowed */
	const struct archive *archive;      /* borrowed; NULL: it is no tar archive */
	char refusal[512];                  /* the reason, after a failure */
	/* private */
	uint64_t last_seq;
	uint64_t dead_seq; /* of the message that must follow its dead letters; 0: none */
	bool is_dead_live;
	uint64_t dead_count;
	size_t dead_bytes; /* of the dead letters of that message */
	size_t consumer_bytes;
	uint64_t awaited_count; /* of the consumers whose parts have not ended */
	bool has_parts;         /* no message may follow */
};

bool archive_item_is_of_consumer(const struct archive_item *item);
/* Returns false if a restore refuses the item. Call it once for each item, in their order. An item of a consumer is read
 * into *consumer, which may have the consumer's earlier items; NULL is refused then. */
must_check bool archive_check_item(
	struct archive_check *c, const struct archive_item *item, struct consumer_backup *consumer);

#endif
