/* SPDX-License-Identifier: Apache-2.0 */
/* The OCSP responses of a net, and their way into handshakes. A handshake may run on an I/O thread, so each conn takes
 * references to the current responses when it begins, and responses never change. */
#include "thebes/ocsp.h"
#include "tls_session.h"

struct ocsp_staple {
	struct list link;  /* in net.staples, newest first */
	X509 *certificate; /* shared (ref) */
	unsigned refs;
	int64_t until_s;
	size_t bytes;
	uint8_t response[];
};

struct staple_set {
	const struct tls_context *context; /* borrowed from the conn */
	struct ocsp_staple *at[];          /* shared (ref), or NULL: one for each of context->stapled */
};

/* ---- the staples of a net ---- */

static void staple_unref(struct ocsp_staple *s)
{
	if (!s || --s->refs > 0) return;
	X509_free(s->certificate);
	mem_free(s);
}

struct ocsp_staple *ocsp_staple_add(
	struct net *n, const struct tls_context *t, size_t index, struct slice response, int64_t until_s)
{
	struct ocsp_staple *s = mem_zalloc(sizeof *s + response.n);
	s->certificate = t->stapled.items[index].certificate;
	int ok = X509_up_ref(s->certificate);
	ASSERT(ok == 1 && response.n > 0);
	s->refs = 1;
	s->until_s = until_s;
	s->bytes = response.n;
	memcpy(s->response, response.p, response.n);
	list_push_front(&n->staples, &s->link);
	return s;
}

void ocsp_staple_remove(struct ocsp_staple *s)
{
	if (s) list_remove(&s->link);
	staple_unref(s);
}

static struct ocsp_staple *staple_find(const struct net *n, const X509 *certificate)
{
	int64_t now_s = io_wall_ns(n->io) / (int64_t)NS_PER_S;
	LIST_EACH (at, &n->staples) {
		struct ocsp_staple *s = CONTAINER_OF(at, struct ocsp_staple, link);
		if (s->until_s > now_s && X509_cmp(s->certificate, certificate) == 0) return s;
	}
	return NULL;
}

struct slice ocsp_staple_find(const struct net *n, const struct tls_context *t, size_t index)
{
	const struct ocsp_staple *s = staple_find(n, t->stapled.items[index].certificate);
	return s ? slice_of(s->response, s->bytes) : SLICE_NULL;
}

/* ---- those of a conn ---- */

struct staple_set *staple_set_new(struct net *n, const struct tls_context *t)
{
	if (t->stapled.count == 0) return NULL;
	struct staple_set *set = mem_zalloc(sizeof *set + t->stapled.count * sizeof(struct ocsp_staple *));
	set->context = t;
	for (size_t i = 0; i < t->stapled.count; i++) {
		set->at[i] = staple_find(n, t->stapled.items[i].certificate);
		if (set->at[i]) set->at[i]->refs++;
	}
	return set;
}

void staple_set_free(struct staple_set *set)
{
	for (size_t i = 0; set && i < set->context->stapled.count; i++) staple_unref(set->at[i]);
	mem_free(set);
}

/* Returns the place for the certificate that the session presents; NULL if that needs no status. */
static struct ocsp_staple *const *staple_set_find(const struct staple_set *set, const SSL *ssl)
{
	const X509 *own = set ? SSL_get_certificate(ssl) : NULL;
	for (size_t i = 0; own && i < set->context->stapled.count; i++)
		if (X509_cmp(own, set->context->stapled.items[i].certificate) == 0) return &set->at[i];
	return NULL;
}

bool staple_set_covers(const struct staple_set *set, const SSL *ssl)
{
	struct ocsp_staple *const *place = staple_set_find(set, ssl);
	return !place || *place;
}

int staple_on_status_request(SSL *ssl, void *arg)
{
	const struct tls *t = SSL_get_app_data(ssl);
	struct ocsp_staple *const *place = staple_set_find(t->staples, ssl);
	(void)arg;
	if (!place) return SSL_TLSEXT_ERR_NOACK;
	uint8_t *copy = *place ? OPENSSL_memdup((*place)->response, (*place)->bytes) : NULL;
	if (!copy) return SSL_TLSEXT_ERR_ALERT_FATAL;
	SSL_set_tlsext_status_ocsp_resp(ssl, copy, (long)(*place)->bytes); /* takes over the copy */
	return SSL_TLSEXT_ERR_OK;
}
