/* SPDX-License-Identifier: Apache-2.0 */
/* TLS for the drivers whose libraries take or give a context of OpenSSL.
 *
 * These libraries use the system's OpenSSL, and the tarball's executable contains one of its own. An object of one
 * copy must never reach a function of the other, so this file calls OpenSSL only through the loaded library. */
#include <dlfcn.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#include "support.h"

static_assert(OPENSSL_SHLIB_VERSION == 3, "LIBSSL_FILE must be the library of these headers");

/* clang-format off */
#define LIBSSL_FUNCTIONS(X)                                                                                            \
	X(TLS_client_method) X(SSL_CTX_new) X(SSL_CTX_ctrl) X(SSL_CTX_get0_param) X(SSL_CTX_set_verify)                \
	X(SSL_CTX_set_info_callback) X(SSL_CTX_set_ex_data) X(SSL_CTX_get_ex_data) X(SSL_CTX_load_verify_locations)    \
	X(SSL_CTX_set_default_verify_paths) X(SSL_CTX_use_certificate_chain_file) X(SSL_CTX_use_PrivateKey_file)       \
	X(SSL_ctrl) X(SSL_get_SSL_CTX) X(SSL_get_ex_data_X509_STORE_CTX_idx) X(SSL_alert_desc_string_long)             \
	X(X509_STORE_CTX_get_ex_data) X(X509_STORE_CTX_get_error) X(X509_verify_cert_error_string)                     \
	X(X509_VERIFY_PARAM_set1_ip_asc) X(X509_VERIFY_PARAM_set1_host) X(ERR_get_error) X(ERR_reason_error_string)
/* clang-format on */
struct libssl {
	LIBSSL_FUNCTIONS(LIBRARY_POINTER)
};
#define SYMBOL(name) { #name, offsetof(struct libssl, name) },
static const struct driver_symbol libssl_symbols[] = { LIBSSL_FUNCTIONS(SYMBOL) };
#undef SYMBOL
static const struct driver_library libssl_library = { LIBSSL_FILE, "libssl3", libssl_symbols,
	COUNT_OF(libssl_symbols) };

/* ---- callbacks ---- */

/* OpenSSL passes no argument of ours to its callbacks, so they look the functions up again. */
static struct libssl libssl_again(void)
{
	struct libssl lib;
	bool is_loaded = driver_load(NULL, &libssl_library, &lib);
	ASSERT(is_loaded); /* tls_peer_configure has loaded it */
	return lib;
}

static const struct tls_peer *tls_peer_of(const struct libssl *lib, const SSL *ssl)
{
	return lib->SSL_CTX_get_ex_data(lib->SSL_get_SSL_CTX(ssl), 0);
}

/* The libraries set the numeric address as the server's name; this is the last moment to replace it. */
static void tls_peer_on_progress(const SSL *ssl, int where, int value)
{
	const bool is_refused = (where & SSL_CB_READ_ALERT) == SSL_CB_READ_ALERT && value >> 8 == SSL3_AL_FATAL;
	if (!is_refused && !(where & SSL_CB_HANDSHAKE_START)) return;
	const struct libssl lib = libssl_again();
	const struct tls_peer *peer = tls_peer_of(&lib, ssl);
	if (is_refused)
		(void)driver_fail(peer->driver, "%s refused the TLS connection: %s", peer->host,
			lib.SSL_alert_desc_string_long(value));
	else
		(void)lib.SSL_ctrl((SSL *)(uintptr_t)ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
			net_host_is_numeric(peer->host) ? NULL : (void *)(uintptr_t)peer->host);
}

static int tls_peer_on_verified(int is_valid, X509_STORE_CTX *check)
{
	if (is_valid) return 1;
	const struct libssl lib = libssl_again();
	const struct tls_peer *peer =
		tls_peer_of(&lib, lib.X509_STORE_CTX_get_ex_data(check, lib.SSL_get_ex_data_X509_STORE_CTX_idx()));
	return driver_fail(peer->driver, "the certificate of %s is not accepted: %s", peer->host,
		lib.X509_verify_cert_error_string(lib.X509_STORE_CTX_get_error(check)));
}

/* ---- contexts ---- */

/* Loads the functions, and checks that the driver's library uses the same ones. */
static bool libssl_load(const struct tls_peer *peer, struct libssl *lib)
{
	if (!driver_load(peer->driver, &libssl_library, lib)) return false;
	void *handle = dlopen(peer->library->file, RTLD_NOW | RTLD_NOLOAD);
	ASSERT(handle != NULL);
	const bool is_same = (uintptr_t)dlsym(handle, "SSL_CTX_new") == (uintptr_t)lib->SSL_CTX_new;
	(void)dlclose(handle);
	return is_same || driver_fail(peer->driver, "TLS cannot be set up: the library %s of this node does not use %s",
				  peer->library->file, LIBSSL_FILE);
}

SSL_CTX *tls_peer_context_new(struct tls_peer *peer)
{
	struct libssl lib;
	if (!libssl_load(peer, &lib)) return NULL;
	SSL_CTX *context = lib.SSL_CTX_new(lib.TLS_client_method());
	if (!context) (void)driver_fail(peer->driver, "TLS cannot be set up");
	return context;
}

bool tls_peer_configure(struct tls_peer *peer, SSL_CTX *context)
{
	struct driver *d = peer->driver;
	struct libssl lib;
	if (!libssl_load(peer, &lib)) return false;
	X509_VERIFY_PARAM *check = lib.SSL_CTX_get0_param(context);
	lib.SSL_CTX_set_verify(context, SSL_VERIFY_PEER, tls_peer_on_verified);
	lib.SSL_CTX_set_info_callback(context, tls_peer_on_progress);
	bool is_done = lib.SSL_CTX_set_ex_data(context, 0, peer) &&
		       lib.SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_2_VERSION, NULL) &&
		       (net_host_is_numeric(peer->host) ? lib.X509_VERIFY_PARAM_set1_ip_asc(check, peer->host)
							: lib.X509_VERIFY_PARAM_set1_host(check, peer->host, 0)) &&
		       (d->ca_file ? lib.SSL_CTX_load_verify_locations(context, d->ca_file, NULL)
				   : lib.SSL_CTX_set_default_verify_paths(context));
	if (is_done && d->cert_file && d->key_file)
		is_done = lib.SSL_CTX_use_certificate_chain_file(context, d->cert_file) &&
			  lib.SSL_CTX_use_PrivateKey_file(context, d->key_file, SSL_FILETYPE_PEM);
	if (is_done) return true;
	const char *reason = lib.ERR_reason_error_string(lib.ERR_get_error());
	return driver_fail(d, "TLS cannot be set up: %s", reason ? reason : "a certificate or key is invalid");
}
