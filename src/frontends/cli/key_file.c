/* SPDX-License-Identifier: Apache-2.0 */
#include "key_file.h"

#include <errno.h>
#include <stdio.h>

#include "thebes/cipher_text.h"

bool cli_key_read(const struct options *o, const char *path, struct buf *key)
{
	if (!path || !*path) return true;
	uint8_t content[CIPHER_TEXT_BYTES_MAX + 1];
	FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
	struct slice text = cipher_text_of_file(slice_of(content, file ? fread(content, 1, sizeof content, file) : 0));
	if (!file || ferror(file))
		(void)cli_fail(o, "%s cannot be read: %s", path, strerror(errno));
	else if (text.n == 0)
		(void)cli_fail(o, "%s has no key: expected 1 to %d bytes of UTF-8 text", path, CIPHER_TEXT_BYTES_MAX);
	else
		buf_append_slice(key, text);
	if (cipher_text_is_like_variable(text))
		cli_warn(
			o, "the key in %s looks like a variable that was not expanded, and is used as it stands", path);
	if (file && file != stdin) (void)fclose(file);
	return key->n > 0;
}
