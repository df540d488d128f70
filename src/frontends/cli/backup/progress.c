/* SPDX-License-Identifier: Apache-2.0 */
/* Shows how far a stream is: in one line that a terminal replaces, else in a line every ten seconds. */
#include "backup.h"

#include <unistd.h>

#define TERMINAL_NS MILLIS(100)
#define LOG_NS SECONDS(10)

struct size_text size_text_of(uint64_t bytes)
{
	static const char *const units[] = { "KiB", "MiB", "GiB", "TiB", "PiB", "EiB" };
	struct size_text out;
	double value = (double)bytes / 1024;
	size_t unit = 0;
	for (; value >= 1024; unit++) value /= 1024;
	if (bytes < KIB)
		(void)snprintf(out.text, sizeof out.text, "%u bytes", (unsigned)bytes);
	else
		(void)snprintf(out.text, sizeof out.text, "%.1f %s", value, units[unit]);
	return out;
}

void progress_begin(struct progress *p, json_t *stream)
{
	p->stream = json_get_text(stream, "name");
	p->total = (uint64_t)json_get_number(stream, "state.messages");
	p->done = 0;
	p->is_live = !p->options->json && isatty(STDERR_FILENO);
	if (!p->shown_ns) p->shown_ns = clock_ns();
	progress_add(p, 0);
}

static void progress_show(const struct progress *p)
{
	struct buf line = { 0 };
	uint64_t done = u64_min(p->done, p->total); /* dead letters keep further messages */
	if (p->options->json) {
		json_t *value = json_pack("{s:{s:s,s:s,s:I,s:I}}", "progress", "action", p->verb, "stream", p->stream,
			"done", (json_int_t)done, "messages", (json_int_t)p->total);
		(void)json_dumpf(value, stderr, JSON_COMPACT);
		(void)fputc('\n', stderr);
		json_decref(value);
		return;
	}
	buf_printf(&line, "%s %s (%zu of %zu): %llu of %llu messages", p->verb, p->stream, p->stream_number,
		p->stream_count, (unsigned long long)done, (unsigned long long)p->total);
	if (p->is_live)
		terminal_replace_line(buf_slice(&line));
	else
		(void)fprintf(stderr, "%s\n", buf_str(&line));
	buf_deinit(&line);
}

void progress_add(struct progress *p, uint64_t messages)
{
	p->done += messages;
	uint64_t now_ns = clock_ns(), waited_ns = now_ns - p->shown_ns;
	if (waited_ns < TERMINAL_NS || (waited_ns < LOG_NS && !p->is_live)) return;
	p->shown_ns = now_ns;
	progress_show(p);
}

void progress_end(struct progress *p)
{
	if (p->stream && p->is_live) terminal_replace_line(SLICE(""));
	p->stream = NULL;
}
