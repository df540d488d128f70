# SPDX-License-Identifier: Apache-2.0
"""Lists of thousands of groups are complete, and the server holds only a page of them."""
import json
import re
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from support.cli_run import good, lines, thebes
from support.harness import Server, is_sanitized
from support.plain_client import Client
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.costly]
MIB = 2**20


def request_all(client: Client, requests: Iterable[tuple[str, dict[str, Any]]]) -> list[dict[str, Any]]:
    """Sends 200 requests at a time."""
    texts = [(subject.encode(), json.dumps(body).encode()) for subject, body in requests]
    answers = []
    for at in range(0, len(texts), 200):
        some = texts[at:at + 200]
        client.socket.sendall(b"".join(b"PUB $JS.API.%s r %d\r\n%s\r\n" % (s, len(b), b) for s, b in some))
        for _ in some:
            client.wait_for(b"MSG")
            answers.append(json.loads(client.lines.readline()))
    assert not [answer for answer in answers if "error" in answer]
    return answers


def add_groups(server: Server, stream: str, count: int) -> list[str]:
    names = [f"g{number:05}" for number in range(count)]
    request_all(Client(server.port), (
        (f"CONSUMER.CREATE.{stream}.{name}",
         {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit"}}) for name in names))
    return names


def run(server: Server, *words: object) -> tuple[int, str, str]:
    result: tuple[int, str, str] = thebes(*words, "-s", server.url(), "--timeout", "60s", timeout=300)
    return result


def peak_bytes(server: Server) -> int:
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[0]) * 1024


@pytest.mark.release
def test_a_station_with_many_groups_is_listed_in_pages(make_server: Callable[..., Server]) -> None:
    server = make_server(*WEB, jetstream=True)
    good(run(server, "station", "add", "fleet"))
    names = add_groups(server, "fleet$1", 8000)
    client, web = Client(server.port), Web(server)
    before = peak_bytes(server)

    assert [report["group"] for report in lines(run(server, "group", "ls", "--json"))] == names
    assert [row["group"] for row in lines(run(server, "station", "info", "fleet", "--json"))[0]["groups"]] == names
    page = web.get("stations/fleet/groups?offset=7000&limit=50").json
    assert (page["total"], [report["group"] for report in page["groups"]]) == (8000, names[7000:7050])
    station = web.get("stations/fleet").json
    assert len(station["groups"]) + station["groups_omitted"] == 8000
    assert [report["group"] for report in client.request("$JS.API.THEBES.GROUP.LIST")["groups"]] == names
    pages = request_all(client, [("THEBES.GROUP.LIST", {"station": "fleet", "limit": 100})] * 60)
    assert {len(page["groups"]) for page in pages} == {100}
    assert is_sanitized() or peak_bytes(server) - before < 64 * MIB


@pytest.mark.release
def test_exports_at_once_hold_the_groups_of_few_stations(make_server: Callable[..., Server]) -> None:
    server = make_server(*WEB, jetstream=True)
    stations = [f"s{number:02}" for number in range(40)]
    for station in stations:
        request_all(Client(server.port), [("THEBES.STATION.CREATE", {"station": station})])
        names = add_groups(server, f"{station}$1", 50)
    before = peak_bytes(server)

    with ThreadPoolExecutor(16) as threads:
        answers = list(threads.map(lambda _: Web(server).get("export").json, range(16)))
    [text] = {answer["text"] for answer in answers if answer.get("error", {}).get("status") != 503}
    assert re.findall(r"^ +([sg]\d+):$", text, re.M) == [name for station in stations for name in (station, *names)]
    assert is_sanitized() or peak_bytes(server) - before < 16 * MIB


@pytest.mark.release
def test_large_files_wait_before_they_are_parsed(make_server: Callable[..., Server]) -> None:
    server = make_server(*WEB, jetstream=True)
    request = {"text": "stations:\n" + "".join(f"  s{number}: {{}}\n" for number in range(1500)), "dry_run": True}
    assert len(Web(server).post("apply", json=request).json["changes"]) == 1500
    before = peak_bytes(server)

    with ThreadPoolExecutor(32) as threads:
        statuses = set(threads.map(lambda _: Web(server).post("apply", json=request).status, range(32)))
    assert statuses - {503} == {200}
    assert is_sanitized() or peak_bytes(server) - before < 20 * MIB


def test_the_pages_of_a_cluster_add_up_all_partitions(make_server: Callable[..., Server]) -> None:
    nodes = Nodes(make_server).start()
    good(run(nodes[0], "station", "add", "fleet", "--partitions", 3, "--replicas", 1))
    for partition in 1, 2, 3:
        names = add_groups(nodes[0], f"fleet${partition}", 520)
        Client(nodes[0].port).request(f"fleet${partition}.final", b"x")

    reports = lines(run(nodes[1], "group", "ls", "--json"))
    assert [(r["group"], r["lag"], len(r["partitions"])) for r in reports] == [(name, 3, 3) for name in names]
