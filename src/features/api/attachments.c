/* SPDX-License-Identifier: Apache-2.0 */
/* Handlers need the state of their features, whose types this module must not use. It keeps that state as pointers by key.
 * There is about one for each feature, so a search is linear. */
#include "thebes/api.h"

void api_attach(struct api *a, const struct api_key *key, void *state)
{
	size_t at = 0;
	while (at < a->attachment_count && a->attachments[at].key != key) at++;

	ASSERT(at < API_ATTACHMENTS_MAX);
	a->attachments[at] = (struct api_attachment) { key, state };
	if (at == a->attachment_count) a->attachment_count++;
}

void *api_attached(const struct api *a, const struct api_key *key)
{
	for (size_t i = 0; a && i < a->attachment_count; i++)
		if (a->attachments[i].key == key) return a->attachments[i].state;
	return NULL;
}
