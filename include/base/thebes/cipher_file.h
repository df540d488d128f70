/* SPDX-License-Identifier: Apache-2.0 */
/* cipher_file — an io_file that is encrypted by offset with AES-256-XTS. Part of the cipher module. */
#ifndef THEBES_CIPHER_FILE_H
#define THEBES_CIPHER_FILE_H

#include "thebes/cipher.h"
#include "thebes/io.h"

enum cipher_layout {
	/* Writes begin and end on multiples of CIPHER_BLOCK_BYTES, and change no other byte. */
	CIPHER_LAYOUT_BLOCKS,
	/* Writes have any length, and each one ends the file. The file cannot be truncated or allocated. An incomplete last
	 * block is padded, and followed by as many zeros as it has valid bytes. */
	CIPHER_LAYOUT_APPENDED,
};
/* Takes over `stored`, which must be open for reading too. Reads may have any offset and length. */
struct io_file *cipher_file_new(struct io_file *stored, const struct cipher_xts_key *key, enum cipher_layout layout);

#endif
