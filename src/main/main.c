/* SPDX-License-Identifier: Apache-2.0 */
/* The process: parses argv and the configuration, runs a node, and returns its exit code. Together with main_*.c
 * the only code that uses signals, the environment, standard error and exit(). Under the name nats-server it behaves
 * as `thebes server`. */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "thebes/cli.h"
#include "thebes/conf.h"
#include "thebes/connector.h"
#include "thebes/function.h"
#include "thebes/io_threads.h"
#include "thebes/io_uv.h"
#include "thebes/expr_time.h"
#include "thebes/node.h"
#include "thebes/peer_check.h"
#include "main_fatal.h"
#include "main_login.h"
#include "main_notify.h"
#include "main_reload.h"
#include "main_signal.h"

enum { PRINT_WAIT_MS = 2000 };

struct process {
	struct io *io;
	struct node node;
	struct node_host host;
	unsigned files_max;       /* limit of open descriptors */
	struct rusage usage_last; /* for the share of CPU since the last page */
	uint64_t usage_last_ns;
	double cpu_percent;
	uint64_t lines_dropped; /* log lines that were not read */
	int exit_code;
	struct main_fatal fatal;
	struct main_reload reload;
};

/* ---- functions for the node ---- */

/* Writes everything. If another process made the descriptor non-blocking, waits up to wait_ms for each write.
 * Returns false after a timeout. */
static bool print_to(int fd, const char *p, size_t n, int wait_ms)
{
	while (n > 0) {
		ssize_t done = write(fd, p, n);
		if (done < 0 && errno == EAGAIN) {
			struct pollfd writable = { .fd = fd, .events = POLLOUT };
			if (poll(&writable, 1, wait_ms) == 0) return false;
			continue;
		}
		if (done < 0 && errno != EINTR) return true; /* there is no place left to report an error */
		if (done > 0) {
			p += done;
			n -= (size_t)done;
		}
	}
	return true;
}

/* Prints a log line. Waits for a slow reader; a blocked one must not stop the server. */
static void print_line(struct process *process, int fd, const char *p, size_t n)
{
	int wait_ms = process->lines_dropped ? 0 : PRINT_WAIT_MS;
	char note[100];
	if (process->lines_dropped) {
		int count = snprintf(note, sizeof note, "%llu log lines are missing here: they were not read in time\n",
			(unsigned long long)process->lines_dropped);
		if (print_to(fd, note, (size_t)count, 0)) process->lines_dropped = 0;
	}
	if (process->lines_dropped || !print_to(fd, p, n, wait_ms)) process->lines_dropped++;
}

static void host_print(void *arg, const char *p, size_t n) { print_line(arg, STDERR_FILENO, p, n); }
static void host_print_out(void *arg, const char *p, size_t n) { print_line(arg, STDOUT_FILENO, p, n); }

static void host_syslog(void *arg, enum diag_level level, const char *line, size_t n)
{
	(void)arg;
	static const uint8_t priorities[] = {
		[DIAG_FATAL] = LOG_CRIT,
		[DIAG_ERROR] = LOG_ERR,
		[DIAG_WARN] = LOG_WARNING,
		[DIAG_INFO] = LOG_NOTICE,
		[DIAG_DEBUG] = LOG_DEBUG,
		[DIAG_TRACE] = LOG_DEBUG,
	};
	syslog(priorities[level], "%.*s", (int)n, line);
}

static const char *host_env(void *arg, const char *name)
{
	(void)arg;
	return getenv(name);
}

/* Returns true for a pipe, as in `-c <(…)` and `-c /dev/stdin`: it has no offsets, and opening it again may block
 * forever. */
static bool host_is_read_once(void *arg, const char *path)
{
	(void)arg;
	struct stat st;
	if (strcmp(path, "/dev/null") == 0) return false;
	return stat(path, &st) == 0 && (S_ISFIFO(st.st_mode) || S_ISCHR(st.st_mode) || S_ISSOCK(st.st_mode));
}

static enum err host_resolve(
	void *arg, const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count)
{
	(void)arg;
	return io_uv_resolve(host, port, out, max, count);
}

static uint64_t timeval_ns(struct timeval t) { return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_usec * NS_PER_US; }

/* Returns the resident memory of a process, or for pid 0 of this one. The kernel answers from counters, without
 * waiting. It allocates nothing, so a walk of the heap on another thread does not hold it up. */
static uint64_t memory_resident(int pid, bool has_files)
{
	char text[128] = "/proc/self/statm", *at;
	uint64_t pages = 0;
	if (pid) (void)snprintf(text, sizeof text, "/proc/%d/statm", pid);
	const int fd = open(text, O_RDONLY | O_CLOEXEC);
	if (fd < 0) return 0;
	memset(text, 0, sizeof text);
	if (read(fd, text, sizeof text - 1) > 0 && (at = strchr(text, ' ')) != NULL) {
		pages = strtoull(at, &at, 10);
		if (!has_files) pages -= u64_min(pages, strtoull(at, NULL, 10));
	}
	(void)close(fd);
	return pages * (uint64_t)sysconf(_SC_PAGESIZE);
}

static uint64_t host_private_bytes(void *arg, int pid)
{
	(void)arg;
	return memory_resident(pid, false);
}

static uint64_t host_heap_bytes(void *arg)
{
	const struct mallinfo2 info = mallinfo2();
	(void)arg;
	return info.uordblks + info.hblkhd;
}

static void host_usage(void *arg, struct process_usage *out)
{
	struct process *p = arg;
	struct rusage now;
	uint64_t now_ns = io_now_precise_ns(p->io);
	if (getrusage(RUSAGE_SELF, &now) == 0 && now_ns > p->usage_last_ns) {
		uint64_t used = timeval_ns(now.ru_utime) + timeval_ns(now.ru_stime) -
				timeval_ns(p->usage_last.ru_utime) - timeval_ns(p->usage_last.ru_stime);
		p->cpu_percent = 100.0 * (double)used / (double)(now_ns - p->usage_last_ns);
		p->usage_last = now;
		p->usage_last_ns = now_ns;
	}
	*out = (struct process_usage) {
		.memory_bytes = memory_resident(0, true),
		.cores = (unsigned)sysconf(_SC_NPROCESSORS_ONLN),
		.cpu_percent = p->cpu_percent,
	};
}

static void host_malloc_trim(void *arg)
{
	(void)arg;
	(void)malloc_trim(0);
}

/* glibc stops adapting its thresholds once they are set. Off therefore means the values at which it would end up. */
static void host_malloc_map_large(void *arg, bool is_on)
{
	const int threshold_bytes = is_on ? 256 * 1024 : 32 * 1024 * 1024;
	(void)arg;
	(void)mallopt(M_MMAP_THRESHOLD, threshold_bytes);
	(void)mallopt(M_TRIM_THRESHOLD, 2 * threshold_bytes);
}

static void host_ready(void *arg)
{
	(void)arg;
	main_notify("READY=1");
}

static void host_reload_began(void *arg) { main_reload_begin(&((struct process *)arg)->reload); }

static void host_reload_ended(void *arg, struct slice error)
{
	main_reload_end(&((struct process *)arg)->reload, error);
}

static void host_stopped(void *arg, int exit_code)
{
	struct process *p = arg;
	p->exit_code = exit_code;
	io_uv_stop(p->io);
}

static void host_die(void *arg, const char *why)
{
	(void)arg;
	(void)why;
	_exit(1); /* no destructor may write to a disk that failed (S17) */
}

static int32_t host_utc_offset(void *arg, int64_t unix_s)
{
	time_t at = (time_t)unix_s;
	struct tm local;
	(void)arg;
	tzset(); /* localtime_r alone does not notice a changed time zone of the machine */
	return localtime_r(&at, &local) ? (int32_t)local.tm_gmtoff : 0;
}

/* A new descriptor gets the lowest free number, so all below it are in use. */
static unsigned host_files_left(void *arg)
{
	struct process *p = arg;
	int fd = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
	if (fd < 0) return 0;
	(void)close(fd);
	return p->files_max - (unsigned)fd;
}

static uint64_t file_bytes_max(void)
{
	struct rlimit size;
	return getrlimit(RLIMIT_FSIZE, &size) == 0 && size.rlim_cur != RLIM_INFINITY ? size.rlim_cur : 0;
}

static void process_init_host(struct process *p, const char *program)
{
	openlog(program, LOG_PID, LOG_DAEMON); /* for host_syslog; connects with its first line */
	p->host = (struct node_host) {
		.pid = (int)getpid(),
		.program = program,
		.output_is_terminal = isatty(STDERR_FILENO),
		.memory_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE),
		.file_bytes_max = file_bytes_max(),
		.system_root = "",
		.zone_dir = getenv("TZDIR") ? getenv("TZDIR") : "/usr/share/zoneinfo",
		.utc_offset = host_utc_offset,
		.files_left = host_files_left,
		.print = host_print,
		.print_out = host_print_out,
		.syslog = host_syslog,
		.env = host_env,
		.is_read_once = host_is_read_once,
		.resolve = host_resolve,
		.usage = host_usage,
		.private_bytes = host_private_bytes,
		.heap_bytes = host_heap_bytes,
		.malloc_trim = host_malloc_trim,
		.malloc_map_large = host_malloc_map_large,
		.ready = host_ready,
		.reload_began = host_reload_began,
		.reload_ended = host_reload_ended,
		.stopped = host_stopped,
		.die = host_die,
		.arg = p,
	};
}

/* ---- signals ---- */

static void on_signal(void *arg, int signum)
{
	struct process *p = arg;
	static const char *const names[] = {
		[SIGINT] = "interrupt",
		[SIGTERM] = "terminated",
		[SIGHUP] = "hangup",
		[SIGUSR1] = "user defined signal 1",
		[SIGUSR2] = "user defined signal 2",
	};
	diag_line(&p->node.diag, DIAG_DEBUG, "Trapped \"%s\" signal", names[signum]);
	switch (signum) {
	case SIGINT: node_stop(&p->node, true); break;
	case SIGTERM: node_stop(&p->node, false); break;
	case SIGHUP: node_reload(&p->node); break;
	case SIGUSR1: node_log_reopen(&p->node); break;
	case SIGUSR2: node_lame_duck(&p->node); break;
	}
}

static enum err process_watch_signals(struct process *p)
{
	static const int signals[] = { SIGINT, SIGTERM, SIGHUP, SIGUSR1, SIGUSR2 };
	(void)signal(SIGPIPE, SIG_IGN);
	(void)signal(SIGXFSZ, SIG_IGN); /* a write beyond `ulimit -f` fails with EFBIG, as on a full disk */
	for (size_t i = 0; i < COUNT_OF(signals); i++) {
		enum err e = io_uv_on_signal(p->io, signals[i], on_signal, p);
		if (e != OK) return e;
	}
	return OK;
}

/* Raises the limit of descriptors to the maximum, because each client needs one. */
static void process_raise_files(struct process *p)
{
	struct rlimit files = { 0 };
	if (getrlimit(RLIMIT_NOFILE, &files) != 0) return;
	struct rlimit more = { .rlim_cur = files.rlim_max, .rlim_max = files.rlim_max };
	if (files.rlim_cur < files.rlim_max && setrlimit(RLIMIT_NOFILE, &more) == 0) files = more;
	p->files_max = (unsigned)u64_min(files.rlim_cur, INT32_MAX);
}

/* Opens /dev/null for missing standard files. Otherwise the next file or socket would get their descriptor, and be
 * read or written in their place. */
static void open_standard_files(void)
{
	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
		if (fcntl(fd, F_GETFD) < 0 && errno == EBADF)
			(void)open("/dev/null", O_RDWR); /* gets the lowest free number */
}

/* Unblocks signals that the parent process had blocked, because a child inherits that and would never receive
 * SIGTERM. */
static void unblock_signals(void)
{
	sigset_t none;
	(void)sigemptyset(&none);
	(void)sigprocmask(SIG_SETMASK, &none, NULL);
}

/* ---- the server ---- */

static void loop_stop(void *io) { io_uv_stop(io); }

/* Signals wait meanwhile, because the server's loop handles them. */
static enum err check_peers(const struct process *p, const struct conf *conf, struct buf *refusal)
{
	struct io *io;
	const enum err e = io_uv_new(&io);
	if (e != OK) return e;

	struct peer_check *check = peer_check_start(io, &p->host, conf, loop_stop, io);
	if (check) {
		io_uv_run(io);
		peer_check_free(check, refusal);
	}
	io_uv_free(io);
	return OK;
}

static int serve(struct process *p, const struct conf_command *cmd, struct conf *conf, const struct conf_report *report)
{
	io_uv_busy_poll(p->io, conf->busy_poll_ns);
	enum err e = conf->io_threads > 0 ? io_threads_use(p->io, (unsigned)conf->io_threads) : OK;
	if (e != OK) {
		(void)fprintf(stderr,
			"%s: cannot start %lld I/O threads: %s; lower io_threads, or raise the limits of the process\n",
			p->host.program, (long long)conf->io_threads, e == ERR_BUSY ? "too many threads" : err_text(e));
		return 1;
	}
	/* Before other processes can see the server; the loop handles the signals when it runs. */
	e = process_watch_signals(p);
	main_fatal_watch(&p->fatal);
	main_reload_open(&p->reload);
	struct buf refusal = { 0 };
	if (e == OK) e = check_peers(p, conf, &refusal);
	if (refusal.n) p->host.refusal = buf_str(&refusal);
	if (e == OK) e = node_start(&p->node, p->io, &p->host, cmd, conf, report);
	if (e == OK)
		io_uv_run(p->io);
	else
		p->exit_code = 1;
	node_deinit(&p->node);
	buf_deinit(&refusal);
	main_reload_close(&p->reload);
	main_fatal_end(&p->fatal);
	return p->exit_code;
}

/* Prints each line after `what`, which is empty or ends with a blank. */
static void print_report(const char *name, const char *what, const struct buf *lines)
{
	struct slice left = buf_slice(lines);
	while (left.n) {
		ptrdiff_t end = slice_find(left, '\n');
		struct slice line = end < 0 ? left : slice_first(left, (size_t)end);
		(void)fprintf(stderr, "%s: %s%.*s\n", name, what, SLICE_FMT(line));
		left = slice_from(left, line.n + 1);
	}
}

/* -t: reports whether the configuration is valid. As with nats-server, the warnings of that server count as errors. */
static int report_validity(const char *name, const struct conf *conf, const struct conf_report *report)
{
	print_report(name, "", &report->warnings);
	if (report->fails_test) return 1;
	(void)fprintf(
		stderr, "%s: configuration file %s is valid (%s)\n", name, conf->file ? conf->file : "", conf->digest);
	return 0;
}

static enum err read_file(void *arg, const char *path, struct buf *out)
{
	enum { PIECE = 64 * 1024, BYTES_ENOUGH = 32 * 1024 * 1024 }; /* more than conf accepts */
	if (!host_is_read_once(NULL, path)) return node_read_file(arg, path, out);
	FILE *f = fopen(path, "re");
	if (!f) return errno == EACCES ? ERR_ACCESS : ERR_IO;
	for (size_t n = PIECE; n == PIECE && out->n < BYTES_ENOUGH; out->n += n)
		n = fread(buf_reserve(out, PIECE), 1, PIECE, f);
	bool good = !ferror(f);
	(void)fclose(f);
	return good ? OK : ERR_IO;
}

/* Loads the configuration, and prints its errors. */
static bool load(struct process *p, const char *name, const struct conf_command *cmd, struct conf *conf,
	struct conf_report *report)
{
	struct conf_source source = { .read_file = read_file, .env = host_env, .try_tls = node_try_tls, .arg = p->io };
	const enum err e = conf_load(conf, cmd->config_file, cmd, &source, report);
	if (e != OK) print_report(name, report->is_syntax ? "Parse error: " : "", &report->errors); /* as nats-server */
	return e == OK;
}

/* Gives a server without a configuration file the one that main_login writes, if any. `file` owns its path. */
static bool prepare_login(struct process *p, const char *name, struct conf_command *cmd, struct buf *file)
{
	struct conf conf = { 0 };
	struct conf_report report = { 0 };
	struct buf notice = { 0 };
	const bool is_ready = load(p, name, cmd, &conf, &report) && main_login_prepare(p->io, &conf, file, &notice);
	print_report(name, "", &notice);
	if (file->n) cmd->config_file = buf_str(file);

	buf_deinit(&notice);
	conf_report_deinit(&report);
	conf_deinit(&conf);
	return is_ready;
}

static int load_and_serve(struct process *p, const char *name, const struct conf_command *cmd)
{
	struct conf conf = { 0 };
	struct conf_report report = { 0 };
	int code = 1;
	if (load(p, name, cmd, &conf, &report)) {
		node_warn_of_route_name(p->io, &conf, &report.warnings);
		code = cmd->verdict == CONF_TEST ? report_validity(name, &conf, &report)
						 : serve(p, cmd, &conf, &report);
	}
	conf_report_deinit(&report);
	conf_deinit(&conf);
	return code;
}

/* `name` is the prefix of messages, and selects the exit code for an invalid command line (0 as nats-server, else
 * 2). `program` is the name for files and syslog. */
static int server_main(int argc, const char *const *argv, const char *name, const char *program)
{
	struct conf_command cmd;
	struct buf login_file = { 0 };
	open_standard_files();
	unblock_signals(); /* before there are other threads */
	conf_command_parse(&cmd, argc, argv, name, NODE_NATS_VERSION);
	(void)print_to(STDOUT_FILENO, (const char *)cmd.out.p, cmd.out.n, -1);
	(void)print_to(STDERR_FILENO, (const char *)cmd.err.p, cmd.err.n, -1);
	int code = cmd.exit_code;
	if (cmd.verdict == CONF_SIGNAL) {
		code = main_signal_send(name, cmd.signal_name, cmd.signal_target);
	} else if (cmd.verdict != CONF_END) {
		struct process p = { 0 };
		process_raise_files(&p);
		process_init_host(&p, program);
		if (io_uv_new(&p.io) != OK) {
			(void)fprintf(stderr, "%s: no event loop: %s\n", name, err_text(ERR_FILES));
			code = 1;
		} else {
			const bool needs_login = !cmd.config_file && getenv("THEBES_LOGIN");
			const bool is_ready = !needs_login || prepare_login(&p, name, &cmd, &login_file);
			code = is_ready ? load_and_serve(&p, name, &cmd) : 1;
			io_uv_free(p.io);
		}
	}
	conf_command_deinit(&cmd);
	buf_deinit(&login_file);
	return code;
}

static const struct worker_profile worker_profiles[] = { { "function", function_worker_main },
	{ "connector", connector_worker_main } };

static bool is_version(const char *word)
{
	static const char *const words[] = { "version", "--version", "-v", "-version" };
	for (size_t i = 0; i < COUNT_OF(words); i++)
		if (strcmp(word, words[i]) == 0) return true;
	return false;
}

static bool is_json_flag(const char *word) { return strcmp(word, "--json") == 0 || strcmp(word, "-j") == 0; }

static int version_main(int argc, char **argv)
{
	bool is_json = false, is_command = false; /* --version names only the versions */
	for (int i = 1; i < argc; i++) {
		is_json |= is_json_flag(argv[i]);
		is_command |= strcmp(argv[i], "version") == 0;
	}
	if (is_json)
		(void)printf("{\"version\":\"%s\",\"nats_version\":\"%s\",\"tzdata\":\"%s\"}\n", THEBES_VERSION,
			NODE_NATS_VERSION, expr_zone_release());
	else if (is_command)
		(void)printf(
			"thebes: v%s (NATS v%s) tzdata %s\n", THEBES_VERSION, NODE_NATS_VERSION, expr_zone_release());
	else
		(void)printf("thebes: v%s (NATS v%s)\n", THEBES_VERSION, NODE_NATS_VERSION);
	return 0;
}

int main(int argc, char **argv)
{
	const char *slash = argc > 0 ? strrchr(argv[0], '/') : NULL;
	const char *program = slash ? slash + 1 : argc > 0 ? argv[0] : "thebes";
	const char *const *args = (const char *const *)argv;
	if (strcmp(program, "nats-server") == 0) return server_main(argc, args, "nats-server", "nats-server");
	if (argc > 1 && strcmp(argv[1], "server") == 0)
		return server_main(argc - 1, args + 1, "thebes server", "thebes");
	if (argc > 1 && strcmp(argv[1], "worker") == 0)
		return worker_child_main(worker_profiles, COUNT_OF(worker_profiles), argc - 2, argv + 2);
	if (argc > 1 && is_version(argv[argc > 2 && is_json_flag(argv[1]) ? 2 : 1])) return version_main(argc, argv);
	return cli_main(argc, argv);
}
