/* SPDX-License-Identifier: Apache-2.0 */
/* Logins with --creds, --nkey and --jwt. */
#include "connection/api.h"

#include <errno.h>

#include "thebes/jwt.h"

enum { KEY_FILE_BYTES_MAX = 64 * 1024 };

/* An option may have the JWT or the seed itself, in the place of a file. */
static bool key_file_read(const char *option, const char *given, struct buf *text, char *why)
{
	struct slice jwt, seed;
	if (!*given) return true;
	FILE *f = fopen(given, "re");
	int error = errno;
	creds_parse(slice_of_str(given), &jwt, &seed);
	if (!f && jwt.n == 0 && seed.n == 0) {
		(void)snprintf(
			why, WHY_BYTES, "can not read %s, the file of --%s (%s)", given, option, strerror(error));
		return false;
	}
	if (f) {
		uint8_t *to = buf_reserve(text, KEY_FILE_BYTES_MAX);
		text->n += fread(to, 1, KEY_FILE_BYTES_MAX, f);
		(void)fclose(f);
	} else {
		buf_append_str(text, given);
	}
	buf_append_byte(text, '\n');
	return true;
}

static const char *keys_sign(
	const struct options *o, struct slice nonce, struct key_login *login, struct wire_connect *c)
{
	struct nkey_pair pair;
	struct slice seed;
	creds_parse(buf_slice(&login->files), &c->jwt, &seed);
	if ((*o->creds || *o->jwt) && c->jwt.n == 0) return "the file of --creds or --jwt has no JWT";
	if (seed.n == 0 && !*o->nkey) return NULL; /* a bearer token */
	if (!nkey_seed_parse(seed, &pair) || pair.kind != NKEY_USER)
		return "the file of --creds or --nkey has no valid seed of a user, which begins with SU";
	memcpy(login->key, pair.text, sizeof login->key);
	if (nonce.n) nkey_sign(&pair, nonce, &login->signature);
	nkey_pair_wipe(&pair);
	c->sig = buf_slice(&login->signature);
	if (c->jwt.n == 0) c->nkey = slice_of_str(login->key);
	return NULL;
}

/* Another server could choose a nonce that is a document, and so have it signed. */
static bool nonce_is_plain(struct slice nonce) { return nonce.n == 0 || nonce.p[0] != '{'; }

bool key_login_prepare(
	struct key_login *login, const struct options *o, struct slice nonce, struct wire_connect *c, char *why)
{
	if (!key_file_read("jwt", o->jwt, &login->files, why) || !key_file_read("nkey", o->nkey, &login->files, why) ||
		!key_file_read("creds", o->creds, &login->files, why))
		return false;
	const char *error =
		nonce_is_plain(nonce) ? keys_sign(o, nonce, login, c) : "the server's nonce is not random text";
	if (error) (void)snprintf(why, WHY_BYTES, "%s", error);
	return !error;
}

void key_login_deinit(struct key_login *login)
{
	if (login->files.p) explicit_bzero(login->files.p, login->files.n);
	buf_deinit(&login->files);
	buf_deinit(&login->signature);
}
