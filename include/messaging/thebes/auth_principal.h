/* SPDX-License-Identifier: Apache-2.0 */
/* auth_principal — names a user together with the rights of one login (docs/internals/oidc.md). Part of the auth module.
 * Loop thread only.
 *
 * Tokens and JWTs with one name can have different rights. So requests between nodes and stored work have a principal in
 * the place of the name: the name, PRINCIPAL_SEPARATOR and a tag. The tag is the role of a provider's token, or a digest of
 * the permissions in a JWT. A stored user with an id has PRINCIPAL_ID_MARK and that id as its tag, so a later user of the
 * name is another principal. For all other users the principal is the name. auth_session_of_user takes a principal. */
#ifndef THEBES_AUTH_PRINCIPAL_H
#define THEBES_AUTH_PRINCIPAL_H

#include "thebes/auth_requests.h"

enum {
	PRINCIPAL_SEPARATOR = 0x1f, /* no name of a token or JWT has it */
	PRINCIPAL_ID_MARK = '#',    /* no role or digest begins with it */
	PRINCIPAL_BYTES_MAX = 512,
};

/* Returns the name for people to read. */
static inline struct slice principal_name(struct slice principal)
{
	ptrdiff_t end = slice_find(principal, PRINCIPAL_SEPARATOR);
	return end < 0 ? principal : slice_first(principal, (size_t)end);
}

static inline struct slice principal_tag(struct slice principal)
{
	size_t name_bytes = principal_name(principal).n;
	return name_bytes == principal.n ? SLICE_NULL : principal_name(slice_from(principal, name_bytes + 1));
}

static inline bool principal_has_id(struct slice principal)
{
	const struct slice tag = principal_tag(principal);
	return tag.n > 0 && tag.p[0] == PRINCIPAL_ID_MARK;
}

/* Returns the start of the principal that identifies the user, whatever the rights of its login. */
static inline struct slice principal_id(struct slice principal)
{
	return principal_has_id(principal) ? principal : principal_name(principal);
}

/* An owner without a tag was stored by version 0.2 or before, or has only one set of rights. */
static inline bool principal_is_owner(struct slice principal, struct slice owner)
{
	return slice_eq(principal_id(principal), principal_id(owner)) &&
	       (principal_tag(owner).n == 0 || slice_eq(principal_tag(principal), principal_tag(owner)));
}

/* Valid while the session is open; empty without a user. */
struct slice auth_session_principal(const struct auth_session *s);
/* Returns true if the name alone does not identify the rights of a login. */
bool auth_needs_principal(const struct account *account, struct slice name);

/* These are auth_session_of_user and auth_user_may_create for the owner of stored work. An owner also loses rights that
 * an open connection keeps: by a later login with a narrower JWT, and by new conditions of its role. */
must_check bool auth_session_of_owner(struct auth_session *s, struct account *account, struct slice owner);
bool auth_owner_may_create(struct account *account, struct slice owner, const struct auth_consumer *c);

bool auth_owner_exists(struct account *account, struct slice owner);
enum owner_state { OWNER_HAS_RIGHTS, OWNER_GONE, OWNER_DENIED /* it lacks a right that its work needs */ };
void owner_problem_print(struct buf *to, struct slice owner, enum owner_state state);
#define OWNER_PROBLEM_KEY "owner_problem" /* that text, in the lists of stored work */

/* Returns true for a JWT's grant that has expired, but still limits the work of a user who has a later one. */
bool auth_grant_limits_work(struct auth *a, struct slice grant);

#endif
