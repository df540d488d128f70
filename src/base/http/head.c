/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the header block of a request for what llhttp accepts and this server refuses. */
#include "http_internal.h"

/* A browser sends the cookies of all applications on a host, so they have a limit of their own. The token of an
 * identity provider may be as large, and shares it. */
const char *http_head_size_fault(struct slice head)
{
	const struct slice cookie = SLICE("Cookie:"), token = SLICE("Authorization: Bearer e");
	size_t cookie_bytes = 0;
	if (head.n < HTTP_HEAD_BYTES_MAX) return NULL;
	for (struct slice left = head; left.n;) {
		size_t before = left.n;
		struct slice line = http_split(&left, '\n');
		if (slice_eq_nocase(slice_first(line, cookie.n), cookie) ||
			slice_eq_nocase(slice_first(line, token.n), token))
			cookie_bytes += before - left.n;
	}
	if (cookie_bytes > HTTP_COOKIE_BYTES_MAX) return "the cookies and the token are larger than 48 KiB";
	return head.n - cookie_bytes > HTTP_HEAD_BYTES_MAX ? "the header block is larger than 16 KiB, without cookies"
							   : NULL;
}

/* Parsers interpret these lines differently (RFC 9112 §2.2, §5.2). */
const char *http_head_line_fault(struct slice head)
{
	if (memmem(head.p, head.n, "\n ", 2) || memmem(head.p, head.n, "\n\t", 2))
		return "folded header lines are not accepted";
	for (size_t i = 0; i < head.n; i++)
		if (head.p[i] == '\n' && (i == 0 || head.p[i - 1] != '\r')) return "lines end in CR LF";
	return NULL;
}

/* A proxy might act on another line than this server does. llhttp refuses a second Content-Length. */
const char *http_head_repetition_fault(struct slice head, bool needs_host)
{
	struct slice lines = head;
	bool has_host = http_head_next(&lines, "Host").p != NULL;
	if (has_host ? http_head_next(&lines, "Host").p != NULL : needs_host)
		return "exactly one Host header is needed";
	struct slice first = http_head_next(&head, "Authorization");
	for (struct slice next; (next = http_head_next(&head, "Authorization")).p != NULL;)
		if (!slice_eq(next, first)) return "the Authorization headers differ";
	return NULL;
}
