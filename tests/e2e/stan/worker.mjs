// SPDX-License-Identifier: Apache-2.0
// node worker.mjs URLS COUNT: publishes COUNT numbers with node-nats-streaming, and receives them by a plain subscription, a durable one
// and a durable queue group of two clients. Prints "half" on the way, and continues after a line on standard input.
import assert from "node:assert/strict";
import { once } from "node:events";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import stan from "node-nats-streaming";

const PROBE_WAIT_MS = 500;
const servers = process.argv[2].split(",");
const count = Number(process.argv[3]);

async function connect(id, first) {
  const urls = [...servers.slice(first), ...servers.slice(0, first)];
  // Without `url` the client tries localhost:4222 first, where the quickstart's server may be running.
  const options = { url: urls[0], servers: urls, noRandomize: true, maxReconnectAttempts: -1, reconnectTimeWait: 100 };
  const client = stan.connect("test-cluster", id, { ...options, connectTimeout: 30000, stanMaxPingOut: 100, stanPingInterval: 1000, ackTimeout: 2000 });
  await once(client, "connect");
  client.on("connection_lost", (error) => assert.fail(error));
  return client;
}

async function subscribe(client, seen, durable, queue) {
  const options = client.subscriptionOptions().setDeliverAllAvailable().setManualAckMode(true).setMaxInFlight(8).setAckWait(600000);
  if (durable) options.setDurableName(durable);
  const sub = queue ? client.subscribe("numbers", queue, options) : client.subscribe("numbers", options);
  sub.on("message", (message) => {
    seen.add(Number(message.getData()));
    message.ack();
  });
  await once(sub, "ready");
  return sub;
}

async function publish(client, number) {
  while (await new Promise((done) => client.publish("numbers", String(number), done))) await sleep(20);
}

const clients = [await connect("a", 0), await connect("b", 1), await connect("c", 2)];
const seen = { plain: new Set(), durable: new Set(), queue: new Set() };
await subscribe(clients[0], seen.plain);
const durable = await subscribe(clients[1], seen.durable, "d");
for (const client of [clients[0], clients[2]]) await subscribe(client, seen.queue, "d", "workers");
for (let number = 0; number < count; number++) {
  if (number === count / 2) console.log("half");
  if (number === count - 10) await once(process.stdin, "data");
  await publish(clients[number % 3], number);
}
while (Object.values(seen).some((numbers) => numbers.size < count)) await sleep(20);

durable.close();
await once(durable, "closed");
await publish(clients[0], count);
await subscribe(clients[1], seen.durable, "d");
while (!seen.durable.has(count)) await sleep(20);

// A client keeps its id if it answers the server's probe in time. Only a stall of this process may prevent that.
const stalls = monitorEventLoopDelay();
stalls.enable();
await sleep(20);
const successor = await connect("a", 1).catch((error) => assert.match(String(error), /already registered/));
if (successor) {
  assert.ok(stalls.max / 1e6 >= PROBE_WAIT_MS / 2, "a client that answers was replaced");
  clients[0] = successor;
}
await Promise.all(clients.map((client) => (client.close(), once(client, "close"))));
console.log("done");
process.exit(0);
