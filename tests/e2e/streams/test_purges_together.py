# SPDX-License-Identifier: Apache-2.0
"""Purges of one account wait for each other's removals. Each still ends, with its exact count."""
import json

import pytest

from support.harness import nth_seq
from support.plain_client import Client
from support.replicas import Nodes

pytestmark = pytest.mark.thebes
COUNT = 20_000  # subjects: more than one record of a purge removes


def fill(client, name, replicas):
    client.request(f"$JS.API.STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], "num_replicas": replicas})
    client.request(f"{name}.first")
    client.socket.sendall("".join(f"PUB {name}.k{i % 4}.{i} 0\r\n\r\n" for i in range(COUNT - 2)).encode())
    assert client.request(f"{name}.last")["seq"] == nth_seq(COUNT)


def ask_at_once(client, requests):
    """Returns the answers in the order of the requests."""
    text = "".join(f"PUB $JS.API.STREAM.{subject} to.{i} {len(json.dumps(body))}\r\n{json.dumps(body)}\r\n" for i, (subject, body) in enumerate(requests))
    client.socket.sendall(f"SUB to.* 2\r\nUNSUB 2 {len(requests)}\r\n{text}".encode())
    answers = {}
    while len(answers) < len(requests):
        line = client.lines.readline()
        assert line, "the server has closed the connection"
        if line.startswith(b"MSG to."):
            answers[int(line.split()[1][3:])] = json.loads(client.lines.readline())
    return [answers[i] for i in range(len(requests))]


@pytest.mark.parametrize("replicas", [1, 3])
def test_concurrent_purges_remove_exactly_what_they_name(make_server, replicas):
    server = make_server(jetstream=True) if replicas == 1 else Nodes(make_server).start()[0]
    client = Client(server.port)
    for name in "ABC":
        fill(client, name, replicas)
    answers = ask_at_once(client, [
        ("PURGE.A", {"keep": 3}), ("PURGE.B", {"seq": nth_seq(COUNT - 9)}),
        ("PURGE.C", {"filter": "C.k0.*"}), ("PURGE.C", {"filter": "C.k1.*", "keep": 7})])
    assert [answer.get("purged") for answer in answers] == [COUNT - 3, COUNT - 10, COUNT // 4, COUNT // 4 - 7]
    states = [client.request(f"$JS.API.STREAM.INFO.{name}")["state"] for name in "ABC"]
    assert [(state["messages"], state["num_subjects"]) for state in states] == [(3, 3), (10, 10), (COUNT // 2 + 7,) * 2]


def test_a_stream_that_is_deleted_during_its_purges_blocks_no_other_purge(make_server):
    client = Client(make_server(jetstream=True).port)
    for name in "AB":
        fill(client, name, 1)
    requests = [("PURGE.A", {"keep": 3}), ("PURGE.A", {"keep": 2}), ("PURGE.A", {"filter": "A.*.*"}), ("DELETE.A", {}), ("PURGE.B", {"keep": 1})]
    answers = ask_at_once(client, requests)
    assert answers[-2]["success"] and answers[-1]["purged"] == COUNT - 1
