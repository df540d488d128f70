/* SPDX-License-Identifier: Apache-2.0 */
#include "flow_bed.h"

#include <stdio.h>

#include "thebes/wire.h"

struct bed bed;

int flow_bed_open(void **state)
{
	(void)state;
	bed_open(&bed);
	bed_make(&bed, "", NULL);
	target_make("A", "");
	target_make("B", "");
	return 0;
}

int flow_bed_close(void **state)
{
	(void)state;
	bed_close(&bed);
	return 0;
}

struct flows *bed_flows(void) { return server_node(&bed.w)->flows; }

static void on_turn(struct io_timer *t) { (void)t; }

void run_for(uint64_t ns)
{
	struct io_timer turn = { .fire = on_turn };
	io_timer_start(server_node(&bed.w)->io, &turn, 0);
	sim_run_for(bed.w.s, ns);
	assert_true(peer_poll(&bed.p));
}

void settle(void) { run_for(SECONDS(6)); }

static const char *requote(struct buf *to, const char *text)
{
	for (; *text; text++) buf_append_byte(to, *text == '\'' ? '"' : *text == '`' ? '\'' : (uint8_t)*text);
	return buf_str(to);
}

void ask(const char *subject, const char *body, const char *want)
{
	struct buf texts[3] = { 0 };
	buf_printf(&texts[0], "$JS.API.%s", subject);
	bed_ask_for(&bed, buf_str(&texts[0]), requote(&texts[1], body), requote(&texts[2], want));
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(&texts[i]);
}

void target_make(const char *name, const char *more_config)
{
	char subject[100], config[300];
	(void)snprintf(subject, sizeof subject, "STREAM.CREATE.%s", name);
	(void)snprintf(config, sizeof config, "{'name':'%s','subjects':['to.%s']%s}", name, name, more_config);
	ask(subject, config, "did_create");
}

void send_input(const char *payload)
{
	struct buf text = { 0 };
	bed_ask_for(&bed, "s.a", requote(&text, payload), "\"stream\":\"S\"");
	buf_deinit(&text);
}

static void on_read(struct stream_read *r) { (void)r; }

static bool read_from(const char *stream, struct stream_read *r, uint64_t seq)
{
	const struct station *s =
		stations_find(&server_node(&bed.w)->jetstream.stations, SLICE("$G"), slice_of_str(stream));
	assert_non_null(s);
	*r = (struct stream_read) { .done = on_read, .from = seq, .max_msgs = 256, .max_bytes = MIB };
	stream_read_start(station_stream(s), r);
	run_for(MILLIS(500));
	return r->result == OK;
}

void expect_payloads(const char *stream, const char *payloads)
{
	struct buf got = { 0 }, wanted = { 0 };
	struct stream_read r;
	for (uint64_t seq = 1; read_from(stream, &r, seq); stream_read_release(&r)) {
		for (uint32_t i = 0; i < r.count; i++) buf_printf(&got, "%.*s ", SLICE_FMT(r.msgs[i].payload));
		seq = r.next;
	}
	stream_read_release(&r);
	assert_string_equal(buf_str(&got), requote(&wanted, payloads));
	buf_deinit(&got);
	buf_deinit(&wanted);
}

void expect_header(const char *stream, uint64_t seq, const char *key, const char *value)
{
	struct stream_read r;
	struct buf got = { 0 };
	assert_true(read_from(stream, &r, seq));
	buf_append_slice(&got, header_get(r.msgs[0].header, slice_of_str(key)));
	stream_read_release(&r);
	assert_string_equal(buf_str(&got), value);
	buf_deinit(&got);
}
