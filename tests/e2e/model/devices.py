# SPDX-License-Identifier: Apache-2.0
"""Two MQTT clients with persistent sessions: a meter that publishes numbers with QoS 2, and a reader that is offline except in comparisons."""
import asyncio
import contextlib

from model.ledger import NEVER, Difference
from model.sites import PASSWORD, Retry, patiently
from model.views import messages_of
from mqtt.mqtt_wire import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, Client, Closed, unique

STORE, STATION, TOPIC, END_TOPIC = "mqtt~store", "readings", "plant/meter", "end"
FAILURE = 0x80  # the lowest reason code


async def in_thread(function, *arguments):
    """Makes one attempt. A cancellation waits for its end, so no client is active after the load."""
    task = asyncio.ensure_future(asyncio.to_thread(function, *arguments))
    try:
        return await asyncio.shield(task)
    except (Closed, OSError) as error:
        raise Retry(f"an MQTT connection ends: {error!r}") from None
    finally:
        await asyncio.gather(task, return_exceptions=True)


def is_retained(number):
    return number % 2 == 0


class Devices:
    def __init__(self, ledger):
        self.ledger = ledger
        self.sessions = set()  # the client ids that must find a session
        self.meter = None  # its connection, during a load
        self.completed = {}  # the tick of each number's PUBCOMP; NEVER for the one in flight
        self.awaited = None  # the answer to the last packet about that one
        self.received = []  # by the reader
        self.held = set()  # the packet ids for which the reader awaits a PUBREL
        self.cuts = []  # for each operation that may lose writes, the numbers that it may have lost
        self.may_repeat = set()  # in the station

    def connect(self, site, name=None):
        with contextlib.ExitStack() as on_failure:
            client = Client(site.nodes[site.entry])
            on_failure.callback(client.drop)
            connack = client.connect(name, keep=bool(name), user="admin", password=PASSWORD).connack
            if connack.reason:
                raise Retry(f"an MQTT client is refused with reason {connack.reason:#x}")
            if name in self.sessions and not connack.present:
                raise Difference(f"the MQTT session of the {name} is lost")
            on_failure.pop_all()
        self.sessions |= {name} - {None}
        return client

    @contextlib.contextmanager
    def connected(self, site, name=None):
        client = self.connect(site, name)
        try:
            yield client
        finally:
            client.drop()

    async def set_up(self, site):
        def subscribe():
            with self.connected(site, "reader") as client:
                if (reasons := client.subscribe((TOPIC, 2), (END_TOPIC, 1))) != [2, 1]:
                    raise Retry(f"the subscriptions of the reader are refused: {reasons}")
        await site.command("station", "add", STATION, "--subjects", "plant.>", "--max-age", "1d", "--replicas", len(site.nodes))
        await patiently(lambda: in_thread(subscribe))

    # ---- The meter

    def exchange(self, site):
        """Continues the message in flight from its last packet. Its packet id is its number."""
        number, is_repeat = len(self.completed), self.awaited is not None
        self.meter = self.meter or self.connect(site, "meter")
        if self.awaited != PUBCOMP:
            self.awaited = PUBREC
            self.meter.send(self.meter.message(TOPIC, str(number), 2, is_retained(number), id=number, dup=is_repeat))
            if (answer := self.meter.expect(PUBREC)).reason >= FAILURE:
                self.awaited = None
                raise Retry(f"MQTT message {number} is refused: {answer}")
            self.awaited = PUBCOMP
        self.meter.ack(PUBREL, number)
        self.meter.expect(PUBCOMP)

    async def finish(self, site):
        async def attempt():
            try:
                await in_thread(self.exchange, site)
            except Retry:
                self.rest()
                raise
        if self.in_flight():
            await patiently(attempt)
            self.completed[len(self.completed)], self.awaited = self.ledger.tick(), None

    def in_flight(self):
        return self.completed_since(NEVER)

    def completed_since(self, tick):
        return [number for number, completed in self.completed.items() if completed >= tick]

    async def step(self, site):
        await self.finish(site)
        self.completed[len(self.completed) + 1] = NEVER
        await self.finish(site)

    def rest(self):
        if self.meter:
            self.meter.drop()
        self.meter = None

    # ---- Operations

    def switch(self):
        """A station on another site does not know how far the store has written to it."""
        self.may_repeat.update(self.in_flight())

    def cut(self, safe):
        """The store and the station each go back to a point after `safe`."""
        self.cuts.append(self.completed_since(safe))
        self.may_repeat.update(self.cuts[-1])

    # ---- Comparisons

    def read_queue(self, site):
        """Reads up to a message that it publishes itself, and returns when its acknowledgements are stored."""
        with self.connected(site, "reader") as client:
            mark, has_ended = unique().encode(), False
            client.send(client.message(END_TOPIC, mark, 1))
            while not has_ended or self.held:
                p = client.read()
                if p.reason >= FAILURE:
                    raise Retry(f"the reader gets {p}")
                if p.kind == PUBREL:
                    self.held.discard(p.id)
                elif p.kind == PUBLISH and p.qos == 2 and p.id not in self.held:
                    self.held.add(p.id)
                    self.received.append(int(p.payload))
                if p.kind in (PUBLISH, PUBREL):
                    client.ack(PUBCOMP if p.kind == PUBREL else PUBREC if p.qos == 2 else PUBACK, p.id)
                has_ended |= p.payload == mark
            client.sync()

    def read_retained(self, site):
        with self.connected(site) as client:
            client.subscribe(TOPIC)
            return [int(p.payload) for p in client.drain()]

    def differences(self, where, numbers):
        if numbers != sorted(set(numbers)):
            yield f"{where} has MQTT messages twice or out of order: {numbers}"
        if wrong := (set(numbers) ^ set(self.completed)).difference(*self.cuts):
            yield f"{where} lacks MQTT messages, or has some that nobody sent: {sorted(wrong)}"

    async def compare(self, site):
        await self.finish(site)
        self.rest()
        await patiently(lambda: in_thread(self.read_queue, site))
        retained = await patiently(lambda: in_thread(self.read_retained, site))
        stream, = await site.streams(STATION)
        stored = [int(message.payload) for message in await messages_of(site, stream)]
        stored = [number for place, number in enumerate(stored) if number not in self.may_repeat or number not in stored[:place]]
        differences = [*self.differences("the session of the reader", self.received), *self.differences(STATION, stored)]
        for cut in self.cuts:
            kept = [number in self.received for number in cut[:-1]]  # the last one may have been sent again
            if kept != sorted(kept, reverse=True):
                differences.append(f"{STORE} is not at one point of its log: the reader has {sorted(set(self.received) & set(cut))} of {cut}")
        if retained != (wanted := list(filter(is_retained, self.received))[-1:]):
            differences.append(f"the retained MQTT message is {retained} instead of {wanted}")
        if differences:
            raise Difference("; ".join(differences))
