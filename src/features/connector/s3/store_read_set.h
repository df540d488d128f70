/* SPDX-License-Identifier: Apache-2.0 */
/* store_read_set — which objects an S3 source has read. No I/O.
 *
 * An upload gets the time of its start, so it can appear behind objects that were read long ago. To find it, each listing is
 * compared with the ids of the objects that were read. A position cannot hold those, and has two sketches of them instead:
 * invertible Bloom tables (Goodrich and Mitzenmacher, 2011), from which the first listing after a start recovers up to about
 * 80 differences each. Removed objects are differences too. Rules of a bucket remove old ones in bulk, so objects of the last
 * day have a sketch of their own. Objects beyond READ_SET_OBJECTS_MAX are only counted. */
#ifndef THEBES_CONNECTOR_S3_STORE_READ_SET_H
#define THEBES_CONNECTOR_S3_STORE_READ_SET_H

#include "thebes/s3.h"

enum { READ_SET_OBJECTS_MAX = 100000, SKETCH_ROWS = 4, SKETCH_COLUMNS = 32 };

struct read_set_sketch {
	uint64_t cells[SKETCH_ROWS][SKETCH_COLUMNS]; /* each has the XOR of its ids */
	int64_t count;
};

enum read_set_state {
	READ_SET_UNKNOWN,  /* the next listing takes all objects up to the newest as read */
	READ_SET_SKETCHED, /* only the sketches are known, until the next listing */
	READ_SET_EXACT,
};

struct read_set_entries {
	ARRAY(struct read_set_entry);
};

/* Zeroed: unknown. */
struct read_set {
	enum read_set_state state;
	uint64_t scope;                           /* a hash of the settings that choose the objects */
	bool is_by_name;                          /* an object that is replaced stays the same object */
	int64_t floor_ns;                         /* older objects count as read; it rises with READ_SET_OBJECTS_MAX */
	uint64_t below_count, listed_below_count; /* of those: the known ones; those of the listing in progress */
	int64_t recent_ns;                        /* the second sketch has the objects from this time on */
	struct read_set_sketch sketches[2];       /* of `read` */
	struct read_set_entries read, listed;     /* `listed` is of the listing in progress */
	size_t sorted_count;                      /* of `read` */
};
void read_set_deinit(struct read_set *h);

/* Appends nothing if it is unknown. */
void read_set_encode(struct buf *to, const struct read_set *h);
/* `h` has only `scope` and `is_by_name`. It stays unknown if the bytes are empty, or of another scope. */
must_check bool read_set_decode(struct read_set *h, struct slice bytes);

/* The source begins to read the object. */
void read_set_add(struct read_set *h, const struct s3_object *o);

/* Returns true if read_set_add must wait for a listing, which makes the set exact and bounds its memory. */
bool read_set_needs_listing(const struct read_set *h);
void read_set_begin_listing(struct read_set *h);
/* Takes a listed object that does not sort after the newest one that was read. Returns true if it is known to be unread. */
bool read_set_take_listed(struct read_set *h, const struct s3_object *o);
struct read_set_outcome {
	bool has_changed;    /* the position should be stored again */
	bool has_unread;     /* the next listing names them */
	bool has_gap;        /* unread objects may count as read */
	uint64_t lost_count; /* at least so many unread objects count as read */
};
/* Ends a listing of all objects up to the newest, and forgets the objects that it lacks. */
struct read_set_outcome read_set_end_listing(struct read_set *h, int64_t newest_ns);

#endif
