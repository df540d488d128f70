# SPDX-License-Identifier: Apache-2.0
"""An MQTT client that sends single packets, and answers by itself only the PUBRELs before a message."""
import socket
import struct
import uuid
from dataclasses import dataclass, field
from urllib.parse import urlparse

CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK, UNSUBSCRIBE, UNSUBACK, PINGREQ, PINGRESP, DISCONNECT, AUTH = range(1, 16)
NO_LOCAL, KEEP_RETAIN, RETAINED_IF_NEW, NO_RETAINED = 4, 8, 16, 32
# name: identifier, form
PROPERTIES = {"format": (1, "B"), "expiry": (2, "I"), "content_type": (3, "text"), "response": (8, "text"), "correlation": (9, "bytes"),
              "subscription": (11, "varint"), "session": (17, "I"), "assigned": (18, "text"), "keepalive": (19, "H"), "method": (21, "text"),
              "problems": (23, "B"), "delay": (24, "I"), "reason": (31, "text"), "window": (33, "H"), "aliases": (34, "H"), "alias": (35, "H"),
              "qos": (36, "B"), "retain": (37, "B"), "user": (38, "pair"), "packet": (39, "I")}
CONFIG = 'journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\nhttp: "127.0.0.1:-1"\n'


def port_config(more=""):
    return f'mqtt {{ listen: "127.0.0.1:-1"\n{more} }}\n'


def is_listening(port):
    with socket.socket() as s:
        return s.connect_ex(("127.0.0.1", port)) == 0


def unique():
    return "u" + uuid.uuid4().hex[:12]


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def text(value):
    data = value.encode() if isinstance(value, str) else value
    return struct.pack("!H", len(data)) + data


def packet(kind, body=b"", flags=0):
    return bytes([kind << 4 | flags]) + varint(len(body)) + body


def properties(**given):
    """A list stands for a property that is repeated."""
    data = b""
    for name, values in given.items():
        identifier, form = PROPERTIES[name]
        for value in values if isinstance(values, list) else [values]:
            data += bytes([identifier]) + (varint(value) if form == "varint" else text(value[0]) + text(value[1]) if form == "pair"
                                           else text(value) if form in ("text", "bytes") else struct.pack("!" + form, value))
    return varint(len(data)) + data


class Reader:
    def __init__(self, data):
        self.left = data

    def take(self, count):
        assert count <= len(self.left)
        taken, self.left = self.left[:count], self.left[count:]
        return taken

    def value(self, form):
        if form == "varint":
            byte = self.take(1)[0]
            return byte if byte < 128 else byte & 127 | self.value(form) << 7
        if form == "pair":
            return self.value("text"), self.value("text")
        if form in ("text", "bytes"):
            data = self.take(self.value("H"))
            return data.decode() if form == "text" else data
        return struct.unpack("!" + form, self.take(struct.calcsize(form)))[0]

    def properties(self):
        found, each = {}, Reader(self.take(self.value("varint")) if self.left else b"")
        while each.left:
            identifier = each.value("B")
            name, form = next((name, form) for name, (known, form) in PROPERTIES.items() if known == identifier)
            if name in ("user", "subscription"):
                found.setdefault(name, []).append(each.value(form))
            else:
                assert name not in found
                found[name] = each.value(form)
        return found


@dataclass
class Packet:
    kind: int
    flags: int
    id: int = 0
    reason: int = 0
    present: bool = False
    topic: str = ""
    payload: bytes = b""
    properties: dict = field(default_factory=dict)
    qos = property(lambda self: self.flags >> 1 & 3)
    retain = property(lambda self: bool(self.flags & 1))
    dup = property(lambda self: bool(self.flags & 8))


def parse(first_byte, r, version):
    """Returns the packet whose body the Reader has."""
    p = Packet(first_byte >> 4, first_byte & 15)
    if p.kind == PUBLISH:
        p.topic = r.value("text")
    if p.kind == CONNACK:
        p.present = [False, True][r.value("B")]
    elif p.qos if p.kind == PUBLISH else p.kind < PINGREQ:
        p.id = r.value("H")
    if p.kind not in (PUBLISH, SUBACK, UNSUBACK) and r.left:
        p.reason = r.value("B")
    if version == 5:
        p.properties = r.properties()
    p.payload = r.left
    return p


class Closed(Exception):
    pass


class Client:
    """`server` has the URL of its port in `mqtt`."""

    def __init__(self, server, version=5, tls=None):
        self.version, self.last_id, self.early = version, 0, []
        self.socket = socket.create_connection(("127.0.0.1", urlparse(server.mqtt).port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="localhost")
        self.input = self.socket.makefile("rb")

    def props(self, **given):
        return properties(**given) if self.version == 5 else b""

    def send(self, data):
        self.socket.sendall(data)

    def hello(self, name=None, keep=False, clean=None, user=None, password=None, keepalive=0, will=None, **given):
        """Returns a CONNECT. `keep` asks for a persistent session. `will` is a topic, a payload, the QoS, RETAIN and properties."""
        self.name = unique() if name is None else name
        flags = 2 * (not keep if clean is None else clean) | 128 * (user is not None) | 64 * (password is not None)
        tail = text(self.name)
        if will:
            topic, payload, qos, retain, more = (*will, *(1, False, {})[len(will) - 2:])
            flags |= 4 | qos << 3 | retain << 5
            tail += self.props(**more) + text(topic) + text(payload)
        tail += b"".join(text(value) for value in (user, password) if value is not None)
        given = {**({"session": 3600} if keep else {}), **given}
        return packet(CONNECT, text("MQIsdp" if self.version & 127 == 3 else "MQTT") + struct.pack("!BBH", self.version, flags, keepalive) + self.props(**given) + tail)

    def connect(self, *arguments, **options):
        self.send(self.hello(*arguments, **options))
        self.connack = self.read()
        assert self.connack.kind == CONNACK
        return self

    def read(self):
        try:
            head = self.input.read(2)
            while head[-1:] >= b"\x80" and len(head) < 5:
                head += self.input.read(1) or b"\0"
            size = Reader(head[1:]).value("varint") if len(head) > 1 else 1
            r = Reader(self.input.read(size))
        except ConnectionError:
            raise Closed from None
        if len(r.left) < size:
            raise Closed
        return parse(head[0], r, self.version)

    def expect(self, kind):
        """Returns the next packet of this kind, and keeps those before it. A PUBLISH may wait for the answers to PUBRELs."""
        while kind == PUBLISH:
            p = next((p for p in self.early if p.kind in (PUBLISH, PUBREL)), None)
            if not p:
                self.early.append(self.read())
                continue
            self.early.remove(p)
            if p.kind == PUBLISH:
                return p
            self.ack(PUBCOMP, p.id)
        for p in self.early:
            if p.kind == kind:
                self.early.remove(p)
                return p
        while (p := self.read()).kind != kind:
            self.early.append(p)
        return p

    def next_id(self):
        self.last_id = self.last_id % 65535 + 1
        return self.last_id

    def ack(self, kind, id, reason=None):
        self.send(packet(kind, struct.pack("!H", id) + (b"" if reason is None else bytes([reason])), 2 * (kind == PUBREL)))

    def message(self, topic, payload=b"", qos=0, retain=False, id=None, dup=False, **given):
        """Returns a PUBLISH."""
        head = text(topic) + (struct.pack("!H", id or self.next_id()) if qos else b"") + self.props(**given)
        return packet(PUBLISH, head + (payload.encode() if isinstance(payload, str) else payload), 8 * dup | qos << 1 | retain)

    def publish(self, topic, payload=b"", qos=1, **options):
        """Completes the exchange, and returns the PUBACK or PUBREC."""
        self.send(self.message(topic, payload, qos, **options))
        answer = self.expect(PUBACK if qos == 1 else PUBREC) if qos else None
        if qos == 2 and answer.reason < 128:
            self.ack(PUBREL, answer.id)
            assert self.expect(PUBCOMP).id == answer.id
        return answer

    def subscribe(self, *filters, options=1, **given):
        """A filter may be a pair with its own options. Returns the reason codes."""
        pairs = [each if isinstance(each, tuple) else (each, options) for each in filters]
        return self.request(SUBSCRIBE, self.props(**given) + b"".join(text(name) + bytes([own]) for name, own in pairs))

    def unsubscribe(self, *filters):
        return self.request(UNSUBSCRIBE, self.props() + b"".join(map(text, filters)))

    def request(self, kind, body):
        self.send(packet(kind, struct.pack("!H", self.next_id()) + body, 2))
        answer = self.expect(kind + 1)
        assert answer.id == self.last_id
        return list(answer.payload)

    def receive(self):
        """Returns the next message, and completes its exchange."""
        p = self.expect(PUBLISH)
        if p.qos:
            self.ack(PUBACK if p.qos == 1 else PUBREC, p.id)
        if p.qos == 2:
            while (released := self.expect(PUBREL).id) != p.id:
                assert released > p.id  # of a later message
                self.ack(PUBCOMP, released)
            self.ack(PUBCOMP, p.id)
        return p

    def sync(self):
        """Returns when the server has handled all earlier packets."""
        self.unsubscribe("nothing")

    def drain(self, sender=None):
        """Returns the messages before one that `sender`, or else this client, publishes now."""
        mark, found = unique(), []
        self.subscribe(f"mark/{mark}")
        (sender or self).publish(f"mark/{mark}", mark)
        while (p := self.receive()).payload != mark.encode():
            found.append(p)
        return found

    def payloads(self, sender=None):
        return [p.payload.decode() for p in self.drain(sender)]

    def last_words(self):
        """Waits until the server closes the connection. Returns the reason of its last CONNACK or DISCONNECT, or None."""
        reason = None
        try:
            while True:
                if (p := self.read()).kind in (CONNACK, DISCONNECT):
                    reason = p.reason
        except Closed:
            self.drop()
            return reason

    def disconnect(self, reason=0, **given):
        self.send(packet(DISCONNECT, bytes([reason]) + properties(**given) if reason or given else b""))
        return self.last_words()

    def drop(self):
        self.input.close()
        self.socket.close()

    close = drop  # for contextlib.closing
