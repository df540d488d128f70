/* SPDX-License-Identifier: Apache-2.0 */
/* crl_file — operators join revocation lists with `cat`, in whatever form each authority serves them. OpenSSL's PEM
 * reader silently skips all that is outside its blocks, and a skipped list admits revoked certificates. So this reader
 * accounts for every byte:
 *
 *   a list in PEM or DER, anywhere                                      read
 *   white space, a BOM, a # comment, `openssl crl -text` before a list  skipped
 *   other text, a certificate, another PEM block, zeros at the end      skipped and counted
 *   an incomplete or damaged list, other binary data                    the file is damaged */
#ifndef THEBES_NET_CRL_FILE_H
#define THEBES_NET_CRL_FILE_H

#include <openssl/x509.h>

#include "thebes/base.h"

struct crl_file {
	STACK_OF(X509_CRL) * lists; /* owned; those before the damage, if there is any */
	size_t certificate_count;
	size_t ignored_count; /* parts that are no list, including the certificates */
	size_t ignored_line;  /* where the first of them begins, from 1 */
	size_t damaged_line;  /* 0: none */
};

struct crl_file crl_file_read(struct slice bytes);
void crl_file_deinit(struct crl_file *f);

#endif
