/* SPDX-License-Identifier: Apache-2.0 */
/* The languages, and the start of their programs inside a worker. A program reads its runner from standard input. */
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "function_internal.h"

extern const struct slice function_runners[FUNCTION_LANGUAGE_COUNT]; /* runners.c */

enum { FILES_MAX = 64, READABLE_MAX = 16 };
#define NODE_STACKS_BYTES (64 * MIB)    /* of its threads, which touch little of them */
#define PYTHON_MAPPED_BYTES (512 * MIB) /* for the code of libraries */

const struct function_runtime *function_runtime_of(enum function_language language)
{
	static const struct function_runtime runtimes[FUNCTION_LANGUAGE_COUNT] = {
		[FUNCTION_PYTHON] = { "python", ".py", "functions.python", "python3" },
		[FUNCTION_JAVASCRIPT] = { "javascript", ".js", "functions.node", "nodejs" },
	};
	ASSERT(language < FUNCTION_LANGUAGE_COUNT);
	return &runtimes[language];
}

const char *function_language_name(enum function_language language) { return function_runtime_of(language)->language; }

const char *function_program(const struct conf *conf, enum function_language language)
{
	return language == FUNCTION_PYTHON ? conf->functions.python : conf->functions.node;
}

void function_runtime_print_missing(struct buf *to, enum function_language language, const char *program)
{
	const struct function_runtime *runtime = function_runtime_of(language);
	buf_printf(to, "%s is missing: install the package %s, or set %s", program, runtime->package, runtime->setting);
}

/* ---- in the worker, which never frees: it becomes the runtime, or ends ---- */

struct paths {
	const char *at[READABLE_MAX + 1];
	size_t count;
};

static void paths_add(struct paths *paths, const char *path)
{
	if (paths->count < READABLE_MAX) paths->at[paths->count++] = mem_strdup(path);
}

/* Adds the libraries and data of an installation or a virtual environment whose program is PREFIX/bin/NAME. */
static void paths_add_installation(struct paths *paths, const char *program)
{
	static const char *const parts[] = { "lib", "lib64", "pyvenv.cfg", "ssl/openssl.cnf", "share/zoneinfo" };
	const char *name = strrchr(program, '/');
	char path[PATH_MAX];
	if (!name || name - program < 4 || strncmp(name - 4, "/bin", 4) != 0) return;
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		(void)snprintf(path, sizeof path, "%.*s/%s", (int)(name - 4 - program), program, parts[i]);
		paths_add(paths, path);
	}
}

/* The seals keep the function from growing the file, which no limit on memory would count. */
static bool runner_to_input(struct slice runner)
{
	int fd = memfd_create("runner", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	return fd >= 0 && pwrite(fd, runner.p, runner.n, 0) == (ssize_t)runner.n &&
	       fcntl(fd, F_ADD_SEALS, F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL) == 0 &&
	       dup2(fd, STDIN_FILENO) == STDIN_FILENO;
}

/* Returns the file with the system's authorities, or "". Runtimes from other sources than the distribution would use a
 * list of their own. */
static const char *authorities_find(const struct worker_sandbox *sandbox)
{
	static const char *const files[] = { "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
		"/etc/ssl/ca-bundle.pem" };
	for (size_t i = 0; sandbox->has_network && i < COUNT_OF(files); i++)
		if (access(files[i], R_OK) == 0) return files[i];
	return "";
}

/* Python can call the kernel directly. So it gets no threads, and a limit that also counts read-only memory. */
[[noreturn]] static void python_exec(struct worker_child *c, struct worker_sandbox *sandbox, struct paths *readable,
	const char *program, const char *name)
{
	glob_t found;
	if (glob("/etc/python3*/sitecustomize.py", 0, NULL, &found) == 0) /* Debian's library links to it */
		for (size_t i = 0; i < found.gl_pathc; i++) paths_add(readable, found.gl_pathv[i]);
	sandbox->address_bytes = sandbox->memory_bytes + PYTHON_MAPPED_BYTES;
	worker_exec(c, sandbox,
		(const char *const[]) { program, "-I", "-B", "-X", "utf8", "-", "thebes-function", name,
			authorities_find(sandbox), NULL });
}

/* With its compiler, Node.js would abort under systemd's MemoryDenyWriteExecute. Without it, there is no
 * WebAssembly. */
[[noreturn]] static void node_exec(
	struct worker_child *c, struct worker_sandbox *sandbox, const char *program, const char *name)
{
	const char *authorities = authorities_find(sandbox);
	char heap[64];
	(void)snprintf(heap, sizeof heap, "--max-old-space-size=%llu",
		(unsigned long long)(sandbox->memory_bytes / MIB * 5 / 8));
	sandbox->memory_bytes += NODE_STACKS_BYTES;
	sandbox->has_threads = true;
	worker_exec(c, sandbox,
		(const char *const[]) { program, "--jitless", "--no-addons", "--v8-pool-size=1",
			"--max-semi-space-size=4", heap, *authorities ? "--use-openssl-ca" : "--no-use-openssl-ca", "-",
			"thebes-function", name, authorities, NULL });
}

/* The arguments are those of process_start. */
int function_worker_main(struct worker_child *c, int argc, char **argv)
{
	enum { LANGUAGE, PROGRAM, MEMORY, NETWORK, LANDLOCK, NAME, ARG_COUNT };
	struct paths readable = { .count = 0 };
	char real[PATH_MAX];
	ASSERT(argc == ARG_COUNT);
	bool is_python = strcmp(argv[LANGUAGE], function_language_name(FUNCTION_PYTHON)) == 0;
	enum function_language language = is_python ? FUNCTION_PYTHON : FUNCTION_JAVASCRIPT;
	if (!realpath(argv[PROGRAM], real)) {
		struct buf why = { 0 };
		function_runtime_print_missing(&why, language, argv[PROGRAM]);
		worker_child_unfit(c, "%s", buf_str(&why));
	}
	paths_add_installation(&readable, argv[PROGRAM]);
	paths_add_installation(&readable, real);
	if (!runner_to_input(function_runners[language]))
		worker_child_unfit(c, "the runner cannot be passed to %s: %s", argv[PROGRAM], strerror(errno));
	struct worker_sandbox sandbox = { .readable = readable.at,
		.memory_bytes = strtoull(argv[MEMORY], NULL, 10),
		.files_max = FILES_MAX,
		.has_network = strcmp(argv[NETWORK], "network") == 0,
		.may_lack_landlock = strcmp(argv[LANDLOCK], "landlock") != 0 };
	if (is_python) python_exec(c, &sandbox, &readable, argv[PROGRAM], argv[NAME]);
	node_exec(c, &sandbox, argv[PROGRAM], argv[NAME]);
}
