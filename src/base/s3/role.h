/* SPDX-License-Identifier: Apache-2.0 */
/* role — where the credentials of a role come from, and how a request gets them. */
#ifndef THEBES_S3_ROLE_INTERNAL_H
#define THEBES_S3_ROLE_INTERNAL_H

#include "s3_internal.h"
#include "thebes/s3_role.h"

enum { ROLE_TOKEN_BYTES_MAX = 20 * 1024, ROLE_CREDENTIAL_BYTES_MAX = 8 * 1024 };

/* ---- role_source.c: pure functions ---- */

enum role_source_kind { ROLE_WEB_IDENTITY, ROLE_CONTAINER, ROLE_INSTANCE };
struct role_source {
	enum role_source_kind kind;
	const char *problem;          /* static; if it is set, nothing is contacted */
	struct buf url;               /* of an instance: without a slash at the end */
	struct buf token_file, token; /* at most one is set */
	struct buf role_arn, session_name;
	struct buf ca_file;
};
/* Chooses the first source that the environment describes, in the order of Amazon's SDKs. */
void role_source_init(struct role_source *s, const struct s3_role_parts *parts);
void role_source_deinit(struct role_source *s);
/* Returns true if the operator has granted the role to the bucket's account, for its name and its endpoint. */
bool role_is_granted(const struct conf *conf, const struct s3_bucket *b);

/* ---- role_answers.c: pure functions ---- */

/* Zeroed: empty. */
struct role_credentials {
	struct buf access_key, secret_key, session_token;
	int64_t expires_ns; /* by the clock of their source */
};
/* Parses the XML of STS, or the JSON of the other sources. The caller deinits `c` in either case. */
must_check bool role_credentials_parse(struct role_credentials *c, enum role_source_kind kind, struct slice body);
void role_credentials_deinit(struct role_credentials *c);
/* Appends code and message of an error document, if the body is one, or the first line of a container's plain error. */
void role_error_print(
	struct buf *why, enum role_source_kind kind, unsigned status, struct slice body, const struct secrets *secrets);
/* Returns true for the errors that STS sends with the status 400, although a later request may succeed. */
bool role_error_is_passing(enum role_source_kind kind, struct slice body);
/* Returns the text without the white space around it; empty if it cannot be the value of a header. */
struct slice role_token_parse(struct slice text);
/* Returns the name in the instance's list of roles; empty if it is invalid. */
struct slice role_name_parse(struct slice text);

/* ---- role.c ---- */

/* The caller's memory. list_remove on `link` cancels it. */
struct role_wait {
	struct list link;
	/* Called from the loop. With OK, role_lend succeeds inside the call. The errors are those of struct s3_result. */
	void (*done)(struct role_wait *w, enum err e, const char *why);
};
bool role_covers(const struct s3_role *r, const struct s3_bucket *b);
/* Sets the bucket's keys, which are borrowed until the loop runs again, and returns their serial number. Returns 0 if there are no
 * valid ones. */
uint64_t role_lend(struct s3_role *r, struct s3_bucket *b);
void role_wait(struct s3_role *r, struct role_wait *w);
/* Drops the credentials with this serial number, because the bucket has refused them. */
void role_discard(struct s3_role *r, uint64_t serial);

#endif
