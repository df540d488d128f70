# SPDX-License-Identifier: Apache-2.0
"""`thebes station recover` for streams whose replicas all lack the same messages, so that none of them can lead."""
import asyncio
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import eventually, until
from support.replicas import Nodes, all_current, lead_at, read_all, request, stream_info, wipe
from support.store_bytes import filler
from support.web_client import Web
from test_repair import files_with, flip, text

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]
COUNT = 20
CONFIG = """web { listen: "127.0.0.1:-1" }
scrub { enabled: false, rate: 64MB }
system_account: SYS
accounts {
    SYS { users: [{user: root, password: secret}] }
    shop { jetstream: enabled, users: [{user: ann, password: secret}] }
    other { jetstream: enabled, users: [{user: bob, password: secret}] } }"""


def cli(node, *words, user="ann", **how):
    return thebes(*words, "--server", node.url(user, "secret"), "--timeout", "30s", timeout=120, **how)


def refusal(result):
    bad(result, 1)
    return result[2]


async def fill(nc, nodes, streams):
    """The payloads of the streams have the numbers from 1, 101, 201… on. Waits until they are in the segments of the nodes."""
    js = nc.jetstream(timeout=60)
    for i, stream in enumerate(streams):
        subject = (await stream_info(nc, stream))["config"]["subjects"][0]
        for seq in range(1, COUNT + 1):
            await js.publish(subject, text(100 * i + seq).encode())
    await js.add_stream(name="FILLER", subjects=["filler"], num_replicas=3, max_msgs=1)

    async def fill_journal():
        await asyncio.gather(*[js.publish("filler", filler(50_000)) for _ in range(4)])
        return [files_with(node, 100 * i + COUNT, ".seg") for node in nodes for i in range(len(streams))]
    await eventually(fill_journal, all, "the messages in segments")


def damage(nodes, streams, *numbers):
    for node in nodes:
        for number in numbers:
            flip(node, number)
    good(cli(nodes[0], "scrub", "start", user="root"))
    until(lambda: all(f"{stream} of account shop: cannot be repaired now" in node.log_text() for node in nodes for stream in streams), "the failed repairs")


async def test_a_station_goes_on_without_the_messages_that_no_replica_has(make_server, connect):
    three = Nodes(make_server, config=CONFIG).start()
    nc = await connect(three[0], url=three[0].url("ann", "secret"))
    streams = ["jobs$1", "jobs$2"]
    good(cli(three[0], "station", "add", "jobs", "--partitions", "2", "--replicas", "3"))
    await fill(nc, three.nodes, streams)
    js = nc.jetstream(timeout=60)
    reader = await js.pull_subscribe("", "reader", stream="jobs$2")
    for _ in range(3):
        await (await reader.fetch(1, timeout=60))[0].ack_sync(timeout=60)
    assert "is not in doubt" in refusal(cli(three[1], "station", "recover", "jobs"))
    damage(three.nodes, ["jobs$2"], 105, 106, 115)

    for node in three:
        code, out, err = cli(node, "station", "recover", "jobs")
        assert code == 1 and "nothing was changed" in err and "jobs$1" not in out, err
        assert "(stream jobs$2) is damaged and has no leader" in out
        assert "  lost         3 messages: sequences 5 to 6, 15\n  kept         17 messages\n" in out
    assert "there is no station jobs" in refusal(cli(three[0], "station", "recover", "jobs", "--accept-loss", user="bob"))
    assert (await request(nc, "THEBES.STREAM.RECOVER.jobs$2"))["error"]["description"].endswith("accept_loss must be true")

    assert three[2].stop() == 0
    assert "node n2 does not answer" in refusal(cli(three[0], "station", "recover", "jobs", "--accept-loss"))
    three[2].start()
    await stream_info(nc, "jobs$1")
    _, out, _ = until(lambda: (result := cli(three[1], "station", "recover", "jobs", "--json"))[1] and result, "the return of n2")
    assert json.loads(out)["lost_ranges"] == [{"first": 5, "last": 6}, {"first": 15, "last": 15}]

    out = good(cli(three[1], "station", "recover", "jobs", "--accept-loss"))
    assert "3 messages: sequences 5 to 6, 15" in out and out.endswith("is in service again, the next sequence is 21\n")
    subject = (await stream_info(nc, "jobs$2"))["config"]["subjects"][0]
    assert (await js.publish(subject, text(121).encode())).seq == 21
    kept = [seq for seq in range(1, 22) if seq not in (5, 6, 15)]
    assert [(await reader.fetch(1, timeout=60))[0].metadata.sequence.stream for _ in kept[3:]] == kept[3:]
    await all_current(nc, "jobs$2")
    three.ready()
    for name in ("n0", "n1", "n2"):
        await lead_at(nc, name, "jobs$2")
        assert await read_all(nc, "jobs$2") == {seq: text(100 + seq) for seq in kept}
    assert "".join(node.log_text() for node in three).count("jobs$2: an operator accepts the loss of 3 messages (sequences 5 to 6, 15)") == 1

    def recoveries():
        return [entry for entry in map(json.loads, good(cli(three[0], "audit", "jobs", "--json")).splitlines()) if entry["action"] == "recover"]
    (entry,) = until(recoveries, "the entry of the audit log")
    assert (entry["user"], entry["details"]) == ("ann", "lost 3, next_seq 21")


async def test_a_node_without_a_replica_recovers_a_plain_stream_over_rest(make_server, connect):
    three = Nodes(make_server, config=CONFIG).start()
    nc = await connect(three[0], url=three[0].url("ann", "secret"))
    await nc.jetstream(timeout=60).add_stream(name="S", subjects=["s"], num_replicas=2)
    cluster = (await all_current(nc, replicas=2))["cluster"]
    holders = [three[cluster["leader"]], three[cluster["replicas"][0]["name"]]]
    await fill(nc, holders, ["S"])
    damage(holders, ["S"], 7)
    web = Web(next(node for node in three if node not in holders), "ann", "secret")
    loss = {"stream": "S", "lost": 1, "lost_ranges": [{"first": 7, "last": 7}], "kept": COUNT - 1}
    (report,) = web.post("stations/S/recover").json["partitions"]
    assert report.items() >= loss.items() and "next_seq" not in report
    (result,) = web.post("stations/S/recover", json={"accept_loss": True}).json["partitions"]
    assert result.items() >= (loss | {"next_seq": COUNT + 1}).items()
    await all_current(nc, replicas=2)
    assert await read_all(nc) == {seq: text(seq) for seq in range(1, COUNT + 1) if seq != 7}
    assert web.post("stations/S/recover").json["partitions"] == []


async def test_a_lost_majority_is_left_to_the_system_account(make_server, connect):
    three = Nodes(make_server, config=CONFIG).start()
    nc = await connect(three[0], url=three[0].url("ann", "secret"))
    await nc.jetstream(timeout=60).add_stream(name="S", subjects=["s"], num_replicas=2)
    lost = three[(await all_current(nc, replicas=2))["cluster"]["leader"]]
    lost.kill()
    wipe(lost)
    lost.start()
    asked = three.others(lost)[0]
    until(lambda: "the extent of the loss is unknown" in refusal(cli(asked, "station", "recover", "S", "--accept-loss")), "the refusal")
    assert "Stream S of account shop can continue" in cli(asked, "cluster", "recover", user="root")[1]
