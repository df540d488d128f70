# SPDX-License-Identifier: Apache-2.0
"""The steps of JetStream. A bucket is a stream, and a watcher is a consumer, as the client libraries create them."""
import json
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from parity.connection import Client, Message, Subscription, encode
from parity.core_steps import Step, shares
from parity.side import Side, Unacked, error_code
from parity.verdict import Observation, Refusal, Required, Share, header_view
from support.differences import intended
from support.harness import eventually

type Config = dict[str, Any]

HOUR = 3600 * 10**9


class Delivery(NamedTuple):
    """The numbers in the ack subject, without the time."""
    attempt: int
    stream_seq: int
    consumer_seq: int
    pending: int


def delivery_of(message: Message) -> Delivery:
    tokens = message.reply.split(".")
    if len(tokens) > 9 and intended("short-ack-subjects"):
        del tokens[2:4]
    return Delivery(*map(int, tokens[4:7]), int(tokens[8]))


def delivery_view(message: Message) -> tuple:
    if message.status:
        return header_view(message)
    return message.subject, delivery_of(message), header_view(message), message.payload


def config_view(answer: dict[str, Any]) -> Config | Refusal:
    if code := error_code(answer):
        return Refusal(code, answer["error"]["description"])
    config = answer["config"]
    if intended("version-metadata"):
        config["metadata"] = {key: value for key, value in config.get("metadata", {}).items()
                              if not key.startswith("_nats.")}
    if "mirror_direct" in config and "mirror" not in config and intended("mirror-direct"):
        del config["mirror_direct"]
    if "mirror" in config and intended("mirror-duplicate-window"):
        config.pop("duplicate_window", None)
    return config


async def create_stream(side: Side, client: Client, config: Config) -> dict[str, Any]:
    answer = await side.api(client, f"STREAM.CREATE.{config['name']}", config)
    if "error" not in answer:
        side.streams[config["name"]] = []
        await side.spread_interest()
    return answer


async def delete_stream(side: Side, name: str) -> None:
    del side.streams[name]
    await side.api(side.admin, f"STREAM.DELETE.{name}")


async def put_consumer(side: Side, client: Client, stream: str, config: Config, action: str = "") -> dict[str, Any]:
    await side.wait_for_peer_replicas(stream)
    body = {"stream_name": stream, "config": config, "action": action}
    return await side.api(client, f"CONSUMER.CREATE.{stream}.{config['name']}", body)


async def store_all(side: Side, client: Client, subjects: list[str]) -> list[Any]:
    """Publishes in one write, and returns the PubAcks. The first message waits until the stream is reachable."""
    acks = [await side.request_once(client, subjects[0], "0")]
    client.inbox.take()
    client.send("".join(encode(subject, str(number), client.new_reply())
                        for number, subject in enumerate(subjects) if number))
    await side.arrivals.until(lambda: len(client.inbox.messages) >= len(subjects) - 1, "the PubAcks")
    return sorted(json.loads(ack.payload)["seq"] for ack in acks + client.inbox.take())


@dataclass
class CreateStream(Step):
    client: int
    config: Config

    async def run(self, side: Side) -> Observation:
        return {"config": config_view(await create_stream(side, side.clients[self.client], self.config))}


@dataclass
class CreateConsumer(Step):
    client: int
    stream: str
    config: Config

    async def run(self, side: Side) -> Observation:
        client, config = side.clients[self.client], dict(self.config)
        if "opt_start_seq" in config and intended("pending-before-start"):
            state = (await side.api(client, f"STREAM.INFO.{self.stream}"))["state"]
            config["opt_start_seq"] = min(config["opt_start_seq"], state["last_seq"] + 1)

        answer = await put_consumer(side, client, self.stream, config)
        if "error" not in answer:
            side.streams[self.stream].append(self.config["name"])
            await side.spread_interest()
        return {"config": config_view(answer)}


@dataclass
class Configure(Step):
    """Creates and updates a stream, and a consumer of it, only for the configurations that come back."""
    client: int
    stream: Config
    stream_update: Config
    consumer: Config
    consumer_update: Config

    async def run(self, side: Side) -> Observation:
        client, name = side.clients[self.client], self.stream["name"]
        observed = {"stream": config_view(await create_stream(side, client, self.stream))}
        if name not in side.streams:
            return observed

        observed["consumer"] = config_view(await put_consumer(side, client, name, self.consumer, "create"))
        if not isinstance(observed["consumer"], Refusal):
            changed = self.consumer | self.consumer_update
            observed["updated consumer"] = config_view(await put_consumer(side, client, name, changed, "update"))
            await side.api(client, f"CONSUMER.DELETE.{name}.{self.consumer['name']}")
        update = await side.api(client, f"STREAM.UPDATE.{name}", self.stream | self.stream_update)
        await delete_stream(side, name)
        return observed | {"updated stream": config_view(update)}


@dataclass
class Store(Step):
    """Publishes messages one by one. Each is a subject and its headers."""
    client: int
    messages: list[tuple[str, tuple[str, ...]]]

    async def run(self, side: Side) -> Observation:
        client, acks = side.clients[self.client], {}
        for number, (subject, headers) in enumerate(self.messages):
            is_removal = any(header.startswith("KV-Operation") for header in headers)
            payload = "" if is_removal else f"value {number}"
            answer = await side.request_once(client, side.stored_subject(client, subject), payload, headers)
            acks[str(number)] = json.loads(answer.payload)
        return acks


@dataclass
class Remove(Step):
    client: int
    request: str
    body: Config

    async def run(self, side: Side) -> Observation:
        client = side.clients[self.client]
        await side.wait_for_peer_replicas(self.request.rpartition(".")[2])
        answer = await side.request_once(client, f"{side.api_prefix(client)}.{self.request}", json.dumps(self.body))
        answer = json.loads(answer.payload)
        return {"error": error_code(answer), "purged": answer.get("purged")}


@dataclass
class Get(Step):
    is_read = True
    client: int
    stream: str
    body: Config
    is_direct: bool

    async def run(self, side: Side) -> Observation:
        client = side.clients[self.client]
        if self.is_direct:
            subject = f"{side.api_prefix(client)}.DIRECT.GET.{self.stream}"
            answer = await side.request_once(client, subject, json.dumps(self.body))
            return {"headers": header_view(answer), "payload": answer.payload}
        answer = await side.api(client, f"STREAM.MSG.GET.{self.stream}", self.body)
        return {"error": error_code(answer)} | answer.get("message", {}) | {"time": None}


@dataclass
class Inspect(Step):
    """Reads the state of a stream and its consumers. It follows each change, so that no later step finds a lag."""
    is_read = True
    client: int
    stream: str

    async def run(self, side: Side) -> Observation:
        client = side.clients[self.client]
        state = (await side.api(client, f"STREAM.INFO.{self.stream}"))["state"]
        observed = {key: value for key, value in state.items() if not key.endswith("_ts")}
        for name in side.streams[self.stream]:
            info = await side.api(client, f"CONSUMER.INFO.{self.stream}.{name}")
            observed[name] = {key: info[key] for key in ("num_ack_pending", "num_redelivered", "num_pending")}
            # A filter or a removal leaves gaps, in which either server may place a position.
            keys = ["consumer_seq"] if intended("positions-in-gaps") else ["consumer_seq", "stream_seq"]
            observed[name] |= {position: [info[position][key] for key in keys]
                               for position in ("delivered", "ack_floor")}
            if name in side.consumers_with_naks and intended("ack-floor"):
                del observed[name]["ack_floor"]
            if name in side.consumers_with_last_naks and intended("last-nak"):
                observed[name] = {key: observed[name][key] for key in ("num_pending", "delivered")}
        return observed


@dataclass
class Pull(Step):
    client: int
    stream: str
    consumer: str
    batch: int

    async def run(self, side: Side) -> Observation:
        if self.consumer not in side.streams[self.stream]:
            return {}
        client = side.clients[self.client]
        info = await side.api(client, f"CONSUMER.INFO.{self.stream}.{self.consumer}")
        if not (body := self.body(side, info)):
            return {}

        client.inbox.take()
        client.publish(f"{side.api_prefix(client)}.CONSUMER.MSG.NEXT.{self.stream}.{self.consumer}", json.dumps(body),
                       client.new_reply())
        got = client.inbox.messages
        await side.arrivals.until(lambda: len(got) >= body["batch"] or (got and got[-1].status), "the end of the pull")

        messages = client.inbox.take()
        for message in messages:
            if not message.status and info["config"]["ack_policy"] != "none":
                delivery = delivery_of(message)
                is_last = delivery.attempt == info["config"].get("max_deliver")
                side.unacked[self.consumer][delivery.stream_seq] = Unacked(client, message.reply, is_last)
        views = [delivery_view(message) for message in messages]
        if len(messages) > 1 and messages[-1].status.startswith(("404", "408")) and intended("end-of-pull"):
            views[-1] = ("no more messages",)
        return {"request": body, "messages": views}

    def body(self, side: Side, info: dict[str, Any]) -> Config | None:
        """A pull that reaches max_ack_pending waits for its expiry. So that may be short only if nothing can arrive."""
        limit = info["config"].get("max_ack_pending", -1)
        room = limit - info["num_ack_pending"] if limit > 0 else self.batch
        if room > 0:
            return {"batch": min(self.batch, room), "no_wait": True}
        return None if self.consumer in side.consumers_with_naks else {"batch": self.batch, "expires": 20_000_000}


@dataclass
class Acknowledge(Step):
    """Answers the oldest deliveries that have no answer yet. An empty answer leaves one out."""
    consumer: str
    answers: list[str]

    async def run(self, side: Side) -> Observation:
        unacked, observed = side.unacked[self.consumer], {}
        for seq, answer in zip(sorted(unacked), self.answers):
            if answer:
                client, subject, is_last_attempt = unacked.pop(seq)
                if answer == "-NAK":
                    side.consumers_with_naks.add(self.consumer)
                if answer == "-NAK" and is_last_attempt:
                    side.consumers_with_last_naks.add(self.consumer)
                confirmation = await side.request_once(client, subject, answer)
                observed[str(seq)] = header_view(confirmation), confirmation.payload
        return observed


@dataclass
class Replay(Step):
    """Reads a stream with a push consumer without acks, as ordered consumers and the watchers of buckets do."""
    client: int
    stream: str
    config: Config

    async def run(self, side: Side) -> Observation:
        client, name = side.clients[self.client], self.config["name"]
        config = self.config | {"deliver_subject": f"deliver.to.{name}", "ack_policy": "none"}
        answer = await put_consumer(side, client, self.stream, config)
        if "error" in answer:
            return {"config": config_view(answer)}

        reader = client.subscribe(config["deliver_subject"])
        await side.arrivals.until(lambda: len(reader.messages) >= answer["num_pending"], "the pending messages")
        await side.deliver()
        reader.end()
        await side.api(client, f"CONSUMER.DELETE.{self.stream}.{name}")
        return {"config": config_view(answer), "messages": [delivery_view(message) for message in reader.take()]}


@dataclass
class Distribute(Step):
    """Feeds several workers from a new stream: as the deliver group of a push consumer, or with waiting pulls."""
    name: str
    publisher: int
    workers: list[int]
    count: int
    is_push: bool
    stream: Config = field(default_factory=dict)

    async def run(self, side: Side) -> Observation:
        publisher, subject = side.clients[self.publisher], f"store.{self.name}.job"
        await create_stream(side, side.admin, self.stream | {"name": self.name, "subjects": [subject]})
        workers = await (self.start_push if self.is_push else self.start_pulls)(side)

        acks = await store_all(side, publisher, [subject] * self.count)
        await side.arrivals.until(lambda: sum(len(worker.messages) for worker in workers.values()) >= self.count,
                                  "all jobs")
        await side.deliver()
        received = {name: worker.take() for name, worker in workers.items()}
        for worker in workers.values():
            worker.end()
        await delete_stream(side, self.name)

        orders = [[delivery_of(message).stream_seq for message in each] for each in received.values()]
        jobs = sorted((delivery_of(m)[:3], m.subject, header_view(m), m.payload)
                      for each in received.values() for m in each)
        return {"PubAcks": acks, "jobs": jobs, "order": Required(all(order == sorted(order) for order in orders)),
                "shares": shares(side, workers, received) if self.is_push
                else {name: Share(len(each)) for name, each in received.items()}}

    def consumer(self) -> Config:
        return {"name": "work", "durable_name": "work", "ack_policy": "explicit", "ack_wait": HOUR}

    async def start_push(self, side: Side) -> dict[str, Subscription]:
        subject = f"deliver.to.{self.name}"
        workers = {f"worker {number}": side.clients[client].subscribe(subject, "workers")
                   for number, client in enumerate(self.workers)}
        await side.spread_interest()
        config = self.consumer() | {"deliver_subject": subject, "deliver_group": "workers"}
        await put_consumer(side, side.admin, self.name, config)
        side.streams[self.name].append("work")
        return workers

    async def start_pulls(self, side: Side) -> dict[str, Subscription]:
        await put_consumer(side, side.admin, self.name, self.consumer())
        side.streams[self.name].append("work")
        workers = {f"worker {number}": side.clients[client].subscribe(f"_INBOX.{self.name}.{number}")
                   for number, client in enumerate(self.workers)}
        await side.spread_interest()

        for worker in workers.values():
            worker.client.publish(f"{side.api_prefix(worker.client)}.CONSUMER.MSG.NEXT.{self.name}.work",
                                  json.dumps({"batch": self.count + 1, "expires": HOUR}), worker.subject)
        await eventually(lambda: side.api(side.admin, f"CONSUMER.INFO.{self.name}.work"),
                         lambda info: info["num_waiting"] == len(workers), "the waiting pulls")
        return workers
