/* SPDX-License-Identifier: Apache-2.0 */
#include "file_read.h"

#include <errno.h>
#include <stdio.h>

static int open_file_read(FILE *file, size_t bytes_max, bool is_line, struct buf *bytes)
{
	for (int c; bytes->n < bytes_max && (c = fgetc(file)) != EOF;) {
		if (is_line && (c == '\n' || c == '\r')) break;
		buf_append_byte(bytes, (uint8_t)c);
	}
	return ferror(file) ? errno : 0;
}

int cli_file_read(const char *path, size_t bytes_max, bool is_line, struct buf *bytes)
{
	if (strcmp(path, "-") == 0) return open_file_read(stdin, bytes_max, is_line, bytes);

	FILE *file = fopen(path, "re");
	if (!file) return errno;
	const int error = open_file_read(file, bytes_max, is_line, bytes);
	(void)fclose(file);
	return error;
}
