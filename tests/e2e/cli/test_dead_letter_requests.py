# SPDX-License-Identifier: Apache-2.0
"""`$JS.API.THEBES.STATION.DLS_…` as a NATS client sends them, and the front ends where a user or server lacks them."""
import asyncio
import base64
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.leaf_sites import Sites, drain, settle
from support.replicas import Nodes, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

NOT_FOUND, NO_PUBLISH, DENIED = 15201, 15204, 15601
USERS = """authorization { users: [
    { user: admin, password: x }
    { user: reader, password: x, permissions: { read_stations: [jobs, failed] } }
    { user: writer, password: x, permissions: { write_stations: jobs } }
    { user: manager, password: x, permissions: { write_stations: jobs, manage_stations: jobs } }
    { user: keeper, password: x, permissions: { publish: { deny: "$JS.API.DLS.DROP.jobs$2" } } }
    { user: listed, password: x, permissions: { publish: ["$JS.API.STREAM.>", "$JS.API.DLS.>", "*.final"] } }
] }"""
REFS = [f"{partition}:{number}" for partition in (1, 2) for number in (1, 2, 3)]


def command_of(server, user):
    return lambda *words, **how: thebes(*words, "-s", server.url(user, "x"), "--timeout", "30s", **how)


def fill(server, *options, count=6):
    """Gives the two partitions of the station jobs so many dead letters."""
    run = command_of(server, "admin")
    good(run("station", "add", "jobs", "--no-protect", "--partitions", 2, "--dead-letters", "all", "--retention", "messages", "--max-msgs", 1, "--group", "g", *options))
    good(run("station", "add", "failed"))
    good(run("produce", "jobs", input="secret\n" * (count + 2)))


async def ask(nc, verb, **body):
    return await request(nc, f"THEBES.STATION.DLS_{verb}", {"station": "jobs", "timeout": 30 * 10**9, **body}, timeout=60)


async def refusal(nc, verb, **body):
    return (await ask(nc, verb, **body))["error"]["err_code"]


def refs(entries):
    return [entry["ref"] for entry in entries]


async def test_requests_have_the_rights_of_their_sender_on_every_node(make_server, connect):
    nodes = Nodes(make_server, config=USERS).start()
    await asyncio.to_thread(fill, nodes[0], "--replicas", 3)
    admin = await connect(nodes[0], user="admin", password="x")
    advisories = await admin.subscribe("$JS.EVENT.>")
    for node in nodes.nodes:
        await settle(await connect(node, user="admin", password="x"), admin)
        reader, writer = [await connect(node, user=user, password="x") for user in ("reader", "writer")]
        assert (await ask(writer, "INFO"))["causes"]["expired"] == 6
        first = await ask(reader, "LIST", limit=4, total=True, group="G")
        rest = await ask(reader, "LIST", cursor=first["next"])
        assert (refs(first["dead_letters"] + rest["dead_letters"]), first["total"], rest["next"]) == (REFS, 6, None)
        assert base64.b64decode((await ask(reader, "GET", id="2:1"))["message"]["data"]) == b"secret"
        assert await refusal(writer, "LIST") == await refusal(writer, "GET", id="2:1") == DENIED
        assert await refusal(reader, "DROP", all=True) == await refusal(reader, "DROP", ids=REFS, erase=True) == DENIED
        assert await refusal(writer, "RESEND", ids=REFS) == await refusal(writer, "CANCEL") == await refusal(writer, "DROP", all=True) == DENIED
        assert await refusal(reader, "INFO", station="other") == DENIED
        assert await refusal(reader, "COPY", target="failed", all=True) == NO_PUBLISH
        assert b"error" in (await reader.request("$JS.API.THEBES.STATION.DLS_LIST", b'{"group":"secret"', timeout=30)).data
    for node in nodes.nodes:
        await settle(await connect(node, user="admin", password="x"), admin)
    seen = b"".join(m.data for m in await drain(advisories))
    assert b"STATION.DLS_LIST" in seen
    assert [text for text in (b"secret", base64.b64encode(b"secret"), b"resends") if text in seen] == []

    assert [result["seq"] for result in (await ask(admin, "COPY", target="failed", all=True))["results"]] == [1, 2, 3, 4, 5, 6]
    partly = await ask(await connect(nodes[1], user="keeper", password="x"), "DROP", ids=["1:1", "2:1", "1:2"])
    assert (refs(partly["results"]), partly["error"]["err_code"]) == (["1:1"], DENIED)
    manager = await connect(node, user="manager", password="x")
    missing, resent = (await ask(manager, "RESEND", ids=["1:1", "1:2"], keep_going=True))["results"]
    assert missing["error"]["err_code"] == NOT_FOUND and resent["success"]
    assert (await ask(manager, "DROP", all=True, group=""))["job"]["total"] == 0
    assert (await ask(manager, "DROP", all=True))["job"]["total"] == 5


async def test_only_the_answer_to_the_sender_has_the_message(make_server, connect):
    server = make_server(config=USERS, jetstream=True)
    await asyncio.to_thread(fill, server)
    admin = await connect(server, user="admin", password="x")
    reader = await connect(server, user="reader", password="x", inbox_prefix=b"_INBOX.reader")
    everything = await admin.subscribe(">")
    await settle(admin, admin)
    data = (await ask(reader, "GET", id="1:1"))["message"]["data"].encode()
    await settle(admin, admin)
    assert [m.subject for m in await drain(everything) if data in m.data and not m.subject.startswith("_INBOX.reader.")] == []


def use_every_command(run, count=6):
    assert len({(letter["partition"], letter["id"]) for letter in lines(run("dls", "ls", "jobs", "-g", "G", "-j"))}) == count
    assert good(run("dls", "show", "jobs", "2:1", "--raw")) == "secret"
    assert good(run("dls", "copy", "jobs", "failed", "--all")).count("is copied") == count
    assert good(run("dls", "resend", "jobs", "1:1")) == "dead letter 1:1 is resent to its group\n"
    assert run("dls", "rm", "jobs", "2:1", "2:9999", "2:2")[:2] == (1, "dead letter 2:1 is removed\n")
    assert sum(job["done"] for job in lines(run("dls", "rm", "jobs", "--all", "-y", "-j"))) == count - 1
    assert "has no bulk operation" in good(run("dls", "cancel", "jobs"))
    assert [info["count"] for info in lines(run("dls", "info", "jobs", "-j"))] == [0, 0]


@pytest.mark.bulk
def test_commands_read_all_pages(make_server):
    server = make_server(config=USERS, jetstream=True)
    fill(server, count=600)
    use_every_command(command_of(server, "admin"), 600)


def test_an_allow_list_needs_only_the_requests_of_streams(make_server):
    server = make_server(*WEB, config=USERS, jetstream=True)
    fill(server)
    assert Web(server, "listed", "x").get("stations/jobs/dead-letters").status == 200
    use_every_command(command_of(server, "listed"))


def test_a_deny_list_holds_behind_an_import(make_server):
    server = make_server(jetstream=True, config="""accounts {
        A { jetstream: enabled, users: [{ user: admin, password: x }], exports: [{ service: "$JS.API.>" }] }
        B { users: [{ user: guest, password: x, permissions: { publish: { deny: "$JS.API.DLS.DROP.>" } } }]
            imports: [{ service: { account: A, subject: "$JS.API.>" } }] } }""")
    fill(server)
    run = command_of(server, "guest")
    bad(run("dls", "rm", "jobs", "1:1"), 1, "DLS.DROP")
    assert len(lines(run("dls", "ls", "jobs", "-j"))) == 6


def test_an_import_of_the_requests_for_single_partitions_is_enough(make_server):
    imports = ", ".join(f'{{ service: {{ account: A, subject: "$JS.API.{name}" }} }}' for name in ("DLS.>", "STREAM.INFO.*", "THEBES.STATION.INFO"))
    server = make_server(jetstream=True, config="""accounts {
        A { jetstream: enabled, users: [{ user: admin, password: x }], exports: [{ service: "$JS.API.>" }] }
        B { users: [{ user: guest, password: x }], imports: [IMPORTS] } }""".replace("IMPORTS", imports))
    fill(server)
    assert len(lines(command_of(server, "guest")("dls", "ls", "jobs", "-j"))) == 6


async def test_a_leaf_connection_does_not_lend_its_rights(make_server, connect):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub")
    nc = await connect(sites.spoke("thebes", hub))
    await settle(nc, await connect(hub))
    answer = await nc.request("$JS.hub.API.THEBES.STATION.DLS_LIST", b'{"station":"jobs"}', timeout=30)
    assert json.loads(answer.data)["error"]["err_code"] == DENIED
