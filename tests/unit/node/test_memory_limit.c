/* SPDX-License-Identifier: Apache-2.0 */
/* Control groups as created by containers, systemd and Kubernetes, in a directory that replaces /proc and /sys. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "check.h"
#include "memory_limit.h"
#include "thebes/io_uv.h"

struct file {
	const char *path, *text;
};

static char root[] = "/tmp/thebes_memory_limit_XXXXXX";

/* Creates parent directories, too. */
static void file_write(const struct file *file)
{
	char path[512];
	(void)snprintf(path, sizeof path, "%s%s", root, file->path);
	for (char *slash = strchr(path + sizeof root, '/'); slash; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		(void)mkdir(path, 0700);
		*slash = '/';
	}
	FILE *f = fopen(path, "we");
	assert_non_null(f);
	assert_true(fputs(file->text, f) >= 0);
	assert_int_equal(fclose(f), 0);
}

static void file_remove(const struct file *file)
{
	char path[512];
	(void)snprintf(path, sizeof path, "%s%s", root, file->path);
	assert_int_equal(unlink(path), 0);
}

#define V2 "30 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate\n"

static void the_smallest_limit_counts(void **state)
{
	(void)state;
	static const struct {
		const char *what;
		uint64_t limit;
		struct file files[8];
	} cases[] = {
		{ "no control groups", GIB, { { "/proc/self/x", "" } } },
		{ "a container", 300 * MIB,
			{ { "/proc/self/cgroup", "0::/\n" }, { "/proc/self/mountinfo", V2 },
				{ "/sys/fs/cgroup/memory.max", "314572800\n" } } },
		{ "no limit", GIB,
			{ { "/proc/self/cgroup", "0::/\n" }, { "/proc/self/mountinfo", V2 },
				{ "/sys/fs/cgroup/memory.max", "max\n" } } },
		{ "more than the machine has", GIB,
			{ { "/proc/self/cgroup", "0::/\n" }, { "/proc/self/mountinfo", V2 },
				{ "/sys/fs/cgroup/memory.max", "99999999999\n" } } },
		{ "a unit that is throttled before its end", 100 * MIB,
			{ { "/proc/self/cgroup", "0::/system.slice/thebes.service\n" }, { "/proc/self/mountinfo", V2 },
				{ "/sys/fs/cgroup/system.slice/thebes.service/memory.max", "209715200\n" },
				{ "/sys/fs/cgroup/system.slice/thebes.service/memory.high", "104857600\n" } } },
		{ "a limit of a slice above", 50 * MIB,
			{ { "/proc/self/cgroup", "0::/a.slice/b.slice/thebes.service\n" },
				{ "/proc/self/mountinfo", V2 },
				{ "/sys/fs/cgroup/a.slice/b.slice/thebes.service/memory.max", "max\n" },
				{ "/sys/fs/cgroup/a.slice/memory.max", "52428800\n" } } },
		{ "a container of version 1 that sees the machine's paths", 64 * MIB,
			{ { "/proc/self/cgroup", "12:cpu,cpuacct:/docker/1a\n4:memory:/docker/1a\n0::/\n" },
				{ "/proc/self/mountinfo", "40 32 0:30 /docker/1a /sys/fs/cgroup/cpu,cpuacct ro - "
							  "cgroup cgroup rw,cpu,cpuacct\n"
							  "41 32 0:33 /docker/1a /sys/fs/cgroup/memory ro master:9 - "
							  "cgroup cgroup rw,memory\n" },
				{ "/sys/fs/cgroup/memory/memory.limit_in_bytes", "67108864\n" } } },
		{ "both versions, no limit in version 1", 32 * MIB,
			{ { "/proc/self/cgroup", "4:memory:/job\n0::/job\n" },
				{ "/proc/self/mountinfo",
					"41 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"
					"42 32 0:34 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n" },
				{ "/sys/fs/cgroup/memory/job/memory.limit_in_bytes", "9223372036854771712\n" },
				{ "/sys/fs/cgroup/unified/job/memory.max", "33554432\n" } } },
		{ "a group outside of what can be seen", 16 * MIB,
			{ { "/proc/self/cgroup", "0::/../../other\n" }, { "/proc/self/mountinfo", V2 },
				{ "/sys/fs/cgroup/memory.max", "16777216\n" } } },
		{ "a group whose name only begins as the mounted one", 16 * MIB,
			{ { "/proc/self/cgroup", "0::/podium\n" },
				{ "/proc/self/mountinfo", "30 23 0:26 /pod /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n" },
				{ "/sys/fs/cgroup/memory.max", "16777216\n" } } },
		{ "version 1, a parent that is not visible", 64 * MIB,
			{ { "/proc/self/cgroup", "4:memory:/\n" },
				{ "/proc/self/mountinfo",
					"41 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n" },
				{ "/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n" },
				{ "/sys/fs/cgroup/memory/memory.stat",
					"rss 1\nhierarchical_memory_limit 67108864\ntotal_rss 2\n" } } },
		{ "lines that are cut", GIB, { { "/proc/self/cgroup", "0:" }, { "/proc/self/mountinfo", "30 23" } } },
	};
	struct io *io;
	assert_int_equal(io_uv_new(&io), OK);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct file *files = cases[i].files;
		for (size_t k = 0; files[k].path; k++) file_write(&files[k]);
		uint64_t limit = memory_limit_read(io, root, GIB);
		if (limit != cases[i].limit) fail_msg("%s: %llu", cases[i].what, (unsigned long long)limit);
		for (size_t k = 0; files[k].path; k++) file_remove(&files[k]);
	}
	assert_int_equal(memory_limit_read(io, NULL, 5), 5);
	assert_int_equal(memory_limit_read(io, root, 0), 0);
	io_uv_free(io);
}

#define V1_CPU "40 32 0:30 / /sys/fs/cgroup/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct\n"

static void the_smallest_quota_of_processor_time_counts(void **state)
{
	(void)state;
	static const struct {
		unsigned millicores;
		struct file files[5];
	} cases[] = {
		{ 0, { { "/proc/self/cgroup", "0::/\n" }, { "/proc/self/mountinfo", V2 },
			     { "/sys/fs/cgroup/cpu.max", "max 100000\n" } } },
		{ 1500, { { "/proc/self/cgroup", "0::/pod/box\n" }, { "/proc/self/mountinfo", V2 },
				{ "/sys/fs/cgroup/pod/box/cpu.max", "400000 100000\n" },
				{ "/sys/fs/cgroup/pod/cpu.max", "75000 50000\n" } } },
		{ 2000, { { "/proc/self/cgroup", "3:cpu,cpuacct:/\n" }, { "/proc/self/mountinfo", V1_CPU },
				{ "/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us", "200000\n" },
				{ "/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us", "100000\n" } } },
		{ 0, { { "/proc/self/cgroup", "3:cpu,cpuacct:/\n" }, { "/proc/self/mountinfo", V1_CPU },
			     { "/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us", "-1\n" },
			     { "/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us", "100000\n" } } },
	};
	struct io *io;
	assert_int_equal(io_uv_new(&io), OK);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct file *files = cases[i].files;
		for (size_t k = 0; files[k].path; k++) file_write(&files[k]);
		assert_int_equal((unsigned)(cpu_limit_read(io, root) * 1000), cases[i].millicores);
		for (size_t k = 0; files[k].path; k++) file_remove(&files[k]);
	}
	io_uv_free(io);
}

static int setup(void **state)
{
	(void)state;
	return mkdtemp(root) ? 0 : 1;
}

static int teardown(void **state)
{
	char command[128];
	(void)state;
	(void)snprintf(command, sizeof command, "rm -r %s", root);
	return system(command);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(the_smallest_limit_counts),
		cmocka_unit_test(the_smallest_quota_of_processor_time_counts) };
	return cmocka_run_group_tests(tests, setup, teardown);
}
