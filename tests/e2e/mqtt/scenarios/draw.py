# SPDX-License-Identifier: Apache-2.0
"""Draws the scenario of a seed.

Two brokers can be compared only where the specification determines the result. So the generator follows the state of
its devices, and leaves out steps whose result depends on a race, or on an order that a broker may choose.

A scenario has *slots*. Each has its own random numbers, and yields its step with those that must precede it, such as a
CONNECT. So any subset of the slots is a valid scenario too, which is how a failing one is made smaller."""
import random
from dataclasses import dataclass, field

from mqtt_wire import KEEP_RETAIN, NO_LOCAL, NO_RETAINED, RETAINED_IF_NEW

# All scenarios on a broker take these steps together. Only `hour` lets time pass: it advances the broker's wall clock.
COMMON_STEPS = ("election", "hour", "restart", "hour")
SLOTS_PER_PHASE = 12
# Each interval ends half an hour away from a full hour, so the real time of a run decides nothing.
HOUR, HALF_HOUR = 3600, 1800
SHORT, MEDIUM, LONG, FOREVER = HALF_HOUR, 3 * HALF_HOUR, 99 * HALF_HOUR, 0xffffffff

WATCHER = "watcher"  # a further client, which subscribes to all topics
TOPICS = ("a", "a/b", "a/c", "b", "b/", "v1.2 x/b")
FILTERS = (*TOPICS, "#", "+", "a/#", "a/+", "+/b", "+/+", "b/#")
DISJOINT_FILTERS = (("#",), ("a/#", "b/#"), ("+", "+/+"), ("a", "+/b", "b/"), TOPICS)
PROPERTIES = {"format": 1, "content_type": "text/plain", "response": "back/here", "correlation": b"\0\xff",
              "user": [("k", "2"), ("a: b", ""), ("k", "1")]}
PACKET_BYTES_MAX, LARGE_BYTES, FLOOD_BYTES = 1000, 2000, 30000


def matches(pattern, topic):
    wanted, levels = pattern.split("/"), topic.split("/")
    if wanted[-1] == "#":
        wanted, levels = wanted[:-1], levels[:len(wanted) - 1]
    return len(wanted) == len(levels) and all(each in ("+", level) for each, level in zip(wanted, levels))


def arguments_text(values, given):
    return ", ".join([*map(repr, values), *(f"{name}={value!r}" for name, value in given.items() if value or value is not None and name == "session")])


@dataclass
class Message:
    """The payload is the name, padded to `size`. An empty one removes the retained message."""
    topic: str
    name: str
    qos: int
    retain: bool
    properties: dict
    size: int = 0
    has_alias: bool = False

    def __repr__(self):
        return f"({arguments_text((self.topic, self.name), {'qos': self.qos, 'retain': self.retain, 'size': self.size, 'alias': self.has_alias, **self.properties})})"


@dataclass
class Step:
    """A method of the player, and its arguments."""
    action: str
    device: str
    arguments: dict

    def __str__(self):
        return f"{self.device or 'all'}: {self.action}({arguments_text((), self.arguments)})"


@dataclass
class Device:
    name: str
    version: int
    filters: tuple          # that it chooses from
    limits: dict            # properties of each CONNECT of version 5
    is_slow: bool = False   # it has a small socket buffer, and stops reading at times

    is_online: bool = False
    is_paused: bool = False
    acks: str = "all"
    session: int = 0
    will: Message | None = None
    delay: int = 0
    will_due: int | None = None  # the time of the delayed will, while the device is offline
    subscriptions: dict = field(default_factory=dict)  # filter: QoS. Those of an expired session stay

    @property
    def overlaps(self):
        return self.filters == FILTERS

    @property
    def has_window(self):
        return "window" in self.limits

    def granted(self, topic):
        return [qos for pattern, qos in self.subscriptions.items() if matches(pattern, topic)]


@dataclass
class Group:
    """A shared subscription. Its members are alike, and are online together, so it does not matter who gets a message."""
    version: int
    filter: str
    options: int
    id: int | None
    session: int
    members: list = field(default_factory=list)
    is_online: bool = True


class Scenario:
    """`kept` restricts it to some of its slots."""

    def __init__(self, seed, kept=None):
        self.seed, self.steps, self.now, self.cleared = seed, [], 0, set()
        self.expiring_count = 0
        self.random = random.Random(seed)
        self.topics = self.random.sample(TOPICS, self.random.randint(1, 4))
        self.devices = {name: self.draw_device(name) for name in "ABCD"[:self.random.randint(2, 4)]}
        self.group = self.draw_group() if self.chance(0.3) else None
        phases = [range(first, first + self.random.choice((0, 3, 6, SLOTS_PER_PHASE)))
                  for first in range(0, SLOTS_PER_PHASE * (len(COMMON_STEPS) + 1), SLOTS_PER_PHASE)]
        phases[0] = range(SLOTS_PER_PHASE)
        self.slots = [slot for phase in phases for slot in phase if kept is None or slot in kept]

        for phase, common in zip(phases, (*COMMON_STEPS, None)):
            for slot in (slot for slot in phase if slot in self.slots):
                self.draw_slot(slot)
            self.begin(f"end{phase.start}")
            self.end_phase(common)

    # ---- drawing ----

    def begin(self, label):
        self.label, self.message_count = label, 0
        self.random = random.Random(f"{self.seed}/{label}")

    def chance(self, probability):
        return self.random.random() < probability

    def one_of(self, *values):
        return self.random.choice(values)

    def add(self, action, device=None, **arguments):
        self.steps.append(Step(action, device.name if device else "", arguments))

    def draw_device(self, name):
        disjoint = self.random.choice(DISJOINT_FILTERS)
        aliases = {"aliases": 2} if self.chance(0.3) else {}
        return self.one_of(
            Device(name, 4, FILTERS, {}), Device(name, 5, FILTERS, aliases), Device(name, 4, disjoint, {}),
            Device(name, 5, disjoint, {**aliases, "window": self.one_of(1, 1, 1, 2, 3)}),
            Device(name, 5, disjoint, {**aliases, **self.one_of({}, {"packet": PACKET_BYTES_MAX})}),
            Device(name, self.one_of(4, 5), disjoint, {}, is_slow=self.chance(0.5)))

    def draw_group(self):
        version, session = self.one_of(4, 5), self.one_of(0, FOREVER)
        qos = self.random.randint(1 if session else 0, 2)  # a broker may queue messages with QoS 0 for offline members
        options, id = (qos | self.one_of(0, KEEP_RETAIN), self.one_of(None, 7)) if version == 5 else (qos, None)
        return Group(version, self.one_of("#", "a/#", self.topics[0]), options, id, session)

    def draw_message(self, device, qos_max=2, is_will=False):
        self.message_count += 1
        message = Message(self.random.choice(self.topics), f"{'will' if is_will else 'm'}{self.label}.{self.message_count}",
                          self.random.randint(0, qos_max), self.chance(0.4), {})
        if device.version == 5:
            message.properties = {name: value for name, value in PROPERTIES.items() if self.chance(0.1)}
            message.has_alias = not is_will and self.chance(0.15)
            if self.chance(0.4):
                message.properties["expiry"] = self.one_of(SHORT, SHORT, MEDIUM, LONG)
                self.expiring_count += 1

        # A message is known by its topic and name, so a topic has only one without a name.
        if message.retain and message.topic not in self.cleared and self.chance(0.2):
            self.cleared.add(message.topic)
            message.name = ""
        elif self.chance(0.08):
            message.size = LARGE_BYTES
        return message

    def draw_messages(self, device, qos_max=2):
        return [self.draw_message(device, qos_max) for _ in range(self.one_of(1, 1, 2, 3, 6))]

    def draw_acks(self, device):
        if device.limits.get("window", 1) > 1:  # Mosquitto exceeds such a window after an acknowledgement (MQTT-3.3.4-9)
            return "refusals"
        return self.one_of("none", "none", "no PUBCOMP", "refusals" if device.version == 5 else "none")

    def draw_slot(self, slot):
        self.begin(slot)
        device = self.random.choice(list(self.devices.values()))
        weights = {self.publish: 9, self.subscribe: 18 if slot < 4 else 4, self.unsubscribe: 1, self.connect: 3, self.close: 4,
                   self.change_acks: 3, self.flood: 3 * device.is_slow, self.congest: 8 if device.has_window else 1,
                   self.change_group: 5 * bool(self.group)}
        action = self.random.choices(list(weights), list(weights.values()))[0]
        self.resume(device)
        if not device.is_online and action not in (self.connect, self.change_group):
            self.begin(f"{slot}c")
            self.connect(device)
            self.begin(slot)
        action(device)

    # ---- connections ----

    def connect(self, device, is_plain=False):
        is_clean = not is_plain and self.chance(0.2)
        old_will = device.will
        is_will_due = old_will and (is_clean or (device.is_online and not (device.delay and device.session)))
        # The will of a connection that is taken over may precede the CONNACK or follow it, which matters with QoS 0.
        if is_will_due and device.is_online and not is_clean and 0 in device.granted(old_will.topic):
            self.close(device, "will" if device.version == 5 else "lost")
        if not device.limits and not is_plain and self.chance(0.1):
            device.version = 9 - device.version
        if is_clean or not device.session:
            device.subscriptions = {}

        device.session = self.one_of(0, SHORT, MEDIUM, LONG, FOREVER) if device.version == 5 else 0 if is_clean else FOREVER
        device.will = self.draw_message(device, is_will=True) if not is_plain and self.chance(0.5) else None
        # The order of wills that are due together is open, so only one device delays its will.
        device.delay = self.one_of(0, SHORT, SHORT, LONG) if device.will and device.version == 5 and device.name == "A" else 0
        device.acks = self.draw_acks(device) if not is_plain and self.chance(0.15) else "all"
        device.is_online, device.will_due = True, None
        self.add("connect", device, version=device.version, node=self.random.randrange(3), clean=is_clean, session=device.session,
                 will=device.will, delay=device.delay, acks=device.acks if device.acks != "all" else None,
                 then=self.draw_messages(device) if not is_plain and self.chance(0.3) else [])

    def close(self, device, how=None):
        session, last = None, []
        if not how:
            how = self.one_of("normal", "lost", "lost", "malformed", "will" if device.version == 5 else "normal")
            # Its own messages would race with its end.
            last = [each for each in self.draw_messages(device, 1) if not device.granted(each.topic)] if self.chance(0.3) else []
            if device.version == 5 and device.session and how in ("normal", "will") and self.chance(0.3):
                session = device.session = self.one_of(SHORT, MEDIUM, *([] if device.delay else [0]))
        self.add("close", device, how=how, session=session, after=last)
        self.go_offline(device, keeps_will=how != "normal")

    def go_offline(self, device, keeps_will):
        device.is_online = False
        if keeps_will and device.will and device.delay and device.session:
            device.will_due = self.now + min(device.delay, device.session)
        else:
            device.will = None

    # ---- messages ----

    def publish(self, device):
        self.add("publish", device, messages=self.draw_messages(device), withholds_pubrel=self.chance(0.15))

    def subscribe(self, device):
        # The order of retained messages is open, and would decide which of them fill the window.
        if device.has_window:
            self.set_acks(device, "all")
        filters, has_id = {}, device.version == 5 and self.chance(0.5)
        useful = [each for each in device.filters if any(matches(each, topic) for topic in self.topics)] or device.filters
        for pattern in self.random.sample(useful, min(len(useful), self.one_of(1, 1, 2, 3))):
            qos = options = device.subscriptions[pattern] = self.one_of(0, 1, 1, 2, 2)
            if device.version == 5:
                options |= self.one_of(0, 0, NO_LOCAL) | self.one_of(0, 0, KEEP_RETAIN) | self.one_of(0, 0, RETAINED_IF_NEW, NO_RETAINED)
            # Mosquitto makes a copy for each subscription, and does not queue one with QoS 0. So that copy must add nothing.
            if device.overlaps and qos == 0:
                options, has_id = options & ~KEEP_RETAIN, False
            filters[pattern] = options
        self.add("subscribe", device, filters=filters, id=self.random.randint(1, 300) if has_id else None)

    def unsubscribe(self, device):
        pattern = self.one_of(*device.subscriptions, self.random.choice(device.filters))
        device.subscriptions.pop(pattern, None)
        self.add("unsubscribe", device, filters=[pattern])

    def set_acks(self, device, acks):
        if acks != device.acks:
            self.add("set_acks", device, acks=acks)
        device.acks = acks

    def change_acks(self, device):
        if device.acks == "none" and self.chance(0.5):
            self.add("ack_one", device, newest=self.chance(0.5))
        else:
            self.set_acks(device, self.draw_acks(device) if device.acks == "all" else "all")

    def prepare_sender(self, device):
        """Returns another device, whose messages this one may get."""
        sender = self.random.choice([each for each in self.devices.values() if each is not device])
        self.resume(sender)
        if not sender.is_online:
            self.connect(sender)
        if not device.subscriptions:
            self.subscribe(device)
        return sender

    def congest(self, device):
        """The device withholds its acknowledgements for a burst of messages."""
        sender = self.prepare_sender(device)
        self.set_acks(device, self.draw_acks(device))
        self.add("publish", sender, messages=[self.draw_message(sender) for _ in range(6)])
        if device.acks == "none" and self.chance(0.5):
            self.add("ack_one", device)

    def flood(self, device):
        """Another device publishes more than the socket of a paused one takes."""
        sender = self.prepare_sender(device)
        device.is_paused = True
        self.add("pause", device)
        messages = [self.draw_message(sender) for _ in range(12)]
        for message in messages:
            message.size = FLOOD_BYTES if message.name else 0
        self.add("publish", sender, messages=messages)

    def resume(self, device):
        if device.is_paused:
            self.add("resume", device)
        device.is_paused = False

    # ---- the shared subscription ----

    def change_group(self, _):
        group, member = self.group, self.one_of("X", "Y", "Z")
        if not group.is_online:
            self.return_group()
        elif member not in group.members:
            group.members.append(member)
            self.add("join", member=member, node=self.random.randrange(3))
        elif self.chance(0.5):
            group.members.remove(member)
            self.add("leave", member=member)
        else:
            self.drop_group()

    def drop_group(self, is_implied=False):
        group = self.group
        if not group or not group.members or not group.is_online:
            return
        if not is_implied:
            self.add("drop_members", members=list(group.members))
        group.is_online = not group.session
        group.members = group.members if group.session else []

    def return_group(self):
        if self.group and not self.group.is_online:
            self.add("return_members", members=list(self.group.members), node=self.random.randrange(3))
            self.group.is_online = True

    # ---- common steps ----

    def end_phase(self, common):
        for device in self.devices.values():
            self.resume(device)
        if common == "restart":
            self.prepare_restart()
        if common == "hour":
            for device in self.devices.values():
                if device.is_online and device.delay and self.chance(0.5):
                    self.close(device, "lost")
            self.now += HOUR
            for device in self.devices.values():
                if device.will_due is not None and device.will_due < self.now:
                    device.will = device.will_due = None
        if common:
            self.add(common)
        else:
            self.finish()

    def prepare_restart(self):
        """A stop closes connections in any order. So it finds one will at most, whose subscribers are offline."""
        online = [device for device in self.devices.values() if device.is_online]
        dying = [device for device in online if device.will and not (device.delay and device.session)]
        testator = next((device for device in dying if device.will.qos), None)
        for device in online:
            if device is not testator and (device in dying or (testator and device.granted(testator.will.topic))):
                self.close(device, "normal")
        self.drop_group(is_implied=not testator)
        for device in online:
            if device.is_online:
                self.go_offline(device, keeps_will=True)

    def finish(self):
        """Empties each queue, and reads the retained messages. One of them is behind whatever a broker has queued by mistake."""
        self.return_group()
        names = {step.device for step in self.steps}
        for device in (device for device in self.devices.values() if device.name in names):
            if device.is_online:
                self.set_acks(device, "all")
            else:
                self.connect(device, is_plain=True)
        self.steps.append(Step("publish", WATCHER, {"messages": [Message("end", "end", 1, True, {})]}))
        self.add("finish")
