/* SPDX-License-Identifier: Apache-2.0 */
/* Stores three jobs in a queue, and works until they are done. One of them fails once, and comes again.
 *
 *   thebes queue add jobs
 *   apt-get install libnats-dev
 *   cc jobs.c -lnats -pthread -o jobs */
#include <nats/nats.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void check(natsStatus status, const char *what)
{
	if (status == NATS_OK) return;
	fprintf(stderr, "%s: %s\n", what, natsStatus_GetText(status));
	exit(1);
}

/* Returns true, after a pause, if a request has failed and should be repeated. That outlasts an outage. */
static bool should_retry(natsStatus status, const char *what)
{
	if (status == NATS_OK) return false;
	if (status == NATS_CONNECTION_CLOSED) check(status, what);
	fprintf(stderr, "%s: %s\n", what, natsStatus_GetText(status));
	nats_Sleep(1000);
	return true;
}

/* Returns the error, or NULL. It may block for as long as it needs. */
static const char *resize(const char *image, uint64_t attempt)
{
	return strcmp(image, "image 2") == 0 && attempt == 1 ? "the disk is busy" : NULL;
}

struct heartbeat {
	natsMsg *job;
	int64_t interval_ms;
	int stop[2]; /* a pipe: closing its writing end stops the heartbeats */
};

/* Keeps the job from other workers while it runs. The next heartbeat makes up for a lost one. */
static void *heartbeat_run(void *argument)
{
	struct heartbeat *heartbeat = argument;
	struct pollfd stop = { .fd = heartbeat->stop[0], .events = POLLIN };
	while (poll(&stop, 1, (int)heartbeat->interval_ms) <= 0) natsMsg_InProgress(heartbeat->job, NULL);
	return NULL;
}

/* Returns true if the job is done. */
static bool handle(natsMsg *job, int64_t ack_wait_ms)
{
	struct heartbeat heartbeat = { .job = job, .interval_ms = ack_wait_ms / 3 };
	pthread_t thread;
	if (pipe(heartbeat.stop) != 0 || pthread_create(&thread, NULL, heartbeat_run, &heartbeat) != 0)
		check(NATS_SYS_ERROR, "heartbeat");

	jsMsgMetaData *metadata;
	check(natsMsg_GetMetaData(&metadata, job), "metadata");
	const char *image = natsMsg_GetData(job), *error = resize(image, metadata->NumDelivered);
	jsMsgMetaData_Destroy(metadata);

	close(heartbeat.stop[1]);
	pthread_join(thread, NULL);
	close(heartbeat.stop[0]);

	if (error) {
		printf("%s failed: %s\n", image, error);
		natsMsg_Nak(job, NULL); /* retry with backoff, then dead-letter */
		return false;
	}
	printf("%s is done\n", image);
	while (should_retry(natsMsg_AckSync(job, NULL, NULL), "ack")) continue;
	return true;
}

int main(void)
{
	const char *url = getenv("NATS_URL");
	natsOptions *options;
	natsConnection *nc;
	jsCtx *js;
	check(natsOptions_Create(&options), "options");
	check(natsOptions_SetURL(options, url ? url : NATS_DEFAULT_URL), "url");
	check(natsOptions_SetMaxReconnect(options, -1), "reconnect without a limit");
	check(natsConnection_Connect(&nc, options), "connect");
	check(natsConnection_JetStream(&js, nc, NULL), "jetstream");

	/* The publish returns when the job is on disk. With the option MsgId, repeating it would be harmless. */
	for (int number = 1; number <= 3; number++) {
		char image[32];
		int n = snprintf(image, sizeof image, "image %d", number);
		check(js_Publish(NULL, js, "jobs", image, n, NULL, NULL), "publish");
	}

	/* All processes that name the group "workers" share the jobs. A real worker does not stop after three. */
	natsSubscription *workers;
	check(js_PullSubscribe(&workers, js, "jobs", "workers", NULL, NULL, NULL), "subscribe");
	for (int done = 0; done < 3;) {
		/* Wait for an answer first: fetches would pile up during an outage. */
		jsConsumerInfo *group;
		if (should_retry(js_GetConsumerInfo(&group, js, "jobs", "workers", NULL, NULL), "group")) continue;
		int64_t ack_wait_ms = group->Config->AckWait / 1000000;
		jsConsumerInfo_Destroy(group);

		/* One job at a time: a second one would use up its ack wait in the buffer. */
		natsMsgList jobs;
		natsStatus status = natsSubscription_Fetch(&jobs, workers, 1, 5000, NULL);
		if (status == NATS_TIMEOUT) continue; /* an empty queue */
		if (should_retry(status, "fetch")) continue;
		done += handle(jobs.Msgs[0], ack_wait_ms);
		natsMsgList_Destroy(&jobs);
	}

	natsSubscription_Destroy(workers);
	jsCtx_Destroy(js);
	natsConnection_Destroy(nc);
	natsOptions_Destroy(options);
	nats_Close();
	return 0;
}
