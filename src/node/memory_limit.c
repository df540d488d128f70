/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the process's control groups as cgroups(7) describes: /proc/self/cgroup has the path of its group in each
 * hierarchy, /proc/self/mountinfo has the place where a hierarchy is mounted, and which of its groups the mount
 * shows as its root. A container usually sees its own group as the root. */
#include "memory_limit.h"

#include "thebes/node.h"

enum { HIERARCHY_VERSIONS = 2, MILLICORES_PER_CORE = 1000 };

struct hierarchy {
	const char *type, *controller; /* as in mountinfo: the type of file system, and an option of it; "": any */
	const char *files[2];          /* in a group's directory */
	/* Returns the limit of one group; UINT64_MAX: none. Gets the first line of each file, empty if it is missing. */
	uint64_t (*limit)(struct slice first, struct slice second);
	const char *statistic; /* in memory.stat: a limit that includes ancestors which are not visible; may be NULL */
};

struct group_reader {
	struct io *io;
	const char *root;
	bool has_failed; /* for lack of descriptors or memory, so a limit may have been missed */
};

/* Removes the first field from *line and returns it. */
static struct slice next_field(struct slice *line, uint8_t separator)
{
	ptrdiff_t end = slice_find(*line, separator);
	struct slice field = end < 0 ? *line : slice_first(*line, (size_t)end);
	*line = slice_from(*line, field.n + (end >= 0));
	return field;
}

static bool list_has(struct slice list, const char *word)
{
	if (!*word) return true;
	while (list.n)
		if (slice_eq_str(next_field(&list, ','), word)) return true;
	return false;
}

static enum err read_small_file(struct group_reader *r, struct slice path, const char *name, struct buf *out)
{
	struct buf whole = { 0 };
	buf_printf(&whole, "%s%.*s%s%s", r->root, SLICE_FMT(path), *name ? "/" : "", name);
	buf_clear(out);
	enum err e = node_read_file(r->io, buf_str(&whole), out);
	r->has_failed |= e == ERR_FILES || e == ERR_NO_MEMORY;
	buf_deinit(&whole);
	return e;
}

/* ---- the process's group ---- */

/* Finds the process's group in the hierarchy. Lines are "4:memory:/docker/1a2b" and, for version 2,
 * "0::/system.slice/thebes.service". */
static bool find_group(struct slice lines, const struct hierarchy *h, struct slice *group)
{
	bool is_v2 = !*h->controller;
	while (lines.n) {
		struct slice line = next_field(&lines, '\n');
		(void)next_field(&line, ':');
		struct slice controllers = next_field(&line, ':');
		*group = line;
		if (is_v2 ? controllers.n == 0 : list_has(controllers, h->controller)) return true;
	}
	return false;
}

/* Finds the mount point of the hierarchy, and the group that is its root. A line is "36 35 0:30 /root /mount/point
 * options … - type source options". */
static bool find_mount(struct slice lines, const struct hierarchy *h, struct slice *shown, struct slice *point)
{
	while (lines.n) {
		struct slice line = next_field(&lines, '\n');
		for (int i = 0; i < 3; i++) (void)next_field(&line, ' ');
		*shown = next_field(&line, ' ');
		*point = next_field(&line, ' ');
		while (line.n && !slice_eq_str(next_field(&line, ' '), "-")) {}
		struct slice type = next_field(&line, ' ');
		(void)next_field(&line, ' ');
		if (slice_eq_str(type, h->type) && list_has(line, h->controller)) return true;
	}
	return false;
}

/* Returns the group's path below the mount point; empty if the group is the root there, or is not visible. */
static struct slice path_below(struct slice group, struct slice shown)
{
	if (slice_eq_str(shown, "/")) shown = SLICE("");
	bool is_below = slice_has_prefix(group, shown) && group.n > shown.n && group.p[shown.n] == '/';
	struct slice rest = is_below ? slice_from(group, shown.n) : SLICE("");
	return slice_eq_str(rest, "/") || slice_has_prefix(rest, SLICE("/..")) ? SLICE("") : rest;
}

/* ---- its limits ---- */

/* Returns no limit for "max", -1, a missing file, and anything else that is not a number. */
static uint64_t limit_parse(struct slice text)
{
	uint64_t limit;
	return slice_to_u64(text, &limit) == OK && limit > 0 ? limit : UINT64_MAX;
}

static uint64_t limit_in_bytes(struct slice hard, struct slice soft)
{
	return u64_min(limit_parse(hard), limit_parse(soft));
}

/* Version 2 has quota and period in one line. */
static uint64_t limit_in_millicores(struct slice first, struct slice second)
{
	uint64_t quota = limit_parse(next_field(&first, ' ')), period = limit_parse(first.n ? first : second);
	if (quota > UINT64_MAX / MILLICORES_PER_CORE || period == UINT64_MAX) return UINT64_MAX;
	return u64_max(quota * MILLICORES_PER_CORE / period, 1);
}

static uint64_t group_limit(struct group_reader *r, const struct hierarchy *h, struct slice directory)
{
	struct buf texts[COUNT_OF(h->files)] = { 0 };
	struct slice lines[COUNT_OF(h->files)] = { SLICE(""), SLICE("") };
	for (size_t i = 0; i < COUNT_OF(h->files); i++) {
		if (!h->files[i] || read_small_file(r, directory, h->files[i], &texts[i]) != OK) continue;
		struct slice text = buf_slice(&texts[i]);
		lines[i] = next_field(&text, '\n');
	}
	uint64_t limit = h->limit(lines[0], lines[1]);
	for (size_t i = 0; i < COUNT_OF(h->files); i++) buf_deinit(&texts[i]);
	return limit;
}

static uint64_t group_statistic(struct group_reader *r, const char *name, struct slice directory)
{
	struct buf text = { 0 };
	uint64_t limit = UINT64_MAX;
	struct slice lines = read_small_file(r, directory, "memory.stat", &text) == OK ? buf_slice(&text) : SLICE("");
	while (lines.n) {
		struct slice line = next_field(&lines, '\n');
		if (slice_eq_str(next_field(&line, ' '), name)) limit = limit_parse(line);
	}
	buf_deinit(&text);
	return limit;
}

/* Returns the smallest limit of the group and its ancestors, up to the mount point. */
static uint64_t hierarchy_limit(
	struct group_reader *r, const struct hierarchy *h, struct slice groups, struct slice mounts)
{
	struct slice group, shown, point;
	uint64_t limit = UINT64_MAX;
	if (!find_group(groups, h, &group) || !find_mount(mounts, h, &shown, &point)) return limit;
	struct slice below = path_below(group, shown);
	struct buf path = { 0 };
	buf_append_slice(&path, point);
	buf_append_slice(&path, below);
	if (h->statistic) limit = group_statistic(r, h->statistic, buf_slice(&path));
	for (;;) {
		limit = u64_min(limit, group_limit(r, h, buf_slice(&path)));
		if (path.n <= point.n) break;
		do path.n--;
		while (path.n > point.n && path.p[path.n] != '/');
	}
	buf_deinit(&path);
	return limit;
}

/* Returns UINT64_MAX without a limit, and 0 after a failure. */
static uint64_t smallest_limit(struct io *io, const char *root, const struct hierarchy *hierarchies)
{
	struct group_reader r = { .io = io, .root = root };
	struct buf groups = { 0 }, mounts = { 0 };
	uint64_t limit = UINT64_MAX;
	if (root && read_small_file(&r, SLICE("/proc/self/cgroup"), "", &groups) == OK &&
		read_small_file(&r, SLICE("/proc/self/mountinfo"), "", &mounts) == OK)
		for (size_t i = 0; i < HIERARCHY_VERSIONS; i++)
			limit = u64_min(
				limit, hierarchy_limit(&r, &hierarchies[i], buf_slice(&groups), buf_slice(&mounts)));
	buf_deinit(&groups);
	buf_deinit(&mounts);
	return r.has_failed ? 0 : limit;
}

uint64_t memory_limit_read(struct io *io, const char *root, uint64_t machine_bytes)
{
	static const struct hierarchy hierarchies[HIERARCHY_VERSIONS] = {
		{ "cgroup2", "", { "memory.max", "memory.high" }, limit_in_bytes, NULL },
		{ "cgroup", "memory", { "memory.limit_in_bytes" }, limit_in_bytes, "hierarchical_memory_limit" },
	};
	uint64_t limit = u64_min(machine_bytes ? machine_bytes : UINT64_MAX, smallest_limit(io, root, hierarchies));
	return limit == UINT64_MAX ? 0 : limit;
}

double cpu_limit_read(struct io *io, const char *root)
{
	static const struct hierarchy hierarchies[HIERARCHY_VERSIONS] = {
		{ "cgroup2", "", { "cpu.max" }, limit_in_millicores, NULL },
		{ "cgroup", "cpu", { "cpu.cfs_quota_us", "cpu.cfs_period_us" }, limit_in_millicores, NULL },
	};
	uint64_t limit = smallest_limit(io, root, hierarchies);
	return limit == UINT64_MAX ? 0 : (double)limit / (double)MILLICORES_PER_CORE;
}
