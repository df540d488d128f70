# SPDX-License-Identifier: Apache-2.0
"""One server's side of a scenario: its clients, and the barriers that make their observations independent of timing."""
import asyncio
import collections
import itertools
import json
from typing import Any, NamedTuple

from parity.connection import Arrivals, Client, Login, Message, Subscription
from parity.deployment import HUB_NODES, Deployment
from support.differences import intended
from support.harness import START_SECONDS, eventually

HOPS_MAX = 3  # of a message that changes its account, or is redirected to another member of its queue group
UNAVAILABLE = {10005, 10008, 10118}  # no suitable peers, no leader, stream offline


class Unacked(NamedTuple):
    receiver: Client
    ack_subject: str
    is_last_attempt: bool


class Side:
    def __init__(self, deployment: Deployment, seed: int, logins: list[Login]) -> None:
        self.deployment, self.seed = deployment, seed
        self.is_thebes = deployment.kind == "thebes"
        self.arrivals = Arrivals()
        self.rounds = itertools.count()
        self.clients = [self.new_client(f"c{number}", login) for number, login in enumerate(logins)]
        self.probes = [self.new_client(f"{node}{account}", Login(node, account))
                       for node in deployment.nodes for account in "AB"]
        self.markers = {probe: probe.subscribe("sync.all.messages") for probe in self.probes}
        self.admin = self.new_client("admin", Login(HUB_NODES[0], "A"))
        self.elections = self.admin.subscribe("$JS.EVENT.ADVISORY.*.LEADER_ELECTED.>")
        self.settled_elections: set[str] = set()

        self.subscribers: dict[str, Subscription] = {}
        self.streams: dict[str, list[str]] = {}  # with their consumers
        self.unacked: dict[str, dict[int, Unacked]] = collections.defaultdict(dict)  # by consumer and sequence
        self.consumers_with_naks: set[str] = set()
        self.consumers_with_last_naks: set[str] = set()

    def new_client(self, name: str, login: Login) -> Client:
        return Client(name, login, f"{login.account.lower()}{self.seed}", self.arrivals)

    def is_behind_leaf(self, client: Client) -> bool:
        return client.login.is_far and self.deployment.link == "leaf"

    def everyone(self) -> list[Client]:
        return [*self.clients, *self.probes, self.admin]

    async def open(self) -> None:
        await asyncio.to_thread(self.deployment.prepare, self.seed)
        await asyncio.gather(*(each.connect(self.deployment.nodes[each.login.node]) for each in self.everyone()))
        await self.spread_interest_over_new_links()

    def close(self) -> None:
        for client in self.everyone():
            client.close()

    async def stop_node(self, name: str, is_killed: bool) -> None:
        """Its clients reconnect to the next node."""
        server = self.deployment.nodes[name]
        await asyncio.to_thread(server.kill if is_killed else server.stop)
        await asyncio.to_thread(self.deployment.wait_for_links, self.seed)

        for probe in [probe for probe in self.probes if probe.server is server]:
            probe.close()
            self.probes.remove(probe)
        successor = self.deployment.nodes[HUB_NODES[(HUB_NODES.index(name) + 1) % len(HUB_NODES)]]
        await asyncio.gather(*(client.connect(successor) for client in self.everyone() if client.server is server))
        await self.spread_interest_over_new_links()

        await self.wait_for_leaders()
        self.settled_elections |= {message.subject for message in self.elections.take()}

    # ---- barriers ----

    async def flush(self, clients: list[Client]) -> None:
        for client in clients:
            client.ping()
        await self.arrivals.until(lambda: all(client.has_pong() for client in clients), "the PONGs")

    async def spread_interest(self) -> None:
        """Returns when every node has all changes of subscriptions so far.

        A link announces an account's interest in order, so a node that knows a new subscription knows the earlier ones.
        The importer is first, because its subscriptions cause interest in the exporter's account."""
        await self.flush(self.clients)
        for account in "BA":
            probes, number = [probe for probe in self.probes if probe.login.account == account], next(self.rounds)
            fresh = [probe.subscribe(f"sync.{number}.{probe.name}") for probe in probes]

            def missing() -> list[tuple[Client, Subscription]]:
                return [(sender, each) for each in fresh for sender in probes
                        if sender is not each.client and all(m.payload != sender.name for m in each.messages)]

            await self.flush(probes)
            async with asyncio.timeout(START_SECONDS):
                for attempt in itertools.count(1):
                    for sender, subscription in missing():
                        sender.publish(subscription.subject, sender.name)
                    if await self.arrivals.within(min(0.1, 0.005 * attempt), lambda: not missing()):
                        break
            for subscription in fresh:
                subscription.end()

    async def spread_interest_over_new_links(self) -> None:
        """A new link announces the existing subscriptions in any order."""
        await self.spread_interest()
        await self.spread_interest()

    async def deliver(self) -> None:
        """Returns when the clients have all core messages that were published so far.

        In each round, a marker follows them over every link of both accounts."""
        await self.flush(self.clients)
        markers = [self.markers[probe] for probe in self.probes]
        for _ in range(HOPS_MAX):
            for probe in self.probes:
                probe.publish("sync.all.messages")
            await self.arrivals.until(lambda: all(len(each.messages) >= len(markers) // 2 for each in markers),
                                      "the markers")
            for each in markers:
                each.take()
        await self.flush(self.clients)

    async def wait_for_peer_replicas(self, stream: str) -> None:
        """nats-server takes the start of a consumer from the replica on that consumer's node, which may lag."""
        if not self.is_thebes:
            await asyncio.to_thread(self.deployment.wait_for_replicas, self.seed, stream)

    async def wait_for_leaders(self) -> None:
        running = self.deployment.running()
        for stream, consumers in self.streams.items():
            for subject in f"STREAM.INFO.{stream}", *(f"CONSUMER.INFO.{stream}.{name}" for name in consumers):
                await eventually(lambda: self.api(self.admin, subject),
                                 lambda info: "error" in info or info["cluster"].get("leader") in running,
                                 f"a leader for {subject}")
        await self.spread_interest()

    async def had_unplanned_election(self) -> bool:
        """An overloaded machine causes elections, at which either server may lose requests or repeat deliveries."""
        await self.wait_for_leaders()
        await self.admin.flush()
        subjects = [*self.settled_elections, *(message.subject for message in self.elections.messages)]
        return len(subjects) > len(set(subjects))

    # ---- JetStream ----

    def api_prefix(self, client: Client) -> str:
        if client.login.account == "B":
            return "shared.API"
        if not client.login.is_far:
            return "$JS.API"
        needs_domain = self.is_behind_leaf(client) or (self.is_thebes and intended("catalogue-per-cluster"))
        return "$JS.hub.API" if needs_domain else "$JS.API"

    def stored_subject(self, client: Client, subject: str) -> str:
        """Returns the subject under which this client publishes to a stream or a bucket."""
        prefix = self.api_prefix(client)
        return f"{prefix}.{subject}" if subject.startswith("$KV.") and prefix != "$JS.API" else subject

    async def request_once(self, client: Client, subject: str, payload: str, headers: tuple[str, ...] = ()) -> Message:
        """Repeats a request only while nobody has received it, as happens just after its receiver was created."""
        answer = await eventually(lambda: client.request(subject, payload, headers),
                                  lambda answer: answer is None or answer.status != "503", f"a responder of {subject}")
        if answer is None:
            raise TimeoutError(f"no answer to {subject}")
        return answer

    async def api(self, client: Client, subject: str, body: object = None) -> dict[str, Any]:
        """Repeats an idempotent request until a leader answers."""
        patience = (min(2 ** attempt, 16) for attempt in itertools.count(1))

        async def ask() -> dict[str, Any] | None:
            text = "" if body is None else json.dumps(body)
            answer = await client.request(f"{self.api_prefix(client)}.{subject}", text, seconds=next(patience))
            return json.loads(answer.payload) if answer and not answer.status else None

        return await eventually(ask, lambda answer: answer and error_code(answer) not in UNAVAILABLE, subject)


def error_code(answer: dict[str, Any]) -> int | None:
    return answer.get("error", {}).get("err_code")
