# SPDX-License-Identifier: Apache-2.0
"""Acks and start sequences that name a message of the history which a stream has lost do not apply to the one that has its sequence now."""
import signal
import subprocess
import time

import nats
import pytest

from support.cli_run import environment, good, thebes
from support.harness import binary_under_test, free_port, nth_seq, until
from support.leaf_sites import Sites
from support.mirroring import add, fill, holds, info_when, numbers
from support.replicas import request
from support.shifted_clock import Clock
from support.store_copies import put_back, save
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

SMALL = "journal { slot_size: 1MB, slot_count: 4 }"
HOUR_NS = 3600 * 10**9


async def add_queue(nc, ack_policy="explicit", **config):
    await add(nc, "S", subjects=["s"], metadata={"thebes.dead_letters": "on"}, **config)
    answer = await request(nc, "CONSUMER.CREATE.S.w", {"stream_name": "S", "config": {"durable_name": "w", "ack_policy": ack_policy, "ack_wait": HOUR_NS}})
    assert "error" not in answer, answer


async def take(nc, count):
    """Returns the subjects for the acks of so many jobs."""
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", str(count).encode(), reply=inbox.subject)
    return [(await inbox.next_msg(timeout=60)).reply for _ in range(count)]


async def is_refused(nc, subject, word=b"+ACK"):
    try:
        await nc.request(subject, word, timeout=60)
    except nats.errors.NoRespondersError:
        return True
    return False


async def unacknowledged(nc):
    return (await request(nc, "CONSUMER.INFO.S.w"))["num_ack_pending"]


# ---- acks ----


@pytest.mark.parametrize("ack_policy, restarts, clock_step", [("explicit", False, 0), ("all", True, 0), ("explicit", False, 3600), ("explicit", True, 3600)])
async def test_an_ack_of_a_lost_job_does_not_end_the_new_one(make_server, connect, tmp_path, ack_policy, restarts, clock_step):
    clock = Clock(tmp_path / "clock", clock_step)
    server = make_server(jetstream=True, config=SMALL, env=clock.env)
    await add_queue(nc := await connect(server), ack_policy, retention="interest")
    await fill(nc, "s", [0])
    shared, = await take(nc, 1)
    save(server)
    await fill(nc := await connect(server.start()), "s", range(100, 103))
    lost = await take(nc, 3)
    put_back(server)
    clock.shift(0)
    await fill(nc := await connect(server.start()), "s", range(200, 203))
    assert not await is_refused(nc, shared)
    new = await take(nc, 3)
    if restarts:  # the next leader has not delivered them
        assert server.stop() == 0
        nc = await connect(server.start())

    assert not await is_refused(nc, new[0], b"+WPI")
    for word in b"+ACK", b"+TERM", b"-NAK", b"+WPI":
        assert await is_refused(nc, lost[-1], word)
    assert await unacknowledged(nc) == 3
    await holds(nc, "S", 3)
    for subject in new:
        assert not await is_refused(nc, subject)
    await holds(nc, "S", 0)


async def test_an_ack_from_an_earlier_stream_of_the_name_leaves_the_dead_letter(make_server, connect):
    server = make_server(jetstream=True, config=SMALL)
    await add_queue(nc := await connect(server))
    await fill(nc, "s", [1])
    old, = await take(nc, 1)
    await request(nc, "STREAM.DELETE.S")
    await add_queue(nc)
    await fill(nc, "s", [2])
    new, = await take(nc, 1)
    assert not await is_refused(nc, new, b"+TERM")

    def letters():
        return good(thebes("dls", "ls", "S", "--json", "--server", server.url())).count('"seq"')

    assert await is_refused(nc, old)
    assert letters() == 1
    assert not await is_refused(nc, new)
    assert letters() == 0


async def test_acks_whose_subject_a_program_has_made_count(make_server, connect):
    await add_queue(nc := await connect(make_server(jetstream=True, config=SMALL)))
    await fill(nc, "s", range(4))
    await take(nc, 4)
    for number, made_up in enumerate((0, 1, int(time.time()), time.time_ns()), 1):
        assert not await is_refused(nc, f"$JS.ACK.S.w.1.{nth_seq(number)}.{number}.{made_up}.0")
    assert await unacknowledged(nc) == 0


async def test_rest_names_a_handle_of_the_lost_history(make_server, connect):
    server = make_server(*WEB, jetstream=True, config=SMALL)
    await add_queue(await connect(server))
    save(server)
    handles = []
    for number in 100, 200:
        put_back(server)
        await fill(await connect(server.start()), "s", [number])
        handles += [m["handle"] for m in Web(server).post("stations/S/groups/w/consume", json={"wait": "60s"}).json["messages"]]
    answer = Web(server).post("stations/S/groups/w/ack", json={"handles": handles})
    assert answer.status == 409 and "no longer has this message" in answer.message
    assert [result["success"] for result in answer.json["results"]] == [False, True]


# ---- start sequences ----


@pytest.mark.parametrize("retention, start", [("limits", 8), ("limits", 11), ("workqueue", 8)])
async def test_a_source_applies_its_start_once(make_server, connect, retention, start):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub")
    edge = sites.spoke("thebes", hub, name="edge", domain="edge")
    await add(at_edge := await connect(edge), "S", subjects=["s"], retention=retention)
    await fill(at_edge, "s", range(1, 4))
    save(edge)
    await fill(await connect(edge.start()), "s", range(4, 11))
    await add(at_hub := await connect(hub), "ALL", sources=[{"name": "S", "external": {"api": "$JS.edge.API"}, "opt_start_seq": nth_seq(start)}])
    await info_when(at_hub, "ALL", lambda info: info["sources"][0]["up_to_date"] and info["state"]["messages"] == 11 - start, "the first copy")
    put_back(edge)
    await fill(await connect(edge.start()), "s", range(100, 110))
    await holds(at_hub, "ALL", 21 - start)
    assert await numbers(at_hub, "ALL") == [*range(start, 11), *range(100, 110)]


@pytest.mark.parametrize("is_paused", [False, True])
async def test_a_flow_applies_its_start_once(make_server, connect, tmp_path, is_paused):
    server = make_server(jetstream=True, config=SMALL)

    def run(*words):
        good(thebes(*words, "--server", server.url()))

    nc = await connect(server)
    for name in "S", "OUT":
        await add(nc, name, subjects=[name.lower()])
    await fill(nc, "s", range(1, 4))
    run("backup", tmp_path / "backup")
    await fill(nc, "s", range(4, 11))
    run("flow", "add", "copy", "--from", "S", "--to", "OUT", "--start", str(nth_seq(8)))
    await holds(nc, "OUT", 3)
    if is_paused:
        run("flow", "pause", "copy")
    run("station", "rm", "S", "-y")
    run("restore", tmp_path / "backup", "--station", "S")
    await fill(nc, "s", range(100, 110))
    run("flow", "resume", "copy", "--accept-loss")
    await holds(nc, "OUT", 13)
    assert await numbers(nc, "OUT") == [8, 9, 10, *range(100, 110)]


# ---- readers without a group ----


async def test_tail_shows_the_new_messages_although_they_have_passed_its_position(make_server, connect, tmp_path):
    server = make_server("-p", str(port := free_port()), jetstream=True, config=SMALL)
    await add(nc := await connect(server), "S", subjects=["s"])
    await fill(nc, "s", range(2))
    save(server)
    await fill(await connect(server.start()), "s", range(100, 103))
    printed = tmp_path / "printed"
    with printed.open("w") as output:
        reader = subprocess.Popen([binary_under_test(), "tail", "S", "-f", "--server", f"nats://127.0.0.1:{port}"], stdout=output, env=environment())
    try:
        until(lambda: len(printed.read_text().split()) == 5, "the first messages")
        reader.send_signal(signal.SIGSTOP)
        put_back(server)
        await fill(await connect(server.start()), "s", range(200, 205))
        reader.send_signal(signal.SIGCONT)
        until(lambda: "204" in printed.read_text(), "the last message")
    finally:
        reader.kill()
        reader.wait()
    assert list(map(int, printed.read_text().split())) == [0, 1, *range(100, 103), *range(200, 205)]
