# SPDX-License-Identifier: Apache-2.0
"""The channel of a group belongs to those who may read its station."""
import asyncio
import json

import pytest

from support.cli_run import bad, good, lines, spawn, thebes
from support.harness import until
from support.replicas import request
from support.web_client import WEB, Web

pytestmark = pytest.mark.thebes

CONFIG = """authorization { users: [
    { user: admin, password: secret }
    { user: reader, password: secret, permissions: { read_stations: "orders.eu" } }
    { user: other, password: secret, permissions: { write_stations: ["orders.eu", "mine"], read_stations: "mine" } }
] }"""
CHANNEL, PATH = "$GROUP.orders#eu.billing", "stations/orders.eu/groups/billing/channel"


async def test_only_readers_of_the_station_send_and_listen(make_server, connect):
    server = make_server(*WEB, config=CONFIG, jetstream=True)

    def run(user, *words):
        return thebes(*words, "--server", server.url(user, "secret"))

    good(run("admin", "station", "add", "orders.eu", "--partitions", "2", "--group", "billing"))
    assert lines(run("reader", "group", "info", "orders.eu", "billing", "--json"))[0]["channel"] == CHANNEL
    bad(run("reader", "group", "send", "orders.eu", "biling", "x"), 1, "biling")

    reader, other = Web(server, "reader", "secret"), Web(server, "other", "secret")
    listener = spawn("group", "listen", "Orders.EU", "billing", "-n", "1", "--json", "--server", server.url("reader", "secret"))
    until(lambda: reader.post(PATH, data=b"by REST").status == 202 and listener.poll() is not None, "a listener that has received a message")
    assert json.loads(listener.communicate()[0])["payload"] == "by REST"

    member = await connect(server, url=server.url("reader", "secret"))
    heard = await member.subscribe(CHANNEL)
    await member.flush()
    refusals = asyncio.Queue()
    outsider = await connect(server, url=server.url("other", "secret"), error_cb=refusals.put)
    for subject in (CHANNEL, "$GROUP.*.billing", "$GROUP.>"):
        await outsider.subscribe(subject)
        assert "permissions violation" in str(await asyncio.wait_for(refusals.get(), 30))
    await outsider.publish(CHANNEL, b"from outside")
    assert "permissions violation" in str(await asyncio.wait_for(refusals.get(), 30))
    assert other.post(PATH, data=b"from outside").status == other.get(PATH).status == 403
    bad(run("other", "group", "send", "orders.eu", "billing", "from outside"), 1, "read")
    assert "error" in await request(outsider, "STREAM.CREATE.mine$1", {"name": "mine$1", "subjects": ["mine$1.>", CHANNEL]}, timeout=30)

    with reader.open(PATH) as events:
        while events.readline() != b"data: {}\n":
            pass
        good(run("reader", "group", "send", "orders.eu", "billing", "reload", "-H", "From: one"))
        while not (line := events.readline()).startswith(b"data: "):
            assert line
        assert json.loads(line[6:])["payload"] == "reload"
    message = await heard.next_msg(timeout=30)
    assert (message.data, message.headers) == (b"reload", {"From": "one"})
