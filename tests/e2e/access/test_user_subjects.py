# SPDX-License-Identifier: Apache-2.0
"""The subjects to which a stored user may subscribe, and the README's queue with the fewest rights."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import eventually
from support.jwt_tools import Raw
from support.region_sites import Region
from support.replicas import Nodes
from support.web_client import WEB, Web
from test_jwt import SMALL
from test_users import SECRET
from test_viewers_copies import NO_STATIONS, users

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

ROOT = f'authorization {{ users: [{{ user: root, password: "{SECRET}" }}] }}\n'
ANN = {"name": "ann", "user_type": "application", **NO_STATIONS, "subscribe": ["jobs", "events.>"]}


def run(server, *words, user="root"):
    return thebes(*words, "--server", server.url(user, SECRET), "--timeout", "30s", input=SECRET)


async def test_stored_users_run_a_queue_with_the_fewest_rights(make_server, connect):
    nodes = Nodes(make_server, config=ROOT)
    nodes.start()
    good(run(nodes[0], "user", "add", "owner", "--read", "jobs", "--write", "jobs"))
    good(run(nodes[0], "user", "add", "producer", "--write", "jobs"))
    good(run(nodes[0], "user", "add", "worker", "--read", "jobs"))
    create = "station", "add", "jobs", "--queue", "--replicas", 3, "--partitions", 2
    bad(run(nodes[1], *create, user="owner"), 1, "subject jobs", "--subscribe")
    assert "subscribe jobs" in good(run(nodes[0], "user", "set", "owner", "--subscribe", "jobs"))
    good(run(nodes[1], *create, user="owner"))

    producer = (await connect(nodes[2], user="producer", password=SECRET)).jetstream(timeout=30)
    worker = (await connect(nodes[0], user="worker", password=SECRET)).jetstream(timeout=30)
    workers = await worker.pull_subscribe("jobs", "workers")
    await producer.publish("jobs", b"resize 7")
    assert (await workers.consumer_info()).num_pending == 1
    (job,) = await workers.fetch(1, timeout=30)
    await job.in_progress()
    await job.ack_sync(timeout=30)

    good(run(nodes[1], "produce", "jobs", "resize 8", user="producer"))
    run(nodes[2], "consume", "jobs", "--group", "workers", "--exec", "echo no disk >&2; false", user="worker")
    assert "no disk" in good(run(nodes[0], "job", "ls", "jobs", user="owner"))
    done = run(nodes[0], "consume", "jobs", "--group", "workers", "--follow", "-n", 1, user="worker")
    assert good(done).strip() == "resize 8"
    for words in (("station", "add", "jobs", "--partitions", 3), ("station", "set", "jobs", "--no-by-name", "-y"),
                  ("station", "set", "jobs", "--by-name"), ("station", "info", "jobs"), ("station", "ls"),
                  ("group", "info", "jobs", "workers"), ("dls", "ls", "jobs"), ("station", "rm", "jobs", "-y")):
        good(run(nodes[2], *words, user="owner"))
    assert not [node for node in (nodes[0], nodes[1], nodes[2]) if "Violation" in node.log_text()]


def test_the_list_is_checked_kept_and_applied_to_open_connections(make_server):
    server = make_server(*WEB, jetstream=True, config=SMALL + ROOT)
    for words in (["--subscribe", "a..b"], ["--subscribe", "a b"], ["--subscribe", "a", "--management"],
                  ["--subscribe", "a", "--view", "*"], ["--subscribe", ",".join(f"s{n}" for n in range(65))]):
        bad(run(server, "user", "add", "ann", *words), 1)
    good(run(server, "user", "add", "ann", "--subscribe", "jobs,events.>"))
    assert "subscribe jobs,events.>" in good(run(server, "user", "ls"))
    assert "events.>" in good(run(server, "audit", "--json"))

    ann = Raw(server, user="ann", **{"pass": SECRET})
    assert ann.sync("SUB jobs 1\r\nSUB events.eu.* 2\r\n") == []
    for line in "SUB > 3\r\n", "SUB jobs.eu 3\r\n", "PUB jobs 0\r\n\r\n", "PUB jobs$1.final 0\r\n\r\n":
        assert ann.sync(line), line
    assert lines(run(server, "user", "set", "ann", "--write", "*", "--json"))[0]["subscribe"] == ANN["subscribe"]
    bad(run(server, "station", "add", "mail", "--by-name", user="ann"), 1, "subject mail", "--subscribe")

    web = Web(server, "root", SECRET)
    assert web.patch("users/ann", json={"subscribe": ["events.>"]}).json["subscribe"] == ["events.>"]
    assert '"jobs"' in ann.next_error()
    assert "subscribe" not in json.loads(good(run(server, "user", "set", "ann", "--all-stations", "--json")))


def test_the_list_alone_does_not_take_all_stations_from_a_user(make_server):
    server = make_server(jetstream=True, config=SMALL + ROOT)
    good(run(server, "user", "add", "ann"))
    bad(run(server, "user", "set", "ann", "--subscribe", "jobs"), 1, "name the stations")
    assert "read_stations" not in lines(run(server, "user", "set", "ann", "--subscribe", "", "--json"))[0]
    good(run(server, "user", "set", "ann", "--subscribe", "jobs", "--read", "jobs"))
    assert run(server, "user", "set", "ann", "--subscribe", "jobs", "--all-stations")[0] != 0
    assert lines(run(server, "user", "set", "ann", "--subscribe", "mail", "--json"))[0]["read_stations"] == ["jobs"]


async def test_a_denied_station_wins_over_the_list(make_server, connect):
    server = make_server(jetstream=True, config=SMALL + ROOT)
    good(run(server, "user", "add", "ann", "--deny-read", "pay*", "--subscribe", ">"))
    good(run(server, "station", "add", "pay", "--queue"))
    ann, root = [await connect(server, user=user, password=SECRET) for user in ("ann", "root")]
    raw = Raw(server, user="ann", **{"pass": SECRET})
    for subject in "pay", "pay$1.final", "$memphis_dls_pay.workers":
        assert raw.sync(f"SUB {subject} 1\r\n"), subject

    spy, own = await ann.subscribe(">"), await root.subscribe("deliveries")
    await ann.flush(30)
    for subject in "pay", "pay$1.final":
        await root.publish(subject, b"secret")
    await root.publish("$JS.API.CONSUMER.MSG.NEXT.pay$1.workers", b"2", "deliveries")
    assert [(await own.next_msg(30)).data for _ in range(2)] == [b"secret"] * 2
    await root.publish("payday", b"no station")
    while (message := await spy.next_msg(30)).subject != "payday":
        assert message.data != b"secret", message


async def test_the_list_is_exported_applied_restored_and_copied(make_server, connect, tmp_path):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    file = tmp_path / "thebes.yaml"
    good(east.run("user", "add", "ann", "--subscribe", "jobs,events.>", input=SECRET))
    good(west.run("user", "add", "ann", input=SECRET))
    file.write_text("users: {ann: {subscribe: ['a..b']}}")
    assert "subscribe is a list" in west.run("apply", "-f", file, "-y")[2]
    for text in good(east.run("export")), "users: {ann: {subscribe: [jobs, 'events.>']}}":
        file.write_text(text)
        good(west.run("apply", "-f", file, "-y"))
        assert await users(west) == [ANN]
    file.write_text("users: {ann: {read: []}}")
    good(west.run("apply", "-f", file, "-y"))
    assert "subscribe" not in (await users(west))[0]

    west = await Region(make_server, connect, "north").open()  # a restore skips a user that was removed
    good(east.run("backup", tmp_path / "backup"))
    good(west.run("restore", tmp_path / "backup"))
    assert west.server.stop() == 0
    west.server.start()
    assert await users(await west.open()) == [ANN]

    await west.do("USER.DELETE", {"name": "ann"})
    await west.follow(east)
    assert await users(west) == [ANN]
    good(east.run("user", "set", "ann", "--subscribe", "jobs"))
    await eventually(lambda: users(west), lambda found: found == [ANN | {"subscribe": ["jobs"]}], "the new list")
