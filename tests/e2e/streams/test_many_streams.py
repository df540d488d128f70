# SPDX-License-Identifier: Apache-2.0
"""Requests about all streams of an account, when it has many, and when many clients send them at once."""
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from support.harness import Server, is_sanitized
from support.hostile_schemas import TurnMeter
from support.plain_client import Client

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
STREAMS = 3000
TURN_MS_MAX = 150  # three times the target; all the requests in one turn would take a second


def send(client: Client, requests: list[tuple[str, object]]) -> None:
    bodies = [(subject.encode(), json.dumps(body).encode()) for subject, body in requests]
    client.socket.sendall(
        b"".join(b"PUB $JS.API.%s %s %d\r\n%s\r\n" % (subject, client.reply, len(b), b) for subject, b in bodies))


def receive(client: Client) -> dict[str, Any]:
    client.wait_for(b"MSG")
    answer: dict[str, Any] = json.loads(client.lines.readline())
    return answer


@pytest.mark.bulk
def test_a_burst_of_lists_is_answered_in_short_turns(make_server: Callable[..., Server], tmp_path: Path) -> None:
    if is_sanitized():
        pytest.skip("the meter cannot be preloaded beside a sanitizer")
    meter = TurnMeter(tmp_path)
    server = make_server(jetstream=True, config="journal { slot_size: 8MiB }", env=meter.env)
    clients = [Client(server.port, reply=b"r%d" % i) for i in range(300)]
    for first in range(0, STREAMS, 100):
        send(clients[0], [(f"STREAM.CREATE.s{i:04}", {"name": f"s{i:04}", "subjects": [f"tenant.{i}.>"]})
                          for i in range(first, first + 100)])
        assert not [answer for _ in range(100) if "error" in (answer := receive(clients[0]))]

    for subject, body, key, count in [("INFO", {}, "streams", STREAMS),
                                      ("STREAM.NAMES", {"subject": "tenant.7.orders"}, "total", 1),
                                      ("STREAM.NAMES", {"subject": "tenant.*.orders"}, "total", STREAMS),
                                      ("STREAM.LIST", {"offset": 2000}, "total", STREAMS)]:
        meter.take_longest_ms()
        for client in clients:
            send(client, [(subject, body)])
        assert [receive(client)[key] for client in clients] == [count] * len(clients)
        assert meter.take_longest_ms() < TURN_MS_MAX, (subject, body)
