# SPDX-License-Identifier: Apache-2.0
"""A key, an id or a payload chooses the same partition, whoever stores the message."""
import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.replicas import Nodes, request
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

# Of four, as released versions have placed them.
PARTITIONS = {"job-1": 1, "job-2": 3, "job-3": 4, "job-4": 2, "job-5": 4, "job-6": 4}


@pytest.fixture
def server(make_server):
    return make_server("--web", "127.0.0.1:-1", jetstream=True)


def places(run, station):
    return {m["payload"]: m["partition"] for m in lines(run("consume", station, "--from", "first", "--json"))}


def test_a_repeated_id_meets_its_original(server, run):
    good(run("station", "add", "orders", "--partitions", "4"))
    good(run("produce", "orders", "--id-prefix", "job", input="\n".join(PARTITIONS)))
    assert places(run, "orders") == PARTITIONS
    for id, partition in PARTITIONS.items():
        for words in (("--id", id), ("-H", f"Nats-Msg-Id: {id}"), ("-H", f"msg-id: {id}")):
            assert lines(run("produce", "orders", "again", *words, "--json"))[0]["duplicate"]
        answer = Web(server).post("stations/orders/messages", params={"id": id}, data=b"again").json
        assert (answer["duplicate"], answer["partition"]) == (True, partition)


def test_a_key_comes_before_the_id_also_as_a_header(run):
    good(run("station", "add", "prices", "--partitions", "4", "--retention", "key"))
    for key in PARTITIONS:
        good(run("produce", "prices", key, "-H", f"Thebes-Key: {key}", "--id", f"id of {key}"))
    assert places(run, "prices") == PARTITIONS


def test_a_repeated_atomic_batch_meets_its_original(run):
    good(run("station", "add", "orders", "--partitions", "4", "--batches", "atomic"))
    words = "produce", "orders", "--atomic", "--id-prefix", "job"
    good(run(*words, input="a\nb\n"))
    for _ in range(4):
        run(*words, input="a\nb\n")
    assert [(m["payload"], m["partition"]) for m in lines(run("consume", "orders", "--from", "first", "--json"))] == [(d, PARTITIONS["job-1"]) for d in "ab"]


def fail_keyed_messages(run):
    good(run("group", "add", "orders", "work", "--max-deliveries", "1"))
    for key in PARTITIONS:
        good(run("produce", "orders", key, "--key", key))
    good(run("produce", "orders", "no key"))
    run("consume", "orders", "--group", "work", "--exec", "false")
    until(lambda: len(lines(run("dls", "ls", "orders", "--json"))) == len(PARTITIONS) + 1, "the dead letters", pause=0.05)


async def test_copies_of_dead_letters_follow_their_keys(make_server, connect):
    three = Nodes(lambda **options: make_server("--web", "127.0.0.1:-1", **options)).start()
    nc = await connect(three[0])

    def run(*words, **how):
        return thebes(*words, "--server", three[0].url(), "--timeout", "30s", **how)

    for station in ("automatic", "command", "rest"):
        good(run("station", "add", station, "--partitions", "4"))
    good(run("station", "add", "orders", "--replicas", "3"))
    config = (await request(nc, "STREAM.INFO.orders$1"))["config"]
    config["metadata"]["thebes.dead_letters.copy_to"] = "automatic$1.final"
    assert "error" not in await request(nc, "STREAM.UPDATE.orders$1", config)
    fail_keyed_messages(run)
    good(run("dls", "copy", "orders", "command", "--all"))
    assert Web(three[1]).post("stations/orders/dead-letters/copy", json={"all": True, "target": "rest"}).status == 200
    wanted = {**PARTITIONS, "no key": 1}
    assert places(run, "command") == places(run, "rest") == wanted
    until(lambda: places(run, "automatic") == wanted, "the copies", pause=0.05)

    good(run("station", "add", "rest", "--partitions", "5"))  # keys move, but these were copied
    assert good(run("dls", "copy", "orders", "rest", "--all")).count("was copied before") == len(wanted)
    answer = await request(nc, "DLS.COPY.orders$1", {"id": 1, "subject": f"rest${PARTITIONS['job-1'] % 4 + 1}.final"})
    assert answer["stream"] == f"rest${PARTITIONS['job-1'] % 4 + 1}"  # a request may still name one partition


async def test_a_copy_reaches_no_partition_that_its_user_may_not_write(make_server, connect):
    server = make_server(jetstream=True, config="""authorization { users: [{user: root, password: p},
        {user: narrow, password: p, permissions: {publish: ["$JS.API.>", "failed$1.final"]}}] }""")

    def run(*words, user="root", **how):
        return thebes(*words, "--server", server.url(user, "p"), **how)

    good(run("station", "add", "failed", "--partitions", "4"))
    good(run("station", "add", "orders"))
    fail_keyed_messages(run)
    elsewhere = next(number for number, partition in enumerate(PARTITIONS.values(), 1) if partition != 1)
    bad(run("dls", "copy", "orders", "failed", str(elsewhere), user="narrow"), 1, "all partitions of the station")
    good(run("dls", "copy", "orders", "failed", str(len(PARTITIONS) + 1), user="narrow"))
    assert places(run, "failed") == {"no key": 1}
    nc = await connect(server, user="narrow", password="p")
    answer = await request(nc, "STREAM.CREATE.S", {"name": "S", "metadata": {"thebes.dead_letters.copy_to": "failed$1.final"}})
    assert "copy_to" in answer["error"]["description"]
