/* SPDX-License-Identifier: Apache-2.0 */
/* conf_flags — nats-server's command line in Go's syntax: -k v, -k=v, --k v; a switch alone or -k=false.
 * conf_command_parse stores the flags, and conf_load applies them after the file. Each value is read by the row of
 * its key, so bounds and messages are the same as in the file. */
#include "conf_table.h"

#include "thebes/conf_flags.h"

static const struct conf_flag flags[] = {
	{ "Server", "a addr net", "host", FLAG_TEXT, FLAG_SETS, SECTION_TOP, { "host" },
		"address to listen on for clients (0.0.0.0)" },
	{ "Server", "p port", "port", FLAG_NUMBER, FLAG_SETS, SECTION_TOP, { "port" },
		"port for clients (4222), -1 for any free port" },
	{ "Server", "n name server_name", "name", FLAG_TEXT, FLAG_SETS, SECTION_TOP, { "server_name" },
		"name of the server" },
	{ "Server", "P pid", "file", FLAG_TEXT, FLAG_SETS, SECTION_TOP, { "pid_file" },
		"file to write the process id to" },
	{ "Server", "m http_port", "port", FLAG_NUMBER, FLAG_SETS, SECTION_TOP, { "http_port" },
		"HTTP port for monitoring" },
	{ "Server", "ms https_port", "port", FLAG_NUMBER, FLAG_SETS, SECTION_TOP, { "https_port" },
		"HTTPS port for monitoring" },
	{ "Server", "c config", "file", FLAG_TEXT, FLAG_CONFIG, SECTION_TOP, { NULL }, "configuration file" },
	{ "Server", "t", NULL, FLAG_SWITCH, FLAG_TEST, SECTION_TOP, { NULL }, "check the configuration file and exit" },
	{ "Server", "sl signal", "signal[=pid]", FLAG_TEXT, FLAG_SIGNAL, SECTION_TOP, { NULL },
		"send stop, quit, term, reopen, reload or ldm to a running server; pid: a number, a pattern of "
		"numbers, or a pid file" },
	{ "Server", "client_advertise", "address", FLAG_TEXT, FLAG_SETS, SECTION_TOP, { "client_advertise" },
		"address advertised to clients" },
	{ "Server", "ports_file_dir", "directory", FLAG_TEXT, FLAG_SETS, SECTION_TOP, { "ports_file_dir" },
		"directory for a file that lists the listen addresses" },
	{ "Server", "io_threads", "number", FLAG_TEXT, FLAG_SETS, SECTION_TOP, { "io_threads" },
		"threads for sockets and TLS (auto)" },
	{ "Logging", "l log", "file", FLAG_TEXT, FLAG_SETS, SECTION_TOP, { "log_file" }, "log file" },
	{ "Logging", "T logtime", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TOP, { "logtime" },
		"timestamps in the log (-T=false for none)" },
	{ "Logging", "logtime_utc", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TOP, { "logtime_utc" }, "timestamps in UTC" },
	{ "Logging", "s syslog", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TOP, { "syslog" }, "log to syslog" },
	{ "Logging", "r remote_syslog", "address", FLAG_TEXT, FLAG_SETS, SECTION_TOP, { "remote_syslog" },
		"log to a remote syslog" },
	{ "Logging", "D debug", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TOP, { "debug" }, "enable debug logging" },
	{ "Logging", "V trace", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TOP, { "trace" }, "log every protocol line" },
	{ "Logging", "VV", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TOP, { "trace", "trace_verbose" },
		"-V, including the system account" },
	{ "Logging", "DV", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TOP, { "debug", "trace" }, "-D and -V" },
	{ "Logging", "DVV", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TOP, { "debug", "trace", "trace_verbose" },
		"-D and -VV" },
	{ "Logging", "log_size_limit", "bytes", FLAG_NUMBER, FLAG_SETS, SECTION_TOP, { "log_size_limit" },
		"size at which the log file is rotated" },
	{ "Logging", "max_traced_msg_len", "bytes", FLAG_NUMBER, FLAG_SETS, SECTION_TOP, { "max_traced_msg_len" },
		"maximum bytes of a message in the trace log" },
	{ "JetStream", "js jetstream", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_JETSTREAM, { "enabled" },
		"enable persistence: queues, stations and streams" },
	{ "JetStream", "sd store_dir", "directory", FLAG_TEXT, FLAG_SETS, SECTION_JETSTREAM, { "store_dir" },
		"data directory" },
	{ "NATS Streaming", "cid cluster_id", "name", FLAG_TEXT, FLAG_SETS, SECTION_STREAMING, { "cluster_id" },
		"serve NATS Streaming clients with this cluster id" },
	{ "NATS Streaming", "dir", "directory", FLAG_TEXT, FLAG_SETS, SECTION_STREAMING, { "dir" }, "the same as -sd" },
	{ "NATS Streaming", "st store", "type", FLAG_TEXT, FLAG_SETS, SECTION_STREAMING, { "store" },
		"channels are always stored in files" },
	{ "NATS Streaming", "mc max_channels", "number", FLAG_NUMBER, FLAG_SETS, SECTION_STORE_LIMITS,
		{ "max_channels" }, "maximum channels per account (100), 0 for no limit" },
	{ "NATS Streaming", "msu max_subs", "number", FLAG_NUMBER, FLAG_SETS, SECTION_STORE_LIMITS, { "max_subs" },
		"maximum subscriptions per channel (1000)" },
	{ "NATS Streaming", "mm max_msgs", "number", FLAG_NUMBER, FLAG_SETS, SECTION_STORE_LIMITS, { "max_msgs" },
		"maximum messages per channel (1000000)" },
	{ "NATS Streaming", "mb max_bytes", "size", FLAG_TEXT, FLAG_SETS, SECTION_STORE_LIMITS, { "max_bytes" },
		"maximum bytes per channel (1024000000)" },
	{ "NATS Streaming", "ma max_age", "duration", FLAG_TEXT, FLAG_SETS, SECTION_STORE_LIMITS, { "max_age" },
		"maximum age of a message" },
	{ "NATS Streaming", "mi max_inactivity", "duration", FLAG_TEXT, FLAG_SETS, SECTION_STORE_LIMITS,
		{ "max_inactivity" }, "time after which an unused channel is deleted" },
	{ "NATS Streaming", "hbi hb_interval", "duration", FLAG_TEXT, FLAG_SETS, SECTION_STREAMING, { "hb_interval" },
		"interval between heartbeats to a client (30s)" },
	{ "NATS Streaming", "hbt hb_timeout", "duration", FLAG_TEXT, FLAG_SETS, SECTION_STREAMING, { "hb_timeout" },
		"timeout for a heartbeat response (10s)" },
	{ "NATS Streaming", "hbf hb_fail_count", "number", FLAG_NUMBER, FLAG_SETS, SECTION_STREAMING,
		{ "hb_fail_count" }, "heartbeats that a client may miss (10)" },
	{ "NATS Streaming", "replace_durable", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_STREAMING, { "replace_durable" },
		"a duplicate durable subscription replaces the first" },
	{ "Web", "web", "host:port", FLAG_TEXT, FLAG_SETS, SECTION_WEB, { "listen" },
		"address of the console and the REST API" },
	{ "Web", "web_allow_anonymous", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_WEB, { "allow_anonymous" },
		"allow remote access even if there are no users" },
	{ "Authorization", "user", "name", FLAG_TEXT, FLAG_SETS, SECTION_AUTHORIZATION, { "user" },
		"user that clients must present" },
	{ "Authorization", "pass", "password", FLAG_TEXT, FLAG_SETS, SECTION_AUTHORIZATION, { "password" },
		"password of that user" },
	{ "Authorization", "auth", "token", FLAG_TEXT, FLAG_SETS, SECTION_AUTHORIZATION, { "token" },
		"token that clients must present" },
	{ "TLS", "tls", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TLS, { "enabled" }, "enable TLS for clients" },
	{ "TLS", "tlscert", "file", FLAG_TEXT, FLAG_SETS, SECTION_TLS, { "cert_file" }, "the server's certificate" },
	{ "TLS", "tlskey", "file", FLAG_TEXT, FLAG_SETS, SECTION_TLS, { "key_file" }, "the server's private key" },
	{ "TLS", "tlsverify", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_TLS, { "verify" },
		"require client certificates (mTLS); =optional: verify them if present" },
	{ "TLS", "tlscacert", "file", FLAG_TEXT, FLAG_SETS, SECTION_TLS, { "ca_file" },
		"CA certificates for verifying clients" },
	{ "Cluster", "routes", "urls", FLAG_TEXT, FLAG_SETS, SECTION_CLUSTER, { "routes" },
		"URLs of the other servers, separated by commas" },
	{ "Cluster", "cluster cluster_listen", "url", FLAG_TEXT, FLAG_SETS, SECTION_CLUSTER, { "listen" },
		"address to listen on for the other servers" },
	{ "Cluster", "cluster_name", "name", FLAG_TEXT, FLAG_SETS, SECTION_CLUSTER, { "name" }, "name of the cluster" },
	{ "Cluster", "no_advertise", NULL, FLAG_SWITCH, FLAG_SETS, SECTION_CLUSTER, { "no_advertise" },
		"do not advertise the other servers to clients" },
	{ "Cluster", "cluster_advertise", "address", FLAG_TEXT, FLAG_SETS, SECTION_CLUSTER, { "advertise" },
		"address advertised to the other servers" },
	{ "Cluster", "connect_retries", "number", FLAG_NUMBER, FLAG_SETS, SECTION_CLUSTER, { "connect_retries" },
		"connection attempts to a server discovered through others" },
	{ "Common", "profile", "port", FLAG_NUMBER, FLAG_SETS, SECTION_TOP, { "prof_port" },
		"profiles of nats-server's runtime" },
	{ "Common", "h help", NULL, FLAG_SWITCH, FLAG_HELP, SECTION_TOP, { NULL }, "show this help" },
	{ "Common", "v version", NULL, FLAG_SWITCH, FLAG_VERSION, SECTION_TOP, { NULL }, "print the version" },
	{ "Common", "help_tls", NULL, FLAG_SWITCH, FLAG_HELP_TLS, SECTION_TOP, { NULL }, "show help on TLS" },
};

struct conf_flag_value {
	const struct conf_flag *flag;
	const char *name; /* as written; borrowed from the row */
	const char *text; /* borrowed from argv; "true" or "false" for a switch */
	bool on;          /* for a switch */
};

static const char *const signal_names[] = { "stop", "quit", "term", "reopen", "reload", "ldm" };

const struct conf_flag *conf_flags(size_t *count)
{
	*count = COUNT_OF(flags);
	return flags;
}

/* ---- usage ---- */

bool conf_flag_is_offered(const struct conf_flag *f)
{
	const struct conf_row *row = f->keys[0] ? conf_row_find(f->section, f->keys[0]) : NULL;
	return !row || row->type != CONF_LATER;
}

bool conf_flag_describe(size_t index, struct conf_flag_usage *usage)
{
	const struct conf_flag *found = NULL;
	for (size_t i = 0, offered = 0; i < COUNT_OF(flags) && !found; i++) {
		if (!conf_flag_is_offered(&flags[i])) continue;
		if (offered == index) found = &flags[i];
		offered++;
	}
	if (!found) return false;

	usage->argument = found->argument;
	usage->text = found->text;
	conf_flag_print_names(&usage->names, found, " ");
	for (size_t i = 0; found->act == FLAG_SIGNAL && i < COUNT_OF(signal_names); i++)
		buf_printf(&usage->choices, "%s%s", i ? " " : "", signal_names[i]);
	return true;
}

void conf_flag_print_names(struct buf *out, const struct conf_flag *f, const char *separator)
{
	for (struct slice rest = slice_of_str(f->names); rest.n;) {
		ptrdiff_t space = slice_find(rest, ' ');
		struct slice one = space < 0 ? rest : slice_first(rest, (size_t)space);
		bool is_long = one.n >= 3 && one.p[0] >= 'a'; /* -DVV is three short flags */
		buf_printf(out, "%s%.*s", is_long ? "--" : "-", SLICE_FMT(one));
		rest = slice_from(rest, one.n + 1);
		if (rest.n) buf_append_str(out, separator);
	}
}

void conf_print_usage(struct buf *out, const char *name)
{
	buf_printf(out, "\nUsage: %s [options]\n", name);
	const char *group = "";
	for (size_t i = 0; i < COUNT_OF(flags); i++) {
		const struct conf_flag *f = &flags[i];
		struct buf left = { 0 };
		if (!conf_flag_is_offered(f)) continue;
		if (strcmp(group, f->group) != 0) buf_printf(out, "\n%s:\n", f->group);
		group = f->group;
		conf_flag_print_names(&left, f, ", ");
		if (f->argument) buf_printf(&left, " <%s>", f->argument);
		buf_printf(out, "    %-36s %s\n", buf_str(&left), f->text);
		buf_deinit(&left);
	}
}

/* ---- reading argv ---- */

static const struct conf_flag *flag_find(struct slice name, const char **as_in_row)
{
	for (size_t i = 0; i < COUNT_OF(flags); i++) {
		struct slice rest = slice_of_str(flags[i].names);
		while (rest.n) {
			ptrdiff_t space = slice_find(rest, ' ');
			struct slice one = space < 0 ? rest : slice_first(rest, (size_t)space);
			*as_in_row = (const char *)one.p;
			if (slice_eq(one, name)) return &flags[i];
			rest = slice_from(rest, one.n + 1);
		}
	}
	return NULL;
}

/* For an invalid flag, Go prints the usage and exits with 0. Under the name thebes, an invalid command line is a
 * failure. */
static void flag_error(struct conf_command *cmd, const char *program, const char *fmt, ...) printf_like(3, 4);
static void flag_error(struct conf_command *cmd, const char *program, const char *fmt, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&text, fmt, ap);
	va_end(ap);
	buf_append_clean(&cmd->err, buf_slice(&text));
	buf_append_byte(&cmd->err, '\n');
	buf_deinit(&text);
	conf_print_usage(&cmd->out, program);
	cmd->verdict = CONF_END;
	cmd->exit_code = strcmp(program, "nats-server") == 0 ? 0 : 2;
}

static void command_error(struct conf_command *cmd, const char *program, const char *what, const char *arg)
{
	struct buf text = { 0 };
	buf_printf(&text, "%s: %s", program, what);
	if (arg) buf_printf(&text, " \"%s\"", arg);
	buf_append_clean(&cmd->err, buf_slice(&text));
	buf_append_byte(&cmd->err, '\n');
	buf_deinit(&text);
	cmd->verdict = CONF_END;
	cmd->exit_code = 1;
}

static bool switch_parse(struct slice text, bool *on)
{
	static const struct {
		const char *text;
		bool on;
	} words[] = { { "1", true }, { "t", true }, { "T", true }, { "TRUE", true }, { "true", true }, { "True", true },
		{ "0", false }, { "f", false }, { "F", false }, { "FALSE", false }, { "false", false },
		{ "False", false } };
	for (size_t i = 0; i < COUNT_OF(words); i++) {
		if (!slice_eq_str(text, words[i].text)) continue;
		*on = words[i].on;
		return true;
	}
	return false;
}

/* Reads "-k", "--k" or "-k=v". If the value is the next argument, *at moves. Returns false after reporting an error. */
static bool flag_read(struct conf_command *cmd, const char *program, int argc, const char *const *argv, int *at)
{
	struct slice arg = slice_of_str(argv[*at]);
	struct slice body = slice_from(arg, arg.n > 1 && arg.p[1] == '-' ? 2 : 1);
	ptrdiff_t equals = slice_find(body, '=');
	struct slice name = equals < 0 ? body : slice_first(body, (size_t)equals);
	struct conf_flag_value v = { .on = true };
	if (name.n == 0 || name.p[0] == '-') {
		flag_error(cmd, program, "bad flag syntax: %s", argv[*at]);
		return false;
	}
	v.flag = flag_find(name, &v.name);
	if (!v.flag) {
		flag_error(cmd, program, "flag provided but not defined: -%.*s", SLICE_FMT(name));
		return false;
	}
	struct slice text = equals < 0 ? SLICE_NULL : slice_from(body, (size_t)equals + 1);
	bool is_switch = v.flag->kind == FLAG_SWITCH;
	const bool is_word = slice_eq_str(name, "tlsverify") && slice_eq_nocase(text, SLICE("optional"));
	if (is_switch && equals >= 0 && !is_word && !switch_parse(text, &v.on)) {
		flag_error(cmd, program, "invalid boolean value \"%.*s\" for -%.*s: parse error", SLICE_FMT(text),
			SLICE_FMT(name));
		return false;
	}
	if (!is_switch && equals < 0) {
		if (*at + 1 == argc) {
			flag_error(cmd, program, "flag needs an argument: -%.*s", SLICE_FMT(name));
			return false;
		}
		text = slice_of_str(argv[++*at]);
	}
	int64_t number;
	if (v.flag->kind == FLAG_NUMBER && slice_to_i64(text, &number) != OK) {
		flag_error(cmd, program, "invalid value \"%.*s\" for flag -%.*s: parse error", SLICE_FMT(text),
			SLICE_FMT(name));
		return false;
	}
	v.text = is_switch && !is_word ? (v.on ? "true" : "false")
				       : (const char *)text.p; /* the end of an argument: NUL-terminated */
	ASSERT(v.text);
	array_push(&cmd->values, v);
	return true;
}

/* Returns the last value of the flag with this effect, or NULL. */
static const struct conf_flag_value *value_of(const struct conf_command *cmd, enum flag_act act)
{
	const struct conf_flag_value *found = NULL;
	for (size_t i = 0; i < cmd->values.count; i++)
		if (cmd->values.items[i].flag->act == act && cmd->values.items[i].on) found = &cmd->values.items[i];
	return found;
}

/* Parses "stop", "reload=4711", "ldm=/run/nats.pid". */
static void signal_read(struct conf_command *cmd, const char *program, const char *text)
{
	struct slice s = slice_of_str(text);
	ptrdiff_t equals = slice_find(s, '=');
	struct slice name = equals < 0 ? s : slice_first(s, (size_t)equals);
	cmd->signal_target = equals < 0 ? NULL : text + equals + 1;
	for (size_t i = 0; i < COUNT_OF(signal_names); i++)
		if (slice_eq_str(name, signal_names[i])) cmd->signal_name = signal_names[i];
	if (cmd->signal_name)
		cmd->verdict = CONF_SIGNAL;
	else
		command_error(cmd, program, "unknown signal", text);
}

static void print_help_tls(struct buf *out)
{
	buf_append_str(out, "\nA certificate and its key, in PEM files, are all that TLS needs:\n"
			    "    --tlscert server.pem --tlskey key.pem\n"
			    "To require client certificates (mTLS), add\n"
			    "    --tlsverify --tlscacert authorities.pem\n"
			    "In the configuration file: tls { cert_file, key_file, ca_file, verify, verify_and_map,\n"
			    "    timeout, min_version, handshake_first }.\n");
}

/* Handles the words after the flags, and flags that are not settings. */
static void command_decide(struct conf_command *cmd, const char *program, const char *version, const char *word)
{
	bool is_version_word = word && slice_eq_nocase(slice_of_str(word), SLICE("version"));
	bool is_help_word = word && slice_eq_nocase(slice_of_str(word), SLICE("help"));
	if (value_of(cmd, FLAG_VERSION) || is_version_word) {
		buf_printf(&cmd->out, "%s: v%s\n", program, version);
		cmd->verdict = CONF_END;
		return;
	}
	if (value_of(cmd, FLAG_HELP) || value_of(cmd, FLAG_HELP_TLS) || is_help_word) {
		if (value_of(cmd, FLAG_HELP_TLS))
			print_help_tls(&cmd->out);
		else
			conf_print_usage(&cmd->out, program);
		cmd->verdict = CONF_END;
		return;
	}
	if (word) {
		command_error(cmd, program, "unrecognized command:", word);
		return;
	}
	const struct conf_flag_value *config = value_of(cmd, FLAG_CONFIG), *signal = value_of(cmd, FLAG_SIGNAL);
	cmd->config_file = config && *config->text ? config->text : NULL;
	cmd->verdict = value_of(cmd, FLAG_TEST) ? CONF_TEST : CONF_RUN;
	if (signal && *signal->text)
		signal_read(cmd, program, signal->text);
	else if (cmd->verdict == CONF_TEST && !cmd->config_file)
		command_error(cmd, program, "-t needs a configuration file to check, expected -c <file>", NULL);
}

void conf_command_parse(
	struct conf_command *cmd, int argc, const char *const *argv, const char *name, const char *version)
{
	*cmd = (struct conf_command) { .verdict = CONF_RUN };
	int at = 1;
	for (; at < argc; at++) {
		const char *arg = argv[at];
		if (arg[0] != '-' || arg[1] == '\0') break;
		if (strcmp(arg, "--") == 0) {
			at++;
			break;
		}
		if (!flag_read(cmd, name, argc, argv, &at)) return;
	}
	command_decide(cmd, name, version, at < argc ? argv[at] : NULL);
}

void conf_command_deinit(struct conf_command *cmd)
{
	buf_deinit(&cmd->out);
	buf_deinit(&cmd->err);
	array_deinit(&cmd->values);
	*cmd = (struct conf_command) { .verdict = CONF_RUN };
}

/* ---- flags over the file ---- */

static void flag_set(struct conf_read *r, const struct conf_flag_value *v, const char *key)
{
	const struct conf_row *row = conf_row_find(v->flag->section, key);
	ASSERT(row != NULL);
	struct buf place = { 0 };
	struct slice name = slice_of_str(v->name);
	ptrdiff_t space = slice_find(name, ' ');
	if (space >= 0) name = slice_first(name, (size_t)space);
	buf_printf(&place, "flag -%.*s", SLICE_FMT(name));
	struct conf_value value = { .kind = CONF_KIND_STRING, .text = v->text, .boolean = v->on };
	value.place.file = arena_strndup(r->arena, place.p, place.n);
	buf_deinit(&place);
	if (v->flag->kind == FLAG_SWITCH && !slice_eq_nocase(slice_of_str(v->text), SLICE("optional")))
		value.kind = CONF_KIND_BOOL;
	const bool takes_number = v->flag->kind == FLAG_NUMBER || (row->flags & CONF_OR_AUTO);
	if (takes_number && slice_to_i64(slice_of_str(v->text), &value.integer) == OK) value.kind = CONF_KIND_INT;
	struct conf_member m = { .name = key, .value = &value, .place = value.place };
	conf_set_row(r, row, &m);
}

void conf_flags_apply(struct conf_read *r, const struct conf_command *cmd)
{
	struct buf routes = { 0 };
	for (size_t i = 0; i < cmd->values.count; i++) {
		struct conf_flag_value v = cmd->values.items[i];
		if (strcmp(v.flag->names, "routes") == 0 && *v.text) { /* a list: its values add up */
			buf_printf(&routes, "%s%s", routes.n ? "," : "", v.text);
			v.text = arena_strndup(r->arena, routes.p, routes.n);
		}
		for (size_t k = 0; k < FLAG_KEYS_MAX && v.flag->act == FLAG_SETS; k++)
			if (v.flag->keys[k]) flag_set(r, &v, v.flag->keys[k]);
	}
	buf_deinit(&routes);
}
