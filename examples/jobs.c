/* SPDX-License-Identifier: Apache-2.0 */
/* Stores three jobs in a queue, and works until they are done. One of them fails once, and comes again.
 *
 *   thebes station add jobs --queue
 *   apt-get install libnats-dev
 *   cc jobs.c -lnats -o jobs */
#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void check(natsStatus status, const char *what)
{
	if (status == NATS_OK) return;
	fprintf(stderr, "%s: %s\n", what, natsStatus_GetText(status));
	exit(1);
}

/* Returns the error, or NULL. */
static const char *resize(const char *image, uint64_t attempt)
{
	return strcmp(image, "image 2") == 0 && attempt == 1 ? "the disk is busy" : NULL;
}

/* Returns true if the job is done. */
static bool handle(natsMsg *job)
{
	jsMsgMetaData *metadata;
	check(natsMsg_GetMetaData(&metadata, job), "metadata");
	const char *image = natsMsg_GetData(job), *error = resize(image, metadata->NumDelivered);
	jsMsgMetaData_Destroy(metadata);
	if (error) {
		printf("%s failed: %s\n", image, error);
		check(natsMsg_Nak(job, NULL), "nak"); /* again after the queue's delay, and at last a dead letter */
		return false;
	}
	printf("%s is done\n", image);
	check(natsMsg_AckSync(job, NULL, NULL), "ack");
	return true;
}

int main(void)
{
	const char *url = getenv("NATS_URL");
	natsConnection *nc;
	jsCtx *js;
	check(natsConnection_ConnectTo(&nc, url ? url : NATS_DEFAULT_URL), "connect");
	check(natsConnection_JetStream(&js, nc, NULL), "jetstream");

	/* The publish returns when the job is on disk. With the option MsgId, repeating it would be harmless. */
	for (int number = 1; number <= 3; number++) {
		char image[32];
		int n = snprintf(image, sizeof image, "image %d", number);
		check(js_Publish(NULL, js, "jobs", image, n, NULL, NULL), "publish");
	}

	/* All processes that name the group "workers" share the jobs. A real worker loops for ever. */
	natsSubscription *workers;
	check(js_PullSubscribe(&workers, js, "jobs", "workers", NULL, NULL, NULL), "subscribe");
	for (int done = 0; done < 3;) {
		natsMsgList jobs;
		natsStatus status = natsSubscription_Fetch(&jobs, workers, 10, 5000, NULL);
		if (status == NATS_TIMEOUT) continue; /* no job is waiting */
		check(status, "fetch");
		for (int i = 0; i < jobs.Count; i++) done += handle(jobs.Msgs[i]);
		natsMsgList_Destroy(&jobs);
	}

	natsSubscription_Destroy(workers);
	jsCtx_Destroy(js);
	natsConnection_Destroy(nc);
	nats_Close();
	return 0;
}
