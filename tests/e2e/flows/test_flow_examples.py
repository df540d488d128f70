# SPDX-License-Identifier: Apache-2.0
"""No flow that the manual shows is refused. Their connectors lead to a port of the test that refuses connections."""
import re
import shlex
import socket
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest

from support.cli_run import good, thebes
from support.harness import ROOT

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
PAGES = [page for page in sorted((ROOT / "docs").glob("*/*.md")) if "\nthebes flow add " in page.read_text()]
CONFIG = """journal { slot_size: 1MB, slot_count: 4 }, max_payload: 64KB, outbound_allow: ["127.0.0.1"]
    functions { enabled: true }, require_landlock: false"""


def commands(page, noun: str) -> list[list[str]]:
    """Returns the words after each `thebes NOUN add`."""
    lines = re.findall(rf"^thebes {noun} add (.*)", page.read_text().replace("\\\n", ""), re.MULTILINE)
    return [shlex.split(line, comments=True) for line in lines]


def values(words: list[str], *options: str) -> list[str]:
    return [value for option, value in zip(words, words[1:]) if option in options]


CONNECTORS = {"events": "kafka://host"} | {
    name: url for page in PAGES for name, url, *_ in commands(page, "connector")}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_flows_of_a_page_are_accepted(page, make_server):
    server = make_server(config=CONFIG, jetstream=True)

    def run(*words, input=""):
        return thebes(*words, "--server", server.url(), input=input)

    flows = commands(page, "flow")
    stations = {name: options for name, *options in commands(page, "station")}
    ends = {end for flow in flows for value in values(flow, "--from", "--to", "--else", "--call")
            for end in value.split(",")}
    for name in {end for end in ends if not set(end) & set(":{") and not end.startswith("KV_")}:
        good(run("station", "add", name, *stations.get(name, [])))
    for name in {*(name for flow in flows for name in values(flow, "--bucket")),
                 *(end.removeprefix("KV_") for end in ends if end.startswith("KV_"))}:
        good(run("kv", "add", name))
    for name in {name for flow in flows for name in values(flow, "--function")}:
        good(run("function", "add", name, "-", "--language", "python", input="def handler(p, h, i): return p"))

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for name in {end.partition(":")[0] for end in ends if ":" in end} - {"nats"}:
            url = urlsplit(CONNECTORS[name])
            local = url._replace(netloc=f"{'user@' * bool(url.username)}127.0.0.1:{closed.getsockname()[1]}")
            secret = ["--secret-file", "-"] * bool(url.username)
            good(run("connector", "add", name, local.geturl(), *secret, input="password"))

        def add(number: int, flow: list[str]):
            words = shlex.split(re.sub(r"--run-as \S+", "", shlex.join(flow[1:])))
            return good(run("flow", "add", f"example{number}", *words))
        with ThreadPoolExecutor() as pool:  # each waits some seconds for its source
            assert all("added flow" in output for output in pool.map(add, range(len(flows)), flows))
