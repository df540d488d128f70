# SPDX-License-Identifier: Apache-2.0
"""The steps of core NATS. A step runs on each side, and returns what its clients have observed."""
import collections
import re
from dataclasses import dataclass

from parity.connection import Message, Subscription, encode
from parity.side import Side
from parity.verdict import Observation, Required, Share, Survivors, header_view
from support.differences import intended

WEIGHTED = "weighted"  # the subject whose mapping draws a destination
MAPPED = ("m.", "n.", WEIGHTED)  # how the subjects of mappings begin


class Step:
    is_read = False  # it changes nothing, and is repeated while a replica of either server lags

    async def run(self, side: Side) -> Observation:
        raise NotImplementedError


@dataclass
class Subscribe(Step):
    name: str
    client: int
    subject: str
    queue: str = ""

    async def run(self, side: Side) -> Observation:
        client, queue = side.clients[self.client], self.queue
        if queue and not side.is_thebes and intended("queue-in-two-accounts"):
            queue += client.login.account
        side.subscribers[self.name] = client.subscribe(self.subject, queue)
        return {}


@dataclass
class Unsubscribe(Step):
    name: str

    async def run(self, side: Side) -> Observation:
        side.subscribers.pop(self.name).end()
        return {}


@dataclass
class StopNode(Step):
    node: str
    is_killed: bool

    async def run(self, side: Side) -> Observation:
        await side.stop_node(self.node, self.is_killed)
        return {}


def number_of(message: Message) -> int:
    return int(message.payload)


def view(side: Side, receiver: Subscription, message: Message) -> tuple:
    headers = header_view(message)
    if not side.is_thebes and side.is_behind_leaf(receiver.client) and intended("request-info-over-leaf"):
        headers = tuple(line for line in headers if not line.startswith("Nats-Request-Info"))
    return number_of(message), message.subject, re.sub(r"^_R_\..*", "_R_", message.reply), headers


def is_in_order(messages: list[Message]) -> bool:
    return messages == sorted(messages, key=number_of)


def shares(side: Side, members: dict[str, Subscription], received: dict[str, list[Message]]) -> dict[str, Share]:
    """Returns the share of each member of a queue group, or only that of each cluster."""
    has_leaf_members = len({side.is_behind_leaf(member.client) for member in members.values()}) > 1
    has_echo = all(member.client.login.has_echo for member in members.values())  # else a neighbour gets its share
    is_by_cluster = not has_echo or (has_leaf_members and intended("even-shares"))
    counts = collections.Counter()
    for name, member in members.items():
        place = "far" if member.client.login.is_far else "hub"
        counts[place if is_by_cluster else name] += len(received[name])
    return {name: Share(count) for name, count in counts.items()}


@dataclass
class Publish(Step):
    """Publishes numbered messages in one write. Each receiver of a request answers it with its account."""
    client: int
    subjects: list[str]
    count: int
    headers: tuple[str, ...] = ()
    is_request: bool = False
    singleton: str = ""  # the subject of an imported service that has one response
    leaver: str = ""  # a member of a queue group that leaves meanwhile
    leaves_after: int = 0  # so many messages, by an auto-unsubscribe; 0: it drains

    async def run(self, side: Side) -> Observation:
        publisher = side.clients[self.client]
        await side.spread_interest()
        publisher.inbox.take()
        await self.publish(side)
        await side.deliver()

        received = {name: self.take(side, subscriber) for name, subscriber in side.subscribers.items()}
        observed = self.deliveries(side, received)
        if self.leaver:
            side.subscribers.pop(self.leaver).end()
        if self.is_request:
            for name, messages in received.items():
                responder = side.subscribers[name].client
                responder.send("".join(encode(m.reply, responder.login.account) for m in messages if m.reply))
            await side.deliver()
            observed["answers"] = self.answers(side)
        return observed | {"errors": {client.name: client.errors[:] for client in side.clients}}

    def subject(self, number: int) -> str:
        return self.subjects[number % len(self.subjects)]

    def take(self, side: Side, subscriber: Subscription) -> list[Message]:
        """Returns the messages of a subscriber, without those that only one server is meant to deliver."""
        messages = subscriber.take()
        if subscriber.queue and side.is_behind_leaf(side.clients[self.client]) and intended("mapped-from-leaf"):
            messages = [message for message in messages if not self.subject(number_of(message)).startswith(MAPPED)]
        if self.leaver and not side.is_thebes and intended("redirect-duplicates"):
            messages = sorted(set(messages), key=number_of)
        return messages

    def answers(self, side: Side) -> list[tuple]:
        publisher, answers = side.clients[self.client], []
        is_leaf_exporter = publisher.login.account == "A" and side.is_behind_leaf(publisher)
        for message in publisher.inbox.take():
            number = int(message.subject.rpartition(".r")[2])
            subject, answer = self.subject(number), (number, header_view(message), message.payload)
            if message.status and is_leaf_exporter and subject.startswith("a.") and intended("exported-interest"):
                continue
            is_second_response = subject == self.singleton and message.payload == "A" and answer in answers
            if is_second_response and not side.is_thebes and intended("single-response"):
                continue
            answers.append(answer)
        return sorted(answers)

    async def publish(self, side: Side) -> None:
        publisher = side.clients[self.client]
        lines = [encode(self.subject(number), str(number), f"_INBOX.{publisher.name}.r{number}" * self.is_request,
                        self.headers) for number in range(self.count)]
        leaver = side.subscribers.get(self.leaver)
        if leaver and self.leaves_after:
            leaver.client.send(f"UNSUB {leaver.sid} {self.leaves_after}\r\n")
            await leaver.client.flush()
        elif leaver:
            publisher.send("".join(lines[:self.count // 2]))
            del lines[:self.count // 2]
            leaver.end()
        publisher.send("".join(lines))

    def deliveries(self, side: Side, received: dict[str, list[Message]]) -> Observation:
        observed: Observation = {}
        groups: dict[str, dict[str, Subscription]] = collections.defaultdict(dict)
        is_random = WEIGHTED in self.subjects
        for name, subscriber in side.subscribers.items():
            if subscriber.queue:
                groups[f"{subscriber.queue.rstrip('AB')} of {subscriber.client.login.account}"][name] = subscriber
            elif is_random:
                observed[name] = {"share": Share(len(received[name])), "order": Required(is_in_order(received[name]))}
            else:
                observed[name] = [view(side, subscriber, message) for message in received[name]]

        for group, members in groups.items():
            messages = sorted(view(side, members[name], message) for name in members for message in received[name])
            if self.leaver in members:
                observed[group] = Survivors(messages)
                continue
            observed[group] = {"messages": Share(len(messages)) if is_random else messages,
                               "shares": shares(side, members, received),
                               "order": Required(all(is_in_order(received[name]) for name in members))}
        return observed
