# SPDX-License-Identifier: Apache-2.0
"""Plays a scenario on a broker.

No pause shows that a step has had all its effects. Mosquitto has one thread, so there a PINGRESP shows it. Its record is
made first, and on Thebes each client then waits for as many messages as it has in that record. A surplus message shows
in a later step at the latest, because each client gets a last one. A watcher subscribes to all topics of the scenario,
so that the effect of each publish and will is awaited."""
import asyncio

from mqtt_wire import (
    DISCONNECT,
    KEEP_RETAIN,
    NO_LOCAL,
    NO_RETAINED,
    RETAINED_IF_NEW,
    SUBSCRIBE,
    UNSUBSCRIBE,
    packet,
    properties,
    text,
)
from scenarios import allowed
from scenarios.client import MosquittoRecorder, Recorder
from scenarios.draw import FOREVER, WATCHER

SHARE = "$share/g/"


class Difference(Exception):
    pass


class Player:
    """Each action of a step is a method."""
    CLIENT = Recorder

    def __init__(self, scenario, broker, number):
        self.scenario, self.broker, self.prefix = scenario, broker, f"t/{number}/"
        self.clients, self.event = {}, None
        self.step_count = 0  # that have begun
        self.difference = None

    async def run(self):
        """A scenario that has failed still takes part in the common steps, which the others wait for."""
        common_steps = self.broker.common_steps()
        try:
            await self.guarded(self.start())
            for step in self.scenario.steps:
                self.step_count += 1
                if step.action in self.broker.COMMON:
                    await self.guarded(self.prepare(step.action))
                    await next(common_steps)
                await self.guarded(self.take(step))
        except Difference as difference:
            self.difference = str(difference)
        for client in self.clients.values():
            if client.wire:
                client.wire.transport.abort()
        for each in common_steps:
            await each

    async def guarded(self, work):
        try:
            async with asyncio.timeout(self.broker.patience):
                await work
        except TimeoutError:
            raise Difference(self.describe_wait()) from None

    def describe_wait(self):
        waits = [f"{name} waits in vain for " + ", ".join(
            [f"the repeat of {c.unacked[id]}" for id in c.owed] + ["a PUBREL"] * len(c.received) + [f"a packet of type {kind}" for kind in c.awaited.values()])
            for name, c in self.clients.items() if c.is_online and not c.is_idle]
        return "\n".join(waits) or "the step does not end"

    async def take(self, step):
        await getattr(self, step.action)(*([self.client(step.device)] if step.device else []), **step.arguments)
        await self.settle(step)
        for client in self.clients.values():
            client.deliveries, client.answers = [], []

    # ---- waiting ----

    def on_event(self):
        if self.event and not self.event.done():
            self.event.set_result(None)

    async def until(self, happened):
        while True:
            for name, client in self.clients.items():
                if client.problems:
                    raise Difference(f"{name} gets {client.problems[0]}")
                if client.is_online and client.wire.is_closed:
                    raise Difference(f"the connection of {name} is closed")
            if happened():
                return
            self.event = asyncio.get_running_loop().create_future()
            await self.event

    async def answered(self, client):
        await self.until(lambda: not client.awaited)

    def readers(self):
        return [client for client in self.clients.values() if client.is_online and not client.is_paused]

    # ---- connections ----

    def client(self, name):
        if name not in self.clients:
            device = self.scenario.devices.get(name)
            self.clients[name] = self.CLIENT(self.prefix + name, self.prefix, self.on_event, device and device.limits.get("window"))
        return self.clients[name]

    def device_of(self, client):
        return self.scenario.devices.get(client.name.removeprefix(self.prefix))

    async def start(self):
        watcher = self.client(WATCHER)
        await self.connect(watcher)
        await self.subscribe(watcher, {"#": 1 | KEEP_RETAIN})
        watcher.answers = []

    async def connect(self, client, version=5, node=0, clean=False, session=FOREVER, will=None, delay=0, acks=None, then=()):
        """Sends the messages of `then` without waiting for the CONNACK."""
        device = self.device_of(client)
        will_fields = will and (self.prefix + will.topic, will.name.ljust(will.size), will.qos, will.retain, {**will.properties, "delay": delay})
        async with self.broker.backlog:
            previous = await client.dial(self.broker.port(node), version, device and device.is_slow)
            client.node, client.acks = node, acks or "all"
            hello = client.hello(client.name, clean=clean, will=will_fields, session=session, **(device.limits if device else {}))
            client.send(hello + b"".join(map(client.encode, then)))
            await self.until(lambda: 0 not in client.awaited)
        await self.until(lambda: not client.awaited and (not previous or previous.is_closed))

    async def close(self, client, how="lost", session=None, after=()):
        """Sends the messages of `after`, and does not wait for their answers."""
        given = {} if session is None else {"session": session}
        reason = bytes([4 if how == "will" else 0]) + properties(**given) if client.version == 5 else b""
        client.send(b"".join(map(client.encode, after)) + {"lost": b"", "malformed": packet(0)}.get(how, packet(DISCONNECT, reason)))
        client.is_leaving = True
        client.wire.transport.write_eof()
        await self.until(lambda: client.wire.is_closed)

    # ---- messages ----

    async def publish(self, client, messages, withholds_pubrel=False):
        client.send(b"".join(client.encode(message, withholds_pubrel) for message in messages))
        await self.answered(client)

    async def request(self, client, kind, filters, share="", **given):
        """`filters` has the options of each, or None. Returns the reason codes."""
        entries = (text(share + self.prefix + each) + (b"" if options is None else bytes([options])) for each, options in filters.items())
        client.ask(kind, client.props(**given) + b"".join(entries))
        await self.answered(client)
        return client.codes

    async def subscribe(self, client, filters, id=None, share=""):
        codes = await self.request(client, SUBSCRIBE, filters, share, **({"subscription": id} if id else {}))
        client.answers.append(f"SUBACK {codes}")

    async def unsubscribe(self, client, filters, share=""):
        codes = await self.request(client, UNSUBSCRIBE, dict.fromkeys(filters), share)
        client.answers.append(f"UNSUBACK {codes}")

    async def set_acks(self, client, acks):
        client.acks = acks
        client.send_acks()

    async def ack_one(self, client, newest=False):
        """Acknowledges the oldest delivery, or the newest with QoS 1."""
        ids = [id for id, delivery in client.unacked.items() if delivery.qos == 1 or not newest]
        if ids:
            client.ack_delivery(ids[-1 if newest else 0])

    async def pause(self, client):
        client.is_paused = True
        client.wire.transport.pause_reading()

    async def resume(self, client):
        client.is_paused = False
        client.wire.transport.resume_reading()

    async def finish(self):
        for client in self.readers():
            await self.subscribe(client, {"#" if self.device_of(client) else "end": 1})

    # ---- the shared subscription ----

    async def connect_member(self, member, node):
        group = self.scenario.group
        await self.connect(self.client(member), group.version, node, clean=not group.session, session=group.session)

    async def join(self, member, node):
        group = self.scenario.group
        await self.connect_member(member, node)
        await self.subscribe(self.clients[member], {group.filter: group.options}, group.id, SHARE)

    async def leave(self, member):
        if self.scenario.group.session:
            await self.unsubscribe(self.clients[member], [self.scenario.group.filter], SHARE)
        await self.close(self.clients[member], "normal")

    async def drop_members(self, members):
        for member in members:
            await self.close(self.clients[member])

    async def return_members(self, members, node):
        for offset, member in enumerate(members):
            await self.connect_member(member, node + offset)

    # ---- common steps: the broker takes them between `prepare` and these methods ----

    async def prepare(self, action):
        if action == "restart":
            await self.close(self.clients[WATCHER], "normal")

    async def election(self):
        pass

    async def hour(self):
        pass

    async def restart(self):
        await self.until(lambda: all(client.wire.is_closed for client in self.clients.values()))
        await self.connect(self.clients[WATCHER])


class MosquittoPlayer(Player):
    """Makes the record. Where Mosquitto 2.0.11 departs from the specification, it gets steps that have the specified effect."""
    CLIENT = MosquittoRecorder

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.record = []       # for each step: {receiver: what it gets}
        self.optional = set()  # see allowed.optional_of
        self.wills = {}        # client: its will, and whether that is delayed

    async def round_trip(self, clients):
        for client in clients:
            client.has_acked = False
            client.ping()
        await self.until(lambda: not any(client.awaited for client in clients))

    async def drain(self, clients):
        while clients:
            await self.round_trip(clients)
            clients = [client for client in clients if client.has_acked or await self.has_stalled(client)]

    async def settle(self, step):
        await self.drain(self.readers())
        for client in self.readers():
            client.skip_repeats(len(client.owed))
            client.received = []
        self.optional |= allowed.optional_of(self.scenario, self.clients)
        self.record.append(allowed.view(self.scenario, step, self.clients, self.optional, has_copies=True))

    async def has_stalled(self, client):
        """Behind an expired message the window stays unused until the next SUBSCRIBE. Returns true if that has brought more."""
        if not client.window or not self.broker.hour_count:
            return False
        client.ask(SUBSCRIBE, client.props() + text("nothing") + b"\0", times=self.scenario.expiring_count)
        await self.round_trip([client])
        return client.has_acked

    async def connect(self, client, version=5, node=0, clean=False, session=FOREVER, will=None, delay=0, acks=None, then=()):
        """It drops the will of a session that is taken over, and a delayed one at a clean start. It also delays the will of a
        session that has ended with its connection (MQTT-3.1.2-8)."""
        old_will, is_delayed = self.wills.pop(client, (None, False))
        if old_will and client.is_online and not is_delayed:
            await self.close(client)
        if old_will and is_delayed and clean and (old_will.topic, old_will.name) not in self.published():
            if client.is_online:
                await self.close(client)
            await self.publish(self.clients[WATCHER], [old_will])
        self.wills[client] = will, bool(delay and session)

        await super().connect(client, version, node, clean, session, will, delay if session else 0, acks)
        if then:
            await self.drain([client])
            await self.publish(client, then)

    def published(self):
        """Returns the topic and name of each message so far."""
        return [delivery[:2] for step in self.record for delivery in step.get(WATCHER, ())]

    async def close(self, client, how="lost", session=None, after=()):
        if how == "normal":
            self.wills.pop(client, None)
        await super().close(client, how, session, after)

    async def publish(self, client, messages, withholds_pubrel=False):
        """It forwards a message with QoS 2 at its PUBREL (MQTT-4.3.3-8), so each exchange is completed before the next."""
        for message in messages:
            await super().publish(client, [message])
        if messages:
            await self.round_trip([client])

    async def subscribe(self, client, filters, id=None, share=""):
        """It keeps two options of a subscription that is replaced (MQTT-3.8.4-3), and sends retained messages to a shared one."""
        filters = dict(filters)
        for each, options in filters.items():
            if (client.options.get(each, options) ^ options) & (NO_LOCAL | KEEP_RETAIN):
                await self.request(client, UNSUBSCRIBE, {each: None})
                filters[each] = options & ~RETAINED_IF_NEW | NO_RETAINED if options & RETAINED_IF_NEW else options
        client.options |= filters
        await super().subscribe(client, filters, id, share)
        if share:
            await self.round_trip([client])
            client.deliveries = []

    async def unsubscribe(self, client, filters, share=""):
        client.options = {each: options for each, options in client.options.items() if each not in filters}
        await super().unsubscribe(client, filters, share)

    async def prepare(self, action):
        """After its restart, delayed wills are published, and sessions do not expire (MQTT-4.1.0-2). So it only loses all connections."""
        await super().prepare(action)
        for client in self.readers() if action == "restart" else ():
            await self.close(client)


class ThebesPlayer(Player):
    """Compares each step with the record."""

    def __init__(self, reference, broker, number):
        super().__init__(reference.scenario, broker, number)
        self.reference, self.step, self.expected_count = reference, None, 0

    def views(self):
        """Returns what is expected in this step, and what has come."""
        return self.reference.record[self.step_count - 1], allowed.view(self.scenario, self.step, self.clients, self.reference.optional)

    def has_all(self):
        if not all(client.is_idle for client in self.readers()):
            return False
        if sum(len(client.deliveries) + len(client.answers) for client in self.clients.values()) < self.expected_count:
            return False  # saves time
        expected, got = self.views()
        return all(len(got.get(receiver, ())) >= len(items) for receiver, items in expected.items())

    def describe_views(self):
        expected, got = self.views()
        return "\n".join(f"{receiver}\n    from Mosquitto: {expected.get(receiver, [])}\n    from Thebes:    {got.get(receiver, [])}"
                         for receiver in {**expected, **got}
                         if not allowed.is_same(expected.get(receiver, []), got.get(receiver, []), self.broker.has_station))

    def describe_wait(self):
        return (self.step and self.describe_views()) or super().describe_wait()

    async def take(self, step):
        self.step = step
        await super().take(step)
        self.step = None

    async def settle(self, step):
        self.expected_count = sum(map(len, self.reference.record[self.step_count - 1].values()))
        await self.until(self.has_all)
        if differences := self.describe_views():
            raise Difference(differences)
        for name, client in self.clients.items():
            if client.deliveries and allowed.is_member(self.scenario, name):
                self.check_order(name, client.deliveries)

    def check_order(self, member, deliveries):
        """A member's share of each topic has the order in which the watcher gets the topic from Mosquitto."""
        published = self.reference.published()
        in_order = sorted(deliveries, key=lambda delivery: published.index(delivery[:2]))
        if not allowed.is_same(in_order, deliveries, self.broker.has_station):
            raise Difference(f"{member}\n    in Mosquitto's order: {in_order}\n    from Thebes:          {deliveries}")

    async def commit_acks(self, client):
        """Thebes answers the requests of a connection in order, and after the commit of all before."""
        if client.is_online and client.has_acked:
            client.has_acked = False
            await self.request(client, UNSUBSCRIBE, {"nothing": None})

    async def connect(self, client, *arguments, **options):
        await self.commit_acks(client)
        await super().connect(client, *arguments, **options)

    async def close(self, client, *arguments, **options):
        await super().close(client, *arguments, **options)
        await self.broker.sync(client.node)

    async def prepare(self, action):
        for client in self.readers():
            await self.commit_acks(client)
        await super().prepare(action)
        for client in self.readers() if action == "restart" else ():
            client.is_leaving = True
