# SPDX-License-Identifier: Apache-2.0
"""The commands of docs/operate/moving.md, from nats-server to Thebes."""
import asyncio
import json
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest

from support.cli_run import bad, environment, good, lines, thebes
from support.harness import binary_under_test, eventually, nth_seq, until
from support.leaf_sites import Sites, leafs, remotes, settle
from support.mirroring import add, contents, fill, holds, info_when, numbers, reaches
from support.replicas import Nodes, request, stream_info

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

MIRROR, SWITCH = re.findall(r"```sh\n(.*?)```", (Path(__file__).parents[3] / "docs/operate/moving.md").read_text(), re.S)


class Move:
    async def start(self, make_server, connect, kind="nats", is_cluster=False):
        sites = Sites(make_server)
        old = sites.hub(kind, domain="old")
        if is_cluster:
            nodes = Nodes(make_server, config=f"jetstream {{ domain: new }}\nleafnodes {{ {remotes(old)} }}").start()
            until(lambda: len(leafs(old)) == 3, "three leaf connections")
        self.server = nodes[1] if is_cluster else sites.spoke("thebes", old, domain="new")
        self.old, self.new = await connect(old), await connect(self.server)
        await settle(self.new, self.old)
        return self

    async def shell(self, script):
        settings = {"PATH": f"{binary_under_test().parent}:/usr/bin:/bin", "THEBES_URL": self.server.url()}
        done = await asyncio.to_thread(subprocess.run, ["bash", "-ec", script], env=environment(settings), capture_output=True, text=True, timeout=400)
        assert done.returncode == 0, done.stdout + done.stderr

    async def run(self, *words, domain="old"):
        return await asyncio.to_thread(thebes, "move", *words, "--origin-domain", domain, "--server", self.server.url(), "--timeout", "30s", timeout=400)


async def declare(nc, stream, name, **config):
    config = {"durable_name": name, "ack_policy": "explicit", **config}
    answer = await request(nc, f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config}, timeout=30)
    assert "error" not in answer, answer
    return answer


async def take(nc, stream, name, count, acks=True):
    inbox = nc.new_inbox()
    sub = await nc.subscribe(inbox)
    await nc.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}", b"%d" % count, reply=inbox)
    messages = [await sub.next_msg(timeout=30) for _ in range(count)]
    await sub.unsubscribe()
    for message in messages if acks else ():
        await message.ack_sync(timeout=30)
    return [int(message.data) for message in messages]


async def send(nc, subject, payload=b"", **headers):
    answer = json.loads((await nc.request(subject, payload, headers={f"Nats-{k.replace('_', '-')}": v for k, v in headers.items()}, timeout=30)).data)
    assert "error" not in answer, answer
    return answer


async def settings(nc, name):
    config = (await stream_info(nc, name))["config"]
    return {key: value for key, value in config.items() if value and key != "metadata"}, [key for key in config.get("metadata", {}) if key[0] != "_"]


@pytest.mark.parametrize("kind", ["thebes", "nats", pytest.param("nats-2.10", marks=pytest.mark.bulk)])
async def test_the_page_moves_streams_queues_buckets_and_consumers(make_server, connect, kind):
    move = await Move().start(make_server, connect, kind)
    old, new = move.old, move.new
    nth = nth_seq if kind == "thebes" else int
    await add(old, "ORDERS", subjects=["orders.*"], max_msgs=5000, republish={"src": "orders.>", "dest": "seen.>"})
    await add(old, "WORK", subjects=["work"], retention="workqueue")
    await add(old, "EVENTS", subjects=["events"], retention="interest")
    await fill(old, "orders.a", range(1, 11))
    consumers = {("ORDERS", "half"): {}, ("ORDERS", "new"): {"deliver_policy": "new"}, ("ORDERS", "unsure"): {"deliver_policy": "new"},
                 ("ORDERS", "last"): {"deliver_policy": "last_per_subject", "filter_subject": "orders.*"},
                 ("ORDERS", "timed"): {"deliver_policy": "by_start_time", "opt_start_time": "2020-01-01T00:00:00Z"},
                 ("ORDERS", "push"): {"deliver_subject": "pushed"}, ("WORK", "w"): {}, ("EVENTS", "fast"): {}, ("EVENTS", "slow"): {}}
    for key, config in consumers.items():
        await declare(old, *key, **config)
    await fill(old, "work", range(1, 6))
    await fill(old, "events", range(1, 6))
    bucket, files = await old.jetstream().create_key_value(bucket="cfg", history=3), await old.jetstream().create_object_store("files")
    for name in "kept", "gone":
        await bucket.put(name, b"1")
        await files.put(name, name.encode())
    before = {name: await settings(old, name) for name in ("ORDERS", "WORK", "EVENTS", "KV_cfg", "OBJ_files")}
    await move.shell(MIRROR)

    await reaches(new, "ORDERS", nth(10))
    await reaches(new, "OBJ_files", nth(4))
    await fill(old, "orders.a", range(11, 21))
    for key, count in (("ORDERS", "half"), 5), (("ORDERS", "timed"), 2), (("WORK", "w"), 1), (("EVENTS", "fast"), 3), (("EVENTS", "slow"), 1):
        await take(old, *key, count)
    await take(old, "ORDERS", "unsure", 1, acks=False)
    for seq in map(nth, (1, 7, 20)):
        assert (await request(old, "STREAM.MSG.DELETE.ORDERS", {"seq": seq, "no_erase": True}))["success"]
    await bucket.purge("gone")
    await files.delete("gone")
    await move.shell(SWITCH)

    for name, expected in before.items():
        assert await settings(new, name) == expected
    for name in "ORDERS", "KV_cfg", "OBJ_files":
        assert await contents(new, name) == await contents(old, name)
        assert (await stream_info(old, name))["config"]["subjects"] == [f"moved.{name}"]
    pending = {name: (await declare(new, stream, name, **config))["num_pending"] for (stream, name), config in consumers.items()}
    assert pending == {"half": 13, "new": 9, "unsure": 17 if kind == "nats-2.10" else 9, "last": 10, "timed": 16, "push": 17, "w": 4, "fast": 2, "slow": 4}
    assert "push" not in (await request(old, "CONSUMER.NAMES.ORDERS"))["consumers"]
    assert (await take(new, "ORDERS", "half", 2), await take(new, "WORK", "w", 4)) == ([6, 8], [2, 3, 4, 5])
    assert (await take(new, "EVENTS", "fast", 2), await take(new, "EVENTS", "slow", 4)) == ([4, 5], [2, 3, 4, 5])
    await holds(new, "WORK", 0)
    await holds(new, "EVENTS", 0)
    assert (await new.jetstream().publish("orders.a", b"21", timeout=30)).seq == nth(21)
    bucket, files = await new.jetstream().key_value("cfg"), await new.jetstream().object_store("files")
    assert (await bucket.update("kept", b"2", last=nth(1)), (await files.get("kept")).data) == (nth(4), b"kept")


@pytest.mark.bulk
@pytest.mark.parametrize("kind", ["nats", "nats-2.10"])
async def test_mirrors_and_sources_continue_from_their_moved_origin(make_server, connect, kind):
    move = await Move().start(make_server, connect, kind)
    old, new = move.old, move.new
    await add(old, "ORDERS", subjects=["orders.*"], max_msgs=3)
    await add(old, "COPY", mirror={"name": "ORDERS"})
    await add(old, "ALL", sources=[{"name": "ORDERS"}])
    await add(old, "DRAINED", sources=[{"name": "ORDERS"}])
    for number in range(1, 6):
        await fill(old, "orders.a", [number])
        for name in "COPY", "ALL", "DRAINED":
            await reaches(old, name, number)
    await request(old, "STREAM.PURGE.DRAINED")
    before = {name: await settings(old, name) for name in ("COPY", "ALL", "DRAINED")}
    await move.shell(MIRROR)
    bad(await move.run("switch", "COPY"), 1, "it copies ORDERS: switch that first")
    await move.shell(SWITCH)
    await fill(new, "orders.a", [6])
    for name, expected in ("COPY", [1, 2, 3, 4, 5, 6]), ("ALL", [1, 2, 3, 4, 5, 6]), ("DRAINED", [6]):
        await reaches(new, name, 6)
        assert (await numbers(new, name), await settings(new, name)) == (expected, before[name])


@pytest.mark.bulk
async def test_schedules_counters_and_unusual_streams_move(make_server, connect):
    move = await Move().start(make_server, connect)
    old, new = move.old, move.new
    await add(old, "ORDERS", subjects=["s.>"], allow_msg_schedules=True, max_age=3600 * 10**9)
    await add(old, "HITS", subjects=["hits"], allow_msg_counter=True)
    await add(old, "ASYNC", subjects=["async"], persist_mode="async")
    await add(old, "LATE", subjects=["late"], first_seq=1000)
    await add(old, "EMPTY", subjects=["empty"])
    await add(old, "MAPPED", subjects=["in.>"], subject_transform={"src": "in.>", "dest": "out.>"})
    await add(old, "MANY", subjects=["many"])
    sealed = (await add(old, "SEALED", subjects=["sealed"]))["config"]
    for subject in "sealed", "async", "in.a":
        await fill(old, subject, [1])
    await fill(old, "many", range(3000))
    assert "error" not in await request(old, "STREAM.UPDATE.SEALED", sealed | {"sealed": True})
    await send(old, "hits", Incr="+5")
    for name, schedule in ("tick", "@every 1s"), ("far", "@at 2100-01-01T00:00:00Z"), ("past", "@at 2020-01-01T00:00:00Z"):
        await send(old, f"s.{name}", Schedule=schedule, Schedule_Target=f"s.out.{name}")
    before = {name: await settings(old, name) for name in (await request(old, "STREAM.NAMES"))["streams"]}
    await move.shell(MIRROR)
    await holds(new, "MANY", 3000)
    await request(old, "STREAM.MSG.DELETE.MANY", {"seq": 2500})
    await move.shell(SWITCH)

    assert {name: await settings(new, name) for name in before} == before
    end = (await stream_info(old, "ORDERS"))["state"]["last_seq"]
    await info_when(new, "ORDERS", lambda info: info["state"]["last_seq"] >= end + 2, "two firings")
    assert (await stream_info(old, "ORDERS"))["state"]["last_seq"] == end
    assert [row["subject"] for row in (await request(new, "THEBES.SCHEDULE.LIST.ORDERS"))["schedules"]] == ["s.tick", "s.far"]
    assert [message[2] for message in await contents(new, "ORDERS")].count("s.out.past") == 1
    assert ((await send(new, "hits", Incr="+1"))["val"], (await send(new, "late", Msg_Id="a"))["seq"]) == ("6", 1000)
    assert await numbers(new, "MANY") == [n for n in range(3000) if n != 2499]


@pytest.mark.bulk
async def test_streams_move_to_three_replicas(make_server, connect):
    move = await Move().start(make_server, connect, is_cluster=True)
    old, new = move.old, move.new
    names = {"LOG": "limits", "EVENTS": "interest", "WORK": "workqueue"}
    for name, retention in names.items():
        await add(old, name, retention=retention)
        await declare(old, name, "c", deliver_policy="all" if name == "WORK" else "new")
        await fill(old, name, range(1, 6))
    good(await move.run("mirror", "--replicas", 3))
    for name in names:
        await take(old, name, "c", 2)
        await request(old, f"STREAM.MSG.DELETE.{name}", {"seq": 4})
    good(await move.run("switch", "--replicas", 3))
    for name, retention in names.items():
        config = (await stream_info(new, name))["config"]
        assert (config["retention"], config["num_replicas"], await take(new, name, "c", 2)) == (retention, 3, [3, 5])


@pytest.mark.bulk
async def test_a_failed_step_stops_the_move_and_a_repeat_continues(make_server, connect):
    move = await Move().start(make_server, connect)
    old, new = move.old, move.new
    await add(old, "FULL", subjects=["full"], max_msgs=3)
    await add(old, "TAKEN", subjects=["old"])
    await add(new, "TAKEN", subjects=["new"])
    await declare(old, "FULL", "push", deliver_subject="pushed")
    await fill(old, "full", [1, 2, 3])
    bad(await move.run("mirror", domain="other"), 1, "$JS.other.API.STREAM.NAMES does not answer")
    bad(await move.run("mirror"), 1, "the move of TAKEN has stopped: Thebes has another stream with this name")
    await reaches(new, "FULL", 3)
    await request(old, "STREAM.MSG.DELETE.FULL", {"seq": 2})
    await fill(old, "full", [4])

    sub = await old.subscribe("pushed")
    await sub.next_msg(timeout=30)
    bad(await move.run("switch", "FULL"), 1, "its consumer push has a client")
    await sub.unsubscribe()
    await eventually(lambda: request(old, "CONSUMER.INFO.FULL.push"), lambda info: not info.get("push_bound"), "no subscriber")
    bad(await move.run("switch", "FULL"), 1, "its mirror lacks message 1")
    good(thebes("station", "rm", "--exact", "FULL", "-y", "--server", move.server.url()))
    for _ in range(2):
        assert lines(await move.run("switch", "FULL", "--json")) == [{"stream": "FULL", "state": "moved"}]
    assert (await numbers(new, "FULL"), (await stream_info(new, "FULL"))["config"]["subjects"]) == ([1, 3, 4], ["full"])


@pytest.mark.parametrize("kind", ["nats", pytest.param("nats-2.10", marks=pytest.mark.bulk)])
async def test_streams_with_limits_for_consumers_move(make_server, connect, kind):
    move = await Move().start(make_server, connect, kind)
    limits = {"max_ack_pending": 500, "inactive_threshold": 9 * 10**9}
    streams = {"BOTH": {"consumer_limits": limits}, "QUEUE": {"consumer_limits": limits, "retention": "workqueue"}, "FULL": {"max_consumers": 1}}
    for name, config in streams.items():
        await add(move.old, name, subjects=[name], **config)
        await fill(move.old, name, range(5))
    await declare(move.old, "FULL", "c")
    if kind == "nats-2.10":  # it counts the consumers of mirrors
        bad(await move.run("mirror", "FULL"), 1, "max_consumers")
        await add(move.old, "FULL_QUEUE", max_consumers=1, retention="workqueue")
        await declare(move.old, "FULL_QUEUE", "c")
        bad(await move.run("mirror", "FULL_QUEUE"), 1, "max_consumers")
        await request(move.old, "CONSUMER.DELETE.FULL.c")
    good(await move.run("mirror", *streams))
    assert (await stream_info(move.old, "QUEUE"))["state"]["messages"] == 5
    for name in "BOTH", "FULL":
        await holds(move.new, name, 5)
        assert (await request(move.old, f"STREAM.MSG.DELETE.{name}", {"seq": 3, "no_erase": True}))["success"]
    good(await move.run("switch", *streams))
    assert [await numbers(move.new, "BOTH"), (await stream_info(move.new, "FULL"))["state"]["messages"]] == [[0, 1, 3, 4], 4]
    await holds(move.new, "QUEUE", 5)


async def test_the_mirror_of_an_interrupted_move_of_a_work_queue_is_not_removed(make_server: Any, connect: Any) -> None:
    move = await Move().start(make_server, connect)
    for name, retention in ("WORK", "workqueue"), ("LOG", "limits"):
        await add(move.old, name, subjects=[name], retention=retention)
        await fill(move.old, name, [1, 2])
        origin = {"name": name, "external": {"api": "$JS.old.API"}}
        await add(move.new, name, retention=retention, mirror=origin, metadata={"moving.from": "old"})
        await holds(move.new, name, 2)
    await holds(move.old, "WORK", 0)

    def station(verb: str, name: str) -> tuple[int, str, str]:
        return thebes("station", verb, "--exact", name, "-y", "--server", move.server.url())

    good(station("rm", "LOG"))
    bad(station("rm", "WORK"), 1, "WORK has the only copy of the messages")
    await holds(move.new, "WORK", 2)
    good(station("purge", "WORK"))
    good(station("rm", "WORK"))
