/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor compares the built-in rules of time zones with those of the system, which are updated while the server runs.
 * So a worker reads the name of their release once a minute. */
#include "node_internal.h"

#include <stdio.h>

#define SYSTEM_ZONES_INTERVAL_NS SECONDS(60)

/* Debian's tzdata.zi begins with `# version 2025b`. The release is empty without such a file. */
static void system_zones_read(struct io *io, const char *dir, char release[static ZONE_RELEASE_BYTES])
{
	char head[64] = { 0 };
	struct buf path = { 0 };
	struct io_file *f;
	size_t got;
	release[0] = 0;
	buf_printf(&path, "%s/tzdata.zi", dir);
	if (io_file_open(io, buf_str(&path), IO_OPEN_READ, &f) == OK) {
		if (io_file_read(f, 0, head, sizeof head - 1, &got) == OK)
			(void)sscanf(head, "# version %15[0-9a-z]", release);
		io_file_close(f);
	}
	buf_deinit(&path);
	if (release[0] > '9') release[0] = 0; /* "unknown" */
}

static void system_zones_run(struct io_job *job)
{
	struct node *n = CONTAINER_OF(job, struct node, system_zones.job);
	system_zones_read(job->io, n->host->zone_dir, n->system_zones.release);
}

static void system_zones_done(struct io_job *job)
{
	struct node *n = CONTAINER_OF(job, struct node, system_zones.job);
	n->system_zones.is_reading = false;
	memcpy(n->monitor.system_zone_release, n->system_zones.release, ZONE_RELEASE_BYTES);
	if (n->state < NODE_STOPPING) io_timer_start(n->io, &n->system_zones.timer, SYSTEM_ZONES_INTERVAL_NS);
}

static void system_zones_fired(struct io_timer *t)
{
	struct node *n = CONTAINER_OF(t, struct node, system_zones.timer);
	if (n->state >= NODE_STOPPING) return;
	n->system_zones.is_reading = true;
	n->system_zones.job = (struct io_job) { .run = system_zones_run, .done = system_zones_done };
	io_job_submit(n->io, IO_POOL_CPU, &n->system_zones.job);
}

void system_zones_begin(struct node *n)
{
	if (!n->host->zone_dir) return;
	system_zones_read(n->io, n->host->zone_dir, n->monitor.system_zone_release);
	n->system_zones.timer.fire = system_zones_fired;
	io_timer_start(n->io, &n->system_zones.timer, SYSTEM_ZONES_INTERVAL_NS);
}

void system_zones_end(struct node *n) { io_timer_stop(n->io, &n->system_zones.timer); }
