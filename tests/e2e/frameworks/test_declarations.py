# SPDX-License-Identifier: Apache-2.0
"""What clients send to a queue at each start, and what its workers see."""
import asyncio
import json
from datetime import UTC, datetime

import pytest

from consumers.test_dispatcher import HOUR, SECOND, Jobs, counter, read
from support.cli_run import good
from support.replicas import Nodes, request
from support.web_client import WEB

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


async def queue(make_server, connect, partitions, node_count=1):
    server = Nodes(make_server).start()[0] if node_count > 1 else make_server("-m", "-1", *WEB, jetstream=True)
    jobs = Jobs(server, await connect(server))
    good(jobs.run("station", "add", "jobs", "--queue", "--partitions", partitions, "--replicas", 1, "--ack-wait", "1h"))
    return jobs


async def declare(jobs, action="", **config):
    config = {"durable_name": "workers", "ack_policy": "explicit", **config}
    body = {"stream_name": "jobs", "action": action, "config": config}
    return await request(jobs.nc, "CONSUMER.CREATE.jobs.workers", body)


async def test_declaring_the_stream_changes_nothing(make_server, connect):
    jobs = await queue(make_server, connect, 2)
    before = (await request(jobs.nc, "STREAM.INFO.jobs"))["config"]
    js = jobs.nc.jetstream(timeout=60)
    await js.update_stream((await js.stream_info("jobs")).config)
    for verb in "CREATE", "UPDATE":
        for body in {"name": "jobs"}, {"name": "jobs", "subjects": ["jobs"], "retention": "workqueue"}, before:
            answer = await request(jobs.nc, f"STREAM.{verb}.jobs", body)
            assert answer["config"] == before and answer["type"].endswith(f"stream_{verb.lower()}_response")

        for body, advice in (({"subjects": ["jobs", "jobs.>"]}, "with only the subject jobs"),
                             ({"subjects": [1]}, "with only the subject jobs"),
                             ({"subjects": ["a" + "é" * 50]}, "with only the subject jobs"),
                             ({**before, "description": "new"}, "thebes station set"),
                             ({"name": "other"}, "does not match"),
                             ({"mirror": {"name": "other"}}, "thebes station set"),
                             ({**before, "max_msgs": 5}, "change its max_msgs with `thebes station set`")):
            assert advice in (await request(jobs.nc, f"STREAM.{verb}.jobs", body))["error"]["description"]


async def test_declaring_a_group_changes_only_what_the_program_names(make_server, connect):
    jobs = await queue(make_server, connect, 3)
    own = {"max_ack_pending": 7, "max_waiting": 9, "max_batch": 5, "description": "mail", "metadata": {"team": "a"}}
    assert "error" not in await declare(jobs, **own)
    good(jobs.run("group", "reset", "jobs", "workers", "--since", "1h", "-y"))

    async def configs():
        return [info["config"] for info in await jobs.infos()]

    before = await configs()
    assert all(config["ack_wait"] == HOUR and config["max_ack_pending"] == 7 for config in before)
    defaults = {"ack_wait": 30 * SECOND, "max_ack_pending": 1000, "max_waiting": 512, "max_deliver": -1, "metadata": {},
                "deliver_policy": "all", "replay_policy": "instant", "max_batch": 0, "filter_subject": "jobs"}
    answers = await asyncio.gather(declare(jobs), declare(jobs, "create"), declare(jobs, "update"),
                                   declare(jobs, **defaults), declare(jobs, durable_name="", name="workers"))
    assert [answer.get("error") for answer in answers] == [None] * 5 and await configs() == before

    assert "thebes group set" in (await declare(jobs, "create", max_deliver=4))["error"]["description"]
    await asyncio.gather(declare(jobs, max_deliver=4), declare(jobs, "update", ack_wait=30 * SECOND))
    config = (await declare(jobs))["config"]
    assert await configs() == [{**old, "max_deliver": 4, "ack_wait": 30 * SECOND} for old in before]

    del config["description"]
    assert "description" not in (await declare(jobs, **config))["config"]


@pytest.mark.parametrize("lang, shown", [("java", "jobs"), ("go", None), ("nats.js", None)])
async def test_a_group_has_the_filter_that_the_client_needs(make_server, connect, lang, shown):
    jobs = await queue(make_server, connect, 2)
    reader, writer = await asyncio.open_connection("127.0.0.1", jobs.server.port)
    writer.write(f'CONNECT {{"lang":"{lang}","verbose":false}}\r\nSUB inbox 1\r\n'
                 "PUB $JS.API.CONSUMER.INFO.jobs.workers inbox 0\r\n\r\n".encode())
    await reader.readuntil(b"MSG inbox")
    await reader.readline()
    assert json.loads(await reader.readline())["config"].get("filter_subject") == shown
    writer.close()


@pytest.mark.parametrize("node_count", [1, 3])
async def test_a_worker_that_stops_at_a_pending_count_of_zero_drains_all_partitions(make_server, connect, node_count):
    jobs = await queue(make_server, connect, 3, node_count)
    for sizes in (4, 1, 7), (1, 1, 1), (0, 1, 12), (1, 0, 1):
        for partition, size in enumerate(sizes, start=1):
            await jobs.put(partition, *"x" * size)
        counts = []
        while len(counts) < sum(sizes):
            messages, _ = await jobs.take(batch=min(sizes[0] or 1, sum(sizes) - len(counts)), expires=HOUR)
            counts += [message.metadata.num_pending for message in messages]
            for message in messages:
                await message.ack_sync(60)
        assert all(counts[:-1]) and counts[-1] <= 1, counts  # 1: a partition was slow to answer
    assert [info["num_ack_pending"] for info in await jobs.infos()] == [0, 0, 0]


async def test_the_pending_count_includes_a_partition_that_cannot_deliver(make_server, connect):
    jobs = await queue(make_server, connect, 2)
    await declare(jobs, max_ack_pending=1)
    await jobs.put(1, *"x" * 101)
    await jobs.take(batch=1)
    await jobs.put(2, "y")
    assert await jobs.take(batch=1, max_bytes=20) == ([], (409, "Message Size Exceeds MaxBytes", 1))
    (message,), _ = await jobs.take(batch=1)
    assert (message.data, message.metadata.num_pending) == (b"y", 100)


@pytest.mark.parametrize("partitions, node_count", [(1, 1), (3, 1), pytest.param(1, 3, marks=pytest.mark.costly)])
async def test_thousands_of_idle_workers_wait_up_to_max_waiting(make_server, connect, partitions, node_count):
    jobs, count = await queue(make_server, connect, partitions, node_count), 3000
    inbox = await jobs.nc.subscribe("idle.*")
    for number in range(count):
        await jobs.nc.publish("$JS.API.CONSUMER.MSG.NEXT.jobs.workers", b'{"expires":%d}' % HOUR, f"idle.{number}")
    for _ in range(count):
        await jobs.nc.publish("jobs", b"job")
    assert (await read(inbox, count))[1] is None

    few = {"durable_name": "few", "ack_policy": "explicit", "max_waiting": 2, "deliver_policy": "new"}
    assert "error" not in await request(jobs.nc, "CONSUMER.CREATE.jobs.few", {"stream_name": "jobs", "config": few, "thebes_add_group": True}, timeout=60)
    *waiting, refused = [await jobs.pull("few", expires=HOUR) for _ in range(3)]
    assert await read(refused, 1) == ([], (409, "Exceeded MaxWaiting", -1)) and not waiting[0].pending_msgs


async def test_no_kept_setting_overrides_or_outlives_a_declaration(make_server, connect):
    jobs = await queue(make_server, connect, 2)
    first = await declare(jobs, inactive_threshold=HOUR, backoff=[SECOND] * 12, mem_storage=True)
    assert first["config"]["inactive_threshold"] == HOUR and len(first["config"]["backoff"]) == 10

    config = (await declare(jobs, ack_wait=2 * HOUR))["config"]
    assert config["ack_wait"] == 2 * HOUR and "backoff" not in config and "inactive_threshold" not in config


@pytest.mark.parametrize("nak", [b"-NAK", b"-NAK 3d", b'-NAK {"delay": "3d"}'])
async def test_a_late_heartbeat_does_not_undo_a_nak(make_server, connect, nak):
    jobs = await queue(make_server, connect, 1)
    good(jobs.run("group", "set", "jobs", "workers", "--retry-delay", "1h"))
    js = jobs.nc.jetstream(timeout=60)
    await js.publish("jobs", b"x")
    (job,) = await (await js.pull_subscribe_bind("workers", "jobs")).fetch(1, timeout=60)

    for word in nak, b"+WPI":
        await jobs.nc.request(job.reply, word, timeout=60)
    listed = good(jobs.run("job", "ls", "jobs", "--json"))
    assert json.loads(listed)["state"] == "retrying"
    assert (seconds_until(json.loads(listed)["due"]) > 2 * 24 * 3600) == (b"3d" in nak)


def seconds_until(time):
    return (datetime.fromisoformat(time) - datetime.now(UTC)).total_seconds()


async def test_a_backlog_of_retries_is_pulled_without_polls(make_server, connect):
    jobs, count = await queue(make_server, connect, 4), 40
    await jobs.put(1, *"x" * count)
    for message in (await jobs.take(batch=count))[0]:
        await jobs.nc.request(message.reply, b'-NAK {"delay":1}', 60)
    await jobs.take(batch=1, expires=HOUR)
    before = counter(jobs.server, "dispatcher_probes")
    for _ in range(count - 1):
        await jobs.take(batch=1, expires=HOUR)
    assert counter(jobs.server, "dispatcher_probes") - before < 2 * count  # a round for each pull would be 3 * count
