# SPDX-License-Identifier: Apache-2.0
"""Functions in flows: results, dead letters for only the culprits, versions, rights, and a cluster whose processes are killed."""
import asyncio
import contextlib
import json
import os
import random
import signal

import pytest

from function_bed import ECHO, JOURNAL, add, cli, enabled, marks, shared_server, workers_of
from support.cli_run import bad, good, lines
from support.harness import nth_seq, until
from support.replicas import Nodes, lead_at, leader_of, read_all, stream_info
from support.web_client import WEB, Web

pytestmark = marks


@pytest.fixture(scope="module")
def server(module_path):
    with shared_server(module_path, "max_memory: 128MiB") as shared:
        yield shared


@pytest.fixture
def strict_server(make_server):
    """For the cases that need a short time limit, which a stalled worker exceeds too."""
    return make_server(*WEB, config=JOURNAL + enabled("timeout: 1s, max_memory: 128MiB"), jetstream=True)


def produce(web, station, payloads):
    answer = web.post(f"stations/{station}/messages/batch", json={"messages": [{"payload": payload} for payload in payloads]})
    assert answer.status == 200, answer


def flow(server, name, payloads, *options, **how):
    """Makes the stations NAME and NAME-out, and a flow between them with the function NAME."""
    web = Web(server, how.get("user"), "password")
    for station in (name, f"{name}-out"):
        assert web.post("stations", json={"name": station}).status in (200, 201)
    produce(web, name, payloads)
    good(cli(server, "flow", "add", name, "--from", name, "--to", f"{name}-out", "--function", name, *options, **how))


def outputs(web, name, count):
    def read():
        messages = web.get(f"stations/{name}-out/messages", params={"direction": "forward", "limit": 1000}).json["messages"]
        return len(messages) >= count and [message["payload"] for message in sorted(messages, key=lambda message: message["seq"])]
    return until(read, f"{count} outputs of {name}", pause=0.05)


def dead_letters(server, station):
    return {letter["seq"]: letter["reason"] for letter in lines(cli(server, "dls", "ls", station, "--json"))}


async def test_a_flow_enriches_splits_and_drops_and_follows_the_active_version(server, nc):
    await (await nc.jetstream().create_key_value(bucket="names")).put("7", b"Ann")
    add(server, "enrich", "python", """import thebes
def handler(payload, headers, inputs):
    print("got", payload.decode())
    return [f"{inputs['greeting']} {thebes.lookup(key).decode()}" for key in payload.decode().split()]""")
    web = Web(server)
    flow(server, "enrich", ["7", " ", "8", "7 7"], "--bucket", "names", "--input", "greeting=Hello")
    assert outputs(web, "enrich", 3) == ["Hello Ann"] * 3
    assert "AttributeError" in until(lambda: dead_letters(server, "enrich"), "the dead letter")[nth_seq(3)]
    assert "got 7 7" in good(cli(server, "function", "logs", "enrich", "-n", 1))
    info = web.get("functions/enrich").json
    assert info["flows"] == [{"flow": "enrich", "version": 0}]
    assert info["counts"].items() >= {"messages": 4, "outputs": 3, "dropped": 1, "failed": 1, "processes": 1}.items()
    assert "flow enrich uses function enrich" in web.delete("functions/enrich").message

    add(server, "enrich", "javascript", "const handler = (payload) => `mended ${payload}`;")
    good(cli(server, "dls", "resend", "enrich", "--all"))
    assert outputs(web, "enrich", 4)[3:] == ["mended 8"]


CULPRITS = {
    "python": """import os
kept = []
def handler(payload, headers, inputs):
    while payload == b"loop": pass
    while payload == b"hog": kept.append(bytearray(1 << 26))
    if payload == b"crash": os.abort()
    return payload""",
    "javascript": """const kept = [];
function handler(payload) {
  if (payload == "loop") return new Promise(() => {});
  while (payload == "hog") kept.push(Buffer.alloc(1 << 26));
  if (payload == "crash") process.abort();
  return payload;
}"""}
REASONS = {"loop": "took longer than 1s", "crash": "the process crashed with signal", "hog": "more than 128 MiB"}


@pytest.mark.parametrize("language, culprits", [("python", ["crash"]), pytest.param("python", list(REASONS), marks=pytest.mark.bulk),
                                                pytest.param("javascript", list(REASONS), marks=pytest.mark.bulk)])
def test_a_loop_or_a_crash_costs_only_its_message(request, language, culprits):
    server = request.getfixturevalue("strict_server" if "loop" in culprits else "server")
    name, payloads = f"{language}{len(culprits)}", [str(number) for number in range(200)]
    healthy = list(payloads)
    for place, culprit in enumerate(culprits):
        payloads.insert(50 + 20 * place, culprit)
    add(server, name, language, CULPRITS[language])
    flow(server, name, payloads)
    assert outputs(Web(server), name, 200) == healthy
    until(lambda: len(dead_letters(server, name)) >= len(culprits), "the dead letters")
    letters = dead_letters(server, name)
    assert list(letters) == [payloads.index(culprit) + 1 for culprit in culprits]
    assert all(REASONS[payloads[seq - 1]] in reason for seq, reason in letters.items()), letters


@pytest.mark.bulk
def test_slow_messages_and_large_results_end_a_batch_early(strict_server):
    server = strict_server
    add(server, "slow", "python", "import time\ndef handler(p, h, i):\n    time.sleep(0.3)\n    return p")
    flow(server, "slow", list("abcdefghijklmno"))
    assert outputs(Web(server), "slow", 15) == list("abcdefghijklmno") and dead_letters(server, "slow") == {}
    add(server, "large", "javascript", "const handler = () => Buffer.alloc(200_000);")
    flow(server, "large", ["x"] * 250)
    until(lambda: Web(server).get("stations/large-out").json["messages"] == 250, "all outputs", pause=0.1)
    assert Web(server).get("functions/large").json["counts"]["crashes"] == 0


@pytest.mark.bulk
def test_flows_take_turns_with_the_workers_and_wait_for_a_runtime(make_server):
    server = make_server(*WEB, config=JOURNAL + enabled() + "max_workers: 1", jetstream=True)
    web = Web(server)
    for name in ("one", "two"):
        add(server, name, "python", ECHO["python"])
        flow(server, name, ["a"])
    assert outputs(web, "one", 1) == outputs(web, "two", 1) == ["a"] and len(workers_of(server)) == 1
    for settings, trouble in ((enabled("python: /nowhere/bin/python3"), "install the package python3"), ("", "functions are off")):
        (server.directory / "server.conf").write_text(JOURNAL + settings)
        server.reload()
        until(lambda: not workers_of(server), "the end of the idle worker")
        produce(web, "one", ["b"])
        until(lambda: trouble in good(cli(server, "flow", "info", "one")), trouble, pause=0.1)
    (server.directory / "server.conf").write_text(JOURNAL + enabled())
    server.reload()
    assert outputs(web, "one", 3) == ["a", "b", "b"] and dead_letters(server, "one") == {}
    assert server.stop() == 0


USERS = """authorization { users: [{user: admin, password: password},
    {user: clerk, password: password, permissions: {publish: {deny: ["$JS.API.DIRECT.GET.KV_pay.>", "$JS.API.STREAM.MSG.GET.KV_pay"]}}}] }
"""


@pytest.mark.bulk
def test_a_bucket_needs_the_rights_of_the_flow(make_server):
    server = make_server(*WEB, config=JOURNAL + USERS + enabled(), jetstream=True)
    good(cli(server, "function", "add", "echo", "-", "--language", "python", input=ECHO["python"], user="admin"))
    flow(server, "echo", ["a"], "--bucket", "open", user="clerk")
    assert outputs(Web(server, "clerk", "password"), "echo", 1) == ["a"]
    words = ("flow", "add", "spy", "--from", "echo", "--to", "echo-out", "--function")
    bad(cli(server, *words, "echo", "--bucket", "pay", user="clerk"), 1, "permission to read the bucket pay")
    bad(cli(server, *words, "echo@2", user="clerk"), 1, "no version 2 of function echo")


SPLIT = {"python": "import time\ndef handler(p, h, i):\n    time.sleep(0.002)\n    return [p + b'a', p + b'b']",
         "javascript": "async function handler(p) { await new Promise((go) => setTimeout(go, 2)); return [`${p}a`, `${p}b`]; }"}


@pytest.mark.bulk
@pytest.mark.durability
@pytest.mark.parametrize("language", SPLIT)
async def test_each_message_arrives_once_and_in_order_while_workers_and_leaders_are_killed(make_server, connect, language):
    count, choices = 4000, random.Random(1)
    nodes = Nodes(make_server, config=enabled()).start()
    for station in ("in", "out"):
        good(cli(nodes[0], "station", "add", station, "--replicas", 3))
    good(cli(nodes[0], "produce", "in", input="".join(f"{number}\n" for number in range(count))))
    good(cli(nodes[1], "function", "add", "split", "-", "--language", language, input=SPLIT[language]))
    nc = await connect(nodes[0], url=[node.url() for node in nodes.nodes], allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.1)
    await lead_at(nc, "n1", "in$1")
    good(cli(nodes[2], "flow", "add", "split", "--from", "in", "--to", "out", "--function", "split"))

    kills, killed_at = {"worker": 0, "leader": 0}, 0
    while (stored := (await stream_info(nc, "out$1"))["state"]["messages"]) < 2 * count:
        await asyncio.sleep(choices.uniform(0, 0.3))
        if stored == killed_at:
            continue
        killed_at = stored
        leader = nodes[await leader_of(nc, "in$1")]
        if kills["worker"] >= 2 * (kills["leader"] + 1) and kills["leader"] < 3:
            kills["leader"] += 1
            nodes.ready([leader.again()])
        for worker in workers_of(leader):
            kills["worker"] += 1
            with contextlib.suppress(ProcessLookupError):
                os.kill(worker, signal.SIGKILL)
    print(json.dumps(kills))
    assert kills["leader"] >= 1 and kills["worker"] >= 2
    assert list((await read_all(nc, "out$1")).values()) == [f"{number}{part}" for number in range(count) for part in "ab"]
    assert dead_letters(nodes[0], "in") == {}
