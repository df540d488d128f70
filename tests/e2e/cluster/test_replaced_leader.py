# SPDX-License-Identifier: Apache-2.0
"""A leader that is paused, or whose disk hangs, is replaced, and answers nothing from its old state."""
import asyncio
import json
import signal
from pathlib import Path

import pytest

from support.cli_run import thebes
from support.harness import eventually, until
from support.hostile_schemas import compiled
from support.replicas import Nodes, lead_at, leader_of, publish, request, trouble

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


async def test_a_leader_that_wakes_from_a_pause_gives_no_old_answer_and_no_finished_job(make_server, connect):
    three = Nodes(make_server).start()
    here, there = await connect(three[0]), await connect(three[1])
    await there.jetstream(timeout=60).add_stream(name="S", subjects=["s.*"], num_replicas=3, allow_direct=True)
    await lead_at(there, "n0")
    config = {"durable_name": "C", "ack_policy": "explicit"}
    assert "error" not in await request(there, "CONSUMER.DURABLE.CREATE.S.C", {"stream_name": "S", "config": config})
    await publish(here.jetstream(), "s.a", "old", timeout=20)
    inbox = here.new_inbox()
    answers = await here.subscribe(inbox)
    await here.flush(timeout=60)
    three[0].process.send_signal(signal.SIGSTOP)
    try:
        await publish(there.jetstream(), "s.a", "new")
        worker = await there.jetstream(timeout=60).pull_subscribe_bind("C", "S")
        await (await worker.fetch(1, timeout=60))[0].ack_sync(timeout=60)
        await here.publish("$JS.API.STREAM.MSG.GET.S", b'{"last_by_subj":"s.a"}', reply=inbox)
        await here.publish("$JS.API.STREAM.MSG.GET.S", b'{"seq":2}', reply=inbox)
        await here.publish("$JS.API.DIRECT.GET.S.s.a", b"", reply=inbox)
        await here.publish("$JS.API.STREAM.INFO.S", b"", reply=inbox)
        await here.publish("s.a", b"x", reply=inbox, headers={"Nats-Expected-Last-Sequence": "9"})
        await here.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":1,"no_wait":true}', reply=inbox)
        await asyncio.sleep(0.2)  # lets the client write; without it the test only proves less
    finally:
        three[0].process.send_signal(signal.SIGCONT)
    three.ready()
    await publish(here.jetstream(), "s.b", "afterwards", timeout=20)
    while answers.pending_msgs:
        answer = await answers.next_msg()
        assert answer.data != b"old"
        body = json.loads(answer.data) if answer.data.startswith(b"{") else {}
        assert body.get("message", {}).get("seq", 2) == 2 and body.get("state", {}).get("last_seq", 2) >= 2, body
        assert body.get("error", {}).get("description") not in ("no message found", "wrong last sequence: 1"), body


def nodes_with_switch(make_server, switch):
    """Returns three nodes. The syncs of the first hang while the file `switch` exists."""
    library = compiled("hanging_sync.so", [Path(__file__).parents[1] / "hostile" / "hanging_sync.c"], "-fPIC", "-shared")
    three = Nodes(make_server).start()
    three[0].stop()
    three[0].env = {"LD_PRELOAD": str(library), "HANGING_SYNC_FILE": str(switch), "ASAN_OPTIONS": "verify_asan_link_order=0"}
    three.ready([three[0].start()])
    return three


async def test_a_leader_whose_disk_hangs_says_so_and_hands_over(make_server, connect, tmp_path):
    switch = tmp_path / "hang"
    three = nodes_with_switch(make_server, switch)
    nc = await connect(three[0])
    await nc.jetstream(timeout=60).add_stream(name="S", subjects=["s.*"], num_replicas=3)
    await lead_at(nc, "n0")
    switch.touch()
    try:
        ack = await publish(nc.jetstream(), "s.a", "while it hangs")
        assert ack.seq == 1 and await leader_of(nc) != "n0"
        assert "the disk hangs" in trouble(three[0]) and "the disk hangs" in three[0].log_text()
        three.ready(three.others(three[0]))
    finally:
        switch.unlink()
    three.ready()
    until(lambda: "the disk answers again" in three[0].log_text(), "the log line")
    await lead_at(nc, "n0")
    assert (await publish(nc.jetstream(), "s.a", "afterwards")).seq == 2


async def test_a_node_whose_disk_hangs_is_not_ready_gets_no_new_stream_and_can_be_stopped(make_server, connect, tmp_path):
    switch = tmp_path / "hang"
    three = nodes_with_switch(make_server, switch)
    nc = await connect(three[1])
    await nc.jetstream(timeout=60).add_stream(name="S", subjects=["s.*"], num_replicas=3)
    await lead_at(nc, "n1")
    switch.touch()
    try:
        await publish(nc.jetstream(), "s.a", "stored by the others")

        def knows_it(info):
            hanging = [m["name"] for m in info["cluster"]["members"] if m.get("disk_hangs") and not m["ready"]]
            return hanging == ["n0"] and info["cluster"].get("leader") in ("n1", "n2")
        for client in (nc, await connect(three[2])):
            await eventually(lambda: request(client, "THEBES.CLUSTER.INFO"), knows_it, "the news of the disk")
        code, out, _ = thebes("cluster", "status", "--server", three[1].url(), "--timeout", "30s")
        assert code == 1 and "disk hangs" in out, out
        for name in "ABC":
            assert (await nc.jetstream(timeout=60).add_stream(name=name)).cluster.leader != "n0"
        assert three[0].stop() == 1
        assert "without closing its store: the disk hangs" in three[0].log_text()
    finally:
        switch.unlink()
    three[0].start()
    three.ready()
    await lead_at(nc, "n0")
    assert (await publish(nc.jetstream(), "s.a", "afterwards")).seq == 2
