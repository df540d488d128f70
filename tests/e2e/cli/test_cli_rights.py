# SPDX-License-Identifier: Apache-2.0
"""The command line and nats-py for users with few permissions."""
import nats
import pytest

from support.cli_run import bad, good, lines, thebes

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

CONFIG = """authorization { users: [
    { user: admin, password: x }
    { user: reader, password: x, permissions: { read_stations: "orders*", write_stations: secret } }
    { user: writer, password: x, permissions: { write_stations: "orders*", manage_stations: "orders*", publish: { deny: "$JS.API.STREAM.DELETE.orders$2" } } }
    { user: producer, password: x, permissions: { write_stations: "orders*" } }
    { user: member, password: x, permissions: { publish: ["$JS.API.STREAM.INFO.*", "$JS.API.CONSUMER.INFO.*.g"] } }
] }"""


def test_a_writer_learns_that_the_station_exists_and_which_right_its_group_needs(make_server):
    server = make_server(config=CONFIG, jetstream=True)
    good(thebes("station", "add", "orders", "-s", server.url("admin", "x")))  # its creator could add groups
    result = thebes("station", "add", "orders", "--group", "g", "-s", server.url("producer", "x"))
    bad(result, 1, "station orders exists, but adding a group needs permission to read it (read_stations)")
    good(thebes("group", "add", "orders", "g", "-s", server.url("reader", "x")))


async def test_rights_on_stations_cover_the_commands(make_server):
    server = make_server(config=CONFIG, jetstream=True)

    def run(user, *words, **how):
        return thebes(*words, "-s", server.url(user, "x"), **how)

    good(run("admin", "station", "add", "secret", "--group", "hidden"))
    good(run("writer", "station", "add", "orders", "--partitions", "2"))
    good(run("writer", "produce", "orders", "x"))
    good(run("reader", "group", "add", "orders", "g", "--max-deliveries", "1"))
    assert good(run("reader", "consume", "orders", "--since", "1h")) == "x\n"
    assert [s["station"] for s in lines(run("writer", "station", "ls", "-j"))] == ["orders"] * 2
    assert [g["group"] for g in lines(run("reader", "group", "ls", "-j"))] == ["g"]
    assert lines(run("member", "group", "info", "orders", "g", "-j"))[0]["lag"] == 1
    bad(run("member", "station", "ls"), 1, "STREAM.LIST")

    nc = await nats.connect(server.url("reader", "x"))
    group = await nc.jetstream(timeout=30).pull_subscribe("orders$1.final", durable="py", stream="orders$1")
    (message,) = await group.fetch(1, timeout=30)
    await nc.request(message.reply, b"+TERM", timeout=30)
    await nc.close()
    assert "1 of 1 dead letters resent" in good(run("reader", "dls", "resend", "orders", "--all"))

    bad(run("writer", "station", "rm", "orders", "-y"), 1, "Permissions Violation")
    assert good(run("admin", "station", "rm", "orders", "-y")).count("removed station orders") == 2
