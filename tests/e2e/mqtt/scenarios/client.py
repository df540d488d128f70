# SPDX-License-Identifier: Apache-2.0
"""A strict client for asyncio, which records what it receives, and can withhold acknowledgements.

It checks by itself the rules that need no second broker: packet ids, DUP, topic aliases, its window, and that a resumed
session gets its unacknowledged packets again, in their order."""
import asyncio
import socket
import struct
from typing import NamedTuple

from mqtt_wire import (
    CONNACK,
    DISCONNECT,
    PINGREQ,
    PINGRESP,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    SUBACK,
    UNSUBACK,
    Client,
    Reader,
    packet,
    parse,
)
from scenarios.draw import HALF_HOUR, MEDIUM

REFUSED = 0x80


class Delivery(NamedTuple):
    topic: str
    name: str
    size: int
    qos: int
    retain: bool
    ids: tuple  # of subscriptions
    properties: tuple

    def __repr__(self):
        more = [f"size={self.size}"] * (self.size != len(self.name)) + ["retain"] * self.retain + [f"ids={self.ids}"] * bool(self.ids)
        return f"({', '.join([repr(self.topic), repr(self.name), f'qos={self.qos}', *more, *(f'{k}={v!r}' for k, v in self.properties)])})"


class Wire(asyncio.Protocol):
    """One connection of a client. The replies to the packets of one read leave together, because writes take most of the time."""

    def __init__(self, client):
        self.client, self.buffer, self.is_closed = client, b"", False
        self.replies = None

    def connection_made(self, transport):
        self.transport = transport

    def connection_lost(self, _):
        self.is_closed = True
        self.client.on_event()

    def write(self, data):
        if self.replies is None:
            self.transport.write(data)
        else:
            self.replies += data

    def data_received(self, data):
        data, at, self.replies = self.buffer + data, 0, b""
        while found := packet_bounds(data, at):
            first_byte, at, body = data[at], found[1], data[found[0]:found[1]]
            if self.client.wire is self:
                self.client.on_packet(parse(first_byte, Reader(body), self.client.version))
            elif first_byte >> 4 != DISCONNECT:  # Mosquitto sends none (MQTT-3.1.4-3)
                self.client.problems.append(f"a packet of type {first_byte >> 4} on a connection that was taken over")

        replies, self.replies, self.buffer = self.replies, None, data[at:]
        if replies:
            self.write(replies)
        self.client.on_event()


def packet_bounds(data, at):
    """Returns the start and the end of the body of the packet at this offset, or None if it is incomplete."""
    size = 0
    for count, byte in enumerate(data[at + 1:at + 5]):
        size |= (byte & 127) << 7 * count
        if byte < 128:
            start = at + 2 + count
            return (start, start + size) if start + size <= len(data) else None
    return None


class Recorder(Client):
    """Lasts over the connections of a client id. Topics are recorded without `prefix`.

    With a window it acknowledges at once each message that can expire, since Mosquitto would give its place to another."""

    def __init__(self, name, prefix, on_event, window=None):
        self.name, self.prefix, self.on_event, self.window = name, prefix, on_event, window
        self.version, self.last_id, self.wire, self.acks = 5, 0, None, "all"
        self.deliveries, self.answers, self.problems = [], [], []
        self.is_paused = self.is_leaving = False
        self.has_acked = False  # since the last round trip
        self.forget_session()
        self.awaited = {}  # packet id of a request: the type of its answer. CONNECT and PINGREQ have 0

    def forget_session(self):
        self.unacked = {}    # packet id: its delivery, without a PUBACK or PUBREC
        self.received = []   # ids with a PUBREC, and without a PUBREL on this connection
        self.released = []   # ids with a PUBREL, and without a PUBCOMP
        self.urgent = set()  # ids whose acknowledgements it does not withhold
        self.owed = []       # unacked ids that have not come again on this connection
        self.unreleased = {}  # own packet id with QoS 2: its message and version
        self.options = {}    # of its filters

    @property
    def is_online(self):
        return self.wire is not None and not self.is_leaving

    @property
    def is_idle(self):
        return not (self.awaited or self.received or self.owed)

    # ---- sending ----

    async def dial(self, port, version, is_slow=False):
        """The caller sends the CONNECT. Returns the previous connection."""
        connection = socket.socket(proto=socket.IPPROTO_TCP)
        if is_slow:  # the size of the broker's buffer follows that of a segment
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1024)
        connection.setblocking(False)
        loop, previous = asyncio.get_running_loop(), self.wire
        await loop.sock_connect(connection, ("127.0.0.1", port))
        _, self.wire = await loop.create_connection(lambda: Wire(self), sock=connection)
        self.version, self.is_leaving, self.awaited = version, False, {0: CONNACK}
        self.aliases_in, self.aliases_out = {}, {}
        return previous

    def send(self, data):
        if not self.is_leaving:
            self.wire.write(data)

    def ask(self, kind, body, times=1):
        ids = [self.next_id() for _ in range(times)]
        self.awaited |= dict.fromkeys(ids, kind + 1)
        self.send(b"".join(packet(kind, struct.pack("!H", id) + body, 2) for id in ids))

    def ping(self):
        self.awaited[0] = PINGRESP
        self.send(packet(PINGREQ))

    def encode(self, message, withholds_pubrel=False):
        """Returns the PUBLISH, and awaits its answer."""
        topic, payload = self.prefix + message.topic, message.name.ljust(message.size)
        id = self.next_id() if message.qos else None
        properties = dict(message.properties)
        if id:
            self.awaited[id] = PUBACK if message.qos == 1 else PUBREC
        if withholds_pubrel and message.qos == 2:
            self.unreleased[id] = (message, self.version)
        if message.has_alias:
            is_known = topic in self.aliases_out
            properties["alias"] = self.aliases_out.setdefault(topic, len(self.aliases_out) + 1)
            topic = "" if is_known else topic
        return self.message(topic, payload, message.qos, message.retain, id, **properties)

    def repeat_unreleased(self):
        """Sends the messages again as if their PUBREC had been lost. Another version would change them, so that only releases them."""
        for id, (message, version) in self.unreleased.items():
            self.awaited[id] = PUBREC if version == self.version else PUBCOMP
            if version == self.version:
                self.send(self.message(self.prefix + message.topic, message.name.ljust(message.size), 2, message.retain, id, True, **message.properties))
            else:
                self.ack(PUBREL, id)
        self.unreleased = {}

    def refuses(self, qos):
        return self.acks == "refusals"

    def ack_delivery(self, id):
        qos = self.unacked.pop(id).qos
        is_refused = self.refuses(qos)
        self.ack(PUBACK if qos == 1 else PUBREC, id, REFUSED if is_refused else None)
        self.has_acked = True
        if qos == 2 and not is_refused:
            self.received.append(id)

    def send_acks(self):
        """Sends all that `acks` does not withhold."""
        for id in [id for id in self.released if self.acks != "no PUBCOMP" or id in self.urgent]:
            self.released.remove(id)
            self.ack(PUBCOMP, id)
            self.has_acked = True
        for id in [id for id in self.unacked if id not in self.owed and (self.acks != "none" or id in self.urgent)]:
            self.ack_delivery(id)

    # ---- receiving ----

    def on_packet(self, p):
        if p.kind == PUBLISH:
            self.on_publish(p)
        elif p.kind == PUBREL:
            self.on_pubrel(p)
        elif p.kind == DISCONNECT:
            if not self.is_leaving:
                self.problems.append(f"a DISCONNECT with reason {p.reason:#x}")
        elif self.awaited.pop(p.id, None) == p.kind:
            self.on_answer(p)
        else:
            self.problems.append(f"an unexpected packet of type {p.kind} with id {p.id}")

    def on_answer(self, p):
        if p.reason:
            self.problems.append(f"a packet of type {p.kind} with reason {p.reason:#x}")
        elif p.kind == CONNACK:
            self.on_connack(p)
        elif p.kind == PUBREC and p.id not in self.unreleased:
            self.awaited[p.id] = PUBCOMP
            self.ack(PUBREL, p.id)
        elif p.kind in (SUBACK, UNSUBACK):
            self.codes = list(p.payload)

    def on_connack(self, p):
        self.answers.append(f"session present: {p.present}")
        if not p.present:
            self.forget_session()
        self.owed = list(self.unacked)
        self.received, self.released = self.released + self.received, []
        self.repeat_unreleased()

    def on_pubrel(self, p):
        if self.received[:1] != [p.id]:
            self.problems.append(f"a PUBREL for id {p.id}, but it awaits those for {self.received}")
            return
        self.released.append(self.received.pop(0))
        self.send_acks()

    def on_publish(self, p):
        delivery = self.delivery_of(p)
        if p.dup:
            self.check_repeat(p.id, delivery)
        else:
            self.deliveries.append(delivery)
            if p.id in (*self.unacked, *self.received, *self.released):
                self.problems.append(f"{delivery} without DUP, but with the id of an unfinished delivery")
        if p.qos:
            self.unacked[p.id] = delivery
            if self.window and p.properties.get("expiry", MEDIUM + 1) <= MEDIUM:
                self.urgent.add(p.id)
            self.check_window()
            self.send_acks()

    def check_window(self):
        if self.window and len(self.unacked) - len(self.owed) + len(self.received) + len(self.released) > self.window:
            self.problems.append(f"more unfinished deliveries than its receive maximum of {self.window}")

    def check_repeat(self, id, delivery):
        if self.owed[:1] != [id] or self.unacked[id][:5] != delivery[:5]:
            self.problems.append(f"{delivery} with DUP, but it awaits the repeats of {[self.unacked[each] for each in self.owed]}")
        self.owed = [each for each in self.owed if each != id]

    def delivery_of(self, p):
        properties = p.properties
        if alias := properties.pop("alias", None):  # Mosquitto uses none (MQTT-3.1.2-26)
            p.topic = self.aliases_in[alias] = p.topic or self.aliases_in.get(alias, "an unknown alias")
        if "expiry" in properties:
            properties["expiry"] = -(-properties["expiry"] // HALF_HOUR) * HALF_HOUR
        ids = tuple(sorted(properties.pop("subscription", ())))
        return Delivery(p.topic.removeprefix(self.prefix), p.payload.rstrip().decode(), len(p.payload), p.qos, p.retain, ids,
                        tuple((name, tuple(value) if name == "user" else value) for name, value in sorted(properties.items())))


class MosquittoRecorder(Recorder):
    def refuses(self, qos):
        """A PUBREC that refuses a message would shrink Mosquitto's window for good."""
        return qos == 1 and super().refuses(qos)

    def check_window(self):
        """Mosquitto exceeds a window of more than one."""

    def skip_repeats(self, count):
        """Mosquitto discards an expired message also after its delivery has begun, and then repeats nothing of it (MQTT-4.4.0-1)."""
        for id in self.owed[:count]:
            del self.unacked[id]
        del self.owed[:count]

    def check_repeat(self, id, delivery):
        self.skip_repeats(self.owed.index(id) if id in self.owed else 0)
        super().check_repeat(id, delivery)

    def on_pubrel(self, p):
        del self.received[:self.received.index(p.id) if p.id in self.received else 0]
        super().on_pubrel(p)
