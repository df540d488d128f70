# SPDX-License-Identifier: Apache-2.0
"""Early acknowledgements as clients see them: who gets one, which reads wait for them, and what a stop or a crash loses."""
import asyncio
import contextlib
import json
import socket
import urllib.request
from pathlib import Path

import pytest

from support.cli_run import good, thebes
from support.harness import eventually, free_port, nth_seq, until
from support.hostile_schemas import compiled
from support.plain_client import Client
from support.region_sites import Region, become_equal
from support.replicas import Nodes, all_current, lead_at, leader_of, read_all, request, stream_info
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
EARLY = {"thebes.acks": "early"}
MONITORED = 'http: "127.0.0.1:-1"\n'


def counter(server, name="publishes_acked_early"):
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as page:
        return sum(int(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith(f"thebes_{name}_total"))


class Disk:
    """The environment of a server whose syncs the test can stop."""

    def __init__(self, switch):
        library = compiled("hanging_sync.so", [Path(__file__).parents[1] / "hostile" / "hanging_sync.c"], "-fPIC", "-shared")
        self.switch = switch
        self.env = {"LD_PRELOAD": str(library), "HANGING_SYNC_FILE": str(switch), "ASAN_OPTIONS": "verify_asan_link_order=0"}

    @contextlib.contextmanager
    def hanging(self):
        self.switch.touch()
        try:
            yield
        finally:
            self.switch.unlink()


@pytest.fixture
def disk(tmp_path):
    return Disk(tmp_path / "hang")


async def ask_later(nc, subject, body=b"", headers=None):
    """Sends a request, and returns the subscription that gets its answers."""
    answers = await nc.subscribe(nc.new_inbox())
    await nc.publish(subject, body, reply=answers.subject, headers=headers)
    return answers


async def has_no_answer(nc, *subscriptions):
    """The server answers the second PING in a later turn than the one in which it has read the requests."""
    await nc.flush(30)
    await nc.flush(30)
    return not any(answers.pending_msgs for answers in subscriptions)


async def answer_of(answers):
    return json.loads((await answers.next_msg(30)).data)


async def test_only_streams_that_ask_reply_while_the_disk_hangs(make_server, connect, disk):
    server = make_server(jetstream=True, config=MONITORED, env=disk.env)
    nc = await connect(server)
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="EARLY", subjects=["early"], metadata=EARLY)
    await js.add_stream(name="MEMORY", subjects=["memory"], storage="memory")
    await js.add_stream(name="SYNCED", subjects=["synced"])
    assert "error" not in await request(nc, "STREAM.CREATE.ASYNC", {"name": "ASYNC", "subjects": ["async"], "persist_mode": "async"})

    with disk.hanging():
        waiting = [await ask_later(nc, subject, b"x") for subject in ("synced", "async")]
        assert (await js.publish("early", b"x", headers={"Nats-Msg-Id": "1"})).seq == 1
        assert (await js.publish("memory", b"x")).seq == 1
        repeated = await ask_later(nc, "early", b"x", {"Nats-Msg-Id": "1"})
        assert await has_no_answer(nc, *waiting, repeated)

    assert [(await answer_of(answers))["seq"] for answers in waiting] == [1, 1]
    assert await answer_of(repeated) == {"stream": "EARLY", "seq": 1, "duplicate": True}
    assert counter(server) == 2


async def test_a_client_reads_its_own_writes(make_server, connect, disk):
    server = make_server(jetstream=True, env=disk.env)
    nc = await connect(server)
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"], metadata=EARLY, allow_direct=True)
    for name in ("pulling", "idle"):
        await js.add_consumer("S", durable_name=name)
    reads = {"STREAM.MSG.GET.S": b'{"seq":%d}' % nth_seq(1), "DIRECT.GET.S": b'{"last_by_subj":"s"}', "STREAM.INFO.S": b"", "STREAM.LIST": b"", "INFO": b"",
             "CONSUMER.INFO.S.idle": b"", "CONSUMER.LIST.S": b"", "CONSUMER.MSG.NEXT.S.pulling": b'{"batch":5,"no_wait":true}'}

    with disk.hanging():
        await js.publish("s", b"mine")
        answers = {subject: await ask_later(nc, f"$JS.API.{subject}", body) for subject, body in reads.items()}
        assert await has_no_answer(nc, *answers.values())

    for subject in ("DIRECT.GET.S", "CONSUMER.MSG.NEXT.S.pulling"):
        assert (await answers[subject].next_msg(30)).data == b"mine"
    assert (await answer_of(answers["STREAM.MSG.GET.S"]))["message"]["seq"] == nth_seq(1)
    assert (await answer_of(answers["STREAM.INFO.S"]))["state"]["messages"] == 1
    assert (await answer_of(answers["STREAM.LIST"]))["streams"][0]["state"]["messages"] == 1
    assert (await answer_of(answers["INFO"]))["storage"] > 0
    assert (await answer_of(answers["CONSUMER.INFO.S.idle"]))["num_pending"] == 1
    assert [c["num_pending"] for c in (await answer_of(answers["CONSUMER.LIST.S"]))["consumers"] if c["name"] == "idle"] == [1]


async def test_the_next_operation_meets_every_effect_of_an_acknowledged_publish(make_server, connect):
    """Memory streams are early without asking, so they must answer as synced ones do."""
    nc = await connect(make_server(jetstream=True))
    expect, rollup = "Nats-Expected-Last-Subject-Sequence", "Nats-Rollup"

    async def outcomes(name, config, steps):
        assert "error" not in await request(nc, f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.*"], "allow_rollup_hdrs": True, **config})
        answers = []
        for subject, headers in steps:
            ack = json.loads((await nc.request(f"{name}.{subject}", b"x", headers=headers or None, timeout=30)).data)
            answers.append(ack.get("error", {}).get("description") or ack["seq"])
            if len(answers) <= len(steps) - 2:
                await stream_info(nc, name)
        return answers

    for number, (config, steps) in enumerate([
            ({}, [("a", {}), ("b", {rollup: "all"}), ("a", {expect: "0"})]),
            ({}, [("a", {}), ("b", {rollup: "all"}), ("a", {expect: "1"})]),
            ({"max_msgs": 2}, [("a", {}), ("b", {}), ("b", {}), ("a", {expect: "0"})]),
            ({"max_msgs_per_subject": 2, "discard": "new", "discard_new_per_subject": True}, [("a", {}), ("a", {rollup: "sub"}), ("a", {})]),
            ({"max_msgs": 3, "discard": "new"}, [("a", {}), ("a", {}), ("a", {rollup: "sub"}), ("b", {})]),
            ({"allow_msg_schedules": True}, [("a", {}), ("b", {"Nats-Schedule-Next": "purge", "Nats-Scheduler": "{}.a"})])]):
        results = []
        for name, more in ((f"S{number}", {}), (f"E{number}", {"metadata": EARLY}), (f"M{number}", {"storage": "memory"})):
            named = [(subject, {key: value.format(name) for key, value in headers.items()}) for subject, headers in steps]
            results.append(await outcomes(name, config | more, named))
        assert results[0] == results[1] == results[2], steps

    js = nc.jetstream(timeout=30)
    await js.add_stream(name="W", subjects=["w"], metadata=EARLY)
    await js.add_consumer("W", durable_name="odd", metadata={"thebes.where": "payload = 'odd'"})
    for _ in range(10):
        await js.publish("w", b"even")
        await stream_info(nc, "W")
        await js.publish("w", b"odd")
        assert (await (await ask_later(nc, "$JS.API.CONSUMER.MSG.NEXT.W.odd", b'{"batch":1,"no_wait":true}')).next_msg(30)).data == b"odd"
        delayed = await js.publish("w", b"later", headers={"Thebes-Delay": "1h"})
        assert "error" not in await request(nc, "THEBES.SCHEDULE.CANCEL.W", {"seq": delayed.seq})


def test_the_reports_of_a_single_node_count_every_acknowledged_message(make_server):
    server = make_server(*WEB, jetstream=True, config=MONITORED)
    web = Web(server)
    assert web.post("stations", json={"name": "cache", "storage": "memory"}).status == 201
    client = Client(server.port)
    for count in range(1, 41, 4):
        for _ in range(2):  # the second message waits for the next block
            client.request("cache$1.final", b"x")
        with urllib.request.urlopen(f"{server.monitoring}/jsz", timeout=30) as page:
            assert json.load(page)["messages"] == count + 1
        for _ in range(2):
            client.request("cache$1.final", b"x")
        assert web.get("stations").json["stations"][0]["messages"] == count + 3


def mqtt_publish(server, topic):
    """Publishes with QoS 1, and waits for the PUBACK."""
    with socket.create_connection(("127.0.0.1", int(server.mqtt.rsplit(":", 1)[1])), timeout=60) as device, device.makefile("rb") as packets:
        device.sendall(b"\x10\x0d\0\4MQTT\4\2\0\0\0\1d")
        assert packets.read(4) == b"\x20\2\0\0"
        device.sendall(bytes([0x32, len(topic) + 5, 0, len(topic)]) + topic + b"\0\1x")
        assert packets.read(4) == b"\x40\2\0\1"


async def test_nats_rest_and_produce_are_early_and_the_servers_own_publishers_are_not(make_server, connect):
    server = make_server(*WEB, jetstream=True, config=MONITORED + 'mqtt { listen: "127.0.0.1:-1" }')
    nc = await connect(server)

    def run(*words):
        return good(thebes(*words, "--server", server.url(), "--timeout", "30s"))

    run("station", "add", "clicks", "--acks", "early")
    run("station", "add", "input")
    run("flow", "add", "copy", "--from", "input", "--to", "clicks")
    await nc.jetstream(timeout=30).add_stream(name="S", subjects=["s"], metadata=EARLY)
    assert "error" not in await request(nc, "STREAM.CREATE.B", {"name": "B", "subjects": ["b"], "metadata": EARLY, "allow_atomic": True})

    run("produce", "input", "through the flow")
    await eventually(lambda: stream_info(nc, "clicks$1"), lambda info: info["state"]["messages"] == 1, "the output of the flow")
    mqtt_publish(server, b"s")
    batch = {"Nats-Batch-Id": "one", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}
    assert json.loads((await nc.request("b", b"x", headers=batch, timeout=30)).data)["seq"] == 1
    assert (await stream_info(nc))["state"]["messages"] == 1 and counter(server) == 0

    run("produce", "clicks", "by the command")
    assert counter(server) == 1
    assert Web(server).post("stations/clicks/messages", data=b"by REST").json["seq"] == 3
    assert counter(server) == 2


async def test_replies_wait_when_too_much_is_not_synced_and_a_crash_loses_no_more(make_server, connect, disk):
    server = make_server(jetstream=True, config=MONITORED, env=disk.env)
    nc = await connect(server, allow_reconnect=False)
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"], metadata=EARLY)
    await js.publish("s", b"synced")
    await stream_info(nc)

    with disk.hanging():
        acks = await nc.subscribe(nc.new_inbox())
        for _ in range(24):
            await nc.publish("s", bytes(256 * 1024), reply=acks.subject)
        await nc.flush(30)
        until(lambda: counter(server, "early_acks_paused"), "the limit")
        await nc.flush(30)
        assert 1 <= acks.pending_msgs <= 16  # 4 MiB
        server.kill()

    nc = await connect(server.start())
    last_seq = (await stream_info(nc))["state"]["last_seq"]
    assert 1 <= last_seq < 25 and (await nc.jetstream(timeout=30).get_msg("S", 1)).data == b"synced"
    assert (await nc.jetstream(timeout=30).publish("s", b"next")).seq == last_seq + 1


async def test_a_stop_waits_for_the_disk_and_loses_nothing(make_server, connect, disk):
    server = make_server(jetstream=True, env=disk.env)
    js = (await connect(server, allow_reconnect=False)).jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"], metadata=EARLY)
    await js.add_stream(name="T", subjects=["t"], metadata=EARLY)

    with disk.hanging():
        await js.publish("s", b"being written")
        await js.publish("t", b"only in memory")
        server.process.terminate()
        until(lambda: "Initiating Shutdown" in server.log_text(), "the begin of the stop")
    assert server.stop() == 0

    nc = await connect(server.start())
    assert (await read_all(nc, "S"), await read_all(nc, "T")) == ({1: "being written"}, {1: "only in memory"})


async def test_a_replicated_memory_stream_replies_while_all_disks_hang_and_outlives_a_restart(make_server, connect, disk):
    nodes = Nodes(lambda **options: make_server(env=disk.env, **options)).start()
    nc = await connect(nodes[0], allow_reconnect=False)
    js = nc.jetstream(timeout=60)
    for name in ("S", "station$1"):
        await js.add_stream(name=name, storage="memory", num_replicas=3)
        await all_current(nc, name)

    with disk.hanging():
        waiting = await ask_later(nc, "station$1", b"synced")
        assert (await js.publish("S", b"early")).seq == 1
        assert await has_no_answer(nc, waiting)
    assert (await answer_of(waiting))["seq"] == 1 and (await stream_info(nc))["state"]["messages"] == 1

    for node in nodes.nodes:
        node.kill()
    nc = await connect(nodes.ready([node.start() for node in nodes.nodes])[0])
    assert await read_all(nc) == {1: "early"} and (await stream_info(nc))["thebes_acks"] == "early"


async def test_three_replicas_reply_early_at_every_node_and_survive_the_leaders_crash(make_server, connect):
    nodes = Nodes(make_server).start()
    routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in nodes.ports)
    edge = make_server(config=f'server_name: edge\ncluster {{ name: c, listen: "127.0.0.1:{free_port()}", routes: [{routes}] }}')
    until(lambda: "Clients of this node can use JetStream" in edge.log_text(), "an upstream")
    nc = await connect(nodes[1])
    await nc.jetstream(timeout=60).add_stream(name="S", subjects=["s"], num_replicas=3, metadata=EARLY)
    await lead_at(nc, "n0")
    await all_current(nc)

    acked = {}
    for node in (nodes[0], edge, nodes[1]):
        js, before = (await connect(node, allow_reconnect=False)).jetstream(timeout=30), counter(nodes[0])

        async def publish_more(js=js):
            for _ in range(20):
                text = f"message {len(acked)}"
                acked[(await js.publish("s", text.encode())).seq] = text
            return counter(nodes[0])
        await eventually(publish_more, lambda count, before=before: count > before, "an early acknowledgement")

    await nc.jetstream(timeout=60).add_consumer("S", durable_name="g")
    for _ in range(10):
        seq = (await nc.jetstream(timeout=30).publish("s", b"listed")).seq
        acked[seq] = "listed"
        assert (await request(nc, "CONSUMER.LIST.S"))["consumers"][0]["num_pending"] == len(acked)

    nodes[0].kill()
    assert await leader_of(nc) != "n0"
    assert await read_all(nc) == acked


async def test_a_backup_and_a_switch_of_regions_have_every_acknowledged_message(make_server, connect, tmp_path):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    await east.add("E", metadata=EARLY)
    await west.follow(east)
    acked = []

    async def publish_until_refused():
        while "error" not in (ack := json.loads((await east.nc.request("E.x", b"x", timeout=60)).data)):
            acked.append(ack["seq"])
            await asyncio.sleep(0.001)

    async def acked_count():
        return len(acked)

    publisher = asyncio.create_task(publish_until_refused())
    before_backup = await eventually(acked_count, lambda count: count >= 20, "some messages")
    good(await asyncio.to_thread(east.run, "backup", tmp_path / "saved"))
    await west.promote()
    await publisher
    assert (await west.do("STREAM.INFO.E"))["state"]["last_seq"] == acked[-1]
    await become_equal(west, east, "E")

    fresh = make_server(jetstream=True)
    good(thebes("restore", tmp_path / "saved", "--server", fresh.url(), "--timeout", "30s"))
    assert (await stream_info(await connect(fresh), "E"))["state"]["last_seq"] >= before_backup
