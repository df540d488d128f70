/* SPDX-License-Identifier: Apache-2.0 */
/* replay — runs a fuzz target with its stored inputs, so that the sanitized build repeats earlier findings without
 * libFuzzer. usage: fuzz_replay TARGET FOLDER */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "thebes/base.h"

typedef int target_fn(const uint8_t *data, size_t size);

#define TARGET(name) target_fn name;
#include "fuzz_targets.inc"
#undef TARGET

static const struct {
	const char *name;
	target_fn *run;
} targets[] = {
#define TARGET(name) { #name, name },
#include "fuzz_targets.inc"
#undef TARGET
};

/* The input gets an allocation of exactly its size, so that the sanitizer reports a read behind its end. */
static void replay_file(target_fn *run, DIR *folder, const char *name)
{
	struct stat status;
	const int file = openat(dirfd(folder), name, O_RDONLY | O_CLOEXEC);
	ASSERT(file >= 0);
	ASSERT(fstat(file, &status) == 0);

	const size_t size = (size_t)status.st_size;
	uint8_t *data = malloc(size ? size : 1);
	ASSERT(data);
	ASSERT(read(file, data, size) == status.st_size);
	(void)close(file);

	(void)fprintf(stderr, "%s\n", name);
	(void)run(data, size);
	free(data);
}

/* A target without stored inputs has no folder. */
static void replay_folder(target_fn *run, const char *path)
{
	(void)run((const uint8_t *)"", 0);

	DIR *folder = opendir(path);
	ASSERT(folder || errno == ENOENT);
	if (!folder) return;
	for (const struct dirent *entry = readdir(folder); entry; entry = readdir(folder))
		if (entry->d_name[0] != '.') replay_file(run, folder, entry->d_name);
	(void)closedir(folder);
}

int main(int argc, char **argv)
{
	for (size_t i = 0; argc == 3 && i < COUNT_OF(targets); i++) {
		if (strcmp(argv[1], targets[i].name) != 0) continue;
		replay_folder(targets[i].run, argv[2]);
		return 0;
	}
	(void)fprintf(stderr, "usage: fuzz_replay TARGET FOLDER\n");
	return 2;
}
