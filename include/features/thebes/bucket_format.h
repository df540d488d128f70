/* SPDX-License-Identifier: Apache-2.0 */
/* bucket_format — the server knows only streams: key-value buckets and object stores are conventions of the NATS clients.
 * The REST API, the command line and lookups must see the same data as those clients, so the conventions are defined
 * here. A key is a subject, a revision is a sequence, and a deletion is a message with a header. Part of the module
 * stations. */
#ifndef THEBES_BUCKET_FORMAT_H
#define THEBES_BUCKET_FORMAT_H

#include "thebes/json.h"

enum store_kind { STORE_BUCKET, STORE_OBJECTS };
enum { STORE_NAME_BYTES_MAX = 200, BUCKET_KEY_BYTES_MAX = 1024, BUCKET_HISTORY_MAX = 64 };

bool store_name_is_valid(struct slice name);
const char *store_stream_prefix(enum store_kind kind);  /* "KV_" or "OBJ_" */
const char *store_subject_prefix(enum store_kind kind); /* "$KV." or "$O." */
/* Returns the name of the store that a stream is, borrowed from `stream`; NULL if it is no store of this kind. */
const char *store_name_of_stream(enum store_kind kind, const char *stream);
/* Returns the configuration of the stream. `settings` (borrowed) has members of the REST API's NewBucket. */
json_t *store_config_new(enum store_kind kind, const char *name, json_t *settings);
/* Returns the REST API's Bucket or ObjectStore for the information of a stream. */
json_t *store_describe(enum store_kind kind, json_t *info);
/* Appends the end of the subject that has a key's value, or an object's description. */
void store_entry_subject(enum store_kind kind, struct buf *to, struct slice name);
/* The reverse. Returns false if the end of the subject stands for no name. */
must_check bool store_entry_name(enum store_kind kind, struct buf *to, struct slice end);
void padded_base64url_encode(struct buf *to, struct slice bytes);

bool bucket_key_is_valid(struct slice key); /* the NATS clients refuse other keys */
/* Returns "delete" or "purge" if a message with this header removes its key, and NULL if it is a value. */
const char *bucket_entry_removal(struct slice header);
/* Fills the empty `header` for a message that deletes its key. A purge also removes the earlier values. */
void bucket_removal_header(struct buf *header, bool purges);

#endif
