/* SPDX-License-Identifier: Apache-2.0 */
/* zones — the files of the time zones that JWTs name. A worker reads each when it is first needed. */
#include "auth_internal.h"
#include "thebes/base/time_zone.h"

enum { ZONES_MAX = 512, ZONE_FILE_BYTES_MAX = 16 * 1024 };

struct auth_zone {
	struct list link;  /* in auth.trust.zones, oldest first */
	struct auth *auth; /* borrowed; not for the worker */
	struct io_job job;
	struct buf path, file; /* file: empty if it cannot be read */
	bool is_read;
};

static void zone_read(struct io_job *j)
{
	struct auth_zone *z = CONTAINER_OF(j, struct auth_zone, job);
	struct io_file *f;
	uint8_t bytes[ZONE_FILE_BYTES_MAX];
	size_t got = 0;
	if (io_file_open(j->io, (const char *)z->path.p, IO_OPEN_READ, &f) != OK) return;
	if (io_file_read(f, 0, bytes, sizeof bytes, &got) == OK) buf_append(&z->file, bytes, got);
	io_file_close(f);
}

static void zone_read_done(struct io_job *j)
{
	struct auth_zone *z = CONTAINER_OF(j, struct auth_zone, job);
	z->is_read = true;
	z->auth->trust.zone_job_count--;
	waits_wake(z->auth, SLICE_NULL);
}

static void zone_free(struct auth_zone *z)
{
	list_remove(&z->link);
	z->auth->trust.zone_count--;
	buf_deinit(&z->path);
	buf_deinit(&z->file);
	mem_free(z);
}

static void zone_add(struct auth *a, struct slice path)
{
	if (a->trust.zone_count == ZONES_MAX) {
		struct auth_zone *oldest = CONTAINER_OF(a->trust.zones.next, struct auth_zone, link);
		if (!oldest->is_read) return;
		zone_free(oldest);
	}
	struct auth_zone *z = NEW(struct auth_zone);
	z->auth = a;
	z->job = (struct io_job) { .run = zone_read, .done = zone_read_done };
	buf_append_slice(&z->path, path);
	(void)buf_str(&z->path);
	list_push_back(&a->trust.zones, &z->link);
	a->trust.zone_count++;
	a->trust.zone_job_count++;
	io_job_submit(a->io, IO_POOL_CPU, &z->job);
}

/* A machine without /etc/localtime is in UTC. */
enum err zones_offset(struct auth *a, struct slice name, int32_t *offset_s)
{
	const struct auth_zone *found = NULL;
	struct buf path = { 0 };
	bool is_local = name.n == 0 || slice_eq(name, SLICE("Local"));
	*offset_s = 0;
	if (slice_eq(name, SLICE("UTC"))) return OK;
	buf_append_str(&path, is_local ? "/etc/localtime" : "/usr/share/zoneinfo/");
	if (!is_local) buf_append_slice(&path, name);
	LIST_EACH (at, &a->trust.zones) {
		const struct auth_zone *z = CONTAINER_OF(at, struct auth_zone, link);
		if (slice_eq(buf_slice(&z->path), buf_slice(&path))) found = z;
	}
	if (!found) zone_add(a, buf_slice(&path));
	buf_deinit(&path);
	if (!found || !found->is_read) return ERR_AGAIN;
	if (is_local && found->file.n == 0) return OK;
	struct time_zone zone;
	int64_t until, now_s = trust_now_s(a);
	if (!time_zone_parse(&zone, buf_slice(&found->file))) return ERR_NOT_FOUND;
	*offset_s = time_zone_offset(&zone, now_s > 0 ? now_s : 0, &until);
	time_zone_deinit(&zone);
	return OK;
}

void zones_free(struct auth *a)
{
	LIST_EACH_SAFE (at, &a->trust.zones) zone_free(CONTAINER_OF(at, struct auth_zone, link));
}
