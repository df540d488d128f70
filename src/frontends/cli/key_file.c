/* SPDX-License-Identifier: Apache-2.0 */
#include "key_file.h"

#include "file_read.h"
#include "thebes/cipher_text.h"

bool cli_key_read(const struct options *o, const char *path, struct buf *key)
{
	if (!path || !*path) return true;
	struct buf content = {};
	const int error = cli_file_read(path, CIPHER_TEXT_BYTES_MAX + 1, false, &content);
	struct slice text = cipher_text_of_file(buf_slice(&content));
	if (error)
		(void)cli_fail(o, "%s cannot be read: %s", path, strerror(error));
	else if (text.n == 0)
		(void)cli_fail(o, "%s has no key: expected 1 to %d bytes of UTF-8 text", path, CIPHER_TEXT_BYTES_MAX);
	else
		buf_append_slice(key, text);
	if (cipher_text_is_like_variable(text))
		cli_warn(
			o, "the key in %s looks like a variable that was not expanded, and is used as it stands", path);
	buf_deinit(&content);
	return key->n > 0;
}
