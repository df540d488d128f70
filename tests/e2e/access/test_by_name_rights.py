# SPDX-License-Identifier: Apache-2.0
"""Rights on a station that clients use by its name, and the ways to it from other servers."""
import asyncio
import json

import pytest
from nats.errors import NoRespondersError

from cluster.test_mixed import USABLE, start_edge
from support.cli_run import bad, good, thebes
from support.gateway_sites import Mesh, joined, listing
from support.harness import eventually, until
from support.leaf_sites import Sites
from support.region_sites import Region, become_equal
from support.replicas import Nodes, request
from test_by_name import create_group, group_of, send

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
USERS = """authorization { users: [{ user: admin, password: p },
    { user: writer, password: p, permissions { write_stations: "*" } },
    { user: reader, password: p, permissions { read_stations: "*" } },
    { user: named, password: p, permissions { publish: [jobs, "$JS.API.CONSUMER.*.jobs.>", "$JS.hub.API.CONSUMER.*.jobs.>", "$JS.hub.API.CONSUMER.MSG.NEXT.jobs.*"] } },
    { user: no-info, password: p, permissions { read_stations: jobs,
        publish { deny: "$JS.API.STREAM.INFO.jobs" } } },
    { user: no-part-info, password: p, permissions { read_stations: jobs,
        publish { deny: "$JS.API.STREAM.INFO.jobs$2" } } },
    { user: of-stream, password: p, permissions { publish: "$JS.API.STREAM.PURGE.jobs" } },
    { user: no-name, password: p, permissions { publish { deny: [jobs, "$JS.API.CONSUMER.DELETE.jobs.*"] } } },
    { user: no-partition, password: p, permissions { read_stations: jobs, write_stations: jobs, manage_stations: jobs,
        publish { deny: ["jobs$2.>", "$JS.API.CONSUMER.DELETE.jobs$2.workers"] } } } ] }
"""


def run(server, *words, user="admin"):
    return thebes(*words, "--server", server.url(user, "p"), "--timeout", "30s")


async def login(connect, server, user):
    errors = asyncio.Queue()
    nc = await connect(server, user=user, password="p", error_cb=errors.put)
    nc.errors = errors
    return nc


async def denial(nc, subject):
    await nc.publish(subject, reply="_INBOX.unread")
    error = str(await asyncio.wait_for(nc.errors.get(), 30))
    assert "permissions violation" in error and subject.lower() in error
    return error


async def check_rights(connect, server):
    admin, writer, reader, named = [await login(connect, server, user) for user in ("admin", "writer", "reader", "named")]
    await request(admin, "STREAM.CREATE.plain", {"name": "plain"})
    await create_group(admin, "plain", "workers")
    watcher = await admin.subscribe("*")
    await admin.flush()

    await reader.jetstream(timeout=30).pull_subscribe("jobs", "workers")
    assert {(await send(writer, "jobs", "of the writer"))["stream"] for _ in range(2)} == {"jobs$1", "jobs$2"}
    await send(named, "jobs", "of a subject's user")
    assert (await watcher.next_msg(30)).data == b"of a subject's user"  # the right to write reaches only the station
    assert [(await group_of(nc, "jobs"))["num_pending"] for nc in (reader, named)] == [3, 3]
    (job,) = await (await reader.jetstream(timeout=30).pull_subscribe("jobs", "workers")).fetch(1, timeout=30)
    await job.ack_sync(timeout=30)
    assert "error" not in await create_group(named, "jobs", "audit")
    assert (await writer.jetstream(timeout=30).stream_info("jobs")).state.messages == 3

    assert "write station jobs" in await denial(reader, "jobs")
    assert "read station jobs" in await denial(writer, "$JS.API.CONSUMER.INFO.jobs.workers")
    for subject in ("plain", "hidden", "payments", "Jobs"):
        await denial(writer, subject)
    for verb in ("INFO", "DELETE", "MSG.NEXT"):
        await denial(reader, f"$JS.API.CONSUMER.{verb}.plain.workers")
    assert "error" not in await group_of(named, "jobs$1")
    await denial(named, "$JS.API.CONSUMER.INFO.hidden$1.workers")
    return writer, reader


async def test_rights_cover_the_name_only_while_the_station_has_it(make_server, connect):
    server = make_server(jetstream=True, config=USERS)
    good(run(server, "station", "add", "jobs", "--by-name", "--partitions", 2))
    good(run(server, "station", "add", "hidden", "--subjects", "hidden"))
    bad(run(server, "station", "add", "payments", "--by-name", user="writer"), 1, "by name", "permission to subscribe")
    writer, reader = await check_rights(connect, server)
    no_name, no_partition = [await login(connect, server, user) for user in ("no-name", "no-partition")]
    for nc, stream, subject in ((no_name, "jobs$2", "jobs$1.final"), (no_partition, "jobs", "jobs")):
        await denial(nc, subject)
        await denial(nc, f"$JS.API.CONSUMER.DELETE.{stream}.workers")
    assert (await request(no_partition, "CONSUMER.DELETE.jobs.audit"))["success"]

    good(run(server, "station", "set", "jobs", "--no-by-name", "-y"))
    await denial(writer, "jobs")
    await denial(reader, "$JS.API.CONSUMER.INFO.jobs.workers")
    assert (await send(no_name, "jobs$1.final"))["stream"] == "jobs$1"


async def test_a_node_without_jetstream_applies_the_same_rights(make_server, connect):
    nodes = Nodes(make_server, config=USERS)
    edge = start_edge(make_server, nodes, USERS)
    nodes.start()
    until(lambda: USABLE in edge.log_text(), "an upstream")
    good(run(edge, "station", "add", "jobs", "--by-name", "--partitions", 2, "--replicas", 3))
    good(run(edge, "station", "add", "hidden", "--subjects", "hidden"))
    await check_rights(connect, edge)


async def stored(nc, subject):
    """Publishes when the interest of the station has arrived."""
    async def attempt():
        try:
            return await send(nc, subject)
        except NoRespondersError:
            return None
    return await eventually(attempt, bool, "a PubAck")


@pytest.mark.parametrize("link", ["leaf", "gateway"])
async def test_a_user_of_another_cluster_needs_only_the_subjects_with_the_name(make_server, connect, link):
    if link == "leaf":
        sites = Sites(make_server)
        hub = sites.hub(domain="hub", config=USERS)
        far = sites.spoke("thebes", hub, login="admin:p@", config=USERS)
    else:
        mesh = Mesh(make_server)
        (hub,) = mesh.cluster("east", config=USERS + 'jetstream { domain: hub }\noutbound_allow: ["127.0.0.1"]', jetstream=True)
        (far,) = mesh.cluster("west", gateway=listing([hub]), config=USERS)
        joined([hub], [far])
    good(run(hub, "station", "add", "jobs", "--by-name", "--partitions", 2))
    nc = await login(connect, far, "named")
    assert {(await stored(nc, "jobs"))["stream"] for _ in range(2)} == {"jobs$1", "jobs$2"}
    workers = await nc.jetstream(domain="hub", timeout=30).pull_subscribe("jobs", "workers", stream="jobs")
    info = json.loads((await nc.request("$JS.hub.API.CONSUMER.INFO.jobs.workers", timeout=30)).data)
    assert info["num_pending"] == 2 and "filter_subject" not in info["config"]  # the language is not known at the hub
    assert {(await workers.fetch(1, timeout=30))[0].metadata.stream for _ in range(2)} == {"jobs$1", "jobs$2"}


async def test_a_mirror_is_read_by_name_and_a_backup_keeps_the_name(make_server, connect, tmp_path):
    server, other = [make_server(jetstream=True, config=USERS) for _ in range(2)]
    nc = await login(connect, server, "admin")
    good(run(server, "station", "add", "jobs", "--by-name", "--partitions", 2, "--group", "workers"))
    good(run(server, "station", "add", "copy", "--mirror", "jobs", "--by-name"))
    await nc.jetstream(timeout=30).pull_subscribe("copy", "audit")
    good(run(server, "station", "add", "jobs", "--partitions", 3))
    for _ in range(3):
        await send(nc, "jobs")
    await eventually(lambda: group_of(nc, "copy", "audit"), lambda info: info["num_pending"] == 3, "the copies")
    with pytest.raises(NoRespondersError):
        await send(nc, "copy")
    good(run(server, "station", "set", "copy", "--promote", "-y"))
    assert len({(await send(nc, "copy"))["stream"] for _ in range(3)}) == 3

    good(run(server, "backup", tmp_path / "saved"))
    good(run(other, "restore", tmp_path / "saved"))
    nc = await login(connect, other, "admin")
    assert len({(await send(nc, "jobs"))["stream"] for _ in range(3)}) == 3
    assert (await group_of(nc, "jobs"))["num_pending"] == 6


async def test_a_region_takes_the_name_over(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("station", "add", "jobs", "--by-name", "--partitions", 2, "--group", "workers"))
    await west.follow(east)
    await east.fill("jobs", range(4))
    await become_equal(west, east, "jobs$1", "jobs$2")
    assert (await west.js.stream_info("jobs")).state.messages == 4
    assert "read-only" in (await west.send("jobs", "early"))["error"]["description"]
    await west.promote()
    assert (await west.send("jobs", 0, **{"Nats-Msg-Id": "jobs:0"}))["duplicate"]
    assert len({(await west.send("jobs", "late"))["stream"] for _ in range(2)}) == 2
    assert (await group_of(west.nc, "jobs"))["num_pending"] == 6


async def test_a_declaration_is_denied_with_the_information(make_server, connect):
    server = make_server(jetstream=True, config=USERS)
    good(run(server, "station", "add", "jobs", "--by-name", "--partitions", 2))
    assert "error" not in await request(await login(connect, server, "reader"), "STREAM.CREATE.jobs", {"name": "jobs"})
    for user in "no-info", "no-part-info":
        nc = await login(connect, server, user)
        for verb in "INFO", "CREATE", "UPDATE":
            await denial(nc, f"$JS.API.STREAM.{verb}.jobs")


async def test_rights_do_not_pass_between_a_station_and_a_stream_with_its_name(make_server, connect):
    server = make_server(jetstream=True, config=USERS)
    admin, reader, writer, of_stream, no_name = [
        await login(connect, server, user) for user in ("admin", "reader", "writer", "of-stream", "no-name")]
    station = {"name": "jobs$1", "subjects": ["jobs$1.>", "jobs"], "metadata": {"thebes.by_name": "on"}}
    answers = await asyncio.gather(request(admin, "STREAM.CREATE.jobs", {"name": "jobs", "subjects": ["plain"]}),
                                   request(admin, "STREAM.CREATE.jobs$1", station))
    assert [answer.get("error") for answer in answers] == [None, None]
    for request_name in "STREAM.UPDATE.jobs", "STREAM.CREATE.jobs", "CONSUMER.CREATE.jobs.spy":
        await denial(reader, f"$JS.API.{request_name}")
    await denial(writer, "$JS.API.STREAM.DELETE.jobs")
    await denial(of_stream, "$JS.API.STREAM.PURGE.jobs$1")
    await denial(no_name, "jobs$1.final")
    assert (await send(writer, "jobs"))["stream"] == "jobs$1"

    assert (await request(admin, "STREAM.DELETE.jobs"))["success"]
    assert "error" not in await request(reader, "STREAM.UPDATE.jobs", {"name": "jobs"})
