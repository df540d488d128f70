# SPDX-License-Identifier: Apache-2.0
"""The differences from Mosquitto that docs/use/mqtt-clients.md lists. `view` removes them from what clients have received,
and the rest must be equal."""
import itertools

from scenarios.draw import WATCHER

GROUP = "the shared subscription"


def optional_of(scenario, clients):
    """Returns the messages with QoS 0 that a client has got while its window may have been full (MQTT-4.9.0-2)."""
    return {(name, *delivery[:2]) for name, client in clients.items() if has_window(scenario, name) and client.acks in ("none", "no PUBCOMP")
            for delivery in client.deliveries if delivery.qos == 0}


def has_window(scenario, name):
    return name in scenario.devices and scenario.devices[name].has_window


def merge_copies(deliveries):
    """Makes one delivery of the copies for overlapping subscriptions (MQTT-3.3.4-2)."""
    runs = [list(copies) for _, copies in itertools.groupby(deliveries, lambda delivery: delivery[:2])]
    return [copies[0]._replace(qos=max(each.qos for each in copies), retain=any(each.retain for each in copies),
                               ids=tuple(sorted(id for each in copies for id in each.ids))) for copies in runs]


def is_member(scenario, name):
    return name != WATCHER and name not in scenario.devices


def by_topic(deliveries):
    return sorted(deliveries, key=lambda delivery: delivery.topic)


def is_same(expected, got, has_station):
    """With a station, a message with QoS 0 may overtake those of other topics (MQTT-4.6.0-5)."""
    if expected == got or not has_station or any(isinstance(each, str) for each in expected + got):
        return expected == got
    return by_topic(expected) == by_topic(got) and [each for each in expected if each.qos] == [each for each in got if each.qos]


def view(scenario, step, clients, optional, has_copies=False):
    """Returns {receiver: what it has got in this step, in order}."""
    found = {}
    for name, client in clients.items():
        deliveries = client.deliveries
        found[f"the answers to {name}"] = client.answers
        if step.action in ("subscribe", "finish"):  # retained messages of different topics (MQTT-4.6.0-5)
            deliveries = sorted(deliveries)
        elif has_copies and name in scenario.devices and scenario.devices[name].overlaps:
            deliveries = merge_copies(deliveries)

        if is_member(scenario, name):  # any member may get a message (section 4.8.2)
            found[GROUP] = sorted(found.get(GROUP, []) + deliveries)
        elif has_window(scenario, name):
            found[name] = [each for each in deliveries if each.qos]
            found[f"{name}, with QoS 0"] = [each for each in deliveries if not each.qos and (name, *each[:2]) not in optional]
        else:
            found[name] = deliveries
    return {receiver: items for receiver, items in found.items() if items}
