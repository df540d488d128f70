/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/nak_reason.h"

#include "thebes/base/error_text.h"
#include "thebes/dead_letters.h"
#include "thebes/json_writer.h"
#include "thebes/own_headers.h"
#include "thebes/wire.h"

/* ---- reading ---- */

struct slice nak_reason_of(struct slice header)
{
	struct slice reason = header_get_in_any_case(header, SLICE(NAK_REASON_HEADER));
	if (reason.n == 0 || !slice_has_prefix(header, SLICE("NATS/1.0\r\n"))) return reason;

	const uint8_t *end = memmem(reason.p, header.n - (size_t)(reason.p - header.p), "\r\n", 2);
	if (end) reason.n = (size_t)(end - reason.p);
	while (reason.n && reason.p[reason.n - 1] <= ' ') reason.n--;
	return reason;
}

/* ---- writing ---- */

/* Appends the part that is kept. Control characters become spaces. */
static void reason_append(struct buf *to, struct slice reason, bool keeps_lines)
{
	const size_t start = to->n;
	error_text_fit(to, reason, DEAD_REASON_BYTES_MAX);
	for (size_t i = start; i < to->n; i++) {
		const bool is_layout = to->p[i] == '\n' || to->p[i] == '\t';
		if (to->p[i] < ' ' && !(keeps_lines && is_layout)) to->p[i] = ' ';
	}
}

static void reason_print_header(struct buf *to, struct slice reason, bool keeps_lines)
{
	if (reason.n == 0) return;
	buf_append_str(to, "NATS/1.0\r\n" NAK_REASON_HEADER ": ");
	reason_append(to, reason, keeps_lines);
	buf_append_str(to, "\r\n\r\n");
}

void nak_reason_print(struct buf *to, struct slice reason) { reason_print_header(to, reason, false); }
void nak_reason_print_relayed(struct buf *to, struct slice reason) { reason_print_header(to, reason, true); }

void nak_reason_put_line(struct buf *object, const char *key, struct slice reason)
{
	struct buf line = { 0 };
	error_text_print_line(&line, reason);
	if (!slice_eq(buf_slice(&line), reason)) json_put_text(object, key, buf_slice(&line));
	buf_deinit(&line);
}

void nak_print(struct buf *header, struct buf *payload, uint64_t delay_ns, struct slice reason)
{
	const bool has_lines = slice_find(reason, '\n') >= 0;
	nak_reason_print(header, reason);
	buf_append_str(payload, "-NAK");
	if (delay_ns == NAK_NO_DELAY && !has_lines) return;

	struct buf kept = { 0 };
	reason_append(&kept, reason, true);
	buf_append_str(payload, " {");
	if (delay_ns != NAK_NO_DELAY) json_put_u64(payload, "delay", delay_ns);
	if (has_lines) json_put_text(payload, "reason", buf_slice(&kept));
	buf_append_byte(payload, '}');
	buf_deinit(&kept);
}
