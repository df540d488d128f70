/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the messages of `thebes consume` to standard output, and acknowledges them. A write and a confirmed
 * acknowledgement for each message would cost both sides many times as much as its delivery. So both are batched:
 *
 *   formatted ─> written, with others ─> acknowledged ─> confirmed, by the last acknowledgement of its partition
 *
 * A message is acknowledged only when all its bytes are written, and is returned otherwise. Acknowledgements are sent
 * before the run waits for the server or for its reader. */
#include "messages/consume.h"

#include <limits.h>
#include <signal.h>

/* The kernel does not mix a write of at most this size with those of other processes that share the pipe. */
enum { PRINT_BYTES_MAX = PIPE_BUF };

struct unwritten_msg {
	unsigned part;
	size_t end;               /* in printer.text */
	size_t reply_at, reply_n; /* in printer.replies */
	uint64_t seq;
	int64_t time_ns;
};

/* ---- acknowledgements ---- */

static struct held_ack *printer_ack(struct printer *printer, unsigned part)
{
	while (printer->acks.count <= part) array_add(&printer->acks);
	return &printer->acks.items[part];
}

void consume_ack(struct consume_run *t, unsigned part, struct slice reply, const struct delivery *d)
{
	struct partition *p = &t->parts[part];
	if (!p->has_gap && d->seq >= p->resume_seq) {
		p->resume_seq = d->seq + 1;
		p->resume_ns = d->time_ns;
	}
	if ((t->own.no_ack && !t->is_temporary) || reply.n == 0) return;
	if (t->is_temporary && json_field_is(t->group.parts[part].info, "config.ack_policy", "none")) return;
	if (p->leader != PARTITION_UP) { /* the message comes again, unless a leader is elected in time */
		consume_reply(t, reply, "+ACK");
		return;
	}

	struct held_ack *last = printer_ack(&t->printer, part);
	consume_reply(t, buf_slice(&last->reply), "+ACK");
	buf_clear(&last->reply);
	buf_append_slice(&last->reply, reply);
	last->count++;
	if (*t->own.exec) consume_send_acks(t);
}

void consume_send_acks(struct consume_run *t)
{
	ARRAY_EACH (last, &t->printer.acks) {
		if (last->count == 0) continue;
		consume_request(t, buf_slice(&last->reply), SLICE_NULL, SLICE("+ACK"), last->count);
		t->acks_sent += last->count;
		t->ack_progress_ns = clock_ns();
		buf_clear(&last->reply);
		last->count = 0;
	}
}

/* ---- output ---- */

/* Returns the number of bytes that standard output has taken. */
static size_t printer_write_text(struct consume_run *t)
{
	const struct slice text = buf_slice(&t->printer.text);
	size_t written = 0;
	if (!output_has_room(text.n)) {
		consume_send_acks(t);
		(void)nats_conn_write(t->conn); /* the next wait reports a failure */
	}
	const int signal = stop_signal();
	const int code = signal ? EXIT_SIGNAL + signal : output_write_counted(t->o, text, &written);
	t->has_failed |= code == EXIT_FAILED;
	t->is_unread |= code == EXIT_SIGNAL + SIGPIPE;
	t->printer.has_ended = code != EXIT_DONE;
	return written;
}

void consume_write(struct consume_run *t)
{
	struct printer *printer = &t->printer;
	const struct unwritten_msg *all = (const void *)printer->messages.p;
	const size_t count = printer->messages.n / sizeof *all;
	if (count == 0) return;

	const size_t written = printer_write_text(t);
	for (const struct unwritten_msg *m = all; m < all + count; m++) {
		const struct slice reply =
			slice_first(slice_from(buf_slice(&printer->replies), m->reply_at), m->reply_n);
		if (m->end <= written) {
			consume_ack(t, m->part, reply, &(struct delivery) { .seq = m->seq, .time_ns = m->time_ns });
		} else {
			consume_return(t, reply);
			t->taken_count--;
		}
	}
	buf_clear(&printer->text);
	buf_clear(&printer->replies);
	buf_clear(&printer->messages);
}

bool consume_print(struct consume_run *t, unsigned part, const struct wire_op *op, const struct delivery *d)
{
	struct printer *printer = &t->printer;
	/* A reader that was slower than the ack wait gets messages again. */
	if (d->count > 1) consume_write(t);
	if (t->is_temporary && d->seq < t->parts[part].resume_seq) {
		consume_ack(t, part, op->reply, d);
		return true;
	}

	buf_clear(&t->line);
	output_message(&t->line, t->o, op, false, d);
	if (printer->text.n + t->line.n > PRINT_BYTES_MAX || t->o->is_terminal) consume_write(t);
	if (printer->has_ended) return false;

	buf_append_slice(&printer->text, buf_slice(&t->line));
	const struct unwritten_msg m = { .part = part,
		.end = printer->text.n,
		.reply_at = printer->replies.n,
		.reply_n = op->reply.n,
		.seq = d->seq,
		.time_ns = d->time_ns };
	buf_append_slice(&printer->replies, op->reply);
	buf_append(&printer->messages, &m, sizeof m);
	t->taken_count++;
	return true;
}

void printer_deinit(struct printer *printer)
{
	ASSERT(printer->messages.n == 0);
	ARRAY_EACH (ack, &printer->acks) buf_deinit(&ack->reply);
	array_deinit(&printer->acks);
	buf_deinit(&printer->text);
	buf_deinit(&printer->replies);
	buf_deinit(&printer->messages);
}
