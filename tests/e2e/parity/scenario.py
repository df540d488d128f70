# SPDX-License-Identifier: Apache-2.0
"""Draws a scenario from a seed: the link, the rules between two accounts, the clients, and the steps."""
import itertools
import random
from typing import NamedTuple

from parity import configs
from parity.connection import Login
from parity.core_steps import WEIGHTED, Publish, Step, StopNode, Subscribe, Unsubscribe
from parity.deployment import FAR_NODES, HUB_NODES, LINKS, Sharing
from parity.stream_steps import (
    HOUR,
    Acknowledge,
    Configure,
    CreateConsumer,
    CreateStream,
    Distribute,
    Get,
    Inspect,
    Pull,
    Remove,
    Replay,
    Store,
)
from support.differences import intended

ACTIONS = 24
SAMPLE = 400  # messages, if shares matter: enough to notice a member of five that gets nothing
HEADERS = [(), (), ("Kind: order",), ("Tag: 1", "lower-case: x", "Tag: 2", "Empty:")]


class Way(NamedTuple):
    """A subject to publish, and one under which the message arrives."""
    from_account: str
    published: str
    to_account: str
    received: str


class Stream(NamedTuple):
    name: str
    subjects: list[str]
    retention: str
    consumers: list[str]


class Scenario:
    def __init__(self, seed: int) -> None:
        self.seed, self.link = seed, LINKS[seed % len(LINKS)]
        self.random = r = random.Random(seed)
        self.numbers = itertools.count()
        self.ways = [Way(account, subject, account, subject) for account in "AB" for subject in ("a.x", "a.y.z", "b.x")]
        self.sharing = self.draw_sharing()
        self.logins = self.draw_logins()
        self.steps: list[Step] = []
        self.subscribers: dict[str, Subscribe] = {}
        self.streams: list[Stream] = []

        # The servers place a single replica on different nodes, so a scenario that stops a node has none.
        self.stops_at = r.randrange(ACTIONS) if r.random() < 0.25 else None
        self.is_degraded = False
        for _ in range(2):
            self.create_stream()
        actions = {self.subscribe: 3, self.join_group: 3, self.unsubscribe: 1, self.publish: 4, self.leave_group: 1,
                   self.store: 5, self.create_consumer: 2, self.pull: 6, self.remove: 1, self.get: 2, self.replay: 2,
                   self.distribute: 1, self.configure: 2}
        for number, action in enumerate(r.choices(list(actions), list(actions.values()), k=ACTIONS)):
            if number == self.stops_at:
                self.is_degraded = True
                self.steps.append(StopNode(r.choice(HUB_NODES), is_killed=r.random() < 0.3))
                self.steps += [Inspect(self.api_client(), stream.name) for stream in self.streams]
            action()

    def text(self, step_count: int) -> str:
        clients = (f"client {number}: {login}" for number, login in enumerate(self.logins))
        return "\n".join([f"link: {self.link}", str(self.sharing), *clients, *map(str, self.steps[:step_count])])

    def name(self, prefix: str) -> str:
        return f"{prefix}{next(self.numbers)}"

    # ---- accounts and clients ----

    def draw_sharing(self) -> Sharing:
        r = self.random
        subject, option, received = r.choice([("a.>", "", "a.x"), ("a.>", "prefix: p", "p.a.x"),
                                              ("a.*", 'to: "i.$1"', "i.x"), ("a.x", 'to: "i.x"', "i.x")])
        imports = [f'{{stream: {{account: EXPORTER, subject: "{subject}"}}, {option}}}']
        self.ways += [Way("A", "a.x", "B", received)] * 2

        subject, option, published = r.choice([("c.*", "", "c.x"), ("c.*", 'to: "s.$1"', "s.x"),
                                               ("c.x", 'to: "s.x", share: true', "s.x")])
        imports.append(f'{{service: {{account: EXPORTER, subject: "{subject}"}}, {option}}}')
        self.ways += [Way("B", published, "A", "c.x")] * 2
        response_type = r.choice(["singleton", "stream"])
        self.singleton = published if response_type == "singleton" else ""
        exports = '{stream: "a.>"}', f'{{service: "c.*", response_type: {response_type}}}'

        mappings = r.sample([
            ('"m.*": "a.$1"', [Way("A", "m.x", "A", "a.x"), Way("A", "m.x", "B", received)]),
            ('"n.*.*": "a.{{wildcard(2)}}.{{partition(3,1)}}"', [Way("A", f"n.{k}.y", "A", "a.y.*") for k in "uv"]),
            (f'{WEIGHTED}: [{{destination: "b.x", weight: 70%}}, {{destination: "a.x", weight: 20%}}]',
             [Way("A", WEIGHTED, "A", each) for each in ("b.x", "a.x", WEIGHTED)]),
        ], r.randint(0, 3))
        self.ways += [way for _, ways in mappings for way in ways]
        return Sharing(exports, tuple(imports), tuple(text for text, _ in mappings))

    def draw_logins(self) -> list[Login]:
        r, nodes = self.random, HUB_NODES + FAR_NODES * (self.link != "none")
        usual = [Login(node, account) for account in "AB" for node in [*r.sample(HUB_NODES, 2), *r.choices(nodes, k=2)]]
        return [*usual, Login(r.choice(nodes), r.choice("AB"), has_echo=False),
                Login(r.choice(nodes), r.choice("AB"), has_headers=False)]

    def clients(self, account: str) -> list[int]:
        return [number for number, login in enumerate(self.logins) if login.account == account]

    def members(self, account: str) -> list[int]:
        """Returns the clients that may join a queue group. Chance must not decide whether a message has headers."""
        return [number for number in self.clients(account) if self.logins[number].has_headers]

    def api_client(self, accounts: str = "AAB") -> int:
        """An import applies in the publisher's cluster, so B has no JetStream behind a gateway."""
        account = self.random.choice(accounts)
        is_cut_off = self.link == "gateway" and account == "B"
        return self.random.choice([n for n in self.members(account) if not (is_cut_off and self.logins[n].is_far)])

    # ---- core NATS ----

    def pattern(self, subject: str) -> str:
        """No pattern matches the subjects of the barriers or of JetStream."""
        first, *rest = subject.split(".")
        if not rest:
            return subject
        wide = [f"{first}.>", ".".join([first, *"*" * len(rest)]), "*.x" if rest == ["x"] else subject]
        return self.random.choice([subject, subject, *wide])

    def add_subscriber(self, client: int, subject: str, queue: str = "") -> str:
        step = Subscribe(self.name("sub"), client, subject, queue)
        self.subscribers[step.name] = step
        self.steps.append(step)
        return step.name

    def subscribe(self) -> None:
        way = self.random.choice(self.ways)
        for client in self.random.choices(self.clients(way.to_account), k=self.random.randint(1, 3)):
            self.add_subscriber(client, self.pattern(way.received))
        self.publish(way)

    def join_group(self) -> None:
        r, way = self.random, self.random.choice(self.ways)
        queue, subject = r.choice(["q", "r"]), self.pattern(way.received)
        for client in r.choices(self.members(way.to_account), k=r.randint(2, 4)):
            self.add_subscriber(client, subject if r.random() < 0.8 else self.pattern(way.received), queue)
        self.steps.append(Publish(r.choice(self.clients(way.from_account)), [way.published], SAMPLE))

    def unsubscribe(self) -> None:
        for name in self.random.sample(list(self.subscribers), len(self.subscribers) // 2):
            del self.subscribers[name]
            self.steps.append(Unsubscribe(name))

    def publish(self, way: Way | None = None) -> None:
        r, way = self.random, way or self.random.choice(self.ways)
        client = r.choice(self.clients(way.from_account))
        headers = r.choice(HEADERS) if self.logins[client].has_headers else ()
        if way.published == WEIGHTED:
            self.steps.append(Publish(client, [WEIGHTED], SAMPLE, headers))
            return
        others = [w.published for w in self.ways if w.from_account == way.from_account and w.published != WEIGHTED]
        subjects = [way.published, *r.sample([*others, "nobody"], r.randint(0, 2))]
        self.steps.append(Publish(client, subjects, r.randint(3, 12), headers, r.random() < 0.5, self.singleton))

    def leave_group(self) -> None:
        """Both members are in the hub, because a message does not return over a leaf connection or a gateway."""
        r = self.random
        way, queue = r.choice([way for way in self.ways if way.published != WEIGHTED]), self.name("leaving")
        near = [n for n in self.members(way.to_account) if not self.logins[n].is_far and self.logins[n].has_echo]
        _, leaver = (self.add_subscriber(client, way.received, queue) for client in r.sample(near, 2))
        del self.subscribers[leaver]
        self.steps.append(Publish(r.choice(self.clients(way.from_account)), [way.published], SAMPLE // 2,
                                  leaver=leaver, leaves_after=r.choice([0, 1, 5])))

    # ---- JetStream ----

    def replicas(self) -> int:
        return 3 if self.stops_at is not None else self.random.choice([1, 3, 3])

    def create_stream(self) -> None:
        r, name = self.random, self.name("S")
        config = {"name": name, "subjects": [f"store.{name}.*"], "num_replicas": self.replicas(), "allow_direct": True,
                  "allow_rollup_hdrs": True, "duplicate_window": HOUR}
        if r.random() < 0.35:
            config |= configs.bucket(r, name) | {"name": f"KV_{name}"}
        else:
            config |= configs.draw(r, configs.stream_behaviour(name), 0.3)
        if "max_msgs" in config and intended("rollup-before-limits"):
            config["allow_rollup_hdrs"] = False
        subjects = [config["subjects"][0][:-1] + key for key in configs.KEYS]
        stream = Stream(config["name"], subjects, config.get("retention", "limits"), [])
        self.streams.append(stream)
        self.steps.append(CreateStream(self.api_client(), config))
        self.store(stream)

    def change(self, stream: Stream, step: Step) -> None:
        self.steps += [step, Inspect(self.api_client(), stream.name)]

    def store(self, stream: Stream | None = None) -> None:
        r, stream = self.random, stream or self.random.choice(self.streams)
        expecting = [(f"Nats-Expected-Last-Subject-Sequence: {r.choice([0, 0, r.randint(1, 9)])}",)]
        if stream.name.startswith("KV_"):
            kinds = [(), (), *expecting, ("KV-Operation: DEL",), ("KV-Operation: PURGE", "Nats-Rollup: sub")]
        else:
            kinds = [*HEADERS, *HEADERS, *expecting, (f"Nats-Msg-Id: {r.randrange(3)}",), ("Nats-Rollup: sub",),
                     (f"Nats-Expected-Last-Sequence: {r.randrange(9)}",), (f"Nats-Expected-Stream: {stream.name}",)]
        messages = [(r.choice(stream.subjects), r.choice(kinds)) for _ in range(r.randint(2, 9))]
        self.change(stream, Store(self.api_client(), messages))

    def create_consumer(self, stream: Stream | None = None) -> None:
        r, stream, name = self.random, stream or self.random.choice(self.streams), self.name("C")
        config = {"name": name, "durable_name": name, "ack_policy": "explicit", "ack_wait": HOUR}
        config |= configs.reading(r, stream.subjects) | configs.draw(r, configs.ACKING, 0.25)
        if config.get("deliver_policy") == "last_per_subject" and intended("last-per-subject-pending"):
            config["deliver_policy"] = "all"
        stream.consumers.append(name)
        self.change(stream, CreateConsumer(self.api_client(), stream.name, config))

    def pull(self) -> None:
        r, stream = self.random, self.random.choice(self.streams)
        if not stream.consumers:
            self.create_consumer(stream)
        consumer = r.choice(stream.consumers)
        self.change(stream, Pull(self.api_client(), stream.name, consumer, r.randint(1, 6)))
        is_before_stop = self.stops_at is not None and not self.is_degraded
        nak = "" if is_before_stop and intended("nak-failover") else "-NAK"
        answers = r.choices(["+ACK", nak, "+TERM", "+WPI", ""], [6, 3, 1, 1, 2], k=r.randint(1, 6))
        self.change(stream, Acknowledge(consumer, answers))

    def remove(self) -> None:
        r, stream = self.random, self.random.choice(self.streams)
        request, body = r.choice([("MSG.DELETE", {"seq": r.randint(1, 9), "no_erase": True}), ("PURGE", {}),
                                  ("PURGE", {"filter": r.choice(stream.subjects)}), ("PURGE", {"keep": 2}),
                                  ("PURGE", {"seq": r.randint(2, 9)})])
        self.change(stream, Remove(self.api_client(), f"STREAM.{request}.{stream.name}", body))

    def get(self) -> None:
        r, stream = self.random, self.random.choice(self.streams)
        subject, seq = r.choice(stream.subjects), r.randint(1, 9)
        body = r.choice([{"seq": seq}, {"last_by_subj": subject}, {"seq": seq, "next_by_subj": subject}])
        self.steps.append(Get(self.api_client(), stream.name, body, is_direct=r.random() < 0.7))

    def replay(self) -> None:
        stream = self.random.choice(self.streams)
        config = {"name": self.name("R"), "inactive_threshold": HOUR} | configs.reading(self.random, stream.subjects)
        if stream.retention == "limits" and not self.is_degraded:  # nats-server may place it on the stopped node
            self.change(stream, Replay(self.api_client(), stream.name, config))

    def distribute(self) -> None:
        r = self.random
        is_push, account = r.random() < 0.6, r.choice("AAB")
        workers = [self.api_client(account if is_push else "AAB") for _ in range(r.randint(2, 4))]
        stream = {"num_replicas": self.replicas(), "storage": r.choice(["file", "memory"])}
        if not self.is_degraded:
            self.steps.append(Distribute(self.name("D"), self.api_client(), workers, SAMPLE, is_push, stream))

    def configure(self) -> None:
        r, name = self.random, self.name("F")
        streams, consumers = configs.stream_settings(name), configs.consumer_settings(name)
        stream = {"name": name, "subjects": [f"store.{name}.*"], "num_replicas": r.choice([0, 1, 3])}
        consumer = {"name": name, "ack_policy": "explicit"} | r.choice([{"durable_name": name},
                                                                       {"inactive_threshold": HOUR}])
        consumer |= configs.reading(r, [f"store.{name}.{key}" for key in configs.KEYS])
        stream, stream_update = stream | configs.draw(r, streams, 0.15), configs.draw(r, streams, 0.05)
        consumer, consumer_update = consumer | configs.draw(r, consumers, 0.25), configs.draw(r, consumers, 0.1)

        if stream.get("retention", "limits") != "limits" and intended("consumer-replicas"):
            for config in consumer, consumer_update:
                config.pop("num_replicas", None)
        if "none" in (consumer["ack_policy"], consumer_update.get("ack_policy")) and intended("limits-without-acks"):
            stream.pop("consumer_limits", None)
        needs_owner = "republish" in stream | stream_update and intended("delegated-permissions")
        client = self.api_client("A" if needs_owner else "AAB")
        if not self.is_degraded:
            self.steps.append(Configure(client, stream, stream_update, consumer, consumer_update))
