# SPDX-License-Identifier: Apache-2.0
"""Stations that NATS clients use by their name, without knowing partitions (docs/use/stations.md#addressing-a-station-by-name)."""
import asyncio
import json

import pytest
from nats.errors import NoRespondersError
from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy
from nats.js.errors import APIError, NotFoundError

from support.cli_run import bad, good, lines, thebes
from support.cli_run import run as run  # fixture
from support.harness import eventually, nth_seq
from support.replicas import Nodes, leader_of, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
BY_NAME = 15608


async def send(nc, subject, text="x", **headers):
    return json.loads((await nc.request(subject, str(text).encode(), timeout=30, headers=headers or None)).data)


async def group_of(nc, stream, name="workers"):
    return await request(nc, f"CONSUMER.INFO.{stream}.{name}", timeout=30)


async def create_group(nc, stream, name, /, **config):
    body = {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit", **config}}
    return await request(nc, f"CONSUMER.CREATE.{stream}.{name}", body, timeout=30)


def refusal(answer):
    assert answer["error"]["err_code"] == BY_NAME, answer
    return answer["error"]["description"]


async def test_the_server_chooses_the_partition_as_produce_does(run, nc):
    good(run("station", "add", "Shop.Orders", "--by-name", "--partitions", 3))
    js, copies = nc.jetstream(timeout=30), await nc.subscribe("shop.orders")
    acks = [await js.publish("shop.orders", b"plain", stream="shop#orders") for _ in range(3)]
    assert sorted((ack.stream, ack.seq) for ack in acks) == [(f"shop#orders${n}", nth_seq(1)) for n in (1, 2, 3)]
    assert (await copies.next_msg()).data == b"plain"
    for key in "abcdef":
        (stored,) = lines(run("produce", "shop.orders", "x", "--key", key, "--json"))
        assert (await send(nc, "shop.orders", **{"Thebes-Key": key}))["stream"] == stored["stream"]
        first, again = [await send(nc, "shop.orders", **{"Nats-Msg-Id": key}) for _ in range(2)]
        assert again == {**first, "duplicate": True}

    assert (await send(nc, "shop.orders", **{"Nats-Expected-Stream": "other"}))["error"]["err_code"] == 10060
    for header in ("Expected-Last-Sequence", "Expected-Last-Subject-Sequence", "Expected-Last-Msg-Id", "Batch-Id", "Rollup", "Schedule", "Incr"):
        assert refusal(await send(nc, "shop.orders", **{f"Nats-{header}": "1"})).endswith("publish to shop#orders$1.final")
    assert await js.find_stream_name_by_subject("shop.orders") == "shop#orders"
    info = await js.stream_info("shop#orders")
    assert (info.config.name, info.config.subjects, info.state.messages, info.state.last_seq) == ("shop#orders", ["shop.orders"], 21, 0)
    assert (await request(nc, "STREAM.NAMES"))["streams"] == [f"shop#orders${n}" for n in (1, 2, 3)]


async def test_the_name_is_taken_only_while_the_setting_is_on(make_server, connect):
    server = make_server(*WEB, jetstream=True)
    nc = await connect(server)
    js = nc.jetstream(timeout=30)

    def run(*words):
        return thebes(*words, "--server", server.url(), "--timeout", "30s")

    good(run("station", "add", "jobs", "--partitions", 2, "--subjects", "more.>"))
    with pytest.raises(NoRespondersError):
        await send(nc, "jobs")
    await js.add_stream(name="RIVAL", subjects=["jobs", "mail"])
    bad(run("station", "set", "jobs", "--by-name"), 1, "stream RIVAL stores that subject")
    bad(run("station", "add", "mail", "--by-name"), 1, "stream RIVAL stores that subject")
    bad(run("station", "set", "RIVAL", "--by-name"), 1, "is no station")
    await js.delete_stream("RIVAL")
    await js.add_stream(name="jobs", subjects=["elsewhere"])
    assert "a stream has that name" in refusal(await request(nc, "THEBES.STATION.UPDATE", {
        "station": "jobs", "known_partitions": 2, "changes": {"metadata": {"thebes.by_name": "on"}}}))
    await js.delete_stream("jobs")
    good(run("station", "set", "jobs", "--subjects", "jobs", "-y"))
    await js.pull_subscribe("jobs", "filtered")
    bad(run("station", "set", "jobs", "--by-name"), 1, "the consumer filtered of jobs$1 filters by the station's name")
    await js.delete_consumer("jobs$1", "filtered")

    assert Web(server).patch("stations/jobs", json={"by_name": True}).status == 200
    assert {(await send(nc, "jobs"))["stream"] for _ in range(2)} == {"jobs$1", "jobs$2"}
    assert "is a station" in refusal(await request(nc, "STREAM.CREATE.jobs", {"name": "jobs", "subjects": ["elsewhere"]}))
    assert "needs the subject jobs" in refusal(await request(nc, "STREAM.UPDATE.jobs$1", {"name": "jobs$1", "subjects": ["jobs$1.>"]}))
    good(run("station", "set", "jobs", "--subjects", "other.>", "-y"))
    good(run("station", "add", "jobs", "--subjects", "other.>"))  # a setting that is not named is kept
    assert Web(server).get("stations/jobs").json["settings"]["subjects"] == ["other.>"]
    server.again()
    nc = await connect(server)
    assert {(await send(nc, "jobs"))["stream"] for _ in range(2)} == {"jobs$1", "jobs$2"}
    good(run("station", "purge", "jobs", "-y"))  # the name is not ambiguous

    good(run("station", "set", "jobs", "--no-by-name", "-y"))
    with pytest.raises(NoRespondersError):
        await send(nc, "jobs")
    assert (await request(nc, "STREAM.INFO.jobs"))["error"]["err_code"] == 10059
    assert "error" not in await request(nc, "STREAM.CREATE.jobs", {"name": "jobs"})


async def test_a_group_is_one_consumer(run, nc):
    good(run("station", "add", "jobs", "--no-protect", "--no-needs-group", "--by-name", "--partitions", 3, "--retention", "ack"))
    js = nc.jetstream(timeout=30)
    await js.pull_subscribe("jobs", "workers", config=ConsumerConfig(max_deliver=7))
    for _ in range(6):
        await js.publish("jobs", b"x")
    await (await js.pull_subscribe_bind("workers", "jobs$2")).fetch(1, timeout=30)
    info = await js.consumer_info("jobs", "workers")
    assert (info.stream_name, info.num_pending, info.num_ack_pending, info.config.filter_subject) == ("jobs", 5, 1, "jobs")

    await js.add_consumer("jobs", durable_name="workers", max_deliver=9, ack_policy=AckPolicy.EXPLICIT)
    await js.delete_consumer("jobs$3", "workers")
    await js.pull_subscribe("jobs", "workers")  # completes the group, and leaves its settings
    assert [(await group_of(nc, f"jobs${n}"))["config"]["max_deliver"] for n in (1, 2, 3)] == [9] * 3
    conflict = {"stream_name": "jobs", "action": "create", "config": {"durable_name": "workers", "ack_policy": "explicit", "max_deliver": 3}}
    assert (await request(nc, "CONSUMER.CREATE.jobs.workers", conflict))["error"]["err_code"] == 10148

    await js.add_consumer("jobs", durable_name="late", deliver_policy=DeliverPolicy.NEW, ack_policy=AckPolicy.EXPLICIT)
    await js.add_consumer("jobs$1", durable_name="push", deliver_subject="pushed")
    assert (await request(nc, "CONSUMER.NAMES.jobs"))["consumers"] == ["late", "workers"]
    assert [(group.name, group.num_pending) for group in await js.consumers_info("jobs")] == [("late", 0), ("workers", 3)]
    assert "jobs$1" in refusal(await group_of(nc, "jobs", "push"))
    assert (await request(nc, "CONSUMER.PAUSE.jobs.late", {"pause_until": "2100-01-01T00:00:00Z"}))["paused"]
    assert all([(await group_of(nc, stream, "late"))["paused"] for stream in ("jobs", "jobs$3")])

    await js.delete_consumer("jobs$1", "late")  # as after an interrupted removal
    assert "thebes group rm" in refusal(await group_of(nc, "jobs", "late"))
    assert await js.delete_consumer("jobs", "late")
    for call in (js.consumer_info, js.delete_consumer):
        with pytest.raises(NotFoundError):
            await call("jobs", "late")
    made = await asyncio.gather(*(js.pull_subscribe("jobs", "many") for _ in range(20)))
    assert (await made[0].consumer_info()).name == "many"


async def test_what_needs_one_partition_is_refused_with_its_stream(run, nc):
    good(run("station", "add", "jobs", "--by-name"))
    for config in ({"deliver_subject": "to"}, {"durable_name": "", "name": "c"}, {"ack_policy": "none"}, {"ack_policy": "all"},
                   {"priority_groups": ["a"], "priority_policy": "overflow"}, {"deliver_policy": "by_start_sequence", "opt_start_seq": 2},
                   {"deliver_policy": "last"}, {"filter_subject": "jobs.>"}, {"filter_subjects": ["jobs", "job"]}):
        assert refusal(await create_group(nc, "jobs", "c", **config)).endswith("use the stream jobs$1"), config
    with pytest.raises(APIError, match=r"jobs\$1"):
        await nc.jetstream(timeout=30).subscribe("jobs", ordered_consumer=True)
    for verb in ("PURGE", "DELETE", "SNAPSHOT", "MSG.GET", "MSG.DELETE"):
        assert "use the stream jobs$1" in refusal(await request(nc, f"STREAM.{verb}.jobs"))
    assert "jobs$1" in (await nc.request("$JS.API.DIRECT.GET.jobs", b'{"seq":1}', timeout=30)).headers["Description"]
    for body in ({"config": 1}, {"config": {"durable_name": 1}}, {"config": {"durable_name": "c", "ack_policy": "explicit", "filter_subjects": 1}}, {}):
        assert "error" in await request(nc, "CONSUMER.CREATE.jobs.c", {"stream_name": "jobs", **body})
    assert (await request(nc, "CONSUMER.NAMES.jobs$1"))["total"] == 0

    assert "would get no message" in refusal(await create_group(nc, "jobs$1", "c", filter_subject="jobs"))
    assert (await create_group(nc, "jobs", "c", filter_subjects=["jobs"]))["config"]["filter_subjects"] == ["jobs"]
    await send(nc, "jobs")
    assert (await group_of(nc, "jobs", "c"))["num_pending"] == 1


async def test_a_new_partition_gets_messages_only_when_it_has_the_groups(make_server, connect):
    server = make_server(jetstream=True, config="""authorization { users: [{ user: admin, password: p },
        { user: writer, password: p, permissions { manage_stations: [jobs], publish { deny: "$JS.API.CONSUMER.>" } } }] }""")
    nc = await connect(server, user="admin", password="p")

    def run(user, *words):
        return thebes(*words, "--server", server.url(user, "p"), "--timeout", "30s")

    good(run("admin", "station", "add", "jobs", "--by-name", "--retention", "ack", "--group", "workers"))
    code, _, warning = run("writer", "station", "add", "jobs", "--partitions", 3)
    assert code == 0 and "stay with 1 of its partitions" in warning
    assert {(await send(nc, "jobs"))["stream"] for _ in range(3)} == {"jobs$1"}
    good(run("admin", "station", "add", "jobs", "--partitions", 3))
    assert {(await send(nc, "jobs"))["stream"] for _ in range(3)} == {"jobs$1", "jobs$2", "jobs$3"}
    assert [(await group_of(nc, f"jobs${n}"))["num_pending"] for n in (1, 2, 3)] == [4, 1, 1]
    _, advice, warning = run("admin", "station", "add", "jobs", "--partitions", 4)
    assert "may be stored twice" in warning and "group add" not in advice
    bad(run("writer", "station", "set", "jobs", "--subjects", "payments"), 1, "permission to subscribe")


async def test_three_nodes_avoid_a_partition_without_a_leader_unless_an_id_belongs_there(make_server, connect):
    nodes = Nodes(make_server).start()
    good(thebes("station", "add", "jobs", "--by-name", "--partitions", 3, "--replicas", 1, "--group", "workers", "--server", nodes[0].url(), "--timeout", "30s"))
    nc = await connect(nodes[0])
    homes = {n: (await send(nc, "jobs", **{"Nats-Msg-Id": str(n)}))["stream"] for n in range(12)}
    leaders = {stream: await leader_of(nc, stream) for stream in set(homes.values())}
    lost = {stream for stream, node in leaders.items() if node == leaders["jobs$1"]}
    assert len(leaders) == 3 and len(lost) < 3
    nc = await connect(nodes.others(nodes[leaders["jobs$1"]])[0])
    nodes[leaders["jobs$1"]].kill()

    info = await eventually(lambda: group_of(nc, "jobs"), lambda info: "error" not in info, "the group")
    assert set(info["unavailable"]) == lost and info["num_pending"] == sum(stream not in lost for stream in homes.values())
    assert {(await send(nc, "jobs"))["stream"] for _ in range(6)} == set(leaders) - lost
    with pytest.raises(NoRespondersError):
        await send(nc, "jobs", **{"Nats-Msg-Id": next(str(n) for n, stream in homes.items() if stream in lost)})
