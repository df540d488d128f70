/* SPDX-License-Identifier: Apache-2.0 */
/* The modes of the load generator and their options. */
#include "load.h"

#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const struct mode {
	const char *name, *help;
	void (*run)(const struct options *o);
} modes[] = {
	{ "core", "one connection publishes (--size), another receives, at --receiver-port if it is set", run_core },
	{ "request", "requests and replies, one at a time (--size)", run_request },
	{ "requesters", "the same from --clients connections at once, of which the first one replies", run_requesters },
	{ "publish",
		"makes a stream (--stream) and publishes to it: --clients, each with --window unacknowledged "
		"messages;\n"
		"           with --rate as many a second, timed from the moment at which each message was due;\n"
		"           with --keys to as many subjects in turn, of which the stream keeps the last message;\n"
		"           with --streams to as many existing streams; payloads are order events in JSON, or --random "
		"bytes;\n"
		"           with --signalled it measures from one SIGUSR1 to the next",
		run_publish },
	{ "payloads", "prints the payloads that publish would send, without separators", run_payloads },
	{ "fetch", "reads that stream from its start: --clients fetch --batch messages and ack each", run_fetch },
	{ "push", "reads that stream through a push consumer without acks; --last: one message of each subject",
		run_push },
	{ "get", "reads the last messages of its --keys, or random sequences: --clients, each one request at a time",
		run_get },
	{ "idle", "opens --count connections and looks at the memory of --pid", run_idle },
	{ "disk", "writes --rate messages a second to a new --file and syncs them, without a server", run_disk },
	{ "memory", "the memory of --pid", run_memory },
	{ "start", "starts the command behind -- and waits until it accepts; with --stream until that stream is served",
		run_start },
};

enum { MODES = sizeof modes / sizeof modes[0] };

static void usage(FILE *to)
{
	fputs("usage: loadgen MODE [--host 127.0.0.1] [--port 4222] [--seconds 1] [--warmup 0.3] [--count N] [--size "
	      "128] [--clients 4]\n"
	      "               [--window 1000] [--rate N] [--batch 500] [--pid PID] [--stream load0] [--keep] [--last]\n"
	      "               [--websocket] [--keys N] [--repeats PERCENT] [--burst 1] [--file PATH] [--user NAME]\n"
	      "               [--subject SUBJECT] [--streams N] [--random] [--signalled] [-- COMMAND ...]\n\n",
		to);
	for (unsigned i = 0; i < MODES; i++) fprintf(to, "  %-8s %s\n", modes[i].name, modes[i].help);
}

enum {
	OPT_HOST = 256,
	OPT_PORT,
	OPT_RECEIVER_PORT,
	OPT_WEBSOCKET,
	OPT_SECONDS,
	OPT_WARMUP,
	OPT_COUNT,
	OPT_SIZE,
	OPT_CLIENTS,
	OPT_WINDOW,
	OPT_RATE,
	OPT_BURST,
	OPT_BATCH,
	OPT_KEYS,
	OPT_REPEATS,
	OPT_PID,
	OPT_STREAM,
	OPT_SUBJECT,
	OPT_FILE,
	OPT_USER,
	OPT_STREAMS,
	OPT_RANDOM,
	OPT_SIGNALLED,
	OPT_KEEP,
	OPT_LAST
};

static const struct option option_table[] = { { "host", required_argument, NULL, OPT_HOST },
	{ "port", required_argument, NULL, OPT_PORT }, { "seconds", required_argument, NULL, OPT_SECONDS },
	{ "warmup", required_argument, NULL, OPT_WARMUP }, { "count", required_argument, NULL, OPT_COUNT },
	{ "size", required_argument, NULL, OPT_SIZE }, { "clients", required_argument, NULL, OPT_CLIENTS },
	{ "window", required_argument, NULL, OPT_WINDOW }, { "rate", required_argument, NULL, OPT_RATE },
	{ "batch", required_argument, NULL, OPT_BATCH }, { "pid", required_argument, NULL, OPT_PID },
	{ "stream", required_argument, NULL, OPT_STREAM }, { "keep", no_argument, NULL, OPT_KEEP },
	{ "last", no_argument, NULL, OPT_LAST }, { "keys", required_argument, NULL, OPT_KEYS },
	{ "burst", required_argument, NULL, OPT_BURST }, { "file", required_argument, NULL, OPT_FILE },
	{ "repeats", required_argument, NULL, OPT_REPEATS }, { "user", required_argument, NULL, OPT_USER },
	{ "subject", required_argument, NULL, OPT_SUBJECT },
	{ "receiver-port", required_argument, NULL, OPT_RECEIVER_PORT },
	{ "streams", required_argument, NULL, OPT_STREAMS }, { "random", no_argument, NULL, OPT_RANDOM },
	{ "signalled", no_argument, NULL, OPT_SIGNALLED }, { "websocket", no_argument, NULL, OPT_WEBSOCKET }, { 0 } };

/* Parses an integer of at most max, or exits. */
static unsigned long number(const char *text, unsigned long max)
{
	char *end;
	unsigned long n = strtoul(text, &end, 10);
	if (!*text || *end || *text == '-' || n > max) die("%s is not a number up to %lu", text, max);
	return n;
}

static void option_set(struct options *o, int option)
{
	switch (option) {
	case OPT_HOST: o->host = optarg; break;
	case OPT_PORT: o->port = (int)number(optarg, 65535); break;
	case OPT_RECEIVER_PORT: o->receiver_port = (int)number(optarg, 65535); break;
	case OPT_WEBSOCKET: o->websocket = true; break;
	case OPT_SECONDS: o->seconds = atof(optarg); break;
	case OPT_WARMUP: o->warmup = atof(optarg); break;
	case OPT_COUNT: o->count = number(optarg, 1000000000); break;
	case OPT_SIZE: o->size = (unsigned)number(optarg, 1 << 20); break;
	case OPT_CLIENTS: o->clients = (unsigned)number(optarg, 64); break;
	case OPT_WINDOW: o->window = (unsigned)number(optarg, 100000); break;
	case OPT_RATE: o->rate = (unsigned)number(optarg, 10000000); break;
	case OPT_BURST: o->burst = (unsigned)number(optarg, 100000); break;
	case OPT_BATCH: o->batch = (unsigned)number(optarg, 100000); break;
	case OPT_KEYS: o->keys = (unsigned)number(optarg, 1000000000); break;
	case OPT_REPEATS: o->repeats = (unsigned)number(optarg, 99); break;
	case OPT_PID: o->pid = (int)number(optarg, 1 << 22); break;
	case OPT_STREAM: o->stream = optarg; break;
	case OPT_SUBJECT: o->subject = optarg; break;
	case OPT_FILE: o->file = optarg; break;
	case OPT_USER: o->user = optarg; break;
	case OPT_STREAMS: o->streams = (unsigned)number(optarg, 64); break;
	case OPT_RANDOM: o->is_random = true; break;
	case OPT_SIGNALLED: o->is_signalled = true; break;
	case OPT_KEEP: o->keep = true; break;
	case OPT_LAST: o->last = true; break;
	default: usage(stderr); exit(2);
	}
}

int main(int argc, char **argv)
{
	struct options o = { .host = "127.0.0.1",
		.port = 4222,
		.seconds = 1,
		.warmup = 0.3,
		.size = 128,
		.clients = 4,
		.window = 1000,
		.burst = 1,
		.batch = 500 };
	const struct mode *mode = NULL;
	for (unsigned i = 0; i < MODES && argc > 1; i++)
		if (!strcmp(argv[1], modes[i].name)) mode = &modes[i];
	if (!mode) {
		usage(stderr);
		return 2;
	}
	optind = 2;
	for (int option; (option = getopt_long(argc, argv, "+", option_table, NULL)) != -1;) option_set(&o, option);
	o.argv = argv + optind;
	if (mode->run == run_start ? !o.argv[0] : optind < argc) {
		usage(stderr);
		return 2;
	}
	if (mode->run != run_start && !o.stream) o.stream = "load0";
	if (!o.clients || !o.window || !o.batch || !o.burst || (mode->run == run_idle && !o.count))
		die("--clients, --window, --batch, --burst and --count are at least 1");
	if (o.streams && (!o.keep || o.clients < o.streams))
		die("--streams needs --keep, and a client for each stream");
	if (o.is_signalled && o.count) die("--signalled and --count exclude each other");
	if (mode->run == run_disk && (!o.file || !o.rate || !o.size)) die("disk needs --file, --rate and --size");
	if (o.repeats && o.size < sizeof(uint64_t)) die("--repeats needs a --size of at least 8");
	signal(SIGPIPE, SIG_IGN);
	mode->run(&o);
	return 0;
}
