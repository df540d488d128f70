/* SPDX-License-Identifier: Apache-2.0 */
/* TLS over memory BIOs, so that io keeps the sockets: received bytes are written to one BIO, and bytes to send are
 * read from the other. OpenSSL never blocks. The owner sets the deadline of the handshake.
 *
 * The functions named session_ use only the struct tls. The loop calls them itself, or lends the session to the
 * stream's I/O thread as a filter, and then no longer calls OpenSSL for it. */
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <strings.h>

#include "chunk.h"
#include "conn.h"
#include "thebes/dial.h"
#include "thebes/ocsp.h"
#include "thebes/tls_verify.h"
#include "tls.h"
#include "tls_session.h"

/* ---- TLS of a conn ---- */

/* Updates the charge to the current memory use, unread input included. */
static void tls_charge(struct conn *c)
{
	struct tls *t = c->tls;
	mem_quota_release(&c->mem_quota, t->charged_bytes);
	t->charged_bytes = (size_t)(t->is_done ? TLS_CONN_BYTES : TLS_HANDSHAKE_BYTES);
	if (!t->is_lent) t->charged_bytes += BIO_ctrl_pending(t->from_peer);
	mem_quota_charge_unchecked(&c->mem_quota, t->charged_bytes);
}

/* Returns true for "*.DOMAIN" and a host with one label before DOMAIN. */
static bool wildcard_matches(struct slice pattern, const char *host)
{
	const char *domain = strchr(host, '.');
	if (!domain || domain == host || pattern.n < 3 || pattern.p[0] != '*') return false;
	return strlen(domain) == pattern.n - 1 && strncasecmp(domain, (const char *)pattern.p + 1, pattern.n - 1) == 0;
}

bool certificate_has_wildcard_for(const X509 *cert, const char *host)
{
	GENERAL_NAMES *all = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
	bool is_found = false;
	for (int i = 0; all && i < sk_GENERAL_NAME_num(all) && !is_found; i++) {
		int type;
		const ASN1_STRING *name = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(all, i), &type);
		is_found =
			type == GEN_DNS &&
			wildcard_matches(slice_of(ASN1_STRING_get0_data(name), (size_t)ASN1_STRING_length(name)), host);
	}
	GENERAL_NAMES_free(all);
	return is_found;
}

int tls_verify_wildcards(int is_valid, X509_STORE_CTX *check)
{
	if (is_valid || X509_STORE_CTX_get_error(check) != X509_V_ERR_HOSTNAME_MISMATCH) return is_valid;
	const char *host;
	for (int i = 0; (host = X509_VERIFY_PARAM_get0_host(X509_STORE_CTX_get0_param(check), i)) != NULL; i++) {
		if (!certificate_has_wildcard_for(X509_STORE_CTX_get0_cert(check), host)) continue;
		X509_STORE_CTX_set_error(check, X509_V_OK);
		return 1;
	}
	return 0;
}

/* Accepts a certificate for any of the names; a numeric address must be alone. */
static void tls_expect_names(SSL *ssl, const char *const *names, size_t count)
{
	X509_VERIFY_PARAM *p = SSL_get0_param(ssl);
	if (count == 1 && X509_VERIFY_PARAM_set1_ip_asc(p, names[0]) == 1) return;
	SSL_set_verify(ssl, SSL_get_verify_mode(ssl), tls_verify_wildcards);
	X509_VERIFY_PARAM_set_hostflags(p, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
	for (size_t i = 0; i < count; i++) {
		int ok = X509_VERIFY_PARAM_add1_host(p, names[i], 0);
		ASSERT(ok == 1);
	}
}

static struct tls *tls_new(struct tls_context *context)
{
	struct tls *t = NEW(struct tls);
	t->context = tls_context_ref(context);
	t->ssl = SSL_new(context->ctx);
	t->from_peer = BIO_new(BIO_s_mem());
	t->to_peer = BIO_new(BIO_s_mem());
	ASSERT(t->ssl && t->from_peer && t->to_peer);
	BIO_set_mem_eof_return(t->from_peer, -1);
	SSL_set_bio(t->ssl, t->from_peer, t->to_peer);
	SSL_set_accept_state(t->ssl);
	SSL_set_app_data(t->ssl, t);
	return t;
}

void conn_secure(struct conn *c, struct tls_context *t)
{
	ASSERT(c->state == CONN_OPEN && !c->tls);
	/* Output that is left would be encrypted. A thread reports a failed write only later. */
	if (c->out_head) conn_await_write(c, IO_AWAIT_FULLY);
	conn_flush(c);
	ASSERT(!c->out_head || c->broken || c->is_offloaded);
	c->tls = tls_new(t);
	c->tls->staples = staple_set_new(c->net, t);
	tls_charge(c);
}

void conn_secure_as_client(struct conn *c, struct tls_context *t, const char *const *names, size_t count)
{
	ASSERT(c->delivering_input || c->in_count == 0);
	conn_secure(c, t);
	SSL_set_connect_state(c->tls->ssl);
	c->tls->is_client = true;
	/* A server with several names chooses its certificate by this one (RFC 6066 §3). OpenSSL copies it. */
	if (count && !net_host_is_numeric(names[0]))
		(void)SSL_ctrl(c->tls->ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
			(void *)(uintptr_t)names[0]);
	if (SSL_get_verify_mode(c->tls->ssl) != SSL_VERIFY_NONE) tls_expect_names(c->tls->ssl, names, count);
	if (!c->delivering_input) io_defer(c->net->io, &c->resume); /* begins the handshake */
}

void tls_free(struct tls *t)
{
	if (!t) return;
	SSL_free(t->ssl);
	staple_set_free(t->staples);
	X509_free(t->peer.certificate);
	chain_replace(&t->peer.sent_chain, NULL);
	chain_replace(&t->peer.verified_chain, NULL);
	buf_deinit(&t->peer.names);
	buf_deinit(&t->error);
	buf_deinit(&t->refusal);
	tls_context_unref(t->successor);
	tls_context_unref(t->context);
	mem_free(t);
}

size_t tls_charged_bytes(const struct tls *t) { return t->charged_bytes; }

bool tls_is_lent(const struct tls *t) { return t->is_lent; }

const char *conn_tls_error(const struct conn *c)
{
	if (!c->tls) return "";
	return buf_str(c->tls->refusal.n ? &c->tls->refusal : &c->tls->error);
}

bool conn_is_secure(const struct conn *c) { return c->tls && c->tls->is_done; }

bool ocsp_peer_is_good(const struct conn *c, struct slice response)
{
	return conn_is_secure(c) && ocsp_chain_is_good(c->tls->context, c->tls->peer.verified_chain, response,
					    io_wall_ns(c->net->io) / (int64_t)NS_PER_S);
}

struct slice conn_peer_names(const struct conn *c)
{
	return conn_is_secure(c) ? buf_slice(&c->tls->peer.names) : SLICE_NULL;
}

void conn_tls_names(const struct conn *c, const char **version, const char **cipher)
{
	*version = conn_is_secure(c) ? c->tls->peer.version : NULL;
	*cipher = conn_is_secure(c) ? c->tls->peer.cipher : NULL;
}

bool conn_verified_certificate(const struct conn *c, int index, struct buf *pem)
{
	const STACK_OF(X509) *chain = conn_is_secure(c) ? c->tls->peer.verified_chain : NULL;
	if (!chain || index >= sk_X509_num(chain)) return false;
	BIO *text = BIO_new(BIO_s_mem());
	BUF_MEM *printed = NULL;
	bool is_printed = text && PEM_write_bio_X509(text, sk_X509_value(chain, index)) == 1;
	ASSERT(is_printed);
	BIO_get_mem_ptr(text, &printed);
	buf_clear(pem);
	buf_append(pem, printed->data, printed->length);
	BIO_free(text);
	return true;
}

/* Skips a name that contains a NUL, which would be read as two names. */
static void names_append(struct buf *names, struct slice name)
{
	if (slice_find(name, '\0') >= 0) return;
	buf_append_slice(names, name);
	buf_append_byte(names, '\0');
}

static void names_append_alternatives(struct buf *names, const X509 *cert)
{
	static const int types[] = { GEN_EMAIL, GEN_DNS, GEN_URI };
	GENERAL_NAMES *all = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
	for (size_t t = 0; all && t < COUNT_OF(types); t++) {
		for (int i = 0; i < sk_GENERAL_NAME_num(all); i++) {
			int type;
			const ASN1_STRING *name = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(all, i), &type);
			if (type == types[t])
				names_append(
					names, slice_of(ASN1_STRING_get0_data(name), (size_t)ASN1_STRING_length(name)));
		}
	}
	GENERAL_NAMES_free(all);
}

static void names_append_subject(struct buf *names, const X509 *cert)
{
	const unsigned long in_utf8 = XN_FLAG_RFC2253 & ~(unsigned long)ASN1_STRFLGS_ESC_MSB;
	BIO *text = BIO_new(BIO_s_mem());
	ASSERT(text);
	BUF_MEM *printed = NULL;
	bool is_printed = X509_NAME_print_ex(text, X509_get_subject_name(cert), 0, in_utf8) > 0;
	BIO_get_mem_ptr(text, &printed);
	names_append(names, is_printed ? slice_of(printed->data, printed->length) : SLICE(""));
	BIO_free(text);
}

/* ---- the session ---- */

static void session_record_peer(struct tls *t)
{
	struct tls_peer *peer = &t->peer;
	peer->version = SSL_version(t->ssl) == TLS1_3_VERSION ? "1.3" : "1.2";
	peer->cipher = SSL_CIPHER_standard_name(SSL_get_current_cipher(t->ssl));
	X509_free(peer->certificate);
	peer->certificate = SSL_get1_peer_certificate(t->ssl);
	if (!SSL_session_reused(t->ssl)) { /* else the chains come from the ticket */
		STACK_OF(X509) *sent = SSL_get_peer_cert_chain(t->ssl), *verified = SSL_get0_verified_chain(t->ssl);
		const bool is_verified = verified && SSL_get_verify_result(t->ssl) == X509_V_OK;
		chain_replace(&peer->sent_chain, sent ? X509_chain_up_ref(sent) : NULL);
		chain_replace(&peer->verified_chain, is_verified ? X509_chain_up_ref(verified) : NULL);
	}
	if (!peer->certificate || !peer->verified_chain) return;
	names_append_alternatives(&peer->names, peer->certificate);
	names_append_subject(&peer->names, peer->certificate);
}

void tls_context_own_names(const struct tls_context *t, struct buf *names)
{
	const X509 *certificate = SSL_CTX_get0_certificate(t->ctx);
	if (!certificate) return;
	names_append_alternatives(names, certificate);
	names_append_subject(names, certificate);
}

/* Frees a BIO's large buffer: it never shrinks on its own, and an idle conn would keep it. */
static void bio_trim(BIO *b)
{
	BUF_MEM *old = NULL;
	BIO_get_mem_ptr(b, &old);
	if (BIO_ctrl_pending(b) > 0 || old->max <= TLS_BIO_BYTES_KEPT) return;
	BUF_MEM *fresh = BUF_MEM_new();
	ASSERT(fresh);
	BIO_set_mem_buf(b, fresh, BIO_CLOSE); /* frees the old one */
}

static void session_trim(void *session)
{
	struct tls *t = session;
	bio_trim(t->from_peer);
	bio_trim(t->to_peer);
}

/* Keeps the first reason, which the verification of the peer may have given already. Returns ERR_PARSE. */
static enum err session_fail(struct tls *t, const char *reason)
{
	if (t->has_failed) return ERR_PARSE;
	if (t->error.n == 0) buf_append_str(&t->error, reason);
	if (!t->is_established) certificate_describe(&t->error, t->peer.certificate);
	t->has_failed = true;
	return ERR_PARSE;
}

/* Translates the result of a call of OpenSSL that did not succeed. */
static enum err session_error(struct tls *t, int result)
{
	int why = SSL_get_error(t->ssl, result);
	if (why == SSL_ERROR_WANT_READ) return ERR_AGAIN;
	if (why == SSL_ERROR_ZERO_RETURN && t->is_established) return ERR_EOF;
	unsigned long e = ERR_get_error();
	const char *reason = e ? ERR_reason_error_string(e) : NULL;
	ERR_clear_error();
	return session_fail(t, reason ? reason : "unknown error");
}

static void session_feed(void *session, const uint8_t *p, size_t n)
{
	struct tls *t = session;
	if (t->has_failed || n == 0) return;
	size_t done = 0;
	int ok = BIO_write_ex(t->from_peer, p, n, &done);
	ASSERT(ok == 1 && done == n);
}

/* A server has signed once it has sent its Finished in TLS 1.3, or its ServerHelloDone in TLS 1.2. */
const void *session_queue_key(const void *session)
{
	const struct tls *t = session;
	uint8_t byte;
	const OSSL_HANDSHAKE_STATE state = SSL_get_state(t->ssl);
	const bool has_sent_hello_done = state >= TLS_ST_SW_SRVR_DONE && state <= TLS_ST_SR_FINISHED;
	const bool has_signed = has_sent_hello_done || SSL_get_finished(t->ssl, &byte, 1) > 0;
	return t->is_client || has_signed ? NULL : t->context;
}

static enum err session_handshake(void *session)
{
	struct tls *t = session;
	ERR_clear_error();
	int r = SSL_do_handshake(t->ssl);
	if (r != 1) return session_error(t, r);
	session_record_peer(t);
	if (!tls_context_has_pin(t->context, t->peer.certificate)) return session_fail(t, TLS_NOT_PINNED);
	if (!staple_set_covers(t->staples, t->ssl))
		return session_fail(t, "the own certificate has no current OCSP status");
	t->is_established = true;
	return OK;
}

static enum err session_decode(void *session, uint8_t *to, size_t capacity, size_t *n)
{
	struct tls *t = session;
	if (!t->is_established) return ERR_EOF; /* the conn is closing; reading would continue the handshake */
	ERR_clear_error();
	int r = SSL_read_ex(t->ssl, to, capacity, n);
	enum err e = r == 1 ? OK : session_error(t, r);
	/* Replies to key updates that the peer does not read would fill memory. */
	if (BIO_ctrl_pending(t->to_peer) > TLS_REPLIES_BYTES_MAX)
		return session_fail(t, "the peer asks for fresh keys and does not take the answers");
	return e;
}

static enum err session_encode(void *session, struct slice bytes)
{
	struct tls *t = session;
	size_t done = 0;
	ASSERT(t->is_established);
	if (t->has_failed) return ERR_PARSE;
	ERR_clear_error();
	/* Writing to a memory BIO cannot fail, so an error means that the TLS session is broken. */
	if (bytes.n && SSL_write_ex(t->ssl, bytes.p, bytes.n, &done) != 1) return session_fail(t, "encryption failed");
	return OK;
}

static void session_finish(void *session)
{
	struct tls *t = session;
	if (!t->is_established || t->has_failed) return;
	ERR_clear_error();
	(void)SSL_shutdown(t->ssl);
}

static size_t session_take(void *session, uint8_t *to, size_t capacity)
{
	struct tls *t = session;
	size_t n = 0, wanted = size_min(BIO_ctrl_pending(t->to_peer), capacity);
	int ok = wanted ? BIO_read_ex(t->to_peer, to, wanted, &n) : 1;
	ASSERT(ok == 1);
	return n;
}

/* ---- input ---- */

static void tls_on_handshake(void *owner)
{
	struct conn *c = owner;
	if (c->state != CONN_OPEN) return;
	c->tls->is_done = true;
	if (!recheck_passes(c->tls)) {
		conn_end(c, CONN_END_TLS);
		return;
	}
	tls_charge(c);
	conn_mark_dirty(c);
	if (c->ops->on_secure) c->ops->on_secure(c);
}

static const struct io_filter_ops session_filter_ops = {
	.feed = session_feed,
	.handshake = session_handshake,
	.queue_key = session_queue_key,
	.decode = session_decode,
	.encode = session_encode,
	.finish = session_finish,
	.take = session_take,
	.trim = session_trim,
	.on_handshake = tls_on_handshake,
};

static void tls_lend(struct conn *c)
{
	if (c->tls->is_lent) return;
	c->tls->is_lent = true;
	io_stream_filter(c->stream, &session_filter_ops, c->tls);
}

bool tls_offload(struct conn *c)
{
	struct tls *t = c->tls;
	ASSERT(!t->is_lent);
	if (!t->is_done || t->has_failed) return false;

	t->is_lent = io_stream_offload(c->stream, &session_filter_ops, t);
	tls_charge(c);
	return t->is_lent;
}

void tls_on_return(struct conn *c)
{
	c->tls->is_lent = false;
	tls_process(c); /* the session may hold input that the thread has not decrypted */
}

static enum err tls_continue_handshake(struct conn *c)
{
	if (!tls_queue_admits(c)) return ERR_AGAIN;
	const uint64_t began_ns = io_now_precise_ns(c->net->io);
	const enum err e = session_handshake(c->tls);
	tls_queue_charge(c, began_ns);
	if (e == OK) tls_on_handshake(c);
	return e;
}

static enum err tls_read(struct conn *c)
{
	struct tls *t = c->tls;
	enum err e = t->is_done ? OK : tls_continue_handshake(c);
	while (e == OK && c->state == CONN_OPEN && c->paused == 0) {
		size_t capacity, n = 0;
		uint8_t *to = conn_read_buffer(c, &capacity);
		e = session_decode(t, to, capacity, &n);
		if (e == OK) conn_input(c, to, n);
	}
	return e;
}

void tls_process(struct conn *c)
{
	struct tls *t = c->tls;
	if (c->state != CONN_OPEN) return;
	if (c->is_offloaded) {
		tls_lend(c);
		return;
	}
	enum err e = t->has_failed ? ERR_PARSE : tls_read(c);
	if (e == ERR_EOF) conn_end(c, CONN_END_EOF);
	if (e == ERR_PARSE) {
		conn_flush(c); /* OpenSSL's alert */
		conn_end(c, CONN_END_TLS);
	}
	bio_trim(t->from_peer);
	tls_charge(c);
	if (c->state == CONN_OPEN) conn_mark_dirty(c); /* the handshake or a record may have produced a reply */
}

void tls_feed_input(struct conn *c, const uint8_t *p, size_t n)
{
	ASSERT(!c->tls->is_lent);
	session_feed(c->tls, p, n);
}

/* ---- output ---- */

bool tls_has_output(const struct conn *c)
{
	if (c->tls->is_lent) return c->tls->is_done && c->out_head;
	return BIO_ctrl_pending(c->tls->to_peer) > 0 || (c->tls->is_done && !c->tls->has_failed && c->out_head);
}

/* Appends all output of OpenSSL at *link and returns the new end of the chain. */
static struct chunk **tls_collect(struct conn *c, struct chunk **link)
{
	size_t left;
	while ((left = BIO_ctrl_pending(c->tls->to_peer)) > 0) {
		struct chunk *chunk = chunk_new(c->net, left, true);
		chunk->count = (uint32_t)session_take(c->tls, chunk->data, chunk->cap);
		mem_quota_charge_unchecked(&c->mem_quota, chunk_bytes(chunk));
		*link = chunk;
		link = &chunk->next;
	}
	return link;
}

struct chunk *tls_encrypt(struct conn *c)
{
	struct tls *t = c->tls;
	struct chunk *head = NULL, **link = tls_collect(c, &head);
	size_t encrypted = 0;
	for (unsigned i = 0; t->is_done && c->out_head && encrypted < TLS_ENCRYPT_BYTES && i < TLS_ENCRYPT_CHUNKS;
		i++) {
		struct chunk *chunk = conn_pop_chunk(c);
		(void)session_encode(t, slice_of(chunk->data, chunk->count)); /* sets has_failed */
		encrypted += chunk->count;
		mem_quota_release(&c->mem_quota, chunk_free_all(c->net, chunk));
		link = tls_collect(c, link); /* after each chunk, so that the BIO stays small */
	}
	bio_trim(t->to_peer);
	return head;
}

bool tls_shutdown(struct conn *c)
{
	struct tls *t = c->tls;
	if (t->has_shut_down) return false;
	t->has_shut_down = true;
	if (t->is_lent) {
		conn_write_started(c, io_stream_end_filter(c->stream));
		return c->writing;
	}
	session_finish(t);
	return BIO_ctrl_pending(t->to_peer) > 0;
}
