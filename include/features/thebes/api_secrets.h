/* SPDX-License-Identifier: Apache-2.0 */
/* api_secrets — encrypts the secrets of objects and the hashes of passwords for a backup, or for another region. */
#ifndef THEBES_API_SECRETS_H
#define THEBES_API_SECRETS_H

#include "thebes/api_request.h"
#include "thebes/objects.h"

/* Appends `,"sealed_secrets":…` if the object has secrets and the server has a backup_key. */
void api_sealed_secrets_print(struct buf *b, const struct api *a, const struct object *o);
/* Returns the secrets, which the caller frees; NULL unless the text was sealed under this server's backup_key for an object
 * with these fields, and with the account, kind and name of `o`. */
struct json_t *api_secrets_unseal(
	const struct api *a, const struct object *o, const struct json_t *fields, const char *text);
/* Moves the member sealed_secrets of a put, if there is one, into its fields. Returns false with r->error set. */
must_check bool api_sealed_secrets_open(struct api_request *r);
/* Appends `,"sealed_hash":…`. Returns false if the key is not one of X25519. */
must_check bool api_sealed_hash_print(struct buf *b, struct slice hash, struct slice public_key);

#endif
