// SPDX-License-Identifier: Apache-2.0
// Calls memphis-dev for the tests; memphis_sdks.py describes the commands.
import { createInterface } from "node:readline";
import sdk from "memphis-dev";

const things = [];
const keep = (thing) => things.push(thing) - 1;

const commands = {
  connect: async (_, a) => keep(await new sdk.memphis.constructor().connect({
    host: "127.0.0.1", port: a.port, username: a.user, accountId: a.account, password: a.password, connectionToken: a.token, reconnect: a.reconnect,
    reconnectIntervalMs: 100, timeoutMs: 20000, certFile: a.cert, keyFile: a.cert_key, caFile: a.ca, suppressLogs: true,
  })),
  station: async (client, a) => keep(await client.station({
    name: a.name, retentionType: a.retention, retentionValue: a.value, storageType: a.storage, replicas: a.replicas, idempotencyWindowMs: a.window_ms,
    schemaName: a.schema, sendPoisonMsgToDls: a.poison, partitionsNumber: a.partitions, dlsStation: a.dls_station,
  })),
  producer: async (client, a) => keep(await client.producer({ stationName: a.station, producerName: a.name })),
  consumer: async (client, a) => keep(await client.consumer({
    stationName: a.station, consumerName: a.name, consumerGroup: a.group, maxAckTimeMs: a.ack_ms, maxMsgDeliveries: a.deliveries,
    startConsumeFromSequence: a.start, lastMessages: a.last, batchMaxTimeToWaitMs: a.wait_ms,
  })),
  async produce(sender, a) {
    for (const value of a.values) {
      await sender.produce({
        message: typeof value === "string" ? Buffer.from(value) : value, headers: { ...a.headers }, asyncProduce: !a.wait, msgId: a.id || null,
        producerPartitionKey: a.key || null, producerPartitionNumber: a.partition,
      });
    }
  },
  async fetch(receiver, a) {
    const batch = await receiver.fetch({ batchSize: a.batch, consumerPartitionKey: a.key || null, consumerPartitionNumber: a.partition });
    return batch.map((m) => ({ handle: keep(m), text: m.getData().toString(), headers: m.message.headers ? m.getHeaders() : {} }));
  },
  decode: (message) => message.getDataDeserialized(),
  close: (client) => client.close(),
  destroy: (thing) => thing.destroy(),
  ack: (message) => message.ack(),
  nack: (message) => message.nack(),
  delay: (message, a) => message.delay(a.ms),
  dead_letter: (message, a) => message.deadLetter(a.reason),
  schema: (client, a) => client.createSchema({ schemaName: a.name, schemaType: a.type, schemaFilePath: a.path }),
  attach: (client, a) => client.enforceSchema({ name: a.name, stationName: a.station }),
  detach: (client, a) => client.detachSchema({ stationName: a.station }),
};

// The SDK leaves the promises of closed connections unhandled.
process.on("unhandledRejection", (e) => console.error(e));

for await (const line of createInterface({ input: process.stdin })) {
  const a = JSON.parse(line);
  let answer;
  try {
    answer = { result: (await commands[a.command](things[a.on], a)) ?? null };
  } catch (e) {
    answer = { error: String(e?.message ?? e) };
  }
  console.log("\nanswer", JSON.stringify(answer));
}
process.exit(0);
