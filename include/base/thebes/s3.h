/* SPDX-License-Identifier: Apache-2.0 */
/* s3 — a client for one bucket of Amazon S3 or a compatible store, on http_fetch. Requests are signed (Signature Version 4),
 * and never repeated: the caller decides that. Loop thread only. */
#ifndef THEBES_S3_H
#define THEBES_S3_H

#include "thebes/net.h"

enum { S3_KEY_BYTES_MAX = 1024, S3_ETAG_BYTES_MAX = 128, S3_LIST_KEYS_MAX = 1000 };

struct s3_role;

/* Borrowed for the call that starts a request. */
struct s3_bucket {
	struct net *net;
	struct tls_context *tls;  /* NULL: plain HTTP */
	struct mem_quota *memory; /* borrowed until the connection is closed; may be NULL */
	const char *host;         /* of the service, without brackets */
	uint16_t port;
	struct slice name;
	const char *region;
	const char *access_key, *secret_key; /* "": requests are not signed */
	const char *session_token;           /* may be "" */
	bool is_host_style;                  /* the name goes before the host, not into the path */
	bool is_trusted;                     /* the operator has configured it: net.outbound does not apply */
	/* Signs in the place of the keys, if it is granted to the account for this bucket and host (s3_role.h). NULL if a user
	 * has chosen the keys or the certificate authorities. Borrowed until the request ends. */
	struct s3_role *role;
	struct slice account;
	uint64_t timeout_ns; /* of a request without progress; 0: 30 s */
};
bool s3_bucket_name_is_valid(struct slice name);

struct s3_object {
	struct slice key, etag; /* the tag has its quotes */
	uint64_t bytes;
	int64_t changed_ns;
};
/* Borrowed for the call of `done`. */
struct s3_result {
	/* ERR_NOT_FOUND: no such key (a missing bucket is ERR_REFUSED); ERR_EXISTS: the object has another tag; ERR_BUSY: 408,
	 * 429 or 5xx; ERR_REFUSED: another status; ERR_PARSE; ERR_DENIED: the role gives no credentials; errors of
	 * http_fetch. */
	enum err error;
	const char *why;  /* a sentence for the user, without credentials; "" with OK */
	unsigned status;  /* the HTTP status of the service, or of a proxy that refuses; 0 if neither has answered */
	bool is_archived; /* with ERR_REFUSED: the object is in a storage class from which it must be restored first */
	/* A put has created a version, or a delete a marker. Only both show that the bucket keeps deleted objects: some
	 * services name a version for every put, or add markers while versioning is suspended. */
	bool has_version;
	uint64_t retry_after_ns;
	int64_t service_ns; /* the service's clock, in whole seconds; 0 if it did not tell */
	/* of a put or a get; the key is empty, and `bytes` is the size of the whole object */
	struct s3_object object;
	struct slice body;      /* of a get; shorter than the range at the end of the object */
	struct buf *body_owner; /* has `body`; `done` may take its bytes, and leave it zeroed */
	/* of a list */
	const struct s3_object *objects;
	size_t count;
	struct slice next_page; /* empty on the last page */
};

struct s3_request;
/* Called once, from the loop, unless the request is cancelled. The handle is invalid from that call on. */
typedef void s3_done_fn(void *arg, const struct s3_result *r);

/* The service checks the body against its MD5. Hashing takes the loop about 4 ms for each MiB. */
struct s3_request *s3_put(const struct s3_bucket *b, struct slice key, const char *content_type, struct slice body,
	s3_done_fn *done, void *arg);
struct s3_digests {
	uint8_t sha256[32], md5[16];
	bool has_md5; /* OpenSSL in FIPS mode has none. The signed SHA-256 remains, which some stores do not check */
};
void s3_digest(struct slice body, struct s3_digests *out); /* on any thread */
/* Does s3_put without the hashing. */
struct s3_request *s3_put_digested(const struct s3_bucket *b, struct slice key, const char *content_type,
	struct slice body, const struct s3_digests *digests, s3_done_fn *done, void *arg);
struct s3_range {
	struct slice key;
	struct slice etag; /* that the object must still have; may be empty */
	uint64_t offset;
	size_t bytes; /* at least 1 */
};
struct s3_request *s3_get(const struct s3_bucket *b, const struct s3_range *range, s3_done_fn *done, void *arg);
/* All may be empty or 0. */
struct s3_page {
	struct slice prefix;
	struct slice after; /* only keys behind this one, in the order of their bytes */
	struct slice token; /* `next_page` of the page before */
	unsigned keys_max;
};
struct s3_request *s3_list(const struct s3_bucket *b, const struct s3_page *page, s3_done_fn *done, void *arg);
struct s3_request *s3_delete(
	const struct s3_bucket *b, struct slice key, s3_done_fn *done, void *arg); /* OK if absent */
void s3_cancel(struct s3_request *q);

#endif
